//! Commit notices: requests without entries, by which Raft tells a follower of a commit.
//!
//! Requests to a near follower go one after another, so a notice would hold up the next entry for a
//! round trip, and double the messages. A later entry carries the commit too. So a notice waits a
//! moment for one, and is then sent beside the stream. If it is lost, Raft's heartbeat replaces it.

use std::time::Duration;

use futures::{Stream, StreamExt};
use tokio::time::Instant;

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

/// What a follower has heard of commits. Under load it hears of them once in [`HOLD`], and applies
/// many entries at once. The commit of the last entry comes as a notice.
#[derive(Debug, Default)]
pub(crate) struct Announced<C>(Option<(C, Instant)>);

impl<C: Copy> Announced<C> {
    /// The commit that a request with uncommitted entries carries, if the leader's is `committed`.
    pub(crate) fn beside_entries(&mut self, committed: C, now: Instant) -> C {
        self.0.take_if(|(_, since)| *since + HOLD <= now);
        self.0.get_or_insert((committed, now)).0
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::unbounded;

    use super::*;

    #[test]
    fn entries_carry_a_new_commit_once_in_a_hold() {
        let (mut announced, began) = (Announced::default(), Instant::now());
        let carried =
            (0..7).map(|commit| announced.beside_entries(commit, began + HOLD * commit / 3));
        assert_eq!(Vec::from_iter(carried), [0, 0, 0, 3, 3, 3, 6]);
    }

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
