//! Requests for timestamps that share a call. The scripted oracle answers its nth call with n
//! thousand.

use common::ids::Timestamp;
use futures::FutureExt;
use rpc::catalog_api::CatalogApi;

use crate::scripted::Fate::{Held, Unreachable};
use crate::scripted::Script;

const A: Option<char> = Some('a');

/// A request that has been polled once.
fn begun<F: Future + Unpin>(mut request: F) -> F {
    assert!((&mut request).now_or_never().is_none());
    request
}

async fn wait_for_calls(script: &Script, calls: usize) {
    let arrived = async {
        while script.called().len() < calls {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(crate::SOON, arrived).await.unwrap();
}

#[test]
fn a_lone_caller_needs_no_task() {
    let route = Script::new(&[]).catalog("a");
    for first in [1_000, 2_000] {
        assert_eq!(route.timestamps(1).now_or_never(), Some(Ok(Timestamp(first))));
    }
}

#[tokio::test]
async fn callers_share_only_a_call_that_is_sent_after_they_asked() {
    let script = Script::new(&[(Held, A); 3]);
    let route = script.catalog("a");
    let early = [1, 2, 0, 4].map(|count| begun(route.timestamps(count)));
    wait_for_calls(&script, 2).await;
    let late = [5, 1].map(|count| begun(route.timestamps(count)));
    script.permits.add_permits(3);
    let firsts = futures::future::try_join_all(early.into_iter().chain(late)).await.unwrap();
    assert_eq!(firsts, [1_000, 2_000, 2_002, 2_003, 3_000, 3_005].map(Timestamp));
    assert_eq!(script.state.lock().counts, [1, 7, 6]);
    assert_eq!(
        route.timestamps(1).now_or_never(),
        Some(Ok(Timestamp(4_000))),
        "the next caller is alone again"
    );
}

#[tokio::test]
async fn dropped_callers_strand_nobody() {
    let script = Script::new(&[(Held, A); 2]);
    let route = script.catalog("a");
    let [direct, queued, sent, kept] = [1, 2, 4, 8].map(|count| begun(route.timestamps(count)));
    drop((direct, queued));
    wait_for_calls(&script, 2).await;
    drop(sent);
    script.permits.add_permits(1);
    assert_eq!(kept.await, Ok(Timestamp(2_004)));
}

#[tokio::test]
async fn an_error_reaches_all_who_share_the_call() {
    let route = Script::new(&[(Held, A), (Unreachable, A)]).catalog("a");
    let [_direct, one, other] = [1; 3].map(|count| begun(route.timestamps(count)));
    assert!(one.await.unwrap_err().retryable && other.await.unwrap_err().retryable);
    assert_eq!(route.timestamps(1).await, Ok(Timestamp(3_000)));
}

#[tokio::test]
async fn a_local_catalog_and_huge_requests_are_called_directly() {
    for (local, count) in [(A, 1), (None, u32::MAX)] {
        let script = Script::new(&[(Held, A); 3]);
        script.state.lock().local = local;
        let route = script.catalog("a");
        let _requests = [count; 3].map(|count| begun(route.timestamps(count)));
        assert_eq!(script.state.lock().counts, [count; 3]);
    }
}
