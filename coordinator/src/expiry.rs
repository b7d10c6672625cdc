//! Deletes the rows whose `expire_at` has passed, on the coordinator whose job that is.
//!
//! | module | contents |
//! | --- | --- |
//! | this one | when each table gets a pass |
//! | `pass` | one pass over a table: its batches, and what becomes of those that fail |
//! | `statements` | the query that finds expired rows, and the DELETE of a batch |
//!
//! **No table holds up another.** Each pass is a task with its own session. The next one begins
//! when the last has ended, or has run for [`PATIENCE`]. If [`PASSES_MAX`] are running and a table
//! is due, a pass that has used up its *turn* is cancelled, whatever it is waiting for.

mod pass;
mod statements;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use catalog::objects::Table;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::tasks::interrupt::{Signal, Task};
use futures::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::pass::{Outcome, PAUSE_MIN, Pace};
use crate::dispatcher::Dispatcher;

const PASSES_MAX: usize = 8;
const PATIENCE: Duration = Duration::from_millis(500);
/// A table's turn doubles each time that it was too short, so that a slow table gets done too.
const TURN_MIN: Duration = Duration::from_secs(5);
const TURN_MAX: Duration = Duration::from_secs(600);
/// A cancelled table pauses for so many of its turns.
const TURNS_PAUSED: u32 = 4;

/// The passes of one coordinator.
struct Scheduler {
    dispatcher: Arc<Dispatcher>,
    pace: Arc<Pace>,
    /// The schema that `tables` is from; `None` while no rows are to expire here.
    schema: Option<CatalogVersion>,
    tables: BTreeMap<Oid, Expiring>,
    /// The tables without a running pass, by the time of their next one.
    queue: BTreeSet<(Instant, Oid)>,
    /// The oldest comes first.
    running: Vec<Running>,
}

/// What earlier passes have learned of one definition of a table.
struct Expiring {
    table: Arc<Table>,
    turn: Duration,
    /// See [`Outcome::passed_over`].
    passed_over: usize,
    /// See [`Outcome::idle_pause`].
    idle_pause: Duration,
    /// The message of the error that has kept rows.
    failure: Option<String>,
}

/// A pass, which is cancelled when this is dropped.
struct Running {
    table: Oid,
    began: Instant,
    turn_ends: Instant,
    task: JoinHandle<Option<Outcome>>,
    _stop: DropGuard,
}

/// Also ends a pass whose triggers compute without ever waiting.
struct Cancellation(CancellationToken);

impl Signal for Cancellation {
    fn is_raised(&self) -> bool {
        self.0.is_cancelled()
    }
}

/// Runs until it is stopped.
pub(crate) async fn run(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let (pace, tables, queue, running) = Default::default();
    let mut scheduler = Scheduler { dispatcher, pace, schema: None, tables, queue, running };
    let rounds = async {
        loop {
            scheduler.follow_catalog();
            let next = scheduler.begin_due_pass();
            let waiting = async {
                match next.filter(|at| *at < Instant::now() + PAUSE_MIN) {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => rpc::beat::beat(PAUSE_MIN).await,
                }
            };
            tokio::select! {
                biased;
                (table, outcome) = next_ended(&mut scheduler.running) => {
                    scheduler.note(table, outcome);
                }
                () = waiting => {}
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Takes the first pass that ends.
async fn next_ended(running: &mut Vec<Running>) -> (Oid, Outcome) {
    let (at, ended) = std::future::poll_fn(|context| {
        for (at, pass) in running.iter_mut().enumerate() {
            if let Poll::Ready(ended) = pass.task.poll_unpin(context) {
                return Poll::Ready((at, ended));
            }
        }
        Poll::Pending
    })
    .await;
    let panicked = || Outcome::failed(Report::internal("a pass has panicked"));
    (running.remove(at).table, ended.ok().flatten().unwrap_or_else(panicked))
}

impl Scheduler {
    /// Forgets the tables that have changed or gone, with their passes. New ones are due at once.
    fn follow_catalog(&mut self) {
        let coordinator = &self.dispatcher.coordinator;
        let state = coordinator.state();
        let is_working = state.restore().is_none()
            && state.cluster_settings().expiry_rate != 0
            && coordinator.is_caretaker();
        let schema = is_working.then(|| state.schema_version());
        if std::mem::replace(&mut self.schema, schema) == schema {
            return;
        }
        let tables = &mut self.tables;
        tables.retain(|oid, known| is_working && state.table(*oid).as_ref() == Some(&known.table));
        self.queue.retain(|(_, table)| tables.contains_key(table));
        self.running.retain(|pass| tables.contains_key(&pass.table));
        coordinator.counters.failing_expiry.lock().retain(|table| tables.contains_key(table));
        for table in state.expiring_tables().filter(|_| is_working) {
            tables.entry(table.oid).or_insert_with(|| {
                self.queue.insert((Instant::now(), table.oid));
                Expiring {
                    table: Arc::clone(table),
                    turn: TURN_MIN,
                    passed_over: 0,
                    idle_pause: PAUSE_MIN,
                    failure: None,
                }
            });
        }
    }

    /// Begins the pass that is due first, if it may. Answers when to look again.
    fn begin_due_pass(&mut self) -> Option<Instant> {
        let (queued, oid) = *self.queue.first()?;
        let due = self.running.last().map_or(queued, |last| queued.max(last.began + PATIENCE));
        let now = Instant::now();
        if due > now {
            return Some(due);
        }
        if self.running.len() >= PASSES_MAX {
            let (at, first) = self.running.iter().enumerate().min_by_key(|it| it.1.turn_ends)?;
            if first.turn_ends > now {
                return Some(first.turn_ends);
            }
            self.cancel(at);
        }
        self.queue.remove(&(queued, oid));
        let (known, stop) = (self.tables.get(&oid)?, CancellationToken::new());
        let (dispatcher, pace) = (Arc::clone(&self.dispatcher), Arc::clone(&self.pace));
        let table = Arc::clone(&known.table);
        let pass = pass::run(dispatcher, pace, table, known.passed_over, known.idle_pause);
        let pass = Task::new(Arc::new(Cancellation(stop.clone())), pass.boxed());
        let pass = stop.clone().run_until_cancelled_owned(pass).map(|it| it?.ok());
        self.running.push(Running {
            table: oid,
            began: now,
            turn_ends: now + known.turn,
            task: common::tasks::spawn("expiry_pass", pass),
            _stop: stop.drop_guard(),
        });
        Some(now + PATIENCE)
    }

    fn cancel(&mut self, at: usize) {
        let oid = self.running.remove(at).table;
        let Some(known) = self.tables.get_mut(&oid) else { return };
        tracing::info!(table = known.table.name, "the expiry of a table gives way to others");
        self.queue.insert((Instant::now() + known.turn * TURNS_PAUSED, oid));
        known.turn = TURN_MAX.min(2 * known.turn);
    }

    fn note(&mut self, oid: Oid, Outcome { pause, idle_pause, passed_over, error }: Outcome) {
        let Some(known) = self.tables.get_mut(&oid) else { return };
        self.queue.insert((Instant::now() + pause, oid));
        let mut failing = self.dispatcher.coordinator.counters.failing_expiry.lock();
        match error {
            Some(error) => {
                if known.failure.as_ref() != Some(&error.message) {
                    let table = &known.table.name;
                    tracing::warn!(table, %error, "expired rows could not be deleted");
                }
                known.failure = Some(error.message.clone());
                failing.insert(oid);
            }
            // A pass that has begun in the middle has not tried the rows that failed.
            None if known.passed_over > 0 => {}
            None => {
                known.failure = None;
                failing.remove(&oid);
            }
        }
        (known.passed_over, known.idle_pause) = (passed_over, idle_pause);
    }
}
