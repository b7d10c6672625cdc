//! Heartbeats to the participants of open transactions; a participant that hears none aborts.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{GroupId, IdMap, TransactionId};
use futures::future::BoxFuture;
use futures::future::join_all;
use parking_lot::Mutex;
use rpc::beat::beat;

use crate::coordinator::Coordinator;

/// How often participants hear that their transaction lives.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// The transactions that this coordinator runs, so that their participants are kept alive.
#[derive(Debug, Default)]
pub struct LiveTransactions(Mutex<IdMap<TransactionId, Vec<GroupId>>>);

impl LiveTransactions {
    /// Adds a participant that the transaction has not had.
    pub(crate) fn touch(&self, id: TransactionId, group: GroupId) {
        self.0.lock().entry(id).or_default().push(group);
    }

    pub(crate) fn forget(&self, id: TransactionId) {
        self.0.lock().remove(&id);
    }

    fn by_group(&self) -> HashMap<GroupId, Vec<TransactionId>> {
        let mut out: HashMap<_, Vec<_>> = HashMap::new();
        for (id, groups) in self.0.lock().iter() {
            for group in groups {
                out.entry(*group).or_default().push(*id);
            }
        }
        out
    }
}

/// Notifies participants, until `stop`, that their transactions live.
pub fn keep_transactions_alive(
    coordinator: Arc<Coordinator>,
    stop: tokio_util::sync::CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = beat(KEEP_ALIVE) => {}
            }
            let calls =
                coordinator.transactions.by_group().into_iter().map(|(group, transactions)| {
                    let leader = coordinator.leader(group);
                    // One that does not answer keeps no other from hearing.
                    async move {
                        tokio::time::timeout(KEEP_ALIVE, async {
                            leader?.keep_alive(transactions).await
                        })
                        .await
                    }
                });
            for answer in join_all(calls).await {
                if !matches!(answer, Ok(Ok(()))) {
                    tracing::debug!(?answer, "a participant could not be kept alive");
                }
            }
        }
    })
}
