//! The items that a path works on, and the operations on single items: methods, arithmetic and
//! comparisons.

use std::borrow::Cow;
use std::cmp::Ordering;

use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::tasks::interrupt;

use super::{Arithmetic, Comparison};
use crate::datetime::moment::Moment;
use crate::error::ValueError;
use crate::format_settings::TimeZone;
use crate::json::parse::Json;
use crate::numeric::decimal;
use crate::numeric::input::parse_float8;

/// A part of the document or of its variables, or a computed value.
pub(super) type Item<'a> = Cow<'a, Json>;

/// An interruption point for an item that is not borrowed. It can be a copy of a large part of the
/// document, and a path can make one for each of its subscripts.
pub(super) fn count_copy(json: &Json) {
    interrupt::tick();
    match json {
        Json::Number(text) | Json::String(text) => interrupt::copying(text.len()),
        Json::Array(elements) => elements.iter().for_each(count_copy),
        Json::Object(members) => {
            for (key, value) in members {
                interrupt::copying(key.len());
                count_copy(value);
            }
        }
        Json::Null | Json::Bool(_) | Json::Moment(_) => {}
    }
}

pub(super) fn number(value: impl Into<Numeric>) -> Item<'static> {
    Cow::Owned(Json::Number(value.into().to_string()))
}

pub(super) fn is_array(json: &Json) -> bool {
    matches!(json, Json::Array(_))
}

pub(super) fn is_container(json: &Json) -> bool {
    matches!(json, Json::Array(_) | Json::Object(_))
}

/// The elements of an array or the member values of an object.
pub(super) fn children<'a>(item: &Item<'a>) -> Vec<Item<'a>> {
    fn of(json: &Json) -> Vec<Item<'_>> {
        match json {
            Json::Array(elements) => elements.iter().map(Cow::Borrowed).collect(),
            Json::Object(members) => {
                members.iter().map(|(_, value)| Cow::Borrowed(value)).collect()
            }
            _ => Vec::new(),
        }
    }
    let all: Vec<Item<'a>> = match item {
        Cow::Borrowed(json) => of(json),
        Cow::Owned(json) => {
            of(json).into_iter().map(|child| Cow::Owned(child.into_owned())).collect()
        }
    };
    interrupt::ticks(all.len());
    if let Cow::Owned(json) = item {
        count_copy(json);
    }
    all
}

pub(super) fn member<'a>(item: &Item<'a>, key: &str) -> Option<Item<'a>> {
    fn of<'j>(json: &'j Json, key: &str) -> Option<&'j Json> {
        let Json::Object(members) = json else { return None };
        interrupt::ticks(members.len());
        members.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }
    match item {
        Cow::Borrowed(json) => of(json, key).map(Cow::Borrowed),
        Cow::Owned(json) => of(json, key).cloned().map(Cow::Owned),
    }
}

/// `.type()`
pub(super) fn type_name(json: &Json) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
        Json::Moment(moment) => moment.type_name(),
    }
}

/// `.double()`. A number is only checked; a string is converted.
pub(super) fn double<'a>(item: &Item<'a>) -> Result<Item<'a>, ValueError> {
    let finite = |value: f64| decimal::from_float8(value).ok().filter(|_| value.is_finite());
    let (result, message) = match &**item {
        Json::Number(_) => (
            item.as_numeric()
                .and_then(|value| finite(decimal::to_float8(&value).ok()?))
                .map(|_| item.clone()),
            "numeric argument of jsonpath item method .double() is out of range for type double \
             precision",
        ),
        Json::String(text) => (
            parse_float8(text).ok().and_then(finite).map(number),
            "string argument of jsonpath item method .double() is not a valid representation of a \
             double precision number",
        ),
        _ => (
            None,
            "jsonpath item method .double() can only be applied to a string or numeric value",
        ),
    };
    result.ok_or_else(|| ValueError::new(SqlState::NON_NUMERIC_SQL_JSON_ITEM, message))
}

/// `.datetime()`
pub(super) fn datetime(item: &Json, template: Option<&str>) -> Result<Item<'static>, ValueError> {
    let Json::String(text) = item else {
        let message = "jsonpath item method .datetime() can only be applied to a string";
        return Err(ValueError::new(
            SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
            message,
        ));
    };
    Moment::read(text, template).map(|moment| Cow::Owned(Json::Moment(moment)))
}

/// The number in a sequence that consists of exactly one.
pub(super) fn single_number(items: &[Item<'_>]) -> Option<Numeric> {
    if let [only] = items { only.as_numeric() } else { None }
}

pub(super) fn calculate(
    op: Arithmetic,
    left: &[Item<'_>],
    right: &[Item<'_>],
) -> Result<Item<'static>, ValueError> {
    let operand = |items: &[Item<'_>], side: &str| {
        single_number(items).ok_or_else(|| {
            let message = format!(
                "{side} operand of jsonpath operator {} is not a single numeric value",
                op.symbol()
            );
            ValueError::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, message)
        })
    };
    let function = match op {
        Arithmetic::Add => decimal::add,
        Arithmetic::Subtract => decimal::sub,
        Arithmetic::Multiply => decimal::mul,
        Arithmetic::Divide => decimal::div,
        Arithmetic::Modulo => decimal::rem,
    };
    function(&operand(left, "left")?, &operand(right, "right")?).map(number)
}

/// Whether a comparison holds; `None` where it makes no sense, and an error for times of which only
/// one has a zone.
pub(super) fn compare(
    op: Comparison,
    left: &Json,
    right: &Json,
    zone: Option<TimeZone>,
) -> Result<Option<bool>, ValueError> {
    if let (Json::Moment(left), Json::Moment(right)) = (left, right) {
        return Ok(left.order(*right, zone)?.map(|order| op.holds(order)));
    }
    Ok(compare_values(op, left, right))
}

fn compare_values(op: Comparison, left: &Json, right: &Json) -> Option<bool> {
    if let Json::Number(text) | Json::String(text) = left {
        interrupt::copying(text.len());
    }
    let order = match (left, right) {
        (Json::Null, Json::Null) => Ordering::Equal,
        (Json::Bool(left), Json::Bool(right)) => left.cmp(right),
        (Json::Number(_), Json::Number(_)) => left.as_numeric()?.cmp(&right.as_numeric()?),
        (Json::String(left), Json::String(right)) => left.as_bytes().cmp(right.as_bytes()),
        // Nothing but null is null, and nothing is above or below it.
        (Json::Null, _) | (_, Json::Null) => return Some(op == Comparison::NotEqual),
        _ => return None,
    };
    Some(op.holds(order))
}

impl Comparison {
    fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}
