//! FOR KEY SHARE on a row that has changed since it was read.
//!
//! This lock does not conflict with an update that keeps the row's keys. So such a row counts as it
//! was read, at every isolation level.

use batch::replacement;
use bytes::Bytes;
use common::error::Report;
use common::ids::Timestamp;
use rpc::worker_api::{FoundRow, GetRequest, ReadAt};
use schema::target_table::TargetTable;

use crate::session::SessionState;

/// Whether the locked row at a key has the same keys as its version `seen`.
///
/// A block that keeps its snapshot finds that version there. Any other looks only at the version
/// before the locked one, because it can simply read again.
pub(super) async fn has_kept_keys(
    session: &SessionState,
    target: &TargetTable,
    (key, seen): (&Bytes, Timestamp),
    locked: &FoundRow,
) -> Result<bool, Report> {
    if locked.version == Timestamp::MAX || replacement::is_marked(&locked.row) {
        return Ok(false);
    }
    let before = Timestamp(locked.version.0.saturating_sub(1));
    let at = session.transaction.snapshot().map_or(before, |snapshot| snapshot.at());
    let (group, partition) = target.destination().route(key);
    let request = GetRequest {
        context: session.reading(target.version, ReadAt::Snapshot(at)).at_group(group),
        relation: target.table.storage,
        partition,
        keys: vec![key.clone()],
    };
    match session.coordinator.leader(group)?.get(request).await?.pop().flatten() {
        Some(old) if old.version == seen => target.has_same_keys(&old.row, &locked.row),
        _ => Ok(false),
    }
}
