//! Giving disk space back, and going on with a base whose file has failed.
//!
//! redb reuses the pages of removed versions, but its file hardly shrinks. So a base is
//! *rewritten*: copied to a new file, which replaces the old one while readers finish on
//! that. Appends go on meanwhile, and checkpoints wait for one base at a time. A base is rewritten
//! when a good part of it was dropped, when space is tight and anything much was removed, and on
//! request. If the disk has no room for the copy, holes are punched in the file where its free
//! pages are.

use std::sync::atomic::Ordering;
use std::time::Duration;

use common::ids::ShardId;

use crate::base::{Base, BaseState, DROPPED, REMOVED};
use crate::engine::Shared;
use crate::engine::checkpoint::Checkpointer;
use crate::error::StorageError;
use crate::flush::{self, Rules};
use crate::memtable::Dropped;

/// Drops of this much in all shards, or this many in one, cause a checkpoint.
const DROPPED_BYTES_MIN: usize = 1 << 20;
const DROPS_MAX: usize = 256;
/// No base is shrunk by itself for less than this.
const GAIN_BYTES_MIN: u64 = 64 << 10;
/// A base is shrunk when this part of it was dropped; while space is tight, when the second part
/// was removed in any way.
const DROPPED_PART: u64 = 8;
const REMOVED_PART: u64 = 64;
/// How long the readers of an earlier opening of a file are waited for.
const READER_PAUSE: Duration = Duration::from_millis(10);
const READER_PAUSES_MAX: u32 = 100;

impl Shared {
    /// Whether drops since the last checkpoint are worth one.
    pub(crate) fn has_dropped_much(&self) -> bool {
        let mut bytes = 0;
        for shard in &self.shards {
            let layers = shard.layers.load_full();
            let drops = layers.active.drops();
            bytes += layers.active.dropped_bytes();
            for (dropped, base) in
                drops.iter().filter(|dropped| !dropped.is_empty()).zip(layers.base.iter().cycle())
            {
                let missing = DROPPED_BYTES_MIN.saturating_sub(bytes);
                bytes += base
                    .bytes_in(dropped.relation, &dropped.lo, dropped.hi.as_deref(), missing)
                    .unwrap_or(missing);
            }
            if bytes >= DROPPED_BYTES_MIN || drops.len() >= DROPS_MAX {
                return true;
            }
        }
        false
    }

    /// Removes dropped ranges from a base: in place, or by a rewrite if one would be due afterwards
    /// or the ranges have a damaged page.
    pub(crate) fn remove_dropped(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
        drops: &[Dropped],
        rules: &Rules<'_>,
    ) -> Result<(), StorageError> {
        if drops.is_empty() || !checkpointer.bases.contains_key(&id) {
            return Ok(());
        }
        self.reopen_if_failed(checkpointer, id)?;
        let (view, allocated) =
            (checkpointer.bases[&id].view()?, checkpointer.bases[&id].allocated()?);
        let sizes = drops.iter().filter(|dropped| !dropped.is_empty());
        let sizes = sizes.map(|dropped| {
            view.bytes_in(dropped.relation, &dropped.lo, dropped.hi.as_deref(), usize::MAX)
        });
        let dropped = sizes.sum::<Result<usize, _>>().map(|bytes| bytes as u64);
        drop(view);
        match dropped {
            Ok(0) => return Ok(()),
            Ok(bytes)
                if is_much_dropped(bytes, allocated)
                    && self.has_room_for_copy(allocated.saturating_sub(bytes)) =>
            {
                match self.rewrite(checkpointer, id, drops) {
                    Err(error) if error.is_damage() || error.is_disk_full() => {}
                    result => return result,
                }
            }
            Ok(_) => {}
            Err(_) => return self.rewrite(checkpointer, id, drops),
        }
        self.with_base(checkpointer, id, |base, publish| {
            flush::drop_ranges(base, drops, rules, publish)
        })
    }

    /// Whether a copy of about that size leaves as much again free.
    fn has_room_for_copy(&self, bytes: u64) -> bool {
        bytes <= self.space.measure() / 2
    }

    /// What follows a checkpoint: a sweep, and the shrinking that is due. Returns whether more
    /// stale keys wait.
    pub(crate) fn tidy(&self) -> Result<bool, StorageError> {
        let swept = {
            let mut checkpointer = self.checkpointer.lock();
            let swept = self.sweep(&mut checkpointer).inspect_err(|error| self.space.note(error));
            self.forget(&mut checkpointer).and(swept)
        };
        let shrunk = self.shrink_bases();
        swept.and_then(|more| shrunk.map(|()| more))
    }

    /// See [`crate::Engine::compact`].
    pub(crate) fn compact(&self) -> Result<(), StorageError> {
        let flushed = self.run_checkpoint();
        while self.sweep(&mut self.checkpointer.lock())? {
            if self.shut.load(Ordering::Acquire) {
                return Err(StorageError::ShutDown);
            }
        }
        self.shrink_where(|state, _| state.removed > 0)?;
        // There may be room for it now.
        flushed.or_else(|_| self.run_checkpoint())
    }

    /// Shrinks the bases for which that is due.
    pub(crate) fn shrink_bases(&self) -> Result<(), StorageError> {
        let is_tight = self.space.is_tight()
            || self.space.room_for_checkpoint() < self.frozen_bytes.load(Ordering::Acquire) as u64;
        self.shrink_where(|state, allocated| {
            is_much_dropped(state.dropped, allocated)
                || (is_tight && state.removed >= GAIN_BYTES_MIN.max(allocated / REMOVED_PART))
        })
    }

    /// Shrinks each base for which `is_due` says so, given its state and its disk space.
    fn shrink_where(&self, is_due: impl Fn(BaseState, u64) -> bool) -> Result<(), StorageError> {
        let ids: Vec<_> = self.checkpointer.lock().bases.keys().copied().collect();
        let shrink = |id| {
            let mut checkpointer = self.checkpointer.lock();
            self.reopen_if_failed(&mut checkpointer, id)?;
            let base = &checkpointer.bases[&id];
            let result = if is_due(base.state()?, base.allocated()?) {
                self.shrink(&mut checkpointer, id)
            } else {
                Ok(())
            };
            parking_lot::MutexGuard::unlock_fair(checkpointer);
            result
        };
        let results: Vec<_> = ids.into_iter().map(shrink).collect();
        self.space.recover();
        results.into_iter().collect()
    }

    fn shrink(&self, checkpointer: &mut Checkpointer, id: ShardId) -> Result<(), StorageError> {
        let base = &checkpointer.bases[&id];
        let state = base.state()?;
        // The pages of what was removed may have been used again, so this is the least that the
        // copy may take.
        if self.has_room_for_copy(base.allocated()?.saturating_sub(state.removed)) {
            match self.rewrite(checkpointer, id, &[]) {
                Err(error) if error.is_disk_full() => {}
                result => return result,
            }
        }
        self.reopen(checkpointer, id)?;
        let base = &checkpointer.bases[&id];
        base.check()?;
        if !self.outwait_readers(base) {
            return Err(self.space.no_room());
        }
        self.bases.punch_free_pages(base)?;
        if self.has_room_for_copy(base.allocated()?) {
            return self.rewrite(checkpointer, id, &[]);
        }
        self.with_base(checkpointer, id, |base, publish| {
            let transaction = base.begin()?;
            // Not 0: a rewrite would still gain something.
            base.update(&transaction, REMOVED, |_| 1)?;
            base.update(&transaction, DROPPED, |_| 0)?;
            base.commit(transaction)?;
            base.view().map(publish)
        })
    }

    /// Replaces a base by a copy without the dropped ranges.
    pub(crate) fn rewrite(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
        drops: &[Dropped],
    ) -> Result<(), StorageError> {
        self.reopen_if_failed(checkpointer, id)?;
        let old = &checkpointer.bases[&id];
        let new = self.bases.write(id, Some(old), |new| new.copy_from(old, drops, &self.shut))?;
        if drops.is_empty() {
            new.keep_blocks(old.take_blocks());
        }
        tracing::debug!(path = %new.path.display(), "rewrote a base file");
        checkpointer.bases.insert(id, new);
        self.publish_current(checkpointer, id)
    }

    /// Sees to it that a base can be written: a file that has failed is reopened, and one that
    /// earlier readers still need is left to them.
    pub(crate) fn make_writable(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
    ) -> Result<(), StorageError> {
        self.reopen_if_failed(checkpointer, id)?;
        let base = &checkpointer.bases[&id];
        if self.outwait_readers(base) {
            return Ok(());
        }
        if base.allocated()? > self.space.room_for_checkpoint() {
            return Err(self.space.no_room());
        }
        self.rewrite(checkpointer, id, &[])
    }

    pub(crate) fn reopen_if_failed(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
    ) -> Result<(), StorageError> {
        let Err(failure) = checkpointer.bases[&id].check() else { return Ok(()) };
        self.space.note(&failure);
        self.reopen(checkpointer, id)
    }

    fn reopen(&self, checkpointer: &mut Checkpointer, id: ShardId) -> Result<(), StorageError> {
        self.bases
            .reopen(checkpointer.bases.get_mut(&id).expect("only bases that exist are reopened"))?;
        self.publish_current(checkpointer, id)
    }

    fn publish_current(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
    ) -> Result<(), StorageError> {
        let view = checkpointer.bases[&id].view()?;
        checkpointer.publish_base(&self.shards[id.0 as usize], view);
        Ok(())
    }

    /// Waits a short while for the readers of earlier openings of a file. Returns whether they are
    /// gone.
    fn outwait_readers(&self, base: &Base) -> bool {
        for _ in 0..READER_PAUSES_MAX {
            if !self.has_thread || !base.has_earlier_readers() {
                break;
            }
            std::thread::sleep(READER_PAUSE);
        }
        !base.has_earlier_readers()
    }
}

fn is_much_dropped(dropped: u64, allocated: u64) -> bool {
    dropped >= GAIN_BYTES_MIN.max(allocated / DROPPED_PART)
}
