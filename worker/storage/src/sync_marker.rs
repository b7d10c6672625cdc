//! The file `SYNCED`: a record of how far the log is durable, which segments it has, and which
//! checkpoint is the last.
//!
//! By itself the log cannot distinguish a damaged or lost last frame from one whose write a crash
//! interrupted. So its end is noted here after each sync, before the commit is acknowledged. That
//! write is not synced: it outlives the process, and after a power failure the sync marker may be
//! behind the log, never ahead.
//!
//! The file has three slots of 512 bytes. Slots 0 and 1 take turns for the changes that must be
//! durable (a checkpoint, the removal of segments), and slot 2 takes the unsynced ones, so one slot
//! is always whole. The valid slot with the highest sequence number and end counts.
//!
//! | bytes | what |
//! |---|---|
//! | 4 | magic, `PSY\x02` |
//! | 4 | CRC-32 of the rest |
//! | 8 | the directory's identity |
//! | 8 | sequence number of the last durable change |
//! | 8 | number of the last checkpoint |
//! | 8 | first position of the first segment |
//! | 8 | first position of the last segment |
//! | 8 | position up to which the log is durable |

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::checkpoint_file::{self, CheckpointState};
use crate::directory::{self, decode_record, encode_record};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;

const FILE: &str = "SYNCED";
pub(crate) const MAGIC: [u8; 4] = *b"PSY\x02";
const SLOT_BYTES: usize = 512;
const SLOTS: usize = 3;
const UNSYNCED_SLOT: u64 = 2;
/// What follows magic and CRC.
pub(crate) const BODY_BYTES: usize = 48;
const RECORD_BYTES: usize = 8 + BODY_BYTES;
/// No counter or position gets this high, so adding to one cannot overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// What one slot says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Mark {
    pub(crate) directory: u64,
    pub(crate) sequence: u64,
    pub(crate) checkpoint: u64,
    pub(crate) first_segment: u64,
    pub(crate) last_segment: u64,
    pub(crate) synced_end: u64,
}

impl Mark {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_record(
            MAGIC,
            &[
                self.directory,
                self.sequence,
                self.checkpoint,
                self.first_segment,
                self.last_segment,
                self.synced_end,
            ],
            &[],
        )
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, _) = decode_record::<6>(MAGIC, bytes.get(..RECORD_BYTES)?)?;
        let [directory, sequence, checkpoint, first_segment, last_segment, synced_end] = numbers;
        let mark =
            Self { directory, sequence, checkpoint, first_segment, last_segment, synced_end };
        numbers[1..].iter().all(|number| *number < NUMBER_MAX).then_some(mark)
    }
}

/// The file, open.
#[derive(Debug)]
pub(crate) struct SyncMarker {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    mark: Mutex<Mark>,
    /// Held during a durable change, which commits do not wait for.
    advancing: Mutex<()>,
    /// A slot that was not valid at opening.
    invalid_slot: Option<usize>,
}

impl SyncMarker {
    /// Writes the file of a directory that has none.
    pub(crate) fn create(
        disk: &dyn Disk,
        directory: &Path,
        mark: Mark,
    ) -> Result<(), StorageError> {
        let mut slot = mark.encode();
        slot.resize(SLOT_BYTES, 0);
        directory::write_file(disk, directory, FILE, &slot.repeat(SLOTS))
    }

    /// Opens the file of the directory with that identity.
    pub(crate) fn open(disk: &dyn Disk, directory: &Path, id: u64) -> Result<Self, StorageError> {
        let path = directory.join(FILE);
        let file = disk.open(&path).map_err(StorageError::required("open", &path))?;
        let bytes = disk.read(&path).map_err(StorageError::io("read", &path))?;
        if bytes.len() != SLOTS * SLOT_BYTES {
            return Err(StorageError::corrupt(
                &path,
                bytes.len() as u64,
                "the file has the wrong length",
            ));
        }
        let slots: Vec<_> = bytes.chunks(SLOT_BYTES).map(Mark::decode).collect();
        let newest = slots.iter().flatten().max_by_key(|mark| (mark.sequence, mark.synced_end));
        let mut mark =
            *newest.ok_or_else(|| StorageError::corrupt(&path, 0, "checksum mismatch"))?;
        if mark.directory != id {
            return Err(StorageError::of_another_directory(&path));
        }
        mark.synced_end = slots.iter().flatten().fold(0, |end, slot| slot.synced_end.max(end));
        let invalid_slot = slots.iter().position(Option::is_none);
        Ok(Self { path, file, mark: Mutex::new(mark), advancing: Mutex::default(), invalid_slot })
    }

    pub(crate) fn mark(&self) -> Mark {
        *self.mark.lock()
    }

    /// Fails if a slot is damaged, which the other slots make up for.
    pub(crate) fn check_slots(&self) -> Result<(), StorageError> {
        let damage = |slot| {
            StorageError::corrupt(
                &self.path,
                (slot * SLOT_BYTES) as u64,
                "checksum mismatch in one of three copies",
            )
        };
        self.invalid_slot.map(damage).map_or(Ok(()), Err)
    }

    /// Fails unless the two files are of the same age. `CHECKPOINT` is written first, so it may be
    /// one ahead.
    pub(crate) fn check_against(&self, state: &CheckpointState) -> Result<(), StorageError> {
        let (marked, stored) = (self.mark().checkpoint, state.number);
        if stored < marked {
            let what =
                format!("it has checkpoint {stored}, but {FILE} has seen checkpoint {marked}");
            return Err(StorageError::outdated(
                &self.path.with_file_name(checkpoint_file::FILE),
                what,
            ));
        }
        if stored > marked + 1 {
            let what = format!(
                "it has seen checkpoint {marked}, but {} has checkpoint {stored}",
                checkpoint_file::FILE
            );
            return Err(StorageError::outdated(&self.path, what));
        }
        Ok(())
    }

    /// Notes that the log is durable up to `end`, in the segment that begins at `last_segment`. One
    /// small write, and no sync.
    pub(crate) fn note(&self, last_segment: u64, end: u64) {
        let mut mark = self.mark.lock();
        mark.last_segment = mark.last_segment.max(last_segment);
        mark.synced_end = mark.synced_end.max(end);
        if let Err(error) = self.file.write_at(&mark.encode(), UNSYNCED_SLOT * SLOT_BYTES as u64) {
            tracing::debug!(
                %error,
                path = %self.path.display(),
                "the end of the log could not be noted"
            );
        }
    }

    /// Changes the mark durably. It needs no new disk space and no descriptor.
    pub(crate) fn advance(&self, change: impl FnOnce(&mut Mark)) -> Result<(), StorageError> {
        let _advancing = self.advancing.lock();
        let mut next = self.mark();
        change(&mut next);
        next.sequence += 1;
        self.file
            .write_at(&next.encode(), next.sequence % 2 * SLOT_BYTES as u64)
            .map_err(StorageError::io("write", &self.path))?;
        self.file.sync_data().map_err(StorageError::io("sync", &self.path))?;
        let mut mark = self.mark.lock();
        *mark = Mark { last_segment: mark.last_segment, synced_end: mark.synced_end, ..next };
        drop(mark);
        self.note(next.last_segment, next.synced_end);
        Ok(())
    }
}
