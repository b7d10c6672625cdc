//! The steps that read kept rows: those that an execution is given, and those of
//! [shared queries](logical::shared).
//!
//! A shared query runs only as far as its furthest reader has come. If other plans may read it too,
//! it runs to its end at the first read, and leaves its rows in the [`StatementRows`].

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;

use arrow::array::RecordBatch;
use batch::memory::KeptRows;
use common::error::Report;
use logical::relation::with_stack;
use logical::slots::Slot;
use parking_lot::Mutex;

use super::cursor::Cursor;
use super::frame::{Frame, Rows, batch_of};
use super::product::Product;
use super::{Run, Stop};
use crate::steps::SharedScan;

/// The rows of the shared queries that one attempt at a statement has run, by their ids. Copies
/// share them.
#[derive(Clone, Default)]
pub struct StatementRows(Arc<Mutex<BTreeMap<Slot, KeptRows>>>);

/// A shared query in one execution.
pub(super) struct Progress {
    rows: KeptRows,
    is_complete: bool,
    /// It is taken out while it works.
    cursor: Option<Box<Cursor>>,
}

/// Pairs the rows that ask with kept rows.
pub(super) struct KeptReading {
    input: Frame,
    /// The row of the input, and the kept row, that come next.
    outer: usize,
    inner: usize,
}

impl KeptReading {
    pub(super) fn new(input: Frame) -> Self {
        Self { input, outer: 0, inner: 0 }
    }

    pub(super) fn is_done(&self) -> bool {
        self.outer == self.input.len()
    }

    /// The next pairs. Unless the rows are complete, the next kept one must be there.
    fn next(
        &mut self,
        rows: &KeptRows,
        is_complete: bool,
        slots: &[Slot],
    ) -> Result<Product, Stop> {
        let batch = rows.starting_at(self.inner)?;
        let count = batch.as_ref().map_or(0, RecordBatch::num_rows);
        let is_last = is_complete && self.inner + count == rows.count();
        // Rows that are all in one batch are paired with the whole input at once.
        let end = if is_last && self.inner == 0 { self.input.len() } else { self.outer + 1 };
        let outer = self.input.slice(self.outer..end);
        (self.outer, self.inner) =
            if is_last { (end, 0) } else { (self.outer, self.inner + count) };
        let Some(batch) = batch else { return Ok(Product::default()) };
        let inner = slots.iter().copied().zip(batch.columns().iter().cloned());
        Ok(Product::crossed(outer, inner.collect(), count))
    }
}

impl Run<'_> {
    pub(super) fn given(
        &self,
        name: &str,
        slots: &[Slot],
        state: &mut KeptReading,
    ) -> Result<Product, Stop> {
        let rows = self.execution.bound.given(name);
        let rows = rows.ok_or_else(|| Report::internal("a plan lacks its given rows"))?;
        state.next(rows, true, slots)
    }

    pub(super) async fn shared_scan(
        &mut self,
        scan: &SharedScan,
        state: &mut KeptReading,
    ) -> Result<Product, Stop> {
        let statement = if scan.spans_plans { self.batches()?.statement_rows() } else { None };
        let progress = self.shared.queries.entry(scan.id).or_insert_with(|| {
            let known = statement.and_then(|all| all.0.lock().get(&scan.id).cloned());
            Progress {
                is_complete: known.is_some(),
                cursor: known.is_none().then(|| Box::new(Cursor::new(Frame::unit(1), None))),
                rows: known.unwrap_or_default(),
            }
        });
        let (rows, mut is_complete) = (progress.rows.clone(), progress.is_complete);
        if !is_complete && (statement.is_some() || state.inner == rows.count()) {
            let lost = || Report::internal("a shared query is read after it has failed");
            let mut cursor = progress.cursor.take().ok_or_else(lost)?;
            is_complete = self.compute_more(scan, &mut cursor, &rows).await?;
            while !is_complete && statement.is_some() {
                is_complete = self.compute_more(scan, &mut cursor, &rows).await?;
            }
            statement.inspect(|all| _ = all.0.lock().insert(scan.id, rows.clone()));
            let cursor = (!is_complete).then_some(cursor);
            self.shared
                .queries
                .insert(scan.id, Progress { rows: rows.clone(), is_complete, cursor });
        }
        state.next(&rows, is_complete, &scan.slots)
    }

    /// Adds the next frame of a shared query to its rows; returns whether they are complete.
    async fn compute_more(
        &mut self,
        scan: &SharedScan,
        cursor: &mut Cursor,
        rows: &KeptRows,
    ) -> Result<bool, Stop> {
        // Each link of a chain of shared queries is polled inside of its reader.
        let mut next = self.pull(&scan.rows.body, cursor);
        let frame = poll_fn(move |context| with_stack(|| next.as_mut().poll(context))).await?;
        if let Some(frame) = &frame {
            let of_frame = Rows { frame, seeds: &cursor.seeds };
            let columns = scan.rows.outputs.iter().map(|output| self.evaluate(output, of_frame));
            rows.push(batch_of(columns.collect::<Result<_, _>>()?, frame.len())?)?;
        }
        let is_complete = frame.is_none() || cursor.is_done(&scan.rows.body);
        if is_complete {
            rows.finish()?;
        }
        Ok(is_complete)
    }
}
