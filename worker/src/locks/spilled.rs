//! Spilled locks: a transaction that holds very many row locks keeps them in files.
//!
//! Locks that nobody else holds or wants are written with their modes, and then taken out of the
//! table. While there is such a transaction, a request for a free row looks for the row in its
//! files, and enters the lock again if it is there. A request of the holder itself enters nothing,
//! unless it wants a stronger mode. The search and the entry happen under the mutex of the lock's
//! shard.
//!
//! Files never change. Each lock has the number of the stage that took it, and a return to a
//! savepoint notes which numbers no longer count.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use batch::memory::HashRuns;
use common::error::Report;
use parking_lot::{Mutex, RwLock};
use rpc::locks::{LockMode, ModeSet};

use super::entry::{Entry, Owner};
use super::shard::{LockId, Shard};

/// The modes in which rows are locked. A file has one bit for each.
pub(super) const ROW_MODES: [LockMode; 4] =
    [LockMode::ForKeyShare, LockMode::ForShare, LockMode::ForNoKeyUpdate, LockMode::ForUpdate];

/// The transactions that have spilled locks. Locked after a shard.
#[derive(Debug, Default)]
pub(super) struct SpilledLocks {
    holders: RwLock<Vec<Holder>>,
    has_any: AtomicBool,
}

/// One lock, with the number of its stage among those of its holder.
#[derive(Clone, Copy)]
pub(super) struct SpilledLock {
    pub(super) id: LockId,
    pub(super) modes: ModeSet,
    pub(super) number: u32,
}

#[derive(Debug)]
struct Holder {
    owner: Owner,
    runs: HashRuns<64>,
    /// The numbers of the stages that were undone.
    undone: Vec<Range<u32>>,
    /// The locks that were entered again.
    restored: Mutex<Vec<(LockId, u32)>>,
}

impl SpilledLock {
    fn encode(self) -> u128 {
        let bit = |bits, mode: &LockMode| bits << 1 | u128::from(self.modes.contains(*mode));
        u128::from(self.id.0) << 64 | u128::from(self.number) << 32 | ROW_MODES.iter().fold(0, bit)
    }

    fn decode(entry: u128) -> Self {
        let held = ROW_MODES.iter().rev().enumerate().filter(|(bit, _)| entry >> bit & 1 == 1);
        let modes = held.fold(ModeSet::EMPTY, |modes, (_, mode)| modes.with(*mode));
        Self { id: LockId((entry >> 64) as u64), modes, number: (entry >> 32) as u32 }
    }
}

impl Holder {
    fn find(&self, id: LockId) -> Result<Option<SpilledLock>, Report> {
        let found = self.runs.get(u128::from(id.0) << 64)?.map(SpilledLock::decode);
        Ok(found.filter(|lock| !self.undone.iter().any(|undone| undone.contains(&lock.number))))
    }
}

impl SpilledLocks {
    /// Writes locks of an owner, which may leave the table afterwards. It blocks, but holds up no
    /// request. The owner makes no other call meanwhile.
    pub(super) fn add(&self, owner: Owner, locks: &[SpilledLock]) -> Result<(), Report> {
        let of_owner = |holder: &Holder| (holder.owner == owner).then(|| holder.runs.clone());
        let mut runs = self.holders.read().iter().find_map(of_owner).unwrap_or_default();
        runs.add(locks.iter().map(|lock| lock.encode()).collect())?;
        let mut holders = self.holders.write();
        self.has_any.store(true, Ordering::SeqCst);
        let Some(holder) = holders.iter_mut().find(|holder| holder.owner == owner) else {
            holders.push(Holder { owner, runs, undone: Vec::new(), restored: Mutex::default() });
            return Ok(());
        };
        // The files of merged runs are removed outside of the lock.
        std::mem::swap(&mut holder.runs, &mut runs);
        drop(holders);
        Ok(())
    }

    /// Enters the lock of a row into its shard if it is spilled, unless it covers the `request`.
    /// Returns whether it does. After an error nobody can tell who holds the lock.
    #[inline]
    pub(super) fn restore(
        &self,
        shard: &mut Shard,
        id: LockId,
        request: Option<(Owner, LockMode)>,
    ) -> Result<bool, Report> {
        if !self.has_any.load(Ordering::SeqCst) || shard.has(id) {
            return Ok(false);
        }
        for holder in self.holders.read().iter() {
            let Some(lock) = holder.find(id)? else { continue };
            if request.is_some_and(|(by, mode)| by == holder.owner && lock.modes.covers(mode)) {
                return Ok(true);
            }
            shard.insert(id, Entry::held_by(holder.owner, lock.modes));
            holder.restored.lock().push((id, lock.number));
            break;
        }
        Ok(false)
    }

    /// Returns the locks to release because the stages of these numbers are undone.
    pub(super) fn undo(&self, owner: Owner, numbers: Range<u32>) -> Vec<LockId> {
        let mut holders = self.holders.write();
        let Some(holder) = holders.iter_mut().find(|holder| holder.owner == owner) else {
            return Vec::new();
        };
        holder.undone.retain(|earlier| earlier.start < numbers.start);
        holder.undone.push(numbers.clone());
        let undone = holder.restored.get_mut().extract_if(.., |(_, of)| numbers.contains(of));
        undone.map(|(id, _)| id).collect()
    }

    /// Returns the locks to release because their owner has ended.
    pub(super) fn end(&self, owner: Owner) -> Vec<LockId> {
        let mut holders = self.holders.write();
        let ended: Vec<_> = holders.extract_if(.., |holder| holder.owner == owner).collect();
        self.has_any.store(!holders.is_empty(), Ordering::SeqCst);
        drop(holders);
        ended
            .into_iter()
            .flat_map(|holder| holder.restored.into_inner())
            .map(|(id, _)| id)
            .collect()
    }
}
