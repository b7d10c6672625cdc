//! The text of `/metrics`: the process's counters, and what is looked up when it is asked for.
//! Nothing in it names a table, a role or a statement.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use catalog::client::CatalogCache;
use catalog::objects::rebalancing::PlanState;
use cluster::{Host, View};
use console::MetricsFormat;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, NoLabelSet, prometheus_text, text as open_metrics,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rpc::catalog_api::CatalogApi;
use rpc::directory::WorkerDirectory;
use rpc::host_api::HostApi;
use storage::disk::{Disk, RealDisk};
use telemetry::latency::Latencies;
use txn::coordinator::Coordinator;
use txn::maintenance::counters::ROUTES;

/// What takes longer to look up is left out.
const LOOKUP_WAIT: Duration = Duration::from_secs(3);

/// What a process that has started consists of.
pub(crate) struct Parts {
    pub(crate) catalog: Arc<dyn CatalogApi>,
    pub(crate) cache: Arc<CatalogCache>,
    pub(crate) directory: Arc<dyn WorkerDirectory>,
    pub(crate) host: Option<Arc<Host>>,
    pub(crate) coordinator: Option<Arc<Coordinator>>,
}

impl Parts {
    /// Of a member of a cluster.
    pub(crate) fn of(
        view: &View,
        host: Option<&Arc<Host>>,
        coordinator: Option<Arc<Coordinator>>,
    ) -> Self {
        Self {
            catalog: view.catalog(),
            cache: Arc::clone(&view.cache),
            directory: Arc::clone(&view.directory) as _,
            host: host.cloned(),
            coordinator,
        }
    }
}

struct Gauges(Registry);

impl Gauges {
    fn one(&mut self, name: &str, help: &str, value: f64) {
        let gauge = Gauge::<f64, AtomicU64>::default();
        gauge.set(value);
        self.0.register(name, help, gauge);
    }

    /// Values with the same label are added.
    fn by(
        &mut self,
        label: &'static str,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (impl Into<String>, f64)>,
    ) {
        let family = Family::<[(&'static str, String); 1], Gauge<f64, AtomicU64>>::default();
        values.into_iter().for_each(|(key, value)| {
            _ = family.get_or_create(&[(label, key.into())]).inc_by(value)
        });
        self.0.register(name, help, family);
    }
}

/// `parts` is `None` while the node starts.
pub(super) async fn text(
    parts: Option<&Parts>,
    data: Option<&Path>,
    format: MetricsFormat,
) -> String {
    let mut gauges = Gauges(Registry::with_prefix("partita"));
    telemetry::metrics::METRICS.register(&mut gauges.0);
    resident_bytes()
        .into_iter()
        .for_each(|bytes| gauges.one("resident_memory_bytes", "Memory of this process", bytes));
    gauges.one(
        "statement_memory_bytes",
        "Memory that statements have reserved",
        batch::memory::reserved_bytes() as f64,
    );
    if let Some(space) = data.and_then(|data| RealDisk.space(data)) {
        gauges.one(
            "disk_capacity_bytes",
            "Size of the data directory's file system",
            space.capacity as f64,
        );
        gauges.one("disk_available_bytes", "Free space on it", space.available as f64);
    }
    if let Some(parts) = parts {
        of_catalog(&mut gauges, parts);
        _ = tokio::time::timeout(LOOKUP_WAIT, of_groups(&mut gauges, parts)).await;
    }
    if let Some(coordinator) = parts.and_then(|parts| parts.coordinator.as_ref()) {
        gauges.0.register_collector(Box::new(Statements(coordinator.counters.by_route())));
        // A counter that appears with its first event shows no increase for it.
        for kind in ["serialization", "deadlock", "lock"] {
            drop(telemetry::metrics::METRICS.conflicts.get_or_create(&[("kind", kind.to_owned())]));
        }
        gauges.one(
            "connections",
            "Sessions of this coordinator",
            coordinator.connected().iter().filter(|session| !session.user.is_job).count() as f64,
        );
        gauges.one("connections_max", "Their limit", coordinator.options.connections_max as f64);
        of_slots(&mut gauges, coordinator).await;
        let kinds = pg_catalog::problem_kinds(coordinator).await;
        gauges.by(
            "kind",
            "health_problems",
            "Rows of partita.health",
            kinds.into_iter().map(|kind| (kind, 1.0)),
        );
    }
    let mut text = String::new();
    // Writing to a string does not fail.
    _ = match format {
        MetricsFormat::OpenMetrics => open_metrics::encode(&mut text, &gauges.0),
        // In this format the last line is a comment. It shows a script that the text is complete.
        MetricsFormat::Prometheus => prometheus_text::encode(&mut text, &gauges.0)
            .and_then(|()| open_metrics::encode_eof(&mut text)),
    };
    text
}

fn resident_bytes() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kilobytes =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    Some(kilobytes.parse::<f64>().ok()? * 1024.0)
}

fn of_catalog(gauges: &mut Gauges, parts: &Parts) {
    let state = parts.cache.current();
    let plans = [PlanState::Proposed, PlanState::Running].map(|wanted| {
        (wanted.name(), state.plans().filter(|plan| plan.state == wanted).count() as f64)
    });
    gauges.by("state", "rebalance_plans", "Open plans of the cluster", plans);
    gauges.one(
        "moves",
        "Moves, splits and merges that are running in the cluster",
        state.handovers().count() as f64,
    );
    let newest =
        state.holds().map(|hold| catalog::oracle::physical_micros(hold.at)).max().unwrap_or(0);
    gauges.one(
        "backup_hold_timestamp_seconds",
        "When the newest backup began whose hold lasts; 0 without one",
        newest as f64 / 1e6,
    );
}

async fn of_slots(gauges: &mut Gauges, coordinator: &Coordinator) {
    if changes::slots::has_slots(coordinator) {
        let slots = changes::slots::lag_of_slots(coordinator).await;
        let kept =
            slots.iter().filter_map(|(slot, kept)| Some((slot.name.clone(), (*kept)? as f64)));
        gauges.by(
            "slot",
            "replication_slot_bytes",
            "Changes that are kept for a replication slot",
            kept,
        );
    }
}

async fn of_groups(gauges: &mut Gauges, parts: &Parts) {
    if let Some((host, id)) = parts.host.as_ref().and_then(|host| Some((host, host.id()?))) {
        let (replicas, mut roles) = (
            host.replicas(id).await.unwrap_or_default(),
            BTreeMap::from([("leader", 0.0), ("follower", 0.0)]),
        );
        replicas.iter().for_each(|replica| {
            *roles.entry(if replica.is_leader { "leader" } else { "follower" }).or_default() += 1.0
        });
        gauges.by(
            "role",
            "raft_replicas",
            "Copies of groups and of the catalog on this node",
            roles,
        );
        let members = || replicas.iter().flat_map(|replica| &replica.members);
        let lag_ms = members().filter_map(|member| member.lag_ms).max().unwrap_or(0);
        gauges.one(
            "raft_lag_seconds",
            "How far the slowest follower of this node's leaders is behind",
            lag_ms as f64 / 1e3,
        );
        gauges.one(
            "raft_unreachable_followers",
            "Followers that do not answer this node's leaders",
            members().filter(|member| !member.is_reachable).count() as f64,
        );
    }
    let (state, mut lags) = (parts.cache.current(), Vec::new());
    for group in state.groups().filter(|group| parts.directory.is_local(group.id)) {
        lags.extend(
            async { parts.directory.leader(group.id)?.index_lag().await }.await.unwrap_or_default(),
        );
    }
    let lag_ms = lags.iter().map(|lag| lag.lag_ms).max().unwrap_or(0);
    gauges.one(
        "index_lag_seconds",
        "How far the slowest asynchronous index is behind the rows that this node leads",
        lag_ms as f64 / 1e3,
    );
    gauges.one(
        "index_lag_changes",
        "Changes of those rows that asynchronous indexes lack",
        lags.iter().map(|lag| lag.changes).sum::<u64>() as f64,
    );
}

#[derive(Debug)]
struct Statements([Latencies; ROUTES.len()]);

impl Collector for Statements {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let help = "Statements of this coordinator, by whether they touch no partition, a single \
                    one, or several.";
        let mut metric =
            encoder.encode_descriptor("statement_seconds", help, None, MetricType::Histogram)?;
        for (route, latencies) in ROUTES.iter().zip(&self.0) {
            let (labels, buckets) = ([("route", *route)], latencies.buckets().collect::<Vec<_>>());
            metric.encode_family(&labels)?.encode_histogram::<NoLabelSet>(
                latencies.total.as_secs_f64(),
                latencies.count(),
                &buckets,
                None,
            )?;
        }
        Ok(())
    }
}
