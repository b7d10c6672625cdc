//! The statements of a pass: a query that finds the keys of expired rows, and an ordinary DELETE of
//! some of them. The DELETE skips locked rows, and evaluates the expression again under the lock.

use std::sync::Arc;

use binder::definitions::{columns_of, unresolved};
use catalog::objects::{Column, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use executor::execute::{Origin, execute, execute_inside};
use executor::prepared::Prepared;
use executor::result::{RowReader, StatementResult};
use executor::session::SessionState;
use executor::transaction_control::end_implicit;
use schema::isolation::concurrent_change;
use schema::target_table::compile_over;
use syntax::ast::{
    Expr, Kind, LockClause, LockPolicy, ObjectName, Query, RelationName, RowLockStrength, Select,
    Source, TypeName,
};
use syntax::parse::ParsedStatement;
use syntax::variables::OfDefinition;

use crate::own_session::is_transient;

/// The keys that one pass takes.
pub(super) const PASS_ROWS: usize = 100_000;
const BATCH_ROWS: usize = 500;
/// The same in a table without a key, where each batch is a scan.
const SCANNED_BATCH_ROWS: usize = 10_000;

/// Those of one pass.
pub(super) struct Statements {
    /// Its rows are keys.
    find: Arc<Prepared>,
    /// It has an array of values for each column of the key.
    delete: Arc<Prepared>,
    /// Each row's key, followed by the `read` columns.
    scan: Query,
    expiry: Stored,
    /// The columns that the expression reads.
    read: Vec<Column>,
    /// The first expired rows, which this pass leaves alone.
    passed_over: usize,
    pub(super) batch_rows: usize,
}

/// The rows that a pass is to delete.
pub(super) struct Found {
    pub(super) keys: Vec<Vec<Datum>>,
    /// The error of the first row for which the expression fails.
    pub(super) error: Option<Report>,
}

impl Statements {
    /// They leave out the `spared` partitions.
    pub(super) fn new(
        session: &SessionState,
        table: &Table,
        spared: &[Oid],
        passed_over: usize,
    ) -> Result<Self, Report> {
        let is_only = !table.is_declaratively_partitioned();
        let name = RelationName { name: ObjectName::of_oid(table.oid), is_only };
        let spared: Vec<Expr> = spared.iter().map(|oid| Expr::number(oid.0)).collect();
        let is_own = (!spared.is_empty()).then(|| !Expr::column(["tableoid"]).is_in(spared));
        let select = |outputs: Vec<Expr>, condition: Expr| {
            let condition = Expr::all(is_own.iter().cloned().chain([condition]));
            Query::from(Select::of(outputs).reading(Source::from(name.clone())).filtered(condition))
        };
        let primary = primary_key(table);
        let batch_rows = if primary.is_some() { BATCH_ROWS } else { SCANNED_BATCH_ROWS };
        let key = primary.unwrap_or_else(|| vec![Expr::column(["ctid"])]);

        // An index finds the rows if it can.
        let expiry = table.expiry_definition().ok_or_else(|| Report::internal("no rows expire"))?;
        let written = unresolved(&expiry, &session.expression_settings())?;
        let expired = Expr::stored(&expiry).by_built_in("<=", Expr::call("now", []));
        let find = |condition| {
            bind(session, select(key.clone(), condition).limited(passed_over + PASS_ROWS), &[])
        };
        let by_index =
            bound_on_column(&written).and_then(|it| find(Expr::all([it, expired.clone()])).ok());
        let find = by_index.map_or_else(|| find(expired.clone()), Ok)?;

        // The DELETE evaluates the expression only for listed rows, since it may fail for others.
        let listed =
            key.iter().zip(1..).map(|(column, at)| column.clone().is_among(Expr::parameter(at)));
        let listed = Expr::all(listed.chain(is_own.clone()));
        let found = Expr::all([listed.clone(), Expr::when(listed, expired, None)]);
        let lock = LockClause {
            strength: RowLockStrength::Update,
            tables: Vec::new(),
            policy: LockPolicy::SkipLocked,
        };
        let query = Box::new(Query { locks: vec![lock], ..select(key.clone(), found.clone()) });
        let value =
            Box::new(if let [only] = &key[..] { only.clone() } else { Expr::row(key.clone()) });
        let is_locked = Kind::InQuery { value, query, negated: false }.into();
        let delete = Query::delete(name.clone(), Some(Expr::all([found, is_locked])));
        let types: Vec<_> =
            find.columns().iter().map(|column| SqlType::array_of(column.ty)).collect();
        let delete = bind(session, delete, &types)?;

        let read: Vec<Column> =
            columns_of(&expiry).iter().filter_map(|it| table.column_named(it).cloned()).collect();
        let outputs = key.iter().cloned().chain(read.iter().map(|it| Expr::column([&it.name])));
        let scan = select(outputs.collect(), true.into());
        Ok(Self { find, delete, scan, expiry, read, passed_over, batch_rows })
    }

    /// Up to [`PASS_ROWS`] expired rows. If the query fails, the expression is evaluated here for
    /// one row after another, and the rows for which it fails are left out.
    pub(super) async fn find(&self, session: &mut SessionState) -> Result<Found, Report> {
        match self.keys(session, &self.find, Some).await {
            Ok(keys) => return Ok(Found { keys, error: None }),
            Err(error) if is_transient(&error) => return Err(error),
            Err(_) => {}
        }
        let settings = session.expression_settings().for_definition();
        let expiry = compile_over(&self.expiry, Scalar::Timestamptz.into(), &self.read, &settings)?;
        let scan = bind(session, self.scan.clone(), &[])?;
        let (now, mut error) = (session.coordinator.clock.unix_micros(), None);
        let key_of_expired = |mut row: Vec<Datum>| {
            let values = row.split_off(self.find.columns().len());
            match expiry.evaluate(&[values.as_slice()], &[]) {
                Ok(time) => matches!(time, Datum::Timestamp(at) if at <= now).then_some(row),
                Err(failure) => {
                    error.get_or_insert(failure);
                    None
                }
            }
        };
        let keys = self.keys(session, &scan, key_of_expired).await?;
        Ok(Found { keys, error })
    }

    /// The keys that `key_of` takes from the rows of a query.
    async fn keys(
        &self,
        session: &mut SessionState,
        query: &Arc<Prepared>,
        mut key_of: impl FnMut(Vec<Datum>) -> Option<Vec<Datum>>,
    ) -> Result<Vec<Vec<Datum>>, Report> {
        let StatementResult::Rows { columns, rows, .. } = execute_inside(session, query).await?
        else {
            return Err(Report::internal("a query has no rows"));
        };
        let mut rows = RowReader::new(rows, &columns)?;
        let (mut keys, mut left_alone) = (Vec::new(), 0);
        while keys.len() < PASS_ROWS
            && let Some(row) = rows.next().await?
        {
            match key_of(row) {
                Some(_) if left_alone < self.passed_over => left_alone += 1,
                key => keys.extend(key),
            }
        }
        Ok(keys)
    }

    /// Deletes rows in one transaction, and answers how many have gone. The DELETE may wait for a
    /// change of its table, so it commits only if its expression `holds_in` the catalog afterwards.
    pub(super) async fn delete(
        &self,
        session: &mut SessionState,
        keys: &[Vec<Datum>],
        holds_in: impl FnOnce(Arc<CatalogState>) -> bool,
    ) -> Result<u32, Report> {
        let column = |at: usize| Datum::Array(keys.iter().map(|key| key[at].clone()).collect());
        let arrays = (0..self.find.columns().len()).map(column).collect();
        session.open_block(true);
        let done = execute(session, &self.delete, arrays, Origin::Nested).await;
        let done = done.and_then(|done| {
            holds_in(session.state()).then_some(done).ok_or_else(|| concurrent_change(false))
        });
        let ended = end_implicit(session, done.is_ok()).await;
        session.end_transaction_locks().await;
        session.notices.clear();
        let StatementResult::Command(tag) = done.and_then(|done| ended.map(|()| done))? else {
            return Ok(0);
        };
        Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
    }
}

/// Makes the expression mean the same whatever the owner or the database has set. Triggers keep
/// those settings if it is a plain `timestamptz` column, on which they have no effect.
pub(super) fn fix_meaning(session: &mut SessionState, table: &Table) -> Result<(), Report> {
    let Some(expiry) = table.expiry_definition() else { return Ok(()) };
    let has_zone = |column: &Column| column.ty.scalar == Scalar::Timestamptz;
    let is_plain = unresolved(&expiry, &session.expression_settings())?.as_name().is_some()
        && columns_of(&expiry).iter().all(|it| table.column_named(it).is_some_and(has_zone));
    if !is_plain {
        session.settings.set("TimeZone", "UTC")?;
        session.settings.set("DateStyle", "ISO, MDY")?;
        session.settings.set("IntervalStyle", "postgres")?;
    }
    Ok(())
}

/// The columns of the primary key, if arrays can list their values.
fn primary_key(table: &Table) -> Option<Vec<Expr>> {
    let value = |attnum: &i16| {
        let column = table.column(*attnum).filter(|it| !it.ty.is_array && !it.hidden)?;
        Some(Expr::column([&column.name]))
    };
    table.primary_key()?.columns.iter().map(value).collect()
}

fn bind(session: &SessionState, query: Query, types: &[SqlType]) -> Result<Arc<Prepared>, Report> {
    let mut statement = ParsedStatement::built(query).with_names(Arc::new(OfDefinition::default()));
    statement.ignores_rules = false;
    session.prepare(&statement, types.iter().copied().map(Some).collect())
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
    Some(
        column
            .clone()
            .by_built_in("<=", Expr::call("now", []).binary("-", span).binary("+", margin)),
    )
}
