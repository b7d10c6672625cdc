//! Where the bytes of a table file are: in a file of its own beside the store, or in the store if
//! it is small. So a thousand small tables need no file and no sync of their own.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::Bytes;
use rustix::process::{Resource, getrlimit};
use table_files::{File, FileError, FileId, FileOptions, FileWriter, Shape, Source, Version};

use super::{BaseFiles, Store};
use crate::directory;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;

/// A file is small below this size, and below half the size at which files end.
const SMALL_BYTES: usize = 256 << 10;
/// A file is synced in portions of this size, because the syncs of commits wait behind a large one.
const PORTION_BYTES: usize = 1 << 20;
/// Table files keep this part of the process's descriptors open. The others are opened for each
/// read.
const DESCRIPTORS_PART: u64 = 4;

static DESCRIPTORS_LEFT: LazyLock<AtomicU64> = LazyLock::new(|| {
    (getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / DESCRIPTORS_PART).into()
});

/// The table files of one shard.
#[derive(Clone, Debug)]
pub(crate) struct TableFiles {
    pub(crate) files: Arc<BaseFiles>,
    pub(crate) store: Arc<Store>,
}

/// A file that no commit has named yet. It is removed if it is dropped like that.
#[derive(Debug)]
pub(crate) struct NewFile {
    pub(crate) file: Arc<File>,
    /// Those of a small one, which cannot be read before the commit.
    pub(super) contents: Option<Bytes>,
    unnamed: Option<Unnamed>,
}

#[derive(Debug)]
struct Unnamed(Option<Arc<OnDisk>>);

impl Drop for Unnamed {
    fn drop(&mut self) {
        self.0.take().inspect(|file| directory::discard(&*file.disk, &file.path));
    }
}

impl NewFile {
    /// The bytes that it has yet to write.
    pub(crate) fn unwritten_bytes(&self) -> u64 {
        self.contents.as_ref().map_or(0, |contents| contents.len() as u64)
    }

    pub(super) fn keep(&mut self) {
        self.unnamed.iter_mut().for_each(|unnamed| unnamed.0 = None);
    }
}

#[derive(Debug)]
pub(super) struct OnDisk {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    kept: OnceLock<Arc<dyn DiskFile>>,
}

impl OnDisk {
    /// Fails unless the file is there with this length.
    pub(super) fn open(&self, expected: u64) -> Result<(), StorageError> {
        let file = self.handle()?;
        let len = file.len().map_err(StorageError::io("read", &self.path))?;
        if len != expected {
            let what = format!("the file ends here, but had {expected} bytes");
            return Err(StorageError::corrupt(&self.path, len, what));
        }
        self.keep(file);
        Ok(())
    }

    fn handle(&self) -> Result<Arc<dyn DiskFile>, StorageError> {
        let open =
            || self.disk.open(&self.path).map_err(StorageError::required("open", &self.path));
        self.kept.get().map_or_else(open, |file| Ok(Arc::clone(file)))
    }

    /// The operating system would read ahead across the file's sections, and after reads by key.
    fn keep(&self, file: Arc<dyn DiskFile>) {
        let take = |left: u64| left.checked_sub(1);
        if DESCRIPTORS_LEFT.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
            file.stop_reading_ahead();
            self.kept.get_or_init(|| file);
        }
    }
}

impl Drop for OnDisk {
    fn drop(&mut self) {
        DESCRIPTORS_LEFT.fetch_add(self.kept.get().is_some().into(), Ordering::Relaxed);
    }
}

#[derive(Debug)]
enum Place {
    Store(Arc<Store>, FileId),
    Disk(Arc<OnDisk>),
}

impl Source for Place {
    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        self.read_onward(range, 0)
    }

    fn read_onward(&self, range: Range<u64>, ahead: u64) -> io::Result<Bytes> {
        let read = match self {
            Self::Store(store, id) => store.read_small(*id, range),
            Self::Disk(file) => file.handle().and_then(|handle| {
                let mut bytes = vec![0; (range.end - range.start) as usize];
                let read = handle.read_onward(&mut bytes, range.start, ahead);
                read.map_err(StorageError::unread(&file.path, range.start)).map(|()| bytes.into())
            }),
        };
        read.map_err(io::Error::other)
    }
}

impl TableFiles {
    fn path(&self, id: FileId) -> PathBuf {
        self.files.table_path(self.store.shard, id)
    }

    fn on_disk(&self, id: FileId) -> Arc<OnDisk> {
        let disk = Arc::clone(&self.files.disk);
        Arc::new(OnDisk { disk, path: self.path(id), kept: OnceLock::new() })
    }

    /// A file that the manifest describes, and its own file on the disk unless it is small.
    pub(super) fn described(
        &self,
        id: FileId,
        description: &Bytes,
        is_small: bool,
    ) -> Result<(Arc<File>, Option<Arc<OnDisk>>), StorageError> {
        let on_disk = (!is_small).then(|| self.on_disk(id));
        let place = on_disk.clone().map_or(Place::Store(Arc::clone(&self.store), id), Place::Disk);
        let file = File::described(id, description, place, &self.files.pages);
        Ok((file.map_err(|error| self.error(error))?, on_disk))
    }

    fn is_small(&self, len: usize) -> bool {
        len < SMALL_BYTES.min(self.files.file_bytes() / 2)
    }

    /// Opens a file that has been written at its path. It stays there if it is dropped.
    fn open_written(&self, id: FileId, len: u64) -> Result<NewFile, StorageError> {
        let on_disk = self.on_disk(id);
        on_disk.open(len)?;
        let file = File::open(id, len, Place::Disk(on_disk), &self.files.pages);
        Ok(NewFile {
            file: file.map_err(|error| self.error(error))?,
            contents: None,
            unnamed: None,
        })
    }

    /// Stores a file that comes in pieces. A large one is durable on return, apart from its name.
    pub(crate) fn store(&self, id: FileId, pieces: Vec<Vec<u8>>) -> Result<NewFile, StorageError> {
        let len: usize = pieces.iter().map(Vec::len).sum();
        let failed = |error| self.error(error);
        if self.is_small(len) {
            let contents = Bytes::from(pieces.concat());
            let parsed = File::open(id, len as u64, contents.clone(), &self.files.pages);
            let (file, _) =
                self.described(id, &parsed.map_err(failed)?.description().into(), true)?;
            return Ok(NewFile { file, contents: Some(contents), unnamed: None });
        }
        let on_disk = self.on_disk(id);
        let handle = on_disk
            .disk
            .create(&on_disk.path)
            .map_err(StorageError::io("create", &on_disk.path))?;
        let unnamed = Some(Unnamed(Some(Arc::clone(&on_disk))));
        self.write(&*handle, pieces).map_err(StorageError::io("write", &on_disk.path))?;
        on_disk.keep(handle);
        let file =
            File::open(id, len as u64, Place::Disk(on_disk), &self.files.pages).map_err(failed)?;
        Ok(NewFile { file, contents: None, unnamed })
    }

    fn write(&self, file: &dyn DiskFile, pieces: Vec<Vec<u8>>) -> io::Result<()> {
        let (mut written, mut synced) = (0, 0);
        for portion in pieces.iter().flat_map(|piece| piece.chunks(PORTION_BYTES)) {
            if written - synced >= PORTION_BYTES {
                file.sync_data()?;
                synced = written;
                self.files.pace.pause(std::thread::sleep);
            }
            file.write_at(portion, written as u64)?;
            written += portion.len();
        }
        file.sync_data()
    }

    pub(super) fn discard(&self, id: FileId) {
        directory::discard(&*self.files.disk, &self.path(id));
    }

    /// A failure to read a table file as an error that names a path. Damage is remembered.
    pub(crate) fn error(&self, error: FileError) -> StorageError {
        let error = match error {
            FileError::Io(error) => {
                error.downcast().unwrap_or_else(StorageError::io("read", &self.store.path))
            }
            FileError::Checksum { file, offset } => {
                StorageError::corrupt(&self.path(file), offset, "checksum mismatch")
            }
            FileError::Malformed(_) | FileError::Format { .. } => {
                StorageError::malformed(&self.store.path, error.to_string())
            }
        };
        if error.is_unreadable() {
            self.files.damage.get_or_init(|| error.to_string());
        }
        error
    }
}

/// The table files of a snapshot, one after the other. Their pieces go to the disk as they come,
/// unless a file is small. They do not stay in the system's cache, where they would displace what
/// the other groups read.
#[derive(Default)]
pub(super) struct Arriving {
    /// These three fields describe the file that has not ended yet.
    unwritten: Vec<u8>,
    written: u64,
    handle: Option<Arc<dyn DiskFile>>,
    /// The files that have got pieces since the last sync.
    unsynced: BTreeMap<FileId, Arc<dyn DiskFile>>,
}

impl Arriving {
    /// Has the disk begin to write a piece, and does not wait for it.
    pub(super) fn add(
        &mut self,
        tables: &TableFiles,
        id: FileId,
        piece: &[u8],
    ) -> Result<(), StorageError> {
        if self.handle.is_none() && tables.is_small(self.unwritten.len() + piece.len()) {
            self.unwritten.extend_from_slice(piece);
            return Ok(());
        }
        let path = tables.path(id);
        let create = || tables.files.disk.create(&path).map_err(StorageError::io("create", &path));
        let handle = self.handle.take().map_or_else(create, Ok)?;
        for bytes in [&std::mem::take(&mut self.unwritten), piece] {
            handle.write_at(bytes, self.written).map_err(StorageError::io("write", &path))?;
            self.written += bytes.len() as u64;
        }
        handle.write_behind();
        self.unsynced.insert(id, Arc::clone(self.handle.insert(handle)));
        Ok(())
    }

    /// Takes over a file of an earlier attempt, which may not have synced it.
    pub(super) fn adopt(
        &mut self,
        tables: &TableFiles,
        id: FileId,
        len: u64,
    ) -> Result<NewFile, StorageError> {
        self.unsynced.insert(id, tables.on_disk(id).handle()?);
        tables.open_written(id, len)
    }

    /// Makes all pieces durable. A file whose sync fails is removed: the next attempt would verify
    /// it in the system's cache, and a second sync would not report the failure again.
    pub(super) fn sync(&mut self, tables: &TableFiles) -> Result<(), StorageError> {
        while let Some((id, handle)) = self.unsynced.pop_first() {
            if let Err(error) = handle.sync_data() {
                tables.discard(id);
                return Err(StorageError::io("sync", &tables.path(id))(error));
            }
            handle.write_behind();
        }
        Ok(())
    }

    /// Ends a file. No commit may name it before the next [sync](Self::sync).
    pub(super) fn finish(
        &mut self,
        tables: &TableFiles,
        id: FileId,
    ) -> Result<NewFile, StorageError> {
        match self.handle.take() {
            Some(_) => tables.open_written(id, std::mem::take(&mut self.written)),
            None => tables.store(id, vec![std::mem::take(&mut self.unwritten)]),
        }
    }
}

/// Writes the files of one run.
pub(crate) struct RunWriter {
    pub(crate) tables: TableFiles,
    options: FileOptions,
    id: FileId,
    /// The file that is being filled.
    pub(crate) writer: FileWriter,
    files: Vec<NewFile>,
}

/// Fails unless the disk has room for a file of that size.
pub(crate) type Room<'a> = &'a mut dyn FnMut(u64) -> Result<(), StorageError>;

impl RunWriter {
    pub(crate) fn new(tables: &TableFiles, shape: Shape) -> Self {
        let options = FileOptions::new(shape, tables.files.file_bytes());
        let id = tables.files.next_file_id();
        let writer = FileWriter::new(id, &options);
        Self { tables: tables.clone(), options, id, writer, files: Vec::new() }
    }

    /// Adds a version, which must come after all others.
    #[inline]
    pub(crate) fn push(
        &mut self,
        version: &Version<'_>,
        room: Room<'_>,
    ) -> Result<(), StorageError> {
        if self.writer.is_full_before(version.key) {
            self.end_file(room)?;
        }
        self.writer.push(version);
        Ok(())
    }

    /// Stores the file that is being filled, and begins the next.
    pub(crate) fn end_file(&mut self, room: Room<'_>) -> Result<(), StorageError> {
        let next = self.tables.files.next_file_id();
        let id = std::mem::replace(&mut self.id, next);
        let full = std::mem::replace(&mut self.writer, FileWriter::new(next, &self.options));
        if let Some(pieces) = full.finish() {
            room(pieces.iter().map(|piece| piece.len() as u64).sum())?;
            self.files.push(self.tables.store(id, pieces)?);
        }
        Ok(())
    }

    /// Moves its files into `out`, and returns them in their order.
    pub(crate) fn finish(
        mut self,
        room: Room<'_>,
        out: &mut Vec<NewFile>,
    ) -> Result<Vec<Arc<File>>, StorageError> {
        self.end_file(room)?;
        let files = self.files.iter().map(|new| Arc::clone(&new.file)).collect();
        out.append(&mut self.files);
        Ok(files)
    }
}
