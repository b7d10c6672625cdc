//! Finds the hot values of the partition columns in a sample of a relation's requests.

use std::collections::BTreeMap;

use crate::hash::HASH_PREFIX_LEN;
use crate::key::KeySchema;

/// A hot spot has at least this share of its relation's requests, so many of them a second, and so
/// many samples.
const SHARE_MIN: f64 = 0.1;
const RATE_MIN: f64 = 5.0;
const SAMPLES_MIN: usize = 10;
/// What "nearly all" means.
const MOST: f64 = 0.7;
/// Concurrent writers of a tail overtake each other by fewer samples than this.
const DISORDER: usize = 8;

/// One sampled request.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    /// The position of its partition in the map.
    pub partition: usize,
    /// A key, or the beginning that all its keys share.
    pub key: &'a [u8],
    pub is_write: bool,
    /// The requests a second that it stands for.
    pub rate: f64,
}

/// What makes a spot hot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// One value of the partition columns, with many rows.
    Key,
    /// One row.
    Row,
    /// New keys are above all earlier ones, so they go to one partition.
    Tail,
}

/// A hot value of the partition columns; of a tail, the newest.
#[derive(Clone, PartialEq, Debug)]
pub struct HotKey<'a> {
    /// The encoded columns, without a hash prefix.
    pub value: &'a [u8],
    pub partition: usize,
    pub kind: Kind,
    pub reads: f64,
    pub writes: f64,
    /// Of all the relation's requests.
    pub share: f64,
}

/// The hot spots, the hottest first. The first `columns` of the key are the partition columns, and
/// each partition's samples are in order of time.
pub fn find<'a>(schema: &KeySchema, columns: usize, samples: &[Sample<'a>]) -> Vec<HotKey<'a>> {
    let leading = KeySchema {
        columns: schema.columns.iter().copied().take(columns).collect(),
        ..schema.clone()
    };
    let prefix = if schema.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
    let (mut by_value, mut by_partition) =
        (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
    for sample in samples {
        let (values, end) = leading.decode(sample.key);
        if values.len() == columns {
            let value = &sample.key[prefix.min(end)..end];
            by_value.entry(value).or_default().push(*sample);
            if sample.is_write {
                by_partition.entry(sample.partition).or_default().push((value, *sample));
            }
        }
    }
    let total = rate(samples.iter());
    let spot = |value, kind, own: &[Sample<'_>]| {
        let (all, writes) = (rate(own.iter()), rate(own.iter().filter(|sample| sample.is_write)));
        let is_hot = own.len() >= SAMPLES_MIN && all >= RATE_MIN && all >= SHARE_MIN * total;
        is_hot.then(|| HotKey {
            value,
            partition: own[0].partition,
            kind,
            reads: (all - writes).max(0.0),
            writes,
            share: all / total,
        })
    };
    let kind = |own: &[Sample<'_>]| if is_one_row(schema, own) { Kind::Row } else { Kind::Key };
    let mut found: Vec<HotKey<'a>> =
        by_value.iter().filter_map(|(value, own)| spot(*value, kind(own), own)).collect();
    let all_writes = rate(samples.iter().filter(|sample| sample.is_write));
    for (partition, writes) in by_partition {
        let (values, own): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
        // Hashing spreads a tail unless its rows share their value, which is a hot key then.
        let is_hashed_key = prefix > 0
            && found
                .iter()
                .any(|hot| hot.partition == partition && hot.writes > MOST * rate(own.iter()));
        if rate(own.iter()) >= MOST * all_writes && !is_hashed_key && is_rising(&own) {
            found.retain(|hot| {
                hot.kind != Kind::Key || hot.partition != partition || hot.reads > hot.writes
            });
            found.extend(values.last().and_then(|newest| spot(*newest, Kind::Tail, &own)));
        }
    }
    found.sort_by(|left, right| right.share.total_cmp(&left.share));
    found
}

fn rate<'s, 'a: 's>(samples: impl Iterator<Item = &'s Sample<'a>>) -> f64 {
    samples.fold(0.0, |sum, sample| sum + sample.rate)
}

fn is_one_row(schema: &KeySchema, samples: &[Sample<'_>]) -> bool {
    let mut counts: BTreeMap<&[u8], usize> = BTreeMap::new();
    samples.iter().for_each(|sample| *counts.entry(sample.key).or_default() += 1);
    let is_whole = |key: &[u8]| schema.decode(key).0.len() == schema.columns.len();
    counts
        .into_iter()
        .any(|(key, count)| count as f64 >= MOST * samples.len() as f64 && is_whole(key))
}

/// Whether most keys are above all that came well before them.
fn is_rising(samples: &[Sample<'_>]) -> bool {
    let (mut highest, mut rising) = (&[][..], 0_u32);
    for (earlier, sample) in samples.iter().zip(samples.iter().skip(DISORDER)) {
        highest = highest.max(earlier.key);
        rising += u32::from(sample.key > highest);
    }
    samples.len() >= DISORDER + SAMPLES_MIN
        && f64::from(rising) >= MOST * (samples.len() - DISORDER) as f64
}

#[cfg(test)]
mod tests {
    use common::datum::Datum;
    use common::types::Scalar;

    use super::*;
    use crate::key::KeyColumn;

    /// The hot spots among 500 writes of (partition column, id), as the column's value and the
    /// kind.
    fn spots(hash_columns: usize, row: impl Fn(i32) -> [i32; 2]) -> Vec<(i32, Kind)> {
        let column = KeyColumn::ascending(Scalar::Int4.into());
        let schema = KeySchema {
            columns: vec![column; 2],
            hash_columns,
            hash_buckets: 16,
            salts: Vec::new(),
        };
        let keys: Vec<Vec<u8>> =
            (0..500).map(|number| schema.key(&row(number).map(Datum::Int4)).unwrap()).collect();
        let samples: Vec<_> = keys
            .iter()
            .map(|key| Sample { partition: usize::from(key[0]), key, is_write: true, rate: 1.0 })
            .collect();
        let plain = KeySchema { hash_columns: 0, ..schema.clone() };
        let shown = |hot: HotKey<'_>| {
            if let [Datum::Int4(value)] = plain.decode(hot.value).0[..] {
                (value, hot.kind)
            } else {
                panic!()
            }
        };
        find(&schema, 1, &samples).into_iter().map(shown).collect()
    }

    #[test]
    fn each_kind_is_recognised() {
        let scrambled = |number: i32| number * 7_919 % 1_009;
        assert_eq!(
            spots(1, |number| [if number % 5 == 0 { number } else { 42 }, number]),
            [(42, Kind::Key)]
        );
        assert_eq!(
            spots(1, |number| if number % 2 == 0 { [7, 7] } else { [scrambled(number), 0] }),
            [(7, Kind::Row)]
        );
        assert_eq!(spots(0, |number| [number ^ 1, 0]), [(498, Kind::Tail)]);
        assert_eq!(spots(0, |number| [3, number]), [(3, Kind::Tail)], "the rows of one day");
        assert_eq!(spots(1, |number| [number, 0]), [], "hashing spreads a serial key");
        assert_eq!(spots(0, |number| [scrambled(number), 0]), []);
    }
}
