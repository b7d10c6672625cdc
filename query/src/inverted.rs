//! Inverted indexes: a row has an entry for each *token* of its value. GIN and GiST indexes of the
//! types below are stored so.
//!
//! A token is a hash of the index's column and a part of the value:
//!
//! | type | parts |
//! | --- | --- |
//! | array | the elements |
//! | jsonb | each scalar with the keys that lead to it; each key at the top, which counts as a string there |
//! | hstore | each key, and each pair |
//! | text, with a class of pg_trgm | the trigrams |
//! | tsvector | the lexemes; the token begins with the column and the lexeme's first bytes, so that a prefix is a range |
//!
//! Tokens may collide and say nothing of nesting or order, so whoever reads entries checks the
//! rows. They are stored, and must never be computed otherwise.
//!
//! Example: `{"a": [1, {"b": 2}]}` has the tokens of `"a"`, `a: 1` and `a.b: 2`.

use std::ops::RangeInclusive;

use catalog::objects::{Index, IndexColumn, IndexScope, Table};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use partition::hash::hash_of;
use partition::key::{KeyColumn, KeySchema};
use types::hstore::Hstore;
use types::json::{Json, parse_jsonb};
use types::text::trigrams::{self, Trigram};
use types::text_search::document::Document;
use types::text_search::query::{Connective, Node, Operand, Query};

/// The number of a lexeme's bytes that its token holds.
const LEXEME_PREFIX: usize = 4;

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
    /// `@@`.
    Matches,
    /// LIKE and ILIKE.
    Pattern,
    /// `%` and its relatives, under a threshold above zero.
    Similar,
}

impl Search {
    /// Whether the tokens of a type say anything about it.
    pub fn suits(self, ty: SqlType) -> bool {
        let is_text = !ty.is_array && ty.scalar.category() == 'S';
        is_text == matches!(self, Self::Pattern | Self::Similar)
    }
}

/// Where the entries of all matching rows are.
#[derive(Clone, Debug, Default)]
pub struct Sought {
    pub tokens: Vec<RangeInclusive<i64>>,
    /// A matching row has a token in each of the ranges; otherwise in at least one.
    pub needs_all: bool,
}

/// Whether it has entries of tokens. A GIN index of an earlier release, or of other types, is a
/// definition alone, and has no key.
pub fn is_inverted(index: &Index) -> bool {
    !index.has_entries() && !index.key.columns.is_empty()
}

/// The key with which an index can be inverted.
pub fn key_for(table: &Table, index: &Index) -> Option<KeySchema> {
    let is_gin =
        matches!(index.method.as_deref(), Some("gin" | "gist")) && index.scope == IndexScope::Local;
    let key = KeySchema {
        columns: vec![KeyColumn::ascending(Scalar::Int8.into())],
        hash_columns: 0,
        hash_buckets: 0,
        salts: Vec::new(),
    };
    (is_gin && index.columns.iter().any(|column| searched_type(table, column).is_some()))
        .then_some(key)
}

/// The type of an indexed column, if its values have tokens.
pub fn searched_type(table: &Table, column: &IndexColumn) -> Option<SqlType> {
    let ty = column
        .expression
        .as_ref()
        .map(|expression| expression.ty)
        .or_else(|| table.column(column.attnum).map(|column| column.ty))?;
    let has_plain_elements = matches!(
        ty.scalar,
        Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Text | Scalar::Varchar | Scalar::Uuid
    );
    let has_trigrams =
        column.operator_class.as_deref().is_some_and(|class| class.ends_with("_trgm_ops"));
    let has_parts =
        has_trigrams || matches!(ty.scalar, Scalar::Jsonb | Scalar::Hstore | Scalar::Tsvector);
    (if ty.is_array { has_plain_elements } else { has_parts }).then_some(ty)
}

/// Adds the tokens of a value of a [`searched_type`], in the index's column at this position.
pub fn add_tokens(
    column: usize,
    ty: SqlType,
    value: &Datum,
    out: &mut Vec<i64>,
) -> Result<(), Report> {
    let root = column as u64;
    match (value, ty.scalar) {
        (Datum::Text(text), Scalar::Jsonb) => {
            let document = parse_jsonb(text).map_err(|error| error.report())?;
            add_scalars(root, &document, out);
            add_keys(root, &document, out);
        }
        (Datum::Text(text), _) => add_trigrams(root, trigrams::trigrams(text), out),
        (Datum::Bytea(bytes), Scalar::Hstore) => {
            let pairs = Hstore::from_bytes(bytes)?;
            out.extend(pairs.pairs().iter().map(|(key, _)| token(root, b's', key.as_bytes())));
            add_pairs(root, &pairs, out);
        }
        (Datum::Bytea(bytes), _) => out.extend(
            Document::from_bytes(bytes)?
                .lexemes
                .iter()
                .map(|lexeme| of_lexeme(column, &lexeme.text)),
        ),
        (other, _) => add_strings_or_elements(root, other, out),
    }
    Ok(())
}

/// The tokens that a search for this value goes by. `None`: rows without any may match.
pub fn searched_tokens(column: usize, search: Search, value: &Datum) -> Option<Sought> {
    let (root, mut tokens) = (column as u64, Vec::new());
    match (search, value) {
        (_, Datum::Null) => return Some(Sought::default()),
        (Search::Matches, Datum::Bytea(query)) => {
            return of_query(column, &Query::from_bytes(query).ok()?);
        }
        (Search::Pattern, Datum::Text(pattern)) => {
            add_trigrams(root, trigrams::of_pattern(pattern), &mut tokens)
        }
        (Search::Similar, Datum::Text(text)) => {
            add_trigrams(root, trigrams::trigrams(text), &mut tokens)
        }
        (Search::Contains, Datum::Bytea(pairs)) => {
            add_pairs(root, &Hstore::from_bytes(pairs).ok()?, &mut tokens)
        }
        (Search::Contains, Datum::Text(text)) => {
            let document = parse_jsonb(text).ok()?;
            add_scalars(root, &document, &mut tokens);
            if tokens.is_empty() {
                add_keys(root, &document, &mut tokens);
            }
        }
        (_, other) => add_strings_or_elements(root, other, &mut tokens),
    }
    let needs_all = matches!(search, Search::Contains | Search::AllKeys | Search::Pattern);
    (!tokens.is_empty() || !needs_all).then(|| Sought {
        tokens: tokens.into_iter().map(|token| token..=token).collect(),
        needs_all,
    })
}

/// The lexemes that each match has, or else some of which each has one.
fn of_query(column: usize, query: &Query) -> Option<Sought> {
    let one_of = |mut sought: Sought| {
        sought.tokens.truncate(if sought.needs_all { 1 } else { usize::MAX });
        sought.tokens
    };
    let sought = query.fold(|_, node: Node<'_, Option<Sought>>| match node {
        Node::Operand(operand) => {
            Some(Sought { tokens: vec![of_operand(column, operand)], needs_all: true })
        }
        Node::Not(_) => None,
        Node::Binary(Connective::Or, left, right) => {
            let mut tokens = one_of(left?);
            tokens.extend(one_of(right?));
            Some(Sought { tokens, needs_all: false })
        }
        Node::Binary(_, Some(mut left), Some(right)) if left.needs_all && right.needs_all => {
            left.tokens.extend(right.tokens);
            Some(left)
        }
        Node::Binary(_, left, right) => left
            .into_iter()
            .chain(right)
            .min_by_key(|sought| (!sought.needs_all, sought.tokens.len())),
    });
    sought.unwrap_or_else(|| Some(Sought::default()))
}

fn of_operand(column: usize, operand: &Operand) -> RangeInclusive<i64> {
    let token = of_lexeme(column, &operand.text);
    let open_bits = if operand.is_prefix {
        (1_i64 << (8 * (7 - operand.text.len().min(LEXEME_PREFIX)))) - 1
    } else {
        0
    };
    token & !open_bits..=token | open_bits
}

fn of_lexeme(column: usize, lexeme: &str) -> i64 {
    let mut bytes = hash_of(lexeme.as_bytes()).to_be_bytes();
    let start = std::iter::once(column as u8).chain(lexeme.bytes()).chain(std::iter::repeat(0));
    bytes.iter_mut().zip(start).take(1 + LEXEME_PREFIX).for_each(|(byte, own)| *byte = own);
    i64::from_be_bytes(bytes)
}

fn add_trigrams(root: u64, trigrams: impl IntoIterator<Item = Trigram>, out: &mut Vec<i64>) {
    out.extend(
        trigrams
            .into_iter()
            .map(|trigram| token(root, b't', String::from_iter(trigram).as_bytes())),
    );
}

fn add_pairs(root: u64, pairs: &Hstore<'_>, out: &mut Vec<i64>) {
    out.extend(pairs.pairs().iter().map(|(key, value)| {
        token(hash(root, b'k', key.as_bytes()), b's', value.as_deref().unwrap_or("").as_bytes())
    }));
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
        Datum::Array(elements) => {
            elements.iter().for_each(|element| add_strings_or_elements(root, element, out))
        }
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
            Json::Object(members) => open.extend(
                members.iter().map(|(key, member)| (hash(path, b'k', key.as_bytes()), member)),
            ),
            Json::Array(elements) => open.extend(elements.iter().map(|element| (path, element))),
            Json::String(text) => out.push(token(path, b's', text.as_bytes())),
            // Equal numbers are the same double, however they are written. The sum makes -0 a 0.
            Json::Number(text) => out.push(token(
                path,
                b'n',
                &(text.parse::<f64>().unwrap_or(0.0) + 0.0).to_be_bytes(),
            )),
            Json::Bool(value) => out.push(token(path, b'b', &[u8::from(*value)])),
            Json::Null | Json::Moment(_) => out.push(token(path, b'0', &[])),
        }
    }
}
