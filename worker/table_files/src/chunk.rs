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
pub use strings::Cells;
pub(crate) use strings::Strings;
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

/// After a block whose strings have repeated too little, so many others get no dictionary.
const BLOCKS_WITHOUT_DICTIONARY: u8 = 7;
/// A block with fewer strings does not show whether they repeat.
const TELLING_ROWS_MIN: usize = 64;

/// What a writer has learned from the earlier blocks of a column.
#[derive(Default)]
pub(crate) struct ColumnHistory {
    pub(crate) symbols: SymbolTrainer,
    /// So many further blocks are not searched for repeated strings.
    blocks_without_dictionary: u8,
}

/// The values of a column that is to be encoded.
#[derive(Default)]
pub(crate) struct ChunkBuilder<'a> {
    rows: Vec<usize>,
    values: Vec<&'a [u8]>,
}

impl<'a> ChunkBuilder<'a> {
    /// Adds one of so many `rows`, which come in their order. Those that are left out are NULL.
    #[inline]
    pub(crate) fn push(&mut self, (row, rows): (usize, usize), value: &'a [u8]) {
        // A column that has a value in the first row is likely to have one in all.
        if row == 0 {
            self.rows.reserve(rows);
            self.values.reserve(rows);
        }
        self.rows.push(row);
        self.values.push(value);
    }

    /// Appends the chunk for the rows with these keys, and returns the bounds of its values.
    pub(crate) fn encode(
        &self,
        keys: &[&[u8]],
        width: Width,
        history: &mut ColumnHistory,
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
        let mut numbers = Vec::with_capacity(self.values.len());
        numbers.extend(self.values.iter().map_while(|it| width.number(it)));
        if numbers.len() == self.values.len() {
            out.push(NUMBERS);
            Numbers::encode(&numbers, out);
            return numbers.iter().fold(NO_NUMBERS, |bounds, it| union(bounds, (*it, *it)));
        }
        if self.rows.iter().zip(&self.values).all(|(row, value)| keys[*row].ends_with(value)) {
            out.push(KEY_ENDS);
            Numbers::encode(&self.values.iter().map(|it| it.len() as i64).collect::<Vec<_>>(), out);
        } else {
            out.push(STRINGS);
            let left = history.blocks_without_dictionary.checked_sub(1);
            let symbols = Some(&mut history.symbols);
            let has_dictionary = Strings::encode((&self.values, left.is_none()), symbols, out);
            let is_useless = !has_dictionary && self.values.len() >= TELLING_ROWS_MIN;
            history.blocks_without_dictionary =
                left.unwrap_or(if is_useless { BLOCKS_WITHOUT_DICTIONARY } else { 0 });
        }
        ANY_NUMBERS
    }
}

/// The values that one column has in some neighbouring rows. Decoding replaces them.
#[derive(Debug, Default)]
pub struct Decoded {
    /// Whether each row has a value. It may be empty if all have one.
    pub present: Vec<bool>,
    /// After [`Column::decode_numbers`]: one for each row, which for NULL is 0.
    pub numbers: Vec<i64>,
    /// After [`Column::decode_cells`]: one for each row, which for NULL is empty.
    pub cells: Cells,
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
        input: &mut Input<'_>,
        rows: usize,
        width: Width,
        symbols: Option<&Arc<SymbolTable>>,
    ) -> Result<Self> {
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

    /// The index of a row among those that have a value.
    #[inline]
    fn index(&self, row: usize) -> usize {
        self.present.as_ref().map_or(row, |bitmap| {
            let own = bitmap.get(row / 8).map_or(0, |byte| byte & ((1 << (row % 8)) - 1));
            ones(&bitmap[..row / 8]) + ones(&[own])
        })
    }

    /// Notes which of some rows have a value, and returns the indexes of those values.
    fn decode_presence(&self, rows: Range<usize>, present: &mut Vec<bool>) -> Range<usize> {
        present.clear();
        if self.present.is_none() && !matches!(self.values, Values::None) {
            return rows;
        }
        let first = self.index(rows.start);
        present.extend(rows.map(|row| !self.is_null(row)));
        first..first + present.iter().filter(|has_value| **has_value).count()
    }

    /// Decodes some rows if the block stores numbers, as it does for values of up to 8 bytes and
    /// short decimals. Otherwise it returns false.
    pub fn decode_numbers(&self, rows: Range<usize>, out: &mut Decoded) -> bool {
        let Values::Numbers(numbers) = &self.values else { return false };
        out.numbers.clear();
        numbers.extend(self.decode_presence(rows, &mut out.present), &mut out.numbers);
        spread(&mut out.numbers, &out.present, |_| 0);
        true
    }

    /// Decodes the values of some rows as rows store them, without lengths. `read_key` replaces a
    /// buffer by the key of a row.
    pub fn decode_cells(
        &self,
        rows: Range<usize>,
        read_key: impl Fn(usize, &mut Vec<u8>),
        out: &mut Decoded,
    ) {
        let indexes = self.decode_presence(rows.clone(), &mut out.present);
        out.cells.clear();
        if let Values::Strings(strings) = &self.values {
            strings.extend(indexes, &mut out.cells, &mut out.numbers);
            return spread(&mut out.cells.ends, &out.present, |end| end.unwrap_or(0));
        }
        self.append_each(rows, read_key, &mut out.cells);
    }

    /// As [`Self::decode_numbers`], for scattered rows.
    pub fn pick_numbers(&self, rows: &[usize], out: &mut Decoded) -> bool {
        let Values::Numbers(numbers) = &self.values else { return false };
        self.pick_presence(rows, &mut out.present);
        let number =
            |row: &usize| if self.is_null(*row) { 0 } else { numbers.get(self.index(*row)) };
        out.numbers.clear();
        match self.present {
            None => out.numbers.extend(rows.iter().map(|row| numbers.get(*row))),
            Some(_) => out.numbers.extend(rows.iter().map(number)),
        }
        true
    }

    /// As [`Self::decode_cells`], for scattered rows.
    pub fn pick_cells(
        &self,
        rows: &[usize],
        read_key: impl Fn(usize, &mut Vec<u8>),
        out: &mut Decoded,
    ) {
        self.pick_presence(rows, &mut out.present);
        out.cells.clear();
        self.append_each(rows.iter().copied(), read_key, &mut out.cells);
    }

    fn pick_presence(&self, rows: &[usize], present: &mut Vec<bool>) {
        present.clear();
        if self.present.is_some() || matches!(self.values, Values::None) {
            present.extend(rows.iter().map(|row| !self.is_null(*row)));
        }
    }

    fn append_each(
        &self,
        rows: impl Iterator<Item = usize>,
        read_key: impl Fn(usize, &mut Vec<u8>),
        out: &mut Cells,
    ) {
        let mut buffer = Vec::new();
        for row in rows {
            let buffer = &mut buffer;
            let key = || {
                read_key(row, buffer);
                buffer
            };
            out.push_with(|cell| _ = self.append(row, key, cell));
        }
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
        let index = self.index(row);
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

/// Moves items to the rows that are `present`, if that is not empty. Each other row gets what
/// `filler` makes of the last item before it.
fn spread<T: Copy>(items: &mut Vec<T>, present: &[bool], filler: impl Fn(Option<T>) -> T) {
    let mut left = items.len();
    items.resize(left.max(present.len()), filler(None));
    for (row, has_value) in present.iter().enumerate().rev() {
        let last = left.checked_sub(1).map(|last| items[last]);
        items[row] = last.filter(|_| *has_value).unwrap_or_else(|| filler(last));
        left -= usize::from(*has_value);
    }
}

fn ones(bitmap: &[u8]) -> usize {
    let (words, rest) = bitmap.as_chunks::<8>();
    let words = words.iter().map(|word| u64::from_le_bytes(*word).count_ones());
    words.chain(rest.iter().map(|byte| byte.count_ones())).sum::<u32>() as usize
}
