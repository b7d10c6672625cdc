//! How the entries of an ordered index encode its columns: as values, or as sort keys.

use catalog::objects::{Index, IndexColumn, IndexScope, PartitionMethod, Table};
use catalog::state::CatalogState;
use common::collations::{COLLATOR_VERSION, has_loose_field, in_effect, of_names};
use common::error::Report;
use functions::collation::is_collatable;
use functions::context::SessionSettings;
use partition::key::KeyColumn;

use crate::definition::table_builder::ordered;
use crate::expression::index_expression::collation_of;

/// What an index needs of its keys.
#[derive(Clone, Copy)]
pub(crate) struct KeyUse<'a> {
    pub(crate) method: Option<&'a str>,
    /// Users read and write its split points, so these must be values.
    pub(crate) is_range_partitioned: bool,
}

/// Gives [`IndexColumn::classes`] to the columns that a locale sorts.
pub(crate) fn assign_classes(
    state: &CatalogState,
    settings: &SessionSettings,
    table: &Table,
    columns: &mut [IndexColumn],
    usage: KeyUse<'_>,
) -> Result<(), Report> {
    let may_sort = usage.method != Some("hash") && !usage.is_range_partitioned;
    for column in columns {
        let ty = column.ty(table);
        column.classes = None;
        if has_loose_field(ty) {
            // Version 0.1.0 would ignore these classes, and write other keys into the same index.
            state.require_upgraded("an index over a field with a nondeterministic collation")?;
            // The fields have their own collations, and the others are in code point order.
            (column.classes, column.collator_version) = (Some(of_names()), COLLATOR_VERSION);
        }
        if !is_collatable(ty) {
            continue;
        }
        let own = match (column.collation_in(table), &column.expression) {
            (None, Some(expression)) => {
                collation_of(&expression.definition, &table.columns, settings)?
            }
            (named, _) => named,
        };
        let collation = in_effect(own, ty, settings.types.default_collation);
        let Some(collation) = collation.filter(|of| of.definition().locale.is_some()) else {
            continue;
        };
        let class = column.operator_class.as_deref().unwrap_or_default();
        let is_sorted = may_sort && !ty.is_array && !class.ends_with("_pattern_ops");
        if is_sorted || !collation.definition().is_deterministic {
            column.classes = Some(collation);
            column.collator_version =
                COLLATOR_VERSION + u32::from(common::fail_point::is_due("index.other_collator"));
        }
    }
    Ok(())
}

/// How the columns of an index are encoded.
pub(crate) fn key_columns(
    table: &Table,
    columns: &[IndexColumn],
) -> Result<Vec<KeyColumn>, Report> {
    let encoded = |column: &IndexColumn| {
        let IndexColumn { descending, nulls_first, .. } = *column;
        Ok(KeyColumn { descending, nulls_first, ..ordered(column.key_type(table))? })
    };
    columns.iter().map(encoded).collect()
}

/// An index whose entries are about to be built, with the keys that a new one would have.
pub(crate) fn with_current_keys(
    state: &CatalogState,
    settings: &SessionSettings,
    table: &Table,
    mut index: Index,
) -> Result<Index, Report> {
    if !index.has_entries() {
        return Ok(index);
    }
    if !index.is_ordered {
        let usage = KeyUse {
            method: index.method.as_deref(),
            is_range_partitioned: matches!(&index.scope, IndexScope::Global { partitioning, .. }
                if partitioning.method == PartitionMethod::Range),
        };
        assign_classes(state, settings, table, &mut index.columns, usage)?;
    }
    index.key.columns = key_columns(table, &index.columns)?;
    if let IndexScope::Global { partitioning, .. } = &mut index.scope {
        partitioning.key.columns.clone_from(&index.key.columns);
    }
    Ok(index)
}
