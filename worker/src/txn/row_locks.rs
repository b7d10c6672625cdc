//! Row locks that a transaction asks for by key.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::Timestamp;
use rpc::locks::{LockMode, WaitLimit};
use rpc::worker_api::{FoundRow, LockRequest, LockedRow, PartitionWrites};

use crate::core::Core;
use crate::error::Result;
use crate::locks::{Held, LockKey, Owner};
use crate::txn::participants::{Dependency, Participant, unless_aborted};

/// How long a request that does not wait for locks waits for the outcome of a commit that is under
/// way.
const OUTCOME_PATIENCE: Duration = Duration::from_millis(200);
/// How often a lock that is not waited for is tried again after the outcome of one that had it.
const OUTCOMES_MAX: u32 = 5;

/// Why rows are locked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// The lock itself matters, so a prepare saves it.
    Hold,
    /// The rows are written later, and recovery takes their locks from the writes.
    Write,
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::lock`] and [`rpc::worker_api::WorkerApi::lock_to_write`].
    pub(crate) async fn lock(
        self: &Arc<Self>,
        mut request: LockRequest,
        purpose: Purpose,
    ) -> Result<Vec<LockedRow>> {
        self.await_version(request.catalog_version).await?;
        self.check(&self.cache.peek(), request.relation, request.partition)?;
        self.refuse_in_doubt(request.relation, Timestamp::MAX)?;
        let turn = self
            .dependent_turn(request.transaction, request.wait.session, request.is_known)
            .await?;
        let (participant, _turn) = self.spill_locks(turn).await?;
        participant.refuse_late(request.stage)?;
        let is_asked = |Dependency { row: (relation, key), .. }: &Dependency| {
            *relation == request.relation && request.keys.contains(key)
        };
        if participant.dependencies.lock().iter().any(is_asked) {
            self.await_dependencies(&participant).await?;
        }
        let mut held = Held::new(&self.locks, Owner::Transaction(request.transaction));
        let may_depend = request.may_depend
            && request.mode == LockMode::ForNoKeyUpdate
            && request.keys.len() == 1;
        held.may_depend = may_depend;
        let taking = async {
            self.use_partitions(held.owner(), &[request.partition.id]).await?;
            if purpose == Purpose::Write {
                self.admit_writer(&participant, &request, &mut held).await?;
            } else if !request.keys.is_empty() {
                participant.note_row_share(request.stage, request.relation);
            }
            self.take_rows(&request, &mut held).await
        };
        let taken = unless_aborted(&participant, pin!(taking)).await;
        participant.keep(request.stage, held);
        let is_locked = taken.map_err(|error| error.naming_relation(&self.cache.current()))?;
        let (mut keys, mut locked) = (std::mem::take(&mut request.keys), is_locked.iter());
        keys.retain(|_| locked.next() == Some(&true));
        let offered = keys
            .first()
            .filter(|_| may_depend)
            .and_then(|key| self.take_offer(&participant, request.relation, key));
        if purpose == Purpose::Hold {
            participant.with_explicit_locks(|locks| {
                locks.add_rows(request.stage, request.relation, request.mode, &keys)
            });
        }
        // Who was waited for may have changed the table.
        self.check_writable(&self.cache.peek(), request.relation, request.partition)?;
        if let Some(row) = offered {
            return Ok(vec![LockedRow::Found(FoundRow { version: Timestamp::MAX, row })]);
        }
        let mut found = self.get_locked(&request, keys).await?.into_iter();
        let row = |is_locked: &bool| {
            if *is_locked {
                found.next().flatten().map_or(LockedRow::Missing, LockedRow::Found)
            } else {
                LockedRow::Skipped
            }
        };
        Ok(is_locked.iter().map(row).collect())
    }

    async fn admit_writer(
        &self,
        participant: &Participant,
        request: &LockRequest,
        held: &mut Held,
    ) -> Result<()> {
        let part = PartitionWrites {
            relation: request.relation,
            partition: request.partition,
            writes: Vec::new(),
            constraint: None,
        };
        self.admit_participant(
            participant,
            (request.catalog_version, request.stage),
            &[part],
            held,
            request.wait,
        )
        .await
        .map(drop)
    }

    /// Locks the rows of a request; returns which ones it has.
    async fn take_rows(
        self: &Arc<Self>,
        request: &LockRequest,
        held: &mut Held,
    ) -> Result<Vec<bool>> {
        let key_of = |key: &Bytes| LockKey::row(request.relation, key.clone());
        self.enter_table(request.relation, LockMode::RowShare, held, request.wait).await?;
        let table = (request.relation, LockMode::RowShare);
        if self.has_missed_holder(table, request.catalog_version, request.wait) {
            return Err(self.refuse_after_holder(table, held, request.wait).await);
        }
        if let [only] = &request.keys[..]
            && request.rows_max.is_none()
            && held.take_free_row(request.relation, only, request.mode)
        {
            return Ok(vec![true]);
        }
        if request.wait.limit == WaitLimit::Skip {
            let mut left = request.rows_max.unwrap_or(u32::MAX);
            let mut is_locked = vec![false; request.keys.len()];
            for (key, is_locked) in request.keys.iter().zip(&mut is_locked) {
                *is_locked = left > 0 && self.take_now(held, &key_of(key), request.mode).await?;
                left -= u32::from(*is_locked);
            }
            return Ok(is_locked);
        }
        let mut keys: Vec<_> = request.keys.iter().map(key_of).collect();
        keys.sort_unstable();
        keys.dedup();
        for key in keys {
            if request.wait.limit == WaitLimit::No
                && self.take_now(held, &key, request.mode).await?
            {
                continue;
            }
            held.take(key, request.mode, request.wait).await?;
        }
        Ok(vec![true; request.keys.len()])
    }

    /// Takes a lock without waiting for its holder; but one that has prepared may have
    /// committed already, for all that its client knows, and its outcome is on the way.
    pub(crate) async fn take_now(
        &self,
        held: &mut Held,
        key: &LockKey,
        mode: LockMode,
    ) -> Result<bool> {
        for _ in 0..OUTCOMES_MAX {
            if held.take_free(key, mode) {
                return Ok(true);
            }
            self.locks.require_readable(key)?;
            let holders = self.locks.holders(key).into_iter().map(|(owner, _)| owner);
            if !Box::pin(self.await_outcomes(holders)).await {
                return Ok(false);
            }
        }
        Ok(false)
    }

    /// Waits, not for long, for the outcomes of those that have prepared; returns whether one of
    /// them has ended.
    pub(crate) async fn await_outcomes(&self, owners: impl Iterator<Item = Owner>) -> bool {
        let ids = owners
            .filter_map(|owner| if let Owner::Transaction(id) = owner { Some(id) } else { None });
        let prepared: Vec<_> = ids
            .filter_map(|id| self.participants.get(id))
            .filter(|participant| participant.may_be_acknowledged())
            .collect();
        if prepared.is_empty() {
            return false;
        }
        let ended =
            futures::future::join_all(prepared.iter().map(|participant| participant.ended()));
        tokio::time::timeout(OUTCOME_PATIENCE, ended).await.is_ok()
    }
}
