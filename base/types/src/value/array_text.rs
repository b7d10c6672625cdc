//! Reading arrays: `{a,"b c",NULL}`, `{{1,2},{3,4}}`, `[0:1]={5,6}`.
//!
//! The whole structure is parsed before any element is converted, so a malformed literal is
//! reported ahead of a bad element.

use std::iter::Peekable;
use std::str::Chars;

use common::array::{Array, DIMENSIONS_MAX, Dimension};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::SqlType;

use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use crate::text::whitespace::is_space;
use crate::value::array::too_many_dimensions;
use crate::value::text_input;

/// Reads an array of `ty`'s elements.
pub(crate) fn parse(
    text: &str,
    ty: SqlType,
    settings: &FormatSettings,
) -> Result<Datum, ValueError> {
    let (dimensions, elements) =
        Reader { text, at: 0, delimiter: ty.delimiter(), nulls: settings.array_nulls }.array()?;
    let mut values = Vec::with_capacity(elements.len());
    for element in elements {
        values.push(match element {
            Some(element) => text_input::parse(&element, ty.element(), settings)?,
            None => Datum::Null,
        });
    }
    let array = Array::new(dimensions, values);
    array
        .map(Datum::Array)
        .ok_or_else(|| malformed(text, "Specified array dimensions do not match array contents."))
}

fn malformed(text: &str, detail: impl Into<String>) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::INVALID_TEXT_REPRESENTATION,
        message: format!("malformed array literal: \"{text}\""),
        detail: Some(detail.into()),
        hint: None,
    }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    delimiter: u8,
    /// Whether a bare `NULL` is no text.
    nulls: bool,
}

type Structure = (Vec<Dimension>, Vec<Option<String>>);

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_space(&mut self) {
        while self.peek().is_some_and(is_space) {
            self.at += 1;
        }
    }

    fn malformed(&self, detail: &str) -> ValueError {
        malformed(self.text, detail)
    }

    fn array(mut self) -> Result<Structure, ValueError> {
        let declared = self.bounds()?;
        if declared.is_empty() {
            if self.peek() != Some(b'{') {
                return Err(
                    self.malformed("Array value must start with \"{\" or dimension information.")
                );
            }
        } else {
            if self.peek() != Some(b'=') {
                return Err(self.malformed("Missing \"=\" after array dimensions."));
            }
            self.at += 1;
            self.skip_space();
            if self.peek() != Some(b'{') {
                return Err(self.malformed("Array contents must start with \"{\"."));
            }
        }
        let braces = &self.text[self.at..];
        let mut contents = Contents {
            text: braces,
            chars: braces.chars().peekable(),
            delimiter: char::from(self.delimiter),
            nulls: self.nulls,
            lengths: [None; DIMENSIONS_MAX],
            elements: Vec::new(),
        };
        contents.list(0)?;
        if contents.peek_past_whitespace().is_some() {
            return Err(malformed(braces, "Junk after closing right brace."));
        }
        let found = contents.dimensions();
        if declared.is_empty() {
            return Ok((found, contents.elements));
        }
        if !found.iter().map(|d| d.length).eq(declared.iter().map(|d| d.length)) {
            return Err(self.malformed("Specified array dimensions do not match array contents."));
        }
        Ok((declared, contents.elements))
    }

    /// `[1:2][0:4]`, or `[5]` for a dimension that begins at 1.
    fn bounds(&mut self) -> Result<Vec<Dimension>, ValueError> {
        let mut out = Vec::new();
        loop {
            self.skip_space();
            if self.peek() != Some(b'[') {
                return Ok(out);
            }
            self.at += 1;
            if out.len() >= DIMENSIONS_MAX {
                return Err(too_many_dimensions(out.len() + 1));
            }
            let Some(first) = self.number() else {
                return Err(
                    self.malformed("\"[\" must introduce explicitly-specified array dimensions.")
                );
            };
            let (lower, upper) = if self.peek() == Some(b':') {
                self.at += 1;
                (
                    first,
                    self.number()
                        .ok_or_else(|| self.malformed("Missing array dimension value."))?,
                )
            } else {
                (1, first)
            };
            if self.peek() != Some(b']') {
                return Err(self.malformed("Missing \"]\" after array dimensions."));
            }
            self.at += 1;
            if upper < lower {
                return Err(ValueError::new(
                    SqlState::ARRAY_SUBSCRIPT_ERROR,
                    "upper bound cannot be less than lower bound",
                ));
            }
            let length = i32::try_from(i64::from(upper) - i64::from(lower) + 1);
            let length = length.map_err(|_| crate::value::array::too_large())?;
            let dimension = Dimension { length, lower };
            crate::value::array::check_bound(&dimension)?;
            out.push(dimension);
        }
    }

    fn number(&mut self) -> Option<i32> {
        let start = self.at;
        while self.peek().is_some_and(|b| b.is_ascii_digit() || matches!(b, b'+' | b'-')) {
            self.at += 1;
        }
        if self.at == start {
            return None;
        }
        let digits = &self.text[start..self.at];
        Some(
            digits
                .parse::<i64>()
                .map_or(0, |n| n.clamp(i64::from(i32::MIN), i64::from(i32::MAX)) as i32),
        )
    }
}

/// A recursive descent parser of the braces and what is in them.
struct Contents<'a> {
    /// The literal from the first brace on, for messages.
    text: &'a str,
    chars: Peekable<Chars<'a>>,
    delimiter: char,
    nulls: bool,
    /// The length that all lists at each depth have.
    lengths: [Option<i32>; DIMENSIONS_MAX],
    elements: Vec<Option<String>>,
}

fn is_whitespace(c: char) -> bool {
    c.is_ascii() && is_space(c as u8)
}

impl Contents<'_> {
    fn dimensions(&self) -> Vec<Dimension> {
        self.lengths.iter().flatten().map(|&length| Dimension { length, lower: 1 }).collect()
    }

    fn peek_past_whitespace(&mut self) -> Option<char> {
        while self.chars.next_if(|c| is_whitespace(*c)).is_some() {}
        self.chars.peek().copied()
    }

    fn is_structural(&self, c: char) -> bool {
        matches!(c, '{' | '}') || c == self.delimiter
    }

    fn unexpected(&self, found: Option<char>) -> ValueError {
        match found {
            None => malformed(self.text, "Unexpected end of input."),
            Some(c) if c == '\\' || self.is_structural(c) => {
                malformed(self.text, format!("Unexpected \"{c}\" character."))
            }
            Some(_) => malformed(self.text, "Unexpected array element."),
        }
    }

    /// Reads a list, from its opening brace on. Its items are all lists or all elements, and only
    /// the outermost list can be empty.
    fn list(&mut self, depth: usize) -> Result<(), ValueError> {
        if depth == DIMENSIONS_MAX {
            return Err(too_many_dimensions(depth + 1));
        }
        self.chars.next();
        let is_nested = self.peek_past_whitespace() == Some('{');
        if depth == 0 && self.chars.next_if_eq(&'}').is_some() {
            return Ok(());
        }
        let mut length = 0_i32;
        loop {
            common::tasks::interrupt::tick();
            match self.peek_past_whitespace() {
                Some('{') if is_nested => self.list(depth + 1)?,
                Some('"') if !is_nested => self.quoted_element()?,
                Some(c) if !is_nested && !self.is_structural(c) => self.bare_element()?,
                other => return Err(self.unexpected(other)),
            }
            length = length.saturating_add(1);
            self.peek_past_whitespace();
            match self.chars.next() {
                Some('}') => break,
                Some(c) if c == self.delimiter => {}
                other => return Err(self.unexpected(other)),
            }
        }
        if *self.lengths[depth].get_or_insert(length) != length {
            return Err(malformed(
                self.text,
                "Multidimensional arrays must have sub-arrays with matching dimensions.",
            ));
        }
        Ok(())
    }

    fn required(&mut self) -> Result<char, ValueError> {
        self.chars.next().ok_or_else(|| self.unexpected(None))
    }

    fn quoted_element(&mut self) -> Result<(), ValueError> {
        self.chars.next();
        let mut element = String::new();
        loop {
            match self.required()? {
                '"' => break,
                '\\' => element.push(self.required()?),
                c => element.push(c),
            }
        }
        self.elements.push(Some(element));
        Ok(())
    }

    /// Trailing whitespace is dropped unless it is escaped, and `NULL` with an escape in it is a
    /// text.
    fn bare_element(&mut self) -> Result<(), ValueError> {
        let (mut element, mut escaped_until, delimiter) = (String::new(), 0, self.delimiter);
        while let Some(c) = self.chars.next_if(|c| !matches!(c, '{' | '}' | '"') && *c != delimiter)
        {
            if c == '\\' {
                element.push(self.required()?);
                escaped_until = element.len();
            } else {
                element.push(c);
            }
        }
        element.truncate(element.trim_end_matches(is_whitespace).len().max(escaped_until));
        let is_null = self.nulls && escaped_until == 0 && element.eq_ignore_ascii_case("null");
        self.elements.push((!is_null).then_some(element));
        Ok(())
    }
}
