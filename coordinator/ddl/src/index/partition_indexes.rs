//! The indexes of a partitioned table, and those of its partitions that belong to them: of each
//! partition the first with the same definition.

use std::sync::Arc;

use catalog::objects::{Index, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::names::split_name;
use syntax::ast::ObjectName;

use crate::lookup::context::DdlContext;
use crate::lookup::relations::key_constraint;

/// The indexes of a table that are made as one of another table, the oldest first.
fn alike(context: &DdlContext, table: &Table, of: &Table, index: &Index) -> Vec<Arc<Index>> {
    let wanted = index.definition(of);
    let mut alike: Vec<Arc<Index>> = context
        .state
        .indexes_of(table)
        .filter(|own| own.definition(table) == wanted)
        .cloned()
        .collect();
    alike.sort_by_key(|index| index.oid);
    alike
}

/// The index of a partition that belongs to one of its table: of several that are alike each has
/// its own.
fn counterpart(
    context: &DdlContext,
    partition: &Table,
    whole: &Table,
    index: &Index,
) -> Option<Arc<Index>> {
    let position =
        alike(context, whole, whole, index).iter().position(|other| other.oid == index.oid)?;
    alike(context, partition, whole, index).into_iter().nth(position)
}

/// Whether a partition has an index for each of its table that is alike.
pub(super) fn has_all(
    context: &DdlContext,
    partition: &Table,
    whole: &Table,
    index: &Index,
) -> bool {
    alike(context, partition, whole, index).len() >= alike(context, whole, whole, index).len()
}

/// The indexes of partitions that go with one of their table.
pub(crate) fn parts(context: &DdlContext, table: &Table, index: &Index) -> Vec<Oid> {
    if !table.is_declaratively_partitioned() {
        return Vec::new();
    }
    let partitions = context.state.descendants(table.oid);
    partitions
        .iter()
        .filter_map(|partition| counterpart(context, partition, table, index))
        .map(|index| index.oid)
        .collect()
}

/// 2BP01 for an index of a partition that belongs to one of the partitioned table.
pub(crate) fn refuse_part(
    context: &DdlContext,
    table: &Table,
    index: &Index,
) -> Result<(), Report> {
    let whole = table
        .parents
        .first()
        .filter(|_| table.partition_bound.is_some())
        .and_then(|whole| context.state.table(*whole));
    let Some(whole) = whole else { return Ok(()) };
    let is_of = |of_whole: &&Arc<Index>| {
        counterpart(context, table, &whole, of_whole).is_some_and(|own| own.oid == index.oid)
    };
    let found = context.state.indexes_of(&whole).find(is_of);
    let Some(of_whole) = found else { return Ok(()) };
    let message =
        format!("cannot drop index {} because index {} requires it", index.name, of_whole.name);
    Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_hint(format!("You can drop index {} instead.", of_whole.name)))
}

/// The table of an index, or of a key under its name.
fn table_of(context: &DdlContext, name: &ObjectName) -> Result<Arc<Table>, Report> {
    let of_index = context.index(name)?.and_then(|index| context.state.table(index.table));
    let found = of_index.or(key_constraint(context, name)?.map(|(table, _)| table));
    found.ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
    })
}

/// ALTER INDEX … ATTACH PARTITION: indexes that are alike belong together without it, so that there
/// is only to see that these are.
pub(crate) fn attach(
    context: &DdlContext,
    index: &ObjectName,
    partition: &ObjectName,
) -> Result<(), Report> {
    let (whole, part) = (table_of(context, index)?, table_of(context, partition)?);
    let refused = |detail: String| {
        let (index, partition) = (split_name(index)?.1, split_name(partition)?.1);
        let message =
            format!("cannot attach index \"{partition}\" as a partition of index \"{index}\"");
        Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(detail))
    };
    if part.partition_bound.is_none() || !part.parents.contains(&whole.oid) {
        let partition = split_name(partition)?.1;
        return refused(format!(
            "Index \"{partition}\" is not an index on any partition of table \"{}\".",
            whole.name
        ));
    }
    let is_alike = match (context.index(index)?, context.index(partition)?) {
        (Some(index), Some(partition)) => index.definition(&whole) == partition.definition(&part),
        // Keys that tables are sorted by.
        (None, None) => true,
        _ => whole.uniques.len() == part.uniques.len(),
    };
    if !is_alike {
        return refused("The index definitions do not match.".to_owned());
    }
    Ok(())
}
