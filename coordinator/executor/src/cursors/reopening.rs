//! A cursor whose first FETCH has another role or other settings than its DECLARE or OPEN.
//!
//! Its query then runs again, on the snapshot of the opening. So a cursor that a SECURITY DEFINER
//! function returns shows only what the function's caller may see. A query with volatile functions
//! must run only once, so it does not start before that FETCH.

use std::sync::{Arc, Weak};

use batch::context::StatementContext;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::BoundStatement;
use datafusion::logical_expr::Expr;
use functions::routines::as_call;
use logical::LogicalQuery;
use schema::settings::Settings;

use super::paced::{PacedRows, QueryRows, calls_volatile, followed};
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
    /// The settings of its first run; `None` if it has to wait for its reader.
    opener: Option<Settings>,
}

impl Reopening {
    /// `None` for a query whose rows do not depend on their reader, or that has locked them.
    pub(super) async fn of(
        session: &SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
    ) -> Result<Option<Box<Self>>, Report> {
        let BoundStatement::Query { query } = &prepared.bound.statement else { return Ok(None) };
        if !session.transaction.is_begun() || session.statement.locking.is_some() {
            return Ok(None);
        }
        let plan = with_transition_tables(session, &query.plan);
        let arguments = (prepared.bound.parameters.as_slice(), parameters);
        if !prepared.bound.calls_routines
            && !ByRows::of(session, prepared, &plan, arguments, Wanted::Deferred).reads_session()
        {
            return Ok(None);
        }
        let is_volatile = |part: &Expr| {
            as_call(part).is_none() && part.is_volatile_node() && !functions::is_required_row(part)
        };
        let waits = calls_volatile(prepared) || plan.query().has_part(is_volatile);
        Ok(Some(Box::new(Self {
            prepared: Arc::clone(prepared),
            plan: plan.into_owned(),
            parameters: parameters.to_vec(),
            context: statement_context(session, &prepared.view).await?,
            snapshot: session.statement.attempt.snapshot.upgrade(),
            opener: (!waits).then(|| session.settings.clone()),
        })))
    }

    /// Whether the query must not run before the first FETCH.
    pub(super) fn waits(&self) -> bool {
        self.opener.is_none()
    }

    /// The rows for the session as it is now; `None` if it is as it was.
    pub(super) async fn rows(
        &self,
        session: &mut SessionState,
    ) -> Result<Option<QueryRows>, Report> {
        if self.opener.as_ref().is_some_and(|opener| session.settings.is_like(opener)) {
            return Ok(None);
        }
        let own = self.snapshot.as_ref().map_or_else(Weak::new, Arc::downgrade);
        let outer = std::mem::replace(&mut session.statement.attempt.snapshot, own);
        let rows = Box::pin(self.run(session)).await;
        session.statement.attempt.snapshot = outer;
        rows.map(Some).map_err(stale_map::as_conflict)
    }

    async fn run(&self, session: &mut SessionState) -> Result<QueryRows, Report> {
        let context = Arc::new(StatementContext {
            settings: session.expression_settings(),
            lookup: Some(session.catalog_lookup(&self.prepared.view)),
            ..StatementContext::clone(&self.context)
        });
        let arguments = (self.prepared.bound.parameters.as_slice(), self.parameters.as_slice());
        let may_pace = calls_volatile(&self.prepared);
        let wanted = if may_pace { Wanted::Written } else { Wanted::Deferred };
        let mut by_rows = ByRows::of(session, &self.prepared, &self.plan, arguments, wanted);
        if may_pace && let Some(run) = by_rows.paced(session, &context).await? {
            return Ok((followed(None, None), Some(PacedRows::new(session, run))));
        }
        Ok((by_rows::batches(by_rows.run(session, &context).await?.0)?, None))
    }
}
