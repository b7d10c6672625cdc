//! The pipeline's beginning: forms batches, and gives them their timestamps.
//!
//! A replicated group takes them [ahead of the oracle](catalog::oracle::local) where it can. Such a
//! batch stays in flight, and keeps its locks, until the oracle has passed them.

use std::sync::Arc;
use std::time::Duration;

use catalog::oracle::local::{Ahead, LocalOracle};
use common::error::Report;
use common::ids::Timestamp;
use storage::{Frame, Record};
use telemetry::metrics::METRICS;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::appender::Appender;
use super::flights::Flights;
use super::queue::{Queue, Writer};
use super::{Batch, Job, QueueEnd, STAMP};

/// Jobs that are stamped together.
const BATCH_MAX: usize = 1_024;

/// Forms batches of what is queued.
pub(super) async fn form_batches(
    stamper: Arc<Stamper>,
    mut queue: mpsc::Receiver<Job>,
    _input: QueueEnd,
    stop: CancellationToken,
) {
    let mut jobs = Vec::with_capacity(BATCH_MAX);
    loop {
        tokio::select! {
            biased;
            count = queue.recv_many(&mut jobs, BATCH_MAX) => if count == 0 { return },
            () = stop.cancelled(), if !queue.is_closed() => {
                queue.close();
                continue;
            }
        }
        drop(stamper.enqueue(&mut jobs).await);
    }
}

/// Gives batches their timestamps.
pub(super) struct Stamper {
    pub(super) oracle: Arc<LocalOracle>,
    pub(super) flights: Arc<Flights>,
    pub(super) stamped: Arc<Queue>,
    /// Of a replicated group.
    pub(super) appender: Option<Arc<Appender>>,
    /// Keeps the queue in the order of the timestamps.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Stamper {
    /// Stamps jobs, and queues them as one batch.
    pub(super) async fn enqueue(&self, jobs: &mut Vec<Job>) -> Option<Writer<'_>> {
        let turn = self.turn.lock().await;
        self.stamped.room().await;
        let mut batch = self.stamp(jobs).await?;
        let due: Vec<_> =
            batch.jobs.iter_mut().filter_map(|(job, _)| job.when_queued.take()).collect();
        let writer = self.stamped.push(batch);
        drop(turn);
        due.into_iter().for_each(|work| work());
        writer
    }

    /// Fills in timestamps. When the oracle does not give any, the jobs that want one end here.
    async fn stamp(&self, jobs: &mut Vec<Job>) -> Option<Batch> {
        let count = jobs.iter().filter(|job| job.stamped).count();
        if count == 0 {
            return Some(Batch::unstamped(jobs.drain(..)));
        }
        let flight = self.flights.begin();
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let (mut next, passes) = match self.timestamps(count, flight.floor).await {
            Ok(taken) => taken,
            Err(error) => {
                drop(flight);
                let (failed, rest): (Vec<_>, Vec<_>) = jobs.drain(..).partition(|job| job.stamped);
                failed.into_iter().for_each(|job| job.end(Err(&error)));
                return (!rest.is_empty()).then(|| Batch::unstamped(rest));
            }
        };
        flight.stamped(next, Timestamp(next.0 + u64::from(count) - 1));
        let stamped = jobs.drain(..).map(|mut job| {
            if !job.stamped {
                return (job, Timestamp::MIN);
            }
            let at = next;
            next.0 += 1;
            fill_in(&mut job.frame, at);
            (job, at)
        });
        Some(Batch { flight: Some(flight), passes, jobs: stamped.collect() })
    }

    /// The first of `count` timestamps above `floor`, and when the oracle will have passed them.
    async fn timestamps(
        &self,
        count: u32,
        floor: Timestamp,
    ) -> Result<(Timestamp, Option<Duration>), Report> {
        let ahead = self.appender.as_ref().and_then(|appender| {
            self.oracle.ahead(count, self.flights.passed(), appender.last_round())
        });
        match ahead.filter(|ahead| ahead.first > floor) {
            Some(Ahead { first, passes }) => {
                METRICS.local_timestamps.inc_by(count.into());
                Ok((first, Some(passes)))
            }
            None => Ok((self.oracle.call(count, floor).await?, None)),
        }
    }
}

pub(super) fn fill_in(frame: &mut Frame, stamp: Timestamp) {
    for (_, record) in frame {
        match record {
            Record::Write { at, .. }
            | Record::Provisional { at, .. }
            | Record::Undo { at, .. }
            | Record::Prepare { at, .. }
            | Record::Decide { outcome: Some(at), .. }
                if *at == STAMP =>
            {
                *at = stamp;
            }
            Record::Write { .. }
            | Record::Provisional { .. }
            | Record::Undo { .. }
            | Record::Prepare { .. }
            | Record::Decide { .. }
            | Record::Metadata { .. }
            | Record::DropRange { .. }
            | Record::FilePiece { .. }
            | Record::Attach(_)
            | Record::Opaque(_) => {}
        }
    }
}
