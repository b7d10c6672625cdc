//! The memtable: the versions written to a shard since its last checkpoint, in one
//! [tree](crate::tree) for each relation, and the table files that were
//! [ingested](crate::ingestion) since then. Its writers work under the engine's append mutex.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering as Atomic};

use bytes::Bytes;
use common::ids::{IdMap, RelationId, Timestamp, TransactionId};
use parking_lot::Mutex;
use table_files::{File, KeySpan, Runs};

use crate::dead_ranges::DeadRanges;
use crate::record::Change;
use crate::stripes::Stripes;
use crate::tree::{Leaf, Position, Seek, Tree, Version};
use crate::version::{Content, successor};

/// What a version takes beside its bytes: its slot, and its share of its leaf and of the room
/// there.
const ROW_OVERHEAD: usize = 64;
/// The same for versions that arrive in order, which fill their leaves.
const ORDERED_ROW_OVERHEAD: usize = 32;
/// Readers wait for so many versions to be added, at most.
const VERSIONS_PER_LOCK: usize = 8;

/// A range that was dropped while this memtable was the active one: older memtables and the base
/// have nothing in it.
#[derive(Clone, Debug)]
pub(crate) struct Dropped {
    pub(crate) relation: RelationId,
    pub(crate) lo: Bytes,
    pub(crate) hi: Option<Bytes>,
}

impl Dropped {
    pub(crate) fn is_empty(&self) -> bool {
        self.hi.as_ref().is_some_and(|hi| *hi <= self.lo)
    }

    pub(crate) fn keys(&self) -> KeySpan<'_> {
        KeySpan { lo: &self.lo, hi: self.hi.as_deref() }
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        *self.lo <= *key && self.hi.as_ref().is_none_or(|hi| key < &**hi)
    }
}

/// The ranges of a relation that older layers do not have any more, if there are any.
pub(crate) type Hidden = Option<Arc<Vec<Dropped>>>;

/// What a memtable has of one relation.
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) tree: Tree,
    /// The attached files, which are in memory. They count as older than the tree.
    pub(crate) files: Option<Arc<Runs>>,
    pub(crate) hidden: Hidden,
}

impl Changes {
    /// The attached files, if one may have some of these keys.
    #[inline]
    pub(crate) fn files_with(&self, keys: KeySpan<'_>) -> Option<Arc<Runs>> {
        self.files.as_ref().filter(|files| files.slices(keys).next().is_some()).cloned()
    }

    fn change_files(&mut self, change: impl FnOnce(&Runs) -> Runs) {
        self.files = Some(Arc::new(change(&self.files.take().unwrap_or_default())));
    }
}

impl Default for Changes {
    fn default() -> Self {
        Self { tree: Tree::covering(), files: None, hidden: None }
    }
}

/// The changes of one shard since its last checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Memtable {
    relations: Stripes<IdMap<RelationId, Changes>>,
    /// Of all layers together, while this is the active one.
    pub(crate) dead_ranges: DeadRanges,
    /// The newest timestamp of any row.
    newest: AtomicU64,
    /// The size of the rows that drops have removed from it.
    dropped_bytes: AtomicUsize,
    metadata: Mutex<BTreeMap<Bytes, Option<Bytes>>>,
    touched: AtomicBool,
}

/// All leaves of a memtable at one moment, in order.
pub(crate) struct Contents(Vec<(RelationId, Arc<Leaf>)>);

/// The part of [`Contents`] that is of one relation.
#[derive(Clone, Copy)]
pub(crate) struct RelationContents<'a>(&'a [(RelationId, Arc<Leaf>)]);

impl<'a> RelationContents<'a> {
    pub(crate) fn relation(self) -> RelationId {
        self.0[0].0
    }

    pub(crate) fn versions(self) -> impl Iterator<Item = Version<'a>> {
        self.0.iter().flat_map(|(_, leaf)| leaf.versions.iter())
    }
}

impl Contents {
    pub(crate) fn relations(&self) -> impl Iterator<Item = RelationContents<'_>> {
        self.0.chunk_by(|one, other| one.0 == other.0).map(RelationContents)
    }

    pub(crate) fn versions(&self) -> impl Iterator<Item = (RelationId, Version<'_>)> {
        self.0
            .iter()
            .flat_map(|(relation, leaf)| leaf.versions.iter().map(|version| (*relation, version)))
    }
}

impl Memtable {
    /// Adds versions written at `at`. Returns by how much the memory grew.
    pub(crate) fn write(
        &self,
        at: Timestamp,
        tag: Option<TransactionId>,
        changes: &[Change],
    ) -> usize {
        let grown = self.put(at, tag, changes.iter());
        self.end_write(at, changes);
        grown
    }

    /// Does the first part of [`Self::write`] for some of its changes. Threads can do so at once
    /// for different relations.
    pub(crate) fn put<'a>(
        &self,
        at: Timestamp,
        tag: Option<TransactionId>,
        changes: impl Iterator<Item = &'a Change>,
    ) -> usize {
        let mut changes = changes.filter(|change| change.relation != RelationId::NOTES).peekable();
        // A simulation looks at the state after each version.
        let at_once = if common::simulation::is_active() { 1 } else { VERSIONS_PER_LOCK };
        let mut grown = 0;
        while let Some(&&Change { relation, .. }) = changes.peek() {
            let mut relations = self.relations.of(relation).write();
            let tree = &mut relations.entry(relation).or_default().tree;
            let own = std::iter::from_fn(|| changes.next_if(|next| next.relation == relation));
            for change in own.take(at_once) {
                let content = Content { tag, value: change.value.as_deref() };
                let version = Version { key: &change.key, written: at, content };
                let overhead = if tree.put(version) { ORDERED_ROW_OVERHEAD } else { ROW_OVERHEAD };
                grown += version.bytes() + overhead;
            }
            drop(relations);
            common::simulation::preemption_point();
        }
        grown
    }

    /// Does the rest of [`Self::write`], once all its changes are [put](Self::put).
    pub(crate) fn end_write(&self, at: Timestamp, changes: &[Change]) {
        self.dead_ranges.written(changes);
        self.note_written(at);
    }

    /// Adds a file of committed versions.
    pub(crate) fn attach(&self, relation: RelationId, file: &Arc<File>) {
        let (summary, add) = (file.summary(), |files: &Runs| files.with_file(Arc::clone(file)));
        self.relations.of(relation).write().entry(relation).or_default().change_files(add);
        self.dead_ranges.range_written(relation, &summary.first_key, &successor(&summary.last_key));
        self.note_written(summary.newest);
    }

    fn note_written(&self, at: Timestamp) {
        self.newest.fetch_max(at.0, Atomic::AcqRel);
        self.touched.store(true, Atomic::Release);
    }

    /// Drops a range: rows here go, and whatever is older than this memtable is hidden. Returns by
    /// how much the memory grew.
    pub(crate) fn drop_range(&self, dropped: Dropped) -> usize {
        let grown =
            size_of::<Leaf>() + dropped.lo.len() + dropped.hi.as_ref().map_or(0, Bytes::len);
        let mut relations = self.relations.of(dropped.relation).write();
        let changes = relations.entry(dropped.relation).or_default();
        let removed = changes.tree.remove_keys(&dropped.lo, dropped.hi.as_deref());
        if changes.files.is_some() {
            changes.change_files(|files| files.without(dropped.keys()));
        }
        Arc::make_mut(changes.hidden.get_or_insert_default()).push(dropped);
        self.dropped_bytes.fetch_add(removed, Atomic::Relaxed);
        self.touched.store(true, Atomic::Release);
        grown
    }

    /// Adds everything that the next newer memtable has. Readers that hold both find each version
    /// twice, which changes no answer.
    pub(crate) fn absorb(&self, newer: &Self) {
        for dropped in newer.drops() {
            self.drop_range(dropped);
        }
        for (relation, added) in newer.files() {
            let mut relations = self.relations.of(relation).write();
            relations.entry(relation).or_default().change_files(|files| files.with_newer(&added));
        }
        for (relation, version) in newer.contents().versions() {
            self.relations.of(relation).write().entry(relation).or_default().tree.put(version);
        }
        self.newest.fetch_max(newer.newest().0, Atomic::AcqRel);
        self.metadata.lock().extend(newer.metadata_changes());
    }

    pub(crate) fn dropped_bytes(&self) -> usize {
        self.dropped_bytes.load(Atomic::Relaxed)
    }

    /// Remembers a metadata change for the checkpoint. Returns by how much the memory grew, at
    /// most.
    pub(crate) fn metadata(&self, key: Bytes, value: Option<Bytes>) -> usize {
        let grown = ROW_OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len);
        self.metadata.lock().insert(key, value);
        self.touched.store(true, Atomic::Release);
        grown
    }

    pub(crate) fn metadata_changes(&self) -> Vec<(Bytes, Option<Bytes>)> {
        self.metadata.lock().iter().map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Whether there is anything to flush.
    pub(crate) fn is_touched(&self) -> bool {
        self.touched.load(Atomic::Acquire)
    }

    pub(crate) fn newest(&self) -> Timestamp {
        Timestamp(self.newest.load(Atomic::Acquire))
    }

    /// The ranges that older layers do not have any more.
    pub(crate) fn drops(&self) -> Vec<Dropped> {
        let mut drops = Vec::new();
        self.for_each(|_, changes| drops.extend(changes.hidden.iter().flat_map(|it| it.to_vec())));
        drops
    }

    fn for_each(&self, mut look: impl FnMut(RelationId, &Changes)) {
        for stripe in self.relations.all() {
            stripe.read().iter().for_each(|(relation, changes)| look(*relation, changes));
        }
    }

    /// The attached files of each relation that has any, in the order of the relations.
    pub(crate) fn files(&self) -> Vec<(RelationId, Arc<Runs>)> {
        let mut files = Vec::new();
        self.for_each(|id, own| files.extend(own.files_with(KeySpan::ALL).map(|it| (id, it))));
        files.sort_by_key(|(relation, _)| *relation);
        files
    }

    /// Looks at a relation, if it was changed. The writer waits meanwhile.
    #[inline]
    pub(crate) fn read<T>(
        &self,
        relation: RelationId,
        look: impl FnOnce(&Changes) -> T,
    ) -> Option<T> {
        self.relations.of(relation).read().get(&relation).map(look)
    }

    pub(crate) fn contents(&self) -> Contents {
        let mut leaves = Vec::new();
        self.for_each(|relation, changes| {
            let own = changes.tree.leaves_from(Seek::At(Position::of(&[])));
            leaves.extend(own.map(|leaf| (relation, Arc::clone(leaf))));
        });
        leaves.sort_by_key(|(relation, _)| *relation);
        Contents(leaves)
    }
}
