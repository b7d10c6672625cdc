//! The set of locks that one owner holds: acquisition, release, and rollback to a savepoint.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{RelationId, ShardId, Timestamp, TransactionId};
use rpc::locks::{EndOfWait, LockMode, LockWait, ModeSet, WaitLimit};
use smallvec::SmallVec;
use storage::Engine;

use super::entry::Request;
use super::shard::LockId;
use super::spilled::{ROW_MODES, SpilledLock};
use super::{LockKey, LockTable, Owner};
use crate::error::{Result, WorkerError};

/// Locks of one owner; dropping it releases them.
#[derive(Debug)]
pub(crate) struct Held {
    table: Arc<LockTable>,
    owner: Owner,
    ids: SmallVec<LockId, 4>,
    /// Locks of which the owner wanted more than it had, and what it had.
    raised: Vec<(LockId, ModeSet)>,
    /// The stages of a transaction that have taken some.
    stages: Vec<Stage>,
    /// How many there have been, including the undone ones.
    stage_count: u32,
    /// Once it has tried to [spill](super::spilled).
    spills: Option<Spills>,
    /// The owner, once it has [implicit](super::implicit) locks.
    loader: Option<TransactionId>,
    /// Whether its waits end at an [offer](super::early_release).
    pub(crate) may_depend: bool,
}

#[derive(Clone, Copy, Debug)]
struct Stage {
    stage: u32,
    /// Its position among all that the owner has had, from 1.
    number: u32,
    /// How many locks, and how many raised ones, there were before it.
    ids: usize,
    raised: usize,
}

#[derive(Clone, Copy, Debug)]
struct Spills {
    /// No spilled lock that still counts is of a stage with a higher number.
    number_max: u32,
    /// How many locks the last spill has left in the table.
    left: usize,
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
            stage_count: 0,
            spills: None,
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
        if let LockKey::Row { relation, key } = key {
            return self.take_free_row(*relation, key, mode);
        }
        let id = self.table.id(key);
        let request = self.table.shard(id).lock().request(id, self.owner, mode);
        self.note(id, request)
    }

    /// The same for a row.
    pub(crate) fn take_free_row(
        &mut self,
        relation: RelationId,
        key: &[u8],
        mode: LockMode,
    ) -> bool {
        let (id, request) = self.table.request_row((relation, key), self.owner, mode);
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
        self.table.require_readable(&key)?;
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
        let request = match self.table.enter(&key, id, self.owner, mode, wait, self.may_depend)? {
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

    /// Whether it has more locks than this, or has had to spill some.
    pub(crate) fn has_more_than(&self, count: usize) -> bool {
        self.ids.len() > count || self.spills.is_some()
    }

    /// How many locks it has taken since it last spilled.
    pub(crate) fn count_since_spill(&self) -> usize {
        self.ids.len().saturating_sub(self.spills.map_or(0, |spills| spills.left))
    }

    /// [Spills](super::spilled) the row locks that it holds alone and has not raised. It blocks.
    /// Locks that cannot be written stay in the table.
    pub(crate) fn spill(&mut self) {
        let (table, owner) = (&self.table, self.owner);
        let raised: HashSet<LockId> = self.raised.iter().map(|(id, _)| *id).collect();
        let is_of_row = |modes: &ModeSet| modes.modes().all(|mode| ROW_MODES.contains(&mode));
        let spillable = |(at, id): (usize, &LockId)| {
            let modes = table.shard(*id).lock().held_alone_by(*id, owner).filter(is_of_row)?;
            let stage = self.stages[..self.stages.partition_point(|it| it.ids <= at)].last();
            let number = stage.map_or(0, |stage| stage.number);
            (!raised.contains(id)).then_some(SpilledLock { id: *id, modes, number })
        };
        let mut locks: Vec<_> = self.ids.iter().enumerate().filter_map(spillable).collect();
        if let Err(error) = table.spilled.add(owner, &locks) {
            tracing::warn!(%error, "the locks of a large transaction stay in memory");
            locks.clear();
        }
        // A lock that another owner has asked for meanwhile stays in the table as well.
        let (mut locks, mut stages) = (locks.iter().peekable(), self.stages.iter_mut().peekable());
        let mut left = SmallVec::new();
        for (at, id) in self.ids.iter().enumerate() {
            while let Some(stage) = stages.next_if(|stage| stage.ids <= at) {
                stage.ids = left.len();
            }
            let is_written = locks.next_if(|lock| lock.id == *id).is_some();
            if !is_written || !table.shard(*id).lock().remove_held_alone(*id, owner, |_| true) {
                left.push(*id);
            }
        }
        stages.for_each(|stage| stage.ids = left.len());
        self.spills = Some(Spills { number_max: self.stage_count, left: left.len() });
        self.ids = left;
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
        let is_exclusive = |modes: ModeSet| modes.contains(LockMode::ForUpdate);
        let stays = |id: &LockId| {
            !self.table.shard(*id).lock().remove_held_alone(*id, self.owner, is_exclusive)
        };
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
        self.ids.append(&mut other.ids);
        self.raised.append(&mut other.raised);
    }

    /// As [`Self::absorb`], of locks that were taken in a stage of the transaction, which is not
    /// below the last one's.
    pub(crate) fn absorb_in(&mut self, stage: u32, other: Self) {
        if (other.ids.is_empty() && other.raised.is_empty())
            || self.stages.last().is_some_and(|last| last.stage >= stage)
        {
            return self.absorb(other);
        }
        self.stage_count += 1;
        let (number, ids, raised) = (self.stage_count, self.ids.len(), self.raised.len());
        self.stages.push(Stage { stage, number, ids, raised });
        self.absorb(other);
    }

    /// Lets go of what was taken in later stages than this.
    pub(crate) fn go_back(&mut self, stage: u32) {
        let first = self.stages.partition_point(|taken| taken.stage <= stage);
        let Some(&Stage { number, ids, raised, .. }) = self.stages.get(first) else { return };
        self.stages.truncate(first);
        if let Some(spills) = self.spills.as_mut().filter(|spills| number <= spills.number_max) {
            self.ids.extend(self.table.spilled.undo(self.owner, number..self.stage_count + 1));
            *spills = Spills { number_max: number - 1, left: ids };
        }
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
        if self.spills.is_some() {
            self.ids.extend(self.table.spilled.end(self.owner));
        }
        for id in self.ids.drain(..) {
            self.table.release(id, self.owner);
        }
    }
}
