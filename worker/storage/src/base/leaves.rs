//! Reads the versions of a base into leaves.

use std::ops::Bound;
use std::sync::Arc;

use common::ids::RelationId;

use super::resident::Vacancy;
use super::{BaseView, bounds, guarded};
use crate::error::StorageError;
use crate::tree::{Fence, LEAF_BYTES, Leaf, Position, Seek, Sorted, Version};
use crate::version::{Content, VersionKey};

/// A leaf that is larger, because of one large row, does not stay in memory.
const RESIDENT_BYTES_MAX: usize = 16 * LEAF_BYTES;
/// The size of a small version, for sizing buffers.
const SMALL_VERSION_BYTES: usize = 48;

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
        let first = self.read(relation, (lo, middle), true, LEAF_BYTES / 2, versions).ok()?;
        let rest =
            middle.map(|middle| self.read(relation, (middle, hi), false, LEAF_BYTES, versions));
        leaf.hi = rest.transpose().ok()?.flatten().or(leaf.hi);
        leaf.lo = first.unwrap_or(leaf.lo);
        if versions.bytes() > RESIDENT_BYTES_MAX {
            return Some(Arc::new(Leaf { versions: std::mem::take(versions), ..leaf }));
        }
        let leaf = Arc::new(Leaf {
            versions: versions.copy(0..versions.len()),
            generation: self.generation,
            ..leaf
        });
        self.resident.add(relation, &leaf);
        Some(leaf)
    }

    /// A leaf for one reader: about so many bytes from one end of `lo..hi`.
    pub(crate) fn read_leaf(
        &self,
        relation: RelationId,
        (lo, hi): (Position<'_>, Option<Position<'_>>),
        reverse: bool,
        bytes: usize,
    ) -> Result<Leaf, StorageError> {
        let mut versions = buffer(bytes);
        let edge = self.read(relation, (lo, hi), reverse, bytes, &mut versions)?;
        let (first, end) = if reverse { (edge, None) } else { (None, edge) };
        Ok(Leaf::new(
            versions,
            first.unwrap_or_else(|| lo.to_fence()),
            end.or_else(|| hi.map(Position::to_fence)),
        ))
    }

    /// Adds versions of `lo..hi` at the end of `out`, or in reverse at its start: at least one, and
    /// more while it stays within `bytes_max`. Returns where it has stopped, unless it has read
    /// all.
    fn read(
        &self,
        relation: RelationId,
        (lo, hi): (Position<'_>, Option<Position<'_>>),
        reverse: bool,
        bytes_max: usize,
        out: &mut Sorted,
    ) -> Result<Option<Fence>, StorageError> {
        if hi.is_some_and(|hi| hi <= lo) {
            return Ok(None);
        }
        let encode =
            |position: Position<'_>| VersionKey::encode(relation, position.key, position.at);
        let upper =
            hi.map_or_else(|| bounds(relation, &[], None).1, |hi| Bound::Excluded(encode(hi)));
        let (lower, before) = (encode(lo), out.len());
        guarded(|| {
            let range = (Bound::Included(&*lower), upper.as_ref().map(|upper| &**upper));
            let mut stored =
                self.versions.range::<&[u8]>(range).map_err(StorageError::base(&self.path))?;
            while let Some(next) = if reverse { stored.next_back() } else { stored.next() } {
                let (position, content) = next.map_err(StorageError::base(&self.path))?;
                let version = self.version(position.value(), content.value())?;
                if out.len() > before && out.bytes() + version.bytes() > bytes_max {
                    return Ok(Some(match reverse {
                        true => Fence::after(version.position(), out.position(0)),
                        false => Fence::before(out.position(out.len() - 1), version.position()),
                    }));
                }
                out.insert(if reverse { 0 } else { out.len() }, version);
            }
            Ok(None)
        })
    }

    /// A version as redb has it.
    pub(crate) fn version<'a>(
        &self,
        position: &'a [u8],
        content: &'a [u8],
    ) -> Result<Version<'a>, StorageError> {
        let (key, written) = (VersionKey::key(position), VersionKey::timestamp(position));
        Ok(Version { key, written, content: self.content(content)? })
    }

    pub(crate) fn content<'a>(&self, bytes: &'a [u8]) -> Result<Content<'a>, StorageError> {
        Content::decode(bytes)
            .ok_or_else(|| StorageError::malformed(&self.path, "a version with unknown content"))
    }
}

fn buffer(bytes: usize) -> Sorted {
    Sorted::with_capacity(bytes / SMALL_VERSION_BYTES, bytes)
}
