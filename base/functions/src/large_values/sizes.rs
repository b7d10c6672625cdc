//! The memory that values take, and the limits on what functions return.
//!
//! Plans give a function no more rows at a time than a sample suggests that it can answer. These
//! limits hold where the sample was wrong.

use std::sync::atomic::{AtomicUsize, Ordering};

use common::datum::Datum;
use common::sqlstate::SqlState;
use types::error::ValueError;
pub use types::size::check as check_value;
use types::size::{VALUE_BYTES_MAX, content_bytes};

/// What an allocation takes beside its content.
const ALLOCATION_BYTES: usize = 16;

static RESULT_BYTES_MAX: AtomicUsize = AtomicUsize::new(VALUE_BYTES_MAX);

/// Sets the memory that one call of a function over a batch may fill, for the whole process.
pub fn set_result_bytes_max(bytes: usize) {
    RESULT_BYTES_MAX.store(bytes, Ordering::Relaxed);
}

/// The memory of a value, about.
pub fn value_bytes(value: &Datum) -> usize {
    size_of::<Datum>()
        + match value {
            Datum::Array(elements) => row_bytes(elements),
            other => content_bytes(other),
        }
}

/// The memory of a row of values, about.
pub fn row_bytes(row: &[Datum]) -> usize {
    size_of::<Vec<Datum>>() + ALLOCATION_BYTES + row.iter().map(value_bytes).sum::<usize>()
}

/// Refuses to go on when a call has filled so much memory.
pub(crate) fn check_result(bytes: usize) -> Result<(), ValueError> {
    let limit = RESULT_BYTES_MAX.load(Ordering::Relaxed);
    if bytes <= limit {
        return Ok(());
    }
    Err(out_of_memory(format!(
        "The results of a function take more than the {limit} bytes that statements may use."
    )))
}

/// Refuses so many bytes as the values of one column, which are found by offsets of 32 bits.
pub(crate) fn check_column(bytes: usize) -> Result<(), ValueError> {
    if bytes <= VALUE_BYTES_MAX {
        return Ok(());
    }
    Err(out_of_memory(format!(
        "The values of one column of a batch take more than {VALUE_BYTES_MAX} bytes."
    )))
}

fn out_of_memory(detail: String) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::OUT_OF_MEMORY,
        message: "out of memory".to_owned(),
        detail: Some(detail),
        hint: None,
    }
}

/// The results of a function for the rows of a batch so far.
#[derive(Default)]
pub(crate) struct ResultSize {
    bytes: usize,
}

impl ResultSize {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts one more result. The first one exists already and may have any size that a value can
    /// have.
    pub(crate) fn add(&mut self, value: Datum) -> Result<Datum, ValueError> {
        if matches!(value, Datum::Text(_) | Datum::Bytea(_) | Datum::Array(_)) {
            check_value(&value)?;
            let is_first = self.bytes == 0;
            self.bytes += value_bytes(&value);
            if !is_first {
                check_result(self.bytes)?;
                check_column(self.bytes)?;
            }
        }
        Ok(value)
    }
}
