//! A client's session: its state, and the dispatcher that runs its statements.
//!
//! The wire owns a session and calls it; a session knows nothing of messages. Portals belong to the
//! wire: they are results that have been begun.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use common::datum::Datum;
use common::error::Report;
use executor::execute::Origin;
use executor::hosts::Hosts;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::temporary_tables::require_schema;
use pg_catalog::host::PgCatalog;
use routines::programs::Programs;
use schema::settings::Settings;
use txn::coordinator::ConnectedSession;

use crate::dispatcher::{self, Dispatcher};

/// How long the end of a session waits for the locks on what depends on its temporary objects.
const CLEANUP_LIMIT: Duration = Duration::from_secs(10);
/// How often it begins again because others have changed those objects.
const CLEANUP_ATTEMPTS_MAX: usize = 10;

/// A client's session. It dereferences to its state.
pub struct Session {
    pub dispatcher: Arc<Dispatcher>,
    /// Whether it also takes the commands of logical replication.
    pub(crate) is_replication: bool,
    state: SessionState,
}

impl Session {
    /// A session for a client that was admitted.
    pub fn new(
        dispatcher: &Arc<Dispatcher>,
        connected: Arc<ConnectedSession>,
        settings: Settings,
    ) -> Self {
        let hosts = Hosts {
            statements: Arc::clone(dispatcher) as _,
            routines: Arc::new(Programs::default()),
            catalog: &PgCatalog,
        };
        let state =
            SessionState::new(Arc::clone(&dispatcher.coordinator), connected, settings, hosts);
        Self { dispatcher: Arc::clone(dispatcher), is_replication: false, state }
    }

    /// Runs a bound statement with its parameters' values.
    pub fn execute(
        &mut self,
        prepared: &Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> impl Future<Output = Result<StatementResult, Report>> {
        dispatcher::execute(&mut self.state, prepared, parameters, Origin::Client)
    }

    /// Drops the temporary objects of a session that ends, before it releases its advisory locks.
    /// What is left is dropped by [`crate::abandoned`].
    pub(crate) async fn drop_temporary_objects(&mut self) {
        if self.temporary_schema.is_none() || require_schema(self).is_err() {
            return;
        }
        let dropping = async {
            self.state.rollback().await;
            for _ in 1..CLEANUP_ATTEMPTS_MAX {
                match ddl::discard_temporary(&mut self.state).await {
                    Err(error) if error.retryable => {}
                    done => return done,
                }
            }
            ddl::discard_temporary(&mut self.state).await
        };
        match tokio::time::timeout(CLEANUP_LIMIT, dropping).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "temporary objects could not be dropped yet"),
            Err(_) => tracing::warn!("temporary objects could not be dropped in time"),
        }
    }
}

impl Deref for Session {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        &self.state
    }
}

impl DerefMut for Session {
    fn deref_mut(&mut self) -> &mut SessionState {
        &mut self.state
    }
}
