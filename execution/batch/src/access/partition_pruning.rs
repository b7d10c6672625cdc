//! Partition pruning: a query skips the partitions in whose bounds no row fulfils its conditions.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::objects::declarative_partitions::{KeyOrder, PartitionBound, RangeEnd, RowKey};
use catalog::state::CatalogState;
use common::datum::Datum;
use partition::prune::Constraint;

use crate::access::constraints::Constraints;

/// Whether a table is a partition, or in one, that has no row for these conditions.
pub(crate) fn is_left_out(
    state: &CatalogState,
    table: &Arc<Table>,
    conditions: &Constraints,
) -> bool {
    let mut partition = Arc::clone(table);
    while let Some(bound) = partition.partition_bound.clone() {
        let Some(parent) = partition.parents.first().and_then(|parent| state.table(*parent)) else {
            return false;
        };
        let Some(known) = KeyConstraints::new(&parent, conditions) else { return false };
        if !known.may_be_in(state, &bound) {
            return true;
        }
        partition = parent;
    }
    false
}

/// Of a table and those that inherit from it, each of those that hold rows, and may hold some for
/// these conditions: those that are nearer come first. The only temporary tables among them are
/// those in the reader's `temporary_schema`.
pub fn members(
    state: &CatalogState,
    table: &Arc<Table>,
    conditions: &Constraints,
    temporary_schema: Option<&str>,
) -> Vec<Arc<Table>> {
    if is_left_out(state, table, conditions) {
        return Vec::new();
    }
    let mut found = vec![Arc::clone(table)];
    let mut at = 0;
    while let Some(parent) = found.get(at).cloned() {
        let known = KeyConstraints::new(&parent, conditions);
        for child in state.children(parent.oid) {
            let is_wanted = match (&known, &child.partition_bound) {
                (Some(known), Some(bound)) => known.may_be_in(state, bound),
                // Only a table that inherits otherwise may do so from several.
                _ => !found.iter().any(|other| other.oid == child.oid),
            };
            if is_wanted && !state.is_of_other_session(child, temporary_schema) {
                found.push(Arc::clone(child));
            }
        }
        at += 1;
    }
    found.retain(|member| !member.is_declaratively_partitioned());
    found
}

/// What conditions say of a table's partition key.
struct KeyConstraints<'a> {
    table: &'a Arc<Table>,
    order: KeyOrder,
    columns: Vec<Option<&'a Constraint>>,
    /// The keys that they leave, if these are few.
    keys: Option<Vec<RowKey>>,
}

impl<'a> KeyConstraints<'a> {
    /// `None` for a table without such a key.
    fn new(table: &'a Arc<Table>, conditions: &'a Constraints) -> Option<Self> {
        let key = table.partition_key.as_ref()?;
        let column =
            |attnum: &i16| table.column(*attnum).and_then(|column| conditions.get(&column.name));
        let columns: Vec<Option<&Constraint>> = key.columns.iter().map(column).collect();
        let order = key.order(table);
        let keys = keys(&columns)
            .and_then(|keys| keys.into_iter().map(|values| order.key_of(values).ok()).collect());
        Some(Self { table, order, columns, keys })
    }

    fn may_be_in(&self, state: &CatalogState, bound: &PartitionBound) -> bool {
        // Constraints are in the order of code points.
        let first = self.columns.first().copied().flatten().filter(|_| !self.order.is_collated(0));
        match (bound, &self.keys) {
            (PartitionBound::Default, Some(keys)) => {
                let others = || {
                    state
                        .children(self.table.oid)
                        .filter_map(|other| other.partition_bound.as_ref())
                };
                !keys.iter().all(|key| others().any(|other| other.accepts(key)))
            }
            (_, Some(keys)) => keys.iter().any(|key| bound.accepts(key)),
            (PartitionBound::List(values), None) => first.is_none_or(|known| {
                let only = |value| Some((value, true));
                values.iter().any(|value| self.meets(known, only(value), only(value)))
            }),
            // With further columns, rows at the second end may be in it.
            (PartitionBound::Range { from, to }, None) => first.is_none_or(|known| {
                self.meets(known, first_value(from, true), first_value(to, to.len() > 1))
            }),
            (PartitionBound::Default | PartitionBound::Hash { .. }, None) => true,
        }
    }

    /// Whether a constraint on the first column leaves a value between two ends.
    fn meets(&self, known: &Constraint, from: End<'_>, to: End<'_>) -> bool {
        let reaches = |low: End<'_>, high: End<'_>| {
            low.zip(high).is_none_or(|((low, has_low), (high, has_high))| {
                let order = self.order.compare(0, low, high);
                order.is_lt() || (order.is_eq() && has_low && has_high)
            })
        };
        match known {
            Constraint::OneOf(values) => values.iter().any(|value| {
                reaches(from, Some((value, true))) && reaches(Some((value, true)), to)
            }),
            Constraint::Between { lo, hi } => {
                let [lo, hi] = [lo, hi].map(|end| end.as_ref().map(|(it, is_in)| (it, *is_in)));
                // NULL is between nothing.
                from.is_none_or(|(from, _)| !from.is_null()) && reaches(lo, to) && reaches(from, hi)
            }
        }
    }
}

/// The keys that conditions leave, if they leave few.
fn keys(known: &[Option<&Constraint>]) -> Option<Vec<Vec<Datum>>> {
    let values = |known: &Option<&Constraint>| match known {
        Some(Constraint::OneOf(values)) => Some(values.clone()),
        _ => None,
    };
    match known {
        [only] => values(only).map(|values| values.into_iter().map(|value| vec![value]).collect()),
        all => {
            let each = all.iter().map(values).collect::<Option<Vec<_>>>()?;
            let single = each
                .into_iter()
                .map(|values| <[Datum; 1]>::try_from(values).ok().map(|[value]| value));
            single.collect::<Option<Vec<Datum>>>().map(|key| vec![key])
        }
    }
}

/// One end of an interval, and whether it belongs to it; `None` for no limit.
type End<'a> = Option<(&'a Datum, bool)>;

fn first_value(ends: &[RangeEnd], is_in: bool) -> End<'_> {
    match ends.first() {
        Some(RangeEnd::Value(value)) => Some((value, is_in)),
        _ => None,
    }
}
