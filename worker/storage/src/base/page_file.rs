//! The file under redb: every page has a checksum, which is verified whenever the page is read from
//! the disk.
//!
//! # Layout, in blocks of 4,096 bytes
//!
//! | blocks | what |
//! |---|---|
//! | 4 | copies of the [header](super::header), which has redb's page 0 in it |
//! | 1 | checksums of pages 0 to 1,023, 4 bytes each, little-endian |
//! | 1,024 | those pages, as redb wrote them; the block of page 0 is unused |
//! | … | the same for each further 1,024 pages |
//!
//! A checksum is the CRC-32 of directory identity (8 bytes), shard (4), page number (8) and page,
//! so a page at the wrong offset fails too.
//!
//! # Crashes
//!
//! redb never overwrites a page that the last commit uses, and syncs a commit's pages before the
//! header that names them. Checksums are written with that sync. So a page that a crash has torn,
//! or parted from its checksum, is one that nothing reads before it is written again. Rewriting a
//! block of checksums writes the same bytes for all other pages, which is assumed to be harmless
//! even if it is torn.
//!
//! # Failed writes
//!
//! redb refuses all reads after a write has failed, so it never learns of one. Instead the file is
//! *detached*: from then on writes stay in memory, and the disk keeps the last commit. The writer
//! finds out by [`PageFile::check`] and opens the file again, and until then readers use the
//! detached one. A file that is only inspected is detached from the start.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use redb::{BackendError, StorageBackend};

use super::header::{self, Header, Owner, REDB_HEADER};
use super::pace::Pace;
use super::unwind;
use crate::disk::DiskFile;
use crate::error::StorageError;

pub(super) const PAGE: u64 = 4_096;
const PAGE_BYTES: usize = PAGE as usize;
const CHECKSUM_BYTES: usize = 4;
/// The pages whose checksums fill one block.
const STRIPE: u64 = PAGE / CHECKSUM_BYTES as u64;

/// Pages are synced in portions of this size, because the syncs of commits wait behind a large one.
const DIRTY_BYTES_MAX: u64 = 512 << 10;

/// A base file, as redb sees it.
#[derive(Debug)]
pub(super) struct PageFile {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) path: Arc<Path>,
    /// Format 1 has redb's pages and nothing else.
    is_plain: bool,
    /// The blocks without a valid header at opening.
    pub(super) invalid_headers: Vec<u64>,
    /// Held by whoever changes the file. Readers take only `state`, which is never held during I/O.
    writing: Mutex<Extents>,
    state: RwLock<State>,
    /// Which pages were read, if the caller wants to know.
    visited: Option<Mutex<Vec<bool>>>,
    pace: Arc<Pace>,
}

/// Lengths of the real file.
#[derive(Debug)]
struct Extents {
    written: u64,
    synced: u64,
    /// Bytes of pages that were written since the last sync of any kind.
    dirty: u64,
}

#[derive(Debug)]
struct State {
    /// With the sequence number of the last sync.
    header: Header,
    is_header_changed: bool,
    /// The blocks of checksums that have changed since the last sync, by stripe.
    checksums: BTreeMap<u64, Vec<u8>>,
    /// What was written since the file was detached, by page.
    detached: Option<HashMap<u64, Vec<u8>>>,
    /// What was tried when it was detached by a failure.
    failure: Option<(&'static str, io::Error)>,
    is_closed: bool,
}

fn checksums_offset(stripe: u64) -> u64 {
    (header::BLOCKS + stripe * (STRIPE + 1)) * PAGE
}

fn page_offset(page: u64) -> u64 {
    checksums_offset(page / STRIPE) + (1 + page % STRIPE) * PAGE
}

/// Where a page's checksum is in its block.
fn checksum_offset(page: u64) -> usize {
    (page % STRIPE) as usize * CHECKSUM_BYTES
}

fn checksum(owner: Owner, page: u64, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&owner.directory.to_le_bytes());
    hasher.update(&owner.shard.0.to_le_bytes());
    hasher.update(&page.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize().to_le_bytes()
}

/// How many of `len` bytes from a page on are next to each other in the real file.
fn contiguous(page: u64, len: usize) -> usize {
    len.min((STRIPE - page % STRIPE) as usize * PAGE_BYTES)
}

fn copy_of(error: &io::Error) -> io::Error {
    error.raw_os_error().map_or_else(
        || io::Error::new(error.kind(), error.to_string()),
        io::Error::from_raw_os_error,
    )
}

impl PageFile {
    /// For an empty file whose sequence numbers begin after `sequence`.
    pub(super) fn create(
        file: Arc<dyn DiskFile>,
        path: Arc<Path>,
        owner: Owner,
        sequence: u64,
    ) -> Self {
        Self::new(
            file,
            path,
            Header { owner, sequence, len: 0, extent: 0, redb: [0; REDB_HEADER] },
            0,
        )
    }

    /// Reads the header and changes nothing.
    pub(super) fn open(
        file: Arc<dyn DiskFile>,
        path: Arc<Path>,
        owner: Owner,
    ) -> Result<Self, StorageError> {
        let len = file.len().map_err(StorageError::io("read", &path))?;
        let found = Header::read(&*file, &path, len, owner)?;
        Ok(Self { invalid_headers: found.invalid, ..Self::new(file, path, found.newest, len) })
    }

    /// Opens a file of format 1, detached.
    pub(super) fn open_plain(
        file: Arc<dyn DiskFile>,
        path: Arc<Path>,
        owner: Owner,
    ) -> Result<Self, StorageError> {
        let len = file.len().map_err(StorageError::io("read", &path))?;
        if len < PAGE {
            return Err(StorageError::corrupt(&path, len, "the file is too short"));
        }
        let mut redb = [0; REDB_HEADER];
        file.read_at(&mut redb, 0).map_err(StorageError::io("read", &path))?;
        let plain = Self {
            is_plain: true,
            ..Self::new(file, path, Header { owner, sequence: 0, len, extent: len, redb }, len)
        };
        plain.detach();
        Ok(plain)
    }

    fn new(file: Arc<dyn DiskFile>, path: Arc<Path>, header: Header, len: u64) -> Self {
        let writing = Mutex::new(Extents { written: len, synced: header.extent, dirty: 0 });
        let state = State {
            header,
            is_header_changed: false,
            checksums: BTreeMap::new(),
            detached: None,
            failure: None,
            is_closed: false,
        };
        Self {
            file,
            path,
            is_plain: false,
            invalid_headers: Vec::new(),
            writing,
            state: RwLock::new(state),
            visited: None,
            pace: Arc::default(),
        }
    }

    /// Remembers which pages are read, for [`Self::punch_unvisited`].
    pub(super) fn traced(self) -> Self {
        let pages = self.state.read().header.len / PAGE;
        Self { visited: Some(Mutex::new(vec![false; pages as usize])), ..self }
    }

    pub(super) fn paced(self, pace: Arc<Pace>) -> Self {
        Self { pace, ..self }
    }

    pub(super) fn sequence(&self) -> u64 {
        self.state.read().header.sequence
    }

    /// Whether a newer header than the one that was found may have been lost: neither copy of the
    /// other pair is valid.
    pub(super) fn may_have_lost_header(&self) -> bool {
        Header::blocks(self.sequence() + 1).iter().all(|block| self.invalid_headers.contains(block))
    }

    /// Nothing is written to the disk from now on.
    pub(super) fn detach(&self) {
        let _writing = self.writing.lock();
        self.state.write().detached.get_or_insert_default();
    }

    pub(super) fn is_detached(&self) -> bool {
        self.state.read().detached.is_some()
    }

    /// Fails if something that redb has written may not be on the disk.
    pub(super) fn check(&self) -> Result<(), StorageError> {
        let state = self.state.read();
        match (&state.failure, &state.detached) {
            (Some((action, error)), _) => Err(StorageError::io(action, &self.path)(copy_of(error))),
            (None, Some(_)) => Err(StorageError::io("write", &self.path)(io::Error::other(
                "the file is being reopened",
            ))),
            (None, None) => Ok(()),
        }
    }

    /// Fails every later access, so that redb writes nothing when it closes: each commit leaves the
    /// file ready to be opened.
    pub(super) fn close(&self) {
        self.state.write().is_closed = true;
    }

    /// Fails if the file system has no holes. The block of page 0 is unused.
    pub(super) fn check_holes(&self) -> Result<(), StorageError> {
        self.punch(0, 1)
    }

    fn punch(&self, first: u64, pages: u64) -> Result<(), StorageError> {
        self.file
            .punch_hole(page_offset(first), pages * PAGE)
            .map_err(StorageError::io("free pages of", &self.path))
    }

    /// Returns the disk space of the pages that were not read since [`Self::traced`].
    pub(super) fn punch_unvisited(&self) -> Result<(), StorageError> {
        let Some(visited) = &self.visited else { return Ok(()) };
        let mut page = 0;
        for run in visited
            .lock()
            .chunks(STRIPE as usize)
            .flat_map(|stripe| stripe.chunk_by(|left, right| left == right))
        {
            if !run[0] {
                self.punch(page, run.len() as u64)?;
            }
            page += run.len() as u64;
        }
        Ok(())
    }

    /// Changes the disk, unless the file is detached; a failure detaches it. Returns whether the
    /// change was made.
    fn attempt(
        &self,
        action: &'static str,
        change: impl FnOnce(&mut Extents) -> io::Result<()>,
    ) -> bool {
        let mut extents = self.writing.lock();
        if self.is_detached() {
            return false;
        }
        change(&mut extents).map_err(|error| self.fail(action, error)).is_ok()
    }

    fn fail(&self, action: &'static str, error: io::Error) {
        let mut state = self.state.write();
        state.detached.get_or_insert_default();
        state.failure.get_or_insert((action, error));
    }

    fn check_open(&self) -> io::Result<()> {
        if self.state.read().is_closed {
            Err(io::Error::other("the file is closed"))
        } else {
            Ok(())
        }
    }

    fn read(&self, offset: u64, mut out: &mut [u8]) -> Result<(), StorageError> {
        let state = self.state.read();
        if let Some(header) = state.header.redb.get(..out.len()).filter(|_| offset == 0) {
            out.copy_from_slice(header);
            return Ok(());
        }
        if offset == 0 || !offset.is_multiple_of(PAGE) || !out.len().is_multiple_of(PAGE_BYTES) {
            return Err(StorageError::corrupt(
                &self.path,
                0,
                "a reference to something that is not a page",
            ));
        }
        let is_detached = state.detached.is_some();
        drop(state);
        let mut page = offset / PAGE;
        while !out.is_empty() {
            let len = if is_detached { PAGE_BYTES } else { contiguous(page, out.len()) };
            let (run, rest) = out.split_at_mut(len);
            self.read_run(page, run)?;
            (page, out) = (page + (len / PAGE_BYTES) as u64, rest);
        }
        Ok(())
    }

    /// Reads and verifies pages of one stripe; of a detached file, one page.
    fn read_run(&self, first: u64, out: &mut [u8]) -> Result<(), StorageError> {
        let mut block = [0; PAGE_BYTES];
        let (position, pages) = (checksum_offset(first), out.len() / PAGE_BYTES);
        let expected = &mut block[..pages * CHECKSUM_BYTES];
        let state = self.state.read();
        if let Some(written) =
            state.detached.as_ref().and_then(|pages| pages.get(&first)).filter(|_| pages == 1)
        {
            out.copy_from_slice(written);
            return Ok(());
        }
        let owner = state.header.owner;
        let in_memory = state.checksums.get(&(first / STRIPE)).map(|block| {
            expected.copy_from_slice(&block[position..position + pages * CHECKSUM_BYTES])
        });
        drop(state);
        if self.is_plain {
            return self.read_at(out, first * PAGE);
        }
        if in_memory.is_none() {
            self.read_at(expected, checksums_offset(first / STRIPE) + position as u64)?;
        }
        self.read_at(out, page_offset(first))?;
        for ((page, bytes), expected) in
            (first..).zip(out.chunks(PAGE_BYTES)).zip(expected.chunks(CHECKSUM_BYTES))
        {
            if checksum(owner, page, bytes) != expected {
                return Err(StorageError::corrupt(
                    &self.path,
                    page_offset(page),
                    format!("checksum mismatch in page {page}"),
                ));
            }
            if let Some(visited) = &self.visited
                && let Some(visited) = visited.lock().get_mut(page as usize)
            {
                *visited = true;
            }
        }
        Ok(())
    }

    fn read_at(&self, out: &mut [u8], offset: u64) -> Result<(), StorageError> {
        self.file.read_at(out, offset).map_err(StorageError::unread(&self.path, offset))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let (0, Ok(redb)) = (offset, bytes.try_into()) {
            let mut state = self.state.write();
            (state.header.redb, state.is_header_changed) = (redb, true);
            return Ok(());
        }
        if offset == 0 || !offset.is_multiple_of(PAGE) || !bytes.len().is_multiple_of(PAGE_BYTES) {
            return Err(io::Error::other("redb wrote something that is not a page"));
        }
        if !self.attempt("write", |extents| self.write_pages(extents, offset / PAGE, bytes)) {
            let pages = (offset / PAGE..).zip(bytes.chunks(PAGE_BYTES).map(<[u8]>::to_vec));
            self.state.write().detached.get_or_insert_default().extend(pages);
        }
        Ok(())
    }

    fn write_pages(
        &self,
        extents: &mut Extents,
        mut first: u64,
        mut bytes: &[u8],
    ) -> io::Result<()> {
        let owner = self.state.read().header.owner;
        while !bytes.is_empty() {
            let (run, rest) = bytes.split_at(contiguous(first, bytes.len()));
            let stripe = first / STRIPE;
            if !self.state.read().checksums.contains_key(&stripe) {
                let mut block = vec![0; PAGE_BYTES];
                let stored =
                    extents.written.saturating_sub(checksums_offset(stripe)).min(PAGE) as usize;
                if stored > 0 {
                    self.file.read_at(&mut block[..stored], checksums_offset(stripe))?;
                }
                self.state.write().checksums.insert(stripe, block);
            }
            self.write_at(extents, run, page_offset(first))?;
            let sums: Vec<u8> = (first..)
                .zip(run.chunks(PAGE_BYTES))
                .flat_map(|(page, bytes)| checksum(owner, page, bytes))
                .collect();
            if let Some(block) = self.state.write().checksums.get_mut(&stripe) {
                block[checksum_offset(first)..][..sums.len()].copy_from_slice(&sums);
            }
            (first, bytes) = (first + (run.len() / PAGE_BYTES) as u64, rest);
            extents.dirty += run.len() as u64;
            if extents.dirty >= DIRTY_BYTES_MAX {
                self.file.sync_data()?;
                extents.dirty = 0;
                self.pace.pause(std::thread::sleep);
            }
        }
        Ok(())
    }

    fn write_at(&self, extents: &mut Extents, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)?;
        extents.written = extents.written.max(offset + bytes.len() as u64);
        Ok(())
    }

    /// Writes the checksums and the header, and makes everything durable.
    pub(super) fn sync(&self) {
        self.attempt("sync", |extents| self.sync_with(extents));
    }

    fn sync_with(&self, extents: &mut Extents) -> io::Result<()> {
        let (checksums, header) = {
            let state = self.state.read();
            let next = Header {
                sequence: state.header.sequence + 1,
                extent: extents.synced,
                ..state.header.clone()
            };
            (state.checksums.clone(), state.is_header_changed.then_some(next))
        };
        for (stripe, block) in &checksums {
            self.write_at(extents, block, checksums_offset(*stripe))?;
        }
        if let Some(header) = &header {
            let encoded = header.encode();
            Header::blocks(header.sequence)
                .iter()
                .try_for_each(|block| self.write_at(extents, &encoded, block * PAGE))?;
        }
        self.file.sync_data()?;
        (extents.synced, extents.dirty) = (extents.written, 0);
        let mut state = self.state.write();
        state.checksums.clear();
        if let Some(header) = header {
            (state.header.sequence, state.is_header_changed) = (header.sequence, false);
        }
        Ok(())
    }

    /// The real file grows only by writes. It is truncated after a header that allows this is
    /// durable.
    fn set_len(&self, len: u64) {
        let shrinks = {
            let mut state = self.state.write();
            state.is_header_changed = true;
            len < std::mem::replace(&mut state.header.len, len)
        };
        if !shrinks {
            return;
        }
        let end = page_offset(len.div_ceil(PAGE).saturating_sub(1)) + PAGE;
        self.attempt("truncate", |extents| {
            extents.synced = extents.synced.min(end);
            self.sync_with(extents)?;
            if end < extents.written {
                self.file.set_len(end)?;
                *extents = Extents { written: end, synced: end, dirty: 0 };
            }
            Ok(())
        });
    }
}

/// redb's handle of a [`PageFile`], and where the first page that cannot be read is reported.
#[derive(Debug)]
pub(super) struct Backend(pub(super) Arc<PageFile>, pub(super) Arc<OnceLock<String>>);

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.state.read().header.len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.check_open()?;
        self.0.read(offset, out).map_err(|error| {
            self.1.get_or_init(|| error.to_string());
            let error = unwind::leave(error);
            let _writing = self.0.writing.lock();
            self.0.fail("read", io::Error::other(error.to_string()));
            io::Error::other(error).into()
        })
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.check_open()?;
        self.0.set_len(len);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.check_open()?;
        self.0.sync();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.check_open()?;
        Ok(self.0.write(offset, data)?)
    }
}
