//! The hash prefix of keys: the two leading bytes of XXH3-64 over the encoded partition columns,
//! rounded down to the first value of their bucket.
//!
//! A relation's hash values fall into a number of buckets that is fixed when it is made: ranges of
//! hash values of about the same size. All keys of a bucket have the same prefix, so that they are
//! sorted by their columns: a range of column values is one range of keys in each bucket. The
//! buckets are a multiple of the partitions that the relation begins with, so that each partition
//! has the same number of them; partitions can be split at any key, also inside of a bucket.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::range::KeyRange;

/// Length of the prefix, in bytes.
pub const HASH_PREFIX_LEN: usize = 2;
/// The number of hash values, and so the most partitions that a hash table can be split into.
pub const HASH_VALUES: u32 = 1 << 16;
/// A relation has no fewer buckets, so that there is something to split by when it grows.
const BUCKETS_MIN: u32 = 16;
const GROWING_BUCKETS_MIN: u32 = 256;

/// The buckets of a relation that begins with so many partitions.
pub fn buckets_for(partitions: u32) -> u32 {
    let partitions = partitions.clamp(1, HASH_VALUES);
    partitions * BUCKETS_MIN.div_ceil(partitions)
}

/// The same for one that is meant to grow: serial keys spread over no more partitions than there
/// are buckets.
pub fn buckets_to_grow(partitions: u32) -> u32 {
    let partitions = partitions.clamp(1, HASH_VALUES);
    partitions * GROWING_BUCKETS_MIN.div_ceil(partitions)
}

/// The prefix of the keys in a bucket.
pub fn bucket_prefix(bucket: u32, buckets: u32) -> [u8; HASH_PREFIX_LEN] {
    let first = u64::from(bucket) * u64::from(HASH_VALUES) / u64::from(buckets.max(1));
    u16::try_from(first).unwrap_or(u16::MAX).to_be_bytes()
}

/// The keys of each bucket.
pub fn bucket_ranges(buckets: u32) -> impl Iterator<Item = KeyRange> {
    let lower = move |bucket| Bytes::copy_from_slice(&bucket_prefix(bucket, buckets));
    (0..buckets).map(move |bucket| KeyRange {
        lo: if bucket == 0 { Bytes::new() } else { lower(bucket) },
        hi: (bucket + 1 < buckets).then(|| lower(bucket + 1)),
    })
}

/// The whole hash value of an encoded key.
pub fn hash_of(encoded: &[u8]) -> u64 {
    xxh3_64(encoded)
}

/// The prefix of a key whose encoded partition columns are `encoded`, in a relation of so many
/// buckets.
pub fn hash_prefix(encoded: &[u8], buckets: u32) -> [u8; HASH_PREFIX_LEN] {
    bucket_prefix(bucket_of(short_hash_of(encoded), buckets), buckets)
}

/// The upper half of [`hash_of`], which decides the bucket.
pub fn short_hash_of(encoded: &[u8]) -> u32 {
    (xxh3_64(encoded) >> 32) as u32
}

/// The last of so many buckets whose first value is not above a [short hash](short_hash_of).
pub fn bucket_of(short_hash: u32, buckets: u32) -> u32 {
    let hash = u64::from(short_hash >> (32 - 8 * HASH_PREFIX_LEN));
    u32::try_from(((hash + 1) * u64::from(buckets) - 1) / u64::from(HASH_VALUES)).unwrap_or(0)
}

/// The bounds between `partitions` equal shares of the hash space: one less than there are
/// partitions.
pub fn hash_split_points(partitions: u32) -> Vec<Bytes> {
    let partitions = u64::from(partitions.clamp(1, HASH_VALUES));
    (1..partitions)
        .map(|i| {
            let value = i * u64::from(HASH_VALUES) / partitions;
            let value = u16::try_from(value).expect("a share below the whole is below 65536");
            Bytes::copy_from_slice(&value.to_be_bytes())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_prefix_is_the_first_value_of_its_bucket(
            buckets in 1u32..=HASH_VALUES,
            encoded: Vec<u8>
        ) {
            let hash = (xxh3_64(&encoded) >> 48) as u32;
            let first = |bucket: u32| u32::from(u16::from_be_bytes(bucket_prefix(bucket, buckets)));
            let prefix = u32::from(u16::from_be_bytes(hash_prefix(&encoded, buckets)));
            let bucket = (0..buckets).rev().find(|bucket| first(*bucket) <= hash).unwrap();
            prop_assert_eq!(prefix, first(bucket));
        }

        #[test]
        fn each_partition_begins_with_a_bucket(partitions in 1u32..3_000) {
            let buckets = buckets_for(partitions);
            prop_assert!(buckets >= BUCKETS_MIN && buckets.is_multiple_of(partitions));
            for (at, point) in hash_split_points(partitions).iter().enumerate() {
                let bucket = (u32::try_from(at).unwrap() + 1) * (buckets / partitions);
                prop_assert_eq!(&point[..], &bucket_prefix(bucket, buckets)[..]);
            }
        }
    }
}
