//! `partita.tenants` and `partita.placements`. They show keys, so a role sees a tenant only if it
//! may read all rows of its tables.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use batch::statistics::{TableStatistics, Urgency};
use catalog::objects::placements::Placement;
use catalog::objects::{Partition, Table};
use catalog::partition_value;
use common::columns::cell;
use common::datum::Datum;
use common::ids::Oid;
use futures::FutureExt;
use futures::future::BoxFuture;
use partition::hash::HASH_PREFIX_LEN;
use partition::key::KeySchema;
use schema::privileges::may_see_keys;
use txn::maintenance::load::Load;

use super::worker_number;
use crate::rows::{NULL, Reading, Row, big, oid, text};
use crate::sizes::Sizes;

/// Besides isolated ones, so many tenants of a family are listed: the busiest, then the largest.
const LISTED_MAX: usize = 1_000;
/// How long a statement waits for tables to be sampled; after that it shows what is known.
const SAMPLE_WAIT: Duration = Duration::from_secs(5);

/// Co-located tables, the oldest first.
struct Family {
    tables: Vec<Arc<Table>>,
    /// Of the partition columns alone.
    key: KeySchema,
}

#[derive(Default)]
struct Figures {
    rows: f64,
    bytes: f64,
    /// Reads and writes.
    rates: [f64; 2],
    is_isolated: bool,
}

impl Family {
    /// Those that the role may read, and that have isolated keys or many rows for a key.
    fn all(reading: Reading<'_>) -> Vec<Self> {
        let (state, mut seen, mut families) = (reading.catalog, HashSet::new(), Vec::new());
        for table in
            state.tables().filter(|it| !it.is_mirror() && !it.is_declaratively_partitioned())
        {
            if seen.contains(&table.storage) {
                continue;
            }
            let members = state.family(table.storage);
            seen.extend(members.iter().copied());
            let mut tables: Vec<_> =
                members.iter().filter_map(|it| state.table_of_storage(*it)).collect();
            tables.sort_by_key(|member| member.oid);
            let (own, map) = (&table.partitioning, state.partition_map(table.storage));
            let has_many = |it: &Arc<Table>| it.partitioning.key_columns.len() > own.columns.len();
            let has_tenants = tables.iter().any(has_many)
                || map.is_some_and(|map| map.partitions.iter().any(|it| it.is_isolated));
            let role = reading.system.settings.role;
            if has_tenants && tables.iter().all(|member| may_see_keys(state, role, member.oid)) {
                let columns = own.key.columns[..own.columns.len()].to_vec();
                let key = KeySchema { columns, salts: Vec::new(), ..own.key.clone() };
                families.push(Self { tables, key });
            }
        }
        families
    }

    /// The beginning of a key that names its tenant, whatever its salt.
    fn tenant_of(&self, key: &[u8]) -> Option<Vec<u8>> {
        let (values, _) = self.key.decode(key);
        (values.len() == self.key.columns.len()).then(|| self.key.key(&values).ok())?
    }

    fn shown(&self, reading: Reading<'_>, tenant: &[u8]) -> Datum {
        let columns = &tenant[if self.key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 }..];
        let format = &reading.system.settings.format;
        partition_value::show(&self.tables[0].partitioning, columns, format).map_or(NULL, text)
    }

    /// The tenant of each sampled row of a table.
    fn sampled(&self, table: &Table, known: &TableStatistics) -> Option<Vec<Vec<u8>>> {
        let column = |attnum: &i16| {
            Some((known.sample(usize::try_from(attnum - 1).ok()?)?, table.column(*attnum)?.ty))
        };
        let columns: Vec<_> =
            table.partitioning.columns.iter().map(column).collect::<Option<_>>()?;
        let tenant = |row: usize| {
            let values = columns.iter().map(|(array, ty)| cell(array, row, *ty).ok());
            self.key.key(&values.collect::<Option<Vec<_>>>()?).ok()
        };
        Some((0..known.sample_rows()).filter_map(tenant).collect())
    }

    /// An isolated tenant has the size of its partitions, and any other its share of the sample.
    fn figures(
        &self,
        reading: Reading<'_>,
        sizes: &Sizes,
        load: &Load,
    ) -> BTreeMap<Vec<u8>, Figures> {
        let (state, mut all) = (reading.catalog, BTreeMap::<_, Figures>::new());
        for table in &self.tables {
            let Some(map) = state.partition_map(table.storage) else { continue };
            for partition in map.partitions.iter().filter(|it| it.is_isolated) {
                let Some(tenant) = self.tenant_of(&partition.lower) else { continue };
                let (own, size) = (all.entry(tenant).or_default(), sizes.partition(partition.id));
                own.is_isolated = true;
                own.rows += size.map_or(0.0, |size| size.rows as f64);
                own.bytes += size.map_or(0.0, |size| size.bytes as f64);
            }
            let coordinator = reading.system.coordinator.as_ref();
            let known = coordinator.and_then(|it| it.planner.statistics.known(table));
            let sampled = known.and_then(|known| self.sampled(table, &known)).unwrap_or_default();
            let (size, count) = (sizes.relation(state, table.storage), sampled.len() as f64);
            for (tenant, size) in sampled.into_iter().filter_map(|it| Some((it, size?))) {
                let own = all.entry(tenant).or_default();
                if !own.is_isolated {
                    own.rows += size.rows as f64 / count;
                    own.bytes += size.bytes as f64 / count;
                }
            }
            for sample in load.of(table.storage) {
                if let Some(tenant) = self.tenant_of(&sample.key) {
                    all.entry(tenant).or_default().rates[usize::from(sample.is_write)] +=
                        sample.rate;
                }
            }
        }
        all
    }

    fn partition<'a>(&self, reading: Reading<'a>, tenant: &[u8]) -> Option<&'a Partition> {
        let (map, bounds) = reading.catalog.routes(self.tables[0].storage)?;
        map.partitions.get(bounds.route(tenant))
    }
}

pub(crate) fn tenants(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let (families, mut rows) = (Family::all(reading), Vec::new());
        let Some(coordinator) =
            reading.system.coordinator.as_ref().filter(|_| !families.is_empty())
        else {
            return rows;
        };
        let tables: Vec<_> = families.iter().flat_map(|family| &family.tables).cloned().collect();
        let sampling = coordinator.planner.statistics.refresh(&tables, Urgency::Routine);
        let (sizes, load, leaders, _) = tokio::join!(
            reading.sizes(),
            reading.load(),
            reading.leaders(),
            tokio::time::timeout(SAMPLE_WAIT, sampling)
        );
        for family in &families {
            let mut all = Vec::from_iter(family.figures(reading, &sizes, &load));
            let rank = |it: &Figures| {
                (it.is_isolated, it.rates.iter().sum::<f64>() as u64, it.bytes as u64)
            };
            all.sort_by_key(|(_, own)| std::cmp::Reverse(rank(own)));
            let isolated = all.iter().filter(|(_, own)| own.is_isolated).count();
            for (tenant, own) in all.into_iter().take(isolated + LISTED_MAX) {
                let partition = family.partition(reading, &tenant);
                let [reads, writes] = own.rates.map(|it| Datum::Float8((it * 10.0).round() / 10.0));
                rows.push(vec![
                    oid(family.tables[0].oid),
                    family.shown(reading, &tenant),
                    big(family.tables.len() as u64),
                    big(own.rows.round() as u64),
                    big(own.bytes.round() as u64),
                    reads,
                    writes,
                    partition
                        .and_then(|it| leaders.worker_of(it.group))
                        .map_or(NULL, worker_number),
                    Datum::Bool(own.is_isolated),
                    partition
                        .and_then(|it| it.placement.as_ref())
                        .map_or(NULL, |it| text(&it.region)),
                ]);
            }
        }
        rows
    }
    .boxed()
}

pub(crate) fn placements(reading: &Reading<'_>) -> Vec<Row> {
    let (state, mut rows) = (reading.catalog, Vec::new());
    let mut add = |kind: &str, table: Option<Oid>, key: Datum, home: Option<&Arc<Placement>>| {
        rows.extend(home.map(|home| {
            let (table, survives) = (table.map_or(NULL, oid), text(home.survives.name()));
            vec![text(kind), table, key, text(&home.region), survives]
        }));
    };
    add("database", None, NULL, state.default_placement().as_ref());
    for table in state.tables().filter(|table| !table.is_mirror()) {
        let map = state.partition_map(table.storage);
        add("table", Some(table.oid), NULL, map.as_ref().and_then(|map| map.placement()));
    }
    for family in Family::all(*reading) {
        let Some(map) = state.partition_map(family.tables[0].storage) else { continue };
        let isolated = map.partitions.iter().filter(|it| it.is_isolated);
        let tenants: BTreeMap<_, _> =
            isolated.filter_map(|it| Some((family.tenant_of(&it.lower)?, &it.placement))).collect();
        for (tenant, home) in tenants {
            add(
                "tenant",
                Some(family.tables[0].oid),
                family.shown(*reading, &tenant),
                home.as_ref(),
            );
        }
    }
    rows
}
