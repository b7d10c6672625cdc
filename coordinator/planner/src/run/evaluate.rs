//! Expressions over the rows of a frame, and the steps that are nothing else.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, new_empty_array};
use arrow::compute::concat;
use batch::memory::batch_bytes;
use batch::memory::batch_sizes::{column_bytes, fixed_width};
use datafusion::common::ScalarValue;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ExprSchemable};
use functions::large_values::column_of;
use logical::slots::Slot;

use super::frame::{Frame, Rows, check_room, position, take};
use super::{Run, Stop};
use crate::expression::{Computed, Expression, Kind};
use crate::steps::Stage;

/// Values of any size are computed for so many rows at a time, and at first for `TRIAL_ROWS`.
const WIDENING_ROWS: usize = 32;
const TRIAL_ROWS: usize = 2;

/// The rows that a step of values of any size has yet to compute them for.
pub(super) struct Computing {
    input: Frame,
    from: usize,
    at_once: usize,
}

impl Computing {
    pub(super) fn new(input: Frame) -> Self {
        Self { input, from: 0, at_once: TRIAL_ROWS }
    }

    pub(super) fn is_done(&self) -> bool {
        self.from == self.input.len()
    }
}

impl Run<'_> {
    pub(super) fn column(&mut self, slot: Slot, rows: Rows<'_>) -> Result<ArrayRef, Stop> {
        if rows.frame.len() == 0 {
            return Ok(new_empty_array(self.plan.slots.ty(slot)));
        }
        if let Some(column) = rows.frame.own(slot) {
            return Ok(Arc::clone(column));
        }
        let column = rows.seeds.own(slot).ok_or_else(|| {
            DataFusionError::Internal(format!("slot {slot} of a row plan has no value"))
        })?;
        take(column, &UInt32Array::from(rows.frame.origins.clone()))
    }

    /// Seeds with some slots of these rows.
    pub(super) fn seeds(&mut self, uses: &[Slot], rows: Rows<'_>) -> Result<Frame, Stop> {
        let columns = uses
            .iter()
            .map(|slot| Ok((*slot, self.column(*slot, rows)?)))
            .collect::<Result<_, Stop>>()?;
        Ok(Frame { columns, ..Frame::unit(rows.frame.len()) })
    }

    fn scalar(&mut self, at: usize) -> Result<ScalarValue, DataFusionError> {
        let scalars = &mut self.shared.scalars;
        if let Some(Some(known)) = scalars.get(at) {
            return Ok(known.clone());
        }
        let value = self.execution.arguments.scalar(at)?;
        scalars.resize(self.execution.arguments.parameters.len(), None);
        Ok(scalars[at].insert(value).clone())
    }

    /// A constant for each of so many rows.
    fn repeated(&mut self, value: &ScalarValue, count: usize) -> Result<ArrayRef, Stop> {
        if count > 1 && fixed_width(&value.data_type()).is_none() {
            check_room((value.size() - size_of::<ScalarValue>()).saturating_mul(count))?;
        }
        Ok(value.to_array_of_size(count)?)
    }

    pub(super) fn evaluate(
        &mut self,
        expression: &Expression,
        rows: Rows<'_>,
    ) -> Result<ArrayRef, Stop> {
        let count = rows.frame.len();
        match &expression.kind {
            Kind::Slot(slot) => self.column(*slot, rows),
            Kind::Constant(value) => self.repeated(value, count),
            Kind::Parameter(at) if count == 1 => {
                let (value, ty) = self.execution.arguments.parameter(*at)?;
                Ok(column_of(value, ty)?)
            }
            Kind::Parameter(at) => {
                let value = self.scalar(*at)?;
                self.repeated(&value, count)
            }
            Kind::Computed(computed) => {
                if count == 0 {
                    return Ok(new_empty_array(&expression.source.get_type(&self.plan.slots)?));
                }
                self.shared.has_effects |= computed.volatile_calls > 0;
                let columns = expression
                    .slots
                    .iter()
                    .map(|slot| self.column(*slot, rows))
                    .collect::<Result<_, _>>()?;
                self.computed(computed, columns, count)
            }
        }
    }

    fn computed(
        &mut self,
        computed: &Computed,
        columns: Vec<ArrayRef>,
        count: usize,
    ) -> Result<ArrayRef, Stop> {
        let session = self.execution.arguments.session.as_ref();
        let at_once = if computed.may_widen { WIDENING_ROWS } else { count };
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for from in (0..count).step_by(at_once) {
            let length = at_once.min(count - from);
            let value =
                computed.evaluate(&columns, from..from + length, |at| self.scalar(at), session)?;
            let part = match value {
                ColumnarValue::Scalar(value) => self.repeated(&value, length)?,
                ColumnarValue::Array(part) if part.len() == length => part,
                ColumnarValue::Array(_) => {
                    return Err(DataFusionError::Internal(
                        "an expression gives other rows than it got".into(),
                    )
                    .into());
                }
            };
            if computed.may_widen {
                bytes += column_bytes(&part, 0..length);
                check_room(bytes)?;
            }
            if length == count {
                return Ok(part);
            }
            parts.push(part);
        }
        Ok(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
    }

    /// The value of an expression without slots, as a column of one row.
    pub(super) fn evaluate_once(&mut self, expression: &Expression) -> Result<ArrayRef, Stop> {
        let unit = Frame::unit(1);
        self.evaluate(expression, Rows { frame: &unit, seeds: &unit })
    }

    /// The rows for which a condition holds.
    pub(super) fn holding(
        &mut self,
        condition: &Expression,
        rows: Rows<'_>,
    ) -> Result<Vec<u32>, Stop> {
        let truths = self.evaluate(condition, rows)?;
        let truths = truths.as_boolean_opt().into_iter().flatten().enumerate();
        Ok(truths.filter(|(_, truth)| *truth == Some(true)).map(|(row, _)| position(row)).collect())
    }

    pub(super) fn filter(
        &mut self,
        stage: &Stage,
        condition: &Expression,
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let holding = self.holding(condition, rows)?;
        rows.frame.select(holding, |slot| stage.is_live(slot))
    }

    pub(super) fn compute(
        &mut self,
        values: &[(Slot, Expression)],
        mut frame: Frame,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        for (slot, value) in values {
            let column = self.evaluate(value, Rows { frame: &frame, seeds })?;
            frame.columns.push((*slot, column));
        }
        Ok(frame)
    }

    /// The same for as many of the next rows as make a batch.
    pub(super) fn compute_some(
        &mut self,
        values: &[(Slot, Expression)],
        state: &mut Computing,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let (start, mut parts, mut bytes, bytes_max) = (state.from, Vec::new(), 0, batch_bytes());
        while !state.is_done() && bytes < bytes_max {
            let rows = state.from..state.input.len().min(state.from + state.at_once);
            state.from = rows.end;
            let mut part = self.compute(values, state.input.slice(rows), seeds)?;
            part.columns.drain(..state.input.columns.len());
            bytes += part.bytes();
            state.at_once = part.rows_at_once().min(WIDENING_ROWS);
            parts.push(part);
        }
        let mut frame = state.input.slice(start..state.from);
        frame.columns.extend(Frame::concat(parts)?.columns);
        Ok(frame)
    }
}
