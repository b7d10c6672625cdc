//! The casts that PostgreSQL has as functions: `int4(float8)`, and those that fit a value to a type
//! modifier: `bpchar(bpchar,int4,bool)`.

use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::datetime::interval_text;
use types::error::ValueError;
use types::text::bits;
use types::value::typmod;

use crate::context::CastContext;
use crate::definition::{Args, Build, Definition, build, fail, row};
use crate::error::Result;
use crate::typed_expr::TypedExpr;

/// Digits of seconds at most.
const PRECISION_MAX: i32 = 6;
/// What the length of a text counts besides the text.
const HEADER: i32 = 4;
/// The length of the longest declared `character(n)` and `bit(n)`; PostgreSQL goes on to the limits
/// of its memory.
const TEXT_LENGTH_MAX: i32 = 10_485_760 + HEADER;
const BITS_MAX: i32 = 83_886_080;

/// The functions of pg_cast by name, with the types that each takes.
const FUNCTIONS: &[(&str, &[&str])] = &[
    ("bool", &["int4", "jsonb"]),
    ("bpchar", &["char", "name"]),
    ("char", &["int4", "text"]),
    ("cidr", &["inet"]),
    ("date", &["timestamp", "timestamptz"]),
    ("float4", &["int2", "int4", "int8", "float8", "numeric", "jsonb"]),
    ("float8", &["int2", "int4", "int8", "float4", "numeric", "jsonb"]),
    ("int2", &["int4", "int8", "float4", "float8", "numeric", "jsonb"]),
    ("int4", &["bool", "char", "int2", "int8", "float4", "float8", "bit", "numeric", "jsonb"]),
    ("int8", &["int2", "int4", "oid", "float4", "float8", "bit", "numeric", "jsonb"]),
    ("interval", &["time"]),
    ("money", &["int4", "int8", "numeric"]),
    ("name", &["text", "bpchar", "varchar"]),
    ("numeric", &["int2", "int4", "int8", "float4", "float8", "money", "jsonb"]),
    ("oid", &["int8"]),
    ("regclass", &["text"]),
    ("text", &["bool", "char", "name", "inet", "bpchar"]),
    ("time", &["timestamp", "timestamptz", "interval", "timetz"]),
    ("timestamp", &["date", "timestamptz"]),
    ("timestamptz", &["date", "timestamp"]),
    ("timetz", &["time", "timestamptz"]),
    ("varchar", &["name"]),
];

pub(crate) fn definitions() -> Vec<Definition> {
    let casts = FUNCTIONS.iter().flat_map(|(name, types)| {
        types.iter().map(move |ty| build(&format!("{name}({ty}) {name}"), cast))
    });
    let mut all: Vec<Definition> = casts.collect();
    all.extend([
        row("bit(int4,int4) bit", |a| {
            Ok(Datum::Text(bits::of_integer(i64::from(a.int4(0)?), bit_length(a.int4(1)?)?)))
        }),
        row("bit(int8,int4) bit", |a| {
            Ok(Datum::Text(bits::of_integer(a.int8(0)?, bit_length(a.int4(1)?)?)))
        }),
        row("bit(bit,int4,bool) bit", |a| fitted(a, Scalar::Bit, a.int4(1)? > 0)),
        row("varbit(varbit,int4,bool) varbit", |a| fitted(a, Scalar::Varbit, a.int4(1)? > 0)),
        row("bpchar(bpchar,int4,bool) bpchar", |a| fitted(a, Scalar::Bpchar, a.int4(1)? >= HEADER)),
        row("varchar(varchar,int4,bool) varchar", |a| {
            fitted(a, Scalar::Varchar, a.int4(1)? >= HEADER)
        }),
        row("numeric(numeric,int4) numeric", |a| {
            let finite = matches!(
                a.numeric(0)?,
                Numeric::Finite(_) | Numeric::Infinity | Numeric::NegativeInfinity
            );
            fitted(a, Scalar::Numeric, finite && a.int4(1)? >= HEADER)
        }),
        row("time(time,int4) time", |a| {
            fitted(a, Scalar::Time, (0..PRECISION_MAX).contains(&a.int4(1)?))
        }),
        row("timetz(timetz,int4) timetz", |a| {
            fitted(a, Scalar::Timetz, (0..PRECISION_MAX).contains(&a.int4(1)?))
        }),
        row("timestamp(timestamp,int4) timestamp", |a| timestamp(a, Scalar::Timestamp)),
        row("timestamptz(timestamptz,int4) timestamptz", |a| timestamp(a, Scalar::Timestamptz)),
        row("interval(interval,int4) interval", |a| {
            let typmod = a.int4(1)?;
            interval_text::check_typmod(typmod)?;
            fitted(a, Scalar::Interval, typmod >= 0)
        }),
    ]);
    all
}

fn cast(call: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    call.resolver.coerce(args.remove(0), call.result, CastContext::Explicit)
}

/// Lengths that are none count as one bit.
fn bit_length(length: i32) -> Result<usize, ValueError> {
    refuse_beyond(length, BITS_MAX)?;
    Ok(usize::try_from(length).ok().filter(|length| *length > 0).unwrap_or(1))
}

fn refuse_beyond(length: i32, limit: i32) -> Result<(), ValueError> {
    match length > limit {
        true => fail(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("a length of more than {limit} is not supported"),
        ),
        false => Ok(()),
    }
}

/// The first argument fitted to the modifier that the second is, if it applies. A third says
/// whether the cast is explicit.
fn fitted(args: &Args<'_>, scalar: Scalar, applies: bool) -> Result<Datum, ValueError> {
    let value = args.value(0).clone();
    if !applies {
        return Ok(value);
    }
    match scalar {
        Scalar::Bit => refuse_beyond(args.int4(1)?, BITS_MAX)?,
        Scalar::Bpchar => refuse_beyond(args.int4(1)?, TEXT_LENGTH_MAX)?,
        _ => {}
    }
    let explicit = args.len() < 3 || args.bool(2)?;
    typmod::apply_typmod(value, SqlType::with_typmod(scalar, args.int4(1)?), explicit)
}

fn timestamp(args: &Args<'_>, scalar: Scalar) -> Result<Datum, ValueError> {
    let typmod = args.int4(1)?;
    let value = args.timestamp(0)?;
    if value != i64::MIN
        && value != i64::MAX
        && typmod != -1
        && !(0..=PRECISION_MAX).contains(&typmod)
    {
        let message =
            format!("timestamp({typmod}) precision must be between 0 and {PRECISION_MAX}");
        return fail(SqlState::INVALID_PARAMETER_VALUE, message);
    }
    fitted(args, scalar, typmod >= 0)
}
