//! Values to keys whose byte order is SQL order.
//!
//! A key is `[hash prefix] ++ column ++ column …`. Each column is one marker byte and, unless it is
//! NULL, the value:
//!
//! | marker | meaning |
//! | --- | --- |
//! | 1 | NULL, ordered first |
//! | 2 | a value follows |
//! | 3 | NULL, ordered last |
//!
//! | type | value bytes |
//! | --- | --- |
//! | bool | 1 byte |
//! | integers, enums (as bigint), date, time, timestamps | big endian, sign bit flipped |
//! | oid, reg* | big endian |
//! | floats | IEEE bits made monotonic; -0 as 0, every NaN as one above infinity |
//! | numeric | the sortable form without its display scale |
//! | text family, bit strings | the bytes and a 0 (text holds no 0); char(n) without trailing spaces |
//! | bytea, and what travels as bytes | 0 escaped as 0 255, ended by 0 0 |
//! | jsonb | see [`crate::json_key`] |
//! | ranges that are not their own keys | as in [`common::ranges`], with the values as here |
//! | uuid | 16 bytes |
//! | interval | its length in microseconds, 16 bytes |
//! | rows | each column as a column, ended by 0 |
//! | arrays | each element as a column, ended by 0; then the number of dimensions and, for each, length and lower bound |
//!
//! The value bytes (not the marker) of a descending column are inverted.

use common::array::{Array, Dimension};
use common::datum::Datum;
use common::interval::Interval;
use common::numeric::Numeric;
use common::types::{Scalar, SqlType};
use common::{byte_form, composites, floats, object_name, ranges};
use serde::{Deserialize, Serialize};

use crate::error::{KEY_BYTES_MAX, KeyError};
use crate::hash::{HASH_PREFIX_LEN, HASH_VALUES, hash_prefix, short_hash_of};
use crate::json_key;
use crate::salt::Salt;

pub(crate) const NULL_FIRST: u8 = 1;
pub(crate) const VALUE: u8 = 2;
pub(crate) const NULL_LAST: u8 = 3;
const MICROS_PER_DAY: i128 = 86_400_000_000;

/// How one column of a key is encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyColumn {
    pub ty: SqlType,
    pub descending: bool,
    pub nulls_first: bool,
}

impl KeyColumn {
    /// An ascending column, NULLs last.
    pub fn ascending(ty: SqlType) -> Self {
        Self { ty, descending: false, nulls_first: false }
    }

    pub(crate) fn null_marker(self) -> u8 {
        if self.nulls_first { NULL_FIRST } else { NULL_LAST }
    }

    /// Whether values of this type have an order that keys keep.
    pub fn is_ordered(self) -> bool {
        !matches!(
            self.ty.scalar,
            Scalar::Json
                | Scalar::Jsonpath
                | Scalar::Xml
                | Scalar::Void
                | Scalar::Unknown
                | Scalar::Geometry(_)
                | Scalar::Snapshot
                | Scalar::TxidSnapshot
        )
    }

    /// Appends one value, marker included.
    pub fn encode(self, value: &Datum, out: &mut Vec<u8>) -> Result<(), KeyError> {
        if value.is_null() {
            out.push(self.null_marker());
            return Ok(());
        }
        out.push(VALUE);
        let start = out.len();
        encode_value(self.ty, value, out)?;
        if self.descending {
            for byte in &mut out[start..] {
                *byte = !*byte;
            }
        }
        Ok(())
    }

    /// Whether the values of another version of its type keep their keys. They do not if a
    /// composite type in it has gained or lost an attribute.
    pub fn encodes_like(self, other: Self) -> bool {
        encodes_alike(self.ty, other.ty)
    }

    /// The [short hash](short_hash_of) of a value as the only hashed column of a key.
    pub fn short_hash(self, value: &Datum) -> Option<u32> {
        let mut encoded = Vec::with_capacity(24);
        self.encode(value, &mut encoded).ok().map(|()| short_hash_of(&encoded))
    }

    fn decode(self, bytes: &[u8]) -> Option<(Datum, usize)> {
        match *bytes.first()? {
            NULL_FIRST | NULL_LAST => Some((Datum::Null, 1)),
            VALUE if self.descending => {
                let flipped: Vec<u8> = bytes[1..].iter().map(|b| !b).collect();
                decode_value(self.ty, &flipped).map(|(value, used)| (value, used + 1))
            }
            VALUE => decode_value(self.ty, &bytes[1..]).map(|(value, used)| (value, used + 1)),
            _ => None,
        }
    }
}

/// How a relation's keys are made.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeySchema {
    pub columns: Vec<KeyColumn>,
    /// How many of the first columns the hash prefix is made of; 0: no prefix.
    pub hash_columns: usize,
    /// Into how many buckets the hash values fall (see [`crate::hash`]).
    #[serde(default = "each_value_a_bucket")]
    pub hash_buckets: u32,
    /// The values of the hashed columns whose keys have other prefixes.
    #[serde(default)]
    pub salts: Vec<Salt>,
}

fn each_value_a_bucket() -> u32 {
    HASH_VALUES
}

impl KeySchema {
    /// Appends the key of `values`: one for each of the first columns; all of them for a row's key.
    /// It is to be stored, so one that is too long is refused.
    ///
    /// With a hash prefix there must be values for all hashed columns. The beginning of a key with
    /// a salted value needs [`Self::spread`].
    pub fn encode(&self, values: &[Datum], out: &mut Vec<u8>) -> Result<(), KeyError> {
        let start = out.len();
        self.append(values, out)?;
        let size = out.len() - start;
        if size > KEY_BYTES_MAX { Err(KeyError::TooLong { size }) } else { Ok(()) }
    }

    /// The key by which `values` are looked up. One that is too long to be stored is cut just
    /// beyond the limit: it then matches no stored key, and keeps its position among them.
    pub fn probe(&self, values: &[Datum]) -> Result<Vec<u8>, KeyError> {
        let mut key = self.comparable(values)?;
        key.truncate(KEY_BYTES_MAX + 1);
        Ok(key)
    }

    /// The key of `values` at any length, to be compared or hashed in memory.
    pub fn comparable(&self, values: &[Datum]) -> Result<Vec<u8>, KeyError> {
        let mut out = Vec::with_capacity(HASH_PREFIX_LEN + 10 * values.len());
        self.append(values, &mut out)?;
        Ok(out)
    }

    fn append(&self, values: &[Datum], out: &mut Vec<u8>) -> Result<(), KeyError> {
        if values.len() > self.columns.len() {
            return Err(KeyError::TooManyValues {
                columns: self.columns.len(),
                values: values.len(),
            });
        }
        let start = out.len();
        if self.hash_columns > 0 {
            out.extend_from_slice(&[0; HASH_PREFIX_LEN]);
        }
        let body = out.len();
        for (at, (column, value)) in self.columns.iter().zip(values).enumerate() {
            column.encode(value, out)?;
            if at + 1 == self.hash_columns {
                let prefix = hash_prefix(&out[body..], self.hash_buckets);
                out[start..body].copy_from_slice(&prefix);
            }
        }
        if !self.salts.is_empty() && values.len() == self.columns.len() {
            self.add_salt(&mut out[start..]);
        }
        Ok(())
    }

    /// Whether a bound can lie between two keys that are equal in their first `columns`.
    pub fn divides(&self, bound: &[u8], columns: usize) -> bool {
        let mut at = if self.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
        for column in self.columns.iter().take(columns) {
            match bound.get(at..).and_then(|rest| column.decode(rest)) {
                Some((_, used)) => at += used,
                None => return false,
            }
        }
        at < bound.len()
    }

    /// [`Self::encode`] into a new vector.
    pub fn key(&self, values: &[Datum]) -> Result<Vec<u8>, KeyError> {
        let mut out = Vec::with_capacity(HASH_PREFIX_LEN + 10 * values.len());
        self.encode(values, &mut out)?;
        Ok(out)
    }

    /// Reads the value of one column of a key.
    pub fn decode_column(&self, key: &[u8], at: usize) -> Option<Datum> {
        let mut rest = key.get(if self.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 }..)?;
        for column in self.columns.get(..at)? {
            rest = rest.get(column.decode(rest)?.1..)?;
        }
        Some(self.columns.get(at)?.decode(rest)?.0)
    }

    /// Reads the values of a key, as many as are whole; a partition's bound may be the beginning of
    /// a key. Answers how many bytes they took (hash prefix included).
    pub fn decode(&self, key: &[u8]) -> (Vec<Datum>, usize) {
        let mut at = if self.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
        let mut values = Vec::with_capacity(self.columns.len());
        for column in &self.columns {
            let Some((value, used)) = key.get(at..).and_then(|rest| column.decode(rest)) else {
                break;
            };
            values.push(value);
            at += used;
        }
        (values, at.min(key.len()))
    }
}

fn encode_value(ty: SqlType, value: &Datum, out: &mut Vec<u8>) -> Result<(), KeyError> {
    if let (true, Datum::Array(array)) = (ty.is_array, value) {
        return encode_array(ty, array, out);
    }
    match value {
        Datum::Bool(v) => out.push(u8::from(*v)),
        Datum::Int2(v) => out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 15)).to_be_bytes()),
        Datum::Int4(v) | Datum::Date(v) => {
            out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 31)).to_be_bytes())
        }
        Datum::Int8(v) | Datum::Time(v) | Datum::Timestamp(v) => {
            out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 63)).to_be_bytes())
        }
        Datum::Float4(v) => out.extend_from_slice(&float4_bits(*v).to_be_bytes()),
        Datum::Float8(v) => out.extend_from_slice(&floats::ordered_bits(*v).to_be_bytes()),
        Datum::Numeric(v) => {
            let form = v.sortable();
            out.extend_from_slice(&form[..Numeric::sortable_prefix_len(&form)]);
        }
        Datum::Text(v) if ty.scalar == Scalar::Jsonb => {
            json_key::encode(v, out).ok_or(KeyError::WrongValue(ty))?
        }
        Datum::Text(v)
            if matches!(ty.scalar, Scalar::Json | Scalar::Jsonpath | Scalar::Xml)
                || v.as_bytes().contains(&0) =>
        {
            return Err(KeyError::NotOrdered(ty));
        }
        Datum::Text(v) if ty.scalar == Scalar::Citext => {
            out.extend(common::collations::folded(v).bytes().chain([0]))
        }
        Datum::Text(v) => {
            let text = if ty.scalar == Scalar::Bpchar { v.trim_end_matches(' ') } else { v };
            out.extend_from_slice(text.as_bytes());
            out.push(0);
        }
        Datum::Bytea(v)
            if let Some(kind) = ty.scalar.range_kind().filter(|kind| !kind.is_own_key()) =>
        {
            let bound = |bytes: &[u8], out: &mut Vec<u8>| {
                kind.take_value(bytes).and_then(|(value, used)| {
                    encode_value(kind.element(), &value, out).ok().map(|()| used)
                })
            };
            ranges::recode(v, ty.scalar, out, bound).ok_or(KeyError::WrongValue(ty))?;
        }
        Datum::Bytea(v) if let Scalar::Vector(kind) = ty.scalar => out.extend(kind.sort_key(v)),
        Datum::Bytea(v) if ty.scalar.is_row() => encode_record(ty, v, out)?,
        Datum::Bytea(v) => {
            for &byte in v {
                out.push(byte);
                if byte == 0 {
                    out.push(u8::MAX);
                }
            }
            out.extend_from_slice(&[0, 0]);
        }
        Datum::Uuid(v) => out.extend_from_slice(v),
        Datum::Interval(v) => {
            out.extend_from_slice(&(v.total_micros().cast_unsigned() ^ (1 << 127)).to_be_bytes())
        }
        Datum::Oid(v) => out.extend_from_slice(&v.to_be_bytes()),
        Datum::Array(_) | Datum::Null => return Err(KeyError::WrongValue(ty)),
    }
    Ok(())
}

fn encodes_alike(one: SqlType, other: SqlType) -> bool {
    if one.is_array && other.is_array {
        return encodes_alike(one.element(), other.element());
    }
    match (one.scalar, other.scalar) {
        (Scalar::Row(one), Scalar::Row(other)) => {
            let (one, other) = (one.definition(), other.definition());
            one.visible().count() == other.visible().count()
                && one
                    .visible()
                    .zip(other.visible())
                    .all(|((at, a), (other_at, b))| at == other_at && encodes_alike(a.ty, b.ty))
        }
        (one, other) => match one.range_kind().zip(other.range_kind()) {
            Some((one, other)) => encodes_alike(one.element(), other.element()),
            None => true,
        },
    }
}

fn encode_array(ty: SqlType, array: &Array, out: &mut Vec<u8>) -> Result<(), KeyError> {
    let element = KeyColumn::ascending(ty.element());
    for value in array.iter() {
        element.encode(value, out)?;
    }
    out.push(0);
    out.push(array.dimensions().len() as u8);
    for dimension in array.dimensions() {
        out.extend_from_slice(&(dimension.length.cast_unsigned() ^ (1 << 31)).to_be_bytes());
        out.extend_from_slice(&(dimension.lower.cast_unsigned() ^ (1 << 31)).to_be_bytes());
    }
    Ok(())
}

fn encode_record(ty: SqlType, record: &[u8], out: &mut Vec<u8>) -> Result<(), KeyError> {
    let mut columns = composites::decode_record(record).map_err(|_| KeyError::WrongValue(ty))?;
    if let Some(definition) = ty.row_definition() {
        // Columns that were added later are NULL, and dropped ones have no part in the
        // order.
        columns.resize(definition.attributes.len(), (Scalar::Bool.into(), Datum::Null));
        let mut attributes = definition.attributes.iter();
        columns.retain_mut(|(ty, _)| {
            let attribute = attributes.next();
            *ty = composites::as_declared(*ty, attribute);
            attribute.is_some_and(|attribute| !attribute.dropped)
        });
    }
    for (ty, value) in columns {
        KeyColumn::ascending(ty).encode(&value, out)?;
    }
    out.push(0);
    Ok(())
}

fn float4_bits(value: f32) -> u32 {
    let value = if value.is_nan() { f32::NAN } else { value + 0.0 };
    let bits = value.to_bits();
    if value.is_sign_negative() && !value.is_nan() { !bits } else { bits | (1 << 31) }
}

fn float4_from_bits(bits: u32) -> f32 {
    f32::from_bits(if bits >> 31 == 1 { bits ^ (1 << 31) } else { !bits })
}

fn fixed<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    bytes.get(..N)?.try_into().ok()
}

fn decode_value(ty: SqlType, bytes: &[u8]) -> Option<(Datum, usize)> {
    if ty.is_array {
        return decode_array(ty, bytes);
    }
    let int4 = |bytes| fixed(bytes).map(|b| (u32::from_be_bytes(b) ^ (1 << 31)).cast_signed());
    let int8 = |bytes| fixed(bytes).map(|b| (u64::from_be_bytes(b) ^ (1 << 63)).cast_signed());
    Some(match ty.scalar {
        Scalar::Bool => (Datum::Bool(*bytes.first()? != 0), 1),
        Scalar::Int2 => {
            (Datum::Int2((u16::from_be_bytes(fixed(bytes)?) ^ (1 << 15)).cast_signed()), 2)
        }
        Scalar::Int4 => (Datum::Int4(int4(bytes)?), 4),
        Scalar::Date => (Datum::Date(int4(bytes)?), 4),
        Scalar::Int8 | Scalar::Enum(_) | Scalar::Money => (Datum::Int8(int8(bytes)?), 8),
        Scalar::Time => (Datum::Time(int8(bytes)?), 8),
        Scalar::Timestamp | Scalar::Timestamptz => (Datum::Timestamp(int8(bytes)?), 8),
        Scalar::Float4 => (Datum::Float4(float4_from_bits(u32::from_be_bytes(fixed(bytes)?))), 4),
        Scalar::Float8 => {
            let bits = u64::from_be_bytes(fixed(bytes)?);
            (Datum::Float8(floats::from_ordered_bits(bits)), 8)
        }
        Scalar::Numeric => {
            let (value, used) = decode_numeric(bytes)?;
            (Datum::Numeric(value), used)
        }
        Scalar::Range(kind) | Scalar::Multirange(kind) if !kind.is_own_key() => {
            let mut range = Vec::new();
            let used = ranges::recode(bytes, ty.scalar, &mut range, |bytes, out| {
                decode_value(kind.element(), bytes)
                    .and_then(|(value, used)| kind.put_value(&value, out).map(|()| used))
            })?;
            (Datum::Bytea(range.into()), used)
        }
        _ if let Scalar::Vector(kind) = ty.scalar => {
            kind.of_sort_key(bytes).map(|(stored, used)| (Datum::Bytea(stored.into()), used))?
        }
        Scalar::Bytea | byte_form!() => decode_bytea(bytes)?,
        Scalar::Uuid => (Datum::Uuid(fixed(bytes)?), 16),
        Scalar::Interval => {
            let micros = (u128::from_be_bytes(fixed(bytes)?) ^ (1 << 127)).cast_signed();
            (Datum::Interval(interval_of(micros)), 16)
        }
        Scalar::Oid | Scalar::Xid | Scalar::Cid | object_name!() => {
            (Datum::Oid(u32::from_be_bytes(fixed(bytes)?)), 4)
        }
        Scalar::Char
        | Scalar::Name
        | Scalar::Text
        | Scalar::Bpchar
        | Scalar::Citext
        | Scalar::Cstring
        | Scalar::Varchar
        | Scalar::Bit
        | Scalar::Varbit => {
            let end = bytes.iter().position(|&b| b == 0)?;
            (Datum::Text(std::str::from_utf8(&bytes[..end]).ok()?.to_owned()), end + 1)
        }
        Scalar::Record | Scalar::Row(_) => decode_record(ty, bytes)?,
        Scalar::Jsonb => {
            let (text, used) = json_key::decode(bytes)?;
            (Datum::Text(text), used)
        }
        Scalar::Json
        | Scalar::Jsonpath
        | Scalar::Xml
        | Scalar::Unknown
        | Scalar::Void
        | Scalar::Array(_) => {
            return None;
        }
    })
}

fn decode_array(ty: SqlType, bytes: &[u8]) -> Option<(Datum, usize)> {
    let element = KeyColumn::ascending(ty.element());
    let (mut values, mut at) = (Vec::new(), 0);
    while *bytes.get(at)? != 0 {
        let (value, used) = element.decode(&bytes[at..])?;
        values.push(value);
        at += used;
    }
    let count = usize::from(*bytes.get(at + 1)?);
    at += 2;
    let mut numbers = bytes
        .get(at..at + 8 * count)?
        .as_chunks()
        .0
        .iter()
        .map(|number| (u32::from_be_bytes(*number) ^ (1 << 31)).cast_signed());
    let mut dimensions = Vec::with_capacity(count);
    while let (Some(length), Some(lower)) = (numbers.next(), numbers.next()) {
        dimensions.push(Dimension { length, lower });
    }
    Some((Datum::Array(Array::new(dimensions, values)?), at + 8 * count))
}

/// A row: its columns are those of its type.
fn decode_record(ty: SqlType, bytes: &[u8]) -> Option<(Datum, usize)> {
    let (mut columns, mut at) = (Vec::new(), 0);
    let mut attributes = ty.row_definition()?.attributes.iter();
    while *bytes.get(at)? != 0 {
        let attribute = attributes.next()?;
        let ty = attribute.ty.without_typmod();
        if attribute.dropped {
            columns.push((ty, Datum::Null));
            continue;
        }
        let (value, used) = KeyColumn::ascending(ty).decode(&bytes[at..])?;
        columns.push((ty, value));
        at += used;
    }
    Some((Datum::Bytea(composites::encode_record(&columns).ok()?), at + 1))
}

fn decode_bytea(bytes: &[u8]) -> Option<(Datum, usize)> {
    let (mut value, mut at) = (Vec::new(), 0);
    loop {
        match (*bytes.get(at)?, bytes.get(at + 1)) {
            (0, Some(0)) => return Some((Datum::Bytea(value.into()), at + 2)),
            (0, Some(_)) => {
                value.push(0);
                at += 2;
            }
            (0, None) => return None,
            (byte, _) => {
                value.push(byte);
                at += 1;
            }
        }
    }
}

/// The sortable form without its scale: the scale that shows all digits is put after it.
pub(crate) fn decode_numeric(bytes: &[u8]) -> Option<(Numeric, usize)> {
    let class = *bytes.first()?;
    let (len, scale) = match class {
        1 | 3 => {
            let flip = if class == 1 { u8::MAX } else { 0 };
            let digits = bytes.get(5..)?.iter().position(|&b| b == flip)?;
            let mut exponent = fixed::<4>(bytes.get(1..)?)?;
            for byte in &mut exponent {
                *byte ^= flip;
            }
            let exponent = i64::from((u32::from_be_bytes(exponent) ^ (1 << 31)).cast_signed());
            let odd = bytes[5..5 + digits].last().is_some_and(|pair| (pair ^ flip) % 10 == 1);
            let count = i64::try_from(digits * 2).ok()? - i64::from(odd);
            (6 + digits, u16::try_from((count - exponent).max(0)).ok()?)
        }
        _ => (1, 0),
    };
    let mut form = bytes.get(..len)?.to_vec();
    form.extend_from_slice(&scale.to_be_bytes());
    let (value, _) = Numeric::from_sortable(&form)?;
    Some((value, len))
}

fn interval_of(micros: i128) -> Interval {
    let days = micros / MICROS_PER_DAY;
    let rest = i64::try_from(micros % MICROS_PER_DAY).unwrap_or(0);
    Interval { months: 0, days: i32::try_from(days).unwrap_or(i32::MAX), micros: rest }
}

#[cfg(test)]
mod tests {
    use std::cmp::Ordering;

    use proptest::prelude::*;

    use super::*;

    fn column(ty: impl Into<SqlType>, descending: bool, nulls_first: bool) -> KeyColumn {
        KeyColumn { ty: ty.into(), descending, nulls_first }
    }

    fn arbitrary() -> impl Strategy<Value = (SqlType, Datum, Datum)> {
        fn pair<S: Strategy<Value = Datum> + Clone + 'static>(
            ty: Scalar,
            value: S,
        ) -> BoxedStrategy<(SqlType, Datum, Datum)> {
            let nullable = prop_oneof![4 => value, 1 => Just(Datum::Null)];
            (nullable.clone(), nullable).prop_map(move |(a, b)| (ty.into(), a, b)).boxed()
        }
        let numeric = (any::<i64>(), 0i8..12).prop_map(|(unscaled, scale)| {
            Datum::Numeric(Numeric::from_unscaled(i128::from(unscaled), scale))
        });
        prop_oneof![
            pair(Scalar::Bool, any::<bool>().prop_map(Datum::Bool)),
            pair(Scalar::Int2, any::<i16>().prop_map(Datum::Int2)),
            pair(Scalar::Int4, any::<i32>().prop_map(Datum::Int4)),
            pair(Scalar::Int8, any::<i64>().prop_map(Datum::Int8)),
            pair(Scalar::Float8, any::<f64>().prop_map(Datum::Float8)),
            pair(Scalar::Float4, any::<f32>().prop_map(Datum::Float4)),
            pair(Scalar::Numeric, numeric),
            pair(Scalar::Text, "[a-c\u{e9}]{0,4}".prop_map(Datum::Text)),
            pair(
                Scalar::Bytea,
                proptest::collection::vec(0u8..3, 0..5).prop_map(|b| Datum::Bytea(b.into()))
            ),
            pair(Scalar::Uuid, any::<[u8; 16]>().prop_map(Datum::Uuid)),
            pair(Scalar::Timestamptz, any::<i64>().prop_map(Datum::Timestamp)),
            pair(Scalar::Date, any::<i32>().prop_map(Datum::Date)),
        ]
    }

    proptest! {
        #[test]
        fn byte_order_is_sql_order(
            (ty, a, b) in arbitrary(),
            descending: bool,
            nulls_first: bool,
            rest: i32
        ) {
            let schema = KeySchema {
                columns: vec![
                    column(ty, descending, nulls_first),
                    KeyColumn::ascending(Scalar::Int4.into()),
                ],
                hash_columns: 0,
                hash_buckets: 0, salts: Vec::new() };
            let key =
                |value: &Datum, rest: i32| schema.key(&[value.clone(), Datum::Int4(rest)]).unwrap();
            let expected = match (a.is_null(), b.is_null()) {
                (true, true) => Ordering::Equal,
                (true, false) => if nulls_first { Ordering::Less } else { Ordering::Greater },
                (false, true) => if nulls_first { Ordering::Greater } else { Ordering::Less },
                (false, false) if descending => b.sql_cmp(&a),
                (false, false) => a.sql_cmp(&b),
            };
            prop_assert_eq!(key(&a, rest).cmp(&key(&b, rest)), expected);
        }

        #[test]
        fn decoding_gives_the_values_back(
            (ty, a, b) in arbitrary(),
            descending: bool,
            hashed: bool
        ) {
            let schema = KeySchema {
                columns: vec![column(ty, descending, false); 2],
                hash_columns: usize::from(hashed),
                hash_buckets: 16,
                salts: Vec::new(),
            };
            let key = schema.key(&[a.clone(), b.clone()]).unwrap();
            let (values, used) = schema.decode(&key);
            prop_assert_eq!(used, key.len());
            prop_assert_eq!(values[0].sql_cmp(&a), Ordering::Equal);
            prop_assert_eq!(values[1].sql_cmp(&b), Ordering::Equal);
            let column = |at| schema.decode_column(&key, at);
            prop_assert_eq!(column(0).unwrap().sql_cmp(&a), Ordering::Equal);
            prop_assert_eq!(column(1).unwrap().sql_cmp(&b), Ordering::Equal);
            prop_assert!(column(2).is_none());
        }

        #[test]
        fn decoding_never_panics(bytes: Vec<u8>, (ty, _, _) in arbitrary(), descending: bool) {
            KeySchema {
                columns: vec![column(ty, descending, true); 3],
                hash_columns: 1,
                hash_buckets: 1,
                salts: Vec::new(),
            }
            .decode(&bytes);
        }
    }

    #[test]
    fn trailing_spaces_of_char_are_ignored() {
        let schema = KeySchema {
            columns: vec![KeyColumn::ascending(Scalar::Bpchar.into())],
            hash_columns: 1,
            hash_buckets: 16,
            salts: Vec::new(),
        };
        assert_eq!(
            schema.key(&[Datum::Text("a  ".into())]),
            schema.key(&[Datum::Text("a".into())])
        );
    }

    #[test]
    fn a_long_key_is_refused() {
        let schema = KeySchema {
            columns: vec![KeyColumn::ascending(Scalar::Text.into())],
            hash_columns: 0,
            hash_buckets: 0,
            salts: Vec::new(),
        };
        assert!(matches!(
            schema.key(&[Datum::Text("x".repeat(9_000))]),
            Err(KeyError::TooLong { .. })
        ));
        let text = |text: String| [Datum::Text(text)];
        let probe = schema.probe(&text("x".repeat(90_000))).unwrap();
        assert!(probe > schema.key(&text("x".repeat(KEY_BYTES_MAX - 2))).unwrap());
        assert!(probe < schema.key(&text("xy".into())).unwrap());
    }
}
