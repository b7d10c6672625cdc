//! A list of byte strings, in the shortest of three encodings, and perhaps as a dictionary.
//!
//! The first number is the size of the dictionary, or 0 without one. Then come its packed codes,
//! a byte for the encoding, and the strings:
//!
//! | encoding | contents | suits |
//! | --- | --- | --- |
//! | masked | one whole string, the offsets at which others differ, and each string's bytes at those | keys and UUIDs, which have one length |
//! | plain | a common prefix, the packed offsets of the remainders, and the remainders | what nothing shortens |
//! | symbols | the same, with each remainder in the codes of the file's [symbol table](super::symbols) | text and JSON |

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::numbers::dictionary_of;
use super::packed::Packed;
use super::symbols::{SymbolTable, SymbolTrainer};
use crate::codec::{Input, put_bytes, put_count};
use crate::error::{FileError, Result};

const MASKED: u8 = 0;
const PLAIN: u8 = 1;
const SYMBOLS: u8 = 2;

/// An offset in a masked string is one byte.
const MASKED_BYTES_MAX: usize = 256;
/// Symbols are not tried for strings that take no more bytes than this on average.
const SHORT_BYTES: usize = 4;

/// Byte strings in one allocation.
#[derive(Debug, Default)]
pub(crate) struct Cells {
    pub(crate) bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Cells {
    pub(crate) fn push(&mut self, cell: &[u8]) {
        self.bytes.extend_from_slice(cell);
        self.ends.push(self.bytes.len());
    }

    pub(crate) fn get(&self, index: usize) -> &[u8] {
        &self.bytes[index.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[index]]
    }

    pub(crate) fn all(&self) -> Vec<&[u8]> {
        (0..self.ends.len()).map(|index| self.get(index)).collect()
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

#[derive(Debug)]
pub(crate) struct Strings {
    /// The position of each string in a dictionary, which the other fields then describe.
    codes: Option<Packed>,
    /// The size of that dictionary.
    distinct: usize,
    /// What all strings begin with. For masked ones it has their whole length.
    common: Bytes,
    layout: Layout,
    data: Bytes,
}

#[derive(Debug)]
enum Layout {
    Masked { offsets: Bytes },
    Varying { starts: Packed, symbols: Option<Arc<SymbolTable>> },
}

impl Strings {
    pub(crate) fn encode(cells: &[&[u8]], symbols: Option<&mut SymbolTrainer>, out: &mut Vec<u8>) {
        let dictionary = dictionary_of(cells);
        put_count(dictionary.as_ref().map_or(0, |(distinct, _)| distinct.len()), out);
        let cells = dictionary.as_ref().map_or(cells, |(distinct, codes)| {
            Packed::encode(codes, out);
            distinct
        });

        // The size of each encoding is known without writing it, apart from that with symbols.
        let prefix = common_prefix(cells);
        let remainders: Vec<&[u8]> = cells.iter().map(|cell| &cell[prefix.len()..]).collect();
        let offsets = varying_offsets(cells);
        let bytes = match &offsets {
            Some(offsets) => offsets.len() * cells.len(),
            None => remainders.iter().map(|rest| rest.len()).sum(),
        };
        let coded = symbols
            .filter(|_| bytes > SHORT_BYTES * cells.len())
            .and_then(|symbols| symbols.compress(&remainders))
            .filter(|coded| coded.bytes.len() + cells.len() < bytes);
        match (coded, offsets) {
            (Some(coded), _) => put_varying(SYMBOLS, prefix, &coded.all(), out),
            (None, None) => put_varying(PLAIN, prefix, &remainders, out),
            (None, Some(offsets)) => {
                out.push(MASKED);
                put_bytes(cells[0], out);
                put_bytes(&offsets, out);
                put_count(bytes, out);
                for cell in cells {
                    out.extend(offsets.iter().map(|offset| cell[usize::from(*offset)]));
                }
            }
        }
    }

    pub(crate) fn parse(
        input: &mut Input<'_>,
        count: usize,
        symbols: Option<&Arc<SymbolTable>>,
    ) -> Result<Self> {
        let distinct = input.count(count)?;
        let codes = (distinct > 0).then(|| Packed::parse(input, count)).transpose()?;
        let stored = if distinct > 0 { distinct } else { count };
        let encoding = input.byte()?;
        let common = input.bytes()?;
        let layout = match (encoding, symbols) {
            (MASKED, _) => Layout::Masked { offsets: input.bytes()? },
            (PLAIN, _) | (SYMBOLS, Some(_)) => Layout::Varying {
                starts: Packed::parse(input, stored + 1)?,
                symbols: symbols.filter(|_| encoding == SYMBOLS).cloned(),
            },
            _ => return Err(FileError::Malformed("unknown encoding of strings")),
        };
        Ok(Self { codes, distinct, common, layout, data: input.bytes()? })
    }

    #[inline]
    pub(crate) fn append(&self, index: usize, out: &mut Vec<u8>) {
        self.append_stored(self.codes.as_ref().map_or(index, |it| it.get(index) as usize), out);
    }

    /// See [`super::Column::append_codes`].
    pub(crate) fn append_codes<'b>(
        &self,
        indexes: Range<usize>,
        out: &mut Vec<i64>,
        buffer: &'b mut Vec<u8>,
    ) -> Option<Vec<&'b [u8]>> {
        let codes = self.codes.as_ref().filter(|_| self.distinct <= indexes.len())?;
        out.extend(indexes.map(|index| codes.get(index)));
        let range_of = |code| {
            let start = buffer.len();
            self.append_stored(code, buffer);
            start..buffer.len()
        };
        let ranges: Vec<_> = (0..self.distinct).map(range_of).collect();
        let buffer = &*buffer;
        Some(ranges.into_iter().map(|range| &buffer[range]).collect())
    }

    #[inline]
    fn append_stored(&self, index: usize, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.common);
        match &self.layout {
            Layout::Masked { offsets } => {
                let own = self.data.get(index.wrapping_mul(offsets.len())..).unwrap_or_default();
                let string = &mut out[start..];
                for (offset, byte) in offsets.iter().zip(own) {
                    if let Some(place) = string.get_mut(usize::from(*offset)) {
                        *place = *byte;
                    }
                }
            }
            Layout::Varying { starts, symbols } => {
                let range = starts.get(index) as usize..starts.get(index.wrapping_add(1)) as usize;
                let own = self.data.get(range).unwrap_or_default();
                match symbols {
                    Some(symbols) => symbols.expand(own, out),
                    None => out.extend_from_slice(own),
                }
            }
        }
    }
}

fn put_varying(encoding: u8, prefix: &[u8], remainders: &[&[u8]], out: &mut Vec<u8>) {
    out.push(encoding);
    put_bytes(prefix, out);
    let mut starts = Vec::with_capacity(remainders.len() + 1);
    let mut end = 0;
    starts.push(0);
    for remainder in remainders {
        end += remainder.len();
        starts.push(end as i64);
    }
    Packed::encode(&starts, out);
    put_count(end, out);
    remainders.iter().for_each(|remainder| out.extend_from_slice(remainder));
}

fn common_prefix<'a>(cells: &[&'a [u8]]) -> &'a [u8] {
    let shared = |prefix: &'a [u8], cell: &'a [u8]| match cell.starts_with(prefix) {
        true => prefix,
        false => &prefix[..prefix.iter().zip(cell).take_while(|(a, b)| a == b).count()],
    };
    cells.iter().copied().reduce(shared).unwrap_or_default()
}

/// The offsets at which strings of one short length differ; `None` for other strings.
fn varying_offsets(cells: &[&[u8]]) -> Option<Vec<u8>> {
    let first = cells.first().filter(|first| first.len() <= MASKED_BYTES_MAX)?;
    let mut differences = vec![0; first.len()];
    for cell in cells {
        if cell.len() != first.len() {
            return None;
        }
        for ((difference, own), other) in differences.iter_mut().zip(*cell).zip(*first) {
            *difference |= own ^ other;
        }
    }
    Some((0..=u8::MAX).zip(differences).filter(|(_, bits)| *bits != 0).map(|it| it.0).collect())
}
