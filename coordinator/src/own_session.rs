//! Internal sessions, for background work that runs statements. `pg_stat_activity` shows them,
//! and `pg_terminate_backend` ends their work.
//!
//! They are the first superuser's, and count against no limit on connections. They have
//! `partita.run_as_owner` on, so no other role's code runs with that superuser's privileges
//! ([`executor::session::definer`]).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use catalog::objects::roles::BOOTSTRAP;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::Flag;
use common::tasks::interrupt::{self, Interrupted, Signal};
use schema::settings::Settings;
use tokio_util::sync::CancellationToken;
use txn::coordinator::{Coordinator, SessionUser};

use crate::dispatcher::Dispatcher;
use crate::session::Session;

/// Ends such a session when it is dropped.
pub(crate) struct OwnSession<'a> {
    coordinator: &'a Coordinator,
    pid: i32,
    end: End,
}

/// What ends the work of such a session.
#[derive(Clone)]
struct End {
    cancel: Arc<Flag>,
    stop: Option<CancellationToken>,
}

impl Signal for End {
    fn is_raised(&self) -> bool {
        self.cancel.is_raised() || self.stop.as_ref().is_some_and(CancellationToken::is_cancelled)
    }
}

impl<'a> OwnSession<'a> {
    pub(crate) async fn open(
        dispatcher: &'a Arc<Dispatcher>,
        database: &str,
        application: &str,
    ) -> Result<(Self, Session), Report> {
        let coordinator = &dispatcher.coordinator;
        let name = coordinator.state().role(BOOTSTRAP).map(|role| role.name.clone());
        let name = name.ok_or_else(|| Report::internal("the first superuser is missing"))?;
        let mut settings = Settings::new(&name, database);
        settings.set_default("partita.run_as_owner", "on")?;
        let pid = coordinator.next_pid().await?;
        let connected = coordinator.connect(
            pid,
            SessionUser { role: BOOTSTRAP, name, is_job: true },
            database.to_owned(),
            application.to_owned(),
            Default::default(),
        )?;
        let end = End { cancel: Arc::clone(&connected.statement.lock()), stop: None };
        let own = Self { coordinator, pid, end };
        Ok((own, Session::new(dispatcher, connected, settings)))
    }

    /// Lets `stop` also end work that computes without ever waiting.
    pub(crate) fn stopped_by(mut self, stop: &CancellationToken) -> Self {
        self.end.stop = Some(stop.clone());
        self
    }

    /// Runs work with a statement's interruption points, and its limits on stack and memory.
    pub(crate) async fn run(
        &self,
        work: impl Future<Output = Result<(), Report>>,
    ) -> Result<(), Report> {
        let signal: Arc<dyn Signal> = Arc::new(self.end.clone());
        let mut work = pin!(work);
        let limited = poll_fn(|context| {
            interrupt::run(Arc::clone(&signal), || work.as_mut().poll(context))
                .unwrap_or_else(|cause| Poll::Ready(Err(cause.into())))
        });
        let done = self.end.cancel.unless_raised(limited).await;
        done.unwrap_or_else(|| Err(Interrupted::Cancelled.into()))
    }
}

impl Drop for OwnSession<'_> {
    fn drop(&mut self) {
        self.coordinator.disconnect(self.pid);
    }
}

/// Whether another attempt may go better: after a conflict or a failover.
pub(crate) fn is_transient(error: &Report) -> bool {
    error.retryable
        || rpc::error::is_lost_answer(error)
        || matches!(
            error.sqlstate,
            SqlState::SERIALIZATION_FAILURE | SqlState::DEADLOCK_DETECTED | SqlState::OBJECT_IN_USE
        )
}
