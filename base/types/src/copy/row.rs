//! A row of COPY input, borrowed from its reader.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::utf8::read_text;

/// Where a field of a row is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Span {
    Default,
    Null,
    /// In the row as it came.
    Plain(usize, usize),
    /// In the buffer of unescaped fields.
    Unescaped(usize, usize),
}

/// A row, borrowed from its reader.
#[derive(Clone, Copy, Debug)]
pub struct CopyRow<'a> {
    pub(super) line: &'a [u8],
    pub(super) unescaped: &'a [u8],
    pub(super) spans: &'a [Span],
}

impl<'a> CopyRow<'a> {
    /// How many fields the row has; no more than one above the columns that the reader was made
    /// for.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// Whether a field is the marker of the option DEFAULT.
    pub fn is_default(&self, field: usize) -> bool {
        matches!(self.spans.get(field), Some(Span::Default))
    }

    /// The bytes of a field; `None` for NULL and for a field that is not there.
    #[inline]
    pub fn bytes(&self, field: usize) -> Option<&'a [u8]> {
        match self.spans.get(field)? {
            Span::Null | Span::Default => None,
            Span::Plain(from, to) => self.line.get(*from..*to),
            Span::Unescaped(from, to) => self.unescaped.get(*from..*to),
        }
    }

    /// A field as text; 22021 when it is none.
    #[inline]
    pub fn text(&self, field: usize) -> Result<Option<&'a str>, ValueError> {
        self.bytes(field).map(read_text).transpose()
    }

    /// All fields in order.
    pub fn fields(&self) -> impl ExactSizeIterator<Item = Option<&'a [u8]>> + use<'a> {
        let row = *self;
        (0..row.spans.len()).map(move |i| row.bytes(i))
    }

    /// The row as it came, for the context of an error.
    pub fn line(&self) -> &'a [u8] {
        self.line
    }
}

/// 22P04.
pub(super) fn bad(message: impl Into<String>) -> ValueError {
    ValueError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}
