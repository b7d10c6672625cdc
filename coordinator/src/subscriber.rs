//! Runs the enabled subscriptions, on the coordinator whose job that is.
//!
//! | module | contents |
//! | --- | --- |
//! | `local` | the session that writes, and the subscription's table of progress |
//! | `copy` | the rows that a table has when it is subscribed |
//! | `follow` | the publisher's transactions, gathered into local ones |
//! | `target` | a published table and its local one; statements for single changes |
//! | `pending` | the net effect of many changes of a table, as one DELETE and one COPY |
//!
//! **Each change applies once.** A local transaction holds whole transactions of the publisher. It
//! begins by locking the stored position, provided that this is still the one that it has read, and
//! ends by advancing it. So of two coordinators that both think it their job, one fails. The
//! publisher learns of a position only after its commit. A table's copy likewise commits with the
//! position of its snapshot, and earlier changes of that table are left out.

mod copy;
mod follow;
mod local;
mod pending;
mod target;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::subscriptions::Subscription;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use futures::FutureExt;
use publisher::{Lsn, Publisher};
use syntax::statement::Statement;
use syntax::statement::extension::NamedOption;
use syntax::statement::subscription::{Action, SubscriptionStatement};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::local::Local;
use crate::dispatcher::Dispatcher;
use crate::own_session::{OwnSession, is_transient};

/// Between attempts. It doubles while they fail at once.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// An attempt that has lasted so long has worked.
const WORKING_TIME: Duration = Duration::from_secs(15);

/// One definition of a subscription at work. It ends when that changes.
struct Job {
    dispatcher: Arc<Dispatcher>,
    subscription: Arc<Subscription>,
    stop: CancellationToken,
}

/// Keeps one job for each enabled subscription, until `stop`.
pub(crate) async fn follow_subscriptions(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let coordinator = &dispatcher.coordinator;
    let mut versions = coordinator.cache.subscribe();
    let mut jobs: BTreeMap<Oid, (Arc<Subscription>, DropGuard)> = BTreeMap::new();
    loop {
        let (state, mut earlier) = (coordinator.state(), std::mem::take(&mut jobs));
        let is_due = |it: &&Arc<Subscription>| it.is_enabled && coordinator.is_caretaker();
        for subscription in state.subscriptions().filter(is_due) {
            let running =
                earlier.remove(&subscription.oid).filter(|(known, _)| known == subscription);
            let running = running.unwrap_or_else(|| {
                let (dispatcher, stop) = (Arc::clone(&dispatcher), stop.child_token());
                let subscription = Arc::clone(subscription);
                let running = (Arc::clone(&subscription), stop.clone().drop_guard());
                let job = Arc::new(Job { dispatcher, subscription, stop });
                common::tasks::spawn("subscription", job.run());
                running
            });
            jobs.insert(subscription.oid, running);
        }
        drop((state, earlier));
        if !matches!(stop.run_until_cancelled(versions.changed()).await, Some(Ok(()))) {
            return;
        }
    }
}

impl Job {
    async fn run(self: Arc<Self>) {
        let (mut pause, mut one_by_one_until) = (PAUSE_MIN, Lsn::default());
        loop {
            let began = tokio::time::Instant::now();
            let attempt = std::panic::AssertUnwindSafe(
                self.attempt(&mut one_by_one_until, pause == PAUSE_MAX).boxed(),
            );
            let panicked = |_| Err(Report::internal("a subscription has panicked"));
            let done = attempt.catch_unwind().await.unwrap_or_else(panicked);
            let has_worked = done.is_ok() || began.elapsed() > WORKING_TIME;
            pause = if has_worked { PAUSE_MIN } else { PAUSE_MAX.min(2 * pause) };
            if let Err(error) = done {
                let (subscription, error) = (&self.subscription.name, described(&error));
                tracing::warn!(subscription, error, "a subscription has failed");
            }
            if self.stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                return;
            }
        }
    }

    async fn open(&self) -> Result<(OwnSession<'_>, Local), Report> {
        let database =
            self.dispatcher.coordinator.state().database(self.subscription.database).cloned();
        let database =
            database.ok_or_else(|| Report::internal("a subscription has no database"))?;
        let (own, session) =
            OwnSession::open(&self.dispatcher, &database.name, "partita subscription").await?;
        Ok((own.stopped_by(&self.stop), Local::new(session, &self.subscription)?))
    }

    /// Runs until the job is stopped, or fails. A failure is stored if it would recur, or has.
    async fn attempt(
        self: &Arc<Self>,
        one_by_one_until: &mut Lsn,
        has_recurred: bool,
    ) -> Result<(), Report> {
        let ((own, mut local), before) = (self.open().await?, *one_by_one_until);
        let work = own.run(self.work(&mut local, one_by_one_until).boxed());
        let done = self.stop.run_until_cancelled(work).await;
        local.roll_back().await;
        let Some(Err(error)) = done else { return Ok(()) };
        let is_passing = is_transient(&error) || error.sqlstate == SqlState::QUERY_CANCELED;
        if before != *one_by_one_until || self.stop.is_cancelled() {
            return Ok(());
        }
        if !is_passing || has_recurred {
            local.store_error(Some(described(&error))).await?;
            if self.subscription.disables_on_error && !is_passing && !is_of_connection(&error) {
                local.command(self.alter(Action::SetEnabled(false), Vec::new())).await?;
            }
        }
        Err(error)
    }

    async fn work(
        self: &Arc<Self>,
        local: &mut Local,
        one_by_one_until: &mut Lsn,
    ) -> Result<(), Report> {
        let (subscription, state) = (&self.subscription, local.state());
        if !state.is_superuser(state.owner(subscription.oid)) {
            let message = "the owner of the subscription is no longer a superuser";
            return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        drop(state);
        let publisher = Arc::new(Publisher::new(&subscription.connection, &subscription.name)?);
        let copied = copy::copy_tables(self, &publisher, local).await?;
        follow::follow(self, &publisher, local, copied, one_by_one_until).await
    }

    fn alter(&self, action: Action, options: Vec<NamedOption>) -> Statement {
        let name = self.subscription.name.clone();
        Statement::Subscription(Box::new(SubscriptionStatement { name, action, options }))
    }

    /// `ALTER SUBSCRIPTION … SKIP (lsn = NONE)`.
    fn end_skip(&self) -> Statement {
        self.alter(Action::Skip, vec![("lsn".to_owned(), vec!["none".to_owned()])])
    }
}

/// Whether the publisher is away or restarting.
fn is_of_connection(error: &Report) -> bool {
    ["08", "57"].iter().any(|class| error.sqlstate.as_str().starts_with(class))
}

fn described(error: &Report) -> String {
    let parts = [("DETAIL", &error.detail), ("HINT", &error.hint), ("CONTEXT", &error.context)];
    let more = parts
        .into_iter()
        .filter_map(|(label, text)| Some(format!("\n{label}: {}", text.as_ref()?)));
    std::iter::once(error.message.clone()).chain(more).collect()
}
