//! Splitting a line of text or CSV input into fields, and unescaping them.

use memchr::{memchr, memchr2};

use super::CopyOptions;
use super::row::{Span, bad};
use crate::error::ValueError;

/// Splits one line; the fields go to `spans`.
pub(super) struct Splitter<'a> {
    pub(super) options: &'a CopyOptions,
    /// So many fields at most.
    pub(super) limit: usize,
    pub(super) line: &'a [u8],
    pub(super) spans: &'a mut Vec<Span>,
    pub(super) unescaped: &'a mut Vec<u8>,
}

impl Splitter<'_> {
    pub(super) fn text(&mut self) {
        let null = self.options.null.as_bytes();
        let delimiter = self.options.delimiter;
        let line = self.line;
        // Most lines have no backslash but in NULL marks.
        let escapes = memchr(b'\\', line).is_some();
        let mut from = 0;
        while self.spans.len() < self.limit {
            let (to, unescape) = if escapes {
                end_of_text_field(line, from, delimiter)
            } else {
                (end_of_field(line, from, delimiter), false)
            };
            let field = &line[from..to];
            let span = if field == null {
                Span::Null
            } else if self.is_default(field) {
                Span::Default
            } else if unescape {
                let start = self.unescaped.len();
                unescape_text(field, self.unescaped);
                Span::Unescaped(start, self.unescaped.len())
            } else {
                Span::Plain(from, to)
            };
            self.spans.push(span);
            if to == line.len() {
                return;
            }
            from = to + 1;
        }
    }

    fn is_default(&self, field: &[u8]) -> bool {
        self.options.default.as_ref().is_some_and(|marker| marker.as_bytes() == field)
    }

    pub(super) fn csv(&mut self) -> Result<(), ValueError> {
        let mut from = 0;
        while self.spans.len() < self.limit {
            let (span, to) = self.csv_field(from)?;
            self.spans.push(span);
            if to == self.line.len() {
                break;
            }
            from = to + 1;
        }
        Ok(())
    }

    fn csv_field(&mut self, from: usize) -> Result<(Span, usize), ValueError> {
        let (delimiter, quote, line) = (self.options.delimiter, self.options.quote, self.line);
        let null = self.options.null.as_bytes();
        let column = self.spans.len();
        let flag = |flags: &[bool]| flags.get(column).copied().unwrap_or(false);
        let rest = &line[from..];
        // Plain to the delimiter.
        let step = memchr2(delimiter, quote, rest);
        if step.is_none_or(|at| rest[at] == delimiter) {
            let to = from + step.unwrap_or(rest.len());
            if self.is_default(&line[from..to]) {
                return Ok((Span::Default, to));
            }
            let is_null = &line[from..to] == null && !flag(&self.options.force_not_null);
            return Ok((if is_null { Span::Null } else { Span::Plain(from, to) }, to));
        }
        let (span, to) = match self.simply_quoted(from) {
            Some(found) => found,
            None => self.quoted(from)?,
        };
        let bytes = match span {
            Span::Null | Span::Default => return Ok((span, to)),
            Span::Plain(a, b) => &line[a..b],
            Span::Unescaped(a, b) => &self.unescaped[a..b],
        };
        let is_null = flag(&self.options.force_null) && bytes == null;
        Ok((if is_null { Span::Null } else { span }, to))
    }

    /// Quotes around the whole field and nothing to unescape inside.
    fn simply_quoted(&self, from: usize) -> Option<(Span, usize)> {
        let (quote, escape) = (self.options.quote, self.options.escape);
        if self.line[from] != quote {
            return None;
        }
        let inside = from + 1;
        let close = inside + memchr2(quote, escape, &self.line[inside..])?;
        if self.line[close] != quote {
            return None;
        }
        match self.line.get(close + 1) {
            Some(byte) if *byte != self.options.delimiter => None,
            _ => Some((Span::Plain(inside, close), close + 1)),
        }
    }

    fn quoted(&mut self, from: usize) -> Result<(Span, usize), ValueError> {
        let (delimiter, quote, escape) =
            (self.options.delimiter, self.options.quote, self.options.escape);
        let start = self.unescaped.len();
        let mut in_quotes = false;
        let mut at = from;
        while at < self.line.len() {
            let byte = self.line[at];
            if !in_quotes {
                if byte == delimiter {
                    break;
                }
                in_quotes = byte == quote;
                if !in_quotes {
                    self.unescaped.push(byte);
                }
            } else if byte == escape
                && self.line.get(at + 1).is_some_and(|next| *next == escape || *next == quote)
            {
                at += 1;
                self.unescaped.push(self.line[at]);
            } else if byte == quote {
                in_quotes = false;
            } else {
                self.unescaped.push(byte);
            }
            at += 1;
        }
        if in_quotes {
            return Err(bad("unterminated CSV quoted field"));
        }
        Ok((Span::Unescaped(start, self.unescaped.len()), at))
    }
}

#[inline]
fn end_of_field(line: &[u8], from: usize, delimiter: u8) -> usize {
    memchr(delimiter, &line[from..]).map_or(line.len(), |step| from + step)
}

/// The end of a field, past escaped delimiters, and whether it has a backslash.
fn end_of_text_field(line: &[u8], from: usize, delimiter: u8) -> (usize, bool) {
    let mut at = from;
    let mut escapes = false;
    while let Some(step) = memchr2(delimiter, b'\\', &line[at..]) {
        at += step;
        if line[at] == delimiter {
            return (at, escapes);
        }
        escapes = true;
        at = (at + 2).min(line.len());
    }
    (line.len(), escapes)
}

/// Undoes the backslashes of the text format.
fn unescape_text(field: &[u8], out: &mut Vec<u8>) {
    let mut rest = field;
    while let Some(step) = memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..step]);
        rest = &rest[step + 1..];
        let Some((&letter, tail)) = rest.split_first() else { return };
        rest = tail;
        let byte = match letter {
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 11,
            b'0'..=b'7' => {
                let mut value = u32::from(letter - b'0');
                for _ in 0..2 {
                    let [digit @ b'0'..=b'7', tail @ ..] = rest else { break };
                    value = value * 8 + u32::from(digit - b'0');
                    rest = tail;
                }
                (value & 0xff) as u8
            }
            b'x' if rest.first().is_some_and(u8::is_ascii_hexdigit) => {
                let mut value = 0;
                for _ in 0..2 {
                    let Some(digit) = rest.first().and_then(|b| char::from(*b).to_digit(16)) else {
                        break;
                    };
                    value = value * 16 + digit;
                    rest = &rest[1..];
                }
                value as u8
            }
            other => other,
        };
        out.push(byte);
    }
    out.extend_from_slice(rest);
}
