//! UPDATE and DELETE through a plan.
//!
//! The plan finds the rows at a snapshot: key, version, old and (for UPDATE) new columns. Then all
//! keys are locked; the owners answer the newest rows. When every row still has the version that
//! the plan saw, the changes are written and committed. When one does not, the locks are kept and
//! the plan runs again at a new snapshot: rows already locked cannot change any more, so this ends,
//! and the statement as a whole sees one snapshot. The number of rows is limited by the memory that
//! their keys take ([`super::found_rows`]).

use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use compiler::bound::{
    BoundDelete, BoundReturning, BoundUpdate, ROW_IDENTITY, RowCheck, RowCheckKind,
};
use logical::LogicalQuery;
use rpc::worker_api::{LockMode, Precondition};
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;
use schema::target_tree::{Member, TargetTree};
use schema::write_set::WriteSet;
use txn::transaction::Transaction;

use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::parts::{Part, identity_types};
use crate::read::select::statement_context;
use crate::result::{Rows, StatementResult};
use crate::routine_calls::answering;
use crate::session::SessionState;
use crate::triggers::before_row::{delete_row, update_row};
use crate::write::found_rows::{FoundRows, RowToChange};
use crate::write::insert::{Added, RowIds, WRITE_SET_BYTES_MAX, add_row, finished};
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::unsent::{Unsent, send_last};

/// How often a statement follows rows that others change before it gives up.
const ATTEMPTS_MAX: u32 = 100;

/// An UPDATE or DELETE of one table, and of those that inherit from it.
pub(crate) struct Change<'a> {
    pub targets: Arc<TargetTree>,
    source: &'a LogicalQuery,
    is_update: bool,
    /// For each of the targets: positions of the named table's visible columns that it assigns and
    /// that belong to a unique key there.
    assigned_keys: Vec<Vec<usize>>,
    pub visible: Vec<SqlType>,
    from: Vec<SqlType>,
    pub returning: Option<Returning>,
    pub checks: &'a [RowCheck],
}

/// Runs an UPDATE.
pub(crate) async fn update(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    bound: &BoundUpdate,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let change = Change::new(
        session,
        prepared,
        bound.target,
        &bound.source,
        Some(&bound.assigned),
        bound.returning.as_ref(),
        &bound.checks,
    )?;
    change.run(session, prepared, parameters).await
}

/// Runs a DELETE.
pub(crate) async fn delete(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    bound: &BoundDelete,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let change = Change::new(
        session,
        prepared,
        bound.target,
        &bound.source,
        None,
        bound.returning.as_ref(),
        &[],
    )?;
    change.run(session, prepared, parameters).await
}

impl<'a> Change<'a> {
    /// What it takes to carry it out.
    pub(crate) fn new(
        session: &SessionState,
        prepared: &Prepared,
        target: Oid,
        source: &'a LogicalQuery,
        assigned: Option<&[usize]>,
        returning: Option<&BoundReturning>,
        checks: &'a [RowCheck],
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
        let is_key = |member: &Member, at: &usize| {
            member.target.assigned_keys(member.positions_of(&[*at]).into_iter()).next().is_some()
        };
        let keys_of = |member| {
            assigned.unwrap_or_default().iter().copied().filter(|at| is_key(member, at)).collect()
        };
        let assigned_keys = targets.members().iter().map(keys_of).collect();
        Ok(Self {
            targets,
            source,
            is_update: assigned.is_some(),
            assigned_keys,
            visible,
            from,
            returning,
            checks,
        })
    }

    async fn run(
        &self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
    ) -> Result<StatementResult, Report> {
        let verb = if self.is_update { "UPDATE" } else { "DELETE" };
        let mut own: Option<Transaction> = None;
        for _ in 0..ATTEMPTS_MAX {
            let mut context = statement_context(session, &prepared.view).await?;
            if let Some(own) = &own {
                Arc::make_mut(&mut context).read.own = Some(own.reading());
            }
            let given = PlanInputs::new(context, prepared, parameters);
            let (rows, mode) = self.find(session, &given, |_, _| Ok(true)).await?;
            if rows.is_empty() {
                if let Some(own) = own {
                    own.abort().await;
                }
                return Ok(finished(
                    format!("{verb} 0"),
                    prepared,
                    self.returning.is_some(),
                    Rows::Values(Vec::new()),
                ));
            }
            let wait = session.lock_wait();
            let keeps_snapshot = session.transaction.snapshot().is_some();
            let transaction = match session.transaction.transaction(&session.coordinator).await? {
                Some(transaction) => transaction,
                None => {
                    if own.is_none() {
                        own = Some(Transaction::begin(&session.coordinator).await?);
                    }
                    own.as_mut().expect("it was set above")
                }
            };
            let mut locked = match rows.lock(transaction, &self.targets, mode, wait).await? {
                Ok(locked) => locked,
                Err(stale) if keeps_snapshot => return Err(concurrent_change(stale.is_deleted)),
                Err(_) => continue,
            };
            let checks = RowChecks::new(session, &self.visible, self.checks, &given)?;
            let mut unsent = Unsent::new(&self.targets);
            let mut returned = Returned::new(self.returning.as_ref(), &given);
            while let Some(row) = locked.next_row()? {
                self.add(session, &checks, row, &mut unsent, &mut returned).await?;
                if unsent.writes.bytes() >= WRITE_SET_BYTES_MAX {
                    unsent.send(session, own.as_mut()).await?;
                }
            }
            let Outcome { count, rows } = returned.finish(session).await?;
            send_last(session, own, &self.targets, &mut unsent.writes).await?;
            return Ok(finished(
                format!("{verb} {count}"),
                prepared,
                self.returning.is_some(),
                rows,
            ));
        }
        Err(concurrent_change(false))
    }

    /// The rows that it changes, of those that `wanted` says yes to, and how they are locked:
    /// others may go on to reference rows that keep their keys.
    ///
    /// Each comes with its new visible columns, if it is updated, and then the columns of FROM or
    /// USING items that RETURNING names.
    pub(crate) async fn find(
        &self,
        session: &mut SessionState,
        given: &PlanInputs<'_>,
        mut wanted: impl FnMut(Oid, &Bytes) -> Result<bool, Report>,
    ) -> Result<(FoundRows, LockMode), Report> {
        let new: &[SqlType] = if self.is_update { &self.visible } else { &[] };
        let types = [&identity_types(), self.visible.as_slice(), new, &self.from].concat();
        let mut parts = given.parts(session, self.source, &types).await?;
        let values_at = ROW_IDENTITY + self.visible.len();
        let mut rows = FoundRows::new(types[values_at..].to_vec());
        let mut loses_key = !self.is_update;
        while let Some(part) = parts.next().await? {
            rows.add(part, values_at, |part, row, table, key| {
                let is_wanted = wanted(table, key)?;
                loses_key = loses_key || (is_wanted && self.changes_key(part, row, table)?);
                Ok(is_wanted)
            })?;
        }
        Ok((rows, if loses_key { LockMode::ForUpdate } else { LockMode::ForNoKeyUpdate }))
    }

    /// Whether a row of an UPDATE's plan gets other values in a unique key.
    fn changes_key(&self, part: &Part, row: usize, table: Oid) -> Result<bool, Report> {
        for &at in &self.assigned_keys[self.targets.position(table)?] {
            let cell = |column: usize| part.cell(row, ROW_IDENTITY + column, self.visible[at]);
            if cell(at)? != cell(self.visible.len() + at)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds the change of one locked row, unless a trigger leaves it as it is.
    pub(crate) async fn add(
        &self,
        session: &mut SessionState,
        checks: &RowChecks<'_>,
        row: RowToChange,
        unsent: &mut Unsent,
        returned: &mut Returned<'_>,
    ) -> Result<(), Report> {
        let member = self.targets.member(row.table)?;
        let target = &member.target;
        let old = target.decode(&row.old)?;
        let mut new = row.values;
        let mut from = new.split_off(new.len().saturating_sub(self.from.len()));
        let shown = (!self.is_update || returned.wants_old())
            .then(|| member.shown(target.visible_of(&old)));
        let new = if self.is_update {
            let Some(written) =
                write_changed(session, &self.targets, member, checks, (row.key, &old, new), unsent)
                    .await?
            else {
                return Ok(());
            };
            // The last of them identifies the table.
            if written.table != row.table
                && let Some(table) = from.last_mut()
            {
                *table = Datum::Oid(written.table.0);
            }
            Some(written.row)
        } else {
            if !delete_row(session, target, (&row.key, &old), unsent).await? {
                return Ok(());
            }
            add_removal(target, session, &row.key, &old, &mut unsent.writes).await?;
            None
        };
        returned.add(session, [shown.as_deref(), new.as_deref()], &from).await
    }
}

/// Writes new values of the named table's columns to a row, which moves when another partition is
/// for them now; `None`: a trigger has left it as it is.
pub(crate) async fn write_changed(
    session: &mut SessionState,
    targets: &TargetTree,
    member: &Member,
    checks: &RowChecks<'_>,
    (key, old, named): (Bytes, &[Datum], Vec<Datum>),
    unsent: &mut Unsent,
) -> Result<Option<Added>, Report> {
    let target = &member.target;
    let new = member.changed(target.visible_of(old), named);
    let Some(mut new) = update_row(session, target, (&key, old), new, unsent).await? else {
        return Ok(None);
    };
    if !targets.is_declaratively_partitioned() || target.is_home_of(&new)? {
        add_new_row(session, member, checks, (key, old), &mut new, &mut unsent.writes).await?;
        return Ok(Some(Added { table: target.table.oid, row: member.shown(new), old: None }));
    }
    if !delete_row(session, target, (&key, old), unsent).await? {
        return Ok(None);
    }
    add_removal(target, session, &key, old, &mut unsent.writes).await?;
    unsent.writes.note_move(target.table.oid, &key, || target.stored(new.clone(), None));
    let checks = (checks, &RowCheckKind::Updated);
    Box::pin(add_row(session, targets, checks, &mut RowIds::default(), member.shown(new), unsent))
        .await
}

/// Checks and adds new visible values of a row.
pub(crate) async fn add_new_row(
    session: &mut SessionState,
    member: &Member,
    checks: &RowChecks<'_>,
    (key, old): (Bytes, &[Datum]),
    new: &mut [Datum],
    writes: &mut WriteSet,
) -> Result<(), Report> {
    let target = &member.target;
    checks.complete_update(session, member, old, new).await?;
    checks.check_views(session, member, new).await?;
    let stored = target.changed(old, new.to_vec());
    writes.stamp = session.statement.stamp;
    answering(session, target, |_| {
        target.add_update(writes, key.clone(), old, &stored, Precondition::None)
    })
    .await
}

/// Adds the removal of a locked row.
pub(crate) async fn add_removal(
    target: &TargetTable,
    session: &mut SessionState,
    key: &Bytes,
    old: &[Datum],
    writes: &mut WriteSet,
) -> Result<(), Report> {
    writes.is_truncating = session.statement.ignores_row_events;
    answering(session, target, |_| target.add_delete(writes, key.clone(), old, Precondition::None))
        .await
}
