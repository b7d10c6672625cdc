//! Reading values from text: literals, parameters in text format, fields of COPY.

use bytes::Bytes;
use common::array::Array;
use common::datum::Datum;
use common::enums::EnumType;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};
use common::{byte_form, object_name};

use crate::datetime::{input, interval_text};
use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use crate::json::parse;
use crate::jsonpath::Path;
use crate::numeric::input::{parse_float4, parse_float8, parse_integer, parse_numeric, parse_oid};
use crate::numeric::money;
use crate::system::transaction_ids;
use crate::text::bits;
use crate::text::booleans::parse_bool;
use crate::value::byte_forms;
use crate::value::typmod::apply_typmod;

/// The most bytes of a value of type name.
pub(super) const NAME_BYTES_MAX: usize = 63;

/// Reads a value of a type from its text form and fits it to the type's modifier as an assignment
/// does.
pub fn parse(text: &str, ty: SqlType, settings: &FormatSettings) -> Result<Datum, ValueError> {
    interrupt::tick();
    if ty.is_vector() {
        let elements =
            text.split_ascii_whitespace().map(|word| parse(word, ty.element(), settings));
        return Ok(Datum::Array(Array::vector(elements.collect::<Result<_, _>>()?)));
    }
    if ty.is_array {
        return crate::value::array_text::parse(text, ty, settings);
    }
    let value = parse_scalar(text, ty, settings)?;
    if ty.typmod < 0 || ty.scalar == Scalar::Interval {
        return Ok(value);
    }
    apply_typmod(value, ty, false)
}

fn parse_scalar(text: &str, ty: SqlType, settings: &FormatSettings) -> Result<Datum, ValueError> {
    Ok(match ty.scalar {
        Scalar::Bool => Datum::Bool(parse_bool(text)?),
        Scalar::Int2 => Datum::Int2(parse_integer(text, "smallint")?),
        Scalar::Int4 => Datum::Int4(parse_integer(text, "integer")?),
        Scalar::Int8 => Datum::Int8(parse_integer(text, "bigint")?),
        Scalar::Float4 => Datum::Float4(parse_float4(text)?),
        Scalar::Float8 => Datum::Float8(parse_float8(text)?),
        Scalar::Numeric => Datum::Numeric(parse_numeric(text)?),
        Scalar::Text
        | Scalar::Varchar
        | Scalar::Bpchar
        | Scalar::Citext
        | Scalar::Cstring
        | Scalar::Unknown => Datum::Text(text.to_owned()),
        Scalar::Name => Datum::Text(truncate_name(text).to_owned()),
        Scalar::Char => Datum::Text(parse_char(text)),
        Scalar::Bytea => Datum::Bytea(parse_bytea(text)?),
        Scalar::Uuid => {
            Datum::Uuid(parse_uuid(text).ok_or_else(|| ValueError::syntax("uuid", text))?)
        }
        Scalar::Date => Datum::Date(input::parse_date(text, settings)?),
        Scalar::Time => Datum::Time(input::parse_time(text, settings)?),
        Scalar::Timestamp => Datum::Timestamp(input::parse_timestamp(text, settings)?),
        Scalar::Timestamptz => Datum::Timestamp(input::parse_timestamptz(text, settings)?),
        Scalar::Interval => {
            Datum::Interval(interval_text::parse(text, ty.typmod, settings.interval_style)?)
        }
        Scalar::Json => {
            parse::validate(text)?;
            Datum::Text(text.to_owned())
        }
        Scalar::Jsonb => Datum::Text(parse::to_jsonb(text)?),
        Scalar::Jsonpath => Datum::Text(Path::parse(text)?.to_string()),
        Scalar::Xml => Datum::Text(crate::xml::parse(text, settings.xml.reads_documents)?),

        Scalar::Oid => Datum::Oid(parse_oid(text)?),
        object_name!() => Datum::Oid(crate::system::object_names::parse(text, ty.scalar)?),
        Scalar::Bit | Scalar::Varbit => Datum::Text(bits::parse(text)?),
        Scalar::Money => Datum::Int8(money::parse(text)?),
        Scalar::Xid | Scalar::Cid => Datum::Oid(transaction_ids::parse_short(text)),
        byte_form!() => byte_forms::parse(text, ty.scalar, settings)?.unwrap_or(Datum::Null),
        Scalar::Enum(ty) => parse_enum(text, ty)?,
        Scalar::Array(_) => parse(text, ty.element(), settings)?,
        Scalar::Row(of) if !of.definition().is_anonymous() => {
            byte_forms::parse(text, ty.scalar, settings)?.unwrap_or(Datum::Null)
        }
        Scalar::Void => Datum::VOID,
        Scalar::Record | Scalar::Row(_) => {
            return Err(ValueError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "input of anonymous composite types is not implemented",
            ));
        }
    })
}

/// A label of an enum.
pub fn parse_enum(text: &str, ty: EnumType) -> Result<Datum, ValueError> {
    let definition = ty.definition();
    definition.label_named(text).map(|label| Datum::Int8(label.value)).ok_or_else(|| {
        let message =
            format!("invalid input value for enum {}: \"{text}\"", definition.display_name);
        ValueError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })
}

/// The part of a text that fits into a name.
pub fn truncate_name(text: &str) -> &str {
    let mut end = text.len().min(NAME_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// The one-byte type from its text: a byte, or `\ooo` for one that is no ASCII.
fn parse_char(text: &str) -> String {
    match text.as_bytes() {
        [b'\\', b'0'..=b'3', b'0'..=b'7', b'0'..=b'7'] => char_of_byte(byte_of_char(text)),
        bytes => char_of_byte(bytes.first().copied().unwrap_or(0)),
    }
}

/// A value of the one-byte type as it prints and travels.
pub fn char_of_byte(byte: u8) -> String {
    match byte {
        0 => String::new(),
        1..=0x7f => char::from(byte).to_string(),
        _ => format!("\\{byte:o}"),
    }
}

/// The byte of what [`char_of_byte`] made.
pub fn byte_of_char(text: &str) -> u8 {
    match text.as_bytes() {
        [b'\\', digits @ ..] if digits.len() == 3 => digits
            .iter()
            .fold(0, |sum: u8, d| sum.wrapping_mul(8).wrapping_add(d.wrapping_sub(b'0'))),
        bytes => bytes.first().copied().unwrap_or(0),
    }
}

fn hex_digit(byte: u8) -> Option<u8> {
    char::from(byte).to_digit(16).and_then(|d| u8::try_from(d).ok())
}

/// Bytes in hex (`\x…`, spaces allowed between pairs) or with octal escapes.
pub fn parse_bytea(text: &str) -> Result<Bytes, ValueError> {
    let bad = |message: String| ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len() / 2);
    if let Some(hex) = text.strip_prefix("\\x") {
        let mut high = None;
        for c in hex.chars() {
            if high.is_none() && matches!(c, ' ' | '\n' | '\t' | '\r') {
                continue;
            }
            let digit = c.is_ascii().then(|| hex_digit(c as u8)).flatten();
            let digit = digit.ok_or_else(|| bad(format!("invalid hexadecimal digit: \"{c}\"")))?;
            match high.take() {
                None => high = Some(digit),
                Some(first) => out.push(first << 4 | digit),
            }
        }
        if high.is_some() {
            return Err(bad("invalid hexadecimal data: odd number of digits".to_owned()));
        }
        return Ok(out.into());
    }
    let mut rest = bytes;
    loop {
        rest = match rest {
            [] => return Ok(out.into()),
            [b'\\', b'\\', tail @ ..] => {
                out.push(b'\\');
                tail
            }
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', tail @ ..] => {
                out.push((a - b'0') << 6 | (b - b'0') << 3 | (c - b'0'));
                tail
            }
            [b'\\', ..] => {
                return Err(ValueError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    "invalid input syntax for type bytea",
                ));
            }
            [byte, tail @ ..] => {
                out.push(*byte);
                tail
            }
        };
    }
}

/// 32 hexadecimal digits, with hyphens after any group of four, and braces around if one likes.
fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    let mut rest = text.as_bytes();
    let braced = rest.first() == Some(&b'{');
    if braced {
        rest = &rest[1..];
    }
    let mut out = [0; 16];
    for (i, byte) in out.iter_mut().enumerate() {
        let (&[high, low], tail) = rest.split_first_chunk::<2>()?;
        *byte = hex_digit(high)? << 4 | hex_digit(low)?;
        rest = tail;
        if i % 2 == 1 && i < 15 && rest.first() == Some(&b'-') {
            rest = &rest[1..];
        }
    }
    if braced {
        rest = rest.strip_prefix(b"}")?;
    }
    rest.is_empty().then_some(out)
}
