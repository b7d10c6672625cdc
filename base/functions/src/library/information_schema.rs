//! The helper functions of `information_schema`, which describe the type of a column.

use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use types::error::ValueError;

use super::system::catalog_information::ask_catalog;
use crate::definition::{Args, Build, Definition, build, row};
use crate::error::{FunctionError, Result};
use crate::family::Family;
use crate::library::container::records::row_field;
use crate::typed_expr::{TypedExpr, type_list};

const NULL: Datum = Datum::Null;
/// The maximum bytes of a text, as PostgreSQL reports it.
const TEXT_BYTES_MAX: i32 = 1 << 30;

/// `(typtype, the value for a domain, the value for another type)`
const IF_DOMAIN: &str = "if_domain(char,any,any) any";

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        row("_pg_char_max_length(oid,int4) int4", dimension::<0>),
        row("_pg_char_octet_length(oid,int4) int4", dimension::<1>),
        row("_pg_numeric_precision(oid,int4) int4", dimension::<2>),
        row("_pg_numeric_precision_radix(oid,int4) int4", dimension::<3>),
        row("_pg_numeric_scale(oid,int4) int4", dimension::<4>),
        row("_pg_datetime_precision(oid,int4) int4", dimension::<5>),
        row("_pg_interval_type(oid,int4) text", dimension::<6>),
        row("_pg_index_position(oid,int2) int4", ask_catalog).stable(),
        build("_pg_truetypid(record,record) oid", |call, args| {
            beneath_domain(call, &args, "typbasetype", "atttypid")
        }),
        build("_pg_truetypmod(record,record) int4", |call, args| {
            beneath_domain(call, &args, "typtypmod", "atttypmod")
        }),
        row(IF_DOMAIN, |a| Ok(a.value(if a.text(0)? == "d" { 1 } else { 2 }).clone())).hidden(),
    ]
}

/// Length in characters and in bytes; numeric precision, radix and scale; precision of times;
/// fields of an interval.
pub fn dimensions(ty: SqlType) -> [Datum; 7] {
    let some = Datum::Int4;
    let number = |precision: i32, radix: i32, scale: Datum| {
        [NULL, NULL, some(precision), some(radix), scale, NULL, NULL]
    };
    if ty.is_array || ty.alias.is_some() {
        return [const { NULL }; 7];
    }
    match ty.scalar {
        Scalar::Text => [NULL, some(TEXT_BYTES_MAX), NULL, NULL, NULL, NULL, NULL],
        Scalar::Varchar | Scalar::Bpchar => {
            let length = ty.char_length().and_then(|n| i32::try_from(n).ok());
            // Four bytes are the most that a character takes in UTF-8.
            let bytes = length.map_or(TEXT_BYTES_MAX, |n| n.saturating_mul(4));
            [length.map_or(NULL, some), some(bytes), NULL, NULL, NULL, NULL, NULL]
        }
        Scalar::Bit | Scalar::Varbit if ty.typmod >= 0 => {
            [some(ty.typmod), NULL, NULL, NULL, NULL, NULL, NULL]
        }
        Scalar::Int2 => number(16, 2, some(0)),
        Scalar::Int4 => number(32, 2, some(0)),
        Scalar::Int8 => number(64, 2, some(0)),
        Scalar::Float4 => number(24, 2, NULL),
        Scalar::Float8 => number(53, 2, NULL),
        Scalar::Numeric => match ty.numeric_precision_scale() {
            Some((precision, scale)) => number(i32::from(precision), 10, some(i32::from(scale))),
            None => [NULL, NULL, NULL, some(10), NULL, NULL, NULL],
        },
        Scalar::Date => [NULL, NULL, NULL, NULL, NULL, some(0), NULL],
        Scalar::Time | Scalar::Timetz | Scalar::Timestamp | Scalar::Timestamptz => {
            let precision = if ty.typmod < 0 { 6 } else { ty.typmod };
            [NULL, NULL, NULL, NULL, NULL, some(precision), NULL]
        }
        Scalar::Interval => {
            // The low half of the modifier is the precision; all ones for none.
            let precision =
                if ty.typmod < 0 || ty.typmod & 0xffff == 0xffff { 6 } else { ty.typmod & 0xffff };
            let fields = ty.display_name().strip_prefix("interval ").map(str::to_uppercase);
            [NULL, NULL, NULL, NULL, NULL, some(precision), fields.map_or(NULL, Datum::Text)]
        }
        _ => [const { NULL }; 7],
    }
}

fn dimension<const AT: usize>(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (ty, typmod) = (SqlType::from_oid(Oid(args.oid(0)?)), args.int4(1)?);
    Ok(ty.map_or(NULL, |ty| dimensions(SqlType { typmod, ..ty })[AT].clone()))
}

/// Given a row of pg_attribute and one of pg_type: a field of the type if that is a domain, and
/// otherwise a field of the column.
fn beneath_domain(
    call: &Build<'_>,
    args: &[TypedExpr],
    of_domain: &str,
    of_column: &str,
) -> Result<TypedExpr> {
    let types: Vec<SqlType> = vec![Scalar::Char.into(), call.result, call.result];
    let fields = [(1, "typtype"), (1, of_domain), (0, of_column)].into_iter().zip(&types);
    let fields = fields.map(|((at, name), ty)| {
        row_field(&args[at], name).filter(|field| field.ty == *ty).map(|field| field.expr)
    });
    let fields = fields.collect::<Option<Vec<_>>>().ok_or_else(|| {
        let shown = format!("information_schema.{}({})", call.name, type_list(args));
        FunctionError::UndefinedFunction(shown)
    })?;
    Ok(TypedExpr::new(FAMILY.call(IF_DOMAIN, types, call.result, fields), call.result))
}
