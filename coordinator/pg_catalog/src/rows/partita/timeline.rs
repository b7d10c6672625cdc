//! `partita.throughput` and `partita.load_history`: the last minutes.

use catalog::objects::IndexScope;
use catalog::partition_value;
use common::datum::Datum;
use futures::FutureExt;
use futures::future::BoxFuture;
use partition::hash::HASH_PREFIX_LEN;
use rpc::statistics::{LoadCell, StatisticsCall, Throughput};
use schema::privileges::may_see_keys;

use crate::rows::{NULL, Reading, Row, big, oid, text};

fn rounded(number: f64) -> Datum {
    Datum::Float8((number * 1e3).round() / 1e3)
}

pub(crate) fn throughput(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    let row = |Throughput { at, coordinator, statements_per_s, errors_per_s, median, p99 }| {
        let [median, p99] =
            [median, p99].map(|seconds| seconds.map_or(NULL, |seconds| rounded(seconds * 1e3)));
        vec![
            Datum::Timestamp(at),
            text(&*coordinator),
            rounded(statements_per_s),
            rounded(errors_per_s),
            median,
            p99,
        ]
    };
    async move {
        reading
            .statistics(StatisticsCall::Throughput)
            .await
            .throughput
            .into_iter()
            .map(row)
            .collect()
    }
    .boxed()
}

pub(crate) fn load_history(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let mut cells = reading.statistics(StatisticsCall::Load).await.load;
        cells.sort_by(|left, right| {
            (left.relation, left.at, &left.first).cmp(&(right.relation, right.at, &right.first))
        });
        cells
            .chunk_by(|left, right| left.relation == right.relation)
            .filter_map(|cells| of_relation(reading, cells))
            .flatten()
            .collect()
    }
    .boxed()
}

/// `None` unless it is of this database, and the role may read all rows of its table.
fn of_relation(reading: Reading<'_>, cells: &[LoadCell]) -> Option<Vec<Row>> {
    let (state, settings, storage) =
        (reading.catalog, &reading.system.settings, cells.first()?.relation);
    let table = state
        .table_of_storage(storage)
        .filter(|table| !table.is_mirror() && may_see_keys(state, settings.role, table.oid))?;
    let (relation, scheme) = match state
        .indexes_of(&table)
        .find(|index| index.storage == storage)
        .map(|index| (index.oid, &index.scope))
    {
        Some((index, IndexScope::Global { partitioning, .. })) => (index, partitioning),
        _ => (table.oid, &table.partitioning),
    };
    let mut keys: Vec<_> = cells.iter().flat_map(|cell| [&cell.first, &cell.last]).collect();
    keys.sort_unstable();
    keys.dedup();
    let prefix = if scheme.key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
    let show = |key: &[u8]| partition_value::show(scheme, key.get(prefix..)?, &settings.format);
    let shown: Vec<Datum> = keys.iter().map(|key| show(key).map_or(NULL, Datum::Text)).collect();
    let row = |cell: &LoadCell| {
        let [first, last] =
            [&cell.first, &cell.last].map(|key| keys.partition_point(|other| *other < key));
        let mut row = vec![
            Datum::Timestamp(cell.at),
            oid(relation),
            shown[first].clone(),
            shown[last].clone(),
        ];
        row.extend([
            big(first as u64 + 1),
            big(last as u64 + 1),
            rounded(cell.reads_per_s),
            rounded(cell.writes_per_s),
        ]);
        row
    };
    Some(cells.iter().map(row).collect())
}
