//! Copying a base into a new file, with full pages and no free ones: compaction, and the migration
//! from format 1.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::{Range, Table, WriteTransaction};

use super::{
    APPLIED, Base, METADATA, NEWEST, OLDEST, RUN_BYTES, Run, STALE, TAGGED, VERSIONS, bounds,
    guarded,
};
use crate::error::StorageError;
use crate::memtable::Dropped;
use crate::version::{Content, KeyBuffer, VersionKey};

/// The copy of the table of versions.
struct Copier<'a> {
    source: &'a Base,
    target: &'a Base,
    versions: Table<'a, VersionKey, &'static [u8]>,
    /// How many tagged versions of each transaction were copied.
    tags: BTreeMap<u64, u64>,
    stop: &'a AtomicBool,
}

impl Base {
    /// Fills a new file with what `source` has outside the dropped ranges, in one transaction.
    /// Gives up when `stop` is set.
    pub(crate) fn copy_from(
        &self,
        source: &Self,
        drops: &[Dropped],
        stop: &AtomicBool,
    ) -> Result<(), StorageError> {
        let transaction = self.begin()?;
        self.copy_versions(source, drops, stop, &transaction)?;
        self.copy_small_tables(source, &transaction)?;
        self.commit(transaction)
    }

    fn copy_versions(
        &self,
        source: &Self,
        drops: &[Dropped],
        stop: &AtomicBool,
        transaction: &WriteTransaction,
    ) -> Result<(), StorageError> {
        let path = &*self.path;
        let versions = transaction.open_table(VERSIONS).map_err(StorageError::base(path))?;
        let mut copier = Copier { source, target: self, versions, tags: BTreeMap::new(), stop };
        let view = source.view()?;
        for (from, to) in kept_ranges(drops) {
            let range = (from.as_ref().map(|from| &**from), to.as_ref().map(|to| &**to));
            copier.copy(guarded(|| {
                view.versions.range::<&[u8]>(range).map_err(StorageError::base(&source.path))
            })?)?;
        }
        let mut tagged = transaction.open_table(TAGGED).map_err(StorageError::base(path))?;
        for (id, count) in copier.tags {
            tagged.insert(id, count).map_err(StorageError::base(path))?;
        }
        Ok(())
    }

    fn copy_small_tables(
        &self,
        source: &Self,
        transaction: &WriteTransaction,
    ) -> Result<(), StorageError> {
        let path = &*self.path;
        let mut metadata = transaction.open_table(METADATA).map_err(StorageError::base(path))?;
        for (key, value) in source.metadata()? {
            metadata.insert(key.as_slice(), value.as_slice()).map_err(StorageError::base(path))?;
        }
        let mut stale = transaction.open_table(STALE).map_err(StorageError::base(path))?;
        let mut keys = source.read(STALE, |table| table.range::<&[u8]>(..))?;
        while let Some((key, _)) =
            guarded(|| keys.next().transpose().map_err(StorageError::base(&source.path)))?
        {
            self.check()?;
            stale.insert(key.value(), ()).map_err(StorageError::base(path))?;
        }
        let state = source.state()?;
        self.update(transaction, APPLIED, |_| state.applied.0)?;
        self.update(transaction, NEWEST, |_| state.newest.0)?;
        self.update(transaction, OLDEST, |_| state.oldest.0)
    }
}

impl Copier<'_> {
    fn copy(
        &mut self,
        mut versions: Range<'static, VersionKey, &'static [u8]>,
    ) -> Result<(), StorageError> {
        let mut run = Run::default();
        loop {
            if self.stop.load(Ordering::Acquire) {
                return Err(StorageError::ShutDown);
            }
            self.target.check()?;
            let has_more = guarded(|| self.fill(&mut run, &mut versions))?;
            run.write(&mut self.versions).map_err(StorageError::base(&self.target.path))?;
            if !has_more {
                return Ok(());
            }
        }
    }

    /// Reads the next versions. Returns whether there may be more.
    fn fill(
        &mut self,
        run: &mut Run,
        versions: &mut Range<'static, VersionKey, &'static [u8]>,
    ) -> Result<bool, StorageError> {
        let path = &*self.source.path;
        while run.bytes() < RUN_BYTES {
            let Some((position, content)) =
                versions.next().transpose().map_err(StorageError::base(path))?
            else {
                return Ok(false);
            };
            let content = Content::decode(content.value())
                .ok_or_else(|| StorageError::malformed(path, "a version with unknown content"))?;
            if let Some(tag) = content.tag {
                *self.tags.entry(tag.0).or_default() += 1;
            }
            run.push(position.value(), content);
        }
        Ok(true)
    }
}

/// The ranges of base keys between the dropped ones, in order.
fn kept_ranges(drops: &[Dropped]) -> Vec<(Bound<KeyBuffer>, Bound<KeyBuffer>)> {
    let is_before = |left: &KeyBuffer, right: &KeyBuffer| {
        VersionKey::without_timestamp(left) < VersionKey::without_timestamp(right)
    };
    let mut drops: Vec<_> = drops.iter().filter(|dropped| !dropped.is_empty()).collect();
    drops.sort_by_key(|dropped| (dropped.relation, dropped.lo.clone()));
    let mut kept = Vec::new();
    // The end of what is dropped so far.
    let mut from: Option<KeyBuffer> = None;
    for dropped in drops {
        let (lower, upper) = bounds(dropped.relation, &dropped.lo, dropped.hi.as_deref());
        if from.as_ref().is_none_or(|from| is_before(from, &lower)) {
            kept.push((
                from.clone().map_or(Bound::Unbounded, Bound::Included),
                Bound::Excluded(lower),
            ));
        }
        let Bound::Excluded(upper) = upper else { return kept };
        if from.as_ref().is_none_or(|from| is_before(from, &upper)) {
            from = Some(upper);
        }
    }
    kept.push((from.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded));
    kept
}
