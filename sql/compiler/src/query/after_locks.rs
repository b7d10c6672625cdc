//! The volatile columns of a locking query, which are computed only for the rows that it returns.
//!
//! Such a query reads more rows than it returns: some are locked by others, have changed, or lie
//! before its OFFSET. So its plan gives the values that those columns read, and the statement
//! computes the columns over the locked rows.

use common::datum::Datum;
use common::types::Scalar;
use datafusion::common::Column;
use functions::resolve;
use logical::nested::references;

use crate::context::Compiler;
use crate::context::plan::{Plan, PlanColumn};
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::error::Result;
use crate::query::select::{Expressions, OrderItem};

/// The columns that were taken out of a select list.
#[derive(Default)]
pub(super) struct LateColumns {
    /// Each comes with its position in the list.
    outputs: Vec<(usize, Output)>,
    /// The columns of FROM that they read. The plan gives them directly after the list.
    inputs: Vec<Column>,
    /// The length of the list.
    width: usize,
}

impl Compiler<'_> {
    /// Replaces the volatile columns that are no sort keys by NULL, and appends what they read.
    pub(super) fn take_late_columns(
        &self,
        plan: &Plan,
        scope: &Scope,
        parts: &mut Expressions,
    ) -> LateColumns {
        let mut late = LateColumns { width: parts.outputs.len(), ..LateColumns::default() };
        for at in 0..late.width {
            let value = &parts.outputs[at].value.expr;
            let is_key = |item: &OrderItem| matches!(item, OrderItem::Output(key) if *key == at);
            if !self.is_volatile(value) || parts.order.iter().any(|(item, ..)| is_key(item)) {
                continue;
            }
            // References to enclosing queries stay as they are.
            let read = references(value).into_iter().filter_map(|it| plan.column(it));
            let typed = |read: &PlanColumn| {
                let mut all = scope.columns();
                let found = all.find(|it| it.value.expr.try_as_col() == Some(&read.name))?;
                Some((read.name.clone(), found.value.clone()))
            };
            let Some(inputs) = read.map(typed).collect::<Option<Vec<_>>>() else { continue };
            for (name, value) in inputs {
                if !late.inputs.contains(&name) {
                    late.inputs.push(name);
                    parts.outputs.push(Output { name: String::new(), value, origin: None });
                }
            }
            let value = resolve::literal(&Datum::Null, Scalar::Bool.into());
            let unused = Output { name: String::new(), value, origin: None };
            late.outputs.push((at, std::mem::replace(&mut parts.outputs[at], unused)));
        }
        late
    }

    /// Computes those columns over the locked rows.
    pub(super) fn with_late_columns(
        &self,
        locked: Relation,
        late: LateColumns,
    ) -> Result<Relation> {
        if late.outputs.is_empty() {
            return Ok(locked);
        }
        let Relation { mut plan, mut columns } = locked;
        let inputs = columns.drain(late.width..late.width + late.inputs.len());
        for (input, name) in inputs.zip(late.inputs) {
            let given = plan.column(&input.value.expr).cloned();
            plan.columns.extend(given.map(|given| PlanColumn { name, ..given }));
        }
        for (at, output) in late.outputs {
            columns[at] = output;
        }
        self.project(plan, columns)
    }
}
