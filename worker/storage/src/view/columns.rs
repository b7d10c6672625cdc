//! Scans of columns: blocks of the base come as columns, out of the cache
//! ([`crate::column_cache`]) or into it, with the memtables' rows merged in; what cannot come so
//! comes row by row, as [`super::scan`] gives it.
//!
//! A scan goes from key range to key range. For each it takes the cached block, or makes one of
//! the next rows ([`crate::EngineOptions::column_block_rows`]). It reads rows instead where the
//! reader's snapshot is older than the block, where the base has undecided versions,
//! where a memtable decides a key with a version that is not newer than the block (rows copied with
//! their old timestamps), where more than [`OVERLAY_ROWS_MAX`] rows or [`BLOCK_BYTES`] of memtables
//! are in the block, while a flush is under way, and where a reader must wait. A short scan does
//! not make blocks: it may never be repeated. Before each range, it passes over the keys that its
//! [bounds](super::bounds) exclude.
//!
//! A scan whose columns would not stay in the cache is [passing](Progress::passing). It uses the
//! blocks that are there, and keeps none of those that it makes. So these need only the rows that
//! its [sieve](super::sieve) lets through. Another large scan may be
//! [limited](Progress::keep_at_most) in how many blocks it keeps.
//!
//! Keys take more time and memory than most columns. A block gets them only when a scan needs a
//! part of it, or has rows of memtables to merge into it.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray};
use arrow::compute::interleave;
use common::ids::{OwnWrites, RelationId, Timestamp};
use common::row::RowError;
use table_files::{ColumnBounds, Width};

use super::bounds::next_within;
use super::column_block::{Read, read};
use super::merge::Merge;
use super::scan;
use super::sieve::{ColumnTest, Sieve};
use super::{Layers, Reader, ScanEnd, ScanRange, View};
use crate::base::BaseView;
use crate::column_cache::{Contents, Found};
use crate::columns::{RowColumn, RowColumns, RowLayout};
use crate::error::StorageError;
use crate::tree::Version;
use crate::version::successor;

/// Stored bytes of a block, roughly.
pub(super) const BLOCK_BYTES: usize = 4 << 20;
/// A block with less than this part of the rows of a full one is made again each time.
const KEPT_PART_MIN: usize = 32;
/// Rows of memtables that are merged into a block.
const OVERLAY_ROWS_MAX: usize = 4_096;
/// How often in a row the rows that come one by one are doubled.
const FAILURES_MAX: u32 = 6;
/// The part of a block's rows that a scan reads before it makes blocks, unless it says that it is
/// wide.
const NARROW_PART: usize = 8;

/// A sieve looks at the rows of so many blocks at most to fill one.
const SIEVED_BLOCKS_MAX: usize = 16;

/// What a scan of columns finds next.
#[derive(Debug)]
pub enum Piece<'a> {
    /// One row.
    Row { key: &'a [u8], version: Timestamp, value: &'a [u8] },
    /// Some rows: the layout's columns. The scan goes on at the key `next` if it is stopped here.
    Columns { columns: Vec<ArrayRef>, rows: usize, next: &'a [u8] },
}

/// Called with each piece of a scan of columns.
pub type ColumnVisitor<'a> = dyn FnMut(Piece<'_>) -> ControlFlow<()> + 'a;

/// What a scan of columns remembers from call to call.
#[derive(Debug)]
pub struct Progress {
    wide: bool,
    rows: usize,
    /// So many rows more come one by one, where columns could not be given.
    rows_left: usize,
    /// How often in a row that was so.
    failures: u32,
    /// Rows outside of these may be left out.
    bounds: Arc<[ColumnBounds]>,
    /// No key before this one can be passed over by the bounds.
    wanted_until: Vec<u8>,
    /// Whether the last block had rows in memtables. The next one is then read with its keys.
    has_merged: bool,
    /// Of a passing scan: its tests, of which the first are those of the bounds.
    tests: Option<Vec<ColumnTest>>,
    /// The share of the cache that its cheap blocks have taken, and may take.
    kept_share: f64,
    kept_share_max: f64,
}

impl Progress {
    /// At the beginning; a `wide` scan reads all that the relation has here, and makes blocks from
    /// the first row on.
    pub fn new(wide: bool) -> Self {
        let (bounds, wanted_until) = (Arc::default(), Vec::new());
        let (rows, rows_left, failures, has_merged, tests) = Default::default();
        let (kept_share, kept_share_max) = (0.0, f64::INFINITY);
        Self {
            wide,
            rows,
            rows_left,
            failures,
            bounds,
            wanted_until,
            has_merged,
            tests,
            kept_share,
            kept_share_max,
        }
    }

    /// The same for a reader that needs only the rows within all these bounds. It may get others.
    #[must_use]
    pub fn within(self, bounds: Arc<[ColumnBounds]>) -> Self {
        Self { bounds, ..self }
    }

    /// Makes it keep no columns. From now on it may also leave out rows that fail these tests.
    pub fn passing(&mut self, tests: impl Iterator<Item = ColumnTest>) {
        self.tests = Some(self.bounds.iter().map(ColumnTest::within).chain(tests).collect());
    }

    /// Limits the share of the cache that it fills with columns which the files give as they are.
    /// Those that it had to put together from several runs are kept all the same.
    pub fn keep_at_most(&mut self, share: f64) {
        self.kept_share_max = share;
    }

    /// Whether the cache is to get these columns. If so, they count against the limit.
    fn keeps(&mut self, base: &BaseView, read: &Read) -> bool {
        let keeps = !read.is_cheap || self.kept_share < self.kept_share_max;
        if keeps && read.is_cheap {
            let bytes: usize = read.columns.iter().map(|it| it.get_array_memory_size()).sum();
            self.kept_share += bytes as f64 / base.blocks.capacity().max(1) as f64;
        }
        keeps
    }

    /// How many rows came one by one.
    pub fn single_rows(&self) -> usize {
        self.rows
    }
}

/// The end of a block.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Until {
    Key(Box<[u8]>),
    End,
}

impl Until {
    pub(super) fn of(hi: Option<&[u8]>) -> Self {
        hi.map_or(Self::End, |hi| Self::Key(Box::from(hi)))
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key(key) => Some(key),
            Self::End => None,
        }
    }
}

/// A block of the base in columns.
struct ScannedBlock {
    lo: Box<[u8]>,
    end: Until,
    contents: Arc<Contents>,
}

impl ScannedBlock {
    /// Of what was read between two keys; `None` if that has ended at the first.
    fn of((lo, end): (&[u8], Until), layout: &RowLayout, read: Read) -> Option<Self> {
        let end = Some(read.end.unwrap_or(end)).filter(|end| end.key() != Some(lo))?;
        let mut contents = read.contents;
        contents.add(layout, read.columns);
        Some(Self { lo: Box::from(lo), end, contents: Arc::new(contents) })
    }
}

/// One call of [`View::scan_columns`].
pub(super) struct ColumnScan<'a> {
    pub(super) view: &'a View,
    pub(super) relation: RelationId,
    pub(super) hi: Option<&'a [u8]>,
    pub(super) at: Timestamp,
    pub(super) own: Option<OwnWrites>,
    pub(super) layout: &'a RowLayout,
    pub(super) progress: &'a mut Progress,
}

/// How a part of a scan ended.
enum Step {
    /// It goes on there.
    At(Until),
    Ended(ScanEnd),
}

impl ColumnScan<'_> {
    pub(super) fn run(
        &mut self,
        lo: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<ScanEnd, StorageError> {
        let mut position: Box<[u8]> = Box::from(lo);
        loop {
            if self.hi.is_some_and(|hi| *hi <= *position) {
                return Ok(ScanEnd::Done);
            }
            match self.step(&position, visit)? {
                Step::Ended(end @ ScanEnd::Undecided(_)) => {
                    // The caller goes on after its last row, which may precede what was passed.
                    self.progress.wanted_until.clear();
                    return Ok(end);
                }
                Step::Ended(end) => return Ok(end),
                Step::At(Until::End) => return Ok(ScanEnd::Done),
                Step::At(Until::Key(key)) => position = key,
            }
        }
    }

    fn step(
        &mut self,
        position: &[u8],
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<Step, StorageError> {
        let view = self.view;
        if let Some(next) = self.pass_over(position)? {
            return Ok(Step::At(next));
        }
        if self.progress.rows_left > 0 {
            let rows_before = self.progress.rows;
            let step = self.rows(position, self.progress.rows_left, visit);
            self.progress.rows_left =
                self.progress.rows_left.saturating_sub(self.progress.rows - rows_before);
            return step;
        }
        let dropped = |memtable: &crate::memtable::Memtable| {
            memtable.read(self.relation, |changes| changes.hidden.is_some()) == Some(true)
        };
        let base = match &view.layers.base {
            Some(base) if !view.layers.memtables().any(dropped) => base,
            _ => return self.rows(position, usize::MAX, visit),
        };
        let narrow = base.blocks.block_rows() / NARROW_PART;
        if !self.progress.wide && self.progress.rows < narrow {
            return self.rows(position, narrow - self.progress.rows, visit);
        }
        let Some(scanned) = self.scanned(base, position)? else {
            return Ok(self.by_rows(base, position));
        };
        let end = self.earlier(scanned.end.clone());
        let merged = self.merged(base, &scanned, position, &end)?;
        if merged.is_some() {
            self.progress.failures = 0;
        }
        match merged {
            None => Ok(self.by_rows(base, position)),
            // The reader of a sieve must get a chance to stop, even if no row passes.
            Some((_, 0)) if self.progress.tests.is_none() => Ok(Step::At(end)),
            Some((columns, rows)) => {
                let next = end.key().unwrap_or_default();
                let flow = visit(Piece::Columns { columns, rows, next });
                let at_end = end.key().is_none_or(|end| self.hi.is_some_and(|hi| hi <= end));
                match flow {
                    ControlFlow::Break(()) if !at_end => Ok(Step::Ended(ScanEnd::Stopped)),
                    ControlFlow::Break(()) => Ok(Step::Ended(ScanEnd::Done)),
                    ControlFlow::Continue(()) => Ok(Step::At(end)),
                }
            }
        }
    }

    /// Where to go on, if the keys from `position` on have no row within the bounds.
    fn pass_over(&mut self, position: &[u8]) -> Result<Option<Until>, StorageError> {
        let (layers, Progress { bounds, wanted_until, .. }) =
            (&*self.view.layers, &mut *self.progress);
        let may_pass = !bounds.is_empty() && **wanted_until <= *position;
        let Some(base) = layers.base.as_deref().filter(|_| may_pass) else { return Ok(None) };
        let rest = ScanRange { relation: self.relation, lo: position, hi: self.hi, reverse: false };
        let widths: Vec<_> = self.layout.types.iter().copied().map(Width::of).collect();
        let next;
        (next, *wanted_until) = next_within((layers, base), rest, &widths, bounds)?;
        Ok(Some(next).filter(|next| next.key() != Some(position)))
    }

    /// Goes on with rows for a while, the longer the more often columns could not be given.
    fn by_rows(&mut self, base: &BaseView, position: &[u8]) -> Step {
        self.progress.rows_left = base.blocks.block_rows() << self.progress.failures;
        self.progress.failures = (self.progress.failures + 1).min(FAILURES_MAX);
        Step::At(Until::Key(Box::from(position)))
    }

    /// The scan's end, or that of a block.
    fn earlier(&self, end: Until) -> Until {
        match (self.hi, &end) {
            (Some(hi), Until::Key(key)) if hi < &**key => Until::of(Some(hi)),
            (Some(hi), Until::End) => Until::of(Some(hi)),
            _ => end,
        }
    }

    fn reader(&self) -> Reader<'_> {
        Reader::new(&self.view.transactions, self.at, self.own)
    }

    /// Reads so many rows, one by one.
    fn rows(
        &mut self,
        position: &[u8],
        rows_max: usize,
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<Step, StorageError> {
        let range =
            ScanRange { relation: self.relation, lo: position, hi: self.hi, reverse: false };
        let mut rows = 0;
        // Where it goes on when it has enough.
        let mut after: Option<Box<[u8]>> = None;
        let ended = scan::scan(
            &self.view.layers,
            range,
            self.reader(),
            None,
            &mut |key, version, value| {
                rows += 1;
                let flow = visit(Piece::Row { key, version, value });
                if flow.is_continue() && rows >= rows_max {
                    after = Some(successor(key).into());
                    return ControlFlow::Break(());
                }
                flow
            },
        )?;
        self.progress.rows += rows;
        Ok(match (after, ended) {
            (Some(after), _) => Step::At(Until::Key(after)),
            (None, ended) => Step::Ended(ended),
        })
    }

    /// The block of the base that a key is in, with the wanted columns; `None` where the base has
    /// what columns cannot show.
    fn scanned(
        &mut self,
        base: &BaseView,
        position: &[u8],
    ) -> Result<Option<ScannedBlock>, StorageError> {
        let is_complete = |it: Arc<Contents>| it.lacking(self.layout).is_empty();
        let block = match (base.blocks.find(self.relation, position), &self.progress.tests) {
            (Found::Block(block), None) => block,
            (Found::Block(block), _) if block.contents().is_some_and(is_complete) => block,
            (_, Some(tests)) => return self.passing_block(base, position, tests),
            // A flush is about to write in new ones.
            (Found::Gap(_), _) if self.view.layers.frozen.is_some() => return Ok(None),
            (Found::Gap(next), _) => return self.new_block(base, position, next.as_deref()),
        };
        let (lo, end) = (block.lo.clone(), Until::of(block.hi.as_deref()));
        let contents = self.completed(base, (&lo, &end), block.contents(), self.layout)?;
        Ok(contents.map(|contents| ScannedBlock { lo, end, contents }))
    }

    /// What is `there` of a block, with all columns of a layout. The cache gets those too.
    fn completed(
        &mut self,
        base: &BaseView,
        (lo, end): (&[u8], &Until),
        there: Option<Arc<Contents>>,
        layout: &RowLayout,
    ) -> Result<Option<Arc<Contents>>, StorageError> {
        let lacking =
            there.as_ref().map_or_else(|| layout.columns.clone(), |it| it.lacking(layout));
        if there.is_some() && lacking.is_empty() {
            return Ok(there);
        }
        let layout = layout.with_columns(lacking);
        let range = ScanRange { relation: self.relation, lo, hi: end.key(), reverse: false };
        let read = read(
            base,
            &self.view.transactions,
            range,
            (usize::MAX, usize::MAX),
            &layout,
            Sieve::default(),
        )?;
        let keeps = self.progress.keeps(base, &read);
        let mut all = match there.as_deref() {
            // The same state of the base has the same rows.
            Some(there) if there.rows() == read.contents.rows() && read.is_clean => there.clone(),
            None if read.is_clean => read.contents,
            _ => return Ok(None),
        };
        all.add(&layout, read.columns);
        let all = Arc::new(all);
        if keeps
            && let Found::Block(block) = base.blocks.find(self.relation, lo)
            && (&*block.lo, block.hi.as_deref()) == (lo, end.key())
        {
            block.hold(&all);
        }
        Ok(Some(all))
    }

    /// The keys of a block's rows.
    fn keys(
        &mut self,
        base: &BaseView,
        scanned: &ScannedBlock,
    ) -> Result<Option<ArrayRef>, StorageError> {
        if let Some(keys) = scanned.contents.column(self.layout, RowColumn::Key) {
            return Ok(Some(keys));
        }
        let (layout, there) =
            (self.layout.with_columns(vec![RowColumn::Key]), Arc::clone(&scanned.contents));
        let all = self.completed(base, (&scanned.lo, &scanned.end), Some(there), &layout)?;
        Ok(all.and_then(|all| all.column(&layout, RowColumn::Key)))
    }

    /// Makes a block of the rows from a key on, for the cache.
    fn new_block(
        &mut self,
        base: &BaseView,
        position: &[u8],
        next: Option<&[u8]>,
    ) -> Result<Option<ScannedBlock>, StorageError> {
        let (end, how) = (self.earlier(Until::of(next)), (self.progress.has_merged, usize::MAX));
        let (layout, read) = self.read_block(base, (position, &end), how, Sieve::default())?;
        let keeps = self.progress.keeps(base, &read);
        Ok(ScannedBlock::of((position, end), &layout, read).inspect(
            |ScannedBlock { end, contents, .. }| {
                if keeps && contents.rows() > base.blocks.block_rows() / KEPT_PART_MIN {
                    base.blocks.insert(self.relation, position, end.key(), contents);
                }
            },
        ))
    }

    /// Makes a block that may lack the rows which fail a test. Its keys cannot be added later.
    fn passing_block(
        &self,
        base: &BaseView,
        position: &[u8],
        tests: &[ColumnTest],
    ) -> Result<Option<ScannedBlock>, StorageError> {
        let rest = ScanRange { relation: self.relation, lo: position, hi: self.hi, reverse: false };
        let mut memory = Merge::of_memory(&self.view.layers, rest)?;
        let changed = (!memory.is_empty() && memory.next_key()?).then(|| memory.key());
        let (rows, all) = (base.blocks.block_rows(), Until::of(self.hi));
        // The rows before the next one of a memtable need no merging, and so no keys.
        let (end, how) = match changed {
            None => (all, (false, SIEVED_BLOCKS_MAX * rows)),
            Some(key) if key > position => {
                (Until::of(Some(key)), (false, SIEVED_BLOCKS_MAX * rows))
            }
            Some(_) => (all, (true, rows)),
        };
        let (layout, read) = self.read_block(base, (position, &end), how, Sieve::new(tests))?;
        Ok(ScannedBlock::of((position, end), &layout, read))
    }

    /// Also returns the columns that it has read.
    fn read_block(
        &self,
        base: &BaseView,
        (position, end): (&[u8], &Until),
        (with_keys, examined_max): (bool, usize),
        sieve: Sieve<'_>,
    ) -> Result<(RowLayout, Read), StorageError> {
        let range =
            ScanRange { relation: self.relation, lo: position, hi: end.key(), reverse: false };
        let keys = with_keys.then_some(RowColumn::Key);
        let layout =
            self.layout.with_columns(self.layout.columns.iter().copied().chain(keys).collect());
        let limits = (base.blocks.block_rows(), examined_max);
        let read = read(base, &self.view.transactions, range, limits, &layout, sieve)?;
        Ok((layout, read))
    }

    /// The wanted columns of a part of a block, with the memtables' rows, and how many rows there
    /// are; `None` when they must be read as rows.
    fn merged(
        &mut self,
        base: &BaseView,
        scanned: &ScannedBlock,
        position: &[u8],
        end: &Until,
    ) -> Result<Option<(Vec<ArrayRef>, usize)>, StorageError> {
        let contents = &*scanned.contents;
        if contents.newest > self.at {
            return Ok(None);
        }
        let mut columns = Vec::with_capacity(self.layout.columns.len());
        for column in &self.layout.columns {
            let Some(values) = contents.column(self.layout, *column) else { return Ok(None) };
            columns.push(values);
        }
        let range =
            ScanRange { relation: self.relation, lo: position, hi: end.key(), reverse: false };
        let layers: &Layers = &self.view.layers;
        let mut merge = Merge::of_memory(layers, range)?;
        self.progress.has_merged = !merge.is_empty();
        if merge.is_empty() && position == &*scanned.lo && *end == scanned.end {
            return Ok(Some((columns, contents.rows())));
        }
        let Some(keys) = self.keys(base, scanned)? else { return Ok(None) };
        let keys = keys.as_binary();
        let (from, to) =
            (row_at(keys, position), end.key().map_or(keys.len(), |it| row_at(keys, it)));
        if merge.is_empty() {
            let part = columns.iter().map(|values| values.slice(from, to - from)).collect();
            return Ok(Some((part, to - from)));
        }
        let mut overlay = Overlay::new(keys, contents.newest, self.layout, from);
        let mut reader = self.reader();
        while merge.next_key()? {
            if scan::decide(&mut merge, &mut reader, |version, at| overlay.take(&version, at))?
                .is_some()
            {
                return overlay.failure.map_or(Ok(None), |error| Err(malformed(layers, &error)));
            }
        }
        overlay.finish(&columns, to).map(Some).map_err(|error| malformed(layers, &error))
    }
}

/// The first row at or after a key.
fn row_at(keys: &BinaryArray, key: &[u8]) -> usize {
    let (mut from, mut to) = (0, keys.len());
    while from < to {
        let middle = from.midpoint(to);
        if keys.value(middle) < key { from = middle + 1 } else { to = middle }
    }
    from
}

/// Puts rows of memtables at their positions among a block's.
struct Overlay<'a> {
    /// The block's keys, and its newest version.
    keys: &'a BinaryArray,
    newest: Timestamp,
    /// The rows of the memtables.
    fresh: RowColumns,
    /// The rows in order: of the block (0) and of the memtables (1).
    order: Vec<(usize, usize)>,
    /// The block's first row that is not in order yet.
    next: usize,
    decided: usize,
    /// The stored size of the memtables' rows so far.
    bytes: usize,
    failure: Option<RowError>,
}

impl<'a> Overlay<'a> {
    fn new(keys: &'a BinaryArray, newest: Timestamp, layout: &RowLayout, from: usize) -> Self {
        let order = Vec::with_capacity(keys.len());
        Self {
            keys,
            newest,
            fresh: RowColumns::new(layout),
            order,
            next: from,
            decided: 0,
            bytes: 0,
            failure: None,
        }
    }

    /// Takes what the memtables say of a key; they come in order.
    fn take(&mut self, version: &Version<'_>, at: Timestamp) -> ControlFlow<()> {
        self.decided += 1;
        self.bytes += version.content.value.map_or(0, <[u8]>::len);
        if self.decided > OVERLAY_ROWS_MAX
            || self.bytes > BLOCK_BYTES
            || version.written <= self.newest
        {
            return ControlFlow::Break(());
        }
        let position = row_at(self.keys, version.key);
        self.order.extend((self.next..position).map(|row| (0, row)));
        let is_there = position < self.keys.len() && self.keys.value(position) == version.key;
        self.next = position + usize::from(is_there);
        if let Some(value) = version.content.value {
            self.order.push((1, self.fresh.rows()));
            if let Err(error) = self.fresh.append(version.key, at, value) {
                self.failure = Some(error);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    fn finish(
        mut self,
        columns: &[ArrayRef],
        to: usize,
    ) -> Result<(Vec<ArrayRef>, usize), RowError> {
        self.order.extend((self.next..to).map(|row| (0, row)));
        let (fresh, _) = self.fresh.finish()?;
        let merge = |(old, new): (&ArrayRef, &ArrayRef)| {
            interleave(&[old.as_ref(), new.as_ref()], &self.order)
        };
        let merged: Result<Vec<ArrayRef>, _> = columns.iter().zip(&fresh).map(merge).collect();
        Ok((merged.map_err(|_| RowError::Malformed("columns of another type"))?, self.order.len()))
    }
}

pub(super) fn corrupt(base: &BaseView, error: &RowError) -> StorageError {
    StorageError::malformed(&base.tables.store.path, error.to_string())
}

fn malformed(layers: &Layers, error: &RowError) -> StorageError {
    match &layers.base {
        Some(base) => corrupt(base, error),
        None => StorageError::malformed(Path::new(crate::directory::LOG), error.to_string()),
    }
}
