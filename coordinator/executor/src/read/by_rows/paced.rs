//! An execution of a [paced](planner::Plan::is_paced) plan. It borrows the session only while it
//! computes its next rows, so that its caller can write those in between.

use std::sync::Arc;

use arrow::array::RecordBatch;
use batch::context::StatementContext;
use common::error::Report;
use planner::{Plan, Plans, Running, Stop, Surroundings};
use telemetry::metrics::METRICS;
use telemetry::tally;

use super::ByRows;
use crate::read::in_context::InContext;
use crate::routine_calls::SessionRoutines;
use crate::session::SessionState;

/// See the module.
pub(crate) struct PacedRun {
    context: Arc<StatementContext>,
    statement: InContext<'static>,
    plan: Arc<Plan>,
    /// `None` before the first rows.
    running: Option<Running>,
    /// The other variants, and the number of the schema view that they are planned in.
    plans: Arc<Plans>,
    view: u64,
    is_traced: bool,
    tally_id: usize,
}

impl ByRows<'_> {
    /// Chooses the plan, and gives its execution if it is paced.
    pub(crate) async fn paced(
        &mut self,
        session: &SessionState,
        context: &Arc<StatementContext>,
    ) -> Result<Option<PacedRun>, Report> {
        crate::stale_map::require_indexes(&session.coordinator, self.prepared, &context.read)
            .await?;
        let (arguments, reads_session) = (self.arguments(session), self.plans.reads_session());
        let statement = InContext::new(session, context, self.bound, arguments, reads_session);
        let plan = self.choose(session, &statement.execution()).await?;
        if !plan.is_paced() {
            self.chosen = Some(plan);
            return Ok(None);
        }
        Ok(Some(PacedRun {
            context: Arc::clone(context),
            statement: statement.into_owned(),
            plan: Arc::clone(&plan),
            running: None,
            plans: Arc::clone(&self.plans),
            view: self.prepared.view.number(),
            is_traced: self.is_traced(session),
            tally_id: self.prepared.tally_id(),
        }))
    }
}

impl PacedRun {
    /// The next rows: usually one.
    pub(crate) async fn next(
        &mut self,
        session: &mut SessionState,
    ) -> Result<Option<RecordBatch>, Report> {
        let is_first = self.running.is_none();
        let mut next = self.pull(session).await;
        if is_first
            && matches!(next, Err(Stop::Unsuited))
            && !self.running.as_ref().is_some_and(Running::has_effects)
        {
            METRICS.plan_fallbacks.inc();
            let statistics = &session.coordinator.planner.statistics;
            let around = Surroundings { statistics, view: self.view, is_explained: false };
            self.plan = self.plans.without_lookups(&self.statement.execution(), around)?;
            self.running = None;
            next = self.pull(session).await;
        }
        next.map_err(Stop::report)
    }

    async fn pull(&mut self, session: &mut SessionState) -> Result<Option<RecordBatch>, Stop> {
        let (plan, execution) = (&self.plan, self.statement.execution());
        if self.running.is_none() {
            self.running = plan.start(&execution.reader, self.is_traced);
        }
        let running = self.running.as_mut().ok_or(Stop::Unsuited)?;
        if running.is_done() {
            return Ok(None);
        }
        let mut routines = SessionRoutines { session, context: &self.context };
        let batch = plan.next(running, &execution, Some(&mut routines)).await?;
        if running.is_done() {
            plan.finish(running, &execution.reader, &session.coordinator.planner.statistics);
            let lines = plan.analysis(running, &execution);
            lines.iter().for_each(|lines| tally::offer_plan(self.tally_id, || lines.clone()));
            if let Some(slot) = &session.observed_plan {
                *slot.lock() = lines;
            }
        }
        Ok((batch.num_rows() > 0).then_some(batch))
    }
}
