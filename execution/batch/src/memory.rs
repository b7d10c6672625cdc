//! The memory budget of statements: one for the process, shared by the plans of its coordinator and
//! the fragments of its workers.
//!
//! Whatever grows with the data holds a reservation in one pool (`pool`). DataFusion's operators
//! reserve by themselves; other code uses a [`Reservation`]. What is refused either spills
//! ([`Spool`], [`KeptRows`], [`crate::sorter`], [`KeySet`], [`SpillFile`], and DataFusion's sorts
//! and aggregates) or fails with 53200. Batches on their way between operators, and the last piece
//! of a [`SpillList`], are not reserved: they are kept small instead (`batch_limits`).

pub mod batch_sizes;
mod graphs;
mod hash_runs;
mod kept_rows;
mod pool;
mod spill;
mod spill_list;

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use common::error::Report;
use common::tasks::interrupt::uninterrupted;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::prelude::SessionConfig;

use crate::errors::{io_report, report};
pub use graphs::GraphMemory;
pub use hash_runs::{HashRuns, KeySet};
pub use kept_rows::KeptRows;
use pool::StatementPool;
pub(crate) use pool::watching_growth;
pub(crate) use spill::Spools;
pub use spill::{Extent, SpillFile, Spool};
pub use spill_list::{SpillList, Spillable};

/// The budget of a process that never calls [`configure`].
const DEFAULT_BYTES: usize = 1 << 30;
/// So many full batches fit into the budget, within the bounds below.
const BATCHES_PER_BUDGET: usize = 256;
const BATCH_BYTES_MIN: usize = 128 << 10;
const BATCH_BYTES_MAX: usize = 4 << 20;
/// A join looks integer keys up in an array, however sparse they are, if that is no larger than a
/// batch or than this. Such an array stays in the processor's cache.
const JOIN_ARRAY_BYTES_MAX: usize = 1 << 20;
/// Sorted runs that are merged at once. Each takes four batches of memory.
const MERGED_RUNS_MAX: usize = 8;
/// A stream of a scan has a few batches in flight, which nobody reserves. So a group is asked for
/// one stream for so much of the budget, though for a few in any case.
const BUDGET_PER_STREAM: usize = 32 << 20;
const STREAMS_ALWAYS: usize = 4;
/// The size of all spill files together.
const SPILL_BYTES_MAX: u64 = 100 << 30;

static BUDGET: LazyLock<ArcSwap<Budget>> = LazyLock::new(|| {
    let budget = Budget::new(DEFAULT_BYTES, DiskManagerMode::OsTmpDirectory);
    ArcSwap::from_pointee(budget.expect("without a directory nothing is created that could fail"))
});

struct Budget {
    runtime: Arc<RuntimeEnv>,
    /// The same pool, for operators that must fail rather than spill.
    runtime_without_spilling: Arc<RuntimeEnv>,
    bytes: usize,
    batch_bytes: usize,
}

impl Budget {
    fn new(bytes: usize, spill: DiskManagerMode) -> Result<Self> {
        let pool = Arc::new(StatementPool::new(bytes));
        let runtime = |disk| {
            RuntimeEnvBuilder::new()
                .with_memory_pool(Arc::clone(&pool) as _)
                .with_disk_manager_builder(disk)
                .build_arc()
        };
        let disk = DiskManagerBuilder::default()
            .with_max_spill_merge_fan_in(MERGED_RUNS_MAX)
            .with_max_temp_directory_size(SPILL_BYTES_MAX);
        Ok(Self {
            runtime: runtime(disk.with_mode(spill))?,
            runtime_without_spilling: runtime(
                DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled),
            )?,
            bytes,
            batch_bytes: (bytes / BATCHES_PER_BUDGET).clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX),
        })
    }
}

/// Sets the memory that the statements of this process may use together, and the directory that
/// they spill into. Called once, at start.
///
/// The directory is removed with all that is in it, and created again for the owner alone.
pub fn configure(statements_bytes: usize, spill_directory: &Path) -> Result<(), Report> {
    let cleared = match std::fs::remove_dir_all(spill_directory) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => std::fs::DirBuilder::new().recursive(true).mode(0o700).create(spill_directory),
    };
    cleared.map_err(|error| {
        io_report(&format!("could not create directory \"{}\"", spill_directory.display()), &error)
    })?;
    let budget = Budget::new(
        statements_bytes,
        DiskManagerMode::Directories(vec![spill_directory.to_owned()]),
    );
    BUDGET.store(Arc::new(budget.map_err(|e| report(&e))?));
    functions::sizes::set_result_bytes_max(statements_bytes);
    Ok(())
}

/// The bytes that statements have reserved now.
pub fn reserved_bytes() -> usize {
    BUDGET.load().runtime.memory_pool.reserved()
}

/// The size in bytes that batches are kept to.
pub fn batch_bytes() -> usize {
    BUDGET.load().batch_bytes
}

/// How many streams a scan may have in one group.
pub(crate) fn streams_max() -> usize {
    common::tasks::threads().min(STREAMS_ALWAYS.max(BUDGET.load().bytes / BUDGET_PER_STREAM))
}

pub(crate) fn runtime() -> Arc<RuntimeEnv> {
    Arc::clone(&BUDGET.load().runtime)
}

pub(crate) fn runtime_without_spilling() -> Arc<RuntimeEnv> {
    Arc::clone(&BUDGET.load().runtime_without_spilling)
}

/// DataFusion's settings for plans that run under the budget.
pub(crate) fn session_config() -> SessionConfig {
    // The pool keeps room for merging; a fixed amount for each sort would refuse many small sorts
    // at a time.
    let mut config = SessionConfig::new().with_sort_spill_reservation_bytes(0);
    config.options_mut().execution.perfect_hash_join_small_build_threshold =
        batch_bytes().min(JOIN_ARRAY_BYTES_MAX) / size_of::<u32>();
    config
}

/// A task with these settings. `TaskContext::default` would build a runtime and settings of its own
/// first.
pub(crate) fn task(config: SessionConfig, runtime: Arc<RuntimeEnv>) -> TaskContext {
    use std::collections::HashMap;
    TaskContext::new(
        None,
        String::new(),
        config,
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        runtime,
    )
}

/// A part of the budget, which is given back when this is dropped. Its requests are no interruption
/// points: the caller may be changing shared state.
#[derive(Debug)]
pub struct Reservation {
    purpose: &'static str,
    can_spill: bool,
    /// Its first bytes, up to [`UNRESERVED_BYTES_MAX`].
    unreserved: AtomicUsize,
    reserved: OnceLock<MemoryReservation>,
}

/// A smaller reservation stays out of the pool, whose counters all statements share.
const UNRESERVED_BYTES_MAX: usize = 8 << 10;

impl Reservation {
    /// For data that has to stay in memory. `purpose` names it in the error.
    pub fn new(purpose: &'static str) -> Self {
        Self {
            purpose,
            can_spill: false,
            unreserved: AtomicUsize::new(0),
            reserved: OnceLock::new(),
        }
    }

    /// For data that goes to a file when it is refused, which happens before the budget is used up.
    pub fn spillable(purpose: &'static str) -> Self {
        Self { can_spill: true, ..Self::new(purpose) }
    }

    fn size(&self) -> usize {
        self.reserved.get().map_or(0, MemoryReservation::size) + self.unreserved.load(Relaxed)
    }

    /// Takes more, or fails with 53200.
    pub fn grow(&self, bytes: usize) -> Result<(), Report> {
        let grown =
            |size: usize| size.checked_add(bytes).filter(|size| *size <= UNRESERVED_BYTES_MAX);
        if self.reserved.get().is_none()
            && self.unreserved.try_update(Relaxed, Relaxed, grown).is_ok()
        {
            return Ok(());
        }
        let reserved = self.reserved.get_or_init(|| {
            MemoryConsumer::new(self.purpose)
                .with_can_spill(self.can_spill)
                .register(&BUDGET.load().runtime.memory_pool)
        });
        uninterrupted(|| reserved.try_grow(bytes)).map_err(|e| report(&e))
    }

    /// Takes or gives back the difference to `bytes`, or fails with 53200.
    pub fn resize(&self, bytes: usize) -> Result<(), Report> {
        let size = self.size();
        if bytes > size {
            return self.grow(bytes - size);
        }
        self.shrink(size - bytes);
        Ok(())
    }

    /// Gives some back.
    pub fn shrink(&self, bytes: usize) {
        let mut rest = bytes;
        if let Some(reserved) = self.reserved.get() {
            let given = bytes.min(reserved.size());
            reserved.shrink(given);
            rest -= given;
        }
        _ = self.unreserved.try_update(Relaxed, Relaxed, |size| Some(size.saturating_sub(rest)));
    }
}
