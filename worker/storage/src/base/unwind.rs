//! How a page that cannot be read fails one reader and not the file.
//!
//! When a backend returns an error, redb refuses every later access to the file, by anyone. So
//! inside [`guarded`] the backend returns no error: it unwinds out of redb, which holds no lock
//! while it fetches a page for a read transaction. Unwinding by `resume_unwind` calls no panic
//! hook.
//!
//! A write transaction does hold locks at that point and must never run inside [`guarded`]. It gets
//! the error, and the store is then reopened.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::error::StorageError;

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// The payload of the unwinding.
struct Unreadable(StorageError);

/// Runs code that only reads from stores.
#[inline]
pub(super) fn guarded<T>(
    read: impl FnOnce() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    let was_guarded = IS_GUARDED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(read));
    IS_GUARDED.set(was_guarded);
    result.unwrap_or_else(|payload| match payload.downcast::<Unreadable>() {
        Ok(unreadable) => Err(unreadable.0),
        Err(panic) => resume_unwind(panic),
    })
}

/// Makes the enclosing [`guarded`] return `error`. Without one, returns it.
pub(super) fn leave(error: StorageError) -> StorageError {
    if IS_GUARDED.get() && !std::thread::panicking() {
        resume_unwind(Box::new(Unreadable(error)));
    }
    error
}
