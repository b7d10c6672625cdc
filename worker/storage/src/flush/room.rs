//! Flushing when disk space is low.
//!
//! A transaction of the base keeps the old copy of each page that it changes until it commits, so
//! the less space is free, the smaller transactions are. A flush that will not fit is not begun: it
//! would use up the reserve that a later DROP needs, and free nothing.

use super::{Fate, Rules};
use crate::error::StorageError;
use crate::memtable::Memtable;

/// Bounds of the rows of one transaction.
const ROWS_MIN: usize = 32;
const ROWS_MAX: usize = 262_144;
/// Bounds of the bytes of one transaction, about.
const BYTES_MIN: usize = 64 << 10;
const BYTES_MAX: usize = 64 << 20;
/// Free space for each row of a transaction: it may change a page in each of two tables, and should
/// take half of the space at most.
const SPACE_PER_ROW: usize = 16 << 10;
/// Free space for each byte of a transaction.
const SPACE_PER_BYTE: usize = 8;
/// A transaction has one row for so many bytes of the memtables' limit, but may always have
/// [`ROWS_IN_MEMORY_MIN`].
const MEMORY_PER_ROW: usize = 128;
const ROWS_IN_MEMORY_MIN: usize = 4_096;
/// With this much free space, the size of a memtable is not estimated.
const PLENTY: u64 = 1 << 30;
/// A flush of no more than this may use the whole reserve.
const SMALL_BYTES: u64 = 256 << 10;
/// What a version takes in a page beside its key and value.
const VERSION_OVERHEAD: usize = 24;
/// What a deletion that must be stored takes: it splits a full page for every few of them.
const DELETION_BYTES: usize = 1 << 10;
/// The reserve is released before a transaction that finds less than this free.
const TRANSACTION_SPACE: u64 = 2 << 20;

/// The size of one transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

/// How much space a flush needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Need {
    Small,
    Large,
}

impl Rules<'_> {
    /// The rows of a transaction when the disk has room.
    pub(super) fn rows_in_memory(&self) -> usize {
        (self.memtable_bytes_max / MEMORY_PER_ROW).clamp(ROWS_IN_MEMORY_MIN, ROWS_MAX)
    }

    /// For the next transaction.
    pub(super) fn limits(&self) -> Limits {
        let available = usize::try_from(self.space.measure()).unwrap_or(usize::MAX);
        let rows = (available / SPACE_PER_ROW).clamp(ROWS_MIN, self.rows_in_memory());
        Limits { rows, bytes: (available / SPACE_PER_BYTE).clamp(BYTES_MIN, BYTES_MAX) }
    }

    /// Fails if the disk has no room for a memtable.
    pub(super) fn admit(&self, memtable: &Memtable) -> Result<Need, StorageError> {
        let room = self.space.room_for_checkpoint();
        if room >= PLENTY {
            return Ok(Need::Large);
        }
        match self.stored_size(memtable) {
            ..=SMALL_BYTES => Ok(Need::Small),
            bytes if bytes <= room => Ok(Need::Large),
            _ => Err(self.space.no_room()),
        }
    }

    /// Fails if the disk has no room for the next transaction of a flush.
    pub(super) fn provide(&self, need: Need) -> Result<(), StorageError> {
        if need == Need::Large && self.space.room_for_checkpoint() == 0 {
            return Err(self.space.no_room());
        }
        self.space.provide(TRANSACTION_SPACE);
        Ok(())
    }

    /// About how much the base grows by a memtable.
    fn stored_size(&self, memtable: &Memtable) -> u64 {
        let (mut bytes, contents) = (0, memtable.contents());
        // The last version that hides all older ones of its key from every snapshot.
        let mut floor: Option<(common::ids::RelationId, &[u8])> = None;
        for (relation, row) in contents.versions() {
            if floor == Some((relation, row.key)) {
                continue;
            }
            let content = row.content;
            let size = content.value.map(|value| row.key.len() + value.len() + VERSION_OVERHEAD);
            match self.fate_of(row.written, content.tag) {
                Fate::Aborted => {}
                Fate::Committed(at) if at <= self.oldest => {
                    bytes += size.unwrap_or(0);
                    floor = Some((relation, row.key));
                }
                Fate::Committed(_) | Fate::Undecided => bytes += size.unwrap_or(DELETION_BYTES),
            }
        }
        (bytes + bytes / 4) as u64
    }
}
