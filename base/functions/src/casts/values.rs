//! Casts of single values.

use common::array::Array;
use common::composites::RowDefinition;
use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::datetime;
use types::error::ValueError;
use types::format_settings::FormatSettings;
use types::json::parse::{self, Json};
use types::numeric::decimal;
use types::text::bits;
use types::value::{record_names, record_text, text_input, text_output, typmod};

use super::paths;
use crate::definition::fail;
use crate::error::Result;
use crate::library::extensions::vector;

/// What a cast reads besides the value.
pub(crate) struct CastEnvironment<'a> {
    pub(crate) format: &'a FormatSettings,

    /// Written by the user: texts that are too long are truncated.
    pub(crate) explicit: bool,
}

/// Casts a value and fits it to the target's modifier.
pub(crate) fn cast_value(
    value: &Datum,
    from: SqlType,
    to: SqlType,
    env: &CastEnvironment<'_>,
) -> Result<Datum, ValueError> {
    let plain = convert(value, from, to, env)?;
    if to.typmod < 0 { Ok(plain) } else { typmod::apply_typmod(plain, to, env.explicit) }
}

fn convert(
    value: &Datum,
    from: SqlType,
    to: SqlType,
    env: &CastEnvironment<'_>,
) -> Result<Datum, ValueError> {
    if value.is_null() {
        return Ok(Datum::Null);
    }
    if let (Datum::Array(elements), true, true) = (value, from.is_array, to.is_array) {
        if to.is_vector() {
            if elements.dimensions().len() > 1 || elements.iter().any(Datum::is_null) {
                return fail(SqlState::DATATYPE_MISMATCH, format!("array is not a valid {to}"));
            }
            return Ok(Datum::Array(Array::vector(elements.to_vec())));
        }
        return elements
            .try_map(|e| cast_value(e, from.element(), to.element(), env))
            .map(Datum::Array);
    }
    if from.scalar.is_row() && !from.is_array && to == Scalar::Record.into() {
        return record_names::carrying(value, from);
    }
    if from.without_typmod() == to.without_typmod() {
        return Ok(value.clone());
    }
    if paths::is_text(to) {
        return to_text(value, from, to, env);
    }
    if let (Datum::Text(text), true) = (value, paths::is_text(from)) {
        return from_text(text, to, env);
    }
    if let (Datum::Bytea(stored), Scalar::Vector(kind)) = (value, from.scalar) {
        return vector::cast(stored, kind, to.scalar);
    }
    if let (Datum::Array(numbers), Scalar::Vector(kind)) = (value, to.scalar) {
        let real = |number: &Datum| match number {
            Datum::Float8(wide) => Ok(Datum::Float4(*wide as f32)),
            _ => convert(number, from.element(), Scalar::Float4.into(), env),
        };
        return vector::of_array(&numbers.try_map(real)?, kind);
    }
    if let Some(amount) = crate::library::money::cast(value, from.scalar, to.scalar) {
        return amount;
    }
    if let Some(number) = number_cast(value, from, to)? {
        return Ok(number);
    }
    if let Some(time) = datetime::cast(value, from, to.scalar, env.format) {
        return time;
    }
    convert_other(value, from, to, env)
}

/// The casts between particular pairs of types, which no general rule of [`convert`] covers.
fn convert_other(
    value: &Datum,
    from: SqlType,
    to: SqlType,
    env: &CastEnvironment<'_>,
) -> Result<Datum, ValueError> {
    match (value, from.scalar, to.scalar) {
        (Datum::Array(texts), _, Scalar::Hstore) => {
            crate::library::extensions::hstore::of_array(texts)
        }
        (Datum::Bytea(pairs), Scalar::Hstore, _) => {
            crate::library::extensions::hstore::to_json(pairs, to.scalar, false)
        }
        (Datum::Text(text), Scalar::Json, Scalar::Jsonb) => Ok(Datum::Text(parse::to_jsonb(text)?)),
        (Datum::Text(text), Scalar::Jsonb, Scalar::Json) => Ok(Datum::Text(text.clone())),
        (Datum::Text(text), Scalar::Jsonb, _) => jsonb_to(text, to, env),
        (Datum::Text(text), Scalar::Char, Scalar::Int4) => {
            Ok(Datum::Int4(i32::from(text_input::byte_of_char(text).cast_signed())))
        }
        (Datum::Text(bits), Scalar::Bit | Scalar::Varbit, Scalar::Bit | Scalar::Varbit) => {
            Ok(Datum::Text(bits.clone()))
        }
        (Datum::Text(bits), Scalar::Bit, Scalar::Int8) => {
            bits::to_integer(bits, 64, "bigint").map(Datum::Int8)
        }
        (Datum::Text(bits), Scalar::Bit, Scalar::Int4) => {
            let number = bits::to_integer(bits, 32, "integer")?;
            Ok(Datum::Int4(i32::try_from(number).unwrap_or(0)))
        }
        (Datum::Int4(number), _, Scalar::Bit) => {
            Ok(Datum::Text(bits::of_integer(i64::from(*number), bit_length(to))))
        }
        (Datum::Int8(number), _, Scalar::Bit) => {
            Ok(Datum::Text(bits::of_integer(*number, bit_length(to))))
        }
        (Datum::Bytea(bytes), Scalar::Inet | Scalar::Cidr, Scalar::Inet | Scalar::Cidr) => {
            Ok(crate::library::networks::cast(bytes, to.scalar).unwrap_or(Datum::Null))
        }
        (Datum::Int4(number), _, Scalar::Char) => match i8::try_from(*number) {
            Ok(byte) => Ok(Datum::Text(text_input::char_of_byte(byte.cast_unsigned()))),
            Err(_) => Err(ValueError::out_of_range("\"char\"")),
        },
        (Datum::Bytea(range), Scalar::Range(kind), Scalar::Multirange(_)) => {
            let ranges = types::value::range::from_bytes(range, kind).unwrap_or_default();
            Ok(Datum::Bytea(
                types::value::multirange::to_bytes(&types::value::multirange::make(
                    vec![ranges],
                    kind,
                )?)
                .into(),
            ))
        }
        (Datum::Bytea(address), Scalar::Macaddr, Scalar::Macaddr8) => {
            Ok(Datum::Bytea(types::network::macaddr8::of_macaddr(address).into()))
        }
        (Datum::Bytea(address), Scalar::Macaddr8, Scalar::Macaddr) => {
            Ok(Datum::Bytea(types::network::macaddr8::to_macaddr(address)?.into()))
        }
        (Datum::Bytea(figure), Scalar::Geometry(from), Scalar::Geometry(to)) => {
            crate::library::geometry::cast(figure, from, to)
        }
        (Datum::Bytea(number), Scalar::Xid8, Scalar::Xid) => {
            Ok(Datum::Oid(types::system::transaction_ids::long_from_bytes(number) as u32))
        }
        (Datum::Bytea(row), _, _) if from.scalar.is_row() && to.scalar.is_row() => {
            cast_row(row, from, to, env)
        }
        _ => fail(SqlState::CANNOT_COERCE, format!("cannot cast type {from} to {to}")),
    }
}

/// How many bits a number becomes.
fn bit_length(ty: SqlType) -> usize {
    usize::try_from(ty.typmod).unwrap_or(1)
}

fn to_text(
    value: &Datum,
    from: SqlType,
    to: SqlType,
    env: &CastEnvironment<'_>,
) -> Result<Datum, ValueError> {
    let text = match value {
        Datum::Text(text) if from.scalar == Scalar::Bpchar => text.trim_end_matches(' ').to_owned(),
        Datum::Text(text) => text.clone(),
        // An address as a text shows its mask.
        Datum::Bytea(bytes)
            if matches!(from.scalar, Scalar::Inet | Scalar::Cidr)
                && !from.is_array
                && to.scalar != Scalar::Name =>
        {
            types::network::Inet::from_bytes(bytes).map(|v| v.text(true)).unwrap_or_default()
        }
        Datum::Bool(value) if to.scalar != Scalar::Name => {
            (if *value { "true" } else { "false" }).to_owned()
        }
        _ => text_output::to_text(value, from, env.format),
    };
    Ok(Datum::Text(if to.scalar == Scalar::Name {
        text_input::truncate_name(&text).to_owned()
    } else {
        text
    }))
}

fn from_text(text: &str, to: SqlType, env: &CastEnvironment<'_>) -> Result<Datum, ValueError> {
    // The modifier comes later, and then knows whether the cast is explicit.
    text_input::parse(text, to.without_typmod(), env.format)
}

/// A number of any type into another; `None` when one of them is no number.
fn number_cast(value: &Datum, from: SqlType, to: SqlType) -> Result<Option<Datum>, ValueError> {
    let to = to.scalar;
    Ok(Some(match value {
        Datum::Int2(v) => return integer_to(i64::from(*v), to),
        Datum::Int4(v) => return integer_to(i64::from(*v), to),
        Datum::Int8(v) if *v < 0 && paths::is_object(to) => {
            return Err(ValueError::out_of_range("OID"));
        }
        Datum::Int8(v) => return integer_to(*v, to),
        // The same bits, as in PostgreSQL.
        Datum::Oid(v) if to == Scalar::Int4 => Datum::Int4(v.cast_signed()),
        Datum::Oid(v) => return integer_to(i64::from(*v), to),
        Datum::Float4(v) => match to {
            Scalar::Float8 => Datum::Float8(f64::from(*v)),
            Scalar::Numeric => Datum::Numeric(decimal::from_float4(*v)?),
            _ => return float_to_integer(f64::from(*v), to),
        },
        Datum::Float8(v) => match to {
            Scalar::Float4 => Datum::Float4(narrow(*v)?),
            Scalar::Numeric => Datum::Numeric(decimal::from_float8(*v)?),
            _ => return float_to_integer(*v, to),
        },
        Datum::Numeric(v) => return numeric_to(v, to),
        Datum::Bool(v) if from.scalar == Scalar::Bool && to == Scalar::Int4 => {
            Datum::Int4(i32::from(*v))
        }
        _ => return Ok(None),
    }))
}

fn integer_to(value: i64, to: Scalar) -> Result<Option<Datum>, ValueError> {
    let range = |name: &str| ValueError::out_of_range(name);
    Ok(Some(match to {
        Scalar::Int2 => Datum::Int2(i16::try_from(value).map_err(|_| range("smallint"))?),
        Scalar::Int4 => Datum::Int4(i32::try_from(value).map_err(|_| range("integer"))?),
        Scalar::Int8 => Datum::Int8(value),
        Scalar::Float4 => Datum::Float4(value as f32),
        Scalar::Float8 => Datum::Float8(value as f64),
        Scalar::Numeric => Datum::Numeric(Numeric::from(value)),
        Scalar::Bool => Datum::Bool(value != 0),
        to if paths::is_object(to) => {
            // int4 wraps into an oid, as in PostgreSQL.
            let oid = u32::try_from(value)
                .ok()
                .or_else(|| i32::try_from(value).ok().map(i32::cast_unsigned));
            Datum::Oid(oid.ok_or_else(|| range("OID"))?)
        }
        _ => return Ok(None),
    }))
}

fn narrow(value: f64) -> Result<f32, ValueError> {
    let narrow = value as f32;
    if narrow.is_infinite() && value.is_finite() {
        return fail(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow");
    }
    if narrow == 0.0 && value != 0.0 {
        return fail(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow");
    }
    Ok(narrow)
}

fn float_to_integer(value: f64, to: Scalar) -> Result<Option<Datum>, ValueError> {
    let rounded = value.round_ties_even();
    let within = |low: f64, high: f64| rounded >= low && rounded < high;
    let range = |name: &str| Err(ValueError::out_of_range(name));
    Ok(Some(match to {
        Scalar::Int2 if within(-32_768.0, 32_768.0) => Datum::Int2(rounded as i16),
        Scalar::Int2 => return range("smallint"),
        Scalar::Int4 if within(-2_147_483_648.0, 2_147_483_648.0) => Datum::Int4(rounded as i32),
        Scalar::Int4 => return range("integer"),
        Scalar::Int8 if within(-9_223_372_036_854_775_808.0, 9_223_372_036_854_775_808.0) => {
            Datum::Int8(rounded as i64)
        }
        Scalar::Int8 => return range("bigint"),
        _ => return Ok(None),
    }))
}

fn numeric_to(value: &Numeric, to: Scalar) -> Result<Option<Datum>, ValueError> {
    Ok(Some(match to {
        Scalar::Float4 => Datum::Float4(decimal::to_float4(value)?),
        Scalar::Float8 => Datum::Float8(decimal::to_float8(value)?),
        Scalar::Int2 => Datum::Int2(decimal::to_int2(value)?),
        Scalar::Int4 => Datum::Int4(decimal::to_int4(value)?),
        Scalar::Int8 => Datum::Int8(decimal::to_int8(value)?),
        _ => return Ok(None),
    }))
}

fn jsonb_to(text: &str, to: SqlType, env: &CastEnvironment<'_>) -> Result<Datum, ValueError> {
    let json = parse::parse_jsonb(text)?;
    let wrong = |kind: &str| {
        fail(SqlState::INVALID_PARAMETER_VALUE, format!("cannot cast jsonb {kind} to type {to}"))
    };
    match (&json, to.scalar) {
        (Json::Bool(value), Scalar::Bool) => return Ok(Datum::Bool(*value)),
        (_, Scalar::Bool) => {}
        _ => {
            if let Some(number) = json.as_numeric() {
                return cast_value(&Datum::Numeric(number), Scalar::Numeric.into(), to, env);
            }
        }
    }
    match json {
        Json::Null => wrong("null"),
        Json::Bool(_) => wrong("boolean"),
        Json::String(_) | Json::Moment(_) => wrong("string"),
        Json::Array(_) => wrong("array"),
        Json::Object(_) => wrong("object"),
        Json::Number(_) => wrong("numeric"),
    }
}

/// The visible columns of a row as one of another type.
fn cast_row(
    bytes: &[u8],
    from: SqlType,
    to: SqlType,
    env: &CastEnvironment<'_>,
) -> Result<Datum, ValueError> {
    let columns = record_names::columns(bytes, from)?;
    let Some(to) = to.row_definition().filter(|row| !row.is_anonymous()) else {
        return record_names::record(columns);
    };
    cast_columns(columns.into_iter().map(|(_, ty, value)| (ty, value)).collect(), to, env)
}

/// A row of a named type, of these columns.
fn cast_columns(
    columns: Vec<(SqlType, Datum)>,
    to: &RowDefinition,
    env: &CastEnvironment<'_>,
) -> Result<Datum, ValueError> {
    let refused = |detail: String| {
        let message = format!("cannot cast type record to {}", to.display_name);
        Err(ValueError::Other {
            sqlstate: SqlState::CANNOT_COERCE,
            message,
            detail: Some(detail),
            hint: None,
        })
    };
    let wanted = to.visible().count();
    if columns.len() != wanted {
        return refused(format!(
            "Input has too {} columns.",
            if columns.len() < wanted { "few" } else { "many" }
        ));
    }
    let cast = columns
        .into_iter()
        .zip(to.visible())
        .map(|((from, value), (_, attribute))| cast_value(&value, from, attribute.ty, env));
    let values = cast.collect::<Result<Vec<_>, _>>()?;
    record_text::of_values(to, values)
}
