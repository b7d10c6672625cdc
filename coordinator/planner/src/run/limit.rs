//! The limit step. See [`Seeding`] for how it serves several seeds.

use std::ops::Range;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use batch::memory::batch_bytes;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use datafusion::common::ScalarValue;

use super::cursor::{Cursor, Demand};
use super::frame::{FRAME_ROWS, Frame, Rows, position};
use super::{Run, Stop};
use crate::expression::{Expression, Kind};
use crate::steps::{Limit, Seeding};

/// How many times as many rows are read when those before were not enough.
pub(super) const GROWTH: usize = 4;
/// A limit of more rows does not probe.
const PROBED_ROWS_MAX: usize = 512;

pub(super) struct Limiting {
    /// How many rows it passes over, and before which one it ends.
    skip: usize,
    end: Option<usize>,
    wanted: Option<usize>,
    /// The seeds that it has not begun with.
    waiting: Range<usize>,
    /// With the position of its first seed.
    body: Option<(u32, Cursor)>,
    counter: Counter,
    /// Its rows have proved too wide to be kept for many seeds at once.
    is_wide: bool,
}

/// The seed whose rows are arriving, and how many have.
#[derive(Default)]
struct Counter {
    seed: u32,
    rows: usize,
}

impl Limiting {
    pub(super) fn new(
        (skip, end): (usize, Option<usize>),
        limit: &Limit,
        seeds: &Frame,
        demand: &Demand,
    ) -> Self {
        let wanted = end.or(limit.expected).or(demand.rows.map(|rows| rows.saturating_add(skip)));
        let waiting = 0..if end == Some(0) { 0 } else { seeds.len() };
        Self { skip, end, wanted, waiting, body: None, counter: Counter::default(), is_wide: false }
    }

    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.body.is_none()
    }

    /// Begins the body for the next seeds.
    fn begin(&mut self, seeds: &Frame, count: usize) -> (u32, Cursor) {
        let own = self.waiting.start..self.waiting.end.min(self.waiting.start + count);
        let mut cursor = Cursor::new(
            seeds.slice(own.clone()).into_seeds(),
            self.wanted.filter(|_| own.len() == 1),
        );
        cursor.demand.is_exact = self.end.is_some();
        (self.waiting.start, self.counter) = (own.end, Counter::default());
        (position(own.start), cursor)
    }

    /// The rows of a frame that are within the limit. `holding` are those for which its condition
    /// holds.
    fn within(&mut self, frame: Frame, holding: Option<Vec<u32>>) -> Result<Frame, Stop> {
        let (wanted, counter) = (self.skip..self.end.unwrap_or(usize::MAX), &mut self.counter);
        let is_within = |row: &u32| {
            let seed = frame.origins[*row as usize];
            let mut before = if seed == counter.seed { counter.rows } else { 0 };
            if holding.as_ref().is_some_and(|holding| holding.binary_search(row).is_err()) {
                before = usize::MAX;
            }
            *counter = Counter { seed, rows: before.saturating_add(1) };
            wanted.contains(&before)
        };
        let rows: Vec<u32> = (0..position(frame.len())).filter(is_within).collect();
        if rows.len() == frame.len() { Ok(frame) } else { frame.select(rows, |_| true) }
    }
}

impl Run<'_> {
    /// How many rows a limit passes over, and before which one it ends.
    pub(super) fn counts(&mut self, limit: &Limit) -> Result<(usize, Option<usize>), Stop> {
        let mut count =
            |count: &Option<Expression>, clause: &str, code| -> Result<Option<usize>, Stop> {
                let value = match count.as_ref().map(|count| (count, &count.kind)) {
                    None => None,
                    Some((_, Kind::Constant(ScalarValue::Int64(value)))) => *value,
                    Some((_, Kind::Parameter(at)))
                        if let (Datum::Int8(value), _) =
                            self.execution.arguments.parameter(*at)? =>
                    {
                        Some(*value)
                    }
                    Some((count, _)) => self
                        .evaluate_once(count)?
                        .as_primitive_opt::<Int64Type>()
                        .ok_or(Stop::Unsuited)?
                        .iter()
                        .next()
                        .flatten(),
                };
                Ok(value
                    .map(usize::try_from)
                    .transpose()
                    .map_err(|_| Report::new(code, format!("{clause} must not be negative")))?)
            };
        let skip =
            count(&limit.skip, "OFFSET", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?
                .unwrap_or(0);
        let fetch = count(&limit.fetch, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
        Ok((skip, fetch.map(|fetch| if fetch == 0 { 0 } else { fetch.saturating_add(skip) })))
    }

    /// The next rows. Those of seeds that run one by one are passed on together.
    pub(super) async fn limit(
        &mut self,
        limit: &Limit,
        state: &mut Limiting,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let (mut frames, mut count) = (Vec::new(), 0);
        while !state.is_done() {
            let probed = state.end.filter(|end| {
                limit.seeding == Seeding::Probing && seeds.len() > 1 && *end <= PROBED_ROWS_MAX
            });
            if let Some(end) = probed.filter(|_| !state.is_wide) {
                return Box::pin(self.probe(limit, state, seeds, end)).await;
            }
            if limit.exact.is_some()
                && state.body.is_none()
                && let Some(frame) = Box::pin(self.approximate(limit, state, seeds)).await?
            {
                frames.push(frame);
                break;
            }
            let body = limit.exact.as_ref().unwrap_or(&limit.body);
            let together = if limit.seeding == Seeding::Together { seeds.len() } else { 1 };
            let (first, mut cursor) =
                state.body.take().unwrap_or_else(|| state.begin(seeds, together));
            let Some(frame) = self.pull(body, &mut cursor).await? else { continue };
            let rows = Rows { frame: &frame, seeds: &cursor.seeds };
            let holding = limit
                .condition
                .as_ref()
                .map(|condition| self.holding(condition, rows))
                .transpose()?;
            let mut frame = state.within(frame, holding)?;
            let is_full = state.counter.seed + 1 == position(cursor.seeds.len())
                && state.counter.rows >= state.end.unwrap_or(usize::MAX);
            state.body = (!is_full && !cursor.is_done(body)).then_some((first, cursor));
            if seeds.len() == 1 {
                return Ok(frame);
            }
            frame.origins.iter_mut().for_each(|origin| *origin += first);
            count += frame.len();
            let is_enough = count >= frame.rows_at_once();
            frames.push(frame);
            if is_enough {
                break;
            }
        }
        Frame::concat(frames)
    }

    /// All rows for the next seed from a body that may miss some; `None` if they are too few, or
    /// too wide to be held back.
    async fn approximate(
        &mut self,
        limit: &Limit,
        state: &mut Limiting,
        seeds: &Frame,
    ) -> Result<Option<Frame>, Stop> {
        let Some(end) = state.end else { return Ok(None) };
        let ((seed, mut cursor), mut parts, mut bytes) = (state.begin(seeds, 1), Vec::new(), 0);
        while state.counter.rows < end {
            match self.pull(&limit.body, &mut cursor).await {
                Ok(None) => break,
                Ok(Some(frame)) if bytes <= GROWTH * batch_bytes() => {
                    bytes += frame.bytes();
                    parts.push(state.within(frame, None)?);
                }
                Ok(Some(_)) | Err(Stop::Exhausted) => {
                    state.waiting.start = seed as usize;
                    return Ok(None);
                }
                Err(other) => return Err(other),
            }
        }
        let mut frame = Frame::concat(parts)?;
        frame.origins.fill(seed);
        Ok(Some(frame))
    }

    /// All rows for the next seeds; none if they prove too wide.
    async fn probe(
        &mut self,
        limit: &Limit,
        state: &mut Limiting,
        seeds: &Frame,
        end: usize,
    ) -> Result<Frame, Stop> {
        let chunk =
            state.waiting.start..state.waiting.end.min(state.waiting.start + FRAME_ROWS / end);
        let (next, mut bytes) = (chunk.end, 0);
        // The seeds that have too few rows so far.
        let mut open: Vec<u32> = chunk.map(position).collect();
        let (mut frames, mut rows) =
            (Vec::new(), if limit.body.len() == 1 { end } else { end + end / 4 + 1 });
        while !open.is_empty() {
            // In the end each one runs by itself, until it has its rows.
            let is_probe = rows <= GROWTH * PROBED_ROWS_MAX;
            let asked = open.split_off(if is_probe { 0 } else { open.len() - 1 });
            let mut cursor =
                Cursor::new(seeds.select(asked.clone(), |_| true)?.into_seeds(), Some(rows));
            cursor.demand.truncated = is_probe.then(Vec::new);
            let mut parts = Vec::new();
            state.counter = Counter::default();
            while (is_probe || state.counter.rows < end)
                && let Some(frame) = self.pull(&limit.body, &mut cursor).await?
            {
                let part = state.within(frame, None)?;
                bytes += part.bytes();
                if bytes > GROWTH * batch_bytes() {
                    state.is_wide = true;
                    return Ok(Frame::default());
                }
                parts.push(part);
            }
            let (frame, mut short) =
                (Frame::concat(parts)?, cursor.demand.truncated.unwrap_or_default());
            short.retain(|seed| state.skip + frame.rows_of(*seed).len() < end);
            let is_complete =
                |row: &u32| short.binary_search(&frame.origins[*row as usize]).is_err();
            let mut complete =
                frame.select((0..position(frame.len())).filter(is_complete).collect(), |_| true)?;
            complete.origins.iter_mut().for_each(|origin| *origin = asked[*origin as usize]);
            frames.push(complete);
            open.extend(short.into_iter().map(|seed| asked[seed as usize]));
            rows *= if is_probe { GROWTH } else { 1 };
        }
        state.waiting.start = next;
        Frame::merged(frames)
    }
}
