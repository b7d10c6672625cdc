//! The functions beneath indexes and aggregates: hashes of values (`hashtext`), three-way
//! comparisons (`btint4cmp`), the larger and the smaller of two.

use std::cmp::Ordering;

use common::datum::Datum;
use types::error::ValueError;
use types::value::hashing;

use crate::definition::{Args, Definition, row};

/// The hash functions with their types; after each name `extended` or `_extended` names the one
/// with a seed.
const HASHES: &[(&str, &str)] = &[
    ("hash_array", "anyarray"),
    ("hash_numeric", "numeric"),
    ("hash_record", "record"),
    ("hashbpchar", "bpchar"),
    ("hashchar", "char"),
    ("hashenum", "anyenum"),
    ("hashfloat4", "float4"),
    ("hashfloat8", "float8"),
    ("hashinet", "inet"),
    ("hashint2", "int2"),
    ("hashint4", "int4"),
    ("hashint8", "int8"),
    ("hashmacaddr", "macaddr"),
    ("hashmacaddr8", "macaddr8"),
    ("hashname", "name"),
    ("hashoid", "oid"),
    ("hashtext", "text"),
    ("hashtid", "tid"),
    ("interval_hash", "interval"),
    ("jsonb_hash", "jsonb"),
    ("pg_lsn_hash", "pg_lsn"),
    ("time_hash", "time"),
    ("timestamp_hash", "timestamp"),
    ("timetz_hash", "timetz"),
    ("uuid_hash", "uuid"),
];

/// The comparisons with the types that they compare.
const COMPARISONS: &[(&str, &str)] = &[
    ("bitcmp", "bit,bit"),
    ("bpcharcmp", "bpchar,bpchar"),
    ("btarraycmp", "anyarray,anyarray"),
    ("btboolcmp", "bool,bool"),
    ("btcharcmp", "char,char"),
    ("btfloat48cmp", "float4,float8"),
    ("btfloat4cmp", "float4,float4"),
    ("btfloat84cmp", "float8,float4"),
    ("btfloat8cmp", "float8,float8"),
    ("btint24cmp", "int2,int4"),
    ("btint28cmp", "int2,int8"),
    ("btint2cmp", "int2,int2"),
    ("btint42cmp", "int4,int2"),
    ("btint48cmp", "int4,int8"),
    ("btint4cmp", "int4,int4"),
    ("btint82cmp", "int8,int2"),
    ("btint84cmp", "int8,int4"),
    ("btint8cmp", "int8,int8"),
    ("btnamecmp", "name,name"),
    ("btoidcmp", "oid,oid"),
    ("bttextcmp", "text,text"),
    ("bttidcmp", "tid,tid"),
    ("byteacmp", "bytea,bytea"),
    ("cash_cmp", "money,money"),
    ("date_cmp", "date,date"),
    ("enum_cmp", "anyenum,anyenum"),
    ("interval_cmp", "interval,interval"),
    ("jsonb_cmp", "jsonb,jsonb"),
    ("macaddr8_cmp", "macaddr8,macaddr8"),
    ("macaddr_cmp", "macaddr,macaddr"),
    ("network_cmp", "inet,inet"),
    ("numeric_cmp", "numeric,numeric"),
    ("pg_lsn_cmp", "pg_lsn,pg_lsn"),
    ("time_cmp", "time,time"),
    ("timestamp_cmp", "timestamp,timestamp"),
    ("timestamptz_cmp", "timestamptz,timestamptz"),
    ("timetz_cmp", "timetz,timetz"),
    ("citext_cmp", "citext,citext"),
    ("ltree_cmp", "ltree,ltree"),
    ("uuid_cmp", "uuid,uuid"),
    ("varbitcmp", "varbit,varbit"),
    ("xid8cmp", "xid8,xid8"),
];

/// What comes before `larger` and `smaller`, with the type.
const EXTREMES: &[(&str, &str)] = &[
    ("bpchar_", "bpchar"),
    ("cash", "money"),
    ("float4", "float4"),
    ("float8", "float8"),
    ("int2", "int2"),
    ("int4", "int4"),
    ("int8", "int8"),
    ("network_", "inet"),
    ("numeric_", "numeric"),
    ("oid", "oid"),
    ("pg_lsn_", "pg_lsn"),
    ("text_", "text"),
    ("tid", "tid"),
    ("timetz_", "timetz"),
    ("xid8_", "xid8"),
];

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out: Vec<Definition> = HASHES.iter().flat_map(|(name, ty)| hashes(name, ty)).collect();
    out.extend(
        COMPARISONS.iter().map(|(name, types)| row(&format!("{name}({types}) int4"), comparison)),
    );
    for (name, ty) in EXTREMES {
        out.push(row(&format!("{name}larger({ty},{ty}) {ty}"), |a| {
            Ok(a.value(usize::from(compare(a)?.is_lt())).clone())
        }));
        out.push(row(&format!("{name}smaller({ty},{ty}) {ty}"), |a| {
            Ok(a.value(usize::from(compare(a)?.is_gt())).clone())
        }));
    }
    for name in ["range", "multirange"] {
        out.extend(hashes(&format!("hash_{name}"), &format!("any{name}")));
        out.push(row(&format!("{name}_cmp(any{name},any{name}) int4"), comparison));
    }
    out
}

fn hashes(name: &str, ty: &str) -> [Definition; 2] {
    let separator = if name.contains('_') { "_" } else { "" };
    [
        row(&format!("{name}({ty}) int4"), |a| Ok(Datum::Int4(hashing::hash(a.value(0), a.ty(0))))),
        row(&format!("{name}{separator}extended({ty},int8) int8"), |a| {
            Ok(Datum::Int8(hashing::hash_extended(a.value(0), a.ty(0), a.int8(1)?)))
        }),
    ]
}

fn comparison(args: &Args<'_>) -> Result<Datum, ValueError> {
    Ok(Datum::Int4(compare(args)? as i32))
}

/// The order of both arguments, which may be numbers of two widths.
fn compare(args: &Args<'_>) -> Result<Ordering, ValueError> {
    let (a, b) = (args.value(0), args.value(1));
    let integer = |value: &Datum| match value {
        Datum::Int2(v) => Some(i64::from(*v)),
        Datum::Int4(v) => Some(i64::from(*v)),
        Datum::Int8(v) => Some(*v),
        _ => None,
    };
    if let (Some(a), Some(b)) = (integer(a), integer(b)) {
        return Ok(a.cmp(&b));
    }
    Ok(match (a, b) {
        (Datum::Float4(a), Datum::Float8(_)) => Datum::Float8(f64::from(*a)).sql_cmp(b),
        (Datum::Float8(_), Datum::Float4(b)) => a.sql_cmp(&Datum::Float8(f64::from(*b))),
        _ => types::value::order::compare(a, b, args.ty(0), args.call.collation)?,
    })
}
