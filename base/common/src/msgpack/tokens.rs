//! Splits MessagePack into tokens. Nothing here is generic over the types that are read.

use rmp::Marker;
use serde::de::Error as _;

use super::DecodeError;

/// A value without parts, or the header of one with so many items.
#[derive(Clone, Copy, Debug)]
pub(super) enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Single(f32),
    Double(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    Array(usize),
    Map(usize),
}

impl Token<'_> {
    /// The error for this token where another was `expected`. It does not show the token's value,
    /// which may be a user's data.
    #[cold]
    pub(super) fn instead_of(self, expected: &str) -> DecodeError {
        let found = match self {
            Self::Nil => "nil",
            Self::Bool(_) => "a boolean",
            Self::Unsigned(_) | Self::Signed(_) => "an integer",
            Self::Single(_) | Self::Double(_) => "a float",
            Self::Text(_) => "a string",
            Self::Bytes(_) => "a byte string",
            Self::Array(_) => "an array",
            Self::Map(_) => "a map",
        };
        DecodeError::custom(format_args!("found {found} instead of {expected}"))
    }
}

/// The tokens that have not been read yet.
#[derive(Debug)]
pub(super) struct Tokens<'de> {
    /// These bytes come first, each as an integer.
    numbers: &'de [u8],
    input: &'de [u8],
}

impl<'de> Tokens<'de> {
    pub(super) fn new(input: &'de [u8]) -> Self {
        Self { numbers: &[], input }
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.numbers.len() + self.input.len()
    }

    /// Makes the bytes of the byte string that was just read the next tokens.
    pub(super) fn repeat_as_numbers(&mut self, bytes: &'de [u8]) {
        self.numbers = bytes;
    }

    pub(super) fn is_at_array(&self) -> bool {
        matches!(self.peek(), Some(Marker::FixArray(_) | Marker::Array16 | Marker::Array32))
    }

    pub(super) fn is_at_map(&self) -> bool {
        matches!(self.peek(), Some(Marker::FixMap(_) | Marker::Map16 | Marker::Map32))
    }

    /// Skips the next token if it is nil, and returns whether it was.
    pub(super) fn take_nil(&mut self) -> bool {
        let is_nil = self.peek() == Some(Marker::Null);
        if is_nil {
            self.input = &self.input[1..];
        }
        is_nil
    }

    pub(super) fn next(&mut self) -> Result<Token<'de>, DecodeError> {
        if let Some(number) = self.numbers.split_off_first() {
            return Ok(Token::Unsigned((*number).into()));
        }
        let [marker] = self.fixed()?;
        Ok(match Marker::from_u8(marker) {
            Marker::Null => Token::Nil,
            Marker::False => Token::Bool(false),
            Marker::True => Token::Bool(true),
            Marker::FixPos(number) => Token::Unsigned(number.into()),
            Marker::U8 => Token::Unsigned(u8::from_be_bytes(self.fixed()?).into()),
            Marker::U16 => Token::Unsigned(u16::from_be_bytes(self.fixed()?).into()),
            Marker::U32 => Token::Unsigned(u32::from_be_bytes(self.fixed()?).into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.fixed()?)),
            Marker::FixNeg(number) => Token::Signed(number.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.fixed()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.fixed()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.fixed()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.fixed()?)),
            Marker::F32 => Token::Single(f32::from_be_bytes(self.fixed()?)),
            Marker::F64 => Token::Double(f64::from_be_bytes(self.fixed()?)),
            Marker::FixStr(length) => text(self.take(length.into())?)?,
            Marker::Str8 => text(self.prefixed(1)?)?,
            Marker::Str16 => text(self.prefixed(2)?)?,
            Marker::Str32 => text(self.prefixed(4)?)?,
            Marker::Bin8 => Token::Bytes(self.prefixed(1)?),
            Marker::Bin16 => Token::Bytes(self.prefixed(2)?),
            Marker::Bin32 => Token::Bytes(self.prefixed(4)?),
            Marker::FixArray(count) => Token::Array(count.into()),
            Marker::Array16 => Token::Array(self.length(2)?),
            Marker::Array32 => Token::Array(self.length(4)?),
            Marker::FixMap(count) => Token::Map(count.into()),
            Marker::Map16 => Token::Map(self.length(2)?),
            Marker::Map32 => Token::Map(self.length(4)?),
            _ => return Err(DecodeError::custom("found an extension type or a reserved marker")),
        })
    }

    fn peek(&self) -> Option<Marker> {
        self.input.first().filter(|_| self.numbers.is_empty()).copied().map(Marker::from_u8)
    }

    fn take(&mut self, length: usize) -> Result<&'de [u8], DecodeError> {
        self.input.split_off(..length).ok_or_else(truncated)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self.input.split_first_chunk().ok_or_else(truncated)?;
        self.input = rest;
        Ok(*bytes)
    }

    /// Reads a big-endian length that is `width` bytes wide.
    fn length(&mut self, width: usize) -> Result<usize, DecodeError> {
        Ok(self.take(width)?.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
    }

    /// Reads a [length](Self::length), and then so many bytes.
    fn prefixed(&mut self, width: usize) -> Result<&'de [u8], DecodeError> {
        let length = self.length(width)?;
        self.take(length)
    }
}

fn text(bytes: &[u8]) -> Result<Token<'_>, DecodeError> {
    str::from_utf8(bytes).map(Token::Text).map_err(DecodeError::custom)
}

#[cold]
fn truncated() -> DecodeError {
    DecodeError::custom("the bytes end within a value")
}
