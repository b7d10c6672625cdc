//! The rows that an UPDATE, DELETE or MERGE changes, from the plan that finds them until they are
//! written.
//!
//! All rows are locked before any is written. In between, only their keys must stay in memory: the
//! values from the plan and the old rows from their owners go to files when the budget has no room
//! for them.

use std::ops::Range;
use std::vec::IntoIter;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, Timestamp};
use common::types::SqlType;
use functions::sizes::row_bytes;
use query::memory::{Extent, Reservation, SpillFile, Spool};
use rpc::worker_api::{LockMode, LockWait, LockedRow};
use schema::target_tree::TargetTree;
use txn::transaction::Transaction;

use crate::locks::lock_rows::lock_each_tree_row;
use crate::read::parts::Part;
use crate::result::stream::batch_rows;

/// What stays in memory of each row beside its key: its table, the handle of the key, its version,
/// and where its old values are.
const ROW_BYTES: usize = 96;
/// For fewer rows, spooling a batch costs more than its values.
const SMALL_ROWS: usize = 32;

/// Rows that a plan has found.
pub(crate) struct FoundRows {
    /// The table and the key of each.
    identities: Vec<(Oid, Bytes)>,
    versions: Vec<Timestamp>,
    /// The values of the first rows, if they came as values or in a small batch, and of all others.
    first: Vec<Vec<Datum>>,
    values: Spool,
    types: Vec<SqlType>,
    memory: Reservation,
}

/// A row that was locked is not the one that the plan saw.
pub(crate) struct Stale {
    pub is_deleted: bool,
    /// This transaction has changed it.
    pub is_own: bool,
}

/// These columns of the rows that `keep` names.
pub(crate) fn selected(
    batch: &RecordBatch,
    keep: Vec<bool>,
    columns: Range<usize>,
) -> Result<RecordBatch, Report> {
    let kept = batch
        .project(&columns.collect::<Vec<_>>())
        .and_then(|batch| filter_record_batch(&batch, &BooleanArray::from(keep)));
    kept.map_err(|error| query::errors::report(&error.into()))
}

impl FoundRows {
    /// None yet. Each will come with values of these types.
    pub(crate) fn new(types: Vec<SqlType>) -> Self {
        let memory = Reservation::new("the keys of the rows to change");
        Self {
            identities: Vec::new(),
            versions: Vec::new(),
            first: Vec::new(),
            values: Spool::default(),
            types,
            memory,
        }
    }

    /// Whether there are none.
    pub(crate) fn is_empty(&self) -> bool {
        self.identities.is_empty()
    }

    /// Adds the rows that begin with an identity and that `wanted` (given the row's index, table
    /// and key) says yes to. Their values are the columns from `values_at` on.
    pub(crate) fn add(
        &mut self,
        part: Part,
        values_at: usize,
        mut wanted: impl FnMut(&Part, usize, Oid, &Bytes) -> Result<bool, Report>,
    ) -> Result<(), Report> {
        let is_small = self.is_empty() && part.len() <= SMALL_ROWS;
        let (mut keep, mut bytes) = (vec![false; part.len()], 0);
        for (row, is_kept) in keep.iter_mut().enumerate() {
            common::tasks::interrupt::tick();
            let Some((table, key, version)) = part.identity(row, 0)? else { continue };
            if wanted(&part, row, table, &key)? {
                *is_kept = true;
                bytes += ROW_BYTES + key.len();
                self.identities.push((table, key));
                self.versions.push(version);
            }
        }
        self.memory.grow(bytes)?;
        if bytes == 0 || self.types.is_empty() {
            return Ok(());
        }
        let columns = values_at..values_at + self.types.len();
        match part {
            Part::Batch(batch) if !is_small => {
                return self.values.push(selected(&batch, keep, columns)?);
            }
            Part::Batch(_) => {
                for row in (0..keep.len()).filter(|row| keep[*row]) {
                    let cells = columns.clone().zip(&self.types);
                    let cells = cells.map(|(column, ty)| part.cell(row, column, *ty));
                    self.first.push(cells.collect::<Result<_, _>>()?);
                }
            }
            Part::Values(rows) => {
                for (mut row, _) in rows.into_iter().zip(keep).filter(|(_, is_kept)| *is_kept) {
                    row.truncate(columns.end);
                    row.drain(..columns.start);
                    self.first.push(row);
                }
            }
        }
        self.memory.grow(self.first.iter().map(|row| row_bytes(row)).sum())
    }

    /// Locks all of them. The locks stay when one is stale.
    pub(crate) async fn lock(
        self,
        transaction: &mut Transaction,
        targets: &TargetTree,
        mode: LockMode,
        wait: LockWait,
    ) -> Result<Result<LockedRows, Stale>, Report> {
        let mut old = vec![OldRow::Memory(Bytes::new()); self.identities.len()];
        let (old_memory, mut file, mut stale) =
            (Reservation::spillable("the old rows"), SpillFile::default(), None);
        let take = |at: usize, locked: LockedRow| {
            match locked.found() {
                Some(found) if found.version == self.versions[at] => {
                    old[at] = match old_memory.grow(found.row.len()) {
                        Ok(()) => OldRow::Memory(found.row),
                        Err(_) => OldRow::File(file.append(&found.row)?),
                    };
                }
                other => {
                    let is_own = other.as_ref().is_some_and(|row| row.version == Timestamp::MAX);
                    stale.get_or_insert(Stale { is_deleted: other.is_none(), is_own });
                }
            }
            Ok(())
        };
        lock_each_tree_row(transaction, targets, &self.identities, (mode, wait), take).await?;
        if let Some(stale) = stale {
            return Ok(Err(stale));
        }
        Ok(Ok(LockedRows {
            identities: self.identities.into_iter(),
            old: old.into_iter(),
            file,
            values: SpooledRows {
                read: self.first.into_iter(),
                ..SpooledRows::new(self.values, self.types)
            },
            _memory: [self.memory, old_memory],
        }))
    }
}

#[derive(Clone)]
enum OldRow {
    Memory(Bytes),
    File(Extent),
}

/// Rows that are locked, and are as the plan saw them.
pub(crate) struct LockedRows {
    identities: IntoIter<(Oid, Bytes)>,
    old: IntoIter<OldRow>,
    file: SpillFile,
    values: SpooledRows,
    _memory: [Reservation; 2],
}

/// One of them.
pub(crate) struct RowToChange {
    /// The table that it is in.
    pub table: Oid,
    pub key: Bytes,
    /// The stored row.
    pub old: Bytes,
    /// What the plan gave with it.
    pub values: Vec<Datum>,
}

impl LockedRows {
    /// The next row, in the plan's order.
    pub(crate) fn next_row(&mut self) -> Result<Option<RowToChange>, Report> {
        common::tasks::interrupt::tick();
        let Some(((table, key), old)) = self.identities.next().zip(self.old.next()) else {
            return Ok(None);
        };
        let old = match old {
            OldRow::Memory(row) => row,
            OldRow::File(extent) => self.file.read(extent)?.into(),
        };
        Ok(Some(RowToChange {
            table,
            key,
            old,
            values: self.values.next_row()?.unwrap_or_default(),
        }))
    }
}

/// The rows of a spool, as values.
pub(crate) struct SpooledRows {
    batches: Spool,
    types: Vec<SqlType>,
    read: IntoIter<Vec<Datum>>,
}

impl SpooledRows {
    /// Of batches with columns of these types.
    pub(crate) fn new(batches: Spool, types: Vec<SqlType>) -> Self {
        Self { batches, types, read: IntoIter::default() }
    }

    /// The next row.
    pub(crate) fn next_row(&mut self) -> Result<Option<Vec<Datum>>, Report> {
        loop {
            if let Some(row) = self.read.next() {
                return Ok(Some(row));
            }
            let Some(batch) = self.batches.pop()? else { return Ok(None) };
            let mut rows = Vec::new();
            batch_rows(&batch, &self.types, &mut rows)?;
            self.read = rows.into_iter();
        }
    }
}
