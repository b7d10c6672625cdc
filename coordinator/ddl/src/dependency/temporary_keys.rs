//! Keeps temporary objects out of the keys and the row expiry of permanent tables.
//!
//! The end of a session drops its temporary objects with their dependents, and must not fail.
//! CASCADE cannot remove a key that places rows, and a unique key that loses a field may get
//! duplicates. So such a dependency is refused when it arises.

use std::collections::HashSet;

use catalog::objects::routines::RoutineType;
use catalog::objects::{Generated, Index, Table};
use catalog::state::changes::Change;
use common::collations::Collation;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use common::user_types::UserTypeKind;

use crate::dependency::column_dependents::places_rows;
use crate::dependency::constant_dependents::described;
use crate::dependency::remaining_callers::definitions_of;
use crate::lookup::context::DdlContext;

/// Fails with 0A000 if `changes` have made a key depend on a temporary object.
pub(crate) fn check_changes(context: &DdlContext, changes: &[Change]) -> Result<(), Report> {
    let state = &context.state;
    let mut others = Vec::new();
    for change in changes {
        if let Change::CreateTable(table) | Change::AlterTable(table) = change
            && let Some(table) = state.table(table.oid)
        {
            check_table(context, &table)?;
        }
        let (schema, oid) = match change {
            Change::AlterTable(it) => (it.schema, it.oid),
            Change::AlterType(it) => (it.schema, it.oid),
            Change::PutRoutine(it) => (it.schema, it.oid),
            Change::PutView(it) => (it.schema, it.oid),
            _ => continue,
        };
        others.extend((!is_temporary(context, schema)).then_some(oid));
    }
    // All tables are searched only in the rare case that a permanent object needs a temporary one.
    if first_temporary(context, others).is_some() {
        state.tables().try_for_each(|table| check_table(context, table))?;
    }
    Ok(())
}

/// Fails with 0A000 if a key or the row expiry of a permanent table needs a temporary object.
pub(crate) fn check_table(context: &DdlContext, table: &Table) -> Result<(), Report> {
    let keys = table.partition_key.iter().flat_map(|key| &key.expressions);
    let definitions = keys.map(|it| &it.definition).chain(&table.hints.expiry);
    let mut needed: Vec<Oid> = definitions.flat_map(Stored::named).collect();
    for column in table.visible_columns().filter(|it| places_rows(table, it.attnum)) {
        needed.extend(needs_of(column.ty, column.collation));
        if column.generated == Some(Generated::Stored) {
            needed.extend(column.default.iter().flat_map(Stored::named));
        }
    }
    refuse_temporary(context, table, needed)?;
    context.state.indexes_of(table).try_for_each(|index| check_index(context, table, index))
}

/// Fails with 0A000 if the values of a unique index would lose a field with a temporary object.
pub(crate) fn check_index(
    context: &DdlContext,
    table: &Table,
    index: &Index,
) -> Result<(), Report> {
    let columns = index.columns.iter().filter(|_| index.unique);
    let rows = columns.filter_map(|column| column.ty(table).element().row_definition());
    let fields =
        rows.flat_map(|row| row.visible().flat_map(|(_, it)| needs_of(it.ty, it.collation)));
    refuse_temporary(context, table, fields.collect())
}

fn refuse_temporary(context: &DdlContext, table: &Table, needed: Vec<Oid>) -> Result<(), Report> {
    if is_temporary(context, table.schema) {
        return Ok(());
    }
    let Some(temporary) = first_temporary(context, needed) else { return Ok(()) };
    let table = described(context, table.oid);
    let temporary = match context.state.user_types().value_type(temporary) {
        Some(ty) => format!("type {}", ty.plain_name()),
        None => described(context, temporary),
    };
    Err(Report::unsupported("a temporary object in a key or the row expiry of a permanent table")
        .with_detail(format!("The {table} would depend on {temporary}."))
        .with_hint("Make both temporary, or both permanent."))
}

fn is_temporary(context: &DdlContext, schema: Oid) -> bool {
    context.state.schema(schema).is_some_and(|it| it.owner.is_some())
}

/// Returns a temporary object among `pending` and what they need, directly or indirectly.
fn first_temporary(context: &DdlContext, mut pending: Vec<Oid>) -> Option<Oid> {
    let mut seen = HashSet::new();
    while let Some(oid) = pending.pop() {
        if seen.insert(oid)
            && let Some((schema, needed)) = schema_and_needs(context, oid)
        {
            if is_temporary(context, schema) {
                return Some(oid);
            }
            pending.extend(needed);
        }
    }
    None
}

/// Returns the schema of a user's object, and the objects whose end would drop it or a field of it.
fn schema_and_needs(context: &DdlContext, oid: Oid) -> Option<(Oid, Vec<Oid>)> {
    let state = &context.state;
    if let Some((ty, _)) = state.user_types().by_either_oid(oid) {
        let needed = match &ty.kind {
            UserTypeKind::Enum(_) => Vec::new(),
            UserTypeKind::Domain(domain) => {
                let of_base = needs_of(domain.base, ty.value_type().domain_collation());
                domain.default.iter().flat_map(Stored::named).chain(of_base).collect()
            }
            UserTypeKind::Composite(row) => row
                .definition()
                .visible()
                .flat_map(|(_, it)| needs_of(it.ty, it.collation))
                .collect(),
            UserTypeKind::Range(range) | UserTypeKind::Multirange(range) => {
                needs_of(range.definition().element, range.definition().collation).collect()
            }
        };
        return Some((ty.schema, needed));
    }
    if let Some(routine) = state.routine(oid) {
        let signature = routine.arguments.iter().map(|it| &it.ty).chain([&routine.result]);
        let types = signature.filter_map(|it| match it {
            RoutineType::Value(ty) => Some(ty.oid()),
            RoutineType::Pseudo(_) => None,
        });
        let needed = definitions_of(routine).flat_map(Stored::named).chain(types).collect();
        return Some((routine.schema, needed));
    }
    if let Some(operator) = state.operator(oid) {
        return Some((operator.schema, operator.function.iter().map(|it| it.oid).collect()));
    }
    if let Some(view) = state.view(oid) {
        return Some((view.schema, view.query.definition.named()));
    }
    if let Some(table) = state.table(oid) {
        let needed = table.visible_columns().flat_map(|it| needs_of(it.ty, it.collation));
        return Some((table.schema, needed.collect()));
    }
    let schema = state.sequence(oid).map(|it| it.schema);
    Some((schema.or_else(|| Some(state.collation(oid)?.schema))?, Vec::new()))
}

/// Returns the oids of a value's type and collation.
fn needs_of(ty: SqlType, collation: Option<Collation>) -> impl Iterator<Item = Oid> {
    collation.map(|it| it.definition().oid).into_iter().chain([ty.oid()])
}
