//! The leaves of a base that stay in memory, so that a read need not go through its table files.
//!
//! All views of an open base share them. Each change of the base begins a new *generation*, and
//! replaces or removes the leaves whose rows it changes. Only a view of the current generation adds
//! leaves. So a leaf is right for every view of its own generation or a later one.
//!
//! A merge changes no row, and so removes only the *fragile* leaves. Those have an intent, whose
//! outcome may be forgotten once the files have none; a deletion, which scans would pass for ever;
//! or only some versions of a key, which need not fit the others any more.
//!
//! The bases of an engine share one budget. Beyond it, a clock evicts leaves of the base that has
//! the most.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;

use common::ids::{RelationId, Timestamp};
use parking_lot::Mutex;
use table_files::RecentMisses;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::preload::Misses;
use crate::stripes::Stripes;
use crate::tree::{Fence, LEAF_BYTES, Leaf, Position, Seek, Tree};

/// Once the budget is used up, one in so many misses loads a leaf: loading costs several reads, and
/// most keys of a table that does not fit are not read again before their leaf is evicted.
const MISSES_PER_LOAD: u64 = 16;
/// The budget counts as used up when less than this part of it is left.
const SLACK_PART: usize = 32;
/// The allocator rounds a size up by about this part.
const ROUNDING_PART: usize = 8;
/// The clock passes so many leaves for one that it evicts, at most.
const PASSED_MAX: usize = 64;

/// The memory for the resident leaves of all bases of an engine.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    bytes_max: AtomicUsize,
    bytes: AtomicUsize,
    misses: AtomicU64,
    /// The last missed keys of large relations, about as many as leaves fit.
    missed: RecentMisses,
    /// Held while leaves are evicted. Locked before any base's leaves.
    bases: Mutex<Vec<Weak<Resident>>>,
    /// Woken when there are leaves to [preload](super::preload).
    pub(crate) preloader: OnceLock<Waker>,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        let missed = RecentMisses::new(bytes_max / LEAF_BYTES);
        Arc::new(Self { bytes_max: bytes_max.into(), missed, ..Self::default() })
    }

    fn limit(&self) -> usize {
        self.bytes_max.load(Relaxed)
    }

    pub(crate) fn set_limit(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Relaxed);
        self.evict();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    pub(super) fn is_half_empty(&self) -> bool {
        self.bytes() < self.limit() / 2
    }

    /// Whether a missed key is likely to be read again while its leaf stays. In a relation with
    /// more bytes than the budget, that holds only if it was missed a short time before.
    pub(super) fn expects_reuse(&self, (relation, bytes): (RelationId, u64), key: &[u8]) -> bool {
        bytes <= self.limit() as u64
            || self.missed.is_repeated(xxh3_64_with_seed(key, relation.0.into()))
    }

    /// Whether a miss should load a leaf.
    fn admits(&self) -> bool {
        self.bytes() + self.limit() / SLACK_PART < self.limit()
            || (self.limit() > 0
                && self.misses.fetch_add(1, Relaxed).is_multiple_of(MISSES_PER_LOAD))
    }

    fn evict(&self) {
        while self.bytes() > self.limit() {
            let bases = self.bases.lock();
            let largest =
                bases.iter().filter_map(Weak::upgrade).max_by_key(|base| base.bytes.load(Relaxed));
            if largest.and_then(|base| base.evict_one()).is_none() {
                return;
            }
        }
    }
}

/// The resident leaves of one base.
#[derive(Debug)]
pub(crate) struct Resident {
    pub(super) budget: Arc<Budget>,
    states: Stripes<State>,
    bytes: AtomicUsize,
    /// How many stripes the clock has passed.
    turn: AtomicUsize,
    pub(super) misses: Misses,
}

#[derive(Debug, Default)]
struct State {
    /// None is empty.
    trees: BTreeMap<RelationId, Tree>,
    /// Where the fragile leaves begin.
    fragile: BTreeSet<Start>,
    generation: u64,
    /// Where the clock goes on.
    hand: Option<(RelationId, Fence)>,
}

type Start = (RelationId, Box<[u8]>, Timestamp);

/// A range of positions without a leaf.
#[derive(Debug)]
pub(super) struct Vacancy {
    pub(super) lo: Fence,
    pub(super) hi: Option<Fence>,
}

fn size_of_leaf(leaf: &Leaf) -> usize {
    let fences = 2 * leaf.lo.key.len() + leaf.hi.as_ref().map_or(0, |hi| hi.key.len());
    let bytes = 2 * size_of::<Leaf>() + leaf.versions.allocated() + fences;
    bytes + bytes / ROUNDING_PART
}

fn start_of(relation: RelationId, leaf: &Leaf) -> Start {
    (relation, leaf.lo.key.clone(), leaf.lo.position().at)
}

fn is_fragile(leaf: &Leaf) -> bool {
    let mut contents = leaf.versions.iter().map(|version| version.content);
    !leaf.has_whole_keys() || contents.any(|it| it.tag.is_some() || it.value.is_none())
}

impl State {
    /// The vacancy around the place that is sought; `None` if a leaf is there.
    fn vacancy(&self, relation: RelationId, seek: Seek<'_>) -> Option<Vacancy> {
        let mut vacancy = Vacancy { lo: Fence::start(), hi: None };
        for leaf in self.trees.get(&relation).into_iter().flat_map(|tree| tree.leaves_from(seek)) {
            match seek {
                _ if leaf.rank(seek).is_some() => return None,
                Seek::At(position) | Seek::Before(Some(position))
                    if position <= leaf.lo.position() =>
                {
                    vacancy.hi = Some(leaf.lo.clone());
                    break;
                }
                Seek::At(_) | Seek::Before(_) => vacancy.lo = leaf.hi.clone()?,
            }
        }
        Some(vacancy)
    }

    /// Whether a leaf has positions in `lo..hi`.
    fn overlaps(&self, relation: RelationId, lo: Position<'_>, hi: Option<Position<'_>>) -> bool {
        let last = self.trees.get(&relation).and_then(|tree| tree.leaf(Seek::Before(hi)));
        last.is_some_and(|leaf| leaf.ends_after(lo) && hi.is_none_or(|hi| leaf.lo.position() < hi))
    }
}

impl Resident {
    pub(super) fn new(budget: &Arc<Budget>) -> Arc<Self> {
        let resident = Arc::new(Self {
            budget: Arc::clone(budget),
            states: Stripes::default(),
            bytes: 0.into(),
            turn: 0.into(),
            misses: Misses::default(),
        });
        let mut bases = budget.bases.lock();
        bases.retain(|base| base.strong_count() > 0);
        bases.push(Arc::downgrade(&resident));
        resident
    }

    pub(super) fn count_miss(&self, relation: RelationId) {
        if let Some(preloader) = self.budget.preloader.get()
            && self.budget.is_half_empty()
            && self.misses.count(relation)
        {
            preloader.wake_by_ref();
        }
    }

    pub(super) fn generation(&self) -> u64 {
        self.states.of(RelationId(0)).read().generation
    }

    /// The views so far add no more leaves.
    pub(super) fn begin_generation(&self) {
        self.states.all().for_each(|state| state.write().generation += 1);
    }

    /// Looks at the leaf with the place that is sought, and at [its rank](Leaf::rank) there.
    #[inline]
    pub(super) fn read<T>(
        &self,
        relation: RelationId,
        seek: Seek<'_>,
        generation: u64,
        look: impl FnOnce(&Arc<Leaf>, usize) -> T,
    ) -> Option<T> {
        let state = self.states.of(relation).read();
        let leaf =
            state.trees.get(&relation)?.leaf(seek).filter(|leaf| leaf.generation <= generation)?;
        let rank = leaf.rank(seek)?;
        if !leaf.is_used.load(Relaxed) {
            leaf.is_used.store(true, Relaxed);
        }
        Some(look(leaf, rank))
    }

    /// After a miss: the bounds of a leaf, if one should be loaded.
    pub(super) fn admit(
        &self,
        relation: RelationId,
        seek: Seek<'_>,
        generation: u64,
    ) -> Option<Vacancy> {
        let state = self.states.of(relation).read();
        (state.generation == generation && self.budget.admits())
            .then(|| state.vacancy(relation, seek))?
    }

    /// Keeps a leaf, unless the base has changed since it was read or another reader was first.
    pub(super) fn add(&self, relation: RelationId, leaf: &Arc<Leaf>) {
        let is_fragile = is_fragile(leaf);
        let mut state = self.states.of(relation).write();
        if state.generation != leaf.generation
            || state.overlaps(relation, leaf.lo.position(), leaf.hi.as_ref().map(Fence::position))
        {
            return;
        }
        state.trees.entry(relation).or_default().add_leaf(Arc::clone(leaf));
        if is_fragile {
            state.fragile.insert(start_of(relation, leaf));
        }
        self.bytes.fetch_add(size_of_leaf(leaf), Relaxed);
        self.budget.bytes.fetch_add(size_of_leaf(leaf), Relaxed);
        drop(state);
        self.budget.evict();
    }

    /// The first leaf that has a key or comes after it.
    pub(super) fn leaf_from(&self, relation: RelationId, key: &[u8]) -> Option<Arc<Leaf>> {
        let (state, position) = (self.states.of(relation).read(), Position::of(key));
        let mut leaves = state.trees.get(&relation)?.leaves_from(Seek::At(position));
        leaves.find(|leaf| leaf.ends_after(position)).cloned()
    }

    /// Removes a leaf, unless it has gone already, and adds another in its place.
    pub(super) fn replace(&self, relation: RelationId, old: &Arc<Leaf>, new: Option<Leaf>) {
        let (mut state, seek) = (self.states.of(relation).write(), Seek::At(old.lo.position()));
        let found = state.trees.get(&relation).and_then(|tree| tree.leaf(seek));
        if found.is_some_and(|found| Arc::ptr_eq(found, old)) {
            self.remove(&mut state, relation, seek);
            drop(state);
            if let Some(new) = new {
                new.is_used.store(old.is_used.load(Relaxed), Relaxed);
                self.add(relation, &Arc::new(new));
            }
        }
    }

    /// Removes the fragile leaves of a relation, whose files have lost versions.
    pub(crate) fn remove_fragile(&self, relation: RelationId) {
        let first: Start = (relation, Box::default(), Timestamp::MIN);
        while let mut state = self.states.of(relation).write()
            && let Some((_, key, at)) =
                state.fragile.range(&first..).next().filter(|it| it.0 == relation).cloned()
        {
            self.remove(&mut state, relation, Seek::At(Position { key: &key, at }));
        }
    }

    /// Removes the leaves with keys in `lo..hi`, whose versions have changed.
    pub(crate) fn invalidate(&self, relation: RelationId, lo: &[u8], hi: Option<&[u8]>) {
        let (lo, hi) = (Position::of(lo), hi.map(Position::of));
        while self.states.of(relation).read().overlaps(relation, lo, hi) {
            self.remove(&mut self.states.of(relation).write(), relation, Seek::Before(hi));
        }
    }

    fn remove(&self, state: &mut State, relation: RelationId, seek: Seek<'_>) -> Option<()> {
        let tree = state.trees.get_mut(&relation)?;
        let leaf = tree.remove_leaf(seek)?;
        let bytes = size_of_leaf(&leaf);
        if tree.is_empty() {
            state.trees.remove(&relation);
        }
        if !state.fragile.is_empty() {
            state.fragile.remove(&start_of(relation, &leaf));
        }
        self.bytes.fetch_sub(bytes, Relaxed);
        self.budget.bytes.fetch_sub(bytes, Relaxed);
        Some(())
    }

    /// The clock goes through one stripe after the other, and through all of them at most twice.
    fn evict_one(&self) -> Option<()> {
        let (stripes, mut passed) = (self.states.all().count(), 0);
        let states = self.states.all().cycle().skip(self.turn.load(Relaxed) % stripes);
        for state in states.take(2 * stripes + 1) {
            let state = &mut *state.write();
            let (from, hand) = state.hand.take().unwrap_or((RelationId(0), Fence::start()));
            let mut leaves = state.trees.range(from..).flat_map(|(relation, tree)| {
                let from = if *relation == from { hand.position() } else { Position::of(&[]) };
                let leaves = tree.leaves_from(Seek::At(from));
                leaves.skip_while(move |it| it.lo.position() < from).map(|it| (*relation, it))
            });
            let victim = leaves.find(|(_, leaf)| {
                passed += 1;
                !leaf.is_used.swap(false, Relaxed) || passed > PASSED_MAX
            });
            let victim = victim.map(|(relation, leaf)| (relation, leaf.lo.clone()));
            drop(leaves);
            if let Some((relation, lo)) = victim {
                self.remove(state, relation, Seek::At(lo.position()))?;
                state.hand = Some((relation, lo));
                return Some(());
            }
            self.turn.fetch_add(1, Relaxed);
        }
        None
    }
}

impl Drop for Resident {
    fn drop(&mut self) {
        self.budget.bytes.fetch_sub(*self.bytes.get_mut(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_that_return_are_worth_a_leaf_of_a_relation_beyond_the_budget() {
        let budget = Budget::new(1 << 20);
        let worth =
            |bytes, key: u32| budget.expects_reuse((RelationId(1), bytes), &key.to_be_bytes());
        assert!((0..10_000).all(|key| worth(1 << 20, key) && !worth(2 << 20, key)));
        assert!(worth(2 << 20, 9_999) && !worth(2 << 20, 0));
    }
}
