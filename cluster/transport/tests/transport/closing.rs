//! A node closes the connection of a caller that was paused, and the caller notices only after it
//! has sent its next request.

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::net::TcpStream;

use super::*;

const PREFACE_LENGTH: usize = 24;
const HEADERS: u8 = 1;
const EMPTY_SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Waits for the first request, and answers with a GOAWAY frame that names the last stream that was
/// processed.
async fn go_away(mut caller: TcpStream, last_processed: u8) {
    caller.read_exact(&mut [0; PREFACE_LENGTH]).await.unwrap();
    caller.write_all(&EMPTY_SETTINGS).await.unwrap();
    let mut head = [0; 9];
    while head[3] != HEADERS {
        caller.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        caller.read_exact(&mut vec![0; length as usize]).await.unwrap();
    }
    caller
        .write_all(&[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, last_processed, 0, 0, 0, 0])
        .await
        .unwrap();
    caller.shutdown().await.unwrap();
    _ = copy(&mut caller, &mut sink()).await;
}

/// Counts the batches of a scan whose first connections are closed. The next one reaches a worker.
async fn scan_across_closes(closes: usize, last_processed: u8) -> Answer<usize> {
    let node = Node::start(Some(Arc::default()), None).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let worker = worker_client(WorkerId(3), &listener.local_addr().unwrap().to_string(), &member());
    let address = node.address.clone();
    let relay = common::tasks::spawn("relay", async move {
        for _ in 0..closes {
            go_away(listener.accept().await.unwrap().0, last_processed).await;
        }
        let mut caller = listener.accept().await.unwrap().0;
        _ = copy_bidirectional(&mut caller, &mut TcpStream::connect(address).await.unwrap()).await;
    });
    let batches = timeout(SOON, async {
        Ok(worker.fragment(scan("three")).await?.map(Result::unwrap).count().await)
    })
    .await
    .unwrap();
    relay.abort();
    node.stop().await;
    batches
}

#[tokio::test]
async fn a_read_is_sent_again_whether_or_not_it_was_processed() {
    for last_processed in [0, 1] {
        assert_eq!(scan_across_closes(1, last_processed).await.unwrap(), 3);
    }
}

#[tokio::test]
async fn the_last_error_says_whether_the_request_may_have_been_processed() {
    assert!(scan_across_closes(10, 0).await.unwrap_err().retryable);
    assert!(!scan_across_closes(10, 1).await.unwrap_err().retryable);
}
