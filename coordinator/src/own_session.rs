//! Internal sessions, for background work that runs statements. `pg_stat_activity` shows them,
//! and `pg_terminate_backend` ends their work.
//!
//! They are the first superuser's, and count against no limit on connections. They have
//! `partita.run_as_owner` on, so no other role's code runs with that superuser's privileges
//! ([`executor::session::definer`]).

use std::sync::Arc;

use catalog::objects::roles::BOOTSTRAP;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::Flag;
use schema::settings::Settings;
use txn::coordinator::{Coordinator, SessionUser};

use crate::dispatcher::Dispatcher;
use crate::session::Session;

/// Ends such a session when it is dropped.
pub(crate) struct OwnSession<'a> {
    coordinator: &'a Coordinator,
    pid: i32,
    ended: Arc<Flag>,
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
        let own = Self { coordinator, pid, ended: Arc::clone(&connected.statement.lock()) };
        Ok((own, Session::new(dispatcher, connected, settings)))
    }

    pub(crate) async fn run(
        &self,
        work: impl Future<Output = Result<(), Report>>,
    ) -> Result<(), Report> {
        let done = self.ended.unless_raised(work).await;
        done.unwrap_or_else(|| {
            Err(Report::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"))
        })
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
