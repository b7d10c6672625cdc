//! A disk that stops working at a chosen write or sync, or is out of space or descriptors for a
//! while, for tests.
//!
//! The failing write may leave a part of its bytes, as a torn write does. After the failure nothing
//! reaches the files any more: not by writes, not by renames. [`FaultDisk::lose_unsynced`] then
//! also takes back the writes that no sync made durable, as a power failure may.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{DirectoryLock, Disk, DiskFile, DiskSpace, RealDisk};

/// Which operation fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FaultPoint {
    /// The number of writes and syncs (also renames, removals, new files, changed lengths) that
    /// still work.
    pub after: u64,
    /// How many thousandths of the failing write's bytes reach the file.
    pub torn_permille: u32,
}

/// What an unsynced write replaced.
#[derive(Debug)]
struct Undo {
    file: Arc<dyn DiskFile>,
    inode: u64,
    offset: u64,
    before: Vec<u8>,
}

impl Undo {
    fn end(&self) -> u64 {
        self.offset + self.before.len() as u64
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.inode == other.inode && self.offset < other.end() && other.offset < self.end()
    }
}

#[derive(Debug, Default)]
struct State {
    operations: u64,
    fault: Option<FaultPoint>,
    failed: bool,
    full: bool,
    /// A directory, and how many bytes its files may take.
    capacity: Option<(PathBuf, u64)>,
    out_of_descriptors: bool,
    /// The number of one operation that fails while the disk goes on working.
    hiccup: Option<u64>,
    unsynced: Vec<Undo>,
}

/// A [`RealDisk`] with a failure in it. Clones share the failure.
#[derive(Debug, Clone, Default)]
pub struct FaultDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct FaultFile {
    state: Arc<Mutex<State>>,
    file: Arc<dyn DiskFile>,
    /// The file's identity, however often it is opened and whatever its name becomes.
    inode: u64,
}

fn failure() -> io::Error {
    io::Error::other("the disk failed (by the test's wish)")
}

impl State {
    /// Counts one operation; an error when the disk has failed or fails now.
    fn step(&mut self) -> io::Result<()> {
        if self.failed {
            return Err(failure());
        }
        let number = self.operations;
        self.operations += 1;
        if self.fault.is_some_and(|fault| number >= fault.after) {
            self.failed = true;
            return Err(failure());
        }
        if self.hiccup == Some(number) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn take_descriptor(&self) -> io::Result<()> {
        if self.out_of_descriptors { Err(rustix::io::Errno::MFILE.into()) } else { Ok(()) }
    }

    fn space(&self) -> Option<DiskSpace> {
        let (directory, capacity) = self.capacity.as_ref()?;
        Some(DiskSpace { capacity: *capacity, available: capacity.saturating_sub(used(directory)) })
    }
}

/// The disk space of all files under a directory.
fn used(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => used(&entry.path()),
        Ok(metadata) => metadata.blocks() * super::BLOCK_BYTES,
        Err(_) => 0,
    };
    entries.map(bytes).sum()
}

impl FaultDisk {
    /// A disk that works until [`Self::fail_at`] says otherwise.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the point of failure, counted from the beginning.
    pub fn fail_at(&self, point: FaultPoint) {
        self.state.lock().fault = Some(point);
    }

    /// Lets no file grow, or lets them grow again.
    pub fn set_full(&self, full: bool) {
        self.state.lock().full = full;
    }

    /// Limits the space of all files under `directory`, like a small file system.
    pub fn set_capacity(&self, directory: &Path, bytes: u64) {
        self.state.lock().capacity = Some((directory.to_path_buf(), bytes));
    }

    /// The disk space of all files under a directory.
    pub fn used(directory: &Path) -> u64 {
        used(directory)
    }

    /// Lets no file or directory be opened, or lets them be opened again.
    pub fn set_out_of_descriptors(&self, out: bool) {
        self.state.lock().out_of_descriptors = out;
    }

    /// Lets one operation, counted from the beginning, fail for lack of space. Those after it work.
    pub fn fail_once_at(&self, operation: u64) {
        self.state.lock().hiccup = Some(operation);
    }

    /// How many operations were counted.
    pub fn operations(&self) -> u64 {
        self.state.lock().operations
    }

    /// Whether the disk has failed.
    pub fn failed(&self) -> bool {
        self.state.lock().failed
    }

    /// Fails from now on, and takes back unsynced writes: each for which `lose` says so, unless a
    /// newer write over the same bytes stays.
    pub fn lose_unsynced(&self, lose: &mut dyn FnMut() -> bool) -> io::Result<()> {
        let mut state = self.state.lock();
        state.failed = true;
        let mut kept: Vec<Undo> = Vec::new();
        for undo in std::mem::take(&mut state.unsynced).into_iter().rev() {
            if lose() && !kept.iter().any(|newer| newer.overlaps(&undo)) {
                undo.file.write_at(&undo.before, undo.offset)?;
            } else {
                kept.push(undo);
            }
        }
        Ok(())
    }

    fn wrap(&self, path: &Path, file: Arc<dyn DiskFile>) -> io::Result<Arc<dyn DiskFile>> {
        let inode = std::fs::metadata(path)?.ino();
        Ok(Arc::new(FaultFile { state: Arc::clone(&self.state), file, inode }))
    }
}

impl FaultFile {
    /// Remembers what a write of `len` bytes at `offset` replaces; what lies past the end counts as
    /// zeros.
    fn remember(&self, state: &mut State, len: usize, offset: u64) -> io::Result<()> {
        let mut before = vec![0; len];
        let there =
            usize::try_from(self.file.len()?.saturating_sub(offset)).unwrap_or(usize::MAX).min(len);
        self.file.read_at(&mut before[..there], offset)?;
        state.unsynced.push(Undo {
            file: Arc::clone(&self.file),
            inode: self.inode,
            offset,
            before,
        });
        Ok(())
    }

    /// Fails if a write needs more space than there is. Zeros inside the file count as allocated
    /// unless it has holes.
    fn check_room(&self, state: &State, len: usize, offset: u64) -> io::Result<()> {
        let file_len = self.file.len()?;
        let mut needed = (offset + len as u64).saturating_sub(file_len.max(offset));
        if state.full && needed > 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let Some(space) = state.space().filter(|space| space.available < len as u64) else {
            return Ok(());
        };
        if needed == 0 && self.file.allocated()? < file_len {
            let mut before = vec![0; len];
            self.file.read_at(&mut before, offset)?;
            needed = if before.iter().all(|byte| *byte == 0) { len as u64 } else { 0 };
        }
        if needed > space.available { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl DiskFile for FaultFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        self.check_room(&state, bytes.len(), offset)?;
        let failed_before = state.failed;
        match state.step() {
            Ok(()) => {
                self.remember(&mut state, bytes.len(), offset)?;
                self.file.write_at(bytes, offset)
            }
            Err(error) => {
                if let (false, Some(fault)) = (failed_before, state.fault) {
                    let kept = bytes.len() * fault.torn_permille as usize / 1000;
                    self.remember(&mut state, kept, offset)?;
                    self.file.write_at(&bytes[..kept], offset)?;
                }
                Err(error)
            }
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.step()?;
        state.unsynced.retain(|undo| undo.inode != self.inode);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.step()?;
        // A truncation is taken as durable: undoing it would need the bytes of the whole tail, and
        // the engine truncates only files that it syncs at once.
        state.unsynced.retain(|undo| undo.inode != self.inode || undo.end() <= len);
        self.file.set_len(len)
    }

    fn allocated(&self) -> io::Result<u64> {
        self.file.allocated()
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        self.check_room(&state, usize::try_from(len).unwrap_or(usize::MAX), offset)?;
        state.step()?;
        self.file.allocate(offset, len)
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.state.lock().step()?;
        self.file.punch_hole(offset, len)
    }
}

impl Disk for FaultDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.state.lock().take_descriptor()?;
        self.wrap(path, RealDisk.open(path)?)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.state.lock().take_descriptor()?;
        self.state.lock().step()?;
        self.wrap(path, RealDisk.create(path)?)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        RealDisk.read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state.lock().step()?;
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.state.lock().step()?;
        RealDisk.remove(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.state.lock().step()?;
        RealDisk.remove_dir(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(directory)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir(path)
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        self.state.lock().take_descriptor()?;
        self.state.lock().step()
    }

    fn lock(&self, path: &Path) -> io::Result<Option<DirectoryLock>> {
        RealDisk.lock(path)
    }

    fn space(&self, _directory: &Path) -> Option<DiskSpace> {
        self.state.lock().space()
    }
}
