//! The storage parameters that `pg_class.reloptions` and `pg_get_indexdef` show: those that restore
//! a table or an index as it is now.
//!
//! pg_dump creates a table without its primary key and adds the key after the rows. So a table that
//! is partitioned in any other way than the default names its partition columns, even where they
//! are its primary key.

use catalog::objects::{
    Enforcement, Index, IndexScope, Maintenance, PartitionMethod, PartitionPolicy, Partitioning,
    Table,
};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::RelationId;
use common::types::{Scalar, SqlType};
use partition::hash::{buckets_for, buckets_to_grow};
use types::format_settings::FormatSettings;
use types::text::quoting::quote_ident;

use super::colocation::ColocationGroups;
use super::compare_bytes;
use crate::storage_parameters::{
    BUCKETS, COLOCATION_GROUP, IndexShape, KEY_COLUMNS, MAINTENANCE, OF_INDEXES, OF_TABLES,
    PARTITION_BY, PARTITIONS, PARTITIONS_PER_NODE, POLICY, Parameter, SCOPE, SPLIT_AT, SPLIT_SIZE,
    value,
};

type Derived = Vec<(&'static str, String)>;

/// The parameters of a table or a materialized view.
pub fn of_table(state: &CatalogState, groups: &ColocationGroups, table: &Table) -> Vec<Parameter> {
    let group = groups.name(table.oid);
    let mut derived = if table.is_declaratively_partitioned() {
        // It has no rows, and pg_dump writes its PARTITION BY.
        let has_list = table.partition_key.as_ref().is_some_and(|key| {
            key.strategy == catalog::objects::declarative_partitions::PartitionStrategy::List
        });
        let given = |name: &'static str| {
            Some((name, value(&table.options, name).filter(|_| has_list)?.to_owned()))
        };
        [PARTITIONS, BUCKETS, POLICY].into_iter().filter_map(given).collect()
    } else if is_temporary(state, table)
        && !has_any(&table.options, &OF_TABLES)
        && table.partition_key.is_none()
    {
        Vec::new()
    } else if group.is_none() && has_default_layout(table) {
        let is_fixed = table.partitioning.policy != PartitionPolicy::Dynamic;
        (is_fixed || value(&table.options, POLICY).is_some())
            .then(|| policy(&table.partitioning))
            .into_iter()
            .collect()
    } else {
        layout(state, table, group.is_some())
    };
    derived.extend(of_policy(&table.partitioning, &table.options));
    derived.extend(group.map(|group| (COLOCATION_GROUP, group.to_owned())));
    let mut shown = merged(&table.options, &OF_TABLES, derived);
    // One that was split by hand is no reference table any more.
    shown
        .retain(|(name, _)| name != super::REFERENCE || partition_count(state, table.storage) == 1);
    shown
}

/// Whether a table is in a session's temporary schema.
pub fn is_temporary(state: &CatalogState, table: &Table) -> bool {
    state.schema(table.schema).is_some_and(|schema| schema.owner.is_some())
}

/// Whether the table is one bucket, hashed by its primary key or its row id, as a table without any
/// clause is.
fn has_default_layout(table: &Table) -> bool {
    let partitioning = &table.partitioning;
    let by_row_id = partitioning
        .columns
        .iter()
        .all(|attnum| table.column(*attnum).is_some_and(|column| column.hidden));
    let by_key = table.primary_key().is_some_and(|key| key.columns == partitioning.columns);
    partitioning.method == PartitionMethod::Hash
        && partitioning.key.hash_buckets == 1
        && (by_row_id || by_key)
        && (table.partition_key.is_none() || table.is_declaratively_partitioned())
}

fn layout(state: &CatalogState, table: &Table, is_colocated: bool) -> Derived {
    let partitioning = &table.partitioning;
    let mut derived: Derived =
        key_text(table, partitioning).map(|key| (PARTITION_BY, key)).into_iter().collect();
    let (count, (splits, width)) =
        (partition_count(state, table.storage), table_splits(state, table));
    // With `partitions`, `split_at` or `policy` a table can get no declarative partitions; with
    // none of them it can.
    let is_declarable = table.partition_key.is_some();
    let needs_policy =
        partitioning.method == PartitionMethod::Range && splits.is_empty() && !is_declarable;
    if partitioning.method == PartitionMethod::Hash {
        let buckets = partitioning.key.hash_buckets;
        // A new table has whole buckets, and as many in each partition.
        let count = (1..=count).rev().find(|count| buckets.is_multiple_of(*count)).unwrap_or(1);
        let usual = if partitioning.policy == PartitionPolicy::Fixed || is_colocated {
            buckets_for(count)
        } else {
            buckets_to_grow(count)
        };
        if is_colocated || !matches!(partitioning.policy, PartitionPolicy::PerNode(_)) {
            derived.extend((!is_declarable || count > 1).then(|| (PARTITIONS, count.to_string())));
            derived.extend((buckets != usual).then(|| (BUCKETS, buckets.to_string())));
        }
    }
    if !splits.is_empty() {
        derived.push((SPLIT_AT, splits.join(", ")));
    }
    if width > partitioning.columns.len() {
        derived.push((KEY_COLUMNS, names(table, &partitioning.key_columns[..width]).join(", ")));
    }
    if needs_policy
        || partitioning.policy != PartitionPolicy::Fixed
        || value(&table.options, POLICY).is_some()
    {
        derived.push(policy(partitioning));
    }
    derived
}

fn policy(partitioning: &Partitioning) -> (&'static str, String) {
    let name = match partitioning.policy {
        PartitionPolicy::Fixed => "fixed",
        PartitionPolicy::Dynamic => "dynamic",
        PartitionPolicy::PerNode(_) => "per_node",
    };
    (POLICY, name.to_owned())
}

/// The parameter that goes with a policy.
fn of_policy(partitioning: &Partitioning, given: &[Parameter]) -> Option<(&'static str, String)> {
    match partitioning.policy {
        PartitionPolicy::Fixed => None,
        PartitionPolicy::Dynamic => Some((SPLIT_SIZE, value(given, SPLIT_SIZE)?.to_owned())),
        PartitionPolicy::PerNode(each) => Some((PARTITIONS_PER_NODE, each.to_string())),
    }
}

/// The parameters of an index.
pub fn of_index(state: &CatalogState, table: &Table, index: &Index) -> Vec<Parameter> {
    // After a change of the table's key, the index of its primary key may be one that a new table
    // would not have.
    let key_columns = &table.partitioning.key_columns;
    let is_whole_key = |columns: &[i16]| {
        columns.len() == key_columns.len()
            && columns.iter().all(|attnum| key_columns.contains(attnum))
    };
    // So may that of a key which has lost the nondeterministic collation that called for a row id.
    let needs_no_row_id = |columns: &[i16]| {
        let is_hidden = |attnum: &i16| table.column(*attnum).is_some_and(|it| it.hidden);
        key_columns.iter().any(is_hidden)
            && key_columns.iter().all(|attnum| is_hidden(attnum) || columns.contains(attnum))
            && compare_bytes(&table.columns, columns)
    };
    if index.unique
        && table.primary_key().is_some_and(|key| {
            key.enforced_by == Enforcement::Index(index.oid)
                && (is_whole_key(&key.columns) || needs_no_row_id(&key.columns))
        })
    {
        return Vec::new();
    }
    let is_given = |name: &str| value(&index.options, name).is_some();
    let can_be_local =
        shape(table, index).can_be_local(table, state.partition_map(table.storage).as_deref());
    let mut derived = Derived::new();
    match &index.scope {
        IndexScope::Local => {
            derived.extend((is_given(SCOPE) && can_be_local).then(|| (SCOPE, "local".to_owned())))
        }
        IndexScope::Global { .. } if precedes_primary_key(state, table, index) => {}
        IndexScope::Global { partitioning, .. } => {
            let has_key = partitioning.method == PartitionMethod::Range
                || partitioning.columns.len() < index.columns.len();
            // A dump has no salts, so the index might be local in the restored table.
            let can_be_local = can_be_local || !table.partitioning.key.salts.is_empty();
            derived.extend(
                (is_given(SCOPE) || can_be_local && !has_key && !index.calls_routines())
                    .then(|| (SCOPE, "global".to_owned())),
            );
            if has_key {
                derived.push((
                    PARTITION_BY,
                    key_text(table, partitioning).unwrap_or_else(|| "range".to_owned()),
                ));
            }
            let (splits, _) = splits(state, index.storage, partitioning, usize::MAX);
            derived.extend((!splits.is_empty()).then(|| (SPLIT_AT, splits.join(", "))));
            let count = partition_count(state, index.storage);
            let is_counted = partitioning.method == PartitionMethod::Hash
                && !matches!(partitioning.policy, PartitionPolicy::PerNode(_));
            let shows_count = is_counted
                && (is_given(PARTITIONS) || count != partition_count(state, table.storage));
            derived.extend(shows_count.then(|| (PARTITIONS, count.to_string())));
            let is_implied = !is_given(POLICY)
                && (partitioning.policy == PartitionPolicy::Fixed || !shows_count);
            derived.extend((!is_implied).then(|| policy(partitioning)));
            derived.extend(of_policy(partitioning, &index.options));
        }
    }
    match &index.scope {
        IndexScope::Global { maintenance: Maintenance::Async, .. } => {
            derived.push((MAINTENANCE, "async".to_owned()))
        }
        _ => derived.extend(is_given(MAINTENANCE).then(|| (MAINTENANCE, "sync".to_owned()))),
    }
    merged(&index.options, &OF_INDEXES, derived)
}

fn shape<'a>(table: &Table, index: &'a Index) -> IndexShape<'a> {
    let of_key = table.keys().any(|unique| unique.enforced_by == Enforcement::Index(index.oid));
    IndexShape {
        columns: &index.columns,
        unique: index.unique || of_key,
        has_entries: index.has_entries(),
    }
}

/// Whether the scope of a unique index depends on whether the table had its primary key when the
/// index was created. Such a table shows no parameters; instead, pg_depend has the dump repeat the
/// order.
pub fn depends_on_key_order(table: &Table, index: &Index) -> bool {
    let shape = shape(table, index);
    shape.unique
        && shape.can_be_local(table, None)
        && has_default_layout(table)
        && table.primary_key().is_some()
}

/// Whether an index is global only because it is older than the primary key.
pub fn precedes_primary_key(state: &CatalogState, table: &Table, index: &Index) -> bool {
    let IndexScope::Global { partitioning, .. } = &index.scope else { return false };
    let is_default = partitioning.method == PartitionMethod::Hash
        && partitioning.columns.len() == index.columns.len()
        && partition_count(state, index.storage) == 1;
    // The tables of a group show their partition columns, which then are known from the start.
    let is_alone = table.colocated_with.is_none() && !has_any(&table.options, &OF_TABLES);
    is_default
        && !has_any(&index.options, &OF_INDEXES)
        && depends_on_key_order(table, index)
        && is_alone
        && !state.tables_mentioning(table.oid).any(|other| other.colocated_with == Some(table.oid))
}

fn has_any(given: &[Parameter], names: &[&str]) -> bool {
    given.iter().any(|(name, _)| names.contains(&name.as_str()))
}

/// The given parameters in their order, with the derived ones in place of `own`.
fn merged(given: &[Parameter], own: &[&str], mut derived: Derived) -> Vec<Parameter> {
    let mut all = Vec::with_capacity(given.len() + derived.len());
    for (name, value) in given {
        if !own.contains(&name.as_str()) {
            all.push((name.clone(), value.clone()));
        } else if let Some(at) = derived.iter().position(|(found, _)| found == name) {
            all.push((name.clone(), derived.remove(at).1));
        }
    }
    all.extend(derived.into_iter().map(|(name, value)| (name.to_owned(), value)));
    all
}

fn partition_count(state: &CatalogState, storage: RelationId) -> u32 {
    state
        .partition_map(storage)
        .map_or(1, |map| u32::try_from(map.partitions.len()).unwrap_or(u32::MAX))
}

/// The names of these columns, up to the first row id or expression.
fn names(table: &Table, attnums: &[i16]) -> Vec<String> {
    let name = |attnum: &i16| {
        table
            .column(*attnum)
            .filter(|column| !column.hidden)
            .map(|column| quote_ident(&column.name))
    };
    attnums.iter().map_while(name).collect()
}

/// `hash (a, b)`; `None` when no column can be named.
fn key_text(table: &Table, partitioning: &Partitioning) -> Option<String> {
    let names = names(table, &partitioning.columns);
    let method = if partitioning.method == PartitionMethod::Hash { "hash" } else { "range" };
    (!names.is_empty()).then(|| format!("{method} ({})", names.join(", ")))
}

/// A table's split points as SQL, and how many columns of its key they have values for.
pub(crate) fn table_splits(state: &CatalogState, table: &Table) -> (Vec<String>, usize) {
    splits(
        state,
        table.storage,
        &table.partitioning,
        names(table, &table.partitioning.key_columns).len(),
    )
}

fn splits(
    state: &CatalogState,
    storage: RelationId,
    partitioning: &Partitioning,
    width_max: usize,
) -> (Vec<String>, usize) {
    let map =
        state.partition_map(storage).filter(|_| partitioning.method == PartitionMethod::Range);
    let (mut splits, mut width) = (Vec::new(), 0_usize);
    for partition in map.iter().flat_map(|map| &map.partitions).skip(1) {
        let (values, _) = partitioning.key.decode(&partition.lower);
        let typed = values.iter().zip(&partitioning.key.columns).take(width_max);
        let values: Vec<String> = typed.map(|(value, column)| literal(value, column.ty)).collect();
        width = width.max(values.len());
        splits.extend((!values.is_empty()).then(|| format!("({})", values.join(", "))));
    }
    // Splits that differed only in columns of a dropped primary key are the same now.
    splits.dedup();
    (splits, width)
}

/// A value as SQL that every session reads alike.
fn literal(value: &Datum, ty: SqlType) -> String {
    if value.is_null() {
        return "NULL".to_owned();
    }
    let text = types::value::text_output::to_text(value, ty, &FormatSettings::default());
    let is_integer = matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8)
        && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_integer { text } else { format!("'{}'", text.replace('\'', "''")) }
}
