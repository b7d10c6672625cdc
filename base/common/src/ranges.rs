//! Types of ranges, and the bytes that their values travel as. `types::value::range` computes with
//! them.
//!
//! | part | bytes |
//! | --- | --- |
//! | range | 0 if it is empty; else 1, the lower bound, the upper bound |
//! | lower bound | 0 if there is none; else 1, the value, and 0 if that belongs to the range or 1 |
//! | upper bound | 2 if there is none; else 1, the value, and 1 if that belongs to the range or 0 |
//! | multirange | 1 before each range, and 0 at the end |
//!
//! So the order of the bytes is that of the ranges as far as it is that of the values: see
//! [`RangeKind::is_own_key`]. The values of a type that a user made are written as in
//! [`crate::row`]. For keys, [`recode`] replaces the values with other bytes.

use std::hash::Hash;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::collations::Collation;
use crate::composites::version_of;
use crate::datum::Datum;
use crate::ids::Oid;
use crate::interned::{Definition, Fnv, Interned, Pool};
use crate::numeric::Numeric;
use crate::row;
use crate::types::{Scalar, SqlType};

/// The range types.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum RangeKind {
    Int4,
    Int8,
    Num,
    Ts,
    Tstz,
    Date,
    /// A type of CREATE TYPE … AS RANGE.
    Made(RangeType),
}

impl RangeKind {
    /// Those that the server is born with.
    pub const BUILT_IN: [Self; 6] =
        [Self::Int4, Self::Int8, Self::Num, Self::Ts, Self::Tstz, Self::Date];

    /// The type of the values in a range.
    pub fn element(self) -> SqlType {
        match self {
            Self::Int4 => Scalar::Int4.into(),
            Self::Int8 => Scalar::Int8.into(),
            Self::Num => Scalar::Numeric.into(),
            Self::Ts => Scalar::Timestamp.into(),
            Self::Tstz => Scalar::Timestamptz.into(),
            Self::Date => Scalar::Date.into(),
            Self::Made(ty) => ty.definition().element,
        }
    }

    /// The order of the values, if they are texts and it is not the database's.
    pub fn collation(self) -> Option<Collation> {
        if let Self::Made(ty) = self { ty.definition().collation } else { None }
    }

    /// Whether each value has a next one.
    pub fn is_discrete(self) -> bool {
        matches!(self, Self::Int4 | Self::Int8 | Self::Date)
    }

    /// Whether ranges compare as their bytes do. Numerics have their display scale in them.
    pub fn is_own_key(self) -> bool {
        !matches!(self, Self::Num | Self::Made(_))
    }

    /// Appends the value of a bound; `None` when it is of another type.
    pub fn put_value(self, value: &Datum, out: &mut Vec<u8>) -> Option<()> {
        match (self, value) {
            (Self::Made(_), value) => {
                row::encode_value(self.element().without_typmod(), value, out).ok()?
            }
            (_, Datum::Int4(v) | Datum::Date(v)) => {
                out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 31)).to_be_bytes())
            }
            (_, Datum::Int8(v) | Datum::Timestamp(v)) => {
                out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 63)).to_be_bytes())
            }
            (_, Datum::Numeric(v)) => out.extend_from_slice(&v.sortable()),
            _ => return None,
        }
        Some(())
    }

    /// Reads what [`Self::put_value`] wrote from the beginning of bytes; answers how many it took
    /// too.
    pub fn take_value(self, bytes: &[u8]) -> Option<(Datum, usize)> {
        let int4 = || Some((u32::from_be_bytes(*bytes.first_chunk()?) ^ (1 << 31)).cast_signed());
        let int8 = || Some((u64::from_be_bytes(*bytes.first_chunk()?) ^ (1 << 63)).cast_signed());
        Some(match self {
            Self::Int4 => (Datum::Int4(int4()?), 4),
            Self::Date => (Datum::Date(int4()?), 4),
            Self::Int8 => (Datum::Int8(int8()?), 8),
            Self::Ts | Self::Tstz => (Datum::Timestamp(int8()?), 8),
            Self::Num => {
                Numeric::from_sortable(bytes).map(|(value, used)| (Datum::Numeric(value), used))?
            }
            Self::Made(_) => row::decode_value(self.element().without_typmod(), bytes).ok()?,
        })
    }
}

/// Appends the range or multirange that bytes begin with, and answers how long it was; `None` when
/// it is malformed. Wherever a value begins, `value` appends what replaces it and answers how
/// long it was.
pub fn recode(
    bytes: &[u8],
    ty: Scalar,
    out: &mut Vec<u8>,
    mut value: impl FnMut(&[u8], &mut Vec<u8>) -> Option<usize>,
) -> Option<usize> {
    let copy = |rest: &mut &[u8], out: &mut Vec<u8>| {
        rest.split_off_first().copied().inspect(|byte| out.push(*byte))
    };
    let (mut rest, is_one) = (bytes, matches!(ty, Scalar::Range(_)));
    while is_one || copy(&mut rest, out)? == 1 {
        let bounds = if copy(&mut rest, out)? == 0 { 0 } else { 2 };
        for _ in 0..bounds {
            if copy(&mut rest, out)? == 1 {
                rest = rest.get(value(rest, out)?..)?;
                copy(&mut rest, out)?;
            }
        }
        if is_one {
            break;
        }
    }
    Some(bytes.len() - rest.len())
}

/// What CREATE TYPE … AS RANGE defines.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct RangeDefinition {
    pub range: RangeName,
    pub multirange: RangeName,
    pub element: SqlType,
    pub collation: Option<Collation>,
}

/// What one of its two types is known by.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct RangeName {
    pub oid: Oid,
    pub array_oid: Oid,
    pub name: String,
    /// The name as SQL writes it: quoted and qualified where that is needed.
    pub display_name: String,
}

/// An interned definition.
pub type RangeType = Interned<RangeDefinition>;

impl Definition for RangeDefinition {
    fn oids(&self) -> (Oid, Oid) {
        (self.range.oid, self.range.array_oid)
    }

    fn further_oids(&self) -> Vec<Oid> {
        vec![self.multirange.oid, self.multirange.array_oid]
    }

    fn display_name(&self) -> &str {
        &self.range.display_name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        (self, version_of(self.element)).hash(hasher);
    }

    fn is_same(&self, other: &Self) -> bool {
        self == other && version_of(self.element) == version_of(other.element)
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<RangeDefinition>> = LazyLock::new(Pool::default);
        &POOL
    }
}
