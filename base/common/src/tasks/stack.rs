//! The guard that keeps recursion from overflowing a stack.
//!
//! A function that descends something that a user built runs each level [`guarded`]. The level
//! then begins with at least [`RESERVE_BYTES`] of stack, on a further segment if necessary, and a
//! statement that has used all its segments fails with 54001.
//!
//! The reserve is for recursion that can have no guard: derived `Clone`, `Drop`, `PartialEq` and
//! serialization, and the code of libraries. So whoever builds a tree also limits its height, to
//! what such a walk can descend within the reserve. DataFusion's own guard has the same sizes.
//!
//! Stacks are address space: only the pages that are touched take memory, and those of a segment
//! are given back when the level that began it returns.

use std::cell::Cell;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use super::interrupt::{self, Interrupted};

/// The stack of a runtime's thread. Everyday statements stay within what it has beyond the reserve.
pub(super) const THREAD_BYTES: usize = 64 << 20;
/// The stack that each guarded level has left.
pub const RESERVE_BYTES: usize = 48 << 20;
const SEGMENT_BYTES: usize = 112 << 20;
/// The segments that a statement may be in at a time.
const SEGMENTS_MAX: usize = 4;

thread_local! {
    static SEGMENTS: Cell<usize> = const { Cell::new(0) };
}

/// Runs one level of a recursion. Where the statement has no stack left, this unwinds as
/// [`interrupt::check`] does.
#[inline]
pub fn guarded<T>(level: impl FnOnce() -> T) -> T {
    if has_reserve() {
        return level();
    }
    if SEGMENTS.get() >= SEGMENTS_MAX {
        interrupt::end_if_possible(Interrupted::TooDeep);
    }
    on_new_segment(level)
}

/// Lets the guard of DataFusion's recursion keep the same reserve.
pub(super) fn configure_libraries() {
    recursive::set_minimum_stack_size(RESERVE_BYTES);
    recursive::set_stack_allocation_size(SEGMENT_BYTES);
}

/// A future that is one level of a recursion: it is polled [`guarded`], and dropped with the same
/// reserve, since that drops all the levels inside it.
pub struct Guarded<F>(Option<Pin<Box<F>>>);

impl<F> Guarded<F> {
    /// `future` as such a level.
    pub fn new(future: F) -> Self {
        Self(Some(Box::pin(future)))
    }
}

impl<F: Future> Future for Guarded<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let future = self.get_mut().0.as_mut().expect("only `drop` takes the future");
        guarded(|| future.as_mut().poll(context))
    }
}

impl<F> Drop for Guarded<F> {
    fn drop(&mut self) {
        if !has_reserve() {
            on_new_segment(|| self.0 = None);
        }
    }
}

#[inline]
fn has_reserve() -> bool {
    stacker::remaining_stack().is_some_and(|left| left >= RESERVE_BYTES)
}

#[cold]
fn on_new_segment<T>(work: impl FnOnce() -> T) -> T {
    struct Leave;
    impl Drop for Leave {
        fn drop(&mut self) {
            SEGMENTS.set(SEGMENTS.get() - 1);
        }
    }
    SEGMENTS.set(SEGMENTS.get() + 1);
    let _leave = Leave;
    stacker::grow(SEGMENT_BYTES, work)
}
