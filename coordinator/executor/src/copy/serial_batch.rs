//! Rows of a COPY that wait for their volatile defaults. These are computed for many rows at once,
//! because each request for a sequence's values may be a call to another node.

use batch::row_expression::RowExpression;
use common::datum::Datum;
use common::error::Report;

const ROWS_MAX: usize = 1_024;
const BYTES_MAX: usize = 1 << 20;
/// Enough of a line for the context of an error.
const LINE_BYTES_MAX: usize = 512;

pub(super) struct WaitingRow {
    pub(super) visible: Vec<Datum>,
    pub(super) line_number: u64,
    pub(super) line: Vec<u8>,
}

#[derive(Default)]
pub(super) struct SerialBatch {
    /// With the positions of their columns. If there are none, no row waits.
    pub(super) defaults: Vec<(usize, RowExpression)>,
    rows: Vec<WaitingRow>,
    bytes: usize,
}

impl SerialBatch {
    /// What a row keeps of its line.
    pub(super) fn excerpt(line: &[u8]) -> Vec<u8> {
        line[..line.len().min(LINE_BYTES_MAX)].to_vec()
    }

    /// Adds a row whose data had so many bytes.
    pub(super) fn push(&mut self, row: WaitingRow, bytes: usize) {
        self.bytes += bytes;
        self.rows.push(row);
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= ROWS_MAX || self.bytes >= BYTES_MAX
    }

    /// Removes the rows, and fills in their defaults.
    pub(super) fn complete(&mut self) -> Result<Vec<WaitingRow>, Report> {
        let mut rows = std::mem::take(&mut self.rows);
        self.bytes = 0;
        if rows.is_empty() {
            return Ok(rows);
        }
        for (column, default) in &self.defaults {
            for (value, row) in default.evaluate_many(rows.len())?.into_iter().zip(&mut rows) {
                row.visible[*column] = value;
            }
        }
        Ok(rows)
    }
}
