//! Reads the committed versions of a partition for a backup ([`Versions`]).
//!
//! A partition's owner has all its versions since the horizon, also those from before a move, and a
//! backup holds the horizon. So any leader of the present owner can answer, however long ago the
//! backup began. A dropped key space is read where it was last.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::ids::{CatalogVersion, ShardId, Timestamp, TransactionId};
use rpc::maintenance_api::{Exported, Versions};
use rpc::worker_api::{PartitionRef, ReadAt};
use storage::{Change, Engine, Frame, History, Record, ScanRange, TransactionState};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::read::read;

/// One call looks at about so many bytes, and at the second beside clients, whose statements may
/// have to wait for that long.
const SCANNED_BYTES: u64 = 128 << 10;
const BUSY_SCANNED_BYTES: u64 = 48 << 10;
/// What a version counts for beside its key and value.
const VERSION_BYTES: usize = 16;

impl Core {
    /// See [`rpc::maintenance_api::MaintenanceRequest::Export`].
    pub(super) async fn export(
        self: &Arc<Self>,
        version: CatalogVersion,
        partition: PartitionRef,
        wanted: Versions,
    ) -> Result<Exported> {
        self.state(version).await?;
        self.settle(wanted.relation, ReadAt::Snapshot(wanted.to)).await?;
        let (engine, asked) = (Arc::clone(&self.engine), wanted.clone());
        let has_clients = self.activity.is_busy(self.clock.monotonic());
        let bytes = if has_clients { BUSY_SCANNED_BYTES } else { SCANNED_BYTES };
        let (exported, undecided) =
            read(false, move || gather(&engine, partition.shard, &asked, bytes)).await?;
        self.refuse_old(wanted.from)?;
        let state = self.cache.current();
        if state.partition_map(wanted.relation).is_some() {
            self.check(&state, wanted.relation, partition)?;
        } else if state.dropped_since(version).any(|(relation, _)| relation == wanted.relation) {
            // It may have moved before it was dropped.
            return Err(WorkerError::StaleMap);
        }
        if let Some(transaction) = undecided {
            self.resolve(transaction).await?;
        }
        telemetry::metrics::METRICS.backup_bytes.inc_by(exported.frame.len() as u64);
        Ok(Exported { has_clients, ..exported })
    }
}

/// Stops before a key that a transaction may have committed in time, and answers that too. Blocks.
fn gather(
    engine: &Engine,
    shard: ShardId,
    wanted: &Versions,
    bytes: u64,
) -> Result<(Exported, Option<TransactionId>)> {
    let (mut exported, mut frame, mut undecided) = (Exported::default(), Frame::new(), None);
    let may_be_in_time = |id: &TransactionId| match engine.transaction_state(*id) {
        TransactionState::Open | TransactionState::Aborted => false,
        TransactionState::Prepared { at, .. } | TransactionState::Committed(at) => at <= wanted.to,
        TransactionState::Unknown => true,
    };
    let range = ScanRange {
        relation: wanted.relation,
        lo: &wanted.lo,
        hi: wanted.hi.as_deref(),
        reverse: false,
    };
    let since = if wanted.with_base { Timestamp::MIN } else { wanted.from };
    engine.view(shard).changed_histories(range, since, &mut |history| {
        undecided = history.undecided.iter().copied().find(may_be_in_time);
        if undecided.is_some() || exported.scanned >= bytes {
            exported.next = Some(history.key);
            return ControlFlow::Break(());
        }
        let sizes = history
            .committed
            .iter()
            .map(|(_, value)| VERSION_BYTES + value.as_ref().map_or(0, bytes::Bytes::len));
        exported.scanned += (history.key.len() + sizes.sum::<usize>()) as u64;
        add(&mut frame, history, wanted);
        ControlFlow::Continue(())
    })?;
    let mut body = Vec::with_capacity(storage::body_bound(&frame));
    storage::encode_body(&frame, &mut body);
    Ok((Exported { frame: body.into(), ..exported }, undecided))
}

fn add(frame: &mut Frame, History { key, mut committed, .. }: History, wanted: &Versions) {
    let later = committed.partition_point(|(at, _)| *at > wanted.from);
    let has_base =
        wanted.with_base && committed.get(later).is_some_and(|(_, value)| value.is_some());
    committed.truncate(later + usize::from(has_base));
    for (at, value) in committed.into_iter().rev().filter(|(at, _)| *at <= wanted.to) {
        let change = Change { relation: wanted.relation, key: key.clone(), value, before: None };
        frame.push((ShardId(0), Record::Write { at, changes: vec![change] }));
    }
}
