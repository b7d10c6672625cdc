//! Functions over text: positions and lengths count characters, from 1.

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::size::{self, VALUE_BYTES_MAX};

/// Bytes that are searched in the time of one [`interrupt::tick`].
pub(crate) const BYTES_PER_TICK: usize = 16;
/// Bytes that are copied between two interruption points.
const PIECE_BYTES: usize = 1 << 20;

/// Bytes of the longest character, by which PostgreSQL reckons.
const CHARACTER_BYTES_MAX: usize = 4;

fn too_long() -> ValueError {
    ValueError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}

/// A text that is put together; it becomes no longer than PostgreSQL's do. Few long parts are not
/// copied before all of them are there, so that one that becomes too long takes no memory.
#[derive(Default)]
pub(crate) struct TextBuffer<'t> {
    text: String,
    parts: Vec<&'t str>,
    length: usize,
}

impl<'t> TextBuffer<'t> {
    /// Parts that wait together.
    const PARTS_MAX: usize = 1 << 14;

    pub(crate) fn push(&mut self, part: &'t str) -> Result<(), ValueError> {
        if part.len() >= VALUE_BYTES_MAX.saturating_sub(self.length) {
            let detail = format!(
                "Cannot enlarge string buffer containing {} bytes by {} more bytes.",
                self.length,
                part.len()
            );
            return Err(ValueError::Other {
                sqlstate: SqlState::PROGRAM_LIMIT_EXCEEDED,
                message: "out of memory".to_owned(),
                detail: Some(detail),
                hint: None,
            });
        }
        self.length += part.len();
        self.parts.push(part);
        if self.parts.len() == Self::PARTS_MAX {
            let _reserved = size::reserve(self.length - self.text.len())?;
            self.parts.drain(..).for_each(|part| append(&mut self.text, part));
        }
        Ok(())
    }

    pub(crate) fn into_text(mut self) -> Result<String, ValueError> {
        let _reserved = size::reserve(self.length)?;
        self.text.reserve_exact(self.length - self.text.len());
        self.parts.into_iter().for_each(|part| append(&mut self.text, part));
        Ok(self.text)
    }
}

/// `push_str` with interruption points.
pub fn append(text: &mut String, mut part: &str) {
    while !part.is_empty() {
        let (piece, rest) = part.split_at(part.floor_char_boundary(PIECE_BYTES));
        interrupt::ticks(1 + piece.len() / BYTES_PER_TICK);
        text.push_str(piece);
        part = rest;
    }
}

/// Appends a text so many times, with interruption points.
pub(crate) fn append_repeated(text: &mut String, part: &str, count: usize) {
    let end = text.len() + part.len() * count;
    let piece = part.repeat(count.min(PIECE_BYTES.div_ceil(part.len().max(1))));
    text.reserve(end - text.len());
    while text.len() < end {
        let length = piece.len().min(end - text.len());
        append(text, &piece[..length]);
    }
}

/// 22011: a negative length.
pub(crate) fn negative_length() -> ValueError {
    ValueError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed")
}

/// Characters of a text.
pub fn length(text: &str) -> i32 {
    let count = if text.is_ascii() { text.len() } else { text.chars().count() };
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// The byte at which the character with that index (from 0) begins; the end of the text for later
/// ones.
fn byte_of(text: &str, index: usize) -> usize {
    if text.is_ascii() {
        return index.min(text.len());
    }
    text.char_indices().nth(index).map_or(text.len(), |(at, _)| at)
}

/// The half-open range of a substring, from 0, clamped to what is at or after the first character;
/// `None` for the end is the text's end.
pub(crate) fn substring_range(
    start: i32,
    length: Option<i32>,
) -> Result<(usize, Option<usize>), ValueError> {
    let from = usize::try_from(start.max(1)).unwrap_or(1) - 1;
    let Some(length) = length else { return Ok((from, None)) };
    let Some(end) = start.checked_add(length) else {
        return if length < 0 { Err(negative_length()) } else { Ok((from, None)) };
    };
    if length < 0 {
        return Err(negative_length());
    }
    let to = usize::try_from(end.max(1)).unwrap_or(1) - 1;
    Ok((from, Some(to.max(from))))
}

/// `substr(text, start, length)`.
pub fn substring(text: &str, start: i32, length: Option<i32>) -> Result<&str, ValueError> {
    let (from, to) = substring_range(start, length)?;
    let begin = byte_of(text, from);
    let rest = &text[begin..];
    Ok(match to {
        Some(to) => &rest[..byte_of(rest, to - from)],
        None => rest,
    })
}

/// The first characters; all but the last ones for a negative count.
pub fn left(text: &str, count: i32) -> &str {
    &text[..byte_of(text, kept(text, count))]
}

/// The last characters; all but the first ones for a negative count.
pub fn right(text: &str, count: i32) -> &str {
    let all = usize::try_from(length(text)).unwrap_or(0);
    &text[byte_of(text, all - kept(text, count).min(all))..]
}

/// How many characters `left` and `right` keep.
fn kept(text: &str, count: i32) -> usize {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count >= 0 {
        wanted
    } else {
        usize::try_from(length(text)).unwrap_or(0).saturating_sub(wanted)
    }
}

/// Replaces characters of a text by another; `length` is the other's where it is not given.
pub fn overlay(
    text: &str,
    by: &str,
    start: i32,
    length_replaced: Option<i32>,
) -> Result<String, ValueError> {
    let replaced = length_replaced.unwrap_or_else(|| length(by));
    if start <= 0 {
        return Err(negative_length());
    }
    let after = start.checked_add(replaced).ok_or_else(|| ValueError::out_of_range("integer"))?;
    let head = substring(text, 1, Some(start - 1))?;
    Ok([head, by, substring(text, after, None)?].concat())
}

/// Where a text is first found, from 1; 0 if nowhere.
pub fn position(text: &str, wanted: &str) -> i32 {
    text.find(wanted).map_or(0, |at| length(&text[..at]) + 1)
}

fn padding(text: &str, wanted: i32, fill: &str) -> Result<(usize, String), ValueError> {
    let wanted = usize::try_from(wanted.max(0)).unwrap_or(0);
    let has = usize::try_from(length(text)).unwrap_or(0);
    let keep = has.min(wanted);
    // Without anything to fill with, the text can only get shorter.
    let missing = if fill.is_empty() { 0 } else { wanted - keep };
    if (keep + missing).saturating_mul(CHARACTER_BYTES_MAX) > VALUE_BYTES_MAX - CHARACTER_BYTES_MAX
    {
        return Err(too_long());
    }
    let _reserved = size::reserve(missing * fill.len().div_ceil(fill.chars().count().max(1)))?;
    Ok((
        byte_of(text, keep),
        fill.chars().cycle().take(missing).inspect(|_| interrupt::tick()).collect(),
    ))
}

/// Pads on the left, or truncates on the right, to a length.
pub fn lpad(text: &str, wanted: i32, fill: &str) -> Result<String, ValueError> {
    let (keep, padding) = padding(text, wanted, fill)?;
    Ok(padding + &text[..keep])
}

/// Pads or truncates on the right, to a length.
pub fn rpad(text: &str, wanted: i32, fill: &str) -> Result<String, ValueError> {
    let (keep, padding) = padding(text, wanted, fill)?;
    let mut padded = String::with_capacity(keep + padding.len());
    append(&mut padded, &text[..keep]);
    append(&mut padded, &padding);
    Ok(padded)
}

/// Without any of the characters at the chosen ends.
pub fn trim<'a>(text: &'a str, characters: &str, start: bool, end: bool) -> &'a str {
    let listed = |c: char| {
        interrupt::ticks(1 + characters.len() / BYTES_PER_TICK);
        characters.contains(c)
    };
    let text = if start { text.trim_start_matches(listed) } else { text };
    if end { text.trim_end_matches(listed) } else { text }
}

/// Every occurrence of a text replaced; an empty one occurs nowhere.
pub fn replace(text: &str, from: &str, to: &str) -> Result<String, ValueError> {
    if from.is_empty() {
        return Ok(text.to_owned());
    }
    let (mut out, mut copied) = (TextBuffer::default(), 0);
    for (at, found) in text.match_indices(from) {
        interrupt::tick();
        out.push(&text[copied..at])?;
        out.push(to)?;
        copied = at + found.len();
    }
    out.push(&text[copied..])?;
    out.into_text()
}

/// Characters of `from` replaced by those at the same positions of `to`; those without one vanish.
pub fn translate(text: &str, from: &str, to: &str) -> String {
    let to: Vec<char> = to.chars().take(from.len()).collect();
    let changed = |c: char| match from.chars().position(|f| f == c) {
        Some(at) => to.get(at).copied(),
        None => Some(c),
    };
    text.chars()
        .inspect(|_| interrupt::ticks(1 + from.len() / BYTES_PER_TICK))
        .filter_map(changed)
        .collect()
}

/// The text again and again.
pub fn repeat(text: &str, count: i32) -> Result<String, ValueError> {
    let count = usize::try_from(count).unwrap_or(0);
    if text.len().saturating_mul(count) > VALUE_BYTES_MAX - CHARACTER_BYTES_MAX {
        return Err(too_long());
    }
    let length = text.len() * count;
    if length <= PIECE_BYTES {
        return Ok(text.repeat(count));
    }
    let _reserved = size::reserve(length)?;
    let mut repeated = String::new();
    append_repeated(&mut repeated, text, count);
    Ok(repeated)
}

/// The n-th field, from 1; negative ones count from the end.
pub fn split_part<'a>(text: &'a str, separator: &str, field: i32) -> Result<&'a str, ValueError> {
    let index = usize::try_from(field.unsigned_abs()).unwrap_or(usize::MAX);
    let Some(index) = index.checked_sub(1) else {
        return Err(ValueError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "field position must not be zero",
        ));
    };
    if separator.is_empty() {
        return Ok(if index == 0 { text } else { "" });
    }
    // Separators are found from the left even where fields are counted from the right.
    let mut fields = text.split(separator);
    if field > 0 {
        return Ok(fields.nth(index).unwrap_or(""));
    }
    let count = text.split(separator).count();
    Ok(count.checked_sub(index + 1).and_then(|at| fields.nth(at)).unwrap_or(""))
}

/// The character with a code.
pub fn chr(code: i32) -> Result<String, ValueError> {
    let limit = |message: String| ValueError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
    let negative =
        || ValueError::new(SqlState::INVALID_PARAMETER_VALUE, "character number must be positive");
    let code = u32::try_from(code).map_err(|_| negative())?;
    if code == 0 {
        return Err(limit("null character not permitted".into()));
    }
    if code > u32::from(char::MAX) {
        return Err(limit(format!("requested character too large for encoding: {code}")));
    }
    let c = char::from_u32(code)
        .ok_or_else(|| limit(format!("requested character not valid for encoding: {code}")))?;
    Ok(c.to_string())
}

/// The code of the first character; 0 for none.
pub fn ascii(text: &str) -> i32 {
    text.chars().next().and_then(|c| i32::try_from(u32::from(c)).ok()).unwrap_or(0)
}

/// The fields between separators. Without a separator, each character; an empty one separates
/// nothing; an empty text has no fields.
pub fn fields<'a>(text: &'a str, separator: Option<&str>) -> Vec<&'a str> {
    let tick = |_: &&str| interrupt::tick();
    match separator {
        _ if text.is_empty() => Vec::new(),
        None => text.split_inclusive(|_: char| true).inspect(tick).collect(),
        Some("") => vec![text],
        Some(separator) => text.split(separator).inspect(tick).collect(),
    }
}

fn bad_escape() -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::SYNTAX_ERROR,
        message: "invalid Unicode escape".into(),
        detail: None,
        hint: Some("Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.".into()),
    }
}

fn bad_pair() -> ValueError {
    ValueError::new(SqlState::SYNTAX_ERROR, "invalid Unicode surrogate pair")
}

/// The code of an escape after its backslash, and what follows it.
fn escaped_code(rest: &str) -> Result<(u32, &str), ValueError> {
    let (digits, rest) = match rest.as_bytes().first() {
        Some(b'u') => (4, &rest[1..]),
        Some(b'U') => (8, &rest[1..]),
        Some(b'+') => (6, &rest[1..]),
        _ => (4, rest),
    };
    let code = rest
        .get(..digits)
        .filter(|d| d.bytes().all(|b| b.is_ascii_hexdigit()))
        .ok_or_else(bad_escape)?;
    Ok((u32::from_str_radix(code, 16).map_err(|_| bad_escape())?, &rest[digits..]))
}

/// Replaces Unicode escapes; two backslashes are one.
pub fn unistr(text: &str) -> Result<String, ValueError> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut high: Option<u32> = None;
    while let Some(c) = rest.chars().next() {
        let after = &rest[c.len_utf8()..];
        if c != '\\' || after.starts_with('\\') {
            if high.is_some() {
                return Err(bad_pair());
            }
            out.push(c);
            rest = if c == '\\' { &after[1..] } else { after };
            continue;
        }
        let (code, after) = escaped_code(after)?;
        let code = match (high.take(), code) {
            (None, 0xd800..=0xdbff) => {
                high = Some(code);
                rest = after;
                continue;
            }
            (Some(high), 0xdc00..=0xdfff) => 0x1_0000 + ((high - 0xd800) << 10) + (code - 0xdc00),
            (Some(_), _) | (None, 0xdc00..=0xdfff) => return Err(bad_pair()),
            (None, code) => code,
        };
        let invalid = || {
            ValueError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid Unicode code point: {code:04X}"),
            )
        };
        out.push(char::from_u32(code).filter(|c| *c != '\0').ok_or_else(invalid)?);
        rest = after;
    }
    if high.is_some() { Err(bad_pair()) } else { Ok(out) }
}
