//! `pg_export_snapshot`.
//!
//! A snapshot is a timestamp of the oracle, so it means the same on every coordinator. Its
//! identifier contains the timestamp. The exporting session lists the identifier and holds the
//! snapshot until its transaction ends; an importer accepts only identifiers that a session of the
//! cluster lists.

use std::sync::Arc;

use common::error::Report;
use common::ids::Timestamp;
use common::sqlstate::SqlState;
use schema::isolation::{Isolation, Modes};

use crate::coordinator::{ConnectedSession, Coordinator};
use crate::snapshots::Snapshot;

/// How many snapshots one transaction may export.
const EXPORTS_MAX: usize = 10_000;

/// The bit of a serializable exporter in an identifier's last part.
pub const SERIALIZABLE: u8 = 1;

/// The bit of a read-only exporter.
pub const READ_ONLY: u8 = 2;

/// The transaction that a statement runs in, as far as an export needs it.
pub struct Exporter {
    /// `None` under READ COMMITTED.
    pub snapshot: Option<Timestamp>,
    pub modes: Modes,
    pub is_nested: bool,
}

/// Returns the identifier: `timestamp-session-number-modes`, all hexadecimal.
pub async fn export(
    coordinator: &Coordinator,
    session: &ConnectedSession,
    exporter: Option<&Exporter>,
) -> Result<String, Report> {
    if exporter.is_some_and(|exporter| exporter.is_nested) {
        return Err(Report::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "cannot export a snapshot from a subtransaction",
        ));
    }
    let snapshot =
        coordinator.snapshots.keep(match exporter.and_then(|exporter| exporter.snapshot) {
            Some(at) => at,
            None => coordinator.timestamp().await?,
        });
    let bit = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    let modes = exporter.map(|exporter| exporter.modes);
    let modes = modes.map_or(0, |modes| {
        bit(modes.isolation == Isolation::Serializable, SERIALIZABLE)
            | bit(modes.read_only, READ_ONLY)
    });
    let mut exported = session.exported_snapshots.lock();
    if exported.len() >= EXPORTS_MAX {
        return Err(Report::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("a transaction can export at most {EXPORTS_MAX} snapshots"),
        ));
    }
    let identifier = identifier(snapshot.at(), session, exported.len() + 1, modes);
    // Outside of a block the transaction ends with this statement.
    if exporter.is_some() {
        exported.push((identifier.clone(), snapshot));
    }
    Ok(identifier)
}

/// Exports the snapshot of a new replication slot, in place of any other.
pub fn export_alone(session: &ConnectedSession, snapshot: Arc<Snapshot>) -> String {
    let identifier = identifier(snapshot.at(), session, 1, READ_ONLY);
    *session.exported_snapshots.lock() = vec![(identifier.clone(), snapshot)];
    identifier
}

fn identifier(at: Timestamp, session: &ConnectedSession, number: usize, modes: u8) -> String {
    format!("{:016X}-{:08X}-{number:X}-{modes:X}", at.0, session.pid)
}

/// The timestamp and the mode bits of an identifier.
pub fn parse(identifier: &str) -> Option<(Timestamp, u8)> {
    let (at, modes) = (identifier.split_once('-')?.0, identifier.rsplit_once('-')?.1);
    Some((Timestamp(u64::from_str_radix(at, 16).ok()?), u8::from_str_radix(modes, 16).ok()?))
}
