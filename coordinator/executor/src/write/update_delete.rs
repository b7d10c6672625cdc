//! UPDATE and DELETE through a plan.
//!
//! The plan finds the rows at a snapshot: key, version, old and (for UPDATE) new columns. Then the
//! keys are locked; the owners answer the newest rows. When every row still has the version that
//! the plan saw, the changes are written and committed. When one does not, the statement runs
//! again ([`crate::execute::attempt`]). Until then the rows wait in [`super::found_rows`].

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use compiler::bound::{
    BoundDelete, BoundReturning, BoundUpdate, ROW_IDENTITY, RowCheck, RowCheckKind,
};
use logical::LogicalQuery;
use rpc::worker_api::{LockMode, Precondition};
use schema::target_table::TargetTable;
use schema::target_tree::{Member, TargetTree};
use schema::write_set::RowEvent;

use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::parts::identity_types;
use crate::read::select::statement_context;
use crate::result::StatementResult;
use crate::routine_calls::answering;
use crate::session::SessionState;
use crate::triggers::after_row::test_conditions;
use crate::triggers::before_row::{delete_row, update_row};
use crate::write::found_rows::{AssignedKeys, FoundRows, HeldRow, RowToChange};
use crate::write::insert::{Added, KeyMaker, add_row, finished};
use crate::write::on_conflict::note_new_key;
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::touched::Touched;
use crate::write::unsent::Unsent;

/// An UPDATE or DELETE of one table, and of those that inherit from it.
pub(crate) struct Change<'a> {
    pub targets: Arc<TargetTree>,
    source: &'a LogicalQuery,
    /// The positions of the visible columns that it assigns; `None` deletes.
    assigned: Option<&'a [usize]>,
    visible: Vec<SqlType>,
    from: Vec<SqlType>,
    returning: Option<Returning>,
    checks: &'a [RowCheck],
}

impl<'a> Change<'a> {
    /// What it takes to carry out an UPDATE.
    pub(crate) fn update(
        session: &SessionState,
        prepared: &Prepared,
        bound: &'a BoundUpdate,
    ) -> Result<Self, Report> {
        let change =
            Self::new(session, prepared, bound.target, &bound.source, bound.returning.as_ref())?;
        Ok(Self { assigned: Some(&bound.assigned), checks: &bound.checks, ..change })
    }

    /// The same for a DELETE.
    pub(crate) fn delete(
        session: &SessionState,
        prepared: &Prepared,
        bound: &'a BoundDelete,
    ) -> Result<Self, Report> {
        Self::new(session, prepared, bound.target, &bound.source, bound.returning.as_ref())
    }

    fn new(
        session: &SessionState,
        prepared: &Prepared,
        target: Oid,
        source: &'a LogicalQuery,
        returning: Option<&BoundReturning>,
    ) -> Result<Self, Report> {
        let targets = session.target_tree(&prepared.view, target)?;
        let visible = targets.root().visible_types();
        let from = returning.map(|r| r.from_types.clone()).unwrap_or_default();
        let returning = returning
            .map(|r| {
                Returning::compile_here(
                    r,
                    &visible,
                    &prepared.bound.parameters,
                    session,
                    &prepared.view,
                )
            })
            .transpose()?;
        Ok(Self { targets, source, assigned: None, visible, from, returning, checks: &[] })
    }

    /// Runs it as a whole statement.
    pub(crate) async fn run(
        self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
    ) -> Result<StatementResult, Report> {
        let context = statement_context(session, &prepared.view).await?;
        let given = PlanInputs::new(context, prepared, parameters);
        let mut unsent = Unsent::new(session, &self.targets);
        // A join that calls functions may give a row several times.
        let mut touched = prepared.bound.calls_routines.then(Touched::default);
        let Outcome { count, rows } =
            self.carry_out(session, &given, &mut unsent, touched.as_mut()).await?;
        unsent.finish(session).await?;
        let verb = if self.assigned.is_some() { "UPDATE" } else { "DELETE" };
        Ok(finished(format!("{verb} {count}"), prepared, self.returning.is_some(), rows))
    }

    /// Finds, locks and changes the rows, except those that the statement has `touched` already.
    ///
    /// The plan gives each with its new visible columns, if it is updated, and then the columns of
    /// FROM or USING items that RETURNING names.
    pub(crate) async fn carry_out(
        &self,
        session: &mut SessionState,
        given: &PlanInputs<'_>,
        unsent: &mut Unsent,
        mut touched: Option<&mut Touched>,
    ) -> Result<Outcome, Report> {
        let new: &[SqlType] = if self.assigned.is_some() { &self.visible } else { &[] };
        let types = [&identity_types(), self.visible.as_slice(), new, &self.from].concat();
        let values_at = ROW_IDENTITY + self.visible.len();
        let keys = self.assigned.map(|it| AssignedKeys::new(&self.targets, &self.visible, it));
        let mut source = given.source(session, self.source, Some(&types), true).await?;
        if source.is_paced() {
            Box::pin(self.lock_ahead(session, given, unsent, touched.as_deref())).await?;
        }
        let checks = RowChecks::new(session, &self.visible, self.checks, given)?;
        let mut returned = Returned::new(self.returning.as_ref(), given);
        let mut is_done = false;
        while !is_done {
            let mut found = FoundRows::new(&self.targets, types[values_at..].to_vec());
            is_done = true;
            while is_done && let Some(part) = source.next(session).await? {
                found.add(part, values_at, |part, row, table, key| {
                    if let Some(touched) = touched.as_deref_mut()
                        && !touched.insert(table, key)?
                    {
                        return Ok(None);
                    }
                    let mode = keys.as_ref().map(|it| it.lock_mode(part, row, table, values_at));
                    mode.unwrap_or(Ok(LockMode::ForUpdate)).map(Some)
                })?;
                is_done = !source.is_paced();
            }
            let mut locked = found.lock(session, unsent, self.action()).await?;
            while let Some(row) = locked.next_row()? {
                let identity = touched.is_some().then(|| (row.table, row.key.clone()));
                if !self.add(session, &checks, row, unsent, &mut returned).await?
                    && let (Some(touched), Some((table, key))) = (touched.as_deref_mut(), identity)
                {
                    touched.remove(table, &key)?;
                }
                unsent.send_if_large(session).await?;
            }
        }
        returned.finish(session).await
    }

    /// Locks the rows of a paced plan in the order of all other statements, if its functions only
    /// compute the new values. Locks in the plan's order would end in deadlocks with those.
    async fn lock_ahead(
        &self,
        session: &mut SessionState,
        given: &PlanInputs<'_>,
        unsent: &mut Unsent,
        touched: Option<&Touched>,
    ) -> Result<(), Report> {
        let Some(plan) = self.source.without_calls(ROW_IDENTITY) else { return Ok(()) };
        let mut source = given.source(session, &plan, Some(&identity_types()), false).await?;
        let (mut found, mut seen) = (FoundRows::new(&self.targets, Vec::new()), Touched::default());
        while let Some(part) = source.next(session).await? {
            found.add(part, ROW_IDENTITY, |_, _, table, key| {
                let is_touched = touched.map_or(Ok(false), |it| it.contains(table, key))?;
                let is_new = !is_touched && seen.insert(table, key)?;
                Ok(is_new.then_some(LockMode::ForNoKeyUpdate))
            })?;
        }
        found.lock(session, unsent, self.action()).await.map(drop)
    }

    fn action(&self) -> &'static str {
        if self.assigned.is_some() { "updated" } else { "deleted" }
    }

    /// Adds the change of one locked row. Returns `false` if a trigger leaves it as it is.
    async fn add(
        &self,
        session: &mut SessionState,
        checks: &RowChecks<'_>,
        row: RowToChange,
        unsent: &Unsent,
        returned: &mut Returned<'_>,
    ) -> Result<bool, Report> {
        let member = self.targets.member(row.table)?;
        let target = &member.target;
        let stored = target.decode(&row.old)?;
        let old = HeldRow { key: row.key, stored: &stored, mode: row.mode, action: self.action() };
        let mut new = row.values;
        let mut from = new.split_off(new.len().saturating_sub(self.from.len()));
        let shown = (self.assigned.is_none() || returned.wants_old())
            .then(|| member.shown(target.visible_of(&stored)));
        let new = if self.assigned.is_some() {
            let Some(written) =
                write_changed(session, &self.targets, member, checks, (old, new), unsent).await?
            else {
                return Ok(false);
            };
            // The last of them identifies the table.
            if written.table != row.table
                && let Some(table) = from.last_mut()
            {
                *table = Datum::Oid(written.table.0);
            }
            Some(written.row)
        } else {
            if !remove(session, target, &old, unsent).await? {
                return Ok(false);
            }
            None
        };
        returned.add(session, [shown.as_deref(), new.as_deref()], &from).await.map(|()| true)
    }
}

/// Writes new values of the named table's columns to a row, which moves when another partition is
/// for them now; `None`: a trigger has left it as it is.
pub(crate) async fn write_changed(
    session: &mut SessionState,
    targets: &TargetTree,
    member: &Member,
    checks: &RowChecks<'_>,
    (old, named): (HeldRow<'_>, Vec<Datum>),
    unsent: &Unsent,
) -> Result<Option<Added>, Report> {
    let target = &member.target;
    let new = member.changed(target.visible_of(old.stored), named);
    let Some(mut new) = update_row(session, target, &old, new, unsent).await? else {
        return Ok(None);
    };
    if !targets.is_declaratively_partitioned() || target.is_home_of(&new)? {
        add_new_row(session, member, checks, &old, &mut new, unsent).await?;
        return Ok(Some(Added { table: target.table.oid, row: member.shown(new), old: None }));
    }
    let old = HeldRow { action: "deleted", ..old };
    if !remove(session, target, &old, unsent).await? {
        return Ok(None);
    }
    let is_removal = |event: &RowEvent| {
        event.table == target.table.oid && event.key == old.key && event.new.is_none()
    };
    let mut has_event = false;
    unsent.with_last_event(|event| has_event = is_removal(event));
    let checks = (checks, &RowCheckKind::Updated);
    let mut key_maker = KeyMaker::default();
    let added = add_row(session, targets, checks, &mut key_maker, member.shown(new), unsent);
    let added = Box::pin(added).await?;
    // The other partition's triggers may change the row, or leave it deleted.
    if let Some(added) = added.as_ref().filter(|_| has_event) {
        let moved = target.stored(member.placed(added.row.clone()), None);
        unsent.with_latest_event(is_removal, |event| event.moved_to = Some(moved));
    }
    Ok(added)
}

/// Checks and adds new visible values of a row. Every update that has a plan ends here, with the
/// values that triggers and generated columns have left, so this is where its lock is made right.
pub(crate) async fn add_new_row(
    session: &mut SessionState,
    member: &Member,
    checks: &RowChecks<'_>,
    old: &HeldRow<'_>,
    new: &mut [Datum],
    unsent: &Unsent,
) -> Result<(), Report> {
    let (target, stamp) = (&member.target, session.statement.stamp);
    checks.complete_update(session, member, old.stored, new).await?;
    let stored = target.changed(old.stored, new.to_vec());
    note_new_key(session, target, &stored)?;
    answering(session, target, |_| {
        unsent.require_unchanged(target, &old.key, old.action)?;
        unsent.with_writes(|writes| {
            writes.stamp = stamp;
            target.add_update(writes, old.key.clone(), old.stored, &stored, Precondition::None)
        })
    })
    .await?;
    let differs = |at: usize| !old.stored[target.visible[at]].is_identical(&new[at]);
    if old.mode != LockMode::ForUpdate && target.assigned_keys(0..new.len()).any(differs) {
        unsent.note_rekeyed(target.table.oid, old.key.clone());
    }
    test_conditions(session, target, Some(old.stored), Some(&stored), unsent).await?;
    checks.check_views(session, member, new).await
}

/// Adds the removal of a locked row, unless a trigger leaves it as it is. Its owner raises the
/// lock.
pub(crate) async fn remove(
    session: &mut SessionState,
    target: &TargetTable,
    old: &HeldRow<'_>,
    unsent: &Unsent,
) -> Result<bool, Report> {
    if !delete_row(session, target, old, unsent).await? {
        return Ok(false);
    }
    let is_truncating = session.statement.ignores_row_events;
    answering(session, target, |_| {
        unsent.require_unchanged(target, &old.key, old.action)?;
        unsent.with_writes(|writes| {
            writes.is_truncating = is_truncating;
            target.add_delete(writes, old.key.clone(), old.stored, Precondition::None)
        })
    })
    .await?;
    test_conditions(session, target, Some(old.stored), None, unsent).await?;
    Ok(true)
}
