//! SET TRANSACTION SNAPSHOT: takes over a snapshot that a session of the cluster has exported.

use common::error::Report;
use common::sqlstate::SqlState;
use rpc::coordinator_api::{ActivityState, SessionInfo};
use schema::isolation::Isolation;
use txn::exported_snapshots::{READ_ONLY, SERIALIZABLE, parse};

use crate::session::SessionState;

/// SET TRANSACTION SNAPSHOT.
pub(super) async fn import(session: &mut SessionState, identifier: &str) -> Result<(), Report> {
    let unsupported = |message: &str| Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    if !session.transaction.is_explicit() {
        session.notices.push(Report::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "SET TRANSACTION can only be used in transaction blocks",
        ));
    }
    if !session.transaction.is_fresh() {
        return Err(Report::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "SET TRANSACTION SNAPSHOT must be called before any query",
        ));
    }
    let modes = session.modes();
    if !modes.isolation.keeps_snapshot() {
        return unsupported(
            "a snapshot-importing transaction must have isolation level SERIALIZABLE or \
             REPEATABLE READ",
        );
    }
    let invalid = || {
        Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid snapshot identifier: \"{identifier}\""),
        )
    };
    let (at, source_modes) = parse(identifier).ok_or_else(invalid)?;
    if exporting_session(session, identifier).await.ok_or_else(invalid)?.database
        != session.connected.database
    {
        return unsupported("cannot import a snapshot from a different database");
    }
    if modes.isolation == Isolation::Serializable {
        if source_modes & SERIALIZABLE == 0 {
            return unsupported(
                "a serializable transaction cannot import a snapshot from a non-serializable \
                 transaction",
            );
        }
        if source_modes & READ_ONLY != 0 && !modes.read_only {
            return unsupported(
                "a non-read-only serializable transaction cannot import a snapshot from a \
                 read-only transaction",
            );
        }
        if modes.read_only && modes.deferrable {
            return unsupported(
                "a snapshot-importing transaction must not be READ ONLY DEFERRABLE",
            );
        }
    }
    let snapshot = session.coordinator.snapshots.keep(at);
    session.transaction.import_snapshot(snapshot);
    Ok(())
}

async fn exporting_session(session: &SessionState, identifier: &str) -> Option<SessionInfo> {
    let lists_it = |other: &SessionInfo| {
        other.state != ActivityState::IdleInFailedTransaction
            && other.exported_snapshots.iter().any(|listed| listed == identifier)
    };
    session.coordinator.all_sessions().await.into_iter().find(lists_it)
}
