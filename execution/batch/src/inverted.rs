//! Inverted indexes: a row has an entry for each *token* of its values. GIN, GiST and SP-GiST
//! indexes are stored so.
//!
//! A token is a hash (bigint) and a *position* (bytea). An index whose tokens are all of data
//! format 4 or 5 has the hash alone as its key.
//!
//! | kind of column | the hash is of the column and | position |
//! | --- | --- | --- |
//! | array, jsonb, hstore, tsvector, trigrams | a part of the value (`parts`) | empty |
//! | scalar | nothing else | the value as a key |
//! | range, multirange | the scope | its length class and a bound (`intervals`) |
//! | ltree, network | the scope | its path from the root (`hierarchies`) |
//!
//! A *scope* is the values of the index's first scalar columns, and a value has a token in each:
//! under `(hotel, room, during)`, the range has three, in `()`, `(hotel)` and `(hotel, room)`. So
//! a search reads only the neighbours that share the values which it names.
//!
//! Hashes may collide and positions are approximate, so whoever reads entries checks the rows.
//! Tokens are stored, and must never be computed otherwise.

mod hierarchies;
mod intervals;
mod parts;
mod search;

use catalog::objects::{Index, IndexColumn, IndexScope, Table};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use partition::key::{KeyColumn, KeySchema};

pub use search::{Operand, Relation, Search, Sought};

/// The most columns of a scope.
const SCOPE_MAX: usize = 3;
/// A longer position is truncated.
const POSITION_BYTES_MAX: usize = 512;

/// A hash and a position.
type Token = (i64, Vec<u8>);

/// Which tokens a column's values have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Array,
    Json,
    Hstore,
    Lexemes,
    Trigrams,
    Scalar,
    Range,
    Ltree,
    Network,
}

/// A column of an inverted index whose values have tokens.
#[derive(Clone, Copy, Debug)]
pub struct SearchedColumn {
    /// Its index among the columns of the index.
    pub at: usize,
    pub ty: SqlType,
    kind: Kind,
    scope: [Option<(usize, SqlType)>; SCOPE_MAX],
    /// Whether the index's key has positions.
    has_positions: bool,
}

/// Whether it has entries of tokens. An index that has no entries at all has no key.
pub fn is_inverted(index: &Index) -> bool {
    !index.has_entries() && !index.key.columns.is_empty()
}

/// The key with which an index can be inverted, if that serves it better than the order that it
/// may have.
pub fn key_for(table: &Table, index: &Index) -> Option<KeySchema> {
    let columns = columns_with_tokens(table, index, true);
    let can_be_inverted = matches!(index.method.as_deref(), Some("gin" | "gist" | "spgist"))
        && index.scope == IndexScope::Local
        && columns.iter().any(|column| !index.is_ordered || column.kind.is_scoped());
    // The token of an empty array is as new as positions are.
    let is_new = |column: &SearchedColumn| {
        column.kind == Kind::Array || !column.kind.predates_positions(column.ty)
    };
    let has_positions = columns.iter().any(is_new);
    let types = [Scalar::Int8].into_iter().chain(has_positions.then_some(Scalar::Bytea));
    can_be_inverted.then(|| key_of(types.map(SqlType::from)))
}

/// The columns of an inverted index that have tokens.
pub fn searched_columns(table: &Table, index: &Index) -> Vec<SearchedColumn> {
    columns_with_tokens(table, index, index.key.columns.len() > 1)
}

/// The distinct tokens of a row's indexed values in their order, as values of the index's key.
pub fn tokens(columns: &[SearchedColumn], values: &[Datum]) -> Result<Vec<Vec<Datum>>, Report> {
    let mut tokens = Vec::new();
    columns.iter().try_for_each(|column| column.add_tokens(values, &mut tokens))?;
    tokens.sort_unstable();
    tokens.dedup();
    let has_positions = columns.iter().any(|column| column.has_positions);
    let as_values = |(hash, position): Token| match has_positions {
        true => vec![Datum::Int8(hash), Datum::Bytea(position.into())],
        false => vec![Datum::Int8(hash)],
    };
    Ok(tokens.into_iter().map(as_values).collect())
}

/// How values of these types are encoded in a scope or a position.
pub fn key_of(types: impl IntoIterator<Item = SqlType>) -> KeySchema {
    let columns = types.into_iter().map(KeyColumn::ascending).collect();
    KeySchema { columns, hash_columns: 0, hash_buckets: 0, salts: Vec::new() }
}

fn columns_with_tokens(table: &Table, index: &Index, has_positions: bool) -> Vec<SearchedColumn> {
    let described = |(at, column): (usize, &IndexColumn)| {
        let ty = column.ty(table);
        let kind = Kind::of(index, column, ty)
            .filter(|kind| has_positions || kind.predates_positions(ty))?;
        Some(SearchedColumn { at, ty, kind, scope: [None; SCOPE_MAX], has_positions })
    };
    let mut columns: Vec<_> = index.columns.iter().enumerate().filter_map(described).collect();
    let mut scalars = columns.iter().filter(|column| column.is_scalar());
    let scope = std::array::from_fn(|_| scalars.next().map(|column| (column.at, column.ty)));
    for column in columns.iter_mut().filter(|column| column.kind.is_scoped()) {
        column.scope = scope;
    }
    columns
}

impl Kind {
    fn of(index: &Index, column: &IndexColumn, ty: SqlType) -> Option<Self> {
        let class = column.operator_class.as_deref().unwrap_or_default();
        let is_by_network = match index.method.as_deref() {
            Some("gist") => class == "inet_ops",
            method => method == Some("spgist"),
        };
        Some(match ty.scalar {
            scalar if ty.is_array => is_keyed(scalar).then_some(Self::Array)?,
            _ if class.ends_with("_trgm_ops") => Self::Trigrams,
            Scalar::Jsonb => Self::Json,
            Scalar::Hstore => Self::Hstore,
            Scalar::Tsvector => Self::Lexemes,
            Scalar::Ltree => Self::Ltree,
            Scalar::Inet | Scalar::Cidr if is_by_network => Self::Network,
            Scalar::Range(kind) | Scalar::Multirange(kind) => {
                intervals::has_coordinates(kind).then_some(Self::Range)?
            }
            scalar => is_keyed(scalar).then_some(Self::Scalar)?,
        })
    }

    fn is_scoped(self) -> bool {
        matches!(self, Self::Range | Self::Ltree | Self::Network)
    }

    fn predates_positions(self, ty: SqlType) -> bool {
        match self {
            Self::Array => parts::is_plain_element(ty.scalar),
            Self::Json | Self::Hstore | Self::Lexemes | Self::Trigrams => true,
            Self::Scalar | Self::Range | Self::Ltree | Self::Network => false,
        }
    }
}

/// Whether values of a type are indexed by their keys.
fn is_keyed(scalar: Scalar) -> bool {
    use Scalar as S;
    parts::is_plain_element(scalar)
        || matches!(scalar, S::Bool | S::Float4 | S::Float8 | S::Numeric | S::Money | S::Oid)
        || matches!(scalar, S::Date | S::Time | S::Timetz | S::Timestamp | S::Timestamptz)
        || matches!(scalar, S::Name | S::Bpchar | S::Citext | S::Bytea | S::Bit | S::Varbit)
        || matches!(scalar, S::Enum(_) | S::Inet | S::Cidr | S::Macaddr | S::Macaddr8)
}

impl SearchedColumn {
    /// Whether its positions are the keys of its values.
    pub fn is_scalar(&self) -> bool {
        self.kind == Kind::Scalar
    }

    /// Whether it has a token in each scope.
    pub fn is_scoped(&self) -> bool {
        self.kind.is_scoped()
    }

    /// The columns of its narrowest scope, with their types.
    pub fn scope(&self) -> impl Iterator<Item = (usize, SqlType)> {
        self.scope.into_iter().flatten()
    }

    fn add_tokens(&self, values: &[Datum], out: &mut Vec<Token>) -> Result<(), Report> {
        let encode = |at: usize, ty, out: &mut Vec<u8>| {
            KeyColumn::ascending(ty).encode(&values[at], out).map_err(|error| error.report())
        };
        let (mut position, mut scope) = (Vec::new(), Vec::new());
        match (self.kind, &values[self.at]) {
            (Kind::Scalar, _) => encode(self.at, self.ty, &mut position)?,
            (Kind::Range, Datum::Bytea(range)) => position = intervals::position(range, self.ty)?,
            (Kind::Ltree, Datum::Bytea(path)) => position = hierarchies::of_path(path),
            (Kind::Network, Datum::Bytea(network)) => position = network.to_vec(),
            (_, value) => {
                out.extend(parts::hashes(self, value)?.into_iter().map(|hash| (hash, Vec::new())));
                return Ok(());
            }
        }
        position.truncate(POSITION_BYTES_MAX);
        for (at, ty) in self.scope() {
            encode(at, ty, &mut scope)?;
            out.push((self.hash_in(&scope), position.clone()));
        }
        out.push((self.hash_in(&[]), position));
        Ok(())
    }

    fn hash_in(&self, scope: &[u8]) -> i64 {
        parts::token(self.at as u64, b'p', scope)
    }
}
