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
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, ShardId, Timestamp};
use table_files::{
    File, FileError, FileId, FileOptions, FileWriter, PageCache, Shape, Source, Stamp, Version,
};

use crate::engine::{Engine, Shard};
use crate::error::StorageError;
use crate::record::{Attachment, Frame, Record};
use crate::version::successor;

/// The key of a piece in the metadata is this, the relation, the file's id and the offset.
const PREFIX: &[u8] = b"piece/";
const OFFSET_BYTES: usize = size_of::<u64>();

fn relation_prefix(relation: RelationId) -> Vec<u8> {
    [PREFIX, &relation.0.to_be_bytes()].concat()
}

fn file_prefix(relation: RelationId, file: FileId) -> Vec<u8> {
    [&relation_prefix(relation)[..], &file.0.to_be_bytes()].concat()
}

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

/// A file that has come in part. Two are equal if no piece has come between them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnfinishedFile {
    shard: ShardId,
    keys: Vec<Bytes>,
}

impl UnfinishedFile {
    /// The records that remove its pieces.
    pub fn discard(self) -> impl Iterator<Item = (ShardId, Record)> {
        self.keys.into_iter().map(move |key| (self.shard, Record::Metadata { key, value: None }))
    }
}

/// The pieces of a whole file, each with its offset.
#[derive(Debug)]
struct Pieces(Vec<(u64, Bytes)>);

impl Source for Pieces {
    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        let first = self.0.partition_point(|(offset, _)| *offset <= range.start);
        let pieces = self.0[first.saturating_sub(1)..].iter();
        for (offset, piece) in pieces.take_while(|(offset, _)| *offset < range.end) {
            let within = |at: u64| piece.len().min(at.saturating_sub(*offset) as usize);
            bytes.extend_from_slice(&piece[within(range.start)..within(range.end)]);
        }
        let is_whole = bytes.len() as u64 == range.end - range.start;
        is_whole.then(|| bytes.into()).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

impl Shard {
    /// Applies a [`Record::FilePiece`]. Returns by how much the memtable grew, at most.
    pub(crate) fn add_piece(
        &self,
        relation: RelationId,
        file: FileId,
        offset: u64,
        bytes: &[u8],
    ) -> usize {
        let discarded = if offset == 0 { self.remove_pieces(relation) } else { 0 };
        let key = [&file_prefix(relation, file)[..], &offset.to_be_bytes()].concat();
        discarded + self.set_metadata(&key, Some(bytes))
    }

    /// Applies a [`Record::Attach`]. Returns by how much the memtable grew beyond the pieces.
    pub(crate) fn attach(&self, attachment: &Attachment, cache: &Arc<PageCache>) -> usize {
        let Some(file) = self.arrived(attachment, cache) else {
            tracing::warn!(file = %attachment.file, "a table file has not arrived whole");
            return 0;
        };
        self.layers.load().active.attach(attachment.relation, &file);
        self.remove_pieces(attachment.relation)
    }

    fn remove_pieces(&self, relation: RelationId) -> usize {
        let pieces = self.metadata_with_prefix(&relation_prefix(relation));
        pieces.iter().map(|(key, _)| self.set_metadata(key, None)).sum()
    }

    /// The file of an attachment, if all its pieces are there and it has no write intent.
    fn arrived(&self, attachment: &Attachment, cache: &Arc<PageCache>) -> Option<Arc<File>> {
        let (mut pieces, mut end) = (Vec::new(), 0_u64);
        let prefix = file_prefix(attachment.relation, attachment.file);
        for (key, piece) in self.metadata_with_prefix(&prefix) {
            let offset = key.ends_with(&end.to_be_bytes()).then_some(end)?;
            end += piece.len() as u64;
            pieces.push((offset, piece));
        }
        let length = (end == attachment.bytes).then_some(end)?;
        let file = File::open(attachment.file, length, Pieces(pieces), cache).ok()?;
        file.summary().tags.is_empty().then_some(file)
    }
}

impl Engine {
    /// Begins a file of the size that flushes give. It takes up to twice that in memory.
    pub fn file_builder(&self, relation: RelationId, shape: Shape) -> FileBuilder {
        let bases = &self.shared.bases;
        FileBuilder::new(relation, bases.next_file_id(), shape, bases.file_bytes())
    }

    /// Whether a [`Record::Attach`] would take effect now.
    pub fn has_arrived(&self, shard: ShardId, attachment: &Attachment) -> bool {
        let arrived = |shard: &Shard| shard.arrived(attachment, &self.shared.bases.pages).is_some();
        self.shared.shard(shard).is_ok_and(arrived)
    }

    /// The files that have pieces in some shard.
    pub fn unfinished_files(&self) -> Vec<UnfinishedFile> {
        let mut files = Vec::new();
        for (shard, own) in (0..).map(ShardId).zip(&self.shared.shards) {
            let keys: Vec<_> =
                own.metadata_with_prefix(PREFIX).into_iter().map(|(key, _)| key).collect();
            let file = |key: &Bytes| key.slice(..key.len().saturating_sub(OFFSET_BYTES));
            let of_one = keys.chunk_by(|one, other| file(one) == file(other));
            files.extend(of_one.map(|keys| UnfinishedFile { shard, keys: keys.to_vec() }));
        }
        files
    }
}
