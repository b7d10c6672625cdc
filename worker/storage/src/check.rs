//! Verifying a data directory without changing it.
//!
//! Every page that a base uses and every frame of the log is read. Free pages, table files that no
//! manifest names, the zeros after the log's end and `RESERVE` are not looked at: nothing ever
//! reads them. A torn tail after the synced end of the log is what a crash leaves, and no problem.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::ids::{LogPosition, ShardId};

use crate::base::{BaseFiles, Manifest};
use crate::checkpoint_file::CheckpointState;
use crate::directory;
use crate::directory::{Format, Identity};
use crate::disk::{Disk, ReadOnlyDisk, RealDisk};
use crate::error::StorageError;
use crate::log::LogFiles;
use crate::record::Record;
use crate::sync_marker::{Mark, SyncMarker};

/// Verifies the directory of a group that was stopped or killed, in any format that this version
/// opens. Returns what is wrong with it: the first problem of each file, and of the log as a whole.
///
/// # Errors
///
/// If the directory cannot be listed, or is in use.
pub fn check(dir: &Path) -> Result<Vec<StorageError>, StorageError> {
    let disk: Arc<dyn Disk> = Arc::new(ReadOnlyDisk);
    disk.list(dir).map_err(StorageError::io("list", dir))?;
    let _lock = directory::lock(&*disk, dir)?;
    Ok(match Format::read(&*disk, dir) {
        Ok(Some(format)) => inspect(&disk, dir, format).problems,
        Ok(None) => vec![StorageError::Missing { path: dir.join(directory::FORMAT) }],
        Err(problem) => vec![problem],
    })
}

/// Fails, without a change, if the bases of version 0.1.0 or earlier in some directories could not
/// be converted: a page is damaged, or the disk has no room for the largest one of each directory.
/// Such damage has failed only some reads so far, and would now stop the start.
pub fn check_conversion(dirs: impl IntoIterator<Item = PathBuf>) -> Result<(), StorageError> {
    let mut needed = 0;
    for dir in dirs {
        let disk: Arc<dyn Disk> = Arc::new(ReadOnlyDisk);
        // The opening reports what else is wrong, and checks format 1 by itself.
        let Ok(Some(Format::Current(identity))) = Format::read(&*disk, &dir) else { continue };
        let (bases, mut largest) = (BaseFiles::offline(disk, &dir, identity.id), 0);
        for shard in bases.list()? {
            let store = bases.inspect(shard, Some(0))?;
            if !store.has_manifest()? {
                largest = largest.max(store.allocated()?);
            }
        }
        needed += largest;
        if RealDisk.space(&dir).is_some_and(|space| space.available < needed) {
            return Err(StorageError::NoRoom { path: dir });
        }
    }
    Ok(())
}

/// What an inspection has found.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) problems: Vec<StorageError>,
    /// Meaningful if there is no problem.
    pub(crate) log_end: LogPosition,
}

impl Findings {
    fn note<T>(&mut self, result: Result<T, StorageError>) -> Option<T> {
        result.map_err(|problem| self.problems.push(problem)).ok()
    }
}

/// How far each base has applied the log; `None` for one that cannot be read.
type Applied = BTreeMap<ShardId, Option<LogPosition>>;

/// Reads everything in a directory that is locked.
pub(crate) fn inspect(disk: &Arc<dyn Disk>, directory: &Path, format: Format) -> Findings {
    let mut findings = Findings::default();
    let state = findings.note(CheckpointState::load(&**disk, directory, format));
    if state.is_none() && format == Format::First {
        // The format itself is in doubt.
        return findings;
    }
    let mut mark = None;
    if let Format::Current(identity) = format
        && let Some(sync_marker) = findings.note(SyncMarker::open(&**disk, directory, identity.id))
    {
        findings.note(sync_marker.check_slots());
        let is_of_same_age = state
            .as_ref()
            .is_none_or(|state| findings.note(sync_marker.check_against(state)).is_some());
        mark = is_of_same_age.then(|| sync_marker.mark());
    }
    let id = format.identity().map_or(0, |identity| identity.id);
    let bases = Arc::new(BaseFiles::offline(Arc::clone(disk), directory, id));
    let listed = findings.note(bases.list()).unwrap_or_default();
    let mut applied = Applied::new();
    for (shard, sequence_min) in state.clone().unwrap_or_default().expected_bases(listed) {
        let inspected = inspect_base(&bases, format, (shard, sequence_min), &mut findings);
        applied.insert(shard, findings.note(inspected));
    }
    let position = state.map(|state| state.position);
    let log = Log { disk, directory, identity: format.identity(), mark };
    if let Some(end) = findings.note(log.inspect(position, &bases, &applied)) {
        findings.log_end = end;
        for (shard, applied) in applied {
            findings.note(check_not_ahead(&bases.path(shard), applied.unwrap_or_default(), end));
        }
    }
    findings
}

fn inspect_base(
    bases: &Arc<BaseFiles>,
    format: Format,
    (shard, sequence_min): (ShardId, u64),
    findings: &mut Findings,
) -> Result<LogPosition, StorageError> {
    let is_format_1 = match format {
        Format::First => true,
        Format::Incomplete(_) => bases.is_format_1(shard)?,
        Format::Current(_) => false,
    };
    let store = bases.inspect(shard, (!is_format_1).then_some(sequence_min))?;
    findings.note(store.check_headers());
    let applied = store.state()?.applied;
    if store.has_manifest()? {
        let manifest = Manifest::load(bases.tables(store))?;
        let mut seen = HashSet::new();
        for file in manifest.files().filter(|file| seen.insert(file.id())) {
            findings.note(file.verify().map_err(|error| manifest.tables.error(error)));
        }
    }
    Ok(applied)
}

/// The log that is inspected.
struct Log<'a> {
    disk: &'a Arc<dyn Disk>,
    directory: &'a Path,
    identity: Option<Identity>,
    mark: Option<Mark>,
}

impl Log<'_> {
    /// Reads all frames, and returns their end. Rows before the checkpoint's position must be in
    /// the bases: in format 1, nothing else shows that a base is missing or outdated.
    fn inspect(
        &self,
        checkpoint: Option<LogPosition>,
        bases: &BaseFiles,
        applied: &Applied,
    ) -> Result<LogPosition, StorageError> {
        let (directory, seal) = (
            self.directory.join(directory::LOG),
            self.identity.map(Identity::seal).unwrap_or_default(),
        );
        let files = LogFiles::open(Arc::clone(self.disk), &directory, seal, self.mark)?;
        let checkpoint = checkpoint.unwrap_or(files.start());
        let synced_end = [checkpoint.0, seal.from.0, self.mark.map_or(0, |mark| mark.synced_end)]
            .into_iter()
            .max()
            .unwrap_or(0);
        if synced_end == 0 && files.is_empty() {
            // The first opening was interrupted.
            return Ok(LogPosition(0));
        }
        let tail = files.replay(files.start().min(checkpoint), synced_end, &mut |end, frame| {
            for (shard, record) in
                frame.iter().filter(|_| end <= checkpoint && self.identity.is_none())
            {
                let path = || bases.path(*shard).to_path_buf();
                match (record, applied.get(shard)) {
                    (Record::Prepare { .. } | Record::Decide { .. } | Record::Undo { .. }, _) => {}
                    (_, None) => return Err(StorageError::Missing { path: path() }),
                    (_, Some(Some(applied))) if *applied < end => {
                        return Err(StorageError::outdated(
                            &path(),
                            "it lacks rows of the last checkpoint",
                        ));
                    }
                    (_, Some(_)) => {}
                }
            }
            Ok(())
        })?;
        Ok(tail.end)
    }
}

/// Fails if the base at `path` has applied more of the log than there is.
pub(crate) fn check_not_ahead(
    path: &Path,
    applied: LogPosition,
    log_end: LogPosition,
) -> Result<(), StorageError> {
    if applied <= log_end {
        return Ok(());
    }
    let what = format!("it has the log up to position {applied}, but the log ends at {log_end}");
    Err(StorageError::Foreign { path: path.to_path_buf(), what })
}
