//! Reads of one key.
//!
//! Nearly always a newer layer's version is newer. When an older layer may have a newer one (rows
//! copied with their old timestamps), its newest timestamp shows that, and it is asked too.

use std::ops::Bound;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use redb::ReadableTable;

use super::{Layers, ReadOutcome, Reader, Visibility};
use crate::base::{BaseView, guarded};
use crate::error::StorageError;
use crate::tree::{Fence, Leaf, Position, Seek, Tree, Version};
use crate::version::{KeyBuffer, VersionKey, compare_keys};

/// Between which keys the base has nothing, as the last search has found: who looks for many keys
/// in their order, at one view and snapshot, finds most of those that are missing without a search.
#[derive(Debug, Default)]
pub struct Gap {
    /// Relation and key that were looked for, and those of the next version; `None`: there is none.
    ends: Option<(KeyBuffer, Option<KeyBuffer>)>,
}

impl Gap {
    fn has(&self, position: &[u8]) -> bool {
        self.ends.as_ref().is_some_and(|(from, to)| {
            **from <= *position && to.as_ref().is_none_or(|to| *position < **to)
        })
    }
}

/// The deciding version of a key in one layer.
pub(super) struct Found {
    pub(super) written: Timestamp,
    outcome: ReadOutcome,
}

impl Found {
    #[inline]
    fn new(Version { written, content, .. }: Version<'_>, reader: &mut Reader<'_>) -> Option<Self> {
        let outcome = match (reader.judge(written, content.tag), content.value) {
            (Visibility::Skip, _) => return None,
            (Visibility::Undecided(transaction), _) => ReadOutcome::Undecided(transaction),
            (Visibility::Visible(_), None) => ReadOutcome::Missing,
            (Visibility::Visible(version), Some(value)) => {
                ReadOutcome::Row { version, value: Bytes::copy_from_slice(value) }
            }
        };
        Some(Self { written, outcome })
    }

    /// Keeps what an older layer has, if that is newer.
    #[inline]
    fn keep_newer(kept: &mut Option<Self>, other: Option<Self>) {
        if other.as_ref().map(|other| other.written) > kept.as_ref().map(|kept| kept.written) {
            *kept = other;
        }
    }
}

/// See [`super::View::get_in_order`].
pub(super) fn get(
    layers: &Layers,
    relation: RelationId,
    key: &[u8],
    reader: &mut Reader<'_>,
    gap: Option<&mut Gap>,
) -> Result<ReadOutcome, StorageError> {
    let found = find(layers, relation, key, reader, gap)?;
    Ok(found.map_or(ReadOutcome::Missing, |found| found.outcome))
}

#[inline]
pub(super) fn find(
    layers: &Layers,
    relation: RelationId,
    key: &[u8],
    reader: &mut Reader<'_>,
    gap: Option<&mut Gap>,
) -> Result<Option<Found>, StorageError> {
    let (mut found, mut is_hidden) = (None::<Found>, false);
    for memtable in layers.memtables() {
        if is_hidden {
            break;
        }
        memtable.read(relation, |changes| {
            if found.as_ref().is_none_or(|found| found.written <= memtable.newest()) {
                Found::keep_newer(&mut found, in_tree(&changes.tree, key, reader));
            }
            is_hidden = changes
                .hidden
                .as_ref()
                .is_some_and(|drops| drops.iter().any(|dropped| dropped.covers(key)));
        });
    }
    if let Some(base) = layers.base.as_ref().filter(|_| !is_hidden)
        && found.as_ref().is_none_or(|found| found.written <= base.newest)
    {
        Found::keep_newer(&mut found, in_base(base, relation, key, reader, gap)?);
    }
    Ok(found)
}

/// Looks at a key's versions from an index on. `Err`: they may go on in the next leaf.
#[inline]
fn in_leaf<'a>(
    leaf: &'a Leaf,
    from: usize,
    key: &[u8],
    reader: &mut Reader<'_>,
) -> Result<Option<Found>, &'a Fence> {
    for version in (from..leaf.versions.len()).map(|index| leaf.versions.get(index)) {
        if compare_keys(version.key, key).is_ne() {
            return Ok(None);
        }
        if let Some(found) = Found::new(version, reader) {
            return Ok(Some(found));
        }
    }
    leaf.hi.as_ref().filter(|hi| *hi.key == *key).map_or(Ok(None), Err)
}

fn in_tree(tree: &Tree, key: &[u8], reader: &mut Reader<'_>) -> Option<Found> {
    let mut position = Position { key, at: reader.from };
    loop {
        let leaf = tree.leaf(Seek::At(position))?;
        match in_leaf(leaf, leaf.versions.rank(position), key, reader) {
            Ok(found) => return found,
            Err(next) => position = next.position(),
        }
    }
}

fn in_base(
    base: &BaseView,
    relation: RelationId,
    key: &[u8],
    reader: &mut Reader<'_>,
    gap: Option<&mut Gap>,
) -> Result<Option<Found>, StorageError> {
    let seek = Seek::At(Position { key, at: reader.from });
    let resident =
        base.resident(relation, seek, |leaf, rank| in_leaf(leaf, rank, key, reader).ok());
    let resident = resident.unwrap_or_else(|| {
        let leaf = base.load(relation, seek)?;
        in_leaf(&leaf, leaf.rank(seek)?, key, reader).ok()
    });
    resident.map_or_else(
        || guarded(|| in_file(base, relation, key, reader, gap.unwrap_or(&mut Gap::default()))),
        Ok,
    )
}

#[inline(never)]
fn in_file(
    base: &BaseView,
    relation: RelationId,
    key: &[u8],
    reader: &mut Reader<'_>,
    gap: &mut Gap,
) -> Result<Option<Found>, StorageError> {
    let position = VersionKey::encode(relation, key, reader.from);
    if gap.has(VersionKey::without_timestamp(&position)) {
        return Ok(None);
    }
    let mut is_first = true;
    let mut cursor = base
        .versions
        .lower_bound(Bound::Included(&*position))
        .map_err(StorageError::base(&base.path))?;
    while let Some((encoded, content)) = cursor.next().map_err(StorageError::base(&base.path))? {
        let encoded = encoded.value();
        if VersionKey::relation(encoded) != relation || VersionKey::key(encoded) != key {
            if is_first {
                let buffer = |position: &[u8]| {
                    KeyBuffer::from_slice(VersionKey::without_timestamp(position))
                };
                gap.ends = Some((buffer(&position), Some(buffer(encoded))));
            }
            return Ok(None);
        }
        is_first = false;
        let found = Found::new(base.version(encoded, content.value())?, reader);
        if found.is_some() {
            return Ok(found);
        }
    }
    if is_first {
        gap.ends = Some((KeyBuffer::from_slice(VersionKey::without_timestamp(&position)), None));
    }
    Ok(None)
}
