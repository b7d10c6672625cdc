//! Plans of few rows, run over single values. For some dozens of rows, building Arrow columns at
//! each step costs more than all the rest.
//!
//! It is an attempt without effects. Each step takes all its rows at once, so a read is still one
//! call to each group. If the rows prove many or large, or an expression fails, it gives up, and
//! the plan runs in frames. So frames alone decide which errors a statement has, and alone need the
//! memory budget.
//!
//! `compile` decides whether a plan suits, `rows` has the rows between steps, `read` the read step,
//! `comparison` its simplest filters, and `steps` the other steps.

mod comparison;
mod compile;
mod read;
mod rows;
mod steps;

use common::datum::Datum;
use logical::slots::Slot;

use self::rows::{Table, Values};
use super::{Execution, FewRows, Run, Running, Stop};
use crate::scalar::ScalarForm;
use crate::steps::RowPlan;

pub(crate) use self::compile::FewPlan;

/// The rows of one step, and of one call.
const ROWS_MAX: usize = 1_024;
/// Why an attempt is given up.
const GIVEN_UP: Stop = Stop::TooLarge;

/// One attempt.
struct Few<'a> {
    run: Run<'a>,
    plan: &'a FewPlan,
    values: Values,
    invariants: Vec<Datum>,
    /// The values of the subqueries without outer references.
    subqueries: Vec<(Slot, u32)>,
}

impl Running {
    /// All rows, or `None` if the plan must run in frames.
    pub(crate) async fn few<'p>(
        &mut self,
        (plan, compiled): (&RowPlan, &'p FewPlan),
        execution: &Execution<'_>,
    ) -> Result<Option<FewRows<'p>>, Stop> {
        let run = Run { plan, execution, routines: None, shared: &mut self.shared };
        let invariant = |form: &ScalarForm| form.evaluate(&execution.arguments, |_| &Datum::Null);
        let Some(invariants) = compiled.invariants.iter().map(invariant).collect() else {
            return Ok(None);
        };
        let mut few = Few {
            run,
            invariants,
            plan: compiled,
            values: Values::default(),
            subqueries: Vec::new(),
        };
        let mut table = Ok(Table::unit(compiled.width));
        if let (Ok(seeds), false) = (&table, plan.root.body.is_empty()) {
            table = few.pipeline(&plan.root.body, seeds, None).await;
        }
        match table.and_then(|table| few.outputs(&table)) {
            Ok(rows) => {
                self.is_done = true;
                Ok(Some(FewRows { shape: &compiled.shape, rows }))
            }
            Err(Stop::TooLarge | Stop::Unsuited) => {
                *self = Self::new(plan, self.shared.trace.is_some());
                Ok(None)
            }
            Err(other) => Err(other),
        }
    }
}

impl Few<'_> {
    fn outputs(&mut self, table: &Table) -> Result<Vec<Vec<Datum>>, Stop> {
        let mut rows = Vec::with_capacity(table.len());
        for row in table.rows() {
            let mut values = Vec::with_capacity(self.plan.outputs.len());
            for output in &self.plan.outputs {
                let value = self.value(output, row)?.into_owned();
                self.values.count(&value)?;
                values.push(value);
            }
            rows.push(values);
        }
        Ok(rows)
    }
}
