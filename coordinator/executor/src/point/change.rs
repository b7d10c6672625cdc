//! UPDATE and DELETE of one row by its key.

use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Timestamp;
use compiler::bound::{BoundDelete, BoundUpdate};
use rpc::row_change::{ChangeRequest, ChangeResponse};
use rpc::worker_api::{LockMode, Precondition};
use schema::isolation::concurrent_change;
use schema::write_set::WriteSet;
use telemetry::tally::{self, Use};
use txn::transaction::{Committed, Transaction};

use crate::execute::attempt::take_snapshot;
use crate::point::at_owner::AtOwner;
use crate::point::expression::{ExecutionContext, PointExpression};
use crate::point::key::PointKey;
use crate::point::planner::Planner;
use crate::point::row_lock::{Locked, RowLock};
use crate::point::shape::Shape;
use crate::point::subqueries::SubqueryValues;
use crate::point::{PointPlan, done};
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::usage::count_lookup;
use crate::write::returning::Returning;

/// `UPDATE` or `DELETE … WHERE key = …`.
pub struct PointChange {
    pub(super) key: PointKey,
    /// `None` deletes. (position in the visible columns, new value)
    assignments: Option<Vec<(usize, PointExpression)>>,
    /// The other assignments.
    pub(super) subqueries: Option<Box<SubqueryValues>>,
    lock_mode: LockMode,
    returning: Option<Returning>,
    at_owner: AtOwner,
}

/// How the row of a statement was reached.
enum Reached {
    /// Its owner has committed the change; with what RETURNING shows.
    Changed(Option<Vec<Datum>>),
    /// With the transaction of a statement by itself.
    Locked(Locked, Option<Box<Transaction>>),
}

/// What became of a row.
struct Changed {
    /// What RETURNING shows.
    returned: Option<Vec<Datum>>,
    may_be_refused: bool,
}

impl Planner<'_> {
    pub(super) fn update(
        &self,
        update: &BoundUpdate,
        shape: &Shape,
    ) -> Result<Option<PointPlan>, Report> {
        let Some(target) = self.target(update.target)? else { return Ok(None) };
        let Some(key) = self.key(&target, shape.filter.as_ref())? else { return Ok(None) };
        let types = target.visible_types();
        let mut assignments = Vec::with_capacity(shape.values.len());
        let queried = shape.subqueries.as_ref().map_or(&[][..], |values| &values.assigned);
        let values = update.assigned.iter().zip(&shape.values);
        for (at, expr) in values.filter(|(at, _)| !queried.contains(at)) {
            let planned =
                PointExpression::plan(expr, &types, self.parameters, types[*at], self.settings)?;
            let Some(value) = planned else { return Ok(None) };
            assignments.push((*at, value));
        }
        let Ok(returning) = self.returning(update.returning.as_ref(), &types)? else {
            return Ok(None);
        };
        let generated = (0..types.len()).filter(|at| target.is_generated(*at));
        let lock_mode = target.lock_mode(update.assigned.iter().copied().chain(generated));
        // The new values of keys are compared with the old ones before the row is locked.
        if lock_mode == LockMode::ForUpdate && !queried.is_empty() {
            return Ok(None);
        }
        let values = update.assigned.iter().copied().zip(shape.values.iter().cloned()).collect();
        Ok(Some(PointPlan::Change(Box::new(PointChange {
            at_owner: AtOwner::new(key.residual.as_ref().and(shape.filter.clone()), Some(values)),
            key,
            assignments: Some(assignments),
            subqueries: shape.subqueries.clone().map(Box::new),
            lock_mode,
            returning,
        }))))
    }

    pub(super) fn delete(
        &self,
        delete: &BoundDelete,
        shape: &Shape,
    ) -> Result<Option<PointPlan>, Report> {
        let Some(target) = self.target(delete.target)? else { return Ok(None) };
        let Some(key) = self.key(&target, shape.filter.as_ref())? else { return Ok(None) };
        let types = target.visible_types();
        let Ok(returning) = self.returning(delete.returning.as_ref(), &types)? else {
            return Ok(None);
        };
        Ok(Some(PointPlan::Change(Box::new(PointChange {
            at_owner: AtOwner::new(key.residual.as_ref().and(shape.filter.clone()), None),
            key,
            assignments: None,
            subqueries: None,
            lock_mode: LockMode::ForUpdate,
            returning,
        }))))
    }
}

impl PointChange {
    pub(super) async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        let tags = if self.assignments.is_some() {
            ["UPDATE 0", "UPDATE 1"]
        } else {
            ["DELETE 0", "DELETE 1"]
        };
        let returned = match self.key.encode(parameters)? {
            Some(key) => self.change(session, prepared, key, parameters).await?,
            None => None,
        };
        let count = usize::from(returned.is_some());
        let rows = returned.flatten();
        Ok(Some(done(tags[count].to_owned(), prepared, self.returning.is_some(), rows)))
    }

    /// `None`: no row matched. Otherwise the row that RETURNING shows, if there is one.
    async fn change(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        key: Bytes,
        parameters: &[Datum],
    ) -> Result<Option<Option<Vec<Datum>>>, Report> {
        let mut earlier = None;
        if session.transaction.snapshot().is_some() {
            if !Box::pin(self.may_change(session, &key, parameters)).await? {
                return Ok(None);
            }
        } else if self.subqueries.is_some() && session.held_snapshot().is_none() {
            earlier = Some(Box::pin(take_snapshot(session, prepared)).await?);
        }
        let bound = session.transaction.bound();
        let lock = RowLock {
            target: &self.key.target,
            key: &key,
            wait: session.lock_wait(),
            admits: session.statement.may_buffer && session.transaction.is_open(),
            may_depend: self.may_depend(session),
        };
        let reached = match self.is_for_owner(session, &key) {
            true => Box::pin(self.send_to_owner(session, prepared, lock, parameters)).await?,
            false => self.lock_row(session, prepared, lock, parameters).await?,
        };
        let (Locked { row, is_admitted }, mut own) = match reached {
            Reached::Changed(returned) => return Ok(Some(returned)),
            Reached::Locked(locked, own) => (locked, own.map(|own| *own)),
        };
        let Some(found) = row else {
            if !bound.is_none() {
                return Err(concurrent_change(true));
            }
            return unchanged(own).await;
        };
        bound.check(found.version)?;
        if let Some(held) = earlier.as_ref().filter(|it| found.version <= it.snapshot.at()) {
            session.statement.attempt.snapshot = Arc::downgrade(held);
        }
        let mut writes = WriteSet::default();
        let row = (&key, &*found.row);
        let changed = self.changed(session, prepared, row, parameters, &mut writes).await;
        // Without a commit to follow, the answer waits until the row is durable.
        if lock.may_depend
            && found.version == Timestamp::MAX
            && !matches!(changed, Ok(Some(_)))
            && let Some(transaction) =
                session.transaction.transaction(&session.coordinator).await?.or(own.as_mut())
        {
            Box::pin(RowLock { may_depend: false, ..lock }.take(transaction, self.lock_mode))
                .await?;
        }
        let Some(Changed { returned, may_be_refused }) = changed? else {
            return unchanged(own).await;
        };
        if is_admitted
            && !may_be_refused
            && session.buffer(self.key.target.version, &mut writes).await?
        {
            return Ok(Some(returned));
        }
        self.write(session, own, writes).await.map(|()| Some(returned))
    }

    async fn lock_row(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        lock: RowLock<'_>,
        parameters: &[Datum],
    ) -> Result<Reached, Report> {
        let keeps_keys = self.keeps_keys(session, prepared, lock.key, parameters).await?;
        let mut own = None;
        let transaction = match session.transaction.transaction(&session.coordinator).await? {
            Some(transaction) => transaction,
            None => &mut **own.insert(Box::new(Transaction::begin(&session.coordinator).await?)),
        };
        let locked = self.lock(transaction, lock, keeps_keys).await?;
        Ok(Reached::Locked(locked, own))
    }

    fn is_for_owner(&self, session: &SessionState, key: &[u8]) -> bool {
        let coordinator = &session.coordinator;
        coordinator.has_replicated_groups()
            && session.statement.may_buffer
            && !session.transaction.is_begun()
            && self.subqueries.is_none()
            && self.returning.as_ref().is_none_or(Returning::is_of_columns)
            && coordinator.sends_statements_to(self.key.target.destination().route(key).0)
    }

    async fn send_to_owner(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        lock: RowLock<'_>,
        parameters: &[Datum],
    ) -> Result<Reached, Report> {
        let (target, deletes) = (lock.target, self.assignments.is_none());
        let call = self.at_owner.call(
            (target, self.assignments.as_deref().unwrap_or_default()),
            &ExecutionContext::new(session, &prepared.view),
            (&prepared.bound.parameters, parameters),
        );
        let Some((program, arguments)) = call else {
            return self.lock_row(session, prepared, lock, parameters).await;
        };
        let mut own = Box::new(Transaction::begin(&session.coordinator).await?);
        let (group, partition) = target.destination().route(lock.key);
        let mut request = lock.without_keys(&own, partition, self.lock_mode);
        request.keys.push(lock.key.clone());
        let returns_row = self.returning.is_some();
        let request = ChangeRequest { lock: request, program, arguments, returns_row };
        let locked = match own.change_at_owner(group, request, deletes).await? {
            ChangeResponse::Committed { at, row } => {
                session.last_commit = session.last_commit.max(at);
                count_lookup(target, partition, true);
                let used = if deletes { Use::Delete } else { Use::Update };
                tally::count(target.table.oid.0, used, 0, 1);
                let returned = self.returning.as_ref().zip(row).map(|(returning, row)| {
                    returning.row(&target.visible_in(&target.decode(&row)?), &[], parameters)
                });
                return returned.transpose().map(Reached::Changed);
            }
            ChangeResponse::Locked(row) => {
                let row = row.found();
                count_lookup(target, partition, row.is_some());
                Locked { row, is_admitted: false }
            }
        };
        Ok(Reached::Locked(locked, Some(own)))
    }

    /// Whether it can use early lock release: its answer shows nothing of the row, or comes after
    /// its commit.
    fn may_depend(&self, session: &SessionState) -> bool {
        let is_blind = self.returning.is_none() && self.key.residual.is_none();
        self.lock_mode == LockMode::ForNoKeyUpdate
            && self.subqueries.is_none()
            && session.statement.may_buffer
            && session.transaction.snapshot().is_none()
            && (is_blind || !session.transaction.is_open())
    }

    /// Adds the writes of the locked row; `None` if it does not match the condition.
    async fn changed(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        (key, row): (&Bytes, &[u8]),
        parameters: &[Datum],
        writes: &mut WriteSet,
    ) -> Result<Option<Changed>, Report> {
        let target = &self.key.target;
        let old = target.decode(row)?;
        let visible = target.visible_in(&old);
        if !self.key.accepts(&visible, parameters)? {
            return Ok(None);
        }
        let shown = |row: &[Datum]| {
            self.returning.as_ref().map(|r| r.row(row, &[], parameters)).transpose()
        };
        let Some(assignments) = &self.assignments else {
            // The row is locked: it cannot have changed.
            target.add_delete(writes, key.clone(), &old, Precondition::None)?;
            return Ok(Some(Changed {
                returned: shown(&visible)?,
                may_be_refused: target.has_checked_entries(),
            }));
        };
        let mut new = assigned(assignments, session, prepared, &visible, parameters)?;
        if let Some(subqueries) = &self.subqueries {
            let values = Box::pin(subqueries.of(session, prepared, &visible, parameters)).await?;
            subqueries.assigned.iter().zip(values).for_each(|(at, value)| new[*at] = value);
        }
        target.generate(&mut new)?;
        let format = session.settings.format();
        target.check_update(&old, &new, format, session.check_options(target).as_ref())?;
        let returned = shown(&new)?;
        let stored = target.changed(&old, new);
        target.add_update(writes, key.clone(), &old, &stored, Precondition::None)?;
        Ok(Some(Changed {
            returned,
            may_be_refused: target.changes_checked_entries(&old, &stored),
        }))
    }

    /// Writes the locked row; `own` is the transaction of a statement by itself, which commits.
    async fn write(
        &self,
        session: &mut SessionState,
        own: Option<Transaction>,
        mut writes: WriteSet,
    ) -> Result<(), Report> {
        let (target, wait) = (&self.key.target, session.lock_wait());
        if own.is_some() {
            session.locks.require_held()?;
        }
        let refusal = match own {
            Some(own) => match own.commit(target.version, &mut writes, wait).await? {
                Committed::At(at) => {
                    session.last_commit = session.last_commit.max(at);
                    None
                }
                Committed::Refused(refusal) => Some(refusal),
            },
            None => session.write(target.version, &mut writes, wait).await?,
        };
        if let Some(refusal) = refusal {
            let report =
                target.duplicate_error(&refusal, &session.state(), session.settings.format());
            return Err(report.unwrap_or_else(|| Report::internal("a locked row has changed")));
        }
        Ok(())
    }

    /// Whether the block's snapshot has the row: if not, there is nothing to change, whatever
    /// others have made of it since.
    async fn may_change(
        &self,
        session: &SessionState,
        key: &Bytes,
        parameters: &[Datum],
    ) -> Result<bool, Report> {
        let target = &self.key.target;
        match self.key.read(session, key.clone()).await? {
            None => Ok(false),
            Some(found) => {
                self.key.accepts(&target.visible_of(&target.decode(&found.row)?), parameters)
            }
        }
    }

    /// An UPDATE may name or generate unique columns and leave them as they are: the version of the
    /// row of which that is true.
    async fn keeps_keys(
        &self,
        session: &SessionState,
        prepared: &Prepared,
        key: &Bytes,
        parameters: &[Datum],
    ) -> Result<Option<Timestamp>, Report> {
        let Some(assignments) =
            self.assignments.as_ref().filter(|_| self.lock_mode == LockMode::ForUpdate)
        else {
            return Ok(None);
        };
        let target = &self.key.target;
        let Some(found) = self.key.read(session, key.clone()).await? else { return Ok(None) };
        let visible = target.visible_of(&target.decode(&found.row)?);
        // What cannot be computed fails under the lock.
        let new = assigned(assignments, session, prepared, &visible, parameters)
            .and_then(|mut new| target.generate(&mut new).map(|()| new));
        let Ok(new) = new else { return Ok(None) };
        let keeps = target.assigned_keys(0..new.len()).all(|at| new[at].is_identical(&visible[at]));
        Ok(keeps.then_some(found.version))
    }

    async fn lock(
        &self,
        transaction: &mut Transaction,
        lock: RowLock<'_>,
        keeps_keys: Option<Timestamp>,
    ) -> Result<Locked, Report> {
        if let Some(version) = keeps_keys {
            let locked = lock.take(transaction, LockMode::ForNoKeyUpdate).await?;
            if locked.row.as_ref().is_none_or(|found| found.version == version) {
                return Ok(locked);
            }
        }
        lock.take(transaction, self.lock_mode).await
    }
}

/// Ends a statement that changes no row, and its transaction if it has one of its own.
async fn unchanged<T>(own: Option<Transaction>) -> Result<Option<T>, Report> {
    if let Some(own) = own {
        Box::pin(own.abort()).await;
    }
    Ok(None)
}

/// A row's visible columns with their new values.
fn assigned(
    assignments: &[(usize, PointExpression)],
    session: &SessionState,
    prepared: &Prepared,
    visible: &[Datum],
    parameters: &[Datum],
) -> Result<Vec<Datum>, Report> {
    let context = ExecutionContext::new(session, &prepared.view);
    let mut new = visible.to_vec();
    for (at, value) in assignments {
        new[*at] = value.evaluate(&context, &[visible], parameters)?;
    }
    Ok(new)
}
