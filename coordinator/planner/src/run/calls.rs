//! The step that awaits a function: a user-defined one, one that waits, or the check of a domain.

use std::sync::Arc;

use arrow::array::{ArrayRef, new_empty_array};
use arrow::datatypes::Field;
use common::columns::{array_from, cell, lists_from};
use common::datum::Datum;
use common::error::Report;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF};
use functions::answers::Answers;
use functions::routines::{Invocation, RoutineCall, as_call};
use functions::sizes::row_bytes;
use logical::slots::Slot;

use super::frame::{Frame, Rows, check_room};
use super::{Run, Stop};
use crate::steps::FunctionCall;

impl Run<'_> {
    pub(super) async fn call_function(
        &mut self,
        call: &FunctionCall,
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let asking = self.guarded(call.guard.as_ref(), rows)?;
        let (count, mut args) = (asking.frame.len(), Vec::with_capacity(call.args.len()));
        for arg in &call.args {
            args.push(self.evaluate(arg, Rows { frame: &asking.frame, ..rows })?);
        }
        self.shared.has_effects |= call.is_volatile && count > 0;
        let values = match (as_call(&call.call), &call.call) {
            _ if count == 0 => new_empty_array(self.plan.slots.ty(call.slot)),
            (Some(routine), _) => self.call_routine(&routine, &args, count).await?,
            (None, Expr::ScalarFunction(function)) => match function.func.as_async() {
                Some(waiting) => waiting
                    .invoke_async_with_args(self.function_args(call.slot, args, count)?)
                    .await?
                    .into_array(count)?,
                None => self.check_domain(&function.func, call.slot, args.remove(0)).await?,
            },
            _ => return Err(Report::internal("a step calls no function").into()),
        };
        asking.extended(rows.frame, call.slot, values)
    }

    fn function_args(
        &self,
        result: Slot,
        args: Vec<ArrayRef>,
        rows: usize,
    ) -> Result<ScalarFunctionArgs, Stop> {
        Ok(ScalarFunctionArgs {
            arg_fields: args
                .iter()
                .map(|arg| Arc::new(Field::new("", arg.data_type().clone(), true)))
                .collect(),
            args: args.into_iter().map(ColumnarValue::Array).collect(),
            number_rows: rows,
            return_field: Arc::clone(self.plan.slots.field(result)),
            config_options: self.execution.arguments.session.clone().ok_or(Stop::NeedsContext)?,
        })
    }

    async fn run_routine(
        &mut self,
        invocation: &Invocation,
        rows: Vec<Vec<Datum>>,
    ) -> Result<Vec<Datum>, Stop> {
        Ok(self.routines.as_mut().ok_or(Stop::NeedsContext)?.call(invocation, rows).await?)
    }

    async fn call_routine(
        &mut self,
        call: &RoutineCall<'_>,
        args: &[ArrayRef],
        count: usize,
    ) -> Result<ArrayRef, Stop> {
        let (mut positions, mut rows) = (Vec::new(), Vec::new());
        for row in 0..count {
            let values: Vec<Datum> = args
                .iter()
                .zip(&call.invocation.types)
                .map(|(arg, ty)| cell(arg, row, *ty))
                .collect::<Result<_, _>>()?;
            if !call.is_strict || !values.iter().any(Datum::is_null) {
                positions.push(row);
                rows.push(values);
            }
        }
        let (answers, mut results) =
            (self.run_routine(&call.invocation, rows).await?, vec![Datum::Null; count]);
        positions.into_iter().zip(answers).for_each(|(row, answer)| results[row] = answer);
        check_room(row_bytes(&results))?;
        Ok(match call.returns_set {
            true => Arc::new(lists_from(call.invocation.result, &results)?),
            false => array_from(call.invocation.result, &results)?,
        })
    }

    /// The check fails at each call of a user-defined function, and is repeated with its result.
    async fn check_domain(
        &mut self,
        check: &ScalarUDF,
        slot: Slot,
        values: ArrayRef,
    ) -> Result<ArrayRef, Stop> {
        for row in 0..values.len() {
            let mut answers = Answers::default();
            loop {
                let args = self.function_args(slot, vec![values.slice(row, 1)], 1)?;
                let checked = answers.during(|| check.invoke_with_args(args)).map(drop);
                let Some(call) = answers.take_missing()? else { break checked? };
                let result = self.run_routine(&call.0, vec![call.1.clone()]).await?.pop();
                answers.add(call, result.unwrap_or(Datum::Null));
            }
        }
        Ok(values)
    }
}
