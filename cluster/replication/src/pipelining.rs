//! Entries for a distant follower go out without waiting for the answers to earlier ones.
//!
//! For a near one they wait, and so share a message.

use futures::stream::FuturesOrdered;
use futures::{Stream, StreamExt};

/// Entries that a leader has in flight to distant followers, at most.
pub(crate) const DEPTH: usize = 8;

/// The answers to the requests, in order. Several are in flight while the follower `is_distant`.
///
/// A request may overtake an earlier one, and the follower then rejects it. Raft would take that
/// for a lost log, so such a request is sent again in its turn.
pub(crate) fn in_order<R: Clone, A, F: Future<Output = A>>(
    requests: impl Stream<Item = R> + Unpin,
    send: impl Fn(R) -> F,
    is_distant: impl Fn() -> bool,
    is_rejected: fn(&A) -> bool,
) -> impl Stream<Item = A> {
    let state = (requests.fuse(), FuturesOrdered::new(), send, is_distant);
    futures::stream::unfold(state, move |(mut requests, mut sent, send, is_distant)| async move {
        let (answer, early): (A, Option<R>) = loop {
            let has_room = sent.is_empty() || (sent.len() < DEPTH && is_distant());
            tokio::select! {
                biased;
                Some(answered) = sent.next() => break answered,
                Some(request) = requests.next(), if has_room => {
                    let early = (!sent.is_empty()).then(|| request.clone());
                    sent.push_back(futures::future::join(send(request), std::future::ready(early)));
                }
                else => return None,
            }
        };
        let answer = match early.filter(|_| is_rejected(&answer)) {
            Some(request) => send(request).await,
            None => answer,
        };
        Some((answer, (requests, sent, send, is_distant)))
    })
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    /// Sends the entries 1 to 4 over a link on which the odd ones take longer. Returns the answers,
    /// and the order in which the follower was asked.
    async fn replicate(is_distant: bool) -> (Vec<bool>, Vec<u32>) {
        let (last, asked) = (&Cell::new(0), &RefCell::new(Vec::new()));
        let send = |entry: u32| async move {
            asked.borrow_mut().push(entry);
            for _ in 0..3 * (entry % 2) {
                tokio::task::yield_now().await;
            }
            let fits = entry <= last.get() + 1;
            last.set(if fits { entry.max(last.get()) } else { last.get() });
            fits
        };
        let answers = in_order(futures::stream::iter(1..=4), send, || is_distant, |fits| !fits);
        (answers.collect().await, asked.take())
    }

    #[tokio::test]
    async fn a_request_that_overtakes_another_is_sent_again() {
        assert_eq!(replicate(false).await, (vec![true; 4], vec![1, 2, 3, 4]));
        let (answers, asked) = replicate(true).await;
        assert_eq!((answers, &asked[..5]), (vec![true; 4], &[1, 2, 3, 4, 2][..]));
    }
}
