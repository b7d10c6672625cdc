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
    pub(crate) fn encode(keys: &[&[u8]], written: &[i64], out: &mut Vec<u8>) {
        assert!(keys.len() == written.len() && !keys.is_empty());
        put_count(keys.len(), out);
        Strings::encode(keys, None, out);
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
        self.search(0..self.count, position, buffer)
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
        if next > last || !self.precedes(next, position, buffer) {
            next
        } else if self.precedes(last, position, buffer) {
            self.count
        } else {
            self.search(next + 1..last, position, buffer)
        }
    }

    fn search(&self, within: Range<usize>, position: Position<'_>, buffer: &mut Vec<u8>) -> usize {
        let (mut low, mut high) = (within.start, within.end);
        while low < high {
            let middle = low.midpoint(high);
            if self.precedes(middle, position, buffer) { low = middle + 1 } else { high = middle }
        }
        low
    }

    #[inline]
    fn precedes(&self, index: usize, (key, at): Position<'_>, buffer: &mut Vec<u8>) -> bool {
        self.read_key(index, buffer);
        (**buffer).cmp(key).then_with(|| Reverse(self.written(index)).cmp(&at)).is_lt()
    }
}
