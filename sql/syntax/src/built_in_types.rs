//! The built-in type that a type name means, with its modifiers checked. User-defined types are
//! resolved by the binder.

use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::type_aliases::REFCURSOR;
use common::types::{SCALARS, Scalar, SqlType};
use common::user_types::extensions::Extension;
use types::value::modified_types::{self, bit_string, invalid_modifier, seconds};

use crate::ast::TypeName;

/// The type of a name, without the dimensions after it.
pub fn built_in(ty: &TypeName) -> Result<SqlType, Report> {
    let name = ty.built_in_name().ok_or_else(|| unknown(&ty.dotted()))?;
    if let Some(element) = name.strip_prefix('_').and_then(scalar_named) {
        return modified(element, &name[1..], ty).map(SqlType::array_of);
    }
    if let Some(found) = SqlType::vector_named(name).or((name == "refcursor").then(|| *REFCURSOR)) {
        return if ty.modifiers.is_empty() { Ok(found) } else { Err(no_modifier(name)) };
    }
    modified(scalar_named(name).ok_or_else(|| unknown(&ty.dotted()))?, name, ty)
}

/// The type of this name that every database has.
pub fn scalar_named(name: &str) -> Option<Scalar> {
    let found = SCALARS.iter().find(|row| row.3 == name && Extension::of_type(row.0).is_none());
    found.map(|row| row.0)
}

/// The error for a name that means no type.
pub fn unknown(name: &str) -> Report {
    if name.trim_end_matches("[]").trim_start_matches("pg_catalog.") == "aclitem" {
        return Report::unsupported("the type aclitem");
    }
    Report::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
        .with_kind(ErrorKind::UndefinedType)
}

/// The error for modifiers of a type that takes none.
pub fn no_modifier(name: &str) -> Report {
    Report::new(SqlState::SYNTAX_ERROR, format!("type modifier is not allowed for type \"{name}\""))
}

/// A type with the modifiers that a type name has; errors call it `name`.
pub fn modified(scalar: Scalar, name: &str, ty: &TypeName) -> Result<SqlType, Report> {
    use Scalar::{
        Bit, Bpchar, Interval, Numeric, Time, Timestamp, Timestamptz, Timetz, Varbit, Varchar,
        Vector,
    };
    if ty.modifiers.is_empty() && ty.fields.is_none() {
        return Ok(scalar.into());
    }
    let is_time = matches!(scalar, Time | Timetz | Timestamp | Timestamptz);
    if !is_time
        && !matches!(scalar, Bit | Varbit | Bpchar | Varchar | Numeric | Interval | Vector(_))
    {
        return Err(no_modifier(name));
    }
    let number = |text: &String| {
        text.parse::<i64>().map_err(|_| {
            let message = format!("invalid input syntax for type integer: \"{text}\"");
            Report::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        })
    };
    let numbers = ty.modifiers.iter().map(number).collect::<Result<Vec<_>, _>>()?;
    let first = numbers.first().map(|first| u64::try_from(*first).unwrap_or(0));
    match (scalar, first, numbers.as_slice()) {
        (Numeric, Some(precision), [_]) => modified_types::numeric(precision, 0),
        (Numeric, Some(precision), [_, scale]) => modified_types::numeric(precision, *scale),
        (Numeric, ..) => Err(invalid_modifier("invalid NUMERIC type modifier")),
        (_, _, [_, _, ..]) => Err(invalid_modifier("invalid type modifier")),
        (Interval, precision, _) => interval(ty.fields, precision),
        (Bit | Varbit, length, _) => bit_string(scalar, length),
        (Vector(kind), Some(dimensions), _) => modified_types::vector(kind, dimensions),
        (Bpchar, Some(length), _) => modified_types::characters(scalar, length, "char"),
        (Varchar, Some(length), _) => modified_types::characters(scalar, length, name),
        (_, precision, _) => seconds(scalar, precision),
    }
}

fn interval(fields: Option<(&str, &str)>, precision: Option<u64>) -> Result<SqlType, Report> {
    /// Digits of a second.
    const PRECISION_MAX: i32 = 6;
    let precision = precision.map(|p| i32::try_from(p).unwrap_or(PRECISION_MAX).min(PRECISION_MAX));
    let last = fields.filter(|(first, last)| first != last).map(|(_, last)| last);
    types::datetime::interval_text::typmod(fields.map(|(first, _)| first), last, precision)
        .map(|typmod| SqlType::with_typmod(Scalar::Interval, typmod))
        .ok_or_else(|| invalid_modifier("invalid INTERVAL type modifier"))
}
