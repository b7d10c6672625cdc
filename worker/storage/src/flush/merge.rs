//! Merges the new versions of each key with the stored ones, and writes the difference.

use common::ids::{RelationId, Timestamp, TransactionId};
use redb::{AccessGuard, Range, Table, WriteTransaction};

use super::{Fate, Rules, TagChanges, Version, loads, store_tags};
use crate::base::{
    Base, BaseView, NEWEST, OLDEST, REMOVED, RUN_BYTES, Run, STALE, VERSIONS, guarded,
};
use crate::column_cache::Survivors;
use crate::error::StorageError;
use crate::version::{Content, VersionKey};

/// How many versions are stepped over before seeking costs less.
const STEPS_BEFORE_SEEK: usize = 16;

/// The merge of keys, in order, into one transaction.
pub(super) struct Merge<'a> {
    base: &'a Base,
    rules: &'a Rules<'a>,
    stored: Stored<'a>,
    versions: Table<'a, VersionKey, &'static [u8]>,
    stale: Table<'a, &'static [u8], ()>,
    tags: TagChanges,
    loads: loads::Counts,
    newest: Timestamp,
    run: Run,
    /// [`Stored::steps`] when the run began.
    run_gap: u64,
    /// The size of the stored versions that were removed for good.
    removed: u64,
    buffer: Vec<u8>,
    blocks: &'a mut Survivors,
}

impl<'a> Merge<'a> {
    pub(super) fn new(
        base: &'a Base,
        view: &'a BaseView,
        transaction: &'a WriteTransaction,
        rules: &'a Rules<'a>,
        blocks: &'a mut Survivors,
    ) -> Result<Self, StorageError> {
        let path = &*base.path;
        Ok(Self {
            base,
            rules,
            stored: Stored { view, empty: view.len()? == 0, rows: None, head: None, steps: 0 },
            versions: transaction.open_table(VERSIONS).map_err(StorageError::base(path))?,
            stale: transaction.open_table(STALE).map_err(StorageError::base(path))?,
            tags: TagChanges::new(),
            loads: loads::Counts::new(rules),
            newest: Timestamp::MIN,
            run: Run::default(),
            run_gap: 0,
            removed: 0,
            buffer: Vec::new(),
            blocks,
        })
    }

    /// Merges a key's fresh versions (newest first; emptied) with the stored ones.
    pub(super) fn key(
        &mut self,
        relation: RelationId,
        key: &[u8],
        fresh: &mut Vec<Version<'_>>,
    ) -> Result<(), StorageError> {
        // After a failed write, everything else that the transaction writes would stay in memory.
        self.base.check()?;
        guarded(|| self.stored.versions_of(relation, key, fresh))?;
        key.clone_into(&mut self.buffer);
        self.buffer.push(0);
        self.base.resident.invalidate(relation, key, Some(&self.buffer));
        // What else changes is in no block: versions that no snapshot needs, and those that are not
        // decided. Losing its tag changes no row.
        if fresh.iter().any(|version| !version.stored) {
            self.blocks.touch(relation, key);
        }
        // Stable: of equal timestamps the memtable's version comes first.
        fresh.sort_by_key(|version| std::cmp::Reverse(version.written));
        let floor = self.floor(fresh);
        let mut kept = Kept::default();
        // Where the version before came from and went to.
        let mut before: Option<(Timestamp, Option<Timestamp>)> = None;
        let mut last_committed = None;
        for (index, version) in fresh.iter().enumerate() {
            let shadowed = before.is_some_and(|(written, _)| written == version.written);
            let target = match self.rules.fate(version) {
                _ if shadowed => None,
                Fate::Aborted => None,
                Fate::Undecided => Some((version.written, version.tag)),
                Fate::Committed(at) => {
                    let needed = floor.as_ref().is_none_or(|floor| {
                        index < floor.index || (index == floor.index && floor.needed)
                    });
                    let repeated = last_committed.replace(at) == Some(at);
                    (needed && !repeated).then_some((at, None))
                }
            };
            if let Some((at, tag)) = target {
                kept.add(at, tag, version.value.is_none());
            }
            let overwritten =
                shadowed && before.is_some_and(|(_, target)| target == Some(version.written));
            self.store(relation, key, version, target, overwritten)?;
            before = Some((
                version.written,
                target
                    .map(|(at, _)| at)
                    .or(before.filter(|_| shadowed).and_then(|(_, target)| target)),
            ));
        }
        let is_loaded =
            kept.new_row_of().is_some_and(|transaction| self.loads.add(transaction, relation));
        if let Some(newest) = kept.stale_from().filter(|_| !is_loaded) {
            self.note_stale(relation, key, newest, kept.tag.is_some())?;
        }
        fresh.clear();
        Ok(())
    }

    /// The newest committed version at or below the oldest snapshot: no snapshot sees older ones.
    fn floor(&self, versions: &[Version<'_>]) -> Option<Floor> {
        let is_floor = |version: &Version<'_>| {
            let fate = self.rules.fate(version);
            matches!(fate, Fate::Committed(at) if at <= self.rules.oldest)
        };
        let index = versions.iter().position(is_floor)?;
        // A deletion with no older version is redundant. An older undecided version cannot exist,
        // but would need it.
        let has_older_undecided = versions[index + 1..]
            .iter()
            .any(|version| matches!(self.rules.fate(version), Fate::Undecided));
        Some(Floor { index, needed: versions[index].value.is_some() || has_older_undecided })
    }

    /// Writes one version as `target` says, and removes it from where it was (unless another was
    /// written over it).
    fn store(
        &mut self,
        relation: RelationId,
        key: &[u8],
        version: &Version<'_>,
        target: Option<(Timestamp, Option<TransactionId>)>,
        overwritten: bool,
    ) -> Result<(), StorageError> {
        let path = &*self.base.path;
        if version.stored {
            if let Some(tag) = version.tag {
                *self.tags.entry(tag).or_default() -= 1;
            }
            let stays = target == Some((version.written, version.tag));
            if !stays && !overwritten {
                let position = VersionKey::encode(relation, key, version.written);
                self.versions.remove(&*position).map_err(StorageError::base(path))?;
                if target.is_none() {
                    self.removed += (position.len()
                        + version.value.as_ref().map_or(0, |value| value.len()))
                        as u64;
                }
            }
            if stays && version.tag.is_none() {
                return Ok(());
            }
        }
        if let Some((at, tag)) = target {
            if let Some(tag) = tag {
                *self.tags.entry(tag).or_default() += 1;
            }
            self.newest = self.newest.max(at);
            if !(version.stored && at == version.written && tag == version.tag) {
                if self.run_gap != self.stored.steps || self.run.bytes() >= RUN_BYTES {
                    self.run.write(&mut self.versions).map_err(StorageError::base(path))?;
                    self.run_gap = self.stored.steps;
                }
                self.run.push(
                    &VersionKey::encode(relation, key, at),
                    Content { tag, value: version.value.as_deref() },
                );
            }
        }
        Ok(())
    }

    fn note_stale(
        &mut self,
        relation: RelationId,
        key: &[u8],
        newest: Timestamp,
        tagged: bool,
    ) -> Result<(), StorageError> {
        // What is undecided now is looked at again when the oldest snapshot has moved on.
        let from = if tagged {
            newest.max(Timestamp(self.rules.oldest.0.saturating_add(1)))
        } else {
            newest
        };
        self.buffer.clear();
        self.buffer.extend_from_slice(&from.0.to_be_bytes());
        self.buffer.extend_from_slice(&relation.0.to_be_bytes());
        self.buffer.extend_from_slice(key);
        self.stale
            .insert(self.buffer.as_slice(), ())
            .map_err(StorageError::base(&self.base.path))?;
        Ok(())
    }

    /// Writes what the merged keys add up to.
    pub(super) fn finish(mut self, transaction: &WriteTransaction) -> Result<(), StorageError> {
        let path = &*self.base.path;
        self.run.write(&mut self.versions).map_err(StorageError::base(path))?;
        self.loads.note(&mut self.stale).map_err(StorageError::base(path))?;
        drop(self.versions);
        drop(self.stale);
        store_tags(self.base, transaction, &self.tags)?;
        self.base.update(transaction, NEWEST, |newest| newest.max(self.newest.0))?;
        self.base.update(transaction, OLDEST, |oldest| oldest.max(self.rules.oldest.0))?;
        self.base.update(transaction, REMOVED, |bytes| bytes.saturating_add(self.removed))
    }
}

struct Floor {
    index: usize,
    /// Whether it is itself needed.
    needed: bool,
}

/// What a key keeps.
#[derive(Default)]
struct Kept {
    versions: usize,
    /// The newest one, and whether it is a deletion.
    newest: Option<(Timestamp, bool)>,
    tag: Option<TransactionId>,
}

impl Kept {
    fn add(&mut self, at: Timestamp, tag: Option<TransactionId>, deleted: bool) {
        self.versions += 1;
        self.newest.get_or_insert((at, deleted));
        self.tag = self.tag.or(tag);
    }

    /// The undecided transaction that has written the key's only version, if that is a row.
    fn new_row_of(&self) -> Option<TransactionId> {
        self.tag.filter(|_| self.versions == 1 && matches!(self.newest, Some((_, false))))
    }

    /// If the key will need less in time: its newest timestamp.
    fn stale_from(&self) -> Option<Timestamp> {
        self.newest
            .filter(|(_, deleted)| self.versions > 1 || *deleted || self.tag.is_some())
            .map(|(at, _)| at)
    }
}

/// Reads the stored versions of keys that come in order.
struct Stored<'a> {
    view: &'a BaseView,
    empty: bool,
    rows: Option<Range<'static, VersionKey, &'static [u8]>>,
    head: Option<(AccessGuard<'static, VersionKey>, AccessGuard<'static, &'static [u8]>)>,
    /// How often `head` has changed.
    steps: u64,
}

impl Stored<'_> {
    /// Adds the versions of a key, newest first.
    fn versions_of(
        &mut self,
        relation: RelationId,
        key: &[u8],
        out: &mut Vec<Version<'_>>,
    ) -> Result<(), StorageError> {
        if self.empty {
            return Ok(());
        }
        self.go_to(relation, key)?;
        while let Some((encoded, content)) = &self.head {
            let encoded = encoded.value();
            if VersionKey::relation(encoded) != relation || VersionKey::key(encoded) != key {
                break;
            }
            let content = Content::decode(content.value()).ok_or_else(|| {
                StorageError::malformed(&self.view.path, "a version with unknown content")
            })?;
            let written = VersionKey::timestamp(encoded);
            out.push(Version {
                written,
                tag: content.tag,
                value: content.value.map(|value| value.to_vec().into()),
                stored: true,
            });
            self.step()?;
        }
        Ok(())
    }

    /// Goes to the first version at or after a key, by steps if it is near.
    fn go_to(&mut self, relation: RelationId, key: &[u8]) -> Result<(), StorageError> {
        if self.rows.is_some() {
            for _ in 0..STEPS_BEFORE_SEEK {
                let reached = self.head.as_ref().is_none_or(|(encoded, _)| {
                    let encoded = encoded.value();
                    (VersionKey::relation(encoded), VersionKey::key(encoded)) >= (relation, key)
                });
                if reached {
                    return Ok(());
                }
                self.step()?;
            }
        }
        let position = VersionKey::encode(relation, key, Timestamp::MAX);
        self.rows = Some(
            self.view
                .versions
                .range::<&[u8]>(&*position..)
                .map_err(StorageError::base(&self.view.path))?,
        );
        self.step()
    }

    fn step(&mut self) -> Result<(), StorageError> {
        self.steps += 1;
        self.head = match &mut self.rows {
            Some(rows) => rows.next().transpose().map_err(StorageError::base(&self.view.path))?,
            None => None,
        };
        Ok(())
    }
}
