//! What still depends on a type, a column, a field, a key, a sequence or a collation after a
//! statement has dropped it, whether by name or with another object.

use std::sync::Arc;

use binder::definitions::columns_of;
use catalog::objects::Column;
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::user_types::UserType;
use executor::session::SessionState;

use crate::change::proposal::propose_now;
use crate::dependency::constant_dependents::described;
use crate::dependency::field_dependents::selects_field;
use crate::dependency::key_dependents::{drop_foreign_keys, referencing_keys};
use crate::dependency::remaining_callers::{LostObject, tree_of};
use crate::dependency::routine_dependents::{Caller, Removals, readers};
use crate::dependency::{collation_dependents, key_users};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{cascades_to, describe_relation};

/// Drops the dependents of what `changes` have removed from the catalog `before`.
pub(crate) async fn follow(
    session: &mut SessionState,
    before: &DdlContext,
    changes: &[Change],
    cascade: bool,
) -> Result<(), Report> {
    for change in changes {
        if cascade && let Change::DropTable(oid) | Change::DropIndex(oid) = change {
            of_referenced(session, before, *oid).await?;
        }
        match change {
            Change::DropType(oid) | Change::DropView(oid) | Change::DropTable(oid) => {
                of_type(session, before, *oid, cascade).await?;
                let owned: Vec<Oid> = before.state.sequences_of(*oid).map(|it| it.oid).collect();
                for sequence in owned {
                    of_object(session, before, sequence, cascade).await?;
                }
            }
            Change::DropSequence(oid) => of_object(session, before, *oid, cascade).await?,
            Change::DropCollation(oid) => {
                of_object(session, before, *oid, cascade).await?;
                collation_dependents::follow(session, *oid, &described(before, *oid), cascade)
                    .await?;
            }
            Change::AlterType(new) => of_fields(session, before, new.oid, cascade).await?,
            Change::AlterTable(new) => {
                let Some(old) = before.state.table(new.oid) else { continue };
                let is_lost =
                    |it: &&Column| new.visible_columns().all(|own| own.attnum != it.attnum);
                for column in old.visible_columns().filter(|it| cascade && is_lost(it)) {
                    of_column(session, new.oid, column).await?;
                }
                // A row type is interned for the life of the process, so none is made in vain.
                if old.visible_columns().any(|it| is_lost(&it)) {
                    of_fields(session, before, new.oid, cascade).await?;
                }
                key_users::follow(session, &old, cascade).await?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Drops the foreign keys that still rest on a dropped table or index. A statement that changes
/// their table twice, each time from its old definition, has brought them back.
async fn of_referenced(
    session: &mut SessionState,
    before: &DdlContext,
    gone: Oid,
) -> Result<(), Report> {
    let table = before.state.index(gone).map_or(gone, |index| index.table);
    let context = DdlContext::of(session);
    let parent = context.state.table(table).or_else(|| before.state.table(table));
    let Some(parent) = parent else { return Ok(()) };
    // A key by which the rows are now stored may have taken the oid of its index.
    if parent.uniques.iter().any(|key| key.oid == gone) {
        return Ok(());
    }
    let keys = referencing_keys(&context, &parent, "", |_, key| {
        key.referenced == gone || key.unique == gone
    });
    if keys.is_empty() {
        return Ok(());
    }
    propose_now(session, &drop_foreign_keys(&context, &keys)?).await
}

/// Returns a type, or the row type of a relation.
fn type_in(context: &DdlContext, oid: Oid) -> Option<Arc<UserType>> {
    let state = &context.state;
    state.user_type(oid).or_else(|| state.user_types().of_relation(oid)).cloned()
}

/// Drops what is of a type, or of the row type of a relation.
async fn of_type(
    session: &mut SessionState,
    before: &DdlContext,
    oid: Oid,
    cascade: bool,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let (Some(ty), None) = (type_in(before, oid), type_in(&context, oid)) else { return Ok(()) };
    let dependents = context.dependents(&ty, &[]);
    if !dependents.is_empty() {
        let mut listed = Removals::default();
        dependents.listed().for_each(|(name, on)| listed.add(oid, name, &on, Vec::new()));
        listed.decided(session, &described(before, oid), cascade)?;
        propose_now(session, &dependents.dropped(&context)?).await?;
    }
    // Casts and constants name the type too.
    for named in [ty.oid, ty.array_oid] {
        let is_used_by = &|stored: &Stored| stored.named().contains(&named);
        let lost = LostObject { name: described(before, oid), oid: Some(named), is_used_by };
        lost.drop_users(session, &DdlContext::of(session), cascade).await?;
    }
    Ok(())
}

/// Drops the definitions that read or name a sequence or a collation, if it is gone.
async fn of_object(
    session: &mut SessionState,
    before: &DdlContext,
    oid: Oid,
    cascade: bool,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    if context.state.sequence(oid).is_some() {
        return Ok(());
    }
    let is_used_by =
        &|stored: &Stored| matches!(stored, Stored::Tree(it) if it.objects.contains(&oid));
    let lost = LostObject { name: described(before, oid), oid: Some(oid), is_used_by };
    lost.drop_users(session, &context, cascade).await
}

/// Drops the definitions that select a field which a composite type or a table's row has lost.
async fn of_fields(
    session: &mut SessionState,
    before: &DdlContext,
    oid: Oid,
    cascade: bool,
) -> Result<(), Report> {
    let row_in = |it: &DdlContext| Some(type_in(it, oid)?.rows()?.definition());
    let Some((old, new)) = row_in(before).zip(row_in(&DdlContext::of(session))) else {
        return Ok(());
    };
    for (position, field) in old.visible() {
        if new.attributes.get(position).is_none_or(|it| !it.dropped) {
            continue;
        }
        let context = DdlContext::of(session);
        let is_used_by = &|stored: &Stored| {
            let tree = tree_of(stored, &context);
            tree.is_some_and(|it| {
                selects_field(&it, |row, at| row.oid == old.oid && at == position)
            })
        };
        let kind = if before.state.user_type(oid).is_some() { "composite " } else { "" };
        let name = format!("column {} of {kind}{}", field.name, described(before, oid));
        let lost = LostObject { name, oid: Some(old.oid), is_used_by };
        lost.drop_users(session, &context, cascade).await?;
    }
    Ok(())
}

/// Drops the foreign keys, generated columns, policies and rules that need a column.
async fn of_column(session: &mut SessionState, table: Oid, lost: &Column) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let Some(parent) = context.state.table(table) else { return Ok(()) };
    let keys = referencing_keys(&context, &parent, &lost.name, |_, key| {
        key.referenced == table && key.referenced_columns.contains(&lost.attnum)
    });
    if !keys.is_empty() {
        let names: Vec<String> = keys.iter().map(|key| key.described(&context)).collect();
        session.notices.push(cascades_to(&names));
        propose_now(session, &drop_foreign_keys(&context, &keys)?).await?;
    }
    let context = DdlContext::of(session);
    let Some(table) = context.state.table(table) else { return Ok(()) };
    let mut found = readers(&context, &table, lost.attnum);
    // The column's views have gone with it. One that remains has only an earlier release's guess.
    found.retain(|(.., caller)| !matches!(caller, Caller::View(_)));
    // A generated column reads others by name, and a new column may have taken this one's.
    if table.visible_columns().all(|it| it.name != lost.name) {
        let reads = |it: &&Column| it.default.iter().any(|of| columns_of(of).contains(&lost.name));
        for column in table.visible_columns().filter(reads) {
            let name =
                format!("column {} of {}", column.name, describe_relation(&context, table.oid));
            found.push((table.oid, name, Caller::Column(Arc::clone(&table), column.attnum)));
        }
    }
    let mut removals = Removals::default();
    removals.add_found(&context, found, &lost.name, None)?;
    let changes = removals.decided(session, &lost.name, true)?;
    if changes.is_empty() { Ok(()) } else { propose_now(session, &changes).await }
}
