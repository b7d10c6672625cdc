//! The log: segment files of frames, written at one end, readable everywhere.
//!
//! A segment file is named after the position of its first byte (16 hexadecimal digits) and holds
//! frames only, one after the other, then zeros. A frame never spans segments. A segment is
//! complete and synced before the next one's name exists; so only the last one can have a torn
//! tail, and only after the position that the [sync marker](crate::sync_marker) knows as durable.
//!
//! [`LogWriter`] is the one writer (the engine's append mutex owns it), [`LogFiles`] what readers
//! share.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use telemetry::metrics::{METRICS, Timer};

use bytes::Bytes;
use common::ids::LogPosition;
use parking_lot::RwLock;

use crate::codec::{self, FIRST_BYTE, HEADER, Header, Seal};
use crate::directory;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::record::Frame;
use crate::sync_marker::Mark;

mod writer;

pub(crate) use writer::LogWriter;

/// What a reader of the log reads at a time.
const READ_BYTES: u64 = 1 << 20;
/// The name of a segment while it is being created.
const NEW_SEGMENT: &str = "segment.new";

/// Called with each frame and the position after it.
pub(crate) type Apply<'a> = &'a mut dyn FnMut(LogPosition, Frame) -> Result<(), StorageError>;
/// As [`Apply`], for a reader that may have enough.
type Visit<'a> = &'a mut dyn FnMut(LogPosition, Frame) -> Result<ControlFlow<()>, StorageError>;

/// The segments, by first position, and how far they are durable.
#[derive(Debug)]
pub(crate) struct LogFiles {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    seal: Seal,
    segments: RwLock<BTreeMap<u64, Arc<Segment>>>,
    durable: AtomicU64,
    /// The end of the frames that are durable in a Raft log, whether or not they are here.
    committed: AtomicU64,
    /// The first invariant that was violated. Nothing is written or removed after that.
    violated: OnceLock<&'static str>,
}

/// Where the frames of the log end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tail {
    pub(crate) end: LogPosition,
    /// The rest of a write that nobody was promised follows.
    is_torn: bool,
}

/// One file of the log.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) first: u64,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) seal: Seal,
}

pub(crate) fn segment_name(first: u64) -> String {
    format!("{first:016x}.seg")
}

fn parse_segment_name(name: &str) -> Option<u64> {
    let first = u64::from_str_radix(name.strip_suffix(".seg")?, 16).ok()?;
    (name == segment_name(first) && i64::try_from(first).is_ok()).then_some(first)
}

/// Creates the first segment of a directory that has none.
pub(crate) fn create_if_empty(disk: &dyn Disk, directory: &Path) -> Result<(), StorageError> {
    if directory::list(disk, directory)?.iter().any(|name| parse_segment_name(name).is_some()) {
        return Ok(());
    }
    let path = directory.join(segment_name(0));
    disk.create(&path).map_err(StorageError::io("create", &path))?;
    directory::sync(disk, directory)
}

impl LogFiles {
    /// Opens the segments without changing anything. Those that the sync marker names must be
    /// there; format 1 has no sync marker.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        seal: Seal,
        mark: Option<Mark>,
    ) -> Result<Self, StorageError> {
        let mut segments = BTreeMap::new();
        let named = mark.iter().flat_map(|mark| [mark.first_segment, mark.last_segment]);
        let names = directory::list(&*disk, directory)?;
        let listed = names.iter().filter_map(|name| parse_segment_name(name));
        for first in
            named.chain(listed).filter(|first| mark.is_none_or(|mark| *first >= mark.first_segment))
        {
            let path = directory.join(segment_name(first));
            let file = disk.open(&path).map_err(StorageError::required("open", &path))?;
            segments.insert(first, Arc::new(Segment { path, first, file, seal }));
        }
        Ok(Self {
            disk,
            directory: directory.to_path_buf(),
            seal,
            segments: RwLock::new(segments),
            durable: AtomicU64::new(0),
            committed: AtomicU64::new(0),
            violated: OnceLock::new(),
        })
    }

    /// See [`crate::Engine::assert_invariant`].
    #[track_caller]
    pub(crate) fn assert_invariant(&self, holds: bool, invariant: &'static str) {
        if !holds {
            self.violated.get_or_init(|| invariant);
        }
        assert!(holds, "invariant violated: {invariant}");
    }

    /// Fails if an invariant has been violated.
    pub(crate) fn check_invariants(&self) -> Result<(), StorageError> {
        self.violated.get().map_or(Ok(()), |invariant| {
            Err(StorageError::Poisoned { cause: format!("invariant violated: {invariant}") })
        })
    }

    /// Removes what an interrupted creation or removal of segments has left.
    pub(crate) fn remove_leftovers(&self) -> Result<(), StorageError> {
        for name in directory::list(&*self.disk, &self.directory)? {
            if name == NEW_SEGMENT
                || parse_segment_name(&name).is_some_and(|first| first < self.start().0)
            {
                directory::discard(&*self.disk, &self.directory.join(name));
            }
        }
        Ok(())
    }

    /// The durable end.
    pub(crate) fn end(&self) -> LogPosition {
        LogPosition(self.durable.load(Ordering::Acquire))
    }

    /// The end of the frames that no crash takes back.
    pub(crate) fn readable_end(&self) -> LogPosition {
        self.end().max(LogPosition(self.committed.load(Ordering::Acquire)))
    }

    /// Notes that the frames before `end` are durable elsewhere.
    pub(crate) fn set_committed(&self, end: LogPosition) {
        self.committed.fetch_max(end.0, Ordering::AcqRel);
    }

    /// The first frame's position.
    pub(crate) fn start(&self) -> LogPosition {
        LogPosition(self.segments.read().keys().next().copied().unwrap_or_default())
    }

    /// Whether there is no segment.
    pub(crate) fn is_empty(&self) -> bool {
        self.segments.read().is_empty()
    }

    /// The first position of the last segment.
    pub(crate) fn last_segment(&self) -> u64 {
        self.segments.read().keys().next_back().copied().unwrap_or_default()
    }

    /// The first position of the segment that a position is in.
    pub(crate) fn segment_start(&self, position: LogPosition) -> Option<LogPosition> {
        self.segment(position.0).map(|(segment, _)| LogPosition(segment.first))
    }

    /// The bytes that the files may have.
    pub(crate) fn bytes(&self) -> u64 {
        self.end().0.saturating_sub(self.start().0)
    }

    /// The segment of a position, and the next segment's first position.
    fn segment(&self, position: u64) -> Option<(Arc<Segment>, Option<u64>)> {
        let segments = self.segments.read();
        let (_, segment) = segments.range(..=position).next_back()?;
        let next = segments.range(position.saturating_add(1)..).next().map(|(next, _)| *next);
        Some((Arc::clone(segment), next))
    }

    /// Durable frames from `from` on, each with the position after it: at least one if there is
    /// any, then up to `max_bytes`.
    pub(crate) fn read(
        &self,
        from: LogPosition,
        max_bytes: usize,
    ) -> Result<Vec<(LogPosition, Frame)>, StorageError> {
        let durable = self.readable_end().0;
        if from.0 > durable {
            return Err(StorageError::NoSuchPosition { from });
        }
        let (mut frames, mut position) = (Vec::new(), from.0);
        let limit = from.0.saturating_add(max_bytes.max(1) as u64).min(durable);
        while position < limit {
            let Some((segment, next)) = self.segment(position) else {
                return Err(StorageError::LogRemoved { from, start: self.start() });
            };
            let end = next.unwrap_or(durable).min(durable);
            position = segment.walk(position, end, &mut |after, frame| {
                frames.push((after, frame));
                Ok(if after.0 < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            })?;
            if position < end.min(limit) {
                return Err(segment.corrupt(position, "no valid frame where one was written"));
            }
        }
        Ok(frames)
    }

    /// Removes the segments before the one that begins at `start`.
    pub(crate) fn remove_before(&self, start: LogPosition) {
        let removed = {
            let mut segments = self.segments.write();
            let kept = segments.split_off(&start.0);
            std::mem::replace(&mut *segments, kept)
        };
        removed.values().for_each(|segment| directory::discard(&*self.disk, &segment.path));
    }

    /// Makes durable what an earlier process may have left only in the system's cache: a second
    /// crash must not lose what is applied now.
    pub(crate) fn sync_last(&self) -> Result<(), StorageError> {
        self.segment(u64::MAX).map_or(Ok(()), |(segment, _)| segment.sync())?;
        directory::sync(&*self.disk, &self.directory)
    }

    /// Verifies the segments that end at or before `position`.
    pub(crate) fn verify_before(&self, position: LogPosition) -> Result<(), StorageError> {
        let mut at = self.start().0;
        while let Some((segment, Some(next))) =
            self.segment(at).filter(|(_, next)| next.is_some_and(|next| next <= position.0))
        {
            at = segment.replay_closed(at, next, &mut |_, _| Ok(()))?;
        }
        Ok(())
    }

    /// Hands every frame from `from` on to `apply`, and changes nothing. The frames must reach
    /// `synced_end` at least.
    pub(crate) fn replay(
        &self,
        from: LogPosition,
        synced_end: u64,
        apply: Apply<'_>,
    ) -> Result<Tail, StorageError> {
        let mut position = from.0;
        loop {
            match self.segment(position) {
                None => {
                    return Err(StorageError::corrupt(
                        &self.directory,
                        position,
                        "the log's files from this position on are missing",
                    ));
                }
                Some((segment, Some(next))) => {
                    position = segment.replay_closed(position, next, apply)?
                }
                Some((segment, None)) => return segment.replay_last(position, synced_end, apply),
            }
        }
    }
}

impl Segment {
    fn corrupt(&self, position: u64, what: impl Into<String>) -> StorageError {
        StorageError::corrupt(&self.path, position - self.first, what)
    }

    fn sync(&self) -> Result<(), StorageError> {
        let _timer = Timer::start(&METRICS.log_syncs);
        self.file.sync_data().map_err(StorageError::io("sync", &self.path))
    }

    /// The position at which the file ends.
    fn file_end(&self) -> Result<u64, StorageError> {
        Ok(self.first + self.file.len().map_err(StorageError::io("read", &self.path))?)
    }

    fn read(&self, position: u64, len: u64) -> Result<Bytes, StorageError> {
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
        match self.file.read_at(&mut bytes, position - self.first) {
            Ok(()) => Ok(Bytes::from(bytes)),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                Err(self.corrupt(position, "the file is too short"))
            }
            Err(error) => Err(StorageError::io("read", &self.path)(error)),
        }
    }

    /// Visits the valid frames from `position` on that end at or before `end`. Returns the position
    /// after the last.
    fn walk(&self, mut position: u64, end: u64, visit: Visit<'_>) -> Result<u64, StorageError> {
        let mut chunk = Bytes::new();
        loop {
            let left = end - position;
            if chunk.len() < HEADER && (chunk.len() as u64) < left {
                chunk = self.read(position, left.min(READ_BYTES))?;
            }
            let Some(header) = Header::read(&chunk)
                .filter(|header| header.position.0 == position && header.len() <= left)
            else {
                return Ok(position);
            };
            if header.len() > chunk.len() as u64 {
                chunk = self.read(position, left.min(READ_BYTES.max(header.len())))?;
            }
            let bytes = chunk.split_to(HEADER + header.body);
            let Some(body) = header.verified_body(&bytes, self.seal) else { return Ok(position) };
            let frame = codec::decode_body(&body)
                .ok_or_else(|| self.corrupt(position, "a frame with unknown content"))?;
            position += header.len();
            if visit(LogPosition(position), frame)?.is_break() {
                return Ok(position);
            }
        }
    }

    /// Applies the valid frames from `position` on, up to `limit` or the end of the file.
    fn replay(&self, position: u64, limit: u64, apply: Apply<'_>) -> Result<u64, StorageError> {
        let file_end = self.file_end()?;
        if file_end < position {
            return Err(self.corrupt(file_end, "the file is too short"));
        }
        self.walk(position, file_end.min(limit), &mut |after, frame| {
            apply(after, frame).map(ControlFlow::Continue)
        })
    }

    /// Replays a segment whose frames must reach the next one.
    fn replay_closed(
        &self,
        position: u64,
        next: u64,
        apply: Apply<'_>,
    ) -> Result<u64, StorageError> {
        let end = self.replay(position, next, apply)?;
        if end < next {
            let (next, between) = (segment_name(next), segment_name(end));
            return Err(self.corrupt(
                end,
                format!(
                    "no valid frame, though the log goes on in {next}; or {between} is missing"
                ),
            ));
        }
        Ok(end)
    }

    /// Replays the last segment, and distinguishes a torn tail from damage.
    pub(crate) fn replay_last(
        &self,
        position: u64,
        synced_end: u64,
        apply: Apply<'_>,
    ) -> Result<Tail, StorageError> {
        let end = self.replay(position, u64::MAX, apply)?;
        if end < synced_end {
            let what = format!(
                "no valid frame, though the log was synced up to byte {}",
                synced_end - self.first
            );
            return Err(self.corrupt(end, what));
        }
        let rest = self.read(end, self.file_end()? - end)?;
        for at in memchr::memchr_iter(FIRST_BYTE, &rest) {
            let header = Header::read(&rest[at..])
                .filter(|header| header.position.0 == end + at as u64 && header.durable.0 > end);
            if let Some(header) = header
                && rest
                    .get(at..at + HEADER + header.body)
                    .is_some_and(|frame| header.verify(frame, self.seal))
            {
                let later = header.position.0 - self.first;
                return Err(self.corrupt(
                    end,
                    format!(
                        "no valid frame, though one was durable when the frame at byte {later} \
                         was written"
                    ),
                ));
            }
        }
        Ok(Tail { end: LogPosition(end), is_torn: rest.iter().any(|byte| *byte != 0) })
    }
}
