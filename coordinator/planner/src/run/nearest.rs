//! A read in the order of a vector index, page by page.
//!
//! Each page is a wider search for the rows after the last one. A near row that an earlier search
//! has missed is thus never given. So a read that comes to its end, or spends its budget, stops
//! with [`Stop::Exhausted`], and the limit above it runs its exact plan.

use bytes::Bytes;
use common::columns::cell;
use common::datum::Datum;
use futures::future::try_join_all;
use rpc::reads::{Hit, Nearest, ReadOrder, ReadRequest, ReadSource};
use rpc::worker_api::ReadContext;
use telemetry::tally::{self, Use};

use super::cursor::Demand;
use super::decode::decode;
use super::fetch::{answer_bytes_max, hits_of};
use super::frame::{FRAME_ROWS, Frame, Rows, position};
use super::limit::GROWTH;
use super::lookups::{Lookup, range_of};
use super::product::Product;
use super::{Run, Stop};
use crate::steps::{NearestRead, Read, Stage};

/// A search for many rows is so many times as wide.
const WIDTH_PER_ROW: usize = 2;

pub(super) struct Searching {
    /// One row.
    input: Frame,
    /// The rows of the next page; 0 once there is none.
    page: usize,
    is_filtered: bool,
    given: usize,
    /// The rows that the groups may still rank, over all pages.
    budget: usize,
    after: Option<Bytes>,
    is_complete: bool,
}

impl Searching {
    /// `is_last`: no step after it takes rows away.
    pub(super) fn new(
        input: Frame,
        (read, nearest): (&Read, &NearestRead),
        demand: &Demand,
        is_last: bool,
    ) -> Self {
        let (expected, wanted) = (read.rows as usize, demand.rows.unwrap_or(1));
        let page = match is_last && demand.is_exact {
            true => wanted,
            false => expected.max(wanted.saturating_add(wanted / 4 + 1)),
        };
        Self {
            input,
            page: if page > nearest.rows_max { 0 } else { page.min(FRAME_ROWS) },
            is_filtered: expected / 2 >= wanted,
            given: 0,
            budget: nearest.budget.max(page.saturating_mul(2 * GROWTH)).min(nearest.rows_max),
            after: None,
            is_complete: false,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_complete
    }
}

impl Run<'_> {
    pub(super) async fn search(
        &mut self,
        stage: &Stage,
        read: &Read,
        state: &mut Searching,
        seeds: &Frame,
    ) -> Result<Product, Stop> {
        let Some(nearest) = &read.nearest else {
            return Err(Stop::Unsuited);
        };
        let ranked = state.given + state.page;
        if state.page == 0 || ranked > state.budget || state.input.len() != 1 {
            return Err(Stop::Exhausted);
        }
        let row = Rows { frame: &state.input, seeds };
        let is_plain = ranked <= nearest.width && !state.is_filtered && state.given == 0;
        let search = Nearest {
            index: nearest.by.index.storage,
            target: self.target(nearest, row)?.ok_or(Stop::Exhausted)?,
            width: position(nearest.width.max(if is_plain { 0 } else { WIDTH_PER_ROW * ranked })),
            width_max: position(nearest.rows_max),
            after: state.after.clone(),
        };
        let mut lookups = self.lookups(read, &read.paths[0], row)?.distinct;
        self.trace_partitions(stage, 0, &lookups);
        let hits = match self.nearest_rows(read, lookups.remove(0), &search, state.page).await {
            Err(Stop::TooLarge) => {
                state.page /= GROWTH;
                return Ok(Product::default());
            }
            hits => hits?,
        };
        let used = Use::Index(nearest.by.index.oid.0);
        tally::count(read.table().oid.0, used, usize::from(state.given == 0), hits.len());
        let (is_short, width) =
            (hits.len() < state.page, hits.iter().map(|it| it.value.len()).max());
        let fitting = (answer_bytes_max(FRAME_ROWS) / width.unwrap_or(1)).clamp(1, FRAME_ROWS);
        state.is_complete = is_short && state.given == 0;
        state.page = if is_short { 0 } else { fitting.min(GROWTH * state.page) };
        (state.given, state.budget) = (ranked, state.budget - ranked);
        state.after = hits.last().map(|hit| hit.key.clone());
        let columns = decode(read, &Vec::from_iter(&hits), &self.plan.slots)?;
        Ok(Product::crossed(state.input.slice(0..1), columns, hits.len()))
    }

    /// `None` for NULL and for other dimensions, whose answer or error the exact plan gives.
    fn target(&mut self, nearest: &NearestRead, row: Rows<'_>) -> Result<Option<Bytes>, Stop> {
        let value = match nearest.target.of_row() {
            Some((value, ty)) => cell(&self.evaluate(value, row)?, 0, ty)?,
            None => nearest.target.value(&self.execution.arguments)?.into_owned(),
        };
        let stored = match value {
            Datum::Bytea(vector) => vector,
            Datum::Text(bits) => bits.into(),
            _ => return Ok(None),
        };
        let space = nearest.by.graphs.space;
        Ok(Some(stored).filter(|stored| space.operands.dimensions(stored) == space.dimensions))
    }

    /// One call to each group's leader: no other replica has graphs.
    async fn nearest_rows(
        &mut self,
        read: &Read,
        mut lookup: Lookup,
        search: &Nearest,
        count: usize,
    ) -> Result<Vec<Hit>, Stop> {
        let (reader, relation) = (&self.execution.reader, read.table().storage);
        tally::touch(lookup.iter().map(|(_, span)| span.partition.id.0));
        telemetry::sample::reach(lookup.iter().map(|(group, _)| group.0));
        if let Some(reads) = reader.reads {
            for (group, span) in &lookup {
                reads.add_range(*group, span.partition, relation, range_of(span));
            }
        }
        lookup.sort_by_key(|(group, _)| *group);
        let mut calls = Vec::new();
        for spans in lookup.chunk_by(|left, right| left.0 == right.0) {
            let request = ReadRequest {
                context: ReadContext { may_follow: false, ..reader.read.at_group(spans[0].0) },
                relation,
                source: ReadSource::Relation,
                lookups: vec![spans.iter().map(|(_, span)| span.clone()).collect()],
                order: ReadOrder::default(),
                limit: Some(position(count)),
                rows_max: position(count),
                bytes_max: position(answer_bytes_max(count)),
                rows_of: None,
                nearest: Some(Box::new(search.clone())),
            };
            let leader = reader.directory.leader(spans[0].0)?;
            calls.push(async move { hits_of(leader.read(request).await) });
        }
        self.begin_calls(calls.len())?;
        let mut hits: Vec<Hit> =
            try_join_all(calls).await?.into_iter().flatten().flatten().collect();
        hits.sort_by(|left, right| left.key.cmp(&right.key));
        hits.truncate(count);
        Ok(hits)
    }
}
