//! LOCK TABLE. Ordinary statements pay nothing for it while nobody uses it.
//!
//! A table is locked at each worker that has partitions of it, one worker after the other. Only the
//! modes that LOCK TABLE asks for are in the lock table; that a transaction writes the table is
//! known from [`crate::locks::writers`] already. So at one worker:
//!
//! 1. Who locks the table announces it ([`super::LockTable::announce_table`]). From now on every
//!    writer, and everybody who locks rows, takes ROW EXCLUSIVE or ROW SHARE on the table too
//!    ([`Core::enter_table`]), and so waits in the same queue as everybody else. A writer that has
//!    waited may have to begin again ([`LockWait::restarts`]), and so may one that arrives just
//!    after the holder's commit ([`super::past_holders`]).
//! 2. It enters ROW SHARE for those who have locked rows before, and takes its own mode in the lock
//!    table.
//! 3. A mode that no writer may be beside waits for the writers that were there before the
//!    announcement; they are entered before they look for announcements, so that one of both sees
//!    the other.
//!
//! Readers hold nothing: with versions of rows they disturb nobody, and who locks a table does not
//! wait for those that have begun. LOCK TABLE in the mode ACCESS EXCLUSIVE keeps later ones out
//! ([`Core::enter_to_read`]): they wait in the same queue, and then begin again, to see what was
//! done meanwhile.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use catalog::state::CatalogState;
use common::ids::{CatalogVersion, RelationId, Timestamp};
use rpc::locks::{EndOfWait, LockMode, LockTarget, LockWait, WaitLimit};
use rpc::worker_api::{LockTableRequest, PartitionWrites, ReadAt, ReadContext};
use smallvec::SmallVec;
use tokio::time::Instant;

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::announcement::AnnouncedTable;
use crate::locks::past_holders::Work;
use crate::locks::writers::{OLD_WRITERS_LIMIT, Writing};
use crate::locks::{Held, LockKey, Owner};
use crate::txn::participants::Participant;
use crate::txn::participants::unless_aborted;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::lock_table`].
    pub(crate) async fn lock_table(self: &Arc<Self>, request: LockTableRequest) -> Result<()> {
        let state = self.state(request.catalog_version).await?;
        let (participant, _turn) =
            self.turn(request.transaction, request.wait.session, request.is_known).await?;
        participant.refuse_late(request.stage)?;
        let owner = Owner::Transaction(request.transaction);
        let stops_writers = request.mode.conflicts().contains(LockMode::RowExclusive);
        let announce = || AnnouncedTable::new(&self.locks, request.relation, request.stops_readers);
        let announced = self.enter_unsealed(request.relation, announce).await?;
        // The sender does not know all the groups that it must ask.
        if self
            .cache
            .current()
            .partition_map(request.relation)
            .is_some_and(|map| map.has_moved_since(request.catalog_version))
        {
            return Err(WorkerError::StaleMap);
        }
        if state.partition_map(request.relation).is_some() {
            self.participants.enter_row_shares(request.relation);
        }
        let before = self.writers.next_number();
        let mut held = Held::new(&self.locks, owner);
        let locking = async {
            let key = LockKey::Table(request.relation);
            if request.wait.limit != WaitLimit::No
                || !self.take_now(&mut held, &key, request.mode).await?
            {
                held.take(key, request.mode, request.wait).await?;
            }
            if stops_writers {
                self.wait_for_writers(owner, before, request).await?;
            }
            Ok(())
        };
        unless_aborted(&participant, pin!(locking))
            .await
            .map_err(|error| error.naming_relation(&state))?;
        participant.keep(request.stage, held);
        participant.keep_table(request.stage, announced);
        participant.with_explicit_locks(|locks| {
            locks.add_table(request.stage, request.relation, request.mode, request.stops_readers)
        });
        Ok(())
    }

    /// Waits until nobody else writes the table who began before it was announced.
    async fn wait_for_writers(
        &self,
        owner: Owner,
        before: u64,
        request: LockTableRequest,
    ) -> Result<()> {
        let mut wait = None;
        let limit = match request.wait.limit {
            WaitLimit::Millis(limit) => {
                Some(Instant::now() + Duration::from_millis(u64::from(limit)))
            }
            WaitLimit::Forever | WaitLimit::No | WaitLimit::Skip => None,
        };
        loop {
            let left = self.writers.left();
            tokio::pin!(left);
            left.as_mut().enable();
            let present = self.writers.present(request.relation, before, owner);
            if present.is_empty() {
                return Ok(());
            }
            if matches!(request.wait.limit, WaitLimit::No | WaitLimit::Skip) {
                if self.await_outcomes(present.into_iter()).await {
                    continue;
                }
                return Err(WorkerError::LockNotAvailable(LockTarget::Table(request.relation)));
            }
            let target = LockTarget::Table(request.relation);
            let noted = wait.get_or_insert_with(|| {
                self.locks.note_wait(owner, target, request.mode, request.wait)
            });
            noted.set_blockers(present);
            let too_late = async {
                match limit {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = left => {}
                why = noted.ended() => return Err(match why {
                    EndOfWait::Deadlock(detail) => WorkerError::Deadlock { detail },
                    EndOfWait::Canceled | EndOfWait::Overtake => WorkerError::WaitCanceled,
                }),
                () = too_late => return Err(WorkerError::LockTimeout),
            }
        }
    }

    /// Takes what a statement holds of the tables that it writes or locks rows of, where an owner
    /// has announced to lock them.
    pub(crate) async fn enter_table(
        &self,
        relation: RelationId,
        mode: LockMode,
        held: &mut Held,
        wait: LockWait,
    ) -> Result<()> {
        if !self.must_enter_table(relation, held.owner()) {
            return Ok(());
        }
        Box::pin(self.queue_for_table(relation, mode, held, wait)).await
    }

    async fn queue_for_table(
        &self,
        relation: RelationId,
        mode: LockMode,
        held: &mut Held,
        wait: LockWait,
    ) -> Result<()> {
        let key = LockKey::Table(relation);
        // The holder may be the session's own last transaction, whose outcome is on the way.
        if self.take_now(held, &key, mode).await? {
            return Ok(());
        }
        // SKIP LOCKED and NOWAIT are about rows.
        let wait = if matches!(wait.limit, WaitLimit::No | WaitLimit::Skip) {
            wait.with_limit(WaitLimit::Forever)
        } else {
            wait
        };
        held.take(key, mode, wait).await?;
        if wait.restarts { Err(WorkerError::TableWaited) } else { Ok(()) }
    }

    /// Whether a statement that has entered a table must begin again, because a holder of its lock
    /// has committed since the statement began.
    pub(crate) fn has_missed_holder(
        &self,
        wanted: (RelationId, LockMode),
        version: CatalogVersion,
        wait: LockWait,
    ) -> bool {
        wait.restarts && self.past_holders.is_missed(wanted, version, wait.read_at)
    }

    /// Refuses such a statement. It gets the lock first, so that its next attempt misses nobody.
    pub(crate) async fn refuse_after_holder(
        &self,
        (relation, mode): (RelationId, LockMode),
        held: &mut Held,
        wait: LockWait,
    ) -> WorkerError {
        let queued = Box::pin(self.queue_for_table(relation, mode, held, wait)).await;
        queued.err().unwrap_or(WorkerError::TableWaited)
    }

    /// Notes the work of a committing transaction for the tables that it has locked.
    pub(crate) fn note_holder(&self, participant: &Participant, work: Work) {
        for (relation, mode) in participant.with_explicit_locks(|locks| locks.tables()) {
            // A table that only stands for many locked rows has kept nobody out.
            if participant.with_held(|held| held.holds(&LockKey::Table(relation), mode)) {
                let state = self.cache.peek();
                let exists = |it| state.partition_map(it).is_some();
                self.past_holders.note((relation, mode), work, exists);
            }
        }
    }

    /// Waits for whoever keeps readers from a table. A snapshot from before that may be too old for
    /// what the reader expects to see.
    pub(crate) async fn enter_to_read(
        &self,
        relation: RelationId,
        context: &ReadContext,
    ) -> Result<()> {
        if !self.locks.is_table_closed(relation) {
            return Ok(());
        }
        let mut held = match context.own {
            Some(own) => Held::new(&self.locks, Owner::Transaction(own.transaction)),
            None => Held::for_statement(&self.locks, context.wait.session),
        };
        let key = LockKey::Table(relation);
        if held.take_free(&key, LockMode::AccessShare) {
            return Ok(());
        }
        Box::pin(held.take(key, LockMode::AccessShare, context.wait))
            .await
            .map_err(|error| error.naming_relation(&self.cache.current()))?;
        if matches!(context.at, ReadAt::Snapshot(_)) { Err(WorkerError::StaleMap) } else { Ok(()) }
    }

    /// Whether a writer must take the table's lock: not one who has written the table before it was
    /// announced, for whom the other waits.
    fn must_enter_table(&self, relation: RelationId, owner: Owner) -> bool {
        self.locks.is_table_announced(relation) && !self.writers.is_present(relation, owner)
    }

    /// Admits writes of a transaction, which stays a writer of their relations until it ends or
    /// returns to an earlier stage. One that is a writer of them already is not entered again.
    pub(crate) async fn admit_participant(
        &self,
        participant: &Participant,
        (version, stage): (CatalogVersion, u32),
        writes: &[PartitionWrites],
        held: &mut Held,
        wait: LockWait,
    ) -> Result<Arc<CatalogState>> {
        if !participant.is_writer_of(writes) {
            let (state, writing) = self.admit_writes(version, writes, held, wait).await?;
            participant.keep_writing(stage, writing);
            return Ok(state);
        }
        let partitions: SmallVec<_, 4> = writes.iter().map(|part| part.partition.id).collect();
        self.await_version(version).await?;
        self.use_partitions(held.owner(), &partitions).await?;
        let state = self.cache.current();
        for part in writes {
            self.refuse_in_doubt(part.relation, Timestamp::MAX)?;
            self.check_writable(&state, part.relation, part.partition)?;
        }
        Ok(state)
    }

    /// Enters a writer of these partitions, if they are this worker's, and into the queues of
    /// tables that an owner locks.
    pub(crate) async fn admit_writes(
        &self,
        version: CatalogVersion,
        writes: &[PartitionWrites],
        held: &mut Held,
        wait: LockWait,
    ) -> Result<(Arc<CatalogState>, Writing)> {
        self.catch_up_once().await?;
        self.await_version(version).await?;
        loop {
            for part in writes {
                // Its locks would be waited for in vain.
                self.refuse_in_doubt(part.relation, Timestamp::MAX)?;
                self.enter_table(part.relation, LockMode::RowExclusive, held, wait).await?;
            }
            let owner = held.owner();
            let (state, writing) =
                self.writers.enter(&self.cache, writes.iter().map(|part| part.relation), owner);
            // Announced between the look and the entering: once more, or each would wait for the
            // other.
            let is_late = |relation: &RelationId| {
                self.locks.is_table_announced(*relation)
                    && !writing.was_present(*relation, owner)
                    && !held.holds(&LockKey::Table(*relation), LockMode::RowExclusive)
            };
            if writing.relations().iter().any(is_late) {
                continue;
            }
            writing.wait_for_builds(OLD_WRITERS_LIMIT).await?;
            let partitions: SmallVec<_, 4> = writes.iter().map(|part| part.partition.id).collect();
            if !self.try_use(owner, &partitions) {
                drop(writing);
                self.await_use(&partitions).await?;
                continue;
            }
            let newest = self.cache.peek();
            for part in writes {
                self.check_writable(&newest, part.relation, part.partition)?;
            }
            drop(newest);
            let mut wanted = writes.iter().map(|part| (part.relation, LockMode::RowExclusive));
            if let Some(missed) = wanted.find(|it| self.has_missed_holder(*it, version, wait)) {
                drop(writing);
                return Err(self.refuse_after_holder(missed, held, wait).await);
            }
            return Ok((state, writing));
        }
    }
}
