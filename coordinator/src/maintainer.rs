//! Maintains the incremental views, on the coordinator whose job that is, and removes what dropped
//! ones have left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::streams::Consumer;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::{CancellationToken, DropGuard};
use views::maintain::{Maintainer, drop_slot};
use views::programs::{database_of, is_maintained};
use views::{STATE_SCHEMA, view_of_state};

use crate::dispatcher::Dispatcher;
use crate::own_session::{OwnSession, is_transient};

const APPLICATION: &str = "partita view maintenance";
/// Between two steps. It doubles while there is nothing to do.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Between two looks for what dropped views have left.
const SWEEP_PAUSE: Duration = Duration::from_secs(2);

/// Keeps one job for each view, until `stop`.
pub(crate) async fn maintain_views(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let coordinator = &dispatcher.coordinator;
    let keeping = async {
        let (mut versions, mut jobs) =
            (coordinator.cache.subscribe(), BTreeMap::<Oid, DropGuard>::new());
        loop {
            let wanted = maintained(&dispatcher);
            jobs.retain(|view, _| wanted.contains(view));
            for view in wanted {
                jobs.entry(view).or_insert_with(|| {
                    let (work, stop) =
                        (maintain(Arc::clone(&dispatcher), view), stop.child_token());
                    common::tasks::spawn("view", stop.clone().run_until_cancelled_owned(work));
                    stop.drop_guard()
                });
            }
            if versions.changed().await.is_err() {
                return;
            }
        }
    };
    stop.run_until_cancelled(futures::future::join(keeping, sweep(&dispatcher))).await;
}

fn is_working(dispatcher: &Dispatcher, state: &CatalogState) -> bool {
    state.restore().is_none() && dispatcher.coordinator.is_caretaker()
}

fn maintained(dispatcher: &Dispatcher) -> BTreeSet<Oid> {
    let state = dispatcher.coordinator.state();
    let views =
        state.incremental_views().filter(|it| is_maintained(it) && is_working(dispatcher, &state));
    views.map(|view| view.oid).collect()
}

/// The job of one view. Several of them only waste work.
pub fn maintain(dispatcher: Arc<Dispatcher>, view: Oid) -> BoxFuture<'static, ()> {
    Box::pin(take_steps(dispatcher, view))
}

async fn take_steps(dispatcher: Arc<Dispatcher>, view: Oid) {
    let (mut maintainer, mut pause) = (Maintainer::new(view), PAUSE_MIN);
    let mut versions = dispatcher.coordinator.cache.subscribe();
    loop {
        let attempt =
            std::panic::AssertUnwindSafe(step(&dispatcher, view, &mut maintainer).boxed());
        let done = attempt
            .catch_unwind()
            .await
            .unwrap_or_else(|_| Err(Report::internal("a step has panicked")));
        match &done {
            Err(error) if is_transient(error) => {
                tracing::debug!(%view, %error, "a view's maintenance is repeated")
            }
            Err(error) => tracing::warn!(%view, %error, "a view could not be maintained"),
            Ok(_) => {}
        }
        pause = if matches!(done, Ok(true)) { PAUSE_MIN } else { PAUSE_MAX.min(2 * pause) };
        tokio::time::sleep(if done.is_ok() { PAUSE_MIN } else { pause }).await;
        // REFRESH is waiting.
        _ = tokio::time::timeout(pause - PAUSE_MIN, versions.changed()).await;
    }
}

/// Answers whether there was something to do. A session is open only for that, so that it does not
/// stand in the way of DROP DATABASE.
async fn step(
    dispatcher: &Arc<Dispatcher>,
    view: Oid,
    maintainer: &mut Maintainer,
) -> Result<bool, Report> {
    let Dispatcher { coordinator, views, .. } = &**dispatcher;
    let Some((database, state)) = database_of(coordinator, view) else { return Ok(false) };
    if !maintainer.has_work(coordinator, views, &state).await? {
        return Ok(false);
    }
    let (own, mut session) = OwnSession::open(dispatcher, &database, APPLICATION).await?;
    let work = async {
        ddl::provide_view_state(&mut session, view).await?;
        maintainer.step(views, &mut session).await
    };
    own.run(work).await.map(|()| true)
}

async fn sweep(dispatcher: &Arc<Dispatcher>) {
    let mut swept = None;
    loop {
        rpc::beat::beat(SWEEP_PAUSE).await;
        let state = dispatcher.coordinator.state();
        if swept == Some(state.version()) || !is_working(dispatcher, &state) {
            continue;
        }
        match remove_leftovers(dispatcher, &state).boxed().await {
            Ok(()) => swept = Some(state.version()),
            Err(error) => tracing::debug!(%error, "what a dropped view has left stays for now"),
        }
    }
}

async fn remove_leftovers(
    dispatcher: &Arc<Dispatcher>,
    state: &CatalogState,
) -> Result<(), Report> {
    let is_gone = |view: Oid, database: Oid| {
        let view = state.table(view).filter(|view| is_maintained(view));
        view.and_then(|view| state.schema(view.schema)).is_none_or(|it| it.database != database)
    };
    for slot in state.slots() {
        if let Consumer::View(view) = slot.consumer
            && is_gone(view, slot.database)
        {
            drop_slot(&dispatcher.coordinator, view).await?;
        }
    }
    for schema in state.schemas().filter(|schema| schema.name == STATE_SCHEMA) {
        let Some(database) = state.database(schema.database) else { continue };
        let views = state.tables_in(schema.oid).filter_map(|table| view_of_state(&table.name));
        for view in views.filter(|view| is_gone(*view, database.oid)).collect::<Vec<_>>() {
            let (own, mut session) =
                OwnSession::open(dispatcher, &database.name, APPLICATION).await?;
            own.run(ddl::drop_view_state(&mut session, view)).await?;
        }
    }
    Ok(())
}
