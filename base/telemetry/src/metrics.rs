//! The counters and histograms of this process. Values that can be looked up at any time are not
//! here: the server reads them when it is asked.

use std::sync::LazyLock;
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// Counters by one label.
pub type Labelled = Family<[(&'static str, String); 1], Counter>;

/// All of them. [`Metrics::register`] says what each counts.
#[derive(Debug)]
pub struct Metrics {
    pub one_phase_commits: Counter,
    pub two_phase_commits: Counter,
    pub owner_commits: Counter,
    pub local_timestamps: Counter,
    pub errors: Labelled,
    pub conflicts: Labelled,
    pub plan_fallbacks: Counter,
    /// This counter stays at zero. It is exported because release 0.1.0 had it.
    prefetched_rounds: Counter,
    pub log_bytes: Counter,
    pub log_syncs: Histogram,
    pub checkpoints: Histogram,
    pub pending_merges: Gauge,
    pub merged_bytes: Counter,
    pub raft_terms: Counter,
    pub raft_commits: Histogram,
    pub moved_bytes: Counter,
    pub backup_bytes: Counter,
}

/// Those of this process.
pub static METRICS: LazyLock<Metrics> = LazyLock::new(|| Metrics {
    one_phase_commits: Counter::default(),
    two_phase_commits: Counter::default(),
    owner_commits: Counter::default(),
    local_timestamps: Counter::default(),
    errors: Family::default(),
    conflicts: Family::default(),
    plan_fallbacks: Counter::default(),
    prefetched_rounds: Counter::default(),
    log_bytes: Counter::default(),
    log_syncs: Histogram::new(exponential_buckets(0.000_125, 2.0, 16)),
    checkpoints: Histogram::new(exponential_buckets(0.015_625, 2.0, 14)),
    pending_merges: Gauge::default(),
    merged_bytes: Counter::default(),
    raft_terms: Counter::default(),
    raft_commits: Histogram::new(exponential_buckets(0.000_125, 2.0, 16)),
    moved_bytes: Counter::default(),
    backup_bytes: Counter::default(),
});

impl Metrics {
    /// Adds them to what is served.
    pub fn register(&self, registry: &mut Registry) {
        let counters = [
            (
                "one_phase_commits",
                "Transactions of this coordinator that have committed in one group",
                &self.one_phase_commits,
            ),
            (
                "two_phase_commits",
                "Transactions of this coordinator that have committed in several groups",
                &self.two_phase_commits,
            ),
            (
                "owner_commits",
                "Statements that this coordinator has had run and committed by their row's owner",
                &self.owner_commits,
            ),
            (
                "local_timestamps",
                "Timestamps that this node's groups have taken without a call to the catalog",
                &self.local_timestamps,
            ),
            ("plan_fallbacks", "Statements planned again without lookups", &self.plan_fallbacks),
            ("prefetched_rounds", "Always 0; kept for compatibility", &self.prefetched_rounds),
            ("log_bytes", "Bytes appended to the logs", &self.log_bytes),
            ("merged_bytes", "Bytes that merges of table files have written", &self.merged_bytes),
            ("raft_terms", "Terms that this node has begun as a leader", &self.raft_terms),
            (
                "moved_bytes",
                "Bytes that this node has copied for moves, splits and merges",
                &self.moved_bytes,
            ),
            ("backup_bytes", "Bytes that this node has sent to backups", &self.backup_bytes),
        ];
        counters
            .into_iter()
            .for_each(|(name, help, counter)| registry.register(name, help, counter.clone()));
        registry.register(
            "errors",
            "Errors sent to clients, by the class of their SQLSTATE",
            self.errors.clone(),
        );
        registry.register(
            "conflicts",
            "Serialization failures, deadlocks and refused locks sent to clients",
            self.conflicts.clone(),
        );
        registry.register(
            "pending_merges",
            "Tables and indexes that wait for a merge or have one, counted in each base",
            self.pending_merges.clone(),
        );
        registry.register("log_sync_seconds", "Syncs of the logs", self.log_syncs.clone());
        registry.register(
            "checkpoint_seconds",
            "Flushes of memtables to base files",
            self.checkpoints.clone(),
        );
        registry.register(
            "raft_commit_seconds",
            "From a group's proposal until a majority has it",
            self.raft_commits.clone(),
        );
    }
}

/// Adds the time until it is dropped to a histogram.
#[derive(Debug)]
pub struct Timer(&'static Histogram, Instant);

impl Timer {
    /// Begins now.
    #[allow(clippy::disallowed_methods, reason = "nothing is decided by this time")]
    pub fn start(histogram: &'static Histogram) -> Self {
        Self(histogram, Instant::now())
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.observe(self.1.elapsed().as_secs_f64());
    }
}
