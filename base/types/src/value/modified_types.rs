//! Types with a length or a precision, from the numbers that a declaration gives. A number outside
//! the type's limits is 22023.

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::vectors::VectorKind;

/// The greatest precision and scale of numeric.
const NUMERIC_PRECISION_MAX: u64 = 1_000;
/// The longest varchar.
const CHARACTERS_MAX: u64 = 10_485_760;
/// The most bits of a bit string.
const BITS_MAX: i32 = 83_886_080;

/// `numeric(precision, scale)`.
pub fn numeric(precision: u64, scale: i64) -> Result<SqlType, Report> {
    if precision == 0 || precision > NUMERIC_PRECISION_MAX {
        let message =
            format!("NUMERIC precision {precision} must be between 1 and {NUMERIC_PRECISION_MAX}");
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if scale.unsigned_abs() > NUMERIC_PRECISION_MAX {
        let message = format!("NUMERIC scale {scale} must be between -1000 and 1000");
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(SqlType::numeric(
        u16::try_from(precision).unwrap_or(u16::MAX),
        i16::try_from(scale).unwrap_or(0),
    ))
}

/// `char(length)` or `varchar(length)`, which errors call `name`.
pub fn characters(scalar: Scalar, length: u64, name: &str) -> Result<SqlType, Report> {
    if length == 0 {
        return Err(invalid_modifier(format!("length for type {name} must be at least 1")));
    }
    if length > CHARACTERS_MAX {
        return Err(invalid_modifier(format!(
            "length for type {name} cannot exceed {CHARACTERS_MAX}"
        )));
    }
    Ok(SqlType::with_typmod(scalar, i32::try_from(length).unwrap_or(i32::MAX - 4) + 4))
}

/// `bit(length)` or `varbit(length)`.
pub fn bit_string(scalar: Scalar, length: Option<u64>) -> Result<SqlType, Report> {
    let name = if scalar == Scalar::Bit { "bit" } else { "varbit" };
    match length {
        None => Ok(scalar.into()),
        Some(0) => Err(invalid_modifier(format!("length for type {name} must be at least 1"))),
        Some(length) => match i32::try_from(length).ok().filter(|n| *n <= BITS_MAX) {
            Some(length) => Ok(SqlType::with_typmod(scalar, length)),
            None => {
                Err(invalid_modifier(format!("length for type {name} cannot exceed {BITS_MAX}")))
            }
        },
    }
}

/// `vector(dimensions)` and its like.
pub fn vector(kind: VectorKind, dimensions: u64) -> Result<SqlType, Report> {
    let (name, most) = (kind.name(), kind.dimensions_max());
    match i32::try_from(dimensions).ok().filter(|_| dimensions <= most as u64) {
        Some(0) => Err(invalid_modifier(format!("dimensions for type {name} must be at least 1"))),
        Some(dimensions) => Ok(SqlType::with_typmod(Scalar::Vector(kind), dimensions)),
        None => Err(invalid_modifier(format!("dimensions for type {name} cannot exceed {most}"))),
    }
}

/// A time or timestamp with so many digits of a second.
pub fn seconds(scalar: Scalar, precision: Option<u64>) -> Result<SqlType, Report> {
    // A higher precision is lowered to six digits, as PostgreSQL does with a warning.
    match precision {
        None => Ok(scalar.into()),
        Some(digits) => Ok(SqlType::with_typmod(scalar, i32::try_from(digits.min(6)).unwrap_or(6))),
    }
}

/// The error for a modifier that a type does not take.
pub fn invalid_modifier(message: impl Into<String>) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
