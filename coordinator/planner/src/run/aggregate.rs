//! The aggregate step. The rows of a group arrive together, so only one group is open at a time.

use std::ops::Range;

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Accumulator;
use logical::slots::Slot;

use super::frame::{Frame, Held, Rows, position};
use super::{Run, Stop};
use crate::steps::Call;

#[derive(Default)]
pub(super) struct Aggregating {
    /// The seed and the keys of the open group; no row if there is none.
    open: Frame,
    accumulators: Vec<Box<dyn Accumulator>>,
    /// The first seed without a group so far.
    next_seed: u32,
    held: Held,
    /// The bytes of input since the accumulators were measured.
    unmeasured: usize,
}

/// The arguments of a call for the rows of a frame that its FILTER keeps.
struct Arguments {
    columns: Vec<ArrayRef>,
    kept: Option<Vec<u32>>,
}

/// The groups that have ended: their seeds, and the values of each call.
struct Ended {
    origins: Vec<u32>,
    values: Vec<Vec<ScalarValue>>,
}

impl Aggregating {
    fn begin_group(&mut self, calls: &[Call], seed: u32) -> Result<(), Stop> {
        common::tasks::interrupt::tick();
        self.accumulators = calls
            .iter()
            .map(|call| call.function.create_accumulator())
            .collect::<Result<_, _>>()?;
        self.next_seed = seed + 1;
        Ok(())
    }

    fn update(&mut self, arguments: &[Arguments], rows: Range<usize>) -> Result<(), Stop> {
        for (accumulator, Arguments { columns, kept }) in
            self.accumulators.iter_mut().zip(arguments)
        {
            let among_kept = |row: usize| {
                kept.as_ref().map_or(row, |kept| kept.partition_point(|own| (*own as usize) < row))
            };
            let [from, to] = [rows.start, rows.end].map(among_kept);
            if from < to {
                accumulator.update_batch(
                    &columns.iter().map(|column| column.slice(from, to - from)).collect::<Vec<_>>(),
                )?;
            }
        }
        Ok(())
    }

    fn end_group(&mut self, ended: &mut Ended) -> Result<(), Stop> {
        ended.origins.push(self.next_seed - 1);
        for (mut accumulator, values) in self.accumulators.drain(..).zip(&mut ended.values) {
            values.push(accumulator.evaluate()?);
        }
        Ok(())
    }

    /// Without keys, a seed without rows has a group too.
    fn add_empty_groups(
        &mut self,
        calls: &[Call],
        before: u32,
        ended: &mut Ended,
    ) -> Result<(), Stop> {
        (self.next_seed..before)
            .try_for_each(|seed| self.begin_group(calls, seed).and_then(|()| self.end_group(ended)))
    }
}

impl Run<'_> {
    /// The groups that end with some rows, or with the input.
    pub(super) fn aggregate(
        &mut self,
        (keys, calls): (&[Slot], &[Call]),
        state: &mut Aggregating,
        input: Option<&Frame>,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let mut ended = Ended { origins: Vec::new(), values: vec![Vec::new(); calls.len()] };
        let mut groups = std::mem::take(&mut state.open);
        if let Some(frame) = input {
            let arguments: Vec<Arguments> = calls
                .iter()
                .map(|call| self.arguments(call, Rows { frame, seeds }))
                .collect::<Result<_, _>>()?;
            let starts = frame.group_starts(keys, Some(&groups))?;
            let end_at = |at: usize| starts.get(at).copied().unwrap_or(frame.len());
            state.update(&arguments, 0..end_at(0))?;
            for (at, start) in starts.iter().copied().enumerate() {
                if at + groups.len() > 0 {
                    state.end_group(&mut ended)?;
                }
                if keys.is_empty() {
                    state.add_empty_groups(calls, frame.origins[start], &mut ended)?;
                }
                state.begin_group(calls, frame.origins[start])?;
                state.update(&arguments, start..end_at(at + 1))?;
            }
            // Asking for the size may take as long as the state is large.
            state.unmeasured += frame.bytes();
            if state.unmeasured > state.held.bytes / 8 {
                state.unmeasured = 0;
                state.held.resize(
                    state.accumulators.iter().map(|accumulator| accumulator.size()).sum(),
                )?;
            }
            let firsts = frame
                .select(starts.into_iter().map(position).collect(), |slot| keys.contains(&slot))?;
            let all = Frame::concat(vec![groups, firsts])?;
            (groups, state.open) =
                (all.slice(0..all.len() - 1), all.slice(all.len() - 1..all.len()));
        } else {
            if groups.len() > 0 {
                state.end_group(&mut ended)?;
            }
            if keys.is_empty() {
                state.add_empty_groups(calls, position(seeds.len()), &mut ended)?;
            }
        }
        for (call, values) in
            calls.iter().zip(ended.values).filter(|(_, values)| !values.is_empty())
        {
            groups.columns.push((call.slot, ScalarValue::iter_to_array(values)?));
        }
        Ok(Frame { origins: ended.origins, ..groups })
    }

    fn arguments(&mut self, call: &Call, rows: Rows<'_>) -> Result<Arguments, Stop> {
        let kept = call.filter.as_ref().map(|filter| self.holding(filter, rows)).transpose()?;
        let filtered = kept.clone().map(|kept| rows.frame.select(kept, |_| true)).transpose()?;
        let rows = Rows { frame: filtered.as_ref().unwrap_or(rows.frame), ..rows };
        Ok(Arguments {
            columns: call
                .args
                .iter()
                .map(|arg| self.evaluate(arg, rows))
                .collect::<Result<_, _>>()?,
            kept,
        })
    }
}
