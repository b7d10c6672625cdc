//! Batched lookups in a table or an index ([`rpc::reads`]).
//!
//! All spans are scanned first, and rows are fetched for index entries only when these have turned
//! out to be few enough: a request that is too large costs little. With a limit, a span is left as
//! soon as its keys are after the last of the rows that are wanted so far.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use common::ids::{RelationId, ShardId, Timestamp, TransactionId};
use partition::range::successor;
use rpc::reads::{Hit, ReadOrder, ReadRequest, ReadResponse, ReadSource, Span, SpanEnd};
use rpc::worker_api::ReadAt;
use smallvec::SmallVec;
use storage::{Engine, ReadOutcome, ScanEnd, ScanRange, View};

use crate::core::Core;
use crate::error::Result;
use crate::index::entries::{PARTITION_PREFIX, partition_prefix, stored_key, with_prefix};
use crate::maintenance::activity::Touched;
use crate::read::own_rows::OwnRows;
use crate::read::point::Reader;
use crate::read::{after, is_other_row};

/// A request that may touch more rows and spans than this is read away from the runtime's threads.
const INLINE_ROWS: usize = 2_048;
/// But it is first tried in place with this limit, since most have far fewer rows than they may.
const TRIED_ROWS: usize = 256;

/// The keys and values of a span share buffers of about this size.
const BUFFER_BYTES: usize = 16 << 10;
const FIRST_BYTES: usize = 128;

type KeyBuffer = SmallVec<u8, 64>;

/// What one lookup has found, and the shard of each.
#[derive(Default)]
struct Hits {
    all: Vec<Hit>,
    shards: SmallVec<ShardId, 32>,
}

impl Hits {
    fn sort(&mut self, order: ReadOrder) {
        if !self.all.is_sorted_by(|left, right| order.compare(&left.key, &right.key).is_le()) {
            let mut both: Vec<_> = self.all.drain(..).zip(self.shards.drain(..)).collect();
            both.sort_by(|(left, _), (right, _)| order.compare(&left.key, &right.key));
            for (hit, shard) in both {
                self.all.push(hit);
                self.shards.push(shard);
            }
        }
    }
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::read`].
    pub(crate) async fn read_spans(
        self: &Arc<Self>,
        mut request: ReadRequest,
    ) -> Result<ReadResponse> {
        let (relation, context) = (request.relation, request.context);
        let mut all: SmallVec<&Span, 8> = request.lookups.iter().flatten().collect();
        let (spans, index) = (all.len(), index_of(request.source));
        all.sort_unstable_by_key(|span| span.partition.id);
        let mut rest = all.as_slice();
        while let Some(first) = rest.first() {
            let own;
            (own, rest) = rest
                .split_at(rest.iter().take_while(|span| span.partition == first.partition).count());
            self.admit_reads(&context, relation, own[0].partition).await?;
            let touched = |at: usize| match &own[at].end {
                _ if index.is_some() => Touched::default(),
                SpanEnd::Key => Touched::row(&own[at].lo),
                SpanEnd::Before(hi) => Touched::range(&own[at].lo, Some(hi)),
                SpanEnd::Open => Touched::range(&own[at].lo, None),
            };
            self.activity.read(
                self.clock.as_ref(),
                (relation, own[0].partition.id),
                own.len(),
                touched,
            );
        }
        self.refuse_hidden_spans(&request)?;
        drop(all);
        if let Some(nearest) = request.nearest.take() {
            return Box::pin(self.read_nearest(request, *nearest)).await;
        }
        let limited = request
            .limit
            .map_or(usize::MAX, |limit| (limit as usize).saturating_mul(request.lookups.len()));
        let is_short = spans + limited.min(request.rows_max as usize) <= INLINE_ROWS;
        let is_trial = !is_short && spans <= TRIED_ROWS;
        let rows = request.rows_of.and_then(|table| self.own_rows(table, &context));
        let response = ReadResponse::TooLarge;
        let reader = SpanReader { request, rows, is_short, is_trial, response };
        let mut reader = self.run(relation, context.at, Box::new(reader)).await?;
        if is_trial && matches!(reader.response, ReadResponse::TooLarge) {
            reader.is_trial = false;
            reader = Box::pin(self.run(relation, context.at, reader)).await?;
        }
        let at = if let ReadAt::Snapshot(at) = context.at { at } else { Timestamp::MAX };
        if let Some(index) = index.or(reader.request.rows_of.map(|_| relation)) {
            self.refuse_removed_index(index, at)?;
        }
        if let (Some(rows), ReadResponse::Found(found)) = (&reader.rows, &reader.response) {
            self.refuse_removed(rows.table, at)?;
            self.count_rows(rows, found);
        }
        self.require_known(&context)?;
        Ok(reader.response)
    }

    fn refuse_hidden_spans(&self, request: &ReadRequest) -> Result<()> {
        let index = index_of(request.source);
        let spans = request.lookups.iter().flatten();
        let ranges = spans.map(|span| stored_bounds(span, index.is_some()));
        self.refuse_hidden(&request.context, index.unwrap_or(request.relation), ranges)
    }
}

/// The bounds of a span as stored keys. The keys of a local index begin with their partition.
fn stored_bounds(span: &Span, is_index: bool) -> (Bytes, Option<Bytes>) {
    let partition = span.partition.id;
    let stored = |key: &Bytes| if is_index { with_prefix(partition, key) } else { key.clone() };
    let lo = stored(&span.lo);
    let hi = match &span.end {
        SpanEnd::Key => Some(after(&lo)),
        SpanEnd::Before(hi) => Some(stored(hi)),
        SpanEnd::Open if is_index => successor(&partition_prefix(partition)),
        SpanEnd::Open => None,
    };
    (lo, hi)
}

fn index_of(source: ReadSource) -> Option<RelationId> {
    match source {
        ReadSource::Relation => None,
        ReadSource::Entries(index) | ReadSource::Rows(index) => Some(index),
    }
}

struct SpanReader {
    request: ReadRequest,
    /// Where the entries of a global index lead, if they are followed.
    rows: Option<OwnRows>,
    is_short: bool,
    is_trial: bool,
    response: ReadResponse,
}

impl Reader for Box<SpanReader> {
    fn is_short(&self) -> bool {
        self.is_short || self.is_trial
    }

    /// Begins again after an undecided transaction.
    fn go_on(&mut self, engine: &Engine, at: Timestamp) -> Result<Option<TransactionId>> {
        let request = &self.request;
        let rows_left = if self.is_trial { TRIED_ROWS } else { request.rows_max as usize };
        let bytes_left = request.bytes_max as usize;
        let views = SmallVec::new();
        let pass = Pass { request, engine, at, views, rows_left, bytes_left };
        self.response = match pass.all(self.rows.as_ref()) {
            Ok(found) => ReadResponse::Found(found),
            Err(Halt::TooLarge) => ReadResponse::TooLarge,
            Err(Halt::Undecided(transaction)) => return Ok(Some(transaction)),
            Err(Halt::Failed(error)) => return Err(*error),
        };
        Ok(None)
    }

    fn restart(&mut self) {
        self.response = ReadResponse::TooLarge;
    }
}

/// Why a pass has no answer.
enum Halt {
    TooLarge,
    Undecided(TransactionId),
    Failed(Box<crate::error::WorkerError>),
}

impl Halt {
    fn failed(error: impl Into<crate::error::WorkerError>) -> Self {
        Self::Failed(Box::new(error.into()))
    }
}

/// Rows of a scan that will share one buffer.
#[derive(Default)]
struct Copies {
    bytes: Vec<u8>,
    /// Each with the ends of its key and its value.
    rows: SmallVec<(Timestamp, usize, usize), 32>,
}

impl Copies {
    #[inline]
    fn add(&mut self, key: &[u8], version: Timestamp, value: &[u8]) {
        let length = key.len() + value.len();
        if self.bytes.capacity() - self.bytes.len() < length {
            let ahead = (7 * self.bytes.len()).min(BUFFER_BYTES.saturating_sub(self.bytes.len()));
            self.bytes.reserve_exact(length.max(ahead).max(FIRST_BYTES));
        }
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.rows.push((version, self.bytes.len() - value.len(), self.bytes.len()));
    }

    fn hand_out(&mut self, hits: &mut Vec<Hit>) {
        if self.rows.is_empty() {
            return;
        }
        let (bytes, mut start) = (Bytes::from(std::mem::take(&mut self.bytes)), 0);
        hits.extend(self.rows.iter().map(|&(version, middle, end)| {
            let key = bytes.slice(std::mem::replace(&mut start, end)..middle);
            Hit { key, row_key: None, version, value: bytes.slice(middle..end) }
        }));
        self.rows.clear();
    }
}

/// One attempt at a request.
struct Pass<'a> {
    request: &'a ReadRequest,
    engine: &'a Engine,
    at: Timestamp,
    views: SmallVec<(ShardId, View), 8>,
    rows_left: usize,
    bytes_left: usize,
}

impl Pass<'_> {
    fn all(mut self, rows: Option<&OwnRows>) -> std::result::Result<Vec<Vec<Hit>>, Halt> {
        let request = self.request;
        let follows = matches!(request.source, ReadSource::Rows(_));
        let mut found = Vec::with_capacity(request.lookups.len());
        let (mut hits, mut shards) = (Hits::default(), SmallVec::<ShardId, 32>::new());
        for spans in &request.lookups {
            self.lookup(spans, &mut hits)?;
            if follows {
                shards.extend_from_slice_copy(&hits.shards);
            }
            hits.shards.clear();
            found.push(std::mem::take(&mut hits.all));
        }
        let mut table = request.relation;
        if let Some(rows) = rows {
            table = rows.table;
            shards = rows.shards(found.iter().flatten()).map_err(Halt::failed)?.unwrap_or_default();
        }
        for (hit, shard) in found.iter_mut().flatten().zip(shards) {
            self.follow((table, shard), hit)?;
        }
        Ok(found)
    }

    fn view(&mut self, shard: ShardId) -> &View {
        let at = self.views.iter().position(|(known, _)| *known == shard).unwrap_or_else(|| {
            self.views.push((shard, self.engine.view(shard)));
            self.views.len() - 1
        });
        &self.views[at].1
    }

    /// Fills `hits`, which is empty.
    fn lookup(&mut self, spans: &[Span], hits: &mut Hits) -> std::result::Result<(), Halt> {
        let (order, limit) =
            (self.request.order, self.request.limit.map_or(usize::MAX, |limit| limit as usize));
        let mut last = None;
        for span in spans {
            let before = hits.all.len();
            self.span(span, last.as_ref(), &mut hits.all)?;
            hits.shards.resize(hits.all.len(), span.partition.shard);
            if hits.all.len() >= limit && hits.all.len() > before && spans.len() > 1 {
                hits.sort(order);
                hits.shards.truncate(limit);
                let dropped = hits.all.drain(limit..);
                self.bytes_left += dropped.map(|it| it.key.len() + it.value.len()).sum::<usize>();
                last = hits.all.last().map(|hit| hit.key.clone());
            }
            if hits.all.len() > self.rows_left {
                return Err(Halt::TooLarge);
            }
        }
        if spans.len() > 1 {
            hits.sort(order);
        }
        self.rows_left -= hits.all.len();
        Ok(())
    }

    /// Adds the first keys of a span that come before `last`.
    fn span(
        &mut self,
        span: &Span,
        last: Option<&Bytes>,
        hits: &mut Vec<Hit>,
    ) -> std::result::Result<(), Halt> {
        let ReadRequest { context, relation, source, order, limit, .. } = *self.request;
        let (index, shard, at) = (index_of(source), span.partition.shard, self.at);
        let whole = |key: &[u8]| {
            let mut whole = KeyBuffer::new();
            if index.is_some() {
                whole.extend_from_slice_copy(&partition_prefix(span.partition.id));
            }
            whole.extend_from_slice_copy(key);
            whole
        };
        let lo = whole(&span.lo);
        let hi = match &span.end {
            SpanEnd::Key => {
                let found = self.get(shard, index.unwrap_or(relation), &lo)?;
                if let Some((version, value)) = found {
                    // Most lookups by key have one row.
                    hits.reserve_exact(usize::from(hits.is_empty()));
                    hits.push(Hit { key: span.lo.clone(), row_key: None, version, value });
                }
                return Ok(());
            }
            SpanEnd::Before(hi) => Some(whole(hi)),
            SpanEnd::Open => index
                .and_then(|_| successor(&partition_prefix(span.partition.id)))
                .map(|hi| KeyBuffer::from(&hi[..])),
        };
        let range = ScanRange {
            relation: index.unwrap_or(relation),
            lo: &lo,
            hi: hi.as_deref(),
            reverse: order.reverse,
        };
        let prefix = if index.is_some() { PARTITION_PREFIX } else { 0 };
        // One row more than may be answered shows that there are too many.
        let mut rows_left =
            limit.map_or(usize::MAX, |limit| limit as usize).min(self.rows_left + 1);
        let (bytes_left, mut bytes, mut copies) = (self.bytes_left, 0, Copies::default());
        let end = self.view(shard).scan(range, at, context.own, &mut |key, version, value| {
            let key = key.get(prefix..).unwrap_or_default();
            if rows_left == 0 || last.is_some_and(|last| order.compare(key, last).is_gt()) {
                return ControlFlow::Break(());
            }
            if copies.bytes.len() + key.len() + value.len() > BUFFER_BYTES {
                copies.hand_out(hits);
            }
            copies.add(key, version, value);
            (rows_left, bytes) = (rows_left - 1, bytes + key.len() + value.len());
            if rows_left == 0 || bytes > bytes_left {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        copies.hand_out(hits);
        match end.map_err(Halt::failed)? {
            ScanEnd::Undecided(transaction) => Err(Halt::Undecided(transaction)),
            ScanEnd::Done | ScanEnd::Stopped => self.spend(bytes),
        }
    }

    fn get(
        &mut self,
        shard: ShardId,
        relation: RelationId,
        key: &[u8],
    ) -> std::result::Result<Option<(Timestamp, Bytes)>, Halt> {
        let (at, own) = (self.at, self.request.context.own);
        match self.view(shard).get(relation, key, at, own).map_err(Halt::failed)? {
            ReadOutcome::Missing => Ok(None),
            ReadOutcome::Row { version, value } => {
                self.spend(value.len()).map(|()| Some((version, value)))
            }
            ReadOutcome::Undecided(transaction) => Err(Halt::Undecided(transaction)),
        }
    }

    /// Puts the row in place of its entry. If it is gone, its table is being dropped or moved: a
    /// scan decides what that means. So it does if another row has taken the key.
    fn follow(
        &mut self,
        (table, shard): (RelationId, ShardId),
        hit: &mut Hit,
    ) -> std::result::Result<(), Halt> {
        let key = stored_key(&hit.value).map_err(Halt::failed)?;
        let (version, row) = self.get(shard, table, key)?.ok_or(Halt::TooLarge)?;
        let (at, versions) = (self.at, (hit.version, version));
        if is_other_row(self.view(shard), (table, key), at, versions).map_err(Halt::failed)? {
            return Err(Halt::TooLarge);
        }
        let start = key.as_ptr().addr() - hit.value.as_ptr().addr();
        let (end, mut row_key) = (start + key.len(), std::mem::replace(&mut hit.value, row));
        row_key.truncate(end);
        row_key.advance(start);
        (hit.row_key, hit.version) = (Some(row_key), version);
        Ok(())
    }

    fn spend(&mut self, bytes: usize) -> std::result::Result<(), Halt> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(Halt::TooLarge)?;
        Ok(())
    }
}
