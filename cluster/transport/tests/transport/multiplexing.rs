//! Many calls on one stream: none holds up another, and each learns truly whether it may have been
//! carried out.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use common::ids::{RelationId, TransactionId, WorkerId};
use common::tasks::spawn;
use futures::future::join_all;
use rpc::error::is_lost_answer;
use rpc::worker_api::{GetRequest, PrepareOutcome, WorkerApi};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::fakes::{BLOCKS, FakeWorker, IS_INTERRUPTED, PANICS, WAITS, WAITS_FOREVER};
use crate::host::worker_client;
use crate::{CONTEXT, Node, PARTITION, SOON, member};

fn get(relation: u64, key: Bytes) -> GetRequest {
    GetRequest {
        context: CONTEXT,
        relation: RelationId(relation.try_into().unwrap()),
        partition: PARTITION,
        keys: vec![key],
    }
}

async fn start() -> (Arc<FakeWorker>, Node) {
    let worker = Arc::new(FakeWorker::default());
    (Arc::clone(&worker), Node::start(Some(worker), None).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_calls_of_all_sizes_get_their_own_answers() {
    let (_, node) = start().await;
    let client = node.worker();
    let calls = (0..400_usize).map(|number| {
        let client = Arc::clone(&client);
        spawn("caller", async move {
            let key = Bytes::from(format!("{number:04}").repeat(if number % 40 == 0 {
                100 * number
            } else {
                1
            }));
            let found = client.get(get(8, key.clone())).await.unwrap().remove(0).unwrap();
            assert!(found.row.strip_prefix(b"row of ") == Some(&key[..]));
        })
    });
    timeout(SOON, join_all(calls)).await.unwrap().into_iter().for_each(Result::unwrap);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_wait_block_or_unwind_leave_the_others_alone() {
    let (worker, node) = start().await;
    let client = node.worker();
    let (blocked, waiting) = (Arc::clone(&client), Arc::clone(&client));
    let blocked =
        spawn("blocked", async move { blocked.prepare_outcome_of(TransactionId(BLOCKS)).await });
    let waiting = spawn("waiting", async move { waiting.get(get(WAITS, Bytes::new())).await });
    timeout(SOON, worker.wait_for_waiting(2)).await.unwrap();
    for fault in [PANICS, IS_INTERRUPTED] {
        assert!(is_lost_answer(&client.get(get(fault, Bytes::new())).await.unwrap_err()));
        assert!(is_lost_answer(
            &client.prepare_outcome_of(TransactionId(fault)).await.unwrap_err()
        ));
    }
    timeout(SOON, client.get(get(8, Bytes::new()))).await.unwrap().unwrap();
    worker.release.cancel();
    assert_eq!(blocked.await.unwrap(), Ok(PrepareOutcome::Forbidden));
    waiting.await.unwrap().unwrap();
    node.stop().await;
}

#[tokio::test]
async fn a_stopping_server_finishes_running_calls_and_declines_new_ones() {
    let (worker, node) = start().await;
    let client = node.worker();
    let stop = async {
        worker.wait_for_waiting(1).await;
        node.stop.cancel();
        let declined = client.prepare_outcome_of(TransactionId(WAITS)).await.unwrap_err();
        worker.release.cancel();
        declined
    };
    let (running, declined) =
        timeout(SOON, futures::future::join(client.prepare_outcome_of(TransactionId(WAITS)), stop))
            .await
            .unwrap();
    assert_eq!(running, Ok(PrepareOutcome::Forbidden));
    assert_eq!(
        (declined.retryable, declined.message.as_str()),
        (true, "connection to worker 3 failed: the node is shutting down")
    );
    assert_eq!(worker.waiting.load(Ordering::SeqCst), 1);
    node.stop().await;
}

/// Passes one connection on to a node, but no more than that many bytes of its requests, until it
/// is cut.
async fn relay(to: &str, bytes_max: u64, cut: CancellationToken) -> String {
    let (listener, mut node) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpStream::connect(to).await.unwrap());
    let address = listener.local_addr().unwrap().to_string();
    spawn("relay", async move {
        let (mut caller, _) = listener.accept().await.unwrap();
        drop(listener);
        let ((requests, mut to_caller), (mut answers, mut to_node)) =
            (caller.split(), node.split());
        let mut requests = requests.take(bytes_max);
        tokio::select! {
            _ = tokio::io::copy(&mut requests, &mut to_node) => {}
            _ = tokio::io::copy(&mut answers, &mut to_caller) => {}
            () = cut.cancelled() => {}
        }
        _ = to_node.shutdown().await;
    });
    address
}

#[tokio::test]
async fn a_broken_connection_may_have_carried_the_call_out() {
    let ((worker, node), cut) = (start().await, CancellationToken::new());
    let client =
        worker_client(WorkerId(3), &relay(&node.address, u64::MAX, cut.clone()).await, &member());
    let breaking = async {
        worker.wait_for_waiting(1).await;
        cut.cancel();
    };
    let error = timeout(
        SOON,
        futures::future::join(client.prepare_outcome_of(TransactionId(WAITS_FOREVER)), breaking),
    )
    .await
    .unwrap()
    .0
    .unwrap_err();
    assert!(
        is_lost_answer(&error) && error.message.starts_with("connection to worker 3 failed: "),
        "{error:?}"
    );
    timeout(SOON, worker.wait_for_dropped(1))
        .await
        .expect("the calls of a caller that is gone are dropped");
    node.stop().await;
}

#[tokio::test]
async fn a_request_that_has_not_left_as_a_whole_is_not_carried_out() {
    let (worker, node) = start().await;
    // Within the greeting, and within the request.
    for bytes_max in [10, 100_000] {
        let client = worker_client(
            WorkerId(3),
            &relay(&node.address, bytes_max, CancellationToken::new()).await,
            &member(),
        );
        let error = timeout(SOON, client.get(get(WAITS, vec![0; 20 << 20].into())))
            .await
            .unwrap()
            .unwrap_err();
        assert!(error.retryable, "{error:?}");
    }
    assert_eq!(worker.waiting.load(Ordering::SeqCst), 0);
    node.stop().await;
}
