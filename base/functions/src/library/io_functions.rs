//! The functions that pg_type names for each type: `int4in('1')`, `int4out(1)`, `int4send(1)`,
//! `varchartypmodin('{8}')` and `varchartypmodout(12)`.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::vectors::VectorKind;
use types::datetime::interval_text;
use types::error::ValueError;
use types::numeric::input::parse_integer;
use types::value::{binary, modified_types, text_input, text_output};

use crate::definition::{Args, Definition, fail, from_report, parse_type, row, text};

/// What the names of a type's functions begin with.
const PREFIXES: &str = "array_ bit_ bool box_ bpchar bytea cash_ char cid cidr_ circle_ cstring_ \
     date_ enum_ float4 float8 inet_ int2 int2vector int4 int8 interval_ json_ jsonb_ jsonpath_ \
     line_ lseg_ macaddr8_ macaddr_ multirange_ name numeric_ oid oidvector path_ pg_lsn_ \
     pg_snapshot_ point_ poly_ range_ record_ regclass regcollation regconfig regdictionary \
     regnamespace regoper regoperator regproc regprocedure regrole regtype text tid time_ \
     timestamp_ timestamptz_ timetz_ tsquery tsvector txid_snapshot_ uuid_ varbit_ varchar xid xid8 \
    xml_";

/// The types that take modifiers.
const MODIFIED: &str =
    "bit bpchar interval numeric time timestamp timestamptz timetz varbit varchar";

pub(crate) fn definitions() -> Vec<Definition> {
    let mut all = Vec::new();
    for prefix in PREFIXES.split(' ') {
        let ty = match prefix.trim_end_matches('_') {
            "cash" => "money".to_owned(),
            "poly" => "polygon".to_owned(),
            kind @ ("array" | "enum" | "multirange" | "range") => format!("any{kind}"),
            name => name.to_owned(),
        };
        let is_generic = ty.starts_with("any") || ty == "record";
        let reads_settings = is_generic
            || ["reg", "time", "date", "interval", "money"].iter().any(|of| ty.starts_with(of));
        let marked =
            |function: Definition| if reads_settings { function.stable() } else { function };
        all.push(row(&format!("{prefix}send({ty}) bytea"), send));
        all.push(marked(row(&format!("{prefix}out({ty}) cstring"), output)));
        if MODIFIED.split(' ').any(|modified| modified == ty) {
            all.push(marked(row(&format!("{prefix}in(cstring,oid,int4) {ty}"), input)));
            all.push(row(&format!("{ty}typmodin(cstring[]) int4"), modifier_input));
            all.push(row(&format!("{ty}typmodout(int4) cstring"), modifier_output));
        } else if !is_generic {
            all.push(marked(row(&format!("{prefix}in(cstring) {ty}"), input)));
        }
    }
    for ty in VectorKind::ALL.map(VectorKind::name) {
        all.push(row(&format!("{ty}_send({ty}) bytea"), send));
        all.push(row(&format!("{ty}_out({ty}) cstring"), output));
    }
    all
}

fn send(args: &Args<'_>) -> Result<Datum, ValueError> {
    let mut out = Vec::new();
    binary::write(args.value(0), args.ty(0), &mut out);
    Ok(Datum::Bytea(out.into()))
}

fn output(args: &Args<'_>) -> Result<Datum, ValueError> {
    text(text_output::to_text(args.value(0), args.ty(0), &args.settings().format))
}

fn input(args: &Args<'_>) -> Result<Datum, ValueError> {
    let ty = args.call.result;
    let ty = if args.len() > 2 { checked(ty.scalar, args.int4(2)?)? } else { ty };
    text_input::parse(args.text(0)?, ty, &args.settings().format)
}

/// The type with a modifier from a caller, which must be within the limits of a declaration.
fn checked(scalar: Scalar, typmod: i32) -> Result<SqlType, ValueError> {
    let ty = SqlType::with_typmod(scalar, typmod);
    match (scalar, typmod) {
        (_, ..0) | (Scalar::Bpchar | Scalar::Varchar | Scalar::Numeric, ..4) => Ok(scalar.into()),
        (Scalar::Bpchar | Scalar::Varchar, _) => declared(scalar, &[typmod - 4]),
        (Scalar::Interval, _) => interval_text::check_typmod(typmod).map(|()| ty),
        _ => match ty.numeric_precision_scale() {
            Some((precision, scale)) => declared(scalar, &[precision.into(), scale.into()]),
            None => declared(scalar, &[typmod]),
        },
    }
}

/// The type with these numbers in parentheses. An interval's first is the bit mask of its fields.
fn declared(scalar: Scalar, numbers: &[i32]) -> Result<SqlType, ValueError> {
    let count = |number: i32| u64::try_from(number).unwrap_or(0);
    let invalid = |name: &str| {
        fail(SqlState::INVALID_PARAMETER_VALUE, format!("invalid {name}type modifier"))
    };
    let ty = match (scalar, numbers) {
        (Scalar::Numeric, &[precision @ 0..=i32::MAX]) => {
            modified_types::numeric(count(precision), 0)
        }
        (Scalar::Numeric, &[precision @ 0..=i32::MAX, scale]) => {
            modified_types::numeric(count(precision), scale.into())
        }
        (Scalar::Numeric, _) => return invalid("NUMERIC "),
        (Scalar::Interval, &[0x7fff]) => Ok(scalar.into()),
        (Scalar::Interval, &[fields @ 0..=0x7fff] | &[fields @ 0..=0x7fff, 0..=i32::MAX]) => {
            let precision = numbers.get(1).map_or(0xffff, |digits| (*digits).min(6));
            return checked(scalar, (fields << 16) | precision).or_else(|_| invalid("INTERVAL "));
        }
        (Scalar::Interval, _) => return invalid("INTERVAL "),
        (Scalar::Bpchar, &[length]) => modified_types::characters(scalar, count(length), "char"),
        (Scalar::Varchar, &[length]) => {
            modified_types::characters(scalar, count(length), "varchar")
        }
        (Scalar::Bit | Scalar::Varbit, &[length]) => {
            modified_types::bit_string(scalar, Some(count(length)))
        }
        (_, &[digits @ 0..=i32::MAX]) => modified_types::seconds(scalar, Some(count(digits))),
        _ => return invalid(""),
    };
    ty.map_err(from_report)
}

fn modifier_input(args: &Args<'_>) -> Result<Datum, ValueError> {
    if args.array(0)?.dimensions().len() != 1 {
        return fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "typmod array must be one-dimensional");
    }
    let numbers = args.texts(0)?.map(|number| match number {
        Some(number) => parse_integer(number, "integer"),
        None => fail(SqlState::NULL_VALUE_NOT_ALLOWED, "typmod array must not contain nulls"),
    });
    let numbers = numbers.collect::<Result<Vec<i32>, _>>()?;
    let scalar = parse_type(args.call.name.trim_end_matches("typmodin")).scalar;
    Ok(Datum::Int4(declared(scalar, &numbers)?.typmod))
}

/// What follows the type's name in a declaration.
fn modifier_output(args: &Args<'_>) -> Result<Datum, ValueError> {
    let scalar = parse_type(args.call.name.trim_end_matches("typmodout")).scalar;
    let declaration = SqlType::with_typmod(scalar, args.int4(0)?).display_name();
    let declaration = declaration.replace(" varying", "");
    text(declaration.find(['(', ' ']).map_or("", |at| &declaration[at..]))
}
