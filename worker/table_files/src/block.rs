//! A block: neighbouring versions, column by column, in two pages.
//!
//! | in the narrow page | meaning |
//! | --- | --- |
//! | [`Positions`] | keys and timestamps |
//! | [`Numbers`] | each version's [`Form`] |
//! | [`Numbers`] | each version's transaction, or 0 |
//! | 1 byte | 1 if the block [is plain](Block::is_plain) |
//! | for each column, and then for the tails | twice the length of its [chunk](crate::chunk), plus 1 if that is in the wide page; otherwise the chunk |
//!
//! The wide page has the other chunks, one after the other. A scan of numbers never reads it.

use std::ops::Range;

use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};

use crate::chunk::{
    ANY_NUMBERS, Bounds, Cells, ChunkBuilder, ColumnHistory, Numbers, Positions, SymbolTrainer,
    union,
};
use crate::codec::{Input, put_count};
use crate::error::Result;
use crate::rows::{self, Header, Width};
use crate::version::{Stamp, Version};

pub(crate) const BLOCK_VERSIONS_MAX: usize = 1_024;
/// Only a table's first columns have bounds, and only so many a symbol table. Both are in a file's
/// root, which must stay small enough for the cache.
const DESCRIBED_COLUMNS_MAX: usize = 128;
/// A chunk is narrow if it has at most so many bytes for each version, beside a small header. That
/// is enough for any number and its bit for NULL.
const NARROW_BYTES_MAX: usize = 9;
/// The same for strings in a block that has a wide page anyway. A read of a whole row then costs no
/// more, and a scan of numbers reads less.
const NARROW_STRING_BYTES_MAX: usize = 2;
const CHUNK_HEADER_BYTES: usize = 64;

/// What a version is. Its code is even without a transaction, and 1 higher with one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    Deletion,
    /// A value that is all in its tail.
    Opaque,
    Row(Header),
}

impl Form {
    fn code(self, has_tag: bool) -> i64 {
        let form = match self {
            Self::Deletion => 0,
            Self::Opaque => 1,
            Self::Row(header) => 2 + (i64::from(header.columns) << 8 | i64::from(header.format)),
        };
        form << 1 | i64::from(has_tag)
    }

    fn of(code: i64) -> Self {
        match code >> 1 {
            0 => Self::Deletion,
            1 => Self::Opaque,
            row => Self::Row(Header { format: (row - 2) as u8, columns: ((row - 2) >> 8) as u16 }),
        }
    }
}

/// Collects the versions of one block after the other.
pub(crate) struct BlockBuilder {
    widths: Vec<Width>,
    /// For each column, and then for the tails.
    pub(crate) columns: Vec<ColumnHistory>,
    keys: Cells,
    values: Cells,
    /// Each version's stamp, and whether it has a value.
    stamps: Vec<(Stamp, bool)>,
    /// Whether a key has several versions here.
    has_history: bool,
}

/// The two pages of a block.
#[derive(Default)]
pub(crate) struct EncodedBlock {
    pub(crate) narrow: Vec<u8>,
    pub(crate) wide: Vec<u8>,
}

impl EncodedBlock {
    /// Divides the chunks of so many versions among the pages. Each comes with its place in
    /// `encoded`, and whether it has strings.
    fn add_chunks(&mut self, encoded: &[u8], chunks: Vec<(Range<usize>, bool)>, versions: usize) {
        let exceeds = |place: &Range<usize>, bytes: usize| {
            place.len() > bytes * versions + CHUNK_HEADER_BYTES
        };
        let has_wide = chunks.iter().any(|(place, _)| exceeds(place, NARROW_BYTES_MAX));
        for (place, has_strings) in chunks {
            let bytes_max =
                if has_wide && has_strings { NARROW_STRING_BYTES_MAX } else { NARROW_BYTES_MAX };
            let is_wide = exceeds(&place, bytes_max);
            put_count(place.len() << 1 | usize::from(is_wide), &mut self.narrow);
            if is_wide { &mut self.wide } else { &mut self.narrow }
                .extend_from_slice(&encoded[place]);
        }
    }
}

impl BlockBuilder {
    pub(crate) fn new(widths: &[Width]) -> Self {
        Self {
            widths: widths.to_vec(),
            columns: (0..=widths.len()).map(|_| ColumnHistory::default()).collect(),
            keys: Cells::default(),
            values: Cells::default(),
            stamps: Vec::new(),
            has_history: false,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.stamps.len()
    }

    /// The size of the keys and values so far, before they are encoded.
    pub(crate) fn bytes(&self) -> usize {
        self.keys.bytes.len() + self.values.bytes.len()
    }

    /// Adds a version, which `is_repeated` if it has the key of the one before.
    pub(crate) fn push(&mut self, version: &Version<'_>, is_repeated: bool) {
        self.has_history |= is_repeated && !self.stamps.is_empty();
        self.keys.push(version.key);
        self.values.push(version.value.unwrap_or_default());
        self.stamps.push((version.stamp, version.value.is_some()));
    }

    /// Encodes the versions, and forgets them. `bounds` grow to those of each column.
    pub(crate) fn finish(&mut self, bounds: &mut [Bounds]) -> EncodedBlock {
        let keys = self.keys.all();
        let (forms, chunks) = transpose(&self.widths, &self.values, &self.stamps);
        let is_whole =
            |form: &Form| matches!(form, Form::Row(it) if it.columns as usize == self.widths.len());
        let has_history = std::mem::take(&mut self.has_history);
        let is_plain = !has_history && forms.iter().all(is_whole);

        let mut block = EncodedBlock::default();
        let stamps = || self.stamps.iter().map(|(stamp, _)| stamp);
        let written: Vec<i64> = stamps().map(|stamp| stamp.written.0 as i64).collect();
        Positions::encode((&keys, has_history), &written, &mut block.narrow);
        let codes = forms.iter().zip(stamps()).map(|(form, stamp)| form.code(stamp.tag.is_some()));
        Numbers::encode(&codes.collect::<Vec<_>>(), &mut block.narrow);
        let tags = stamps().map(|stamp| stamp.tag.map_or(0, |tag| tag.0 as i64));
        Numbers::encode(&tags.collect::<Vec<_>>(), &mut block.narrow);
        block.narrow.push(is_plain.into());

        // The reader supplies the value of a column that a row lacks, so that can be any number.
        let columns_of = |form: &Form| match form {
            Form::Deletion => usize::MAX,
            Form::Opaque => 0,
            Form::Row(header) => header.columns.into(),
        };
        let complete = forms.iter().map(columns_of).fold(DESCRIBED_COLUMNS_MAX, usize::min);
        let mut tables = self.columns.iter().filter(|it| it.symbols.is_trained()).count();
        let (mut encoded, mut places) = (Vec::new(), Vec::with_capacity(chunks.len()));
        for (column, (chunk, history)) in chunks.iter().zip(&mut self.columns).enumerate() {
            let start = encoded.len();
            let width = self.widths.get(column).copied().unwrap_or(Width::Varying);
            let had_table = history.symbols.is_trained();
            if !had_table && tables >= DESCRIBED_COLUMNS_MAX {
                history.symbols = SymbolTrainer::Useless;
            }
            let own = chunk.encode(&keys, width, history, &mut encoded);
            tables += usize::from(history.symbols.is_trained() && !had_table);
            if let Some(bounds) = bounds.get_mut(column) {
                *bounds = if column < complete { union(*bounds, own) } else { ANY_NUMBERS };
            }
            places.push((start..encoded.len(), own == ANY_NUMBERS));
        }
        block.add_chunks(&encoded, places, keys.len());
        self.keys.clear();
        self.values.clear();
        self.stamps.clear();
        block
    }
}

/// The form of each version, and the cells of each column and of the tails.
fn transpose<'a>(
    widths: &[Width],
    values: &'a Cells,
    stamps: &[(Stamp, bool)],
) -> (Vec<Form>, Vec<ChunkBuilder<'a>>) {
    let mut chunks: Vec<_> = (0..=widths.len()).map(|_| ChunkBuilder::default()).collect();
    let mut forms = Vec::with_capacity(stamps.len());
    let mut cells = Vec::new();
    for (row, (_, has_value)) in stamps.iter().enumerate() {
        let value = values.get(row);
        let (form, tail) = match rows::split(value, widths, &mut cells) {
            Some((header, tail)) => {
                for (chunk, cell) in chunks.iter_mut().zip(&cells) {
                    cell.inspect(|cell| chunk.push((row, stamps.len()), cell));
                }
                (Form::Row(header), tail)
            }
            None if *has_value => (Form::Opaque, value),
            None => (Form::Deletion, value),
        };
        if !tail.is_empty() {
            chunks[widths.len()].push((row, stamps.len()), tail);
        }
        forms.push(form);
    }
    (forms, chunks)
}

/// The narrow page of a block, parsed.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) positions: Positions,
    forms: Numbers,
    tags: Numbers,
    /// Whether each key has one version here, which is a row with all of the file's columns.
    pub(crate) is_plain: bool,
    pub(crate) page: Bytes,
    /// For each column, and then for the tails.
    pub(crate) chunks: Vec<ChunkPlace>,
}

/// Where a chunk is, in the narrow or the wide page.
#[derive(Debug)]
pub(crate) enum ChunkPlace {
    Narrow(Range<usize>),
    Wide(Range<usize>),
}

impl Block {
    pub(crate) fn parse(page: &Bytes, columns: usize) -> Result<Self> {
        let input = &mut Input::new(page);
        let positions = Positions::parse(input, BLOCK_VERSIONS_MAX)?;
        let forms = Numbers::parse(input, positions.count)?;
        let tags = Numbers::parse(input, positions.count)?;
        let is_plain = input.byte()? == 1;
        let mut chunks = Vec::with_capacity(columns + 1);
        let mut wide_end = 0_usize;
        for _ in 0..=columns {
            let code = input.count(usize::MAX)?;
            chunks.push(if code & 1 == 0 {
                ChunkPlace::Narrow(input.skip(code >> 1)?)
            } else {
                let start = wide_end;
                wide_end = start.saturating_add(code >> 1);
                ChunkPlace::Wide(start..wide_end)
            });
        }
        Ok(Self { positions, forms, tags, is_plain, page: page.clone(), chunks })
    }

    #[inline]
    pub(crate) fn form(&self, row: usize) -> Form {
        Form::of(self.forms.get(row))
    }

    #[inline]
    pub(crate) fn stamp(&self, row: usize) -> Stamp {
        stamp_of(self.positions.written.get(row), self.forms.get(row), || self.tags.get(row))
    }

    /// Offers `take` the stamps of some rows, each with the number of neighbours that share it,
    /// until it takes fewer than those. Returns how many were taken. `buffer` is overwritten.
    #[inline]
    pub(crate) fn take_stamps(
        &self,
        rows: Range<usize>,
        buffer: &mut Vec<i64>,
        mut take: impl FnMut(Stamp, usize) -> usize,
    ) -> usize {
        let (lists, count) = ([&self.positions.written, &self.forms, &self.tags], rows.len());
        if count == 0 {
            return 0;
        }
        if lists.iter().all(|list| list.constant().is_some()) {
            return take(self.stamp(rows.start), count);
        }
        buffer.clear();
        lists.iter().for_each(|list| list.extend(rows.clone(), buffer));
        let [written, forms, tags] = [0, 1, 2].map(|list| &buffer[list * count..][..count]);
        let stamp = |at: usize| stamp_of(written[at], forms[at], || tags[at]);
        let mut taken = 0;
        while taken < count {
            let first = stamp(taken);
            let end = (taken + 1..count).find(|at| stamp(*at) != first).unwrap_or(count);
            taken += take(first, end - taken);
            if taken < end {
                break;
            }
        }
        taken
    }
}

#[inline]
fn stamp_of(written: i64, form: i64, tag: impl FnOnce() -> i64) -> Stamp {
    let tag = (form & 1 == 1).then(|| TransactionId(tag() as u64));
    Stamp { written: Timestamp(written as u64), tag }
}
