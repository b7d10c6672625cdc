//! Finds the rows that are [nearest](Nearest) to a vector.
//!
//! Rows come from three sources into one `ranking`: the pending keys, the graphs' `proposals`, and
//! scans of the partitions whose graphs cannot serve the snapshot. If that gives too few, the other
//! partitions are scanned as well.

mod proposals;
mod ranking;

use std::sync::Arc;

use common::ids::{Timestamp, TransactionId};
use parking_lot::RwLock;
use rpc::reads::{Nearest, ReadRequest, ReadResponse, Span};
use storage::{Engine, TransactionState, View};
use tokio_util::sync::CancellationToken;

use self::ranking::{Halt, Ranking};
use super::Key;
use super::contents::Contents;
use super::definition::Definition;
use super::graphs::{ByIndex, PartitionGraph, having};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::read::point::Reader;

/// A search of more nodes or pending rows than this, and any scan, leaves the runtime's thread.
const INLINE_MAX: usize = 512;
/// Reading a row by its key costs as much as scanning so many.
const SCANNED_PER_KEY: usize = 3;

/// One partition of a request.
struct Part<'a> {
    /// In order.
    spans: &'a [Span],
    view: View,
}

impl Part<'_> {
    fn has(&self, key: &[u8]) -> bool {
        let before = &self.spans[..self.spans.partition_point(|span| *span.lo <= *key)];
        before.last().is_some_and(|span| span.contains(key))
    }
}

struct NearestReader {
    request: ReadRequest,
    nearest: Nearest,
    definition: Arc<Definition>,
    graphs: Arc<ByIndex>,
    is_inline: bool,
    abandoned: CancellationToken,
    /// `None`: it is too long to run inline.
    response: Option<ReadResponse>,
}

impl Core {
    /// For a request that was admitted to its partitions.
    pub(crate) async fn read_nearest(
        self: &Arc<Self>,
        mut request: ReadRequest,
        nearest: Nearest,
    ) -> Result<ReadResponse> {
        let (table, context, graphs) =
            (request.relation, request.context, self.graphs.all.load_full());
        let known = graphs.get(&(table, nearest.index)).and_then(|all| all.first());
        let definition = known.map(|graph| Arc::clone(&graph.definition)).or_else(|| {
            let state = self.cache.current();
            let index = state.vector_indexes().find(|index| index.storage == nearest.index)?;
            Definition::of(&state, index).map(Arc::new)
        });
        let Some(definition) = definition else { return Ok(ReadResponse::TooLarge) };
        request.lookups.iter_mut().for_each(|spans| spans.sort_by(|a, b| a.lo.cmp(&b.lo)));
        let abandoned = CancellationToken::new();
        let _at_drop = abandoned.clone().drop_guard();
        let (is_inline, response) = (true, None);
        let reader =
            NearestReader { request, nearest, definition, graphs, is_inline, abandoned, response };
        let mut reader = self.run(table, context.at, Box::new(reader)).await?;
        if reader.response.is_none() {
            reader.is_inline = false;
            reader = self.run(table, context.at, reader).await?;
        }
        self.require_known(&context)?;
        reader.response.ok_or(WorkerError::WaitCanceled)
    }
}

impl Reader for Box<NearestReader> {
    fn is_short(&self) -> bool {
        self.is_inline
    }

    fn go_on(&mut self, engine: &Engine, at: Timestamp) -> Result<Option<TransactionId>> {
        self.response = match self.search(engine, at) {
            Ok(response) => Some(response),
            Err(Halt::TooLong) => None,
            Err(Halt::TooLarge) => Some(ReadResponse::TooLarge),
            Err(Halt::Undecided(transaction)) => return Ok(Some(transaction)),
            Err(Halt::Failed(error)) => return Err(*error),
        };
        Ok(None)
    }

    fn restart(&mut self) {
        self.response = None;
    }
}

impl NearestReader {
    fn search(&self, engine: &Engine, at: Timestamp) -> Result<ReadResponse, Halt> {
        let graphs = self.graphs.get(&(self.request.relation, self.nearest.index));
        let spans = self.request.lookups.first().map_or(&[][..], Vec::as_slice);
        let (mut ranking, mut searched, mut work) = (Ranking::new(self, at), Vec::new(), 0);
        for spans in spans.chunk_by(|a, b| a.partition == b.partition) {
            let part = Part { spans, view: engine.view(spans[0].partition.shard) };
            let graph = graphs.and_then(|graphs| having(graphs, &spans[0].lo));
            let graph = graph.filter(|graph| graph.partition == spans[0].partition.id);
            let Some((contents, pending)) = graph.and_then(|it| self.open(it, engine, at)) else {
                ranking.scan(&part)?;
                continue;
            };
            work += pending.len() + proposals::FIRST_WIDTH_MIN;
            self.allow(work)?;
            for key in pending.into_iter().filter(|key| part.has(key)) {
                ranking.add_pending(&part, key)?;
            }
            searched.push((part, contents));
        }
        if !proposals::rank(self, &searched, &mut ranking)? {
            searched.iter().try_for_each(|(part, _)| ranking.scan(part))?;
        }
        Ok(ReadResponse::Found(vec![ranking.into_hits()]))
    }

    /// A graph with the keys that it may lack, unless the partition is better scanned.
    fn open(
        &self,
        graph: &PartitionGraph,
        engine: &Engine,
        at: Timestamp,
    ) -> Option<(Arc<RwLock<Contents>>, Vec<Key>)> {
        let own = self.request.context.own.map(|own| own.transaction);
        let may_see =
            |id| Some(id) == own || engine.transaction_state(id) != TransactionState::Open;
        let state = graph.state.lock();
        let contents = state.contents.clone()?;
        let pending = state.pending.keys(may_see, INLINE_MAX.max(state.rows / SCANNED_PER_KEY))?;
        drop(state);
        let is_complete = contents.read().since <= at;
        is_complete.then_some((contents, pending))
    }

    /// Ends a search that may not work on so many nodes or rows.
    fn allow(&self, work: usize) -> Result<(), Halt> {
        let ends = if self.is_inline { work > INLINE_MAX } else { self.abandoned.is_cancelled() };
        if ends { Err(Halt::TooLong) } else { Ok(()) }
    }
}
