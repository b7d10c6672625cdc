//! Referential actions: CASCADE, SET NULL and SET DEFAULT on rows whose referenced row is gone.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::ReferentialAction;
use common::datum::Datum;
use common::error::{Report, SqlError};
use query::row_expression::RowExpression;
use rpc::worker_api::{FoundRow, LockMode};
use schema::foreign_keys::CompiledKey;
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;
use schema::write_set::WriteSet;

use super::ATTEMPTS_MAX;
use super::children::{self, Child, RemovedParent};
use crate::locks::lock_rows::lock_rows;
use crate::session::SessionState;
use crate::write::insert::WRITE_SET_BYTES_MAX;
use crate::write::update_delete::{add_new_row, add_removal};

/// Carries out an action for rows that all have the same: all deleted, or all changed. Gives a
/// violation, if that is what comes of it.
pub(super) async fn carry_out(
    session: &mut SessionState,
    key: &Arc<CompiledKey>,
    gone: &[RemovedParent],
) -> Result<Option<(usize, Report)>, Report> {
    let Some(RemovedParent { action, new, .. }) = gone.first() else { return Ok(None) };
    let assigned = Assigned::new(session, key, *action, new.is_none())?;
    for _ in 0..ATTEMPTS_MAX {
        let found = children::find(session, key, gone).await?;
        if found.is_empty() {
            return Ok(None);
        }
        let target = children::child_table(session, key)?;
        let Some(locked) = lock(session, &target, &found, assigned.as_ref()).await? else {
            continue;
        };
        let unchanged =
            write(session, key, &target, (gone, assigned.as_ref()), found, locked).await?;
        // Rows that have the default values already go on to reference what is gone.
        let left: Vec<&RemovedParent> =
            gone.iter().filter(|gone| unchanged.contains(&gone.canonical)).collect();
        if left.is_empty() {
            return Ok(None);
        }
        let left: Vec<RemovedParent> = left.into_iter().map(RemovedParent::copy).collect();
        return children::refuse(session, key, &left, true).await;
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
    let Some(text) = &column.default else { return Ok(None) };
    let settings = session.expression_settings();
    let bound = binder::bind_expression(text, &[], column.ty, &settings.for_definition())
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

/// Writes the rows as they become; gives what rows that stay as they are reference.
async fn write(
    session: &mut SessionState,
    key: &CompiledKey,
    target: &TargetTable,
    (gone, assigned): (&[RemovedParent], Option<&Assigned>),
    found: Vec<Child>,
    locked: Vec<FoundRow>,
) -> Result<HashSet<Bytes>, Report> {
    let by_key: HashMap<&Bytes, &RemovedParent> =
        gone.iter().map(|gone| (&gone.canonical, gone)).collect();
    let (mut writes, mut unchanged) = (WriteSet::default(), HashSet::new());
    for (child, row) in found.into_iter().zip(locked) {
        let old = target.decode(&row.row)?;
        match (assigned, by_key.get(&child.parent)) {
            (Some(assigned), Some(gone)) => {
                let mut new = target.visible_of(&old);
                let before = new.clone();
                for (at, visible, becomes) in &assigned.columns {
                    new[*visible] = match (becomes, &gone.new) {
                        (NewValue::Default(Some(default)), _) => default.evaluate(&[], &[])?,
                        (NewValue::New, Some(values)) => key.assigned[*at]
                            .evaluate(&[std::slice::from_ref(&values[*at])], &[])?,
                        (NewValue::Null | NewValue::Default(None) | NewValue::New, _) => {
                            Datum::Null
                        }
                    };
                }
                if new == before {
                    unchanged.insert(child.parent);
                    continue;
                }
                add_new_row(target, session, child.key, &old, &mut new, &mut writes).await?;
            }
            _ => add_removal(target, session, &child.key, &old, &mut writes).await?,
        }
        if writes.bytes() >= WRITE_SET_BYTES_MAX {
            send(session, target, &mut writes).await?;
        }
    }
    send(session, target, &mut writes).await?;
    Ok(unchanged)
}

async fn send(
    session: &mut SessionState,
    target: &TargetTable,
    writes: &mut WriteSet,
) -> Result<(), Report> {
    if writes.is_empty() {
        return Ok(());
    }
    let wait = session.lock_wait();
    let Some(refusal) = session.write(target.version, writes, wait).await? else { return Ok(()) };
    let report = target.duplicate_error(&refusal, &session.state(), session.settings.format());
    Err(report.unwrap_or_else(|| Report::internal("a locked row has changed")))
}
