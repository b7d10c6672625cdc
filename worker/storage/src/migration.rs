//! Bringing a directory to the current format: an empty one, or one of format 1.
//!
//! 1. A directory of format 1 is [checked](crate::check) without a change. If it is damaged, it
//!    stays as it is.
//! 2. `FORMAT` becomes "format 2, incomplete", with a new identity. From here on a release that
//!    reads format 1 refuses the directory.
//! 3. Each base of format 1 is converted to one with checksums, which replaces it.
//! 4. `SYNCED` is written, then `CHECKPOINT`.
//! 5. `FORMAT` becomes "format 2, ready".
//!
//! Each step ends with a rename, and the files say which steps are done, so the next opening
//! resumes after an interruption. The log stays as it is.

use std::path::Path;
use std::sync::Arc;

use common::ids::LogPosition;

use crate::base::BaseFiles;
use crate::check;
use crate::checkpoint_file::CheckpointState;
use crate::codec::Seal;
use crate::directory::{self, Format, Identity};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::{self, LogFiles};
use crate::sync_marker::{Mark, SyncMarker};

/// Does whatever steps are left, in a directory that is locked.
pub(crate) fn make_current(
    disk: &Arc<dyn Disk>,
    directory: &Path,
) -> Result<Identity, StorageError> {
    let identity = match Format::read(&**disk, directory)? {
        Some(Format::Current(identity)) => return Ok(identity),
        Some(Format::Incomplete(identity)) => identity,
        Some(Format::First) => begin(disk, directory, end_of_first_format(disk, directory)?)?,
        None => begin(disk, directory, LogPosition(0))?,
    };
    for path in [directory.join(directory::LOG), directory.join(directory::BASE)] {
        disk.create_dir(&path).map_err(StorageError::io("create", &path))?;
    }
    directory::sync(&**disk, directory)?;
    let state = CheckpointState::load(&**disk, directory, Format::Incomplete(identity))?;
    if state.directory != identity.id {
        convert(disk, directory, identity, state)?;
    }
    Format::Current(identity).store(&**disk, directory)?;
    Ok(identity)
}

/// Checks a directory of format 1, and returns the durable end of its log.
fn end_of_first_format(
    disk: &Arc<dyn Disk>,
    directory: &Path,
) -> Result<LogPosition, StorageError> {
    tracing::info!(directory = %directory.display(), "migrating from storage format 1 to format 2");
    let findings = check::inspect(disk, directory, Format::First);
    if let Some(problem) = findings.problems.into_iter().next() {
        return Err(problem);
    }
    if findings.log_end > LogPosition(0) {
        LogFiles::open(Arc::clone(disk), &directory.join(directory::LOG), Seal::default(), None)?
            .sync_last()?;
    }
    Ok(findings.log_end)
}

fn begin(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    log_end: LogPosition,
) -> Result<Identity, StorageError> {
    let identity = Identity::new(directory, log_end);
    Format::Incomplete(identity).store(&**disk, directory).map(|()| identity)
}

/// Steps 3 and 4.
fn convert(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    identity: Identity,
    mut state: CheckpointState,
) -> Result<(), StorageError> {
    let bases = Arc::new(BaseFiles::offline(Arc::clone(disk), directory, identity.id));
    bases.remove_leftovers()?;
    for shard in bases.list()? {
        let sequence = match bases.is_format_1(shard)? {
            true => bases.convert(&bases.inspect(shard, None)?)?.tables.store.sequence()?,
            false => bases.open(shard, 0)?.sequence()?,
        };
        state.bases.insert(shard, sequence);
    }
    bases.sync()?;
    let log_directory = directory.join(directory::LOG);
    if identity.log_from == LogPosition(0) {
        log::create_if_empty(&**disk, &log_directory)?;
    }
    let files = LogFiles::open(Arc::clone(disk), &log_directory, identity.seal(), None)?;
    let (first_segment, last_segment) = (files.start().0, files.last_segment());
    let mark = Mark {
        directory: identity.id,
        first_segment,
        last_segment,
        synced_end: identity.log_from.0,
        ..Mark::default()
    };
    SyncMarker::create(&**disk, directory, mark)?;
    CheckpointState { directory: identity.id, ..state }.store(&**disk, directory)
}
