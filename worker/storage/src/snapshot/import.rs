//! The writing side of a snapshot. The directory gets its file `FORMAT` last, so no engine opens
//! one whose import was interrupted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, RelationId, ShardId};
use table_files::FileId;

use super::{Kind, Pairs, decode};
use crate::base::{BaseFiles, BaseState, Loader};
use crate::checkpoint_file::CheckpointState;
use crate::codec::{decode_body, encode_frame};
use crate::directory::{self, Format, Identity};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::segment_name;
use crate::sync_marker::{Mark, SyncMarker};

/// A directory that is being written from a snapshot.
#[derive(Debug)]
pub struct Import {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    identity: Identity,
    files: Arc<BaseFiles>,
    /// The sequence number of each base that is complete.
    bases: BTreeMap<ShardId, u64>,
    loading: Option<(ShardId, Loader)>,
    /// What has come of the next table file.
    file: Vec<u8>,
    state: CheckpointState,
    /// The log's only segment, its first position and its end.
    segment: Arc<dyn DiskFile>,
    log_start: LogPosition,
    log_end: LogPosition,
    /// Of the last chunk.
    crc: u32,
    is_complete: bool,
}

impl Import {
    /// Begins with the first chunk of a snapshot. Whatever was at that path is removed.
    pub fn begin(disk: Arc<dyn Disk>, path: &Path, first: &Bytes) -> Result<Self, StorageError> {
        let mut crc = 0;
        let begin = decode(first, &mut crc).filter(|(kind, ..)| *kind == Kind::Begin).and_then(
            |(_, _, pairs)| {
                let (from, state) = pairs.first()?;
                Some((LogPosition(number(from)?), CheckpointState::decode(state)?))
            },
        );
        let (log_start, state) = begin.ok_or_else(|| malformed(path))?;
        disk.remove_dir(path).map_err(StorageError::io("remove", path))?;
        for part in [path.join(directory::LOG), path.join(directory::BASE)] {
            disk.create_dir(&part).map_err(StorageError::io("create", &part))?;
        }
        let name = path.join(directory::LOG).join(segment_name(log_start.0));
        let segment = disk.create(&name).map_err(StorageError::io("create", &name))?;
        let identity = Identity::new(path, LogPosition(0));
        let files = Arc::new(BaseFiles::offline(Arc::clone(&disk), path, identity.id));
        let (directory, bases) = (path.to_path_buf(), BTreeMap::new());
        Ok(Self {
            disk,
            directory,
            identity,
            files,
            bases,
            loading: None,
            file: Vec::new(),
            state,
            segment,
            log_start,
            log_end: log_start,
            crc,
            is_complete: false,
        })
    }

    /// Takes the next chunk.
    pub fn add(&mut self, chunk: &Bytes) -> Result<(), StorageError> {
        let (kind, shard, pairs) = decode(chunk, &mut self.crc)
            .filter(|_| !self.is_complete)
            .ok_or_else(|| malformed(&self.directory))?;
        match kind {
            Kind::Begin => Err(malformed(&self.directory)),
            Kind::Log => self.add_frames(&pairs),
            Kind::End => self.finish(),
            Kind::State => self.begin_base(shard, &pairs),
            Kind::Stale => Ok(()),
            Kind::Metadata | Kind::Versions | Kind::Files => {
                pairs.iter().try_for_each(|(key, value)| self.add_pair((kind, shard), key, value))
            }
        }
    }

    fn begin_base(&mut self, shard: ShardId, pairs: &Pairs) -> Result<(), StorageError> {
        self.finish_base()?;
        let mut state = BaseState::default();
        for (name, value) in pairs {
            state.set(name, number(value).ok_or_else(|| malformed(&self.directory))?);
        }
        self.loading = Some((shard, Loader::new(self.files.create(shard)?.tables, state)));
        Ok(())
    }

    fn add_pair(
        &mut self,
        (kind, shard): (Kind, ShardId),
        key: &Bytes,
        value: &Bytes,
    ) -> Result<(), StorageError> {
        let loading = self.loading.as_mut().filter(|(loading, _)| *loading == shard);
        let (_, loader) = loading.ok_or_else(|| malformed(&self.directory))?;
        match (kind, key[..].try_into(), key[..].try_into()) {
            (Kind::Metadata, ..) => loader.add_metadata(key.clone(), value.clone()),
            (Kind::Versions, ..) => loader.add_version(key, value)?,
            (_, Ok(id), _) if value.is_empty() => {
                loader.add_file(FileId(u128::from_be_bytes(id)), std::mem::take(&mut self.file))?;
            }
            (_, Ok(_), _) => self.file.extend_from_slice(value),
            (_, _, Ok(relation)) => {
                loader.add_runs(RelationId(u32::from_be_bytes(relation)), value)?
            }
            _ => return Err(malformed(&self.directory)),
        }
        Ok(())
    }

    fn finish_base(&mut self) -> Result<(), StorageError> {
        if let Some((shard, loader)) = self.loading.take() {
            self.bases.insert(shard, loader.finish()?.tables.store.sequence()?);
        }
        Ok(())
    }

    /// Whether the last chunk has come: the directory is durable, and can be opened once this is
    /// dropped.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    fn add_frames(&mut self, pairs: &Pairs) -> Result<(), StorageError> {
        let mut bytes = Vec::new();
        for (_, body) in pairs {
            let frame = decode_body(body).ok_or_else(|| malformed(&self.directory))?;
            let position = LogPosition(self.log_end.0 + bytes.len() as u64);
            encode_frame(&frame, position, position, self.identity.seal(), &mut bytes);
        }
        self.segment
            .write_at(&bytes, self.log_end.0 - self.log_start.0)
            .map_err(StorageError::io("write", &self.directory))?;
        self.log_end.0 += bytes.len() as u64;
        Ok(())
    }

    fn finish(&mut self) -> Result<(), StorageError> {
        self.finish_base()?;
        let (disk, path) = (&*self.disk, &self.directory);
        if self.log_end != self.state.position {
            return Err(malformed(path));
        }
        self.segment.sync_data().map_err(StorageError::io("sync", path))?;
        directory::sync(disk, &path.join(directory::LOG))?;
        let bases = std::mem::take(&mut self.bases);
        self.files.sync()?;
        let (directory, first) = (self.identity.id, self.log_start.0);
        SyncMarker::create(
            disk,
            path,
            Mark {
                directory,
                first_segment: first,
                last_segment: first,
                synced_end: self.log_end.0,
                ..Mark::default()
            },
        )?;
        CheckpointState { directory, number: 0, bases, ..std::mem::take(&mut self.state) }
            .store(disk, path)?;
        Format::Current(self.identity).store(disk, path)?;
        path.ancestors().skip(1).take(2).try_for_each(|parent| directory::sync(disk, parent))?;
        self.is_complete = true;
        Ok(())
    }
}

fn number(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

fn malformed(path: &Path) -> StorageError {
    StorageError::corrupt(
        path,
        0,
        "the snapshot that it is written from is damaged or out of order",
    )
}
