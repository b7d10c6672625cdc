//! The indexes of a partitioned table, and their counterparts in its partitions
//! ([`schema::counterparts`]).

use std::sync::Arc;

use catalog::objects::{Enforcement, Index, IndexState, Table, UniqueConstraint};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::counterparts::Counterparts;
use schema::names::split_name;
use syntax::ast::ObjectName;

use crate::lookup::context::DdlContext;
use crate::lookup::relations::key_constraint;

/// The index of a partition that belongs to one of its table.
fn counterpart(pairs: &Counterparts<'_>, index: Oid) -> Option<Oid> {
    let is_its = |key: &UniqueConstraint| key.enforced_by == Enforcement::Index(index);
    match pairs.keys().into_iter().find(|(model, _)| is_its(model)) {
        Some((_, own)) => match own?.enforced_by {
            Enforcement::Index(own) => Some(own),
            Enforcement::TableKey => None,
        },
        None => Some(pairs.indexes().into_iter().find(|(model, _)| model.oid == index)?.1?.oid),
    }
}

fn is_of_constraint(table: &Table, index: Oid) -> bool {
    table.uniques.iter().any(|key| key.enforced_by == Enforcement::Index(index))
}

/// Whether a partition has a valid counterpart of an index of its table.
pub(super) fn has_all(
    context: &DdlContext,
    partition: &Table,
    whole: &Table,
    index: &Index,
) -> bool {
    let own = counterpart(&Counterparts::new(&context.state, whole, partition), index.oid);
    own.and_then(|own| context.state.index(own)).is_some_and(|own| own.state == IndexState::Ready)
}

/// The indexes of partitions that go with one of their table.
pub(crate) fn parts(context: &DdlContext, table: &Table, index: &Index) -> Vec<Oid> {
    if !table.is_declaratively_partitioned() {
        return Vec::new();
    }
    let partitions = context.state.descendants(table.oid);
    let part = |partition: &Arc<Table>| {
        let own = counterpart(&Counterparts::new(&context.state, table, partition), index.oid)?;
        // A key that the partition has by itself keeps its index.
        (is_of_constraint(table, index.oid) || !is_of_constraint(partition, own)).then_some(own)
    };
    partitions.iter().filter_map(part).collect()
}

/// 2BP01 for an index of a partition that belongs to one of the partitioned table.
pub(crate) fn refuse_part(
    context: &DdlContext,
    table: &Table,
    index: &Index,
) -> Result<(), Report> {
    let Some(pairs) = Counterparts::with_parent(&context.state, table) else { return Ok(()) };
    let mut of_whole = context.state.indexes_of(pairs.whole());
    let found = of_whole.find(|model| counterpart(&pairs, model.oid) == Some(index.oid));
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
    let pairs = Counterparts::new(&context.state, &whole, &part);
    let model = whole.keys().find(|key| key.name == index.last());
    let own = part.keys().find(|key| key.name == partition.last());
    let is_alike = match (model.zip(own), context.index(index)?, context.index(partition)?) {
        (Some((model, own)), ..) => pairs.is_same_key(model, own),
        (None, Some(model), Some(own)) => pairs.is_same_index(&model, &own),
        // The partition's rows are stored by its key, which then has no index.
        (None, Some(model), None) => own.is_some_and(|own| {
            let of_whole = model.columns.iter().map(|it| Some(&whole.column(it.attnum)?.name));
            let of_part = own.columns.iter().map(|attnum| Some(&part.column(*attnum)?.name));
            model.unique && model.predicate.is_none() && of_whole.eq(of_part)
        }),
        (None, None, _) => false,
    };
    if !is_alike {
        return refused("The index definitions do not match.".to_owned());
    }
    Ok(())
}
