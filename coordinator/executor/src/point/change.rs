//! UPDATE and DELETE of one row by its key.

use std::sync::Arc;

use binder::bound::{BoundDelete, BoundUpdate};
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Timestamp;
use rpc::worker_api::{FoundRow, LockMode, LockRequest, LockWait, LockedRow, Precondition};
use schema::isolation::concurrent_change;
use schema::write_set::WriteSet;
use txn::transaction::{Committed, Transaction};

use crate::point::expression::{Here, PointExpression};
use crate::point::key::PointKey;
use crate::point::planner::Planner;
use crate::point::{PointPlan, done};
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::write::returning::Returning;

/// `UPDATE` or `DELETE … WHERE key = …`.
pub struct PointChange {
    pub(super) key: PointKey,
    /// `None` deletes. (place in the visible columns, new value)
    assignments: Option<Vec<(usize, PointExpression)>>,
    lock_mode: LockMode,
    returning: Option<Returning>,
}

impl Planner<'_> {
    pub(super) fn update(&self, update: &BoundUpdate) -> Result<Option<PointPlan>, Report> {
        let Some(simple) = &update.simple else { return Ok(None) };
        let Some(target) = self.target(update.target)? else { return Ok(None) };
        let Some(key) = self.key(&target, simple.filter.as_ref())? else { return Ok(None) };
        let types = target.visible_types();
        let mut assignments = Vec::with_capacity(simple.assignments.len());
        for (at, expr) in &simple.assignments {
            let planned = PointExpression::plan(expr, &types, self.parameters, types[*at], self.settings)?;
            let Some(value) = planned else { return Ok(None) };
            assignments.push((*at, value));
        }
        let Ok(returning) = self.returning(update.returning.as_ref(), &types)? else { return Ok(None) };
        let lock_mode = target.lock_mode(assignments.iter().map(|(at, _)| *at));
        Ok(Some(PointPlan::Change(PointChange { key, assignments: Some(assignments), lock_mode, returning })))
    }

    pub(super) fn delete(&self, delete: &BoundDelete) -> Result<Option<PointPlan>, Report> {
        let Some(simple) = &delete.simple else { return Ok(None) };
        let Some(target) = self.target(delete.target)? else { return Ok(None) };
        let Some(key) = self.key(&target, simple.filter.as_ref())? else { return Ok(None) };
        let types = target.visible_types();
        let Ok(returning) = self.returning(delete.returning.as_ref(), &types)? else { return Ok(None) };
        Ok(Some(PointPlan::Change(PointChange { key, assignments: None, lock_mode: LockMode::ForUpdate, returning })))
    }
}

impl PointChange {
    pub(super) async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        let verb = if self.assignments.is_some() { "UPDATE" } else { "DELETE" };
        let returned = match self.key.encode(parameters)? {
            Some(key) => self.change(session, prepared, key, parameters).await?,
            None => None,
        };
        let count = usize::from(returned.is_some());
        let rows = returned.flatten();
        Ok(Some(done(format!("{verb} {count}"), prepared, self.returning.is_some(), rows)))
    }

    /// `None`: no row matched. Otherwise the row that RETURNING shows, if there is one.
    async fn change(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        key: Bytes,
        parameters: &[Datum],
    ) -> Result<Option<Option<Vec<Datum>>>, Report> {
        if session.transaction.snapshot().is_some() && !self.may_change(session, &key, parameters).await? {
            return Ok(None);
        }
        let coordinator = Arc::clone(&session.coordinator);
        let keeps_keys = self.keeps_keys(session, prepared, &key, parameters).await?;
        let wait = session.lock_wait();
        let bound = session.transaction.bound();
        let mut own = None;
        let transaction = match session.transaction.transaction(&coordinator).await? {
            Some(transaction) => transaction,
            None => own.insert(Transaction::begin(&coordinator).await?),
        };
        let Some(found) = self.lock(transaction, &key, keeps_keys, wait).await? else {
            if !bound.is_none() {
                return Err(concurrent_change(true));
            }
            if let Some(own) = own {
                own.abort().await;
            }
            return Ok(None);
        };
        bound.check(found.version)?;
        let target = &self.key.target;
        let old = target.decode(&found.row)?;
        let visible = target.visible_of(&old);
        if !self.key.accepts(&visible, parameters)? {
            if let Some(own) = own {
                own.abort().await;
            }
            return Ok(None);
        }
        let mut writes = WriteSet::default();
        // The row is locked: it cannot have changed.
        let returned = match &self.assignments {
            None => {
                target.add_delete(&mut writes, key, &old, Precondition::None)?;
                self.returning.as_ref().map(|r| r.row(&visible, &[], parameters)).transpose()?
            }
            Some(assignments) => {
                let mut new = assigned(assignments, session, prepared, &visible, parameters)?;
                target.generate(&mut new)?;
                target.check(&new, session.settings.format())?;
                let returned = self.returning.as_ref().map(|r| r.row(&new, &[], parameters)).transpose()?;
                let mut stored = old.clone();
                for (value, &at) in new.into_iter().zip(target.visible.iter()) {
                    stored[at] = value;
                }
                target.add_update(&mut writes, key, &old, &stored, Precondition::None)?;
                returned
            }
        };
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
            let report = target.duplicate_error(&refusal, &session.state(), session.settings.format());
            return Err(report.unwrap_or_else(|| Report::internal("a locked row has changed")));
        }
        Ok(Some(returned))
    }

    /// Whether the block's snapshot has the row: if not, there is nothing to change, whatever others have made of it since.
    async fn may_change(&self, session: &SessionState, key: &Bytes, parameters: &[Datum]) -> Result<bool, Report> {
        let target = &self.key.target;
        match self.key.read(session, key.clone()).await? {
            None => Ok(false),
            Some(found) => self.key.accepts(&target.visible_of(&target.decode(&found.row)?), parameters),
        }
    }

    /// An UPDATE may name unique columns and leave them as they are: the version of the row of which that is true.
    async fn keeps_keys(
        &self,
        session: &SessionState,
        prepared: &Prepared,
        key: &Bytes,
        parameters: &[Datum],
    ) -> Result<Option<Timestamp>, Report> {
        let Some(assignments) = self.assignments.as_ref().filter(|_| self.lock_mode == LockMode::ForUpdate) else { return Ok(None) };
        let target = &self.key.target;
        let Some(found) = self.key.read(session, key.clone()).await? else { return Ok(None) };
        let visible = target.visible_of(&target.decode(&found.row)?);
        // What cannot be computed fails under the lock.
        let Ok(new) = assigned(assignments, session, prepared, &visible, parameters) else { return Ok(None) };
        let keeps = target.assigned_keys(assignments.iter().map(|(at, _)| *at)).all(|at| new[at] == visible[at]);
        Ok(keeps.then_some(found.version))
    }

    async fn lock(
        &self,
        transaction: &mut Transaction,
        key: &Bytes,
        keeps_keys: Option<Timestamp>,
        wait: LockWait,
    ) -> Result<Option<FoundRow>, Report> {
        if let Some(version) = keeps_keys {
            let found = self.lock_as(LockMode::ForNoKeyUpdate, transaction, key, wait).await?;
            if found.as_ref().is_none_or(|found| found.version == version) {
                return Ok(found);
            }
        }
        self.lock_as(self.lock_mode, transaction, key, wait).await
    }

    async fn lock_as(
        &self,
        mode: LockMode,
        transaction: &mut Transaction,
        key: &Bytes,
        wait: LockWait,
    ) -> Result<Option<FoundRow>, Report> {
        let target = &self.key.target;
        let (group, partition) = target.destination().route(key);
        let known = transaction.touch(group);
        let request = LockRequest {
            catalog_version: target.version,
            transaction: transaction.id(),
            relation: target.table.storage,
            partition,
            keys: vec![key.clone()],
            mode,
            wait,
            rows_max: None,
            is_known: known.get(),
            stage: transaction.stage(),
        };
        let locked = transaction.coordinator().leader(group)?.lock(request).await?.pop();
        known.set();
        Ok(locked.and_then(LockedRow::found))
    }
}

/// A row's visible columns with their new values.
fn assigned(
    assignments: &[(usize, PointExpression)],
    session: &SessionState,
    prepared: &Prepared,
    visible: &[Datum],
    parameters: &[Datum],
) -> Result<Vec<Datum>, Report> {
    let here = Here::new(session, &prepared.view);
    let mut new = visible.to_vec();
    for (at, value) in assignments {
        new[*at] = value.evaluate(&here, &[visible], parameters)?;
    }
    Ok(new)
}
