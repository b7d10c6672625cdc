//! The query of a cursor that has not been fetched from yet.
//!
//! It reads the snapshot of its DECLARE or OPEN, but with the role and the settings of its first
//! FETCH. So a cursor that a SECURITY DEFINER function returns shows what its caller may see.

use std::sync::Arc;

use batch::context::StatementContext;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::BoundStatement;
use logical::LogicalQuery;

use crate::prepared::Prepared;
use crate::read::by_rows::paced::PacedRun;
use crate::read::by_rows::{self, ByRows, Wanted};
use crate::read::select::{statement_context, with_transition_tables};
use crate::result::stream::ResultStream;
use crate::session::SessionState;

/// See the module.
pub(super) struct Unstarted {
    prepared: Arc<Prepared>,
    plan: LogicalQuery,
    parameters: Vec<Datum>,
    context: Arc<StatementContext>,
    wanted: Wanted,
}

/// The rows of a query that has started.
pub(super) enum Started {
    Paced(Box<PacedRun>),
    All(ResultStream),
}

impl Unstarted {
    /// Takes the snapshot for a query; `None` if its rows do not depend on who reads them, and when.
    pub(super) async fn new(
        session: &SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
        may_pace: bool,
    ) -> Result<Option<Self>, Report> {
        let BoundStatement::Query { query } = &prepared.bound.statement else { return Ok(None) };
        let plan = with_transition_tables(session, &query.plan);
        let arguments = (prepared.bound.parameters.as_slice(), parameters);
        let wanted = if may_pace { Wanted::Written } else { Wanted::Deferred };
        if !prepared.bound.calls_routines
            && !ByRows::of(session, prepared, &plan, arguments, wanted).reads_session()
        {
            return Ok(None);
        }
        let context = statement_context(session, &prepared.view).await?;
        if !context.read.may_follow {
            session.coordinator.require_routes(prepared.view.state().version()).await?;
        }
        let (prepared, parameters) = (Arc::clone(prepared), parameters.to_vec());
        Ok(Some(Self { prepared, plan: plan.into_owned(), parameters, context, wanted }))
    }

    pub(super) async fn start(&self, session: &mut SessionState) -> Result<Started, Report> {
        let context = Arc::new(StatementContext {
            settings: session.expression_settings(),
            lookup: Some(session.catalog_lookup(&self.prepared.view)),
            ..StatementContext::clone(&self.context)
        });
        let arguments = (self.prepared.bound.parameters.as_slice(), self.parameters.as_slice());
        let mut by_rows = ByRows::of(session, &self.prepared, &self.plan, arguments, self.wanted);
        if self.wanted == Wanted::Written
            && let Some(run) = by_rows.paced(session, &context).await?
        {
            return Ok(Started::Paced(Box::new(run)));
        }
        by_rows::batches(by_rows.run(session, &context).await?.0).map(Started::All)
    }
}
