//! A reader of binary forms, whose numbers are big-endian.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::utf8::read_text;

/// 22P03.
pub(crate) fn incorrect(message: &str) -> ValueError {
    ValueError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

pub(crate) struct Input<'a> {
    pub(crate) rest: &'a [u8],
}

impl<'a> Input<'a> {
    pub(crate) fn take<const N: usize>(&mut self) -> Result<[u8; N], ValueError> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or_else(insufficient)?;
        self.rest = rest;
        Ok(*head)
    }

    pub(crate) fn i32(&mut self) -> Result<i32, ValueError> {
        self.take().map(i32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Result<i64, ValueError> {
        self.take().map(i64::from_be_bytes)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, ValueError> {
        self.take().map(u16::from_be_bytes)
    }

    /// A number of things that follow, each of at least one byte.
    pub(crate) fn count(&mut self) -> Result<usize, ValueError> {
        usize::try_from(self.i32()?)
            .ok()
            .filter(|count| *count <= self.rest.len())
            .ok_or_else(insufficient)
    }

    pub(crate) fn slice(&mut self, length: usize) -> Result<&'a [u8], ValueError> {
        let (head, rest) = self.rest.split_at_checked(length).ok_or_else(insufficient)?;
        self.rest = rest;
        Ok(head)
    }

    /// A text that ends with a zero byte.
    pub(crate) fn terminated_text(&mut self) -> Result<&'a str, ValueError> {
        let length = memchr::memchr(0, self.rest).ok_or_else(insufficient)?;
        read_text(&self.slice(length + 1)?[..length])
    }

    pub(crate) fn all(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.rest)
    }
}

pub(crate) fn insufficient() -> ValueError {
    ValueError::new(SqlState::PROTOCOL_VIOLATION, "insufficient data left in message")
}
