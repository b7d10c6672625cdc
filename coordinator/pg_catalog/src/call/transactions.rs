//! The numbers of transactions, and how these ended.
//!
//! A number is the time at which the transaction began, followed by a part of its session's number:
//! two that began together differ, and one that began later has the greater number.

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use types::system::transaction_ids::long_from_bytes;

use crate::context::SystemContext;

/// Numbers of sessions that transactions which began together may have.
const SESSIONS: i64 = 4_096;
/// The transactions that made the system's own tables.
const FIRST_NORMAL: i64 = 3;

impl SystemContext {
    /// The number of the running transaction.
    pub(crate) fn current_transaction(&self) -> i64 {
        self.settings.transaction_micros.saturating_mul(SESSIONS)
            + i64::from(self.settings.backend_pid).rem_euclid(SESSIONS)
    }
}

/// Answers `pg_current_xact_id`, `pg_xact_status` and their like; `None` for other names.
pub(super) fn call(
    system: &SystemContext,
    name: &str,
    args: &[Datum],
) -> Option<Result<Datum, Report>> {
    let began = system.settings.transaction_micros;
    let current = system.current_transaction();
    let long = |number: i64| Datum::Bytea(number.to_be_bytes().to_vec().into());
    let has_number = || system.has_written || system.numbers.rolled_back(began).is_some();
    Some(Ok(match name {
        "txid_current" | "pg_current_xact_id" => {
            system.numbers.give(began);
            if name.starts_with("txid") { Datum::Int8(current) } else { long(current) }
        }
        "txid_current_if_assigned" if has_number() => Datum::Int8(current),
        "pg_current_xact_id_if_assigned" if has_number() => long(current),
        "txid_current_if_assigned" | "pg_current_xact_id_if_assigned" => Datum::Null,
        "txid_status" | "pg_xact_status" => {
            let number = match args.first() {
                Some(Datum::Int8(number)) => *number,
                Some(Datum::Bytea(number)) => long_from_bytes(number).cast_signed(),
                _ => return Some(Ok(Datum::Null)),
            };
            return Some(status(system, number, current));
        }
        _ => return None,
    }))
}

fn status(system: &SystemContext, number: i64, current: i64) -> Result<Datum, Report> {
    let word = match number {
        1..FIRST_NORMAL => "committed",
        number if number == current => "in progress",
        number if number > current || number < 0 => {
            let message = format!("transaction ID {} is in the future", number.cast_unsigned());
            return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        number => match system.numbers.rolled_back(number / SESSIONS) {
            Some(true) => "aborted",
            Some(false) => "committed",
            None => return Ok(Datum::Null),
        },
    };
    Ok(Datum::Text(word.to_owned()))
}
