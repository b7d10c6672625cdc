//! Readers, a checkpoint and eviction on the resident leaves, in schedules that shuttle chooses.
//!
//! The modules under test are compiled again here, with shuttle's locks in place of those of
//! `parking_lot`. So threads switch at each lock, but not between two atomic operations.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

extern crate self as parking_lot;

use shuttle::sync::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};

use self::source::{stripes, tree, version};

#[path = "../src"]
#[allow(dead_code, reason = "the engine uses more of these modules than this test does")]
mod source {
    pub(crate) mod stripes;
    pub(crate) mod tree;
    pub(crate) mod version;

    mod base {
        #[path = "../../tests/interleavings/leaves.rs"]
        mod leaves;
        mod preload;
        mod resident;
    }
}

#[derive(Debug, Default)]
struct Mutex<T>(shuttle::sync::Mutex<T>);

impl<T> Mutex<T> {
    fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap()
    }
}

#[derive(Debug, Default)]
struct RwLock<T>(shuttle::sync::RwLock<T>);

impl<T> RwLock<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap()
    }

    fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap()
    }
}
