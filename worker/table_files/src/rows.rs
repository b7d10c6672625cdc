//! A [stored row](common::row) as cells, and the same bytes again from those.
//!
//! A row has a *header*, a cell for each of its columns, and a *tail*: the bytes after its last
//! column. A value that is no row of the file's columns has only a tail.

use common::row::{RowReader, width_of};
use common::types::SqlType;

use crate::codec::{Input, put_count, put_number};
use crate::error::Result;

/// How a row stores the values of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Width {
    /// Each value has so many bytes.
    Fixed(u8),
    /// A length, and an integer without needless high bytes.
    Decimal,
    /// A length, and so many bytes.
    Varying,
}

/// A row begins with its [`Header`], and then has a bit for each column that is NULL.
const HEADER_BYTES: usize = 3;
const DECIMAL: usize = 256;
const VARYING: usize = 257;

impl Width {
    pub fn of(ty: SqlType) -> Self {
        match width_of(ty) {
            Some(bytes) => Self::Fixed(bytes),
            None if ty.is_decimal128() => Self::Decimal,
            None => Self::Varying,
        }
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let code = match self {
            Self::Fixed(bytes) => bytes.into(),
            Self::Decimal => DECIMAL,
            Self::Varying => VARYING,
        };
        put_count(code, out);
    }

    pub(crate) fn parse(input: &mut Input<'_>) -> Result<Self> {
        Ok(match input.count(VARYING)? {
            DECIMAL => Self::Decimal,
            VARYING => Self::Varying,
            bytes => Self::Fixed(bytes as u8),
        })
    }

    /// A cell as a signed little-endian integer, if [`Self::append_number`] gives it back.
    #[inline]
    pub(crate) fn number(self, cell: &[u8]) -> Option<i64> {
        let (high, low) = cell.split_last().filter(|_| self != Self::Varying && cell.len() <= 8)?;
        let high = i64::from(high.cast_signed());
        let number = low.iter().rfold(high, |number, byte| number << 8 | i64::from(*byte));
        Some(number).filter(|number| self.bytes_of(*number) == cell.len())
    }

    #[inline]
    pub(crate) fn append_number(self, number: i64, out: &mut Vec<u8>) {
        let end = out.len() + self.bytes_of(number);
        out.extend_from_slice(&number.to_le_bytes());
        out.truncate(end);
    }

    #[inline]
    fn bytes_of(self, number: i64) -> usize {
        match self {
            Self::Fixed(bytes) => bytes.into(),
            Self::Decimal | Self::Varying => {
                (i64::BITS - (number ^ (number >> 63)).leading_zeros()) as usize / 8 + 1
            }
        }
    }
}

/// The first bytes of a row: the version of its format, and how many columns it has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(crate) format: u8,
    pub(crate) columns: u16,
}

/// Replaces `cells` by those of a row, and returns its header and its tail. It is `None` unless
/// [`join`] gives the same bytes again: no length has a needless byte, and the bitmap no spare bit.
#[inline]
pub(crate) fn split<'a>(
    row: &'a [u8],
    widths: &[Width],
    cells: &mut Vec<Option<&'a [u8]>>,
) -> Option<(Header, &'a [u8])> {
    let mut reader = RowReader::new(row).ok()?;
    let columns = reader.column_count();
    let mut joined = HEADER_BYTES + columns.div_ceil(8);
    if !columns.is_multiple_of(8) && row[joined - 1] >> (columns % 8) != 0 {
        return None;
    }
    cells.clear();
    for width in widths.get(..columns)? {
        let bytes = if let Width::Fixed(bytes) = width { Some(*bytes) } else { None };
        let cell = reader.next_bytes(bytes).ok()??;
        let length_bytes = |len: usize| (len | 1).ilog2() as usize / 7 + 1;
        joined += cell.map_or(0, |it| it.len() + bytes.map_or(length_bytes(it.len()), |_| 0));
        cells.push(cell);
    }
    let header = Header { format: row[0], columns: u16::try_from(columns).ok()? };
    (joined + reader.unread().len() == row.len()).then(|| (header, reader.unread()))
}

/// One cell of a row of these columns; `None` if the row lacks it, and `Some(None)` for NULL.
pub(crate) fn cell<'a>(row: &'a [u8], widths: &[Width], column: usize) -> Option<Option<&'a [u8]>> {
    let (mut reader, mut cell) = (RowReader::new(row).ok()?, None);
    for width in widths.get(..=column)? {
        let bytes = if let Width::Fixed(bytes) = width { Some(*bytes) } else { None };
        cell = reader.next_bytes(bytes).ok()??;
    }
    Some(cell)
}

/// Appends a row without its tail. `append` appends a column's cell, or returns false for NULL.
#[inline]
pub(crate) fn join(
    header: Header,
    widths: &[Width],
    out: &mut Vec<u8>,
    mut append: impl FnMut(usize, &mut Vec<u8>) -> bool,
) {
    let columns = usize::from(header.columns);
    out.push(header.format);
    out.extend_from_slice(&header.columns.to_le_bytes());
    let bitmap = out.len();
    out.resize(bitmap + columns.div_ceil(8), 0);
    for (column, width) in widths.iter().enumerate().take(columns) {
        // A length is known only after its cell, and nearly always takes one byte.
        let start = out.len();
        let has_length = !matches!(width, Width::Fixed(_));
        if has_length {
            out.push(0);
        }
        if !append(column, out) {
            out.truncate(start);
            out[bitmap + column / 8] |= 1 << (column % 8);
        } else if has_length {
            set_length(start, out);
        }
    }
}

/// Replaces the byte at `start` by the number of bytes that follow it.
#[inline]
fn set_length(start: usize, out: &mut Vec<u8>) {
    let len = out.len() - start - 1;
    if len < 0x80 {
        out[start] = len as u8;
    } else {
        let mut length = Vec::new();
        put_number(len as u64, &mut length);
        out.splice(start..=start, length);
    }
}
