//! The pipeline's end: appends stamped batches to the log, and ends their jobs.
//!
//! A decision needs no disk space to take effect. One that the log refuses is *deferred*: it is
//! written before any later commit, so that the log keeps the order in which locks were handed on.
//! A crash loses it as it loses any unsynced decision, and recovery reaches it again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catalog::oracle::local::LocalOracle;
use common::error::{Report, SqlError};
use common::ids::Timestamp;
use common::simulation::{self, InjectedBug};
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use storage::{Engine, Frame, Record, StorageError};

use super::doubts::Doubts;
use super::flights::{Flight, Flights};
use super::queue::{Queue, Writer};
use super::replicated::ReplicatedLog;
use super::{Batch, Job, STAMP};
use crate::error::WorkerError;

/// Writes to the log.
pub(super) struct Appender {
    pub(super) engine: Arc<Engine>,
    flights: Arc<Flights>,
    pub(super) doubts: Doubts,
    /// At most one for each transaction that the log has as undecided.
    pub(super) deferred: Mutex<Vec<Frame>>,
    pub(super) has_deferred: AtomicBool,
    pub(super) oracle: Arc<LocalOracle>,
    /// How long the last proposal of a stamped batch has taken.
    pub(super) last_round: Mutex<Duration>,
}

impl Appender {
    pub(super) fn new(
        engine: Arc<Engine>,
        flights: Arc<Flights>,
        oracle: Arc<LocalOracle>,
    ) -> Self {
        Self {
            engine,
            flights,
            doubts: Doubts::default(),
            deferred: Mutex::default(),
            has_deferred: AtomicBool::new(false),
            oracle,
            last_round: Mutex::default(),
        }
    }

    pub(super) fn last_round(&self) -> Duration {
        *self.last_round.lock()
    }

    /// What the thread does: all that is stamped goes together.
    pub(super) async fn run(&self, log: Option<Arc<dyn ReplicatedLog>>, queue: &Queue) {
        if let Some(log) = log {
            return self.replicate(log.as_ref(), queue).await;
        }
        while let Some(writer) = queue.next().await {
            simulation::blocking_time().await;
            self.write(writer);
        }
    }

    /// Asserts what readers rely on, before any frame of the batches is written.
    pub(super) fn assert_stamped(&self, batches: &[Batch]) {
        for batch in batches {
            let mut previous: Option<Timestamp> = None;
            for (job, at) in batch.jobs.iter().filter(|(job, _)| job.stamped) {
                self.engine.assert_invariant(
                    batch.flight.is_some(),
                    "readers wait for a stamped batch until it is applied",
                );
                self.engine.assert_invariant(
                    previous.is_none_or(|previous| previous.0.wrapping_add(1) == at.0),
                    "the timestamps of a batch are consecutive",
                );
                self.engine.assert_invariant(
                    *at == STAMP || newest_in(&job.frame) != STAMP,
                    "a stamped frame has no timestamp left to fill in",
                );
                previous = Some(*at);
            }
        }
    }

    /// Appends batches with one sync, and ends their jobs.
    pub(super) fn write(&self, writer: Writer<'_>) {
        let batches = writer.take();
        self.assert_stamped(&batches);
        let (frames, mut jobs, flights) = take_apart(batches);
        let results = match self.write_deferred() {
            Err(error) if !flights.is_empty() => vec![Err(certain(&error)); frames.len()],
            Ok(()) | Err(_) => self.append(&frames, &jobs),
        };
        for (((job, at), frame), result) in jobs.iter_mut().zip(&frames).zip(&results) {
            if job.stamped
                && result
                    .as_ref()
                    .is_err_and(|error| error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN)
            {
                self.doubts.add(job.doubt(*at, frame));
            }
        }
        self.end(jobs, frames.iter().map(newest_in).zip(results).collect(), flights);
    }

    /// Ends jobs. Each result comes with the highest timestamp that its frame has made visible.
    pub(super) fn end(
        &self,
        jobs: Vec<(Job, Timestamp)>,
        results: Vec<(Timestamp, Result<(), Report>)>,
        flights: Vec<Flight>,
    ) {
        let applied =
            results.iter().filter(|(_, result)| result.is_ok()).map(|(newest, _)| *newest);
        self.flights.advance(applied.max().unwrap_or(Timestamp::MIN));
        // Readers may go on before the writers hear of it, never the other way round.
        drop(flights);
        for ((job, at), (_, result)) in jobs.into_iter().zip(results) {
            job.end(result.as_ref().map(|()| at));
        }
    }

    /// One result for each frame.
    fn append(&self, frames: &[Frame], jobs: &[(Job, Timestamp)]) -> Vec<Result<(), Report>> {
        let one_by_one = || {
            let each = frames.chunks(1).zip(jobs.chunks(1));
            each.flat_map(|(frame, job)| self.append(frame, job)).collect()
        };
        let failed = |report| {
            jobs.iter().for_each(|(job, _)| job.settle(false));
            vec![Err(report); frames.len()]
        };
        if jobs.iter().any(|(job, _)| job.has_failed_dependency()) {
            return if jobs.len() > 1 {
                one_by_one()
            } else {
                failed(WorkerError::DependencyFailed.report())
            };
        }
        match self.engine.append(frames) {
            Ok(_) => vec![Ok(()); frames.len()],
            // Nothing was written, and the reason may lie in one frame: it is too large, or it adds
            // rows to a full disk.
            Err(error)
                if frames.len() > 1
                    && error.sqlstate() != SqlState::STATEMENT_COMPLETION_UNKNOWN =>
            {
                one_by_one()
            }
            Err(error) => {
                tracing::error!(%error, "the log could not be written");
                let report = if simulation::has_bug(InjectedBug::FailedSyncAborts) {
                    certain(&error)
                } else {
                    error.report()
                };
                failed(report)
            }
        }
    }

    /// Appends a job without a sync if that takes no time; gives it back otherwise.
    pub(super) fn write_at_once(
        &self,
        mut job: Job,
        at: Timestamp,
    ) -> Result<Result<Timestamp, Report>, Box<Job>> {
        if self.has_deferred() {
            return Err(Box::new(job));
        }
        let frames = [std::mem::take(&mut job.frame)];
        match self.engine.append_at_once(&frames).transpose() {
            Some(appended) => Ok(end_buffered(job, at, appended.map(drop))),
            None => {
                [job.frame] = frames;
                Err(Box::new(job))
            }
        }
    }

    /// Appends a job without a sync.
    pub(super) fn write_buffered(&self, mut job: Job, at: Timestamp) -> Result<Timestamp, Report> {
        let frames = [std::mem::take(&mut job.frame)];
        let appended = self.write_deferred().and_then(|()| self.engine.append_buffered(&frames));
        end_buffered(job, at, appended.map(drop))
    }

    /// Makes durable all that was appended or deferred before.
    pub(super) fn sync(&self) -> Result<(), Report> {
        self.write_deferred()
            .and_then(|()| self.engine.append(&[]))
            .map(drop)
            .map_err(|error| certain(&error))
    }

    pub(super) fn defer(&self, decision: Frame) {
        let mut deferred = self.deferred.lock();
        deferred.push(decision);
        self.has_deferred.store(true, Ordering::SeqCst);
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.has_deferred.load(Ordering::SeqCst)
    }

    fn write_deferred(&self) -> Result<(), StorageError> {
        if !self.has_deferred() {
            return Ok(());
        }
        let mut deferred = self.deferred.lock();
        self.engine.append_buffered(&deferred)?;
        deferred.clear();
        self.has_deferred.store(false, Ordering::SeqCst);
        Ok(())
    }
}

pub(super) fn take_apart(batches: Vec<Batch>) -> (Vec<Frame>, Vec<(Job, Timestamp)>, Vec<Flight>) {
    let (mut frames, mut jobs, mut flights) = (Vec::new(), Vec::new(), Vec::new());
    for batch in batches {
        flights.extend(batch.flight);
        for (mut job, at) in batch.jobs {
            frames.push(std::mem::take(&mut job.frame));
            jobs.push((job, at));
        }
    }
    (frames, jobs, flights)
}

/// Ends a job that nobody waits for at its channel.
fn end_buffered(
    job: Job,
    at: Timestamp,
    appended: Result<(), StorageError>,
) -> Result<Timestamp, Report> {
    let result = appended.map(|()| at).map_err(|error| certain(&error));
    job.end(result.as_ref().copied());
    result
}

/// The error of an append that commits nothing, whether or not its frames reappear.
fn certain(error: &StorageError) -> Report {
    let report = error.report();
    if report.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN {
        report.with(|report| report.sqlstate = SqlState::IO_ERROR)
    } else {
        report
    }
}

/// The highest timestamp at which the frame commits or prepares anything.
pub(super) fn newest_in(frame: &Frame) -> Timestamp {
    let timestamps = frame.iter().filter_map(|(_, record)| match record {
        Record::Write { at, .. } | Record::Prepare { at, .. } => Some(*at),
        Record::Decide { outcome, .. } => *outcome,
        Record::Attach(attachment) => Some(attachment.newest),
        Record::Provisional { .. }
        | Record::Undo { .. }
        | Record::Metadata { .. }
        | Record::DropRange { .. }
        | Record::FilePiece { .. }
        | Record::Opaque(_) => None,
    });
    timestamps.max().unwrap_or(Timestamp::MIN)
}
