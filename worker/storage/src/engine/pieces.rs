//! The pieces of the table files that are being [ingested](crate::ingestion).

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, ShardId};
use table_files::{File, FileId, PageCache, Shape, Source};

use super::{Engine, Shard};
use crate::ingestion::FileBuilder;
use crate::record::{Attachment, Record};

/// The key of a piece in the metadata is this, the relation, the file's id and the offset.
const PREFIX: &[u8] = b"piece/";
const OFFSET_BYTES: usize = size_of::<u64>();

fn relation_prefix(relation: RelationId) -> Vec<u8> {
    [PREFIX, &relation.0.to_be_bytes()].concat()
}

fn relation_of(key: &[u8]) -> Option<RelationId> {
    Some(RelationId(u32::from_be_bytes(*key.strip_prefix(PREFIX)?.first_chunk()?)))
}

fn file_prefix(relation: RelationId, file: FileId) -> Vec<u8> {
    [&relation_prefix(relation)[..], &file.0.to_be_bytes()].concat()
}

/// A file that has come in part. Two are equal if no piece has come between them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnfinishedFile {
    pub shard: ShardId,
    pub relation: RelationId,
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
    pub(super) fn add_piece(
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
    pub(super) fn attach(&self, attachment: &Attachment, cache: &Arc<PageCache>) -> usize {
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
            files.extend(of_one.filter_map(|keys| {
                let relation = relation_of(&keys[0])?;
                Some(UnfinishedFile { shard, relation, keys: keys.to_vec() })
            }));
        }
        files
    }
}
