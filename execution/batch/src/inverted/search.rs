//! From a condition on a column of an inverted index to the keys of the entries that it needs.

use std::ops::RangeInclusive;

use bytes::Bytes;
use common::datum::Datum;
use common::types::Scalar;
use partition::key::KeyColumn;
use partition::range::{KeyRange, successor};

use super::{Kind, POSITION_BYTES_MAX, SearchedColumn, hierarchies, intervals, parts};

/// What a condition asks of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Search {
    /// `@>`, and `>>=` of networks.
    Contains,
    /// `<@`, and `<<=` of networks.
    Within,
    /// `&&`.
    Overlaps,
    /// `=`.
    Equals,
    /// `=` of a type that is compared by sort keys. The operand is such a key.
    SortKey,
    /// `?` and `?|`.
    AnyKey,
    /// `?&`.
    AllKeys,
    /// `@@`, and `~` and `?` of an ltree.
    Matches,
    /// `@?`.
    PathExists,
    /// LIKE and ILIKE.
    Pattern,
    /// `~`, `~*` and SIMILAR TO.
    Regexp { ignores_case: bool },
    /// `%` and its relatives, under a threshold above zero.
    Similar,
    /// An operator of ranges and multiranges.
    Range(Relation, Operand),
}

/// How an indexed range lies to the other operand.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    Equals,
    Contains,
    Within,
    Overlaps,
    Adjacent,
    Before,
    After,
    EndsNoLater,
    EndsNoEarlier,
    BeginsNoLater,
    BeginsNoEarlier,
}

/// What a range is compared with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operand {
    Element,
    Range,
    Multirange,
}

/// Where the entries of all matching rows are.
#[derive(Clone, Debug)]
pub struct Sought<T = KeyRange> {
    pub tokens: Vec<T>,
    /// A matching row has a token in each of the ranges; otherwise in at least one.
    pub needs_all: bool,
}

impl<T: Clone + PartialEq> Sought<T> {
    /// A matching row has one of these.
    pub fn any(tokens: Vec<T>) -> Self {
        Self { tokens, needs_all: false }
    }

    /// For rows that match all of some searches; `None` if there are none.
    pub fn of_all(searches: impl IntoIterator<Item = Self>) -> Option<Self> {
        searches.into_iter().reduce(|mut one, other| {
            if one.needs_all && other.needs_all {
                one.tokens.extend(other.tokens);
                return one;
            }
            std::cmp::min_by_key(one, other, |sought| (!sought.needs_all, sought.tokens.len()))
        })
    }

    /// For rows that match any of some searches: the tokens that all of them need, if these are
    /// the larger part, or else a token of each that sets it apart.
    pub fn of_any(searches: Vec<Self>) -> Self {
        /// So many tokens of the first search are looked for in the others.
        const COMPARED_MAX: usize = 64;
        let searches = match <[Self; 1]>::try_from(searches) {
            Ok([only]) => return only,
            Err(several) => several,
        };
        let first = searches.first().map_or(&[][..], |first| first.tokens.as_slice());
        let is_shared = |token: &&T| {
            searches.iter().all(|sought| sought.needs_all && sought.tokens.contains(token))
        };
        let shared: Vec<T> = first.iter().take(COMPARED_MAX).filter(is_shared).cloned().collect();
        if searches.iter().any(|sought| 4 * shared.len() > 3 * sought.tokens.len()) {
            return Self { tokens: shared, needs_all: true };
        }
        let mut tokens = Vec::new();
        for sought in searches {
            if sought.needs_all {
                let own: Vec<_> = sought.tokens.iter().filter(|t| !shared.contains(t)).collect();
                tokens.extend(own.get(own.len() / 2).copied().or(shared.first()).cloned());
            } else {
                tokens.extend(sought.tokens);
            }
        }
        Self::any(tokens)
    }
}

impl SearchedColumn {
    /// Whether its tokens say anything about a search.
    pub fn serves(&self, search: Search) -> bool {
        use Search as S;
        match (self.kind, search) {
            (Kind::Array, S::Within) => self.has_positions,
            (Kind::Array, S::Contains | S::Overlaps | S::SortKey)
            | (Kind::Json | Kind::Hstore, S::Contains | S::AnyKey | S::AllKeys)
            | (Kind::Json, S::Matches | S::PathExists)
            | (Kind::Lexemes, S::Matches)
            | (Kind::Trigrams, S::Pattern | S::Regexp { .. } | S::Similar | S::Equals)
            | (Kind::Range, S::Range(..) | S::Equals | S::SortKey)
            | (Kind::Ltree, S::Contains | S::Within | S::Matches | S::Equals)
            | (Kind::Network, S::Contains | S::Within | S::Overlaps | S::Equals) => true,
            _ => false,
        }
    }

    /// The keys for a search that it serves, in some encoded scopes. `None`: the tokens do not
    /// narrow the search for this value.
    pub fn sought(&self, search: Search, value: &Datum, scopes: &[Vec<u8>]) -> Option<Sought> {
        let positions = match self.kind {
            _ if value.is_null() => Vec::new(),
            Kind::Range => intervals::sought(self.ty, search, value)?,
            Kind::Ltree => hierarchies::sought_paths(search, value)?,
            Kind::Network => hierarchies::sought_networks(search, value)?,
            _ => {
                let Sought { tokens, needs_all } = parts::sought(self, search, value)?;
                let tokens = tokens.into_iter().map(of_hashes).collect::<Option<_>>()?;
                return Some(Sought { tokens, needs_all });
            }
        };
        self.at_positions(&positions, scopes)
    }

    /// The keys of the tokens with these positions, in some encoded scopes.
    pub fn at_positions(&self, positions: &[KeyRange], scopes: &[Vec<u8>]) -> Option<Sought> {
        let mut tokens = Vec::with_capacity(positions.len() * scopes.len());
        for scope in scopes {
            let hash = hash_key(self.hash_in(scope))?;
            let key = |position: Bytes| {
                let mut key = Vec::with_capacity(hash.len() + 2 * position.len() + 3);
                key.extend_from_slice(&hash);
                let column = KeyColumn::ascending(Scalar::Bytea.into());
                column.encode(&Datum::Bytea(position), &mut key).ok().map(|()| Bytes::from(key))
            };
            for KeyRange { lo, hi } in positions.iter().filter(|range| !range.is_empty()) {
                tokens.push(KeyRange {
                    lo: key(lo.slice(..lo.len().min(POSITION_BYTES_MAX)))?,
                    hi: hi.clone().and_then(key).or_else(|| successor(&hash)),
                });
            }
        }
        Some(Sought::any(tokens))
    }
}

fn of_hashes(hashes: RangeInclusive<i64>) -> Option<KeyRange> {
    let (first, last) = (hash_key(*hashes.start())?, hash_key(*hashes.end())?);
    Some(KeyRange { lo: first.into(), hi: successor(&last) })
}

fn hash_key(hash: i64) -> Option<Vec<u8>> {
    let mut key = Vec::with_capacity(1 + size_of::<i64>());
    KeyColumn::ascending(Scalar::Int8.into()).encode(&Datum::Int8(hash), &mut key).ok()?;
    Some(key)
}
