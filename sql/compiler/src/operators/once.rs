//! Rows and values that are computed once, however often they are used.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::logical_expr::lit;
use functions::typed_expr::TypedExpr;
use logical::nested::{Nested, NestedKind, is_reference};
use logical::relation::Relation;
use logical::shared::SharedQuery;
use logical::slots::{Slot, SlotName};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::outer_references::reference_to;
use crate::context::plan::{Plan, one_row};
use crate::error::Result;

/// What is known of the rows that are shared; see the fields of [`SharedQuery`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Sharing {
    pub(crate) may_inline: bool,
    pub(crate) is_sorted: bool,
    pub(crate) spans_plans: bool,
}

impl Compiler<'_> {
    /// The same rows behind a limit without a count, which no condition passes. Their values are
    /// computed beneath it, and not again wherever they are named.
    pub(crate) fn fenced(&self, mut plan: Plan) -> Plan {
        if matches!(plan.relation, Relation::Given { .. } | Relation::Shared { .. })
            && plan.columns.iter().all(|it| is_reference(&it.value))
        {
            return plan;
        }
        let columns = plan.columns.iter_mut();
        let computed =
            columns.filter(|it| !is_reference(&it.value) && it.value.as_literal().is_none());
        let values = computed.map(|it| self.own_slot(it)).collect();
        let input = Box::new(plan.relation.take().computing(values));
        Plan { relation: Relation::Limit { input, skip: None, fetch: None }, ..plan }
    }

    /// A new [`SharedQuery::id`].
    pub(crate) fn shared_id(&self) -> Slot {
        self.slots.borrow_mut().add(DataType::Null, SlotName::Plain(String::new()))
    }

    /// A read of a plan without outer references, which runs once for all copies of that read.
    pub(crate) fn shared(&self, mut plan: Plan, sharing: Sharing) -> Result<Plan> {
        if plan.columns.is_empty() {
            plan = self.with_column(plan, self.new_name(""), lit(true))?;
        }
        let (columns, Sharing { may_inline, is_sorted, spans_plans }) =
            (plan.columns.clone(), sharing);
        let (id, query) = (self.shared_id(), plan.into_query());
        let rows = Arc::new(SharedQuery { id, query, may_inline, is_sorted, spans_plans });
        let read = Plan::of(Relation::Shared { rows, slots: Vec::new() });
        Ok(self.read_again(Plan { columns, ..read }))
    }

    /// Gives a copy of such a read slots of its own.
    pub(crate) fn read_again(&self, mut plan: Plan) -> Plan {
        if let Relation::Shared { rows, slots } = &mut plan.relation {
            *slots = self.named_slots(&mut plan.columns);
            slots
                .iter()
                .zip(&rows.query.outputs)
                .for_each(|(slot, it)| self.note_ctid(*slot, [it]));
        }
        plan
    }

    /// An expression that may name its operands several times. If any of them is volatile, it
    /// becomes a subquery that runs for each row, and computes those first.
    pub(crate) fn over_operands(
        &self,
        operands: Vec<TypedExpr>,
        env: &Environment<'_>,
        expression: impl FnOnce(Vec<TypedExpr>) -> Result<TypedExpr>,
    ) -> Result<TypedExpr> {
        if !operands.iter().any(|it| self.is_volatile(&it.expr)) {
            return expression(operands);
        }
        let (mut plan, mut computed) = (one_row(), Vec::with_capacity(operands.len()));
        for operand in operands {
            let mut operand = self.as_outer(operand, env)?;
            if self.is_volatile(&operand.expr) {
                let (name, ty) = (self.new_name(""), operand.arrow());
                let value = std::mem::replace(&mut operand.expr, reference_to(&name, ty));
                plan = self.with_column(plan, name, value)?;
            }
            computed.push(operand);
        }
        let value = expression(computed)?;
        let plan = self.only_column(plan, value.clone())?.plan;
        let kind = NestedKind::Value(plan.columns[0].ty());
        let nested = Nested { id: None, is_per_row: true, ..self.as_nested(plan, kind) };
        Ok(TypedExpr { expr: nested.into_expr(None), ..value })
    }
}
