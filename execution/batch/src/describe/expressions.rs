//! Expressions and column names as people write them.
//!
//! Columns of plans have names that are unique ([`PLAN_NAME_SEPARATOR`]), functions have names that
//! encode their signature, and comparisons go through keys. None of that is shown.

use common::columns::cell;
use common::datum::Datum;
use common::numeric::Numeric;
use common::types::Scalar;
use partition::key::{KeyColumn, KeySchema};
use std::sync::Arc;
use types::format_settings::FormatSettings;
use types::value::text_output::to_text;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr,
    Literal, NotExpr,
};
use datafusion::physical_expr::projection::ProjectionExpr;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr};
use functions::typed_expr::PLAN_NAME_SEPARATOR;

use crate::exec::coordinator_only::UNKNOWN_VALUE;

/// An expression.
pub(super) fn text(expr: &Arc<dyn PhysicalExpr>) -> String {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return name(column.name());
    }
    if let Some(constant) = expr.downcast_ref::<Literal>() {
        return literal(constant.value());
    }
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        let level = level(binary.op());
        let compares_numerics = [binary.left(), binary.right()].into_iter().any(is_numeric_key);
        // AND and OR chain without parentheses.
        let side = |expr: &Arc<dyn PhysicalExpr>| match expr.downcast_ref::<BinaryExpr>() {
            Some(inner)
                if self::level(inner.op()) > level
                    || (inner.op() == binary.op() && level < COMPARISON) =>
            {
                text(expr)
            }
            Some(_) => format!("({})", text(expr)),
            None if let (true, Some(number)) = (compares_numerics, numeric(expr)) => {
                number.to_string()
            }
            None if level <= COMPARISON && (call_of(expr).is_some() || level < COMPARISON) => {
                text(expr)
            }
            None => operand(expr),
        };
        return format!("{} {} {}", side(binary.left()), binary.op(), side(binary.right()));
    }
    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return text(cast.expr());
    }
    if let Some(not) = expr.downcast_ref::<NotExpr>() {
        return format!("NOT {}", operand(not.arg()));
    }
    if let Some(null) = expr.downcast_ref::<IsNullExpr>() {
        return format!("{} IS NULL", operand(null.arg()));
    }
    if let Some(null) = expr.downcast_ref::<IsNotNullExpr>() {
        return format!("{} IS NOT NULL", operand(null.arg()));
    }
    if let Some(list) = expr.downcast_ref::<InListExpr>() {
        let not = if list.negated() { "NOT " } else { "" };
        let element = |element| {
            numeric(element)
                .filter(|_| is_numeric_key(list.expr()))
                .map_or_else(|| text(element), |number| number.to_string())
        };
        return format!(
            "{} {not}IN ({})",
            operand(list.expr()),
            list.list().iter().map(element).collect::<Vec<_>>().join(", ")
        );
    }
    if let Some(case) = expr.downcast_ref::<CaseExpr>() {
        return self::case(case);
    }
    if let Some(like) = expr.downcast_ref::<LikeExpr>() {
        let not = if like.negated() { "NOT " } else { "" };
        let word = if like.case_insensitive() { "ILIKE" } else { "LIKE" };
        return format!("{} {not}{word} {}", operand(like.expr()), operand(like.pattern()));
    }
    if let Some((plain, call)) = call_of(expr) {
        return function(plain, call);
    }
    name(&expr.to_string())
}

fn is_numeric_key(expr: &Arc<dyn PhysicalExpr>) -> bool {
    call_of(expr).is_some_and(|(plain, _)| plain == "numeric_key")
}

/// A constant that has become a numeric's key.
fn numeric(expr: &Arc<dyn PhysicalExpr>) -> Option<Numeric> {
    if let ScalarValue::Binary(Some(key)) = expr.downcast_ref::<Literal>()?.value() {
        numeric_of_key(key)
    } else {
        None
    }
}

/// How an operator that is a comparison binds; arithmetic binds closer.
const COMPARISON: u8 = 2;

fn level(op: &Operator) -> u8 {
    match op {
        Operator::Or => 0,
        Operator::And => 1,
        op if op.supports_propagation() => COMPARISON,
        _ => 3,
    }
}

/// The columns of a projection: a column of a computed name goes by the name that it gets.
pub(super) fn outputs(exprs: &[ProjectionExpr]) -> String {
    let output = |output: &ProjectionExpr| {
        let alias = name(&output.alias);
        let is_plain = output.expr.downcast_ref::<Column>().is_some();
        match is_plain && !alias.is_empty() {
            true => alias,
            false => text(&output.expr),
        }
    };
    exprs.iter().map(output).collect::<Vec<_>>().join(", ")
}

/// Expressions with commas between them.
pub(super) fn texts<'e>(exprs: impl IntoIterator<Item = &'e Arc<dyn PhysicalExpr>>) -> String {
    exprs.into_iter().map(text).collect::<Vec<_>>().join(", ")
}

/// Sort keys.
pub(super) fn sort_keys<'e>(keys: impl IntoIterator<Item = &'e PhysicalSortExpr>) -> String {
    let key = |key: &PhysicalSortExpr| {
        let direction = if key.options.descending { " DESC" } else { "" };
        let nulls = match (key.options.descending, key.options.nulls_first) {
            (false, true) => " NULLS FIRST",
            (true, false) => " NULLS LAST",
            _ => "",
        };
        format!("{}{direction}{nulls}", text(&key.expr))
    };
    keys.into_iter().map(key).collect::<Vec<_>>().join(", ")
}

/// An aggregate's call.
pub(super) fn aggregate(call: &AggregateFunctionExpr) -> String {
    let distinct = if call.is_distinct() { "DISTINCT " } else { "" };
    let args = call.expressions();
    let is_star =
        call.fun().name() == "count" && args.iter().all(|a| a.downcast_ref::<Literal>().is_some());
    let args = if is_star { "*".to_owned() } else { texts(&args) };
    format!("{}({distinct}{args})", plain_function(call.fun().name()))
}

/// A name without what makes it unique.
pub fn name(of: &str) -> String {
    // The names of hidden columns begin with the separator.
    let of =
        of.trim_start_matches(PLAN_NAME_SEPARATOR).split(PLAN_NAME_SEPARATOR).next().unwrap_or(of);
    if let Some((signature, args)) =
        of.split_once(";").and_then(|(head, rest)| Some((head, rest.split_once('(')?.1)))
    {
        return format!("{}({})", plain_function(signature), name(args.trim_end_matches(')')));
    }
    if of == "count(Int64(1))" {
        return "count(*)".to_owned();
    }
    without_qualifiers(of).replace("__common_expr_", "common_")
}

/// The text without the names that plans give to relations.
fn without_qualifiers(of: &str) -> String {
    let mut shown = String::with_capacity(of.len());
    let mut word = String::new();
    for c in of.chars() {
        if c.is_alphanumeric() || c == '_' {
            word.push(c);
            continue;
        }
        if c == '.' && is_qualifier(&word) {
            word.clear();
            continue;
        }
        shown.push_str(&word);
        word.clear();
        shown.push(c);
    }
    shown.push_str(&word);
    shown
}

fn is_qualifier(word: &str) -> bool {
    let digits = word.trim_start_matches(|c: char| c.is_ascii_alphabetic());
    let letters = &word[..word.len() - digits.len()];
    let is_ours = matches!(letters, "r" | "q" | "x")
        && !digits.is_empty()
        && digits.bytes().all(|b| b.is_ascii_digit());
    is_ours || word.starts_with("__")
}

/// A function's name without its signature.
fn plain_function(unique: &str) -> &str {
    unique.split('(').next().unwrap_or(unique)
}

fn is_operator(name: &str) -> bool {
    !name.starts_with(|first: char| first.is_alphabetic() || matches!(first, '_' | UNKNOWN_VALUE))
}

/// The symbol of a call that is written between its operands.
pub fn infix(name: &str) -> Option<&str> {
    Some(
        match name.strip_prefix("decimal_").or_else(|| name.strip_prefix("exact_")).unwrap_or(name)
        {
            "add" => "+",
            "subtract" => "-",
            "multiply" => "*",
            "divide" => "/",
            "remainder" => "%",
            "~~" | "like_rows" => "LIKE",
            "!~~" => "NOT LIKE",
            symbol if is_operator(symbol) => symbol,
            _ => return None,
        },
    )
}

/// Whether a call stands for its first argument: a key in a comparison, or another form of the same
/// value.
pub fn is_transparent(name: &str) -> bool {
    name.ends_with("_key")
        || matches!(
            name,
            "numeric_bytes"
                | "decimal_widen"
                | "midnight"
                | "midnight_in_zone"
                | "assign"
                | "assign_by_settings"
        )
}

/// The numeric whose comparison key this is, which is its form in a stored key too.
pub fn numeric_of_key(key: &[u8]) -> Option<Numeric> {
    let column = KeyColumn::ascending(Scalar::Numeric.into());
    let mut marked = Vec::with_capacity(key.len() + 1);
    column.encode(&Datum::Numeric(Numeric::zero()), &mut marked).ok()?;
    marked.truncate(1);
    marked.extend_from_slice(key);
    match (KeySchema { columns: vec![column], hash_columns: 0, hash_buckets: 1, salts: Vec::new() })
        .decode(&marked)
        .0
        .pop()?
    {
        Datum::Numeric(number) => Some(number),
        _ => None,
    }
}

/// The call that an expression is, by its plain name.
fn call_of(expr: &Arc<dyn PhysicalExpr>) -> Option<(&str, &ScalarFunctionExpr)> {
    expr.downcast_ref::<ScalarFunctionExpr>().map(|call| (plain_function(call.fun().name()), call))
}

fn function(plain: &str, call: &ScalarFunctionExpr) -> String {
    if let Some(name) = call.name().strip_prefix(UNKNOWN_VALUE) {
        return name.to_owned();
    }
    let described = functions::described_types(call.fun());
    let argument = |(at, arg): (usize, &Arc<dyn PhysicalExpr>)| {
        let ty = described.and_then(|(types, _)| types.get(at).copied());
        let value = arg.downcast_ref::<Literal>().zip(ty).and_then(|(constant, ty)| {
            Some((cell(&constant.value().to_array().ok()?, 0, ty).ok()?, ty))
        });
        match value
            .filter(|(value, _)| !value.is_null())
            .map(|(value, ty)| (to_text(&value, ty, &FormatSettings::default()), ty))
        {
            Some((shown, ty)) if ty.is_array || ty.scalar.category() != 'N' => {
                format!("'{}'", shown.replace('\'', "''"))
            }
            Some((shown, _)) => shown,
            None => operand(arg),
        }
    };
    let args: Vec<String> = call.args().iter().enumerate().map(argument).collect();
    match (plain.split_once(' '), infix(plain), args.as_slice()) {
        _ if let (true, Some(value)) = (is_transparent(plain), call.args().first()) => text(value),
        (Some((quantifier, op)), _, [value, array]) => {
            format!("{value} {op} {} ({array})", quantifier.to_uppercase())
        }
        (_, Some(symbol), [left, right]) => format!("{left} {symbol} {right}"),
        (_, Some(symbol), [only]) => format!("{symbol}{only}"),
        (.., [value]) if let (true, Some((_, result))) = (plain.starts_with("cast"), described) => {
            format!("{value}::{}", result.display_name())
        }
        _ => format!("{plain}({})", args.join(", ")),
    }
}

/// An expression as an operand: in parentheses when it has operands itself.
fn operand(expr: &Arc<dyn PhysicalExpr>) -> String {
    if let Some((_, call)) = call_of(expr).filter(|(plain, _)| is_transparent(plain))
        && let Some(value) = call.args().first()
    {
        return operand(value);
    }
    let is_compound = expr.is::<BinaryExpr>()
        || expr.is::<InListExpr>()
        || expr.is::<CaseExpr>()
        || expr.is::<NotExpr>()
        || call_of(expr).is_some_and(|(plain, _)| infix(plain).is_some());
    if is_compound { format!("({})", text(expr)) } else { text(expr) }
}

fn case(case: &CaseExpr) -> String {
    let mut shown = "CASE".to_owned();
    if let Some(of) = case.expr() {
        shown.push_str(&format!(" {}", text(of)));
    }
    for (when, then) in case.when_then_expr() {
        shown.push_str(&format!(" WHEN {} THEN {}", text(when), text(then)));
    }
    if let Some(otherwise) = case.else_expr() {
        shown.push_str(&format!(" ELSE {}", text(otherwise)));
    }
    shown.push_str(" END");
    shown
}

/// A constant in SQL's form.
pub fn literal(value: &ScalarValue) -> String {
    if value.is_null() {
        return "NULL".to_owned();
    }
    match value {
        ScalarValue::Utf8(Some(text))
        | ScalarValue::LargeUtf8(Some(text))
        | ScalarValue::Utf8View(Some(text)) => {
            format!("'{}'", text.replace('\'', "''"))
        }
        ScalarValue::Boolean(Some(value)) => value.to_string(),
        ScalarValue::Decimal128(..) | ScalarValue::Decimal256(..) => value
            .to_array()
            .ok()
            .and_then(|array| arrow::util::display::array_value_to_string(&array, 0).ok())
            .unwrap_or_default(),
        number if number.data_type().is_numeric() => number.to_string(),
        other => {
            let shown = other
                .to_array()
                .ok()
                .and_then(|array| arrow::util::display::array_value_to_string(&array, 0).ok());
            let shown = shown.unwrap_or_else(|| other.to_string());
            match other {
                ScalarValue::TimestampMicrosecond(..) => {
                    format!("'{}'", shown.replace('T', " ").replace('Z', "+00"))
                }
                _ => format!("'{shown}'"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn names_are_plain() {
        assert_eq!(name("qty\u{1}q2_0"), "qty");
        assert_eq!(name("sum(int4) int8#int4>int8;1;;(r1.qty)"), "sum(qty)");
        assert_eq!(name("count(Int64(1))"), "count(*)");
        assert_eq!(name("max(r4.id)"), "max(id)");
        assert_eq!(name("order_id"), "order_id");
        assert_eq!(name(common::row::ROW_KEY), "row_key");
    }
}
