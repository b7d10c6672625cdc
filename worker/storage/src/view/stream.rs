//! A cursor over the versions that one layer has in a range of keys.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::ids::Timestamp;
use table_files::{Access, Runs};

use super::ScanRange;
use crate::base::{BaseView, LeafRead, Needs, read_leaf};
use crate::error::StorageError;
use crate::ingestion::unreadable;
use crate::memtable::Memtable;
use crate::tree::{Fence, LEAF_BYTES, Leaf, Position, Seek, Version};
use crate::version::{KeyBuffer, compare_keys, successor};

/// A scan makes so many leaves resident at most, so that a long one does not evict all others.
const LOADS_MAX: u32 = 8;
/// What a scan reads of a base for itself at a time: it doubles from the first to the second.
const READ_BYTES_MIN: usize = LEAF_BYTES / 8;
const READ_BYTES_MAX: usize = 8 * LEAF_BYTES;
/// So many versions are stepped over before a search costs less.
const STEPS_MAX: usize = 4;

pub(super) enum Source<'a> {
    Memory(&'a Memtable),
    /// The files that are attached to a memtable.
    Attached(Arc<Runs>),
    Base {
        view: &'a BaseView,
        misses: u32,
        needs: Option<&'a Needs<'a>>,
    },
}

impl Source<'_> {
    /// The leaf with a place of the range, and its rank there.
    pub(super) fn find(
        &mut self,
        range: &ScanRange<'_>,
        seek: Seek<'_>,
    ) -> Result<(Arc<Leaf>, usize), StorageError> {
        let relation = range.relation;
        let (bounds, reverse) = match seek {
            Seek::At(from) => ((from, range.hi.map(Position::of)), false),
            Seek::Before(to) => ((Position::of(range.lo), to), true),
        };
        let leaf = match self {
            Self::Memory(memtable) => {
                let leaf = memtable.read(relation, |changes| changes.tree.leaf(seek).cloned());
                leaf.flatten().expect("a memtable keeps a relation, and its leaves cover it")
            }
            Self::Attached(files) => {
                let read = LeafRead::short(reverse, LEAF_BYTES);
                Arc::new(read_leaf(Some(files), bounds, read).map_err(unreadable)?)
            }
            Self::Base { view, misses, needs } => {
                if let Some(found) =
                    view.resident(relation, seek, |leaf, rank| (Arc::clone(leaf), rank))
                {
                    return Ok(found);
                }
                let bytes = READ_BYTES_MAX.min(READ_BYTES_MIN << LOADS_MAX.min(*misses));
                let is_long = *misses >= LOADS_MAX;
                let loaded = (!is_long && needs.is_none()).then(|| view.load(relation, seek));
                *misses = misses.saturating_add(1);
                let access = if is_long && !reverse { Access::Onward } else { Access::Random };
                let read = LeafRead { reverse, bytes, access, needs: *needs };
                match loaded.flatten() {
                    Some(leaf) => leaf,
                    // The scan may end before it comes to a page that cannot be read.
                    None => Arc::new(view.read_leaf(relation, bounds, read).or_else(|_| {
                        view.read_leaf(relation, bounds, LeafRead { bytes: 0, ..read })
                    })?),
                }
            }
        };
        let rank = leaf.rank(seek).expect("the leaf was found or read for this place");
        Ok((leaf, rank))
    }

    /// The leaf that goes on where another one ends. One of a base that ends within a key has its
    /// versions as the files do, while a resident leaf may have moved an intent before that fence.
    fn find_next(
        &mut self,
        range: &ScanRange<'_>,
        fence: Position<'_>,
    ) -> Result<(Arc<Leaf>, usize), StorageError> {
        match self {
            Self::Base { view, needs, .. } if fence != Position::of(fence.key) => {
                let end = successor(fence.key);
                let rest = (fence, Some(Position::of(&end)));
                let read = LeafRead { needs: *needs, ..LeafRead::short(false, LEAF_BYTES) };
                Ok((Arc::new(view.read_leaf(range.relation, rest, read)?), 0))
            }
            Self::Base { .. } | Self::Memory(_) | Self::Attached(_) => {
                self.find(range, Seek::At(fence))
            }
        }
    }
}

pub(super) struct Stream<'a> {
    source: Source<'a>,
    leaf: Arc<Leaf>,
    index: usize,
    /// Whether it stands at a version of the range.
    is_valid: bool,
    /// Whether it has versions of the key that its merge is at.
    pub(super) has_key: bool,
    /// How many of its merge's dropped ranges apply to it.
    pub(super) drops: usize,
}

impl<'a> Stream<'a> {
    /// Begins where the range [starts](ScanRange::start): at the newest version of its first key.
    pub(super) fn open(
        source: Source<'a>,
        (leaf, index): (Arc<Leaf>, usize),
        range: &ScanRange<'_>,
        drops: usize,
    ) -> Result<Self, StorageError> {
        let mut stream = Self { source, leaf, index, is_valid: false, has_key: false, drops };
        if range.reverse {
            stream.step_back(range)?
        } else {
            stream.settle(range)?
        }
        Ok(stream)
    }

    #[inline]
    pub(super) fn key(&self) -> Option<&[u8]> {
        self.is_valid.then(|| self.leaf.versions.key(self.index))
    }

    /// The version that it stands at, if it has a [key](Self::key).
    #[inline]
    pub(super) fn version(&self) -> Version<'_> {
        self.leaf.versions.get(self.index)
    }

    fn locate(&mut self, range: &ScanRange<'_>, seek: Seek<'_>) -> Result<(), StorageError> {
        match self.leaf.rank(seek) {
            Some(rank) => self.index = rank,
            None => (self.leaf, self.index) = self.source.find(range, seek)?,
        }
        Ok(())
    }

    /// Goes to the first version at or after its index.
    #[inline]
    fn settle(&mut self, range: &ScanRange<'_>) -> Result<(), StorageError> {
        self.is_valid = false;
        while self.index == self.leaf.versions.len() {
            let Some(next) = self.leaf.hi.as_ref().filter(|hi| range.ends_after(&hi.key)) else {
                return Ok(());
            };
            (self.leaf, self.index) = self.source.find_next(range, next.position())?;
        }
        self.is_valid = range.ends_after(self.leaf.versions.key(self.index));
        Ok(())
    }

    /// Goes to the next version, which in either direction is the key's next older one if it has
    /// one.
    pub(super) fn step(&mut self, range: &ScanRange<'_>) -> Result<(), StorageError> {
        self.index += 1;
        self.settle(range)
    }

    /// Goes to the first version at or after a position.
    pub(super) fn seek(
        &mut self,
        range: &ScanRange<'_>,
        position: Position<'_>,
    ) -> Result<(), StorageError> {
        self.is_valid = false;
        if range.ends_after(position.key) {
            self.locate(range, Seek::At(position))?;
            self.settle(range)?;
        }
        Ok(())
    }

    /// Goes to the newest version of the last key before this one.
    pub(super) fn seek_back(
        &mut self,
        range: &ScanRange<'_>,
        key: &[u8],
    ) -> Result<(), StorageError> {
        let stands_at_it = self.key() == Some(key)
            && self.index > 0
            && !self.leaf.versions.repeats_key(self.index);
        self.is_valid = false;
        if compare_keys(key, range.lo).is_le() {
            return Ok(());
        }
        if !stands_at_it {
            self.locate(range, Seek::Before(Some(Position::of(key))))?;
        }
        self.step_back(range)
    }

    /// Goes to the newest version of the key before its index.
    fn step_back(&mut self, range: &ScanRange<'_>) -> Result<(), StorageError> {
        self.is_valid = false;
        while self.index == 0 {
            let lo = Fence::position(&self.leaf.lo);
            if lo <= Position::of(range.lo) {
                return Ok(());
            }
            (self.leaf, self.index) = self.source.find(range, Seek::Before(Some(lo)))?;
        }
        self.index -= 1;
        let key = self.leaf.versions.key(self.index);
        self.is_valid = compare_keys(key, range.lo).is_ge();
        if self.is_valid && (self.index == 0 || self.leaf.versions.repeats_key(self.index)) {
            let key = KeyBuffer::from(key);
            self.seek(range, Position::of(&key))?;
            // Its range may have been dropped meanwhile.
            if self.key() != Some(&key) {
                return self.seek_back(range, &key);
            }
        }
        Ok(())
    }

    /// Goes forward past the versions of a key.
    #[inline]
    pub(super) fn pass(&mut self, range: &ScanRange<'_>, key: &[u8]) -> Result<(), StorageError> {
        let mut steps = 0;
        while self.key().is_some_and(|own| compare_keys(own, key).is_eq()) {
            steps += 1;
            if steps == STEPS_MAX {
                self.seek(range, Position { key, at: Timestamp::MIN })?;
                continue;
            }
            self.step(range)?;
        }
        Ok(())
    }

    /// Goes forward through its leaf, and shows `look` the newest version of each further key below
    /// `bound`. It stays at the last key for which `look` has an answer.
    #[inline]
    pub(super) fn run(
        &mut self,
        bound: Option<&[u8]>,
        mut look: impl FnMut(Version<'_>) -> Option<ControlFlow<()>>,
    ) -> ControlFlow<()> {
        let versions = &self.leaf.versions;
        for index in self.index + 1..versions.len() {
            if index - self.index > STEPS_MAX {
                break;
            }
            if versions.repeats_key(index) {
                continue;
            }
            let version = versions.get(index);
            if bound.is_some_and(|bound| compare_keys(version.key, bound).is_ge()) {
                break;
            }
            let Some(answer) = look(version) else { break };
            self.index = index;
            answer?;
        }
        ControlFlow::Continue(())
    }

    pub(super) fn end(&mut self) {
        self.is_valid = false;
    }
}
