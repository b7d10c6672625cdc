//! What a row plan has when it runs in a statement's context: the batch executor for its subtrees,
//! and the means to go on after the statement has returned its first rows.

use std::borrow::Cow;
use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use datafusion::common::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use query::context::StatementContext;
use query::row_expression::execution_props;
use row_plan::{Arguments, BatchExecutor, Execution, Plan, Running, Stop};
use txn::coordinator::Coordinator;
use types::format_settings::TimeZone;

use crate::read::select::{avoiding, or_merging};
use crate::result::stream::ResultStream;
use crate::session::SessionState;

pub(super) struct InContext<'a> {
    coordinator: Arc<Coordinator>,
    context: Arc<StatementContext>,
    bound: Cow<'a, LogicalPlan>,
    types: Cow<'a, [SqlType]>,
    parameters: Cow<'a, [Datum]>,
    settings: Option<Arc<ConfigOptions>>,
    zone: TimeZone,
    /// The indexes that its subtrees do not read.
    pub(super) avoided: Vec<Oid>,
}

impl<'a> InContext<'a> {
    pub(super) fn new(
        session: &SessionState,
        context: &Arc<StatementContext>,
        bound: &'a LogicalPlan,
        arguments: Arguments<'a>,
        reads_session: bool,
    ) -> Self {
        let props =
            reads_session.then(|| execution_props(&context.settings, context.lookup.clone()));
        Self {
            coordinator: Arc::clone(&session.coordinator),
            context: Arc::clone(context),
            bound: Cow::Borrowed(bound),
            types: arguments.types.into(),
            parameters: arguments.parameters.into(),
            settings: props.and_then(|props| props.config_options),
            zone: arguments.zone,
            avoided: Vec::new(),
        }
    }

    pub(super) fn execution(&self) -> Execution<'_> {
        let arguments = Arguments {
            types: &self.types,
            parameters: &self.parameters,
            session: self.settings.clone(),
            zone: self.zone,
        };
        Execution {
            reader: self.context.reader(),
            bound: &self.bound,
            arguments,
            batches: Some(self),
        }
    }

    /// The rows that an execution has left. The snapshot is kept as long as they are read.
    pub(super) fn rest(self, plan: Arc<Plan>, running: Running) -> ResultStream {
        let owned = InContext {
            bound: Cow::Owned(self.bound.into_owned()),
            types: self.types.into_owned().into(),
            parameters: self.parameters.into_owned().into(),
            ..self
        };
        let next = |mut state: Box<(InContext<'static>, Arc<Plan>, Running)>| async move {
            let (statement, plan, running) = &mut *state;
            if running.is_done() {
                return Ok(None);
            }
            let batch =
                plan.next(running, &statement.execution(), None).await.map_err(Stop::report)?;
            Ok((batch.num_rows() > 0).then_some((batch, state)))
        };
        stream::try_unfold(Box::new((owned, plan, running)), next).boxed()
    }

    fn optimised(
        &self,
        plan: &LogicalPlan,
    ) -> Result<(LogicalPlan, Arc<StatementContext>), Report> {
        let (planner, context) =
            (&self.coordinator.planner, avoiding(&self.context, self.avoided.clone()));
        let mut plan = planner.optimise(plan, &context)?;
        if !self.types.is_empty() && self.types.len() == self.parameters.len() {
            plan = planner.bind_parameters(plan, &self.types, &self.parameters, &context)?;
        }
        Ok((plan, context))
    }
}

impl BatchExecutor for InContext<'_> {
    fn context(&self) -> &StatementContext {
        &self.context
    }

    fn start(&self, plan: LogicalPlan) -> BoxFuture<'_, Result<ResultStream, Report>> {
        Box::pin(async move {
            let ((plan, context), planner) = (self.optimised(&plan)?, &self.coordinator.planner);
            let batches = planner.execute(planner.physical(&plan, &context).await?, &context)?;
            Ok(or_merging(batches, Arc::clone(&self.coordinator), plan, context))
        })
    }

    fn explain<'a>(&'a self, plan: &'a LogicalPlan) -> BoxFuture<'a, Result<Vec<String>, Report>> {
        Box::pin(async move {
            let (plan, context) = self.optimised(plan)?;
            self.coordinator.planner.explain(&plan, &context).await
        })
    }
}
