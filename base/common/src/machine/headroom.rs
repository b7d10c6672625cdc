//! The memory that statements take beside their pool: values that are being built, syntax trees and
//! plans. Two limits keep it from ending the process.
//!
//! - Code that knows the size of what it is about to build [reserves](reserve) it first.
//! - What grows step by step, or stays after it was built, is not counted but measured. Once the
//!   process is above its ceiling, the statement that makes it grow further fails. Long
//!   computations look at their interruption points, and others after every few megabytes that they
//!   have [noted](note).
//!
//! Before [`configure`] there is no limit.

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::Machine;

/// What may be reserved beyond the size of the pool, so that the smallest budget can still handle
/// any row that a cluster stores.
const RESERVED_MARGIN: usize = 512 << 20;
/// The ceiling is so many times the pool, for the storage's memory and the copies of large values,
/// and this margin.
const CEILING_POOLS: usize = 3;
const CEILING_MARGIN: usize = 768 << 20;
/// Smaller sizes are only noted, and the smallest are ignored.
const RESERVED_BYTES_MIN: usize = 1 << 20;
const NOTED_BYTES_MIN: usize = 1 << 10;
/// A thread measures the process after it has noted so much.
const BYTES_PER_MEASUREMENT: usize = 4 << 20;
/// How far the process may grow beyond [`FAILED_AT`], and with that beyond its ceiling.
const GRACE_BYTES: usize = 128 << 20;
const GRACE_BYTES_MAX: usize = 384 << 20;

static RESERVED: AtomicUsize = AtomicUsize::new(0);
static RESERVED_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);
static CEILING: AtomicUsize = AtomicUsize::new(usize::MAX);
/// The size of the process when a statement last failed, or its least size since. The allocator
/// keeps that statement's memory for a while, which is no reason to refuse the next one.
static FAILED_AT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static UNMEASURED: Cell<usize> = const { Cell::new(0) };
    /// The thread's page faults at its last measurement.
    static PAGE_FAULTS: Cell<u64> = const { Cell::new(0) };
}

/// Sets the limits of this process by the size of its statements' pool.
pub fn configure(pool_bytes: usize) {
    let machine_mb = Machine::own().memory_mb().and_then(|mb| usize::try_from(mb).ok());
    let of_machine = machine_mb.map_or(usize::MAX, |mb| (mb << 20) / 10 * 9);
    let ceiling = pool_bytes.saturating_mul(CEILING_POOLS).saturating_add(CEILING_MARGIN);
    CEILING.store(ceiling.min(of_machine.max(pool_bytes.saturating_mul(2))), Relaxed);
    RESERVED_MAX.store(pool_bytes.saturating_add(RESERVED_MARGIN), Relaxed);
}

/// Memory for something that is being built, until this is dropped.
#[derive(Debug)]
#[must_use = "the reservation ends with it"]
pub struct Reserved(usize);

impl Drop for Reserved {
    #[inline]
    fn drop(&mut self) {
        if self.0 > 0 {
            RESERVED.fetch_sub(self.0, Relaxed);
        }
    }
}

/// Reserves so much, if there is room.
#[inline]
pub fn reserve(bytes: usize) -> Option<Reserved> {
    if !note(bytes) {
        return None;
    }
    if bytes < RESERVED_BYTES_MIN {
        return Some(Reserved(0));
    }
    let more = |all: usize| all.checked_add(bytes).filter(|all| *all <= RESERVED_MAX.load(Relaxed));
    RESERVED.try_update(Relaxed, Relaxed, more).ok().map(|_| Reserved(bytes))
}

/// Notes that this thread fills so much memory. Returns whether its statement may go on.
#[inline]
pub fn note(bytes: usize) -> bool {
    if bytes < NOTED_BYTES_MIN {
        return true;
    }
    let unmeasured = UNMEASURED.get().saturating_add(bytes);
    let is_due = unmeasured >= BYTES_PER_MEASUREMENT;
    UNMEASURED.set(if is_due { 0 } else { unmeasured });
    !(is_due && is_overrun())
}

/// Whether the process grows beyond its ceiling, and this thread has a part in that.
pub(crate) fn is_overrun() -> bool {
    let (ceiling, machine) = (CEILING.load(Relaxed), Machine::own());
    if ceiling == usize::MAX {
        return false;
    }
    let Some((size, faults)) = machine.private_bytes().zip(machine.thread_page_faults()) else {
        return false;
    };
    let has_touched_pages = PAGE_FAULTS.replace(faults) < faults;
    let failed_at = FAILED_AT.fetch_min(size, Relaxed);
    let limit = (failed_at + GRACE_BYTES).clamp(ceiling, ceiling.saturating_add(GRACE_BYTES_MAX));
    let is_overrun = has_touched_pages && size > limit;
    if is_overrun {
        FAILED_AT.store(size, Relaxed);
    }
    is_overrun
}
