//! Nodes that call each other over real TCP connections, and routes over scripted hosts.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod closing;
mod fakes;
mod host;
mod multiplexing;
mod oracle;
mod routes;
mod scripted;
mod strangers;
mod versions;
mod worker_calls;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{
    CatalogVersion, Epoch, GroupId, LogPosition, Oid, OwnWrites, PartitionId, RelationId,
    ReplicaId, ShardId, Timestamp, TransactionId, WorkerId,
};
use common::sqlstate::SqlState;
use fakes::{FakeCatalog, FakeCoordinator, FakeWorker, batch, failure};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use host::{FakeHost, catalog_client, worker_client};
use rpc::calls::ByValue;
use rpc::catalog_api::{CatalogApi, CatalogRole, Heartbeat, RegisterRequest, SequenceCall};
use rpc::coordinator_api::SessionEnd;
use rpc::directory::{ClusterDirectory, Placement, WorkerDirectory};
use rpc::host_api::{HostApi, Members, ReplicaMessage, Transport};
use rpc::identity::{NodeId, RunId};
use rpc::locks::AdvisoryKey;
use rpc::route::{GroupRoute, Member};
use rpc::worker_api::{
    Answer, FragmentPlan, FragmentRequest, LocalPlan, LockWait, PartitionRef, PartitionWrites,
    Precondition, ReadAt, ReadContext, RowWrite, WorkerApi,
};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use transport::{Credentials, NetworkTransport, Served, serve};

const SOON: Duration = Duration::from_secs(60);

fn member() -> Credentials {
    let credentials = Credentials::default();
    credentials.membership.join(fakes::CLUSTER);
    credentials
}

struct Node {
    address: String,
    stop: CancellationToken,
    served: tokio::task::JoinHandle<Result<(), common::error::Report>>,
}

impl Node {
    async fn start(worker: Option<Arc<FakeWorker>>, catalog: Option<Arc<FakeCatalog>>) -> Self {
        Self::start_as(WorkerId(3), member(), worker, catalog).await
    }

    async fn start_as(
        id: WorkerId,
        credentials: Credentials,
        worker: Option<Arc<FakeWorker>>,
        catalog: Option<Arc<FakeCatalog>>,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let stop = CancellationToken::new();
        let served =
            Served { host: Some(Arc::new(FakeHost { id, worker, catalog })), ..Served::default() };
        _ = served.coordinator.set(("a coordinator".to_owned(), Arc::new(FakeCoordinator)));
        let served =
            common::tasks::spawn("node", serve(listener, served, credentials, stop.clone()));
        Self { address, stop, served }
    }

    fn worker(&self) -> Arc<ByValue<GroupRoute>> {
        worker_client(WorkerId(3), &self.address, &member())
    }

    async fn stop(self) {
        self.stop.cancel();
        timeout(SOON, self.served).await.expect("a server stops in bounded time").unwrap().unwrap();
    }
}

const PARTITION: PartitionRef =
    PartitionRef { id: PartitionId(7), epoch: Epoch(2), shard: ShardId(1) };
const CONTEXT: ReadContext = ReadContext {
    catalog_version: CatalogVersion(5),
    at: ReadAt::Snapshot(Timestamp(99)),
    own: Some(OwnWrites::all(TransactionId(4))),
    is_known: true,
    wait: LockWait::FOREVER,
    may_follow: false,
};

fn fragment(plan: FragmentPlan) -> FragmentRequest {
    FragmentRequest {
        context: CONTEXT,
        plan,
        output: 1,
        settings: Bytes::from_static(b"settings"),
        share: None,
        rows_read: Default::default(),
    }
}

fn scan(text: &'static str) -> FragmentRequest {
    fragment(FragmentPlan::Encoded(Bytes::from_static(text.as_bytes())))
}

fn writes() -> Vec<PartitionWrites> {
    let write = |key: &'static [u8], row, precondition| RowWrite {
        key: Bytes::from_static(key),
        row,
        precondition,
    };
    vec![PartitionWrites {
        relation: RelationId(8),
        partition: PARTITION,
        writes: vec![
            write(b"a", Some(Bytes::from_static(b"row")), Precondition::Absent),
            write(b"b", None, Precondition::Version(Timestamp(3))),
            write(b"", None, Precondition::None),
        ],
        constraint: Some(Oid(17000)),
    }]
}

#[tokio::test]
async fn the_catalog_answers_over_the_network() {
    let catalog = Arc::new(FakeCatalog::default());
    let node = Node::start(None, Some(Arc::clone(&catalog))).await;
    let client = catalog_client(&node.address, &Credentials::default());
    assert_eq!(
        client.propose(CatalogVersion(4), Bytes::from_static(b"changes")).await.unwrap(),
        CatalogVersion(5)
    );
    assert_eq!(client.timestamps(10).await.unwrap(), Timestamp(1010));
    assert_eq!(client.allocate_ids(3).await.unwrap(), 20_003);
    let run = client.sequence(Oid(8), SequenceCall::Take(5)).await.unwrap();
    assert_eq!((run.value, run.count, run.increment), (10, 5, 2));
    let request = RegisterRequest {
        protocol: Some(rpc::PROTOCOL),
        id: None,
        node: NodeId(1),
        cluster: None,
        seen: None,
        log_end: LogPosition(0),
        address: "there:1".to_owned(),
        sql_address: String::new(),
        zone: "a".to_owned(),
        region: "eu".to_owned(),
        shards: 2,
        catalog_role: CatalogRole::Candidate,
        lost: Vec::new(),
        adopted: Vec::new(),
        last_timestamp: Timestamp(40),
    };
    assert_eq!(client.register(Box::new(request)).await.unwrap().id, WorkerId(6));
    let beat = |id| Heartbeat {
        worker: WorkerId(id),
        run: RunId(2),
        log_end: LogPosition(5),
        protocol: 4,
    };
    client.heartbeat(beat(6)).await.unwrap();
    assert_eq!(
        client.oldest_snapshot("me".to_owned(), Timestamp(50)).await.unwrap(),
        Timestamp(49)
    );
    let expected = [
        "propose 4 changes",
        "timestamps 10",
        "ids 3",
        "register there:1",
        "heartbeat 6",
        "oldest me 50",
    ];
    assert_eq!(*catalog.seen.lock().unwrap(), expected);
    assert_eq!(client.heartbeat(beat(9)).await.unwrap_err(), failure());
    client
        .report_members(GroupId(2), 3, Members { version: (4, 5), ..Members::default() })
        .await
        .unwrap();
    assert_eq!(catalog.seen.lock().unwrap().last().unwrap(), "members 2 3 (4, 5)");
    assert_eq!(client.remove_worker(WorkerId(7)).await.unwrap(), CatalogVersion(7));

    let mut states = client.watch().await.unwrap();
    assert_eq!(states.next().await.unwrap().unwrap().delta, Bytes::from_static(b"first"));
    catalog.states.send(Bytes::from_static(b"second")).unwrap();
    assert_eq!(states.next().await.unwrap().unwrap().delta, Bytes::from_static(b"second"));
    assert_eq!(client.allocate_session_numbers(2).await.unwrap(), 30_002);
    assert_eq!(
        catalog.seen.lock().unwrap().last().unwrap(),
        "seen 8",
        "calls name the state that the watch has delivered"
    );
    // A watch would never end by itself: it is notified that the node stops.
    node.stop().await;
    let end = timeout(SOON, states.next()).await.unwrap().unwrap().unwrap_err();
    assert_eq!(end.sqlstate, SqlState::ADMIN_SHUTDOWN);
}

#[tokio::test]
async fn errors_survive_whole() {
    let node = Node::start(Some(Arc::default()), None).await;
    let client = node.worker();
    assert_eq!(client.prepare_outcome_of(TransactionId(0)).await.unwrap_err(), failure());
    assert_eq!(client.fragment(scan("refuse")).await.err().unwrap(), failure());
    let mut batches = client.fragment(scan("fail in the middle")).await.unwrap();
    assert_eq!(batches.next().await.unwrap().unwrap(), batch(0, 10));
    assert_eq!(batches.next().await.unwrap().unwrap_err(), failure());
    assert!(batches.next().await.is_none());
    // A node that has no such part says so.
    let catalog = catalog_client(&node.address, &member());
    let error = catalog.timestamps(1).await.unwrap_err();
    assert_eq!(error.sqlstate, rpc::error::REFUSED);
    assert!(error.message.ends_with("is worker 3, not the catalog"), "{error}");
    node.stop().await;
}

#[tokio::test]
async fn fragments_stream_their_batches() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let client = node.worker();
    let batches: Vec<_> =
        client.fragment(scan("three")).await.unwrap().map(Result::unwrap).collect().await;
    assert_eq!(batches, [batch(0, 10), batch(1, 0), batch(2, 100_000)]);
    worker.assert_last(&format!("{:?}", scan("three")));

    let empty: Vec<_> = client.fragment(scan("nothing")).await.unwrap().collect().await;
    assert!(empty.is_empty());
    // Batches without columns are but a number of rows.
    let counts: Vec<_> = client
        .fragment(scan("no columns"))
        .await
        .unwrap()
        .map(|b| b.unwrap().num_rows())
        .collect()
        .await;
    assert_eq!(counts, [5, 0, 7]);
    // A batch larger than a message is split and put together again.
    let large: Vec<_> =
        client.fragment(scan("large")).await.unwrap().map(Result::unwrap).collect().await;
    assert_eq!(large, [fakes::large_batch()]);

    // A plan for a leader that has left this process is encoded after all.
    struct Local;
    impl LocalPlan for Local {
        fn encode(&self) -> Answer<Bytes> {
            Ok(Bytes::from_static(b"three"))
        }
    }
    assert_eq!(
        client
            .fragment(fragment(FragmentPlan::Local(Arc::new(Local))))
            .await
            .unwrap()
            .count()
            .await,
        3
    );
    node.stop().await;
}

#[tokio::test]
async fn a_slow_reader_holds_the_sender_and_nobody_else() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let client = node.worker();
    let mut held = Vec::new();
    for _ in 0..40 {
        let mut batches = client.fragment(scan("endless")).await.unwrap();
        batches.next().await.unwrap().unwrap();
        held.push(batches);
    }
    // Each of the forty has filled its window, and no more.
    let mut before = usize::MAX;
    while before != worker.produced.load(Ordering::SeqCst) {
        before = worker.produced.load(Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert!(before < 40 * 100, "{before} batches were produced for readers who stopped");
    // Another stream on the same connection goes on.
    let read = client.fragment(scan("three")).await.unwrap().count();
    assert_eq!(timeout(SOON, read).await.expect("not held up by the others"), 3);
    drop(held);
    timeout(SOON, worker.wait_for_dropped(40)).await.expect("dropping the reader drops the sender");
    node.stop().await;
}

#[tokio::test]
async fn late_answers_to_dropped_fragments_leave_the_connection_open() {
    let node = Node::start(Some(Arc::default()), None).await;
    let client = node.worker();
    let mut kept = client.fragment(scan("endless")).await.unwrap();
    for _ in 0..40 {
        let mut calls: FuturesUnordered<_> =
            (0..200).map(|_| client.fragment(scan("no columns"))).collect();
        // The other answers are on their way.
        assert!(calls.next().await.unwrap().is_ok());
    }
    // More than was buffered.
    for _ in 0..1_000 {
        kept.next().await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn dropping_a_call_cancels_it() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let client = node.worker();
    // More calls wait than HTTP/2 servers usually admit, and another one still passes.
    let waiting: Vec<_> = (0..1_000)
        .map(|_| {
            let client = Arc::clone(&client);
            common::tasks::spawn("waiting", async move {
                client.prepare_outcome_of(TransactionId(fakes::WAITS_FOREVER)).await
            })
        })
        .collect();
    timeout(SOON, worker.wait_for_waiting(1_000)).await.expect("all calls have arrived");
    timeout(SOON, client.prepare_outcome_of(TransactionId(1)))
        .await
        .expect("another call passes")
        .unwrap();
    waiting.iter().for_each(tokio::task::JoinHandle::abort);
    timeout(SOON, worker.wait_for_dropped(1_000))
        .await
        .expect("dropped calls are dropped at the server");
    client.prepare_outcome_of(TransactionId(1)).await.unwrap();
    node.stop().await;
}

#[tokio::test]
async fn a_dead_server_is_an_error_of_class_08() {
    let worker = Arc::new(FakeWorker::default());
    let node = Node::start(Some(Arc::clone(&worker)), None).await;
    let (client, address) = (node.worker(), node.address.clone());
    client.prepare_outcome_of(TransactionId(1)).await.unwrap();
    let waiting = Arc::clone(&client);
    let waiting = common::tasks::spawn("waiting", async move {
        waiting.prepare_outcome_of(TransactionId(fakes::WAITS_FOREVER)).await
    });
    worker.wait_for_waiting(1).await;
    node.stop().await;
    let error = timeout(SOON, waiting).await.expect("a call in flight ends").unwrap().unwrap_err();
    assert!(rpc::error::is_lost_answer(&error), "{error:?}");

    let refused =
        timeout(SOON, client.prepare_outcome_of(TransactionId(1))).await.unwrap().unwrap_err();
    assert_eq!(refused.sqlstate, SqlState::CONNECTION_FAILURE);
    assert_eq!(refused.message, "connection to worker 3 failed: connection refused");
    assert!(refused.retryable, "what never left the node may be sent again");
    assert_eq!(
        client.fragment(scan("three")).await.err().unwrap().sqlstate,
        SqlState::CONNECTION_FAILURE
    );

    // The same client works again once a server listens there.
    let listener = TcpListener::bind(&address).await.unwrap();
    let stop = CancellationToken::new();
    let again = Served {
        host: Some(Arc::new(FakeHost { id: WorkerId(3), worker: Some(worker), catalog: None })),
        ..Served::default()
    };
    let served = common::tasks::spawn("node", serve(listener, again, member(), stop.clone()));
    client.prepare_outcome_of(TransactionId(1)).await.unwrap();
    stop.cancel();
    served.await.unwrap().unwrap();
}

#[tokio::test]
async fn hosts_report_their_replicas_and_pass_messages_on() {
    let node = Node::start(Some(Arc::default()), None).await;
    let host = NetworkTransport::new(member()).host(&node.address).unwrap();
    assert!(host.await_leader(GroupId(3)).await.unwrap().is_leader);
    assert_eq!(host.replicas(WorkerId(3)).await.unwrap()[0].replica, ReplicaId(3));
    for bytes in [0, 100, 3 << 20] {
        let body: Bytes = (0..bytes).map(|at: u32| (at % 251) as u8).collect();
        assert!(
            host.deliver(ReplicaMessage {
                group: GroupId(3),
                to: ReplicaId(3),
                body: body.clone()
            })
            .await
            .unwrap()
                == body
        );
    }
    node.stop().await;
}

#[tokio::test]
async fn the_directory_follows_the_catalog() {
    let start = || Node::start_as(WorkerId(2), member(), Some(Arc::default()), None);
    let (first, second) = (start().await, start().await);
    let transport = Arc::new(NetworkTransport::new(member()));
    let local: Arc<dyn HostApi> =
        Arc::new(FakeHost { id: WorkerId(1), worker: Some(Arc::default()), catalog: None });
    transport.set_local("here".to_owned(), Arc::downgrade(&local));
    let directory = ClusterDirectory::new(transport, Default::default());
    let update = |groups: &[(u32, &str)]| {
        directory.update(groups.iter().map(|&(id, address)| Placement {
            group: GroupId(id),
            members: vec![Member { worker: WorkerId(id), ..Member::at(address.to_owned()) }],
            is_replicated: false,
        }));
    };
    let call = async |id| directory.leader(GroupId(id))?.prepare_outcome_of(TransactionId(1)).await;
    let unknown = call(3).await.unwrap_err();
    assert_eq!(
        (unknown.sqlstate, unknown.message.as_str()),
        (SqlState::CONNECTION_FAILURE, "group 3 is not known")
    );

    update(&[(1, "here"), (2, &first.address), (4, "")]);
    assert!(
        directory.is_local(GroupId(1)) && Arc::ptr_eq(&directory.host("here").unwrap(), &local)
    );
    assert!(!directory.is_local(GroupId(2)));
    call(1).await.unwrap();
    call(2).await.unwrap();
    assert!(call(4).await.is_err(), "a worker inside another process cannot be called");

    let before = directory.host(&first.address).unwrap();
    update(&[(2, &first.address), (3, "no address")]);
    assert!(
        Arc::ptr_eq(&directory.host(&first.address).unwrap(), &before),
        "the same address keeps the connection"
    );
    assert!(call(3).await.is_err());

    update(&[(2, &second.address)]);
    first.stop().await;
    call(2).await.unwrap();
    update(&[]);
    assert!(call(2).await.is_err());
    second.stop().await;
}

#[tokio::test]
async fn coordinators_list_their_sessions_and_end_them() {
    let node = Node::start(None, None).await;
    let client =
        NetworkTransport::new(member()).coordinator("a coordinator", &node.address).unwrap();
    assert_eq!(client.sessions().await.unwrap(), [fakes::session()]);
    assert_eq!(client.sessions_at(CatalogVersion(5)).await.unwrap(), [fakes::session()]);
    client.notify("me".to_owned(), vec![fakes::one_message()]).await.unwrap();
    assert!(client.end_session(7, SessionEnd::Connection).await.unwrap());
    assert!(!client.end_session(7, SessionEnd::Statement).await.unwrap());
    assert_eq!(client.advisory_locks().await.unwrap()[0].key, AdvisoryKey::One(Oid(5), 1));
    client.cancel(7, 8).await.unwrap();
    assert_eq!(client.cancel(7, 9).await.unwrap_err(), failure());
    node.stop().await;
}
