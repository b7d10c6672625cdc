//! Lookups go to their groups: one call to each, all at once. The entries of a global index take a
//! second round for their rows, unless their own group has those.

use common::error::Report;
use rpc::worker_api::ReadContext;
use std::collections::BTreeMap;
use telemetry::tally::{self, Use};

use bytes::Bytes;

use batch::access::paths::partition_ref;
use batch::memory::batch_bytes;
use catalog::objects::Index;
use common::ids::{GroupId, RelationId, Timestamp};
use common::row::{Field, RowReader};
use common::types::Scalar;
use futures::FutureExt;
use futures::future::try_join_all;
use partition::hash::HASH_PREFIX_LEN;
use partition::key::KeySchema;
use rpc::hedging::Scatter;
use rpc::reads::{Hit, ReadOrder, ReadRequest, ReadResponse, ReadSource, Span, SpanEnd};
use rpc::worker_api::{GetRequest, ReadAt};

use super::decode::row_key;
use super::frame::position;
use super::lookups::{Lookup, range_of, split_at};
use super::{Run, Stop};
use crate::access::paths::Sorted;
use crate::steps::{Path, Read};

/// So many entries of each token are read at first, to find the rarest.
const PROBED_ENTRIES: usize = 8;

/// Tokens with more entries all count as common.
const PROBED_ENTRIES_MAX: usize = 2_048;
/// A group answers with no more batches of bytes, unless it is asked for a single row.
const BATCHES_MAX: usize = 2;

/// How much a call may find.
#[derive(Clone, Copy)]
pub(super) struct Amount {
    /// For each lookup.
    pub(super) limit: Option<usize>,
    /// For all together; more is [`Stop::TooLarge`].
    pub(super) rows_max: usize,
    /// Whether a lookup that reaches its limit in a partial order ends with a whole group of ties.
    pub(super) drops_ties: bool,
}

/// What a lookup has found.
#[derive(Default)]
pub(super) struct Found {
    pub(super) hits: Vec<Hit>,
    /// If there may be more: the last key that was read.
    pub(super) last: Option<Bytes>,
}

/// What is asked of all groups alike.
#[derive(Clone, Copy)]
struct ReadOptions {
    relation: RelationId,
    source: ReadSource,
    order: ReadOrder,
    limit: Option<usize>,
    rows_max: usize,
    /// See [`ReadRequest::rows_of`].
    rows_of: Option<RelationId>,
}

impl ReadOptions {
    fn request(self, context: ReadContext, lookups: Vec<Vec<Span>>) -> ReadRequest {
        let Self { relation, source, order, limit, rows_max, rows_of } = self;
        let bytes_max = position(answer_bytes_max(rows_max));
        ReadRequest {
            context,
            relation,
            source,
            lookups,
            order,
            limit: limit.map(position),
            rows_max: position(rows_max),
            bytes_max,
            rows_of,
            nearest: None,
        }
    }
}

pub(super) fn answer_bytes_max(rows_max: usize) -> usize {
    if rows_max == 1 { usize::MAX } else { BATCHES_MAX * batch_bytes() }
}

fn only_group(lookups: &[Lookup]) -> Option<GroupId> {
    let mut groups = lookups.iter().flatten().map(|(group, _)| *group);
    groups.next().filter(|first| groups.all(|group| group == *first))
}

pub(super) fn hits_of(answer: Result<ReadResponse, Report>) -> Result<Vec<Vec<Hit>>, Stop> {
    match answer {
        Ok(ReadResponse::Found(hits)) => Ok(hits),
        Ok(ReadResponse::TooLarge) => Err(Stop::TooLarge),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn read_order(read: &Read, path: &Path) -> ReadOrder {
    let is_merged = read.order.columns > 0 && path.structure.key.hash_columns > 0;
    let ignored = if is_merged { HASH_PREFIX_LEN } else { 0 };
    ReadOrder { ignored: u8::try_from(ignored).unwrap_or(0), reverse: read.order.reverse }
}

impl Run<'_> {
    /// The entries of these lookups that an asynchronous index may still lack. Where that cannot be
    /// known, it waits until the index lacks none.
    pub(super) async fn undelivered(
        &mut self,
        index: &Index,
        lookups: &[Lookup],
    ) -> Result<Vec<Hit>, Stop> {
        let (reader, parts) = (&self.execution.reader, || lookups.iter().flatten());
        let spans: Vec<Span> = parts().map(|(_, span)| span.clone()).collect();
        if let Some(entries) = reader.undelivered(index, &spans).await {
            let hit = |(key, value)| Hit { key, row_key: None, version: Timestamp::MAX, value };
            return Ok(entries.into_iter().map(hit).collect());
        }
        // A statement waits for an index only once.
        if !self.shared.lagging.contains(&index.oid)
            && reader.is_fresh(index, parts().map(|(group, _)| *group).collect()).await?
        {
            return Ok(Vec::new());
        }
        self.shared.lagging.insert(index.oid);
        Err(Stop::Unsuited)
    }

    /// `is_first`: the lookups do not continue earlier ones. The [undelivered](Self::undelivered)
    /// entries are found beside those of the index.
    pub(super) async fn fetch(
        &mut self,
        read: &Read,
        path: &Path,
        (lookups, undelivered): (Vec<Lookup>, &[Hit]),
        Amount { limit, rows_max, drops_ties }: Amount,
        is_first: bool,
    ) -> Result<Vec<Found>, Stop> {
        let structure = &path.structure;
        let source = match &structure.index {
            Some(index) if !structure.is_global() && read.covered.is_some() => {
                ReadSource::Entries(index.storage)
            }
            Some(index) if !structure.is_global() => ReadSource::Rows(index.storage),
            _ => ReadSource::Relation,
        };
        let (order, times) = (read_order(read, path), if is_first { lookups.len() } else { 0 });
        let (table, follows) =
            (read.table().storage, structure.is_global() && read.covered.is_none());
        // A serializable transaction notes the rows as it asks for them.
        let rows_of =
            (follows && structure.is_beside_rows && self.execution.reader.reads.is_none())
                .then_some(table);
        let relation = structure.partitioned_by;
        let asked = ReadOptions { relation, source, order, limit, rows_max, rows_of };
        let lacking = |lookup: &Lookup| {
            let is_read = |hit: &&Hit| lookup.iter().any(|(_, span)| span.contains(&hit.key));
            undelivered.iter().filter(is_read).cloned().collect::<Vec<_>>()
        };
        let lacking: Vec<_> =
            lookups.iter().filter(|_| !undelivered.is_empty()).map(lacking).collect();
        let mut found = self.call_groups(asked, lookups).await?;
        found.iter_mut().zip(lacking).for_each(|(found, more)| found.hits.extend(more));
        let is_scan =
            read.order.columns == 0 && path.alternatives.iter().all(|bounds| bounds.is_empty());
        let kind = structure
            .index
            .as_ref()
            .map_or(if is_scan { Use::Scan } else { Use::Key }, |index| Use::Index(index.oid.0));
        let rows = found.iter().map(|found| found.hits.len()).sum();
        tally::count(read.table().oid.0, kind, times, rows);
        for found in found.iter_mut().filter(|found| {
            drops_ties && found.last.is_some() && read.order.sorted == Sorted::Partly
        }) {
            drop_last_ties(&mut found.hits, &structure.key, read.order.columns, order);
        }
        if follows {
            let hits = found.iter().flat_map(|found| &found.hits);
            if hits.clone().any(|hit| hit.row_key.is_none()) {
                Box::pin(self.follow(table, &mut found)).await?;
            } else if let Some((map, bounds)) = self.execution.reader.catalog.routes(table) {
                let partition = |hit| map.partitions[bounds.route(row_key(hit))].id.0;
                tally::touch(hits.map(partition));
            }
        }
        Ok(found)
    }

    /// Leaves each lookup in an inverted index the spans of one token: that with the fewest
    /// entries.
    pub(super) async fn keep_rarest_tokens(
        &mut self,
        relation: RelationId,
        index: RelationId,
        lookups: &mut [Lookup],
    ) -> Result<(), Stop> {
        let mut limit = PROBED_ENTRIES;
        loop {
            let mut tokens: BTreeMap<(usize, Bytes), Lookup> = BTreeMap::new();
            for (at, lookup) in lookups
                .iter()
                .enumerate()
                .filter(|(_, lookup)| lookup.iter().any(|(_, span)| span.lo != lookup[0].1.lo))
            {
                lookup.iter().for_each(|part| {
                    tokens.entry((at, part.1.lo.clone())).or_default().push(part.clone())
                });
            }
            if tokens.is_empty() || limit > PROBED_ENTRIES_MAX {
                tokens.into_iter().for_each(|((at, _), spans)| lookups[at] = spans);
                return Ok(());
            }
            let asked = ReadOptions {
                relation,
                source: ReadSource::Entries(index),
                order: ReadOrder::default(),
                limit: Some(limit),
                rows_max: limit * tokens.len(),
                rows_of: None,
            };
            let found = match self.call_groups(asked, tokens.values().cloned().collect()).await {
                Err(Stop::TooLarge) => Vec::new(),
                found => found?,
            };
            let mut whole: Vec<_> =
                tokens.into_iter().zip(found).filter(|(_, found)| found.last.is_none()).collect();
            // The rarest is the last to be assigned.
            whole.sort_by_key(|(_, found)| std::cmp::Reverse(found.hits.len()));
            whole.into_iter().for_each(|(((at, _), spans), _)| lookups[at] = spans);
            limit *= 4;
        }
    }

    /// Replaces a global index's entries with their rows. Those of an asynchronous index may be
    /// gone.
    async fn follow(&mut self, table: RelationId, found: &mut [Found]) -> Result<(), Stop> {
        let catalog = self.execution.reader.catalog;
        let (map, bounds) = catalog.routes(table).ok_or(Stop::Unsuited)?;
        let lookup = |entry: &Hit| {
            let Some(Field::Bytea(key)) =
                RowReader::new(&entry.value)?.next_field(Scalar::Bytea.into())?
            else {
                return Err(Stop::Unsuited);
            };
            let partition = &map.partitions[bounds.route(key)];
            Ok(vec![(
                partition.group,
                Span {
                    partition: partition_ref(partition),
                    lo: entry.value.slice_ref(key),
                    end: SpanEnd::Key,
                },
            )])
        };
        let lookups: Vec<Lookup> =
            found.iter().flat_map(|found| &found.hits).map(lookup).collect::<Result<_, Stop>>()?;

        let asked = ReadOptions {
            relation: table,
            source: ReadSource::Relation,
            order: ReadOrder::default(),
            limit: None,
            rows_max: lookups.len(),
            rows_of: None,
        };
        let mut rows = self.call_groups(asked, lookups).await?.into_iter();
        for found in found {
            found.hits = rows.by_ref().take(found.hits.len()).flat_map(|row| row.hits).collect();
        }
        Ok(())
    }

    async fn call_groups(
        &mut self,
        asked: ReadOptions,
        lookups: Vec<Lookup>,
    ) -> Result<Vec<Found>, Stop> {
        tally::touch(lookups.iter().flatten().map(|(_, span)| span.partition.id.0));
        telemetry::sample::reach(lookups.iter().flatten().map(|(group, _)| group.0));
        let noted = self.execution.reader.reads.map(|_| lookups.clone());
        let mut found = match lookups.as_slice() {
            [lookup]
                if let [(group, span @ Span { end: SpanEnd::Key, .. })] = lookup.as_slice()
                    && asked.rows_of.is_none() =>
            {
                vec![self.get(asked, *group, span).await?]
            }
            _ => self.read_spans(asked, lookups).await?,
        };
        for found in &mut found {
            let is_truncated = asked.limit.is_some_and(|limit| found.hits.len() >= limit);
            found.last = found.hits.last().filter(|_| is_truncated).map(|hit| hit.key.clone());
        }
        for (lookup, found) in noted.into_iter().flatten().zip(&found) {
            self.note(asked, lookup, found.last.as_ref());
        }

        Ok(found)
    }

    /// Without a snapshot, only what one call reads belongs together.
    pub(super) fn begin_calls(&mut self, count: usize) -> Result<(), Stop> {
        let count = count + usize::from(self.shared.has_called);
        self.shared.has_called = count > 0;
        if count > 1 && self.execution.reader.read.at == ReadAt::Newest {
            Err(Stop::NeedsSnapshot)
        } else {
            Ok(())
        }
    }

    async fn get(
        &mut self,
        asked: ReadOptions,
        group: GroupId,
        span: &Span,
    ) -> Result<Found, Stop> {
        self.begin_calls(1)?;
        let reader = &self.execution.reader;
        let request = GetRequest {
            context: reader.read.at_group(group),
            relation: asked.relation,
            partition: span.partition,
            keys: vec![span.lo.clone()],
        };
        let rows = reader.directory.leader(group)?.get(request).await?.into_iter().flatten();
        let hits = rows
            .map(|row| Hit {
                key: span.lo.clone(),
                row_key: None,
                version: row.version,
                value: row.row,
            })
            .collect();
        Ok(Found { hits, last: None })
    }

    async fn read_spans(
        &mut self,
        asked: ReadOptions,
        lookups: Vec<Lookup>,
    ) -> Result<Vec<Found>, Stop> {
        let reader = &self.execution.reader;

        let Some(group) = only_group(&lookups) else {
            return self.scatter(asked, lookups).boxed().await;
        };
        self.begin_calls(1)?;
        let lookups = lookups
            .into_iter()
            .map(|lookup| lookup.into_iter().map(|(_, span)| span).collect())
            .collect();
        let request = asked.request(reader.read.at_group(group), lookups);
        let hits = hits_of(reader.directory.leader(group)?.read(request).await)?;
        Ok(hits.into_iter().map(|hits| Found { hits, last: None }).collect())
    }

    async fn scatter(
        &mut self,
        asked: ReadOptions,
        lookups: Vec<Lookup>,
    ) -> Result<Vec<Found>, Stop> {
        let mut found: Vec<Found> = lookups.iter().map(|_| Found::default()).collect();
        // For each group the lookups that it has a part in, and those parts.
        let mut parts: Vec<(GroupId, Vec<usize>, Vec<Vec<Span>>)> = Vec::new();
        for (at, (group, span)) in lookups
            .into_iter()
            .enumerate()
            .flat_map(|(at, lookup)| lookup.into_iter().map(move |span| (at, span)))
        {
            let known = parts.iter().position(|(known, ..)| *known == group).unwrap_or(parts.len());
            parts.resize_with(parts.len().max(known + 1), || (group, Vec::new(), Vec::new()));
            let (_, positions, spans) = &mut parts[known];
            if positions.last() != Some(&at) {
                positions.push(at);
                spans.push(Vec::new());
            }
            spans[positions.len() - 1].push(span);
        }
        self.begin_calls(parts.len())?;
        let (ReadOptions { order, limit, .. }, reader, groups) =
            (asked, &self.execution.reader, parts.len());
        let scatter = &Scatter::new(groups);
        let calls = parts.into_iter().map(|(group, positions, lookups)| async move {
            let request = asked.request(reader.read.at_group(group), lookups);
            hits_of(scatter.read(reader.directory.as_ref(), group, request).await)
                .map(|hits| (positions, hits))
        });
        for (at, hits) in try_join_all(calls)
            .await?
            .into_iter()
            .flat_map(|(positions, hits)| positions.into_iter().zip(hits))
        {
            if found[at].hits.is_empty() {
                found[at].hits = hits
            } else {
                found[at].hits.extend(hits)
            }
        }
        for found in found.iter_mut().filter(|_| groups > 1) {
            found.hits.sort_by(|left, right| order.compare(&left.key, &right.key));
            found.hits.truncate(limit.unwrap_or(usize::MAX));
        }
        Ok(found)
    }

    /// Records what a serializable transaction has read: of a truncated lookup, the keys up to the
    /// last one.
    fn note(&self, asked: ReadOptions, lookup: Lookup, last: Option<&Bytes>) {
        let Some(reads) = self.execution.reader.reads else { return };
        for (group, span) in lookup {
            let seen = last.map(|last| split_at(&span, last, asked.order));
            let (partition, range) =
                (span.partition, seen.map_or_else(|| range_of(&span), |[seen, _]| seen));
            match asked.source {
                _ if range.is_empty() => {}
                ReadSource::Relation => reads.add_range(group, partition, asked.relation, range),
                ReadSource::Entries(index) | ReadSource::Rows(index) => {
                    reads.add_entries(group, partition, index, asked.relation, range)
                }
            }
        }
    }
}

/// Takes away the rows that are equal to the last one in the first columns of the key: some of
/// their equals may not have been read.
fn drop_last_ties(hits: &mut Vec<Hit>, key: &KeySchema, columns: usize, order: ReadOrder) {
    let Some(last) = hits.last().map(|last| last.key.clone()) else { return };
    let (_, length) =
        KeySchema { columns: key.columns[..columns].to_vec(), ..key.clone() }.decode(&last);
    let tied = order.of(&last[..length]);
    hits.truncate(
        hits.iter().rposition(|hit| !order.of(&hit.key).starts_with(tied)).map_or(0, |at| at + 1),
    );
}
