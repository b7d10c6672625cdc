//! The rows that one statement reads and returns, also if it runs inside another one.

use futures::StreamExt;

use super::rows_read;
use crate::result::{Rows, StatementResult};

/// Of one statement. The rows read include those of the functions that it calls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowCounts {
    pub(crate) read: u64,
    /// Or written, by a statement that returns none.
    pub(crate) returned: u64,
    /// [`rows_read`] at the last look.
    seen: u64,
}

impl RowCounts {
    /// Before the statement runs.
    pub(crate) fn begin() -> Self {
        Self { read: 0, returned: 0, seen: rows_read() }
    }

    /// Calls `report` once the result is complete or is given up, unless it fails.
    pub(crate) fn on_end(
        mut self,
        result: StatementResult,
        report: impl FnOnce(Self) + Send + 'static,
    ) -> StatementResult {
        self.update();
        if let StatementResult::Rows { columns, rows: Rows::Batches(mut batches), tag } = result {
            let mut streamed = Streamed { counts: self, report: Some(report) };
            let counted = futures::stream::poll_fn(move |context| {
                let next = std::task::ready!(batches.poll_next_unpin(context));
                streamed.counts.update();
                match &next {
                    Some(Ok(batch)) => streamed.counts.returned += batch.num_rows() as u64,
                    Some(Err(_)) => streamed.report = None,
                    None => streamed.end(),
                }
                std::task::Poll::Ready(next)
            });
            return StatementResult::Rows { columns, rows: Rows::Batches(counted.boxed()), tag };
        }
        self.returned = match &result {
            StatementResult::Rows { rows: Rows::Stored(stored), .. } => stored.rows.len() as u64,
            StatementResult::Rows { rows: Rows::Values(rows), .. } => rows.len() as u64,
            StatementResult::Rows { rows: Rows::Batch(batch), .. } => batch.num_rows() as u64,
            StatementResult::Command(tag) => {
                tag.rsplit(' ').next().and_then(|rows| rows.parse().ok()).unwrap_or(0)
            }
            _ => 0,
        };
        report(self);
        result
    }

    fn update(&mut self) {
        // The tally begins again with each message of a client that fetches rows in parts.
        let now = rows_read();
        self.read += now.checked_sub(self.seen).unwrap_or(now);
        self.seen = now;
    }
}

struct Streamed<F: FnOnce(RowCounts)> {
    counts: RowCounts,
    report: Option<F>,
}

impl<F: FnOnce(RowCounts)> Streamed<F> {
    fn end(&mut self) {
        if let Some(report) = self.report.take() {
            report(self.counts);
        }
    }
}

impl<F: FnOnce(RowCounts)> Drop for Streamed<F> {
    fn drop(&mut self) {
        self.end();
    }
}
