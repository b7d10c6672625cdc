//! The commit pipeline: many writers, one log, one sync for all that wait.
//!
//! Jobs come with their locks held. A task takes what is queued and [stamps](stamper) it at once,
//! which puts every timestamp after the locks of its job; a thread takes all batches that are
//! stamped, appends them with one sync, and answers everybody. While it syncs, the next batches are
//! formed and stamped.
//!
//! The way over other threads takes as long as a sync. So a sender stamps its own job if the oracle
//! is in this process. One that comes alone always does, and writes it too unless a write is under
//! way. A job whose answer waits for no sync (a provisional write) is always appended by its
//! sender.
//!
//! In a [`replicated`] group all jobs take the queue, and a task stands in for the thread.
//!
//! [`flights`] says what readers wait for, [`appender`] and [`doubts`] what happens when the log
//! fails. The pipeline outlives any failure.

mod appender;
mod doubts;
mod flights;
mod job;
mod queue;
pub(crate) mod replicated;
mod rounds;
mod stamper;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use catalog::oracle::local::LocalOracle;
use common::error::Report;
use common::ids::{LogPosition, RelationId, Timestamp};
use common::simulation::{self, InjectedBug};
use rpc::catalog_api::CatalogApi;
use rpc::worker_api::CommitProgress;
use storage::{Engine, Frame};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use self::appender::Appender;
use self::flights::{Flight, Flights};
pub(crate) use self::job::Job;
use self::queue::Queue;
use self::replicated::ReplicatedLog;
use self::stamper::{Stamper, fill_in, form_batches};
use crate::error::WorkerError;

/// Jobs that wait to be stamped; more wait in their senders.
const QUEUE_MAX: usize = 4_096;

/// So many jobs in a row that come alone show that nobody else is committing.
const QUIET_JOBS: usize = 64;

/// Stands in a frame where the job's timestamp comes in.
pub(crate) const STAMP: Timestamp = Timestamp::MAX;

struct Batch {
    /// If it was stamped.
    flight: Option<Flight>,
    /// When the oracle will have passed its timestamps, if it has not issued them.
    passes: Option<Duration>,
    jobs: Vec<(Job, Timestamp)>,
}

impl Batch {
    fn unstamped(jobs: impl IntoIterator<Item = Job>) -> Self {
        let jobs = jobs.into_iter().map(|job| (job, Timestamp::MIN)).collect();
        Self { flight: None, passes: None, jobs }
    }
}

/// Counts a waiting caller, until it is dropped.
struct WaitGuard<'a>(&'a AtomicUsize);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Ends the queue of stamped batches when the task at one of its ends is gone, however that ends.
struct QueueEnd(Arc<Queue>, fn(&Queue));

impl Drop for QueueEnd {
    fn drop(&mut self) {
        self.1(&self.0);
    }
}

/// The way to the log.
pub(crate) struct Pipeline {
    engine: Arc<Engine>,
    log: Option<Arc<dyn ReplicatedLog>>,
    catalog: Arc<dyn CatalogApi>,
    queue: mpsc::Sender<Job>,
    stop: CancellationToken,
    stopped: watch::Receiver<bool>,
    flights: Arc<Flights>,
    /// The highest commit timestamp of a prepared transaction whose decision has come.
    decided: AtomicU64,
    stamper: Arc<Stamper>,
    appender: Arc<Appender>,
    /// Durable jobs whose senders wait.
    waiting: AtomicUsize,
    /// How many jobs must still come alone before the pipeline counts as quiet.
    until_quiet: AtomicUsize,
}

impl Pipeline {
    /// Starts the task and the thread. They end when the pipeline is dropped or closed.
    pub(crate) fn start(
        engine: Arc<Engine>,
        log: Option<Arc<dyn ReplicatedLog>>,
        catalog: Arc<dyn CatalogApi>,
        oracle: Arc<LocalOracle>,
    ) -> Result<Self, WorkerError> {
        let flights = Arc::new(Flights::new(engine.last_timestamp()));
        let (queue, jobs) = mpsc::channel(QUEUE_MAX);
        let stamped = Arc::<Queue>::default();
        let [input, output] =
            [Queue::close, Queue::abandon].map(|end| QueueEnd(Arc::clone(&stamped), end));
        let (ended, stopped) = watch::channel(false);
        let stop = CancellationToken::new();
        let appender =
            Arc::new(Appender::new(Arc::clone(&engine), Arc::clone(&flights), Arc::clone(&oracle)));
        let (writer, writer_log) = (Arc::clone(&appender), log.clone());
        let append = async move {
            writer.run(writer_log, &output.0).await;
            drop(output);
            ended.send_replace(true);
        };
        if simulation::is_active() || log.is_some() {
            common::tasks::spawn("commit", append);
        } else {
            std::thread::Builder::new()
                .name("commit".to_owned())
                .spawn(move || futures::executor::block_on(append))
                .map_err(|error| WorkerError::Background(error.to_string()))?;
        }
        let stamper = Arc::new(Stamper {
            oracle,
            appender: log.as_ref().map(|_| Arc::clone(&appender)),
            flights: Arc::clone(&flights),
            stamped,
            turn: tokio::sync::Mutex::default(),
        });
        common::tasks::spawn(
            "commit_batches",
            form_batches(Arc::clone(&stamper), jobs, input, stop.clone()),
        );
        let decided = AtomicU64::new(0);
        Ok(Self {
            engine,
            log,
            catalog,
            queue,
            stop,
            stopped,
            flights,
            decided,
            stamper,
            appender,
            waiting: AtomicUsize::new(0),
            until_quiet: AtomicUsize::new(0),
        })
    }

    /// Sends a job and waits for its end. A caller that stops waiting does not stop it, unless it
    /// has no timestamp yet.
    pub(crate) async fn submit(&self, mut job: Job) -> Result<Timestamp, Report> {
        if !job.durable && self.log.is_none() {
            return self.append_buffered(job).await;
        }
        let (answer, answered) = oneshot::channel();
        job.answer = Some(answer);
        let is_alone = self.waiting.fetch_add(1, Ordering::AcqRel) == 0;
        let _waits = WaitGuard(&self.waiting);

        // There is nobody to share the sync with.
        let writes = self.is_quiet(is_alone) && common::tasks::may_block_here();
        if self.log.is_none() && (writes || self.catalog.is_in_process()) {
            if let Some(writer) = self.stamper.enqueue(&mut vec![job]).await.filter(|_| writes) {
                common::tasks::block_here(|| self.appender.write(writer));
            }
        } else {
            self.queue.send(job).await.map_err(|_| WorkerError::ShutDown)?;
        }
        answered.await.map_err(|_| WorkerError::ShutDown)?
    }

    /// Notes how a job has come, and returns whether it and those before it came alone. Under load,
    /// a sender that blocks would make the runtime change threads for its other tasks.
    fn is_quiet(&self, is_alone: bool) -> bool {
        let left = if is_alone {
            self.until_quiet.load(Ordering::Relaxed).saturating_sub(1)
        } else {
            QUIET_JOBS
        };
        self.until_quiet.store(left, Ordering::Relaxed);
        left == 0
    }

    /// Appends without a sync, in the caller's thread unless that would keep it for long. Nobody
    /// but the writing transaction sees the frame before its end, so no reader waits for it.
    async fn append_buffered(&self, mut job: Job) -> Result<Timestamp, Report> {
        let mut at = Timestamp::MIN;
        if job.stamped {
            at = self.catalog.timestamps(1).await?;
            fill_in(&mut job.frame, at);
        }
        simulation::blocking_time().await;
        match self.appender.write_at_once(job, at) {
            Ok(result) => result,
            // The job goes along, so that its end comes after the append whoever waits for it.
            Err(job) => {
                Box::pin(self.blocking(move |appender| appender.write_buffered(*job, at))).await
            }
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Appender) -> Result<T, Report> + Send + 'static,
    ) -> Result<T, Report> {
        let appender = Arc::clone(&self.appender);
        common::tasks::blocking(move || work(&appender))
            .await
            .map_err(|error| WorkerError::Background(error.to_string()))?
    }

    /// Makes durable all that was appended or deferred before. Costs no sync when it is durable
    /// already.
    pub(crate) async fn sync(&self) -> Result<(), Report> {
        match self.log {
            Some(_) => self.submit(Job::plain(Frame::new())).await.map(drop),
            None => self.blocking(Appender::sync).await,
        }
    }

    /// Waits until the log has grown beyond a position. Only a stamped batch ends the wait.
    pub(crate) async fn grown_beyond(&self, position: LogPosition) {
        self.flights.until(|| self.engine.log_end() > position).await;
    }

    /// Whether the group is replicated.
    pub(crate) fn is_replicated(&self) -> bool {
        self.log.is_some()
    }

    /// Whether it was closed. The engine may be another worker's by now.
    pub(crate) fn is_closed(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Fails unless this replica has led the group until now. Asked after a timestamp is taken:
    /// every later leader commits above that timestamp.
    pub(crate) async fn confirm(&self) -> Result<(), WorkerError> {
        match &self.log {
            Some(log) => log.confirm().await,
            None => Ok(()),
        }
    }

    /// See [`ReplicatedLog::heartbeat`].
    pub(crate) async fn heartbeat(&self) {
        match &self.log {
            Some(log) => log.heartbeat().await,
            None => std::future::pending().await,
        }
    }

    /// See [`ReplicatedLog::round_trip`].
    pub(crate) fn round_trip(&self) -> Duration {
        self.log.as_ref().map(|log| log.round_trip()).unwrap_or_default()
    }

    /// Takes a decision that is not in the log, to write it before any later commit.
    pub(crate) fn defer(&self, decision: Frame) {
        self.appender.defer(decision);
    }

    /// Tries to make the deferred decisions durable.
    pub(crate) async fn write_deferred(&self) {
        if self.appender.has_deferred()
            && let Err(error) = self.sync().await
        {
            tracing::debug!(%error, "deferred decisions cannot be written yet");
        }
    }

    /// Whether any commit is in doubt.
    pub(crate) fn has_doubts(&self) -> bool {
        !self.appender.doubts.is_empty()
    }

    /// Whether a commit in doubt writes the relation at or below `at`.
    pub(crate) fn is_in_doubt(&self, relation: RelationId, at: Timestamp) -> bool {
        self.appender.doubts.affects(relation, at)
    }

    /// See [`rpc::worker_api::WorkerApi::commit_progress`].
    pub(crate) fn progress(&self) -> CommitProgress {
        CommitProgress { pending: self.flights.lowest(), visible: self.flights.newest() }
    }

    /// Waits until every commit at or below `at` is applied; `at` came from the oracle before the
    /// call.
    pub(crate) async fn settle(&self, at: Timestamp) {
        if self.log.is_some() {
            self.flights.note_read(at);
        }
        self.flights.settle(at).await;
    }

    /// A timestamp at or above every commit that anybody has seen here, once all at or below it are
    /// applied. A read at it is a read of the newest state if [`Self::is_still_newest`] says so
    /// afterwards.
    pub(crate) async fn settle_newest(&self) -> Timestamp {
        if simulation::has_bug(InjectedBug::CommitVisibleInPart) {
            return Timestamp::MAX;
        }
        // An idle worker's last commit falls behind the horizon of garbage collection.
        let oldest = self.engine.oldest_snapshot();
        if oldest > self.flights.newest() {
            self.flights.advance(oldest);
        }
        let newest = self.flights.newest();
        self.flights.settle(newest).await;
        newest
    }

    /// Whether a read at `newest` has missed nothing. A prepared transaction that was decided
    /// meanwhile may have been acknowledged before the read began, with a commit timestamp from
    /// another worker that is above `newest`.
    pub(crate) fn is_still_newest(&self, newest: Timestamp) -> bool {
        self.decided.load(Ordering::SeqCst) <= newest.0 && self.engine.oldest_snapshot() <= newest
    }

    /// Notes the commit timestamp of a prepared transaction, before its decision is applied.
    pub(crate) fn announce_commit(&self, at: Timestamp) {
        self.flights.advance(at);
        self.decided.fetch_max(at.0, Ordering::SeqCst);
    }

    /// Ends it: what is queued is done first.
    pub(crate) async fn close(&self) {
        self.stop.cancel();
        let mut stopped = self.stopped.clone();
        // An error: the thread is gone already.
        let _gone = stopped.wait_for(|stopped| *stopped).await;
    }
}
