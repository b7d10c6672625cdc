//! Runs the merges of table files, beside flushes and beside each other.
//!
//! After a checkpoint, the relations that need a merge are *claimed* and queued. A thread takes
//! some of them, writes one merge of each without any lock, and commits those together. So a flush
//! waits for no more than a commit. Threads are started on demand and end when the queue is empty,
//! and those of all engines share the process's [`Turns`].
//!
//! An engine without threads writes the merges after one checkpoint and commits them after the
//! next, so that flushes and drops come between the two there too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{RelationId, ShardId};
use parking_lot::{Condvar, Mutex};
use telemetry::metrics::METRICS;

use super::Shared;
use super::merge_job::{Claim, Job, Outcome};
use crate::error::StorageError;

/// A relation in a shard.
pub(super) type Place = (ShardId, RelationId);

/// Large writes are slowed once a relation has more fresh runs than this. With one more they get
/// the rate below, which then falls with the square of the excess.
const FRESH_RUNS_MAX: usize = 12;
const SLOWED_BYTES_PER_SECOND: f64 = (256 << 20) as f64;
const DELAY_MAX: Duration = Duration::from_millis(100);

static TURNS: LazyLock<Turns> = LazyLock::new(|| {
    let count = common::tasks::threads().div_ceil(2);
    Turns { count, left: Mutex::new(count), returned: Condvar::new() }
});

/// Merges compute on at most half of the cores, one file in each turn.
struct Turns {
    count: usize,
    left: Mutex<usize>,
    returned: Condvar,
}

/// How many merges run at a time.
pub(super) fn merges_max() -> usize {
    TURNS.count
}

/// The right to write one file of a merge.
pub(super) struct Turn;

impl Turn {
    pub(super) fn take() -> Self {
        let mut left = TURNS.left.lock();
        TURNS.returned.wait_while(&mut left, |left| *left == 0);
        *left -= 1;
        Self
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *TURNS.left.lock() += 1;
        if TURNS.returned.notify_one() {
            std::thread::yield_now();
        }
    }
}

/// The merges of one engine.
#[derive(Debug, Default)]
pub(crate) struct Merges {
    queue: Mutex<Queue>,
    /// Signals that relations were released or queued again.
    changed: Condvar,
    /// The most fresh runs of any claimed relation.
    debt: AtomicUsize,
    /// Its part of the process's metric of pending merges.
    reported: AtomicI64,
    /// Is held by a merge on a disk that is nearly full, where two would take each other's room.
    alone: Mutex<()>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The relations that are queued or being merged, each with its number of fresh runs.
    claimed: BTreeMap<Place, usize>,
    due: VecDeque<Place>,
    /// The claimed relations that are being compacted, each with the key at which that goes on.
    compacting: BTreeMap<Place, Bytes>,
    /// The claimed relations that are [urgent](Claim::is_urgent).
    urgent: BTreeSet<Place>,
    /// Why a compaction has ended early.
    failure: Option<StorageError>,
    /// Of an engine without threads: the merges that wait for their commit.
    written: Vec<Job>,
    threads: Vec<JoinHandle<()>>,
    working: usize,
}

impl Merges {
    /// How long an append of that size waits, so that merges catch up.
    pub(super) fn delay(&self, bytes: usize) -> Duration {
        let excess = self.debt.load(Ordering::Relaxed).saturating_sub(FRESH_RUNS_MAX) as f64;
        Duration::from_secs_f64(bytes as f64 * excess * excess / SLOWED_BYTES_PER_SECOND)
            .min(DELAY_MAX)
    }

    /// How many relations need a merge.
    pub(super) fn pending(&self) -> usize {
        self.queue.lock().claimed.len()
    }

    /// Waits for the threads of an engine that is shut down.
    pub(super) fn join(&self) {
        let threads = std::mem::take(&mut self.queue.lock().threads);
        if threads.into_iter().filter_map(|thread| thread.join().err()).count() > 0 {
            tracing::error!("a merge thread panicked");
        }
    }

    fn note_debt(&self, queue: &Queue) {
        self.debt.store(queue.claimed.values().copied().max().unwrap_or(0), Ordering::Relaxed);
        self.report(queue.claimed.len());
        self.changed.notify_all();
    }

    fn report(&self, pending: usize) {
        let before = self.reported.swap(pending as i64, Ordering::Relaxed);
        METRICS.pending_merges.inc_by(pending as i64 - before);
    }
}

impl Drop for Merges {
    fn drop(&mut self) {
        self.report(0);
    }
}

impl Shared {
    /// Queues the relations that need a merge, and sees to it that they get one.
    pub(super) fn start_merges(&self) {
        if !self.has_thread {
            let written = std::mem::take(&mut self.merges.queue.lock().written);
            self.finish(written);
        }
        self.claim(false);
        if !self.has_thread {
            let jobs = self.write_some();
            return self.merges.queue.lock().written.extend(jobs);
        }
        let mut queue = self.merges.queue.lock();
        queue.threads.retain(|thread| !thread.is_finished());
        while queue.working < TURNS.count.min(queue.claimed.len())
            && !self.shut.load(Ordering::Acquire)
            && let Some(shared) = self.this.upgrade()
        {
            let thread = std::thread::Builder::new().name("merge".to_owned());
            match thread.spawn(move || shared.run_merges()) {
                Ok(thread) => queue.threads.push(thread),
                Err(error) => return tracing::warn!(%error, "no merge thread could be started"),
            }
            queue.working += 1;
        }
    }

    /// Merges the runs of each relation into one, and waits for that.
    pub(super) fn compact_relations(&self) -> Result<(), StorageError> {
        self.merges.queue.lock().failure = None;
        self.claim(true);
        self.start_merges();
        loop {
            self.files.check_invariants()?;
            let mut queue = self.merges.queue.lock();
            if self.shut.load(Ordering::Acquire) {
                return Err(StorageError::ShutDown);
            }
            if queue.compacting.is_empty() {
                return queue.failure.take().map_or(Ok(()), Err);
            }
            if queue.due.is_empty() && queue.written.is_empty() {
                self.merges.changed.wait_for(&mut queue, DELAY_MAX);
                continue;
            }
            let written = std::mem::take(&mut queue.written);
            drop(queue);
            self.finish(written);
            self.merge_some();
        }
    }

    /// Claims the relations that need a merge; with `all`, every one for a compaction.
    fn claim(&self, all: bool) {
        let is_urgent = self.space.take_refusal() || self.space.is_low() || all;
        for (shard, id) in self.shards.iter().zip((0..).map(ShardId)) {
            let Some(base) = shard.layers.load().base.clone() else { continue };
            for (relation, runs) in base.relations.iter() {
                let place = (id, *relation);
                let compacts = all || self.wants_compaction(runs);
                let is_due = compacts
                    || self.choose_trim(runs, is_urgent).is_some()
                    || self.choose_merge(place, runs, None).is_some();
                let queue = &mut *self.merges.queue.lock();
                if all {
                    queue.compacting.insert(place, Bytes::new());
                } else if compacts {
                    queue.compacting.entry(place).or_default();
                }
                if is_due && is_urgent {
                    queue.urgent.insert(place);
                }
                if is_due && queue.claimed.insert(place, runs.fresh()).is_none() {
                    queue.due.push_back(place);
                }
            }
        }
        self.merges.note_debt(&self.merges.queue.lock());
    }

    fn run_merges(self: Arc<Self>) {
        loop {
            let merged = catch_unwind(AssertUnwindSafe(|| self.merge_some()));
            // Its relations stay claimed, and a manifest may be half changed.
            self.files.assert_invariant(merged.is_ok(), "no merge panics");
            let mut queue = self.merges.queue.lock();
            if queue.due.is_empty() || self.shut.load(Ordering::Acquire) {
                queue.working -= 1;
                return;
            }
        }
    }

    fn merge_some(&self) {
        let _alone = self.space.is_tight().then(|| self.merges.alone.lock());
        self.finish(self.write_some());
    }

    /// Writes a merge for each of the next relations, until they have read the size of a file. On a
    /// disk that is nearly full it writes only one.
    fn write_some(&self) -> Vec<Job> {
        let (mut jobs, mut bytes) = (Vec::new(), 0);
        let bytes_max = if self.space.is_tight() { 1 } else { self.bases.file_bytes() as u64 };
        while bytes < bytes_max && !self.shut.load(Ordering::Acquire) {
            let mut queue = self.merges.queue.lock();
            let Some(place) = queue.due.pop_front() else { break };
            let from = queue.compacting.get(&place).cloned();
            let claim = Claim { place, from, is_urgent: queue.urgent.contains(&place) };
            drop(queue);
            match self.write_merge(&claim) {
                Ok(Some(job)) => {
                    bytes += job.input_bytes;
                    jobs.push(job);
                }
                Ok(None) => self.release(place, Outcome::Done { from: claim.from }),
                Err(error) if !claim.is_urgent && error.is_disk_full() => {
                    self.release(place, Outcome::PutOff)
                }
                Err(error) => self.release(place, Outcome::Failed(error)),
            }
        }
        self.merges.note_debt(&self.merges.queue.lock());
        jobs
    }

    fn finish(&self, jobs: Vec<Job>) {
        if jobs.is_empty() {
            return;
        }
        for (place, outcome) in self.commit_merges(jobs) {
            self.release(place, outcome);
        }
        self.merges.note_debt(&self.merges.queue.lock());
        if self.has_thread {
            self.wake(|control| control.collect = true);
        }
    }

    /// Queues a relation again, or gives up its claim until the next checkpoint.
    fn release(&self, place: Place, outcome: Outcome) {
        let queue = &mut *self.merges.queue.lock();
        // A compaction may have been asked for meanwhile, which then begins at the first key.
        let is_asked = |from: &Option<Bytes>| queue.compacting.get(&place) != from.as_ref();
        match outcome {
            Outcome::Done { from } if is_asked(&from) => queue.due.push_back(place),
            Outcome::PutOff if queue.urgent.contains(&place) => queue.due.push_back(place),
            Outcome::Again { fresh, has_narrowed, compacted } => {
                if let Some((_, to)) = compacted.filter(|(from, _)| !is_asked(&Some(from.clone())))
                {
                    queue.compacting.insert(place, to);
                }
                queue.claimed.insert(place, fresh);
                // The files of narrowed slices add up, so they go before another relation's turn.
                match has_narrowed && self.space.is_tight() && queue.urgent.contains(&place) {
                    true => queue.due.push_front(place),
                    false => queue.due.push_back(place),
                }
            }
            Outcome::Done { .. } | Outcome::PutOff | Outcome::Failed(_) => {
                let was_compacting = queue.compacting.remove(&place).is_some();
                queue.claimed.remove(&place);
                queue.urgent.remove(&place);
                if let Outcome::Failed(error) = outcome {
                    log_failure(place, &error);
                    queue.failure = queue.failure.take().or(was_compacting.then_some(error));
                }
            }
        }
    }
}

fn log_failure((shard, relation): Place, error: &StorageError) {
    if matches!(error, StorageError::ShutDown | StorageError::NoRoom { .. }) {
        tracing::debug!(%error, %shard, %relation, "a merge was given up");
    } else {
        tracing::error!(%error, %shard, %relation, "a merge failed, and will be tried again");
    }
}
