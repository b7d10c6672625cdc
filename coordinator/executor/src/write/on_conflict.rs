//! INSERT … ON CONFLICT.
//!
//! When the table's own key is the only thing that can collide, the proposed keys (of a large
//! statement, many at a time) are locked first: the owners answer which rows exist, and nobody can
//! add or remove one before the commit. With further unique indexes each row is looked at in turn:
//! what the statement names ([`crate::constraints::unique_keys`]) decides whether the row is there
//! already, and all other keys may then refuse it as they refuse any new row.

use crate::constraints::exclusion;
use crate::routine_calls::{answering, complete_row};
use catalog::objects::UniqueConstraint;
use std::collections::HashSet;
use std::sync::Arc;

use binder::bound::{ConflictAction, OnConflict};
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::LogicalPlan;
use functions::context::SessionSettings;
use functions::sizes::row_bytes;
use futures::StreamExt;
use query::memory::{Reservation, batch_bytes};
use query::row_expression::RowExpression;
use rpc::worker_api::{LockMode, LockWait, Precondition};
use schema::target_table::TargetTable;
use schema::write_set::{Refusal, WriteSet};
use txn::transaction::{Committed, Transaction};

use crate::constraints::unique_keys::{KeySlot, UniqueKey, refuse_deferrable};
use crate::locks::lock_rows::lock_rows;
use crate::read::local_rows::PlanInputs;
use crate::result::stream::{ResultStream, batch_rows};
use crate::session::SessionState;
use crate::triggers::{insert_row, update_row};
use crate::write::insert::{Added, RowIds, WRITE_SET_BYTES_MAX, send};
use crate::write::returning::{Outcome, Returned};

/// How often a row is tried when the row that it collides with comes and goes.
const ATTEMPTS_MAX: u32 = 100;
/// The proposed rows that are locked together take so many batches.
const BATCHES_AT_ONCE: usize = 8;
/// An entry of [`Touched`] beside its key.
const TOUCHED_ROW_BYTES: usize = 64;

/// The rows that a statement has written, by table and key: it changes none of them again.
#[derive(Default)]
pub(crate) struct Touched {
    rows: HashSet<(Oid, Bytes)>,
    memory: Option<Reservation>,
}

impl Touched {
    /// Notes a row; `false`: it was noted before.
    pub(crate) fn insert(&mut self, row: (Oid, Bytes)) -> Result<bool, Report> {
        self.memory
            .get_or_insert_with(|| Reservation::new("the keys of the changed rows"))
            .grow(TOUCHED_ROW_BYTES + row.1.len())?;
        Ok(self.rows.insert(row))
    }

    fn contains(&self, row: &(Oid, Bytes)) -> bool {
        self.rows.contains(row)
    }

    /// The rows so far, for [`Self::restore`].
    pub(crate) fn save(&self) -> HashSet<(Oid, Bytes)> {
        self.rows.clone()
    }

    /// Forgets the rows that were noted since.
    pub(crate) fn restore(&mut self, saved: &HashSet<(Oid, Bytes)>) {
        self.rows.clone_from(saved);
    }
}

/// What is proposed.
pub(crate) struct Proposed<'a> {
    pub target: Arc<TargetTable>,
    pub on_conflict: &'a OnConflict,
    /// Types of the visible columns.
    pub types: &'a [SqlType],
    pub given: &'a PlanInputs<'a>,
    pub settings: &'a SessionSettings,
    /// Whether the statement names another table, of which the target is a partition.
    pub is_routed: bool,
}

struct Update {
    assignments: Vec<(usize, RowExpression)>,
    filter: Option<RowExpression>,
    /// The same as a plan, where it takes one.
    plan: Option<Box<LogicalPlan>>,
}

/// Inserts the visible rows of a plan; `returned` is given those that were inserted or updated, as
/// they are now.
pub(crate) async fn insert(
    session: &mut SessionState,
    proposed: &Proposed<'_>,
    mut source: ResultStream,
    returned: Returned<'_>,
) -> Result<Outcome, Report> {
    let first = next_rows(&mut source, proposed.types).await?;
    let mut own = None;
    if !session.transaction.is_open() {
        own = Some(Transaction::begin(&session.coordinator).await?);
    }
    let (outcome, mut writes) =
        match add_all(session, own.as_mut(), proposed, (first, source), returned).await {
            Ok(added) => added,
            Err(error) => {
                if let Some(own) = own {
                    own.abort().await;
                }
                return Err(error);
            }
        };
    let (version, wait) = (proposed.target.version, session.lock_wait());
    let refusal = match own {
        Some(own) => match own.commit(version, &mut writes, wait).await? {
            Committed::At(at) => {
                session.last_commit = session.last_commit.max(at);
                None
            }
            Committed::Refused(refusal) => Some(refusal),
        },
        None => session.write(version, &mut writes, wait).await?,
    };
    proposed.refused(session, refusal)?;
    Ok(outcome)
}

/// The next rows that are locked together, and whether they are the last.
async fn next_rows(
    source: &mut ResultStream,
    types: &[SqlType],
) -> Result<(Vec<Vec<Datum>>, bool), Report> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while bytes < BATCHES_AT_ONCE * batch_bytes() {
        let Some(batch) = source.next().await else { return Ok((rows, true)) };
        let before = rows.len();
        batch_rows(&batch?, types, &mut rows)?;
        bytes += rows[before..].iter().map(|row| row_bytes(row)).sum::<usize>();
    }
    Ok((rows, false))
}

/// Adds some rows at a time, and writes them before the next are looked at, which may collide with
/// them. Gives the writes that are left.
async fn add_all(
    session: &mut SessionState,
    mut own: Option<&mut Transaction>,
    proposed: &Proposed<'_>,
    ((mut rows, mut is_last), mut source): ((Vec<Vec<Datum>>, bool), ResultStream),
    mut returned: Returned<'_>,
) -> Result<(Outcome, WriteSet), Report> {
    let (mut writes, mut touched) = (WriteSet::default(), Touched::default());
    loop {
        for added in
            proposed.add(session, own.as_deref_mut(), rows, (&mut writes, &mut touched)).await?
        {
            returned.add(session, &added.row, &[added.xmax()]).await?;
        }
        if !is_last || writes.bytes() >= WRITE_SET_BYTES_MAX {
            let refusal =
                send(session, own.as_deref_mut(), proposed.target.version, &mut writes).await?;
            proposed.refused(session, refusal)?;
        }
        if is_last {
            return Ok((returned.finish(session).await?, writes));
        }
        (rows, is_last) = next_rows(&mut source, proposed.types).await?;
    }
}

impl Proposed<'_> {
    fn compile(&self) -> Result<Option<Update>, Report> {
        let ConflictAction::Update { assignments, filter, plan } = &self.on_conflict.action else {
            return Ok(None);
        };
        if plan.is_some() {
            return Ok(Some(Update { assignments: Vec::new(), filter: None, plan: plan.clone() }));
        }
        let rows: [(&str, &[SqlType]); 2] = [("t", self.types), ("excluded", self.types)];
        let compile = |expr, ty| {
            RowExpression::compile(
                expr,
                &rows,
                &self.given.prepared.bound.parameters,
                ty,
                self.settings,
            )
        };
        let assignments =
            assignments.iter().map(|(at, expr)| Ok((*at, compile(expr, self.types[*at])?)));
        Ok(Some(Update {
            assignments: assignments.collect::<Result<_, Report>>()?,
            filter: filter.as_ref().map(|f| compile(f, Scalar::Bool.into())).transpose()?,
            plan: None,
        }))
    }

    /// Whether nothing but the table's own key can collide.
    fn only_the_key_is_unique(&self) -> bool {
        let target = &self.target;
        target.unique_indexes.is_empty()
            && target.row_id.is_none()
            && !target.table.uniques.iter().any(UniqueConstraint::is_exclusion)
    }

    /// Locks what the rows collide with, and adds what is to be written to `writes`.
    pub(crate) async fn add(
        &self,
        session: &mut SessionState,
        mut own: Option<&mut Transaction>,
        rows: Vec<Vec<Datum>>,
        (writes, touched): (&mut WriteSet, &mut Touched),
    ) -> Result<Vec<Added>, Report> {
        let update = self.compile()?;
        let update = update.as_ref();
        refuse_deferrable(&self.target, self.on_conflict.arbiter)?;
        if update.is_some()
            && exclusion::among(&self.target.table, self.on_conflict.arbiter).next().is_some()
        {
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                "ON CONFLICT DO UPDATE not supported with exclusion constraints",
            ));
        }
        let mut keyed = Vec::with_capacity(rows.len());
        let mut row_ids = RowIds::default();
        for visible in rows {
            let Some(mut visible) = insert_row(session, &self.target, visible).await? else {
                continue;
            };
            complete_row(session, &self.target, &mut visible).await?;
            let (key, stored) = row_ids.stored(session, &self.target, visible).await?;
            keyed.push((key, stored));
        }
        if self.only_the_key_is_unique() {
            return self.write_locked(session, own, update, keyed, (writes, touched)).await;
        }
        let deciding = UniqueKey::all(&session.state(), &self.target, self.on_conflict.arbiter)?;
        let mut written = Vec::new();
        for (key, stored) in keyed {
            written.extend(
                self.try_one(
                    session,
                    own.as_deref_mut(),
                    update,
                    &deciding,
                    (key, stored),
                    touched,
                )
                .await?,
            );
        }
        Ok(written)
    }

    async fn write_locked(
        &self,
        session: &mut SessionState,
        own: Option<&mut Transaction>,
        update: Option<&Update>,
        rows: Vec<(Bytes, Vec<Datum>)>,
        (writes, touched): (&mut WriteSet, &mut Touched),
    ) -> Result<Vec<Added>, Report> {
        let wait = session.lock_wait();
        let keys = rows.iter().map(|(key, _)| key.clone()).collect();
        let existing = lock_rows(
            transaction_of(session, own).await?,
            &self.target,
            keys,
            LockMode::ForUpdate,
            wait,
        )
        .await?;
        let bound = session.transaction.bound();
        let (mut written, mut inserted) = (Vec::new(), HashSet::new());
        for ((key, stored), existing) in rows.into_iter().zip(existing) {
            let row = (self.target.table.oid, key.clone());
            if let Some(existing) = &existing {
                bound.check(existing.version)?;
            }
            writes.stamp = session.statement.stamp;
            match (existing, update) {
                (None, _) if inserted.insert(key.clone()) => {
                    touched.insert(row)?;
                    written.push(self.added(&stored, false));
                    self.target.add_insert(writes, key, &stored)?;
                }
                (_, None) => {}
                (Some(found), Some(update)) if !touched.contains(&row) => {
                    let old = self.target.decode(&found.row)?;
                    if let Some(new) = self.updated(session, update, &old, &stored).await? {
                        touched.insert(row)?;
                        written.push(self.added(&new, true));
                        self.target.add_update(writes, key, &old, &new, Precondition::None)?;
                    }
                }
                (_, Some(_)) => return Err(second_time()),
            }
            writes.reserve()?;
        }
        Ok(written)
    }

    /// The existing row as DO UPDATE makes it; `None` when its WHERE does not hold.
    async fn updated(
        &self,
        session: &mut SessionState,
        update: &Update,
        old: &[Datum],
        excluded: &[Datum],
    ) -> Result<Option<Vec<Datum>>, Report> {
        let (existing, excluded) = (self.target.visible_of(old), self.target.visible_of(excluded));
        let rows: [&[Datum]; 2] = [&existing, &excluded];
        if let Some(filter) = &update.filter
            && !filter.holds(&rows, self.given.parameters)?
        {
            return Ok(None);
        }
        let mut new = existing.clone();
        for (at, value) in &update.assignments {
            new[*at] = value.evaluate(&rows, self.given.parameters)?;
        }
        if let Some(plan) = &update.plan {
            let Some(values) = self
                .planned(
                    session,
                    plan,
                    [&existing, &excluded].into_iter().flatten().cloned().collect(),
                )
                .await?
            else {
                return Ok(None);
            };
            for (at, value) in values {
                new[at] = value;
            }
        }
        let Some(mut new) = update_row(session, &self.target, old, new).await? else {
            return Ok(None);
        };
        answering(session, &self.target, |_| self.target.generate(&mut new)).await?;
        if self.is_routed && !self.target.is_home_of(&new)? {
            let detail =
                "The result tuple would appear in a different partition than the original tuple.";
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "invalid ON UPDATE specification",
            )
            .with_detail(detail));
        }
        answering(session, &self.target, |format| self.target.check(&new, format)).await?;
        let mut stored = old.to_vec();
        for (value, &at) in new.into_iter().zip(self.target.visible.iter()) {
            stored[at] = value;
        }
        Ok(Some(stored))
    }

    /// The assigned values as a plan gives them; `None` when its filter does not hold.
    async fn planned(
        &self,
        session: &mut SessionState,
        plan: &LogicalPlan,
        pair: Vec<Datum>,
    ) -> Result<Option<Vec<(usize, Datum)>>, Report> {
        let ConflictAction::Update { assignments, .. } = &self.on_conflict.action else {
            return Ok(None);
        };
        let inputs: Vec<SqlType> = self.types.iter().chain(self.types).copied().collect();
        let outputs: Vec<SqlType> = assignments.iter().map(|(at, _)| self.types[*at]).collect();
        let mut rows = self.given.over_written(session, plan, (&inputs, &[pair]), &outputs).await?;
        Ok(rows.pop().map(|values| assignments.iter().map(|(at, _)| *at).zip(values).collect()))
    }

    async fn try_one(
        &self,
        session: &mut SessionState,
        mut own: Option<&mut Transaction>,
        update: Option<&Update>,
        deciding: &[UniqueKey<'_>],
        (key, stored): (Bytes, Vec<Datum>),
        touched: &mut Touched,
    ) -> Result<Option<Added>, Report> {
        let (table, version, wait) =
            (self.target.table.oid, self.target.version, session.lock_wait());
        for _ in 0..ATTEMPTS_MAX {
            let slots = answering(session, &self.target, |_| {
                deciding.iter().map(|unique| unique.slot(&key, &stored)).collect()
            })
            .await?;
            let transaction = transaction_of(session, own.as_deref_mut()).await?;
            let Some(existing) = existing_row(transaction, deciding, slots, wait).await? else {
                if update.is_none()
                    && Box::pin(exclusion::keeps_out(
                        session,
                        &self.target,
                        self.on_conflict.arbiter,
                        &stored,
                    ))
                    .await?
                {
                    return Ok(None);
                }
                self.insert_one(session, own, &key, &stored, wait).await?;
                touched.insert((table, key))?;
                return Ok(Some(self.added(&stored, false)));
            };
            let bound = session.transaction.bound();
            if update.is_none() && bound.is_none() {
                return Ok(None);
            }
            if update.is_some() && touched.contains(&(table, existing.clone())) {
                return Err(second_time());
            }
            let transaction = transaction_of(session, own.as_deref_mut()).await?;
            let keys = vec![existing.clone()];
            let locked =
                lock_rows(transaction, &self.target, keys, LockMode::ForUpdate, wait).await?;
            // Gone meanwhile: the row may be inserted after all.
            let Some(found) = locked.into_iter().next().flatten() else { continue };
            bound.check(found.version)?;
            let Some(update) = update else { return Ok(None) };
            let old = self.target.decode(&found.row)?;
            let Some(new) = self.updated(session, update, &old, &stored).await? else {
                return Ok(None);
            };
            touched.insert((table, existing.clone()))?;
            let mut writes = WriteSet::default();
            writes.stamp = session.statement.stamp;
            answering(session, &self.target, |_| {
                self.target.add_update(
                    &mut writes,
                    existing.clone(),
                    &old,
                    &new,
                    Precondition::None,
                )
            })
            .await?;
            let refusal = match own.as_deref_mut() {
                Some(own) => own.write(version, &mut writes, wait).await?,
                None => session.write(version, &mut writes, wait).await?,
            };
            self.refused(session, refusal)?;
            return Ok(Some(self.added(&new, true)));
        }
        Err(Report::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        ))
    }

    /// Writes a row that conflicts with no other.
    async fn insert_one(
        &self,
        session: &mut SessionState,
        own: Option<&mut Transaction>,
        key: &Bytes,
        stored: &[Datum],
        wait: LockWait,
    ) -> Result<(), Report> {
        let mut writes = WriteSet::default();
        writes.stamp = session.statement.stamp;
        answering(session, &self.target, |_| {
            self.target.add_insert(&mut writes, key.clone(), stored)
        })
        .await?;
        let refusal = transaction_of(session, own)
            .await?
            .write(self.target.version, &mut writes, wait)
            .await?;
        self.refused(session, refusal)?;
        session.statement.row_events.append(&mut writes.take_events());
        Ok(())
    }

    fn added(&self, stored: &[Datum], is_updated: bool) -> Added {
        Added { table: self.target.table.oid, row: self.target.visible_of(stored), is_updated }
    }

    fn refused(&self, session: &SessionState, refusal: Option<Refusal>) -> Result<(), Report> {
        let Some(refusal) = refusal else { return Ok(()) };
        let report =
            self.target.duplicate_error(&refusal, &session.state(), session.settings.format());
        Err(report.unwrap_or_else(|| Report::internal("a locked row has changed")))
    }
}

/// The key of the row that a proposed one collides with. What it was looked for by stays locked.
/// Nothing is written before this is known, as a row that is not inserted must leave no entry at
/// another worker.
async fn existing_row(
    transaction: &mut Transaction,
    deciding: &[UniqueKey<'_>],
    slots: Vec<Option<KeySlot>>,
    wait: LockWait,
) -> Result<Option<Bytes>, Report> {
    for (unique, slot) in deciding.iter().zip(slots) {
        if let Some(slot) = slot
            && let Some(existing) = unique.lock_slot(transaction, slot, wait).await?
        {
            return Ok(Some(existing));
        }
    }
    Ok(None)
}

/// The statement's own transaction, or the block's.
async fn transaction_of<'a>(
    session: &'a mut SessionState,
    own: Option<&'a mut Transaction>,
) -> Result<&'a mut Transaction, Report> {
    if let Some(own) = own {
        return Ok(own);
    }
    let coordinator = Arc::clone(&session.coordinator);
    let block = session.transaction.transaction(&coordinator).await?;
    block.ok_or_else(|| Report::internal("no transaction to insert in"))
}

fn second_time() -> Report {
    Report::new(
        SqlState::CARDINALITY_VIOLATION,
        "ON CONFLICT DO UPDATE command cannot affect row a second time",
    )
    .with_hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate \
         constrained values.",
    )
}
