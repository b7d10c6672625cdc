//! Declarative partitions, as PostgreSQL has them: tables of their own that hold the rows of
//! another one, each those whose key is within its bound.
//!
//! How any table's rows are partitioned and assigned to workers is another matter:
//! [`crate::objects::Partitioning`].

use std::cmp::Ordering;

use common::collations::Collation;
use common::datum::Datum;
use common::definitions::Stored;
use common::types::SqlType;
use partition::error::KeyError;
use partition::hash::hash_of;
use partition::key::{KeyColumn, KeySchema};
use serde::{Deserialize, Serialize};

use crate::objects::Table;

/// How rows are assigned to partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionStrategy {
    List,
    Range,
    Hash,
}

impl PartitionStrategy {
    /// As SQL writes it.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::List => "LIST",
            Self::Range => "RANGE",
            Self::Hash => "HASH",
        }
    }
}

/// What decides to which partition a row goes.
#[derive(Clone, PartialEq, Debug)]
pub struct RowKey {
    pub values: Vec<Datum>,
    hash: u64,
    orders: Vec<LocaleOrder>,
}

/// A part of a range key that a locale sorts.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct LocaleOrder {
    pub position: usize,
    pub ty: SqlType,
    pub collation: Collation,
}

/// The key by which a table's rows are assigned to partitions.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PartitionKey {
    pub strategy: PartitionStrategy,
    /// The columns, by attnum; 0 for the next of `expressions`.
    pub columns: Vec<i16>,
    /// The rows are in partitions. Until there is the first of them a table holds its rows itself,
    /// unless it is partitioned by list.
    #[serde(rename = "is_divided")]
    pub is_declaratively_partitioned: bool,
    #[serde(default)]
    pub expressions: Vec<super::RowComputation>,
    /// Determined when the table gets its first partition.
    #[serde(default)]
    pub orders: Vec<LocaleOrder>,
}

/// A column or an expression of a partition key.
#[derive(Clone, Copy, Debug)]
pub struct KeyPart<'a> {
    /// The column's name; empty for an expression.
    pub name: &'a str,
    pub expression: Option<&'a Stored>,
    pub ty: SqlType,
    pub collation: Option<Collation>,
}

impl PartitionKey {
    /// Its columns and expressions.
    pub fn parts<'a>(&'a self, table: &'a Table) -> Vec<KeyPart<'a>> {
        let mut expressions = self.expressions.iter();
        let part = |attnum: &i16| match table.column(*attnum) {
            Some(column) => Some(KeyPart {
                name: &column.name,
                expression: None,
                ty: column.ty,
                collation: column.collation,
            }),
            None => expressions.next().map(|e| KeyPart {
                name: "",
                expression: Some(&e.definition),
                ty: e.ty,
                collation: None,
            }),
        };
        self.columns.iter().filter_map(part).collect()
    }

    /// The key of a row of `table`, from the values of the key's columns.
    pub fn of_row(&self, table: &Table, values: Vec<Datum>) -> Result<RowKey, KeyError> {
        if self.strategy != PartitionStrategy::Hash {
            return Ok(RowKey { values, hash: 0, orders: self.orders.clone() });
        }
        let types = self.parts(table).into_iter().map(|part| KeyColumn::ascending(part.ty));
        let schema = KeySchema {
            columns: types.collect(),
            hash_columns: 0,
            hash_buckets: 0,
            salts: Vec::new(),
        };
        let hash = hash_of(&schema.key(&values)?);
        Ok(RowKey { values, hash, orders: Vec::new() })
    }
}

/// One end of a range, for one column.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RangeEnd {
    Min,
    Value(Datum),
    Max,
}

impl RangeEnd {
    fn compare(&self, value: &Datum, order: Option<&LocaleOrder>) -> Ordering {
        match self {
            Self::Min => Ordering::Less,
            Self::Value(end) => order
                .and_then(|by| {
                    types::value::order::compare(end, value, by.ty, Some(by.collation)).ok()
                })
                .unwrap_or_else(|| end.sql_cmp(value)),
            Self::Max => Ordering::Greater,
        }
    }

    /// Which of two ends comes first.
    pub fn compare_end(&self, other: &Self, order: Option<&LocaleOrder>) -> Ordering {
        match (self, other) {
            (Self::Min, Self::Min) | (Self::Max, Self::Max) => Ordering::Equal,
            (_, Self::Value(value)) => self.compare(value, order),
            (Self::Value(value), _) => other.compare(value, order).reverse(),
            (Self::Min, Self::Max) => Ordering::Less,
            (Self::Max, Self::Min) => Ordering::Greater,
        }
    }
}

/// Which rows a partition holds: FOR VALUES.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum PartitionBound {
    /// Those with one of these values.
    List(Vec<Datum>),
    /// Those from the first end on, up to the second without it.
    Range { from: Vec<RangeEnd>, to: Vec<RangeEnd> },
    /// Those whose hash value leaves this remainder.
    Hash { modulus: u64, remainder: u64 },
    /// Those that no other partition holds.
    Default,
}

impl PartitionBound {
    /// Whether a row with that key belongs there; never for DEFAULT, which has what is left.
    pub fn accepts(&self, key: &RowKey) -> bool {
        match self {
            Self::List(values) => key
                .values
                .first()
                .is_some_and(|value| values.iter().any(|listed| is_same(listed, value))),
            Self::Range { from, to } => {
                let is_whole = !key.values.iter().any(Datum::is_null);
                is_whole
                    && compare_key(from, key) != Ordering::Greater
                    && compare_key(to, key) == Ordering::Greater
            }
            Self::Hash { modulus, remainder } => key.hash % modulus == *remainder,
            Self::Default => false,
        }
    }

    /// Whether a row may belong to both.
    pub fn overlaps(&self, other: &Self, orders: &[LocaleOrder]) -> bool {
        match (self, other) {
            (Self::List(values), Self::List(others)) => {
                values.iter().any(|value| others.iter().any(|other| is_same(value, other)))
            }
            (Self::Range { from, to }, Self::Range { from: other_from, to: other_to }) => {
                compare_ends(from, other_to, orders) == Ordering::Less
                    && compare_ends(other_from, to, orders) == Ordering::Less
            }
            (
                Self::Hash { modulus, remainder },
                Self::Hash { modulus: other_modulus, remainder: other },
            ) => {
                let smaller = (*modulus).min(*other_modulus).max(1);
                remainder % smaller == other % smaller
            }
            (Self::Default, Self::Default) => true,
            _ => false,
        }
    }

    /// Whether a range has no row in it.
    pub fn is_empty(&self, orders: &[LocaleOrder]) -> bool {
        matches!(self, Self::Range { from, to } if compare_ends(from, to, orders) != Ordering::Less)
    }
}

fn is_same(a: &Datum, b: &Datum) -> bool {
    match (a.is_null(), b.is_null()) {
        (false, false) => a.sql_cmp(b) == Ordering::Equal,
        (a, b) => a && b,
    }
}

/// How an end of a range compares with a key.
fn compare_key(end: &[RangeEnd], key: &RowKey) -> Ordering {
    end.iter()
        .zip(&key.values)
        .enumerate()
        .map(|(at, (end, value))| {
            end.compare(value, key.orders.iter().find(|by| by.position == at))
        })
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

fn compare_ends(a: &[RangeEnd], b: &[RangeEnd], orders: &[LocaleOrder]) -> Ordering {
    a.iter()
        .zip(b)
        .enumerate()
        .map(|(at, (a, b))| a.compare_end(b, orders.iter().find(|by| by.position == at)))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(from: RangeEnd, to: RangeEnd) -> PartitionBound {
        PartitionBound::Range { from: vec![from], to: vec![to] }
    }

    fn at(value: i32) -> RangeEnd {
        RangeEnd::Value(Datum::Int4(value))
    }

    #[test]
    fn a_range_has_its_first_end_and_not_its_second() {
        let bound = range(at(1), at(5));
        let key = |value| RowKey { values: vec![value], hash: 0, orders: Vec::new() };
        let accepts = |value| bound.accepts(&key(value));
        assert!(accepts(Datum::Int4(1)) && accepts(Datum::Int4(4)));
        assert!(!accepts(Datum::Int4(0)) && !accepts(Datum::Int4(5)) && !accepts(Datum::Null));
        assert!(range(RangeEnd::Min, at(5)).accepts(&key(Datum::Int4(i32::MIN))));
        assert!(range(at(3), at(3)).is_empty(&[]) && !bound.is_empty(&[]));
    }

    #[test]
    fn neighbours_do_not_overlap() {
        assert!(!range(at(1), at(5)).overlaps(&range(at(5), RangeEnd::Max), &[]));
        assert!(range(at(1), at(5)).overlaps(&range(at(4), RangeEnd::Max), &[]));
        assert!(!range(RangeEnd::Min, at(1)).overlaps(&range(at(1), at(2)), &[]));
        let hash = |modulus, remainder| PartitionBound::Hash { modulus, remainder };
        assert!(hash(4, 1).overlaps(&hash(2, 1), &[]) && !hash(4, 1).overlaps(&hash(2, 0), &[]));
        let list = |value| PartitionBound::List(vec![Datum::Null, Datum::Int4(value)]);
        assert!(list(1).overlaps(&list(2), &[]));
    }
}
