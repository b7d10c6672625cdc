//! Flushing a frozen memtable into a base.
//!
//! A flush reads nothing. It writes each relation's versions as a new run, without those that no
//! snapshot at or above the oldest one needs. Committed intents lose their tag and move to their
//! commit timestamp; aborted ones go; undecided ones keep the tag. Only decisions in the flushed
//! part of the log count. One commit then adds the runs, the metadata and the log position.
//!
//! The files that are attached to the memtable are stored as they are, below that run. Each gets a
//! new id, so no name is used twice if a flush or a recovery is repeated.
//!
//! The memtable's drops are committed before, since they may make the room for its rows.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::ids::{LogPosition, RelationId, Timestamp};
use parking_lot::Mutex;
use table_files::{File, KeySpan, Retention, Runs, Shape, Slice, Stamp, Version};

use crate::base::{Base, Edit, NewFile, RunWriter, TableFiles};
use crate::error::StorageError;
use crate::ingestion::unreadable;
use crate::memtable::{Contents, Dropped, Memtable, RelationContents};
use crate::parallel;
use crate::space::{COMMIT_SPACE, Space};
use crate::transactions::TransactionTable;

/// A flush of no more than this may use the whole reserve of disk space.
const SMALL_BYTES: u64 = 256 << 10;

/// What decides about versions during one flush.
pub(crate) struct Rules<'a> {
    pub(crate) transactions: &'a TransactionTable,
    /// The end of the flushed part of the log.
    pub(crate) position: LogPosition,
    /// No reader has an older snapshot.
    pub(crate) oldest: Timestamp,
    pub(crate) space: &'a Space,
}

/// Removes the versions of dropped ranges, without reading them. Returns whether there were any.
pub(crate) fn drop_ranges(
    base: &mut Base,
    drops: &[Dropped],
    rules: &Rules<'_>,
) -> Result<bool, StorageError> {
    let mut edit = base.manifest.edit();
    edit.state.oldest = edit.state.oldest.max(rules.oldest);
    for dropped in drops.iter().filter(|dropped| !dropped.is_empty()) {
        let runs = base.manifest.runs_after(&edit, dropped.relation);
        if runs.slices(dropped.keys()).next().is_some() {
            edit.relations.insert(dropped.relation, runs.without(dropped.keys()));
        }
    }
    if edit.relations.is_empty() {
        return Ok(false);
    }
    rules.space.provide(COMMIT_SPACE);
    base.commit(edit, |blocks| {
        drops.iter().for_each(|it| blocks.touch_range(it.relation, &it.lo, it.hi.as_deref()));
    })?;
    for Dropped { relation, lo, hi } in drops.iter().filter(|dropped| !dropped.is_empty()) {
        base.resident.invalidate(*relation, lo, hi.as_deref());
        base.resident.remove_fragile(*relation);
    }
    Ok(true)
}

/// Flushes a memtable whose [drops](drop_ranges) are done, everything up to the rules' position.
/// So many `threads` write its relations. The caller then [patches](crate::base::BaseView::patch)
/// the resident leaves.
pub(crate) fn flush(
    base: &mut Base,
    (memtable, contents): (&Memtable, &Contents),
    shape: impl Fn(RelationId) -> Shape + Sync,
    (rules, threads): (&Rules<'_>, usize),
) -> Result<(), StorageError> {
    let mut edit = Edit { metadata: memtable.metadata_changes(), ..base.manifest.edit() };
    edit.state.applied = rules.position;
    edit.state.oldest = edit.state.oldest.max(rules.oldest);
    let mut room = Room { space: rules.space, taken: 0, unwritten: 0 };
    // The metadata may have the pieces of a file.
    let metadata =
        edit.metadata.iter().flat_map(|(_, value)| value).map(|it| it.len() as u64).sum();
    room.take(metadata)?;
    room.unwritten += metadata;
    let attached = memtable.files();
    for (relation, files) in &attached {
        let stored = store_attached(&base.manifest.tables, files, &mut edit, &mut room)?;
        let runs = base.manifest.runs_after(&edit, *relation);
        edit.relations.insert(*relation, runs.with_newer(&stored));
    }
    let (tables, room) = (&base.manifest.tables, Mutex::new(room));
    let before = |own: RelationContents<'_>| base.manifest.runs_after(&edit, own.relation());
    let relations = contents.relations().map(|own| (own, before(own))).collect();
    let has_failed = AtomicBool::new(false);
    let written = parallel::map(threads, relations, |(own, runs)| {
        (!has_failed.load(Ordering::Relaxed)).then(|| {
            let writer = RunWriter::new(tables, shape(own.relation()));
            let written = write_run(writer, own, runs.flush_filter(), rules, &room);
            has_failed.fetch_or(written.is_err(), Ordering::Relaxed);
            written.map(|(files, new)| (own.relation(), runs, files, new))
        })
    });
    // A relation is left out only if another one has failed.
    for written in written.into_iter().flatten() {
        let (relation, runs, files, new) = written?;
        edit.files.extend(new);
        if let Some(newest) = files.iter().map(|file| file.summary().newest).max() {
            edit.state.newest = edit.state.newest.max(newest);
            edit.relations.insert(relation, runs.with_flush(files));
        }
    }
    let mut room = room.into_inner();
    room.take(0)?;
    let slices = || {
        let all = attached.iter();
        all.flat_map(|(relation, files)| files.slices(KeySpan::ALL).map(move |it| (*relation, it)))
    };
    base.commit(edit, |blocks| {
        slices().for_each(|(relation, it)| blocks.touch_range(relation, &it.lo, Some(&it.hi)));
        for own in contents.relations() {
            blocks.touch(own.relation(), own.versions().map(|version| version.key));
        }
    })?;
    slices().for_each(|(relation, it)| base.resident.invalidate(relation, &it.lo, Some(&it.hi)));
    Ok(())
}

/// Adds attached files to an edit. Returns the same runs with the stored files.
fn store_attached(
    tables: &TableFiles,
    attached: &Runs,
    edit: &mut Edit,
    room: &mut Room<'_>,
) -> Result<Runs, StorageError> {
    let mut stored = BTreeMap::new();
    for Slice { file, .. } in attached.slices(KeySpan::ALL) {
        let Entry::Vacant(place) = stored.entry(file.id()) else { continue };
        room.take(file.bytes())?;
        let id = tables.files.next_file_id();
        let new = tables.store(id, file.renamed(id).map_err(unreadable)?)?;
        room.unwritten += new.unwritten_bytes();
        edit.state.newest = edit.state.newest.max(file.summary().newest);
        place.insert(Arc::clone(&new.file));
        edit.files.push(new);
    }
    Runs::parse(&attached.encode().into(), |id| stored.get(&id).cloned()).map_err(unreadable)
}

fn write_run(
    mut writer: RunWriter,
    own: RelationContents<'_>,
    mut filter: table_files::VersionFilter,
    rules: &Rules<'_>,
    room: &Mutex<Room<'_>>,
) -> Result<(Vec<Arc<File>>, Vec<NewFile>), StorageError> {
    let take = &mut |bytes| room.lock().take(bytes);
    let fate = rules.transactions.fates(rules.position);
    let retention = Retention { oldest: rules.oldest, fate: &fate };
    for version in own.versions() {
        let (key, value) = (version.key, version.content.value);
        let stamp = Stamp { written: version.written, tag: version.content.tag };
        if let Some(stamp) = filter.keep(retention, key, stamp, value.is_none()) {
            writer.push(&Version { key, stamp, value }, take)?;
        }
    }
    let mut new = Vec::new();
    let files = writer.finish(take, &mut new)?;
    room.lock().unwritten += new.iter().map(NewFile::unwritten_bytes).sum::<u64>();
    Ok((files, new))
}

/// The disk space of one flush. A large one leaves half of the reserve, which a later DROP needs.
struct Room<'a> {
    space: &'a Space,
    taken: u64,
    /// The part of that which is in small files or metadata, and is written with the commit.
    unwritten: u64,
}

impl Room<'_> {
    fn take(&mut self, bytes: u64) -> Result<(), StorageError> {
        self.taken += bytes;
        // The pages of the store are not full.
        let needed = bytes + self.unwritten + self.unwritten / 4;
        if self.taken > SMALL_BYTES && self.space.room_for_checkpoint() <= needed {
            return Err(self.space.no_room());
        }
        self.space.provide(needed + COMMIT_SPACE);
        Ok(())
    }
}
