//! Reading a shard: one key in `get`, ranges in `scan`, and ranges as columns in `columns`.
//!
//! A shard's state is three layers: the active memtable, the one that a checkpoint is flushing (if
//! any), and the base. A memtable has a tree, and at times attached files. `stream` reads the
//! leaves of one of these, and `merge` joins them all.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{OwnWrites, RelationId, Timestamp, TransactionId};
use table_files::KeySpan;

use crate::base::{BaseView, Needs};
use crate::columns::RowLayout;
use crate::error::StorageError;
use crate::memtable::Memtable;
use crate::transactions::{Outcome, TransactionTable, Undone};
use crate::tree::{Leaf, Position, Seek};
use crate::version::compare_keys;

mod bounds;
mod changes;
mod column_block;
mod columns;
mod get;
mod merge;
mod scan;
mod sieve;
mod sizes;
mod skip;
mod stream;
#[cfg(test)]
mod tests;
mod versions;

pub use columns::{ColumnVisitor, Piece, Progress};
pub use sieve::ColumnTest;
pub use sizes::{SampledRow, Sampling};
pub use versions::History;

/// What a point get finds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadOutcome {
    /// No row at that snapshot.
    Missing,
    /// The row. Its version is its commit timestamp; [`Timestamp::MAX`] for the reader's own
    /// uncommitted one.
    Row { version: Timestamp, value: Bytes },
    /// A prepared transaction may or may not have changed the row by then: wait for its decision
    /// and read again.
    Undecided(TransactionId),
}

/// Which keys a scan visits: `lo..hi`, or to the relation's end without `hi`.
#[derive(Clone, Copy, Debug)]
pub struct ScanRange<'a> {
    pub relation: RelationId,
    pub lo: &'a [u8],
    pub hi: Option<&'a [u8]>,
    /// From the end to the beginning.
    pub reverse: bool,
}

impl<'a> ScanRange<'a> {
    fn is_empty(&self) -> bool {
        self.hi.is_some_and(|hi| hi <= self.lo)
    }

    fn keys(&self) -> KeySpan<'a> {
        KeySpan { lo: self.lo, hi: self.hi }
    }

    #[inline]
    fn ends_after(&self, key: &[u8]) -> bool {
        self.hi.is_none_or(|hi| compare_keys(key, hi).is_lt())
    }

    /// Whether the leaf in which it [starts](Self::start), at that rank, shows that its layer has
    /// nothing in it.
    #[inline]
    fn is_vacant_in(&self, leaf: &Leaf, rank: usize) -> bool {
        match self.hi {
            _ if self.reverse => rank > 0 && leaf.versions.is_below(rank - 1, self.lo),
            Some(hi) if rank < leaf.versions.len() => !leaf.versions.is_below(rank, hi),
            _ => {
                rank == leaf.versions.len()
                    && leaf.hi.as_ref().is_none_or(|next| !self.ends_after(&next.key))
            }
        }
    }

    /// Where a scan of it begins.
    fn start(&self) -> Seek<'a> {
        if self.reverse {
            Seek::Before(self.hi.map(Position::of))
        } else {
            Seek::At(Position::of(self.lo))
        }
    }

    /// What is left from `position` on, or in reverse below it.
    fn resumed_at(self, position: &'a [u8]) -> Self {
        if self.reverse {
            Self { hi: Some(position), ..self }
        } else {
            Self { lo: position, ..self }
        }
    }
}

/// Called with key, version and value of each row of a scan.
pub type Visitor<'a> = dyn FnMut(&[u8], Timestamp, &[u8]) -> ControlFlow<()> + 'a;

/// How a scan ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScanEnd {
    /// All rows were visited.
    Done,
    /// The visitor stopped it.
    Stopped,
    /// As [`ReadOutcome::Undecided`], for the key after the last visited one.
    Undecided(TransactionId),
}

/// The layers of a shard's state, newest first.
#[derive(Debug, Default)]
pub(crate) struct Layers {
    pub(crate) active: Arc<Memtable>,
    pub(crate) frozen: Option<Arc<Memtable>>,
    pub(crate) base: Option<Arc<BaseView>>,
}

impl Layers {
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Memtable> {
        std::iter::once(&*self.active).chain(self.frozen.as_deref())
    }
}

/// A shard's state for readers. It has everything that was applied before it was taken, and may
/// show later changes; the snapshot's timestamp is what makes reads consistent. Long-lived views
/// keep memory and disk space from being reused.
#[derive(Clone, Debug)]
pub struct View {
    pub(crate) layers: Arc<Layers>,
    pub(crate) transactions: Arc<TransactionTable>,
}

/// What one version is to a reader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Visibility {
    Skip,
    Visible(Timestamp),
    Undecided(TransactionId),
}

/// Decides which versions a reader sees.
struct Reader<'a> {
    transactions: &'a TransactionTable,
    at: Timestamp,
    own: Option<OwnWrites>,
    /// Where a key's versions begin that it may see.
    from: Timestamp,
    /// The last transaction that was looked up: neighbours are often of the same one.
    last: Option<(TransactionId, Outcome, Undone)>,
}

impl<'a> Reader<'a> {
    fn new(transactions: &'a TransactionTable, at: Timestamp, own: Option<OwnWrites>) -> Self {
        let from = own.map_or(at, |own| own.up_to.max(at));
        Self { transactions, at, own, from, last: None }
    }

    #[inline]
    fn judge(&mut self, written: Timestamp, tag: Option<TransactionId>) -> Visibility {
        match tag {
            None if written > self.at => Visibility::Skip,
            None => Visibility::Visible(written),
            Some(transaction) => self.judge_tagged(written, transaction),
        }
    }

    fn judge_tagged(&mut self, written: Timestamp, transaction: TransactionId) -> Visibility {
        let own = self.own.filter(|own| own.transaction == transaction);
        // A tagged version commits after it was written, so the snapshot bounds both.
        if written > own.map_or(self.at, |own| own.up_to) {
            return Visibility::Skip;
        }
        if self.last.as_ref().is_none_or(|last| last.0 != transaction) {
            let (outcome, undone) = self.transactions.outcome(transaction);
            self.last = Some((transaction, outcome, undone));
        }
        let Some((_, outcome, undone)) = &self.last else { return Visibility::Skip };
        if undone.span_of(written).is_some() {
            return Visibility::Skip;
        }
        if own.is_some() {
            return Visibility::Visible(Timestamp::MAX);
        }
        match *outcome {
            Outcome::Committed(at) if at <= self.at => Visibility::Visible(at),
            Outcome::Prepared(at) if at <= self.at => Visibility::Undecided(transaction),
            Outcome::Committed(_) | Outcome::Prepared(_) | Outcome::Absent => Visibility::Skip,
        }
    }
}

impl View {
    /// The row of a key at snapshot `at`, with the reader's own writes.
    pub fn get(
        &self,
        relation: RelationId,
        key: &[u8],
        at: Timestamp,
        own: Option<OwnWrites>,
    ) -> Result<ReadOutcome, StorageError> {
        get::get(&self.layers, relation, key, &mut Reader::new(&self.transactions, at, own))
    }

    /// When an undecided transaction last wrote or deleted a key, unless that was undone.
    pub fn intent(
        &self,
        relation: RelationId,
        key: &[u8],
        transaction: TransactionId,
    ) -> Result<Option<Timestamp>, StorageError> {
        let own = Some(OwnWrites::all(transaction));
        let mut reader = Reader::new(&self.transactions, Timestamp::MIN, own);
        Ok(get::find(&self.layers, relation, key, &mut reader)?.map(|found| found.written))
    }

    /// Calls `visit` with key, version and value of each row of the range that is visible as for
    /// [`Self::get`], in order of keys. After [`ScanEnd::Undecided`] or [`ScanEnd::Stopped`] the
    /// caller goes on with the range past (in reverse: before) the last key that it was given.
    pub fn scan(
        &self,
        range: ScanRange<'_>,
        at: Timestamp,
        own: Option<OwnWrites>,
        visit: &mut Visitor<'_>,
    ) -> Result<ScanEnd, StorageError> {
        let reader = Reader::new(&self.transactions, at, own);
        scan::scan(&self.layers, range, reader, None, visit)
    }

    /// As [`Self::scan`] without own writes. The stored columns that `layout` does not want may
    /// read as NULL.
    pub fn scan_projected(
        &self,
        range: ScanRange<'_>,
        at: Timestamp,
        layout: &RowLayout,
        visit: &mut Visitor<'_>,
    ) -> Result<ScanEnd, StorageError> {
        let needs = Needs { runs: None, columns: Some(&layout.projection()) };
        let reader = Reader::new(&self.transactions, at, None);
        scan::scan(&self.layers, range, reader, Some(&needs), visit)
    }

    /// As [`Self::scan`], forward, with columns where the base has (or now gets) them and rows
    /// elsewhere; see [`Piece`]. `progress` is handed from call to call of one scan.
    pub fn scan_columns(
        &self,
        range: ScanRange<'_>,
        (at, own): (Timestamp, Option<OwnWrites>),
        layout: &RowLayout,
        progress: &mut Progress,
        visit: &mut ColumnVisitor<'_>,
    ) -> Result<ScanEnd, StorageError> {
        let mut scan = columns::ColumnScan {
            view: self,
            relation: range.relation,
            hi: range.hi,
            at,
            own,
            layout,
            progress,
        };
        scan.run(range.lo, visit)
    }
}

impl View {
    /// Whether a transaction other than `own` has committed a change to the range's keys after
    /// `since`, or has prepared one.
    pub fn has_changed(
        &self,
        range: ScanRange<'_>,
        since: Timestamp,
        own: TransactionId,
    ) -> Result<bool, StorageError> {
        changes::has_changed(&self.layers, &self.transactions, range, since, own)
    }

    /// Whether anything of a relation may be stored, visible or not: deleted rows count.
    pub fn may_have_versions(&self, relation: RelationId) -> bool {
        let all = ScanRange { relation, lo: &[], hi: None, reverse: false };
        let in_base = |base: &BaseView| base.runs(relation).is_some();
        let layers = &*self.layers;
        !merge::Merge::of_memory(layers, all).is_ok_and(|merge| merge.is_empty())
            || layers.base.as_deref().is_some_and(in_base)
    }
}
