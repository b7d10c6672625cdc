//! A client's session: its state, and the dispatcher that runs its statements.
//!
//! The wire owns a session and calls it; a session knows nothing of messages. Portals belong to the
//! wire: they are results that have been begun.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use executor::execute::Origin;
use executor::hosts::Hosts;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use pg_catalog::host::PgCatalog;
use routines::programs::Programs;
use schema::settings::Settings;
use txn::coordinator::ConnectedSession;

use crate::dispatcher::{self, Dispatcher};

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
