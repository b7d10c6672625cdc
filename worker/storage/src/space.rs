//! Free disk space, and a reserve for when there is none.
//!
//! Rows are accepted only while the disk has room for them twice, in the log and in a base, since
//! the log goes only after a checkpoint.
//!
//! Making room takes room: a DROP needs a log frame and a checkpoint, and a merge writes a file
//! before it frees one. The file `RESERVE` holds some space for that. When a write finds the disk
//! full, the reserve is released and space is *low*: new rows are refused, while deletions, drops,
//! checkpoints and merges use what was released. Space stops being low as soon as the reserve can
//! be taken again, which each refused append and the checkpoint thread try.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::record::{Frame, Record};

const FILE: &str = "RESERVE";
const RESERVE_BYTES_MAX: u64 = 8 << 20;
/// The reserve is at most this part of a file system.
const CAPACITY_PART: u64 = 16;
/// Space is tight below this many times the reserve.
const TIGHT_RESERVES: u64 = 4;
/// The reserve also has room for so many table files, if there are about as many.
const MERGE_FILES: u64 = 2;
/// The reserve is released before a commit of a base that finds less than this free.
pub(crate) const COMMIT_SPACE: u64 = 2 << 20;

/// What an append asks of the disk, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Demand {
    /// No rows: the steps of transactions, metadata and drops. They may use the last byte.
    Control,
    Deletions,
    Rows,
}

impl Demand {
    pub(crate) fn of(frames: &[Frame]) -> Self {
        let of_record = |record: &Record| match record {
            Record::Write { changes, .. } | Record::Provisional { changes, .. }
                if !changes.is_empty() =>
            {
                if changes.iter().any(|change| change.value.is_some()) {
                    Self::Rows
                } else {
                    Self::Deletions
                }
            }
            Record::FilePiece { .. } | Record::Attach(_) => Self::Rows,
            _ => Self::Control,
        };
        frames.iter().flatten().map(|(_, record)| of_record(record)).max().unwrap_or(Self::Control)
    }
}

/// The free space of one data directory.
#[derive(Debug)]
pub(crate) struct Space {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// Stays open, so that using it needs no descriptor.
    reserve: Mutex<Option<Arc<dyn DiskFile>>>,
    /// 0 on a disk whose size is unknown.
    reserve_bytes: u64,
    /// What the reserve has beyond that, for merges.
    merge_bytes: AtomicU64,
    low: AtomicBool,
    /// Whether rows have found no room since [`Self::take_refusal`].
    refused: AtomicBool,
    /// As last measured.
    available: AtomicU64,
}

impl Space {
    /// Takes the reserve, or begins with low space.
    pub(crate) fn open(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        let reserve_bytes = disk
            .space(directory)
            .map_or(0, |space| RESERVE_BYTES_MAX.min(space.capacity / CAPACITY_PART));
        let file = disk.open(&directory.join(FILE)).ok();
        let held =
            file.as_ref().and_then(|file| file.allocated().ok().min(file.len().ok())).unwrap_or(0);
        let is_held = held >= reserve_bytes;
        let (reserve, low, available) =
            (Mutex::new(file), AtomicBool::new(!is_held), AtomicU64::new(0));
        let space = Self {
            disk,
            directory: directory.to_path_buf(),
            reserve,
            reserve_bytes,
            merge_bytes: held.saturating_sub(reserve_bytes).into(),
            low,
            refused: AtomicBool::new(false),
            available,
        };
        space.measure();
        space.recover();
        space
    }

    /// The bytes that are free now; `u64::MAX` if that is unknown.
    pub(crate) fn measure(&self) -> u64 {
        let available = self.disk.space(&self.directory).map_or(u64::MAX, |space| space.available);
        self.available.store(available, Ordering::Relaxed);
        available
    }

    /// What [`Self::measure`] found last.
    pub(crate) fn available(&self) -> u64 {
        self.available.load(Ordering::Relaxed)
    }

    pub(crate) fn is_low(&self) -> bool {
        self.low.load(Ordering::Acquire)
    }

    /// Whether space is low or nearly so, as last measured: then everything that can be freed
    /// should be.
    pub(crate) fn is_tight(&self) -> bool {
        self.is_low() || self.available() < TIGHT_RESERVES * self.reserve_bytes
    }

    /// Fits the reserve to the size of all table files, and to the size at which one ends. It stays
    /// as it is if the disk has no room for more.
    pub(crate) fn fit_reserve(&self, table_bytes: u64, file_bytes: usize) {
        // Coarse steps keep it from changing with each flush.
        let tables = if table_bytes == 0 { 0 } else { table_bytes.next_power_of_two() };
        let wanted = tables.min(MERGE_FILES * file_bytes as u64);
        let reserve = self.reserve.lock();
        let (before, len) = (self.merge_bytes(), self.reserve_bytes + wanted);
        let is_fitted = match &*reserve {
            _ if wanted == before || self.reserve_bytes == 0 => false,
            _ if self.is_low() => wanted < before,
            Some(file) if wanted < before => file.set_len(len).is_ok(),
            Some(file) => self.has(wanted - before) && file.allocate(0, len).is_ok(),
            None => false,
        };
        if is_fitted {
            self.merge_bytes.store(wanted, Ordering::Relaxed);
        }
    }

    fn merge_bytes(&self) -> u64 {
        self.merge_bytes.load(Ordering::Relaxed)
    }

    fn whole_reserve(&self) -> u64 {
        self.reserve_bytes + self.merge_bytes()
    }

    /// Whether new rows may take `bytes`. It asks the file system only before it says no.
    pub(crate) fn has(&self, bytes: u64) -> bool {
        let needed = bytes + self.margin(Demand::Rows);
        self.available() >= needed || self.measure() >= needed
    }

    pub(crate) fn note_refusal(&self) {
        self.refused.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_refusal(&self) -> bool {
        self.refused.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn no_room(&self) -> StorageError {
        StorageError::NoRoom { path: self.directory.clone() }
    }

    /// What an append must leave free.
    pub(crate) fn margin(&self, demand: Demand) -> u64 {
        if demand == Demand::Control { 0 } else { self.reserve_bytes / 4 }
    }

    /// What a checkpoint or a merge may fill with rows: all but half of the least reserve.
    pub(crate) fn room_for_checkpoint(&self) -> u64 {
        let held = if self.is_low() { 0 } else { self.whole_reserve() };
        self.measure().saturating_add(held).saturating_sub(self.reserve_bytes / 2)
    }

    /// Releases the reserve if fewer than `bytes` are free without it.
    pub(crate) fn provide(&self, bytes: u64) {
        if self.measure() < bytes {
            self.release();
        }
    }

    /// Releases the reserve if the operating system has refused a write for lack of space.
    pub(crate) fn note(&self, error: &StorageError) {
        if matches!(error, StorageError::Io { .. }) && error.is_disk_full() {
            self.release();
        }
    }

    /// Makes space low.
    pub(crate) fn release(&self) {
        let reserve = self.reserve.lock();
        if self.low.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::warn!(
            directory = %self.directory.display(),
            "the disk is full: new rows are refused until there is room"
        );
        if let Some(Err(error)) = reserve.as_ref().map(|file| file.set_len(0)) {
            tracing::warn!(%error, "the reserve of disk space could not be released");
        }
        self.measure();
    }

    /// Takes the reserve again if space is low and there is room. Returns whether space is not low.
    pub(crate) fn recover(&self) -> bool {
        if !self.is_low() {
            return true;
        }
        let mut reserve = self.reserve.lock();
        if self.is_low()
            && self.measure() > self.whole_reserve() + self.margin(Demand::Rows)
            && self.take(&mut reserve)
        {
            self.low.store(false, Ordering::Release);
            self.measure();
        }
        !self.is_low()
    }

    fn take(&self, reserve: &mut Option<Arc<dyn DiskFile>>) -> bool {
        if self.reserve_bytes == 0 {
            return true;
        }
        if reserve.is_none() {
            *reserve = self.disk.create(&self.directory.join(FILE)).ok();
        }
        reserve.as_ref().is_some_and(|file| {
            let is_taken = file.allocate(0, self.whole_reserve()).is_ok();
            if !is_taken && let Err(error) = file.set_len(0) {
                tracing::debug!(
                    %error,
                    "a part of the reserve of disk space could not be released"
                );
            }
            is_taken
        })
    }
}
