//! Operator classes: over which types an index of an access method can be, by which names, with
//! PostgreSQL's oids.

use std::sync::LazyLock;

use common::error::Report;
use common::ids::Oid;
use common::object_name;
use common::sqlstate::SqlState;
use common::types::{SCALARS, Scalar, Shape, SqlType};
use common::user_types::extensions::{Extension, Extensions};

use crate::built_in::functions::{WELL_FORMED, lines};

/// What a class is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Accepted {
    Type(Scalar),
    Arrays,
    Enums,
    Ranges,
    Multiranges,
    /// Arrays of ltree.
    Paths,
}

impl Accepted {
    /// PostgreSQL's oid of the type, which is a pseudo-type for many of a kind.
    pub fn oid(self) -> Oid {
        match self {
            Self::Type(scalar) => scalar.oid(),
            Self::Arrays => Oid(2277),
            Self::Enums => Oid(3500),
            Self::Ranges => Oid(3831),
            Self::Multiranges => Oid(4537),
            Self::Paths => Scalar::Ltree.array_oid(),
        }
    }

    fn named(ty: &str) -> Self {
        match SCALARS.iter().find(|row| row.3 == ty) {
            Some(row) => Self::Type(row.0),
            None if ty == "anyenum" => Self::Enums,
            None if ty == "anyrange" => Self::Ranges,
            None => Self::Paths,
        }
    }

    fn takes(self, ty: SqlType) -> bool {
        match self {
            Self::Arrays => ty.is_array,
            Self::Paths => ty.is_array && ty.scalar == Scalar::Ltree,
            _ if ty.is_array => false,
            Self::Enums => matches!(ty.scalar, Scalar::Enum(_)),
            Self::Ranges => matches!(ty.scalar, Scalar::Range(_)),
            Self::Multiranges => matches!(ty.scalar, Scalar::Multirange(_)),
            Self::Type(scalar) => scalar == stored_as(ty.scalar) || scalar == ty.scalar,
        }
    }
}

/// The type whose classes a type uses.
fn stored_as(scalar: Scalar) -> Scalar {
    match scalar {
        Scalar::Varchar => Scalar::Text,
        Scalar::Cidr => Scalar::Inet,
        Scalar::Row(_) => Scalar::Record,
        object_name!() => Scalar::Oid,
        other => other,
    }
}

/// An operator class.
#[derive(Clone, Copy, Debug)]
pub struct OperatorClass {
    pub oid: Oid,
    pub name: &'static str,
    /// The access method.
    pub method: &'static str,
    pub family: Oid,
    pub accepted: Accepted,
    pub is_default: bool,
    pub extension: Option<Extension>,
}

const fn class(
    oid: u32,
    method: &'static str,
    name: &'static str,
    family: u32,
    accepted: Accepted,
) -> OperatorClass {
    OperatorClass {
        oid: Oid(oid),
        name,
        method,
        family: Oid(family),
        accepted,
        is_default: true,
        extension: None,
    }
}

const fn other(class: OperatorClass) -> OperatorClass {
    OperatorClass { is_default: false, ..class }
}

/// The built-in ones.
const BUILT_IN: &[OperatorClass] = &[
    class(10071, "btree", "tsvector_ops", 3626, Accepted::Type(Scalar::Tsvector)),
    class(10072, "gist", "tsvector_ops", 3655, Accepted::Type(Scalar::Tsvector)),
    class(10073, "gin", "tsvector_ops", 3659, Accepted::Type(Scalar::Tsvector)),
    class(10074, "btree", "tsquery_ops", 3683, Accepted::Type(Scalar::Tsquery)),
    class(10075, "gist", "tsquery_ops", 3702, Accepted::Type(Scalar::Tsquery)),
    class(1978, "btree", "int4_ops", 1976, Accepted::Type(Scalar::Int4)),
    class(1979, "btree", "int2_ops", 1976, Accepted::Type(Scalar::Int2)),
    class(1981, "btree", "oid_ops", 1989, Accepted::Type(Scalar::Oid)),
    class(3122, "btree", "date_ops", 434, Accepted::Type(Scalar::Date)),
    class(3123, "btree", "float8_ops", 1970, Accepted::Type(Scalar::Float8)),
    class(3124, "btree", "int8_ops", 1976, Accepted::Type(Scalar::Int8)),
    class(3125, "btree", "numeric_ops", 1988, Accepted::Type(Scalar::Numeric)),
    class(3126, "btree", "text_ops", 1994, Accepted::Type(Scalar::Text)),
    class(3127, "btree", "timestamptz_ops", 434, Accepted::Type(Scalar::Timestamptz)),
    class(3128, "btree", "timestamp_ops", 434, Accepted::Type(Scalar::Timestamp)),
    other(class(4217, "btree", "text_pattern_ops", 2095, Accepted::Type(Scalar::Text))),
    other(class(4218, "btree", "varchar_pattern_ops", 2095, Accepted::Type(Scalar::Text))),
    other(class(4219, "btree", "bpchar_pattern_ops", 2097, Accepted::Type(Scalar::Bpchar))),
    class(10000, "btree", "array_ops", 397, Accepted::Arrays),
    class(10002, "btree", "bit_ops", 423, Accepted::Type(Scalar::Bit)),
    class(10003, "btree", "bool_ops", 424, Accepted::Type(Scalar::Bool)),
    class(10004, "btree", "bpchar_ops", 426, Accepted::Type(Scalar::Bpchar)),
    class(10006, "btree", "bytea_ops", 428, Accepted::Type(Scalar::Bytea)),
    class(10007, "btree", "char_ops", 429, Accepted::Type(Scalar::Char)),
    other(class(10009, "btree", "cidr_ops", 1974, Accepted::Type(Scalar::Inet))),
    class(10012, "btree", "float4_ops", 1970, Accepted::Type(Scalar::Float4)),
    class(10015, "btree", "inet_ops", 1974, Accepted::Type(Scalar::Inet)),
    class(10022, "btree", "interval_ops", 1982, Accepted::Type(Scalar::Interval)),
    class(10024, "btree", "macaddr_ops", 1984, Accepted::Type(Scalar::Macaddr)),
    class(10026, "btree", "macaddr8_ops", 3371, Accepted::Type(Scalar::Macaddr8)),
    class(10028, "btree", "name_ops", 1994, Accepted::Type(Scalar::Name)),
    class(10034, "btree", "record_ops", 2994, Accepted::Type(Scalar::Record)),
    other(class(10036, "btree", "record_image_ops", 3194, Accepted::Type(Scalar::Record))),
    class(10038, "btree", "time_ops", 1996, Accepted::Type(Scalar::Time)),
    class(10041, "btree", "timetz_ops", 2000, Accepted::Type(Scalar::Timetz)),
    class(10043, "btree", "varbit_ops", 2002, Accepted::Type(Scalar::Varbit)),
    other(class(10044, "btree", "varchar_ops", 1994, Accepted::Type(Scalar::Text))),
    class(10047, "btree", "money_ops", 2099, Accepted::Type(Scalar::Money)),
    class(10050, "btree", "tid_ops", 2789, Accepted::Type(Scalar::Tid)),
    class(10053, "btree", "xid8_ops", 5067, Accepted::Type(Scalar::Xid8)),
    class(10065, "btree", "uuid_ops", 2968, Accepted::Type(Scalar::Uuid)),
    class(10067, "btree", "pg_lsn_ops", 3253, Accepted::Type(Scalar::PgLsn)),
    class(10069, "btree", "enum_ops", 3522, Accepted::Enums),
    class(10076, "btree", "range_ops", 3901, Accepted::Ranges),
    class(10080, "btree", "multirange_ops", 4199, Accepted::Multiranges),
    class(10088, "btree", "jsonb_ops", 4033, Accepted::Type(Scalar::Jsonb)),
    class(10064, "gin", "array_ops", 2745, Accepted::Arrays),
    class(10090, "gin", "jsonb_ops", 4036, Accepted::Type(Scalar::Jsonb)),
    other(class(10091, "gin", "jsonb_path_ops", 4037, Accepted::Type(Scalar::Jsonb))),
    other(class(10017, "gist", "inet_ops", 3550, Accepted::Type(Scalar::Inet))),
    class(10060, "gist", "box_ops", 2593, Accepted::Type(Scalar::Geometry(Shape::Box))),
    class(10061, "gist", "point_ops", 1029, Accepted::Type(Scalar::Geometry(Shape::Point))),
    class(10062, "gist", "poly_ops", 2594, Accepted::Type(Scalar::Geometry(Shape::Polygon))),
    class(10063, "gist", "circle_ops", 2595, Accepted::Type(Scalar::Geometry(Shape::Circle))),
    class(10078, "gist", "range_ops", 3919, Accepted::Ranges),
    class(10082, "gist", "multirange_ops", 6158, Accepted::Multiranges),
    class(10001, "hash", "array_ops", 627, Accepted::Arrays),
    class(10005, "hash", "bpchar_ops", 427, Accepted::Type(Scalar::Bpchar)),
    class(10008, "hash", "char_ops", 431, Accepted::Type(Scalar::Char)),
    other(class(10010, "hash", "cidr_ops", 1975, Accepted::Type(Scalar::Inet))),
    class(10011, "hash", "date_ops", 435, Accepted::Type(Scalar::Date)),
    class(10013, "hash", "float4_ops", 1971, Accepted::Type(Scalar::Float4)),
    class(10014, "hash", "float8_ops", 1971, Accepted::Type(Scalar::Float8)),
    class(10016, "hash", "inet_ops", 1975, Accepted::Type(Scalar::Inet)),
    class(10019, "hash", "int2_ops", 1977, Accepted::Type(Scalar::Int2)),
    class(10020, "hash", "int4_ops", 1977, Accepted::Type(Scalar::Int4)),
    class(10021, "hash", "int8_ops", 1977, Accepted::Type(Scalar::Int8)),
    class(10023, "hash", "interval_ops", 1983, Accepted::Type(Scalar::Interval)),
    class(10025, "hash", "macaddr_ops", 1985, Accepted::Type(Scalar::Macaddr)),
    class(10027, "hash", "macaddr8_ops", 3372, Accepted::Type(Scalar::Macaddr8)),
    class(10029, "hash", "name_ops", 1995, Accepted::Type(Scalar::Name)),
    class(10030, "hash", "numeric_ops", 1998, Accepted::Type(Scalar::Numeric)),
    class(10031, "hash", "oid_ops", 1990, Accepted::Type(Scalar::Oid)),
    class(10035, "hash", "record_ops", 6194, Accepted::Type(Scalar::Record)),
    class(10037, "hash", "text_ops", 1995, Accepted::Type(Scalar::Text)),
    class(10039, "hash", "time_ops", 1997, Accepted::Type(Scalar::Time)),
    class(10040, "hash", "timestamptz_ops", 1999, Accepted::Type(Scalar::Timestamptz)),
    class(10042, "hash", "timetz_ops", 2001, Accepted::Type(Scalar::Timetz)),
    other(class(10045, "hash", "varchar_ops", 1995, Accepted::Type(Scalar::Text))),
    class(10046, "hash", "timestamp_ops", 2040, Accepted::Type(Scalar::Timestamp)),
    class(10048, "hash", "bool_ops", 2222, Accepted::Type(Scalar::Bool)),
    class(10049, "hash", "bytea_ops", 2223, Accepted::Type(Scalar::Bytea)),
    class(10051, "hash", "xid_ops", 2225, Accepted::Type(Scalar::Xid)),
    class(10052, "hash", "xid8_ops", 5032, Accepted::Type(Scalar::Xid8)),
    class(10054, "hash", "cid_ops", 2226, Accepted::Type(Scalar::Cid)),
    class(10055, "hash", "tid_ops", 2227, Accepted::Type(Scalar::Tid)),
    other(class(10056, "hash", "text_pattern_ops", 2229, Accepted::Type(Scalar::Text))),
    other(class(10057, "hash", "varchar_pattern_ops", 2229, Accepted::Type(Scalar::Text))),
    other(class(10058, "hash", "bpchar_pattern_ops", 2231, Accepted::Type(Scalar::Bpchar))),
    class(10066, "hash", "uuid_ops", 2969, Accepted::Type(Scalar::Uuid)),
    class(10068, "hash", "pg_lsn_ops", 3254, Accepted::Type(Scalar::PgLsn)),
    class(10070, "hash", "enum_ops", 3523, Accepted::Enums),
    class(10077, "hash", "range_ops", 3903, Accepted::Ranges),
    class(10081, "hash", "multirange_ops", 4225, Accepted::Multiranges),
    class(10089, "hash", "jsonb_ops", 4034, Accepted::Type(Scalar::Jsonb)),
    class(10018, "spgist", "inet_ops", 3794, Accepted::Type(Scalar::Inet)),
    class(10079, "spgist", "range_ops", 3474, Accepted::Ranges),
    class(10083, "spgist", "box_ops", 5000, Accepted::Type(Scalar::Geometry(Shape::Box))),
    class(10084, "spgist", "quad_point_ops", 4015, Accepted::Type(Scalar::Geometry(Shape::Point))),
    other(class(
        10085,
        "spgist",
        "kd_point_ops",
        4016,
        Accepted::Type(Scalar::Geometry(Shape::Point)),
    )),
    class(10086, "spgist", "text_ops", 4017, Accepted::Type(Scalar::Text)),
    class(10087, "spgist", "poly_ops", 5008, Accepted::Type(Scalar::Geometry(Shape::Polygon))),
];

/// All of them. Each class of an extension is a family of its own.
pub static CLASSES: LazyLock<Vec<OperatorClass>> = LazyLock::new(|| {
    const FIRST: u32 = 15_030;
    let of_extension = |(words, oid): (Vec<&'static str>, u32)| {
        let [extension, method, name, ty, is_default] = words[..] else {
            unreachable!("{WELL_FORMED}")
        };
        OperatorClass {
            is_default: is_default == "t",
            extension: Extension::named(extension),
            ..class(oid, method, name, oid, Accepted::named(ty))
        }
    };
    BUILT_IN
        .iter()
        .copied()
        .chain(brin_classes().map(|(class, _)| class))
        .chain(lines(include_str!("extension_classes.txt")).zip(FIRST..).map(of_extension))
        .collect()
});

/// The classes of BRIN, each with the name of its family.
pub fn brin_classes() -> impl Iterator<Item = (OperatorClass, &'static str)> {
    lines(include_str!("brin_classes.txt")).map(|words| {
        let [oid, name, family, family_name, ty, is_default] = words[..] else {
            unreachable!("{WELL_FORMED}")
        };
        let [oid, family] = [oid, family].map(|number| number.parse::<u32>().expect(WELL_FORMED));
        let class = class(oid, "brin", name, family, Accepted::named(ty));
        (OperatorClass { is_default: is_default == "t", ..class }, family_name)
    })
}

/// The class that an index over a type has when none is named.
pub fn default_of(method: &str, ty: SqlType) -> Option<&'static OperatorClass> {
    CLASSES
        .iter()
        .find(|class| class.method == method && class.is_default && class.accepted.takes(ty))
}

/// A class by name, among those of an access method.
pub fn named(method: &str, name: &str) -> Option<&'static OperatorClass> {
    CLASSES.iter().find(|class| class.method == method && class.name == name)
}

/// Whether a class takes other values for equal than their type does. Keys and ranges always
/// compare as the type.
pub fn has_other_equality(name: &str, ty: SqlType) -> bool {
    let Some(Accepted::Type(own)) = named("btree", name).map(|class| class.accepted) else {
        return false;
    };
    match (own, stored_as(ty.scalar)) {
        _ if ty.is_array => false,
        (Scalar::Record, Scalar::Record) => name == "record_image_ops",
        (Scalar::Text, Scalar::Citext) | (Scalar::Bpchar, Scalar::Text | Scalar::Citext) => true,
        _ => false,
    }
}

/// Whether an index of the method can be over a type, with the class that is named or the usual
/// one.
pub fn check(
    method: &str,
    name: Option<&str>,
    ty: SqlType,
    extensions: Extensions,
) -> Result<(), Report> {
    let is_there = |class: &OperatorClass| extensions.has(class.extension);
    let shown = ty.without_typmod();
    let Some(name) = name else {
        if default_of(method, ty).is_some_and(is_there) {
            return Ok(());
        }
        let message = format!(
            "data type {shown} has no default operator class for access method \"{method}\""
        );
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message).with_hint(
            "You must specify an operator class for the index or define a default operator class \
             for the data type.",
        ));
    };
    // A citext is a text to the classes of text.
    let takes = |class: &OperatorClass| {
        class.accepted.takes(ty)
            || ty == Scalar::Citext.into() && class.accepted == Accepted::Type(Scalar::Text)
    };
    if CLASSES.iter().any(|class| {
        class.method == method && class.name == name && takes(class) && is_there(class)
    }) {
        return Ok(());
    }
    if named(method, name).is_some_and(is_there) {
        let message = format!("operator class \"{name}\" does not accept data type {shown}");
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let message =
        format!("operator class \"{name}\" does not exist for access method \"{method}\"");
    Err(Report::new(SqlState::UNDEFINED_OBJECT, message))
}

/// 22023 unless a class has a parameter, and a value is in its range.
pub fn check_parameter(class: &str, name: &str, value: &str) -> Result<(), Report> {
    let invalid = |message| Report::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let parameters: &[(&str, f64, f64)] = match class {
        "gist_trgm_ops" | "tsvector_ops" | "gist_hstore_ops" | "gist__ltree_ops" => {
            &[("siglen", 1.0, 2024.0)]
        }
        "gist_ltree_ops" => &[("siglen", 4.0, 2024.0)],
        _ if class.ends_with("_minmax_multi_ops") => &[("values_per_range", 8.0, 256.0)],
        _ if class.ends_with("_bloom_ops") => &[
            ("n_distinct_per_range", -1.0, i32::MAX as f64),
            ("false_positive_rate", 0.0001, 0.25),
        ],
        _ => return Err(invalid(format!("operator class {class} has no options"))),
    };
    let known = parameters.iter().find(|known| known.0 == name);
    let (_, low, high) =
        known.ok_or_else(|| invalid(format!("unrecognized parameter \"{name}\"")))?;
    match value.parse::<f64>() {
        Ok(number) if (*low..=*high).contains(&number) => Ok(()),
        Ok(_) => Err(invalid(format!("value {value} out of bounds for option \"{name}\""))
            .with_detail(format!("Valid values are between \"{low}\" and \"{high}\"."))),
        Err(_) => Err(invalid(format!("invalid value for option \"{name}\": {value}"))),
    }
}
