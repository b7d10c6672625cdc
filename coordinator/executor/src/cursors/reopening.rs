//! A cursor whose first FETCH has another role or other settings than its DECLARE or OPEN.
//!
//! Its query then runs again, on the snapshot of the opening. So a cursor that a SECURITY DEFINER
//! function returns shows only what the function's caller may see. A query with volatile functions
//! must run only once, so it does not start before that FETCH. Rows are locked at the opening
//! nevertheless ([`super::relocking`]).

use std::sync::{Arc, Weak};

use batch::context::StatementContext;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::BoundStatement;
use logical::LogicalQuery;
use schema::settings::Settings;

use super::paced::{PacedRows, QueryRows, calls_volatile, followed};
use super::relocking::{Relocking, depends_on_session, is_volatile};
use crate::execute::attempt::HeldSnapshot;
use crate::prepared::Prepared;
use crate::read::by_rows::{self, ByRows, Wanted};
use crate::read::select::{statement_context, with_transition_tables};
use crate::session::SessionState;
use crate::stale_map;

/// What it takes to run a cursor's query again.
pub(super) struct Reopening {
    prepared: Arc<Prepared>,
    plan: LogicalQuery,
    parameters: Vec<Datum>,
    context: Arc<StatementContext>,
    /// What its stable functions read.
    snapshot: Option<Arc<HeldSnapshot>>,
    opener: Settings,
    /// Whether the query must not run before the first FETCH.
    pub(super) waits: bool,
    /// Whether the query calls locking queries, which it can only while its DECLARE runs.
    is_final: bool,
    relocking: Option<Relocking>,
}

impl Reopening {
    /// `None` for a query whose rows do not depend on their reader.
    pub(super) async fn of(
        session: &SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
        relocking: Option<Relocking>,
    ) -> Result<Option<Box<Self>>, Report> {
        let BoundStatement::Query { query } = &prepared.bound.statement else { return Ok(None) };
        if !session.transaction.is_begun() {
            return Ok(None);
        }
        let plan = with_transition_tables(session, &query.plan);
        if relocking.is_none() && !depends_on_session(session, prepared, &plan) {
            return Ok(None);
        }
        let is_final = session.statement.locking.is_some();
        let waits = !is_final && (calls_volatile(prepared) || is_volatile(prepared, &plan));
        Ok(Some(Box::new(Self {
            prepared: Arc::clone(prepared),
            plan: plan.into_owned(),
            parameters: parameters.to_vec(),
            context: statement_context(session, &prepared.view).await?,
            snapshot: session.statement.attempt.snapshot.upgrade(),
            opener: session.settings.clone(),
            waits,
            is_final,
            relocking,
        })))
    }

    /// The rows for the session as it is now; `None` if those of the opening stay.
    pub(super) async fn rows(
        &mut self,
        session: &mut SessionState,
        cursor: &str,
    ) -> Result<Option<QueryRows>, Report> {
        if !self.waits && session.settings.is_like(&self.opener) {
            return Ok(None);
        }
        let outer = session.statement.attempt.clone();
        session.statement.attempt.snapshot =
            self.snapshot.as_ref().map_or_else(Weak::new, Arc::downgrade);
        let rows = Box::pin(self.run(session, cursor)).await;
        // A locked row that has changed since the opening fails the FETCH, which cannot run again.
        session.statement.attempt = outer;
        rows.map_err(stale_map::as_conflict)
    }

    async fn run(
        &mut self,
        session: &mut SessionState,
        cursor: &str,
    ) -> Result<Option<QueryRows>, Report> {
        let plan = match self.relocking.take_if(|it| it.is_due(&self.opener, &session.settings)) {
            Some(mut relocking) => {
                &Box::pin(relocking.plan(session, cursor, &self.parameters)).await?
            }
            None if self.is_final => return Ok(None),
            None => &self.plan,
        };
        let context = Arc::new(StatementContext {
            settings: session.expression_settings(),
            lookup: Some(session.catalog_lookup(&self.prepared.view)),
            ..StatementContext::clone(&self.context)
        });
        let arguments = (self.prepared.bound.parameters.as_slice(), self.parameters.as_slice());
        let may_pace = calls_volatile(&self.prepared);
        let wanted = if may_pace { Wanted::Written } else { Wanted::Deferred };
        let mut by_rows = ByRows::of(session, &self.prepared, plan, arguments, wanted);
        if may_pace && let Some(run) = by_rows.paced(session, &context).await? {
            return Ok(Some((followed(None, None), Some(PacedRows::new(session, run)))));
        }
        Ok(Some((by_rows::batches(by_rows.run(session, &context).await?.0)?, None)))
    }
}
