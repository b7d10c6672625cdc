//! The part of the budget that the graphs of vector indexes hold. They keep it for as long as they
//! exist, so together they get no more than half.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use super::{BUDGET, Reservation};

const HEADROOM_PART: usize = 16;

static HELD: AtomicUsize = AtomicUsize::new(0);

/// The memory of one graph.
#[derive(Debug)]
pub struct GraphMemory(Reservation);

impl Default for GraphMemory {
    fn default() -> Self {
        Self(Reservation::new("a vector index"))
    }
}

impl GraphMemory {
    /// Returns whether it has so many bytes now. It takes a little more, so that a graph can grow
    /// while a statement has the rest of the pool.
    pub fn cover(&mut self, bytes: usize) -> bool {
        self.resize(bytes + bytes / HEADROOM_PART) || bytes <= self.0.size()
    }

    fn resize(&mut self, bytes: usize) -> bool {
        let (size, most) = (self.0.size(), BUDGET.load().bytes / 2);
        let resized = |held: usize| Some(held - size + bytes).filter(|it| *it <= most.max(held));
        if HELD.try_update(Relaxed, Relaxed, resized).is_err() {
            return false;
        }
        self.0.resize(bytes).inspect_err(|_| _ = HELD.fetch_sub(bytes - size, Relaxed)).is_ok()
    }
}

impl Drop for GraphMemory {
    fn drop(&mut self) {
        HELD.fetch_sub(self.0.size(), Relaxed);
    }
}
