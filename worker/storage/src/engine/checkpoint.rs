//! Checkpoints: memtables into bases, then the log's old segments go.
//!
//! A checkpoint freezes all shards at one log position (everything before it is durable), flushes
//! them, several at a time on a large machine, and then writes the [file](crate::checkpoint_file)
//! CHECKPOINT. Recovery begins there. A shard whose base is already further (the checkpoint was
//! interrupted between shards) skips what it has.
//!
//! A checkpoint that fails leaves its frozen memtables. The next one adds the active memtables to
//! them and has a later position, so that rows which were dropped, deleted or aborted meanwhile
//! need no disk space.

use std::collections::{BTreeMap, HashSet, VecDeque, btree_map};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use common::ids::{LogPosition, RelationId, ShardId, Timestamp, TransactionId};
use table_files::KeySpan;
use telemetry::metrics::{METRICS, Timer};

use crate::base::{Base, BaseView};
use crate::checkpoint_file::CheckpointState;
use crate::engine::{Shard, Shared};
use crate::error::StorageError;
use crate::flush::{self, Rules};
use crate::memtable::{Contents, Memtable};
use crate::parallel;
use crate::shapes::SHAPED_BYTES_MIN;
use crate::transactions::{Entry, forgetting_bound, remembered_decisions};
use crate::view::Layers;

/// Once intents in table files keep more outcomes than this from being forgotten, merges remove
/// them.
const KEPT_OUTCOMES_MAX: u64 = 4_096;

/// Decisions that nothing needs any more, as soon as the readers of then are gone.
#[derive(Debug)]
struct Forgettable {
    ids: HashSet<TransactionId>,
    readers: Vec<Weak<Layers>>,
}

/// The state that only checkpoints and the commits of merges touch.
#[derive(Debug, Default)]
pub(crate) struct Checkpointer {
    pub(crate) bases: BTreeMap<ShardId, Base>,
    /// Layers that were published once and that readers may still hold.
    retired: Vec<Weak<Layers>>,
    forgettable: VecDeque<Forgettable>,
    forgetting: HashSet<TransactionId>,
}

impl Checkpointer {
    fn base(&mut self, id: ShardId) -> &mut Base {
        self.bases.get_mut(&id).expect("the shard has been flushed")
    }

    fn publish(&mut self, shard: &Shard, layers: Layers) {
        let old = shard.layers.swap(Arc::new(layers));
        self.retired.push(Arc::downgrade(&old));
        drop(old);
        self.retired.retain(|layers| layers.strong_count() > 0);
    }
}

impl Shared {
    /// Flushes everything into the bases, and removes the log that is no longer needed.
    pub(crate) fn run_checkpoint(&self) -> Result<(), StorageError> {
        self.checkpoint_with(&mut self.checkpointer.lock(), |_| ())?;
        self.remove_log()
    }

    /// Flushes everything into the bases. `look` sees the state that they have then.
    pub(crate) fn checkpoint_with<T>(
        &self,
        checkpointer: &mut Checkpointer,
        look: impl FnOnce(&CheckpointState) -> T,
    ) -> Result<T, StorageError> {
        let state = {
            let _syncing = self.syncing.lock();
            let mut writer = self.append.lock();
            writer.sync()?;
            writer.roll_for_checkpoint(self.shut.load(Ordering::Acquire))?;
            self.files.assert_invariant(
                self.files.end() == writer.end(),
                "a checkpoint flushes only what is durable in the log",
            );
            self.files.assert_invariant(
                self.checkpoint_position.load(Ordering::Acquire) <= writer.end().0,
                "the checkpoint position only advances",
            );
            self.freeze(checkpointer, writer.end())
        };
        let (seen, _timer) = (look(&state), Timer::start(&METRICS.checkpoints));
        self.finish_checkpoint(checkpointer, state).map(|()| seen)
    }

    /// Begins a checkpoint at a log position; nobody appends meanwhile.
    pub(crate) fn freeze(
        &self,
        checkpointer: &mut Checkpointer,
        position: LogPosition,
    ) -> CheckpointState {
        for shard in &self.shards {
            let layers = shard.layers.load_full();
            if layers.active.is_touched() {
                let frozen = layers
                    .frozen
                    .as_ref()
                    .inspect(|frozen| frozen.absorb(&layers.active))
                    .unwrap_or(&layers.active);
                let active = Arc::default();
                let next =
                    Layers { active, frozen: Some(Arc::clone(frozen)), base: layers.base.clone() };
                drop(layers);
                checkpointer.publish(shard, next);
            }
        }
        self.frozen_bytes.fetch_add(self.active_bytes.swap(0, Ordering::AcqRel), Ordering::AcqRel);
        self.frozen_end.store(position.0, Ordering::Release);
        self.room.notify_all();
        CheckpointState {
            directory: self.bases.id,
            position,
            last_timestamp: Timestamp(self.last_timestamp.load(Ordering::Acquire)),
            oldest_snapshot: Timestamp(self.oldest_snapshot.load(Ordering::Acquire)),
            transactions: self.transactions.entries(),
            ..CheckpointState::default()
        }
    }

    /// Flushes what is frozen and writes CHECKPOINT. A shard that fails does not keep the others
    /// from their drops and their memory from being freed.
    pub(crate) fn finish_checkpoint(
        &self,
        checkpointer: &mut Checkpointer,
        state: CheckpointState,
    ) -> Result<(), StorageError> {
        let rules = Rules {
            transactions: &self.transactions,
            position: state.position,
            oldest: state.oldest_snapshot,
            space: &self.space,
        };
        let frozen =
            |(shard, id): (&Shard, ShardId)| Some((id, shard.layers.load().frozen.clone()?));
        let frozen: Vec<_> =
            self.shards.iter().zip((0..).map(ShardId)).filter_map(frozen).collect();
        let is_large = self.frozen_bytes.load(Ordering::Acquire) >= self.memtable_bytes() / 8;
        // On a disk that is nearly full, two flushes would take each other's room.
        let shares = is_large && self.has_thread && !self.space.is_tight();
        let threads = if shares { self.flush_threads } else { 1 };
        let (mut frozen, mut results) = (frozen.into_iter().peekable(), Vec::new());
        while frozen.peek().is_some() {
            let some = frozen.by_ref().take(threads).collect();
            for result in self.flush_shards(checkpointer, some, (&rules, threads)) {
                results.push(result.inspect_err(|error| self.space.note(error)));
            }
        }
        results.into_iter().collect::<Result<(), _>>()?;
        self.frozen_bytes.store(0, Ordering::Release);
        self.room.notify_all();
        if self.checkpoint_position.load(Ordering::Acquire) < state.position.0 {
            self.store_checkpoint(checkpointer, state)
                .inspect_err(|error| self.space.note(error))?;
        }
        Ok(())
    }

    /// Flushes the frozen memtables of some shards at the same time. Only their drops and the
    /// publication of their bases need the checkpointer.
    fn flush_shards(
        &self,
        checkpointer: &mut Checkpointer,
        frozen: Vec<(ShardId, Arc<Memtable>)>,
        (rules, threads): (&Rules<'_>, usize),
    ) -> Vec<Result<(), StorageError>> {
        let (mut ready, mut results) = (BTreeMap::new(), Vec::new());
        for (id, memtable) in frozen {
            match self.drop_ranges(checkpointer, id, &memtable, rules) {
                Ok(()) => _ = ready.insert(id, memtable),
                Err(error) => results.push(Err(error)),
            }
        }
        let each = threads / ready.len().max(1);
        let bases = checkpointer.bases.iter_mut();
        let bases = bases.filter_map(|(id, base)| Some((*id, base, ready.remove(id)?))).collect();
        let flushed = parallel::map(threads, bases, |(id, base, memtable)| {
            let (shard, contents) = (&self.shards[id.0 as usize], memtable.contents());
            let shape = |relation| shard.shape(relation).unwrap_or_default();
            flush::flush(base, (&memtable, &contents), shape, (rules, each))?;
            Ok((id, memtable, contents))
        });
        let publish =
            |flushed: Result<_, _>| flushed.map(|it| self.publish_flush(checkpointer, it));
        results.extend(flushed.into_iter().map(publish));
        results
    }

    /// Gives a shard a base if it has none, and commits the drops of its memtable.
    fn drop_ranges(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
        memtable: &Memtable,
        rules: &Rules<'_>,
    ) -> Result<(), StorageError> {
        if let btree_map::Entry::Vacant(place) = checkpointer.bases.entry(id) {
            place.insert(Base::new(self.bases.create(id)?, &self.transactions));
        }
        if flush::drop_ranges(checkpointer.base(id), &memtable.drops(), rules)? {
            self.publish_base(checkpointer, id);
            checkpointer.base(id).manifest.remove_retired();
        }
        Ok(())
    }

    /// Shows readers a shard's base in place of the memtable that has been flushed into it.
    fn publish_flush(
        &self,
        checkpointer: &mut Checkpointer,
        (id, memtable, contents): (ShardId, Arc<Memtable>, Contents),
    ) {
        let view = self.publish_base(checkpointer, id);
        contents.relations().for_each(|own| view.patch(own.relation(), own.versions()));
        let attached = memtable.files().into_iter().map(|(relation, _)| relation);
        self.note_flushed(&view, contents.relations().map(|own| own.relation()).chain(attached));
        let shard = &self.shards[id.0 as usize];
        let active = Arc::clone(&shard.layers.load().active);
        checkpointer.publish(shard, Layers { active, frozen: None, base: Some(view) });
    }

    /// See [`crate::Engine::take_flushed`].
    pub(super) fn note_flushed(
        &self,
        base: &BaseView,
        relations: impl Iterator<Item = RelationId>,
    ) {
        let (shard, mut flushed) = (base.tables.store.shard, self.flushed.lock());
        for relation in relations {
            match base.bytes_in(relation, KeySpan::ALL) >= SHAPED_BYTES_MIN {
                true => flushed.insert((shard, relation)),
                false => flushed.remove(&(shard, relation)),
            };
        }
    }

    /// Shows readers the present state of a shard's base.
    pub(super) fn publish_base(
        &self,
        checkpointer: &mut Checkpointer,
        id: ShardId,
    ) -> Arc<BaseView> {
        let (shard, view) = (&self.shards[id.0 as usize], checkpointer.base(id).view());
        let layers = shard.layers.load_full();
        let next = Layers {
            active: Arc::clone(&layers.active),
            frozen: layers.frozen.clone(),
            base: Some(Arc::clone(&view)),
        };
        drop(layers);
        checkpointer.publish(shard, next);
        view
    }

    fn store_checkpoint(
        &self,
        checkpointer: &mut Checkpointer,
        mut state: CheckpointState,
    ) -> Result<(), StorageError> {
        for (id, Base { manifest, .. }) in &mut checkpointer.bases {
            if !manifest.is_sure() {
                manifest.commit(manifest.edit())?;
            }
            self.bases.reopen_if_failed(&manifest.tables.store)?;
            state.bases.insert(*id, manifest.tables.store.sequence()?);
        }
        self.bases.sync()?;
        state.number = self.sync_marker.mark().checkpoint + 1;
        state.store(&*self.disk, &self.directory)?;
        self.sync_marker.advance(|mark| {
            mark.checkpoint = state.number;
            mark.last_segment = self.files.last_segment();
            mark.synced_end = mark.synced_end.max(state.position.0);
        })?;
        self.checkpoint_position.store(state.position.0, Ordering::Release);
        Ok(())
    }

    /// Forgets decisions that no version, no reader and no late question needs.
    pub(crate) fn forget(&self, checkpointer: &mut Checkpointer) {
        let position = LogPosition(self.checkpoint_position.load(Ordering::Acquire));
        let entries = self.transactions.entries();
        let bound = self.raise_forgotten_below(&entries);
        let (decided_up_to, undecided) = (self.decided_up_to.read(), self.undecided.read());
        let mut decided: Vec<_> = entries
            .into_iter()
            .filter(|(id, entry)| !entry.may_be_asked(*id, &decided_up_to, &undecided))
            .filter_map(|(id, entry)| Some((entry.decided()?, id, entry.time(id)?)))
            .filter(|(decided, ..)| *decided <= position)
            .collect();
        drop((decided_up_to, undecided));
        // The latest decisions of the log stay too: they refuse the late calls of old transactions.
        decided.sort_unstable();
        decided.truncate(decided.len().saturating_sub(remembered_decisions()));
        decided.retain(|(.., time)| *time < bound);
        let bases = checkpointer.bases.values().filter(|_| !decided.is_empty());
        let tagged: HashSet<_> = bases.flat_map(|base| base.manifest.tags()).collect();
        let kept = decided.iter().filter(|(_, id, _)| tagged.contains(id)).count() as u64;
        let kept_max = common::simulation::shrunk("outcomes kept by intents", 0, KEPT_OUTCOMES_MAX);
        self.remembers_too_much.store(kept > kept_max, Ordering::Relaxed);
        let unneeded =
            |id: &TransactionId| !tagged.contains(id) && !checkpointer.forgetting.contains(id);
        let ids: HashSet<_> = decided.into_iter().map(|(_, id, _)| id).filter(unneeded).collect();
        if !ids.is_empty() {
            checkpointer.forgetting.extend(&ids);
            let readers = checkpointer.retired.clone();
            checkpointer.forgettable.push_back(Forgettable { ids, readers });
        }
        while let Some(front) = checkpointer.forgettable.front()
            && front.readers.iter().all(|layers| layers.strong_count() == 0)
        {
            self.transactions.forget(&front.ids);
            checkpointer.forgetting.retain(|id| !front.ids.contains(id));
            checkpointer.forgettable.pop_front();
        }
    }

    /// Announces how far the decisions of the table may be forgotten, before any of them is.
    pub(crate) fn raise_forgotten_below(&self, entries: &[(TransactionId, Entry)]) -> Timestamp {
        let newest = Timestamp(self.last_timestamp.load(Ordering::Acquire));
        let bound = forgetting_bound(entries, newest);
        self.forgotten_below.fetch_max(bound.0, Ordering::SeqCst);
        bound
    }

    /// Removes segments that neither recovery nor a reader of the log needs.
    pub(crate) fn remove_log(&self) -> Result<(), StorageError> {
        let limit =
            self.checkpoint_position.load(Ordering::Acquire).min(self.hold.load(Ordering::Acquire));
        let Some(start) = self
            .files
            .segment_start(LogPosition(limit))
            .filter(|start| *start > self.files.start())
        else {
            return Ok(());
        };
        self.files.check_invariants()?;
        self.files.assert_invariant(
            start.0 <= self.checkpoint_position.load(Ordering::Acquire),
            "the log is never removed beyond the checkpoint",
        );
        self.sync_marker.advance(|mark| {
            mark.first_segment = mark.first_segment.max(start.0);
            mark.last_segment = self.files.last_segment();
        })?;
        self.files.remove_before(start);
        self.space.measure();
        Ok(())
    }
}
