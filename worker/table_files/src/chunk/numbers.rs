//! A list of integers: [packed](super::packed), or as packed codes of a dictionary.
//!
//! The first number is the size of the dictionary, or 0 without one. The dictionary follows it.

use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::ops::Range;

use rustc_hash::FxHashMap;

use super::packed::{Packed, Packing};
use crate::codec::{Input, put_count};
use crate::error::Result;

/// A dictionary is tried only if each of its values stands for so many on average.
const REPETITIONS_MIN: usize = 2;
/// Numbers of at most so many bits would gain too little from a dictionary.
const SHORT_BITS: u32 = 8;

#[derive(Debug)]
pub(crate) struct Numbers {
    dictionary: Option<Packed>,
    /// The size of the dictionary.
    distinct: usize,
    /// The numbers, or their positions in the dictionary.
    codes: Packed,
}

impl Numbers {
    pub(crate) fn encode(numbers: &[i64], out: &mut Vec<u8>) {
        let direct = Packing::of(numbers);
        if direct.bits > SHORT_BITS
            && let Some((distinct, codes)) = dictionary_of(numbers)
        {
            let (of_distinct, of_codes) = (Packing::of(&distinct), Packing::of(&codes));
            let bytes = of_distinct.bytes(distinct.len()) + of_codes.bytes(codes.len());
            if bytes < direct.bytes(numbers.len()) {
                put_count(distinct.len(), out);
                of_distinct.encode(&distinct, out);
                return of_codes.encode(&codes, out);
            }
        }
        put_count(0, out);
        direct.encode(numbers, out);
    }

    pub(crate) fn parse(input: &mut Input<'_>, count: usize) -> Result<Self> {
        let distinct = input.count(count)?;
        let dictionary = (distinct > 0).then(|| Packed::parse(input, distinct)).transpose()?;
        Ok(Self { dictionary, distinct, codes: Packed::parse(input, count)? })
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> i64 {
        let code = self.codes.get(index);
        self.dictionary.as_ref().map_or(code, |dictionary| dictionary.get(code as usize))
    }

    /// The number that all are, if the encoding shows that.
    #[inline]
    pub(crate) fn constant(&self) -> Option<i64> {
        self.codes.constant().filter(|_| self.dictionary.is_none())
    }

    /// Appends the numbers at some indexes.
    pub(crate) fn extend(&self, indexes: Range<usize>, out: &mut Vec<i64>) {
        let Some(dictionary) = &self.dictionary else { return self.codes.extend(indexes, out) };
        if indexes.len() < self.distinct {
            return out.extend(indexes.map(|index| self.get(index)));
        }
        // The dictionary lies behind the codes while they are replaced.
        let (start, count) = (out.len(), indexes.len());
        self.codes.extend(indexes, out);
        dictionary.extend(0..self.distinct, out);
        let (codes, dictionary) = out[start..].split_at_mut(count);
        for code in codes {
            *code = dictionary.get(*code as usize).copied().unwrap_or_default();
        }
        out.truncate(start + count);
    }
}

/// The distinct values in the order of their first use, and the position of each value among them.
/// It is `None` if too few values repeat.
pub(super) fn dictionary_of<T: Copy + Eq + Hash>(values: &[T]) -> Option<(Vec<T>, Vec<i64>)> {
    let distinct_max = values.len() / REPETITIONS_MIN;
    // Clients choose the values, but a block has too few for their collisions to matter.
    let mut known = FxHashMap::with_capacity_and_hasher(distinct_max, Default::default());
    let mut distinct = Vec::new();
    let mut codes = Vec::with_capacity(values.len());
    for value in values {
        codes.push(match known.entry(*value) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(_) if distinct.len() == distinct_max => return None,
            Entry::Vacant(entry) => {
                distinct.push(*value);
                *entry.insert(distinct.len() as i64 - 1)
            }
        });
    }
    Some((distinct, codes)).filter(|(distinct, _)| !distinct.is_empty())
}
