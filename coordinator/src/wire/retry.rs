//! Runs a statement outside a block again when a failover has aborted it.
//!
//! A group that changes its leader loses its locks, and the transactions that held them fail with a
//! `retryable` 40001. Nothing of such a transaction has committed or ever will, so a statement that
//! was all of it can be run again and takes effect once. It is not run again if it has had a
//! lasting effect ([`txn::effects`]), or if a part of its answer has been sent; what is only in the
//! output buffer is taken back.

use common::ids::CatalogVersion;
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::ids::Timestamp;
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use executor::footprint::Footprint;
use executor::prepared::Prepared;
use executor::transaction_control::end_implicit;
use executor::usage::Measurement;
use syntax::statement::Statement;
use txn::coordinator::ConnectedSession;

use crate::wire::client::Client;
use crate::wire::guard::{Failure, Guard};
use crate::wire::portal::{Portal, describe};

/// How often a statement is run at most.
const ATTEMPTS_MAX: u32 = 10;
/// The pause grows by this with each attempt. It is short because the route to a group waits for
/// the new leader.
const PAUSE_STEP: Duration = Duration::from_millis(5);

/// Bytes of a slow statement that are logged.
const LOGGED_BYTES_MAX: usize = 16 << 10;

/// How a client has asked for a statement.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    /// By a simple query: its rows are described.
    Simple,
    /// By Execute, for so many rows at most (0: all). Unless a Sync follows at once, it begins an
    /// implicit block.
    Extended { max_rows: u64, is_last: bool },
}

/// How long a statement that names an unknown object waits for the newest catalog state.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

impl Client {
    /// Whether a statement that could not be bound on version `bound_on` is worth binding again: it
    /// names an object that this node did not know, and another node has changed the catalog
    /// meanwhile.
    pub(super) async fn has_caught_up(
        &mut self,
        failure: &Failure,
        bound_on: CatalogVersion,
    ) -> bool {
        let Failure::Statement(error) = failure else { return false };
        let is_unknown = matches!(
            error.sqlstate,
            SqlState::UNDEFINED_TABLE
                | SqlState::UNDEFINED_COLUMN
                | SqlState::UNDEFINED_FUNCTION
                | SqlState::UNDEFINED_OBJECT
                | SqlState::INVALID_SCHEMA_NAME
        );
        let coordinator = &self.session.coordinator;
        if !is_unknown || coordinator.options.address.is_empty() {
            return false;
        }
        if !coordinator.knows_schema() {
            _ = tokio::time::timeout(CATCH_UP_WAIT, coordinator.catch_up()).await;
        }
        coordinator.cache.current().version() > bound_on
    }

    /// Runs a portal, sends its result, and counts it. `text` is what the client has sent, if the
    /// statement was bound without its literals.
    pub(super) async fn answer(
        &mut self,
        portal: &mut Portal,
        request: Request,
        text: Option<&str>,
    ) -> Result<(), Failure> {
        if portal.parameters().is_none() {
            return self.attempt(portal, request).await;
        }
        let measurement = Measurement::begin(&self.session, &portal.prepared);
        self.rows = 0;
        let result = if self.session.transaction.is_begun()
            || !self.session.coordinator.has_replicated_groups()
        {
            self.attempt(portal, request).await
        } else {
            Box::pin(self.answer_with_retries(portal, request)).await
        };
        let took =
            measurement.end(&self.session, &portal.prepared, result.is_ok().then_some(self.rows));
        if took
            >= self
                .session
                .settings
                .log_min_duration()
                .unwrap_or_else(|| self.session.coordinator.log_min_duration())
        {
            self.log_slow(text.unwrap_or_else(|| portal.prepared.statement.text()), took);
        }
        result
    }

    fn log_slow(&self, text: &str, took: Duration) {
        let statement = if syntax::constants::may_have_secret(text) {
            &syntax::constants::without_constants(text, 0)
        } else {
            &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)]
        };
        let ConnectedSession { pid, user, database, .. } = &*self.session.connected;
        tracing::warn!(
            duration_ms = took.as_micros() as f64 / 1e3,
            pid,
            user = user.name,
            database,
            statement,
            "slow statement"
        );
    }

    async fn answer_with_retries(
        &mut self,
        portal: &mut Portal,
        request: Request,
    ) -> Result<(), Failure> {
        let parameters = portal.parameters().map(<[_]>::to_vec).unwrap_or_default();
        let guard = portal.take_guard().unwrap_or_else(|| self.guard());
        if !self.session.notices.is_empty() {
            self.put_notices();
        }
        let (output, effects) = (self.connection.mark(), self.effects());
        let mut attempts = 0;
        loop {
            attempts += 1;
            *portal = Portal::new(
                Arc::clone(&portal.prepared),
                parameters.clone(),
                portal.formats.clone(),
            )
            .under(guard.again());
            let mut result = self.attempt(portal, request).await;
            // The block that a statement has opened for its rows would commit next, when it is too
            // late to run it again.
            let is_last = !matches!(request, Request::Extended { is_last: false, .. });
            if result.is_ok()
                && is_last
                && portal.is_done()
                && self.connection.is_unsent_since(output)
            {
                result = self.commit_implicit_block().await;
            }
            let may_repeat = matches!(&result, Err(Failure::Statement(report))
                    if is_failover(report))
                && attempts < ATTEMPTS_MAX
                && self.effects() == effects
                && self.connection.is_unsent_since(output);
            if !may_repeat {
                return result;
            }
            tracing::debug!(attempts, "a statement is run again after a failover");
            self.connection.take_back(output);
            self.undo_attempt(&guard, PAUSE_STEP * attempts).await?;
        }
    }

    async fn attempt(&mut self, portal: &mut Portal, request: Request) -> Result<(), Failure> {
        let (max_rows, is_last) = match request {
            Request::Simple => (0, true),
            Request::Extended { max_rows, is_last } => (max_rows, is_last),
        };
        // What is sent before the same Sync commits together; a statement that a Sync follows at
        // once needs no block for that. Rows that may not fit the client's encoding are sent before
        // their statement commits.
        let converts = self.session.settings.client_encoding().converts();
        if !is_last || (converts && changes_and_returns(&portal.prepared)) {
            self.session.open_block(true);
        }
        self.session.is_described = matches!(request, Request::Extended { .. });
        let last_commit = self.session.last_commit;
        self.start_portal(portal, max_rows).await?;
        let has_committed = self.session.last_commit != last_commit
            && !self.session.transaction.is_begun()
            && portal.row_columns().is_some();
        let mut sent = Ok(());
        if let (Request::Simple, Some(columns)) = (request, portal.row_columns()) {
            sent = describe(&mut self.connection, columns, &portal.formats).map_err(Failure::from);
        }
        if sent.is_ok() {
            sent = self.run_portal(portal, max_rows).await;
        }
        match sent {
            Err(Failure::Statement(cause)) if has_committed => Err(result_lost(&cause).into()),
            sent => sent,
        }
    }

    /// Changes with everything that the session does and that no rollback undoes.
    fn effects(&self) -> (u64, Timestamp) {
        (self.session.connected.effects.count(), self.session.last_commit)
    }

    pub(super) async fn commit_implicit_block(&mut self) -> Result<(), Failure> {
        if self.session.transaction.is_begun() && !self.session.transaction.is_explicit() {
            self.end_implicit_block(true).await?;
        }
        Ok(())
    }

    /// Leaves the session as it was before the statement, and pauses within the statement's limits.
    async fn undo_attempt(&mut self, guard: &Guard, pause: Duration) -> Result<(), Failure> {
        self.session.statement_failed();
        end_implicit(&mut self.session, false).await?;
        self.session.end_transaction_locks().await;
        self.session.end_notifications(false).await?;
        self.session.notices.clear();
        let pausing = async {
            tokio::time::sleep(pause).await;
            Ok(())
        };
        guard.run(&mut self.connection, pausing).await
    }
}

/// Whether a statement may write and returns rows. A procedure must stay free to commit, and checks
/// its own result.
fn changes_and_returns(prepared: &Prepared) -> bool {
    match &prepared.bound.statement {
        BoundStatement::Utility(tree) => matches!(**tree, Statement::Execute(_)),
        BoundStatement::Call(_) => false,
        _ => prepared.returns_rows() && prepared.footprint() == Footprint::Other,
    }
}

/// The error for rows that cannot be sent after their statement has committed. Any other code would
/// tell the client that the statement has had no effect.
fn result_lost(cause: &Report) -> Report {
    let message = "the statement has committed, but its result could not be sent";
    Report::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message).with_detail(cause.message.clone())
}

/// Conflicts between transactions are not `retryable`: they are the client's to handle.
fn is_failover(report: &Report) -> bool {
    report.retryable && report.sqlstate == SqlState::SERIALIZATION_FAILURE
}
