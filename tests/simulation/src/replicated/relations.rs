//! Clients that keep parents and children under a foreign key, read the children through an
//! asynchronous index, and change the schema meanwhile.
//!
//! - No snapshot has a child without its parent.
//! - In one snapshot, a strong read through the index finds what a scan finds. In the end the index
//!   itself has all entries.
//! - What an acknowledged statement of DDL has made is there in the end, and what one has dropped
//!   is not. No node binds a later statement with the schema from before.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::sqlstate::SqlState;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::scenario::Probe;
use crate::session::{Connection, Table};
use crate::workload::KEYS;

const COLORS: [u32; 3] = [0, 1, 2];
/// Statements of each writer, snapshots of the reader, and changes of the schema.
const WRITES: u32 = 12;
const READS: u32 = 4;
const CHANGES: u32 = 3;
/// The mean time that each client pauses altogether.
const PAUSES_MS: u64 = 3_000;
const SPLIT: &str = "partition by range (id) split at values ((10), (20))";
const INDEX: &str = "children_color";

/// The tables, and what is in them at first. The index is made by the seeds that read it: its feeds
/// never rest.
pub(crate) fn tables() -> Vec<String> {
    vec![
        format!("create table parents (id int primary key) {SPLIT}"),
        format!(
            "create table children (id int primary key, parent int references parents, color int) \
             {SPLIT}"
        ),
        "insert into parents values (1), (2), (11), (12), (21), (22)".to_owned(),
        "insert into children values (1, 11, 0), (11, 21, 1), (21, 1, 2)".to_owned(),
    ]
}

/// The clients, and the responses that they received.
pub(super) struct Relations {
    cluster: Arc<Cluster>,
    /// Queries, and whether each must succeed in the end.
    expected: Mutex<BTreeMap<String, bool>>,
    /// Its creation was acknowledged.
    has_index: AtomicBool,
}

impl Relations {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            expected: Mutex::default(),
            has_index: AtomicBool::new(false),
        }
    }

    /// Starts the clients.
    pub(super) fn start(self: &Arc<Self>) -> [JoinHandle<()>; 4] {
        [
            common::tasks::spawn("writer", Arc::clone(self).write()),
            common::tasks::spawn("writer", Arc::clone(self).write()),
            common::tasks::spawn("reader", Arc::clone(self).read()),
            common::tasks::spawn("schema", Arc::clone(self).change_schema()),
        ]
    }

    /// Pauses before one of so many steps, and connects to some node.
    async fn connect(&self, steps: u32) -> Option<Connection> {
        let random = &self.cluster.network.random;
        tokio::time::sleep(random.millis(2 * PAUSES_MS / u64::from(steps))).await;
        Connection::open(&self.cluster, *random.pick(&self.cluster.entrances()), &[]).ok()
    }

    async fn run(&self, connection: &Connection, text: &str) -> Option<Table> {
        let answer = connection.run(text).await;
        self.cluster.network.trace.note("relations", [0; 3], || format!("{text}: {answer:?}"));
        answer?.ok()
    }

    async fn write(self: Arc<Self>) {
        let random = &self.cluster.network.random;
        for _ in 0..WRITES {
            let Some(connection) = self.connect(WRITES).await else { continue };
            let (id, parent, color) =
                (random.pick(&KEYS), random.pick(&KEYS), random.pick(&COLORS));
            let text = match random.below(8) {
                0 => format!("insert into parents values ({parent})"),
                1 | 2 => format!("delete from parents where id = {parent}"),
                3 | 4 => format!(
                    "insert into children (id, parent, color) values ({id}, {parent}, {color})"
                ),
                5 | 6 => format!(
                    "update children set parent = {parent}, color = {color} where id = {id}"
                ),
                _ => format!("delete from children where id = {id}"),
            };
            self.run(&connection, &text).await;
        }
    }

    async fn read(self: Arc<Self>) {
        for _ in 0..READS {
            let Some(connection) = self.connect(READS).await else { continue };
            let color = *self.cluster.network.random.pick(&COLORS);
            if let Some(Err(why)) = self.read_snapshot(&connection, &[color]).await {
                self.cluster.nodes.violate(why);
            }
        }
    }

    /// Checks one snapshot; `None` if it could not be read.
    async fn read_snapshot(
        &self,
        connection: &Connection,
        colors: &[u32],
    ) -> Option<Result<(), String>> {
        self.run(connection, "begin isolation level repeatable read").await?;
        let children = self.run(connection, "select id, parent, color from children").await?;
        let parents = self.run(connection, "select id from parents").await?;
        if let Some(orphan) =
            children.iter().find(|child| parents.iter().all(|parent| parent[0] != child[1]))
        {
            return Some(Err(format!("the child {orphan:?} has no parent among {parents:?}")));
        }
        for color in colors {
            let mut found = self
                .run(
                    connection,
                    &format!("select id, parent, color from children where color = {color}"),
                )
                .await?;
            let mut scanned: Table =
                children.iter().filter(|child| child[2] == color.to_string()).cloned().collect();
            found.sort();
            scanned.sort();
            if found != scanned {
                return Some(Err(format!(
                    "the index has {found:?} for color {color}, the table {scanned:?}"
                )));
            }
        }
        Some(Ok(()))
    }

    async fn change_schema(self: Arc<Self>) {
        if let Some(connection) = self.connect(10 * CHANGES).await {
            self.has_index
                .store(self.run(&connection, &create_index()).await.is_some(), Ordering::Relaxed);
        }
        for number in 0..CHANGES {
            let Some(connection) = self.connect(CHANGES).await else { continue };
            let (create, query, drop) = match self.cluster.network.random.below(2) {
                0 => (
                    format!("alter table children add column c{number} int default 7"),
                    format!("select c{number} from children"),
                    format!("alter table children drop column c{number}"),
                ),
                _ => (
                    format!(
                        "create table t{number} (id int primary key references parents) {SPLIT}"
                    ),
                    format!("select id from t{number}"),
                    format!("drop table t{number}"),
                ),
            };
            if self.run(&connection, &create).await.is_none() {
                continue;
            }
            let stays = self.cluster.network.random.permille(600);
            if stays || self.run(&connection, &drop).await.is_some() {
                self.check_all_nodes(&query, stays).await;
                self.expected.lock().insert(query, stays);
            }
        }
    }

    /// Right after a change: a node that trusts its schema has the object, and none reads one that
    /// was dropped.
    async fn check_all_nodes(&self, query: &str, exists: bool) {
        let checks = self.cluster.entrances().into_iter().map(|address| async move {
            let has_lease = self.cluster.coordinator(address)?.1.coordinator.knows_schema();
            let answer = Connection::open(&self.cluster, address, &[]).ok()?.run(query).await?;
            let unknown = [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_COLUMN];
            let is_outdated = match &answer {
                Ok(_) => !exists,
                Err(error) => exists && has_lease && unknown.contains(&error.sqlstate),
            };
            is_outdated.then(|| format!("{address:?} has an old schema: {query}: {answer:?}"))
        });
        for why in futures::future::join_all(checks).await.into_iter().flatten() {
            self.cluster.nodes.violate(why);
        }
    }

    /// What must hold in the end.
    pub(super) async fn check(&self) -> Result<(), String> {
        let probe = Probe::new(&self.cluster)?;
        let expected = self.expected.lock().clone();
        for (query, succeeds) in expected {
            let answer = probe.run(&query).await;
            if answer.is_ok() != succeeds {
                return Err(format!(
                    "an acknowledged change of the schema is lost: {query}: {answer:?}"
                ));
            }
        }
        if !self.has_index.load(Ordering::Relaxed) {
            // A build that was interrupted may have left an index that is not ready.
            probe.run(&format!("drop index if exists {INDEX}")).await?;
            probe.run(&create_index()).await?;
            self.has_index.store(true, Ordering::Relaxed);
        }
        probe.run("set partita.index_freshness = 'any'").await?;
        let plan = probe
            .run("explain analyze select id, parent, color from children where color = 0")
            .await?;
        if !plan.iter().flatten().any(|line| line.contains(INDEX)) {
            return Err(format!("the index is not used: {plan:?}"));
        }
        for freshness in ["strong", "any"] {
            let settings = [("partita.index_freshness", freshness)];
            let connection =
                Connection::open(&self.cluster, self.cluster.entrances()[0], &settings)
                    .map_err(|error| error.to_string())?;
            self.read_snapshot(&connection, &COLORS)
                .await
                .ok_or("the children cannot be read")??;
        }
        Ok(())
    }
}

fn create_index() -> String {
    format!("create index {INDEX} on children (color) with (scope = global, maintenance = async)")
}
