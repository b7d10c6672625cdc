//! Declarative partitions, as PostgreSQL has them: tables of their own that hold the rows of
//! another one, each those whose key is within its bound.
//!
//! How any table's rows are partitioned and assigned to workers is another matter:
//! [`crate::objects::Partitioning`].

use std::cmp::Ordering;
use std::sync::Arc;

use common::collations::Collation;
use common::datum::Datum;
use common::definitions::Stored;
use common::types::{Scalar, SqlType};
use partition::error::KeyError;
use partition::hash::hash_of;
use partition::key::KeyColumn;
use serde::{Deserialize, Serialize};
use types::text::collation::Rules;
use types::value::order;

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
#[derive(Clone, Debug)]
pub struct RowKey {
    pub values: Vec<Datum>,
    hash: u64,
    order: KeyOrder,
}

/// How the values of a partition key compare: by the type and the collation of each part. Routing,
/// pruning and the checks of new bounds all go by it.
#[derive(Clone, Debug)]
pub struct KeyOrder {
    is_hashed: bool,
    parts: Arc<[(SqlType, Option<Collation>)]>,
}

impl KeyOrder {
    /// The order of two values of one part. NULL equals itself, and comes last.
    pub fn compare(&self, part: usize, a: &Datum, b: &Datum) -> Ordering {
        let typed = |(ty, collation): &(SqlType, Option<Collation>)| {
            order::compare(a, b, *ty, *collation).ok()
        };
        self.parts.get(part).and_then(typed).unwrap_or_else(|| a.sql_cmp(b))
    }

    /// Whether a collation has a say in one part.
    pub fn is_collated(&self, part: usize) -> bool {
        self.parts.get(part).is_some_and(|(_, collation)| collation.is_some())
    }

    /// Which of two ends of ranges comes first.
    pub fn compare_ends(&self, a: &[RangeEnd], b: &[RangeEnd]) -> Ordering {
        let rank = |end: &RangeEnd| match end {
            RangeEnd::Min => 0,
            RangeEnd::Value(_) => 1,
            RangeEnd::Max => 2,
        };
        let compare = |(at, ends): (usize, (&RangeEnd, &RangeEnd))| match ends {
            (RangeEnd::Value(a), RangeEnd::Value(b)) => self.compare(at, a, b),
            (a, b) => i32::cmp(&rank(a), &rank(b)),
        };
        a.iter().zip(b).enumerate().map(compare).find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// The key of a row, from the values of the key's parts.
    pub fn key_of(&self, values: Vec<Datum>) -> Result<RowKey, KeyError> {
        let mut encoded = Vec::new();
        for (value, (ty, collation)) in values.iter().zip(&*self.parts).filter(|_| self.is_hashed) {
            match (value, collation.and_then(|it| it.definition().locale.as_ref())) {
                (Datum::Text(text), Some(locale)) => {
                    let rules = Rules::of(locale).map_err(|_| KeyError::WrongValue(*ty))?;
                    let is_padded = ty.scalar == Scalar::Bpchar;
                    let text = if is_padded { text.trim_end_matches(' ') } else { text };
                    rules.write_class(text, &mut encoded);
                }
                _ => KeyColumn::ascending(*ty).encode(value, &mut encoded)?,
            }
        }
        let hash = if self.is_hashed { hash_of(&encoded) } else { 0 };
        Ok(RowKey { values, hash, order: self.clone() })
    }
}

/// A part of a key that a locale compares: in a range key any locale, and in the others one that
/// holds different texts equal.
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

    /// How its values compare.
    pub fn order(&self, table: &Table) -> KeyOrder {
        let part = |(at, part): (usize, KeyPart<'_>)| {
            (part.ty, self.orders.iter().find(|by| by.position == at).map(|by| by.collation))
        };
        KeyOrder {
            is_hashed: self.strategy == PartitionStrategy::Hash,
            parts: self.parts(table).into_iter().enumerate().map(part).collect(),
        }
    }
}

/// One end of a range, for one column.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RangeEnd {
    Min,
    Value(Datum),
    Max,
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
            Self::List(values) => key.values.first().is_some_and(|value| {
                values.iter().any(|listed| key.order.compare(0, listed, value).is_eq())
            }),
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
    pub fn overlaps(&self, other: &Self, order: &KeyOrder) -> bool {
        match (self, other) {
            (Self::List(values), Self::List(others)) => values
                .iter()
                .any(|value| others.iter().any(|other| order.compare(0, value, other).is_eq())),
            (Self::Range { from, to }, Self::Range { from: other_from, to: other_to }) => {
                order.compare_ends(from, other_to) == Ordering::Less
                    && order.compare_ends(other_from, to) == Ordering::Less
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
    pub fn is_empty(&self, order: &KeyOrder) -> bool {
        matches!(self, Self::Range { from, to } if order.compare_ends(from, to).is_ge())
    }
}

/// How an end of a range compares with a key.
fn compare_key(end: &[RangeEnd], key: &RowKey) -> Ordering {
    end.iter()
        .zip(&key.values)
        .enumerate()
        .map(|(at, (end, value))| match end {
            RangeEnd::Min => Ordering::Less,
            RangeEnd::Value(end) => key.order.compare(at, end, value),
            RangeEnd::Max => Ordering::Greater,
        })
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(from: RangeEnd, to: RangeEnd) -> PartitionBound {
        PartitionBound::Range { from: vec![from], to: vec![to] }
    }

    fn integers() -> KeyOrder {
        KeyOrder { is_hashed: false, parts: [(Scalar::Int4.into(), None)].into() }
    }

    fn at(value: i32) -> RangeEnd {
        RangeEnd::Value(Datum::Int4(value))
    }

    #[test]
    fn a_range_has_its_first_end_and_not_its_second() {
        let bound = range(at(1), at(5));
        let key = |value| integers().key_of(vec![value]).unwrap();
        let accepts = |value| bound.accepts(&key(value));
        assert!(accepts(Datum::Int4(1)) && accepts(Datum::Int4(4)));
        assert!(!accepts(Datum::Int4(0)) && !accepts(Datum::Int4(5)) && !accepts(Datum::Null));
        assert!(range(RangeEnd::Min, at(5)).accepts(&key(Datum::Int4(i32::MIN))));
        assert!(range(at(3), at(3)).is_empty(&integers()) && !bound.is_empty(&integers()));
    }

    #[test]
    fn neighbours_do_not_overlap() {
        assert!(!range(at(1), at(5)).overlaps(&range(at(5), RangeEnd::Max), &integers()));
        assert!(range(at(1), at(5)).overlaps(&range(at(4), RangeEnd::Max), &integers()));
        assert!(!range(RangeEnd::Min, at(1)).overlaps(&range(at(1), at(2)), &integers()));
        let hash = |modulus, remainder| PartitionBound::Hash { modulus, remainder };
        assert!(
            hash(4, 1).overlaps(&hash(2, 1), &integers())
                && !hash(4, 1).overlaps(&hash(2, 0), &integers())
        );
        let list = |value| PartitionBound::List(vec![Datum::Null, Datum::Int4(value)]);
        assert!(list(1).overlaps(&list(2), &integers()));
    }
}
