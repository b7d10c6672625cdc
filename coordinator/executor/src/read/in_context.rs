//! What a row plan has when it runs in a statement's context: the batch executor for its subtrees,
//! and the means to go on after the statement has returned its first rows.

use std::borrow::Cow;
use std::sync::Arc;

use batch::context::{JoinSettings, StatementContext};
use batch::planner::{Planner, has_keyed_join};
use batch::row_expression::execution_props;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::common::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use logical::LogicalQuery;
use planner::{Arguments, BatchExecutor, Execution, Plan, Running, Started, StatementRows, Stop};
use txn::coordinator::Coordinator;
use types::format_settings::TimeZone;

use crate::result::stream::ResultStream;
use crate::session::SessionState;

pub(super) struct InContext<'a> {
    coordinator: Arc<Coordinator>,
    context: Arc<StatementContext>,
    bound: Cow<'a, LogicalQuery>,
    types: Cow<'a, [SqlType]>,
    parameters: Cow<'a, [Datum]>,
    settings: Option<Arc<ConfigOptions>>,
    zone: TimeZone,
    shared: Option<StatementRows>,
}

impl<'a> InContext<'a> {
    pub(super) fn new(
        session: &SessionState,
        context: &Arc<StatementContext>,
        bound: &'a LogicalQuery,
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
            shared: session.statement.attempt.shared.upgrade().as_deref().cloned(),
        }
    }

    pub(super) fn execution(&self) -> Execution<'_> {
        let arguments = Arguments {
            types: &self.types,
            parameters: &self.parameters,
            session: self.settings.clone(),
            zone: self.zone,
            temporary_schema: self.context.settings.temporary_schema.clone(),
        };
        Execution {
            reader: self.context.reader(),
            bound: &self.bound,
            arguments,
            batches: Some(self),
        }
    }

    /// The same without a borrow of the statement.
    pub(super) fn into_owned(self) -> InContext<'static> {
        InContext {
            bound: Cow::Owned(self.bound.into_owned()),
            types: self.types.into_owned().into(),
            parameters: self.parameters.into_owned().into(),
            ..self
        }
    }

    /// The rows that an execution has left. The snapshot is kept as long as they are read.
    pub(super) fn rest(self, plan: Arc<Plan>, running: Running) -> ResultStream {
        let owned = self.into_owned();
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
}

impl BatchExecutor for InContext<'_> {
    fn context(&self) -> &Arc<StatementContext> {
        &self.context
    }

    fn planner(&self) -> &Planner {
        &self.coordinator.planner
    }

    fn statement_rows(&self) -> Option<&StatementRows> {
        self.shared.as_ref()
    }

    /// If hash joins run out of memory before the first row, it begins again with merge joins.
    fn start(&self, plan: LogicalPlan) -> BoxFuture<'_, Result<Started, Report>> {
        Box::pin(async move {
            let (planner, mut context) = (self.planner(), Arc::clone(&self.context));
            loop {
                let operators = planner.physical(&plan, &context).await?;
                let mut batches = planner.execute(Arc::clone(&operators), &context)?.fuse();
                match batches.next().await {
                    Some(Err(error))
                        if error.sqlstate == SqlState::OUT_OF_MEMORY
                            && !context.joins.merges
                            && has_keyed_join(&plan) =>
                    {
                        Arc::make_mut(&mut context).joins =
                            JoinSettings { merges: true, ..self.context.joins };
                    }
                    first => return Ok((operators, stream::iter(first).chain(batches).boxed())),
                }
            }
        })
    }
}
