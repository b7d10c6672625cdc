//! Recovery of transactions that its log has left undecided, after a restart or a
//! failover.

use crate::read::read;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use rpc::catalog_api::Undecided;
use rpc::locks::LockMode;
use storage::{RecoveredTransaction, TransactionState};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::{Held, LockKey, Owner};
use crate::txn::explicit_locks::ExplicitLocks;
use crate::txn::participants::{Participant, Phase};
use crate::txn::protocol::{LAST_STAGE, abort_frame};

/// When a recovered participant was last heard of. Its decision may have been lost, so it asks for
/// the outcome at once.
pub(crate) const NEVER_HEARD: Duration = Duration::ZERO;
/// How many undecided transactions a report names.
const UNDECIDED_MAX: usize = 4096;

impl Core {
    /// Takes up what was open when the worker stopped: transactions without a prepare are aborted,
    /// the others get their locks back.
    pub(crate) async fn recover_transactions(self: &Arc<Self>) -> Result<()> {
        let (mut prepared, mut locked) = (Vec::new(), Vec::new());
        let engine = Arc::clone(&self.engine);
        for recovered in read(false, move || Ok(engine.recovered()?)).await? {
            match &recovered.state {
                TransactionState::Open => {
                    self.participants.forbid(recovered.id);
                    self.pipeline.defer(abort_frame(recovered.id));
                }
                TransactionState::Prepared { at, participants } => {
                    let participant =
                        self.participants.enter(recovered.id, NEVER_HEARD, || true)?;
                    locked.extend(self.recover_explicit_locks(&participant)?);
                    participant.keep_entered(self.validator.enter_recovered(recovered.id));
                    participant.set_written();
                    participant.set_participants(participants.clone());
                    participant.set_phase(Phase::Prepared(*at));
                    prepared.push((participant, recovered));
                }
                TransactionState::Committed(_)
                | TransactionState::Aborted
                | TransactionState::Unknown => {}
            }
        }
        for (participant, recovered) in prepared {
            self.recover_write_locks(&participant, recovered, &locked)?;
        }
        // A worker whose disk is full starts all the same, and serves reads.
        self.pipeline.write_deferred().await;
        Ok(())
    }

    /// Returns the rows that it has locked.
    fn recover_explicit_locks(
        &self,
        participant: &Participant,
    ) -> Result<Vec<(RelationId, Bytes)>> {
        let locks = ExplicitLocks::load(&self.engine, participant.id)?;
        let mut held = Held::new(&self.locks, Owner::Transaction(participant.id));
        for table in locks.retake(&self.locks, &mut held) {
            participant.keep_table(LAST_STAGE, table);
        }
        participant.keep(LAST_STAGE, held);
        let rows = locks.rows().collect();
        participant.with_explicit_locks(|explicit| *explicit = locks);
        Ok(rows)
    }

    /// The log does not say whether a write left the row's key alone. It did where another
    /// transaction holds FOR KEY SHARE, so these locks are taken after all explicit ones.
    ///
    /// The intents of a very large transaction are its locks. Nobody looks for the intent of a row
    /// that is `locked` explicitly, so those are taken here.
    fn recover_write_locks(
        &self,
        participant: &Participant,
        RecoveredTransaction { mut keys, places, .. }: RecoveredTransaction,
        locked: &[(RelationId, Bytes)],
    ) -> Result<()> {
        let owner = Owner::Transaction(participant.id);
        let mut held = Held::new(&self.locks, owner);
        let mut relations = BTreeSet::new();
        for &(place, shard) in &places {
            relations.insert(place);
            for (relation, key) in locked.iter().filter(|(relation, _)| *relation == place) {
                let intent = self.engine.view(shard).intent(*relation, key, participant.id)?;
                keys.extend(intent.map(|_| (shard, *relation, key.clone())));
            }
        }
        for (_, relation, key) in keys {
            relations.insert(relation);
            let key = LockKey::row(relation, key);
            if !held.take_free(&key, LockMode::ForUpdate)
                && !held.take_free(&key, LockMode::ForNoKeyUpdate)
            {
                tracing::error!(id = %participant.id, "a key has two undecided writers");
            }
        }
        participant.keep(LAST_STAGE, held);
        if !places.is_empty() {
            participant.with_held(|held| held.make_implicit(held.count(), &self.engine, places));
        }
        // LOCK TABLE and new indexes wait for it, as for any writer.
        let state = self.cache.current();
        let has_map = |relation: &RelationId| state.partition_map(*relation).is_some();
        participant.keep_writing(
            LAST_STAGE,
            self.writers.enter(&self.cache, relations.into_iter().filter(has_map), owner).1,
        );
        Ok(())
    }

    /// A timestamp below which every prepare of this worker has a durable decision. The oracle has
    /// passed `now`.
    pub(crate) async fn decided_up_to(&self, now: Timestamp) -> Result<Timestamp> {
        Ok(self.decisions(now).await?.0)
    }

    /// The same, with the prepares that hold it back.
    pub(crate) async fn decisions(&self, now: Timestamp) -> Result<(Timestamp, Undecided)> {
        // Prepares at or below it are applied then; later ones are above it.
        self.pipeline.settle(now).await;
        let undecided = self.participants.all().into_iter().filter_map(|participant| {
            match self.engine.transaction_state(participant.id) {
                TransactionState::Prepared { at, .. } => Some((at, participant.id)),
                TransactionState::Open
                | TransactionState::Committed(_)
                | TransactionState::Aborted
                | TransactionState::Unknown => None,
            }
        });
        let mut undecided: Vec<_> = undecided.filter(|(at, _)| *at < now).collect();
        undecided.sort_unstable();
        let time_of = |position: usize| undecided.get(position).map_or(now, |(at, _)| *at);
        let (up_to, below) = (time_of(0), time_of(UNDECIDED_MAX));
        let transactions = undecided.iter().take(UNDECIDED_MAX).map(|(_, id)| *id).collect();
        // Decisions are appended without a sync. After a crash this worker would ask for one that
        // the others have forgotten.
        self.pipeline.sync().await?;
        self.pipeline.confirm().await?;
        if self.pipeline.has_doubts() {
            return Err(WorkerError::InDoubt);
        }
        Ok((up_to, Undecided { below, transactions }))
    }
}
