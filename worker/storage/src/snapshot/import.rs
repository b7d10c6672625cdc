//! The writing side of a snapshot. The directory gets its file `FORMAT` last, so no engine opens
//! one whose import was interrupted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, RelationId, ShardId};
use table_files::FileId;

use super::held::Held;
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
    /// The files of an earlier attempt that this one takes over.
    omitted: Held,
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
    /// The table files that an interrupted import has left at a path, for [`super::Export::omit`].
    pub fn held(disk: &Arc<dyn Disk>, path: &Path) -> Result<Bytes, StorageError> {
        let mut held = Held::default();
        for name in disk.list(&path.join(directory::BASE)).unwrap_or_default() {
            let Some((shard, id)) = BaseFiles::table_of(&name) else { continue };
            let file = path.join(directory::BASE).join(name);
            let len = disk.open(&file).and_then(|file| file.len());
            held.add(shard, id, len.map_err(StorageError::io("open", &file))?);
        }
        Ok(held.encode())
    }

    /// Begins with the first chunk of a snapshot. Whatever was at that path is removed, apart from
    /// the files that the snapshot omits.
    pub fn begin(disk: Arc<dyn Disk>, path: &Path, first: &Bytes) -> Result<Self, StorageError> {
        let mut crc = 0;
        let begin = decode(first, &mut crc).filter(|(kind, ..)| *kind == Kind::Begin).and_then(
            |(_, _, pairs)| {
                let (from, state) = pairs.first()?;
                let omitted = pairs.get(1).map(|(_, list)| Held::decode(list)).unwrap_or_default();
                Some((LogPosition(number(from)?), CheckpointState::decode(state)?, omitted))
            },
        );
        let (log_start, state, omitted) = begin.ok_or_else(|| malformed(path))?;
        clear(&*disk, path, &omitted)?;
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
            omitted,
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
                // The syncs of commits would wait behind that of many pieces. Those of one chunk
                // are synced when the next comes, so the disk works while that one travels.
                self.loading.iter_mut().try_for_each(|(_, loader)| loader.sync_pieces())?;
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
            (_, Ok(id), _) => {
                let id = FileId(u128::from_be_bytes(id));
                match self.omitted.length(shard, id) {
                    Some(len) => loader.add_held_file(id, len)?,
                    None if value.is_empty() => loader.end_file(id)?,
                    None => loader.add_piece(id, value)?,
                }
            }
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

/// Leaves the folders of a directory, and no file but these table files.
fn clear(disk: &dyn Disk, path: &Path, kept: &Held) -> Result<(), StorageError> {
    let (log, base) = (path.join(directory::LOG), path.join(directory::BASE));
    disk.create_dir(&base).map_err(StorageError::io("create", &base))?;
    let is_kept = |name: &String| {
        [directory::LOG, directory::BASE].contains(&name.as_str())
            || BaseFiles::table_of(name).is_some_and(|(shard, id)| kept.length(shard, id).is_some())
    };
    for folder in [path, &base] {
        for name in directory::list(disk, folder)?.into_iter().filter(|name| !is_kept(name)) {
            let file = folder.join(name);
            disk.remove(&file).map_err(StorageError::io("remove", &file))?;
        }
    }
    disk.remove_dir(&log).map_err(StorageError::io("remove", &log))?;
    disk.create_dir(&log).map_err(StorageError::io("create", &log))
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
