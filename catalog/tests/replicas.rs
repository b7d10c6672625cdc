//! When the catalog lets a worker go, and where its copies go then.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::{ClusterSettings, WorkerState};
use catalog::service::CatalogService;
use common::clock::{Clock, ManualClock};
use common::ids::{GroupId, LogPosition, Timestamp, WorkerId};
use rpc::catalog_api::{CatalogApi, CatalogRole, Heartbeat, RegisterRequest, Registration};
use rpc::host_api::Members;
use rpc::identity::NodeId;
use rpc::worker_api::Answer;
use tokio_util::sync::CancellationToken;

/// A catalog whose workers the test plays.
struct Cluster {
    service: Arc<CatalogService>,
    clock: Arc<ManualClock>,
    workers: Vec<Registration>,
    _directory: tempfile::TempDir,
}

impl Cluster {
    /// So many nodes, whose groups have the copies that they should have.
    async fn of(nodes: u32) -> Self {
        let (directory, clock) = (tempfile::tempdir().unwrap(), Arc::<ManualClock>::default());
        let service =
            CatalogService::open(directory.path(), Arc::clone(&clock) as Arc<dyn Clock>).unwrap();
        service.initialize(ClusterSettings::REPLICAS).unwrap();
        let mut cluster = Self { service, clock, workers: Vec::new(), _directory: directory };
        for port in 1..=nodes {
            cluster.start_empty(port).await.unwrap();
        }
        cluster.settle().await;
        cluster
    }

    /// Registers a new directory.
    async fn start_empty(&mut self, port: u32) -> Answer<WorkerId> {
        let (id, cluster, seen, sql_address, zone, region, lost, adopted) = Default::default();
        let (node, address, log_end, last_timestamp) =
            (NodeId::random(), format!("host:{port}"), LogPosition(0), Timestamp::MIN);
        let catalog_role =
            if self.workers.is_empty() { CatalogRole::Founder } else { CatalogRole::Candidate };
        let request = RegisterRequest {
            protocol: Some(rpc::PROTOCOL),
            id,
            node,
            cluster,
            seen,
            log_end,
            address,
            sql_address,
            zone,
            region,
            shards: 1,
            catalog_role,
            lost,
            adopted,
            last_timestamp,
        };
        let registration = self.service.register(Box::new(request)).await?;
        self.workers.push(registration);
        Ok(registration.id)
    }

    /// Each group's leader reports that it has the wanted voters.
    async fn settle(&self) {
        for group in self.service.state().all_groups() {
            let members = Members {
                version: (1, group.epoch),
                voters: group.wanted.clone(),
                learners: Vec::new(),
            };
            self.service.report_members(group.id, group.epoch, members).await.unwrap();
        }
    }

    async fn beat(&self, id: u32) -> Answer<()> {
        let Registration { id, run, .. } = self.workers[id as usize - 1];
        self.service
            .heartbeat(Heartbeat { worker: id, run, log_end: LogPosition(0), protocol: 0 })
            .await
    }

    /// Time passes, and then only these workers are heard.
    async fn pass(&self, seconds: u64, heard: &[u32]) {
        self.clock.advance(Duration::from_secs(seconds));
        for id in heard {
            self.beat(*id).await.unwrap();
        }
    }

    /// The workers that should hold the catalog.
    fn wanted(&self) -> Vec<u32> {
        self.service
            .state()
            .group(GroupId::CATALOG)
            .unwrap()
            .wanted
            .iter()
            .map(|replica| replica.worker.0)
            .collect()
    }

    fn removed(&self) -> Vec<u32> {
        let state = self.service.state();
        self.workers
            .iter()
            .filter(|worker| state.worker(worker.id).unwrap().is_removed)
            .map(|worker| worker.id.0)
            .collect()
    }
}

#[tokio::test]
async fn a_removed_worker_stays_until_a_leader_that_knows_of_it_has_let_it_go() {
    let cluster = Cluster::of(4).await;
    let before = Arc::clone(cluster.service.state().group(GroupId::CATALOG).unwrap());
    cluster.service.remove_worker(WorkerId(2)).await.unwrap();
    assert_eq!(cluster.wanted(), [1, 3, 4]);

    let others =
        before.wanted.iter().copied().filter(|replica| replica.worker != WorkerId(2)).collect();
    let members = Members { version: (1, before.epoch), voters: others, learners: Vec::new() };
    cluster.service.report_members(GroupId::CATALOG, before.epoch, members).await.unwrap();
    assert!(
        cluster.service.state().group(GroupId::CATALOG).unwrap().replica_on(WorkerId(2)).is_some(),
        "that leader may add it again"
    );
    cluster.beat(2).await.unwrap();

    cluster.settle().await;
    assert!(!cluster.service.state().holds_replicas(WorkerId(2)));
    assert_eq!(cluster.beat(2).await.unwrap_err().sqlstate, catalog::error::MISMATCH);
    cluster
        .service
        .report_members(GroupId::CATALOG, before.epoch, before.members.clone())
        .await
        .unwrap();
    assert!(!cluster.service.state().holds_replicas(WorkerId(2)), "a late report changes nothing");
}

#[tokio::test]
async fn silent_workers_are_removed_only_while_a_majority_stays() {
    let cluster = Cluster::of(5).await;
    cluster.pass(10, &[1, 4, 5]).await;
    assert_eq!(cluster.service.state().worker(WorkerId(2)).unwrap().state, WorkerState::Down);
    cluster.service.remove_worker(WorkerId(2)).await.unwrap();
    cluster.service.remove_worker(WorkerId(3)).await.unwrap_err();
    assert_eq!(cluster.removed(), [2]);
}

#[tokio::test]
async fn an_empty_directory_replaces_the_worker_at_its_address_unless_that_had_the_only_copy() {
    let mut alone = Cluster::of(2).await;
    assert_eq!(alone.start_empty(1).await.unwrap_err().sqlstate, catalog::error::MISMATCH);
    assert_eq!(alone.removed(), [0; 0]);

    let mut cluster = Cluster::of(3).await;
    assert_eq!(cluster.start_empty(2).await.unwrap(), WorkerId(4));
    assert_eq!((cluster.removed(), cluster.wanted()), (vec![2], vec![1, 3, 4]));
    let state = cluster.service.state();
    assert_eq!(
        state.group(GroupId::CATALOG).unwrap().replica_on(WorkerId(4)).unwrap().id.0,
        4,
        "no replica id is used again"
    );
    cluster.start_empty(3).await.unwrap_err();
    cluster.settle().await;
    assert_eq!(cluster.start_empty(3).await.unwrap(), WorkerId(5), "the first loss is repaired");
}

#[tokio::test]
async fn a_worker_is_dead_after_its_time_if_it_can_be_replaced_and_few_others_are_silent() {
    let limit = ClusterSettings::default().dead_after_ms / 1_000;
    let cases: [(u32, u64, &[u32], &[u32]); 4] = [
        (4, limit - 1, &[1, 3, 4], &[]),
        (3, limit + 1, &[1, 3], &[]),
        (5, limit + 1, &[1, 3, 4], &[]),
        (4, limit + 1, &[1, 3, 4], &[2]),
    ];
    let mut clusters = Vec::new();
    for (nodes, seconds, heard, _) in cases {
        let cluster = Cluster::of(nodes).await;
        cluster.pass(seconds, heard).await;
        clusters.push(cluster);
    }
    // The catalogs look at the same moments, and the last one, which has something to find, after
    // the others.
    let watching = clusters
        .iter()
        .map(|cluster| Arc::clone(&cluster.service).watch_workers(CancellationToken::new()));
    let found = async {
        while clusters[3].removed().is_empty() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        _ = futures::future::join_all(watching) => unreachable!("nothing stops them"),
        found = tokio::time::timeout(Duration::from_secs(60), found) => found.unwrap(),
    }
    for (cluster, case) in clusters.iter().zip(cases) {
        assert_eq!(cluster.removed(), case.3, "{case:?}");
    }
    assert_eq!(clusters[3].wanted(), [1, 3, 4]);
}
