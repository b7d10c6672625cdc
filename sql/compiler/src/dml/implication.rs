//! Proves that one bound condition is true wherever another one is.
//!
//! Both are brought into negation normal form, which keeps their meaning in three-valued logic. The
//! proof follows AND and OR down to single tests. It is sound, but does not find every implication.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, Volatility, lit};
use datafusion::physical_expr::create_physical_expr;
use functions::described_call;
use functions::effects::is_null_call;
use functions::rewrite::Rewrite;

/// A proof is given up after so many steps.
const STEPS_MAX: usize = 1_000_000;

/// Whether `goal` is true for each row for which `known` is.
pub(super) fn implies(known: &Expr, goal: &Expr) -> bool {
    known == goal
        || Formula::of(&folded(known), true).proves(&Formula::of(&folded(goal), true), &mut 0)
}

/// A condition with its immutable calls on constants evaluated, such as the sort keys of bounds.
fn folded(condition: &Expr) -> Expr {
    let fold = |part: Expr| Ok(Transformed::yes(value_of(&part).map_or(part, lit)));
    condition.clone().rewrite_up(fold).map_or_else(|_| condition.clone(), |done| done.data)
}

fn value_of(part: &Expr) -> Option<ScalarValue> {
    let is_constant = match part {
        Expr::Cast(cast) => cast.expr.as_literal().is_some(),
        Expr::ScalarFunction(call) => {
            call.func.signature().volatility == Volatility::Immutable
                && call.args.iter().all(|arg| arg.as_literal().is_some())
        }
        _ => false,
    };
    if !is_constant || crate::context::needs_plan(part) {
        return None;
    }
    let (schema, context) = (DFSchema::empty(), PhysicalPlanningContext::default());
    let physical = create_physical_expr(part, &schema, &ExecutionProps::new(), &context).ok()?;
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    let row = RecordBatch::try_new_with_options(Arc::clone(schema.inner()), Vec::new(), &options);
    let value = physical.evaluate(&row.ok()?).ok()?.into_array(1).ok()?;
    ScalarValue::try_from_array(&value, 0).ok()
}

#[derive(PartialEq)]
enum Formula<'a> {
    All(Vec<Self>),
    Any(Vec<Self>),
    /// A constant is on the right.
    Compare(&'a Expr, Operator, &'a Expr),
    /// Whether the value is NULL.
    Null(&'a Expr, bool),
    /// Any other condition, with its value.
    Is(&'a Expr, bool),
}

impl<'a> Formula<'a> {
    /// Says that a condition has this value.
    fn of(expr: &'a Expr, truth: bool) -> Self {
        let joined = |is_all, parts| if is_all { Self::All(parts) } else { Self::Any(parts) };
        match expr {
            Expr::Not(inner) => Self::of(inner, !truth),
            Expr::Literal(ScalarValue::Boolean(value), _) => {
                joined(*value == Some(truth), Vec::new())
            }
            Expr::IsNull(value) => Self::Null(value, truth),
            Expr::IsNotNull(value) => Self::Null(value, !truth),
            Expr::InList(list) => {
                let is_outside = list.negated == truth;
                let op = if is_outside { Operator::NotEq } else { Operator::Eq };
                let tests = list.list.iter().map(|item| Self::comparison(&list.expr, op, item));
                joined(is_outside, tests.collect())
            }
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                let sides = vec![Self::of(left, truth), Self::of(right, truth)];
                joined((*op == Operator::And) == truth, sides)
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if !orders(*op).is_empty() => {
                let op = if truth { Some(*op) } else { op.negate() };
                op.map_or(Self::Is(expr, truth), |op| Self::comparison(left, op, right))
            }
            _ => Self::Is(expr, truth),
        }
    }

    fn comparison(left: &'a Expr, op: Operator, right: &'a Expr) -> Self {
        match (left.as_literal(), op.swap(), right.as_literal()) {
            (Some(_), Some(swapped), None) => Self::comparison(right, swapped, left),
            (_, Some(Operator::Eq | Operator::NotEq), Some(ScalarValue::Boolean(Some(value)))) => {
                Self::of(left, *value == (op == Operator::Eq))
            }
            _ => Self::Compare(left, op, right),
        }
    }

    fn proves(&self, goal: &Self, steps: &mut usize) -> bool {
        *steps += 1;
        match (self, goal) {
            _ if *steps > STEPS_MAX => false,
            (_, Self::All(goals)) => goals.iter().all(|goal| self.proves(goal, steps)),
            (Self::Any(cases), _) => cases.iter().all(|case| case.proves(goal, steps)),
            (_, Self::Any(goals)) if goals.iter().any(|goal| self.proves(goal, steps)) => true,
            (Self::All(facts), _) => facts.iter().any(|fact| fact.proves(goal, steps)),
            (Self::Compare(left, _, right), Self::Null(value, false)) => {
                is_null_with(left, value) || is_null_with(right, value)
            }
            (Self::Is(condition, _), Self::Null(value, false)) => is_null_with(condition, value),
            (&Self::Compare(a, known, b), &Self::Compare(c, wanted, d)) => {
                if a == d && b == c {
                    return known.swap().is_some_and(|op| follows(op, Ordering::Equal, wanted));
                }
                bare(a) == bare(c) && order_of(b, d).is_some_and(|at| follows(known, at, wanted))
            }
            _ => self == goal,
        }
    }
}

/// The orders of its operands for which a comparison is true; none for any other operator.
fn orders(op: Operator) -> &'static [Ordering] {
    match op {
        Operator::Eq => &[Ordering::Equal],
        Operator::NotEq => &[Ordering::Less, Ordering::Greater],
        Operator::Lt => &[Ordering::Less],
        Operator::LtEq => &[Ordering::Less, Ordering::Equal],
        Operator::Gt => &[Ordering::Greater],
        Operator::GtEq => &[Ordering::Greater, Ordering::Equal],
        _ => &[],
    }
}

/// Whether `x known a` implies `x wanted b`, where `a` and `b` are in this order.
fn follows(known: Operator, bounds: Ordering, wanted: Operator) -> bool {
    orders(known).iter().all(|&to_a| {
        let is_open = to_a != Ordering::Equal && to_a == bounds.reverse();
        !is_open && orders(wanted).contains(&to_a.then(bounds))
    })
}

/// The order of two bounds. The compiler has given them a form in which Arrow's order is SQL's.
fn order_of(a: &Expr, b: &Expr) -> Option<Ordering> {
    if a == b {
        return Some(Ordering::Equal);
    }
    let (x, y) =
        a.as_literal().zip(b.as_literal()).filter(|(x, y)| !x.is_null() && !y.is_null())?;
    if x.data_type() == y.data_type() {
        return x.partial_cmp(y);
    }
    let number = |value: &ScalarValue| match *value {
        ScalarValue::Int16(value) => value.map(|value| (i128::from(value), 0)),
        ScalarValue::Int32(value) => value.map(|value| (i128::from(value), 0)),
        ScalarValue::Int64(value) => value.map(|value| (i128::from(value), 0)),
        ScalarValue::Decimal128(value, _, scale) => value.zip(u32::try_from(scale).ok()),
        _ => None,
    };
    let ((x, x_scale), (y, y_scale)) = number(x).zip(number(y))?;
    let scaled = |value: i128, scale| value.checked_mul(10_i128.checked_pow(scale)?);
    Some(scaled(x, y_scale)?.cmp(&scaled(y, x_scale)?))
}

/// An operand without the conversions that depend on what it is compared with, and keep its value.
fn bare(operand: &Expr) -> &Expr {
    described_call(operand)
        .filter(|call| matches!(call.name, "float_key" | "decimal_widen"))
        .and_then(|call| call.args.first())
        .map_or(operand, bare)
}

/// Whether an expression is NULL whenever a value is.
fn is_null_with(expr: &Expr, value: &Expr) -> bool {
    match expr {
        _ if expr == value => true,
        Expr::Cast(cast) => is_null_with(&cast.expr, value),
        Expr::Like(like) => is_null_with(&like.expr, value),
        Expr::ScalarFunction(call) => {
            let with_null = |arg: &Expr| match is_null_with(arg, value) {
                true => lit(ScalarValue::Null),
                false => arg.clone(),
            };
            let args = call.args.iter().map(with_null).collect();
            is_null_call(&ScalarFunction::new_udf(Arc::clone(&call.func), args))
        }
        _ => false,
    }
}
