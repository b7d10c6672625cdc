//! What the bounds of a partition say of its rows, as SQL: `pg_get_partition_constraintdef`.
//!
//! The conditions are PostgreSQL's, in its order: of the outermost table first. Each is built
//! as a syntax tree, and shown as any expression of a table is.

use std::cmp::Ordering;
use std::sync::Arc;

use binder::expr::type_name::name_of;
use catalog::objects::Table;
use catalog::objects::declarative_partitions::{
    KeyOrder, KeyPart, PartitionBound, PartitionStrategy, RangeEnd,
};
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use schema::partition_routing::key_parts;
use syntax::ast::{Expr, Kind, Literal, Test, TypeName};
use types::format_settings::FormatSettings;
use types::text::quoting::quote_ident;
use types::value::text_output::to_text;

use crate::context::SystemContext;
use crate::definition_text::{node_tree, unresolved};

/// The constraint; `None` for a table that is no partition, or takes any row.
pub(super) fn definition(
    system: &SystemContext,
    table: &Arc<Table>,
) -> Result<Option<String>, Report> {
    let mut levels = Vec::new();
    let mut partition = Arc::clone(table);
    while let Some(bound) = partition.partition_bound.clone()
        && let Some(whole) = partition.parents.first().and_then(|it| system.catalog.table(*it))
    {
        levels.push((Arc::clone(&whole), bound));
        partition = whole;
    }
    let mut texts = Vec::new();
    for (whole, bound) in levels.iter().rev() {
        texts.extend(hash(system, whole, bound));
        for condition in conditions(system, whole, bound)? {
            texts.push(unresolved(system, whole, &condition, false)?);
        }
    }
    Ok(if texts.len() > 1 { Some(format!("({})", texts.join(" AND "))) } else { texts.pop() })
}

fn compare(order: &KeyOrder, a: &PartitionBound, b: &PartitionBound) -> Ordering {
    match (a, b) {
        (PartitionBound::Range { from: a, .. }, PartitionBound::Range { from: b, .. }) => {
            order.compare_ends(a, b)
        }
        _ => Ordering::Equal,
    }
}

/// The call that tests a hash.
fn hash(system: &SystemContext, whole: &Table, bound: &PartitionBound) -> Option<String> {
    let PartitionBound::Hash { modulus, remainder } = bound else { return None };
    let name = |part: KeyPart<'_>| {
        part.expression.map_or_else(|| quote_ident(part.name), |it| node_tree(system, whole, it))
    };
    let names = key_parts(whole).into_iter().map(name).collect::<Vec<_>>().join(", ");
    Some(format!("satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {names})", whole.oid))
}

/// A column or an expression of a key.
struct Key {
    value: Expr,
    ty: SqlType,
    type_name: TypeName,
}

impl Key {
    fn of(part: KeyPart<'_>) -> Result<Self, Report> {
        let value = part.expression.map_or_else(|| Expr::column([part.name]), Expr::stored);
        Ok(Self { value, ty: part.ty, type_name: name_of(part.ty)? })
    }

    fn is_present(&self) -> Expr {
        self.null_test(false)
    }

    /// IS NULL or IS NOT NULL. For a composite value, these words would test its fields.
    fn null_test(&self, is_null: bool) -> Expr {
        let value = self.value.clone();
        if self.ty.scalar.is_row() && !self.ty.is_array {
            let (left, right) = (Box::new(value), Box::new(Literal::Null.into()));
            return Kind::IsDistinct { left, right, negated: is_null }.into();
        }
        if is_null { value.is(Test::Null) } else { value.is_not(Test::Null) }
    }

    /// A value with its type, unless it shows that by itself.
    fn constant(&self, value: &Datum) -> Expr {
        let text = to_text(value, self.ty, &FormatSettings::default());
        match value {
            Datum::Int4(0..) => Expr::number(text),
            Datum::Numeric(_) if text.contains('.') && !text.starts_with('-') => Expr::number(text),
            Datum::Bool(value) => (*value).into(),
            _ => Expr::string(text).cast(self.type_name.clone()),
        }
    }

    fn compared(&self, operator: &str, value: &Datum) -> Expr {
        self.value.clone().binary(operator, self.constant(value))
    }
}

/// What holds for the rows of a range, list or default partition.
fn conditions(
    system: &SystemContext,
    whole: &Table,
    bound: &PartitionBound,
) -> Result<Vec<Expr>, Report> {
    let keys = key_parts(whole).into_iter().map(Key::of).collect::<Result<Vec<_>, _>>()?;
    let Some(first) = keys.first() else { return Ok(Vec::new()) };
    let Some(order) = whole.partition_key.as_ref().map(|key| key.order(whole)) else {
        return Ok(Vec::new());
    };
    let present = keys.iter().map(Key::is_present);
    let mut others: Vec<PartitionBound> = match bound {
        PartitionBound::Hash { .. } => return Ok(Vec::new()),
        PartitionBound::List(values) => return Ok(listed(first, values)),
        PartitionBound::Range { from, to } => {
            return Ok(present.chain(within(&keys, from, to)).collect());
        }
        PartitionBound::Default => {
            system.catalog.children(whole.oid).filter_map(|it| it.partition_bound.clone()).collect()
        }
    };
    others.retain(|other| *other != PartitionBound::Default);
    if others.is_empty() {
        return Ok(Vec::new());
    }
    others.sort_by(|a, b| compare(&order, a, b));
    let (mut values, mut ranges) = (Vec::new(), Vec::new());
    for other in others {
        match other {
            PartitionBound::List(own) => values.extend(own),
            PartitionBound::Range { from, to } => ranges.push(Expr::all(within(&keys, &from, &to))),
            PartitionBound::Hash { .. } | PartitionBound::Default => {}
        }
    }
    values.sort_by(|a, b| order.compare(0, a, b));
    let taken = match whole.partition_key.as_ref().map(|key| key.strategy) {
        Some(PartitionStrategy::List) => listed(first, &values),
        _ => present.chain([Expr::any(ranges)]).collect(),
    };
    Ok(vec![!Expr::all(taken)])
}

fn listed(key: &Key, values: &[Datum]) -> Vec<Expr> {
    let (nulls, values): (Vec<&Datum>, Vec<&Datum>) = values.iter().partition(|it| it.is_null());
    let is_one = match values.as_slice() {
        [] => None,
        [only] => Some(key.compared("=", only)),
        // There is no array of arrays.
        many if key.ty.is_array => Some(Expr::any(many.iter().map(|it| key.compared("=", it)))),
        many => {
            let array = Kind::Array(many.iter().map(|value| key.constant(value)).collect());
            Some(key.value.clone().is_among(array.into()))
        }
    };
    match nulls.is_empty() {
        true => [key.is_present()].into_iter().chain(is_one).collect(),
        false => vec![Expr::any([key.null_test(true)].into_iter().chain(is_one))],
    }
}

/// The conditions of both ends: equal columns at the beginning, and then one alternative for each
/// further column that counts.
fn within(keys: &[Key], from: &[RangeEnd], to: &[RangeEnd]) -> Vec<Expr> {
    let same =
        |(from, to): &(&RangeEnd, &RangeEnd)| matches!(from, RangeEnd::Value(_)) && from == to;
    let equal = from.iter().zip(to).take_while(same).count();
    let is = |position: usize, operator: &str, end: &RangeEnd| match end {
        RangeEnd::Value(value) => Some(keys[position].compared(operator, value)),
        RangeEnd::Min | RangeEnd::Max => None,
    };
    let side = |ends: &[RangeEnd], (inside, at_end, unbounded): (&str, &str, &RangeEnd)| {
        let mut arms = Vec::new();
        for last in equal..ends.len() {
            let is_end = *unbounded == RangeEnd::Min && last + 1 == ends.len();
            let operator =
                if is_end || ends.get(last + 1) == Some(unbounded) { at_end } else { inside };
            let Some(condition) = is(last, operator, &ends[last]) else { break };
            let before = (equal..last).filter_map(|position| is(position, "=", &ends[position]));
            arms.push(Expr::all(before.chain([condition])));
            if !matches!(ends.get(last + 1), Some(RangeEnd::Value(_))) {
                break;
            }
        }
        (!arms.is_empty()).then(|| Expr::any(arms))
    };
    let mut conditions: Vec<Expr> =
        (0..equal).filter_map(|position| is(position, "=", &from[position])).collect();
    conditions.extend(side(from, (">", ">=", &RangeEnd::Min)));
    conditions.extend(side(to, ("<", "<=", &RangeEnd::Max)));
    conditions
}
