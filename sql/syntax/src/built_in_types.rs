//! The built-in type that a type name means, with its modifiers checked. User-defined types are
//! resolved by the binder.

use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::type_aliases::REFCURSOR;
use common::types::{SCALARS, Scalar, Shape, SqlType};
use common::user_types::extensions::Extension;
use sqlparser::ast::{
    CharacterLength, DataType, ExactNumberInfo, GeometricTypeKind, ObjectName, TimezoneInfo,
};
use types::value::modified_types::{self, bit_string, invalid_modifier, seconds};

/// The type of a name that is not an array.
pub fn built_in(name: &DataType) -> Result<SqlType, Report> {
    let plain = |scalar: Scalar| Ok(SqlType::from(scalar));
    match name {
        DataType::Bool | DataType::Boolean => plain(Scalar::Bool),
        DataType::SmallInt(Some(_))
        | DataType::Int(Some(_))
        | DataType::Integer(Some(_))
        | DataType::BigInt(Some(_)) => {
            Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"(\""))
        }
        DataType::Int2(Some(_)) => Err(no_modifier("int2")),
        DataType::Int4(Some(_)) => Err(no_modifier("int4")),
        DataType::Int8(Some(_)) => Err(no_modifier("int8")),
        DataType::Int2(_) | DataType::SmallInt(_) => plain(Scalar::Int2),
        DataType::Int(_) | DataType::Int4(_) | DataType::Integer(_) => plain(Scalar::Int4),
        DataType::Int8(_) | DataType::BigInt(_) => plain(Scalar::Int8),
        DataType::Float4 | DataType::Real => plain(Scalar::Float4),
        DataType::Float8 | DataType::DoublePrecision => plain(Scalar::Float8),
        DataType::Float(info) => float(info),
        DataType::Numeric(info) | DataType::Decimal(info) | DataType::Dec(info) => numeric(info),
        DataType::Text => plain(Scalar::Text),
        DataType::TsVector => Ok(Scalar::Tsvector.into()),
        DataType::TsQuery => Ok(Scalar::Tsquery.into()),
        DataType::Character(length) | DataType::Char(length) => {
            characters(Scalar::Bpchar, length.as_ref(), "char")
        }
        DataType::CharacterVarying(length)
        | DataType::CharVarying(length)
        | DataType::Varchar(length) => characters(Scalar::Varchar, length.as_ref(), "varchar"),
        DataType::Bytea => plain(Scalar::Bytea),
        DataType::Uuid => plain(Scalar::Uuid),
        DataType::Date => plain(Scalar::Date),
        DataType::Time(precision, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            seconds(Scalar::Time, *precision)
        }
        DataType::Time(precision, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            seconds(Scalar::Timetz, *precision)
        }
        DataType::Bit(length) => bit_string(Scalar::Bit, length.or(Some(1))),
        DataType::BitVarying(length) | DataType::VarBit(length) => {
            bit_string(Scalar::Varbit, *length)
        }
        DataType::Timestamp(precision, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            seconds(Scalar::Timestamp, *precision)
        }
        DataType::Timestamp(precision, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            seconds(Scalar::Timestamptz, *precision)
        }
        DataType::Interval { fields, precision } => {
            let fields = fields.as_ref().map(|fields| fields.to_string().to_lowercase());
            let (first, last) =
                match fields.as_deref().map(|fields| fields.split_once(" to ").ok_or(fields)) {
                    Some(Ok((first, last))) => (Some(first), Some(last)),
                    Some(Err(only)) => (Some(only), None),
                    None => (None, None),
                };
            interval(first, last, *precision)
        }
        DataType::JSON => plain(Scalar::Json),
        DataType::JSONB => plain(Scalar::Jsonb),
        DataType::Regclass => plain(Scalar::Regclass),
        DataType::Custom(name, modifiers) => custom(name, modifiers),
        DataType::GeometricType(kind) => plain(Scalar::Geometry(shape_of(*kind))),
        other => Err(unknown(&other.to_string().to_ascii_lowercase())),
    }
}

fn shape_of(kind: GeometricTypeKind) -> Shape {
    match kind {
        GeometricTypeKind::Point => Shape::Point,
        GeometricTypeKind::Line => Shape::Line,
        GeometricTypeKind::LineSegment => Shape::Lseg,
        GeometricTypeKind::GeometricBox => Shape::Box,
        GeometricTypeKind::GeometricPath => Shape::Path,
        GeometricTypeKind::Polygon => Shape::Polygon,
        GeometricTypeKind::Circle => Shape::Circle,
    }
}

/// `interval first to last (precision)`; the fields are in lower case.
pub fn interval(
    first: Option<&str>,
    last: Option<&str>,
    precision: Option<u64>,
) -> Result<SqlType, Report> {
    /// Digits of a second.
    const PRECISION_MAX: i32 = 6;
    let precision = precision.map(|p| i32::try_from(p).unwrap_or(PRECISION_MAX).min(PRECISION_MAX));
    match types::datetime::interval_text::typmod(first, last, precision) {
        Some(typmod) => Ok(SqlType::with_typmod(Scalar::Interval, typmod)),
        None => {
            let near = last.or(first).unwrap_or("interval");
            Err(Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{near}\"")))
        }
    }
}

/// The error for a name that means no type.
pub fn unknown(name: &str) -> Report {
    /// Types that PostgreSQL has.
    const MISSING: [&str; 2] = ["xml", "aclitem"];
    if MISSING.contains(&name) {
        return Report::unsupported(format!("the type {name}"));
    }
    Report::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
        .with_kind(ErrorKind::UndefinedType { name: name.to_owned() })
}

/// The type of a name for which `sqlparser` has no keyword.
pub fn custom(name: &ObjectName, modifiers: &[String]) -> Result<SqlType, Report> {
    let parts = crate::ident::name_parts(name)?;
    let last = match parts.as_slice() {
        [single] => single.as_str(),
        [schema, single] if schema == "pg_catalog" => single.as_str(),
        _ => return Err(unknown(&parts.join("."))),
    };
    let scalar = |name: &str| {
        SCALARS
            .iter()
            .find(|row| row.3 == name && Extension::of_type(row.0).is_none())
            .map(|row| row.0)
    };
    if let Some(element) = last.strip_prefix('_').filter(|element| scalar(element).is_some()) {
        return custom(&sqlparser::ast::Ident::new(element).into(), modifiers)
            .map(SqlType::array_of);
    }
    if let Some(ty) = SqlType::vector_named(last).or((last == "refcursor").then(|| *REFCURSOR)) {
        return if modifiers.is_empty() { Ok(ty) } else { Err(no_modifier(last)) };
    }
    let ty = scalar(last);
    let modifier = modifiers.first().and_then(|m| m.parse::<u64>().ok());
    match (ty, modifier) {
        (Some(Scalar::Varchar | Scalar::Bpchar), Some(n)) => {
            let scalar = ty.unwrap_or(Scalar::Varchar);
            characters(
                scalar,
                Some(&CharacterLength::IntegerLength { length: n, unit: None }),
                last,
            )
        }
        (
            Some(
                scalar @ (Scalar::Timestamp | Scalar::Timestamptz | Scalar::Time | Scalar::Timetz),
            ),
            precision,
        ) => seconds(scalar, precision),
        (Some(scalar @ (Scalar::Bit | Scalar::Varbit)), length) => bit_string(scalar, length),
        (Some(Scalar::Numeric), Some(p)) => {
            let scale = modifiers.get(1).and_then(|m| m.parse().ok()).unwrap_or(0);
            numeric(&ExactNumberInfo::PrecisionAndScale(p, scale))
        }
        (None, _) => Err(unknown(last)),
        (Some(Scalar::Interval), precision) => interval(None, None, precision),
        (Some(_), Some(_)) => Err(no_modifier(last)),
        (Some(scalar), None) => Ok(scalar.into()),
    }
}

fn no_modifier(name: &str) -> Report {
    Report::new(SqlState::SYNTAX_ERROR, format!("type modifier is not allowed for type \"{name}\""))
}

fn float(info: &ExactNumberInfo) -> Result<SqlType, Report> {
    match info {
        ExactNumberInfo::None => Ok(Scalar::Float8.into()),
        ExactNumberInfo::Precision(0) => {
            Err(invalid_modifier("float", "precision for type float must be at least 1 bit"))
        }
        ExactNumberInfo::Precision(1..=24) => Ok(Scalar::Float4.into()),
        ExactNumberInfo::Precision(25..=53) => Ok(Scalar::Float8.into()),
        _ => Err(invalid_modifier("float", "precision for type float must be less than 54 bits")),
    }
}

fn numeric(info: &ExactNumberInfo) -> Result<SqlType, Report> {
    let (precision, scale) = match *info {
        ExactNumberInfo::None => return Ok(Scalar::Numeric.into()),
        ExactNumberInfo::Precision(p) => (p, 0),
        ExactNumberInfo::PrecisionAndScale(p, s) => (p, s),
    };
    modified_types::numeric(precision, scale)
}

fn characters(
    scalar: Scalar,
    length: Option<&CharacterLength>,
    name: &str,
) -> Result<SqlType, Report> {
    let length = match length {
        None if scalar == Scalar::Bpchar => 1,
        None => return Ok(scalar.into()),
        Some(CharacterLength::Max) => {
            return Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"max\""));
        }
        Some(CharacterLength::IntegerLength { length, .. }) => *length,
    };
    modified_types::characters(scalar, length, name)
}
