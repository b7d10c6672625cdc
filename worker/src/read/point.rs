//! Point reads and short scans.
//!
//! Every read is at a timestamp, so it sees each commit whole or not at all. It first waits until
//! the commits at or below that are applied ([`Core::settle`]); one that meets a transaction that
//! is prepared and not decided waits for its outcome and goes on.
//!
//! A read of the newest state asks no oracle. It reads at the highest timestamp that has become
//! visible at this worker, which never decreases and is below a commit that is still being applied.
//! A prepared transaction may already be acknowledged, or visible at another worker, with a higher
//! commit timestamp: a read that meets one, or is overtaken by a decision, begins again. After
//! [`NEWEST_ATTEMPTS`] it takes a snapshot.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{OwnWrites, RelationId, ShardId, Timestamp, TransactionId};
use partition::range::{KeyRange, successor};
use rpc::worker_api::{
    FoundRow, GetRequest, LockMode, LockRequest, RangeRequest, RangeResponse, ReadAt,
};
use storage::{Engine, ReadOutcome, ScanEnd, ScanRange};

use crate::core::{Core, OwnedPartition, is_local_index};
use crate::error::Result;
use crate::index::entries::{PARTITION_PREFIX, partition_prefix, with_prefix};
use crate::maintenance::activity::Touched;
use crate::read::{after, read};

/// More keys, or a higher limit, than this are read away from the runtime's threads.
const INLINE_ROWS: usize = 256;
/// A short scan gives no more rows than this, whatever its limit.
const RANGE_ROWS_MAX: usize = 65_536;
/// Nor more bytes, but for its last row.
const RANGE_BYTES_MAX: usize = 1 << 20;
/// How often a read of the newest state begins before it asks the oracle for a snapshot, which
/// nothing overtakes.
const NEWEST_ATTEMPTS: u32 = 3;

/// A read that a prepared transaction can interrupt.
pub(crate) trait Reader: Send + 'static {
    /// Whether it is done on the runtime's thread.
    fn is_short(&self) -> bool;
    /// Reads on to the end, or to a transaction whose outcome it needs.
    fn go_on(&mut self, engine: &Engine, at: Timestamp) -> Result<Option<TransactionId>>;
    /// Forgets what it has read.
    fn restart(&mut self);
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::get`].
    pub(crate) async fn get(
        self: &Arc<Self>,
        request: GetRequest,
    ) -> Result<Vec<Option<FoundRow>>> {
        let GetRequest { relation, partition, keys, .. } = &request;
        self.activity.read(self.clock.as_ref(), (*relation, partition.id), keys.len(), |at| {
            Touched::row(&keys[at])
        });
        // A read by key is the only one that the transaction's buffered writes do not precede.
        if let Some(own) = request.context.own.filter(|_| request.context.is_known)
            && let Some(participant) = self.participants.get(own.transaction)
        {
            self.await_dependencies(&participant).await?;
        }
        self.get_uncounted(request).await
    }

    /// The same without counting as load.
    pub(crate) async fn get_uncounted(
        self: &Arc<Self>,
        request: GetRequest,
    ) -> Result<Vec<Option<FoundRow>>> {
        let GetRequest { context, relation, partition, keys } = request;
        self.admit_reads(&context, relation, partition).await?;
        self.refuse_hidden(
            &context,
            relation,
            keys.iter().map(|key| (key.clone(), Some(after(key)))),
        )?;
        let reader = self
            .run(relation, context.at, KeyReader::new(partition.shard, relation, context.own, keys))
            .await?;
        self.require_known(&context)?;
        Ok(reader.rows)
    }

    /// The newest rows of those keys of a request that it has locked.
    pub(crate) async fn get_locked(
        self: &Arc<Self>,
        request: &LockRequest,
        keys: Vec<Bytes>,
    ) -> Result<Vec<Option<FoundRow>>> {
        let reader = KeyReader::new(
            request.partition.shard,
            request.relation,
            Some(OwnWrites::all(request.transaction)),
            keys,
        );
        let reader = match request.mode {
            // The one mode under which others commit to these rows.
            LockMode::ForKeyShare => self.run(request.relation, ReadAt::Newest, reader).await?,
            _ => self.run_at(request.relation, Timestamp::MAX, reader).await?,
        };
        Ok(reader.rows)
    }

    /// See [`rpc::worker_api::WorkerApi::range`].
    pub(crate) async fn range(
        self: &Arc<Self>,
        mut request: RangeRequest,
    ) -> Result<RangeResponse> {
        self.admit_reads(&request.context, request.relation, request.partition).await?;
        let prefix = if is_local_index(&self.cache.current(), request.relation) {
            PARTITION_PREFIX
        } else {
            0
        };
        if prefix > 0 {
            let partition = request.partition.id;
            request.lo = with_prefix(partition, &request.lo);
            request.hi = request.hi.map_or_else(
                || successor(&partition_prefix(partition)),
                |hi| Some(with_prefix(partition, &hi)),
            );
        }
        if prefix == 0 {
            self.clip(&mut request);
            let touched = |_| Touched::range(&request.lo, request.hi.as_ref());
            self.activity.read(
                self.clock.as_ref(),
                (request.relation, request.partition.id),
                1,
                touched,
            );
        }
        let limit = usize::try_from(request.limit).unwrap_or(usize::MAX).min(RANGE_ROWS_MAX);
        let (relation, context) = (request.relation, request.context);
        self.refuse_hidden(
            &context,
            relation,
            std::iter::once((request.lo.clone(), request.hi.clone())),
        )?;
        let mut response = self
            .run(
                relation,
                context.at,
                RangeReader { request, limit, response: RangeResponse::default() },
            )
            .await?
            .response;
        self.require_known(&context)?;
        if prefix > 0 {
            for (key, _) in &mut response.rows {
                *key = key.slice(prefix.min(key.len())..);
            }
        }
        Ok(response)
    }

    pub(crate) async fn run<R: Reader>(
        self: &Arc<Self>,
        relation: RelationId,
        at: ReadAt,
        mut reader: R,
    ) -> Result<R> {
        if at == ReadAt::Newest {
            for _ in 0..NEWEST_ATTEMPTS {
                let newest = self.pipeline.settle_newest().await;
                self.refuse_in_doubt(relation, Timestamp::MAX)?;
                let undecided;
                (reader, undecided) = self.step(reader, newest).await?;
                match undecided {
                    Some(transaction) => Box::pin(self.resolve(transaction)).await?,
                    None if self.pipeline.is_still_newest(newest) => return Ok(reader),
                    None => {}
                }
                reader.restart();
            }
        }
        let at = self.settle(relation, at).await?;
        self.run_at(relation, at, reader).await
    }

    async fn run_at<R: Reader>(
        self: &Arc<Self>,
        relation: RelationId,
        at: Timestamp,
        mut reader: R,
    ) -> Result<R> {
        loop {
            let undecided;
            (reader, undecided) = self.step(reader, at).await?;
            self.refuse_old(at)?;
            self.refuse_removed(relation, at)?;
            match undecided {
                Some(transaction) => Box::pin(self.resolve(transaction)).await?,
                None => return Ok(reader),
            }
        }
    }

    async fn step<R: Reader>(
        &self,
        mut reader: R,
        at: Timestamp,
    ) -> Result<(R, Option<TransactionId>)> {
        if reader.is_short() {
            return reader.go_on(&self.engine, at).map(|undecided| (reader, undecided));
        }
        let engine = Arc::clone(&self.engine);
        Box::pin(read(false, move || {
            reader.go_on(&engine, at).map(|undecided| (reader, undecided))
        }))
        .await
    }

    /// Keeps a request within its partition: other partitions of the relation may lie beside it in
    /// the same shard.
    fn clip(&self, request: &mut RangeRequest) {
        let Some(own) = self.cache.current().range_of(request.relation, request.partition.id)
        else {
            return;
        };
        let range = own.intersect(&KeyRange { lo: request.lo.clone(), hi: request.hi.clone() });
        (request.lo, request.hi) = (range.lo, range.hi);
    }
}

/// Reads rows by key.
struct KeyReader {
    shard: ShardId,
    relation: RelationId,
    own: Option<OwnWrites>,
    keys: Vec<Bytes>,
    /// One for each key that is read.
    rows: Vec<Option<FoundRow>>,
}

impl KeyReader {
    fn new(shard: ShardId, relation: RelationId, own: Option<OwnWrites>, keys: Vec<Bytes>) -> Self {
        Self { shard, relation, own, rows: Vec::with_capacity(keys.len()), keys }
    }
}

impl Reader for KeyReader {
    fn is_short(&self) -> bool {
        self.keys.len() <= INLINE_ROWS
    }

    fn go_on(&mut self, engine: &Engine, at: Timestamp) -> Result<Option<TransactionId>> {
        let view = engine.view(self.shard);
        for key in &self.keys[self.rows.len()..] {
            self.rows.push(match view.get(self.relation, key, at, self.own)? {
                ReadOutcome::Missing => None,
                ReadOutcome::Row { version, value } => Some(FoundRow { version, row: value }),
                ReadOutcome::Undecided(transaction) => return Ok(Some(transaction)),
            });
        }
        Ok(None)
    }

    fn restart(&mut self) {
        self.rows.clear();
    }
}

/// Reads the rows of a range, up to a limit.
struct RangeReader {
    request: RangeRequest,
    limit: usize,
    response: RangeResponse,
}

impl Reader for RangeReader {
    fn is_short(&self) -> bool {
        self.limit <= INLINE_ROWS
    }

    fn go_on(&mut self, engine: &Engine, at: Timestamp) -> Result<Option<TransactionId>> {
        let Self { request, limit, response } = self;
        let (lo, hi) = match response.rows.last() {
            Some((last, _)) if request.reverse => (request.lo.clone(), Some(last.clone())),
            Some((last, _)) => (after(last), request.hi.clone()),
            None => (request.lo.clone(), request.hi.clone()),
        };
        let range = ScanRange {
            relation: request.relation,
            lo: &lo,
            hi: hi.as_deref(),
            reverse: request.reverse,
        };
        let mut bytes =
            response.rows.iter().map(|(key, found)| key.len() + found.row.len()).sum::<usize>();
        let end = engine.view(request.partition.shard).scan(
            range,
            at,
            request.context.own,
            &mut |key, version, value| {
                if response.rows.len() >= *limit || bytes > RANGE_BYTES_MAX {
                    response.more = true;
                    return ControlFlow::Break(());
                }
                bytes += key.len() + value.len();
                response.rows.push((
                    Bytes::copy_from_slice(key),
                    FoundRow { version, row: Bytes::copy_from_slice(value) },
                ));
                ControlFlow::Continue(())
            },
        )?;
        Ok(match end {
            ScanEnd::Undecided(transaction) => Some(transaction),
            ScanEnd::Done | ScanEnd::Stopped => None,
        })
    }

    fn restart(&mut self) {
        self.response = RangeResponse::default();
    }
}

/// Rows in the order of their keys.
pub(crate) struct Rows {
    pub(crate) rows: Vec<(Bytes, Timestamp, Bytes)>,
    /// Where to go on.
    pub(crate) next: Option<Bytes>,
}

/// Rows of one [`Rows`].
const CHUNK_ROWS: usize = 1_024;
/// Their bytes, roughly.
const CHUNK_BYTES: usize = 1 << 20;

impl Core {
    /// Some rows of a partition from `lo` on. At [`Timestamp::MAX`] each row is as new as it can
    /// be, and a commit may show in part.
    pub(crate) async fn rows(
        self: &Arc<Self>,
        relation: RelationId,
        partition: &OwnedPartition,
        lo: Bytes,
        at: Timestamp,
    ) -> Result<Rows> {
        loop {
            let (engine, partition, lo) = (Arc::clone(&self.engine), partition.clone(), lo.clone());
            let (rows, undecided) =
                read(false, move || rows_from(&engine, relation, &partition, &lo, at)).await?;
            self.refuse_old(at)?;
            self.refuse_removed(relation, at)?;
            match undecided {
                Some(transaction) if rows.rows.is_empty() => {
                    Box::pin(self.resolve(transaction)).await?
                }
                _ => return Ok(rows),
            }
        }
    }
}

fn rows_from(
    engine: &Engine,
    relation: RelationId,
    partition: &OwnedPartition,
    lo: &[u8],
    at: Timestamp,
) -> Result<(Rows, Option<TransactionId>)> {
    let mut rows: Vec<(Bytes, Timestamp, Bytes)> = Vec::new();
    let mut bytes = 0;
    let range = ScanRange { relation, lo, hi: partition.range.hi.as_deref(), reverse: false };
    let end = engine.view(partition.shard).scan(range, at, None, &mut |key, version, row| {
        bytes += key.len() + row.len();
        rows.push((Bytes::copy_from_slice(key), version, Bytes::copy_from_slice(row)));
        if rows.len() < CHUNK_ROWS && bytes < CHUNK_BYTES {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    let next = if end == ScanEnd::Done {
        None
    } else {
        Some(rows.last().map_or_else(|| Bytes::copy_from_slice(lo), |(key, ..)| after(key)))
    };
    let undecided =
        if let ScanEnd::Undecided(transaction) = end { Some(transaction) } else { None };
    Ok((Rows { rows, next }, undecided))
}
