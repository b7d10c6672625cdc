//! What the files of a relation know of its rows and keys.
//!
//! A shape is a hint. A file has the shape that it was written with, and a wrong one costs only
//! space and time.

use bytes::Bytes;

use crate::codec::{Input, put_count};
use crate::error::{FileError, Result};
use crate::rows::Width;

/// The byte with which a column of a key begins unless it is NULL.
const VALUE_MARKER: u8 = 2;

/// See the module. The default one suits any relation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shape {
    /// The columns of its rows. Other values are stored too, but not column by column.
    pub widths: Vec<Width>,
    pub key: KeyParts,
    /// An index is mostly read at scattered places, and so has small blocks.
    pub is_index: bool,
}

/// How a key divides into parts. A filter has each beginning of a key that ends with a part, so it
/// also serves a scan of the keys that agree in their first columns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyParts {
    /// The bytes before the first part.
    pub skipped: u8,
    pub parts: Vec<KeyPart>,
}

/// A column of a key, which is one marker byte and, unless it is NULL, a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyPart {
    /// The value has so many bytes.
    Fixed(u8),
    /// The value ends with this byte.
    EndedBy(u8),
    /// All that is left of the key.
    Rest,
}

const ENDED_BY: usize = 256;
const REST: usize = 512;

impl Shape {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.is_index.into()];
        self.key.encode(&mut out);
        put_count(self.widths.len(), &mut out);
        self.widths.iter().for_each(|width| width.encode(&mut out));
        out
    }

    pub fn parse(bytes: &Bytes) -> Result<Self> {
        let input = &mut Input::new(bytes);
        let is_index = input.byte()? == 1;
        let key = KeyParts::parse(input)?;
        let widths = (0..input.items()?).map(|_| Width::parse(input)).collect::<Result<_>>()?;
        Ok(Self { widths, key, is_index })
    }
}

impl Default for KeyParts {
    fn default() -> Self {
        Self { skipped: 0, parts: vec![KeyPart::Rest] }
    }
}

impl KeyParts {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.skipped);
        put_count(self.parts.len(), out);
        for part in &self.parts {
            let code = match *part {
                KeyPart::Fixed(bytes) => bytes.into(),
                KeyPart::EndedBy(byte) => ENDED_BY + usize::from(byte),
                KeyPart::Rest => REST,
            };
            put_count(code, out);
        }
    }

    pub(crate) fn parse(input: &mut Input<'_>) -> Result<Self> {
        let (skipped, count) = (input.byte()?, input.items()?);
        let part = |_| match input.count(REST)? {
            REST => Ok::<_, FileError>(KeyPart::Rest),
            code @ ENDED_BY.. => Ok(KeyPart::EndedBy(code as u8)),
            bytes => Ok(KeyPart::Fixed(bytes as u8)),
        };
        Ok(Self { skipped, parts: (0..count).map(part).collect::<Result<_>>()? })
    }

    /// The beginnings of a key that a filter has, from short to long.
    pub(crate) fn prefixes<'a>(&self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let has_rest = self.parts.contains(&KeyPart::Rest);
        self.columns(key).chain(has_rest.then_some(key))
    }

    /// The longest beginning in a filter that all keys in `lo..hi` have.
    pub(crate) fn shared<'a>(&self, lo: &'a [u8], hi: &[u8]) -> Option<&'a [u8]> {
        self.columns(lo).take_while(|prefix| ends_within(prefix, hi)).last()
    }

    /// The beginnings of a key that end with a column. Each end follows from the bytes before it,
    /// so all keys that share such a beginning have it as one.
    fn columns<'a>(&self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.parts.iter().scan(usize::from(self.skipped), move |end, part| {
            let (marker, value) = key.get(*end..)?.split_first()?;
            *end += 1 + match part {
                KeyPart::Rest => return None,
                _ if *marker != VALUE_MARKER => 0,
                KeyPart::Fixed(bytes) => usize::from(*bytes),
                KeyPart::EndedBy(last) => value.iter().position(|byte| byte == last)? + 1,
            };
            key.get(..*end)
        })
    }
}

/// Whether all keys from `prefix` on and before `hi` begin with `prefix`.
fn ends_within(prefix: &[u8], hi: &[u8]) -> bool {
    let Some(last) = prefix.iter().rposition(|byte| *byte != u8::MAX) else { return true };
    hi.starts_with(prefix) || hi.split_last() == Some((&(prefix[last] + 1), &prefix[..last]))
}
