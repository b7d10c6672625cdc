//! The tokens that are hashes of the index's column and a part of the value.
//!
//! | type | parts |
//! | --- | --- |
//! | array | the elements, or that there are none |
//! | jsonb | each scalar with the keys that lead to it; each key at the top, which counts as a string there |
//! | hstore | each key, and each pair |
//! | text, with a class of pg_trgm | the trigrams |
//! | tsvector | the lexemes; the token begins with the column and the lexeme's first bytes, so that a prefix is a range |
//!
//! Example: `{"a": [1, {"b": 2}]}` has the tokens of `"a"`, `a: 1` and `a.b: 2`.

use std::ops::RangeInclusive;

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use partition::hash::hash_of;
use partition::key::KeyColumn;
use types::hstore::Hstore;
use types::json::{Json, parse_jsonb};
use types::jsonpath::{Path, Requirement};
use types::regexp::literals::like_patterns;
use types::text::trigrams::{self, Trigram};
use types::text_search::document::Document;
use types::text_search::query::{Connective, Node, Operand, Query};

use super::{Kind, Search, SearchedColumn, Sought};

/// The number of a lexeme's bytes that its token holds.
const LEXEME_PREFIX: usize = 4;

type Hashes = Sought<RangeInclusive<i64>>;

/// Whether such an element is hashed as it is, and not as a key.
pub(super) fn is_plain_element(scalar: Scalar) -> bool {
    use Scalar::{Int2, Int4, Int8, Text, Uuid, Varchar};
    matches!(scalar, Int2 | Int4 | Int8 | Text | Varchar | Uuid)
}

/// The hashes of a value's parts.
pub(super) fn hashes(column: &SearchedColumn, value: &Datum) -> Result<Vec<i64>, Report> {
    let (root, mut hashes) = (column.at as u64, Vec::new());
    let out = &mut hashes;
    match (value, column.ty.scalar) {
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
                .map(|lexeme| of_lexeme(column.at, &lexeme.text)),
        ),
        (Datum::Array(elements), _) if elements.is_empty() => {
            out.extend(column.has_positions.then(|| of_empty_array(root)))
        }
        (other, _) => add_elements(root, column.ty, other, out)?,
    }
    Ok(hashes)
}

/// The hashes that a search for this value goes by. `None`: rows without any may match.
pub(super) fn sought(column: &SearchedColumn, search: Search, value: &Datum) -> Option<Hashes> {
    let (root, mut tokens) = (column.at as u64, Vec::new());
    match (search, value) {
        (Search::Matches, Datum::Bytea(query)) => {
            return of_query(column.at, &Query::from_bytes(query).ok()?);
        }
        (Search::Matches, Datum::Text(path)) => {
            return of_requirement(root, &Path::parse(path).ok()?.required_to_hold());
        }
        (Search::PathExists, Datum::Text(path)) => {
            return of_requirement(root, &Path::parse(path).ok()?.required_to_exist());
        }
        (Search::Regexp { ignores_case }, Datum::Text(pattern)) => {
            let likes = like_patterns(pattern, ignores_case).into_iter();
            let each = likes.map(|like| sought(column, Search::Pattern, &Datum::Text(like)));
            return each.collect::<Option<_>>().map(Sought::of_any);
        }
        (Search::Pattern, Datum::Text(pattern)) => {
            add_trigrams(root, trigrams::of_pattern(pattern), &mut tokens)
        }
        (Search::Similar | Search::Equals, _) => tokens = hashes(column, value).ok()?,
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
        _ if column.kind == Kind::Array => {
            tokens.extend((search == Search::Within).then(|| of_empty_array(root)));
            add_elements(root, column.ty, value, &mut tokens).ok()?;
        }
        (_, keys) => add_strings_or_elements(root, keys, &mut tokens),
    }
    let needs_all =
        matches!(search, Search::Contains | Search::Equals | Search::AllKeys | Search::Pattern);
    listed(tokens, needs_all)
}

fn listed(tokens: Vec<i64>, needs_all: bool) -> Option<Hashes> {
    (!tokens.is_empty() || !needs_all).then(|| Sought {
        tokens: tokens.into_iter().map(|token| token..=token).collect(),
        needs_all,
    })
}

fn of_requirement(root: u64, requirement: &Requirement<'_>) -> Option<Hashes> {
    match requirement {
        Requirement::Scalar(keys, value) => {
            let path = keys.iter().fold(root, |path, key| hash(path, b'k', key.as_bytes()));
            let mut tokens = Vec::new();
            add_scalars(path, value, &mut tokens);
            listed(tokens, true)
        }
        Requirement::All(parts) => {
            Sought::of_all(parts.iter().filter_map(|part| of_requirement(root, part)))
        }
        Requirement::Any(parts) => {
            let each = parts.iter().map(|part| of_requirement(root, part));
            each.collect::<Option<_>>().map(Sought::of_any)
        }
    }
}

/// The lexemes that each match has, or else some of which each has one.
fn of_query(column: usize, query: &Query) -> Option<Hashes> {
    let sought = query.fold(|_, node: Node<'_, Option<Hashes>>| match node {
        Node::Operand(operand) => {
            Some(Sought { tokens: vec![of_operand(column, operand)], needs_all: true })
        }
        Node::Not(_) => None,
        Node::Binary(Connective::Or, left, right) => Some(Sought::of_any(vec![left?, right?])),
        Node::Binary(_, left, right) => Sought::of_all(left.into_iter().chain(right)),
    });
    sought.unwrap_or_else(|| Some(Sought::any(Vec::new())))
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

pub(super) fn token(path: u64, kind: u8, part: &[u8]) -> i64 {
    hash(path, kind, part).cast_signed()
}

fn of_empty_array(root: u64) -> i64 {
    token(root, b'e', &[])
}

fn add_elements(root: u64, ty: SqlType, array: &Datum, out: &mut Vec<i64>) -> Result<(), Report> {
    match array {
        Datum::Array(elements) if !is_plain_element(ty.scalar) => {
            for element in elements.iter().filter(|element| !element.is_null()) {
                let (column, mut key) = (KeyColumn::ascending(ty.element()), Vec::new());
                column.encode(element, &mut key).map_err(|error| error.report())?;
                out.push(token(root, b'v', &key));
            }
        }
        _ => add_strings_or_elements(root, array, out),
    }
    Ok(())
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
