//! Columns of type `tid`. Their bytes can only be compared if all values are the `ctid` of rows, or
//! none is ([`functions::tid`]).

use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction;
use functions::tid;
use functions::typed_expr::TypedExpr;
use logical::slots::{Slot, SlotName, slot_of};

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::context::relation::Relation;
use crate::error::Result;

/// The functions and operators that compare the elements of arrays.
const SEARCHES: [&str; 9] = [
    "array_position",
    "array_positions",
    "array_remove",
    "array_replace",
    "@>",
    "<@",
    "&&",
    "=",
    "<>",
];

impl Compiler<'_> {
    /// The arguments of a call, with short values if it searches an array of `tid`.
    pub(crate) fn with_searchable_tids(
        &self,
        name: &str,
        args: Vec<TypedExpr>,
    ) -> Result<Vec<TypedExpr>> {
        let is_array = |arg: &TypedExpr| arg.ty.scalar == Scalar::Tid && arg.ty.is_array;
        if !args.iter().any(is_array) || !SEARCHES.contains(&name) {
            return Ok(args);
        }
        let shortened = |arg: TypedExpr| match arg.ty {
            ty @ SqlType { scalar: Scalar::Tid, .. } => {
                self.cast_to(self.cast_to(arg, Scalar::Text.into())?, ty)
            }
            _ => Ok(arg),
        };
        args.into_iter().map(shortened).collect()
    }

    /// A condition over some plans' rows, after a comparison of bytes for each of its equalities
    /// between two `ctid` columns. That tells the planner that the values contain their rows' keys.
    pub(crate) fn with_full_tids(&self, condition: Expr, plans: &[&Plan]) -> Expr {
        let is_full = |value: &Expr| plans.iter().any(|plan| self.is_ctid(value, plan));
        let implied: Vec<Expr> = split_conjunction(&condition)
            .into_iter()
            .filter_map(tid::as_equality)
            .filter(|equal| !equal.is_full && is_full(equal.left) && is_full(equal.right))
            .map(|equal| equal.left.clone().eq(equal.right.clone()))
            .collect();
        implied.into_iter().fold(condition, |rest, first| first.and(rest))
    }

    /// Whether a value over a plan's rows is known to be a `ctid` that the statement has read.
    pub(crate) fn is_ctid(&self, value: &Expr, plan: &Plan) -> bool {
        self.holds_ctid(plan.column(value).map_or(value, |column| &column.value))
    }

    /// The same of a value over slots.
    fn holds_ctid(&self, value: &Expr) -> bool {
        match (slot_of(value), value) {
            (Some(slot), _) => match self.slots.borrow().name(slot) {
                SlotName::Value(value) => self.holds_ctid(value),
                _ => self.ctids.borrow().contains(&slot),
            },
            (_, Expr::AggregateFunction(call)) => {
                matches!(call.func.name().split('(').next(), Some("min" | "max" | "first_value"))
                    && call.params.args.iter().all(|arg| self.holds_ctid(arg))
            }
            _ => tid::is_of_row(value),
        }
    }

    /// Notes a slot that gets these values, if each of them is a `ctid`.
    pub(crate) fn note_ctid<'v>(&self, slot: Slot, values: impl IntoIterator<Item = &'v Expr>) {
        if values.into_iter().all(|value| self.holds_ctid(value)) {
            self.ctids.borrow_mut().insert(slot);
        }
    }

    /// The sides of a set operation, with short values in each column that may have both kinds.
    pub(crate) fn with_comparable_tids(&self, mut sides: [Relation; 2]) -> Result<[Relation; 2]> {
        for at in 0..sides[0].columns.len() {
            let is_ctid = |side: &Relation| self.is_ctid(&side.columns[at].value.expr, &side.plan);
            if !tid::is_tid(sides[0].columns[at].value.ty) || sides.iter().all(is_ctid) {
                continue;
            }
            for side in &mut sides {
                let mut columns = side.columns.clone();
                columns[at].value.expr = tid::shortened(columns[at].value.expr.clone());
                *side = self.project(side.plan.clone(), columns)?;
            }
        }
        Ok(sides)
    }
}
