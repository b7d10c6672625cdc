//! The writing end of the log.
//!
//! The last segment is extended with zeros before frames are written into it. So a sync has no new
//! length to make durable, and a full disk is noticed before any frame of an append is in the file.
//! Some zeros are always left over, for the frames that end transactions and drop tables.
//!
//! Writing those zeros would double the bytes of a load. So around large frames the space is only
//! allocated, and their [gaps](crate::codec) are never written. Once short frames follow each other
//! again, zeros are written ahead of them: each first write into an allocated block makes a sync
//! wait for the file system's journal.
//!
//! Short frames of open transactions are held back in memory, and written with the next frame of
//! another kind. So a small transaction costs one write, however many statements it has.
//!
//! An append that fails leaves no frame: what it may have written is overwritten with zeros. If
//! that fails too, or a sync does, the error is [`StorageError::InDoubt`] and the writer is
//! poisoned, since the operating system may have lost any unsynced byte.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::ids::LogPosition;

use super::{LogFiles, NEW_SEGMENT, Segment, Tail, segment_name};
use crate::codec;
use crate::directory;
use crate::error::StorageError;
use crate::record::Frame;
use crate::space::{Demand, Space};

/// A segment file grows by its own size at a time, within these bounds. The least is also what rows
/// leave over.
const GROWTH_MIN: u64 = 256 << 10;
const GROWTH_MAX: u64 = 4 << 20;
/// It grows ahead by no more than this part of the free space.
const AVAILABLE_PART: u64 = 16;
/// Ahead of short frames, zeros are written in pieces of this size. Linux caches a file in units as
/// large as its first writes, and each small write and sync goes through all blocks of its unit.
const ZEROS_BYTES: u64 = 16 << 10;
/// A larger buffer is not kept for the next append.
const BUFFER_BYTES_MAX: usize = 4 << 20;
/// So much is held back at most.
const HELD_BYTES_MAX: usize = 64 << 10;
/// An append finds no more than this unsynced: what a provisional write may lose.
const MAX_UNSYNCED: u64 = 64 << 20;
/// The frames of one append together; with [`MAX_UNSYNCED`] it keeps the header's 32-bit distance
/// exact.
const APPEND_BYTES_MAX: usize = 2 * codec::MAX_BODY;

/// The writing end.
#[derive(Debug)]
pub(crate) struct LogWriter {
    files: Arc<LogFiles>,
    space: Arc<Space>,
    segment_bytes: u64,
    segment: Arc<Segment>,
    /// The next segment, if it has its name but the name is not durable yet. No frame is written
    /// until it is.
    next: Option<Arc<Segment>>,
    /// Up to this position the last segment's file exists.
    allocated: u64,
    /// Up to this position its zeros have been written.
    zeroed: u64,
    /// The end of the last large append, unless there was none.
    large_end: Option<u64>,
    end: u64,
    /// The frames before `end` that are held back.
    buffer: Vec<u8>,
    /// The gaps of the compressed ones among them.
    gaps: Vec<Range<usize>>,
    poisoned: Option<String>,
}

/// A sync of the last segment that is on its way. Earlier segments are durable.
#[derive(Debug)]
pub(crate) struct Sync {
    segment: Option<Arc<Segment>>,
    /// The first position of the last segment.
    pub(crate) last_segment: u64,
    pub(crate) end: u64,
}

impl Sync {
    /// Whether there is anything to sync.
    pub(crate) fn is_needed(&self) -> bool {
        self.segment.is_some()
    }

    /// Waits for the disk.
    pub(crate) fn run(&self) -> Result<(), StorageError> {
        self.segment.as_ref().map_or(Ok(()), |segment| segment.sync())
    }
}

impl LogWriter {
    /// A writer that can be used after [`Self::resume`].
    pub(crate) fn new(files: Arc<LogFiles>, space: Arc<Space>, segment_bytes: u64) -> Self {
        let (segment, _) = files.segment(u64::MAX).expect("the sync marker names a segment");
        Self {
            files,
            space,
            segment_bytes,
            segment,
            next: None,
            allocated: 0,
            zeroed: 0,
            large_end: None,
            end: 0,
            buffer: Vec::new(),
            gaps: Vec::new(),
            poisoned: None,
        }
    }

    /// Goes on where replay has ended, and truncates a torn tail.
    pub(crate) fn resume(&mut self, tail: Tail) -> Result<(), StorageError> {
        let (segment, end) = (&self.segment, tail.end.0);
        if tail.is_torn {
            // Later frames must not meet the rest of older ones.
            segment
                .file
                .set_len(end - segment.first)
                .map_err(StorageError::io("truncate", &segment.path))?;
            segment.sync()?;
            tracing::warn!(
                path = %segment.path.display(),
                offset = end - segment.first,
                "cut a torn tail of the log"
            );
        }
        self.allocated = segment.file_end()?;
        (self.end, self.zeroed) = (end, self.allocated);
        self.files.durable.store(end, Ordering::Release);
        Ok(())
    }

    /// The end, durable or not.
    pub(crate) fn end(&self) -> LogPosition {
        LogPosition(self.end)
    }

    /// Why nothing can be written any more, if so.
    fn check(&self) -> Result<(), StorageError> {
        match &self.poisoned {
            Some(cause) => Err(StorageError::Poisoned { cause: cause.clone() }),
            None => self.files.check_invariants(),
        }
    }

    /// Writes frames, all or none. Returns the position after each. Not durable before a sync.
    pub(crate) fn write(
        &mut self,
        frames: &[Frame],
        demand: Demand,
        may_hold: bool,
    ) -> Result<Vec<LogPosition>, StorageError> {
        self.check()?;
        if frames.is_empty() {
            return self.write_held().map(|()| Vec::new());
        }
        let bound = size_bound(frames)?;
        self.files.assert_invariant(
            self.files.end().0 <= self.end,
            "the log's durable end never passes its written end",
        );
        if self.end - self.files.end().0 > MAX_UNSYNCED {
            self.sync()?;
        }
        if self.end - self.segment.first + bound > self.segment_bytes {
            self.roll()?;
        }
        self.enter_next()?;
        let held = self.buffer.len();
        let start = self.end - held as u64;
        let mut ends = Vec::with_capacity(frames.len());
        for frame in frames {
            let position = LogPosition(start + self.buffer.len() as u64);
            let (durable, seal) = (self.files.end(), self.files.seal);
            self.gaps.extend(codec::encode_frame(frame, position, durable, seal, &mut self.buffer));
            ends.push(LogPosition(start + self.buffer.len() as u64));
        }
        let added = (self.buffer.len() - held) as u64;
        let mut written = self.make_room(added, demand).and_then(|()| self.write_ahead(added));
        if written.is_ok() && !(may_hold && self.buffer.len() <= HELD_BYTES_MAX) {
            written = self.put(start);
        }
        match written {
            Ok(()) => self.end += added,
            Err(_) => {
                self.buffer.truncate(held);
                self.gaps.retain(|gap| gap.end <= held);
            }
        }
        self.buffer.shrink_to(BUFFER_BYTES_MAX);
        written.map(|()| ends)
    }

    /// Writes the frames that are held back. After a failure they still are.
    fn write_held(&mut self) -> Result<(), StorageError> {
        self.check()?;
        if self.buffer.is_empty() { Ok(()) } else { self.put(self.end - self.buffer.len() as u64) }
    }

    /// Makes everything written durable.
    pub(crate) fn sync(&mut self) -> Result<(), StorageError> {
        self.write_held()?;
        let sync = self.begin_sync();
        sync.run().inspect_err(|error| self.poisoned = Some(error.to_string()))?;
        self.files.durable.fetch_max(sync.end, Ordering::AcqRel);
        Ok(())
    }

    /// Begins to make everything written durable; [`Self::end_sync`] gets the result. Writing goes
    /// on meanwhile.
    pub(crate) fn begin_sync(&self) -> Sync {
        self.files.assert_invariant(self.buffer.is_empty(), "no frame is held back from a sync");
        let is_needed = self.files.end().0 < self.end;
        Sync {
            segment: is_needed.then(|| Arc::clone(&self.segment)),
            last_segment: self.segment.first,
            end: self.end,
        }
    }

    /// Ends what [`Self::begin_sync`] has begun. A sync that another thread saw fail meanwhile may
    /// have taken this one's error.
    pub(crate) fn end_sync(
        &mut self,
        sync: &Sync,
        synced: Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        synced.and_then(|()| self.check()).map_err(|error| self.in_doubt(error))?;
        self.files.assert_invariant(sync.end <= self.end, "a sync covers only what was written");
        self.files.durable.fetch_max(sync.end, Ordering::AcqRel);
        Ok(())
    }

    /// Begins a new segment for a checkpoint, so that the present one can be removed after it;
    /// unless little is gained and more will be written.
    pub(crate) fn roll_for_checkpoint(&mut self, is_last: bool) -> Result<(), StorageError> {
        if is_last || self.end - self.segment.first >= self.growth_min() {
            self.roll()
        } else {
            Ok(())
        }
    }

    fn in_doubt(&mut self, cause: StorageError) -> StorageError {
        self.poisoned.get_or_insert_with(|| cause.to_string());
        StorageError::InDoubt { cause: Box::new(cause) }
    }

    fn growth_min(&self) -> u64 {
        GROWTH_MIN.min(self.segment_bytes / 4)
    }

    /// Sees to it that the file has zeros for `len` more bytes.
    fn make_room(&mut self, len: u64, demand: Demand) -> Result<(), StorageError> {
        if len >= codec::large_bytes() as u64 {
            self.large_end = Some(self.end + len);
        }
        let needed = self.end + len + if demand == Demand::Control { 0 } else { self.growth_min() };
        if needed <= self.allocated {
            return Ok(());
        }
        let mut extended = self.extend(needed, demand);
        if extended.as_ref().is_err_and(StorageError::is_disk_full) {
            self.space.release();
            if demand < Demand::Rows {
                extended = self.extend(needed, demand);
            }
        }
        extended
    }

    fn extend(&mut self, needed: u64, demand: Demand) -> Result<(), StorageError> {
        let segment = &self.segment;
        let usable = self.space.measure().saturating_sub(self.space.margin(demand));
        let spare = usable
            .checked_sub(needed - self.allocated)
            .ok_or_else(|| StorageError::NoRoom { path: segment.path.clone() })?;
        let ahead = (self.end - segment.first)
            .clamp(GROWTH_MIN, GROWTH_MAX)
            .min(self.segment_bytes)
            .min(spare / AVAILABLE_PART);
        let (offset, more) = (self.allocated - segment.first, self.allocated..needed + ahead);
        let is_written = self.short_bytes() >= ZEROS_BYTES;
        let extended = match is_written {
            true => self.write_zeros(more.clone()),
            false => segment.file.allocate(offset, more.end - more.start),
        };
        if let Err(error) = extended {
            if let Err(error) = segment.file.set_len(offset) {
                tracing::debug!(%error, "a segment keeps zeros that it does not need");
            }
            return Err(StorageError::io("extend", &segment.path)(error));
        }
        if is_written && self.zeroed == more.start {
            self.zeroed = more.end;
        }
        self.allocated = more.end;
        Ok(())
    }

    /// The bytes of the short appends since the last large one.
    fn short_bytes(&self) -> u64 {
        self.large_end.map_or(u64::MAX, |large_end| self.end.saturating_sub(large_end))
    }

    /// Before `len` more bytes of a run of short frames, writes zeros into the allocated space: as
    /// many as the run has had bytes.
    fn write_ahead(&mut self, len: u64) -> Result<(), StorageError> {
        if self.end + len <= self.zeroed || self.short_bytes() < ZEROS_BYTES {
            return Ok(());
        }
        let end = self.allocated.min(self.end + len + self.short_bytes().min(GROWTH_MAX));
        self.write_zeros(self.zeroed.max(self.end)..end)
            .map_err(StorageError::io("extend", &self.segment.path))?;
        self.zeroed = end;
        Ok(())
    }

    fn write_zeros(&self, positions: Range<u64>) -> std::io::Result<()> {
        let [start, end] = [positions.start, positions.end].map(|it| it - self.segment.first);
        (start / ZEROS_BYTES..end.div_ceil(ZEROS_BYTES)).try_for_each(|number| {
            let from = start.max(number * ZEROS_BYTES);
            self.segment.file.write_zeros(from, end.min((number + 1) * ZEROS_BYTES) - from)
        })
    }

    /// Writes the buffer, which begins at that position, and empties it.
    fn put(&mut self, start: u64) -> Result<(), StorageError> {
        let (segment, len) = (&self.segment, self.buffer.len() as u64);
        self.files.assert_invariant(
            segment.first <= start && start + len <= self.allocated,
            "frames are written only into the allocated part of the last segment",
        );
        let offset = start - segment.first;
        let starts = [0].into_iter().chain(self.gaps.iter().map(|gap| gap.end));
        let ends = self.gaps.iter().map(|gap| gap.start).chain([self.buffer.len()]);
        let written = starts.zip(ends).filter(|(from, to)| from < to).try_for_each(|(from, to)| {
            segment.file.write_at(&self.buffer[from..to], offset + from as u64)
        });
        if let Err(error) = written {
            let error = StorageError::io("write", &segment.path)(error);
            let is_void = segment
                .file
                .write_zeros(offset, len)
                .and_then(|()| segment.file.sync_data())
                .is_ok();
            return Err(if is_void { error } else { self.in_doubt(error) });
        }
        self.buffer.clear();
        self.gaps.clear();
        telemetry::metrics::METRICS.log_bytes.inc_by(len);
        Ok(())
    }

    /// Closes the last segment and begins the next. If no file can be created, the last one goes on
    /// growing.
    fn roll(&mut self) -> Result<(), StorageError> {
        if self.end == self.segment.first {
            return Ok(());
        }
        self.sync()?;
        if self.next.is_none() {
            self.next = self
                .create_next()
                .inspect_err(|error| tracing::debug!(%error, "no new segment was created"))
                .ok();
        }
        if let Err(error) = self.enter_next() {
            tracing::debug!(%error, "the name of a new segment is not durable yet");
        }
        Ok(())
    }

    fn create_next(&self) -> Result<Arc<Segment>, StorageError> {
        let LogFiles { disk, directory, seal, .. } = &*self.files;
        let (new, path) = (directory.join(NEW_SEGMENT), directory.join(segment_name(self.end)));
        let file = disk.create(&new).map_err(StorageError::io("create", &new))?;
        if let Err(error) =
            file.write_zeros(0, self.growth_min()).and_then(|()| disk.rename(&new, &path))
        {
            directory::discard(&**disk, &new);
            return Err(StorageError::io("create", &path)(error));
        }
        Ok(Arc::new(Segment { path, first: self.end, file, seal: *seal }))
    }

    /// Moves on to the next segment, if there is one.
    fn enter_next(&mut self) -> Result<(), StorageError> {
        let Some(next) = self.next.clone() else { return Ok(()) };
        self.files.assert_invariant(next.first == self.end, "log segments are contiguous");
        self.files.assert_invariant(
            self.files.end().0 == self.end,
            "a segment is durable before the next one begins",
        );
        directory::sync(&*self.files.disk, &self.files.directory)?;
        if let Err(error) = self.segment.file.set_len(self.end - self.segment.first) {
            tracing::debug!(%error, "a segment keeps zeros that it does not need");
        }
        self.files.segments.write().insert(next.first, Arc::clone(&next));
        (self.segment, self.next, self.allocated) = (next, None, self.end + self.growth_min());
        self.zeroed = self.allocated;
        Ok(())
    }
}

/// A bound of the encoded size of frames, or why they are too large.
fn size_bound(frames: &[Frame]) -> Result<u64, StorageError> {
    let mut total = 0;
    for bytes in frames.iter().map(codec::body_bound) {
        total += codec::HEADER + bytes;
        if bytes > codec::MAX_BODY {
            return Err(StorageError::FrameTooLarge { bytes, limit: codec::MAX_BODY });
        }
        if total > APPEND_BYTES_MAX {
            return Err(StorageError::FrameTooLarge { bytes: total, limit: APPEND_BYTES_MAX });
        }
    }
    Ok(total as u64)
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::{Engine, EngineOptions};

    fn with_engine(test: impl FnOnce(&Engine)) {
        let directory = tempfile::tempdir().unwrap();
        test(&Engine::open(EngineOptions::new(directory.path())).unwrap());
    }

    #[test]
    #[should_panic(expected = "a sync covers only what was written")]
    fn a_sync_beyond_the_written_end_panics() {
        with_engine(|engine| {
            let mut writer = engine.shared.append.lock();
            let sync = Sync { end: writer.end + 1, ..writer.begin_sync() };
            writer.end_sync(&sync, Ok(())).unwrap();
        });
    }

    #[test]
    #[should_panic(expected = "durable end never passes its written end")]
    fn a_write_below_the_durable_end_panics() {
        with_engine(|engine| {
            engine.append(&[Frame::new()]).unwrap();
            let mut writer = engine.shared.append.lock();
            writer.end -= 1;
            writer.write(&[Frame::new()], Demand::Control, false).unwrap();
        });
    }

    #[test]
    fn a_violated_invariant_stops_appends_and_checkpoints() {
        with_engine(|engine| {
            let end = engine.append(&[Frame::new()]).unwrap();
            let violate = || engine.assert_invariant(false, "an example");
            assert!(catch_unwind(AssertUnwindSafe(violate)).is_err());
            assert!(matches!(engine.append(&[Frame::new()]), Err(StorageError::Poisoned { .. })));
            assert!(matches!(engine.checkpoint(), Err(StorageError::Poisoned { .. })));
            assert_eq!(engine.log_end(), end);
        });
    }
}
