//! Where a partition may be split.
//!
//! All rows with the same values of the partition columns stay in one partition: a unique local
//! index is checked there, and co-located tables are joined there. So a split point is the
//! beginning of a key up to its last partition column, or the beginning of a hash bucket.

use bytes::Bytes;

use crate::hash::{HASH_PREFIX_LEN, bucket_prefix};
use crate::key::KeySchema;
use crate::range::KeyRange;

/// The split point of `range` that is nearest to `median`, a key inside it; `None` if the range
/// cannot be split there. `columns` counts the partition columns. A range of several hash buckets
/// is split between two of them, and needs no key.
pub fn near(
    schema: &KeySchema,
    columns: usize,
    range: &KeyRange,
    median: Option<&[u8]>,
) -> Option<Bytes> {
    let is_inside = |point: &Bytes| *point > range.lo && range.contains(point);
    let buckets = if schema.hash_columns > 0 { 1..schema.hash_buckets } else { 0..0 };
    let between: Vec<Bytes> = buckets
        .map(|bucket| Bytes::copy_from_slice(&bucket_prefix(bucket, schema.hash_buckets)))
        .filter(is_inside)
        .collect();
    if !between.is_empty() {
        // Hashing spreads rows evenly, unless the median is far from the middle.
        let middle = (between.len() - 1) / 2;
        let found = median
            .and_then(|key| key.get(..HASH_PREFIX_LEN))
            .map_or(middle, |prefix| between.partition_point(|point| **point < *prefix));
        let at = if found.abs_diff(middle) <= 1 + between.len() / 8 {
            middle
        } else {
            found.min(between.len() - 1)
        };
        return between.get(at).cloned();
    }
    let median = median?;
    let leading = KeySchema { columns: schema.columns.get(..columns)?.to_vec(), ..schema.clone() };
    let (values, length) = leading.decode(median);
    Some(Bytes::copy_from_slice(&median[..length]))
        .filter(|point| values.len() == columns && is_inside(point))
}

#[cfg(test)]
mod tests {
    use common::datum::Datum;
    use common::types::Scalar;
    use proptest::prelude::*;

    use super::*;
    use crate::key::KeyColumn;

    proptest! {
        #[test]
        fn rows_of_one_value_stay_together(
            buckets in 0u32..40,
            tenant: i32,
            rows in proptest::collection::vec(any::<i32>(), 2..9)
        ) {
            let columns = vec![KeyColumn::ascending(Scalar::Int4.into()); 2];
            let schema = KeySchema {
                columns,
                hash_columns: usize::from(buckets > 0),
                hash_buckets: buckets.max(1),
                salts: Vec::new(),
            };
            let keys: Vec<_> = rows
                .iter()
                .map(|row| schema.key(&[Datum::Int4(tenant), Datum::Int4(*row)]).unwrap())
                .collect();
            let (mut range, mut splits) = (KeyRange::all(), 0);
            while let Some(point) = near(&schema, 1, &range, Some(&keys[0])) {
                prop_assert!(point > range.lo && range.contains(&point));
                if *point <= *keys[0] { range.lo = point } else { range.hi = Some(point) }
                prop_assert!(keys.iter().all(|key| range.contains(key)));
                splits += 1;
            }
            prop_assert!(splits > 0);
        }
    }
}
