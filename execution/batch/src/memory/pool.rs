//! The pool that grants and refuses reservations.
//!
//! Reservations are granted in the order in which they come, up to the limit. Those that can spill
//! count twice: sorting and writing out what they hold takes as much again, and the operators that
//! cannot spill need the room.
//!
//! Caches may [borrow](common::machine::spare_memory) three quarters of the pool, less twice what
//! is reserved.
//!
//! A request is also an interruption point: a sort that merges its batches for a spill file calls
//! no other code of ours until it has finished.

use common::machine::spare_memory::SPARE;
use std::cell::Cell;
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use common::tasks::interrupt;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{
    MemoryLimit, MemoryPool, MemoryReservation, human_readable_size,
};

/// A consumer with less than this fraction of the pool gains nothing by spilling: only the limit
/// itself refuses it.
const SMALL_CONSUMER_FRACTION: usize = 64;
/// What one consumer holds before it spills. An aggregate puts all its groups into one batch, and a
/// column of Arrow ends at 2 GB.
const SPILLABLE_BYTES_MAX: usize = 1 << 30;
/// One pass over a state of this size takes milliseconds.
const LARGE_STATE_BYTES: usize = 8 << 20;

thread_local! {
    static HAS_GROWN_LARGE: Cell<bool> = const { Cell::new(false) };
}

/// The result of `work`, and whether it has asked for memory for a large state.
pub(crate) fn watching_growth<T>(work: impl FnOnce() -> T) -> (T, bool) {
    let outer = HAS_GROWN_LARGE.replace(false);
    let result = work();
    (result, HAS_GROWN_LARGE.replace(outer))
}

#[derive(Debug)]
pub(super) struct StatementPool {
    limit: usize,
    total: AtomicUsize,
    /// The part of the total that can spill. It follows a moment later.
    spillable: AtomicUsize,
}

impl StatementPool {
    pub(super) fn new(limit: usize) -> Self {
        let pool = Self { limit, total: 0.into(), spillable: 0.into() };
        pool.offer_rest();
        pool
    }

    fn offer_rest(&self) {
        SPARE.offer((self.limit / 4 * 3).saturating_sub(2 * self.reserved()));
    }

    /// Completes a reservation whose bytes are in the total.
    fn note_grown(&self, reservation: &MemoryReservation, bytes: usize) {
        if reservation.consumer().can_spill() {
            self.spillable.fetch_add(bytes, Relaxed);
        }
        self.offer_rest();
    }

    fn grants(&self, total: usize, reservation: &MemoryReservation, bytes: usize) -> bool {
        if total.saturating_add(bytes) > self.limit {
            return false;
        }
        if !reservation.consumer().can_spill()
            || reservation.size() < self.limit / SMALL_CONSUMER_FRACTION
        {
            return true;
        }
        total + self.spillable.load(Relaxed) + 2 * bytes <= self.limit
            && reservation.size() + bytes <= SPILLABLE_BYTES_MAX
    }
}

impl fmt::Display for StatementPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl MemoryPool for StatementPool {
    fn name(&self) -> &str {
        "statements"
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.total.fetch_add(additional, Relaxed);
        self.note_grown(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        if reservation.consumer().can_spill() {
            self.spillable.fetch_sub(shrink, Relaxed);
        }
        self.total.fetch_sub(shrink, Relaxed);
        self.offer_rest();
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        interrupt::check();
        if reservation.size().saturating_add(additional) >= LARGE_STATE_BYTES {
            HAS_GROWN_LARGE.set(true);
        }
        let grown = |total| {
            (additional == 0 || self.grants(total, reservation, additional))
                .then(|| total + additional)
        };
        let Err(total) = self.total.try_update(Relaxed, Relaxed, grown) else {
            self.note_grown(reservation, additional);
            return Ok(());
        };
        Err(DataFusionError::ResourcesExhausted(format!(
            "Failed on a request of {} for {}: statements use {} of the {} that they may use \
             together.",
            human_readable_size(additional),
            reservation.consumer().name(),
            human_readable_size(total),
            human_readable_size(self.limit),
        )))
    }

    fn reserved(&self) -> usize {
        self.total.load(Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.limit)
    }
}
