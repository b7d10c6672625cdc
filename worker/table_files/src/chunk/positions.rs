//! A sorted list of keys with timestamps: the versions of a block, or the last version of each
//! block in an index. It is stored as its length, the keys, and the timestamps.

use std::cmp::Reverse;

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
    written: Numbers,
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
    pub(crate) fn rank(&self, (key, at): Position<'_>, buffer: &mut Vec<u8>) -> usize {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            self.read_key(middle, buffer);
            let order = (**buffer).cmp(key).then_with(|| Reverse(self.written(middle)).cmp(&at));
            if order.is_lt() { low = middle + 1 } else { high = middle }
        }
        low
    }
}
