//! The text forms of values, as `SELECT` prints them and as the wire protocol's text format carries
//! them.

use common::array::Dimension;
use common::datum::Datum;
use common::numeric::Numeric;
use common::row::{ArrayReader, Field, stored_element};
use common::tasks::interrupt;
use common::types::{Scalar, SqlType};

use crate::datetime::interval_text;
use crate::datetime::output::{write_date, write_time, write_timestamp, write_timestamptz};
use crate::format_settings::{ByteaOutput, FormatSettings};
use crate::numeric::output::{
    format_float4, format_float8, put_integer, put_unscaled, write_numeric,
};
use crate::size;
use crate::value::byte_forms;

/// Appends the text of a value; NULL appends nothing.
pub fn write(value: &Datum, ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
    match value {
        Datum::Null => {}
        Datum::Bool(v) => out.push(if *v { b't' } else { b'f' }),
        Datum::Int2(v) => put_integer(*v, out),
        Datum::Int4(v) => put_integer(*v, out),
        Datum::Int8(v) if let Scalar::Enum(_) | Scalar::Money = ty.scalar => {
            write_label(*v, ty, out)
        }
        Datum::Int8(v) => put_integer(*v, out),
        Datum::Float4(v) => format_float4(*v, settings.extra_float_digits, out),
        Datum::Float8(v) => format_float8(*v, settings.extra_float_digits, out),
        Datum::Numeric(v) => write_numeric(v, out),
        Datum::Text(v) => out.extend_from_slice(v.as_bytes()),
        Datum::Bytea(v) if byte_forms::write_text(v, ty, settings, out) => {}
        Datum::Bytea(v) => write_bytea(v, settings.bytea_output, out),
        Datum::Uuid(v) => write_uuid(v, out),
        Datum::Date(v) => write_date(*v, settings, out),
        Datum::Time(v) => write_time(*v, out),
        Datum::Timestamp(v) if ty.scalar == Scalar::Timestamptz => {
            write_timestamptz(*v, settings, out)
        }
        Datum::Timestamp(v) => write_timestamp(*v, settings, out),
        Datum::Interval(v) => interval_text::write(*v, settings.interval_style, out),
        Datum::Oid(v) => write_oid(*v, ty, out),
        Datum::Array(array) if ty.is_vector() => {
            write_vector(array.iter().map(Element::Datum), ty.element(), settings, out)
        }
        Datum::Array(array) => write_array(
            array.dimensions(),
            array.iter().map(Element::Datum),
            ty.element(),
            settings,
            out,
        ),
    }
}

/// Appends the text of a stored column; NULL appends nothing.
#[inline]
pub fn write_field(field: &Field<'_>, ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
    match field {
        Field::Null => {}
        Field::Bool(v) => out.push(if *v { b't' } else { b'f' }),
        Field::Int2(v) => put_integer(*v, out),
        Field::Int4(v) => put_integer(*v, out),
        Field::Int8(v) if let Scalar::Enum(_) | Scalar::Money = ty.scalar => {
            write_label(*v, ty, out)
        }
        Field::Int8(v) => put_integer(*v, out),
        Field::Float4(v) => format_float4(*v, settings.extra_float_digits, out),
        Field::Float8(v) => format_float8(*v, settings.extra_float_digits, out),
        Field::Unscaled(Numeric::UNSCALED_NAN) => out.extend_from_slice(b"NaN"),
        Field::Unscaled(v) => {
            let scale = ty.numeric_precision_scale().map_or(0, |(_, scale)| scale);
            put_unscaled(*v, usize::try_from(scale).unwrap_or(0), out);
        }
        Field::Numeric(form) => {
            if let Some((value, _)) = Numeric::from_sortable(form) {
                write_numeric(&value, out);
            }
        }
        Field::Text(v) => out.extend_from_slice(v.as_bytes()),
        Field::Bytea(v) if byte_forms::write_text(v, ty, settings, out) => {}
        Field::Bytea(v) => write_bytea(v, settings.bytea_output, out),
        Field::Uuid(v) => write_uuid(v, out),
        Field::Date(v) => write_date(*v, settings, out),
        Field::Time(v) => write_time(*v, out),
        Field::Timestamp(v) if ty.scalar == Scalar::Timestamptz => {
            write_timestamptz(*v, settings, out)
        }
        Field::Timestamp(v) => write_timestamp(*v, settings, out),
        Field::Interval(v) => interval_text::write(*v, settings.interval_style, out),
        Field::Oid(v) => write_oid(*v, ty, out),
        Field::Array(row) => {
            let Ok(ArrayReader { dimensions, elements: mut reader }) = ArrayReader::new(row) else {
                return;
            };
            let stored = stored_element(ty);
            let elements =
                std::iter::from_fn(|| reader.next_field(stored).ok().flatten().map(Element::Field));
            match ty.is_vector() {
                true => write_vector(elements, stored, settings, out),
                false => write_array(&dimensions, elements, stored, settings, out),
            }
        }
    }
}

/// The text of a value as a string; empty for NULL.
pub fn to_text(value: &Datum, ty: SqlType, settings: &FormatSettings) -> String {
    if let Datum::Text(text) = value {
        return text.clone();
    }
    let mut out = Vec::new();
    write(value, ty, settings, &mut out);
    String::from_utf8(out)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

/// The label of an enum's value, or an amount of money. A value without a label cannot be; it
/// prints as a number.
pub(crate) fn write_label(value: i64, ty: SqlType, out: &mut Vec<u8>) {
    match ty.scalar {
        Scalar::Enum(ty) if let Some(label) = ty.definition().label(value) => {
            out.extend_from_slice(label.name.as_bytes())
        }
        Scalar::Money => crate::numeric::money::write(value, out),
        _ => put_integer(value, out),
    }
}

const HEX: &[u8; 16] = b"0123456789abcdef";

/// Appends bytes in hex (`\x…`) or with octal escapes.
pub fn write_bytea(bytes: &[u8], form: ByteaOutput, out: &mut Vec<u8>) {
    match form {
        ByteaOutput::Hex => {
            out.reserve(2 + bytes.len() * 2);
            out.extend_from_slice(b"\\x");
            for byte in bytes {
                out.push(HEX[usize::from(byte >> 4)]);
                out.push(HEX[usize::from(byte & 15)]);
            }
        }
        ByteaOutput::Escape => {
            for &byte in bytes {
                match byte {
                    b'\\' => out.extend_from_slice(b"\\\\"),
                    0x20..=0x7e => out.push(byte),
                    _ => out.extend_from_slice(&[
                        b'\\',
                        b'0' + (byte >> 6),
                        b'0' + (byte >> 3 & 7),
                        b'0' + (byte & 7),
                    ]),
                }
            }
        }
    }
}

fn write_uuid(uuid: &[u8; 16], out: &mut Vec<u8>) {
    for (i, byte) in uuid.iter().enumerate() {
        if matches!(i, 4 | 6 | 8 | 10) {
            out.push(b'-');
        }
        out.push(HEX[usize::from(byte >> 4)]);
        out.push(HEX[usize::from(byte & 15)]);
    }
}

fn write_oid(oid: u32, ty: SqlType, out: &mut Vec<u8>) {
    match ty.scalar {
        common::object_name!() => {
            out.extend_from_slice(crate::system::object_names::text(oid, ty.scalar).as_bytes())
        }
        _ => put_integer(oid, out),
    }
}

enum Element<'a> {
    Datum(&'a Datum),
    Field(Field<'a>),
}

fn write_array<'a>(
    dimensions: &[Dimension],
    mut elements: impl Iterator<Item = Element<'a>>,
    ty: SqlType,
    settings: &FormatSettings,
    out: &mut Vec<u8>,
) {
    if dimensions.is_empty() {
        return out.extend_from_slice(b"{}");
    }
    if dimensions.iter().any(|d| d.lower != 1) {
        for dimension in dimensions {
            out.push(b'[');
            put_integer(dimension.lower, out);
            out.push(b':');
            put_integer(dimension.upper(), out);
            out.push(b']');
        }
        out.push(b'=');
    }
    write_dimension(dimensions, &mut elements, ty, settings, out);
}

/// The elements of an `int2vector` or `oidvector`.
fn write_vector<'a>(
    elements: impl Iterator<Item = Element<'a>>,
    ty: SqlType,
    settings: &FormatSettings,
    out: &mut Vec<u8>,
) {
    for (at, element) in elements.enumerate() {
        if at > 0 {
            out.push(b' ');
        }
        match element {
            Element::Datum(value) => write(value, ty, settings, out),
            Element::Field(field) => write_field(&field, ty, settings, out),
        }
    }
}

/// One pair of braces with what it holds.
fn write_dimension<'a>(
    dimensions: &[Dimension],
    elements: &mut impl Iterator<Item = Element<'a>>,
    ty: SqlType,
    settings: &FormatSettings,
    out: &mut Vec<u8>,
) {
    let Some((outer, inner)) = dimensions.split_first() else { return };
    let start = out.len();
    out.push(b'{');
    for at in 0..outer.length {
        size::check_written(out.len() - start);
        if at > 0 {
            out.push(ty.delimiter());
        }
        if inner.is_empty() {
            let Some(element) = elements.next() else { break };
            write_element(element, ty, settings, out);
        } else {
            write_dimension(inner, elements, ty, settings, out);
        }
    }
    out.push(b'}');
}

fn write_element(element: Element<'_>, ty: SqlType, settings: &FormatSettings, out: &mut Vec<u8>) {
    let start = out.len();
    match element {
        Element::Datum(Datum::Null) | Element::Field(Field::Null) => {
            return out.extend_from_slice(b"NULL");
        }
        Element::Datum(value) => write(value, ty, settings, out),
        Element::Field(field) => write_field(&field, ty, settings, out),
    }
    if needs_quotes(&out[start..], ty.delimiter()) {
        quote_tail(out, start, false);
    }
}

fn needs_quotes(text: &[u8], delimiter: u8) -> bool {
    let special = |b: &u8| {
        matches!(b, b'{' | b'}' | b'"' | b'\\')
            || *b == delimiter
            || crate::text::whitespace::is_space(*b)
    };
    text.is_empty() || text.eq_ignore_ascii_case(b"null") || text.iter().any(special)
}

const QUOTED_BYTES_PER_CHECK: usize = 1 << 16;

/// Puts quotes around what comes from `start` on. Each level of nested rows and arrays doubles the
/// quotes inside it, so a small value can have a text that is too long.
pub(super) fn quote_tail(out: &mut Vec<u8>, start: usize, escapes_by_doubling: bool) {
    let escapes = memchr::memchr2_iter(b'"', b'\\', &out[start..]).count();
    let _reserved = size::granted(size::reserve(out.len() - start + escapes));
    let text = out.split_off(start);
    out.push(b'"');
    for piece in text.chunks(QUOTED_BYTES_PER_CHECK) {
        interrupt::ticks(piece.len());
        for &byte in piece {
            if matches!(byte, b'"' | b'\\') {
                out.push(if escapes_by_doubling { byte } else { b'\\' });
            }
            out.push(byte);
        }
    }
    out.push(b'"');
}
