//! Flushing a frozen memtable into a base.
//!
//! For each key of the memtable the flush takes the key's versions from both, decides what any
//! snapshot at or above the oldest one may still need, and writes the difference, in sorted
//! transactions of a limited [size](room::Limits). New versions that are neighbours are written
//! together, which fills the base's pages. Committed tagged versions lose their tag and move to
//! their commit timestamp; aborted ones go; undecided ones keep the tag.
//!
//! A flush may be interrupted after any of its transactions: the log position is written with the
//! last one only, so recovery builds the memtable again and flushes it again over what is there
//! already. For that each step gives the same result when it is done twice; in particular only
//! decisions that are in the flushed part of the log count.
//!
//! A key that keeps more than the snapshots will need for long (older versions, deletions, tags) is
//! noted in the table `stale`, and visited again ([`sweep`]) once the oldest snapshot has passed
//! it. The new rows of a large transaction are the exception: see [`loads`].

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Bound;

use common::ids::{LogPosition, RelationId, Timestamp, TransactionId};
use redb::{ReadableTable, Table, WriteTransaction};

use crate::base::{
    self, APPLIED, Base, BaseView, DROPPED, METADATA, OLDEST, REMOVED, STALE, TAGGED, VERSIONS,
};
use crate::error::StorageError;
use crate::memtable::{Dropped, Memtable};
use crate::space::Space;
use crate::transactions::{State, TransactionTable};
use crate::version::{Content, VersionKey};

mod loads;
mod merge;
mod room;

use merge::Merge;

/// By how much the number of tagged versions of each transaction changed.
type TagChanges = HashMap<TransactionId, i64>;

/// What decides about versions during one flush.
pub(crate) struct Rules<'a> {
    pub(crate) transactions: &'a TransactionTable,
    /// The end of the flushed part of the log.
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

/// Flushes a memtable whose [drops](drop_ranges) are done, everything up to the rules' position.
pub(crate) fn flush(
    base: &Base,
    memtable: &Memtable,
    rules: &Rules<'_>,
    publish: Publish<'_>,
) -> Result<(), StorageError> {
    let need = rules.admit(memtable)?;
    let contents = memtable.contents();
    let mut rows = contents.versions().peekable();
    loop {
        rules.provide(need)?;
        let limits = rules.limits();
        let view = base.view()?;
        let transaction = base.begin()?;
        let mut blocks = base.take_blocks();
        let mut merge = Merge::new(base, &view, &transaction, rules, &mut blocks)?;
        let mut fresh: Vec<Version<'_>> = Vec::new();
        let (mut taken, mut bytes) = (0, 0);
        while let Some((relation, row)) = rows.next() {
            let content = row.content;
            fresh.push(Version {
                written: row.written,
                tag: content.tag,
                value: content.value.map(Cow::Borrowed),
                stored: false,
            });
            let ends =
                rows.peek().is_none_or(|(other, next)| (*other, next.key) != (relation, row.key));
            taken += 1;
            bytes += row.key.len() + content.value.map_or(0, <[u8]>::len);
            if ends {
                merge.key(relation, row.key, &mut fresh)?;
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
            base.resident.invalidate(dropped.relation, &dropped.lo, dropped.hi.as_deref());
            if removal.rows_left > 0 {
                drops = rest;
            }
        }
        drop(versions);
        if removal.bytes == 0 {
            transaction.abort().map_err(StorageError::base(&base.path))?;
            base.keep_blocks(blocks);
            publish(base.view()?);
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

/// One version of the current key.
#[derive(Debug)]
struct Version<'a> {
    written: Timestamp,
    tag: Option<TransactionId>,
    value: Option<Cow<'a, [u8]>>,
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
    fn fate(&self, version: &Version<'_>) -> Fate {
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
