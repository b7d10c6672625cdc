//! Random rows and versions, and files of them in memory.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use common::datum::Datum;
use common::ids::Timestamp;
use common::numeric::Numeric;
use common::row::{encode_row, stamp};
use common::types::{Scalar, SqlType};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use table_files::{
    Access, File, FileError, FileId, FileOptions, FileWriter, KeySpan, PageCache, Runs, Shape,
    Source, Stamp, Version, Width,
};

pub(crate) const ID: FileId = FileId(0x1234_5678_9abc);

/// A version that owns its bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Owned {
    pub(crate) key: Vec<u8>,
    pub(crate) stamp: Stamp,
    pub(crate) value: Option<Vec<u8>>,
}

impl Owned {
    pub(crate) fn of(version: Version<'_>) -> Self {
        let Version { key, stamp, value } = version;
        Self { key: key.to_vec(), stamp, value: value.map(<[u8]>::to_vec) }
    }

    pub(crate) fn row(key: impl Into<Vec<u8>>, written: u64, value: Vec<u8>) -> Self {
        let stamp = Stamp { written: Timestamp(written), tag: None };
        Self { key: key.into(), stamp, value: Some(value) }
    }

    pub(crate) fn version(&self) -> Version<'_> {
        Version { key: &self.key, stamp: self.stamp, value: self.value.as_deref() }
    }
}

/// A file in memory that counts the bytes that are read from it.
#[derive(Clone, Debug)]
pub(crate) struct Counted {
    bytes: Bytes,
    read: Arc<AtomicU64>,
}

impl Counted {
    pub(crate) fn open(bytes: Bytes, cache_bytes: usize) -> (Arc<File>, Self) {
        let source = Self { bytes, read: Arc::default() };
        let len = source.bytes.len() as u64;
        (File::open(ID, len, source.clone(), &PageCache::new(cache_bytes)).unwrap(), source)
    }

    /// The bytes that were read since the last call.
    pub(crate) fn take(&self) -> u64 {
        self.read.swap(0, Ordering::Relaxed)
    }
}

impl Source for Counted {
    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        self.read.fetch_add(range.end - range.start, Ordering::Relaxed);
        self.bytes.read(range)
    }
}

pub(crate) fn write(options: &FileOptions, versions: &[Owned]) -> Bytes {
    let mut writer = FileWriter::new(ID, options);
    versions.iter().for_each(|owned| writer.push(&owned.version()));
    writer.finish().unwrap().concat().into()
}

pub(crate) fn finish(writer: FileWriter, cache: &Arc<PageCache>) -> Option<Arc<File>> {
    let bytes = Bytes::from(writer.finish()?.concat());
    Some(File::open(ID, bytes.len() as u64, bytes, cache).unwrap())
}

pub(crate) fn runs_of(file: &Arc<File>) -> Runs {
    Runs::default().with_flush(vec![Arc::clone(file)])
}

pub(crate) fn read(
    runs: &Runs,
    keys: KeySpan<'_>,
    reverse: bool,
    access: Access,
) -> Result<Vec<Owned>, FileError> {
    let mut cursor = runs.cursor(keys, reverse, access)?;
    let mut versions = Vec::new();
    while cursor.step()? {
        versions.push(Owned::of(cursor.version()?));
    }
    Ok(versions)
}

pub(crate) fn options_of(types: &[SqlType]) -> FileOptions {
    let widths = types.iter().copied().map(Width::of).collect();
    FileOptions::new(Shape { widths, ..Shape::default() }, 64 << 20)
}

pub(crate) fn row_of(types: &[SqlType], values: &[Datum]) -> Vec<u8> {
    let mut row = Vec::new();
    encode_row(types, values, &mut row).unwrap();
    row
}

/// A short key of few different bytes, so that many are prefixes of others.
pub(crate) fn key(random: &mut StdRng, len_max: usize) -> Vec<u8> {
    let len = random.random_range(0..=len_max);
    (0..len).map(|_| *[0, 1, 2, 0xff].choose(random).unwrap()).collect()
}

/// How the numbers of a column follow each other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Series {
    start: i64,
    rise: i64,
    step: i64,
    /// The bits of the random part.
    noise: u32,
    /// Whether that part is spread over all 64 bits.
    is_scattered: bool,
}

impl Series {
    pub(crate) fn new(random: &mut StdRng) -> Self {
        let any = |random: &mut StdRng| random.random::<i64>() >> random.random_range(0..64);
        Self {
            start: *[0, -1, i64::MIN, i64::MAX, any(random)].choose(random).unwrap(),
            rise: *[0, 0, 1, -1, any(random)].choose(random).unwrap(),
            step: *[1, 1, 100, any(random)].choose(random).unwrap(),
            noise: *[0, 1, 3, random.random_range(0..=64)].choose(random).unwrap(),
            is_scattered: random.random_ratio(1, 5),
        }
    }

    pub(crate) fn at(&self, random: &mut StdRng, row: usize) -> i64 {
        let noise = random.random::<u64>().checked_shr(64 - self.noise).unwrap_or(0);
        let noise =
            if self.is_scattered { noise.wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { noise };
        let steps = self.rise.wrapping_mul(row as i64).wrapping_add(noise as i64);
        self.start.wrapping_add(self.step.wrapping_mul(steps))
    }
}

/// A table whose columns have random types, series of values and shares of NULLs.
pub(crate) struct Table {
    pub(crate) types: Vec<SqlType>,
    columns: Vec<(Series, f64)>,
    /// The share of rows that are short, stamped, or no rows at all.
    odd_share: f64,
}

impl Table {
    pub(crate) fn new(random: &mut StdRng) -> Self {
        use Scalar::{Bool, Bytea, Float8, Int2, Int4, Int8, Json, Text, Uuid};
        let scalars = [Bool, Int2, Int4, Int8, Float8, Uuid, Text, Json, Bytea].map(SqlType::from);
        let all = [&scalars[..], &[SqlType::numeric(38, 2), Scalar::Numeric.into()]].concat();
        let types: Vec<SqlType> =
            (0..random.random_range(0..12)).map(|_| *all.choose(random).unwrap()).collect();
        let column = |_| (Series::new(random), *[0.0, 0.0, 0.1, 0.9, 1.0].choose(random).unwrap());
        let columns = types.iter().map(column).collect();
        Self { types, columns, odd_share: *[0.0, 0.01, 0.5].choose(random).unwrap() }
    }

    pub(crate) fn row(&self, random: &mut StdRng, row: usize, key: &[u8]) -> Vec<u8> {
        let mut values = Vec::new();
        for (ty, (series, null_share)) in self.types.iter().zip(&self.columns) {
            let number = series.at(random, row);
            values.push(match ty.scalar {
                _ if random.random_bool(*null_share) => Datum::Null,
                Scalar::Bool => Datum::Bool(number & 1 == 1),
                Scalar::Int2 => Datum::Int2(number as i16),
                Scalar::Int4 => Datum::Int4(number as i32),
                Scalar::Int8 => Datum::Int8(number),
                Scalar::Float8 => Datum::Float8(f64::from_bits(number as u64)),
                Scalar::Uuid => Datum::Uuid((i128::from(number) * 77_777_777).to_le_bytes()),
                Scalar::Text => Datum::Text(format!("é{number} and\0").repeat(number as usize % 9)),
                Scalar::Json => Datum::Text(format!(r#"{{"number": {number}, "row": {row}}}"#)),
                Scalar::Bytea => {
                    Datum::Bytea(key[key.len().min(series.noise as usize)..].to_vec().into())
                }
                _ => Datum::Numeric(Numeric::from_unscaled(i128::from(number) * 3, 2)),
            });
        }
        let mut encoded = row_of(&self.types, &values);
        if random.random_bool(self.odd_share) {
            let some = random.random_range(0..=values.len());
            let byte = random.random_range(0..encoded.len());
            match random.random_range(0..6) {
                0 => encoded = row_of(&self.types[..some], &values[..some]),
                1 => stamp(&mut encoded, random.random()),
                2 => encoded.truncate(byte),
                3 => encoded[byte] = random.random(),
                4 => encoded.insert(byte, 0x80),
                _ => encoded.resize(random.random_range(0..5_000), 1),
            }
        }
        encoded
    }
}
