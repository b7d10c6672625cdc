//! Statistics of the calls to groups, for EXPLAIN ANALYZE. The statement reads through a directory
//! that measures them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use batch::context::StatementContext;
use common::ids::{GroupId, Oid, Timestamp};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use rpc::calls::{ByValue, Caller, Fragments, WorkerCall, WorkerReply};
use rpc::directory::WorkerDirectory;
use rpc::hedging::Budget;
use rpc::reads::ReadResponse;
use rpc::worker_api::{Answer, BatchStream, FragmentRequest, ReadAt, RowsRead, WorkerApi};
use telemetry::tally;
use tokio::time::Instant;
use txn::coordinator::Coordinator;
use txn::maintenance::owners;

#[derive(Debug, Default)]
struct Totals {
    calls: u64,
    remote_calls: u64,
    /// The longest chain of calls of which each began after the last had answered, and that among
    /// the calls which have.
    rounds: u64,
    answered_rounds: u64,
    bytes: usize,
    hedges: u64,
    /// The rows and index entries that lookups have found, and those that fragments have scanned.
    found: usize,
    scanned: RowsRead,
    slowest: Option<(Duration, GroupId)>,
    /// The asynchronous indexes that were read, and the timestamp that each had to have reached.
    indexes: BTreeSet<(Oid, Timestamp)>,
}

/// A directory that measures.
#[derive(Clone)]
pub(super) struct Traffic {
    directory: Arc<dyn WorkerDirectory>,
    totals: Arc<Mutex<Totals>>,
}

impl Traffic {
    /// Makes a statement's calls go through a new one.
    pub(super) fn measure(context: &mut StatementContext) -> Self {
        let traffic = Self { directory: Arc::clone(&context.directory), totals: Arc::default() };
        context.directory = Arc::new(traffic.clone());
        traffic
    }

    /// The lines of EXPLAIN.
    pub(super) async fn lines(
        self,
        coordinator: &Coordinator,
        context: &StatementContext,
    ) -> Vec<String> {
        let Totals {
            calls,
            remote_calls,
            rounds,
            bytes,
            hedges,
            slowest,
            indexes,
            found,
            scanned,
            ..
        } = std::mem::take(&mut *self.totals.lock());
        tally::scanned().add(scanned.get());
        let rows_read = format!("Rows Read: {}", found as u64 + scanned.get());
        let Some((took, group)) = slowest else { return vec![rows_read] };
        let worker = coordinator
            .survey()
            .await
            .worker_of(group)
            .map_or_else(|| "unknown".to_owned(), |worker| worker.to_string());
        let mut lines = vec![
            rows_read,
            format!(
                "Traffic: rounds={rounds} calls={calls} remote={remote_calls} bytes={bytes} \
                 hedges={hedges}"
            ),
            format!("Slowest Worker: {worker} (group {group}, {:.3} ms)", took.as_secs_f64() * 1e3),
        ];
        for (index, reached) in indexes
            .into_iter()
            .filter_map(|(oid, reached)| Some((context.catalog.index(oid)?, reached)))
        {
            if context.read.at == ReadAt::Snapshot(reached) {
                lines.push(format!(
                    "Index Freshness: {} had all commits of the snapshot",
                    index.name
                ));
                continue;
            }
            let mut lag_ms = 0;
            for group in owners(
                &context.catalog,
                context.catalog.table(index.table).map(|table| table.storage),
            ) {
                let lags = async { self.directory.leader(group)?.index_lag().await }
                    .await
                    .unwrap_or_default();
                lag_ms = lags
                    .iter()
                    .filter(|lag| lag.index == index.oid)
                    .map(|lag| lag.lag_ms)
                    .fold(lag_ms, u64::max);
            }
            lines.push(format!("Index Freshness: {} was {lag_ms} ms behind", index.name));
        }
        lines
    }

    fn begin(&self, group: GroupId) -> Call {
        let mut totals = self.totals.lock();
        totals.calls += 1;
        totals.remote_calls += u64::from(!self.directory.is_local(group));
        totals.rounds = totals.rounds.max(totals.answered_rounds + 1);
        Call {
            totals: Arc::clone(&self.totals),
            group,
            round: totals.answered_rounds + 1,
            began: Instant::now(),
        }
    }
}

/// A call that goes on until this is dropped.
struct Call {
    totals: Arc<Mutex<Totals>>,
    group: GroupId,
    round: u64,
    began: Instant,
}

impl Call {
    /// Counts the bytes of a stream, and ends with it.
    fn over(self, batches: BatchStream) -> BatchStream {
        let totals = Arc::clone(&self.totals);
        let counted = batches.inspect_ok(move |batch| {
            let sizes = batch
                .columns()
                .iter()
                .map(|column| column.to_data().get_slice_memory_size().unwrap_or(0));
            totals.lock().bytes += sizes.sum::<usize>();
        });
        counted
            .chain(
                futures::stream::once(async move { drop(self) })
                    .filter_map(|()| std::future::ready(None)),
            )
            .boxed()
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut totals = self.totals.lock();
        totals.answered_rounds = totals.answered_rounds.max(self.round);
        totals.slowest = totals.slowest.max(Some((self.began.elapsed(), self.group)));
    }
}

impl WorkerDirectory for Traffic {
    fn leader(&self, group: GroupId) -> Answer<Arc<dyn WorkerApi>> {
        Ok(Arc::new(ByValue(Measured {
            traffic: self.clone(),
            group,
            replica: self.directory.leader(group)?,
        })))
    }

    fn is_local(&self, group: GroupId) -> bool {
        self.directory.is_local(group)
    }

    fn hedges(&self, group: GroupId) -> Option<&Budget> {
        self.directory.hedges(group)
    }

    fn follower(&self, group: GroupId) -> Option<Arc<dyn WorkerApi>> {
        let replica = self.directory.follower(group)?;
        self.totals.lock().hedges += 1;
        Some(Arc::new(ByValue(Measured { traffic: self.clone(), group, replica })))
    }
}

struct Measured {
    traffic: Traffic,
    group: GroupId,
    replica: Arc<dyn WorkerApi>,
}

#[async_trait]
impl Caller<WorkerCall, WorkerReply> for Measured {
    async fn call(&self, call: WorkerCall) -> Answer<WorkerReply> {
        // The sizes of tables are kept for many statements.
        let _call =
            (!matches!(call, WorkerCall::Sizes { .. })).then(|| self.traffic.begin(self.group));
        let fresh = if let WorkerCall::IndexFresh { index, at, .. } = call {
            Some((index, at))
        } else {
            None
        };
        let rows_max = if let WorkerCall::Read { request } = &call { request.rows_max } else { 0 };
        let reply = call.run(self.replica.as_ref()).await?;
        let mut totals = self.traffic.totals.lock();
        totals.indexes.extend(fresh.filter(|_| matches!(reply, WorkerReply::IndexFresh(true))));
        totals.bytes += match &reply {
            WorkerReply::Get(rows) => rows.iter().flatten().map(|found| found.row.len()).sum(),
            WorkerReply::Read(ReadResponse::Found(hits)) => {
                hits.iter().flatten().map(|hit| hit.key.len() + hit.value.len()).sum()
            }
            _ => 0,
        };
        totals.found += match &reply {
            WorkerReply::Get(rows) => rows.iter().flatten().count(),
            WorkerReply::Range(range) => range.rows.len(),
            WorkerReply::Read(ReadResponse::Found(hits)) => hits.iter().map(Vec::len).sum(),
            WorkerReply::Read(ReadResponse::TooLarge) => rows_max as usize,
            _ => 0,
        };
        drop(totals);
        Ok(reply)
    }
}

#[async_trait]
impl Fragments for Measured {
    async fn fragment(&self, mut request: FragmentRequest) -> Answer<BatchStream> {
        request.rows_read = self.traffic.totals.lock().scanned.clone();
        let call = self.traffic.begin(self.group);
        self.replica.fragment(request).await.map(|batches| call.over(batches))
    }
}
