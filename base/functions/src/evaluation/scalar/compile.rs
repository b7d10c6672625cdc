//! From a bound expression to scalar nodes.
//!
//! A literal has only an Arrow type, so the SQL type that its reader expects is passed down.

use std::cell::Cell;
use std::cmp::Ordering;

use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::expr::{self, BinaryExpr, ScalarFunction};
use datafusion::logical_expr::{Expr, Operator};

use super::ScalarExpression;
use super::calls::Function;
use super::forms::Form;
use super::nodes::{Arithmetic, Case, Condition, Node, Width};
use crate::large_values::scalars::datum_of;
use crate::resolve::quantified::is_searched_as_set;
use crate::vectorised::{DescribedCall, described_call};

/// A deeper expression is left to DataFusion, which grows its stack.
const DEPTH_MAX: usize = 48;
/// A longer IN list is left to DataFusion, which hashes it.
const LIST_MAX: usize = 128;

pub(super) fn compile(
    expr: &Expr,
    ty: SqlType,
    inputs: &[(Column, SqlType)],
) -> Option<ScalarExpression> {
    let calls_kernels = Cell::new(false);
    let root = Compiler { inputs, depth_left: DEPTH_MAX, calls_kernels: &calls_kernels }
        .operand(expr, ty)?;
    Some(ScalarExpression { root, calls_kernels: calls_kernels.get() })
}

#[derive(Clone, Copy)]
struct Compiler<'a> {
    inputs: &'a [(Column, SqlType)],
    depth_left: usize,
    calls_kernels: &'a Cell<bool>,
}

impl Compiler<'_> {
    fn operand(self, expr: &Expr, ty: impl Into<SqlType>) -> Option<Node> {
        Some(self.node(expr, Some(ty.into()))?.0)
    }

    fn node(self, expr: &Expr, expected: Option<SqlType>) -> Option<(Node, Form)> {
        let below = Self { depth_left: self.depth_left.checked_sub(1)?, ..self };
        let (node, form) = match expr {
            Expr::Alias(alias) => below.node(&alias.expr, expected)?,
            Expr::Column(column) => self.input(column)?,
            Expr::Literal(value, _) => {
                let ty = expected.unwrap_or(Scalar::Bytea.into());
                (Node::Constant(datum_of(value, ty).ok()?), Form { ty, arrow: value.data_type() })
            }
            Expr::Cast(cast) => below.cast(&cast.expr, cast.field.data_type())?,
            Expr::Case(case) => below.case(case, expected)?,
            Expr::ScalarFunction(call) => below.call(expr, call, expected)?,
            _ => (Node::Condition(Box::new(below.condition(expr)?)), Form::of(Scalar::Bool)),
        };
        let is_flat = !form.arrow.is_nested() && !matches!(form.ty.scalar, Scalar::Array(_));
        (is_flat && expected.is_none_or(|ty| form.reads_as(ty))).then_some((node, form))
    }

    fn input(self, column: &Column) -> Option<(Node, Form)> {
        let at = self.inputs.iter().position(|(input, _)| input == column)?;
        let (node, form) = (Node::Input(at), Form::of(self.inputs[at].1));
        let has_variants = form.scale().is_some() || form.ty.is_array || form.arrow.is_floating();
        Some(if has_variants { converted(node, form) } else { (node, form) })
    }

    /// One of Arrow's casts, which the compiler uses only to widen numbers.
    fn cast(self, operand: &Expr, to: &DataType) -> Option<(Node, Form)> {
        use DataType::{Decimal128, Decimal256, Float32, Float64, Int16, Int32, Int64};
        let (node, from) = self.node(operand, None)?;
        let decimal = Form { ty: Scalar::Numeric.into(), arrow: to.clone() };
        Some(match (&from.arrow, to) {
            (Int16, Int32) => (Node::Resize(Width::Int4, Box::new(node)), Form::of(Scalar::Int4)),
            (Int16 | Int32, Int64) => {
                (Node::Resize(Width::Int8, Box::new(node)), Form::of(Scalar::Int8))
            }
            (Int16 | Int32 | Int64, Float32) => converted(node, Form::of(Scalar::Float4)),
            (Int16 | Int32 | Int64 | Float32, Float64) => converted(node, Form::of(Scalar::Float8)),
            (Int16 | Int32 | Int64 | Decimal128(..), Decimal128(..) | Decimal256(..))
                if from.scale() <= decimal.scale() =>
            {
                converted(node, decimal)
            }
            _ => return None,
        })
    }

    fn case(self, case: &expr::Case, expected: Option<SqlType>) -> Option<(Node, Form)> {
        let whens = case.when_then_expr.iter().map(|(when, _)| &**when);
        let compared: Vec<&Expr> = case.expr.as_deref().into_iter().chain(whens).collect();
        let mut whens = self.comparable(&compared)?.0.into_iter();
        let operand = case.expr.as_ref().and_then(|_| whens.next());
        let results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
        let (results, form) = self.alike(results.map(|result| &**result), expected)?;
        let mut results = results.into_iter();
        let branches = whens.zip(results.by_ref()).collect();
        let otherwise = results.next().unwrap_or(Node::Constant(Datum::Null));
        Some((Node::Case(Box::new(Case { operand, branches, otherwise })), form))
    }

    /// Expressions that have one form.
    fn alike<'e>(
        self,
        mut exprs: impl Iterator<Item = &'e Expr>,
        expected: Option<SqlType>,
    ) -> Option<(Vec<Node>, Form)> {
        let (first, form) = self.node(exprs.next()?, expected)?;
        let mut nodes = vec![first];
        for expr in exprs {
            let other = self.node(expr, expected.or(Some(form.ty)));
            nodes.push(other.filter(|(_, other)| other.arrow == form.arrow)?.0);
        }
        Some((nodes, form))
    }

    /// Expressions that [`Datum::sql_cmp`] orders as Arrow does. It needs no keys of numbers and
    /// intervals.
    fn comparable(self, exprs: &[&Expr]) -> Option<(Vec<Node>, Form)> {
        if let Some(keyed) = exprs.iter().map(|expr| keyed(expr)).collect::<Option<Vec<_>>>() {
            return self.alike(keyed.iter().map(|(value, _)| *value), Some(keyed.first()?.1));
        }
        self.alike(exprs.iter().copied(), Some(Scalar::Bytea.into()))
    }

    fn condition(self, expr: &Expr) -> Option<Condition> {
        let truth = |operand: &Expr| self.operand(operand, Scalar::Bool);
        let is_null = |operand: &Expr| Some(Condition::IsNull(self.node(operand, None)?.0));
        let (condition, is_negated) = match expr {
            Expr::BinaryExpr(binary) => {
                (self.binary(binary)?, binary.op == Operator::IsNotDistinctFrom)
            }
            Expr::Not(operand) => (Condition::Not(truth(operand)?), false),
            Expr::IsNull(operand) | Expr::IsUnknown(operand) => (is_null(operand)?, false),
            Expr::IsNotNull(operand) | Expr::IsNotUnknown(operand) => (is_null(operand)?, true),
            Expr::IsTrue(operand) => (Condition::Is(true, truth(operand)?), false),
            Expr::IsNotTrue(operand) => (Condition::Is(true, truth(operand)?), true),
            Expr::IsFalse(operand) => (Condition::Is(false, truth(operand)?), false),
            Expr::IsNotFalse(operand) => (Condition::Is(false, truth(operand)?), true),
            Expr::InList(list) if list.list.len() <= LIST_MAX => {
                let all: Vec<&Expr> = list.list.iter().chain([&*list.expr]).collect();
                let mut nodes = self.comparable(&all)?.0;
                (Condition::In(nodes.pop()?, nodes), list.negated)
            }
            Expr::Like(like) if !like.case_insensitive && like.escape_char.is_none() => {
                let text = |operand: &Expr| self.operand(operand, Scalar::Text);
                (Condition::Like([text(&like.expr)?, text(&like.pattern)?]), like.negated)
            }
            _ => return None,
        };
        Some(match is_negated {
            true => Condition::Not(Node::Condition(Box::new(condition))),
            false => condition,
        })
    }

    fn binary(self, BinaryExpr { left, op, right }: &BinaryExpr) -> Option<Condition> {
        let (sides, form) = self.comparable(&[&**left, &**right])?;
        let sides = <[Node; 2]>::try_from(sides).ok()?;
        let holds: fn(Ordering) -> bool = match op {
            Operator::And | Operator::Or => {
                return Some(Condition::Logic { deciding: *op == Operator::Or, sides });
            }
            Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
                return Some(Condition::Distinct(sides));
            }
            Operator::Eq => Ordering::is_eq,
            Operator::NotEq => Ordering::is_ne,
            Operator::Lt => Ordering::is_lt,
            Operator::LtEq => Ordering::is_le,
            Operator::Gt => Ordering::is_gt,
            Operator::GtEq => Ordering::is_ge,
            _ => return None,
        };
        Some(match form.arrow.is_signed_integer() {
            true => Condition::Integers(holds, sides),
            false => Condition::Comparison(holds, sides),
        })
    }

    fn call(
        self,
        expr: &Expr,
        call: &ScalarFunction,
        expected: Option<SqlType>,
    ) -> Option<(Node, Form)> {
        let Some(described) = crate::any_call(expr) else {
            // The check of a domain returns its argument.
            let value = call.args.first().filter(|_| call.func.name() == "in_domain")?;
            let (node, form) = self.node(value, expected)?;
            let function = Function::new(expr, vec![form.clone()], form.clone())?;
            return Some((self.called(function, vec![node]), form));
        };
        if let [_, Expr::Literal(ScalarValue::Binary(Some(array)), _)] = described.args
            && is_searched_as_set(described.name, array)
        {
            return None;
        }
        let (mut nodes, mut forms) = (Vec::new(), Vec::new());
        for (at, arg) in call.args.iter().enumerate() {
            let (node, form) = self.node(arg, Some(*described.arg_types.get(at)?))?;
            nodes.push(node);
            forms.push(form);
        }
        let arrows: Vec<DataType> = forms.iter().map(|form| form.arrow.clone()).collect();
        let form = Form { ty: described.result, arrow: call.func.return_type(&arrows).ok()? };
        // A user-defined function may have any name.
        let name = if crate::routines::as_call(expr).is_some() { "" } else { described.name };
        let node = match (name, integer_width(&described), arithmetic(name)) {
            ("numeric_bytes" | "decimal_widen", ..) => {
                return Some(converted(nodes.into_iter().next()?, form));
            }
            ("cast" | "assign", Some(width), _) => Node::Resize(width, Box::new(nodes.pop()?)),
            (_, Some(width), Some(op)) => {
                let right = nodes.pop()?;
                // A negation has no left side.
                let left = nodes.pop().unwrap_or(Node::Constant(Datum::Int8(0)));
                Node::Arithmetic(op, width, Box::new([left, right]))
            }
            _ => self.called(Function::new(expr, forms, form.clone())?, nodes),
        };
        Some((node, form))
    }

    fn called(self, function: Function, args: Vec<Node>) -> Node {
        self.calls_kernels.set(self.calls_kernels.get() || function.needs_kernel());
        Node::Call(Box::new(function), args)
    }
}

fn converted(node: Node, to: Form) -> (Node, Form) {
    (Node::Convert(Box::new((node, to.clone()))), to)
}

/// The number or interval that an expression is the comparison key of.
fn keyed(expr: &Expr) -> Option<(&Expr, SqlType)> {
    let call = described_call(expr)?;
    matches!(call.name, "float_key" | "numeric_key" | "interval_key")
        .then_some((call.args.first()?, *call.arg_types.first()?))
}

/// The type of the result, if it and all arguments are integers.
fn integer_width(call: &DescribedCall<'_>) -> Option<Width> {
    let width = |ty: &SqlType| match ty.scalar {
        _ if ty.is_array => None,
        Scalar::Int2 => Some(Width::Int2),
        Scalar::Int4 => Some(Width::Int4),
        Scalar::Int8 => Some(Width::Int8),
        _ => None,
    };
    width(&call.result).filter(|_| call.arg_types.iter().all(|ty| width(ty).is_some()))
}

fn arithmetic(name: &str) -> Option<Arithmetic> {
    Some(match name {
        "+" => Arithmetic::Add,
        "-" => Arithmetic::Subtract,
        "*" => Arithmetic::Multiply,
        "/" => Arithmetic::Divide,
        "%" | "mod" => Arithmetic::Remainder,
        _ => return None,
    })
}
