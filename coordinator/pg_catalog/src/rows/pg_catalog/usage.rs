//! How statements, tables and indexes are used in the whole cluster. What PostgreSQL counts of
//! blocks, its log and vacuuming is NULL.

use std::collections::HashMap;
use std::time::Duration;

use batch::statistics::{AUTOANALYZE_ROWS, Urgency};
use catalog::objects::privileges::Members;
use catalog::objects::roles::READ_ALL_STATS;
use catalog::objects::{Enforcement, Table};
use common::datum::Datum;
use common::ids::Oid;
use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::statistics::{Analyses, StatementKey, StatementTotals, StatisticsCall};
use schema::built_in::objects::{self, ListedIndex};
use telemetry::tally::{Count, Use};

use crate::rows::{NULL, Reading, Row, TRUE, big, oid, text};
use crate::sizes::Sizes;

/// The columns of `pg_stat_statements` about planning, and those from blocks to JIT.
const PLANNING_COLUMNS: usize = 6;
const BLOCK_COLUMNS: usize = 25;
/// Those of `pg_stat_user_tables` from `n_dead_tup` to `last_autovacuum`.
const VACUUM_COLUMNS: usize = 5;
/// Reading that view has so many tables sampled that have no statistics, and waits so long.
const SAMPLED_TABLES_MAX: usize = 16;
const SAMPLE_WAIT: Duration = Duration::from_millis(500);

/// By table.
struct Uses(HashMap<u32, Vec<(Use, Count)>>, HashMap<Oid, Analyses>);

impl Uses {
    async fn ask(reading: Reading<'_>) -> Self {
        let mut uses: HashMap<u32, Vec<(Use, Count)>> = HashMap::new();
        let mut analyses: HashMap<Oid, Analyses> = HashMap::new();
        let all = reading.statistics(StatisticsCall::Uses).await;
        all.analyses
            .into_iter()
            .for_each(|(table, more)| *analyses.entry(table).or_default() += more);
        for ((table, kind), count) in all.uses {
            uses.entry(table).or_default().push((kind, count));
        }
        Self(uses, analyses)
    }

    fn sum(&self, table: &Table, counts: impl Fn(Use) -> bool) -> Count {
        let mut sum = Count::default();
        self.0
            .get(&table.oid.0)
            .into_iter()
            .flatten()
            .filter(|(kind, _)| counts(*kind))
            .for_each(|(_, count)| sum += *count);
        sum
    }
}

pub(crate) fn pg_stat_user_tables(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let (sizes, mut uses) = tokio::join!(reading.sizes(), Uses::ask(reading));
        if sample_unknown(reading, &sizes, &uses).await {
            uses = Uses::ask(reading).await;
        }
        let row = |table: &Table| {
            let [scans, inserts, updates, deletes] =
                [Use::Scan, Use::Insert, Use::Update, Use::Delete]
                    .map(|kind| uses.sum(table, |other| other == kind));
            let lookups = uses.sum(table, |kind| matches!(kind, Use::Key | Use::Index(_)));
            let mut row = vec![oid(table.oid), reading.schema(table.schema), text(&table.name)];
            row.extend(
                [
                    scans.times,
                    scans.rows,
                    lookups.times,
                    lookups.rows,
                    inserts.rows,
                    updates.rows,
                    deletes.rows,
                ]
                .map(big),
            );
            row.extend([
                NULL,
                sizes.relation(reading.catalog, table.storage).map_or(NULL, |size| big(size.rows)),
            ]);
            let done = uses.1.get(&table.oid).copied().unwrap_or_default();
            row.extend(std::iter::repeat_n(NULL, VACUUM_COLUMNS));
            row.extend(
                [done.last_manual, done.last_automatic].map(|at| at.map_or(NULL, Datum::Timestamp)),
            );
            row.extend([NULL, NULL, big(done.manual), big(done.automatic)]);
            row
        };
        reading.catalog.tables().map(|table| row(table)).collect()
    }
    .boxed()
}

/// Samples tables that no coordinator has used since its start; returns whether there were any.
async fn sample_unknown(reading: Reading<'_>, sizes: &Sizes, uses: &Uses) -> bool {
    let Some(coordinator) = &reading.system.coordinator else { return false };
    let rows = |table: &Table| sizes.relation(reading.catalog, table.storage).map(|size| size.rows);
    let unknown: Vec<_> = reading
        .catalog
        .tables()
        .filter(|table| !uses.1.contains_key(&table.oid) && rows(table) > Some(AUTOANALYZE_ROWS))
        .take(SAMPLED_TABLES_MAX)
        .cloned()
        .collect();
    let sampling = coordinator.planner.statistics.refresh(&unknown, Urgency::Routine);
    let _late = tokio::time::timeout(SAMPLE_WAIT, sampling).await;
    !unknown.is_empty()
}

pub(crate) fn pg_stat_user_indexes(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let uses = Uses::ask(reading).await;
        let row = |index: ListedIndex<'_>| {
            let is_key =
                index.constraint.is_some_and(|key| key.enforced_by == Enforcement::TableKey);
            let Count { times, rows } = uses.sum(index.table, |kind| {
                if is_key { kind == Use::Key } else { kind == Use::Index(index.oid.0) }
            });
            let names = [reading.schema(index.schema), text(&index.table.name), text(index.name)];
            [oid(index.table.oid), oid(index.oid)]
                .into_iter()
                .chain(names)
                .chain([times, rows, rows].map(big))
                .collect()
        };
        objects::indexes(reading.catalog).map(row).collect()
    }
    .boxed()
}

pub(crate) fn pg_stat_statements(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    let row = move |(key, totals): (StatementKey, StatementTotals)| {
        let is_open = [key.role, READ_ALL_STATS]
            .into_iter()
            .any(|other| reading.catalog.has_privileges_of(reading.system.settings.role, other));
        let (id, query) = if is_open {
            (Datum::Int8(key.id), text(&*totals.text))
        } else {
            (NULL, text("<insufficient privilege>"))
        };
        let calls = totals.calls as f64;
        let mean = totals.time / calls;
        let deviation = (totals.time_squared / calls - mean * mean).max(0.0).sqrt();
        let mut row = vec![oid(key.role), oid(key.database), TRUE, id, query];
        row.extend(std::iter::repeat_n(NULL, PLANNING_COLUMNS).chain([big(totals.calls)]));
        row.extend(
            [totals.time, totals.time_min, totals.time_max, mean, deviation].map(Datum::Float8),
        );
        row.extend(
            std::iter::once(big(totals.rows)).chain(std::iter::repeat_n(NULL, BLOCK_COLUMNS)),
        );
        let plan = totals
            .plan
            .filter(|plan| is_open && !plan.is_empty())
            .map_or(NULL, |plan| text(&*plan));
        row.extend([
            Datum::Float8(totals.partitions as f64 / calls),
            big(totals.partitions_max),
            plan,
            big(totals.rows_read),
        ]);
        row
    };
    async move {
        reading
            .statistics(StatisticsCall::Statements)
            .await
            .statements
            .into_iter()
            .map(row)
            .collect()
    }
    .boxed()
}
