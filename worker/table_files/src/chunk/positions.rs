//! A sorted list of keys with timestamps: the versions of a block, or the last version of each
//! block in an index. It is stored as its length, the keys, and the timestamps.

use std::cmp::Reverse;
use std::ops::Range;

use common::ids::Timestamp;

use super::{Numbers, Strings};
use crate::codec::{Input, put_count};
use crate::error::{FileError, Result};
use crate::version::Position;

#[derive(Debug)]
pub(crate) struct Positions {
    /// At least 1.
    pub(crate) count: usize,
    keys: Strings,
    pub(crate) written: Numbers,
}

impl Positions {
    /// Keys get no dictionary unless they `may_repeat`.
    pub(crate) fn encode((keys, may_repeat): (&[&[u8]], bool), written: &[i64], out: &mut Vec<u8>) {
        assert!(keys.len() == written.len() && !keys.is_empty());
        put_count(keys.len(), out);
        Strings::encode((keys, may_repeat), None, out);
        Numbers::encode(written, out);
    }

    pub(crate) fn parse(input: &mut Input<'_>, count_max: usize) -> Result<Self> {
        let count = input.count(count_max)?;
        if count == 0 {
            return Err(FileError::Malformed("a page has no keys"));
        }
        let keys = Strings::parse(input, count, None)?;
        Ok(Self { count, keys, written: Numbers::parse(input, count)? })
    }

    /// Replaces `key` by the key at an index.
    #[inline]
    pub(crate) fn read_key(&self, index: usize, key: &mut Vec<u8>) {
        key.clear();
        self.keys.append(index, key);
    }

    #[inline]
    pub(crate) fn written(&self, index: usize) -> Timestamp {
        Timestamp(self.written.get(index) as u64)
    }

    /// How many positions come before this one. `buffer` is overwritten.
    pub(crate) fn rank(&self, position: Position<'_>, buffer: &mut Vec<u8>) -> usize {
        first_not(0..self.count, self.precedes(position, buffer))
    }

    /// The same, but more than `index`. It looks at both ends first, because runs either follow
    /// each other or alternate closely.
    pub(crate) fn rank_after(
        &self,
        index: usize,
        position: Position<'_>,
        buffer: &mut Vec<u8>,
    ) -> usize {
        let (next, last) = (index + 1, self.count - 1);
        if next > last {
            return next;
        }
        let mut precedes = self.precedes(position, buffer);
        if !precedes(next) {
            next
        } else if precedes(last) {
            self.count
        } else {
            first_not(next + 1..last, precedes)
        }
    }

    /// Tells whether the position at an index comes before this one.
    #[inline]
    fn precedes<'a>(
        &'a self,
        (key, at): Position<'a>,
        buffer: &'a mut Vec<u8>,
    ) -> impl FnMut(usize) -> bool {
        let mut probe = self.keys.probe(key, buffer);
        move |index| {
            probe.compare(index).then_with(|| Reverse(self.written(index)).cmp(&at)).is_lt()
        }
    }
}

/// The first index that fails a test, which all before it pass.
#[inline]
fn first_not(within: Range<usize>, mut passes: impl FnMut(usize) -> bool) -> usize {
    let (mut low, mut high) = (within.start, within.end);
    while low < high {
        let middle = low.midpoint(high);
        if passes(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_any_length_get_their_ranks_among_masked_ones() {
        let strings = |length: u32| {
            (0..3_u32.pow(length)).map(move |it| {
                Vec::from_iter((0..length).rev().map(|at| (it / 3_u32.pow(at) % 3) as u8))
            })
        };
        for (fixed, versions) in (0..16).flat_map(|fixed| [(fixed, 1), (fixed, 3)]) {
            let is_kept = |key: &Vec<u8>| (0..4).all(|at| fixed >> at & 1 == 0 || key[at] == 1);
            let keys = Vec::from_iter(strings(4).filter(is_kept));
            let all = keys.iter().flat_map(|key| (0..versions).rev().map(move |at| (&**key, at)));
            let ((keys, written), mut page): ((Vec<_>, Vec<_>), _) = (all.unzip(), Vec::new());
            Positions::encode((&keys, true), &written, &mut page);
            let positions = Positions::parse(&mut Input::new(&page.into()), keys.len()).unwrap();
            for key in (0..6).flat_map(strings) {
                let before =
                    keys.iter().zip(&written).filter(|(own, at)| (**own, -**at) < (&*key, -1));
                let rank = positions.rank((&key, Reverse(Timestamp(1))), &mut Vec::new());
                assert_eq!(rank, before.count(), "{key:?} among those of {fixed}");
            }
        }
    }
}
