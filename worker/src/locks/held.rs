//! The set of locks that one owner holds: acquisition, release, and rollback to a savepoint.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{RelationId, ShardId, Timestamp, TransactionId};
use rpc::locks::{EndOfWait, LockMode, LockWait, ModeSet, WaitLimit};
use smallvec::SmallVec;
use storage::Engine;

use super::entry::Request;
use super::shard::LockId;
use super::{LockKey, LockTable, MANY, Owner};
use crate::error::{Result, WorkerError};

/// Locks of one owner; dropping it releases them.
#[derive(Debug)]
pub(crate) struct Held {
    table: Arc<LockTable>,
    owner: Owner,
    ids: SmallVec<[LockId; 4]>,
    /// Locks of which the owner wanted more than it had, and what it had.
    raised: Vec<(LockId, ModeSet)>,
    /// For each stage of a transaction that has taken some: how many of both there were before.
    stages: Vec<(u32, usize, usize)>,
    /// The owner, once it has [implicit](super::implicit) locks.
    loader: Option<TransactionId>,
    /// Whether its waits end at an [offer](super::early_release).
    pub(crate) may_depend: bool,
}

impl Held {
    /// No locks yet.
    pub(crate) fn new(table: &Arc<LockTable>, owner: Owner) -> Self {
        Self {
            table: Arc::clone(table),
            owner,
            ids: SmallVec::new(),
            raised: Vec::new(),
            stages: Vec::new(),
            loader: None,
            may_depend: false,
        }
    }

    /// Locks for a statement by itself, of a session (0: nobody's).
    pub(crate) fn for_statement(table: &Arc<LockTable>, session: i32) -> Self {
        Self::new(table, table.new_statement(session))
    }

    /// Whose they are.
    pub(crate) fn owner(&self) -> Owner {
        self.owner
    }

    /// Whether the owner has a lock in that mode or a stronger one.
    pub(crate) fn holds(&self, key: &LockKey, mode: LockMode) -> bool {
        self.table
            .holders(key)
            .iter()
            .any(|(owner, modes)| *owner == self.owner && modes.covers(mode))
    }

    /// Takes a lock if nobody is in the way; returns whether it could.
    pub(crate) fn take_free(&mut self, key: &LockKey, mode: LockMode) -> bool {
        let (id, mut shard) = self.table.shard_of(key);
        let request = shard.request(id, self.owner, mode);
        drop(shard);
        self.note(id, request)
    }

    /// The same for a row.
    pub(crate) fn take_free_row(
        &mut self,
        relation: RelationId,
        key: &[u8],
        mode: LockMode,
    ) -> bool {
        let (id, mut shard) = self.table.row_shard(relation, key);
        let request = shard.request(id, self.owner, mode);
        drop(shard);
        self.note(id, request)
    }

    /// Returns whether the owner has the lock.
    fn note(&mut self, id: LockId, request: Request) -> bool {
        match request {
            Request::Granted => self.ids.push(id),
            Request::Raised(before) => self.raised.push((id, before)),
            Request::Already | Request::Busy => {}
        }
        request != Request::Busy
    }

    /// Takes a lock, waiting as `wait` says. A lock that the owner has already is no wait.
    pub(crate) async fn take(
        &mut self,
        key: LockKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Result<()> {
        if self.take_free(&key, mode) {
            Ok(())
        } else {
            Box::pin(self.wait_for(key, mode, wait)).await
        }
    }

    async fn wait_for(&mut self, key: LockKey, mode: LockMode, wait: LockWait) -> Result<()> {
        let limit = match wait.limit {
            WaitLimit::No | WaitLimit::Skip => {
                return Err(WorkerError::LockNotAvailable(key.target()));
            }
            WaitLimit::Millis(limit) => Some(Duration::from_millis(u64::from(limit))),
            WaitLimit::Forever => None,
        };
        let id = self.table.id(&key);
        let before = self
            .table
            .holders(&key)
            .into_iter()
            .find(|(owner, _)| *owner == self.owner)
            .map(|(_, modes)| modes);
        let request = match self.table.enter(&key, id, self.owner, mode, wait, self.may_depend) {
            Err(done) => done,
            Ok(mut waiting) => {
                let woken = &mut waiting.woken;
                let answer = match limit {
                    Some(limit) => tokio::time::timeout(limit, woken)
                        .await
                        .map_err(|_| WorkerError::LockTimeout)?,
                    None => woken.await,
                };
                match answer {
                    Ok(Ok(())) => {}
                    Ok(Err(EndOfWait::Deadlock(detail))) => {
                        return Err(WorkerError::Deadlock { detail });
                    }
                    Ok(Err(EndOfWait::Canceled | EndOfWait::Overtake)) | Err(_) => {
                        return Err(WorkerError::WaitCanceled);
                    }
                }
                waiting.is_taken = true;
                before.map_or(Request::Granted, Request::Raised)
            }
        };
        self.note(id, request);
        Ok(())
    }

    /// How many locks it has in the table.
    pub(crate) fn count(&self) -> usize {
        self.ids.len()
    }

    /// Makes the locks after the first `kept` [implicit](super::implicit), where it can. One write
    /// has taken them, whose intents are stored in these places.
    pub(crate) fn make_implicit(
        &mut self,
        kept: usize,
        engine: &Arc<Engine>,
        places: BTreeSet<(RelationId, ShardId)>,
    ) {
        let Owner::Transaction(loader) = self.owner else { return };
        self.loader = Some(loader);
        self.table.implicit.add(loader, engine, places);
        let stays = |id: &LockId| !self.table.shard(*id).lock().remove_exclusive(*id, self.owner);
        let explicit: Vec<LockId> = self.ids.drain(kept..).filter(stays).collect();
        self.ids.extend(explicit);
    }

    /// Releases the implicit locks of the writes above `after`, which are undone.
    pub(crate) fn undo_implicit(&self, after: Timestamp) {
        for id in self.loader.iter().flat_map(|loader| self.table.implicit.undo(*loader, after)) {
            self.table.release(id, self.owner);
        }
    }

    /// Forgets locks that their owner has released otherwise, in one pass over all that it has.
    pub(crate) fn forget(&mut self, keys: impl Iterator<Item = LockKey>) {
        let gone: BTreeSet<u64> = keys.map(|key| self.table.id(&key).0).collect();
        self.ids.retain(|held| !gone.contains(&held.0));
    }

    /// Takes over the locks of another set of the same owner.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        assert_eq!(self.owner, other.owner, "locks never change their owner");
        if self.ids.len() >= MANY {
            for id in &other.ids {
                self.table.shard(*id).lock().lock_group(*id, self.owner);
            }
        }
        self.ids.append(&mut other.ids);
        self.raised.append(&mut other.raised);
    }

    /// As [`Self::absorb`], of locks that were taken in a stage of the transaction, which is not
    /// below the last one's.
    pub(crate) fn absorb_in(&mut self, stage: u32, other: Self) {
        let before = (self.ids.len(), self.raised.len());
        if (other.ids.is_empty() && other.raised.is_empty())
            || self.stages.last().is_some_and(|(last, ..)| *last >= stage)
        {
            return self.absorb(other);
        }
        self.stages.push((stage, before.0, before.1));
        self.absorb(other);
    }

    /// Lets go of what was taken in later stages than this.
    pub(crate) fn go_back(&mut self, stage: u32) {
        let first = self.stages.partition_point(|(taken, ..)| *taken <= stage);
        let Some(&(_, ids, raised)) = self.stages.get(first) else { return };
        self.stages.truncate(first);
        for (id, before) in self.raised.drain(raised..).rev() {
            self.table.at(id, |entry| entry.reduce(self.owner, before));
        }
        for id in self.ids.drain(ids..) {
            self.table.release(id, self.owner);
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(loader) = self.loader {
            self.ids.extend(self.table.implicit.end(loader));
        }
        for id in self.ids.drain(..) {
            self.table.release(id, self.owner);
        }
    }
}
