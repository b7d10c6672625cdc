//! Folding a frozen memtable into a base.
//!
//! For each key of the memtable the fold takes the key's versions from both, decides what any
//! snapshot at or above the oldest one may still need, and writes the difference, in sorted
//! transactions of a limited [size](room::Limits). New versions that are neighbours are written
//! together, which fills the base's pages. Committed tagged versions lose their tag and move to
//! their commit timestamp; aborted ones go; undecided ones keep the tag.
//!
//! A fold may be cut off after any of its transactions: the log position is written with the last
//! one only, so recovery builds the memtable anew and folds it again over what is there already.
//! For that each step gives the same result when it is done twice; in particular only decisions
//! that stand in the folded part of the log count.
//!
//! A key that keeps more than the snapshots will need for long (older versions, deletions, tags) is
//! noted in the table `stale`, and visited again ([`sweep`]) once the oldest snapshot has passed
//! it. The new rows of a large transaction are the exception: see [`loads`].

use std::collections::HashMap;
use std::ops::Bound;

use common::ids::{LogPosition, RelationId, Timestamp, TransactionId};
use redb::{AccessGuard, Range, ReadableTable, Table, WriteTransaction};

use crate::base::{
    self, APPLIED, Base, BaseView, DROPPED, METADATA, NEWEST, OLDEST, REMOVED, RUN_BYTES, Run,
    STALE, TAGGED, VERSIONS, guarded,
};
use crate::column_cache::Survivors;
use crate::error::StorageError;
use crate::memtable::{Dropped, Memtable};
use crate::space::Space;
use crate::transactions::{State, TransactionTable};
use crate::version::{Content, VersionKey};

mod loads;
mod room;

/// How many versions are stepped over before seeking costs less.
const STEPS_BEFORE_SEEK: usize = 16;

/// By how much the number of tagged versions of each transaction changed.
type TagChanges = HashMap<TransactionId, i64>;

/// What decides about versions during one fold.
pub(crate) struct Rules<'a> {
    pub(crate) transactions: &'a TransactionTable,
    /// The end of the folded part of the log.
    pub(crate) position: LogPosition,
    /// No reader has an older snapshot.
    pub(crate) oldest: Timestamp,
    pub(crate) space: &'a Space,
    /// The size at which the engine flushes its memtables; what a transaction keeps in memory is in
    /// proportion.
    pub(crate) memtable_bytes_max: usize,
}

/// Called with the new state of the base after each transaction.
pub(crate) type Publish<'a> = &'a mut dyn FnMut(BaseView);

/// Folds a memtable whose [drops](drop_ranges) are done, everything up to the rules' position.
pub(crate) fn flush(
    base: &Base,
    memtable: &Memtable,
    rules: &Rules<'_>,
    publish: Publish<'_>,
) -> Result<(), StorageError> {
    let need = rules.admit(memtable)?;
    let mut rows = memtable.rows().peekable();
    loop {
        rules.provide(need)?;
        let limits = rules.limits();
        let view = base.view()?;
        let transaction = base.begin()?;
        let mut blocks = base.take_blocks();
        let mut merge = Merge::new(base, &view, &transaction, rules, &mut blocks)?;
        let mut fresh: Vec<Version> = Vec::new();
        let (mut taken, mut bytes) = (0, 0);
        while let Some(row) = rows.next() {
            let row = row.key();
            let content = row.content();
            fresh.push(Version {
                written: row.at(),
                tag: content.tag,
                value: content.value.map(<[u8]>::to_vec),
                stored: false,
            });
            let ends = rows.peek().is_none_or(|next| {
                (next.key().relation(), next.key().key()) != (row.relation(), row.key())
            });
            taken += 1;
            bytes += row.key().len() + content.value.map_or(0, <[u8]>::len);
            if ends {
                merge.key(row.relation(), row.key(), &mut fresh)?;
                if taken >= limits.rows || bytes >= limits.bytes {
                    break;
                }
            }
        }
        merge.finish(&transaction)?;
        let last = rows.peek().is_none();
        if last {
            finish(base, &transaction, memtable, rules.position)?;
        }
        drop(view);
        base.commit(transaction)?;
        base.keep_blocks(blocks);
        publish(base.view()?);
        if last {
            return Ok(());
        }
    }
}

/// Writes what belongs to the last transaction.
fn finish(
    base: &Base,
    transaction: &WriteTransaction,
    memtable: &Memtable,
    position: LogPosition,
) -> Result<(), StorageError> {
    let path = &*base.path;
    let mut metadata = transaction.open_table(METADATA).map_err(StorageError::base(path))?;
    for (key, value) in memtable.metadata_changes() {
        match value {
            Some(value) => {
                metadata.insert(&*key, &*value).map(drop).map_err(StorageError::base(path))?
            }
            None => metadata.remove(&*key).map(drop).map_err(StorageError::base(path))?,
        }
    }
    base.update(transaction, APPLIED, |_| position.0)
}

/// Removes the versions of dropped ranges.
pub(crate) fn drop_ranges(
    base: &Base,
    mut drops: &[Dropped],
    rules: &Rules<'_>,
    publish: Publish<'_>,
) -> Result<(), StorageError> {
    while !drops.is_empty() {
        let transaction = base.begin()?;
        let mut blocks = base.take_blocks();
        let mut removal =
            Removal { rows_left: rules.limits().rows, bytes: 0, tags: TagChanges::new() };
        let mut versions =
            transaction.open_table(VERSIONS).map_err(StorageError::base(&base.path))?;
        while let Some((dropped, rest)) = drops.split_first().filter(|_| removal.rows_left > 0) {
            removal.remove(&mut versions, dropped).map_err(StorageError::base(&base.path))?;
            blocks.touch_range(dropped.relation, &dropped.lo, dropped.hi.as_deref());
            if removal.rows_left > 0 {
                drops = rest;
            }
        }
        drop(versions);
        if removal.bytes == 0 {
            transaction.abort().map_err(StorageError::base(&base.path))?;
            base.keep_blocks(blocks);
            return Ok(());
        }
        store_tags(base, &transaction, &removal.tags)?;
        base.update(&transaction, REMOVED, |bytes| bytes.saturating_add(removal.bytes))?;
        base.update(&transaction, DROPPED, |bytes| bytes.saturating_add(removal.bytes))?;
        base.update(&transaction, OLDEST, |oldest| oldest.max(rules.oldest.0))?;
        base.commit(transaction)?;
        base.keep_blocks(blocks);
        publish(base.view()?);
    }
    Ok(())
}

/// What one transaction removes of dropped ranges.
struct Removal {
    rows_left: usize,
    bytes: u64,
    tags: TagChanges,
}

impl Removal {
    fn remove(
        &mut self,
        versions: &mut Table<'_, VersionKey, &'static [u8]>,
        dropped: &Dropped,
    ) -> Result<(), redb::StorageError> {
        if dropped.is_empty() {
            return Ok(());
        }
        let (lower, upper) = base::bounds(dropped.relation, &dropped.lo, dropped.hi.as_deref());
        let bounds = (Bound::Included(&*lower), upper.as_ref().map(|upper| &**upper));
        let mut extracted = versions.extract_from_if::<&[u8], _>(bounds, |_, _| true)?;
        for version in extracted.by_ref().take(self.rows_left) {
            let (key, content) = version?;
            self.rows_left -= 1;
            self.bytes += (key.value().len() + content.value().len()) as u64;
            if let Some(transaction) =
                Content::decode(content.value()).and_then(|content| content.tag)
            {
                *self.tags.entry(transaction).or_default() -= 1;
            }
        }
        extracted.close()
    }
}

/// Visits stale keys that the oldest snapshot has passed. Says whether there may be more.
pub(crate) fn sweep(
    base: &Base,
    rules: &Rules<'_>,
    publish: Publish<'_>,
) -> Result<bool, StorageError> {
    let path = &*base.path;
    let keys_max = rules.limits().rows;
    let transaction = base.begin()?;
    let mut keys = Vec::new();
    {
        let mut stale = transaction.open_table(STALE).map_err(StorageError::base(path))?;
        let end = rules.oldest.0.saturating_add(1).to_be_bytes();
        let mut passed = stale
            .extract_from_if::<&[u8], _>(..&end[..], |_, ()| true)
            .map_err(StorageError::base(path))?;
        for entry in passed.by_ref().take(keys_max) {
            let (key, _) = entry.map_err(StorageError::base(path))?;
            keys.push(
                key.value()
                    .get(8..)
                    .ok_or_else(|| StorageError::malformed(path, "a stale key without timestamp"))?
                    .to_vec(),
            );
        }
        passed.close().map_err(StorageError::base(path))?;
    }
    let view = base.view()?;
    let mut more = keys.len() == keys_max;
    let loads = loads::settle(base, &view, &transaction, rules, &mut keys)?;
    more |= loads == Some(true);
    if keys.is_empty() && loads.is_none() {
        transaction.abort().map_err(StorageError::base(path))?;
        return Ok(false);
    }
    keys.sort_unstable();
    keys.dedup();
    let mut blocks = base.take_blocks();
    let mut merge = Merge::new(base, &view, &transaction, rules, &mut blocks)?;
    for key in keys {
        let (relation, key) = key
            .split_first_chunk::<4>()
            .ok_or_else(|| StorageError::malformed(path, "a stale key without relation"))?;
        merge.key(RelationId(u32::from_be_bytes(*relation)), key, &mut Vec::new())?;
    }
    merge.finish(&transaction)?;
    drop(view);
    base.commit(transaction)?;
    base.keep_blocks(blocks);
    publish(base.view()?);
    Ok(more)
}

fn store_tags(
    base: &Base,
    transaction: &WriteTransaction,
    tags: &TagChanges,
) -> Result<(), StorageError> {
    let path = &*base.path;
    let mut table = transaction.open_table(TAGGED).map_err(StorageError::base(path))?;
    for (id, change) in tags.iter().filter(|(_, change)| **change != 0) {
        let before =
            table.get(id.0).map_err(StorageError::base(path))?.map_or(0, |count| count.value());
        match before.saturating_add_signed(*change) {
            0 => table.remove(id.0).map(drop).map_err(StorageError::base(path))?,
            count => table.insert(id.0, count).map(drop).map_err(StorageError::base(path))?,
        }
    }
    Ok(())
}

/// One version of the key at hand.
#[derive(Debug)]
struct Version {
    written: Timestamp,
    tag: Option<TransactionId>,
    value: Option<Vec<u8>>,
    /// From the base; otherwise from the memtable.
    stored: bool,
}

/// What a version has become.
enum Fate {
    Committed(Timestamp),
    Aborted,
    Undecided,
}

impl Rules<'_> {
    fn fate(&self, version: &Version) -> Fate {
        self.fate_of(version.written, version.tag)
    }

    fn fate_of(&self, written: Timestamp, tag: Option<TransactionId>) -> Fate {
        let Some(transaction) = tag else {
            return Fate::Committed(written);
        };
        let Some(entry) = self.transactions.entry(transaction) else { return Fate::Undecided };
        let is_undone =
            entry.undone.span_of(written).is_some_and(|span| span.noted <= self.position);
        match entry.state {
            State::Aborted { decided } if decided <= self.position => Fate::Aborted,
            State::Open | State::Prepared { .. } | State::Committed { .. } if is_undone => {
                Fate::Aborted
            }
            State::Committed { at, decided, .. } if decided <= self.position => Fate::Committed(at),
            State::Open
            | State::Prepared { .. }
            | State::Committed { .. }
            | State::Aborted { .. } => Fate::Undecided,
        }
    }
}

/// The merge of keys, in order, into one transaction.
struct Merge<'a> {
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
    fn new(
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
    fn key(
        &mut self,
        relation: RelationId,
        key: &[u8],
        fresh: &mut Vec<Version>,
    ) -> Result<(), StorageError> {
        // After a failed write, everything else that the transaction writes would stay in memory.
        self.base.check()?;
        guarded(|| self.stored.versions_of(relation, key, fresh))?;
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

    /// The newest committed version at or below the oldest snapshot: nobody sees what is behind it.
    fn floor(&self, versions: &[Version]) -> Option<Floor> {
        let is_floor = |version: &Version| matches!(self.rules.fate(version), Fate::Committed(at) if at <= self.rules.oldest);
        let index = versions.iter().position(is_floor)?;
        // A deletion with nothing behind it says nothing. An undecided version behind it cannot be,
        // but would need it.
        let behind = versions[index + 1..]
            .iter()
            .any(|version| matches!(self.rules.fate(version), Fate::Undecided));
        Some(Floor { index, needed: versions[index].value.is_some() || behind })
    }

    /// Writes one version as `target` says, and removes it from where it was (unless another was
    /// written over it).
    fn store(
        &mut self,
        relation: RelationId,
        key: &[u8],
        version: &Version,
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
                    self.removed +=
                        (position.len() + version.value.as_ref().map_or(0, Vec::len)) as u64;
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
    fn finish(mut self, transaction: &WriteTransaction) -> Result<(), StorageError> {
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
        out: &mut Vec<Version>,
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
                value: content.value.map(<[u8]>::to_vec),
                stored: true,
            });
            self.step()?;
        }
        Ok(())
    }

    /// Goes to the first version at or behind a key, by steps if it is near.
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
