//! Documents as values of SQL types: what `json_to_record` makes of a member.

use common::array::{Array, DIMENSIONS_MAX, Dimension};
use common::composites::{Attribute, RowDefinition};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};

use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use crate::json;
use crate::value::{record_text, text_input, typmod};

/// Of members with the same key, the last one counts.
fn last_member<'a>(members: &[(String, &'a str)], name: &str) -> Option<&'a str> {
    interrupt::ticks(1 + members.len());
    members.iter().rev().find(|(key, _)| key == name).map(|(_, part)| *part)
}

/// A part of a document as a value of `ty`: null is NULL, a string is read as a literal of the type
/// is, an array becomes an array, and anything else is read as it is written. `key` is the member's
/// name, `base` what a row takes missing columns from.
fn value_of(
    (key, part): (&str, &str),
    ty: SqlType,
    base: &Datum,
    settings: &FormatSettings,
) -> Result<Datum, ValueError> {
    interrupt::tick();
    let kind = json::type_of(part);
    if kind == "null" {
        return Ok(Datum::Null);
    }
    if ty.is_array && kind != "string" {
        return array_of(key, part, ty.element(), settings);
    }
    if let Some(definition) = ty.row_definition()
        && kind != "string"
    {
        return populate(
            if let Datum::Bytea(row) = base { Some(row) } else { None },
            part,
            definition,
            settings,
        );
    }
    match (ty.scalar, ty.is_array) {
        // A string is read, and written again.
        (Scalar::Json, false) if kind == "string" => {
            return Ok(Datum::Text(json::quote(&json::as_text(part)?.unwrap_or_default())));
        }
        (Scalar::Json, false) => return Ok(Datum::Text(part.to_owned())),
        (Scalar::Jsonb, false) => return json::to_jsonb(part).map(Datum::Text),
        _ => {}
    }
    let text = json::as_text(part)?.unwrap_or_default();
    let bare = if ty.scalar == Scalar::Interval { ty } else { ty.without_typmod() };
    typmod::apply_typmod(text_input::parse(&text, bare, settings)?, ty, false)
}

/// An array of as many dimensions as its first element is deep.
fn array_of(
    key: &str,
    part: &str,
    element: SqlType,
    settings: &FormatSettings,
) -> Result<Datum, ValueError> {
    let refused = |message: &str, detail: Option<&str>, hint| ValueError::Other {
        sqlstate: SqlState::INVALID_TEXT_REPRESENTATION,
        message: message.to_owned(),
        detail: detail.map(str::to_owned),
        hint,
    };
    let ragged = || {
        refused(
            "malformed JSON array",
            Some("Multidimensional arrays must have sub-arrays with matching dimensions."),
            None,
        )
    };
    let (mut level, mut lengths) = (vec![part], Vec::<usize>::new());
    while lengths.is_empty() || level.first().is_some_and(|first| json::type_of(first) == "array") {
        if lengths.len() == DIMENSIONS_MAX {
            return Err(crate::value::array::too_many_dimensions(DIMENSIONS_MAX + 1));
        }
        let (mut below, mut length) = (Vec::new(), None);
        for (at, part) in level.into_iter().enumerate() {
            let Some(elements) = json::elements(part)? else {
                let (_, position) =
                    lengths.iter().rfold((at, String::new()), |(at, position), length| {
                        (at / length, format!("[{}]{position}", at % length))
                    });
                let what = if position.is_empty() {
                    "value".to_owned()
                } else {
                    format!("array element {position}")
                };
                return Err(refused(
                    "expected JSON array",
                    None,
                    Some(format!("See the {what} of key \"{key}\".")),
                ));
            };
            if *length.get_or_insert(elements.len()) != elements.len() {
                return Err(ragged());
            }
            below.extend(elements);
        }
        lengths.extend(length);
        level = below;
    }
    let values = level
        .into_iter()
        .map(|part| value_of((key, part), element, &Datum::Null, settings))
        .collect::<Result<_, _>>()?;
    Array::new(
        lengths
            .into_iter()
            .map(|length| Dimension { lower: 1, length: i32::try_from(length).unwrap_or(i32::MAX) })
            .collect(),
        values,
    )
    .map(Datum::Array)
    .ok_or_else(ragged)
}

/// The values of an object's members by name; NULL for a column without a member; `None` when it is
/// no object.
pub fn record_of(
    document: &str,
    columns: &[(&str, SqlType)],
    settings: &FormatSettings,
) -> Result<Option<Vec<Datum>>, ValueError> {
    let Some(members) = json::members(document)? else { return Ok(None) };
    let value = |(name, ty): &(&str, SqlType)| match last_member(&members, name) {
        Some(part) => value_of((name, part), *ty, &Datum::Null, settings),
        None => Ok(Datum::Null),
    };
    columns.iter().map(value).collect::<Result<_, _>>().map(Some)
}

/// The row of a type that an object describes. A member that is missing is the column of `base`, or
/// NULL.
pub fn populate(
    base: Option<&[u8]>,
    document: &str,
    of: &RowDefinition,
    settings: &FormatSettings,
) -> Result<Datum, ValueError> {
    let Some(members) = json::members(document)? else {
        let kind = if json::type_of(document) == "array" { "an array" } else { "a scalar" };
        let message = format!("cannot call populate_composite on {kind}");
        return Err(ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    let mut before: Vec<Datum> = match base {
        Some(base) => record_text::columns(base)?.into_iter().map(|(_, value)| value).collect(),
        None => Vec::new(),
    };
    let value = |(at, attribute): (usize, &Attribute)| match last_member(&members, &attribute.name)
    {
        Some(part) => value_of(
            (&attribute.name, part),
            attribute.ty,
            before.get(at).unwrap_or(&Datum::Null),
            settings,
        ),
        None => Ok(before
            .get_mut(at)
            .map_or(Datum::Null, |value| std::mem::replace(value, Datum::Null))),
    };
    let values = of.visible().map(value).collect::<Result<Vec<_>, _>>()?;
    record_text::of_values(of, values)
}
