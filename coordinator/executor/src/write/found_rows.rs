//! The rows that an UPDATE, DELETE or MERGE changes, from the plan that finds them until they are
//! written.
//!
//! Unless the plan is [paced](crate::read::source), all rows are locked before any is written.
//! Their keys are sorted into the order of locks, and the old rows that the owners answer are
//! sorted back into the plan's order, where they meet the values from the plan. All of that goes to
//! files when the budget has no room for it.
//!
//! A row is locked FOR UPDATE if it is deleted or the plan changes a unique key of it. Otherwise
//! others may go on to reference it, until a trigger or a generated column changes such a key after
//! all ([`HeldRow::mode`]).

use std::ops::Range;
use std::vec::IntoIter;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use batch::memory::{Reservation, Spool, batch_bytes};
use batch::sorter::{Sorted, Sorter};
use bytes::{Buf, Bytes};
use common::datum::Datum;
use common::error::Report;
use common::ids::{GroupId, Oid, PartitionId, Timestamp};
use common::types::SqlType;
use compiler::bound::ROW_IDENTITY;
use functions::sizes::row_bytes;
use rpc::worker_api::{LockMode, LockedRow};
use schema::target_tree::{Member, TargetTree};

use crate::locks::lock_rows::lock_each_tree_row;
use crate::read::parts::Part;
use crate::result::stream::batch_rows;
use crate::session::SessionState;
use crate::write::unsent::Unsent;

/// What a row takes beside its key while it is being locked.
const ROW_BYTES: usize = 96;
/// The modes of the rows' locks, in the order in which they are taken.
const MODES: [LockMode; 2] = [LockMode::ForUpdate, LockMode::ForNoKeyUpdate];
/// For fewer rows, spooling a batch costs more than its values.
const SMALL_ROWS: usize = 32;

/// Rows that a plan has found.
pub(crate) struct FoundRows<'a> {
    targets: &'a TargetTree,
    /// By the index of the mode, the table, the group, the partition and the key. The value is the
    /// row's number in the plan's order, and its version.
    keys: Sorter,
    count: u64,
    /// The values of the first rows, if they came as values or in a small batch, and of all others.
    first: Vec<Vec<Datum>>,
    values: Spool,
    types: Vec<SqlType>,
    memory: Reservation,
}

/// The unique keys whose columns a statement assigns.
pub(crate) struct AssignedKeys<'a> {
    targets: &'a TargetTree,
    /// The types of the named table's visible columns.
    visible: &'a [SqlType],
    /// For each of the targets, the positions among these that belong to a unique key there.
    columns: Vec<Vec<usize>>,
}

impl<'a> AssignedKeys<'a> {
    pub(crate) fn new(targets: &'a TargetTree, visible: &'a [SqlType], assigned: &[usize]) -> Self {
        let keys_of = |member: &Member| {
            let is_key = |at: &usize| {
                let own = member.positions_of(&[*at]);
                member.target.assigned_keys(own.into_iter()).next().is_some()
            };
            assigned.iter().copied().filter(is_key).collect()
        };
        Self { targets, visible, columns: targets.members().iter().map(keys_of).collect() }
    }

    /// How a row of a plan is locked for its update. Its old columns follow its identity, and its
    /// new ones begin at `new_at`.
    pub(crate) fn lock_mode(
        &self,
        part: &Part,
        row: usize,
        table: Oid,
        new_at: usize,
    ) -> Result<LockMode, Report> {
        for &at in &self.columns[self.targets.position(table)?] {
            let cell = |first: usize| part.cell(row, first + at, self.visible[at]);
            if !cell(ROW_IDENTITY)?.is_identical(&cell(new_at)?) {
                return Ok(LockMode::ForUpdate);
            }
        }
        Ok(LockMode::ForNoKeyUpdate)
    }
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
    kept.map_err(|error| batch::errors::report(&error.into()))
}

impl<'a> FoundRows<'a> {
    /// None yet. Each will come with values of these types.
    pub(crate) fn new(targets: &'a TargetTree, types: Vec<SqlType>) -> Self {
        Self {
            targets,
            keys: Sorter::new("the keys of the rows to change"),
            count: 0,
            first: Vec::new(),
            values: Spool::default(),
            types,
            memory: Reservation::new("the rows to change"),
        }
    }

    /// Adds the rows that begin with an identity and that `wanted` (given the row's index, table
    /// and key) has a lock mode for. Their values are the columns from `values_at` on.
    pub(crate) fn add(
        &mut self,
        part: Part,
        values_at: usize,
        mut wanted: impl FnMut(&Part, usize, Oid, &Bytes) -> Result<Option<LockMode>, Report>,
    ) -> Result<(), Report> {
        let count_before = self.count;
        let is_small = count_before == 0 && part.len() <= SMALL_ROWS;
        let mut keep = vec![false; part.len()];
        for (row, is_kept) in keep.iter_mut().enumerate() {
            common::tasks::interrupt::tick();
            let Some((table, key, version)) = part.identity(row, 0)? else { continue };
            if let Some(mode) = wanted(&part, row, table, &key)? {
                *is_kept = true;
                self.add_key((table, &key), version, mode)?;
            }
        }
        if self.count == count_before || self.types.is_empty() {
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

    fn add_key(
        &mut self,
        (table, key): (Oid, &[u8]),
        version: Timestamp,
        mode: LockMode,
    ) -> Result<(), Report> {
        let (group, partition) = self.targets.member(table)?.target.destination().route(key);
        let (table, group) = (table.0.to_be_bytes(), group.0.to_be_bytes());
        let mode = [u8::from(mode != MODES[0])];
        let order: [&[u8]; 5] = [&mode, &table, &group, &partition.id.0.to_be_bytes(), key];
        self.keys.push(&order, &[&self.count.to_be_bytes(), &version.0.to_be_bytes()])?;
        self.count += 1;
        Ok(())
    }

    /// Locks all of them, to be `updated` or `deleted`.
    pub(crate) async fn lock(
        self,
        session: &mut SessionState,
        unsent: &mut Unsent,
        action: &str,
    ) -> Result<LockedRows, Report> {
        // Both are sorted by the rows' numbers.
        let (mut old, mut changed) = (Sorter::new("the old rows"), Sorter::new("changed rows"));
        let (mut keys, wait) = (self.keys.sorted()?, session.lock_wait());
        let mut next = keys.next_record()?;
        while let Some(mode) = next.as_ref().map(|(order, _)| order[0]) {
            let (mut rows, mut seen, mut bytes) = (Vec::new(), Vec::new(), 0);
            while bytes < batch_bytes()
                && let Some((mut order, mut value)) = next.take_if(|(order, _)| order[0] == mode)
            {
                order.advance(1);
                let table = Oid(order.get_u32());
                order.advance(size_of::<GroupId>() + size_of::<PartitionId>());
                bytes += ROW_BYTES + order.len();
                rows.push((table, order));
                seen.push((value.get_u64(), Timestamp(value.get_u64())));
                next = keys.next_record()?;
            }
            let take = |at: usize, locked: LockedRow| {
                let ((table, key), (number, version)) = (&rows[at], seen[at]);
                let (number, table) = (number.to_be_bytes(), table.0.to_be_bytes());
                match locked.found() {
                    Some(found) if found.version == version => {
                        old.push(&[&number, &table, &[mode], key], &[&found.row])
                    }
                    found => changed.push(&[&number, &table, &[found.is_none().into()], key], &[]),
                }
            };
            let (transaction, how) =
                (unsent.transaction(session).await?, (MODES[usize::from(mode)], wait));
            lock_each_tree_row(transaction, self.targets, &rows, how, take).await?;
        }
        drop(keys);
        // A row that is not as the plan saw it was changed by the statement's own functions, or
        // else by another transaction.
        let mut changed = changed.sorted()?;
        while let Some((mut key, _)) = changed.next_record()? {
            let (_, table, is_missing) = take_header(&mut key);
            unsent.require_unchanged(&self.targets.member(table)?.target, &key, action)?;
            unsent.row_changed(session, is_missing != 0)?;
        }
        Ok(LockedRows {
            old: old.sorted()?,
            values: SpooledRows {
                read: self.first.into_iter(),
                ..SpooledRows::new(self.values, self.types)
            },
            values_read: 0,
            _memory: self.memory,
        })
    }
}

/// Takes the number of a locked row, its table and one more byte from the front of its key.
fn take_header(key: &mut Bytes) -> (u64, Oid, u8) {
    (key.get_u64(), Oid(key.get_u32()), key.get_u8())
}

/// Rows that are locked.
pub(crate) struct LockedRows {
    old: Sorted,
    values: SpooledRows,
    values_read: u64,
    _memory: Reservation,
}

/// One of them, which is as the plan saw it.
pub(crate) struct RowToChange {
    /// The table that it is in.
    pub table: Oid,
    pub key: Bytes,
    pub mode: LockMode,
    /// The stored row.
    pub old: Bytes,
    /// What the plan gave with it.
    pub values: Vec<Datum>,
}

/// A locked row while it is changed.
pub(crate) struct HeldRow<'a> {
    pub key: Bytes,
    pub stored: &'a [Datum],
    /// How it is locked. The lock is raised if its unique keys change after all.
    pub mode: LockMode,
    /// What is done to it, in the words of [`Unsent::require_unchanged`].
    pub action: &'static str,
}

impl LockedRows {
    /// The next row, in the plan's order. Only a void attempt has rows that are passed over.
    pub(crate) fn next_row(&mut self) -> Result<Option<RowToChange>, Report> {
        let Some((mut key, old)) = self.old.next_record()? else { return Ok(None) };
        let (number, table, mode) = take_header(&mut key);
        let mut values = Vec::new();
        while self.values_read <= number {
            values = self.values.next_row()?.unwrap_or_default();
            self.values_read += 1;
        }
        // The key outlives the old rows that it shares its memory with.
        let key = Bytes::copy_from_slice(&key);
        Ok(Some(RowToChange { table, key, mode: MODES[usize::from(mode)], old, values }))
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
