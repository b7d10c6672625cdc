//! A B+ tree of one relation's versions in memory: two levels of inner nodes over leaves.
//!
//! A leaf has all versions of a range of positions. In a [memtable](crate::memtable) the leaves
//! cover the whole relation; the [resident](crate::base::resident) leaves of a base have gaps.
//!
//! A tree is behind its owner's lock, which is held for one descent. A scan then holds its leaf by
//! reference count, and a writer copies a leaf that is held. So a scan never keeps a writer
//! waiting.

mod position;
mod sorted;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub(crate) use self::position::{Fence, Position, Seek};
pub(crate) use self::sorted::{Sorted, Version};
use crate::version::Content;

/// The versions of a leaf take no more than this, unless there is only one.
pub(crate) const LEAF_BYTES: usize = if cfg!(test) { 256 } else { 4 << 10 };
const BRANCH_LEAVES_MAX: usize = if cfg!(test) { 4 } else { 256 };

/// All versions in `lo..hi`.
#[derive(Debug)]
pub(crate) struct Leaf {
    pub(crate) versions: Sorted,
    pub(crate) lo: Fence,
    /// `None` is the relation's end.
    pub(crate) hi: Option<Fence>,
    /// Of a resident leaf: the state of the base that it was read from.
    pub(crate) generation: u64,
    /// Of a resident leaf: whether it was read since eviction last passed it.
    pub(crate) is_used: AtomicBool,
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        Self {
            generation: self.generation,
            ..Self::new(self.versions.clone(), self.lo.clone(), self.hi.clone())
        }
    }
}

impl Leaf {
    pub(crate) fn new(versions: Sorted, lo: Fence, hi: Option<Fence>) -> Self {
        Self { versions, lo, hi, generation: 0, is_used: AtomicBool::new(false) }
    }

    pub(crate) fn ends_after(&self, position: Position<'_>) -> bool {
        self.hi.as_ref().is_none_or(|hi| position < hi.position())
    }

    /// Whether it has all versions of each of its keys.
    pub(crate) fn has_whole_keys(&self) -> bool {
        std::iter::once(&self.lo)
            .chain(&self.hi)
            .all(|fence| fence.position() == Position::of(&fence.key))
    }

    /// How many of its versions come before the place that is sought; `None` if that is not here.
    #[inline]
    pub(crate) fn rank(&self, seek: Seek<'_>) -> Option<usize> {
        let count = self.versions.len();
        let (Seek::At(position) | Seek::Before(Some(position))) = seek else {
            return self.hi.is_none().then_some(count);
        };
        let has_passed = |fence: &Fence| match seek {
            Seek::At(_) => fence.position() <= position,
            Seek::Before(_) => fence.position() < position,
        };
        let rank = self.versions.rank(position);
        ((rank > 0 || has_passed(&self.lo))
            && (rank < count || !self.hi.as_ref().is_some_and(has_passed)))
        .then_some(rank)
    }

    /// Splits off a right part, to make room for a version that belongs at `index`. Versions that
    /// arrive in order leave full leaves behind.
    fn split(&mut self, index: usize, new: Position<'_>) -> Self {
        let (count, versions) = (self.versions.len(), &mut self.versions);
        let at = if index == 0 || index == count { index } else { count / 2 };
        let fence = match at {
            0 => Fence::before(new, versions.position(0)),
            _ if at == count => Fence::after(versions.position(at - 1), new),
            _ => Fence::before(versions.position(at - 1), versions.position(at)),
        };
        let right = if at == count && count > 1 {
            Sorted::with_capacity(count, LEAF_BYTES)
        } else {
            versions.split_off(at)
        };
        Self::new(right, fence.clone(), self.hi.replace(fence))
    }
}

trait Child {
    fn lo(&self) -> Position<'_>;
}

impl Child for Arc<Leaf> {
    fn lo(&self) -> Position<'_> {
        self.lo.position()
    }
}

impl Child for Branch {
    fn lo(&self) -> Position<'_> {
        self.children[0].lo()
    }
}

/// An inner node.
#[derive(Debug)]
struct Node<C> {
    /// Where each child but the first begins.
    separators: Sorted,
    children: Vec<C>,
}

/// Never empty.
type Branch = Node<Arc<Leaf>>;

impl<C> Default for Node<C> {
    fn default() -> Self {
        Self { separators: Sorted::default(), children: Vec::new() }
    }
}

impl<C: Child> Node<C> {
    #[inline]
    fn find(&self, seek: Seek<'_>) -> usize {
        match seek {
            _ if self.separators.len() == 0 => 0,
            Seek::At(position) => {
                self.separators.search(position).map_or_else(|at| at, |at| at + 1)
            }
            Seek::Before(Some(position)) => self.separators.rank(position),
            Seek::Before(None) => self.separators.len(),
        }
    }

    fn insert(&mut self, index: usize, child: C) {
        self.children.insert(index, child);
        if let Some(separated) = self.children.get(index.max(1)) {
            let Position { key, at } = separated.lo();
            let content = Content { tag: None, value: None };
            self.separators.insert(index.max(1) - 1, Version { key, written: at, content });
        }
    }

    fn remove(&mut self, index: usize) -> C {
        if self.children.len() > 1 {
            self.separators.remove(index.max(1) - 1..index.max(1));
        }
        self.children.remove(index)
    }

    fn split_off(&mut self, index: usize) -> Self {
        let separators = self.separators.copy(index..self.separators.len());
        self.separators = self.separators.copy(0..index - 1);
        Self { separators, children: self.children.split_off(index) }
    }
}

/// Leaves whose ranges do not overlap.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    root: Node<Branch>,
    /// The branch and the leaf that got the last version, if it came at the end there.
    appended: Option<(usize, usize)>,
}

impl Tree {
    /// One whose leaves cover the whole relation.
    pub(crate) fn covering() -> Self {
        let mut tree = Self::default();
        tree.add_leaf(Arc::new(Leaf::new(Sorted::default(), Fence::start(), None)));
        tree
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.root.children.is_empty()
    }

    /// True only if all its keys are below this one, as they are for the new keys of a serial
    /// column. That needs no search.
    #[inline]
    pub(crate) fn ends_before(&self, key: &[u8]) -> bool {
        let last =
            self.root.children.last().and_then(|branch| branch.children.last()).map(|leaf| &**leaf);
        last.is_some_and(|Leaf { versions, .. }| {
            versions.len().checked_sub(1).is_some_and(|last| versions.is_below(last, key))
        })
    }

    #[inline]
    fn find(&self, seek: Seek<'_>) -> Option<(usize, usize)> {
        let branch = self.root.find(seek);
        Some((branch, self.root.children.get(branch)?.find(seek)))
    }

    /// The last leaf that begins at or before the place that is sought, or else the first.
    #[inline]
    pub(crate) fn leaf(&self, seek: Seek<'_>) -> Option<&Arc<Leaf>> {
        self.find(seek).map(|(branch, leaf)| &self.root.children[branch].children[leaf])
    }

    /// The leaves from [`Self::leaf`] on.
    pub(crate) fn leaves_from(&self, seek: Seek<'_>) -> impl Iterator<Item = &Arc<Leaf>> + use<'_> {
        let (branch, leaf) = self.find(seek).unwrap_or_default();
        self.root.children[branch..].iter().flat_map(|branch| &branch.children).skip(leaf)
    }

    /// Adds a leaf that overlaps no other.
    pub(crate) fn add_leaf(&mut self, leaf: Arc<Leaf>) {
        let Some((number, neighbour)) = self.find(Seek::At(leaf.lo())) else {
            return self.root.insert(0, Node { children: vec![leaf], ..Node::default() });
        };
        let branch = &mut self.root.children[number];
        branch.insert(neighbour + usize::from(branch.children[neighbour].lo() < leaf.lo()), leaf);
        if branch.children.len() > BRANCH_LEAVES_MAX {
            let right = branch.split_off(BRANCH_LEAVES_MAX / 2);
            self.root.insert(number + 1, right);
        }
    }

    /// Removes the leaf that [`Self::leaf`] finds.
    pub(crate) fn remove_leaf(&mut self, seek: Seek<'_>) -> Option<Arc<Leaf>> {
        let (number, index) = self.find(seek)?;
        let leaf = self.root.children[number].remove(index);
        // The branch's separator must be where its first leaf begins.
        if index == 0 {
            let branch = self.root.remove(number);
            if !branch.children.is_empty() {
                self.root.insert(number, branch);
            }
        }
        Some(leaf)
    }

    fn leaf_mut(&mut self, position: Position<'_>) -> &mut Leaf {
        let (branch, leaf) = self.find(Seek::At(position)).expect("the tree covers its relation");
        Arc::make_mut(&mut self.root.children[branch].children[leaf])
    }

    /// Adds a version to a [covering](Self::covering) tree, or replaces the one at its position.
    /// Returns whether it directly follows the version that was added before.
    pub(crate) fn put(&mut self, version: Version<'_>) -> bool {
        let position = version.position();
        if self.append(version).is_some() {
            return true;
        }
        loop {
            let (branch, child) =
                self.find(Seek::At(position)).expect("the tree covers its relation");
            let leaf = Arc::make_mut(&mut self.root.children[branch].children[child]);
            let versions = &mut leaf.versions;
            let index = versions
                .search(position)
                .inspect(|at| versions.remove(*at..at + 1))
                .unwrap_or_else(|at| at);
            if versions.len() == 0 || versions.bytes() + version.bytes() <= LEAF_BYTES {
                self.appended = (index == versions.len()).then_some((branch, child));
                versions.insert(index, version);
                return false;
            }
            let right = leaf.split(index, position);
            self.add_leaf(Arc::new(right));
        }
    }

    /// Adds a version without a search, if it follows the last one in its leaf.
    fn append(&mut self, version: Version<'_>) -> Option<()> {
        let (branch, child) = self.appended?;
        let leaf = &mut self.root.children[branch].children[child];
        let count = leaf.versions.len();
        let fits = leaf.versions.bytes() + version.bytes() <= LEAF_BYTES
            && leaf.versions.position(count.checked_sub(1)?) < version.position()
            && leaf.ends_after(version.position());
        fits.then(|| Arc::make_mut(leaf).versions.insert(count, version))
    }

    /// Removes the keys in `lo..hi` from a covering tree. Returns the size of their versions.
    pub(crate) fn remove_keys(&mut self, lo: &[u8], hi: Option<&[u8]>) -> usize {
        let (mut next, mut bytes) = (Some(Position::of(lo).to_fence()), 0);
        while let Some(from) = next.filter(|from| hi.is_none_or(|hi| *from.key < *hi)) {
            let Leaf { versions, hi: end, .. } = self.leaf_mut(from.position());
            let removed = versions.rank(from.position())
                ..hi.map_or(versions.len(), |hi| versions.rank(Position::of(hi)));
            bytes += versions.bytes_of(removed.clone());
            versions.remove(removed);
            next = end.clone();
        }
        bytes
    }
}
