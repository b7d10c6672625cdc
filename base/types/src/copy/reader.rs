//! Reading the rows of COPY from chunks of any size.
//!
//! Two steps: find where a row ends (which may need the next chunk), then split it into fields. A
//! field that has nothing to unescape is a slice of the chunk's copy; the others are unescaped into
//! one buffer for the row. Scanning goes on where it stopped when a chunk arrives, so no byte is
//! looked at twice. Data in another encoding becomes UTF-8 as it arrives, because a byte of a
//! multi-byte character may look like a delimiter.

use std::ops::Range;

use common::sqlstate::SqlState;
use memchr::{memchr_iter, memchr2, memchr3};

use crate::copy::binary_header::binary_header;
use crate::copy::fields::Splitter;
use crate::copy::row::{CopyRow, Span, bad};
use crate::copy::{CopyFormat, CopyOptions};
use crate::error::ValueError;

/// A row longer than this is refused.
const ROW_BYTES_MAX: usize = crate::size::VALUE_BYTES_MAX;

/// How lines end; found out from the first one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LineEnd {
    Unknown,
    Newline,
    Return,
    ReturnNewline,
}

/// What a step over the input came to.
enum Found {
    /// A row in `buffer[from..to]`; the next one begins at `next`.
    Row {
        from: usize,
        to: usize,
        next: usize,
    },
    NeedMore,
    End,
}

/// Reads rows. Push chunks, take rows until there is none, and [`CopyReader::finish`] after the
/// last chunk.
#[derive(Debug)]
pub struct CopyReader {
    options: CopyOptions,
    columns: usize,
    buffer: Vec<u8>,
    /// The current row begins here.
    row: usize,
    /// Scanning goes on here.
    at: usize,
    in_quotes: bool,
    after_escape: bool,
    line_end: LineEnd,
    header_is_due: bool,
    finished: bool,
    ended: bool,
    lines: u64,
    /// Lines begun inside quotes of the current row.
    lines_inside: u64,
    spans: Vec<Span>,
    unescaped: Vec<u8>,
    /// The row that is being taken apart.
    taking: Range<usize>,
    /// Input that is not converted yet: the start of a character whose end is in the next chunk.
    unconverted: Vec<u8>,
    /// Why conversion stopped where the buffer ends; reported after the rows before that position.
    conversion_error: Option<ValueError>,
}

fn bad_with_hint(message: &str, hint: &str) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::BAD_COPY_FILE_FORMAT,
        message: message.to_owned(),
        detail: None,
        hint: Some(hint.to_owned()),
    }
}

impl CopyReader {
    /// A reader for rows of `columns` fields.
    pub fn new(options: CopyOptions, columns: usize) -> Self {
        let header_is_due = options.header || options.format == CopyFormat::Binary;
        Self {
            options,
            columns,
            buffer: Vec::new(),
            row: 0,
            at: 0,
            in_quotes: false,
            after_escape: false,
            line_end: LineEnd::Unknown,
            header_is_due,
            finished: false,
            ended: false,
            lines: 0,
            lines_inside: 0,
            spans: Vec::new(),
            unescaped: Vec::new(),
            taking: 0..0,
            unconverted: Vec::new(),
            conversion_error: None,
        }
    }

    /// Takes the next piece of the data.
    pub fn push(&mut self, chunk: &[u8]) {
        if self.ended || self.conversion_error.is_some() {
            return;
        }
        if self.row == self.buffer.len() {
            self.buffer.clear();
        } else {
            self.buffer.drain(..self.row);
        }
        self.at -= self.row;
        self.row = 0;
        if self.options.format == CopyFormat::Binary || !self.options.encoding.converts() {
            return self.buffer.extend_from_slice(chunk);
        }
        self.unconverted.extend_from_slice(chunk);
        match self.options.encoding.decode_prefix(&self.unconverted, &mut self.buffer) {
            Ok(used) => drop(self.unconverted.drain(..used)),
            Err(error) => self.conversion_error = Some(error),
        }
    }

    /// The number of the line (for the binary format, of the row) that was read last, from 1; the
    /// header counts.
    pub fn line(&self) -> u64 {
        self.lines
    }

    /// The row that could not be taken apart.
    pub fn failed_line(&self) -> &[u8] {
        self.buffer.get(self.taking.clone()).unwrap_or_default()
    }

    /// Whether the mark for the end of the data was read; what comes after it is ignored.
    pub fn ended(&self) -> bool {
        self.ended
    }

    /// The next whole row; `None` when more data is needed.
    pub fn next_row(&mut self) -> Result<Option<CopyRow<'_>>, ValueError> {
        self.taking = 0..0;
        loop {
            if self.ended {
                return Ok(None);
            }
            let found = match self.options.format {
                CopyFormat::Text => self.find_text_line()?,
                CopyFormat::Csv => self.find_csv_line()?,
                CopyFormat::Binary => self.find_binary_row()?,
            };
            match found {
                Found::NeedMore if self.buffer.len() - self.row > ROW_BYTES_MAX => {
                    let message = format!("row of COPY data is longer than {ROW_BYTES_MAX} bytes");
                    return Err(ValueError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
                }
                Found::NeedMore => return self.conversion_error.clone().map_or(Ok(None), Err),
                Found::End => {
                    self.ended = true;
                    return Ok(None);
                }
                Found::Row { from, to, next } => {
                    self.lines += 1 + self.lines_inside;
                    self.lines_inside = 0;
                    (self.row, self.at) = (next, next);
                    if std::mem::take(&mut self.header_is_due) {
                        continue;
                    }
                    return self.split(from, to).map(Some);
                }
            }
        }
    }

    /// Signals that there is no more data, and reads the last row if it had no line end. To be
    /// called until it answers `None`.
    pub fn finish(&mut self) -> Result<Option<CopyRow<'_>>, ValueError> {
        if self.conversion_error.is_none() && !self.unconverted.is_empty() {
            self.conversion_error =
                self.options.encoding.decode(&self.unconverted, &mut self.buffer).err();
        }
        // A row that a bad character truncates is no last row.
        self.finished = self.conversion_error.is_none();
        self.next_row()
    }

    fn split(&mut self, from: usize, to: usize) -> Result<CopyRow<'_>, ValueError> {
        self.unescaped.clear();
        self.taking = from..to;
        if self.columns == 0 && from == to {
            // An empty line is otherwise one empty field.
            self.spans.clear();
        } else if self.options.format != CopyFormat::Binary {
            self.spans.clear();
            let line = &self.buffer[from..to];
            let mut splitter = Splitter {
                options: &self.options,
                limit: self.columns + 1,
                line,
                spans: &mut self.spans,
                unescaped: &mut self.unescaped,
            };
            match self.options.format {
                CopyFormat::Csv => splitter.csv()?,
                CopyFormat::Text | CopyFormat::Binary => splitter.text(),
            }
        }
        let line = &self.buffer[from..to];
        Ok(CopyRow {
            line,
            text: None,
            unescaped: &self.unescaped,
            spans: &self.spans,
            last_line: self.lines,
        })
    }

    /// The rest of the data as the last row, if there is any.
    fn last_row(&self) -> Found {
        let to = self.buffer.len();
        if self.row == to { Found::End } else { Found::Row { from: self.row, to, next: to } }
    }

    fn find_text_line(&mut self) -> Result<Found, ValueError> {
        loop {
            let Some(step) = memchr3(b'\n', b'\r', b'\\', &self.buffer[self.at..]) else {
                self.at = self.buffer.len();
                return Ok(if self.finished { self.last_row() } else { Found::NeedMore });
            };
            self.at += step;
            if self.buffer[self.at] != b'\\' {
                return self.line_end();
            }
            match self.buffer.get(self.at + 1) {
                None if self.finished => return Ok(self.last_row()),
                None => return Ok(Found::NeedMore),
                Some(b'.') => return self.end_mark(),
                // Whatever follows belongs to the backslash, a line end too.
                Some(_) => self.at += 2,
            }
        }
    }

    /// At `\.`: the end of the data, after what comes before it on the line.
    fn end_mark(&mut self) -> Result<Found, ValueError> {
        let after = self.buffer.get(self.at + 2).copied();
        match after {
            None if !self.finished => return Ok(Found::NeedMore),
            Some(b'\n' | b'\r') => {
                let style = if after == Some(b'\n') { LineEnd::Newline } else { LineEnd::Return };
                let fits = match self.line_end {
                    LineEnd::Unknown => true,
                    LineEnd::ReturnNewline => style == LineEnd::Return,
                    known => known == style,
                };
                if !fits {
                    return Err(bad("end-of-copy marker does not match previous newline style"));
                }
            }
            None | Some(_) => return Err(bad("end-of-copy marker corrupt")),
        }
        if self.at == self.row {
            return Ok(Found::End);
        }
        // The data on the line before the mark is a row; then the mark is alone.
        let found = Found::Row { from: self.row, to: self.at, next: self.at };
        Ok(found)
    }

    /// At a carriage return or a newline that is no data.
    fn line_end(&mut self) -> Result<Found, ValueError> {
        let csv = self.options.format == CopyFormat::Csv;
        let to = self.at;
        let style = if self.buffer[to] == b'\n' {
            LineEnd::Newline
        } else if matches!(self.line_end, LineEnd::Unknown | LineEnd::ReturnNewline) {
            match self.buffer.get(to + 1) {
                Some(b'\n') => LineEnd::ReturnNewline,
                None if !self.finished => return Ok(Found::NeedMore),
                _ => LineEnd::Return,
            }
        } else {
            LineEnd::Return
        };
        if self.line_end != LineEnd::Unknown && self.line_end != style {
            return Err(match (style == LineEnd::Newline, csv) {
                (true, false) => bad_with_hint(
                    "literal newline found in data",
                    "Use \"\\n\" to represent newline.",
                ),
                (true, true) => bad_with_hint(
                    "unquoted newline found in data",
                    "Use quoted CSV field to represent newline.",
                ),
                (false, false) => bad_with_hint(
                    "literal carriage return found in data",
                    "Use \"\\r\" to represent carriage return.",
                ),
                (false, true) => bad_with_hint(
                    "unquoted carriage return found in data",
                    "Use quoted CSV field to represent carriage return.",
                ),
            });
        }
        self.line_end = style;
        let width = if style == LineEnd::ReturnNewline { 2 } else { 1 };
        Ok(Found::Row { from: self.row, to, next: to + width })
    }

    fn find_csv_line(&mut self) -> Result<Found, ValueError> {
        let quote = self.options.quote;
        // Where both are the same, doubling works out by itself.
        let escape = (self.options.escape != quote).then_some(self.options.escape);
        loop {
            if self.at == self.row && !self.in_quotes && self.buffer.get(self.at) == Some(&b'\\') {
                match self.buffer.get(self.at + 1) {
                    None if !self.finished => return Ok(Found::NeedMore),
                    Some(b'.') => match self.buffer.get(self.at + 2) {
                        None if !self.finished => return Ok(Found::NeedMore),
                        Some(b'\n' | b'\r') => return self.end_mark(),
                        None | Some(_) => {}
                    },
                    _ => {}
                }
            }
            let rest = &self.buffer[self.at..];
            if !self.in_quotes {
                let Some(step) = memchr3(b'\n', b'\r', quote, rest) else {
                    self.at = self.buffer.len();
                    return Ok(if self.finished { self.last_row() } else { Found::NeedMore });
                };
                self.at += step;
                if self.buffer[self.at] != quote {
                    return self.line_end();
                }
                self.in_quotes = true;
                self.at += 1;
                continue;
            }
            if self.after_escape {
                if rest.is_empty() {
                    return Ok(if self.finished { self.last_row() } else { Found::NeedMore });
                }
                self.after_escape = false;
                self.at += 1;
                continue;
            }
            let step = memchr2(quote, escape.unwrap_or(quote), rest);
            let inside = &rest[..step.unwrap_or(rest.len())];
            let line_byte = if self.line_end == LineEnd::Newline { b'\n' } else { b'\r' };
            self.lines_inside += memchr_iter(line_byte, inside).count() as u64;
            let Some(step) = step else {
                self.at = self.buffer.len();
                return Ok(if self.finished { self.last_row() } else { Found::NeedMore });
            };
            self.at += step;
            if self.buffer[self.at] == quote {
                self.in_quotes = false;
            } else {
                self.after_escape = true;
            }
            self.at += 1;
        }
    }

    fn find_binary_row(&mut self) -> Result<Found, ValueError> {
        let data = &self.buffer[self.row..];
        if self.header_is_due {
            let Some(used) = binary_header(data, self.finished)? else {
                return Ok(Found::NeedMore);
            };
            self.header_is_due = false;
            self.row += used;
            self.at = self.row;
        }
        let data = &self.buffer[self.row..];
        let unexpected_end = || bad("unexpected EOF in COPY data");
        let Some((count, _)) = data.split_first_chunk::<2>() else {
            return if !self.finished {
                Ok(Found::NeedMore)
            } else if data.is_empty() {
                Ok(Found::End)
            } else {
                Err(unexpected_end())
            };
        };
        let count = i16::from_be_bytes(*count);
        if count == -1 {
            return match data.len() {
                3.. => Err(bad("received copy data after EOF marker")),
                _ if self.finished => Ok(Found::End),
                _ => Ok(Found::NeedMore),
            };
        }
        if usize::try_from(count).ok() != Some(self.columns) {
            return Err(bad(format!("row field count is {count}, expected {}", self.columns)));
        }
        self.spans.clear();
        let mut at = 2;
        for _ in 0..count {
            let length = data.get(at..at + 4).and_then(|bytes| bytes.first_chunk::<4>());
            let Some(length) = length.map(|bytes| i32::from_be_bytes(*bytes)) else {
                return if self.finished { Err(unexpected_end()) } else { Ok(Found::NeedMore) };
            };
            at += 4;
            match usize::try_from(length) {
                Ok(length) if data.len() < at + length => {
                    return if self.finished { Err(unexpected_end()) } else { Ok(Found::NeedMore) };
                }
                Ok(length) => {
                    self.spans.push(Span::Plain(at, at + length));
                    at += length;
                }
                Err(_) if length == -1 => self.spans.push(Span::Null),
                Err(_) => return Err(bad("invalid field size")),
            }
        }
        Ok(Found::Row { from: self.row, to: self.row + at, next: self.row + at })
    }
}
