//! Integers of variable length (LEB128), and byte strings that begin with their length.

use std::ops::Range;

use bytes::Bytes;

use crate::error::{FileError, Result};

pub(crate) fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Moves the sign to the lowest bit, so that small negative numbers are short too.
pub(crate) fn put_signed(number: i64, out: &mut Vec<u8>) {
    put_number(((number << 1) ^ (number >> 63)) as u64, out);
}

pub(crate) fn put_count(count: usize, out: &mut Vec<u8>) {
    put_number(count as u64, out);
}

pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

/// Reads a page from its beginning. What it returns shares the page's memory.
pub(crate) struct Input<'a> {
    page: &'a Bytes,
    rest: &'a [u8],
    /// Where `rest` ends in the page.
    end: usize,
}

impl<'a> Input<'a> {
    pub(crate) fn new(page: &'a Bytes) -> Self {
        Self { page, rest: page, end: page.len() }
    }

    /// Reads only a part of the page; `None` if the page lacks it.
    pub(crate) fn within(page: &'a Bytes, part: Range<usize>) -> Option<Self> {
        Some(Self { page, end: part.end, rest: page.get(part)? })
    }

    pub(crate) fn byte(&mut self) -> Result<u8> {
        self.rest.split_off_first().copied().ok_or(FileError::Malformed("a page ends early"))
    }

    pub(crate) fn number(&mut self) -> Result<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(FileError::Malformed("a number is too long"))
    }

    pub(crate) fn signed(&mut self) -> Result<i64> {
        self.number().map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
    }

    /// A number that may decide how much is allocated, and so has a limit.
    pub(crate) fn count(&mut self, max: usize) -> Result<usize> {
        let count = usize::try_from(self.number()?).ok().filter(|count| *count <= max);
        count.ok_or(FileError::Malformed("a count is too large"))
    }

    /// The number of items that follow, each of which takes at least one byte.
    pub(crate) fn items(&mut self) -> Result<usize> {
        self.count(self.rest.len())
    }

    /// Passes some bytes, and returns where they are in the page.
    pub(crate) fn skip(&mut self, len: usize) -> Result<Range<usize>> {
        let start = self.end - self.rest.len();
        self.rest.split_off(..len).ok_or(FileError::Malformed("a page ends early"))?;
        Ok(start..start + len)
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<Bytes> {
        self.skip(len).map(|taken| self.page.slice(taken))
    }

    /// Reads what [`put_bytes`] wrote.
    pub(crate) fn bytes(&mut self) -> Result<Bytes> {
        let len = self.items()?;
        self.take(len)
    }

    pub(crate) fn rest(self) -> &'a [u8] {
        self.rest
    }
}
