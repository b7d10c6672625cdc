//! The columns, fields, indexes and types that have a collation.

use std::sync::Arc;

use catalog::state::changes::Change;
use common::collations::Collation;
use common::composites::RowType;
use common::error::Report;
use common::ids::Oid;
use common::user_types::{UserType, UserTypeKind};
use executor::session::SessionState;

use crate::change::proposal::propose_now;
use crate::dependency::constant_dependents::described;
use crate::dependency::routine_dependents::{Caller, Found, Removals};
use crate::dependency::type_dependents::dropped_with;
use crate::lookup::context::DdlContext;

/// Drops what has a dropped collation, which messages call `name`.
pub(super) async fn follow(
    session: &mut SessionState,
    collation: Oid,
    name: &str,
    cascade: bool,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let mut removals = Removals::default();
    removals.add_found(&context, parts_of_tables(&context, collation), name, None)?;
    // The dependents of these types and fields go in the next round of the consequences.
    for ty in context.state.all_user_types() {
        let changes = type_changes(&context, ty, collation);
        if !changes.is_empty() {
            let part = if ty.rows().is_some() { "a column of composite " } else { "" };
            removals.add(ty.oid, format!("{part}{}", described(&context, ty.oid)), name, changes);
        }
    }
    let changes = removals.decided(session, name, cascade)?;
    if changes.is_empty() { Ok(()) } else { propose_now(session, &changes).await }
}

/// Returns the columns and indexes that have a collation.
pub(crate) fn parts_of_tables(context: &DdlContext, collation: Oid) -> Found {
    let mut found = Vec::new();
    for table in context.state.tables() {
        // A typed table of an earlier release lacks the collations of its type's fields.
        let row = table.of_type.and_then(|it| context.state.user_type(it)?.rows());
        let of_field = |name: &str| row?.definition().named(name)?.1.collation;
        let columns = table.visible_columns();
        for column in
            columns.filter(|it| is(it.collation.or_else(|| of_field(&it.name)), collation))
        {
            let name = format!("column {} of {}", column.name, described(context, table.oid));
            let part = match table.materialized {
                Some(_) => Caller::View(table.oid),
                None => Caller::Column(Arc::clone(table), column.attnum),
            };
            found.push((table.oid, name, part));
        }
        for index in context.state.indexes_of(table) {
            if index.columns.iter().any(|it| is(it.collation, collation)) {
                found.push((index.oid, described(context, index.oid), Caller::Index(index.oid)));
            }
        }
    }
    found
}

/// Returns the changes that drop a type with a collation, or its fields with it.
fn type_changes(context: &DdlContext, ty: &UserType, collation: Oid) -> Vec<Change> {
    match &ty.kind {
        UserTypeKind::Domain(_) if is(ty.value_type().domain_collation(), collation) => {
            vec![Change::DropType(ty.oid)]
        }
        UserTypeKind::Range(range) if is(range.definition().collation, collation) => {
            [dropped_with(context, ty), vec![Change::DropType(ty.oid)]].concat()
        }
        UserTypeKind::Composite(row)
            if row.definition().visible().any(|(_, it)| is(it.collation, collation)) =>
        {
            let mut row = row.definition().clone();
            row.attributes.iter_mut().for_each(|it| it.dropped |= is(it.collation, collation));
            let kind = UserTypeKind::Composite(RowType::intern(row));
            vec![Change::AlterType(UserType { kind, ..ty.clone() })]
        }
        _ => Vec::new(),
    }
}

fn is(own: Option<Collation>, collation: Oid) -> bool {
    own.is_some_and(|it| it.definition().oid == collation)
}
