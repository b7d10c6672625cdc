//! The order in which the children of deleted or changed parents are dealt with.
//!
//! PostgreSQL takes one parent after the other, each with all its constraints. Here the parents of
//! one constraint go together, unless the result would show it.

use std::collections::{BTreeMap, HashSet};

use batch::memory::SpillList;
use catalog::objects::{ForeignKey, ReferentialAction};
use common::error::Report;
use common::ids::Oid;
use txn::transaction_block::deferred::Orphans;
use txn::transaction_block::tasks::{Task, What};

use super::check::{Violation, first_of};
use super::children::{self, RemovedParent};
use super::{Keys, actions, periods};
use crate::session::SessionState;
use crate::triggers::Round;

/// The children of about so many removed parents are looked for together.
const PARENTS_AT_ONCE: usize = 16_384;

/// [`follow_parents`] for any number of them, in turns of some thousands. A row takes a unique key
/// only after the row that had it, so no turn finds the children that have followed another parent.
pub(super) async fn follow_all_parents(
    session: &mut SessionState,
    gone: SpillList<Task>,
    keys: &Keys,
    rounds: &mut [Round],
) -> Result<Vec<Violation>, Report> {
    // A turn has its deletions first. That order shows if a default references a later row.
    let sets_defaults = keys.values().any(|key| {
        [key.definition.on_delete, key.definition.on_update]
            .contains(&ReferentialAction::SetDefault)
    });
    let deletes = |task: &Task| matches!(task.what, What::Gone { new: None, .. });
    let mut turn: Vec<Task> = Vec::new();
    for piece in gone.into_pieces() {
        for task in piece?.into_iter().filter(|task| keys.contains_key(&task.constraint)) {
            // An action runs once for the tasks that a row has for the partitions of a child, so
            // they belong to one turn. Deferred tasks have no rounds, and no actions.
            let may_end = |last: &Task| last.number != task.number || rounds.is_empty();
            if turn.last().is_some_and(may_end)
                && (turn.len() >= PARENTS_AT_ONCE
                    || sets_defaults && deletes(&turn[0]) != deletes(&task))
            {
                first_of(follow_parents(session, std::mem::take(&mut turn), keys, rounds).await?)?;
            }
            turn.push(task);
        }
    }
    follow_parents(session, turn, keys, rounds).await
}

/// Refuses the removal of referenced keys that have children, or carries out their actions.
async fn follow_parents(
    session: &mut SessionState,
    tasks: Vec<Task>,
    keys: &Keys,
    rounds: &mut [Round],
) -> Result<Vec<Violation>, Report> {
    // Deletions and updates of a constraint's rows apart: they may have other actions. So are the
    // changes of each earlier action: two of them may have changed one row, one after the other.
    let mut gone: BTreeMap<(usize, Oid, usize, bool), Vec<RemovedParent>> = BTreeMap::new();
    // Where the order shows, all constraints of a row come before the next row, as in PostgreSQL.
    let is_by_row = actions_interfere(session, &tasks, keys)?;
    let updates = tasks.iter().filter(|task| matches!(task.what, What::Gone { new: Some(_), .. }));
    let updated: HashSet<Oid> = updates.map(|task| task.constraint).collect();
    let ends = rounds.iter().nth_back(1).map(|it| it.action_ends.clone()).unwrap_or_default();
    for task in tasks {
        let What::Gone { action, old, new, .. } = task.what else { continue };
        let key = &keys[&task.constraint];
        let canonical = key.canonical(&old)?;
        if !key.definition.is_validated {
            // A child that a trigger keeps from following this parent is no old orphan.
            session.transaction.excuses((task.constraint, Some(&canonical)), Orphans::Gone);
        }
        // All deletions of a round go together, unless a deleted row may have changed before.
        let cause = match updated.contains(&task.constraint) {
            true => ends.partition_point(|end| *end <= task.number),
            false => 0,
        };
        let turn = if is_by_row { task.number } else { 0 };
        let gone = gone.entry((turn, task.constraint, cause, new.is_some())).or_default();
        gone.push(RemovedParent { number: task.number, action, canonical, old, new });
    }
    let mut violations: Vec<Violation> = Vec::new();
    for ((_, constraint, ..), rows) in gone {
        let key = &keys[&constraint];
        let violation = match rows[0].action {
            _ if key.definition.has_period => {
                Box::pin(periods::refuse_removal(session, key, &rows)).await?
            }
            action @ (ReferentialAction::NoAction | ReferentialAction::Restrict) => {
                Box::pin(children::refuse(
                    session,
                    key,
                    &rows,
                    action == ReferentialAction::NoAction,
                ))
                .await?
            }
            ReferentialAction::Cascade
            | ReferentialAction::SetNull
            | ReferentialAction::SetDefault => {
                Box::pin(actions::carry_out(session, key, &rows, rounds)).await?
            }
        };
        violations.extend(violation.map(|(number, report)| (number, constraint, report)));
        if let Some(round) = rounds.last_mut() {
            round.action_ends.push(session.statement.row_events.len());
        }
    }
    Ok(violations)
}

/// The columns of the children that a task's action assigns.
fn assigned<'a>(task: &'a Task, key: &'a ForeignKey) -> impl Iterator<Item = i16> + 'a {
    let assigns = move |(at, attnum): &(usize, &i16)| {
        let What::Gone { action, old, new, .. } = &task.what else { return false };
        match action {
            ReferentialAction::NoAction | ReferentialAction::Restrict => false,
            ReferentialAction::Cascade => {
                new.as_ref().is_some_and(|new| !new[*at].is_identical(&old[*at]))
            }
            ReferentialAction::SetNull | ReferentialAction::SetDefault => {
                new.is_some() || key.set_columns.is_empty() || key.set_columns.contains(attnum)
            }
        }
    };
    key.columns.iter().enumerate().filter(assigns).map(|(_, attnum)| *attnum)
}

/// Whether an action assigns a column by which another constraint finds its rows, or changes a
/// referenced key in a table from which another action deletes.
fn actions_interfere(session: &SessionState, tasks: &[Task], keys: &Keys) -> Result<bool, Report> {
    let mut first_reader: BTreeMap<(Oid, i16), Oid> = BTreeMap::new();
    let (mut shared, mut changed, mut losing) = (HashSet::new(), HashSet::new(), HashSet::new());
    for task in tasks {
        let definition = &keys[&task.constraint].definition;
        for attnum in &definition.columns {
            let column = (task.child, *attnum);
            if *first_reader.entry(column).or_insert(task.constraint) != task.constraint {
                shared.insert(column);
            }
        }
        changed.extend(assigned(task, definition).map(|attnum| (task.child, attnum)));
        if let What::Gone { action: ReferentialAction::Cascade, new: None, .. } = task.what {
            losing.insert(task.child);
        }
    }
    for (child, attnum) in changed.iter().filter(|(child, _)| losing.contains(child)) {
        if may_change_referenced(session, *child, *attnum)? {
            return Ok(true);
        }
    }
    Ok(!shared.is_disjoint(&changed))
}

/// Whether a foreign key references this column, or a generated one.
fn may_change_referenced(session: &SessionState, table: Oid, attnum: i16) -> Result<bool, Report> {
    let Some(target) = session.target_table(&session.view(), table)? else { return Ok(false) };
    let keys = target.foreign_keys.iter().flat_map(|keys| &keys.referenced_by);
    let names = keys.flat_map(|key| &key.parent_columns).map(|(_, name)| name);
    let mut columns = names.filter_map(|name| target.table.column_named(name));
    Ok(columns.any(|column| column.attnum == attnum || column.generated.is_some()))
}
