//! A disk that shows for how long a read or a write of one engine's files has been running.
//!
//! A call costs two atomic additions, and reads no clock: the time is taken by whoever looks.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use storage::disk::{DirectoryLock, Disk, DiskFile, DiskSpace};
use tokio::time::Instant;

/// The calls that are running, in two generations. A new generation begins when the older one has
/// ended, so each call of the older one has been running since then.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    running: [AtomicUsize; 2],
    newer: AtomicBool,
    newer_since: Mutex<Option<Instant>>,
}

/// Counts as running until it is dropped.
struct Running<'a>(&'a AtomicUsize);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Calls {
    fn count<T>(&self, call: impl FnOnce() -> T) -> T {
        let generation = &self.running[usize::from(self.newer.load(Ordering::Relaxed))];
        generation.fetch_add(1, Ordering::Relaxed);
        let _running = Running(generation);
        call()
    }

    /// A time for which some call has been running. It falls short by the time between two looks.
    pub(crate) fn longest(&self, now: Instant) -> Duration {
        let mut since = self.newer_since.lock();
        let older = !self.newer.load(Ordering::Relaxed);
        if self.running[usize::from(older)].load(Ordering::Relaxed) == 0 {
            self.newer.store(older, Ordering::Relaxed);
            *since = Some(now);
        }
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

/// What one engine is doing with its files.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    pub(crate) reads: Calls,
    /// With syncs, and changes of directories.
    pub(crate) writes: Calls,
}

/// A disk, or one of its files.
#[derive(Debug)]
pub(crate) struct Watched<T: ?Sized> {
    pub(crate) inner: Arc<T>,
    pub(crate) activity: Arc<Activity>,
}

impl<T: ?Sized> Watched<T> {
    fn reading<R>(&self, call: impl FnOnce(&T) -> R) -> R {
        self.activity.reads.count(|| call(&self.inner))
    }

    fn writing<R>(&self, call: impl FnOnce(&T) -> R) -> R {
        self.activity.writes.count(|| call(&self.inner))
    }

    fn file(&self, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(Watched { inner, activity: Arc::clone(&self.activity) })
    }
}

impl DiskFile for Watched<dyn DiskFile> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.reading(|file| file.read_at(buffer, offset))
    }

    fn read_onward(&self, buffer: &mut [u8], offset: u64, ahead: u64) -> io::Result<()> {
        self.reading(|file| file.read_onward(buffer, offset, ahead))
    }

    fn stop_reading_ahead(&self) {
        self.inner.stop_reading_ahead();
    }

    fn write_behind(&self) {
        self.inner.write_behind();
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.writing(|file| file.write_at(bytes, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.writing(|file| file.sync_data())
    }

    fn len(&self) -> io::Result<u64> {
        self.reading(|file| file.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.writing(|file| file.set_len(len))
    }

    fn write_zeros(&self, offset: u64, len: u64) -> io::Result<()> {
        self.writing(|file| file.write_zeros(offset, len))
    }

    fn allocated(&self) -> io::Result<u64> {
        self.reading(|file| file.allocated())
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.writing(|file| file.allocate(offset, len))
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.writing(|file| file.punch_hole(offset, len))
    }
}

impl Disk for Watched<dyn Disk> {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.reading(|disk| disk.open(path)).map(|file| self.file(file))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.writing(|disk| disk.create(path)).map(|file| self.file(file))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.reading(|disk| disk.read(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.writing(|disk| disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.writing(|disk| disk.remove(path))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.reading(|disk| disk.list(directory))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.writing(|disk| disk.create_dir(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.writing(|disk| disk.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.writing(|disk| disk.sync_dir(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Option<DirectoryLock>> {
        self.inner.lock(path)
    }

    fn space(&self, directory: &Path) -> Option<DiskSpace> {
        self.inner.space(directory)
    }
}
