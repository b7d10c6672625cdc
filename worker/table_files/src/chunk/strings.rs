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

use std::cmp::Ordering;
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
/// The strings of a dictionary are copied in pieces of this size if none is longer.
const PADDED_BYTES: usize = 32;

/// Byte strings in one allocation.
#[derive(Debug, Default)]
pub struct Cells {
    pub bytes: Vec<u8>,
    /// Where each ends in `bytes`.
    pub ends: Vec<usize>,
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

    /// Adds the cell that `write` appends.
    #[inline]
    pub(crate) fn push_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        self.ends.push(self.bytes.len());
    }

    /// Adds cells of a dictionary by their positions. An unknown position gives an empty cell.
    fn extend_coded(&mut self, dictionary: &[&[u8]], codes: &[i64]) {
        let longest = dictionary.iter().map(|cell| cell.len()).max().unwrap_or(0);
        if longest > PADDED_BYTES {
            let cells = codes.iter().map(|code| dictionary.get(*code as usize).copied());
            return cells.for_each(|cell| self.push(cell.unwrap_or_default()));
        }
        // A copy of a constant size needs no call, and the next one overwrites its padding.
        let pad = |cell: &&[u8]| {
            let mut padded = [0; PADDED_BYTES];
            padded[..cell.len()].copy_from_slice(cell);
            (padded, cell.len())
        };
        let (dictionary, mut end) = (Vec::from_iter(dictionary.iter().map(pad)), self.bytes.len());
        self.bytes.resize(end + codes.len() * longest + PADDED_BYTES, 0);
        let bytes = self.bytes.as_mut_slice();
        self.ends.extend(codes.iter().map(move |code| {
            if let Some((padded, len)) = dictionary.get(*code as usize) {
                bytes[end..][..PADDED_BYTES].copy_from_slice(padded);
                end += len;
            }
            end
        }));
        self.bytes.truncate(self.ends.last().copied().unwrap_or(0));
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
    /// Returns whether it has made a dictionary, which it tries only if the cells `may_repeat`.
    pub(crate) fn encode(
        (cells, may_repeat): (&[&[u8]], bool),
        symbols: Option<&mut SymbolTrainer>,
        out: &mut Vec<u8>,
    ) -> bool {
        let dictionary = may_repeat.then(|| dictionary_of(cells)).flatten();
        put_count(dictionary.as_ref().map_or(0, |(distinct, _)| distinct.len()), out);
        let cells = dictionary.as_ref().map_or(cells, |(distinct, codes)| {
            Packed::encode(codes, out);
            distinct
        });

        // The size of each encoding is known without writing it, apart from that with symbols.
        let offsets = varying_offsets(cells);
        let prefix = match offsets.as_deref() {
            Some([first, ..]) => &cells[0][..usize::from(*first)],
            Some([]) | None => common_prefix(cells),
        };
        let remainders: Vec<&[u8]> = cells.iter().map(|cell| &cell[prefix.len()..]).collect();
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
        dictionary.is_some()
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
        self.append_stored(self.stored_index(index), out);
    }

    #[inline]
    fn stored_index(&self, index: usize) -> usize {
        self.codes.as_ref().map_or(index, |codes| codes.get(index) as usize)
    }

    /// Prepares comparisons of its strings with another. `buffer` is overwritten.
    #[inline]
    pub(crate) fn probe<'a>(&'a self, other: &'a [u8], buffer: &'a mut Vec<u8>) -> Probe<'a> {
        let mut tie = self.common.len().cmp(&other.len());
        if let Layout::Masked { offsets } = &self.layout {
            // Only the varying bytes count, up to the first place where all differ from `other`.
            let mut varying = offsets.iter().peekable();
            buffer.clear();
            buffer.reserve(self.common.len());
            for (offset, (own, other)) in self.common.iter().zip(other).enumerate() {
                if varying.next_if(|it| usize::from(**it) == offset).is_some() {
                    buffer.push(*other);
                } else if own != other {
                    tie = own.cmp(other);
                    break;
                }
            }
        }
        Probe { strings: self, other, buffer, tie }
    }

    /// Adds the strings at some indexes. `buffer` is overwritten.
    pub(crate) fn extend(&self, indexes: Range<usize>, out: &mut Cells, buffer: &mut Vec<i64>) {
        out.ends.reserve(indexes.len());
        match &self.codes {
            None => self.extend_stored(indexes, out, buffer),
            Some(_) if indexes.len() < 2 * self.distinct => {
                indexes.for_each(|index| out.push_with(|out| self.append(index, out)));
            }
            Some(codes) => {
                let mut dictionary = Cells::default();
                self.extend_stored(0..self.distinct, &mut dictionary, buffer);
                buffer.clear();
                codes.extend(indexes, buffer);
                out.extend_coded(&dictionary.all(), buffer);
            }
        }
    }

    fn extend_stored(&self, indexes: Range<usize>, out: &mut Cells, buffer: &mut Vec<i64>) {
        let Layout::Varying { starts, symbols } = &self.layout else {
            out.bytes.reserve(indexes.len() * self.common.len().min(MASKED_BYTES_MAX));
            return indexes.for_each(|index| out.push_with(|out| self.append_stored(index, out)));
        };
        buffer.clear();
        starts.extend(indexes.start..indexes.end + 1, buffer);
        let stored = |[start, end]: &[i64; 2]| self.data.get(*start as usize..*end as usize);
        let remainders = buffer.array_windows().map(|ends| stored(ends).unwrap_or_default());
        match symbols {
            Some(symbols) => symbols.expand_all(&self.common, remainders, out),
            None => remainders.for_each(|remainder| {
                out.bytes.extend_from_slice(&self.common);
                out.push(remainder);
            }),
        }
    }

    #[inline]
    fn append_stored(&self, index: usize, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.common);
        match &self.layout {
            Layout::Masked { offsets } => {
                let own = self.data.get(index.wrapping_mul(offsets.len())..).unwrap_or_default();
                let string = &mut out[start..];
                // Random strings differ at every offset.
                if let Some(own) = own.get(..string.len()).filter(|it| it.len() == offsets.len()) {
                    return string.copy_from_slice(own);
                }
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

/// Compares strings with another one. Masked strings are compared as they are stored.
pub(crate) struct Probe<'a> {
    strings: &'a Strings,
    other: &'a [u8],
    /// For masked strings, the bytes of `other` at their offsets. Otherwise, room for one string.
    buffer: &'a mut Vec<u8>,
    /// The order of a masked string that has those bytes.
    tie: Ordering,
}

impl Probe<'_> {
    #[inline]
    pub(crate) fn compare(&mut self, index: usize) -> Ordering {
        let Layout::Masked { offsets } = &self.strings.layout else {
            self.buffer.clear();
            self.strings.append(index, self.buffer);
            return (**self.buffer).cmp(self.other);
        };
        let start = self.strings.stored_index(index).wrapping_mul(offsets.len());
        let own = self.strings.data.get(start..).unwrap_or_default();
        let difference = own.iter().zip(&*self.buffer).find(|(own, other)| own != other);
        difference.map_or(self.tie, |(own, other)| own.cmp(other))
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
