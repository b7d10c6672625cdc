//! Whole table files of committed versions that come through the log, as those of an index build or
//! a move do. The versions are encoded once, and no copy of the group decodes them.
//!
//! A [`FileBuilder`] writes a file in memory. [`Record::FilePiece`]s carry it, and the shard keeps
//! those as metadata, so checkpoints, recovery and snapshots have a file that has come in part. A
//! shard has at most one such file of each relation. [`Record::Attach`] moves the file into the
//! memtable, where readers find it, and the next flush stores it.
//!
//! Readers of the log see no rows of such a file. As for any version that is written with an old
//! timestamp, its writer must make sure that no later deletion of a key comes before it.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;
use common::ids::{RelationId, ShardId, Timestamp};
use table_files::{FileError, FileId, FileOptions, FileWriter, Shape, Stamp, Version};

use crate::error::StorageError;
use crate::record::{Attachment, Frame, Record};
use crate::version::successor;

/// A failure to read a file that is in memory.
pub(crate) fn unreadable(error: FileError) -> StorageError {
    StorageError::malformed(Path::new("log"), error.to_string())
}

/// Writes one file, from versions that come in their order.
pub struct FileBuilder {
    relation: RelationId,
    id: FileId,
    writer: FileWriter,
}

impl std::fmt::Debug for FileBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileBuilder").field("id", &self.id).finish_non_exhaustive()
    }
}

impl FileBuilder {
    /// Begins a file that is full at about `file_bytes`.
    pub fn new(relation: RelationId, id: FileId, shape: Shape, file_bytes: usize) -> Self {
        Self { relation, id, writer: FileWriter::new(id, &FileOptions::new(shape, file_bytes)) }
    }

    /// Whether the next key belongs into another file.
    pub fn is_full(&self) -> bool {
        self.writer.is_full()
    }

    /// Adds a version that is committed at `at`. Keys must not fall, and the timestamps of one key
    /// must.
    #[inline]
    pub fn push(&mut self, key: &[u8], at: Timestamp, value: Option<&[u8]>) {
        self.writer.push(&Version { key, stamp: Stamp { written: at, tag: None }, value });
    }

    /// The file, unless it has no version.
    pub fn finish(self) -> Option<BuiltFile> {
        let summary = self.writer.summary().clone();
        let sections = self.writer.finish()?.into_iter().filter(|section| !section.is_empty());
        let unsent: VecDeque<_> = sections.map(Bytes::from).collect();
        let attachment = Attachment {
            relation: self.relation,
            file: self.id,
            bytes: unsent.iter().map(|section| section.len() as u64).sum(),
            hi: successor(&summary.last_key).into(),
            lo: summary.first_key.into(),
            newest: summary.newest,
        };
        Some(BuiltFile { attachment, unsent, offset: 0 })
    }
}

/// A file on its way into a log: first all its pieces, and then its attachment.
#[derive(Debug)]
pub struct BuiltFile {
    pub attachment: Attachment,
    unsent: VecDeque<Bytes>,
    offset: u64,
}

impl BuiltFile {
    /// Takes the next pieces, which have so many bytes together unless the file ends first.
    pub fn take_pieces(&mut self, shard: ShardId, mut bytes_max: usize) -> Frame {
        let Attachment { relation, file, .. } = self.attachment;
        let mut frame = Frame::new();
        while let Some(section) = self.unsent.front_mut().filter(|_| bytes_max > 0) {
            let (offset, bytes) = (self.offset, section.split_to(section.len().min(bytes_max)));
            if section.is_empty() {
                self.unsent.pop_front();
            }
            self.offset += bytes.len() as u64;
            bytes_max -= bytes.len();
            frame.push((shard, Record::FilePiece { relation, file, offset, bytes }));
        }
        frame
    }

    /// The bytes of the pieces that are left.
    pub fn unsent_bytes(&self) -> u64 {
        self.attachment.bytes - self.offset
    }
}
