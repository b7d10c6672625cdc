//! A table file: the sorted versions of one relation, written once.
//!
//! A file is a sequence of sections, each of which is a sequence of [pages](page):
//!
//! | section | pages |
//! | --- | --- |
//! | narrow | for each [block](crate::block): its keys, its stamps and its narrow columns |
//! | wide | for each block that has wide columns: those |
//! | index | for each *group* of blocks: the last version and the pages of each block |
//! | filter | for each group: a Bloom [filter] of its keys |
//! | root | one: the columns and their symbol tables; each group's last version, pages and bounds |
//! | summary | one: the [`FileSummary`] |
//!
//! The [footer](page::Footer) says where each section ends. Opening reads only the footer and the
//! summary, or nothing if its owner has kept those.
//!
//! A read by key takes the root, a filter, an index page and a block, all through the cache. Scans
//! of columns and merges leave no blocks in the cache. Reading ahead ends with the section, so a
//! scan of narrow columns takes no wide ones from the disk.
//!
//! A file names no directory, shard or relation, so it can be shipped and shared as it is.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use bytes::Bytes;

use crate::cache::{Admission, PageCache};
use crate::codec::Input;
use crate::error::{FileError, Result};
use crate::file_id::FileId;
use crate::shape::KeyParts;
use crate::version::start_of;

mod blocks;
mod cursor;
mod filter;
mod index;
pub(crate) mod page;
mod summary;
mod survey;
mod writer;

pub use blocks::Access;
pub(crate) use cursor::FileCursor;
pub use cursor::{PlainRows, Projection};
use index::{IndexPage, Root};
use page::{Footer, Section};
pub use summary::FileSummary;
pub use survey::ColumnBounds;
pub use writer::{FileOptions, FileWriter};

/// How far a reader that goes on has a section read ahead.
const READ_AHEAD_BYTES: u64 = 1 << 20;
/// After this many passes in a row, a filter is read for only one key in this many. Lookups of rows
/// that exist then do not fill the cache with its pages.
const USELESS_PASSES: u32 = 64;

/// Where the bytes of a file are.
pub trait Source: Send + Sync + Debug {
    /// Reads exactly this range.
    fn read(&self, range: Range<u64>) -> io::Result<Bytes>;

    /// The same for a reader that will need the next `ahead` bytes too.
    fn read_onward(&self, range: Range<u64>, _ahead: u64) -> io::Result<Bytes> {
        self.read(range)
    }
}

impl Source for Bytes {
    /// The result is a copy, because the cache counts only the bytes that it has asked for.
    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        let bytes = self.get(range.start as usize..range.end as usize);
        bytes.map(Self::copy_from_slice).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

/// An open file.
#[derive(Debug)]
pub struct File {
    source: Box<dyn Source>,
    footer: Footer,
    summary: FileSummary,
    cache: Arc<PageCache>,
    /// Its number in the cache.
    number: u64,
    /// Whether a merge has failed to read it. Later ones leave its run and the older ones alone.
    pub(crate) is_damaged: AtomicBool,
    /// How many keys have passed its filter since one did not.
    passes: AtomicU32,
}

impl File {
    /// Opens the file that is expected to have this id and this length.
    pub fn open(
        id: FileId,
        len: u64,
        source: impl Source + 'static,
        cache: &Arc<PageCache>,
    ) -> Result<Arc<Self>> {
        let start = len.checked_sub(Footer::BYTES).ok_or(FileError::Malformed("no footer"))?;
        let footer = Footer::parse(id, start, &source.read(start..len)?)?;
        let place = footer.place(Section::Summary, footer.whole(Section::Summary))?;
        let page = footer.unseal(Section::Summary, 0, source.read(place)?)?;
        Ok(Arc::new(Self {
            source: Box::new(source),
            footer,
            summary: FileSummary::parse(&page)?,
            cache: Arc::clone(cache),
            number: cache.next_file(),
            is_damaged: AtomicBool::new(false),
            passes: AtomicU32::new(0),
        }))
    }

    /// What [`Self::described`] needs in place of the footer and the summary.
    pub fn description(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.footer.describe(&mut out);
        [out, self.summary.encode()].concat()
    }

    /// Opens a file without reading it.
    pub fn described(
        id: FileId,
        description: &Bytes,
        source: impl Source + 'static,
        cache: &Arc<PageCache>,
    ) -> Result<Arc<Self>> {
        let mut input = Input::new(description);
        Ok(Arc::new(Self {
            source: Box::new(source),
            footer: Footer::described(id, &mut input)?,
            summary: FileSummary::parse(&description.slice_ref(input.rest()))?,
            cache: Arc::clone(cache),
            number: cache.next_file(),
            is_damaged: AtomicBool::new(false),
            passes: AtomicU32::new(0),
        }))
    }

    pub fn id(&self) -> FileId {
        self.footer.id
    }

    /// Its length.
    pub fn bytes(&self) -> u64 {
        self.footer.file_bytes()
    }

    pub fn summary(&self) -> &FileSummary {
        &self.summary
    }

    /// Some of its bytes as they are stored, unchecked, for a reader that goes on to the next ones.
    pub fn stored(&self, range: Range<u64>) -> Result<Bytes> {
        let ahead = self.bytes().saturating_sub(range.end).min(range.end - range.start);
        Ok(self.source.read_onward(range, ahead)?)
    }

    /// The same file under another id, in pieces that are to be stored one after the other. It
    /// verifies every page.
    pub fn renamed(&self, id: FileId) -> Result<Vec<Vec<u8>>> {
        let mut bytes = Vec::from(self.source.read(0..self.bytes() - Footer::BYTES)?);
        let mut reseal = |section, page| self.footer.reseal((section, page), id, &mut bytes);
        let root = Root::parse(&self.page(Section::Root, self.footer.whole(Section::Root))?)?;
        for group in 0..root.groups.count {
            let place = root.groups.page(Section::Index, group);
            let index = IndexPage::parse(&self.page(Section::Index, place.clone())?)?;
            reseal(Section::Index, place)?;
            reseal(Section::Filter, root.groups.page(Section::Filter, group))?;
            for section in [Section::Narrow, Section::Wide] {
                let pages = (0..index.count).map(|block| index.page(section, block));
                pages.filter(|page| !page.is_empty()).try_for_each(|page| reseal(section, page))?;
            }
        }
        for section in [Section::Root, Section::Summary] {
            reseal(section, self.footer.whole(section))?;
        }
        Ok(vec![bytes, self.footer.renamed(id).encode()])
    }

    /// Reads every page from the source, whatever the cache has, and checks its checksum.
    pub fn verify(&self) -> Result<()> {
        self.verify_from(0, &mut { u64::MAX }).map(drop)
    }

    /// As [`Self::verify`], from a group of blocks on and until `budget` bytes are read. It returns
    /// the group with which to go on, if there is one.
    pub fn verify_from(&self, first: usize, budget: &mut u64) -> Result<Option<usize>> {
        let start = self.bytes() - Footer::BYTES;
        Footer::parse(self.id(), start, &self.source.read(start..self.bytes())?)?;
        self.page(Section::Summary, self.footer.whole(Section::Summary))?;
        let root = Root::parse(&self.page(Section::Root, self.footer.whole(Section::Root))?)?;
        for group in first..root.groups.count {
            if *budget == 0 {
                return Ok(Some(group));
            }
            self.page(Section::Filter, root.groups.page(Section::Filter, group))?;
            let page = self.page(Section::Index, root.groups.page(Section::Index, group))?;
            let index = IndexPage::parse(&page)?;
            for section in [Section::Narrow, Section::Wide] {
                let pages = self.pages(section, index.all_pages(section), Access::Sequential)?;
                *budget = budget.saturating_sub(pages.bytes.len() as u64);
                for page in (0..index.count).map(|block| index.page(section, block)) {
                    if !page.is_empty() {
                        pages.unseal(&self.footer, page)?;
                    }
                }
            }
        }
        Ok(None)
    }

    /// False if no version has this key.
    pub(crate) fn may_have_key(&self, key: &[u8]) -> Result<bool> {
        self.passes_filter(key, |parts| parts.prefixes(key).last())
    }

    /// False if no version has a key in `lo..hi`.
    pub(crate) fn may_have_keys(&self, lo: &[u8], hi: &[u8]) -> Result<bool> {
        self.passes_filter(lo, |parts| parts.shared(lo, hi))
    }

    /// Whether the first version from a key on may begin with its `prefix`, if it has one.
    fn passes_filter<'a>(
        &self,
        key: &'a [u8],
        prefix: impl FnOnce(&KeyParts) -> Option<&'a [u8]>,
    ) -> Result<bool> {
        // A count that another reader overwrites only changes when the filter is asked.
        let passes = self.passes.load(Relaxed);
        if passes > USELESS_PASSES && !passes.is_multiple_of(USELESS_PASSES) {
            self.passes.store(passes.wrapping_add(1), Relaxed);
            return Ok(true);
        }
        let root = self.root()?;
        let Some(prefix) = prefix(&root.key) else { return Ok(true) };
        let group = root.groups.last.rank(start_of(key), &mut Vec::new());
        if group == root.groups.count {
            return Ok(false);
        }
        let page = root.groups.page(Section::Filter, group);
        let may_have =
            filter::may_have(&self.cached_bytes(Section::Filter, page, Access::Random)?, prefix);
        let next = if may_have { passes.wrapping_add(1) } else { 0 };
        if next != passes {
            self.passes.store(next, Relaxed);
        }
        Ok(may_have)
    }

    fn root(&self) -> Result<Arc<Root>> {
        self.cached(Section::Root, self.footer.whole(Section::Root), Access::Random, |page| {
            Root::parse(page).map(|root| (root.extra_bytes(), root))
        })
    }

    fn cached_bytes(
        &self,
        section: Section,
        page: Range<u64>,
        access: Access,
    ) -> Result<Arc<Bytes>> {
        self.cached(section, page, access, |page| Ok((0, page.clone())))
    }

    /// A page through the cache. `parse` also returns what it has allocated.
    fn cached<T: Send + Sync + 'static>(
        &self,
        section: Section,
        page: Range<u64>,
        access: Access,
        parse: impl FnOnce(&Bytes) -> Result<(usize, T)>,
    ) -> Result<Arc<T>> {
        let offset = self.footer.place(section, page.clone())?.start;
        let admission = match (section, access) {
            (Section::Narrow | Section::Wide, Access::Random) => Admission::AtSecondMiss,
            _ => Admission::AtOnce,
        };
        self.cache.get((self.number, offset), admission, || {
            let stored = self.pages(section, page.clone(), access)?.bytes;
            let page = self.footer.unseal(section, page.start, stored)?;
            parse(&page).map(|(extra, parsed)| (parsed, page.len() + extra))
        })
    }

    fn page(&self, section: Section, page: Range<u64>) -> Result<Bytes> {
        self.footer.unseal(section, page.start, self.pages(section, page, Access::Once)?.bytes)
    }

    /// Reads neighbouring pages at once.
    fn pages(&self, section: Section, range: Range<u64>, access: Access) -> Result<Pages> {
        let place = self.footer.place(section, range.clone())?;
        let bytes = match access {
            _ if place.is_empty() => Bytes::new(),
            Access::Random | Access::Once => self.source.read(place)?,
            Access::Onward | Access::Sequential => {
                let rest = self.footer.whole(section).end - range.end;
                self.source.read_onward(place, rest.min(READ_AHEAD_BYTES))?
            }
        };
        Ok(Pages { section, start: range.start, bytes })
    }
}

/// Pages of one section as they are stored.
struct Pages {
    section: Section,
    start: u64,
    bytes: Bytes,
}

impl Pages {
    fn has(&self, page: &Range<u64>) -> bool {
        self.start <= page.start && page.end <= self.start + self.bytes.len() as u64
    }

    fn unseal(&self, footer: &Footer, page: Range<u64>) -> Result<Bytes> {
        let within = |offset: u64| offset.wrapping_sub(self.start) as usize;
        let stored = self.bytes.get(within(page.start)..within(page.end));
        let stored = stored.ok_or(FileError::Malformed("a page lies outside of its group"))?;
        footer.unseal(self.section, page.start, self.bytes.slice_ref(stored))
    }
}
