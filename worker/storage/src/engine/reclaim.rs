//! Giving disk space back.
//!
//! Drops and merges retire table files, which are removed once no view has them. A small one frees
//! pages of its store, which redb uses again while its file hardly shrinks. So a store is copied to
//! a new file when much of it was removed, when space is tight and anything much was, and on
//! request. If the disk has no room for the copy, holes are punched in the file where its free
//! pages are.

use std::sync::atomic::Ordering;

use crate::base::Manifest;
use crate::engine::Shared;
use crate::error::StorageError;

/// Drops of this much in all shards, or this many in one, cause a checkpoint.
const DROPPED_BYTES_MIN: u64 = 1 << 20;
const DROPS_MAX: usize = 256;

/// How much a store must gain to be shrunk.
#[derive(Clone, Copy)]
struct Gain {
    bytes_min: u64,
    /// Also this part of its size.
    part: u64,
}

const USUAL_GAIN: Gain = Gain { bytes_min: 1 << 20, part: 2 };
const TIGHT_GAIN: Gain = Gain { bytes_min: 64 << 10, part: 64 };
const ANY_GAIN: Gain = Gain { bytes_min: 1, part: u64::MAX };

impl Shared {
    /// Whether drops since the last checkpoint are worth one.
    pub(crate) fn has_dropped_much(&self) -> bool {
        let mut bytes = 0;
        for shard in &self.shards {
            let layers = shard.layers.load_full();
            let drops = layers.active.drops();
            bytes += layers.active.dropped_bytes() as u64;
            for (dropped, base) in drops.iter().zip(layers.base.iter().cycle()) {
                bytes += base.bytes_in(dropped.relation, dropped.keys());
            }
            if bytes >= DROPPED_BYTES_MIN || drops.len() >= DROPS_MAX {
                return true;
            }
        }
        false
    }

    /// What follows a checkpoint. Returns as [`Self::collect`] does.
    pub(crate) fn tidy(&self) -> Result<bool, StorageError> {
        self.forget(&mut self.checkpointer.lock());
        self.start_merges();
        self.collect()
    }

    /// See [`crate::Engine::compact`].
    pub(crate) fn compact(&self) -> Result<(), StorageError> {
        let flushed = self.run_checkpoint();
        self.collect()?;
        self.compact_relations()?;
        self.collect_for(ANY_GAIN)?;
        // There may be room for it now.
        flushed.or_else(|_| self.run_checkpoint())
    }

    /// Removes retired files, and shrinks the stores for which that is due. Returns whether files
    /// wait for their readers.
    pub(crate) fn collect(&self) -> Result<bool, StorageError> {
        let is_tight = self.space.is_tight()
            || self.space.room_for_checkpoint() < self.frozen_bytes.load(Ordering::Acquire) as u64;
        self.collect_for(if is_tight { TIGHT_GAIN } else { USUAL_GAIN })
    }

    fn collect_for(&self, gain: Gain) -> Result<bool, StorageError> {
        let ids: Vec<_> = self.checkpointer.lock().bases.keys().copied().collect();
        let collect = |id| {
            let mut checkpointer = self.checkpointer.lock();
            let base = checkpointer.bases.get_mut(&id).expect("a base stays");
            let result = self.collect_in(&mut base.manifest, gain);
            parking_lot::MutexGuard::unlock_fair(checkpointer);
            result.inspect_err(|error| self.space.note(error))
        };
        let results: Vec<_> = ids.into_iter().map(collect).collect();
        self.space.fit_reserve(self.table_bytes(), self.bases.file_bytes());
        self.space.measure();
        self.space.recover();
        results.into_iter().try_fold(false, |waits, result| Ok(waits | result?))
    }

    fn collect_in(&self, manifest: &mut Manifest, gain: Gain) -> Result<bool, StorageError> {
        if !manifest.is_sure() {
            manifest.commit(manifest.edit())?;
        }
        let waits = manifest.remove_retired();
        // The damage may be in a table that was dropped to get rid of it.
        if manifest.unused_bytes()
            >= if self.bases.damage.get().is_some() { 1 } else { gain.bytes_min }
        {
            manifest.purge()?;
        }
        if manifest.state.removed >= gain.bytes_min {
            let allocated = manifest.tables.store.allocated()?;
            let free = manifest.state.removed.min(allocated.saturating_sub(manifest.small_bytes));
            if free >= gain.bytes_min.max(allocated / gain.part) {
                self.shrink(manifest, allocated - free)?;
            }
        }
        Ok(waits)
    }

    /// `bytes` is about what a copy of the store takes.
    fn shrink(&self, manifest: &mut Manifest, bytes: u64) -> Result<(), StorageError> {
        // A copy must leave as much again free.
        let copied = match bytes <= self.space.measure() / 2 {
            true => manifest.rewrite(),
            false => Err(self.space.no_room()),
        };
        match copied {
            Err(error) if error.is_disk_full() => {
                self.bases.punch_free_pages(&manifest.tables.store)?
            }
            result => result?,
        }
        manifest.state.removed = 0;
        Ok(())
    }
}
