//! A connection with `replication=database`. Its simple queries are SQL, or one of the commands
//! that `command` reads. `sending` streams a slot's changes.

mod command;
mod sending;

use std::sync::Arc;

use changes::Lsn;
use changes::slots::{Held, Wish, current_lsn, drop_slot};
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use executor::session::SessionState;
use schema::isolation::Isolation;
use schema::settings::parse_bool;
use txn::exported_snapshots::export_alone;

use self::command::{Command, NewSlot, SnapshotUse};
use crate::wire::client::Client;
use crate::wire::guard::Failure;
use crate::wire::startup::Login;

/// The name, the type and the text of each column.
type Row = Vec<(&'static str, Scalar, Option<String>)>;

/// Whether a client asks for such a connection, which it may then have.
pub(super) fn is_asked_for(login: &Login) -> Result<bool, Report> {
    let Some(value) = login.parameters.get("replication") else { return Ok(false) };
    let attributes = &login.role.attributes;
    match parse_bool(value) {
        Some(false) => Ok(false),
        Some(true) => Err(command::physical()),
        None if value != "database" => {
            let message = format!("invalid value for parameter \"replication\": \"{value}\"");
            Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
        None if attributes.superuser || attributes.replication => Ok(true),
        None => {
            let message = "must be superuser or replication role to start walsender";
            Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
        }
    }
}

impl Client {
    /// Answers `false` for a text that is SQL.
    pub(super) async fn run_replication_command(&mut self, text: &str) -> Result<bool, Failure> {
        if !self.session.transaction.is_begun() {
            self.session.connected.exported_snapshots.lock().clear();
        }
        let Some(command) = command::parse(text)? else { return Ok(false) };
        self.session.refuse_if_failed()?;
        let (began, now) = (self.session.transaction.began_micros(), self.session.asked_at());
        self.session.connected.activity.lock().begin(text.into(), began, now);
        let (guard, tag) = (self.guard(), command.tag());
        let (connection, session) = (&mut self.connection, &mut *self.session);
        let row = match command {
            Command::Identify => guard.run(connection, identify(session)).await?,
            Command::Create(slot) => guard.run(connection, create(session, slot)).await?,
            Command::Drop { slot, waits } => {
                let dropping = drop_slot(&session.coordinator, &slot, session.connected.pid, waits);
                guard.run(connection, dropping).await.map(|()| Row::new())?
            }
            Command::Start(start) => {
                sending::send(connection, session, start).await.map(|()| Row::new())?
            }
        };
        self.put_row(&row);
        self.complete(Some(tag.to_owned()));
        Ok(true)
    }

    fn put_row(&mut self, row: &Row) {
        let (Ok(count @ 1..), encoding) = (i16::try_from(row.len()), self.connection.encoding())
        else {
            return;
        };
        self.connection.put_raw(b'T', |out| {
            out.extend(count.to_be_bytes());
            for (name, ty, _) in row {
                // The name ends with a zero, and there is no table and no column.
                out.extend(name.bytes().chain([0; 7]).chain(ty.oid().0.to_be_bytes()));
                out.extend(
                    ty.width()
                        .to_be_bytes()
                        .into_iter()
                        .chain((-1_i32).to_be_bytes())
                        .chain([0; 2]),
                );
            }
        });
        self.connection.put_raw(b'D', |out| {
            out.extend(count.to_be_bytes());
            for (.., value) in row {
                let mut bytes = Vec::new();
                value.iter().for_each(|value| encoding.encode_lossy(value, &mut bytes));
                let length = value.as_ref().and_then(|_| i32::try_from(bytes.len()).ok());
                out.extend(length.unwrap_or(-1).to_be_bytes().into_iter().chain(bytes));
            }
        });
    }
}

async fn identify(session: &SessionState) -> Result<Row, Report> {
    let system = session.coordinator.cache.cluster().system_identifier();
    Ok(vec![
        ("systemid", Scalar::Text, Some(system.to_string())),
        ("timeline", Scalar::Int4, Some("1".to_owned())),
        ("xlogpos", Scalar::Text, Some(Lsn(current_lsn(&session.coordinator).await?).to_string())),
        (
            "dbname",
            Scalar::Text,
            session.state().database(session.connected.database_oid()).map(|it| it.name.clone()),
        ),
    ])
}

/// Refuses a transaction that cannot take or export the slot's snapshot, or that the slot would
/// wait for.
fn check_transaction(session: &SessionState, snapshot: SnapshotUse) -> Result<(), Report> {
    let block = &session.transaction;
    let is_repeatable = block.modes().is_some_and(|it| it.isolation == Isolation::RepeatableRead);
    let (how, must) = match snapshot {
        SnapshotUse::Export if block.is_begun() => ("export", "not be called inside a transaction"),
        SnapshotUse::Use if !block.is_begun() => ("use", "be called inside a transaction"),
        SnapshotUse::Use if !is_repeatable => {
            ("use", "be called in REPEATABLE READ isolation mode transaction")
        }
        SnapshotUse::Use if !block.is_fresh() => ("use", "be called before any query"),
        _ if block.has_work() || session.schema_changes.is_some() => {
            let message =
                "cannot create logical replication slot in transaction that has performed writes";
            return Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        _ => return Ok(()),
    };
    let message = format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT '{how}') must {must}");
    Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
}

async fn create(session: &mut SessionState, slot: NewSlot) -> Result<Row, Report> {
    check_transaction(session, slot.snapshot)?;
    let wish =
        Wish::of(&slot.name, session.connected.database_oid(), &slot.plugin, slot.is_temporary)?;
    let (held, snapshot) = Held::create(&session.coordinator, wish, session.connected.pid).await?;
    let consistent = Lsn(held.slot().confirmed).to_string();
    held.release().await?;
    if slot.snapshot == SnapshotUse::Use {
        session.transaction.import_snapshot(Arc::clone(&snapshot));
    }
    let exported =
        (slot.snapshot == SnapshotUse::Export).then(|| export_alone(&session.connected, snapshot));
    Ok(vec![
        ("slot_name", Scalar::Text, Some(slot.name)),
        ("consistent_point", Scalar::Text, Some(consistent)),
        ("snapshot_name", Scalar::Text, exported),
        ("output_plugin", Scalar::Text, Some(slot.plugin)),
    ])
}
