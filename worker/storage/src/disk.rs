//! The disk as the engine sees it, so that tests can make it fail.
//!
//! Everything that the log and the base write goes through a [`Disk`]. A write is durable only
//! after `sync_data` of its file; a file's name only after `sync_dir` of its directory.

use std::fmt::Debug;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use common::tasks;

mod fault;
mod read_only;

pub use fault::{FaultDisk, FaultPoint};
pub(crate) use read_only::ReadOnlyDisk;

/// A reader that goes on renews its advice to read ahead after so many bytes, even if it has found
/// them in memory. The disk then works while the reader computes.
const ADVICE_STEP_BYTES: u64 = 256 << 10;

/// Only the owner may use the directories and files that are created.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
/// How many more reads may hand their thread off now. Each makes a further thread run statements,
/// and a thread's heap takes some megabytes.
static HANDOFFS: LazyLock<AtomicUsize> = LazyLock::new(|| AtomicUsize::new(4 * tasks::threads()));
/// Zeros are written in pieces of this size.
const ZEROS_BYTES: u64 = 1 << 20;
/// The unit in which the operating system counts a file's blocks.
const BLOCK_BYTES: u64 = 512;

/// An open file. All calls take offsets, so that threads can share it.
pub trait DiskFile: Send + Sync + Debug {
    /// Reads exactly the buffer's length; the end of the file before that is an error.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// The same for a reader that will need the next `ahead` bytes too.
    fn read_onward(&self, buffer: &mut [u8], offset: u64, _ahead: u64) -> io::Result<()> {
        self.read_at(buffer, offset)
    }
    /// From now on only [`Self::read_onward`] reads ahead.
    fn stop_reading_ahead(&self) {}
    /// Starts to write the changed pages to the disk, and drops the others from the system's cache.
    fn write_behind(&self) {}
    /// Writes all bytes.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes every write so far durable, with the length.
    fn sync_data(&self) -> io::Result<()>;
    /// The file's length.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file or extends it by zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Writes `len` zeros.
    fn write_zeros(&self, offset: u64, len: u64) -> io::Result<()> {
        let zeros = vec![0; len.min(ZEROS_BYTES) as usize];
        (0..len).step_by(ZEROS_BYTES as usize).try_for_each(|at| {
            self.write_at(&zeros[..(len - at).min(ZEROS_BYTES) as usize], offset + at)
        })
    }
    /// The disk space that the file takes: less than its length if it has holes.
    fn allocated(&self) -> io::Result<u64> {
        self.len()
    }
    /// Takes disk space for a range that has only zeros, or lies beyond the file's end. Where it
    /// can, it writes nothing.
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.write_zeros(offset, len)
    }
    /// Returns the disk space of a range to the file system; the range then reads as zeros.
    fn punch_hole(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The size of a file system, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    pub capacity: u64,
    pub available: u64,
}

/// A file system.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file that exists, for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Makes an empty file, or empties the one that is there.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Reads a whole small file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
    /// Renames a file over whatever has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, sorted.
    fn list(&self, directory: &Path) -> io::Result<Vec<String>>;
    /// Makes a directory and those above it.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with all that is in it, if it is there.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes an empty file, if it is not there, and locks it against other processes; `None` when
    /// another one has it.
    fn lock(&self, path: &Path) -> io::Result<Option<DirectoryLock>>;
    /// The size of the file system that a directory is in, if that is known.
    fn space(&self, _directory: &Path) -> Option<DiskSpace> {
        None
    }
}

/// A lock that goes when it is dropped.
pub type DirectoryLock = Box<dyn Debug + Send + Sync>;

/// The operating system's files.
#[derive(Debug, Default, Clone, Copy)]
pub struct RealDisk;

/// Reads the first bytes that the operating system has in memory, and returns their number; `None`
/// if it cannot tell.
#[cfg(target_os = "linux")]
fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> Option<usize> {
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    match preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
        Ok(bytes) => Some(bytes),
        Err(error) => (error == Errno::AGAIN).then_some(0),
    }
}

#[cfg(not(target_os = "linux"))]
fn read_cached(_: &File, _: &mut [u8], _: u64) -> Option<usize> {
    None
}

/// Makes the operating system begin to read some bytes. It is only advice, so it cannot fail.
#[cfg(target_os = "linux")]
fn read_ahead(file: &File, offset: u64, len: NonZeroU64) {
    _ = rustix::fs::fadvise(file, offset, Some(len), rustix::fs::Advice::WillNeed);
}

#[cfg(not(target_os = "linux"))]
fn read_ahead(_: &File, _: u64, _: NonZeroU64) {}

impl DiskFile for File {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_onward(buffer, offset, 0)
    }

    /// Short reads run on the runtime's threads. One that must wait for the disk hands the thread's
    /// other tasks to another thread, so more of them can be in flight than there are cores.
    fn read_onward(&self, buffer: &mut [u8], offset: u64, ahead: u64) -> io::Result<()> {
        let (cached, len) = (read_cached(self, buffer, offset), buffer.len() as u64);
        let is_cached = cached == Some(buffer.len());
        if let Some(ahead) = NonZeroU64::new(ahead)
            && (!is_cached || offset % ADVICE_STEP_BYTES + len >= ADVICE_STEP_BYTES)
        {
            read_ahead(self, offset, ahead.saturating_add(len));
        }
        if is_cached {
            return Ok(());
        }
        let cached = cached.filter(|_| tasks::may_block_here());
        let Some(bytes) = cached else { return self.read_exact_at(buffer, offset) };
        let mut read = || self.read_exact_at(&mut buffer[bytes..], offset + bytes as u64);
        let take = |left: usize| left.checked_sub(1);
        if HANDOFFS.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_err() {
            return read();
        }
        let outcome = tasks::block_here(read);
        HANDOFFS.fetch_add(1, Ordering::Relaxed);
        outcome
    }

    #[cfg(target_os = "linux")]
    fn stop_reading_ahead(&self) {
        _ = rustix::fs::fadvise(self, 0, None, rustix::fs::Advice::Random);
    }

    #[cfg(target_os = "linux")]
    fn write_behind(&self) {
        _ = rustix::fs::fadvise(self, 0, None, rustix::fs::Advice::DontNeed);
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        File::sync_data(self)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        File::set_len(self, len)
    }

    fn allocated(&self) -> io::Result<u64> {
        Ok(self.metadata()?.blocks() * BLOCK_BYTES)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(self, rustix::fs::FallocateFlags::empty(), offset, len) {
            Err(rustix::io::Errno::OPNOTSUPP) => self.write_zeros(offset, len),
            result => Ok(result?),
        }
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        use rustix::fs::FallocateFlags;
        Ok(rustix::fs::fallocate(
            self,
            FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
            offset,
            len,
        )?)
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OpenOptions::new().read(true).write(true).open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(
            OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .mode(FILE_MODE)
                .open(path)?,
        ))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(directory)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path).or_else(|error| {
            if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Option<DirectoryLock>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)?;
        held(file.try_lock(), file)
    }

    fn space(&self, directory: &Path) -> Option<DiskSpace> {
        let sizes = rustix::fs::statvfs(directory).ok().filter(|sizes| sizes.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(sizes.f_frsize);
        Some(DiskSpace { capacity: bytes(sizes.f_blocks), available: bytes(sizes.f_bavail) })
    }
}

/// The lock that an attempt to lock `file` has got.
fn held(attempt: Result<(), TryLockError>, file: File) -> io::Result<Option<DirectoryLock>> {
    match attempt {
        Ok(()) => Ok(Some(Box::new(file))),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}
