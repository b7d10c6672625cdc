//! JSON text: checking it with PostgreSQL's error words, reading it into a tree, and writing the
//! canonical text of jsonb.
//!
//! The canonical text is what PostgreSQL prints for a jsonb: object keys in order of their length,
//! then their bytes, the last of two equal keys; numbers as numeric prints them; `", "` and `": "`
//! between things. Text that this module wrote is read back faster by skipping the sort.

mod canonical;

use std::borrow::Cow;
use std::cmp::Ordering;

use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::tasks::{interrupt, stack};

use self::canonical::Canonical;
use crate::datetime::moment::Moment;
use crate::error::ValueError;
use crate::size;

/// Arrays and objects may be nested this deep, whether they are read or built.
const DEPTH_MAX: usize = 10_000;

/// A JSON value; in a jsonb the keys of objects are in canonical order and unique.
#[derive(Clone, Debug)]
pub enum Json {
    Null,
    Bool(bool),
    /// As a numeric prints it, or as it was written in a `json`.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
    /// A date or time that a path has computed; no document has one, and it prints as a string.
    Moment(Moment),
}

/// The order of keys in a jsonb.
pub fn key_order(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.as_bytes().cmp(b.as_bytes()))
}

fn invalid(detail: impl Into<String>) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::INVALID_TEXT_REPRESENTATION,
        message: "invalid input syntax for type json".to_owned(),
        detail: Some(detail.into()),
        hint: None,
    }
}

fn ended() -> ValueError {
    invalid("The input string ended unexpectedly.")
}

/// Checks that a text is a `json`.
pub fn validate(text: &str) -> Result<(), ValueError> {
    let mut reader = Reader::new(text, false);
    let valid = reader.skip_value(0).and_then(|()| reader.expect_end());
    valid.map_err(|error| reader.located(error))
}

/// Refuses a document that a function has built if it is too deep to be read again.
pub fn check_nesting(text: &str) -> Result<(), ValueError> {
    if text.len() < 2 * DEPTH_MAX {
        return Ok(());
    }
    let (mut depth, mut bytes) = (0_usize, text.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b' ' | b'\t' | b'\n' | b'\r' | b',' | b':' => {}
            _ => Reader::check_depth(depth)?,
        }
        if depth > DEPTH_MAX {
            return Reader::check_depth(depth);
        }
        // Brackets in a string mean nothing.
        while byte == b'"'
            && let Some(inside) = bytes.next().filter(|inside| *inside != b'"')
        {
            if inside == b'\\' {
                bytes.next();
            }
        }
    }
    Ok(())
}

/// The canonical text of a jsonb.
pub fn to_jsonb(text: &str) -> Result<String, ValueError> {
    let (mut reader, mut canonical) = (Reader::new(text, true), Canonical::new(text));
    let copied = canonical.value(&mut reader, 0).and_then(|()| reader.expect_end());
    copied.map(|()| canonical.finish()).map_err(|error| reader.located(error))
}

/// Reads a jsonb.
pub fn parse_jsonb(text: &str) -> Result<Json, ValueError> {
    Reader::new(text, true).whole()
}

/// Reads a `json`: keys in the order of the text, also twice, numbers as written.
pub fn parse_json(text: &str) -> Result<Json, ValueError> {
    let mut reader = Reader::new(text, true);
    reader.keep_text = true;
    reader.whole()
}

/// Reads JSON from the front of a text.
pub(crate) struct Reader<'a> {
    text: &'a str,
    at: usize,
    /// Strings are wanted, so their escapes must mean something.
    unescape: bool,
    /// Keep numbers and keys as they are written.
    keep_text: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a str, unescape: bool) -> Self {
        Self { text, at: 0, unescape, keep_text: false }
    }

    /// The one value of the text.
    fn whole(mut self) -> Result<Json, ValueError> {
        let value = self.value(0).and_then(|value| self.expect_end().map(|()| value));
        value.map_err(|error| self.located(error))
    }

    /// An error with the line that it is in, up to the token that was read last.
    fn located(&self, error: ValueError) -> ValueError {
        /// More of a line is not shown.
        const SHOWN_BYTES_MAX: usize = 50;
        if matches!(
            &error,
            ValueError::Other {
                sqlstate: SqlState::STATEMENT_TOO_COMPLEX | SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                ..
            }
        ) {
            return error;
        }
        let end = (self.at.min(self.text.len())..=self.text.len())
            .find(|at| self.text.is_char_boundary(*at))
            .unwrap_or(self.text.len());
        let (before, after) = self.text.split_at(end);
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        let mut start = line_start;
        while end - start >= SHOWN_BYTES_MAX {
            start += before[start..].chars().next().map_or(1, char::len_utf8);
        }
        if start <= line_start + 3 {
            start = line_start;
        }
        let number = before.matches('\n').count() + 1;
        let prefix = if start > line_start { "..." } else { "" };
        let suffix = if after.is_empty() || after.starts_with(['\n', '\r']) { "" } else { "..." };
        let context = format!("JSON data, line {number}: {prefix}{}{suffix}", &before[start..]);
        ValueError::Within { error: Box::new(error), context }
    }

    pub(crate) fn at(&self) -> usize {
        self.at
    }

    pub(crate) fn skip_space(&mut self) {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.text.as_bytes().get(self.at) {
            self.at += 1;
        }
    }

    /// The first byte of the next token.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        self.skip_space();
        self.text.as_bytes().get(self.at).copied()
    }

    pub(crate) fn expect_end(&mut self) -> Result<(), ValueError> {
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.unexpected("Expected end of input")),
        }
    }

    /// `Expected …, but found "token".`, or that the token is none.
    fn unexpected(&mut self, expected: &str) -> ValueError {
        let start = self.at;
        match self.token() {
            Err(error) => error,
            Ok(()) if start >= self.text.len() => ended(),
            Ok(()) => invalid(format!("{expected}, but found \"{}\".", &self.text[start..self.at])),
        }
    }

    /// Steps over one token, whatever it is.
    fn token(&mut self) -> Result<(), ValueError> {
        match self.peek() {
            None => Ok(()),
            Some(b'{' | b'}' | b'[' | b']' | b',' | b':') => {
                self.at += 1;
                Ok(())
            }
            Some(b'"') => self.skip_string(),
            Some(b'-' | b'0'..=b'9') => self.number().map(|_| ()),
            Some(_) => self.word().map(|_| ()),
        }
    }

    /// `true`, `false` or `null`.
    fn word(&mut self) -> Result<&'a str, ValueError> {
        let start = self.at;
        let len = self.text[start..].bytes().take_while(|b| is_word_byte(*b)).count();
        if len == 0 {
            let c = self.text[start..].chars().next().map_or(0, char::len_utf8);
            self.at += c;
            return Err(invalid(format!("Token \"{}\" is invalid.", &self.text[start..start + c])));
        }
        self.at += len;
        let word = &self.text[start..self.at];
        match word {
            "true" | "false" | "null" => Ok(word),
            _ => Err(invalid(format!("Token \"{word}\" is invalid."))),
        }
    }

    fn number(&mut self) -> Result<&'a str, ValueError> {
        let bytes = self.text.as_bytes();
        let start = self.at;
        let digits = |from: usize| {
            bytes[from.min(bytes.len())..].iter().take_while(|b| b.is_ascii_digit()).count()
        };
        let mut at = start + usize::from(bytes[start] == b'-');
        let mut valid = true;
        match bytes.get(at) {
            Some(b'0') => at += 1,
            Some(b'1'..=b'9') => at += digits(at),
            _ => valid = false,
        }
        if valid && bytes.get(at) == Some(&b'.') {
            let count = digits(at + 1);
            valid = count > 0;
            at += 1 + count;
        }
        if valid && matches!(bytes.get(at), Some(b'e' | b'E')) {
            at += 1;
            if matches!(bytes.get(at), Some(b'+' | b'-')) {
                at += 1;
            }
            let count = digits(at);
            valid = count > 0;
            at += count;
        }
        // Letters that follow belong to the same, wrong, token.
        let trailing =
            bytes[at.min(bytes.len())..].iter().take_while(|b| is_word_byte(**b)).count();
        self.at = (at + trailing).min(bytes.len());
        let token = &self.text[start..self.at];
        if valid && trailing == 0 {
            Ok(token)
        } else {
            Err(invalid(format!("Token \"{token}\" is invalid.")))
        }
    }

    /// Steps over a string, checking its escapes.
    fn skip_string(&mut self) -> Result<(), ValueError> {
        let mut ignored = None;
        self.string_into(&mut ignored)
    }

    /// The string that begins here.
    pub(crate) fn string(&mut self) -> Result<String, ValueError> {
        let mut out = Some(String::new());
        self.string_into(&mut out)?;
        Ok(out.unwrap_or_default())
    }

    fn string_into(&mut self, out: &mut Option<String>) -> Result<(), ValueError> {
        let bytes = self.text.as_bytes();
        let start = self.at;
        self.at += 1;
        loop {
            let plain = bytes[self.at..]
                .iter()
                .take_while(|b| !matches!(b, b'"' | b'\\' | 0..=0x1f))
                .count();
            if let Some(out) = out {
                out.push_str(&self.text[self.at..self.at + plain]);
            }
            self.at += plain;
            match bytes.get(self.at) {
                None => {
                    return Err(invalid(format!("Token \"{}\" is invalid.", &self.text[start..])));
                }
                Some(b'"') => {
                    self.at += 1;
                    return Ok(());
                }
                Some(b'\\') => {
                    let c = self.escape(start)?;
                    if let Some(out) = out {
                        out.push(c);
                    }
                }
                Some(byte) => {
                    return Err(invalid(format!(
                        "Character with value 0x{byte:02x} must be escaped."
                    )));
                }
            }
        }
    }

    fn escape(&mut self, start: usize) -> Result<char, ValueError> {
        let unfinished = || invalid(format!("Token \"{}\" is invalid.", &self.text[start..]));
        let Some(letter) = self.text[self.at + 1..].chars().next() else {
            self.at = self.text.len();
            return Err(unfinished());
        };
        let plain = match letter {
            '"' | '\\' | '/' => letter,
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' => return self.unicode(start),
            other => {
                self.at += 1 + other.len_utf8();
                return Err(invalid(format!("Escape sequence \"\\{other}\" is invalid.")));
            }
        };
        self.at += 2;
        Ok(plain)
    }

    /// `\u` and four digits; answers a replacement for half a pair when nobody wants the string.
    fn unicode(&mut self, start: usize) -> Result<char, ValueError> {
        let first = self.four_digits(start)?;
        if !self.unescape {
            return Ok('?');
        }
        if first == 0 {
            return Err(ValueError::Other {
                sqlstate: SqlState::UNTRANSLATABLE_CHARACTER,
                message: "unsupported Unicode escape sequence".to_owned(),
                detail: Some("\\u0000 cannot be converted to text.".to_owned()),
                hint: None,
            });
        }
        let lonely = || invalid("Unicode low surrogate must follow a high surrogate.");
        if !(0xd800..0xdc00).contains(&first) {
            return char::from_u32(first).ok_or_else(lonely);
        }
        if !self.text[self.at..].starts_with("\\u") {
            // The character that should have been a part of it belongs to what is shown.
            self.at += self.text[self.at..].chars().next().map_or(0, char::len_utf8);
            return Err(lonely());
        }
        let second = self.four_digits(start)?;
        if (0xd800..0xdc00).contains(&second) {
            return Err(invalid("Unicode high surrogate must not follow a high surrogate."));
        }
        if !(0xdc00..0xe000).contains(&second) {
            return Err(lonely());
        }
        char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)).ok_or_else(lonely)
    }

    fn four_digits(&mut self, start: usize) -> Result<u32, ValueError> {
        let mut value = 0;
        for i in 0..4 {
            let Some(byte) = self.text.as_bytes().get(self.at + 2 + i) else {
                self.at = self.text.len();
                return Err(invalid(format!("Token \"{}\" is invalid.", &self.text[start..])));
            };
            let Some(digit) = char::from(*byte).to_digit(16) else {
                self.at += 3 + i;
                return Err(invalid("\"\\u\" must be followed by four hexadecimal digits."));
            };
            value = value * 16 + digit;
        }
        self.at += 6;
        Ok(value)
    }

    fn check_depth(depth: usize) -> Result<(), ValueError> {
        interrupt::tick();
        if depth < DEPTH_MAX {
            return Ok(());
        }
        Err(ValueError::Other {
            sqlstate: SqlState::STATEMENT_TOO_COMPLEX,
            message: "stack depth limit exceeded".to_owned(),
            detail: None,
            hint: Some(format!("JSON can be nested {DEPTH_MAX} levels deep.")),
        })
    }

    fn value(&mut self, depth: usize) -> Result<Json, ValueError> {
        Self::check_depth(depth)?;
        match self.peek() {
            None => Err(ended()),
            Some(b'{') => stack::guarded(|| self.object(depth)),
            Some(b'[') => {
                let mut elements = Vec::new();
                stack::guarded(|| {
                    self.each_element(|reader| reader.value(depth + 1).map(|it| elements.push(it)))
                })?;
                Ok(Json::Array(elements))
            }
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => {
                let text = self.number()?;
                let digits = if self.keep_text { text.into() } else { canonical_number(text)? };
                Ok(Json::Number(digits.into_owned()))
            }
            Some(b'}' | b']' | b',' | b':') => Err(self.unexpected("Expected JSON value")),
            Some(_) => Ok(match self.word()? {
                "true" => Json::Bool(true),
                "false" => Json::Bool(false),
                _ => Json::Null,
            }),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json, ValueError> {
        let mut members = Vec::new();
        self.each_member(|reader, key| {
            members.push((key, reader.value(depth + 1)?));
            Ok(())
        })?;
        if !self.keep_text {
            canonicalize(&mut members);
        }
        Ok(Json::Object(members))
    }

    /// Steps over a value, checking it.
    pub(crate) fn skip_value(&mut self, depth: usize) -> Result<(), ValueError> {
        Self::check_depth(depth)?;
        match self.peek() {
            None => Err(ended()),
            Some(b'{') => {
                stack::guarded(|| self.each_member_raw(|reader, _| reader.skip_value(depth + 1)))
            }
            Some(b'[') => {
                stack::guarded(|| self.each_element(|reader| reader.skip_value(depth + 1)))
            }
            Some(b'}' | b']' | b',' | b':') => Err(self.unexpected("Expected JSON value")),
            Some(_) => self.token(),
        }
    }

    /// Reads an array; `element` must read one value.
    pub(crate) fn each_element(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<(), ValueError>,
    ) -> Result<(), ValueError> {
        self.at += 1;
        if self.peek() == Some(b']') {
            self.at += 1;
            return Ok(());
        }
        loop {
            element(self)?;
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b']') => {
                    self.at += 1;
                    return Ok(());
                }
                _ => return Err(self.unexpected("Expected \",\" or \"]\"")),
            }
        }
    }

    /// Reads an object; `member` gets the key and must read one value.
    pub(crate) fn each_member(
        &mut self,
        mut member: impl FnMut(&mut Self, String) -> Result<(), ValueError>,
    ) -> Result<(), ValueError> {
        self.each_member_raw(|reader, key_at| {
            let mut key = Reader::new(reader.text, true);
            key.at = key_at;
            member(reader, key.string()?)
        })
    }

    /// The same with the position of the key.
    fn each_member_raw(
        &mut self,
        mut member: impl FnMut(&mut Self, usize) -> Result<(), ValueError>,
    ) -> Result<(), ValueError> {
        self.at += 1;
        let mut first = true;
        loop {
            match self.peek() {
                Some(b'"') => {}
                Some(b'}') if first => {
                    self.at += 1;
                    return Ok(());
                }
                _ if first => return Err(self.unexpected("Expected string or \"}\"")),
                _ => return Err(self.unexpected("Expected string")),
            }
            first = false;
            let key_at = self.at;
            self.skip_string()?;
            if self.peek() != Some(b':') {
                return Err(self.unexpected("Expected \":\""));
            }
            self.at += 1;
            member(self, key_at)?;
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b'}') => {
                    self.at += 1;
                    return Ok(());
                }
                _ => return Err(self.unexpected("Expected \",\" or \"}\"")),
            }
        }
    }
}

/// A valid JSON number as a numeric prints it, which is how most are written.
fn canonical_number(text: &str) -> Result<Cow<'_, str>, ValueError> {
    /// No number of this length exceeds a limit of the type.
    const SHORT_BYTES_MAX: usize = 1_000;
    let has_exponent = text.bytes().any(|byte| byte.eq_ignore_ascii_case(&b'e'));
    if text.len() <= SHORT_BYTES_MAX && !has_exponent && !text.starts_with("-0") {
        return Ok(text.into());
    }
    // An exponent makes many digits of few.
    let digits = crate::numeric::input::parse_numeric(text)?.to_string();
    interrupt::copying(digits.len());
    Ok(digits.into())
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}

/// Sorts the members of an object and keeps the last of equal keys.
/// Returns whether that has changed anything.
pub(crate) fn canonicalize<K: AsRef<str>, V>(members: &mut Vec<(K, V)>) -> bool {
    let order = |a: &(K, V), b: &(K, V)| key_order(a.0.as_ref(), b.0.as_ref());
    if members.is_sorted_by(|a, b| order(a, b).is_lt()) {
        return false;
    }
    // Stable: of equal keys the last stays last.
    members.sort_by(order);
    members.reverse();
    members.dedup_by(|later, earlier| order(later, earlier).is_eq());
    members.reverse();
    true
}

/// Appends a string in quotes, with escapes where JSON needs them.
pub fn write_string(text: &str, out: &mut String) {
    out.push('"');
    let mut from = 0;
    for (at, byte) in text.bytes().enumerate() {
        let escaped = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            8 => "\\b",
            12 => "\\f",
            0..=0x1f => "",
            _ => continue,
        };
        size::check_written(out.len());
        out.push_str(&text[from..at]);
        if escaped.is_empty() {
            out.push_str(&format!("\\u{byte:04x}"));
        } else {
            out.push_str(escaped);
        }
        from = at + 1;
    }
    interrupt::copying(text.len());
    out.push_str(&text[from..]);
    out.push('"');
}

impl Json {
    /// Appends the canonical text.
    pub fn write(&self, out: &mut String) {
        size::check_written(out.len());
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(text) => out.push_str(text),
            Self::String(text) => write_string(text, out),
            Self::Moment(moment) => write_string(&moment.text(), out),
            Self::Array(elements) => stack::guarded(|| {
                out.push('[');
                for (i, element) in elements.iter().enumerate() {
                    if i > 0 {
                        out.push_str(", ");
                    }
                    element.write(out);
                }
                out.push(']');
            }),
            Self::Object(members) => stack::guarded(|| {
                out.push('{');
                for (i, (key, value)) in members.iter().enumerate() {
                    if i > 0 {
                        out.push_str(", ");
                    }
                    write_string(key, out);
                    out.push_str(": ");
                    value.write(out);
                }
                out.push('}');
            }),
        }
    }

    /// The canonical text as a string.
    pub fn to_text(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    /// A number as a numeric; `None` for anything else.
    pub fn as_numeric(&self) -> Option<Numeric> {
        match self {
            Self::Number(text) => text.parse().ok(),
            _ => None,
        }
    }
}
