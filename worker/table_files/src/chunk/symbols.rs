//! Text in the codes of a symbol table (FSST), which compresses each string by itself.
//!
//! A code is one byte, and stands for up to 8. The code 255 is followed by one byte as it is. Each
//! column of a file has at most one table. The library `fsst-rs` trains it and encodes. The decoder
//! is ours, because the library's can panic on damaged codes.

use fsst::{Compressor, ESCAPE_CODE};

use super::strings::Cells;
use crate::codec::{Input, put_bytes, put_count};
use crate::error::{FileError, Result};

const SYMBOL_BYTES_MAX: usize = 8;
/// A table is trained on so many bytes. Training takes milliseconds, so small files go without.
const SAMPLE_BYTES: usize = 16 << 10;
/// A longer string gives only its beginning to the sample.
const SAMPLED_BYTES_MAX: usize = 4 << 10;
/// The room for many expanded strings grows in steps of this size.
const SPARE_BYTES: usize = 4 << 10;

#[derive(Debug)]
pub(crate) struct SymbolTable {
    symbols: [[u8; SYMBOL_BYTES_MAX]; 256],
    lengths: [u8; 256],
}

impl SymbolTable {
    fn of<'a>(symbols: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut table = Self { symbols: [[0; SYMBOL_BYTES_MAX]; 256], lengths: [0; 256] };
        for (code, symbol) in symbols.enumerate() {
            table.symbols[code][..symbol.len()].copy_from_slice(symbol);
            table.lengths[code] = symbol.len() as u8;
        }
        table
    }

    /// Reads what [`SymbolTrainer::encode`] wrote.
    pub(crate) fn parse(input: &mut Input<'_>) -> Result<Option<Self>> {
        let count = input.count(ESCAPE_CODE.into())?;
        let symbols = (0..count).map(|_| input.bytes()).collect::<Result<Vec<_>>>()?;
        if symbols.iter().any(|symbol| symbol.len() > SYMBOL_BYTES_MAX) {
            return Err(FileError::Malformed("a symbol is too long"));
        }
        Ok((count > 0).then(|| Self::of(symbols.iter().map(|symbol| &**symbol))))
    }

    #[inline]
    pub(super) fn expand(&self, codes: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.resize(start + codes.len() * SYMBOL_BYTES_MAX, 0);
        let len = self.expand_into(codes, &mut out[start..]);
        out.truncate(start + len);
    }

    /// Adds a cell for each string of codes, which begins with `prefix`.
    pub(super) fn expand_all<'a>(
        &self,
        prefix: &[u8],
        strings: impl Iterator<Item = &'a [u8]>,
        out: &mut Cells,
    ) {
        let mut end = out.bytes.len();
        for codes in strings {
            let room = end + prefix.len() + codes.len() * SYMBOL_BYTES_MAX;
            if out.bytes.len() < room {
                out.bytes.resize(room + SPARE_BYTES, 0);
            }
            if !prefix.is_empty() {
                out.bytes[end..][..prefix.len()].copy_from_slice(prefix);
                end += prefix.len();
            }
            end += self.expand_into(codes, &mut out.bytes[end..]);
            out.ends.push(end);
        }
        out.bytes.truncate(end);
    }

    /// Returns the length of the string. `out` has room for a whole symbol for each code.
    #[inline]
    fn expand_into(&self, codes: &[u8], out: &mut [u8]) -> usize {
        // Each symbol is copied whole, and the next one overwrites what is beyond its length.
        let (mut codes, mut end) = (codes.iter(), 0);
        while let Some(&code) = codes.next() {
            if code == ESCAPE_CODE {
                out[end] = codes.next().copied().unwrap_or_default();
                end += 1;
            } else {
                out[end..][..SYMBOL_BYTES_MAX].copy_from_slice(&self.symbols[usize::from(code)]);
                end += usize::from(self.lengths[usize::from(code)]);
            }
        }
        end
    }
}

/// The table of a column that is being written.
pub(crate) enum SymbolTrainer {
    Sampling(Cells),
    Trained(Box<(Compressor, SymbolTable)>),
    /// The sample did not compress, or the file has enough tables.
    Useless,
}

impl Default for SymbolTrainer {
    fn default() -> Self {
        Self::Sampling(Cells::default())
    }
}

impl SymbolTrainer {
    pub(crate) fn is_trained(&self) -> bool {
        matches!(self, Self::Trained(_))
    }

    /// The codes of these strings; `None` while there is no table.
    pub(super) fn compress(&mut self, cells: &[&[u8]]) -> Option<Cells> {
        if let Self::Sampling(sample) = self {
            for cell in cells.iter().filter(|cell| !cell.is_empty()) {
                sample.push(&cell[..cell.len().min(SAMPLED_BYTES_MAX)]);
            }
            if sample.bytes.len() >= SAMPLE_BYTES {
                *self = Self::train(sample);
            }
        }
        let Self::Trained(trained) = self else { return None };
        let (compressor, table) = &**trained;
        let (mut coded, mut expanded) = (Cells::default(), Cells::default());
        coded.ends.reserve(cells.len());
        cells.iter().for_each(|cell| coded.push(&compressor.compress(cell)));
        // The library calls itself unfinished, so nothing is stored that does not come back.
        expanded.bytes.reserve(cells.iter().map(|cell| cell.len()).sum::<usize>() + SPARE_BYTES);
        table.expand_all(&[], coded.all().into_iter(), &mut expanded);
        (expanded.all() == cells).then_some(coded)
    }

    fn train(sample: &Cells) -> Self {
        let cells = sample.all();
        let compressor = Compressor::train(&cells);
        let coded: usize = cells.iter().map(|cell| compressor.compress(cell).len()).sum();
        if coded > sample.bytes.len() / 8 * 7 {
            return Self::Useless;
        }
        let words: Vec<_> =
            compressor.symbol_table().iter().map(|it| it.to_u64().to_le_bytes()).collect();
        let lengths = compressor.symbol_lengths().iter().map(|len| usize::from(*len));
        let table = SymbolTable::of(words.iter().zip(lengths).map(|(word, len)| &word[..len]));
        Self::Trained(Box::new((compressor, table)))
    }

    /// Appends the table, which may be empty.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let Self::Trained(trained) = self else { return put_count(0, out) };
        let (compressor, table) = &**trained;
        put_count(compressor.n_symbols(), out);
        for (symbol, len) in table.symbols.iter().zip(table.lengths).take(compressor.n_symbols()) {
            put_bytes(&symbol[..usize::from(len)], out);
        }
    }
}
