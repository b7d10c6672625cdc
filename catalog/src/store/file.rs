//! The store's files as redb sees them.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::{BackendError, StorageBackend};

/// A file on disk. All of its length is allocated, so that a full disk can refuse its growth, but
/// no write within it.
#[derive(Debug)]
pub(super) struct DiskFile(File);

impl DiskFile {
    /// Opens or creates it.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)
            .map(Self)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.0, rustix::fs::FallocateFlags::KEEP_SIZE, 0, len) {
            Ok(()) | Err(rustix::io::Errno::OPNOTSUPP) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn allocate(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
}

impl StorageBackend for DiskFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        if len > self.len()? {
            self.allocate(len)?;
        }
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(bytes, offset)?)
    }
}

/// One database's use of a file that stays open: after a failure the next database needs no new
/// file descriptor.
#[derive(Clone, Debug)]
pub(super) struct Lease(Arc<LeaseState>);

#[derive(Debug)]
struct LeaseState {
    file: Arc<dyn StorageBackend>,
    has_ended: AtomicBool,
    is_uncertain: AtomicBool,
}

impl Lease {
    pub(super) fn new(file: &Arc<dyn StorageBackend>) -> Self {
        Self(Arc::new(LeaseState {
            file: Arc::clone(file),
            has_ended: AtomicBool::new(false),
            is_uncertain: AtomicBool::new(false),
        }))
    }

    /// Nothing more is written.
    pub(super) fn end(&self) {
        self.0.has_ended.store(true, Ordering::Release);
    }

    /// Whether a step has failed that follows the writes of a commit, which may thus be on the
    /// disk.
    pub(super) fn is_uncertain(&self) -> bool {
        self.0.is_uncertain.load(Ordering::Acquire)
    }

    fn writable(&self) -> io::Result<&dyn StorageBackend> {
        if self.0.has_ended.load(Ordering::Acquire) {
            Err(io::Error::other("the file is closed"))
        } else {
            Ok(self.0.file.as_ref())
        }
    }

    fn note_late_failure(&self, _: &BackendError) {
        self.0.is_uncertain.store(true, Ordering::Release);
    }
}

impl StorageBackend for Lease {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let shrinks = len < self.len()?;
        let result = self.writable()?.set_len(len);
        if shrinks { result.inspect_err(|error| self.note_late_failure(error)) } else { result }
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.writable()?.sync_data().inspect_err(|error| self.note_late_failure(error))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.writable()?.write(offset, bytes)
    }
}

/// All bytes of a file.
pub(super) fn contents(file: &dyn StorageBackend) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read(0, &mut bytes)?;
    Ok(bytes)
}
