//! One pass over a table. It finds the keys of expired rows, and then deletes them in batches, each
//! in its own transaction and as the table's owner. A batch that fails is halved, so that a row
//! which must stay keeps no other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::time::Instant;
use views::programs::database_of;

use super::statements::{Found, PASS_ROWS, Statements, fix_meaning};
use crate::dispatcher::Dispatcher;
use crate::own_session::{OwnSession, is_transient};

/// Between two passes over a table. Within these bounds, finding its rows takes at most one part in
/// [`IDLE_FACTOR`] of the time.
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
const IDLE_FACTOR: u32 = 100;
/// The least pause before rows that have failed are tried again. It is also as long as their pass.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// A pass gives way to users, also where a foreign key or a trigger meets their locks. It waits
/// long only once.
const FIRST_LOCK_TIMEOUT: &str = "1s";
const LATER_LOCK_TIMEOUT: &str = "20ms";
/// The conflicts after which a pass leaves whole batches, as it must in a locked table.
const CONFLICTS_MAX: u32 = 40;

/// How a pass has ended.
pub(super) struct Outcome {
    /// Until the next one.
    pub(super) pause: Duration,
    /// The pause that the cost of finding the rows asks for.
    pub(super) idle_pause: Duration,
    /// The next pass begins after so many expired rows, which have stayed. It is 0 if this one has
    /// reached the table's end.
    pub(super) passed_over: usize,
    /// Why rows have stayed, unless that will pass by itself.
    pub(super) error: Option<Report>,
}

/// The time that all passes together have used up of `partita.expiry_rate`.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<Instant>>);

/// A pass at work.
struct Pass<'a> {
    table: &'a Arc<Table>,
    /// See [`subscribed_partitions`].
    spared: Vec<Oid>,
    pace: &'a Pace,
    /// The state that the pass is known to hold for.
    state: Arc<CatalogState>,
    outcome: &'a mut Outcome,
}

impl Outcome {
    pub(super) fn failed(error: Report) -> Self {
        Self { pause: FAILURE_PAUSE, idle_pause: PAUSE_MIN, passed_over: 0, error: Some(error) }
    }
}

impl Pace {
    /// Waits after a batch, which `began` at some time and is worth `cost`.
    async fn wait(&self, began: Instant, cost: Duration) {
        let until = {
            let mut used = self.0.lock();
            let until = used.map_or(began, |used| used.max(began)) + cost;
            *used = Some(until);
            until
        };
        tokio::time::sleep_until(until).await;
    }
}

/// Deletes expired rows, other than the first `passed_over`. `last_pause` is the previous pass's
/// [`Outcome::idle_pause`].
pub(super) async fn run(
    dispatcher: Arc<Dispatcher>,
    pace: Arc<Pace>,
    table: Arc<Table>,
    passed_over: usize,
    last_pause: Duration,
) -> Outcome {
    let mut outcome =
        Outcome { pause: PAUSE_MIN, idle_pause: last_pause, passed_over: 0, error: None };
    let work = async {
        let Some((database, state)) = database_of(&dispatcher.coordinator, table.oid) else {
            return Ok(());
        };
        let Some(spared) = subscribed_partitions(&state, &table) else { return Ok(()) };
        let mut pass = Pass { table: &table, spared, pace: &pace, state, outcome: &mut outcome };
        let (own, mut session) =
            OwnSession::open(&dispatcher, &database, "partita row expiry").await?;
        own.run(pass.expire(&mut session, passed_over).boxed()).await
    };
    let began = Instant::now();
    let done = work.await;
    if let Err(error) = done {
        if is_conflict(&error) || error.sqlstate == SqlState::QUERY_CANCELED {
            tracing::debug!(table = table.name, %error, "a pass of row expiry is repeated");
        } else {
            outcome.error = Some(error);
        }
    }
    if outcome.error.is_some() && outcome.passed_over == 0 {
        outcome.pause = outcome.pause.max(FAILURE_PAUSE).max(began.elapsed());
    }
    outcome
}

/// The pause after a search. It doubles at most, because a search may be slow only once, after a
/// failover or on a busy machine.
fn idle_pause(searched: Duration, last: Duration) -> Duration {
    (searched * IDLE_FACTOR).min(2 * last).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// Whether an error comes from other transactions or from a failover, and not from the rows.
fn is_conflict(error: &Report) -> bool {
    is_transient(error) || error.sqlstate == SqlState::LOCK_NOT_AVAILABLE
}

/// The partitions of a table that a subscription writes, by their own names or by that of a table
/// above them. Their publisher deletes their rows. `None` if no other rows can be in the table.
fn subscribed_partitions(state: &CatalogState, table: &Arc<Table>) -> Option<Vec<Oid>> {
    let named: BTreeSet<Oid> =
        state.subscriptions().flat_map(|it| &it.tables).map(|it| it.table).collect();
    if named.is_empty() {
        return Some(Vec::new());
    }
    let whole = |table: &Arc<Table>| {
        state.table(*table.parents.first().filter(|_| table.partition_bound.is_some())?)
    };
    let is_subscribed = |leaf: &&Arc<Table>| {
        std::iter::successors(Some(Arc::clone(leaf)), whole).any(|it| named.contains(&it.oid))
    };
    let mut leaves = match table.is_declaratively_partitioned() {
        true => state.descendants(table.oid),
        false => vec![Arc::clone(table)],
    };
    leaves.retain(|it| !it.is_declaratively_partitioned());
    let spared: Vec<Oid> = leaves.iter().filter(is_subscribed).map(|it| it.oid).collect();
    (spared.len() < leaves.len()).then_some(spared)
}

impl Pass<'_> {
    async fn expire(
        &mut self,
        session: &mut SessionState,
        passed_over: usize,
    ) -> Result<(), Report> {
        session.settings.set("lock_timeout", FIRST_LOCK_TIMEOUT)?;
        let session = &mut *AsOwner::of(session, self.table.oid)?;
        fix_meaning(session, self.table)?;
        let statements = Statements::new(session, self.table, &self.spared, passed_over)?;
        let began = Instant::now();
        let Found { keys, error } = statements.find(session).await?;
        self.outcome.idle_pause = idle_pause(began.elapsed(), self.outcome.idle_pause);
        self.outcome.pause = self.outcome.idle_pause;
        self.outcome.error = error;
        let (tried, deleted) = self.delete_all(session, &statements, &keys).await?;
        if keys.len() == PASS_ROWS {
            self.outcome.passed_over = passed_over + tried.saturating_sub(deleted);
            if deleted > 0 {
                self.outcome.pause = Duration::ZERO;
            }
        }
        Ok(())
    }

    /// Answers how many of the keys it has tried, and how many rows have gone.
    async fn delete_all(
        &mut self,
        session: &mut SessionState,
        statements: &Statements,
        keys: &[Vec<Datum>],
    ) -> Result<(usize, usize), Report> {
        let mut batches: Vec<_> = keys.chunks(statements.batch_rows).rev().collect();
        let (mut tried, mut deleted, mut conflicts) = (0, 0, 0);
        while let Some(batch) = batches.pop() {
            let rate = session.coordinator.state().cluster_settings().expiry_rate;
            let rate = u32::try_from(rate).unwrap_or(u32::MAX);
            if rate == 0 || !self.holds_in(session.state()) {
                break;
            }
            let (batch, rest) = batch.split_at(batch.len().min(rate as usize));
            batches.extend((!rest.is_empty()).then_some(rest));
            let began = Instant::now();
            let error = match statements.delete(session, batch, |state| self.holds_in(state)).await
            {
                Ok(rows) => {
                    (tried, deleted) = (tried + batch.len(), deleted + rows as usize);
                    self.pace.wait(began, Duration::from_secs(rows.into()) / rate).await;
                    continue;
                }
                Err(error) => error,
            };
            // The halves come next, unless the batch is one row or is given up.
            if is_conflict(&error) {
                conflicts += 1;
                session.settings.set("lock_timeout", LATER_LOCK_TIMEOUT)?;
            }
            if batch.len() > 1 && (!is_conflict(&error) || conflicts <= CONFLICTS_MAX) {
                batches.extend(batch.chunks(batch.len().div_ceil(2)).rev());
                continue;
            }
            tried += batch.len();
            if !is_conflict(&error) {
                self.outcome.error.get_or_insert(error);
            }
        }
        Ok((tried, deleted))
    }

    /// Whether the same rows expire under a newer state, and the same role deletes them.
    fn holds_in(&mut self, state: Arc<CatalogState>) -> bool {
        let oid = self.table.oid;
        let is_same = |now: Arc<Table>| {
            now.expiry() == self.table.expiry()
                && state.owner(oid) == self.state.owner(oid)
                && subscribed_partitions(&state, &now).as_ref() == Some(&self.spared)
        };
        let holds = state.schema_version() == self.state.schema_version()
            || state.table(oid).is_some_and(is_same);
        if holds {
            self.state = state;
        }
        holds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_searches_that_stay_slow_lead_to_a_long_pause() {
        let after = |passes| (0..passes).fold(PAUSE_MIN, |last, _| idle_pause(PAUSE_MAX, last));
        assert_eq!([after(1), after(20)], [2 * PAUSE_MIN, PAUSE_MAX]);
        assert_eq!(idle_pause(Duration::ZERO, PAUSE_MAX), PAUSE_MIN);
    }
}
