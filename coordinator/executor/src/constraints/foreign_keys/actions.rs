//! Referential actions: CASCADE, SET NULL and SET DEFAULT on rows whose referenced row is gone.
//!
//! An action is a DELETE or UPDATE by the owner of the referencing table, and fires its triggers.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{ReferentialAction, Table};
use common::datum::{Datum, are_identical};
use common::error::{Report, SqlError};
use query::row_expression::RowExpression;
use rpc::worker_api::{FoundRow, LockMode};
use schema::foreign_keys::CompiledKey;
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;

use super::ATTEMPTS_MAX;
use super::children::{self, Child, RemovedParent};
use crate::locks::lock_rows::lock_rows;
use crate::session::{SessionState, definer};
use crate::triggers::before_row::{delete_row, update_row};
use crate::triggers::{self, Event, Round};
use crate::write::insert::WRITE_SET_BYTES_MAX;
use crate::write::row_checks::RowChecks;
use crate::write::unsent::Unsent;
use crate::write::update_delete::{add_new_row, add_removal};

/// Carries out an action for rows that all have the same: all deleted, or all changed. Gives a
/// violation, if that is what comes of it.
pub(super) async fn carry_out(
    session: &mut SessionState,
    key: &Arc<CompiledKey>,
    gone: &[RemovedParent],
    rounds: &mut [Round],
) -> Result<Option<(usize, Report)>, Report> {
    let Some(RemovedParent { action, new, .. }) = gone.first() else { return Ok(None) };
    let (target, declaring) = (children::child_table(session, key)?, declaring(session, key)?);
    let outer = std::mem::take(&mut session.statement.assigned);
    let runs_code = target.calls_routines
        || !target.table.triggers.is_empty()
        || !declaring.table.triggers.is_empty();
    let as_owner =
        runs_code.then(|| definer::act_as_owner(session, declaring.table.oid)).transpose()?;
    let changed = async {
        let assigned = Assigned::new(session, key, *action, new.is_none())?;
        for table in [&target.table, &declaring.table] {
            let attnums = assigned.as_ref().map(|assigned| assigned.attnums(key, table));
            session.statement.assigned.insert(table.oid, attnums.unwrap_or_default());
        }
        let event = if assigned.is_some() { Event::Update } else { Event::Delete };
        triggers::before_action(session, rounds, &declaring, event).await?;
        change_children(session, key, gone, assigned.as_ref()).await
    }
    .await;
    if as_owner.is_some() {
        definer::leave(session);
    }
    session.statement.assigned = outer;
    // Rows that have the default values already go on to reference what is gone.
    let unchanged = changed?;
    let left: Vec<RemovedParent> = gone
        .iter()
        .filter(|gone| unchanged.contains(&gone.canonical))
        .map(RemovedParent::copy)
        .collect();
    if left.is_empty() { Ok(None) } else { children::refuse(session, key, &left, true).await }
}

/// The table for which a key was declared: partitions have copies of their parents' keys.
fn declaring(session: &SessionState, key: &CompiledKey) -> Result<Arc<TargetTable>, Report> {
    let mut target = children::child_table(session, key)?;
    let has_key = |parent: &Arc<TargetTable>| {
        parent.table.is_declaratively_partitioned()
            && parent.table.foreign_keys.iter().any(|own| own.name == key.definition.name)
    };
    while let Some(&parent) = target.table.parents.first() {
        let parent = session.view().target_table(parent, &session.expression_settings())?;
        let Some(parent) = parent.filter(has_key) else { break };
        target = parent;
    }
    Ok(target)
}

/// Deletes or updates the referencing rows; gives what those that stay as they are reference.
///
/// The rows of all parents are found together. Once a trigger may have changed the table, each
/// parent's rows are found when it is its turn.
async fn change_children(
    session: &mut SessionState,
    key: &CompiledKey,
    gone: &[RemovedParent],
    assigned: Option<&Assigned>,
) -> Result<HashSet<Bytes>, Report> {
    let targets = session.view().target_tree(key.child, &session.expression_settings())?;
    let (mut unsent, mut unchanged) = (Unsent::new(&targets), HashSet::new());
    let mut found = locked_children(session, key, gone, assigned).await?;
    for parent in gone {
        if unsent.may_be_outdated {
            unsent.send(session, None).await?;
            found = locked_children(session, key, std::slice::from_ref(parent), assigned).await?;
        }
        for (row_key, row) in found.remove(&parent.canonical).unwrap_or_default() {
            let (target, member) = (targets.root(), &targets.members()[0]);
            let old = target.decode(&row.row)?;
            if let Some(assigned) = assigned {
                let before = target.visible_of(&old);
                let new = assigned.applied(key, parent, before.clone())?;
                if are_identical(&new, &before) {
                    unchanged.insert(parent.canonical.clone());
                    continue;
                }
                let new = update_row(session, target, (&row_key, &old), new, &mut unsent).await?;
                if parent.action == ReferentialAction::SetDefault
                    && !target.table.triggers.is_empty()
                {
                    unchanged.insert(parent.canonical.clone());
                }
                if let Some(mut new) = new {
                    let (checks, writes) = (RowChecks::default(), &mut unsent.writes);
                    add_new_row(session, member, &checks, (row_key, &old), &mut new, writes)
                        .await?;
                }
            } else if delete_row(session, target, (&row_key, &old), &mut unsent).await? {
                add_removal(target, session, &row_key, &old, &mut unsent.writes).await?;
            }
            if unsent.writes.bytes() >= WRITE_SET_BYTES_MAX {
                unsent.send(session, None).await?;
            }
        }
    }
    unsent.send(session, None).await?;
    Ok(unchanged)
}

/// Finds and locks the referencing rows; gives them with their keys, by what they reference.
async fn locked_children(
    session: &mut SessionState,
    key: &CompiledKey,
    gone: &[RemovedParent],
    assigned: Option<&Assigned>,
) -> Result<HashMap<Bytes, Vec<(Bytes, FoundRow)>>, Report> {
    let target = children::child_table(session, key)?;
    let mut by_parent: HashMap<Bytes, Vec<_>> = HashMap::new();
    for _ in 0..ATTEMPTS_MAX {
        let found = children::find(session, key, gone).await?;
        if found.is_empty() {
            return Ok(by_parent);
        }
        let Some(locked) = lock(session, &target, &found, assigned).await? else { continue };
        for (child, row) in found.into_iter().zip(locked) {
            by_parent.entry(child.parent).or_default().push((child.key, row));
        }
        return Ok(by_parent);
    }
    Err(concurrent_change(false))
}

impl RemovedParent {
    fn copy(&self) -> Self {
        Self {
            number: self.number,
            action: self.action,
            canonical: self.canonical.clone(),
            old: self.old.clone(),
            new: self.new.clone(),
        }
    }
}

/// The columns that get other values; a deletion has none.
struct Assigned {
    /// (position among the constraint's columns, position in the visible row, new value)
    columns: Vec<(usize, usize, NewValue)>,
}

enum NewValue {
    Null,
    /// Its default.
    Default(Option<RowExpression>),
    /// What the referenced column has become.
    New,
}

impl Assigned {
    fn new(
        session: &SessionState,
        key: &CompiledKey,
        action: ReferentialAction,
        is_deleted: bool,
    ) -> Result<Option<Self>, Report> {
        if action == ReferentialAction::Cascade && is_deleted {
            return Ok(None);
        }
        let target = children::child_table(session, key)?;
        let definition = &key.definition;
        let mut columns = Vec::new();
        for (at, (position, _)) in key.child_columns.iter().enumerate() {
            if is_deleted
                && !definition.set_columns.is_empty()
                && !definition.set_columns.contains(&definition.columns[at])
            {
                continue;
            }
            let visible = target.visible.iter().position(|visible| visible == position);
            let visible =
                visible.ok_or_else(|| Report::internal("a referencing column is hidden"))?;
            let becomes = match action {
                ReferentialAction::SetNull => NewValue::Null,
                ReferentialAction::SetDefault => {
                    NewValue::Default(default_of(session, &target, *position)?)
                }
                _ => NewValue::New,
            };
            columns.push((at, visible, becomes));
        }
        Ok(Some(Self { columns }))
    }

    /// The columns in the referencing table, or in a table of which that is a partition.
    fn attnums(&self, key: &CompiledKey, table: &Table) -> Vec<i16> {
        let is_assigned =
            |name: &str| self.columns.iter().any(|(at, ..)| key.child_columns[*at].1 == name);
        let columns = table.visible_columns().filter(|column| is_assigned(&column.name));
        columns.map(|column| column.attnum).collect()
    }

    /// A visible row with the new values.
    fn applied(
        &self,
        key: &CompiledKey,
        gone: &RemovedParent,
        mut row: Vec<Datum>,
    ) -> Result<Vec<Datum>, Report> {
        for (at, visible, becomes) in &self.columns {
            row[*visible] = match (becomes, &gone.new) {
                (NewValue::Default(Some(default)), _) => default.evaluate(&[], &[])?,
                (NewValue::New, Some(values)) => key.as_child(*at, &values[*at])?,
                (NewValue::Null | NewValue::Default(None) | NewValue::New, _) => Datum::Null,
            };
        }
        Ok(row)
    }

    fn lock_mode(&self, target: &TargetTable) -> LockMode {
        target.lock_mode(self.columns.iter().map(|(_, visible, _)| *visible))
    }
}

fn default_of(
    session: &SessionState,
    target: &TargetTable,
    position: usize,
) -> Result<Option<RowExpression>, Report> {
    let column = &target.table.columns[position];
    let Some(stored) = &column.default else { return Ok(None) };
    let settings = session.expression_settings();
    let bound = compiler::bind_stored(stored, &[], column.ty, &settings.for_definition())
        .map_err(|e| e.report())?;
    let lookup = session.catalog_lookup(&session.view());
    RowExpression::compile_here(&bound.expr, &[], &[], column.ty, &settings, lookup).map(Some)
}

/// Locks the rows; `None` when one has changed since it was found.
async fn lock(
    session: &mut SessionState,
    target: &TargetTable,
    found: &[Child],
    assigned: Option<&Assigned>,
) -> Result<Option<Vec<FoundRow>>, Report> {
    let mode = assigned.map_or(LockMode::ForUpdate, |assigned| assigned.lock_mode(target));
    let (wait, bound, coordinator) =
        (session.lock_wait(), session.transaction.bound(), Arc::clone(&session.coordinator));
    let transaction = session.transaction.transaction(&coordinator).await?;
    let transaction = transaction
        .ok_or_else(|| Report::internal("a foreign key acts outside of a transaction"))?;
    let keys = found.iter().map(|child| child.key.clone()).collect();
    let locked = lock_rows(transaction, target, keys, mode, wait).await?;
    let mut rows = Vec::with_capacity(found.len());
    for (child, row) in found.iter().zip(locked) {
        match row {
            Some(row) if row.version == child.version => {
                bound.check(row.version)?;
                rows.push(row);
            }
            // Who keeps a snapshot cannot look again.
            Some(_) if !bound.is_none() => return Err(concurrent_change(false)),
            None if !bound.is_none() => return Err(concurrent_change(true)),
            _ => return Ok(None),
        }
    }
    Ok(Some(rows))
}
