//! PostgreSQL's types: identifiers, names, modifiers, and the Arrow type that carries each in a
//! batch.
//!
//! | type | Arrow | remark |
//! | --- | --- | --- |
//! | an enum | Int64 | see [`crate::enums`] |
//! | bool, int2/4/8, float4/8 | Boolean, Int16/32/64, Float32/64 | |
//! | numeric(p,s), p <= 38, 0 <= s <= p | Decimal128(p, s) | NaN is the largest value, [`crate::numeric::Numeric::UNSCALED_NAN`] |
//! | numeric, any other | Binary | [`crate::numeric::Numeric::to_sortable`]: byte order is numeric order |
//! | text, varchar, bpchar, name, "char", json, jsonb, jsonpath, xml, cstring, unknown | Utf8 | bpchar is blank-padded; jsonb and jsonpath are canonical text |
//! | bytea | Binary | |
//! | record, row types | Binary | see [`crate::composites`] |
//! | timetz, inet, cidr, macaddr, macaddr8, pg_lsn, tid, xid8, ranges, multiranges | Binary | byte order is their order (but see [`crate::ranges`]); see the crate `types` |
//! | point, lseg, box, path, polygon, line, circle; pg_snapshot | Binary | the wire form; without an order |
//! | tsvector, tsquery, hstore | Binary | the wire form |
//! | ltree, lquery, ltxtquery | Binary | canonical text |
//! | vector, halfvec, sparsevec | Binary | see [`crate::vectors`] |
//! | citext | Utf8 | compared in lower case |
//! | money | Int64 | hundredths |
//! | bit, varbit | Utf8 | of 0 and 1 |
//! | uuid | FixedSizeBinary(16) | |
//! | date | Date32 | days since 1970-01-01; i32::MIN/MAX are -infinity/infinity |
//! | time | Time64(us) | |
//! | timestamp | Timestamp(us) | since 1970-01-01; i64::MIN/MAX are -infinity/infinity |
//! | timestamptz | Timestamp(us, "UTC") | likewise |
//! | interval | Interval(MonthDayNano) | |
//! | oid, reg*, xid, cid | UInt32 | |
//! | T\[\] | Binary | the form of [`crate::row`], dimensions and all |
//!
//! Arrow types do not distinguish text from json: code that needs the SQL type keeps it beside the
//! batch.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use serde::{Deserialize, Serialize};

use crate::collations::Collation;
use crate::composites::RowType;
use crate::enums::EnumType;
use crate::ids::Oid;
use crate::interned::Interned;
use crate::ranges::RangeKind;
use crate::type_aliases::{InnerArrays, TypeAlias};
use crate::vectors::VectorKind;

/// A scalar type of PostgreSQL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Scalar {
    Bool,
    Bytea,
    /// The one-byte type `"char"`.
    Char,
    Name,
    Int8,
    Int2,
    Int4,
    Text,
    Oid,
    Regproc,
    Regclass,
    Regtype,
    Regnamespace,
    Regrole,
    Json,
    Float4,
    Float8,
    /// A literal whose type is not decided yet.
    Unknown,
    /// `char(n)`.
    Bpchar,
    Varchar,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Numeric,
    Uuid,
    Jsonb,
    Jsonpath,
    /// The result of a function that returns nothing: an empty text.
    Void,
    /// A row of which nothing is known before it is there.
    Record,
    /// `time with time zone`.
    Timetz,
    Inet,
    Cidr,
    Macaddr,
    Macaddr8,
    /// A position in the server's log.
    PgLsn,
    Bit,
    Varbit,
    Range(RangeKind),
    Multirange(RangeKind),
    /// A type of CREATE TYPE … AS ENUM.
    Enum(EnumType),
    /// A row: of a type with a name, or an anonymous one whose shape is known.
    Row(RowType),
    /// A function with the types of its arguments.
    Regprocedure,
    /// An operator by its name alone.
    Regoper,
    /// An operator with the types of its operands.
    Regoperator,
    /// A collation by its name.
    Regcollation,
    Geometry(Shape),
    /// A transaction's number, of 32 bits.
    Xid,
    /// A command's number in its transaction.
    Cid,
    /// The position of a row version: a block and a number in it.
    Tid,
    /// A transaction's number, of 64 bits.
    Xid8,
    /// Which transactions were over at a moment.
    Snapshot,
    /// The same by its older name.
    TxidSnapshot,
    Money,
    /// Only in the type of an array whose elements are arrays; [`SqlType::element`] gives theirs.
    Array(Interned<InnerArrays>),
    Tsvector,
    Tsquery,
    /// A text search configuration by its name.
    Regconfig,
    /// A text search dictionary by its name.
    Regdictionary,
    /// This and the following belong to extensions ([`crate::user_types::extensions`]).
    Citext,
    Hstore,
    Ltree,
    Lquery,
    Ltxtquery,
    /// The pseudo-type that input functions take and output functions return.
    Cstring,
    Xml,
    Vector(VectorKind),
}

/// The types of geometry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Shape {
    Point,
    Lseg,
    Path,
    Box,
    Polygon,
    Line,
    Circle,
}

/// As a pattern: the types other than bytea and rows whose values travel as bytes that only their
/// own functions read.
#[macro_export]
macro_rules! byte_form {
    () => {
        $crate::types::Scalar::Timetz
            | $crate::types::Scalar::Inet
            | $crate::types::Scalar::Cidr
            | $crate::types::Scalar::Macaddr
            | $crate::types::Scalar::Macaddr8
            | $crate::types::Scalar::PgLsn
            | $crate::types::Scalar::Range(_)
            | $crate::types::Scalar::Multirange(_)
            | $crate::types::Scalar::Geometry(_)
            | $crate::types::Scalar::Tid
            | $crate::types::Scalar::Xid8
            | $crate::types::Scalar::Snapshot
            | $crate::types::Scalar::TxidSnapshot
            | $crate::types::Scalar::Tsvector
            | $crate::types::Scalar::Tsquery
            | $crate::types::Scalar::Hstore
            | $crate::types::Scalar::Ltree
            | $crate::types::Scalar::Lquery
            | $crate::types::Scalar::Ltxtquery
            | $crate::types::Scalar::Vector(_)
    };
}

/// As a pattern: the types whose values are oids of objects, written by the objects' names.
#[macro_export]
macro_rules! object_name {
    () => {
        $crate::types::Scalar::Regproc
            | $crate::types::Scalar::Regclass
            | $crate::types::Scalar::Regtype
            | $crate::types::Scalar::Regnamespace
            | $crate::types::Scalar::Regrole
            | $crate::types::Scalar::Regprocedure
            | $crate::types::Scalar::Regoper
            | $crate::types::Scalar::Regoperator
            | $crate::types::Scalar::Regcollation
            | $crate::types::Scalar::Regconfig
            | $crate::types::Scalar::Regdictionary
    };
}

/// (scalar, oid, array oid, name in pg_type, name in SQL, fixed width or -1, category, preferred in
/// its category)
type ScalarRow = (Scalar, u32, u32, &'static str, &'static str, i16, char, bool);

/// PostgreSQL's pg_type, as far as it is here.
pub const SCALARS: &[ScalarRow] = &[
    (Scalar::Bool, 16, 1000, "bool", "boolean", 1, 'B', true),
    (Scalar::Bytea, 17, 1001, "bytea", "bytea", -1, 'U', false),
    (Scalar::Char, 18, 1002, "char", "\"char\"", 1, 'Z', false),
    (Scalar::Name, 19, 1003, "name", "name", 64, 'S', false),
    (Scalar::Int8, 20, 1016, "int8", "bigint", 8, 'N', false),
    (Scalar::Int2, 21, 1005, "int2", "smallint", 2, 'N', false),
    (Scalar::Int4, 23, 1007, "int4", "integer", 4, 'N', false),
    (Scalar::Regproc, 24, 1008, "regproc", "regproc", 4, 'N', false),
    (Scalar::Text, 25, 1009, "text", "text", -1, 'S', true),
    (Scalar::Oid, 26, 1028, "oid", "oid", 4, 'N', true),
    (Scalar::Json, 114, 199, "json", "json", -1, 'U', false),
    (Scalar::Xml, 142, 143, "xml", "xml", -1, 'U', false),
    (Scalar::Float4, 700, 1021, "float4", "real", 4, 'N', false),
    (Scalar::Float8, 701, 1022, "float8", "double precision", 8, 'N', true),
    (Scalar::Unknown, 705, 0, "unknown", "unknown", -2, 'X', false),
    (Scalar::Bpchar, 1042, 1014, "bpchar", "character", -1, 'S', false),
    (Scalar::Varchar, 1043, 1015, "varchar", "character varying", -1, 'S', false),
    (Scalar::Date, 1082, 1182, "date", "date", 4, 'D', false),
    (Scalar::Time, 1083, 1183, "time", "time without time zone", 8, 'D', false),
    (Scalar::Timestamp, 1114, 1115, "timestamp", "timestamp without time zone", 8, 'D', false),
    (Scalar::Timestamptz, 1184, 1185, "timestamptz", "timestamp with time zone", 8, 'D', true),
    (Scalar::Interval, 1186, 1187, "interval", "interval", 16, 'T', true),
    (Scalar::Numeric, 1700, 1231, "numeric", "numeric", -1, 'N', false),
    (Scalar::Regclass, 2205, 2210, "regclass", "regclass", 4, 'N', false),
    (Scalar::Regtype, 2206, 2211, "regtype", "regtype", 4, 'N', false),
    (Scalar::Record, 2249, 2287, "record", "record", -1, 'P', false),
    (Scalar::Cstring, 2275, 1263, "cstring", "cstring", -2, 'P', false),
    (Scalar::Void, 2278, 0, "void", "void", 4, 'P', false),
    (Scalar::Uuid, 2950, 2951, "uuid", "uuid", 16, 'U', false),
    (Scalar::Jsonb, 3802, 3807, "jsonb", "jsonb", -1, 'U', false),
    (Scalar::Jsonpath, 4072, 4073, "jsonpath", "jsonpath", -1, 'U', false),
    (Scalar::Cidr, 650, 651, "cidr", "cidr", -1, 'I', false),
    (Scalar::Macaddr, 829, 1040, "macaddr", "macaddr", 6, 'U', false),
    (Scalar::Inet, 869, 1041, "inet", "inet", -1, 'I', true),
    (Scalar::Timetz, 1266, 1270, "timetz", "time with time zone", 12, 'D', false),
    (Scalar::Bit, 1560, 1561, "bit", "bit", -1, 'V', false),
    (Scalar::Varbit, 1562, 1563, "varbit", "bit varying", -1, 'V', true),
    (Scalar::Range(RangeKind::Int4), 3904, 3905, "int4range", "int4range", -1, 'R', false),
    (Scalar::Range(RangeKind::Num), 3906, 3907, "numrange", "numrange", -1, 'R', false),
    (Scalar::Range(RangeKind::Ts), 3908, 3909, "tsrange", "tsrange", -1, 'R', false),
    (Scalar::Range(RangeKind::Tstz), 3910, 3911, "tstzrange", "tstzrange", -1, 'R', false),
    (Scalar::Range(RangeKind::Date), 3912, 3913, "daterange", "daterange", -1, 'R', false),
    (Scalar::Range(RangeKind::Int8), 3926, 3927, "int8range", "int8range", -1, 'R', false),
    (
        Scalar::Multirange(RangeKind::Int4),
        4451,
        6150,
        "int4multirange",
        "int4multirange",
        -1,
        'R',
        false,
    ),
    (
        Scalar::Multirange(RangeKind::Num),
        4532,
        6151,
        "nummultirange",
        "nummultirange",
        -1,
        'R',
        false,
    ),
    (Scalar::Multirange(RangeKind::Ts), 4533, 6152, "tsmultirange", "tsmultirange", -1, 'R', false),
    (
        Scalar::Multirange(RangeKind::Tstz),
        4534,
        6153,
        "tstzmultirange",
        "tstzmultirange",
        -1,
        'R',
        false,
    ),
    (
        Scalar::Multirange(RangeKind::Date),
        4535,
        6155,
        "datemultirange",
        "datemultirange",
        -1,
        'R',
        false,
    ),
    (
        Scalar::Multirange(RangeKind::Int8),
        4536,
        6157,
        "int8multirange",
        "int8multirange",
        -1,
        'R',
        false,
    ),
    (Scalar::Macaddr8, 774, 775, "macaddr8", "macaddr8", 8, 'U', false),
    (Scalar::PgLsn, 3220, 3221, "pg_lsn", "pg_lsn", 8, 'U', false),
    (Scalar::Regnamespace, 4089, 4090, "regnamespace", "regnamespace", 4, 'N', false),
    (Scalar::Regprocedure, 2202, 2207, "regprocedure", "regprocedure", 4, 'N', false),
    (Scalar::Regoper, 2203, 2208, "regoper", "regoper", 4, 'N', false),
    (Scalar::Regoperator, 2204, 2209, "regoperator", "regoperator", 4, 'N', false),
    (Scalar::Regrole, 4096, 4097, "regrole", "regrole", 4, 'N', false),
    (Scalar::Regcollation, 4191, 4192, "regcollation", "regcollation", 4, 'N', false),
    (Scalar::Geometry(Shape::Point), 600, 1017, "point", "point", 16, 'G', false),
    (Scalar::Geometry(Shape::Lseg), 601, 1018, "lseg", "lseg", 32, 'G', false),
    (Scalar::Geometry(Shape::Path), 602, 1019, "path", "path", -1, 'G', false),
    (Scalar::Geometry(Shape::Box), 603, 1020, "box", "box", 32, 'G', false),
    (Scalar::Geometry(Shape::Polygon), 604, 1027, "polygon", "polygon", -1, 'G', false),
    (Scalar::Geometry(Shape::Line), 628, 629, "line", "line", 24, 'G', false),
    (Scalar::Geometry(Shape::Circle), 718, 719, "circle", "circle", 24, 'G', false),
    (Scalar::Tid, 27, 1010, "tid", "tid", 6, 'U', false),
    (Scalar::Xid, 28, 1011, "xid", "xid", 4, 'U', false),
    (Scalar::Cid, 29, 1012, "cid", "cid", 4, 'U', false),
    (Scalar::Xid8, 5069, 271, "xid8", "xid8", 8, 'U', false),
    (Scalar::Snapshot, 5038, 5039, "pg_snapshot", "pg_snapshot", -1, 'U', false),
    (Scalar::TxidSnapshot, 2970, 2949, "txid_snapshot", "txid_snapshot", -1, 'U', false),
    (Scalar::Money, 790, 791, "money", "money", 8, 'N', false),
    (Scalar::Tsvector, 3614, 3643, "tsvector", "tsvector", -1, 'U', false),
    (Scalar::Tsquery, 3615, 3645, "tsquery", "tsquery", -1, 'U', false),
    (Scalar::Regconfig, 3734, 3735, "regconfig", "regconfig", 4, 'N', false),
    (Scalar::Regdictionary, 3769, 3770, "regdictionary", "regdictionary", 4, 'N', false),
    (Scalar::Citext, 15001, 15002, "citext", "citext", -1, 'S', false),
    (Scalar::Hstore, 15003, 15004, "hstore", "hstore", -1, 'U', false),
    (Scalar::Ltree, 15005, 15006, "ltree", "ltree", -1, 'U', false),
    (Scalar::Lquery, 15007, 15008, "lquery", "lquery", -1, 'U', false),
    (Scalar::Ltxtquery, 15009, 15010, "ltxtquery", "ltxtquery", -1, 'U', false),
    (Scalar::Vector(VectorKind::Single), 15011, 15012, "vector", "vector", -1, 'U', false),
    (Scalar::Vector(VectorKind::Half), 15013, 15014, "halfvec", "halfvec", -1, 'U', false),
    (Scalar::Vector(VectorKind::Sparse), 15015, 15016, "sparsevec", "sparsevec", -1, 'U', false),
];

impl Scalar {
    /// Its row in pg_type.
    fn row(self) -> ScalarRow {
        macro_rules! made {
            ($of:expr, $width:expr, $category:expr) => {
                (
                    self,
                    $of.oid.0,
                    $of.array_oid.0,
                    &$of.name,
                    &$of.display_name,
                    $width,
                    $category,
                    false,
                )
            };
        }
        match self {
            Self::Enum(ty) => made!(ty.definition(), 4, 'E'),
            Self::Row(ty) => {
                made!(ty.definition(), -1, if ty.definition().is_anonymous() { 'P' } else { 'C' })
            }
            Self::Range(RangeKind::Made(ty)) => made!(ty.definition().range, -1, 'R'),
            Self::Multirange(RangeKind::Made(ty)) => made!(ty.definition().multirange, -1, 'R'),
            Self::Array(ty) => made!(ty.definition().domain.definition(), -1, 'A'),
            _ => *SCALARS
                .iter()
                .find(|row| row.0 == self)
                .expect("every other scalar has a row in SCALARS; a test checks it"),
        }
    }

    /// The type's identifier in pg_type.
    pub fn oid(self) -> Oid {
        Oid(self.row().1)
    }

    /// The identifier of the array type over this type; 0 where there is none.
    pub fn array_oid(self) -> Oid {
        Oid(self.row().2)
    }

    /// pg_type.typname.
    pub fn internal_name(self) -> &'static str {
        self.row().3
    }

    /// The name in SQL, without a modifier.
    fn sql_name(self) -> &'static str {
        self.row().4
    }

    /// pg_type.typlen.
    pub fn width(self) -> i16 {
        self.row().5
    }

    /// pg_type.typcategory.
    pub fn category(self) -> char {
        self.row().6
    }

    /// pg_type.typispreferred.
    pub fn is_preferred(self) -> bool {
        self.row().7
    }

    /// Whether it carries a definition, and is none of [`SCALARS`].
    pub fn is_made(self) -> bool {
        matches!(self, Self::Enum(_) | Self::Row(_) | Self::Array(_))
            || matches!(self.range_kind(), Some(RangeKind::Made(_)))
    }

    /// Which ranges its values are, or are made of.
    pub fn range_kind(self) -> Option<RangeKind> {
        if let Self::Range(kind) | Self::Multirange(kind) = self { Some(kind) } else { None }
    }

    /// Whether values are rows.
    pub fn is_row(self) -> bool {
        matches!(self, Self::Record | Self::Row(_))
    }
}

/// A type of a column or an expression: a scalar or an array of it, with PostgreSQL's type modifier
/// (-1 for none).
///
/// Types are equal whatever users call them: a value of a domain is one of the type that the domain
/// is made over.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SqlType {
    pub scalar: Scalar,
    pub is_array: bool,
    /// As in pg_attribute.atttypmod: varchar(n) is n + 4, numeric(p,s) is ((p << 16) | s) + 4,
    /// timestamp(n) is n.
    pub typmod: i32,
    /// What the values, or an array's elements, are called if that is another name.
    #[serde(default)]
    pub alias: Option<TypeAlias>,
}

impl PartialEq for SqlType {
    fn eq(&self, other: &Self) -> bool {
        (self.scalar, self.is_array, self.typmod) == (other.scalar, other.is_array, other.typmod)
    }
}

impl Eq for SqlType {}

impl Hash for SqlType {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.scalar, self.is_array, self.typmod).hash(state);
    }
}

impl From<Scalar> for SqlType {
    fn from(scalar: Scalar) -> Self {
        Self { scalar, is_array: false, typmod: -1, alias: None }
    }
}

/// The modifier that makes `int2vector` of smallint[] and `oidvector` of oid[]: types of system
/// catalogs that are arrays with subscripts from 0 and another text form. A vector casts
/// implicitly to the array, and the array only explicitly to it.
const VECTOR: i32 = -2;
/// Their oids and names, with their elements.
const VECTORS: [(Scalar, u32, &str); 2] =
    [(Scalar::Int2, 22, "int2vector"), (Scalar::Oid, 30, "oidvector")];

impl SqlType {
    /// `int2vector` or `oidvector`, by name.
    pub fn vector_named(name: &str) -> Option<Self> {
        let (scalar, ..) = VECTORS.into_iter().find(|vector| vector.2 == name)?;
        Some(Self { scalar, is_array: true, typmod: VECTOR, alias: None })
    }

    /// Whether it is one of these.
    #[inline]
    pub fn is_vector(self) -> bool {
        self.is_array && self.vector().is_some()
    }

    fn vector(self) -> Option<(Scalar, u32, &'static str)> {
        VECTORS
            .into_iter()
            .find(|vector| self.is_array && self.typmod == VECTOR && vector.0 == self.scalar)
    }

    /// The modifier as the system catalogs show it: a domain or a vector has none.
    pub fn declared_typmod(self) -> i32 {
        if self.alias.is_some() { -1 } else { self.typmod.max(-1) }
    }

    /// The modifier as the protocol reports it.
    pub fn reported_typmod(self) -> i32 {
        match self.alias.map(TypeAlias::definition) {
            Some(domain) if !self.is_array || domain.of_arrays => {
                domain.typmod.unwrap_or(self.typmod)
            }
            None if !self.is_vector() => self.typmod,
            _ => -1,
        }
    }

    /// The type with a modifier.
    pub fn with_typmod(scalar: Scalar, typmod: i32) -> Self {
        Self { scalar, is_array: false, typmod, alias: None }
    }

    /// The array type over this type; the modifier is the elements'.
    pub fn array_of(element: Self) -> Self {
        match element.alias.filter(|_| element.is_domain_over_arrays()) {
            Some(domain) => {
                let scalar = Scalar::Array(Interned::intern(InnerArrays {
                    domain,
                    base: element.without_alias(),
                }));
                Self { is_array: true, ..scalar.into() }
            }
            None => Self { is_array: true, ..element },
        }
    }

    /// The type of an array's elements; the type itself when it is no array.
    pub fn element(self) -> Self {
        match self.scalar {
            Scalar::Array(of) => {
                Self { alias: Some(of.definition().domain), ..of.definition().base }
            }
            _ if self.is_vector() => self.scalar.into(),
            _ => Self {
                is_array: false,
                alias: self.alias.filter(|_| !self.is_domain_over_arrays()),
                ..self
            },
        }
    }

    /// Whether the values are arrays that have a name of their own, and so can be elements of
    /// arrays.
    pub fn is_domain_over_arrays(self) -> bool {
        self.alias.is_some_and(|alias| alias.definition().of_arrays)
    }

    /// The type that the server was born with, of the same values.
    pub fn without_alias(self) -> Self {
        Self { alias: None, ..self }
    }

    /// The domain or the like that the values are of, or the type of arrays of it.
    pub fn alias_oid(self) -> Option<Oid> {
        (self.alias.is_some() || matches!(self.scalar, Scalar::Array(_))).then(|| self.oid())
    }

    /// The collation that its domain gives to texts, if that is not the database's.
    pub fn domain_collation(self) -> Option<Collation> {
        self.alias?.definition().collation
    }

    /// The identifier that is reported to clients: for a domain, that of its base type.
    pub fn reported_oid(self) -> Oid {
        match self.alias.map(TypeAlias::definition) {
            Some(alias) if !self.is_array || alias.of_arrays => alias.reported_oid,
            _ => self.oid(),
        }
    }

    /// `numeric(precision, scale)`.
    pub fn numeric(precision: u16, scale: i16) -> Self {
        Self::with_typmod(
            Scalar::Numeric,
            ((i32::from(precision) << 16) | (i32::from(scale) & 0x7ff)) + 4,
        )
    }

    /// The identifier in pg_type.
    pub fn oid(self) -> Oid {
        if let Some(alias) = self.alias.map(TypeAlias::definition) {
            return if self.is_array && !alias.of_arrays { alias.array_oid } else { alias.oid };
        }
        match self.vector() {
            Some((_, oid, _)) => Oid(oid),
            None if self.is_array => self.scalar.array_oid(),
            None => self.scalar.oid(),
        }
    }

    /// The type with that identifier, without a modifier; `None` when it is not here.
    pub fn from_oid(oid: Oid) -> Option<Self> {
        if let Some((_, _, name)) = VECTORS.into_iter().find(|vector| vector.1 == oid.0) {
            return Self::vector_named(name);
        }
        crate::composites::built_in(oid)
    }

    /// The same type without its modifier. A vector stays one.
    pub fn without_typmod(self) -> Self {
        if self.typmod == VECTOR { self } else { Self { typmod: -1, ..self } }
    }

    /// Precision and scale of a `numeric(p, s)`; `None` for a bare numeric and any other type.
    pub fn numeric_precision_scale(self) -> Option<(u16, i16)> {
        if self.scalar != Scalar::Numeric || self.typmod < 4 {
            return None;
        }
        let bits = self.typmod - 4;
        let precision = u16::try_from((bits >> 16) & 0xffff).ok()?;
        let scale = i16::try_from(((bits & 0x7ff) ^ 1024) - 1024).ok()?;
        Some((precision, scale))
    }

    /// The declared length of a varchar(n) or char(n); `None` without one.
    pub fn char_length(self) -> Option<usize> {
        match self.scalar {
            Scalar::Varchar | Scalar::Bpchar if self.typmod >= 4 => {
                usize::try_from(self.typmod - 4).ok()
            }
            _ => None,
        }
    }

    /// What comes between the elements of an array in its text.
    pub fn delimiter(self) -> u8 {
        if self.scalar == Scalar::Geometry(Shape::Box) { b';' } else { b',' }
    }

    /// Whether values travel as Decimal128.
    pub fn is_decimal128(self) -> bool {
        matches!(self.numeric_precision_scale(), Some((p, s))
            if p <= 38 && s >= 0 && s.unsigned_abs() <= p)
    }

    /// The definition of a row's type; `None` for arrays, for rows of which nothing is known, and
    /// for what is no row.
    pub fn row_definition(self) -> Option<&'static crate::composites::RowDefinition> {
        match self.scalar {
            Scalar::Row(ty) if !self.is_array => Some(ty.definition()),
            _ => None,
        }
    }

    /// The Arrow type that carries this type in a batch.
    pub fn arrow(self) -> DataType {
        if self.is_array {
            return DataType::Binary;
        }
        match self.scalar {
            Scalar::Bool => DataType::Boolean,
            Scalar::Int2 => DataType::Int16,
            Scalar::Int4 => DataType::Int32,
            Scalar::Int8 | Scalar::Enum(_) | Scalar::Money => DataType::Int64,
            Scalar::Float4 => DataType::Float32,
            Scalar::Float8 => DataType::Float64,
            Scalar::Numeric => match self.numeric_precision_scale() {
                Some((p, s)) if self.is_decimal128() => DataType::Decimal128(
                    u8::try_from(p).unwrap_or(38),
                    i8::try_from(s).unwrap_or(0),
                ),
                _ => DataType::Binary,
            },
            Scalar::Bytea | byte_form!() => DataType::Binary,
            Scalar::Record | Scalar::Row(_) | Scalar::Array(_) => DataType::Binary,
            Scalar::Uuid => DataType::FixedSizeBinary(16),
            Scalar::Date => DataType::Date32,
            Scalar::Time => DataType::Time64(TimeUnit::Microsecond),
            Scalar::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Scalar::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            Scalar::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            Scalar::Oid | Scalar::Xid | Scalar::Cid | object_name!() => DataType::UInt32,
            Scalar::Void
            | Scalar::Cstring
            | Scalar::Text
            | Scalar::Varchar
            | Scalar::Bpchar
            | Scalar::Citext
            | Scalar::Name
            | Scalar::Char
            | Scalar::Json
            | Scalar::Jsonb
            | Scalar::Jsonpath
            | Scalar::Xml
            | Scalar::Unknown
            | Scalar::Bit
            | Scalar::Varbit => DataType::Utf8,
        }
    }

    /// The Arrow type of a list of such values: what a set is before its rows are extracted from
    /// it.
    pub fn arrow_list(self) -> DataType {
        DataType::List(Arc::new(Field::new("item", self.arrow(), true)))
    }

    /// The name as `format_type` prints it: `character varying(20)`, `numeric(10,2)`, `integer[]`.
    pub fn display_name(self) -> String {
        if let Some(alias) = self.alias.map(TypeAlias::definition) {
            return format!(
                "{}{}",
                alias.display_name,
                if self.is_array && !alias.of_arrays { "[]" } else { "" }
            );
        }
        if let Some((_, _, name)) = self.vector() {
            return name.to_owned();
        }
        let base = self.scalar.sql_name();
        let mut name = match (self.scalar, self.typmod) {
            (Scalar::Varchar | Scalar::Bpchar, n) if n >= 4 => format!("{base}({})", n - 4),
            (Scalar::Bpchar, _) => "bpchar".to_owned(),
            (Scalar::Numeric, n) if n >= 4 => {
                let (p, s) = self.numeric_precision_scale().unwrap_or((0, 0));
                format!("numeric({p},{s})")
            }
            (Scalar::Bit | Scalar::Varbit | Scalar::Vector(_), n) if n >= 0 => {
                format!("{base}({n})")
            }
            (Scalar::Bit, _) => "\"bit\"".to_owned(),
            (Scalar::Interval, n) if n >= 0 => crate::interval::type_name(n),
            (Scalar::Timestamp | Scalar::Timestamptz | Scalar::Time | Scalar::Timetz, n)
                if n >= 0 =>
            {
                let (first, rest) = base.split_once(' ').unwrap_or((base, ""));
                format!("{first}({n}) {rest}")
            }
            _ => base.to_owned(),
        };
        if self.is_array {
            name.push_str("[]");
        }
        name
    }
}

impl SqlType {
    /// The name of the type without a modifier, as regtype and messages print it: there `bpchar` is
    /// `character`.
    pub fn plain_name(self) -> String {
        if self.is_vector() || self.alias.is_some() {
            return self.display_name();
        }
        match (self.scalar, self.is_array) {
            (Scalar::Bit, false) => "bit".to_owned(),
            (Scalar::Bit, true) => "bit[]".to_owned(),
            (Scalar::Bpchar, false) => "character".to_owned(),
            (Scalar::Bpchar, true) => "character[]".to_owned(),
            _ => self.without_typmod().display_name(),
        }
    }
}

impl std::fmt::Display for SqlType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.display_name())
    }
}
