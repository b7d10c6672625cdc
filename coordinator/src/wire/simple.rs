//! The simple protocol: a text of statements, run one after the other, rows as text.

use std::pin::pin;
use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use executor::cursors::statements;
use executor::prepared::Prepared;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::EmptyQueryResponse;

use crate::statement_cache::Templated;
use crate::wire::client::Client;
use crate::wire::connection::ConnectionError;
use crate::wire::guard::{Failure, Guard, without_panic};
use crate::wire::portal::{Formats, Portal};
use crate::wire::retry::Request;

impl Client {
    /// Runs a text of statements. Several commit together, unless they say otherwise.
    pub(super) async fn simple_query(&mut self, text: &str) -> Result<(), ConnectionError> {
        self.session.prepared.remove("");
        self.portals.remove("");
        let result = without_panic(pin!(self.run_statements(text))).await;
        self.session.literals = Vec::new();
        let succeeded = match result {
            Ok(()) => true,
            Err(Failure::Connection(error)) => return Err(error),
            Err(Failure::Statement(report)) => {
                self.failed(&report)?;
                false
            }
        };
        self.end_statements(succeeded).await
    }

    async fn run_statements(&mut self, text: &str) -> Result<(), Failure> {
        if self.session.is_replication && Box::pin(self.run_replication_command(text)).await? {
            return Ok(());
        }
        let text = &*self.session.settings.statement_text(text);
        let guard = self.guard();
        if !self.session.transaction.is_failed()
            && let Some(Templated { prepared, values, literals }) = guard.compute(|| {
                Ok(self.session.dispatcher.statements.get_or_parameterise(&self.session, text))
            })?
        {
            self.session.literals = literals;
            return self.run_whole(prepared, values, guard, Some(text)).await;
        }
        let statements = guard.compute(|| self.session.dispatcher.statements.get_or_parse(text))?;
        let mut first = Some(guard);
        if statements.is_empty() {
            self.connection
                .put(&PgWireBackendMessage::EmptyQueryResponse(EmptyQueryResponse::new()));
        }
        for statement in statements.iter() {
            if statements.len() > 1 {
                self.session.open_block(true);
            }
            self.session.notices.extend(statement.notices.iter().cloned());
            // Each statement has its own time limit.
            let guard = first.take().unwrap_or_else(|| self.guard());
            let version = self.session.coordinator.cache.current().version();
            let prepared = match guard.compute(|| self.session.prepare(statement, Vec::new())) {
                Err(failure) if self.has_caught_up(&failure, version).await => {
                    guard.compute(|| self.session.prepare(statement, Vec::new()))
                }
                prepared => prepared,
            }?;
            let is_generic = matches!(
                prepared.bound.statement,
                BoundStatement::Explain { is_generic: true, .. }
            );
            if !prepared.bound.parameters.is_empty() && !is_generic {
                return Err(
                    Report::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1").into()
                );
            }
            self.run_whole(prepared, Vec::new(), guard, None).await?;
        }
        Ok(())
    }

    async fn run_whole(
        &mut self,
        prepared: Arc<Prepared>,
        parameters: Vec<Datum>,
        guard: Guard,
        text: Option<&str>,
    ) -> Result<(), Failure> {
        // Rows of a binary cursor are binary here too.
        let fetched = statements::fetched(&prepared).and_then(|it| self.session.cursors.get(it));
        let fetched = fetched.filter(|cursor| cursor.is_binary);
        let formats = fetched.map(|cursor| Formats::of_cursor(&cursor)).unwrap_or_default();
        let mut portal = Portal::new(prepared, parameters, formats).under(guard);
        self.answer(&mut portal, Request::Simple, text).await
    }
}
