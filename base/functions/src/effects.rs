//! Side effects of evaluating an expression or a plan: fail, answer something else
//! each time, run subqueries.

use common::tasks::interrupt;
use common::types::Scalar;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, ScalarUDF};

use crate::vectorised::VectorisedFunction;

/// What visiting a part of an expression costs, in [`interrupt::ticks`].
const PART_TICKS: usize = 8;

/// Functions that are not worth a guard: they fail by overflow or a bad pattern alone, and are in
/// the conditions of most scans.
const UNGUARDED: [&str; 11] = [
    "+",
    "-",
    "*",
    "decimal_add",
    "decimal_subtract",
    "decimal_multiply",
    "decimal_widen",
    "~~",
    "!~~",
    "~~*",
    "!~~*",
];

/// Whether an expression may fail for some values, or does more than compute: then it is not
/// computed for rows that a condition keeps from it.
pub fn needs_guard(expr: &Expr) -> bool {
    has_part(expr, |part| match part {
        Expr::ScalarFunction(call) => {
            let function = call.func.inner().downcast_ref::<VectorisedFunction>();
            function.is_some_and(|function| !is_unguarded(function))
        }
        _ => false,
    })
}

fn is_unguarded(function: &VectorisedFunction) -> bool {
    let joins_texts = function.is("||")
        && function.arg_types().iter().all(|ty| ty.scalar == Scalar::Text && !ty.is_array);
    function.is_key() || joins_texts || UNGUARDED.iter().any(|name| function.is(name))
}

/// Whether a step of an expression fails for everyday values: a division by what may be zero, a
/// text that is read as another type, a user's function.
pub fn fails_readily(part: &Expr) -> bool {
    let Expr::ScalarFunction(call) = part else { return false };
    let Some(function) = call.func.inner().downcast_ref::<VectorisedFunction>() else {
        return false;
    };
    let is_one_of = |names: &[&str]| names.iter().any(|name| function.is(name));
    let varies = |expr: &Expr| expr.any_column_refs() || expr.contains_outer();
    is_one_of(&["/", "%", "decimal_remainder"]) && call.args.last().is_some_and(varies)
        || is_one_of(&["cast", "cast_by_settings", "to_date", "to_number", "to_timestamp"])
            && function
                .arg_types()
                .first()
                .is_some_and(|ty| ty.scalar.category() == 'S' || ty.scalar == Scalar::Jsonb)
            && varies(part)
        || function.routine().is_some()
}

/// Whether a call is NULL because a constant among its arguments is, whatever the others are.
pub fn is_null_call(call: &ScalarFunction) -> bool {
    call.args.iter().any(|arg| arg.as_literal().is_some_and(ScalarValue::is_null))
        && call
            .func
            .inner()
            .downcast_ref::<VectorisedFunction>()
            .is_some_and(VectorisedFunction::passes_null)
}

/// The operand for a CASE of these conditions. DataFusion tries those of a CASE without one while
/// it plans, so volatile ones are compared with TRUE.
pub fn case_operand<'a>(conditions: impl IntoIterator<Item = &'a Expr>) -> Option<Box<Expr>> {
    conditions
        .into_iter()
        .any(Expr::is_volatile)
        .then(|| Box::new(datafusion::logical_expr::lit(true)))
}

/// Whether a function may write or read the names of objects, which a coordinator alone knows.
pub fn names_objects(function: &ScalarUDF) -> bool {
    function
        .inner()
        .downcast_ref::<VectorisedFunction>()
        .is_some_and(VectorisedFunction::names_objects)
}

/// Whether an expression calls a function that waits: only a plan computes these.
pub fn waits(expr: &Expr) -> bool {
    has_part(
        expr,
        |part| matches!(part, Expr::ScalarFunction(call) if call.func.as_async().is_some()),
    )
}

/// The name of the function that holds a subquery until the statement is planned.
pub const SUBQUERY: &str = "subquery";

/// Whether an expression has a subquery somewhere.
pub fn has_subquery(expr: &Expr) -> bool {
    has_part(expr, |part| matches!(part, Expr::ScalarFunction(call) if call.name() == SUBQUERY))
}

/// Whether an expression is of a kind, or one within it; its subqueries are not looked into.
pub fn has_part(expr: &Expr, mut is_it: impl FnMut(&Expr) -> bool) -> bool {
    // Most walks over plans pass here, so this is their interruption point.
    let test = |part: &Expr| {
        interrupt::ticks(PART_TICKS);
        Ok(is_it(part))
    };
    expr.exists(test).unwrap_or(true)
}

/// The same of all expressions of a plan of the batch executor.
pub fn plan_has_part(plan: &LogicalPlan, mut is_it: impl FnMut(&Expr) -> bool) -> bool {
    let walked = plan.apply(|node| {
        node.apply_expressions(|expr| {
            Ok(if has_part(expr, &mut is_it) {
                TreeNodeRecursion::Stop
            } else {
                TreeNodeRecursion::Continue
            })
        })
    });
    !matches!(walked, Ok(TreeNodeRecursion::Continue))
}

/// `(condition, message)`: TRUE, or an error where the condition does not hold.
pub(crate) const REQUIRED_ROW: &str = "required_row(bool,text) bool";

/// Whether an expression is a [`required_row`].
pub fn is_required_row(expr: &Expr) -> bool {
    let name = REQUIRED_ROW.split('(').next().unwrap_or_default();
    matches!(expr, Expr::ScalarFunction(call) if call.func.name().split('(').next() == Some(name))
}
