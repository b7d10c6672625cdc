//! How a coordinator gets a sequence's values from the catalog.
//!
//! With CACHE 1 it keeps none, so that values ascend across coordinators. At most one call is in
//! flight for a sequence, and the next call serves all sessions that have asked meanwhile. A
//! session is never served by a call that was sent before it asked.
//!
//! With a larger CACHE it reserves runs of values, which its sessions share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Sequence;
use catalog::sequences::{Run, RunLength};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A coordinator's supplies, by sequence.
#[derive(Debug, Default)]
pub struct Sequences(Mutex<Supplies>);

#[derive(Debug, Default)]
struct Supplies {
    by_sequence: HashMap<Oid, Arc<Supply>>,
    /// How many were left by the last pruning.
    pruned_to: usize,
}

impl Sequences {
    /// Also forgets the sequences that are gone, each time that the number of supplies has doubled.
    pub(super) fn supply(&self, sequence: Oid, state: &CatalogState) -> Arc<Supply> {
        let mut supplies = self.0.lock();
        if supplies.by_sequence.len() > 2 * supplies.pruned_to {
            supplies.by_sequence.retain(|oid, _| state.sequence(*oid).is_some());
            supplies.pruned_to = supplies.by_sequence.len();
        }
        Arc::clone(supplies.by_sequence.entry(sequence).or_default())
    }
}

#[derive(Debug, Default)]
pub(super) struct Supply {
    /// What is left of the last run, for a CACHE above 1.
    pub(super) reserved: Mutex<Option<Run>>,
    /// Held during a call to the catalog.
    calling: tokio::sync::Mutex<RunLength>,
    /// One for each statement that waits for the next call.
    waiting: Mutex<Vec<Waiter>>,
}

#[derive(Debug)]
struct Waiter {
    count: u32,
    answer: oneshot::Sender<Result<Run, Report>>,
}

impl Supply {
    /// Between one and `count` values that follow all values which any session has been given.
    /// `take` makes one call.
    pub(super) async fn ordered<F: Future<Output = Result<Run, Report>>>(
        &self,
        count: u32,
        take: impl FnOnce(u32) -> F,
    ) -> Result<Run, Report> {
        let _calling = loop {
            if let Ok(calling) = self.calling.try_lock() {
                break calling;
            }
            let (answer, mut answered) = oneshot::channel();
            self.waiting.lock().push(Waiter { count, answer });
            let (answer, calling) = tokio::select! {
                biased;
                answer = &mut answered => (answer.ok(), None),
                calling = self.calling.lock() => (answered.try_recv().ok(), Some(calling)),
            };
            match (answer, calling) {
                (Some(answer), _) => return answer,
                (None, Some(calling)) => break calling,
                // The caller was cancelled, or its run ended at the sequence's bound.
                (None, None) => {}
            }
        };
        let mut waiters = std::mem::take(&mut *self.waiting.lock());
        waiters.retain(|waiter| !waiter.answer.is_closed());
        let total = waiters.iter().fold(count, |sum, waiter| sum.saturating_add(waiter.count));
        let mut run = take(total).await;
        let mut share = |count| run.as_mut().map(|run| run.split_off(count)).map_err(|e| e.clone());
        let own = share(count);
        for Waiter { count, answer } in waiters {
            match share(count) {
                Ok(Run { count: 0, .. }) => break,
                share => _ = answer.send(share),
            }
        }
        own
    }

    /// Between one and `count` values of the reserved run, or of the next one.
    pub(super) async fn cached<F: Future<Output = Result<Run, Report>>>(
        &self,
        sequence: &Sequence,
        count: u32,
        now: impl FnOnce() -> Duration,
        take: impl FnOnce(u32) -> F,
    ) -> Result<Run, Report> {
        let draw = || {
            let mut reserved = self.reserved.lock();
            let is_usable = |run: &&mut Run| run.count > 0 && run.generation >= sequence.generation;
            reserved.as_mut().filter(is_usable).map(|run| run.split_off(count))
        };
        if let Some(run) = draw() {
            return Ok(run);
        }
        let mut length = self.calling.lock().await;
        if let Some(run) = draw() {
            return Ok(run);
        }
        let run = take(length.next(sequence, now()).max(count)).await?;
        Ok(self.reserved.lock().insert(run).split_off(count))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    /// Records the calls, and answers each with at most `run_max` values.
    async fn take(calls: &Mutex<Vec<u32>>, count: u32, run_max: u32) -> Result<Run, Report> {
        tokio::task::yield_now().await;
        let (mut calls, count) = (calls.lock(), count.min(run_max));
        let first = i64::from(calls.iter().sum::<u32>()) + 1;
        calls.push(count);
        Ok(Run { generation: 1, first, count, increment: 1 })
    }

    async fn calls_for_ten_sessions(run_max: u32) -> Vec<u32> {
        let (supply, calls) = (Supply::default(), Mutex::default());
        let sessions = (0..10).map(|_| supply.ordered(2, |count| take(&calls, count, run_max)));
        let runs = join_all(sessions).await;
        let mut values: Vec<i64> = runs.into_iter().flat_map(|run| run.unwrap().values()).collect();
        values.sort_unstable();
        assert_eq!(values, (1..=20).collect::<Vec<_>>());
        calls.into_inner()
    }

    #[tokio::test]
    async fn sessions_that_wait_share_the_next_call() {
        assert_eq!(calls_for_ten_sessions(u32::MAX).await, [2, 18]);
    }

    #[tokio::test]
    async fn sessions_that_a_short_run_leaves_out_ask_again() {
        assert!(calls_for_ten_sessions(6).await.len() >= 4);
    }

    #[tokio::test]
    async fn a_cancelled_caller_does_not_strand_its_waiters() {
        let (supply, calls) = (Supply::default(), Mutex::default());
        let [mut first, mut second, mut third] =
            [(); 3].map(|()| Box::pin(supply.ordered(1, |count| take(&calls, count, u32::MAX))));
        for session in [&mut first, &mut second, &mut third] {
            assert!(session.now_or_never().is_none());
        }
        assert_eq!(first.await.unwrap().first, 1);
        assert!((&mut second).now_or_never().is_none());
        drop(second);
        assert_eq!(third.await.unwrap().first, 2);
    }
}
