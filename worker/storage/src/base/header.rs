//! The header of a base file: whose it is, how old, how long, and redb's own header.
//!
//! redb overwrites its header in place and protects only parts of it. Here each sync that changes
//! the header writes a new one, with the next sequence number, in two copies: even numbers to
//! blocks 0 and 2, odd ones to blocks 1 and 3. The valid copy with the highest number counts. A
//! crash can tear only the pair that was being written, and damage to one copy rolls nothing back.
//!
//! | bytes | what |
//! |---|---|
//! | 4 | magic, `PBS\x02` |
//! | 4 | CRC-32 of the rest |
//! | 8 | the directory's identity |
//! | 8 | shard |
//! | 8 | sequence number |
//! | 8 | length of the file as redb sees it |
//! | 8 | length that the real file has at least |
//! | 320 | redb's header |

use std::path::Path;

use common::ids::ShardId;

use super::page_file::PAGE;
use crate::directory::{decode_record, encode_record};
use crate::disk::DiskFile;
use crate::error::StorageError;

pub(crate) const MAGIC: [u8; 4] = *b"PBS\x02";
pub(super) const BLOCKS: u64 = 4;
pub(super) const REDB_HEADER: usize = 320;
/// What follows magic and CRC.
pub(crate) const BODY_BYTES: usize = 40 + REDB_HEADER;
const RECORD_BYTES: usize = 8 + BODY_BYTES;
/// How a base of format 1, a plain redb file, begins.
const REDB_MAGIC: [u8; 4] = *b"redb";
/// No length or sequence number gets this high, so computing with one cannot overflow.
const NUMBER_MAX: u64 = 1 << 60;

/// The position that a base file was written for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Owner {
    pub(crate) directory: u64,
    pub(crate) shard: ShardId,
}

/// One copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(super) owner: Owner,
    pub(super) sequence: u64,
    pub(super) len: u64,
    pub(super) extent: u64,
    pub(super) redb: [u8; REDB_HEADER],
}

/// What the first blocks of a file hold.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) newest: Header,
    /// The blocks without a valid copy.
    pub(super) invalid: Vec<u64>,
}

impl Header {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_record(
            MAGIC,
            &[
                self.owner.directory,
                u64::from(self.owner.shard.0),
                self.sequence,
                self.len,
                self.extent,
            ],
            &self.redb,
        )
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let ([directory, shard, sequence, len, extent], redb) = decode_record(MAGIC, bytes)?;
        let owner = Owner { directory, shard: ShardId(u32::try_from(shard).ok()?) };
        let header = Self { owner, sequence, len, extent, redb: redb.try_into().ok()? };
        (sequence.max(len).max(extent) < NUMBER_MAX).then_some(header)
    }

    /// The blocks that the header with that sequence number is written to.
    pub(super) fn blocks(sequence: u64) -> [u64; 2] {
        [sequence % 2, sequence % 2 + 2]
    }

    /// Reads the header of a file of `len` bytes, and verifies that the file is whole and of this
    /// owner.
    pub(super) fn read(
        file: &dyn DiskFile,
        path: &Path,
        len: u64,
        owner: Owner,
    ) -> Result<Found, StorageError> {
        let (mut copies, mut invalid) = (Vec::new(), Vec::new());
        for block in 0..BLOCKS {
            let mut bytes = [0; RECORD_BYTES];
            match file.read_at(&mut bytes, block * PAGE).ok().and_then(|()| Self::decode(&bytes)) {
                Some(copy) => copies.push(copy),
                None => invalid.push(block),
            }
        }
        let Some(newest) = copies.into_iter().max_by_key(|copy| copy.sequence) else {
            return Err(match is_format_1(file, path)? {
                true => StorageError::outdated(path, "it has format 1"),
                false => StorageError::corrupt(path, 0, "no valid header"),
            });
        };
        if newest.owner.directory != owner.directory {
            return Err(StorageError::of_another_directory(path));
        }
        if newest.owner.shard != owner.shard {
            return Err(StorageError::Foreign {
                path: path.to_path_buf(),
                what: format!("it is the base of shard {}", newest.owner.shard),
            });
        }
        if len < newest.extent {
            return Err(StorageError::corrupt(
                path,
                len,
                format!("the file ends here, but had {} bytes", newest.extent),
            ));
        }
        Ok(Found { newest, invalid })
    }
}

/// Whether a file is a plain redb file.
pub(super) fn is_format_1(file: &dyn DiskFile, path: &Path) -> Result<bool, StorageError> {
    let mut magic = [0; 4];
    match file.read_at(&mut magic, 0) {
        Ok(()) => Ok(magic == REDB_MAGIC),
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(StorageError::io("read", path)(error)),
    }
}
