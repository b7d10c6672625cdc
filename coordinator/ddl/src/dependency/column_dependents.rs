//! What depends on a column, and the removal of a column with its constraints, indexes, triggers
//! and sequences.

use std::sync::Arc;

use binder::definitions::columns_of;
use catalog::objects::streams::Published;
use catalog::objects::triggers::Trigger;
use catalog::objects::{Column, EXPIRE_AT, Enforcement, Index, Table, View};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;

use crate::expression::index_expression;
use crate::lookup::context::DdlContext;

/// The views that are stored as depending on a column.
pub(super) fn views_on(context: &DdlContext, table: &Table, attnum: i16) -> Vec<Arc<View>> {
    let needs = |v: &Arc<View>| {
        v.query.uses.iter().any(|u| u.relation == table.oid && u.needed.contains(&attnum))
    };
    context.state.views_of(table.oid).into_iter().filter(needs).collect()
}

/// Whether a column is part of the table's primary key or partition key.
pub(super) fn places_rows(table: &Table, number: i16) -> bool {
    table.partitioning.columns.contains(&number)
        || table
            .primary_key()
            .is_some_and(|key| key.columns.contains(&number) || key.include.contains(&number))
        || table.partition_key.as_ref().is_some_and(|key| {
            key.columns.contains(&number)
                || key.expressions.iter().any(|it| reads(&it.definition, table, number))
        })
}

/// Takes a column out of a table whose type goes; one that rows are found by cannot go so.
pub(super) fn drop_plain_column(
    table: &mut Table,
    number: i16,
    context: &DdlContext,
) -> Result<Vec<Change>, Report> {
    if places_rows(table, number) {
        return Err(Report::unsupported(
            "DROP … CASCADE to a column of a primary key or a partition key",
        ));
    }
    Ok(without_column(table, number, context))
}

/// Takes a column out of a table with its checks, unique constraints, indexes and sequence.
pub(crate) fn without_column(table: &mut Table, number: i16, context: &DdlContext) -> Vec<Change> {
    if let Some(column) = table.column(number) {
        let triggers: Vec<Oid> =
            triggers_on_column(table, column).map(|trigger| trigger.oid).collect();
        table.triggers.retain(|trigger| !triggers.contains(&trigger.oid));
    }
    let kept = table.published.iter().filter(|entry| !publishes(table, entry, number));
    table.published = kept.cloned().collect();
    if expires_by(table, number) {
        table.options.retain(|(name, _)| name != EXPIRE_AT);
        table.hints.expiry = None;
    }
    let checks: Vec<Oid> = table
        .checks
        .iter()
        .filter(|c| reads(&c.expression, table, number))
        .map(|c| c.oid)
        .collect();
    table.checks.retain(|c| !checks.contains(&c.oid));
    table.uniques.retain(|u| !u.columns.contains(&number) && !u.include.contains(&number));
    table.foreign_keys.retain(|key| {
        let names_itself = key.referenced == table.oid && key.referenced_columns.contains(&number);
        !key.columns.contains(&number) && !names_itself
    });
    let indexes = context.state.indexes_of(table);
    let is_of = |i: &Index| {
        let computes =
            table.column(number).is_some_and(|column| index_expression::reads(i, column));
        computes || i.columns.iter().any(|c| c.attnum == number) || i.include.contains(&number)
    };
    let gone: Vec<Oid> = indexes.filter(|i| is_of(i)).map(|i| i.oid).collect();
    table.uniques.retain(
        |unique| !matches!(unique.enforced_by, Enforcement::Index(index) if gone.contains(&index)),
    );
    table.forget_key_checks();
    let owned = context
        .state
        .sequences_of(table.oid)
        .filter(|s| s.owner.is_some_and(|o| o.attnum == number));
    let mut changes: Vec<Change> = owned.map(|s| Change::DropSequence(s.oid)).collect();
    changes.extend(gone.into_iter().map(Change::DropIndex));
    if let Some(column) = table.columns.iter_mut().find(|c| c.attnum == number) {
        column.dropped = true;
        (column.not_null, column.not_null_name) = (false, None);
        column.default = None;
        column.generated = None;
        column.name = format!("........pg.dropped.{number}........");
    }
    changes
}

/// The publications whose column lists or row filters name a column, and the table's expiry if it
/// does.
pub(crate) fn server_uses(context: &DdlContext, table: &Table, attnum: i16) -> Vec<String> {
    let entries = table.published.iter().filter(|entry| publishes(table, entry, attnum));
    let publications = entries.filter_map(|entry| context.state.publication(entry.publication));
    let name = &table.name;
    let expiry = expires_by(table, attnum).then(|| format!("row expiry of table {name}"));
    let described =
        publications.map(|it| format!("publication of table {name} in publication {}", it.name));
    described.chain(expiry).collect()
}

fn publishes(table: &Table, entry: &Published, attnum: i16) -> bool {
    entry.columns.iter().any(|all| all.contains(&attnum))
        || entry.filter.iter().any(|it| reads(it, table, attnum))
}

fn expires_by(table: &Table, attnum: i16) -> bool {
    table.expiry_definition().is_some_and(|it| reads(&it, table, attnum))
}

/// Whether an expression of a table reads a column.
pub(crate) fn reads(stored: &Stored, table: &Table, attnum: i16) -> bool {
    table.column(attnum).is_some_and(|column| columns_of(stored).contains(&column.name))
}

/// The triggers of a table that name a column, in WHEN or in UPDATE OF.
pub(crate) fn triggers_on_column<'a>(
    table: &'a Table,
    column: &'a Column,
) -> impl Iterator<Item = &'a Trigger> {
    let names = move |stored: &Stored| columns_of(stored).contains(&column.name);
    table.triggers.iter().filter(move |trigger| {
        trigger.columns.contains(&column.attnum) || trigger.condition.as_ref().is_some_and(names)
    })
}
