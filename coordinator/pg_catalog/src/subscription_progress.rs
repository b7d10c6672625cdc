//! Reads how far a subscription has come, from its table
//! ([`catalog::objects::subscriptions::PROGRESS_COLUMNS`]).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::subscriptions::Subscription;
use common::datum::Datum;
use common::row::decode_row;
use rpc::locks::{LockWait, WaitLimit};
use rpc::reads::{ReadOrder, ReadRequest, ReadResponse, ReadSource, Span, SpanEnd};
use rpc::worker_api::{PartitionRef, ReadAt, Reading};
use txn::coordinator::Coordinator;

/// The catalog stays readable without the workers.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The table has a row for each time that a table was subscribed.
const ROWS_MAX: u32 = 1 << 20;
const BYTES_MAX: u32 = 64 << 20;

/// The newest state of that table. Positions are those of the publisher's log.
#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) applied: Option<u64>,
    pub(crate) pid: Option<i32>,
    pub(crate) committed: Option<Datum>,
    pub(crate) stored: Option<Datum>,
    pub(crate) error: Option<String>,
    /// By entry.
    pub(crate) copied: BTreeMap<u64, u64>,
}

impl Progress {
    /// `None` if it cannot be read now.
    pub(crate) async fn of(coordinator: &Coordinator, subscription: &Subscription) -> Option<Self> {
        let mut progress = Self::default();
        for row in tokio::time::timeout(WAIT_MAX, rows(coordinator, subscription)).await.ok()?? {
            let [Datum::Int8(entry), Datum::Int8(lsn), pid, committed, stored, error] = &row[..]
            else {
                return None;
            };
            if *entry != 0 {
                progress.copied.insert(entry.cast_unsigned(), lsn.cast_unsigned());
                continue;
            }
            progress.applied = (*lsn != 0).then_some(lsn.cast_unsigned());
            progress.pid = if let Datum::Int4(pid) = pid { Some(*pid) } else { None };
            progress.error =
                if let Datum::Text(error) = error { Some(error.clone()) } else { None };
            (progress.committed, progress.stored) = (Some(committed.clone()), Some(stored.clone()));
        }
        Some(progress)
    }
}

async fn rows(coordinator: &Coordinator, subscription: &Subscription) -> Option<Vec<Vec<Datum>>> {
    let state = coordinator.state();
    let table = state.progress_table(subscription)?;
    let reading = Reading {
        catalog_version: state.version(),
        at: ReadAt::Newest,
        own: None,
        wait: LockWait::new(WaitLimit::No),
        may_follow: false,
    };
    let (types, missing, mut rows) = (table.row_types(), table.missing_values(), Vec::new());
    for part in &state.partition_map(table.storage)?.partitions {
        let partition = PartitionRef { id: part.id, epoch: part.epoch, shard: part.shard };
        let request = ReadRequest {
            context: reading.at_group(part.group),
            relation: table.storage,
            source: ReadSource::Relation,
            lookups: vec![vec![Span { partition, lo: Bytes::new(), end: SpanEnd::Open }]],
            order: ReadOrder::default(),
            limit: None,
            rows_max: ROWS_MAX,
            bytes_max: BYTES_MAX,
            rows_of: None,
            nearest: None,
        };
        let answer = coordinator.leader(part.group).ok()?.read(request).await.ok()?;
        let ReadResponse::Found(hits) = answer else { return None };
        for hit in hits.iter().flatten() {
            rows.push(decode_row(&types, &missing, &hit.value).ok()?);
        }
    }
    Some(rows)
}
