//! Throughput and load over the last minutes. Each coordinator keeps its own throughput; the
//! caretaker keeps the load of the cluster.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catalog::objects::Partitioning;
use catalog::state::CatalogState;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use partition::key::KeySchema;
use rpc::maintenance_api::LoadSample;
use rpc::statistics::{LoadCell, Throughput};
use telemetry::latency::Latencies;
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;
use crate::maintenance::load::Load;

/// Between two entries, and for how long they are kept. Periods end at multiples of the clock, so
/// those of all coordinators line up.
const PERIOD_MICROS: i64 = 5_000_000;
const KEPT_MICROS: i64 = 180 * PERIOD_MICROS;
/// The busiest relations of each period are kept, each with about so many cells of equal load.
const RELATIONS_MAX: usize = 16;
const CELLS: f64 = 32.0;

/// Adds an entry after each period, until `stop`.
pub fn keep(coordinator: Arc<Coordinator>, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Coordinator { counters, clock, .. } = &*coordinator;
        let name: Arc<str> = coordinator.options.name.as_str().into();
        let (mut last, mut version) = (
            (Latencies::default(), 0, clock.monotonic()),
            coordinator.cache.current().schema_version(),
        );
        let entries = async {
            loop {
                let now = clock.unix_micros();
                // A sleep may end a moment early by this clock.
                let at = (now + PERIOD_MICROS / 10) / PERIOD_MICROS * PERIOD_MICROS + PERIOD_MICROS;
                tokio::time::sleep(Duration::from_micros((at - now).unsigned_abs())).await;
                let mut next = (
                    Latencies::default(),
                    counters.errors.load(Ordering::Relaxed),
                    clock.monotonic(),
                );
                counters.by_route().iter().for_each(|route| next.0.add(route));
                let (period, errors, seconds) = (
                    next.0.since(&last.0),
                    next.1 - last.1,
                    next.2.saturating_sub(last.2).as_secs_f64(),
                );
                let (statements_per_s, errors_per_s) =
                    (period.count() as f64 / seconds, errors as f64 / seconds);
                let (median, p99) = (period.quantile(0.5), period.quantile(0.99));
                let entry = Throughput {
                    at,
                    coordinator: Arc::clone(&name),
                    statements_per_s,
                    errors_per_s,
                    median,
                    p99,
                };
                add(&counters.throughput, [entry], |entry| (at - entry.at).abs() >= KEPT_MICROS);
                last = next;
                let mut cells = Vec::new();
                if coordinator.is_caretaker() {
                    let (load, ()) = tokio::join!(coordinator.load(), coordinator.take_scanned());
                    cells = busiest(&coordinator.cache.current(), &load, at);
                }
                add(&counters.load, cells, |cell| (at - cell.at).abs() >= KEPT_MICROS);
                let state = coordinator.cache.current();
                if std::mem::replace(&mut version, state.schema_version()) != version {
                    counters.retain_uses(|table| state.table(table).is_some());
                }
            }
        };
        stop.run_until_cancelled(entries).await;
    })
}

fn add<T>(
    entries: &Mutex<VecDeque<T>>,
    more: impl IntoIterator<Item = T>,
    is_old: impl Fn(&T) -> bool,
) {
    let mut entries = entries.lock();
    entries.extend(more);
    while entries.front().is_some_and(&is_old) {
        entries.pop_front();
    }
}

fn busiest(state: &CatalogState, load: &Load, at: i64) -> Vec<LoadCell> {
    let mut relations: Vec<_> = load
        .relations()
        .map(|relation| load.of(relation))
        .map(|samples| (rate(samples), samples))
        .collect();
    relations.sort_by(|(left, _), (right, _)| right.total_cmp(left));
    let of_relation = |(_, samples): (f64, &[LoadSample])| {
        Some(cells(by_value(state.partitioned(samples.first()?.relation)?.1, samples), at))
    };
    relations.into_iter().take(RELATIONS_MAX).filter_map(of_relation).flatten().collect()
}

/// The samples with the partition columns of their keys alone, so that a hot value is one line
/// however many rows it has. Scans have no key, and are left out.
fn by_value(partitioning: &Partitioning, samples: &[LoadSample]) -> Vec<LoadSample> {
    let leading = KeySchema {
        columns: partitioning
            .key
            .columns
            .iter()
            .copied()
            .take(partitioning.columns.len())
            .collect(),
        ..partitioning.key.clone()
    };
    let shortened = |sample: &LoadSample| {
        let (values, end) = leading.decode(&sample.key);
        (!values.is_empty()).then(|| LoadSample { key: sample.key.slice(..end), ..*sample })
    };
    samples.iter().filter_map(shortened).collect()
}

fn rate<'a>(samples: impl IntoIterator<Item = &'a LoadSample>) -> f64 {
    samples.into_iter().fold(0.0, |sum, sample| sum + sample.rate)
}

/// A key with a cell's share of the load has one to itself.
fn cells(mut sorted: Vec<LoadSample>, at: i64) -> Vec<LoadCell> {
    sorted.sort_by(|left, right| left.key.cmp(&right.key));
    let (share, mut cells) = (rate(&sorted) / CELLS, Vec::<LoadCell>::new());
    for same in sorted.chunk_by(|left, right| left.key == right.key) {
        let [reads_per_s, writes_per_s] = [false, true]
            .map(|is_write| rate(same.iter().filter(|sample| sample.is_write == is_write)));
        let LoadSample { relation, key, .. } = &same[0];
        match cells.last_mut().filter(|cell| {
            (cell.reads_per_s + cell.writes_per_s).max(reads_per_s + writes_per_s) < share
        }) {
            Some(cell) => {
                (cell.last, cell.reads_per_s, cell.writes_per_s) =
                    (key.clone(), cell.reads_per_s + reads_per_s, cell.writes_per_s + writes_per_s)
            }
            None => cells.push(LoadCell {
                at,
                relation: *relation,
                first: key.clone(),
                last: key.clone(),
                reads_per_s,
                writes_per_s,
            }),
        }
    }
    cells
}

#[cfg(test)]
mod tests {
    use common::ids::{PartitionId, RelationId};

    use super::*;

    #[test]
    fn a_hot_key_has_a_cell_of_its_own() {
        let sample = |key: u16| LoadSample {
            relation: RelationId(1),
            partition: PartitionId(1),
            key: key.to_be_bytes().to_vec().into(),
            is_write: key == 500,
            is_insert: false,
            rate: 1.0,
        };
        let found = cells((0..1_000).chain([500; 300]).map(sample).collect(), 0);
        let hot: Vec<_> = found
            .iter()
            .filter(|cell| cell.writes_per_s > 0.0)
            .map(|cell| (&cell.first, &cell.last, cell.writes_per_s))
            .collect();
        assert_eq!(hot, [(&sample(500).key, &sample(500).key, 301.0)]);
        assert!(
            found.len() <= 32 && found.iter().map(|cell| cell.reads_per_s).sum::<f64>() == 999.0
        );
    }
}
