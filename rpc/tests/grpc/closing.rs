//! A node closes the connection of a caller that was paused, and the caller notices only after it has sent its next request.

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::net::TcpStream;

use super::*;

const PREFACE_LENGTH: usize = 24;
const HEADERS: u8 = 1;
const EMPTY_SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Waits for the first request, and answers with a GOAWAY frame that names the last stream that was processed.
async fn go_away(mut caller: TcpStream, last_processed: u8) {
    caller.read_exact(&mut [0; PREFACE_LENGTH]).await.unwrap();
    caller.write_all(&EMPTY_SETTINGS).await.unwrap();
    let mut head = [0; 9];
    while head[3] != HEADERS {
        caller.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        caller.read_exact(&mut vec![0; length as usize]).await.unwrap();
    }
    caller.write_all(&[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, last_processed, 0, 0, 0, 0]).await.unwrap();
    caller.shutdown().await.unwrap();
    _ = copy(&mut caller, &mut sink()).await;
}

/// Counts the batches of a scan whose first connection is closed. The second one reaches a worker.
async fn scan_across_a_close(last_processed: u8) -> Answer<usize> {
    let node = Node::start(Some(Arc::default()), None).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let worker = worker_client(WorkerId(3), &listener.local_addr().unwrap().to_string(), &member());
    let address = node.address.clone();
    let relay = common::tasks::spawn("relay", async move {
        go_away(listener.accept().await.unwrap().0, last_processed).await;
        let mut caller = listener.accept().await.unwrap().0;
        _ = copy_bidirectional(&mut caller, &mut TcpStream::connect(address).await.unwrap()).await;
    });
    let batches = timeout(SOON, async { Ok(worker.fragment(scan("three")).await?.map(Result::unwrap).count().await) }).await.unwrap();
    relay.abort();
    node.stop().await;
    batches
}

#[tokio::test]
async fn a_request_that_was_not_processed_is_sent_again() {
    assert_eq!(scan_across_a_close(0).await.unwrap(), 3);
}

#[tokio::test]
async fn a_request_that_may_have_been_processed_fails() {
    assert!(!scan_across_a_close(1).await.unwrap_err().retryable);
}
