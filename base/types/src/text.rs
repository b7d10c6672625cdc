//! Character, byte and bit strings.
//!
//! - Functions: [`strings`], [`bytes`], [`bits`], [`like`], [`ascii_fold`], [`unaccent`].
//! - Similarity: [`trigrams`], [`edit_distance`].
//! - Case and order: [`letters`] (independent of language) and [`collation`] (ICU).
//! - Encodings: [`utf8`], [`encodings`], [`character_sets`]. Passwords: [`saslprep`].
//! - SQL text: [`keywords`], [`quoting`], `whitespace`.

pub mod ascii_fold;
pub mod bits;
pub mod booleans;
pub mod bytes;
pub mod character_sets;
pub mod collation;
pub mod edit_distance;
pub mod encodings;
pub mod keywords;
pub mod letters;
pub mod like;
pub mod quoting;
pub mod saslprep;
pub mod strings;
pub mod trigrams;
pub mod unaccent;
pub mod utf8;
pub(crate) mod whitespace;
