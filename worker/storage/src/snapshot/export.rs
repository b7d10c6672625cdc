//! The reading side of a snapshot. It holds the table files of one checkpoint, so appends,
//! checkpoints and merges go on while it is read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, RelationId, ShardId};
use table_files::{Access, File, FileError, FileId, KeySpan, Runs};

use super::held::Held;
use super::{CHUNK_BYTES, Chunk, Kind};
use crate::base::{Manifest, Metadata, TableFiles};
use crate::checkpoint_file::CheckpointState;
use crate::codec::encode_body;
use crate::engine::Engine;
use crate::error::StorageError;
use crate::log::LogFiles;
use crate::shapes;
use crate::version::{Content, VersionKey};

/// A snapshot that is being read.
pub struct Export {
    parts: VecDeque<Part>,
    /// Of shard 0.
    metadata: Metadata,
    /// Of the last chunk.
    crc: u32,
}

enum Part {
    Ready(Chunk),
    Log { files: Arc<LogFiles>, from: LogPosition, to: LogPosition },
    Versions(Versions),
    Files(Files),
}

/// The versions of a shard that are left, and a chunk that is ready.
struct Versions {
    tables: TableFiles,
    relations: VecDeque<(RelationId, Arc<Runs>)>,
    /// The next key of the first relation.
    next: Vec<u8>,
    stale: Option<Chunk>,
}

/// The table files of a shard that are left.
struct Files {
    tables: TableFiles,
    items: VecDeque<Item>,
    /// How much of the first file is sent, and the first of its groups that is not verified.
    sent: u64,
    unverified: Option<usize>,
}

enum Item {
    File(Arc<File>),
    /// A file that the receiver has.
    Omitted(FileId),
    Runs(RelationId, Vec<u8>),
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Export").field("parts", &self.parts.len()).finish_non_exhaustive()
    }
}

impl Export {
    /// Runs a checkpoint, and begins to read its state.
    pub fn begin(engine: &Engine) -> Result<Self, StorageError> {
        let shared = &engine.shared;
        let mut checkpointer = shared.checkpointer.lock();
        let state = shared.checkpoint_with(&mut checkpointer, CheckpointState::clone)?;
        let from = engine.log_held().max(engine.log_start()).min(state.position);
        let mut begin = Chunk::new(Kind::Begin, ShardId(0));
        begin.push(&from.0.to_be_bytes(), &state.encode());
        let log = Part::Log { files: Arc::clone(&shared.files), from, to: state.position };
        let mut export =
            Self { parts: VecDeque::from([Part::Ready(begin), log]), metadata: Vec::new(), crc: 0 };
        let bases = checkpointer.bases.values().map(|base| &base.manifest);
        let metadata = bases.clone().map(|base| base.tables.store.metadata());
        let metadata: Vec<Metadata> = metadata.collect::<Result<_, _>>()?;
        let as_files = metadata.iter().flatten().any(|(key, _)| shapes::relation_of(key).is_some());
        bases.zip(metadata).for_each(|(base, metadata)| export.add_base(base, metadata, as_files));
        export.parts.push_back(Part::Ready(Chunk::new(Kind::End, ShardId(0))));
        Ok(export)
    }

    fn add_base(&mut self, base: &Manifest, metadata: Metadata, as_files: bool) {
        let (tables, shard) = (base.tables.clone(), base.tables.store.shard);
        let mut numbers = Chunk::new(Kind::State, shard);
        for (name, value) in base.state.named() {
            numbers.push(name.as_bytes(), &value.to_be_bytes());
        }
        self.parts.push_back(Part::Ready(numbers));
        let mut chunk = Chunk::new(Kind::Metadata, shard);
        for (key, value) in &metadata {
            chunk.push(key, value);
            if chunk.is_full() {
                self.parts.push_back(Part::Ready(std::mem::replace(
                    &mut chunk,
                    Chunk::new(Kind::Metadata, shard),
                )));
            }
        }
        self.parts.push_back(Part::Ready(chunk));
        if shard == ShardId(0) {
            self.metadata = metadata;
        }
        let relations = base.relations.iter().map(|(relation, runs)| (*relation, Arc::clone(runs)));
        self.parts.push_back(if as_files {
            let items = relations.flat_map(|(relation, runs)| items_of(relation, &runs)).collect();
            Part::Files(Files { tables, items, sent: 0, unverified: Some(0) })
        } else {
            Part::Versions(Versions {
                tables,
                relations: relations.collect(),
                next: Vec::new(),
                stale: None,
            })
        });
    }

    /// Whether it consists of table files, and not of single versions.
    pub fn has_files(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Files(_)))
    }

    /// Leaves out the files that its receiver [has](super::Import::held). No chunk may have been
    /// read yet.
    pub fn omit(&mut self, held: &[u8]) {
        let (held, mut omitted) = (Held::decode(held), Held::default());
        for part in &mut self.parts {
            let Part::Files(Files { tables, items, .. }) = part else { continue };
            for item in items {
                if let Item::File(file) = item
                    && held.length(tables.store.shard, file.id()) == Some(file.bytes())
                {
                    omitted.add(tables.store.shard, file.id(), file.bytes());
                    *item = Item::Omitted(file.id());
                }
            }
        }
        if let Some(Part::Ready(begin)) = self.parts.front_mut() {
            begin.push(&[], &omitted.encode());
        }
    }

    /// A value of the metadata of shard 0, as the snapshot has it.
    pub fn metadata(&self, key: &[u8]) -> Option<&[u8]> {
        self.metadata.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_slice())
    }

    /// The next chunk; `None` after the last.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, StorageError> {
        let Some(part) = self.parts.front_mut() else { return Ok(None) };
        let (chunk, has_more) = part.read()?;
        if !has_more {
            self.parts.pop_front();
        }
        Ok(Some(chunk.finish(&mut self.crc)))
    }
}

impl Part {
    /// The next chunk, and whether there may be another.
    fn read(&mut self) -> Result<(Chunk, bool), StorageError> {
        match self {
            Self::Ready(chunk) => Ok((std::mem::take(chunk), false)),
            Self::Log { files, from, to } => {
                let mut chunk = Chunk::new(Kind::Log, ShardId(0));
                let frames = if from < to { files.read(*from, CHUNK_BYTES)? } else { Vec::new() };
                for (next, frame) in frames.into_iter().take_while(|(next, _)| next <= to) {
                    let mut body = Vec::new();
                    encode_body(&frame, &mut body);
                    chunk.push(&[], &body);
                    *from = next;
                }
                Ok((chunk, from < to))
            }
            Self::Versions(versions) => versions.read().map_err(|it| versions.tables.error(it)),
            Self::Files(files) => files.read().map_err(|it| files.tables.error(it)),
        }
    }
}

fn items_of(relation: RelationId, runs: &Runs) -> impl Iterator<Item = Item> + use<> {
    let files = runs.slices(KeySpan::ALL).map(|slice| (slice.file.id().0, Arc::clone(&slice.file)));
    let files: BTreeMap<_, _> = files.collect();
    files.into_values().map(Item::File).chain([Item::Runs(relation, runs.encode())])
}

impl Files {
    fn read(&mut self) -> Result<(Chunk, bool), FileError> {
        let mut chunk = Chunk::new(Kind::Files, self.tables.store.shard);
        while let Some(item) = self.items.front().filter(|_| !chunk.is_full()) {
            match item {
                Item::Runs(relation, runs) => chunk.push(&relation.0.to_be_bytes(), runs),
                Item::Omitted(id) => {
                    chunk.push(&id.0.to_be_bytes(), &[]);
                    // The receiver verifies it, which is enough work for one chunk.
                    self.items.pop_front();
                    break;
                }
                Item::File(file) => {
                    let end = file.bytes().min(self.sent + CHUNK_BYTES as u64);
                    // The receiver takes a file at its end, by when all of it is verified.
                    let mut budget =
                        if end == file.bytes() { u64::MAX } else { CHUNK_BYTES as u64 };
                    let verify = |group| file.verify_from(group, &mut budget);
                    self.unverified = self.unverified.map(verify).transpose()?.flatten();
                    chunk.push(&file.id().0.to_be_bytes(), &file.stored(self.sent..end)?);
                    self.sent = end;
                    if end < file.bytes() {
                        continue;
                    }
                    chunk.push(&file.id().0.to_be_bytes(), &[]);
                    (self.sent, self.unverified) = (0, Some(0));
                }
            }
            self.items.pop_front();
        }
        Ok((chunk, !self.items.is_empty()))
    }
}

impl Versions {
    fn read(&mut self) -> Result<(Chunk, bool), FileError> {
        if let Some(stale) = self.stale.take() {
            return Ok((stale, !self.relations.is_empty()));
        }
        let shard = self.tables.store.shard;
        let mut chunks = [Kind::Versions, Kind::Stale].map(|kind| Chunk::new(kind, shard));
        while let Some((relation, runs)) = self.relations.front().filter(|_| !chunks[0].is_full()) {
            match add_versions(*relation, runs, &self.next, &mut chunks)? {
                Some(next) => self.next = next,
                None => (_, self.next) = (self.relations.pop_front(), Vec::new()),
            }
        }
        let [versions, stale] = chunks;
        self.stale = Some(stale);
        Ok((versions, true))
    }
}

/// Adds all versions of the keys from `lo` on. Returns the next key once the first chunk is full.
fn add_versions(
    relation: RelationId,
    runs: &Runs,
    lo: &[u8],
    [versions, stale]: &mut [Chunk; 2],
) -> Result<Option<Vec<u8>>, FileError> {
    let mut cursor = runs.cursor(KeySpan { lo, hi: None }, false, Access::Sequential)?;
    // The last key, and its newest timestamp until it is noted as stale.
    let (mut last, mut unnoted, mut content) = (None::<Vec<u8>>, None, Vec::new());
    while cursor.step()? {
        let is_older = last.as_deref() == Some(cursor.key());
        if !is_older {
            if versions.is_full() {
                return Ok(Some(cursor.key().to_vec()));
            }
            cursor.key().clone_into(last.get_or_insert_default());
            unnoted = Some(cursor.stamp().written);
        }
        let table_files::Version { key, stamp, value } = cursor.version()?;
        content.clear();
        Content { tag: stamp.tag, value }.encode(&mut content);
        versions.push(&VersionKey::encode(relation, key, stamp.written), &content);
        if let Some(newest) =
            unnoted.take_if(|_| is_older || stamp.tag.is_some() || value.is_none())
        {
            stale
                .push(&[&newest.0.to_be_bytes()[..], &relation.0.to_be_bytes(), key].concat(), &[]);
        }
    }
    Ok(None)
}
