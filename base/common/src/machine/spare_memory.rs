//! The part of the statements' memory that they do not use now. Caches borrow it, and give it back
//! the moment that statements grow.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError, Weak};

/// That of this process.
pub static SPARE: Spare = Spare::new();

/// A cache that may exceed its own limit.
pub trait Borrower: Send + Sync {
    /// Drops entries while [`Spare::is_overdrawn`], as far as it has borrowed.
    fn give_back(&self);
}

/// See the module.
#[derive(Debug, Default)]
pub struct Spare {
    offered: AtomicUsize,
    lent: AtomicUsize,
    borrowers: Mutex<Vec<Weak<dyn Borrower>>>,
}

impl Spare {
    /// One that has nothing to lend.
    pub const fn new() -> Self {
        Self {
            offered: AtomicUsize::new(0),
            lent: AtomicUsize::new(0),
            borrowers: Mutex::new(Vec::new()),
        }
    }

    /// Adds a cache that is asked to give back, for as long as it exists.
    pub fn register(&self, borrower: Weak<dyn Borrower>) {
        let mut borrowers = self.borrowers.lock().unwrap_or_else(PoisonError::into_inner);
        borrowers.retain(|known| known.strong_count() > 0);
        borrowers.push(borrower);
    }

    /// Sets how much may be lent, and takes back what is beyond that. The caller holds no lock of a
    /// cache.
    pub fn offer(&self, bytes: usize) {
        self.offered.store(bytes, Ordering::Relaxed);
        if self.is_overdrawn() {
            let borrowers = self.borrowers.lock().unwrap_or_else(PoisonError::into_inner).clone();
            borrowers.iter().filter_map(Weak::upgrade).for_each(|borrower| borrower.give_back());
        }
    }

    /// Whether more is lent than offered.
    pub fn is_overdrawn(&self) -> bool {
        self.lent.load(Ordering::Relaxed) > self.offered.load(Ordering::Relaxed)
    }

    /// How much may be lent at the moment.
    pub fn offered(&self) -> usize {
        self.offered.load(Ordering::Relaxed)
    }

    /// Whether so much more was lent.
    pub fn borrow(&self, bytes: usize) -> bool {
        let more = |lent: usize| {
            lent.checked_add(bytes).filter(|sum| *sum <= self.offered.load(Ordering::Relaxed))
        };
        self.lent.try_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }

    /// Takes back what was lent.
    pub fn repay(&self, bytes: usize) {
        self.lent.fetch_sub(bytes, Ordering::Relaxed);
    }
}
