//! Deletes the rows whose `expire_at` has passed, on the coordinator whose job that is.
//!
//! A *pass* over a table finds the keys of such rows, and then deletes them in batches. Each batch
//! is an ordinary DELETE in its own transaction, run as the table's owner. It skips locked rows,
//! and evaluates the expression again under the lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Table;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use executor::execute::Origin;
use executor::prepared::Prepared;
use executor::result::{RowReader, StatementResult};
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use executor::transaction_control::end_implicit;
use futures::FutureExt;
use syntax::ast::{
    Expr, Kind, LockClause, LockPolicy, ObjectName, Query, RelationName, RowLockStrength, Select,
    Source, TypeName,
};
use syntax::parse::ParsedStatement;
use syntax::variables::OfDefinition;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use views::programs::database_of;

use crate::dispatcher::Dispatcher;
use crate::own_session::{OwnSession, is_transient};

/// Between two passes over a table. Within these bounds, finding its rows takes at most one part in
/// [`IDLE_FACTOR`] of the time.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);
const IDLE_FACTOR: u32 = 100;
const PASS_ROWS: usize = 100_000;
const BATCH_ROWS: usize = 500;
/// The same in a table without a key, where each batch is a scan.
const SCANNED_BATCH_ROWS: usize = 10_000;
/// The failed statements after which a pass ends.
const FAILURES_MAX: u32 = 200;

/// The statements of a pass.
struct Pass {
    /// Its rows are keys.
    find: Arc<Prepared>,
    /// It has an array of values for each column of the key.
    delete: Arc<Prepared>,
    batch_rows: usize,
}

/// Runs until it is stopped.
pub(crate) async fn run(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let (coordinator, mut due) =
        (&dispatcher.coordinator, BTreeMap::<Oid, (Arc<Table>, Instant)>::new());
    let rounds = async {
        loop {
            if due.values().all(|(_, at)| *at > Instant::now()) {
                rpc::beat::beat(PAUSE_MIN).await;
            }
            let (state, mut known) = (coordinator.state(), std::mem::take(&mut due));
            if state.restore().is_some() || state.cluster_settings().expiry_rate == 0 {
                continue;
            }
            // The publisher deletes those.
            let subscribed = || state.subscriptions().flat_map(|it| &it.tables).map(|it| it.table);
            let is_own = |table: &&Arc<Table>| {
                coordinator.is_caretaker() && subscribed().all(|it| it != table.oid)
            };
            for table in state.expiring_tables().filter(is_own) {
                let later = known
                    .remove(&table.oid)
                    .filter(|(same, at)| same == table && *at > Instant::now());
                let at = match later {
                    Some((_, at)) => at,
                    None => pass(&dispatcher, table).boxed().await,
                };
                due.insert(table.oid, (Arc::clone(table), at));
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Answers when the next one is due.
async fn pass(dispatcher: &Arc<Dispatcher>, table: &Table) -> Instant {
    let mut pause = PAUSE_MIN;
    let work = async {
        let Some((database, _)) = database_of(&dispatcher.coordinator, table.oid) else {
            return Ok(());
        };
        let (own, mut session) =
            OwnSession::open(dispatcher, &database, "partita row expiry").await?;
        own.run(expire(&mut session, table, &mut pause).boxed()).await
    };
    let done = std::panic::AssertUnwindSafe(work).catch_unwind().await;
    if let Err(error) = done.unwrap_or_else(|_| Err(Report::internal("a pass has panicked"))) {
        tracing::warn!(table = table.name, %error, "expired rows could not be deleted");
        pause = pause.max(if is_transient(&error) { PAUSE_MIN } else { 15 * PAUSE_MIN });
    }
    Instant::now() + pause
}

async fn expire(
    session: &mut SessionState,
    table: &Table,
    pause: &mut Duration,
) -> Result<(), Report> {
    // It gives way to users, also where a foreign key or a trigger meets their locks.
    session.settings.set("lock_timeout", "1s")?;
    let session = &mut *AsOwner::of(session, table.oid)?;
    let (pass, began) = (Pass::new(session, table)?, Instant::now());
    let keys = pass.find(session).await?;
    *pause = (began.elapsed() * IDLE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
    let (mut batches, mut failures, mut outcome) =
        (keys.chunks(pass.batch_rows).rev().collect::<Vec<_>>(), 0, Ok(()));
    let mut deleted = 0;
    while let Some(batch) = batches.pop().filter(|_| failures < FAILURES_MAX) {
        let (state, began) = (session.state(), Instant::now());
        let rate = u32::try_from(session.coordinator.state().cluster_settings().expiry_rate)
            .unwrap_or(u32::MAX);
        if rate == 0 || state.table(table.oid).is_none_or(|now| now.expiry() != table.expiry()) {
            break;
        }
        let (batch, rest) = batch.split_at(batch.len().min(rate as usize));
        batches.extend((!rest.is_empty()).then_some(rest));
        match pass.delete(session, batch).await {
            Ok(rows) => {
                deleted += rows;
                tokio::time::sleep_until(began + Duration::from_secs(rows.into()) / rate).await;
            }
            // One row that is still referenced must not keep the others.
            Err(_) if batch.len() > 1 => {
                batches.extend(batch.chunks(batch.len().div_ceil(2)).rev())
            }
            Err(error) => (failures, outcome) = (failures + 1, Err(error)),
        }
    }
    if keys.len() == PASS_ROWS && deleted > 0 {
        *pause = Duration::ZERO;
    }
    outcome
}

/// For `column + interval`: a condition on the column alone that all expired rows meet, so that an
/// index finds them. Months differ in their lengths.
fn bound_on_column(expiry: &Expr) -> Option<Expr> {
    let Kind::Binary(column, operator, right) = &expiry.kind else { return None };
    column.as_name().filter(|_| operator.is("+"))?;
    let interval = |value: Expr| value.cast(TypeName::built_in("interval"));
    let span = interval(Expr::clone(right));
    let has = |field| {
        Expr::call("extract", [Expr::string(field), span.clone()]).binary("<>", Expr::number(0))
    };
    let days =
        Expr::when(Expr::any(["year", "month"].map(has)), Expr::number(4), Some(Expr::number(0)));
    let margin = days.binary("*", interval(Expr::string("1 day")));
    Some(column.clone().binary("<=", Expr::call("now", []).binary("-", span).binary("+", margin)))
}

fn bind(session: &SessionState, query: Query, types: &[SqlType]) -> Result<Arc<Prepared>, Report> {
    let statement = ParsedStatement::built(query).with_names(Arc::new(OfDefinition::default()));
    session.prepare(&statement, types.iter().copied().map(Some).collect())
}

impl Pass {
    fn new(session: &SessionState, table: &Table) -> Result<Self, Report> {
        let is_only = !table.is_declaratively_partitioned();
        let name = RelationName { name: ObjectName::of_oid(table.oid), is_only };
        let key = table
            .primary_key()
            .into_iter()
            .flat_map(|key| &key.columns)
            .filter_map(|it| table.column(*it));
        let key: Vec<_> = key.collect();
        let has_key =
            !key.is_empty() && key.iter().all(|column| !column.ty.is_array && !column.hidden);
        let key = if has_key { key.iter().map(|it| &*it.name).collect() } else { vec!["ctid"] };
        let key: Vec<Expr> = key.into_iter().map(|name| Expr::column([name])).collect();
        let expiry = table.expiry_definition().ok_or_else(|| Report::internal("no rows expire"))?;
        let written = binder::definitions::unresolved(&expiry, &session.expression_settings())?;
        let expired = Expr::stored(&expiry).binary("<=", Expr::call("now", []));
        let keys = |condition: Expr| {
            let source = Source::from(name.clone());
            Query::from(Select::of(key.clone()).reading(source).filtered(condition))
        };
        let find = |condition| bind(session, keys(condition).limited(PASS_ROWS), &[]);
        let by_index =
            bound_on_column(&written).and_then(|it| find(Expr::all([it, expired.clone()])).ok());
        let find = by_index.map_or_else(|| find(expired.clone()), Ok)?;
        let found =
            key.iter().zip(1..).map(|(column, at)| column.clone().is_among(Expr::parameter(at)));
        let found = Expr::all(found.chain([expired]));
        let lock = LockClause {
            strength: RowLockStrength::Update,
            tables: Vec::new(),
            policy: LockPolicy::SkipLocked,
        };
        let query = Box::new(Query { locks: vec![lock], ..keys(found.clone()) });
        let value =
            Box::new(if let [only] = &key[..] { only.clone() } else { Expr::row(key.clone()) });
        let is_locked = Kind::InQuery { value, query, negated: false }.into();
        let delete = Query::delete(name.clone(), Some(Expr::all([found, is_locked])));
        let types: Vec<_> =
            find.columns().iter().map(|column| SqlType::array_of(column.ty)).collect();
        let batch_rows = if has_key { BATCH_ROWS } else { SCANNED_BATCH_ROWS };
        Ok(Self { find, delete: bind(session, delete, &types)?, batch_rows })
    }

    async fn find(&self, session: &mut SessionState) -> Result<Vec<Vec<Datum>>, Report> {
        let found = executor::execute::execute_inside(session, &self.find).await?;
        let StatementResult::Rows { columns, rows, .. } = found else {
            return Err(Report::internal("a query has no rows"));
        };
        let (mut rows, mut keys) = (RowReader::new(rows, &columns)?, Vec::new());
        while let Some(key) = rows.next().await? {
            keys.push(key);
        }
        Ok(keys)
    }

    /// Answers how many rows have gone.
    async fn delete(&self, session: &mut SessionState, keys: &[Vec<Datum>]) -> Result<u32, Report> {
        let column = |at: usize| Datum::Array(keys.iter().map(|key| key[at].clone()).collect());
        let arrays = (0..self.find.columns().len()).map(column).collect();
        session.open_block(true);
        let done =
            executor::execute::execute(session, &self.delete, arrays, Origin::Nested).boxed().await;
        let ended = end_implicit(session, done.is_ok()).await;
        session.end_transaction_locks().await;
        session.notices.clear();
        let StatementResult::Command(tag) = done.and_then(|done| ended.map(|()| done))? else {
            return Ok(0);
        };
        Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
    }
}
