//! The read step. The lookups of many rows go in one call to each group. If that finds too much,
//! fewer rows ask at a time, and a single row's lookup is read page by page.

use std::collections::{BTreeMap, HashSet, VecDeque};

use bytes::Bytes;
use rpc::reads::Hit;

use super::cursor::Demand;
use super::decode::{decode, row_key};
use super::fetch::{Amount, Found, read_order};
use super::frame::{FRAME_ROWS, Frame, Held, Rows};
use super::limit::GROWTH;
use super::lookups::{Lookup, Lookups, rest_of};
use super::product::Product;
use super::{Overrun, Run, Stop};
use crate::steps::{Path, Read, Stage};

/// The rows of a first call, which a worker reads without changing threads, and of any call.
const FIRST_ROWS: usize = 1_024;
const ROWS_MAX: usize = 2 * FRAME_ROWS;
/// A read has overrun its estimate if it finds so many times the rows, and more than `FIRST_ROWS`.
pub(crate) const OVERRUN_FACTOR: f64 = 10.0;
/// What a key costs in the set of those that were seen, besides its bytes.
const SEEN_KEY_BYTES: usize = 48;

pub(super) struct Reading {
    input: Frame,
    /// The first row that has not asked yet, and how many ask together.
    from: usize,
    at_once: usize,
    /// The rows that a call may find.
    rows_max: usize,
    /// What is left for the row before `from`.
    pages: VecDeque<Page>,
    seen: HashSet<Bytes>,
    held: Held,
    found: usize,
}

/// A lookup in one of a read's paths; `None`: in its scan.
struct Page {
    path: Option<usize>,
    lookup: Lookup,
    is_first: bool,
    undelivered: Vec<Hit>,
}

impl Page {
    fn of(path: Option<usize>, lookup: Lookup, is_first: bool) -> Self {
        Self { path, lookup, is_first, undelivered: Vec::new() }
    }
}

/// What one path has found for each of its lookups, and the lookup of each row.
type Answers = (Vec<Found>, Vec<usize>);

impl Reading {
    /// `is_last`: no step after it takes rows away.
    pub(super) fn new(input: Frame, read: &Read, demand: &Demand, is_last: bool) -> Self {
        let expected = (read.rows as usize).max(1);
        let (at_once, rows_max) = match demand.rows.filter(|_| read.stops_early) {
            Some(rows) if demand.truncated.is_some() => {
                ((ROWS_MAX / rows).max(1), rows.saturating_mul(input.len()))
            }
            Some(rows) if is_last && demand.is_exact => (1, rows),
            Some(rows) => (1, rows.saturating_add(rows / 4 + 1).max(expected.min(FIRST_ROWS))),
            None if expected.saturating_mul(input.len()) <= FIRST_ROWS / 2 => {
                (input.len(), FIRST_ROWS)
            }
            None => ((FRAME_ROWS / expected).max(1), ROWS_MAX),
        };
        let (pages, seen, held) = Default::default();
        Self {
            input,
            from: 0,
            at_once,
            rows_max: rows_max.clamp(1, ROWS_MAX),
            pages,
            seen,
            held,
            found: 0,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.from == self.input.len() && self.pages.is_empty()
    }
}

/// An asynchronous index may have a row under its old values too, and an inverted one has it under
/// each token.
fn may_repeat(read: &Read) -> bool {
    read.paths.len() > 1
        || read.paths[0].structure.is_asynchronous()
        || read.paths[0].structure.searched.is_some()
}

impl Run<'_> {
    pub(super) async fn read(
        &mut self,
        (stage, read): (&Stage, &Read),
        state: &mut Reading,
        seeds: &Frame,
        demand: &mut Demand,
    ) -> Result<Product, Stop> {
        let probed = demand.rows.filter(|_| read.stops_early && demand.truncated.is_some());
        if state.pages.is_empty() {
            let outer =
                state.input.slice(state.from..state.input.len().min(state.from + state.at_once));
            let rows = Rows { frame: &outer, seeds };
            if outer.len() > 1 || probed.is_some() {
                let amount = Amount { limit: probed, rows_max: state.rows_max, drops_ties: true };
                match self.all_at_once(stage, read, rows, amount).await {
                    Ok(answers) => return self.paired(read, state, outer, &answers, demand),
                    Err(Stop::TooLarge) if state.rows_max < ROWS_MAX => state.rows_max = ROWS_MAX,
                    Err(Stop::TooLarge | Stop::Unsuited) if outer.len() > 1 => {
                        state.at_once = outer.len().div_ceil(GROWTH)
                    }
                    Err(Stop::TooLarge | Stop::Unsuited) => {
                        demand.truncated.iter_mut().for_each(|seeds| seeds.extend(&outer.origins));
                        state.from += 1;
                    }
                    Err(other) => return Err(other),
                }
                return Ok(Product::default());
            }
            self.begin_pages(stage, read, rows, state).await?;
        }
        self.next_page(read, state).await
    }

    async fn all_at_once(
        &mut self,
        stage: &Stage,
        read: &Read,
        rows: Rows<'_>,
        amount: Amount,
    ) -> Result<Vec<Answers>, Stop> {
        let mut answers = Vec::with_capacity(read.paths.len());
        for (at, path) in read.paths.iter().enumerate() {
            let (Lookups { distinct, of_row, .. }, undelivered) =
                self.usable_lookups(read, path, rows).await?;
            self.trace_partitions(stage, at, &distinct);
            answers.push((
                self.fetch(read, path, (distinct, &undelivered), amount, true).await?,
                of_row,
            ));
        }
        Ok(answers)
    }

    async fn usable_lookups(
        &mut self,
        read: &Read,
        path: &Path,
        rows: Rows<'_>,
    ) -> Result<(Lookups, Vec<Hit>), Stop> {
        let (mut lookups, mut undelivered) = (self.lookups(read, path, rows)?, Vec::new());
        match &path.structure.index {
            Some(index) if lookups.needs_all => {
                Box::pin(self.keep_rarest_tokens(
                    path.structure.partitioned_by,
                    index.storage,
                    &mut lookups.distinct,
                ))
                .await?
            }
            Some(index) if index.is_asynchronous() => {
                undelivered = Box::pin(self.undelivered(index, &lookups.distinct)).await?
            }
            _ => {}
        }
        Ok((lookups, undelivered))
    }

    /// Each row with what all paths have found for it, each once.
    fn paired(
        &mut self,
        read: &Read,
        state: &mut Reading,
        outer: Frame,
        answers: &[Answers],
        demand: &mut Demand,
    ) -> Result<Product, Stop> {
        let (mut hits, mut ranges) = (Vec::<&Hit>::new(), Vec::new());
        for found in answers.iter().flat_map(|(found, _)| found) {
            ranges.push(hits.len()..hits.len() + found.hits.len());
            hits.extend(&found.hits);
        }
        let mut product = Product::new(outer, decode(read, &hits, &self.plan.slots)?);
        for row in 0..product.outer.len() {
            let (mut before, mut seen) = (0, may_repeat(read).then(HashSet::new));
            for (found, of_row) in answers {
                let at = of_row.get(row).copied().unwrap_or(0);
                match &mut seen {
                    Some(seen) => ranges[before + at]
                        .clone()
                        .filter(|hit| seen.insert(row_key(hits[*hit])))
                        .for_each(|hit| product.pair(row, hit..hit + 1)),
                    None => product.pair(row, ranges[before + at].clone()),
                }
                if let (Some(_), Some(truncated)) = (&found[at].last, &mut demand.truncated) {
                    truncated.push(product.outer.origins[row]);
                }
                before += found.len();
            }
        }
        state.from += product.outer.len();
        if hits.len() < state.rows_max / GROWTH {
            state.at_once = (2 * state.at_once).min(FRAME_ROWS);
        }
        self.note_found(read, state, hits.len());
        Ok(product)
    }

    async fn begin_pages(
        &mut self,
        stage: &Stage,
        read: &Read,
        row: Rows<'_>,
        state: &mut Reading,
    ) -> Result<(), Stop> {
        state.from += 1;
        (state.seen, state.held) = Default::default();
        for (at, path) in read.paths.iter().enumerate() {
            let (mut lookups, undelivered) =
                match (self.usable_lookups(read, path, row).await, &read.scan) {
                    (Err(Stop::Unsuited), Some(scan)) => {
                        let lookup = self.lookups(read, scan, row)?.distinct.remove(0);
                        state.pages = VecDeque::from([Page::of(None, lookup, true)]);
                        return Ok(());
                    }
                    (lookups, _) => lookups?,
                };
            let mut lookup = lookups.distinct.remove(0);
            self.trace_partitions(stage, at, std::slice::from_ref(&lookup));
            // Each page sends all the spans that are left, so a long list goes in parts.
            let may_part = undelivered.is_empty() && (path.is_by_key || read.order.columns == 0);
            if lookup.len() > FIRST_ROWS && may_part {
                let order = read_order(read, path);
                lookup.sort_by(|(_, left), (_, right)| order.compare(&left.lo, &right.lo));
                let parts = lookup.chunks(FIRST_ROWS).enumerate();
                state
                    .pages
                    .extend(parts.map(|(part, it)| Page::of(Some(at), it.to_vec(), part == 0)));
            } else {
                state.pages.push_back(Page { undelivered, ..Page::of(Some(at), lookup, true) });
            }
        }
        Ok(())
    }

    async fn next_page(&mut self, read: &Read, state: &mut Reading) -> Result<Product, Stop> {
        let Some(page) = state.pages.pop_front() else { return Ok(Product::default()) };
        let path =
            page.path.map(|at| &read.paths[at]).or(read.scan.as_ref()).ok_or(Stop::Unsuited)?;
        let amount =
            Amount { limit: Some(state.rows_max), rows_max: state.rows_max, drops_ties: false };
        let lookups = (vec![page.lookup.clone()], &page.undelivered[..]);
        let Found { hits, last } =
            match self.fetch(read, path, lookups, amount, page.is_first).await {
                // One row is never too large, unless it is gone with its partition.
                Err(Stop::TooLarge) if state.rows_max == 1 => return Err(Stop::Unsuited),
                Err(Stop::TooLarge) => {
                    state.rows_max = state.rows_max.div_ceil(2 * GROWTH);
                    state.pages.push_front(page);
                    return Ok(Product::default());
                }
                found => found?.remove(0),
            };
        self.note_found(read, state, hits.len());
        match last {
            Some(last) => {
                let bytes: usize = hits.iter().map(|hit| hit.value.len()).sum();
                let fitting = batch::memory::batch_bytes() / (bytes / hits.len().max(1)).max(1);
                state.rows_max = (GROWTH * state.rows_max).min(fitting).clamp(1, ROWS_MAX);
                // Without an order to keep, no group need be asked for rows that may not be used.
                let mut parts: BTreeMap<_, Lookup> = BTreeMap::new();
                for span in rest_of(page.lookup, &last, read_order(read, path)) {
                    parts
                        .entry((read.order.columns == 0).then_some(span.0))
                        .or_default()
                        .push(span);
                }
                parts
                    .into_values()
                    .rev()
                    .for_each(|lookup| state.pages.push_front(Page::of(page.path, lookup, false)));
            }
            None if page.is_first && page.path.is_some() && hits.len() < FIRST_ROWS => {
                state.at_once = GROWTH
            }
            None => {}
        }
        let mut new: Vec<&Hit> = hits.iter().collect();
        if page.path.is_some() && may_repeat(read) {
            new.retain(|hit| state.seen.insert(Bytes::copy_from_slice(row_key(hit))));
            state.held.grow(new.iter().map(|hit| row_key(hit).len() + SEEN_KEY_BYTES).sum())?;
        }
        Ok(Product::crossed(
            state.input.slice(state.from - 1..state.from),
            decode(read, &new, &self.plan.slots)?,
            new.len(),
        ))
    }

    fn note_found(&mut self, read: &Read, state: &mut Reading, rows: usize) {
        state.found += rows;
        let (rows, estimated) = (state.found as f64 / state.input.len() as f64, read.rows.max(1.0));
        if state.found > FIRST_ROWS && rows > OVERRUN_FACTOR * estimated {
            self.shared.overruns.retain(|other| other.read != read.id);
            self.shared.overruns.push(Overrun { read: read.id, estimated, rows });
        }
    }

    /// The rows of a plan that is one read, as they are stored; `None` unless one call finds them.
    pub(super) async fn stored_rows(
        &mut self,
        stage: &Stage,
        read: &Read,
        skip: usize,
        end: Option<usize>,
    ) -> Result<Option<Vec<Bytes>>, Stop> {
        if may_repeat(read) || end == Some(0) || read.rows > FRAME_ROWS as f64 {
            return Ok(None);
        }
        let (none, rows_max) = (
            Frame::default(),
            if read.rows as usize <= FIRST_ROWS / 2 { FIRST_ROWS } else { ROWS_MAX },
        );
        let amount =
            Amount { limit: end.filter(|_| read.stops_early), rows_max, drops_ties: false };
        let hits = match self
            .all_at_once(stage, read, Rows { frame: &none, seeds: &none }, amount)
            .await
        {
            Err(Stop::TooLarge | Stop::Unsuited) => return Ok(None),
            answers => answers?.remove(0).0.remove(0).hits,
        };
        self.traced(stage, hits.len());
        Ok(Some(
            hits.into_iter()
                .take(end.unwrap_or(usize::MAX))
                .skip(skip)
                .map(|hit| hit.value)
                .collect(),
        ))
    }
}
