//! Calls out of plans. The row executor awaits them. A kernel of the batch executor asks the
//! session's task, which runs the function in the open transaction, and waits for the answer; its
//! thread's other work goes on elsewhere meanwhile.

pub mod expression;

use crate::hosts::Running;
use crate::locks::called_locking;
use common::ids::FIRST_USER_OID;
use functions::answers::Answers;
use schema::target_table::TargetTable;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use types::format_settings::FormatSettings;

use common::datum::Datum;
use common::error::Report;
use common::interrupt::{self, Task};
use common::sqlstate::SqlState;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use functions::domains::checks_by_routines;
use functions::routines::{Invocation, as_call};
use parking_lot::Mutex;
use query::context::StatementContext;
use query::memory::Spool;
use schema::settings::Settings;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;
use txn::sequences;

use crate::result::stream::ResultStream;
use crate::session::SessionState;

/// Kernels of all sessions that wait at a time, each with a thread. More could leave none for the
/// functions.
const WAITING_MAX: usize = common::tasks::BLOCKING_THREADS_MAX * 4 / 5;

static WAITING: AtomicUsize = AtomicUsize::new(0);

/// A function that is to be run for some rows.
pub struct Request {
    invocation: Invocation,
    rows: Vec<Vec<Datum>>,
    /// The results, and the settings that the function has left.
    answer: oneshot::Sender<Result<(Vec<Datum>, Settings), Report>>,
}

/// The kernels' side.
#[derive(Clone)]
pub struct Caller {
    requests: mpsc::Sender<Request>,
    settings: Arc<Mutex<Option<Settings>>>,
}

struct WaitGuard;

impl Drop for WaitGuard {
    fn drop(&mut self) {
        WAITING.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Caller {
    /// The session's settings after the last call.
    pub fn settings(&self) -> Option<Settings> {
        self.settings.lock().clone()
    }

    /// Has a function run, and waits.
    pub fn call(
        &self,
        invocation: Invocation,
        rows: Vec<Vec<Datum>>,
    ) -> Result<Vec<Datum>, Report> {
        let before = WAITING.fetch_add(1, Ordering::Relaxed);
        let _waiting = WaitGuard;
        if before >= WAITING_MAX {
            return Err(Report::new(
                SqlState::INSUFFICIENT_RESOURCES,
                "too many function calls are running",
            )
            .with_detail(format!(
                "The queries of all sessions may wait for {WAITING_MAX} user-defined functions at \
                 a time."
            )));
        }
        let (answer, answered) = oneshot::channel();
        let request = Request { invocation, rows, answer };
        let gone =
            || Report::new(SqlState::QUERY_CANCELED, "canceling statement due to user request");
        sequences::wait(async {
            self.requests.send(request).await.map_err(|_| gone())?;
            let (results, settings) = answered.await.map_err(|_| gone())??;
            *self.settings.lock() = Some(settings);
            Ok(results)
        })
    }
}

/// Runs the functions of a row plan.
pub(crate) struct SessionRoutines<'a> {
    session: &'a mut SessionState,
    /// Where the statement's expressions find the settings that a function has left.
    settings: Arc<Mutex<Option<Settings>>>,
}

impl<'a> SessionRoutines<'a> {
    pub(crate) fn new(session: &'a mut SessionState, context: &StatementContext) -> Self {
        let caller = Caller { requests: mpsc::channel(1).0, settings: Arc::default() };
        let settings = Arc::clone(&caller.settings);
        session.hosts.catalog.route_calls(context, caller);
        Self { session, settings }
    }
}

impl row_plan::Routines for SessionRoutines<'_> {
    fn call<'a>(
        &'a mut self,
        invocation: &'a Invocation,
        rows: Vec<Vec<Datum>>,
    ) -> Running<'a, Vec<Datum>> {
        Box::pin(async move {
            let answers = run_for_rows(self.session, invocation, rows).await?;
            *self.settings.lock() = Some(self.session.shown_settings());
            Ok(answers)
        })
    }
}

/// Opens the channel for the calls of a plan; `None` when it has none.
pub fn expected(
    session: &SessionState,
    plan: &LogicalPlan,
    context: &StatementContext,
) -> Option<mpsc::Receiver<Request>> {
    let mut found = false;
    let walked = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= checks_by_routines(expr);
            expr.apply(|part| {
                found |= as_call(part).is_some();
                Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            })
        })
    });
    if walked.is_err() || !found {
        return None;
    }
    let (sender, receiver) = mpsc::channel(1);
    session
        .hosts
        .catalog
        .route_calls(context, Caller { requests: sender, settings: Arc::default() });
    Some(receiver)
}

/// Reads all batches of a plan while its calls are answered.
pub async fn serve(
    session: &mut SessionState,
    batches: ResultStream,
    mut calls: mpsc::Receiver<Request>,
) -> Result<ResultStream, Report> {
    let signal = interrupt::current();
    let reading = async move {
        match signal {
            Some(signal) => Task::new(signal, Box::pin(Spool::collect(batches))).await?,
            None => Spool::collect(batches).await,
        }
    };
    let mut reading = AbortOnDropHandle::new(common::tasks::spawn("plan_with_calls", reading));
    loop {
        tokio::select! {
            biased;
            Some(request) = calls.recv() => {
                let Request { invocation, rows, answer } = request;
                let answers = Box::pin(run_for_rows(session, &invocation, rows)).await;
                // Whoever has asked may have been given up.
                let _ = answer.send(answers.map(|answers| (answers, session.shown_settings())));
            }
            read = &mut reading => {
                let batches = read.map_err(|error| {
                    Report::internal(format!("a plan with calls failed: {error}"))
                })??;
                return Ok(batches.into_stream());
            }
        }
    }
}

/// Runs a user-defined function, or a locking query of the statement.
fn call<'a>(
    session: &'a mut SessionState,
    invocation: &'a Invocation,
    arguments: Vec<Datum>,
) -> Running<'a, Datum> {
    Box::pin(async move {
        match invocation.oid < FIRST_USER_OID {
            true => called_locking::call(session, invocation, arguments).await,
            false => Arc::clone(&session.hosts.routines).call(session, invocation, arguments).await,
        }
    })
}

/// Runs a function for the arguments of several rows.
pub(crate) async fn run_for_rows(
    session: &mut SessionState,
    invocation: &Invocation,
    rows: Vec<Vec<Datum>>,
) -> Result<Vec<Datum>, Report> {
    let mut answers = Vec::with_capacity(rows.len());
    for row in rows {
        answers.push(call(session, invocation, row).await?);
    }
    Ok(answers)
}

/// Runs a step of writing a row, and the user-defined functions that the table's definition calls
/// in it.
pub async fn answering<T>(
    session: &mut SessionState,
    target: &TargetTable,
    mut step: impl FnMut(&FormatSettings) -> Result<T, Report>,
) -> Result<T, Report> {
    if !target.calls_routines {
        return step(session.settings.format());
    }
    with_calls(session, step).await
}

/// Runs a step that evaluates expressions, and the user-defined functions that these call.
pub(crate) async fn with_calls<T>(
    session: &mut SessionState,
    mut step: impl FnMut(&FormatSettings) -> Result<T, Report>,
) -> Result<T, Report> {
    let mut answers = Answers::default();
    loop {
        let done = answers.during(|| step(session.settings.format()));
        let Some(call) = answers.take_missing()? else { return done };
        let result =
            Arc::clone(&session.hosts.routines).call(session, &call.0, call.1.clone()).await?;
        answers.add(call, result);
    }
}
