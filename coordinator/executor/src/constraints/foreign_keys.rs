//! Foreign keys.
//!
//! # Steps
//!
//! Whoever adds a row's change to a [`WriteSet`](schema::write_set::WriteSet) of a table that
//! references others, or is referenced, leaves a `RowEvent` with it (`TableKeys::concern`); when
//! the write is sent, the session keeps the event. At the end of the statement
//! [`check::finish_statement`] makes `Task`s of the events, one for each constraint that is
//! concerned, and carries them out in batches. Events, tasks and the rows of actions all spill.
//!
//! - a row references something new: the rows that it references are locked KEY SHARE at their
//!   owners, so that they stay until the commit (`parents`). One that is not there is a violation;
//! - a referenced row is gone, or its key has changed: the rows that reference it are looked for in
//!   the newest state, through an index where there is one (`children`). There may be none (NO
//!   ACTION, RESTRICT), or they are deleted or changed (`actions`), which leaves new events, until
//!   no more are left. `removed_parents` has the order of this work.
//!
//! An INSERT of one row first tries [`new_row`], which needs no tasks. One that is a transaction by
//! itself does so before it writes, and sends its row with the commit.
//!
//! What is deferred waits in the transaction block until the commit or SET
//! CONSTRAINTS.
//!
//! # Why no orphan is missed
//!
//! Who inserts a child holds the parent's lock when it commits; who deletes a parent locks it
//! first (FOR UPDATE conflicts with KEY SHARE) and then looks for children at a timestamp that is
//! taken under that lock. Whichever has the lock first, the other sees what it did: the deleter
//! finds the child, which was committed before its lock was free, or the inserter finds the parent
//! gone.
//!
//! # What it costs
//!
//! A statement that writes such a table runs in a transaction block of its own when there is none
//! ([`crate::execute`]). A table without foreign keys has no `TableKeys`, and nothing is done for
//! it.

use std::sync::Arc;

use catalog::objects::{ForeignKey, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{IdMap, Oid};
use compiler::bound::BoundStatement;
use functions::context::SessionSettings;
use schema::foreign_keys::CompiledKey;
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;

use crate::session::SessionState;

mod actions;
pub(crate) mod check;
mod children;
mod locked_children;
pub(crate) mod new_row;
mod parents;
pub mod periods;
mod removed_parents;

/// How often rows that others change meanwhile are looked for again.
const ATTEMPTS_MAX: u32 = 100;

/// The violation of a row that was there before its constraint.
pub fn violation_of_existing(
    state: &CatalogState,
    child: &Table,
    definition: &ForeignKey,
    values: &[Datum],
    session: &SessionState,
) -> Result<Report, Report> {
    let key = CompiledKey::new(state, child, definition, &session.expression_settings())?;
    let mixes = values.iter().any(Datum::is_null);
    Ok(if mixes { key.mixes_nulls() } else { key.not_present(values, session.settings.format()) })
}

/// Whether the writes of a statement may concern a foreign key.
pub fn concerns(
    statement: &BoundStatement,
    view: &SchemaView,
    settings: &SessionSettings,
) -> Result<bool, Report> {
    // New rows cannot take away what others reference.
    let only_adds =
        matches!(statement, BoundStatement::Insert(insert) if insert.on_conflict.is_none());
    let has_own = |table: Oid| -> Result<bool, Report> {
        let target = view.target_table(table, settings)?;
        let keys = target.as_ref().and_then(|target| target.foreign_keys.as_ref());
        Ok(keys.is_some_and(|keys| !only_adds || !keys.references.is_empty()))
    };
    let has_keys = |table: Oid| -> Result<bool, Report> {
        let has_heirs = view.state().children(table).next().is_some();
        let heirs = if has_heirs { view.state().descendants(table) } else { Vec::new() };
        std::iter::once(table)
            .chain(heirs.iter().map(|heir| heir.oid))
            .map(has_own)
            .try_fold(false, |any, has| Ok(any | has?))
    };
    match statement {
        BoundStatement::Insert(insert) => has_keys(insert.target),
        BoundStatement::Update(update) if view.state().children(update.target).next().is_none() => {
            Ok(view
                .target_table(update.target, settings)?
                .is_some_and(|target| may_change_keys(&target, &update.assigned)))
        }
        BoundStatement::Update(update) => has_keys(update.target),
        BoundStatement::Delete(delete) => has_keys(delete.target),
        BoundStatement::Merge(merge) => has_keys(merge.target),
        // Its steps must be in one transaction.
        BoundStatement::Rules(_) => Ok(true),
        BoundStatement::Parts(parts) => {
            for part in &parts.parts {
                if concerns(&part.statement, view, settings)? {
                    return Ok(true);
                }
            }
            concerns(&parts.main, view, settings)
        }
        BoundStatement::Explain { statement, analyze, .. } => {
            Ok(*analyze && concerns(statement, view, settings)?)
        }
        BoundStatement::Query { .. }
        | BoundStatement::Cursor(_)
        | BoundStatement::Call(_)
        | BoundStatement::Utility(_)
        | BoundStatement::Empty => Ok(false),
    }
}

/// Whether an UPDATE of these visible columns can concern a foreign key.
fn may_change_keys(target: &TargetTable, assigned: &[usize]) -> bool {
    let Some(keys) = &target.foreign_keys else { return false };
    let referencing = keys.references.iter().flat_map(|key| &key.child_columns);
    let referenced = keys.referenced_by.iter().flat_map(|key| &key.parent_columns);
    let mut watched = referencing.chain(referenced).map(|(at, _)| at).chain(&target.key_positions);
    watched.any(|at| {
        target.table.columns[*at].generated.is_some()
            || assigned.iter().any(|visible| target.visible[*visible] == *at)
    })
}

/// The compiled keys of a round of tasks, by constraint.
type Keys = IdMap<Oid, Arc<CompiledKey>>;
