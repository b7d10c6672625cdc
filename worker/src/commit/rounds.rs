//! The appender of a replicated group: each *round* proposes all batches that are stamped.
//!
//! The next round begins when the last is applied, so that commits share entries. Only with distant
//! followers do several overlap. A round then waits until the oracle has passed its timestamps,
//! which holds up no later proposal. Rounds end in their order.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::error::{Report, SqlError};
use common::ids::Timestamp;
use common::simulation::{self, InjectedBug};
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use storage::{Frame, StorageError};
use telemetry::metrics::{METRICS, Timer};
use tokio::time::Instant;

use super::appender::{Appender, newest_in, take_apart};
use super::flights::Flight;
use super::queue::Queue;
use super::replicated::ReplicatedLog;
use super::{Batch, Job};
use crate::error::WorkerError;

/// So many rounds begin within one round trip to distant followers.
const ROUNDS_PER_TRIP: u32 = 4;
/// Rounds that are proposed and not applied, at most.
const OVERLAPPING_MAX: usize = 8;

struct Round {
    jobs: Vec<(Job, Timestamp)>,
    /// For each job, with the highest timestamp that its frame makes visible.
    results: Vec<(Timestamp, Result<(), Report>)>,
    flights: Vec<Flight>,
    /// When the oracle will have passed its timestamps, if it has not issued them.
    passes: Option<std::time::Duration>,
}

impl Appender {
    /// Runs until the queue is closed, and all rounds have ended.
    pub(super) async fn replicate(&self, log: &dyn ReplicatedLog, queue: &Queue) {
        let (mut proposed, mut applied) = (FuturesOrdered::new(), FuturesOrdered::new());
        let (mut began, mut is_open) = (Instant::now(), true);
        loop {
            let distance = (!proposed.is_empty()).then(|| log.distance());
            let may_begin = distance != Some(None) && proposed.len() < OVERLAPPING_MAX;
            let due = async move {
                if let Some(distance) = distance.flatten() {
                    tokio::time::sleep_until(began + distance / ROUNDS_PER_TRIP).await;
                }
                queue.next().await
            };
            tokio::select! {
                biased;
                Some(Round { jobs, results, flights, .. }) = applied.next() => {
                    self.end(jobs, results, flights);
                }
                Some(round) = proposed.next() => applied.push_back(self.wait_out(round)),
                writer = due, if is_open && may_begin => match writer {
                    Some(writer) => {
                        simulation::blocking_time().await;
                        began = Instant::now();
                        proposed.push_back(self.propose(log, writer.take()).await);
                    }
                    None => is_open = false,
                },
                else => return,
            }
        }
    }

    /// Proposes batches after the deferred decisions. What it returns waits until they are applied.
    async fn propose<'a>(
        &'a self,
        log: &'a dyn ReplicatedLog,
        batches: Vec<Batch>,
    ) -> impl Future<Output = Round> + 'a {
        self.assert_stamped(&batches);
        let passes = batches.iter().filter_map(|batch| batch.passes).max();
        let (frames, mut jobs, flights) = take_apart(batches);
        let has_room = self.engine.has_room(&frames);
        let mut proposed = {
            let mut deferred = self.deferred.lock();
            self.has_deferred.store(false, Ordering::SeqCst);
            std::mem::take(&mut *deferred)
        };
        let mut results = Vec::with_capacity(frames.len());
        for (frame, (job, _)) in frames.into_iter().zip(&mut jobs) {
            let newest = newest_in(&frame);
            let admitted = match job.has_failed_dependency() {
                true => Err(WorkerError::DependencyFailed),
                false => self.admit(log, frame, has_room).await,
            };
            let result = admitted.map(|frame| proposed.push(frame)).map_err(Report::from);
            results.push((newest, result.inspect_err(|_| job.settle(false))));
        }
        let (timer, began) = (Timer::start(&METRICS.raft_commits), self.oracle.now());
        let applied = log.propose(proposed).await;
        async move {
            if let Err(error) = applied.await {
                results.iter_mut().for_each(|(_, result)| *result = Err(error.report()));
            }
            drop(timer);
            if !flights.is_empty() {
                *self.last_round.lock() = self.oracle.now().saturating_sub(began);
            }
            Round { jobs, results, flights, passes }
        }
    }

    /// The commit wait. Also after a failure: the next leader may have the frames, and serves when
    /// this one ends.
    async fn wait_out(&self, round: Round) -> Round {
        if let Some(passes) =
            round.passes.filter(|_| !simulation::has_bug(InjectedBug::CommitWaitSkipped))
        {
            self.oracle.wait_until(passes).await;
        }
        round
    }

    /// The frame, once this replica has room for it. Nothing can refuse it after it is proposed.
    async fn admit(
        &self,
        log: &dyn ReplicatedLog,
        frame: Frame,
        has_room: bool,
    ) -> Result<Frame, WorkerError> {
        let (bytes, limit) = (storage::body_bound(&frame), log.frame_bytes_max());
        if bytes > limit {
            return Err(StorageError::FrameTooLarge { bytes, limit }.into());
        }
        if has_room {
            return Ok(frame);
        }
        let engine = Arc::clone(&self.engine);
        let wait = move || engine.wait_for_room(std::slice::from_ref(&frame)).map(|()| frame);
        Ok(common::tasks::blocking(wait)
            .await
            .map_err(|error| WorkerError::Background(error.to_string()))??)
    }
}
