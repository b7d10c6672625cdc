//! The limit on the size of a value, and the memory for building one.
//!
//! A function whose result can be much larger than its arguments computes the size first, and holds
//! a reservation while it builds the result. A size that no value may have fails with 54000, and
//! one that the process has no [`headroom`] for with 53200.

use common::datum::Datum;
use common::error::Report;
use common::machine::headroom::{self, Reserved};
use common::sqlstate::SqlState;
use common::tasks::interrupt::{self, Interrupted};

use crate::error::ValueError;

/// PostgreSQL's largest value.
pub const VALUE_BYTES_MAX: usize = 0x3fff_ffff;
/// What a numeric of everyday size takes beside its `Datum`.
const NUMERIC_BYTES: usize = 16;

impl From<Interrupted> for ValueError {
    fn from(cause: Interrupted) -> Self {
        let report = Report::from(cause);
        let (message, detail) = (report.message.clone(), report.detail.clone());
        Self::Other { sqlstate: report.sqlstate, message, detail, hint: None }
    }
}

/// The bytes of a value's parts that vary in size.
pub fn content_bytes(value: &Datum) -> usize {
    match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) => bytes.len(),
        Datum::Numeric(_) => NUMERIC_BYTES,
        Datum::Array(elements) => elements.iter().map(content_bytes).sum(),
        _ => 0,
    }
}

/// Reserves a text or a byte string of that length.
pub fn reserve(length: usize) -> Result<Reserved, Interrupted> {
    reserve_more(0, length)
}

/// Reserves what a text of that length grows by.
pub fn reserve_more(length: usize, more: usize) -> Result<Reserved, Interrupted> {
    if length.saturating_add(more) >= VALUE_BYTES_MAX {
        return Err(Interrupted::TooLarge);
    }
    reserve_memory(more)
}

/// Reserves an array of so many elements, with so many [`content_bytes`] together.
pub fn reserve_array(count: usize, content: usize) -> Result<Reserved, ValueError> {
    if content >= VALUE_BYTES_MAX {
        return Err(array_too_large());
    }
    Ok(reserve_memory(count.saturating_mul(size_of::<Datum>()).saturating_add(content))?)
}

/// Reserves memory for what is no value, such as a tree.
pub fn reserve_memory(bytes: usize) -> Result<Reserved, Interrupted> {
    headroom::reserve(bytes).ok_or(Interrupted::OutOfMemory)
}

/// A reservation for code that returns no errors, as the writers of text forms do. If it was
/// refused, the statement ends by unwinding.
pub(crate) fn granted(reserved: Result<Reserved, Interrupted>) -> Reserved {
    reserved.unwrap_or_else(|cause| interrupt::end(cause))
}

/// For such code in a loop: an interruption point that also ends the statement when a text has
/// become too long.
pub(crate) fn check_written(length: usize) {
    interrupt::tick();
    if length >= VALUE_BYTES_MAX {
        interrupt::end(Interrupted::TooLarge);
    }
}

/// Refuses a value that was built, if it is too large or the process has no room left.
pub fn check(value: &Datum) -> Result<(), ValueError> {
    let content = content_bytes(value);
    let memory = match value {
        Datum::Array(_) if content >= VALUE_BYTES_MAX => return Err(array_too_large()),
        _ if content >= VALUE_BYTES_MAX => return Err(Interrupted::TooLarge.into()),
        Datum::Array(elements) => content + size_of_val::<[Datum]>(elements),
        _ => content,
    };
    if headroom::note(memory) { Ok(()) } else { Err(Interrupted::OutOfMemory.into()) }
}

/// Texts with a separator between them.
pub fn join(parts: &[String], separator: &str) -> Result<String, ValueError> {
    let separators = separator.len().saturating_mul(parts.len().saturating_sub(1));
    let _reserved = reserve(parts.iter().map(String::len).fold(separators, usize::saturating_add))?;
    Ok(parts.join(separator))
}

fn array_too_large() -> ValueError {
    ValueError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        format!("array size exceeds the maximum allowed ({VALUE_BYTES_MAX})"),
    )
}
