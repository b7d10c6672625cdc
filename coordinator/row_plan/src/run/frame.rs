//! The rows between two steps, and expressions over them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, new_empty_array, new_null_array};
use arrow::compute::{concat, take};
use common::columns::cell;
use common::datum::Datum;
use common::error::SqlError;
use common::types::SqlType;
use datafusion::common::ScalarValue;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, ExprSchemable};
use functions::large_values::{column_of, into_datum};
use functions::resolve::scalar_value;
use query::errors::raise;
use query::memory::batch_sizes::{column_bytes, fixed_width};

use super::{Run, Stop};
use crate::expression::{Computed, Expression, Kind};
use crate::slots::Slot;
use crate::steps::Stage;

/// Values of any size are computed for so many rows at a time.
const WIDENING_ROWS: usize = 32;
/// Rows are taken of a column of more bytes only after their sizes are added up.
const SMALL_COLUMN_BYTES: usize = 1 << 10;

/// Rows. One without rows may lack columns.
#[derive(Clone, Debug, Default)]
pub(super) struct Frame {
    /// For each row its seed, in ascending order.
    pub(super) origins: Vec<u32>,
    pub(super) columns: Vec<(Slot, ArrayRef)>,
}

/// A frame with the seeds that have the slots which it lacks.
#[derive(Clone, Copy)]
pub(super) struct Rows<'f> {
    pub(super) frame: &'f Frame,
    pub(super) seeds: &'f Frame,
}

/// A row's position. No frame has more than a budget allows, or than a statement's text holds.
pub(super) fn position(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

impl Frame {
    /// One row for each of so many seeds.
    pub(super) fn unit(seeds: usize) -> Self {
        Self { origins: (0..position(seeds)).collect(), columns: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.origins.len()
    }

    pub(super) fn own(&self, slot: Slot) -> Option<&ArrayRef> {
        self.columns.iter().find(|(own, _)| *own == slot).map(|(_, column)| column)
    }

    /// The rows of a seed.
    pub(super) fn rows_of(&self, seed: u32) -> std::ops::Range<usize> {
        self.origins.partition_point(|origin| *origin < seed)
            ..self.origins.partition_point(|origin| *origin <= seed)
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
        self.take(column, &UInt32Array::from(rows.frame.origins.clone()))
    }

    /// Some rows of a column, which may be each of them many times.
    pub(super) fn take(&mut self, column: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef, Stop> {
        if rows.len() == column.len()
            && rows.null_count() == 0
            && rows.values().iter().enumerate().all(|(at, row)| at == *row as usize)
        {
            return Ok(Arc::clone(column));
        }
        if fixed_width(column.data_type()).is_none()
            && column_bytes(column, 0..column.len()) > SMALL_COLUMN_BYTES
        {
            self.hold(
                rows.iter()
                    .flatten()
                    .map(|row| column_bytes(column, row as usize..row as usize + 1))
                    .sum(),
            )?;
        }
        Ok(take(column, rows, None)?)
    }

    /// Some rows of a frame, with the columns that are wanted.
    pub(super) fn select(
        &mut self,
        frame: &Frame,
        rows: Vec<u32>,
        is_wanted: impl Fn(Slot) -> bool,
    ) -> Result<Frame, Stop> {
        let (origins, rows) = (
            rows.iter().map(|row| frame.origins[*row as usize]).collect(),
            UInt32Array::from(rows),
        );
        let wanted = frame.columns.iter().filter(|(slot, _)| !rows.is_empty() && is_wanted(*slot));
        Ok(Frame {
            origins,
            columns: wanted
                .map(|(slot, column)| Ok((*slot, self.take(column, &rows)?)))
                .collect::<Result<_, Stop>>()?,
        })
    }

    /// The same with the columns that are used after a stage.
    pub(super) fn kept(
        &mut self,
        stage: &Stage,
        frame: &Frame,
        rows: Vec<u32>,
    ) -> Result<Frame, Stop> {
        self.select(frame, rows, |slot| stage.live.binary_search(&slot).is_ok())
    }

    /// The rows of frames with the same columns, by seed, and for each seed frame by frame.
    pub(super) fn merged(&mut self, mut frames: Vec<Frame>) -> Result<Frame, Stop> {
        frames.retain(|frame| frame.len() > 0);
        if frames.len() <= 1 {
            return Ok(frames.pop().unwrap_or_default());
        }
        let mut all = Frame {
            origins: frames.iter().flat_map(|frame| &frame.origins).copied().collect(),
            columns: Vec::new(),
        };
        for (slot, _) in &frames[0].columns {
            let parts: Vec<&dyn Array> =
                frames.iter().filter_map(|frame| frame.own(*slot)).map(AsRef::as_ref).collect();
            all.columns.push((*slot, concat(&parts)?));
        }
        let mut order: Vec<u32> = (0..position(all.len())).collect();
        order.sort_by_key(|row| all.origins[*row as usize]);
        self.select(&all, order, |_| true)
    }

    fn scalar(&mut self, at: usize) -> Result<ScalarValue, DataFusionError> {
        let (value, ty) = self.parameter(at)?;
        self.scalars.resize(self.execution.parameters.len(), None);
        if let Some(known) = &self.scalars[at] {
            return Ok(known.clone());
        }
        Ok(self.scalars[at]
            .insert(scalar_value(value, ty).map_err(|error| raise(error.report()))?)
            .clone())
    }

    /// A constant for each of so many rows.
    fn repeated(&mut self, value: &ScalarValue, count: usize) -> Result<ArrayRef, Stop> {
        if count > 1 && fixed_width(&value.data_type()).is_none() {
            self.hold((value.size() - size_of::<ScalarValue>()).saturating_mul(count))?;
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
                let (value, ty) = self.parameter(*at)?;
                Ok(column_of(value, ty)?)
            }
            Kind::Parameter(at) => {
                let value = self.scalar(*at)?;
                self.repeated(&value, count)
            }
            Kind::Computed(computed) => {
                self.has_effects |= computed.volatile_calls > 0 && count > 0;
                if count == 0 || (self.has_effects && self.execution.is_trial) {
                    return Ok(new_null_array(
                        &expression.source.get_type(&self.plan.slots)?,
                        count,
                    ));
                }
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
        let session = self.execution.session.as_ref();
        let at_once = if computed.may_widen { WIDENING_ROWS } else { count };
        let mut parts = Vec::new();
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
                self.hold(column_bytes(&part, 0..length))?;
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

    /// The same as a value of a type.
    pub(super) fn value_once(
        &mut self,
        expression: &Expression,
        ty: SqlType,
    ) -> Result<Datum, Stop> {
        let session = self.execution.session.as_ref();
        match &expression.kind {
            Kind::Computed(computed) if computed.volatile_calls == 0 => {
                Ok(into_datum(computed.evaluate(&[], 0..1, |at| self.scalar(at), session)?, ty)?)
            }
            _ => Ok(cell(&self.evaluate_once(expression)?, 0, ty)?),
        }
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
        self.kept(stage, rows.frame, holding)
    }

    pub(super) fn compute(
        &mut self,
        values: &[(Slot, Expression)],
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let mut frame = rows.frame.clone();
        // Several volatile calls take turns, row by row.
        if frame.len() == 1
            || values.iter().map(|(_, value)| value.volatile_calls()).sum::<usize>() <= 1
            || !functions::evaluation::call_order::RowCalls::of(
                values.iter().map(|(_, value)| &value.source),
            )
            .interleave()
        {
            for (slot, value) in values {
                frame.columns.push((*slot, self.evaluate(value, rows)?));
            }
            return Ok(frame);
        }
        let mut cells: Vec<Vec<ArrayRef>> = vec![Vec::with_capacity(frame.len()); values.len()];
        for row in 0..frame.len() {
            let columns =
                frame.columns.iter().map(|(slot, column)| (*slot, column.slice(row, 1))).collect();
            let one = Frame { origins: vec![frame.origins[row]], columns };
            for ((_, value), cells) in values.iter().zip(&mut cells) {
                cells.push(self.evaluate(value, Rows { frame: &one, seeds: rows.seeds })?);
            }
        }
        for ((slot, _), cells) in values.iter().zip(cells) {
            frame.columns.push((
                *slot,
                concat(&cells.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?,
            ));
        }
        Ok(frame)
    }
}

impl<'a> Run<'a> {
    pub(super) fn parameter(&self, at: usize) -> Result<(&'a Datum, SqlType), DataFusionError> {
        let execution = self.execution;
        let found = execution.parameters.get(at).zip(execution.types.get(at).copied());
        found.ok_or_else(|| {
            raise(common::error::Report::unsupported(
                "a row plan without the values of its parameters",
            ))
        })
    }
}
