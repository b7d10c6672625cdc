//! A chunk: one column of one block.
//!
//! | bytes | meaning |
//! | --- | --- |
//! | 1 | which rows have a value: all, none, or those in a bitmap |
//! | ⌈rows/8⌉ | that bitmap |
//! | 1 | the encoding of the values, unless there are none |
//! | … | [`Numbers`], [`Strings`], or the lengths of values that are the ends of their rows' keys |
//!
//! The last encoding stores an index entry's table key, and a key column of text or a UUID, only
//! once. Every encoding gives the value of one row in constant time.
//!
//! Parsing checks lengths, and no access panics. A chunk that passes its checksum and is wrong all
//! the same gives arbitrary values.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::codec::Input;
use crate::error::{FileError, Result};
use crate::rows::Width;

mod numbers;
mod packed;
mod positions;
mod strings;
mod symbols;

pub(crate) use numbers::Numbers;
pub(crate) use positions::Positions;
pub(crate) use strings::{Cells, Strings};
pub(crate) use symbols::{SymbolTable, SymbolTrainer};

const ALL_ROWS: u8 = 0;
const NO_ROWS: u8 = 1;
const SOME_ROWS: u8 = 2;

const NUMBERS: u8 = 0;
const STRINGS: u8 = 1;
const KEY_ENDS: u8 = 2;

/// The smallest and the largest of some numbers. Without any, the first is above the second.
pub(crate) type Bounds = (i64, i64);
pub(crate) const NO_NUMBERS: Bounds = (i64::MAX, i64::MIN);
pub(crate) const ANY_NUMBERS: Bounds = (i64::MIN, i64::MAX);

pub(crate) fn union(one: Bounds, other: Bounds) -> Bounds {
    (one.0.min(other.0), one.1.max(other.1))
}

/// The values of a column that is to be encoded.
#[derive(Default)]
pub(crate) struct ChunkBuilder<'a> {
    rows: Vec<usize>,
    values: Vec<&'a [u8]>,
}

impl<'a> ChunkBuilder<'a> {
    /// Rows come in their order. Those that are left out are NULL.
    pub(crate) fn push(&mut self, row: usize, value: &'a [u8]) {
        self.rows.push(row);
        self.values.push(value);
    }

    /// Appends the chunk for the rows with these keys, and returns the bounds of its values.
    pub(crate) fn encode(
        &self,
        keys: &[&[u8]],
        width: Width,
        symbols: &mut SymbolTrainer,
        out: &mut Vec<u8>,
    ) -> Bounds {
        if self.rows.is_empty() {
            out.push(NO_ROWS);
            return NO_NUMBERS;
        }
        if self.rows.len() == keys.len() {
            out.push(ALL_ROWS);
        } else {
            out.push(SOME_ROWS);
            let bitmap = out.len();
            out.resize(bitmap + keys.len().div_ceil(8), 0);
            self.rows.iter().for_each(|row| out[bitmap + row / 8] |= 1 << (row % 8));
        }
        let numbers: Option<Vec<i64>> = self.values.iter().map(|it| width.number(it)).collect();
        if let Some(numbers) = numbers {
            out.push(NUMBERS);
            Numbers::encode(&numbers, out);
            return numbers.iter().fold(NO_NUMBERS, |bounds, it| union(bounds, (*it, *it)));
        }
        if self.rows.iter().zip(&self.values).all(|(row, value)| keys[*row].ends_with(value)) {
            out.push(KEY_ENDS);
            Numbers::encode(&self.values.iter().map(|it| it.len() as i64).collect::<Vec<_>>(), out);
        } else {
            out.push(STRINGS);
            Strings::encode(&self.values, Some(symbols), out);
        }
        ANY_NUMBERS
    }
}

/// One column of a block, from which single values or all of them can be taken.
#[derive(Debug)]
pub struct Column {
    width: Width,
    /// The bitmap of the rows that have a value, if some have and some have not.
    present: Option<Bytes>,
    values: Values,
}

#[derive(Debug)]
enum Values {
    None,
    Numbers(Numbers),
    Strings(Strings),
    KeyEnds(Numbers),
}

impl Column {
    pub(crate) fn parse(
        chunk: &Bytes,
        rows: usize,
        width: Width,
        symbols: Option<&Arc<SymbolTable>>,
    ) -> Result<Self> {
        let input = &mut Input::new(chunk);
        let present = match input.byte()? {
            ALL_ROWS => None,
            NO_ROWS => return Ok(Self { width, present: None, values: Values::None }),
            SOME_ROWS => Some(input.take(rows.div_ceil(8))?),
            _ => return Err(FileError::Malformed("unknown kind of NULLs")),
        };
        let count = present.as_deref().map_or(rows, ones);
        let values = match input.byte()? {
            NUMBERS => Values::Numbers(Numbers::parse(input, count)?),
            STRINGS => Values::Strings(Strings::parse(input, count, symbols)?),
            KEY_ENDS => Values::KeyEnds(Numbers::parse(input, count)?),
            _ => return Err(FileError::Malformed("unknown encoding of a column")),
        };
        Ok(Self { width, present, values })
    }

    /// Whether a row has no value.
    fn is_null(&self, row: usize) -> bool {
        let lacks = |bitmap: &Bytes| bitmap.get(row / 8).is_none_or(|it| it >> (row % 8) & 1 == 0);
        matches!(self.values, Values::None) || self.present.as_ref().is_some_and(lacks)
    }

    /// Appends a number for each of some rows. It returns false and appends nothing unless the
    /// block has no NULL, and stores numbers, as it does for values of up to 8 bytes and short
    /// decimals.
    pub fn append_numbers(&self, rows: Range<usize>, out: &mut Vec<i64>) -> bool {
        let (Values::Numbers(numbers), None) = (&self.values, &self.present) else { return false };
        out.extend(rows.map(|row| numbers.get(row)));
        true
    }

    /// Appends for each of some rows its position in the dictionary that it returns, which lies in
    /// `buffer`. It is `None` unless the block has no NULL, and fewer distinct strings than those
    /// rows.
    pub fn append_codes<'b>(
        &self,
        rows: Range<usize>,
        out: &mut Vec<i64>,
        buffer: &'b mut Vec<u8>,
    ) -> Option<Vec<&'b [u8]>> {
        let (Values::Strings(strings), None) = (&self.values, &self.present) else { return None };
        strings.append_codes(rows, out, buffer)
    }

    /// Appends a row's value as the row stores it, without a length. It returns false for NULL.
    /// `key` gives the row's key, if the value is a part of that.
    #[inline]
    pub fn append<K: AsRef<[u8]>>(
        &self,
        row: usize,
        key: impl FnOnce() -> K,
        out: &mut Vec<u8>,
    ) -> bool {
        if self.is_null(row) {
            return false;
        }
        let index = self.present.as_ref().map_or(row, |bitmap| {
            ones(&bitmap[..row / 8]) + ones(&[bitmap[row / 8] & ((1 << (row % 8)) - 1)])
        });
        match &self.values {
            Values::None => {}
            Values::Numbers(numbers) => self.width.append_number(numbers.get(index), out),
            Values::Strings(strings) => strings.append(index, out),
            Values::KeyEnds(lengths) => {
                let key = key();
                let start = key.as_ref().len().saturating_sub(lengths.get(index) as usize);
                out.extend_from_slice(&key.as_ref()[start..]);
            }
        }
        true
    }
}

fn ones(bitmap: &[u8]) -> usize {
    let (words, rest) = bitmap.as_chunks::<8>();
    let words = words.iter().map(|word| u64::from_le_bytes(*word).count_ones());
    words.chain(rest.iter().map(|byte| byte.count_ones())).sum::<u32>() as usize
}
