//! A scatter is as slow as its slowest request. One that is late beside the others is sent to a
//! follower too, and the first answer is taken.
//!
//! Both read the same snapshot, so it does not matter which wins. A [`Budget`] limits the hedges
//! that turn out to be needless.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use common::ids::GroupId;
use futures::{FutureExt, StreamExt, TryStreamExt};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::directory::WorkerDirectory;
use crate::reads::{ReadRequest, ReadResponse};
use crate::worker_api::{Answer, BatchStream, FragmentRequest, ReadAt, ReadContext, WorkerApi};

/// A request is late when it has taken this many times as long as the first half of all requests,
/// and at least the second.
const LATE_FACTOR: u32 = 3;
const LATE_MIN: Duration = Duration::from_millis(5);
/// So many requests earn one hedge.
const REQUESTS_PER_HEDGE: u32 = 50;
/// The hedges that a node has at its start, and those that it can save up.
const HEDGES_AT_FIRST: u32 = 2;
const HEDGES_SAVED: u32 = 32;

/// The hedges that a node may send, counted in requests. One that wins is paid back twice, so a
/// slow node cannot exhaust them.
#[derive(Debug)]
pub struct Budget {
    credit: AtomicU32,
    /// A bit for the groups whose last hedge has won: their next request is hedged at once. Groups
    /// that share a bit only cost a hedge more.
    late: AtomicU64,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            credit: AtomicU32::new(HEDGES_AT_FIRST * REQUESTS_PER_HEDGE),
            late: AtomicU64::new(0),
        }
    }
}

impl Budget {
    fn earn(&self, requests: u32) {
        let limit = HEDGES_SAVED * REQUESTS_PER_HEDGE;
        _ = self.credit.try_update(Ordering::Relaxed, Ordering::Relaxed, |credit| {
            (credit < limit).then_some(limit.min(credit + requests))
        });
    }

    fn spend(&self) -> bool {
        self.credit
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |credit| {
                credit.checked_sub(REQUESTS_PER_HEDGE)
            })
            .is_ok()
    }
}

/// The requests of one scatter.
#[derive(Debug)]
pub struct Scatter {
    requests: usize,
    /// How many have answered, and the longest time among the first half of them.
    seen: watch::Sender<(usize, Duration)>,
}

impl Scatter {
    /// One of so many requests.
    pub fn new(requests: usize) -> Self {
        Self { requests, seen: watch::Sender::new((0, Duration::ZERO)) }
    }

    /// Runs a fragment at a group. Its first batch counts as its answer.
    pub async fn fragment(
        &self,
        directory: &dyn WorkerDirectory,
        group: GroupId,
        request: FragmentRequest,
    ) -> Answer<BatchStream> {
        let Some(budget) = self.budget(directory, group, &request.context) else {
            return directory.leader(group)?.fragment(request).await;
        };
        let call = |replica: Arc<dyn WorkerApi>, may_follow: bool| {
            let mut request = request.clone();
            request.context.may_follow |= may_follow;
            async move { begun(replica.fragment(request).await?).await }
        };
        self.first(directory, group, budget, call).await
    }

    /// Reads from a group.
    pub async fn read(
        &self,
        directory: &dyn WorkerDirectory,
        group: GroupId,
        request: ReadRequest,
    ) -> Answer<ReadResponse> {
        let Some(budget) = self.budget(directory, group, &request.context) else {
            return directory.leader(group)?.read(request).await;
        };
        let call = |replica: Arc<dyn WorkerApi>, may_follow: bool| {
            let mut request = request.clone();
            request.context.may_follow |= may_follow;
            async move { replica.read(request).await }
        };
        self.first(directory, group, budget, call).boxed().await
    }

    /// `None` for a request that cannot be hedged. Only the leader has a transaction's own writes.
    fn budget<'a>(
        &self,
        directory: &'a dyn WorkerDirectory,
        group: GroupId,
        context: &ReadContext,
    ) -> Option<&'a Budget> {
        (self.requests > 1 && context.own.is_none() && context.at != ReadAt::Newest)
            .then(|| directory.hedges(group))
            .flatten()
    }

    async fn first<T, F: Future<Output = Answer<T>>>(
        &self,
        directory: &dyn WorkerDirectory,
        group: GroupId,
        budget: &Budget,
        call: impl Fn(Arc<dyn WorkerApi>, bool) -> F,
    ) -> Answer<T> {
        budget.earn(1);
        let (began, bit) = (Instant::now(), 1 << (group.0 % u64::BITS));
        let was_late = budget.late.load(Ordering::Relaxed) & bit != 0;
        let hedged = async {
            if !was_late {
                self.late(began).await;
            }
            let answer =
                call(budget.spend().then(|| directory.follower(group))??, true).await.ok()?;
            budget.earn(2 * REQUESTS_PER_HEDGE);
            Some(answer)
        };
        let answer = tokio::select! {
            biased;
            answer = call(directory.leader(group)?, false) => {
                budget.late.fetch_and(!bit, Ordering::Relaxed);
                answer?
            }
            Some(answer) = hedged => {
                budget.late.fetch_or(bit, Ordering::Relaxed);
                answer
            }
        };
        self.seen.send_modify(|(count, longest)| {
            *count += 1;
            if *count <= self.half() {
                *longest = began.elapsed().max(*longest);
            }
        });
        Ok(answer)
    }

    fn half(&self) -> usize {
        self.requests.div_ceil(2)
    }

    /// Returns when a request that began then is late.
    async fn late(&self, began: Instant) {
        let mut seen = self.seen.subscribe();
        // The sender is `self`.
        let usual = seen
            .wait_for(|(count, _)| *count >= self.half())
            .await
            .map_or(Duration::ZERO, |seen| seen.1);
        tokio::time::sleep_until(began + LATE_MIN.max(LATE_FACTOR * usual)).await;
    }
}

/// The stream, once its first batch or its end has come.
async fn begun(mut batches: BatchStream) -> Answer<BatchStream> {
    Ok(match batches.try_next().await? {
        Some(first) => futures::stream::iter([Ok(first)]).chain(batches).boxed(),
        None => futures::stream::empty().boxed(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needless_hedges_add_two_percent() {
        let budget = Budget::default();
        let sent = (0..10_000).filter(|_| {
            budget.earn(1);
            budget.spend()
        });
        assert_eq!(sent.count(), 202);
    }
}
