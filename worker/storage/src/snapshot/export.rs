//! The reading side of a snapshot. It holds read transactions of the bases, so appends and
//! checkpoints go on while it is read.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, ShardId};
use redb::Range;

use super::{CHUNK_BYTES, Chunk, Kind};
use crate::base::{APPLIED, Base, BaseView, Metadata, NEWEST, OLDEST, STALE, guarded};
use crate::checkpoint_file::CheckpointState;
use crate::codec::encode_body;
use crate::engine::Engine;
use crate::error::StorageError;
use crate::log::LogFiles;
use crate::version::VersionKey;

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
    Log {
        files: Arc<LogFiles>,
        from: LogPosition,
        to: LogPosition,
    },
    Versions {
        shard: ShardId,
        view: Arc<BaseView>,
        rest: Box<Range<'static, VersionKey, &'static [u8]>>,
    },
    Stale {
        shard: ShardId,
        view: Arc<BaseView>,
        rest: Box<Range<'static, &'static [u8], ()>>,
    },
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
        for base in checkpointer.bases.values() {
            export.add_base(base)?;
        }
        export.parts.push_back(Part::Ready(Chunk::new(Kind::End, ShardId(0))));
        Ok(export)
    }

    fn add_base(&mut self, base: &Base) -> Result<(), StorageError> {
        let (shard, state, view) = (base.shard, base.state()?, Arc::new(base.view()?));
        let mut numbers = Chunk::new(Kind::State, shard);
        for (name, value) in
            [(APPLIED, state.applied.0), (NEWEST, state.newest.0), (OLDEST, state.oldest.0)]
        {
            numbers.push(name.as_bytes(), &value.to_be_bytes());
        }
        self.parts.push_back(Part::Ready(numbers));
        let (metadata, mut chunk) = (base.metadata()?, Chunk::new(Kind::Metadata, shard));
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
        let rest = Box::new(guarded(|| {
            view.versions.range::<&[u8]>(..).map_err(StorageError::base(&view.path))
        })?);
        self.parts.push_back(Part::Versions { shard, view: Arc::clone(&view), rest });
        self.parts.push_back(Part::Stale {
            shard,
            view,
            rest: Box::new(base.read(STALE, |table| table.range::<&[u8]>(..))?),
        });
        Ok(())
    }

    /// A value of the metadata of shard 0, as the snapshot has it.
    pub fn metadata(&self, key: &[u8]) -> Option<&[u8]> {
        self.metadata.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_slice())
    }

    /// The next chunk; `None` after the last.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, StorageError> {
        let Some(part) = self.parts.front_mut() else { return Ok(None) };
        let (chunk, has_more) = guarded(|| part.read())?;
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
            Self::Versions { shard, view, rest } => {
                fill(Chunk::new(Kind::Versions, *shard), |chunk| {
                    let next = rest.next().transpose().map_err(StorageError::base(&view.path))?;
                    Ok(next
                        .map(|(position, content)| chunk.push(position.value(), content.value())))
                })
            }
            Self::Stale { shard, view, rest } => fill(Chunk::new(Kind::Stale, *shard), |chunk| {
                Ok(rest
                    .next()
                    .transpose()
                    .map_err(StorageError::base(&view.path))?
                    .map(|(key, _)| chunk.push(key.value(), &[])))
            }),
        }
    }
}

/// Adds pairs until the chunk is full or `add` has none left.
fn fill(
    mut chunk: Chunk,
    mut add: impl FnMut(&mut Chunk) -> Result<Option<()>, StorageError>,
) -> Result<(Chunk, bool), StorageError> {
    while !chunk.is_full() {
        if add(&mut chunk)?.is_none() {
            return Ok((chunk, false));
        }
    }
    Ok((chunk, true))
}
