//! The visitor that receives a scan's rows, index entries and cached columns from the storage.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use arrow::array::{ArrayRef, RecordBatch};
use bytes::Bytes;
use common::ids::{OwnWrites, RelationId, Timestamp, TransactionId};
use storage::{Piece, ReadOutcome, View};

use super::columns::Columns;
use super::{BATCH_ROWS, is_enough};
use crate::error::{Result, WorkerError};
use crate::index::entries::stored_key;
use crate::read::is_other_row;

/// Takes the rows of one call of [`View::scan`].
pub(super) struct Visit<'a> {
    pub(super) view: &'a View,
    pub(super) table: RelationId,
    pub(super) at: Timestamp,
    pub(super) own: Option<OwnWrites>,
    pub(super) limit: usize,
    pub(super) columns: &'a mut Columns,
    pub(super) ready: &'a mut VecDeque<RecordBatch>,
    pub(super) last: &'a mut Vec<u8>,
    /// Where the scan goes on, when the last that came were columns.
    pub(super) next: Option<Bytes>,
    pub(super) bytes_max: usize,
    pub(super) visited: usize,
    pub(super) taken: usize,
    pub(super) undecided: Option<TransactionId>,
    pub(super) failure: Option<WorkerError>,
}

impl Visit<'_> {
    #[inline]
    pub(super) fn piece(&mut self, piece: Piece<'_>) -> ControlFlow<()> {
        match piece {
            Piece::Row { key, version, value } => {
                self.next = None;
                self.row(key, version, value)
            }
            Piece::Columns { columns, rows, next } => match self.batches(columns, rows) {
                Ok(()) => {
                    self.taken += rows;
                    self.next = Some(Bytes::copy_from_slice(next));
                    // The rows before are a batch of their own now.
                    self.limit = self.taken + BATCH_ROWS;
                    if is_enough(self.ready, self.bytes_max) {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                }
                Err(error) => {
                    self.failure = Some(error);
                    ControlFlow::Break(())
                }
            },
        }
    }

    /// Takes columns after the rows that were collected.
    fn batches(&mut self, columns: Vec<ArrayRef>, rows: usize) -> Result<()> {
        if self.columns.rows() > 0 {
            let batch = self.columns.finish()?;
            self.ready.push_back(batch);
        }
        let batch = self.columns.batch(columns, rows)?;
        self.ready.push_back(batch);
        Ok(())
    }

    #[inline]
    pub(super) fn row(&mut self, key: &[u8], version: Timestamp, row: &[u8]) -> ControlFlow<()> {
        if let Err(error) = self.columns.append(key, version, row) {
            self.failure = Some(error);
            return ControlFlow::Break(());
        }
        self.taken += 1;
        self.pass(key)
    }

    fn pass(&mut self, key: &[u8]) -> ControlFlow<()> {
        self.visited += 1;
        self.last.clear();
        self.last.extend_from_slice(key);
        if self.taken < self.limit && self.columns.bytes <= self.bytes_max {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    /// An index entry: the row is read beside it.
    pub(super) fn entry(
        &mut self,
        entry_key: &[u8],
        entry_version: Timestamp,
        entry: &[u8],
    ) -> ControlFlow<()> {
        let found = stored_key(entry).and_then(|key| {
            let row = self.view.get(self.table, key, self.at, self.own)?;
            let version = match &row {
                ReadOutcome::Row { version, .. } => *version,
                // The reader may have deleted the other row again.
                ReadOutcome::Missing => Timestamp::MAX,
                ReadOutcome::Undecided(_) => return Ok((key, row)),
            };
            if is_other_row(self.view, (self.table, key), self.at, (entry_version, version))? {
                return Err(WorkerError::HiddenRow);
            }
            Ok((key, row))
        });
        match found {
            Err(error) => {
                self.failure = Some(error);
                ControlFlow::Break(())
            }
            Ok((_, ReadOutcome::Undecided(transaction))) => {
                self.undecided = Some(transaction);
                ControlFlow::Break(())
            }
            Ok((_, ReadOutcome::Missing)) => self.pass(entry_key),
            Ok((key, ReadOutcome::Row { version, value })) => {
                if let Err(error) = self.columns.append(key, version, &value) {
                    self.failure = Some(error);
                    return ControlFlow::Break(());
                }
                self.taken += 1;
                self.pass(entry_key)
            }
        }
    }
}
