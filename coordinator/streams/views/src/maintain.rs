//! Brings a view's stored rows up to date, one transaction at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::Table;
use catalog::objects::streams::{Consumer, Position, Slot};
use catalog::state::CatalogState;
use catalog::state::streams::StreamChange;
use changes::slots::{Held, Wish, is_of_connection, position_at, propose};
use common::datum::Datum;
use common::error::Report;
use common::ids::{CatalogVersion, Oid, Timestamp};
use common::sqlstate::SqlState;
use executor::routine_calls::answering;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use executor::transaction_control::end_implicit;
use futures::future::BoxFuture;
use partition::range::KeyRange;
use rpc::worker_api::Precondition;
use schema::target_table::TargetTable;
use schema::write_set::WriteSet;
use tokio::time::Instant;
use txn::coordinator::Coordinator;

use crate::correction::Sum;
use crate::programs::{Program, Programs};
use crate::rows::Correction;
use crate::sources::{Found, Tail};
use crate::store::{Access, Digest, PROGRESS_KEY, Progress, is_progress, packed, put, successor};

/// The memory of the changes, or of the rows, that are applied at once.
const STEP_BYTES: usize = 4 << 20;
/// The same for a join, whose changes of one timestamp must be applied together. Beyond it, the
/// view is rebuilt.
const JOIN_BYTES_MAX: usize = 48 << 20;
/// Rows that are removed at once before that.
const CLEARED_ROWS: usize = 4_096;
/// The slot follows this far behind the rows, for readers with older snapshots.
const SLOT_DELAY: Duration = Duration::from_secs(10);
/// Between two attempts to build a view that fails. It doubles.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(600);

/// The maintenance of one view.
pub struct Maintainer {
    view: Oid,
    /// A watermark, and when it was seen.
    passed: Option<(Timestamp, Instant)>,
    /// The definition that has failed, when to try it again, and the last pause.
    failed: Option<(Digest, Instant, Duration)>,
}

/// One transaction.
struct Step<'a> {
    session: &'a mut SessionState,
    program: &'a Program,
    store: &'a Table,
}

/// Whether an error says nothing about the view.
fn is_passing(error: &Report) -> bool {
    error.retryable
        || is_of_connection(error)
        || ["08", "40", "57"].iter().any(|class| error.sqlstate.as_str().starts_with(class))
}

/// Drops a view's slot, if it has one.
pub async fn drop_slot(coordinator: &Coordinator, view: Oid) -> Result<(), Report> {
    let Some(slot) = slot_of(coordinator, view) else { return Ok(()) };
    propose(coordinator, StreamChange::Drop(slot)).await
}

fn slot_of(coordinator: &Coordinator, view: Oid) -> Option<Slot> {
    coordinator.cache.current().slot(&Slot::name_for(view)).map(|slot| Slot::clone(slot))
}

impl Maintainer {
    /// For an incremental view.
    pub fn new(view: Oid) -> Self {
        Self { view, passed: None, failed: None }
    }

    /// Whether a step is due. `state` is the newest one of the view's database.
    pub fn has_work<'a>(
        &'a mut self,
        coordinator: &'a Coordinator,
        programs: &'a Programs,
        state: &'a Arc<CatalogState>,
    ) -> BoxFuture<'a, Result<bool, Report>> {
        Box::pin(async move {
            let Some(program) = programs.of(state, self.view) else { return Ok(false) };
            let fingerprint = program.sources.fingerprint;
            if self
                .failed
                .is_some_and(|(failed, until, _)| failed == fingerprint && Instant::now() < until)
            {
                return Ok(false);
            }
            let Some(store) = &program.store else { return Ok(true) };
            let progress = program.access(coordinator).progress(store).await?.map(|(it, _)| it);
            let is_valid =
                |it: &Progress| it.is_valid(&coordinator.cache.current(), self.view, fingerprint);
            let Some(Progress { watermark, .. }) = progress.filter(is_valid) else {
                return Ok(true);
            };
            self.advance_slot(coordinator, watermark).await?;
            let from = Position { at: watermark, lsn: 0 };
            match position_at(coordinator, from, coordinator.timestamp().await?).await {
                Err(error) if error.sqlstate == SqlState::SNAPSHOT_TOO_OLD => Ok(true),
                reached => Ok(reached?.lsn > 0),
            }
        })
    }

    async fn advance_slot(
        &mut self,
        coordinator: &Coordinator,
        watermark: Timestamp,
    ) -> Result<(), Report> {
        let (passed, since) = *self.passed.get_or_insert_with(|| (watermark, Instant::now()));
        if since.elapsed() < SLOT_DELAY {
            return Ok(());
        }
        self.passed = None;
        let Some(mut slot) = slot_of(coordinator, self.view).filter(|it| it.restart.at < passed)
        else {
            return Ok(());
        };
        slot.restart.at = passed;
        propose(coordinator, StreamChange::Update { from: slot.pid, slot }).await
    }

    /// Applies changes, or rebuilds the view, or notes why neither can be done. The session is
    /// in the view's database, which has the view's state.
    pub fn step<'a>(
        &'a mut self,
        programs: &'a Programs,
        session: &'a mut SessionState,
    ) -> BoxFuture<'a, Result<(), Report>> {
        Box::pin(async move {
            let Some(program) = programs.of(&session.state(), self.view) else { return Ok(()) };
            let Some(store) = &program.store else { return Ok(()) };
            let mut step = Step { session, program: &program, store };
            let followed = step.follow().await;
            match step.end(followed).await {
                Ok(true) => return Ok(()),
                Err(error) if is_passing(&error) => return Err(error),
                // The terms of a join may fail for rows that never were there together.
                Err(error) => {
                    tracing::info!(view = program.sources.view.name, %error, "a view is rebuilt")
                }
                Ok(false) => {}
            }
            let built = step.build().await;
            let error = match step.end(built).await {
                Err(error) if !is_passing(&error) => error,
                built => return built.map(|_| self.failed = None),
            };
            let pause = self.failed.map_or(RETRY_MIN, |(.., last)| RETRY_MAX.min(2 * last));
            let noted = step.note_failure(&error).await;
            step.end(noted).await?;
            self.failed = Some((program.sources.fingerprint, Instant::now() + pause, pause));
            drop_slot(&step.session.coordinator, self.view).await?;
            Err(error)
        })
    }
}

impl Step<'_> {
    /// Commits if the work was done.
    async fn end(&mut self, done: Result<bool, Report>) -> Result<bool, Report> {
        let ended = end_implicit(self.session, matches!(done, Ok(true))).await;
        done.and_then(|done| ended.map(|()| done))
    }

    /// Begins the transaction by locking the progress, which it answers.
    async fn begin(&mut self) -> Result<Option<Progress>, Report> {
        let known = Access::of(self.session).progress(self.store).await?;
        self.session.open_block(true);
        let precondition =
            known.as_ref().map_or(Precondition::Absent, |it| Precondition::Version(it.1));
        self.put_progress(&self.progress(Timestamp::MIN, CatalogVersion(0)), precondition).await?;
        Ok(known.map(|(progress, _)| progress))
    }

    fn progress(&self, watermark: Timestamp, slot: CatalogVersion) -> Progress {
        Progress { watermark, fingerprint: self.program.sources.fingerprint, slot, error: None }
    }

    async fn note_failure(&mut self, error: &Report) -> Result<bool, Report> {
        self.begin().await?;
        let failed = Progress {
            error: Some(error.message.clone()),
            ..self.progress(Timestamp::MIN, CatalogVersion(0))
        };
        self.put_progress(&failed, Precondition::None).await.map(|()| true)
    }

    /// Applies the next changes. `false` if they do not tell what becomes of the rows.
    async fn follow(&mut self) -> Result<bool, Report> {
        let (sources, coordinator) = (&self.program.sources, Arc::clone(&self.session.coordinator));
        let is_valid = |it: &Progress| {
            it.is_valid(&coordinator.cache.current(), sources.view.oid, sources.fingerprint)
        };
        let Some(progress) = self.begin().await?.filter(is_valid) else { return Ok(false) };
        let plan = self.program.plan(self.session)?;
        let now = coordinator.snapshots.keep(coordinator.timestamp().await?);
        let mut tail = Tail::begin(&coordinator, sources, progress.watermark, now.at()).await?;
        let is_join = plan.definition.inputs.len() > 1;
        loop {
            let found = tail.step().await?;
            if found == Found::Gap || tail.bytes() > JOIN_BYTES_MAX {
                return Ok(false);
            }
            // A join reads its tables at the end of the changes, which must not be long ago.
            let is_enough =
                if is_join { tail.bytes() > JOIN_BYTES_MAX / 2 } else { tail.scanned > STEP_BYTES };
            let is_last = found == Found::End || (found == Found::Boundary && is_enough);
            if is_last || (!is_join && tail.bytes() > STEP_BYTES) {
                let snapshot = if is_join {
                    coordinator.snapshots.keep(tail.reached())
                } else {
                    Arc::clone(&now)
                };
                let changes: Vec<_> =
                    tail.changes.iter_mut().map(|changes| changes.take()).collect();
                let mut sum = Sum::new(sources, plan);
                if !sum.add_changes((self.session, &snapshot), &changes, JOIN_BYTES_MAX).await? {
                    return Ok(false);
                }
                self.apply(&mut sum).await?;
            }
            if is_last {
                break;
            }
        }
        self.put_progress(&self.progress(tail.reached(), progress.slot), Precondition::None)
            .await?;
        Ok(is_valid(&progress))
    }

    /// Computes all rows at a new snapshot.
    async fn build(&mut self) -> Result<bool, Report> {
        let (plan, coordinator) =
            (self.program.plan(self.session)?, Arc::clone(&self.session.coordinator));
        let slot = self.provide_slot().await?;
        self.begin().await?;
        self.clear(self.store.oid).await?;
        self.clear(self.program.sources.view.oid).await?;
        let snapshot = coordinator.snapshots.keep(coordinator.timestamp().await?);
        let mut sum = Sum::new(&self.program.sources, plan);
        let mut results = sum.begin_whole(self.session, &snapshot).await?;
        loop {
            let is_all = sum.add(&mut results, STEP_BYTES).await?;
            self.apply(&mut sum).await?;
            if is_all {
                return self
                    .put_progress(&self.progress(snapshot.at(), slot), Precondition::None)
                    .await
                    .map(|()| true);
            }
        }
    }

    /// The creation of a slot that has all changes from now on.
    async fn provide_slot(&mut self) -> Result<CatalogVersion, Report> {
        let (coordinator, view) = (&self.session.coordinator, self.program.sources.view.oid);
        coordinator.catch_up().await?;
        if let Some(slot) = slot_of(coordinator, view).filter(|slot| slot.is_ready && !slot.is_lost)
        {
            return Ok(slot.created);
        }
        let creating = async {
            drop_slot(coordinator, view).await?;
            let (name, database) = (Slot::name_for(view), self.session.connected.database_oid());
            let wish = Wish { name, database, consumer: Consumer::View(view), is_temporary: false };
            let (held, _) = Held::create(coordinator, wish, self.session.connected.pid).await?;
            let created = held.slot().created;
            held.release().await.map(|()| created)
        };
        // Another node may be at the same work.
        creating.await.map_err(|error| error.with(|fields| fields.retryable = true))
    }

    fn target(&self, table: Oid) -> Result<Arc<TargetTable>, Report> {
        let (view, storage) = (self.session.view(), self.program.sources.view.storage);
        let target = self.session.target_table(&view, table)?;
        target
            .filter(|it| table == self.store.oid || it.table.storage == storage)
            .ok_or_else(changed)
    }

    /// Removes all rows of the view, or all of the state but the progress.
    async fn clear(&mut self, table: Oid) -> Result<(), Report> {
        let mut left = KeyRange::all();
        loop {
            let target = self.target(table)?;
            let rows =
                Access::of(self.session).rows(&target.table, &left, (CLEARED_ROWS, false)).await?;
            let Some((last, _)) = rows.last() else { return Ok(()) };
            left.lo = successor(last);
            let mut removed = Vec::with_capacity(rows.len());
            for (key, row) in rows {
                if table != self.store.oid || !is_progress(self.store, &key)? {
                    removed.push((key, target.decode(&row.row)?));
                }
            }
            self.write_rows(&target, removed, false).await?;
        }
    }

    async fn apply(&mut self, sum: &mut Sum<'_>) -> Result<(), Report> {
        let Correction { removed, added, entries } =
            sum.correction(self.session, self.store, true).await?;
        // A unique index may see a value pass from one row to another.
        for (rows, is_added) in [(removed, false), (added, true)] {
            let view = self.target(self.program.sources.view.oid)?;
            let mut keyed = Vec::with_capacity(rows.len());
            for (row, id) in rows {
                let row = view.stored(row, Some(id));
                keyed.push((view.key(&row)?, row));
            }
            self.write_rows(&view, keyed, is_added).await?;
        }
        let (store, mut writes) = (self.target(self.store.oid)?, WriteSet::default());
        for (key, value) in entries {
            put((&mut writes, &store), (&key, value), Precondition::None)?;
        }
        self.write(&store, writes).await
    }

    /// Adds or removes stored rows. The functions that an index calls run as the view's owner.
    async fn write_rows(
        &mut self,
        target: &TargetTable,
        rows: Vec<(Bytes, Vec<Datum>)>,
        is_added: bool,
    ) -> Result<(), Report> {
        let mut writes = WriteSet::default();
        let mut add = |(key, row): &(Bytes, Vec<Datum>)| match is_added {
            true => target.add_insert(&mut writes, key.clone(), row),
            false => target.add_delete(&mut writes, key.clone(), row, Precondition::None),
        };
        if target.calls_routines {
            let mut owner = AsOwner::of(self.session, target.table.oid)?;
            for row in &rows {
                answering(&mut owner, target, |_| add(row)).await?;
            }
        } else {
            rows.iter().try_for_each(add)?;
        }
        self.write(target, writes).await
    }

    async fn put_progress(
        &mut self,
        progress: &Progress,
        precondition: Precondition,
    ) -> Result<(), Report> {
        let (store, mut writes) = (self.target(self.store.oid)?, WriteSet::default());
        put((&mut writes, &store), (PROGRESS_KEY, Some(packed(progress))), precondition)?;
        self.write(&store, writes).await
    }

    async fn write(&mut self, target: &TargetTable, mut writes: WriteSet) -> Result<(), Report> {
        while !writes.is_empty() {
            let mut piece = writes.take_piece().unwrap_or_else(|| std::mem::take(&mut writes));
            let wait = self.session.lock_wait();
            if let Some(refusal) = self.session.write(target.version, &mut piece, wait).await? {
                let (state, format) = (self.session.state(), self.session.settings.format());
                let duplicate = target.duplicate_error(&refusal, &state, format);
                return Err(duplicate
                    .filter(|_| target.table.oid != self.store.oid)
                    .unwrap_or_else(changed));
            }
        }
        Ok(())
    }
}

fn changed() -> Report {
    Report::new(
        SqlState::SERIALIZATION_FAILURE,
        "a materialized view has changed during its maintenance",
    )
}
