//! Reads of one key.
//!
//! Nearly always a newer layer's version is newer. When an older layer may have a newer one (rows
//! copied with their old timestamps), its newest timestamp shows that, and it is asked too.

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use table_files::{FileError, Runs, Stamp};

use super::{Layers, ReadOutcome, Reader, Visibility};
use crate::base::BaseView;
use crate::error::StorageError;
use crate::ingestion::unreadable;
use crate::tree::{Fence, Leaf, Position, Seek, Tree, Version};
use crate::version::compare_keys;

/// The deciding version of a key in one layer.
pub(super) struct Found {
    pub(super) written: Timestamp,
    outcome: ReadOutcome,
}

impl Found {
    #[inline]
    fn new(Version { written, content, .. }: Version<'_>, reader: &mut Reader<'_>) -> Option<Self> {
        let visibility = reader.judge(written, content.tag);
        Self::of(written, visibility, || content.value.map(Bytes::copy_from_slice))
    }

    #[inline]
    fn of(
        written: Timestamp,
        visibility: Visibility,
        value: impl FnOnce() -> Option<Bytes>,
    ) -> Option<Self> {
        let outcome = match visibility {
            Visibility::Skip => return None,
            Visibility::Undecided(transaction) => ReadOutcome::Undecided(transaction),
            Visibility::Visible(version) => {
                value().map_or(ReadOutcome::Missing, |value| ReadOutcome::Row { version, value })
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

/// See [`super::View::get`].
pub(super) fn get(
    layers: &Layers,
    relation: RelationId,
    key: &[u8],
    reader: &mut Reader<'_>,
) -> Result<ReadOutcome, StorageError> {
    let found = find(layers, relation, key, reader)?;
    Ok(found.map_or(ReadOutcome::Missing, |found| found.outcome))
}

#[inline]
pub(super) fn find(
    layers: &Layers,
    relation: RelationId,
    key: &[u8],
    reader: &mut Reader<'_>,
) -> Result<Option<Found>, StorageError> {
    let (mut found, mut is_hidden) = (None::<Found>, false);
    for memtable in layers.memtables() {
        if is_hidden {
            break;
        }
        let mut files = None;
        memtable.read(relation, |changes| {
            if found.as_ref().is_none_or(|found| found.written <= memtable.newest()) {
                Found::keep_newer(&mut found, in_tree(&changes.tree, key, reader));
                files.clone_from(&changes.files);
            }
            is_hidden = changes
                .hidden
                .as_ref()
                .is_some_and(|drops| drops.iter().any(|dropped| dropped.covers(key)));
        });
        if let Some(files) = files {
            Found::keep_newer(&mut found, in_files(&files, key, reader).map_err(unreadable)?);
        }
    }
    if let Some(base) = layers.base.as_ref().filter(|_| !is_hidden)
        && found.as_ref().is_none_or(|found| found.written <= base.state.newest)
    {
        Found::keep_newer(&mut found, in_base(base, relation, key, reader)?);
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
    if tree.ends_before(key) {
        return None;
    }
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
) -> Result<Option<Found>, StorageError> {
    let seek = Seek::At(Position { key, at: reader.from });
    let resident =
        base.resident(relation, seek, |leaf, rank| in_leaf(leaf, rank, key, reader).ok());
    match (resident, base.runs(relation)) {
        (Some(Some(found)), _) => Ok(found),
        (_, None) => Ok(None),
        (Some(None), Some(runs)) => in_files(runs, key, reader).map_err(base.error()),
        (None, Some(runs)) => {
            if !runs.may_have_key(key).map_err(base.error())? {
                return Ok(None);
            }
            let leaf = base.load(relation, seek);
            let found = leaf.and_then(|leaf| in_leaf(&leaf, leaf.rank(seek)?, key, reader).ok());
            found.map_or_else(|| in_files(runs, key, reader).map_err(base.error()), Ok)
        }
    }
}

#[inline(never)]
fn in_files(runs: &Runs, key: &[u8], reader: &mut Reader<'_>) -> Result<Option<Found>, FileError> {
    // A transaction may be decided at any moment, so each version is judged only once.
    let (from, mut deciding) = (reader.from, Visibility::Skip);
    let counts = |Stamp { written, tag }| match reader.judge(written, tag) {
        Visibility::Skip => false,
        visibility => {
            deciding = visibility;
            true
        }
    };
    let found =
        runs.find(key, from, counts, |it| (it.stamp.written, it.value.map(Bytes::copy_from_slice)));
    Ok(found?.and_then(|(written, value)| Found::of(written, deciding, || value)))
}
