//! Inverted (GIN) indexes of jsonb and arrays: a row has an entry for each *token* of its value.
//!
//! A token is a hash of the index's column and a part of the value: an element of an array; a scalar of a jsonb with the keys that lead to it; or a key at the
//! top of a jsonb, which counts as a string there. Tokens may collide and say nothing of nesting, so whoever reads entries checks the rows. They are stored, and
//! must never be computed otherwise.
//!
//! Example: `{"a": [1, {"b": 2}]}` has the tokens of `"a"`, `a: 1` and `a.b: 2`.

use catalog::objects::{Index, IndexColumn, IndexScope, Table};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use partition::hash::hash_of;
use partition::key::{KeyColumn, KeySchema};
use types::json::{Json, parse_jsonb};

/// What a condition asks of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Search {
    /// `@>`.
    Contains,
    /// `&&`.
    Overlaps,
    /// `?` and `?|`.
    AnyKey,
    /// `?&`.
    AllKeys,
}

impl Search {
    /// Whether a matching row has all the tokens that are looked for; otherwise it has at least one.
    pub fn needs_all(self) -> bool {
        matches!(self, Self::Contains | Self::AllKeys)
    }
}

/// Whether it has entries of tokens. A GIN index of an earlier release, or of other types, is a definition alone, and has no key.
pub fn is_inverted(index: &Index) -> bool {
    !index.has_entries() && !index.key.columns.is_empty()
}

/// The key with which an index can be inverted.
pub fn key_for(table: &Table, index: &Index) -> Option<KeySchema> {
    let is_gin = index.method.as_deref() == Some("gin") && index.scope == IndexScope::Local;
    let key = KeySchema { columns: vec![KeyColumn::ascending(Scalar::Int8.into())], hash_columns: 0, hash_buckets: 0, salts: Vec::new() };
    (is_gin && index.columns.iter().any(|column| searched_type(table, column).is_some())).then_some(key)
}

/// The type of an indexed column, if its values have tokens.
pub fn searched_type(table: &Table, column: &IndexColumn) -> Option<SqlType> {
    let ty = column.expression.as_ref().map(|expression| expression.ty).or_else(|| table.column(column.attnum).map(|column| column.ty))?;
    let has_plain_elements =
        matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Text | Scalar::Varchar | Scalar::Uuid);
    (if ty.is_array { has_plain_elements } else { ty.scalar == Scalar::Jsonb }).then_some(ty)
}

/// Adds the tokens of a value of a [`searched_type`], in the index's column at this place.
pub fn add_tokens(column: usize, value: &Datum, out: &mut Vec<i64>) -> Result<(), Report> {
    match value {
        Datum::Text(text) => {
            let document = parse_jsonb(text).map_err(|error| error.report())?;
            add_scalars(column as u64, &document, out);
            add_keys(column as u64, &document, out);
        }
        other => add_strings_or_elements(column as u64, other, out),
    }
    Ok(())
}

/// The tokens that a search for this value goes by. `None`: rows without any may match.
pub fn searched_tokens(column: usize, search: Search, value: &Datum) -> Option<Vec<i64>> {
    let (root, mut tokens) = (column as u64, Vec::new());
    match (search, value) {
        (_, Datum::Null) => return Some(tokens),
        (Search::Contains, Datum::Text(text)) => {
            let document = parse_jsonb(text).ok()?;
            add_scalars(root, &document, &mut tokens);
            if tokens.is_empty() {
                add_keys(root, &document, &mut tokens);
            }
        }
        (_, other) => add_strings_or_elements(root, other, &mut tokens),
    }
    (!tokens.is_empty() || !search.needs_all()).then_some(tokens)
}

fn hash(path: u64, kind: u8, part: &[u8]) -> u64 {
    hash_of(&[path.to_be_bytes().as_slice(), &[kind], part].concat())
}

fn token(path: u64, kind: u8, part: &[u8]) -> i64 {
    hash(path, kind, part).cast_signed()
}

fn add_strings_or_elements(root: u64, value: &Datum, out: &mut Vec<i64>) {
    let integer = |value: i64| token(root, b'i', &value.to_be_bytes());
    match value {
        Datum::Array(elements) => elements.iter().for_each(|element| add_strings_or_elements(root, element, out)),
        Datum::Text(text) => out.push(token(root, b's', text.as_bytes())),
        Datum::Int2(value) => out.push(integer(i64::from(*value))),
        Datum::Int4(value) => out.push(integer(i64::from(*value))),
        Datum::Int8(value) => out.push(integer(*value)),
        Datum::Uuid(value) => out.push(token(root, b'u', value)),
        _ => {}
    }
}

fn add_keys(root: u64, document: &Json, out: &mut Vec<i64>) {
    if let Json::Object(members) = document {
        out.extend(members.iter().map(|(key, _)| token(root, b's', key.as_bytes())));
    }
}

fn add_scalars(root: u64, document: &Json, out: &mut Vec<i64>) {
    let mut open = vec![(root, document)];
    while let Some((path, value)) = open.pop() {
        match value {
            Json::Object(members) => open.extend(members.iter().map(|(key, member)| (hash(path, b'k', key.as_bytes()), member))),
            Json::Array(elements) => open.extend(elements.iter().map(|element| (path, element))),
            Json::String(text) => out.push(token(path, b's', text.as_bytes())),
            // Equal numbers are the same double, however they are written. The sum makes -0 a 0.
            Json::Number(text) => out.push(token(path, b'n', &(text.parse::<f64>().unwrap_or(0.0) + 0.0).to_be_bytes())),
            Json::Bool(value) => out.push(token(path, b'b', &[u8::from(*value)])),
            Json::Null | Json::Moment(_) => out.push(token(path, b'0', &[])),
        }
    }
}
