//! Expressions over slots as SQL. The keys through which values are compared, and conversions that
//! change no value, are not shown.

use std::cell::Cell;

use batch::describe::{infix, is_transparent, literal, name, numeric_of_key};
use datafusion::logical_expr::{BinaryExpr, Case, Expr, Operator};
use functions::resolve::constant;
use functions::{DescribedCall, described_call};
use logical::slots::{Slot, SlotName, Slots, slot_of};
use types::format_settings::{FormatSettings, TimeZone};
use types::value::text_output::to_text;

/// A computed slot is shown as its value, which may double the text at each level. After so many
/// parts of expressions it is shown by its number.
const WRITTEN_MAX: usize = 200_000;

pub(super) struct Writer<'a> {
    pub(super) slots: &'a Slots,
    /// Whether columns are shown with their tables.
    pub(super) names_tables: bool,
    pub(super) zone: TimeZone,
    pub(super) written: Cell<usize>,
}

/// The value that a call stands for in a comparison.
fn unwrapped(expr: &Expr) -> &Expr {
    match (expr, described_call(expr)) {
        (Expr::Cast(cast), _) => unwrapped(&cast.expr),
        (_, Some(DescribedCall { name, args: [value, ..], .. })) if is_transparent(name) => {
            unwrapped(value)
        }
        _ => expr,
    }
}

impl Writer<'_> {
    pub(super) fn subplan(&self, slot: Slot) -> String {
        if let SlotName::Value(call) = self.slots.name(slot) {
            return self.text(call);
        }
        format!(
            "SubPlan {}",
            (0..=slot).filter(|slot| matches!(self.slots.name(*slot), SlotName::Subquery)).count()
        )
    }

    /// An operand of AND.
    pub(super) fn conjunct(&self, expr: &Expr) -> String {
        if matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })) {
            format!("({})", self.text(expr))
        } else {
            self.text(expr)
        }
    }

    fn list<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> String {
        exprs.into_iter().map(|expr| self.text(expr)).collect::<Vec<_>>().join(", ")
    }

    /// In parentheses if it has operands itself.
    fn operand(&self, expr: &Expr) -> String {
        let expr = unwrapped(expr);
        let is_compound =
            matches!(expr, Expr::BinaryExpr(_) | Expr::InList(_) | Expr::Not(_) | Expr::Like(_))
                || described_call(expr).is_some_and(|call| infix(call.name).is_some());
        if is_compound { format!("({})", self.text(expr)) } else { self.text(expr) }
    }

    pub(super) fn text(&self, expr: &Expr) -> String {
        self.written.update(|count| count + 1);
        let not = |negated: bool| if negated { "NOT " } else { "" };
        match unwrapped(expr) {
            column if let Some(slot) = slot_of(column) => self.slot(slot),
            Expr::Literal(value, _) => literal(value),
            Expr::Placeholder(placeholder) => placeholder.id.clone(),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                format!("{} AND {}", self.conjunct(left), self.conjunct(right))
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                format!("{} OR {}", self.text(left), self.text(right))
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let symbol = if *op == Operator::NotEq { "<>".to_owned() } else { op.to_string() };
                format!("{} {symbol} {}", self.compared(left, right), self.compared(right, left))
            }
            Expr::Not(operand) => format!("NOT {}", self.operand(operand)),
            Expr::IsNull(operand) | Expr::IsUnknown(operand) => {
                format!("{} IS NULL", self.operand(operand))
            }
            Expr::IsNotNull(operand) | Expr::IsNotUnknown(operand) => {
                format!("{} IS NOT NULL", self.operand(operand))
            }
            Expr::IsTrue(operand) => format!("{} IS TRUE", self.operand(operand)),
            Expr::IsFalse(operand) => format!("{} IS FALSE", self.operand(operand)),
            Expr::IsNotTrue(operand) => format!("{} IS NOT TRUE", self.operand(operand)),
            Expr::IsNotFalse(operand) => format!("{} IS NOT FALSE", self.operand(operand)),
            Expr::InList(list) => format!(
                "{} {}IN ({})",
                self.operand(&list.expr),
                not(list.negated),
                self.list(&list.list)
            ),
            Expr::Like(like) => format!(
                "{} {}LIKE {}",
                self.operand(&like.expr),
                not(like.negated),
                self.operand(&like.pattern)
            ),
            Expr::Case(case) => self.case(case),
            Expr::AggregateFunction(call) => {
                let function = call.func.name().split('(').next().unwrap_or_default();
                let is_star = function == "count"
                    && call.params.args.iter().all(|arg| arg.as_literal().is_some());
                format!(
                    "{function}({})",
                    if is_star { "*".to_owned() } else { self.list(&call.params.args) }
                )
            }
            call if let Some(call) = functions::any_call(call) => self.call(call),
            Expr::ScalarFunction(call) => format!(
                "{}({})",
                call.func.name().split('(').next().unwrap_or_default(),
                self.list(&call.args)
            ),
            other => other.to_string(),
        }
    }

    /// One side of a comparison. A numeric constant may have become its key.
    fn compared(&self, side: &Expr, other: &Expr) -> String {
        let key = side
            .as_literal()
            .filter(|_| described_call(other).is_some_and(|call| call.name == "numeric_key"));
        let number = key.and_then(|key| {
            if let datafusion::common::ScalarValue::Binary(Some(key)) = key {
                numeric_of_key(key)
            } else {
                None
            }
        });
        let is_compound = matches!(
            unwrapped(side),
            Expr::BinaryExpr(_) | Expr::InList(_) | Expr::Not(_) | Expr::Like(_)
        );
        number.map_or_else(
            || if is_compound { self.operand(side) } else { self.text(side) },
            |number| number.to_string(),
        )
    }

    fn slot(&self, slot: Slot) -> String {
        match self.slots.name(slot) {
            SlotName::Column { table, column } if self.names_tables => {
                format!("{table}.{}", name(column))
            }
            SlotName::Column { column, .. } => name(column),
            SlotName::Value(_) if self.written.get() > WRITTEN_MAX => format!("value_{slot}"),
            SlotName::Value(value) => self.operand(value),
            SlotName::Plain(name) => name.clone(),
            SlotName::Subquery => format!("({})", self.subplan(slot)),
        }
    }

    fn call(&self, call: DescribedCall<'_>) -> String {
        let format = FormatSettings { time_zone: self.zone, ..FormatSettings::default() };
        let argument = |(arg, ty): (&Expr, &common::types::SqlType)| match constant(arg, *ty)
            .filter(|value| !value.is_null())
        {
            Some(value) if ty.is_array || ty.scalar.category() != 'N' => {
                format!("'{}'", to_text(&value, *ty, &format).replace('\'', "''"))
            }
            Some(value) => to_text(&value, *ty, &format),
            None => self.operand(arg),
        };
        let args: Vec<String> = call.args.iter().zip(call.arg_types).map(argument).collect();
        match (call.name.split_once(' '), infix(call.name), args.as_slice()) {
            (Some((quantifier, op)), _, [value, array]) => {
                format!("{value} {op} {} ({array})", quantifier.to_uppercase())
            }
            (_, Some(symbol), [left, right]) => format!("{left} {symbol} {right}"),
            (_, Some(symbol), [only]) => format!("{symbol}{only}"),
            (.., [value]) if call.name.starts_with("cast") => {
                format!("{value}::{}", call.result.display_name())
            }
            _ if call.name.starts_with("array_of") => format!("ARRAY[{}]", args.join(", ")),
            _ => format!(
                "{}({})",
                call.name.strip_prefix("set_of_").unwrap_or(call.name),
                args.join(", ")
            ),
        }
    }

    fn case(&self, case: &Case) -> String {
        let of = case.expr.iter().map(|of| format!(" {}", self.text(of)));
        let branches = case
            .when_then_expr
            .iter()
            .map(|(when, then)| format!(" WHEN {} THEN {}", self.text(when), self.text(then)));
        let otherwise =
            case.else_expr.iter().map(|otherwise| format!(" ELSE {}", self.text(otherwise)));
        format!("CASE{} END", of.chain(branches).chain(otherwise).collect::<String>())
    }
}
