//! The writing side of a snapshot. The directory gets its file `FORMAT` last, so no engine opens
//! one whose import was interrupted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, ShardId};
use redb::{ReadableTable, WriteTransaction};

use super::{Kind, Pairs, decode};
use crate::base::{
    APPLIED, Base, BaseFiles, METADATA, NEWEST, OLDEST, Run, STALE, TAGGED, VERSIONS,
};
use crate::checkpoint_file::CheckpointState;
use crate::codec::{decode_body, encode_frame};
use crate::directory::{self, Format, Identity};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::segment_name;
use crate::sync_marker::{Mark, SyncMarker};
use crate::version::Content;

/// A directory that is being written from a snapshot.
#[derive(Debug)]
pub struct Import {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    identity: Identity,
    files: BaseFiles,
    bases: BTreeMap<ShardId, Base>,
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
        let files = BaseFiles::offline(Arc::clone(&disk), path, identity.id);
        let (directory, bases) = (path.to_path_buf(), BTreeMap::new());
        Ok(Self {
            disk,
            directory,
            identity,
            files,
            bases,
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
            Kind::State | Kind::Metadata | Kind::Versions | Kind::Stale => {
                if kind == Kind::State {
                    self.bases.insert(shard, self.files.write(shard, None, Base::initialize)?);
                }
                let base = self.bases.get(&shard).ok_or_else(|| malformed(&self.directory))?;
                let transaction = base.begin()?;
                add_pairs(base, &transaction, kind, &pairs)?;
                base.commit(transaction)
            }
        }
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
        let (disk, path) = (&*self.disk, &self.directory);
        if self.log_end != self.state.position {
            return Err(malformed(path));
        }
        self.segment.sync_data().map_err(StorageError::io("sync", path))?;
        directory::sync(disk, &path.join(directory::LOG))?;
        let bases = self
            .bases
            .iter()
            .map(|(shard, base)| Ok((*shard, base.sequence()?)))
            .collect::<Result<_, StorageError>>()?;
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

fn add_pairs(
    base: &Base,
    transaction: &WriteTransaction,
    kind: Kind,
    pairs: &Pairs,
) -> Result<(), StorageError> {
    let path = &*base.path;
    match kind {
        Kind::State => pairs.iter().try_for_each(|(name, value)| {
            let name = [APPLIED, NEWEST, OLDEST].into_iter().find(|known| known.as_bytes() == name);
            let (name, value) = name.zip(number(value)).ok_or_else(|| malformed(path))?;
            base.update(transaction, name, |_| value)
        }),
        Kind::Metadata => {
            let mut table = transaction.open_table(METADATA).map_err(StorageError::base(path))?;
            pairs.iter().try_for_each(|(key, value)| {
                table.insert(&key[..], &value[..]).map(drop).map_err(StorageError::base(path))
            })
        }
        Kind::Stale => {
            let mut table = transaction.open_table(STALE).map_err(StorageError::base(path))?;
            pairs.iter().try_for_each(|(key, _)| {
                table.insert(&key[..], ()).map(drop).map_err(StorageError::base(path))
            })
        }
        Kind::Versions => add_versions(path, transaction, pairs),
        Kind::Begin | Kind::Log | Kind::End => Err(malformed(path)),
    }
}

fn add_versions(
    path: &Path,
    transaction: &WriteTransaction,
    pairs: &Pairs,
) -> Result<(), StorageError> {
    let (mut run, mut tags) = (Run::default(), BTreeMap::<u64, u64>::new());
    for (position, content) in pairs {
        let content = Content::decode(content).ok_or_else(|| malformed(path))?;
        if let Some(tag) = content.tag {
            *tags.entry(tag.0).or_default() += 1;
        }
        run.push(position, content);
    }
    run.write(&mut transaction.open_table(VERSIONS).map_err(StorageError::base(path))?)
        .map_err(StorageError::base(path))?;
    let mut tagged = transaction.open_table(TAGGED).map_err(StorageError::base(path))?;
    for (id, count) in tags {
        let before =
            tagged.get(id).map_err(StorageError::base(path))?.map_or(0, |count| count.value());
        tagged.insert(id, before + count).map_err(StorageError::base(path))?;
    }
    Ok(())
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
