//! What still depends on a type or a column after CASCADE has dropped it with another object, and
//! the statements that name a key which is gone.

use std::sync::Arc;

use binder::definitions::columns_of;
use catalog::objects::{Column, Table};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use tree::stored::decode;
use tree::{Arbiter, Body, Node};

use crate::change::proposal::propose_now;
use crate::dependency::key_dependents::{drop_foreign_keys, referencing_keys};
use crate::dependency::remaining_callers::LostObject;
use crate::dependency::routine_dependents::{Caller, Removals, readers};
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
        match change {
            Change::DropType(oid) | Change::DropView(oid) | Change::DropTable(oid) if cascade => {
                of_type(session, before, *oid).await?;
            }
            Change::AlterTable(new) => {
                let Some(old) = before.state.table(new.oid) else { continue };
                let is_lost =
                    |it: &&Column| new.visible_columns().all(|own| own.attnum != it.attnum);
                for column in old.visible_columns().filter(|it| cascade && is_lost(it)) {
                    of_column(session, new.oid, column).await?;
                }
                of_key_names(session, &old, cascade).await?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Drops what is of a type, or of the row type of a relation.
async fn of_type(session: &mut SessionState, before: &DdlContext, oid: Oid) -> Result<(), Report> {
    let find = |it: &DdlContext| {
        it.state.user_type(oid).or_else(|| it.state.user_types().of_relation(oid)).cloned()
    };
    let context = DdlContext::of(session);
    let (Some(ty), None) = (find(before), find(&context)) else { return Ok(()) };
    let dependents = context.dependents(&ty, &[]);
    if dependents.is_empty() {
        return Ok(());
    }
    session.notices.push(cascades_to(&dependents.names()));
    propose_now(session, &dependents.dropped(&context)?).await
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

/// Finds the rules and bodies whose ON CONFLICT names a key that the table `old` no longer has.
/// They keep only the name, so a rename fails with 0A000.
async fn of_key_names(
    session: &mut SessionState,
    old: &Table,
    cascade: bool,
) -> Result<(), Report> {
    let Some(new) = session.state().table(old.oid) else { return Ok(()) };
    for key in &old.uniques {
        if new.uniques.iter().any(|it| it.name == key.name) {
            continue;
        }
        let context = DdlContext::of(session);
        let is_used_by = &|stored: &Stored| names_key(stored, old.oid, &key.name, &context);
        let name = format!("constraint {} on {}", key.name, describe_relation(&context, old.oid));
        let lost = LostObject { name, oid: Some(old.oid), is_used_by };
        let is_renamed = new.uniques.iter().any(|it| it.oid == key.oid);
        lost.drop_users(session, &context, cascade && !is_renamed).await.map_err(|error| {
            match is_renamed {
                true => Report::unsupported("renaming a key that a rule or a function body names"),
                false => error,
            }
        })?;
    }
    Ok(())
}

fn names_key(stored: &Stored, table: Oid, name: &str, context: &DdlContext) -> bool {
    let Stored::Tree(tree) = stored else { return false };
    let Ok(decoded) = decode(tree, &context.settings.types) else { return false };
    Node::Expr(&decoded.tree).queries().any(|query| {
        let Body::Insert(insert) = &query.body else { return false };
        let arbiter = insert.on_conflict.as_ref().and_then(|it| it.arbiter.as_ref());
        insert.target.relation.oid == table
            && matches!(arbiter, Some(Arbiter::Constraint(named)) if named == name)
    })
}
