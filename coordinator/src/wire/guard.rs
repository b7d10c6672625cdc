//! What may end a statement before its time: a cancel request, a time limit, the end of the
//! connection or of the node.
//!
//! A statement that waits is dropped; one that computes is ended at its next interruption point
//! ([`common::tasks::interrupt`]).

use std::future::{Future, poll_fn};
use std::io;
use std::panic::AssertUnwindSafe;
use std::panic::catch_unwind;
use std::pin::Pin;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::Flag;
use common::tasks::interrupt::{self, Interrupted, Signal};
use executor::session::SessionState;
use parking_lot::Mutex;
use tokio::time::Instant;
use txn::commit_phase::CommitPhase;
use txn::coordinator::Coordinator;

use crate::wire::connection::{Connection, ConnectionError};
use crate::wire::deadline::Deadline;
use crate::wire::socket::Hangup;

/// A statement that writes is given this long to end by itself. One that has begun to commit is
/// waited for: its client must learn the outcome.
const WRITE_GRACE: Duration = Duration::from_millis(50);
/// How long a worker that does not answer may delay the end of a statement.
const CANCEL_WAITS_TIME_MAX: Duration = Duration::from_millis(150);

/// Why a statement did not end well.
#[derive(Debug)]
pub(super) enum Failure {
    /// The statement failed; the connection goes on.
    Statement(Report),
    /// The connection ends.
    Connection(ConnectionError),
}

impl From<Report> for Failure {
    fn from(report: Report) -> Self {
        Self::Statement(report)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Connection(error.into())
    }
}

impl From<ConnectionError> for Failure {
    fn from(error: ConnectionError) -> Self {
        Self::Connection(error)
    }
}

/// A running statement's limits.
pub(super) struct Guard {
    limits: Arc<Limits>,
    writes: bool,
    coordinator: Arc<Coordinator>,
    session: i32,
    steps: Mutex<Steps>,
}

/// The steps of a statement that has many (batches of a result, pieces of COPY), none of which may
/// have to wait.
#[derive(Default)]
struct Steps {
    has_begun: bool,
    yields_at: Option<Instant>,
}

impl Steps {
    /// Whether others should run before the next step. The first step reads no clock.
    fn should_yield(&mut self) -> bool {
        if !std::mem::replace(&mut self.has_begun, true) {
            return false;
        }
        let now = Instant::now();
        let is_due = self.yields_at.is_some_and(|at| at <= now);
        if is_due || self.yields_at.is_none() {
            self.yields_at = Some(now + interrupt::SLICE);
        }
        is_due
    }
}

/// What ends a statement, in the form that the threads which compute for it can ask.
struct Limits {
    cancel: Arc<Flag>,
    end: Arc<Flag>,
    deadline: Option<Deadline>,
    hangup: OnceLock<Hangup>,
    phase: CommitPhase,
    /// The statement has committed, and only its result is left to send. An error would tell its
    /// client the opposite, so nothing but the end of the connection ends it any more.
    has_committed: AtomicBool,
}

impl Signal for Limits {
    fn is_raised(&self) -> bool {
        !self.phase.has_begun()
            && (self.reached().is_some() || self.hangup.get().is_some_and(Hangup::has_happened))
    }

    fn may_end(&self) -> bool {
        !self.phase.has_begun()
    }
}

impl Limits {
    fn reached(&self) -> Option<Report> {
        if self.end.is_raised() {
            Some(shut_down())
        } else if self.has_committed.load(Ordering::Relaxed) {
            None
        } else if self.cancel.is_raised() {
            Some(Interrupted::Cancelled.into())
        } else {
            self.deadline.filter(|deadline| deadline.at <= Instant::now()).map(Deadline::error)
        }
    }

    async fn ended(&self) -> Report {
        if self.has_committed.load(Ordering::Relaxed) {
            self.end.raised().await;
            return shut_down();
        }
        let too_late = async {
            match self.deadline {
                Some(deadline) => {
                    tokio::time::sleep_until(deadline.at).await;
                    deadline.error()
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = self.end.raised() => shut_down(),
            () = self.cancel.raised() => Interrupted::Cancelled.into(),
            report = too_late => report,
        }
    }
}

impl Guard {
    /// For a statement that begins now. A cancel request that came before has no effect, as in
    /// PostgreSQL.
    pub(super) fn new(session: &SessionState, writes: bool) -> Self {
        let cancel = {
            let mut flag = session.connected.statement.lock();
            if flag.is_raised() {
                *flag = Arc::default();
            }
            Arc::clone(&flag)
        };
        let deadline = Deadline::of(session);
        let end = Arc::clone(&session.connected.connection);
        let limits = Arc::new(Limits {
            cancel,
            end,
            deadline,
            hangup: OnceLock::new(),
            phase: CommitPhase::default(),
            has_committed: AtomicBool::new(false),
        });
        Self {
            limits,
            writes,
            coordinator: Arc::clone(&session.coordinator),
            session: session.connected.pid,
            steps: Mutex::default(),
        }
    }

    /// As [`Self::new`], without allocating. `None` if it was cancelled, or is still in use.
    pub(super) fn renewed(mut self, session: &SessionState) -> Option<Self> {
        let limits = Arc::get_mut(&mut self.limits).filter(|limits| !limits.cancel.is_raised())?;
        limits.deadline = Deadline::of(session);
        if let Some(hangup) = limits.hangup.get_mut() {
            hangup.renew();
        }
        limits.phase.reset();
        *limits.has_committed.get_mut() = false;
        Some(Self { writes: false, steps: Mutex::default(), ..self })
    }

    /// The same limits, for one attempt at the statement.
    pub(super) fn again(&self) -> Self {
        let (limits, coordinator) = (Arc::clone(&self.limits), Arc::clone(&self.coordinator));
        Self {
            limits,
            writes: self.writes,
            coordinator,
            session: self.session,
            steps: Mutex::default(),
        }
    }

    /// The same limits, once it is known whether the statement writes.
    pub(super) fn writing(self, writes: bool) -> Self {
        Self { writes, ..self }
    }

    /// The same limits, and the end of this connection.
    pub(super) fn watching(self, connection: &Connection) -> Self {
        self.watch(connection);
        self
    }

    /// Runs a step that does not wait, such as parsing or binding, to its end or to the first thing
    /// that ends it.
    pub(super) fn compute<T>(
        &self,
        work: impl FnOnce() -> Result<T, Report>,
    ) -> Result<T, Failure> {
        self.outcome(interrupt::run(self.signal(), work))
    }

    /// Runs a step of the statement to its end, or to the first thing that ends it. The connection
    /// is watched meanwhile.
    pub(super) async fn run<T>(
        &self,
        connection: &mut Connection,
        work: impl Future<Output = Result<T, Report>>,
    ) -> Result<T, Failure> {
        self.watch(connection);
        if self.steps.lock().should_yield() {
            tokio::task::yield_now().await;
            if let Some(report) = self.limits.reached().filter(|_| !self.limits.phase.has_begun()) {
                return Err(self.failure(report));
            }
        }
        let mut work = pin!(self.limits.phase.watch(work));
        let mut work = poll_fn(|context| {
            match interrupt::run(self.signal(), || work.as_mut().poll(context)) {
                Ok(polled) => polled.map(Ok),
                Err(interrupted) => Poll::Ready(Err(interrupted)),
            }
        });
        let report = tokio::select! {
            biased;
            result = &mut work => return self.outcome(result),
            // A statement that computes uses up what tokio lets a task do at a time; what ends it
            // must be looked at all the same.
            report = tokio::task::unconstrained(self.limits.ended()) => report,
            () = tokio::task::unconstrained(connection.closed()) => return Err(gone()),
        };
        if !self.writes {
            return Err(self.failure(report));
        }
        tokio::select! {
            biased;
            result = &mut work => self.outcome(result),
            // It is large, and seldom needed.
            () = tokio::task::unconstrained(Box::pin(self.wind_down())) => {
                Err(self.failure(report))
            }
        }
    }

    /// Ends the lock waits of an interrupted statement that writes, and returns when its work may
    /// be dropped.
    async fn wind_down(&self) {
        loop {
            // One that waits for a lock commits nothing, also in its commit. It may begin to wait
            // after this call, so the call is repeated.
            let waits_end = tokio::time::timeout(
                CANCEL_WAITS_TIME_MAX,
                self.coordinator.cancel_waits(self.session),
            );
            let _ended_or_not = tokio::join!(waits_end, tokio::time::sleep(WRITE_GRACE));
            if !self.limits.phase.has_begun() {
                return;
            }
        }
    }

    /// Sends what is in the output, as long as the statement may run.
    pub(super) async fn flush_if_much(&self, connection: &mut Connection) -> Result<(), Failure> {
        let mut flushing = pin!(connection.flush_if_much());
        if let Poll::Ready(sent) = futures::poll!(&mut flushing) {
            return Ok(sent?);
        }
        let report = tokio::select! {
            biased;
            report = tokio::task::unconstrained(self.limits.ended()) => report,
            sent = flushing => return Ok(sent?),
        };
        Err(self.failure(report))
    }

    fn watch(&self, connection: &Connection) {
        self.limits.hangup.get_or_init(|| connection.hangup());
    }

    fn signal(&self) -> Arc<dyn Signal> {
        Arc::clone(&self.limits) as Arc<dyn Signal>
    }

    /// The outcome of a finished step, as it is reported to the client.
    fn outcome<T>(&self, result: Result<Result<T, Report>, Interrupted>) -> Result<T, Failure> {
        let error = match result.unwrap_or_else(|interrupted| Err(interrupted.into())) {
            // The statement itself may have ended its session.
            Ok(_) if !self.writes && self.limits.end.is_raised() => shut_down(),
            Ok(value) => {
                if self.limits.phase.has_begun() {
                    self.limits.has_committed.store(true, Ordering::Relaxed);
                }
                return Ok(value);
            }
            Err(error) => error,
        };
        // An interrupted task can make others fail in any way; but the error of a commit reports
        // its outcome.
        let may_be_interrupt =
            error.sqlstate == SqlState::QUERY_CANCELED || !self.limits.phase.has_begun();
        match self.limits.reached() {
            Some(report) if may_be_interrupt => Err(self.failure(report)),
            _ => Err(error.into()),
        }
    }

    fn failure(&self, report: Report) -> Failure {
        // Who ends a connection ends its statement too.
        if self.limits.end.is_raised() {
            ConnectionError::Fatal(shut_down()).into()
        } else if report.sqlstate == SqlState::TRANSACTION_TIMEOUT
            && self.limits.deadline.is_some_and(Deadline::has_ended_transaction)
        {
            ConnectionError::Fatal(report).into()
        } else {
            report.into()
        }
    }
}

/// Runs a statement, or a part of one. A panic, which is a fault of ours, is its failure, and not
/// the end of the connection.
pub(super) async fn without_panic(
    mut work: Pin<&mut impl Future<Output = Result<(), Failure>>>,
) -> Result<(), Failure> {
    poll_fn(|context| caught(|| Ok(work.as_mut().poll(context)))?).await
}

/// The same for a part that does not wait.
pub(super) fn caught<T>(work: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|payload| {
        let message = "internal error: the server's log tells more";
        let cause = payload.downcast_ref::<Interrupted>().map(|cause| Report::from(*cause));
        Err(cause.unwrap_or_else(|| Report::new(SqlState::INTERNAL_ERROR, message)).into())
    })
}

/// The error that a client receives when the server ends its connection.
pub(super) fn shut_down() -> Report {
    Report::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command")
}

fn gone() -> Failure {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the client has gone while its statement ran")
        .into()
}
