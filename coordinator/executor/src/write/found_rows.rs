//! The rows that an UPDATE, DELETE or MERGE changes, from the plan that finds them until they are
//! written.
//!
//! Unless the plan is [paced](crate::read::source), all rows are locked before any is written. In
//! between, only their keys must stay in memory: the values from the plan and the old rows from
//! their owners go to files when the budget has no room for them.
//!
//! A row is locked FOR UPDATE if it is deleted or the plan changes a unique key of it. Otherwise
//! others may go on to reference it, until a trigger or a generated column changes such a key after
//! all ([`HeldRow::mode`]).

use std::ops::Range;
use std::vec::IntoIter;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use batch::memory::{Extent, Reservation, SpillFile, Spool};
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, Timestamp};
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
    modes: Vec<LockMode>,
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

impl FoundRows {
    /// None yet. Each will come with values of these types.
    pub(crate) fn new(types: Vec<SqlType>) -> Self {
        let memory = Reservation::new("the keys of the rows to change");
        Self {
            identities: Vec::new(),
            versions: Vec::new(),
            modes: Vec::new(),
            first: Vec::new(),
            values: Spool::default(),
            types,
            memory,
        }
    }

    fn is_empty(&self) -> bool {
        self.identities.is_empty()
    }

    /// Adds the rows that begin with an identity and that `wanted` (given the row's index, table
    /// and key) has a lock mode for. Their values are the columns from `values_at` on.
    pub(crate) fn add(
        &mut self,
        part: Part,
        values_at: usize,
        mut wanted: impl FnMut(&Part, usize, Oid, &Bytes) -> Result<Option<LockMode>, Report>,
    ) -> Result<(), Report> {
        let is_small = self.is_empty() && part.len() <= SMALL_ROWS;
        let (mut keep, mut bytes) = (vec![false; part.len()], 0);
        for (row, is_kept) in keep.iter_mut().enumerate() {
            common::tasks::interrupt::tick();
            let Some((table, key, version)) = part.identity(row, 0)? else { continue };
            if let Some(mode) = wanted(&part, row, table, &key)? {
                *is_kept = true;
                bytes += ROW_BYTES + key.len();
                self.identities.push((table, key));
                self.versions.push(version);
                self.modes.push(mode);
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

    /// Locks all of them, to be `updated` or `deleted`.
    pub(crate) async fn lock(
        self,
        session: &mut SessionState,
        unsent: &mut Unsent,
        targets: &TargetTree,
        action: &str,
    ) -> Result<LockedRows, Report> {
        let mut old = vec![OldRow::Missing; self.identities.len()];
        let (old_memory, mut file) = (Reservation::spillable("the old rows"), SpillFile::default());
        let wait = session.lock_wait();
        for mode in [LockMode::ForUpdate, LockMode::ForNoKeyUpdate] {
            if !self.modes.contains(&mode) {
                continue;
            }
            let is_all = self.modes.iter().all(|own| *own == mode);
            let chosen = |at: &usize| !is_all && self.modes[*at] == mode;
            let chosen: Vec<usize> = (0..self.modes.len()).filter(chosen).collect();
            let some: Vec<_> = chosen.iter().map(|at| self.identities[*at].clone()).collect();
            let take = |at: usize, locked: LockedRow| {
                let at = if is_all { at } else { chosen[at] };
                old[at] = match locked.found() {
                    None => OldRow::Missing,
                    Some(found) if found.version != self.versions[at] => OldRow::Changed,
                    Some(found) => match old_memory.grow(found.row.len()) {
                        Ok(()) => OldRow::Memory(found.row),
                        Err(_) => OldRow::File(file.append(&found.row)?),
                    },
                };
                Ok(())
            };
            let (transaction, rows) =
                (unsent.transaction(session).await?, if is_all { &self.identities } else { &some });
            lock_each_tree_row(transaction, targets, rows, (mode, wait), take).await?;
        }
        // A row that is not as the plan saw it was changed by the statement's own functions, or
        // else by another transaction.
        for ((table, key), old) in self.identities.iter().zip(&old) {
            if matches!(old, OldRow::Missing | OldRow::Changed) {
                unsent.require_unchanged(&targets.member(*table)?.target, key, action)?;
                unsent.row_changed(session, matches!(old, OldRow::Missing))?;
            }
        }
        Ok(LockedRows {
            identities: self.identities.into_iter(),
            modes: self.modes.into_iter(),
            old: old.into_iter(),
            file,
            values: SpooledRows {
                read: self.first.into_iter(),
                ..SpooledRows::new(self.values, self.types)
            },
            _memory: [self.memory, old_memory],
        })
    }
}

/// What the lock of a row has found.
#[derive(Clone)]
enum OldRow {
    Missing,
    Changed,
    Memory(Bytes),
    File(Extent),
}

/// Rows that are locked.
pub(crate) struct LockedRows {
    identities: IntoIter<(Oid, Bytes)>,
    modes: IntoIter<LockMode>,
    old: IntoIter<OldRow>,
    file: SpillFile,
    values: SpooledRows,
    _memory: [Reservation; 2],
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
        loop {
            common::tasks::interrupt::tick();
            let next = self.identities.next().zip(self.modes.next()).zip(self.old.next());
            let Some((((table, key), mode), old)) = next else { return Ok(None) };
            let values = self.values.next_row()?.unwrap_or_default();
            let old = match old {
                OldRow::Missing | OldRow::Changed => continue,
                OldRow::Memory(row) => row,
                OldRow::File(extent) => self.file.read(extent)?.into(),
            };
            return Ok(Some(RowToChange { table, key, mode, old, values }));
        }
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
