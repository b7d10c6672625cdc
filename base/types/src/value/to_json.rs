//! SQL values as JSON: `to_json` and `row_to_json`.

use common::array::Dimension;
use common::datum::Datum;
use common::tasks::stack;
use common::types::{Scalar, SqlType};

use crate::format_settings::{DateFormat, FormatSettings};
use crate::hstore::Hstore;
use crate::json::write_string;
use crate::size;
use crate::value::{record_names, text_output};

/// `to_json`: any value as a `json`. [`crate::json::to_jsonb`] of it is `to_jsonb` of the value.
pub fn from_datum(value: &Datum, ty: SqlType, settings: &FormatSettings) -> String {
    let mut out = String::new();
    write_datum(value, ty, settings, &mut out);
    out
}

/// `row_to_json`: a row as an object; `separator` comes between its members.
pub fn of_row(row: &[u8], ty: SqlType, separator: &str, settings: &FormatSettings) -> String {
    let mut out = String::new();
    write_row(row, ty, separator, settings, &mut out);
    out
}

fn write_row(
    row: &[u8],
    ty: SqlType,
    separator: &str,
    settings: &FormatSettings,
    out: &mut String,
) {
    out.push('{');
    let columns = record_names::columns(row, ty);
    for (at, (name, ty, value)) in columns.unwrap_or_default().into_iter().enumerate() {
        if at > 0 {
            out.push_str(separator);
        }
        write_string(&name, out);
        out.push(':');
        stack::guarded(|| write_datum(&value, ty, settings, out));
    }
    out.push('}');
}

fn write_datum(value: &Datum, ty: SqlType, settings: &FormatSettings, out: &mut String) {
    size::check_written(out.len());
    match value {
        Datum::Null => out.push_str("null"),
        Datum::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Datum::Array(elements) => {
            write_array(elements.dimensions(), &mut elements.iter(), ty.element(), settings, out);
        }
        Datum::Text(text) if matches!(ty.scalar, Scalar::Json | Scalar::Jsonb) => {
            out.push_str(text)
        }
        Datum::Bytea(pairs) if ty.scalar == Scalar::Hstore => {
            out.push_str(&Hstore::from_bytes(pairs).unwrap_or_default().to_json(false))
        }
        Datum::Bytea(row) if ty.scalar.is_row() => write_row(row, ty, ",", settings, out),
        Datum::Int2(_)
        | Datum::Int4(_)
        | Datum::Int8(_)
        | Datum::Float4(_)
        | Datum::Float8(_)
        | Datum::Numeric(_)
            if !matches!(ty.scalar, Scalar::Enum(_) | Scalar::Money) =>
        {
            let text = text_output::to_text(value, ty, settings);
            // NaN and the infinities are no JSON numbers.
            if text.ends_with(|c: char| c.is_ascii_digit()) {
                out.push_str(&text)
            } else {
                write_string(&text, out)
            }
        }
        Datum::Date(_) | Datum::Timestamp(_) => {
            let iso = FormatSettings { date_format: DateFormat::Iso, ..*settings };
            let mut text = text_output::to_text(value, ty, &iso);
            if let (Some(space), false) = (text.find(' '), ty.scalar == Scalar::Date) {
                text.replace_range(space..=space, "T");
            }
            if ty.scalar == Scalar::Timestamptz {
                complete_offset(&mut text);
            }
            write_string(&text, out);
        }
        other => write_string(&text_output::to_text(other, ty, settings), out),
    }
}

fn write_array<'a>(
    dimensions: &[Dimension],
    elements: &mut impl Iterator<Item = &'a Datum>,
    ty: SqlType,
    settings: &FormatSettings,
    out: &mut String,
) {
    out.push('[');
    if let Some((outer, inner)) = dimensions.split_first() {
        for at in 0..outer.length {
            if at > 0 {
                out.push(',');
            }
            if inner.is_empty() {
                write_datum(elements.next().unwrap_or(&Datum::Null), ty, settings, out);
            } else {
                write_array(inner, elements, ty, settings, out);
            }
        }
    }
    out.push(']');
}

/// ISO 8601 wants minutes in an offset: `+02` becomes `+02:00`.
fn complete_offset(text: &mut String) {
    let Some(clock) = text.find('T') else { return };
    let Some(sign) = text[clock..].find(['+', '-']).map(|at| clock + at) else { return };
    let end = text[sign..].find(' ').map_or(text.len(), |at| sign + at);
    if end - sign == 3 {
        text.insert_str(end, ":00");
    }
}
