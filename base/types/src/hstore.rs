//! `hstore`: texts by keys. Keys are ordered by length, then by bytes.
//!
//! Stored as it is sent: the number of pairs, and for each the key and the value, each after its
//! length (4 bytes; -1 for a NULL value).

use std::borrow::Cow;
use std::fmt;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::json::{Json, key_order, parse_json, quote};
use crate::text::utf8::read_text;
use crate::wire::Input;

/// A key with its value.
pub type Pair<'a> = (Cow<'a, str>, Option<Cow<'a, str>>);

/// An hstore.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hstore<'a> {
    pairs: Vec<Pair<'a>>,
}

/// Of equal keys, the first stays.
impl<'a> FromIterator<Pair<'a>> for Hstore<'a> {
    fn from_iter<T: IntoIterator<Item = Pair<'a>>>(pairs: T) -> Self {
        let mut pairs: Vec<Pair<'a>> = pairs.into_iter().inspect(|_| interrupt::tick()).collect();
        pairs.sort_by(|a, b| key_order(&a.0, &b.0));
        pairs.dedup_by(|later, first| later.0 == first.0);
        Self { pairs }
    }
}

impl<'a> Hstore<'a> {
    /// In the order of their keys.
    pub fn pairs(&self) -> &[Pair<'a>] {
        &self.pairs
    }

    /// The pair with a key.
    pub fn pair(&self, key: &str) -> Option<&Pair<'a>> {
        self.pairs.binary_search_by(|pair| key_order(&pair.0, key)).ok().map(|at| &self.pairs[at])
    }

    /// The value of a key, unless it is NULL.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.pair(key)?.1.as_deref()
    }

    /// Whether it has the key with that value.
    pub fn has(&self, pair: &Pair<'_>) -> bool {
        self.pair(&pair.0).is_some_and(|own| own.1 == pair.1)
    }

    /// The object with these members; with `is_loose`, values that look like numbers or Booleans
    /// become such.
    pub fn to_json(&self, is_loose: bool) -> String {
        let member = |(key, value): &Pair<'_>| {
            let value = match value.as_deref() {
                None => "null".to_owned(),
                Some("t") if is_loose => "true".to_owned(),
                Some("f") if is_loose => "false".to_owned(),
                Some(text)
                    if is_loose
                        && text.trim_ascii() == text
                        && matches!(parse_json(text), Ok(Json::Number(_))) =>
                {
                    text.to_owned()
                }
                Some(text) => quote(text),
            };
            format!("{}: {value}", quote(key))
        };
        format!("{{{}}}", self.pairs.iter().map(member).collect::<Vec<_>>().join(", "))
    }

    /// Reads the stored form.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, ValueError> {
        Self::read(&mut Input { rest: bytes })
    }

    pub(crate) fn read(input: &mut Input<'a>) -> Result<Self, ValueError> {
        let count = input.count()?;
        let mut text = || match usize::try_from(input.i32()?) {
            Ok(length) => read_text(input.slice(length)?).map(|text| Some(Cow::Borrowed(text))),
            Err(_) => Ok(None),
        };
        (0..count).map(|_| Ok((text()?.ok_or_else(null_key)?, text()?))).collect()
    }

    /// The stored form.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = (self.pairs.len() as u32).to_be_bytes().to_vec();
        for text in self.pairs.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]) {
            out.extend(text.map_or(u32::MAX, |text| text.len() as u32).to_be_bytes());
            out.extend_from_slice(text.map_or(&[], |text| text.as_bytes()));
        }
        out
    }

    /// Reads `a=>1, "b c"=>NULL`.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        let error = |rest: &str| {
            let message = match rest.chars().next() {
                Some(c) => format!(
                    "syntax error in hstore, near \"{c}\" at position {}",
                    text.len() - rest.len()
                ),
                None => "syntax error in hstore: unexpected end of string".to_owned(),
            };
            ValueError::new(SqlState::SYNTAX_ERROR, message)
        };
        let (mut rest, mut pairs) = (text.trim_ascii_start(), Vec::new());
        while !rest.is_empty() {
            interrupt::tick();
            let (key, after) = word(rest, '=').map_err(error)?;
            let written = after.strip_prefix("=>").ok_or_else(|| error(after))?.trim_ascii_start();
            let (value, after) = word(written, ',').map_err(error)?;
            let is_null = !written.starts_with('"') && value.eq_ignore_ascii_case("null");
            pairs.push((key.into(), (!is_null).then(|| value.into())));
            rest = if after.is_empty() {
                after
            } else {
                after.strip_prefix(',').ok_or_else(|| error(after))?.trim_ascii_start()
            };
        }
        Ok(pairs.into_iter().collect())
    }
}

/// 22004.
pub fn null_key() -> ValueError {
    ValueError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")
}

/// A key or a value, and the rest without leading white space; the error is where reading stopped.
fn word(text: &str, end: char) -> Result<(String, &str), &str> {
    let quoted = text.strip_prefix('"');
    let (mut characters, mut word) = (quoted.unwrap_or(text).chars(), String::new());
    loop {
        let before = characters.as_str();
        match (characters.next(), quoted.is_some()) {
            (Some('\\'), _) => word.push(characters.next().ok_or("")?),
            (Some('"'), true) => return Ok((word, characters.as_str().trim_ascii_start())),
            (Some(c), is_quoted) if is_quoted || c != end && !c.is_ascii_whitespace() => {
                word.push(c)
            }
            (_, false) if !word.is_empty() => return Ok((word, before.trim_ascii_start())),
            _ => return Err(before),
        }
    }
}

impl fmt::Display for Hstore<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted =
            |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        for (at, (key, value)) in self.pairs.iter().enumerate() {
            write!(
                f,
                "{}{}=>{}",
                if at == 0 { "" } else { ", " },
                quoted(key),
                value.as_deref().map_or_else(|| "NULL".to_owned(), quoted)
            )?;
        }
        Ok(())
    }
}
