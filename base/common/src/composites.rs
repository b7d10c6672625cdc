//! Types of rows: those of CREATE TYPE … AS, the row type of each table and view, and the shapes of
//! anonymous rows.
//!
//! A row as a value travels as bytes that include the types of its columns ([`encode_record`]), so
//! that a row can be shown and compared wherever it comes to. The definition gives their names, and
//! which of them were dropped.
//!
//! | bytes | meaning |
//! | --- | --- |
//! | 2 | number of columns n, little-endian |
//! | 4 n | the oid of each column's type, little-endian |
//! | ⌈n/8⌉ | NULL bitmap |
//! | … | the columns that are not NULL, as those of a stored row ([`crate::row`]) of their type without a modifier |
//! | … | optionally the name of each column, ended by a zero byte; only in anonymous rows |
//! | 1 + 8 m | after the names, if m > 0 types are user-defined: 0xff and their fingerprints, little-endian |

use std::hash::Hash;
use std::sync::LazyLock;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::collations::Collation;
use crate::datum::Datum;
use crate::ids::Oid;
use crate::interned::{Definition, Fnv, Interned, Pool};
use crate::ranges::RangeKind;
use crate::row::{RowError, RowReader, encode_values};
use crate::tasks::interrupt::{self, Interrupted};
use crate::type_aliases::{REFCURSOR, TypeAlias};
use crate::types::{SCALARS, Scalar, SqlType};

/// The oids of `record` and `record[]`.
const RECORD: Oid = Oid(2249);
const RECORD_ARRAY: Oid = Oid(2287);
/// A relation's row type has the relation's oid plus this; a composite type's relation has the
/// type's.
const ROW_TYPE: u32 = 1 << 30;
/// The array type over a relation's row type.
const ROW_TYPE_ARRAY: u32 = 1 << 31;
/// The most [parts](Extent::parts) of the fields of an anonymous row.
const ANONYMOUS_PARTS_MAX: usize = 2_000_000;
/// So many labels of an enum count as one part.
const LABELS_PER_PART: usize = 8;
/// This byte, which UTF-8 lacks, stands between the names that a row carries and its fingerprints.
const FINGERPRINTS_MARK: u8 = 0xff;

/// A column of a row type.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Attribute {
    pub name: String,
    pub ty: SqlType,
    /// The domain that the column is of.
    pub domain: Option<Oid>,
    /// Values keep a slot for it, which is NULL.
    pub dropped: bool,
    /// The collation of its texts, if it is not the database's.
    #[serde(default)]
    pub collation: Option<Collation>,
}

/// A definition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowDefinition {
    pub oid: Oid,
    pub array_oid: Oid,
    pub name: String,
    /// The name as SQL writes it: quoted and qualified where that is needed.
    pub display_name: String,
    pub attributes: Vec<Attribute>,
}

/// An interned definition.
pub type RowType = Interned<RowDefinition>;

impl RowDefinition {
    /// The shape of an anonymous row. One with too many parts ends the statement with 54001.
    pub fn anonymous(columns: impl IntoIterator<Item = (String, SqlType)>) -> Self {
        let attribute =
            |(name, ty)| Attribute { name, ty, domain: None, dropped: false, collation: None };
        let attributes: Vec<_> = columns.into_iter().map(attribute).collect();
        let parts = Extent::of(attributes.iter().map(|it| it.ty), ANONYMOUS_PARTS_MAX).parts;
        if parts > ANONYMOUS_PARTS_MAX {
            interrupt::end(Interrupted::TooDeep);
        }
        interrupt::ticks(parts);
        Self {
            oid: RECORD,
            array_oid: RECORD_ARRAY,
            name: "record".into(),
            display_name: "record".into(),
            attributes,
        }
    }

    /// Whether the type has no name.
    pub fn is_anonymous(&self) -> bool {
        self.oid == RECORD
    }

    /// The columns that are not dropped, each with its position.
    pub fn visible(&self) -> impl Iterator<Item = (usize, &Attribute)> {
        self.attributes.iter().enumerate().filter(|(_, attribute)| !attribute.dropped)
    }

    /// A column by name, with its position.
    pub fn named(&self, name: &str) -> Option<(usize, &Attribute)> {
        self.visible().find(|(_, attribute)| attribute.name == name)
    }
}

/// The size of types with all the definitions inside them. A definition is walked and serialized
/// wherever it occurs, so each level of rows in rows can double the work.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    /// How deep the definitions are nested.
    pub levels: usize,
    /// The fields, elements and labels of all occurrences.
    pub parts: usize,
}

impl Extent {
    /// That of some types together. Counting stops beyond `parts_max`.
    pub fn of(types: impl IntoIterator<Item = SqlType>, parts_max: usize) -> Self {
        let at = |level: usize| {
            move |ty: SqlType| {
                let has_definition = ty.scalar.is_made() || ty.scalar.range_kind().is_some();
                has_definition.then_some((ty.scalar, level))
            }
        };
        let mut pending: Vec<_> = types.into_iter().filter_map(at(1)).collect();
        let mut extent = Self::default();
        while extent.parts <= parts_max
            && let Some((scalar, level)) = pending.pop()
        {
            let inside = at(level + 1);
            extent.levels = extent.levels.max(level);
            extent.parts += match scalar {
                Scalar::Row(of) => {
                    let attributes = &of.definition().attributes;
                    pending.extend(attributes.iter().map(|it| it.ty).filter_map(inside));
                    attributes.len()
                }
                Scalar::Array(of) => {
                    pending.extend(inside(of.definition().base));
                    1
                }
                Scalar::Range(kind) | Scalar::Multirange(kind) => {
                    pending.extend(inside(kind.element()));
                    1
                }
                Scalar::Enum(of) => of.definition().labels.len() / LABELS_PER_PART,
                _ => 0,
            };
        }
        extent
    }
}

/// The oid of the row type of a relation, and of the array type over it.
pub fn row_type_oids(relation: Oid) -> (Oid, Oid) {
    (Oid(relation.0 | ROW_TYPE), Oid(relation.0 | ROW_TYPE_ARRAY))
}

/// The relation whose row type, or array over it, this is; `None` when it cannot be one.
pub fn relation_of_row_type(ty: Oid) -> Option<Oid> {
    let relation = ty.0 & !(ROW_TYPE | ROW_TYPE_ARRAY);
    (relation != ty.0).then_some(Oid(relation))
}

impl Definition for RowDefinition {
    fn oids(&self) -> (Oid, Oid) {
        (self.oid, self.array_oid)
    }

    fn display_name(&self) -> &str {
        &self.display_name
    }

    fn hash_all(&self, hasher: &mut Fnv) {
        (self.oid, self.array_oid, &self.name, &self.display_name).hash(hasher);
        for attribute in &self.attributes {
            (
                &attribute.name,
                attribute.ty,
                version_of(attribute.ty),
                attribute.collation,
                attribute.domain,
                attribute.dropped,
            )
                .hash(hasher);
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        let versions = |definition: &Self| {
            definition.attributes.iter().map(|a| version_of(a.ty)).collect::<Vec<_>>()
        };
        (self.oid, self.array_oid) == (other.oid, other.array_oid)
            && (&self.name, &self.display_name) == (&other.name, &other.display_name)
            && self.attributes == other.attributes
            && versions(self) == versions(other)
    }

    fn pool() -> &'static Pool<Self> {
        static POOL: LazyLock<Pool<RowDefinition>> = LazyLock::new(Pool::default);
        &POOL
    }
}

/// What distinguishes versions of a type, which are equal as types.
pub fn version_of(ty: SqlType) -> (u64, u64) {
    let scalar = match ty.scalar {
        Scalar::Enum(of) => of.fingerprint(),
        Scalar::Row(of) => of.fingerprint(),
        Scalar::Array(of) => of.fingerprint(),
        Scalar::Range(RangeKind::Made(of)) | Scalar::Multirange(RangeKind::Made(of)) => {
            of.fingerprint()
        }
        _ => 0,
    };
    (scalar, ty.alias.map_or(0, TypeAlias::fingerprint))
}

/// Returns the version of a type that has a fingerprint, if this process knows it, or else `ty`.
fn in_version(ty: Scalar, fingerprint: u64) -> Scalar {
    let range = || Interned::by_fingerprint(fingerprint).map(RangeKind::Made);
    let found = match ty {
        Scalar::Enum(_) => Interned::by_fingerprint(fingerprint).map(Scalar::Enum),
        Scalar::Row(_) => Interned::by_fingerprint(fingerprint).map(Scalar::Row),
        Scalar::Array(_) => Interned::by_fingerprint(fingerprint).map(Scalar::Array),
        Scalar::Range(_) => range().map(Scalar::Range),
        Scalar::Multirange(_) => range().map(Scalar::Multirange),
        _ => None,
    };
    found.filter(|found| *found == ty).unwrap_or(ty)
}

/// The form of a row: its columns with their types.
pub fn encode_record(columns: &[(SqlType, Datum)]) -> Result<Bytes, RowError> {
    let count = u16::try_from(columns.len()).map_err(|_| RowError::TooManyColumns)?;
    let mut out = Vec::with_capacity(2 + 8 * columns.len());
    out.extend_from_slice(&count.to_le_bytes());
    for (ty, _) in columns {
        out.extend_from_slice(&ty.without_alias().oid().0.to_le_bytes());
    }
    let values: Vec<Datum> = columns.iter().map(|(_, value)| value.clone()).collect();
    encode_values(columns.iter().map(|(ty, _)| ty.without_typmod()), &values, &mut out)?;
    Ok(out.into())
}

/// A row's form, opened.
pub struct RecordReader<'a> {
    /// The columns' types.
    pub types: Vec<SqlType>,
    /// The columns.
    pub columns: RowReader<'a>,
}

impl<'a> RecordReader<'a> {
    /// Opens a row's form.
    pub fn new(bytes: &'a [u8]) -> Result<Self, RowError> {
        let (&count, rest) =
            bytes.split_first_chunk::<2>().ok_or(RowError::Malformed("short record"))?;
        let count = usize::from(u16::from_le_bytes(count));
        let (oids, rest) =
            rest.split_at_checked(4 * count).ok_or(RowError::Malformed("short record"))?;
        let types = oids.as_chunks().0.iter().map(|oid| type_of(Oid(u32::from_le_bytes(*oid))));
        let types = types
            .collect::<Option<Vec<_>>>()
            .ok_or(RowError::Malformed("unknown type in a record"))?;
        let mut reader = Self { types, columns: RowReader::of_columns(count, rest)? };
        if reader.types.iter().any(|ty| ty.scalar.is_made())
            && let Some((_, fingerprints)) = reader.trailer()
        {
            let user_defined = reader.types.iter_mut().filter(|ty| ty.scalar.is_made());
            for (ty, fingerprint) in user_defined.zip(fingerprints.as_chunks().0) {
                ty.scalar = in_version(ty.scalar, u64::from_le_bytes(*fingerprint));
            }
        }
        Ok(reader)
    }

    /// Returns the bytes of the names and of the fingerprints, before any column has been read.
    fn trailer(&self) -> Option<(&'a [u8], &'a [u8])> {
        let mut columns = self.columns.clone();
        for ty in &self.types {
            columns.next_field(*ty).ok()?;
        }
        let mut parts = columns.unread().splitn(2, |byte| *byte == FINGERPRINTS_MARK);
        Some((parts.next()?, parts.next().unwrap_or_default()))
    }
}

/// Reads what [`encode_record`] wrote.
pub fn decode_record(bytes: &[u8]) -> Result<Vec<(SqlType, Datum)>, RowError> {
    let mut reader = RecordReader::new(bytes)?;
    let mut columns = Vec::with_capacity(reader.types.len());
    for ty in reader.types {
        let field = reader.columns.next_field(ty)?.ok_or(RowError::Malformed("short record"))?;
        columns.push((ty, field.to_datum(ty)?));
    }
    Ok(columns)
}

/// Appends the names of its columns to a row that has none, and the versions of their types.
pub fn with_names<'n>(
    record: &[u8],
    columns: impl IntoIterator<Item = (&'n str, SqlType)>,
) -> Bytes {
    let mut out = record.to_vec();
    let mut fingerprints = Vec::new();
    for (name, ty) in columns {
        out.extend(name.bytes().chain([0]));
        if ty.scalar.is_made() && built_in(ty.without_alias().oid()).is_none() {
            fingerprints.extend(version_of(ty).0.to_le_bytes());
        }
    }
    if !fingerprints.is_empty() {
        out.push(FINGERPRINTS_MARK);
        out.append(&mut fingerprints);
    }
    out.into()
}

/// Whether a row, or one inside it, may carry the versions of its types.
pub fn may_carry_versions(record: &[u8]) -> bool {
    record.contains(&FINGERPRINTS_MARK)
}

/// Returns the names that [`with_names`] has appended to a row, if any.
pub fn carried_names(record: &[u8]) -> Option<Vec<&str>> {
    let reader = RecordReader::new(record).ok()?;
    let names = str::from_utf8(reader.trailer()?.0).ok()?.strip_suffix('\0')?;
    let names: Vec<&str> = names.split('\0').collect();
    (names.len() == reader.types.len()).then_some(names)
}

/// A type by its oid, among those that the server is born with and those that were interned.
fn type_of(oid: Oid) -> Option<SqlType> {
    let is_it = |scalar: &Scalar| scalar.oid() == oid || scalar.array_oid() == oid;
    let ranges = || {
        Interned::newest(oid).map(RangeKind::Made).and_then(|kind| {
            [Scalar::Range(kind), Scalar::Multirange(kind)].into_iter().find(is_it)
        })
    };
    SqlType::from_oid(oid).or_else(|| {
        let scalar = Interned::newest(oid)
            .map(Scalar::Enum)
            .or_else(|| Interned::newest(oid).map(Scalar::Row));
        let scalar = scalar.or_else(ranges).or_else(|| Interned::newest(oid).map(Scalar::Array))?;
        Some(SqlType { is_array: scalar.array_oid() == oid, ..scalar.into() })
    })
}

/// The types that the server is born with by their oids.
pub(crate) fn built_in(oid: Oid) -> Option<SqlType> {
    static TYPES: LazyLock<std::collections::HashMap<u32, SqlType>> = LazyLock::new(|| {
        let arrays = SCALARS
            .iter()
            .filter(|row| row.2 != 0)
            .map(|row| (row.2, SqlType::array_of(row.0.into())));
        let cursors = [*REFCURSOR, SqlType::array_of(*REFCURSOR)].map(|ty| (ty.oid().0, ty));
        SCALARS
            .iter()
            .map(|row| (row.1, SqlType::from(row.0)))
            .chain(arrays)
            .chain(cursors)
            .collect()
    });
    TYPES.get(&oid.0).copied()
}

/// Returns the type `stored` of a row's column in the version that the row's `attribute` has. The
/// bytes give only an oid, whose newest version may be uncommitted or rolled back.
pub fn as_declared(stored: SqlType, attribute: Option<&Attribute>) -> SqlType {
    let declared = attribute.map(|it| it.ty.scalar).filter(|it| *it == stored.scalar);
    SqlType { scalar: declared.unwrap_or(stored.scalar), ..stored }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_with_their_types() {
        let inner = encode_record(&[(Scalar::Text.into(), Datum::Null)]).unwrap();
        let columns = vec![
            (SqlType::from(Scalar::Int4), Datum::Int4(7)),
            (
                SqlType::array_of(Scalar::Text.into()),
                Datum::Array(vec![Datum::Text("x".into()), Datum::Null].into()),
            ),
            (SqlType::from(Scalar::Numeric), Datum::Numeric("1.50".parse().unwrap())),
            (SqlType::from(Scalar::Record), Datum::Bytea(inner)),
            (SqlType::from(Scalar::Date), Datum::Null),
        ];
        assert_eq!(decode_record(&encode_record(&columns).unwrap()).unwrap(), columns);
        assert!(decode_record(&[9, 0, 1]).is_err());
    }

    #[test]
    fn relations_and_their_row_types_find_each_other() {
        let (row, array) = row_type_oids(Oid(16_400));
        assert_eq!(
            (relation_of_row_type(row), relation_of_row_type(array)),
            (Some(Oid(16_400)), Some(Oid(16_400)))
        );
        assert_eq!(relation_of_row_type(Oid(23)), None);
    }
}
