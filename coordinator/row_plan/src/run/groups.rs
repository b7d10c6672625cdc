//! The steps that look at the rows of a seed together: sorts, limits, numbers and aggregates.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, DynComparator, Int64Array, UInt32Array, make_comparator};
use arrow::compute::SortOptions;
use arrow::datatypes::Int64Type;
use common::datum::Datum;
use datafusion::common::ScalarValue;

use super::frame::{Frame, Rows, position};
use super::joins::encoded;
use super::{EarlyStop, Run, Stop};
use crate::access::paths::Sorted;
use crate::expression::{Expression, Kind};
use crate::slots::Slot;
use crate::steps::{Call, Limit, SortKey, Stage, Step};

/// How many times as many rows are read when those before were not enough.
const GROWTH: usize = 4;

fn compare(comparators: &[DynComparator], left: u32, right: u32) -> Ordering {
    comparators
        .iter()
        .map(|compare| compare(left as usize, right as usize))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

impl Run<'_> {
    /// The rows in the order of their seeds and some keys, and what compares them by each key.
    fn ordered(
        &mut self,
        keys: &[SortKey],
        rows: Rows<'_>,
    ) -> Result<(Vec<u32>, Vec<DynComparator>), Stop> {
        let mut comparators = Vec::with_capacity(keys.len());
        for SortKey { value, descending, nulls_first } in keys {
            let column = self.evaluate(value, rows)?;
            comparators.push(make_comparator(
                &column,
                &column,
                SortOptions { descending: *descending, nulls_first: *nulls_first },
            )?);
        }
        let (origins, mut order) = (&rows.frame.origins, Frame::unit(rows.frame.len()).origins);
        order.sort_by(|left, right| {
            origins[*left as usize]
                .cmp(&origins[*right as usize])
                .then_with(|| compare(&comparators, *left, *right))
        });
        Ok((order, comparators))
    }

    pub(super) fn sort(
        &mut self,
        stage: &Stage,
        keys: &[SortKey],
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let (order, _) = self.ordered(keys, rows)?;
        self.kept(stage, rows.frame, order)
    }

    pub(super) fn number(
        &mut self,
        stage: &Stage,
        keys: &[SortKey],
        (partition, slot): (usize, Slot),
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let (order, comparators) = self.ordered(keys, rows)?;
        let is_same = |left: &u32, right: &u32| {
            rows.frame.origins[*left as usize] == rows.frame.origins[*right as usize]
                && compare(&comparators[..partition], *left, *right).is_eq()
        };
        let numbers: Int64Array =
            order.chunk_by(is_same).flat_map(|rows| (1_i64..).take(rows.len())).collect();
        let mut frame = self.kept(stage, rows.frame, order)?;
        frame.columns.push((slot, Arc::new(numbers)));
        Ok(frame)
    }

    /// How many rows a limit passes over, and before which one it ends.
    pub(super) fn window(&mut self, limit: &Limit) -> Result<(usize, Option<usize>), Stop> {
        let mut count = |count: &Option<Expression>| {
            let value = match count.as_ref().map(|count| (count, &count.kind)) {
                None => None,
                Some((_, Kind::Constant(ScalarValue::Int64(value)))) => *value,
                Some((_, Kind::Parameter(at)))
                    if let (Datum::Int8(value), _) = self.parameter(*at)? =>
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
            // DataFusion words the error of a negative one.
            value.map(usize::try_from).transpose().map_err(|_| Stop::Unsuited)
        };
        let (skip, fetch) = (count(&limit.skip)?.unwrap_or(0), count(&limit.fetch)?);
        Ok((skip, fetch.map(|fetch| if fetch == 0 { 0 } else { fetch.saturating_add(skip) })))
    }

    pub(super) async fn limit(&mut self, limit: &Limit, seeds: &Frame) -> Result<Frame, Stop> {
        let (skip, end) = self.window(limit)?;
        let within = |frame: &Frame, seed: u32| {
            frame.rows_of(seed).take(end.unwrap_or(usize::MAX)).skip(skip).map(position)
        };
        let early = limit.body.iter().enumerate().find_map(|(at, stage)| match &stage.step {
            Step::Read(read) if read.stops_early => {
                Some(at + 1 == limit.body.len() && read.order.sorted == Sorted::Wholly)
            }
            _ => None,
        });
        let (wanted, is_exact) = match end.zip(early) {
            _ if end == Some(0) => return Ok(Frame::default()),
            Some(both) => both,
            None => {
                let frame = self.pipeline(&limit.body, seeds, None).await?;
                let rows =
                    (0..position(seeds.len())).flat_map(|seed| within(&frame, seed)).collect();
                return self.select(&frame, rows, |_| true);
            }
        };
        let mut early = EarlyStop {
            rows: if is_exact { wanted } else { wanted.saturating_add(wanted / 4 + 1) },
            truncated: Vec::new(),
        };
        // The seeds that have too few rows so far, with their positions among all.
        let (mut frames, mut open) =
            (Vec::new(), Frame { columns: seeds.columns.clone(), ..Frame::unit(seeds.len()) });
        loop {
            let frame = self.pipeline(&limit.body, &open, Some(&mut early)).await?;
            let mut short = std::mem::take(&mut early.truncated);
            short.retain(|seed| frame.rows_of(*seed).len() < wanted);
            let done = (0..position(open.len())).filter(|seed| short.binary_search(seed).is_err());
            let mut rows =
                self.select(&frame, done.flat_map(|seed| within(&frame, seed)).collect(), |_| {
                    true
                })?;
            rows.origins.iter_mut().for_each(|origin| *origin = open.origins[*origin as usize]);
            frames.push(rows);
            if short.is_empty() {
                return self.merged(frames);
            }
            open = self.select(&open, short, |_| true)?;
            early.rows = early.rows.saturating_mul(GROWTH);
        }
    }

    pub(super) fn aggregate(
        &mut self,
        keys: &[(Slot, Expression)],
        calls: &[Call],
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        if !keys.is_empty() && rows.frame.len() == 0 {
            return Ok(Frame::default());
        }
        let (mut frame, groups) = if keys.is_empty() {
            let all = Frame::unit(rows.seeds.len());
            let groups = all
                .origins
                .iter()
                .map(|seed| rows.frame.rows_of(*seed).map(position).collect())
                .collect();
            (all, groups)
        } else {
            self.groups(keys, rows)?
        };
        for call in calls {
            frame.columns.push((call.slot, self.call(call, &groups, rows)?));
        }
        Ok(frame)
    }

    /// The distinct keys of each seed, and the rows of each.
    fn groups(
        &mut self,
        keys: &[(Slot, Expression)],
        rows: Rows<'_>,
    ) -> Result<(Frame, Vec<Vec<u32>>), Stop> {
        let columns: Vec<ArrayRef> =
            keys.iter().map(|(_, key)| self.evaluate(key, rows)).collect::<Result<_, _>>()?;
        let (encoded, mut known, mut groups) =
            (encoded(&columns)?, HashMap::new(), Vec::<Vec<u32>>::new());
        for (row, origin) in rows.frame.origins.iter().enumerate() {
            let group = *known.entry((*origin, encoded.row(row))).or_insert(groups.len());
            groups.resize_with(groups.len().max(group + 1), Vec::new);
            groups[group].push(position(row));
        }
        let all = Frame {
            origins: rows.frame.origins.clone(),
            columns: keys.iter().map(|(slot, _)| *slot).zip(columns).collect(),
        };
        Ok((self.select(&all, groups.iter().map(|rows| rows[0]).collect(), |_| true)?, groups))
    }

    fn call(&mut self, call: &Call, groups: &[Vec<u32>], rows: Rows<'_>) -> Result<ArrayRef, Stop> {
        let counted = call.filter.as_ref().map(|filter| self.holding(filter, rows)).transpose()?;
        // Arguments are computed for the rows that count alone.
        let filtered = counted
            .clone()
            .map(|counted| self.select(rows.frame, counted, |_| true))
            .transpose()?;
        let rows = Rows { frame: filtered.as_ref().unwrap_or(rows.frame), ..rows };
        let args: Vec<ArrayRef> =
            call.args.iter().map(|arg| self.evaluate(arg, rows)).collect::<Result<_, _>>()?;
        let mut values = Vec::with_capacity(groups.len());
        for group in groups {
            common::interrupt::tick();
            let members = UInt32Array::from(match &counted {
                Some(counted) => group
                    .iter()
                    .filter_map(|row| counted.binary_search(row).ok())
                    .map(position)
                    .collect(),
                None => group.clone(),
            });
            let mut accumulator = call.function.create_accumulator()?;
            if !members.is_empty() {
                accumulator.update_batch(
                    &args
                        .iter()
                        .map(|arg| self.take(arg, &members))
                        .collect::<Result<Vec<_>, _>>()?,
                )?;
            }
            values.push(accumulator.evaluate()?);
        }
        Ok(ScalarValue::iter_to_array(values)?)
    }
}
