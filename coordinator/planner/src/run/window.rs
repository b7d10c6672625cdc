//! The window step. It keeps the rows of one partition at a time.
//!
//! Functions that look only a little ahead are also computed over the beginning of a partition,
//! each time that this has doubled. So a limit above need not wait for its end.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch, RecordBatchOptions};
use arrow::compute::concat;

use super::frame::{Frame, Held, Rows};
use super::{Run, Stop};
use crate::steps::Window;

#[derive(Default)]
pub(super) struct Windowing {
    /// The open partition, or only its last rows if there are no calls.
    frames: Vec<Frame>,
    /// How many rows it has, had when it was last computed, and has passed on.
    rows: usize,
    computed: usize,
    passed: usize,
    held: Held,
}

impl Run<'_> {
    /// The rows whose values are known with some more rows, or at the end of the input.
    pub(super) fn window(
        &mut self,
        window: &Window,
        state: &mut Windowing,
        input: Option<Frame>,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let Some(mut frame) = input else {
            return if window.calls.is_empty() {
                Ok(Frame::default())
            } else {
                self.partitions(window, state, seeds, true)
            };
        };
        let starts = frame.group_starts(&window.partition, state.frames.last())?;
        let number = |row: usize| {
            state.rows = if starts.binary_search(&row).is_ok() { 1 } else { state.rows + 1 };
            state.rows as i64
        };
        let numbers: ArrayRef =
            Arc::new(Int64Array::from_iter_values((0..frame.len()).map(number)));
        frame.columns.extend(window.numbers.iter().map(|slot| (*slot, Arc::clone(&numbers))));
        if window.calls.is_empty() {
            state.frames = vec![frame.clone()];
            return Ok(frame);
        }
        state.held.grow(frame.bytes())?;
        let ends_partition = starts.len() > usize::from(state.frames.is_empty());
        state.frames.push(frame);
        if ends_partition || window.lookahead.is_some() && state.rows >= 2 * state.computed {
            return self.partitions(window, state, seeds, false);
        }
        Ok(Frame::default())
    }

    fn partitions(
        &mut self,
        window: &Window,
        state: &mut Windowing,
        seeds: &Frame,
        is_end: bool,
    ) -> Result<Frame, Stop> {
        let all = Frame::concat(std::mem::take(&mut state.frames))?;
        let mut bounds = all.group_starts(&window.partition, None)?;
        let Some(open) = bounds.last().copied() else { return Ok(all) };
        let end = match window.lookahead {
            _ if is_end => all.len(),
            Some(lookahead) => all
                .group_starts(&window.order, None)?
                .pop()
                .unwrap_or(0)
                .saturating_sub(lookahead)
                .max(open),
            None => open,
        };
        bounds.extend((end > open).then_some(all.len()));
        let (from, mut frame) = (state.passed, all.slice(state.passed..end));
        let inputs = self
            .seeds(&window.inputs, Rows { frame: &all, seeds })?
            .columns
            .into_iter()
            .map(|(_, column)| column);
        let options = RecordBatchOptions::new().with_row_count(Some(all.len()));
        let batch = RecordBatch::try_new_with_options(
            Arc::clone(&window.schema),
            inputs.collect(),
            &options,
        )?;
        for (slot, call) in window.calls.iter().filter(|_| from < end) {
            let of_partition = |rows: &[usize]| {
                common::tasks::interrupt::tick();
                call.evaluate(&batch.slice(rows[0], rows[1] - rows[0]))
            };
            let parts: Vec<ArrayRef> =
                bounds.windows(2).map(of_partition).collect::<Result<_, _>>()?;
            let values = concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?;
            frame.columns.push((*slot, values.slice(from, end - from)));
        }
        let rest = all.slice(open..all.len());
        state.held.resize(rest.bytes())?;
        (state.computed, state.passed, state.frames) = (rest.len(), end - open, vec![rest]);
        Ok(frame)
    }
}
