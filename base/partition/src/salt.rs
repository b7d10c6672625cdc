//! Salting: the keys of one hot value of the hashed columns are spread over several buckets.
//!
//! The rest of the key chooses among the salt's prefixes. So a whole key still has one position,
//! and is unique there; a beginning of a key stands for one range in each of the buckets.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounds::Bounds;
use crate::hash::{HASH_PREFIX_LEN, bucket_prefix, hash_of};
use crate::key::KeySchema;

/// One salted value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Salt {
    /// The hashed columns, encoded. No such encoding is the beginning of another.
    pub value: Bytes,
    /// Those of buckets, in different partitions when they were chosen.
    pub prefixes: Vec<[u8; HASH_PREFIX_LEN]>,
    /// `auto_salt` has made it, and may remove it.
    pub is_automatic: bool,
}

impl KeySchema {
    /// The salt of a key, or of a beginning that has all hashed columns.
    pub fn salt_of(&self, key: &[u8]) -> Option<&Salt> {
        let columns = key.get(HASH_PREFIX_LEN..)?;
        self.salts.iter().find(|salt| columns.starts_with(&salt.value))
    }

    /// Gives a whole key the prefix that its salt chooses, if it has one.
    pub(crate) fn add_salt(&self, key: &mut [u8]) {
        let Some(salt) = self.salt_of(key) else { return };
        let choice = hash_of(&key[HASH_PREFIX_LEN..]).checked_rem(salt.prefixes.len() as u64);
        if let Some(prefix) = choice.and_then(|at| salt.prefixes.get(usize::try_from(at).ok()?)) {
            key[..HASH_PREFIX_LEN].copy_from_slice(prefix);
        }
    }

    /// Beginnings of keys, of so many columns each, under all the prefixes that their keys have.
    pub fn spread(&self, mut beginnings: Vec<Vec<u8>>, columns: usize) -> Vec<Vec<u8>> {
        if self.salts.is_empty() || columns < self.hash_columns {
            return beginnings;
        }
        if columns == self.columns.len() {
            beginnings.iter_mut().for_each(|key| self.add_salt(key));
            return beginnings;
        }
        let copies = |beginning: Vec<u8>| match self.salt_of(&beginning) {
            Some(salt) => salt
                .prefixes
                .iter()
                .map(|prefix| [prefix, &beginning[HASH_PREFIX_LEN..]].concat())
                .collect(),
            None => vec![beginning],
        };
        beginnings.into_iter().flat_map(copies).collect()
    }

    /// For each partition that could take keys of an encoded value, one prefix that leads there.
    pub fn salt_choices(
        &self,
        value: &[u8],
        bounds: &Bounds,
    ) -> BTreeMap<usize, [u8; HASH_PREFIX_LEN]> {
        let prefixes =
            (0..self.hash_buckets).map(|bucket| bucket_prefix(bucket, self.hash_buckets));
        prefixes.map(|prefix| (bounds.route(&[&prefix, value].concat()), prefix)).collect()
    }
}

#[cfg(test)]
mod tests {
    use common::datum::Datum;
    use common::types::Scalar;
    use proptest::prelude::*;

    use super::*;
    use crate::key::KeyColumn;
    use crate::prune::{Constraint, key_ranges};

    fn salted(value: i32, count: u32) -> KeySchema {
        let columns = vec![KeyColumn::ascending(Scalar::Int4.into()); 3];
        let mut schema =
            KeySchema { columns, hash_columns: 1, hash_buckets: 16, salts: Vec::new() };
        let value =
            Bytes::from(schema.key(&[Datum::Int4(value)]).unwrap()).slice(HASH_PREFIX_LEN..);
        schema.salts.push(Salt {
            value,
            prefixes: (0..count).map(|bucket| bucket_prefix(bucket, 16)).collect(),
            is_automatic: false,
        });
        schema
    }

    #[test]
    fn the_keys_of_a_salted_value_are_spread_evenly() {
        let (schema, mut counts) = (salted(7, 8), BTreeMap::new());
        for serial in 0..8_000 {
            let key = schema.key(&[7, serial, 0].map(Datum::Int4)).unwrap();
            *counts.entry([key[0], key[1]]).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 8);
        assert!(counts.values().all(|count| (850..1_150).contains(count)), "{counts:?}");
    }

    proptest! {
        #[test]
        fn pruning_keeps_a_row_in_exactly_one_range(
            row in [0..3, 0..50, 0..50],
            count in 2u32..16,
            known in 0usize..=3
        ) {
            let (schema, row) = (salted(1, count), row.map(Datum::Int4));
            let constraints: Vec<_> = row
                .iter()
                .take(known)
                .map(|value| Some(Constraint::OneOf(vec![value.clone()])))
                .collect();
            let (ranges, key) =
                (key_ranges(&schema, &constraints).unwrap().ranges, schema.key(&row).unwrap());
            prop_assert_eq!(ranges.iter().filter(|range| range.contains(&key)).count(), 1);
            prop_assert_eq!(
                ranges.len(),
                if row[0] == Datum::Int4(1) && (1..3).contains(&known) {
                    count as usize
                } else {
                    1
                }
            );
        }
    }
}
