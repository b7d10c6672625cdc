//! What the bounds of a partition say of its rows, as SQL: `pg_get_partition_constraintdef`.
//!
//! The conditions are PostgreSQL's, in its order: of the outermost table first. Each is written
//! plainly here, and shown as any expression of a table is.

use std::cmp::Ordering;
use std::sync::Arc;

use binder::expr::type_name;
use catalog::objects::Table;
use catalog::objects::declarative_partitions::{
    KeyPart, PartitionBound, PartitionStrategy, RangeEnd,
};
use common::datum::Datum;
use common::definitions::Stored;
use common::types::Scalar;
use schema::partition_routing::key_parts;
use syntax::ast::Expr;
use types::format_settings::FormatSettings;
use types::text::quoting::{quote_ident, quote_literal};

use crate::context::SystemContext;
use crate::definition_text::{node_tree, of_table};

/// The constraint; `None` for a table that is no partition, or takes any row.
pub(super) fn definition(system: &SystemContext, table: &Arc<Table>) -> Option<String> {
    let mut levels = Vec::new();
    let mut partition = Arc::clone(table);
    while let Some(bound) = partition.partition_bound.clone() {
        let Some(whole) = partition.parents.first().and_then(|whole| system.catalog.table(*whole))
        else {
            break;
        };
        let name = |part: KeyPart<'_>| {
            part.expression
                .map_or_else(|| quote_ident(part.name), |it| node_tree(system, &whole, it))
        };
        let names = key_parts(&whole).into_iter().map(name).collect();
        levels.push(Level { bound, names, others: Vec::new(), whole: Arc::clone(&whole) });
        partition = whole;
    }
    let mut conditions = Vec::new();
    for mut level in levels.into_iter().rev() {
        if level.bound == PartitionBound::Default {
            let others = system
                .catalog
                .children(level.whole.oid)
                .filter_map(|other| other.partition_bound.clone());
            level.others = others.filter(|bound| *bound != PartitionBound::Default).collect();
            level.others.sort_by(compare);
        }
        // The function that tests a hash is shown as it is.
        conditions.extend(level.hash());
        conditions.extend(
            level
                .conditions()
                .into_iter()
                .map(|text| of_table(system, &level.whole, &Stored::Text(text), None, false).text),
        );
    }
    match conditions.len() {
        0 => None,
        1 => conditions.pop(),
        _ => Some(format!("({})", conditions.join(" AND "))),
    }
}

fn compare(a: &PartitionBound, b: &PartitionBound) -> Ordering {
    match (a, b) {
        (PartitionBound::Range { from: a, .. }, PartitionBound::Range { from: b, .. }) => a
            .iter()
            .zip(b)
            .map(|(a, b)| a.compare_end(b, None))
            .find(|order| order.is_ne())
            .unwrap_or(Ordering::Equal),
        _ => Ordering::Equal,
    }
}

/// A partition in its table.
struct Level {
    whole: Arc<Table>,
    /// The parts of its key as SQL.
    names: Vec<String>,
    bound: PartitionBound,
    /// Beside DEFAULT: the others, in order.
    others: Vec<PartitionBound>,
}

impl Level {
    fn columns(&self) -> Vec<KeyPart<'_>> {
        key_parts(&self.whole)
            .into_iter()
            .zip(&self.names)
            .map(|(part, name)| KeyPart { name, ..part })
            .collect()
    }

    fn hash(&self) -> Option<String> {
        let PartitionBound::Hash { modulus, remainder } = self.bound else { return None };

        Some(format!(
            "satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {})",
            self.whole.oid,
            self.names.join(", ")
        ))
    }

    /// All of them hold.
    fn conditions(&self) -> Vec<String> {
        let columns = self.columns();
        let Some(first) = columns.first() else { return Vec::new() };
        match &self.bound {
            PartitionBound::Hash { .. } => Vec::new(),
            PartitionBound::List(values) => listed(first, values.clone()),
            PartitionBound::Range { from, to } => {
                whole_keys(&columns).chain(within(&columns, from, to)).collect()
            }
            PartitionBound::Default if self.others.is_empty() => Vec::new(),
            PartitionBound::Default => {
                let is_list = self
                    .whole
                    .partition_key
                    .as_ref()
                    .is_some_and(|key| key.strategy == PartitionStrategy::List);
                let taken = if is_list {
                    let values = self.others.iter().flat_map(|other| {
                        if let PartitionBound::List(values) = other {
                            values.as_slice()
                        } else {
                            &[]
                        }
                    });
                    let mut values: Vec<Datum> = values.cloned().collect();
                    values.sort_by(Datum::sql_cmp);
                    listed(first, values)
                } else {
                    let ranges = self.others.iter().filter_map(|other| match other {
                        PartitionBound::Range { from, to } => Some(all(within(&columns, from, to))),
                        _ => None,
                    });
                    whole_keys(&columns).chain([joined(ranges.collect(), " OR ")]).collect()
                };
                vec![format!("NOT ({})", all(taken))]
            }
        }
    }
}

fn joined(mut parts: Vec<String>, word: &str) -> String {
    if parts.len() == 1 {
        return parts.remove(0);
    }
    parts.iter().map(|part| format!("({part})")).collect::<Vec<_>>().join(word)
}

fn all(parts: Vec<String>) -> String {
    if parts.is_empty() { "true".to_owned() } else { joined(parts, " AND ") }
}

fn whole_keys<'a>(columns: &'a [KeyPart<'a>]) -> impl Iterator<Item = String> + 'a {
    columns.iter().map(|column| format!("{} IS NOT NULL", column.name))
}

/// A value with its type, unless it shows that by itself.
fn literal(value: &Datum, column: &KeyPart<'_>) -> String {
    let text = types::value::text_output::to_text(value, column.ty, &FormatSettings::default());
    match value {
        Datum::Int4(value) if column.ty.scalar == Scalar::Int4 && *value >= 0 => text,
        Datum::Numeric(_)
            if text.starts_with(|first: char| first.is_ascii_digit()) && text.contains('.') =>
        {
            text
        }
        Datum::Bool(value) => value.to_string(),
        _ => type_name::name_of(column.ty)
            .map_or_else(|_| quote_literal(&text), |ty| Expr::string(&text).cast(ty).to_string()),
    }
}

fn listed(column: &KeyPart<'_>, values: Vec<Datum>) -> Vec<String> {
    let name = column.name;
    let (nulls, values): (Vec<Datum>, Vec<Datum>) = values.into_iter().partition(Datum::is_null);
    let values: Vec<String> = values.iter().map(|value| literal(value, column)).collect();
    let is_one = match values.as_slice() {
        [] => None,
        [only] => Some(format!("{name} = {only}")),
        many => Some(format!("{name} = ANY (ARRAY[{}])", many.join(", "))),
    };
    match (nulls.is_empty(), is_one) {
        (true, is_one) => std::iter::once(format!("{name} IS NOT NULL")).chain(is_one).collect(),
        (false, Some(is_one)) => vec![format!("({name} IS NULL) OR ({is_one})")],
        (false, None) => vec![format!("{name} IS NULL")],
    }
}

/// The conditions of both ends: equal columns at the beginning, and then one alternative for each
/// further column that counts.
fn within(columns: &[KeyPart<'_>], from: &[RangeEnd], to: &[RangeEnd]) -> Vec<String> {
    let same = |(from, to): &(&RangeEnd, &RangeEnd)| {
        matches!(from, RangeEnd::Value(_)) && from.compare_end(to, None).is_eq()
    };
    let equal = from.iter().zip(to).take_while(same).count();
    let is = |position: usize, operator: &str, end: &RangeEnd| match end {
        RangeEnd::Value(value) => Some(format!(
            "{} {operator} {}",
            columns[position].name,
            literal(value, &columns[position])
        )),
        RangeEnd::Min | RangeEnd::Max => None,
    };
    let side = |ends: &[RangeEnd],
                (inside, at_end, unbounded): (&str, &str, &RangeEnd)|
     -> Option<String> {
        let mut arms = Vec::new();
        for last in equal..ends.len() {
            let is_end = if *unbounded == RangeEnd::Min { last + 1 == ends.len() } else { false };
            let operator =
                if is_end || ends.get(last + 1) == Some(unbounded) { at_end } else { inside };
            let Some(condition) = is(last, operator, &ends[last]) else { break };
            arms.push(all((equal..last)
                .filter_map(|position| is(position, "=", &ends[position]))
                .chain([condition])
                .collect()));
            if !matches!(ends.get(last + 1), Some(RangeEnd::Value(_))) {
                break;
            }
        }
        (!arms.is_empty()).then(|| joined(arms, " OR "))
    };
    let mut conditions: Vec<String> =
        (0..equal).filter_map(|position| is(position, "=", &from[position])).collect();
    conditions.extend(side(from, (">", ">=", &RangeEnd::Min)));
    conditions.extend(side(to, ("<", "<=", &RangeEnd::Max)));
    conditions
}
