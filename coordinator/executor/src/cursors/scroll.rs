//! The rows of a cursor, and its position among them.
//!
//! Rows are numbered from 1. A cursor is before the first (0), on one, or after the last. Rows come
//! from a stream; those that were passed are kept as far as the cursor may go back to them
//! ([`Scroll`]).

use arrow::array::{RecordBatch, UInt64Array};
use arrow::compute::take_record_batch;
use common::error::Report;
use common::sqlstate::SqlState;
use futures::StreamExt;

use super::digest::Digest;
use super::paced::{PacedRows, followed};
use super::reopening::Reopening;
use super::spool::KeptBatches;
use crate::result::stream::ResultStream;

/// Whether a cursor goes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scroll {
    /// NO SCROLL: passed rows are let go.
    Never,
    /// Neither SCROLL nor NO SCROLL: passed rows are kept as long as they take little memory.
    WhileKept,
    /// SCROLL: all passed rows are kept, in a file when they are many.
    Always,
}

/// The rows.
pub struct ScrollRows {
    scroll: Scroll,
    source: Option<ResultStream>,
    /// The rows after those of the source. They must be appended before the cursor moves to them.
    pub(super) paced: Option<Box<PacedRows>>,
    /// Of a cursor that has not moved yet, or whose later readers may have other rows.
    pub(super) reopening: Option<Box<Reopening>>,
    /// Of the rows that have arrived, if they may be compared with those of another reader.
    pub(super) digest: Option<Digest>,
    kept: KeptBatches,
    /// The row where the cursor stands.
    at: u64,
}

impl ScrollRows {
    /// The rows of a stream, the first of which has the number after `passed`: the others have gone
    /// out already.
    pub fn new(source: ResultStream, scroll: Scroll, passed: u64) -> Self {
        let kept = KeptBatches::new(passed);
        let source = Some(source);
        Self { scroll, source, paced: None, reopening: None, digest: None, kept, at: passed }
    }

    /// The same with rows that are computed when they are asked for.
    #[must_use]
    pub fn with_rest(self, paced: Option<Box<PacedRows>>) -> Self {
        Self { paced, ..self }
    }

    pub(super) fn append(&mut self, rows: Option<ResultStream>) {
        self.source = Some(followed(self.source.take(), rows));
    }

    /// Whether they go back.
    pub fn scroll(&self) -> Scroll {
        self.scroll
    }

    /// The number of the cursor's current row: 0 before the first, the row count plus one after the
    /// last.
    pub fn at(&self) -> u64 {
        self.at
    }

    /// Whether the cursor stands after the last row.
    pub(super) fn is_past_end(&self) -> bool {
        self.at > self.kept.arrived()
    }

    /// The cursor's current row; `None` before the first and after the last.
    pub async fn current(&mut self) -> Result<Option<(RecordBatch, usize)>, Report> {
        if self.at == 0 || self.at > self.kept.arrived() {
            Ok(None)
        } else {
            self.find(self.at).await
        }
    }

    /// The next rows, at most `limit`; `None` at the end, which leaves the cursor after the last
    /// row.
    pub async fn forward(&mut self, limit: u64) -> Result<Option<RecordBatch>, Report> {
        let Some((batch, offset)) = self.find(self.at + 1).await? else {
            self.at = self.kept.arrived() + 1;
            return Ok(None);
        };
        let count = (batch.num_rows() - offset).min(usize::try_from(limit).unwrap_or(usize::MAX));
        self.at += count as u64;
        Ok(Some(batch.slice(offset, count)))
    }

    /// The rows before, backwards, at most `limit`; `None` before the first, where the cursor then
    /// stands.
    pub(crate) async fn backward(&mut self, limit: u64) -> Result<Option<RecordBatch>, Report> {
        self.check_backward()?;
        if self.at <= 1 {
            self.at = 0;
            return Ok(None);
        }
        let Some((batch, offset)) = self.find(self.at - 1).await? else { return Ok(None) };
        let count = (offset as u64 + 1).min(limit);
        self.at -= count;
        let positions = UInt64Array::from_iter_values((0..count).map(|back| offset as u64 - back));
        take_record_batch(&batch, &positions).map(Some).map_err(|e| Report::internal(e.to_string()))
    }

    /// Moves the cursor to a row, or after the last if there is no such row.
    pub(crate) async fn go_to(&mut self, row: u64) -> Result<(), Report> {
        if row < self.at {
            self.check_backward()?;
            self.at = row;
        }
        while self.at < row && self.forward(row - self.at).await?.is_some() {}
        Ok(())
    }

    /// One row back, to show the current one again.
    pub(crate) fn step_back(&mut self) {
        self.at = self.at.saturating_sub(1);
    }

    /// Reads to the end; answers how many rows there are.
    pub async fn count(&mut self) -> Result<u64, Report> {
        while self.arrive().await? {}
        Ok(self.kept.arrived())
    }

    /// Reads all rows now, and keeps those that the cursor may still show.
    pub(crate) async fn read_all(&mut self) -> Result<(), Report> {
        if self.scroll == Scroll::WhileKept && self.kept.begins_at() > 1 {
            self.scroll = Scroll::Never;
        }
        self.kept.keep_all();
        while self.arrive().await? {}
        self.source = None;
        Ok(())
    }

    /// 55000 for a cursor that goes forward only.
    pub(crate) fn check_backward(&self) -> Result<(), Report> {
        if self.scroll == Scroll::Never { Err(forward_only()) } else { Ok(()) }
    }

    /// A row's batch, and its index in it; `None` if there is no such row.
    async fn find(&mut self, row: u64) -> Result<Option<(RecordBatch, usize)>, Report> {
        while row > self.kept.arrived() {
            if !self.arrive().await? {
                return Ok(None);
            }
        }
        if row < self.kept.begins_at() {
            return Err(forward_only());
        }
        self.kept.find(row).map(Some)
    }

    /// Takes a batch from the source; answers whether there was one.
    async fn arrive(&mut self) -> Result<bool, Report> {
        let Some(source) = &mut self.source else { return Ok(false) };
        loop {
            match source.next().await.transpose() {
                Ok(Some(batch)) if batch.num_rows() == 0 => {}
                Ok(Some(batch)) => {
                    self.digest = self.digest.and_then(|digest| digest.with(&batch));
                    self.kept.push(batch, self.scroll, self.at)?;
                    return Ok(true);
                }
                Ok(None) => {
                    self.source = None;
                    return Ok(false);
                }
                Err(error) => {
                    self.source = None;
                    return Err(error);
                }
            }
        }
    }
}

fn forward_only() -> Report {
    Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
        .with_hint("Declare it with SCROLL option to enable backward scan.")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{AsArray, Int64Array};
    use arrow::datatypes::{DataType, Field, Int64Type, Schema};

    use super::*;

    fn rows(scroll: Scroll, batches: &[std::ops::Range<i64>]) -> ScrollRows {
        let schema = Arc::new(Schema::new(vec![Field::new("n", DataType::Int64, false)]));
        let batch = |range: std::ops::Range<i64>| {
            Ok(RecordBatch::try_new(
                Arc::clone(&schema),
                vec![Arc::new(Int64Array::from_iter_values(range))],
            )
            .unwrap())
        };
        let batches: Vec<Result<RecordBatch, Report>> =
            batches.iter().cloned().map(batch).collect();
        ScrollRows::new(Box::pin(futures::stream::iter(batches)), scroll, 0)
    }

    fn values(batch: Option<RecordBatch>) -> Vec<i64> {
        batch
            .map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec())
            .unwrap_or_default()
    }

    #[tokio::test]
    async fn walks_both_ways_over_batches() {
        let mut rows = rows(Scroll::Always, &[1..4, 4..4, 4..6]);
        assert_eq!(values(rows.forward(2).await.unwrap()), [1, 2]);
        assert_eq!(values(rows.forward(9).await.unwrap()), [3]);
        assert_eq!(values(rows.forward(9).await.unwrap()), [4, 5]);
        assert_eq!(values(rows.forward(9).await.unwrap()), [0_i64; 0]);
        assert_eq!((rows.at(), rows.current().await.unwrap().is_some()), (6, false));
        assert_eq!(values(rows.backward(1).await.unwrap()), [5]);
        assert_eq!(values(rows.backward(9).await.unwrap()), [4]);
        assert_eq!(values(rows.backward(9).await.unwrap()), [3, 2, 1]);
        assert_eq!(values(rows.backward(9).await.unwrap()), [0_i64; 0]);
        assert_eq!(rows.at(), 0);
        rows.go_to(5).await.unwrap();
        assert_eq!((rows.at(), rows.count().await.unwrap()), (5, 5));
    }

    #[tokio::test]
    async fn what_is_passed_is_gone_without_scroll() {
        let mut rows = rows(Scroll::Never, &[1..4, 4..6]);
        rows.go_to(2).await.unwrap();
        assert_eq!(
            rows.backward(1).await.unwrap_err().sqlstate,
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
        );
        rows.read_all().await.unwrap();
        assert_eq!(values(rows.forward(9).await.unwrap()), [3]);
        assert_eq!(values(rows.forward(9).await.unwrap()), [4, 5]);
    }

    #[tokio::test]
    async fn many_rows_go_to_a_file() {
        let wide: Vec<_> = (0..40).map(|n| n * 200_000..(n + 1) * 200_000).collect();
        let mut all = rows(Scroll::Always, &wide);
        assert_eq!(all.count().await.unwrap(), 8_000_000);
        all.go_to(1).await.unwrap();
        assert_eq!(values(all.forward(2).await.unwrap()), [1, 2]);
        all.go_to(4_000_001).await.unwrap();
        assert_eq!(values(all.forward(1).await.unwrap()), [4_000_001]);
        let mut some = rows(Scroll::WhileKept, &wide);
        some.go_to(7_999_999).await.unwrap();
        assert_eq!(values(some.backward(1).await.unwrap()), [7_999_997]);
        assert!(some.go_to(1).await.is_ok() && some.current().await.is_err());
    }
}
