//! Commit notices: requests without entries, by which Raft tells a follower of a commit.
//!
//! Requests to a near follower go one after another, so a notice would hold up the next entry for a
//! round trip, and double the messages. The next entry carries the commit too. So a notice waits a
//! moment for one, and is then sent beside the stream. If it is lost, Raft's heartbeat replaces it.

use std::time::Duration;

use futures::{Stream, StreamExt};

/// How long a follower may have to wait to hear of a commit.
const HOLD: Duration = Duration::from_millis(10);

/// The requests that Raft needs answers to. The first may be a probe, and is always among them.
pub(crate) fn without_notices<R, F: Future>(
    requests: impl Stream<Item = R> + Unpin,
    is_notice: fn(&R) -> bool,
    send: impl Fn(R) -> F,
) -> impl Stream<Item = R> {
    futures::stream::unfold(
        (requests, send, true),
        move |(mut requests, send, is_first)| async move {
            let mut request = requests.next().await?;
            while !is_first && is_notice(&request) {
                let sending = send(request);
                let held = async move {
                    tokio::time::sleep(HOLD).await;
                    sending.await;
                    std::future::pending().await
                };
                request = tokio::select! {
                    biased;
                    later = requests.next() => later?,
                    never = held => never,
                };
            }
            Some((request, (requests, send, false)))
        },
    )
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::unbounded;

    use super::*;

    #[tokio::test]
    async fn a_notice_is_replaced_by_the_next_request_and_never_holds_it_up() {
        let ((raft, requests), (network, mut sent)) = (unbounded(), unbounded());
        let unanswered = |notice| {
            let network = network.clone();
            async move {
                network.unbounded_send(notice).unwrap();
                std::future::pending::<()>().await
            }
        };
        let mut kept = Box::pin(without_notices(requests, |number: &i32| *number < 0, unanswered));
        [-1, -2, 3, -4, -5].into_iter().for_each(|number| raft.unbounded_send(number).unwrap());
        assert_eq!([kept.next().await, kept.next().await], [Some(-1), Some(3)]);
        let later = async {
            assert_eq!(sent.next().await, Some(-5));
            raft.unbounded_send(6).unwrap();
        };
        assert_eq!(tokio::join!(kept.next(), later).0, Some(6));
    }
}
