//! Reads the versions of a base into leaves, and adds those of a flush to the resident ones.

use std::iter::Peekable;
use std::sync::Arc;

use common::ids::{RelationId, Timestamp};
use table_files::{Access, Fate, FileError, KeySpan, Projection, Retention, Runs, Slice, Stamp};

use super::BaseView;
use super::resident::Vacancy;
use crate::error::StorageError;
use crate::tree::{Fence, LEAF_BYTES, Leaf, Position, Seek, Sorted, Version};
use crate::version::{Content, compare_keys, successor};

/// A leaf that a flush would make larger than this is read again instead.
const PATCHED_BYTES_MAX: usize = 2 * LEAF_BYTES;
/// A leaf that is larger, because of one large row, does not stay in memory.
const RESIDENT_BYTES_MAX: usize = 16 * LEAF_BYTES;
/// The size of a small version, for sizing buffers.
const SMALL_VERSION_BYTES: usize = 48;

/// What a scan needs of the table files. A leaf that was read for less than all is not shared.
#[derive(Clone, Copy, Default)]
pub(crate) struct Needs<'a> {
    /// Only these of the relation's files.
    pub(crate) runs: Option<&'a Runs>,
    pub(crate) columns: Option<&'a Projection>,
}

/// One read of versions into a leaf.
#[derive(Clone, Copy)]
pub(crate) struct LeafRead<'a> {
    pub(crate) reverse: bool,
    /// It takes at least one version, and more until the leaf has so many bytes.
    pub(crate) bytes: usize,
    pub(crate) access: Access,
    pub(crate) needs: Option<&'a Needs<'a>>,
}

impl LeafRead<'_> {
    /// Of whole rows, for a reader that may stop soon.
    pub(crate) fn short(reverse: bool, bytes: usize) -> Self {
        Self { reverse, bytes, access: Access::Random, needs: None }
    }
}

impl BaseView {
    /// Looks at the resident leaf with the place that is sought, and at its rank there.
    #[inline]
    pub(crate) fn resident<T>(
        &self,
        relation: RelationId,
        seek: Seek<'_>,
        look: impl FnOnce(&Arc<Leaf>, usize) -> T,
    ) -> Option<T> {
        self.resident.read(relation, seek, self.generation, look)
    }

    /// [`Self::load_leaf`] for a reader that has missed it.
    pub(crate) fn load(&self, relation: RelationId, seek: Seek<'_>) -> Option<Arc<Leaf>> {
        let key = match seek {
            Seek::At(position) | Seek::Before(Some(position)) => position.key,
            Seek::Before(None) => &[],
        };
        // The file in the middle of each run stands for the others, which may be thousands.
        let size = |run: &[Slice]| {
            Some(run.get(run.len() / 2)?.file.summary().row_bytes * run.len() as u64)
        };
        let bytes = self.runs(relation).into_iter().flat_map(Runs::runs).filter_map(size).sum();
        if !self.resident.budget.expects_reuse((relation, bytes), key) {
            return None;
        }
        self.load_leaf(relation, seek).inspect(|_| self.resident.count_miss(relation))
    }

    /// Does one step of [preloading](super::preload), if one is due. Returns whether it did.
    pub(crate) fn preload(&self) -> bool {
        self.resident.misses.step(|relation, from| {
            let seek = Seek::At(from.position());
            self.resident(relation, seek, |leaf, _| leaf.hi.clone()).unwrap_or_else(|| {
                let has_room = self.resident.budget.is_half_empty();
                has_room.then(|| self.load_leaf(relation, seek))??.hi.clone()
            })
        })
    }

    /// Makes the leaf around a place resident, if that is worthwhile. It reads more than its caller
    /// needs, so a page that cannot be read is no error.
    fn load_leaf(&self, relation: RelationId, seek: Seek<'_>) -> Option<Arc<Leaf>> {
        let Vacancy { lo, hi } = self.resident.admit(relation, seek, self.generation)?;
        let (mut leaf, versions) = (Leaf::new(Sorted::default(), lo, hi), &mut buffer(LEAF_BYTES));
        let middle = match seek {
            Seek::At(position) => Some(position),
            Seek::Before(position) => position,
        };
        let (lo, hi) = (leaf.lo.position(), leaf.hi.as_ref().map(Fence::position));
        let (back, on) =
            (LeafRead::short(true, LEAF_BYTES / 2), LeafRead::short(false, LEAF_BYTES));
        let first = self.read(relation, (lo, middle), back, versions).ok()?;
        let rest = middle.map(|middle| self.read(relation, (middle, hi), on, versions));
        leaf.hi = rest.transpose().ok()?.flatten().or(leaf.hi);
        leaf.lo = first.unwrap_or(leaf.lo);
        if versions.bytes() > RESIDENT_BYTES_MAX {
            return Some(Arc::new(Leaf { versions: std::mem::take(versions), ..leaf }));
        }
        leaf.versions = match leaf.has_whole_keys() {
            true => self.needed(relation, versions.iter()),
            false => versions.copy(0..versions.len()),
        };
        let leaf = Arc::new(Leaf { generation: self.generation, ..leaf });
        self.resident.add(relation, &leaf);
        Some(leaf)
    }

    /// Of all versions of some keys, in their order, those that a reader of this view may need. A
    /// deletion stays while a file may have it: it would hide a version that is written with an old
    /// timestamp, so that writer must find it.
    fn needed<'a>(
        &self,
        relation: RelationId,
        versions: impl Iterator<Item = Version<'a>>,
    ) -> Sorted {
        let fate = self.transactions.fates(self.state.applied);
        let retention = Retention { oldest: self.state.oldest, fate: &fate };
        let mut filter = self.runs(relation).map(Runs::flush_filter).unwrap_or_default();
        let keep = |Version { key, written, content }: Version<'a>| {
            let stamp = Stamp { written, tag: content.tag };
            let Stamp { written, tag } =
                filter.keep(retention, key, stamp, content.value.is_none())?;
            Some(Version { key, written, content: Content { tag, ..content } })
        };
        Sorted::of(&versions.filter_map(keep).collect::<Vec<_>>())
    }

    /// Adds the versions that a flush has made part of this view to the leaves of earlier ones.
    /// Until that is done, readers of this view must also have the flushed memtable.
    pub(crate) fn patch<'a>(
        &self,
        relation: RelationId,
        flushed: impl Iterator<Item = Version<'a>>,
    ) {
        let mut flushed = flushed.peekable();
        while let Some(leaf) =
            flushed.peek().and_then(|it| self.resident.leaf_from(relation, it.key))
        {
            while flushed.next_if(|it| compare_keys(it.key, &leaf.lo.key).is_lt()).is_some() {}
            let Some(key) = flushed.peek().map(|it| it.key) else { return };
            if !leaf.ends_after(Position::of(key)) {
                continue;
            }
            if !leaf.has_whole_keys() {
                self.resident.invalidate(relation, key, Some(&successor(key)));
                while flushed.next_if(|it| it.key == key).is_some() {}
                continue;
            }
            let patched = self.patched(relation, &leaf, &mut flushed);
            if leaf.generation < self.generation {
                self.resident.replace(relation, &leaf, patched);
            }
        }
    }

    /// Takes the flushed versions of a leaf, and returns the leaf with them unless it should go.
    fn patched<'a>(
        &self,
        relation: RelationId,
        leaf: &Leaf,
        flushed: &mut Peekable<impl Iterator<Item = Version<'a>>>,
    ) -> Option<Leaf> {
        let (mut versions, mut bytes) = (Vec::new(), 0);
        let mut stored = leaf.versions.iter().peekable();
        while let Some(version) = flushed.next_if(|it| leaf.ends_after(it.position())) {
            bytes += version.bytes();
            if bytes <= RESIDENT_BYTES_MAX {
                versions.extend(std::iter::from_fn(|| {
                    stored.next_if(|it| it.position() < version.position())
                }));
                stored.next_if(|it| it.position() == version.position());
                versions.push(version);
            }
        }
        let versions = (bytes <= RESIDENT_BYTES_MAX)
            .then(|| self.needed(relation, versions.into_iter().chain(stored)))?;
        // The files may have no intent of a decided transaction, whose outcome is then forgotten.
        let fate = self.transactions.fates(self.state.applied);
        let is_decided = |it: Version<'_>| {
            it.content.tag.is_some_and(|tag| fate(tag, it.written) != Fate::Undecided)
        };
        let stays = versions.bytes() <= PATCHED_BYTES_MAX && !versions.iter().any(is_decided);
        let patched = Leaf::new(versions, leaf.lo.clone(), leaf.hi.clone());
        stays.then_some(Leaf { generation: self.generation, ..patched })
    }

    /// [`read_leaf`] of a relation's files.
    pub(crate) fn read_leaf(
        &self,
        relation: RelationId,
        bounds: (Position<'_>, Option<Position<'_>>),
        read: LeafRead<'_>,
    ) -> Result<Leaf, StorageError> {
        read_leaf(self.runs(relation), bounds, read).map_err(self.error())
    }

    /// [`read_versions`] of a relation's files.
    fn read(
        &self,
        relation: RelationId,
        bounds: (Position<'_>, Option<Position<'_>>),
        read: LeafRead<'_>,
        out: &mut Sorted,
    ) -> Result<Option<Fence>, StorageError> {
        read_versions(self.runs(relation), bounds, read, out).map_err(self.error())
    }
}

/// A leaf for one reader, from one end of `lo..hi`.
pub(crate) fn read_leaf(
    runs: Option<&Runs>,
    (lo, hi): (Position<'_>, Option<Position<'_>>),
    read: LeafRead<'_>,
) -> Result<Leaf, FileError> {
    let mut versions = buffer(read.bytes);
    let edge = read_versions(runs, (lo, hi), read, &mut versions)?;
    let (first, end) = if read.reverse { (edge, None) } else { (None, edge) };
    Ok(Leaf::new(
        versions,
        first.unwrap_or_else(|| lo.to_fence()),
        end.or_else(|| hi.map(Position::to_fence)),
    ))
}

/// Adds versions of `lo..hi` at the end of `out`, or in reverse at its start. Returns where it has
/// stopped, unless it has read all.
fn read_versions(
    all: Option<&Runs>,
    (lo, hi): (Position<'_>, Option<Position<'_>>),
    LeafRead { reverse, bytes: bytes_max, access, needs }: LeafRead<'_>,
    out: &mut Sorted,
) -> Result<Option<Fence>, FileError> {
    let Needs { runs, columns } = needs.copied().unwrap_or_default();
    let Some(runs) = runs.or(all).filter(|_| hi.is_none_or(|hi| lo < hi)) else { return Ok(None) };
    let after = hi.filter(|hi| hi.at != Timestamp::MAX).map(|hi| successor(hi.key));
    let keys = KeySpan { lo: lo.key, hi: after.as_deref().or(hi.map(|hi| hi.key)) };
    let cursor = match if reverse { hi } else { Some(lo) } {
        Some(start) => runs.cursor_from(keys, reverse, access, (start.key, start.at)),
        None => runs.cursor(keys, reverse, access),
    };
    let (mut cursor, before) = (cursor?, out.len());
    if let Some(columns) = columns {
        cursor = cursor.projected(columns);
    }
    while cursor.step()? {
        let position = Position { key: cursor.key(), at: cursor.stamp().written };
        if if reverse { position < lo } else { hi.is_some_and(|hi| hi <= position) } {
            break;
        }
        if out.len() > before && out.bytes() >= bytes_max {
            return Ok(Some(match reverse {
                true => Fence::after(position, out.position(0)),
                false => Fence::before(out.position(out.len() - 1), position),
            }));
        }
        let version = from_file(cursor.version()?);
        out.insert(if reverse { 0 } else { out.len() }, version);
    }
    Ok(None)
}

fn from_file(table_files::Version { key, stamp, value }: table_files::Version<'_>) -> Version<'_> {
    Version { key, written: stamp.written, content: Content { tag: stamp.tag, value } }
}

fn buffer(bytes: usize) -> Sorted {
    Sorted::with_capacity(bytes / SMALL_VERSION_BYTES, bytes + LEAF_BYTES / 8)
}
