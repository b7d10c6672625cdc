//! The rows that a statement has found by a `ctid` from a client. Six bytes cannot be unique for
//! all keys, so a value that finds a second row fails the statement ([`functions::tid`]).

use std::collections::HashMap;
use std::sync::OnceLock;

use batch::memory::Reservation;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use parking_lot::Mutex;

/// The memory of an entry, beside its key.
const ENTRY_BYTES: usize = 128;

/// The key of the row that each value has found in each table.
#[derive(Default)]
pub(crate) struct MatchedTids {
    keys: Mutex<HashMap<Vec<u8>, Vec<u8>>>,
    memory: OnceLock<Reservation>,
}

impl MatchedTids {
    /// Answers [`functions::tid::MATCHED`].
    pub(crate) fn record(&self, args: &[Datum]) -> Result<Datum, Report> {
        let [Datum::Bytea(sought), Datum::Bytea(key)] = args else {
            return Err(Report::internal("a match has a ctid and a key"));
        };
        let mut keys = self.keys.lock();
        match keys.get(&sought[..]) {
            Some(before) if before[..] == key[..] => {}
            Some(_) => {
                let message = "finding a row by a ctid that two rows share is not supported";
                return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Identify the row by its primary key."));
            }
            None => {
                let memory = self.memory.get_or_init(|| Reservation::new("rows found by ctid"));
                memory.grow(ENTRY_BYTES + key.len())?;
                keys.insert(sought.to_vec(), key.to_vec());
            }
        }
        Ok(Datum::Null)
    }
}
