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
    /// The same bytes, if they are known to be a text.
    pub(super) text: Option<&'a str>,
    pub(super) unescaped: &'a [u8],
    pub(super) spans: &'a [Span],
    pub(super) last_line: u64,
}

/// Copies of rows, which outlast their reader's buffer.
#[derive(Debug, Default)]
pub struct StoredRows {
    lines: Vec<u8>,
    unescaped: Vec<u8>,
    spans: Vec<Span>,
    /// Where each row ends in those three, and its last line.
    ends: Vec<([usize; 3], u64)>,
}

impl StoredRows {
    /// Adds a row.
    pub fn push(&mut self, row: &CopyRow<'_>) {
        self.lines.extend_from_slice(row.line);
        self.unescaped.extend_from_slice(row.unescaped);
        self.spans.extend_from_slice(row.spans);
        self.ends.push(([self.lines.len(), self.unescaped.len(), self.spans.len()], row.last_line));
    }

    /// The size of the rows as they came.
    pub fn bytes(&self) -> usize {
        self.lines.len()
    }

    /// The rows in their order.
    pub fn iter(&self) -> impl Iterator<Item = CopyRow<'_>> {
        self.rows(None)
    }

    /// The same for a reader of their texts. It checks the encoding of all rows at once, which is
    /// much faster than that of each field.
    pub fn iter_texts(&self) -> impl Iterator<Item = CopyRow<'_>> {
        self.rows(read_text(&self.lines).ok())
    }

    fn rows<'a>(&'a self, text: Option<&'a str>) -> impl Iterator<Item = CopyRow<'a>> {
        self.ends.iter().scan([0; 3], move |start, (end, last_line)| {
            let start = std::mem::replace(start, *end);
            Some(CopyRow {
                line: &self.lines[start[0]..end[0]],
                text: text.and_then(|text| text.get(start[0]..end[0])),
                unescaped: &self.unescaped[start[1]..end[1]],
                spans: &self.spans[start[2]..end[2]],
                last_line: *last_line,
            })
        })
    }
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
        if let Some(Span::Plain(from, to)) = self.spans.get(field)
            && let Some(text) = self.text.and_then(|text| text.get(*from..*to))
        {
            return Ok(Some(text));
        }
        self.bytes(field).map(read_text).transpose()
    }

    /// All fields in order.
    pub fn fields(&self) -> impl ExactSizeIterator<Item = Option<&'a [u8]>> + use<'a> {
        let row = *self;
        (0..row.spans.len()).map(move |i| row.bytes(i))
    }

    /// The number of the line in which it ends. A quoted field may have several.
    pub fn last_line(&self) -> u64 {
        self.last_line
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the first field of each line is a text, if a field ends after so many bytes.
    fn are_texts(lines: &[(&[u8], usize)]) -> Vec<bool> {
        let mut rows = StoredRows::default();
        for (line, end) in lines {
            let spans = &[Span::Plain(0, *end)];
            rows.push(&CopyRow { line, text: None, unescaped: &[], spans, last_line: 1 });
        }
        rows.iter_texts().map(|row| row.text(0).is_ok()).collect()
    }

    #[test]
    fn a_character_that_neighbours_complete_is_still_refused() {
        assert_eq!(are_texts(&[(b"\xc3\xa9", 2), (b"\xc3\xa9", 1)]), [true, false]);
        assert_eq!(are_texts(&[(b"a\xc3", 2), (b"\xa9b", 2), (b"c", 1)]), [false, false, true]);
        assert_eq!(are_texts(&[(b"a\0", 2), (b"b", 1)]), [false, true]);
    }
}
