//! PostgreSQL's types: identifiers, names, modifiers, and the Arrow type that carries each in a
//! batch.
//!
//! | type | Arrow | remark |
//! | --- | --- | --- |
//! | an enum | Int64 | see [`crate::enums`] |
//! | bool, int2/4/8, float4/8 | Boolean, Int16/32/64, Float32/64 | |
//! | numeric(p,s), p <= 38, 0 <= s <= p | Decimal128(p, s) | NaN is the largest value, [`crate::numeric::Numeric::UNSCALED_NAN`] |
//! | numeric, any other | Binary | [`crate::numeric::Numeric::to_sortable`]: byte order is numeric order |
//! | text, varchar, bpchar, name, "char", json, jsonb, jsonpath, unknown | Utf8 | bpchar is blank-padded; jsonb and jsonpath are canonical text |
//! | bytea | Binary | |
//! | record, row types | Binary | see [`crate::composites`] |
//! | timetz, inet, cidr, macaddr, macaddr8, pg_lsn, tid, xid8, ranges, multiranges | Binary | byte order is their order (but see [`crate::ranges`]); see the crate `types` |
//! | point, lseg, box, path, polygon, line, circle; pg_snapshot | Binary | the wire form; without an order |
//! | tsvector, tsquery, hstore | Binary | the wire form |
//! | ltree, lquery, ltxtquery | Binary | canonical text |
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

mod pg_type;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
use serde::{Deserialize, Serialize};

pub use self::pg_type::SCALARS;
use crate::collations::Collation;
use crate::composites::RowType;
use crate::enums::EnumType;
use crate::ids::Oid;
use crate::interned::Interned;
use crate::ranges::RangeKind;
use crate::type_aliases::{InnerArrays, TypeAlias};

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
/// catalogs that are arrays with subscripts from 0 and another text form. Without it, as an operand
/// of whatever computes, the value is the array.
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
    pub fn is_vector(self) -> bool {
        self.vector().is_some()
    }

    fn vector(self) -> Option<(Scalar, u32, &'static str)> {
        VECTORS
            .into_iter()
            .find(|vector| self.is_array && self.typmod == VECTOR && vector.0 == self.scalar)
    }

    /// The modifier as the protocol and pg_attribute report it.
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

    /// The same type without its modifier.
    pub fn without_typmod(self) -> Self {
        Self { typmod: -1, ..self }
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
            | Scalar::Text
            | Scalar::Varchar
            | Scalar::Bpchar
            | Scalar::Citext
            | Scalar::Name
            | Scalar::Char
            | Scalar::Json
            | Scalar::Jsonb
            | Scalar::Jsonpath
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
            (Scalar::Bit | Scalar::Varbit, n) if n >= 0 => format!("{base}({n})"),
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
