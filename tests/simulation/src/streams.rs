//! The change stream and incremental views, beside the clients of a seed.
//!
//! - In one snapshot, each view has the rows of its query. Every coordinator maintains every view
//!   at once, and in the end the stored rows are right too.
//! - A [`Consumer`] replays the stream, at any node and from any position that it has confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::consumer::{Consumer, Contents, TABLES};
use crate::network::Network;
use crate::random::FaultProfile;
use crate::scenario::Probe;
use crate::session::{Connection, Table};

/// Names and queries.
const VIEWS: [(&str, &str); 3] = [
    ("totals", "select count(*), sum(length(v)), min(length(v)) as least from lists"),
    ("joined", "select balance, v from accounts join lists using (id)"),
    ("coded", "select code % 3 as rest, count(*), max(id) from owners group by 1"),
];
/// Between two snapshots of the reader, and two looks for new coordinators, at most.
const PAUSE_MS_MAX: u64 = 600;
const SETTLE_LIMIT: Duration = Duration::from_secs(120);

/// What the checks have seen.
pub(crate) struct Streams {
    cluster: Arc<Cluster>,
    consumer: Arc<Consumer>,
    /// What the reader has found in the tables.
    snapshots: Mutex<BTreeSet<Contents>>,
    failure: Mutex<Option<String>>,
    reader: Mutex<Option<JoinHandle<()>>>,
}

fn sorted(mut rows: Table) -> Table {
    rows.sort();
    rows
}

async fn contents(connection: &Connection) -> Option<Contents> {
    let mut contents = Contents::new();
    for table in TABLES {
        for row in connection.run(&format!("select * from {table}")).await?.ok()? {
            contents.insert((table, row[0].clone()), row[1].clone());
        }
    }
    Some(contents)
}

impl Streams {
    /// Before the faults and the clients. `None` in the seeds of other profiles.
    pub(crate) async fn start(
        cluster: &Arc<Cluster>,
        fault_profile: FaultProfile,
    ) -> Result<Option<Arc<Self>>, String> {
        if fault_profile != FaultProfile::Streams {
            return Ok(None);
        }
        let probe = Probe::new(cluster)?;
        for (name, query) in VIEWS {
            let create =
                format!("create materialized view {name} with (maintenance = async) as {query}");
            probe.run(&format!("begin; {create}; commit")).await?;
        }
        let first = contents(&probe.0).await.ok_or("the tables cannot be read")?;
        let streams = Arc::new(Self {
            cluster: Arc::clone(cluster),
            consumer: Consumer::create(cluster, first).await?,
            snapshots: Mutex::default(),
            failure: Mutex::default(),
            reader: Mutex::default(),
        });
        common::tasks::spawn("maintainers", Arc::clone(&streams).maintain());
        streams.await_stored_rows().await?;
        let reader = common::tasks::spawn("view_reader", Arc::clone(&streams).read());
        *streams.reader.lock() = Some(reader);
        common::tasks::spawn("consumer", Arc::clone(&streams.consumer).run(Arc::clone(cluster)));
        Ok(Some(streams))
    }

    async fn maintain(self: Arc<Self>) {
        let (cluster, mut lives) = (&self.cluster, BTreeMap::new());
        loop {
            for address in cluster.entrances() {
                let Some((node, dispatcher)) = cluster.coordinator(address) else { continue };
                let state = dispatcher.coordinator.state();
                for view in state.incremental_views().map(|view| view.oid) {
                    if lives.insert((address, view), node) != Some(node) {
                        let work = coordinator::maintainer::maintain(Arc::clone(&dispatcher), view);
                        Network::start(node, "view", work);
                    }
                }
                tokio::time::sleep(cluster.network.random.millis(PAUSE_MS_MAX)).await;
            }
            tokio::time::sleep(Duration::from_millis(PAUSE_MS_MAX)).await;
        }
    }

    async fn read(self: Arc<Self>) {
        let random = &self.cluster.network.random;
        loop {
            tokio::time::sleep(random.millis(PAUSE_MS_MAX)).await;
            if let Ok(connection) =
                Connection::open(&self.cluster, *random.pick(&self.cluster.entrances()), &[])
            {
                self.read_snapshot(&connection, *random.pick(&VIEWS)).await;
            }
        }
    }

    /// `None` if a fault has come in between.
    async fn read_snapshot(
        &self,
        connection: &Connection,
        (view, query): (&str, &str),
    ) -> Option<()> {
        connection.run("begin isolation level repeatable read").await?.ok()?;
        let found = sorted(connection.run(&format!("select * from {view}")).await?.ok()?);
        let expected = sorted(connection.run(query).await?.ok()?);
        if found != expected {
            let failure = format!("the view {view} has {found:?}, and its query {expected:?}");
            self.failure.lock().get_or_insert(failure);
        }
        let contents = contents(connection).await?;
        self.snapshots.lock().insert(contents);
        Some(())
    }

    /// Waits until the views are maintained, and their stored rows are those of their queries.
    async fn await_stored_rows(&self) -> Result<(), String> {
        let mut last = String::new();
        let waiting = async {
            while let Err(why) = self.has_stored_rows().await {
                last = why;
                tokio::time::sleep(Duration::from_millis(PAUSE_MS_MAX)).await;
            }
        };
        let waited = tokio::time::timeout(SETTLE_LIMIT, Box::pin(waiting)).await;
        waited.map_err(|_| last)
    }

    async fn has_stored_rows(&self) -> Result<(), String> {
        let (_, dispatcher) =
            self.cluster.coordinator(self.cluster.entrances()[0]).ok_or("a coordinator is away")?;
        let views: Vec<_> =
            dispatcher.coordinator.state().incremental_views().map(|it| it.oid).collect();
        for view in views {
            if !matches!(
                views::status(&dispatcher.coordinator, view).await,
                views::Status::Following(_)
            ) {
                return Err(format!("the view {view} is not maintained"));
            }
        }
        let probe = Probe::new(&self.cluster)?;
        probe.run("set partita.index_freshness = 'any'").await?;
        for (view, query) in VIEWS {
            let found = sorted(probe.run(&format!("select * from {view}")).await?);
            let expected = sorted(probe.run(query).await?);
            if found != expected {
                return Err(format!(
                    "the view {view} keeps {found:?}, and its query has {expected:?}"
                ));
            }
        }
        Ok(())
    }

    /// After the faults and the clients.
    pub(crate) async fn check(streams: Option<Arc<Self>>) -> Result<(), String> {
        let Some(streams) = streams else { return Ok(()) };
        streams.reader.lock().take().iter().for_each(JoinHandle::abort);
        let probe = Probe::new(&streams.cluster)?;
        let last = contents(&probe.0).await.ok_or("the tables cannot be read")?;
        let snapshots = std::mem::take(&mut *streams.snapshots.lock());
        streams.consumer.check(last, &snapshots, SETTLE_LIMIT).await?;
        streams.failure.lock().take().map_or(Ok(()), Err)?;
        streams.await_stored_rows().await
    }
}
