//! The outbox: notifications that other coordinators have not received yet, in order, for as long
//! as the catalog knows them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rpc::coordinator_api::Notified;
use rpc::coordinator_api::RemoteCoordinator;
use tokio::sync::watch;

use crate::coordinator::Coordinator;

/// What may wait for all others together, in bytes of channels and payloads.
const OUTBOX_BYTES_MAX: usize = 64 << 20;
/// What is sent at once, unless one transaction has more.
const PARCEL_BYTES: usize = 1 << 20;
/// How long a commit waits for the others to have its messages. It is less than a failover takes,
/// since the other may be the node that was lost.
const DELIVERY_WAIT: Duration = Duration::from_millis(500);
/// How long another coordinator may take to answer before it is asked again.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What waits for one coordinator.
#[derive(Debug)]
struct Waiting {
    notified: VecDeque<Arc<Notified>>,
    is_being_sent: bool,
    /// The last attempt has failed, or was not answered in time: nobody waits for the next one.
    is_late: bool,
    /// The last number that it has.
    taken: watch::Sender<u64>,
}

impl Default for Waiting {
    fn default() -> Self {
        Self {
            notified: VecDeque::new(),
            is_being_sent: false,
            is_late: false,
            taken: watch::channel(0).0,
        }
    }
}

#[derive(Debug, Default)]
struct Contents {
    last_number: u64,
    bytes: usize,
    waiting: HashMap<String, Waiting>,
}

/// The outbox of a coordinator.
#[derive(Debug, Default)]
pub(crate) struct Outbox(Mutex<Contents>);

fn bytes(notified: &Notified) -> usize {
    notified.messages.iter().map(|(channel, payload)| channel.len() + payload.len()).sum()
}

impl Outbox {
    pub(crate) fn next_number(&self) -> u64 {
        let mut contents = self.0.lock();
        contents.last_number += 1;
        contents.last_number
    }

    pub(crate) fn add(&self, notified: &Arc<Notified>, to: impl Iterator<Item = String>) {
        let mut contents = self.0.lock();
        for name in to {
            contents.bytes += bytes(notified);
            contents.waiting.entry(name).or_default().notified.push_back(Arc::clone(notified));
        }
    }

    pub(crate) fn usage(&self) -> f64 {
        self.0.lock().bytes as f64 / OUTBOX_BYTES_MAX as f64
    }

    /// What is sent next to a coordinator; `None` when there is nothing, and whoever sends is done.
    fn next_parcel(&self, to: &str) -> Option<Vec<Notified>> {
        let mut contents = self.0.lock();
        let waiting = contents.waiting.get_mut(to)?;
        let mut size = 0;
        let fits = |notified: &&Arc<Notified>| {
            let is_first = size == 0;
            size += bytes(notified).max(1);
            is_first || size <= PARCEL_BYTES
        };
        let parcel: Vec<Notified> = waiting
            .notified
            .iter()
            .take_while(fits)
            .map(|notified| Notified::clone(notified))
            .collect();
        waiting.is_being_sent = !parcel.is_empty();
        waiting.is_being_sent.then_some(parcel)
    }

    fn sent(&self, to: &str, count: usize) {
        let mut contents = self.0.lock();
        let Some(waiting) = contents.waiting.get_mut(to) else { return };
        waiting.is_late = false;
        let gone: Vec<Arc<Notified>> = waiting.notified.drain(..count).collect();
        if let Some(last) = gone.last() {
            waiting.taken.send_replace(last.number);
        }
        contents.bytes -= gone.iter().map(|notified| bytes(notified)).sum::<usize>();
    }

    fn failed(&self, to: &str) {
        if let Some(waiting) = self.0.lock().waiting.get_mut(to) {
            waiting.is_late = true;
        }
    }

    fn forget(&self, to: &str) {
        let mut contents = self.0.lock();
        if let Some(waiting) = contents.waiting.remove(to) {
            contents.bytes -=
                waiting.notified.iter().map(|notified| bytes(notified)).sum::<usize>();
        }
    }

    /// Whether the caller must begin to send.
    fn begins(&self, to: &str) -> bool {
        self.0
            .lock()
            .waiting
            .get_mut(to)
            .is_some_and(|waiting| !std::mem::replace(&mut waiting.is_being_sent, true))
    }

    /// Reports what a coordinator has taken, unless it is late.
    fn taken(&self, by: &str) -> Option<watch::Receiver<u64>> {
        self.0
            .lock()
            .waiting
            .get(by)
            .filter(|waiting| !waiting.is_late)
            .map(|waiting| waiting.taken.subscribe())
    }
}

/// Hands the outbox over to the others, and waits a little until they have everything up to a
/// number.
pub(crate) async fn deliver(
    coordinator: &Arc<Coordinator>,
    others: Vec<Arc<dyn RemoteCoordinator>>,
    number: u64,
) {
    let outbox = &coordinator.notifications.outbox;
    let mut answers = Vec::new();
    for other in others {
        answers.extend(outbox.taken(other.name()).map(|taken| (other.name().to_owned(), taken)));
        if outbox.begins(other.name()) {
            let coordinator = Arc::clone(coordinator);
            common::tasks::spawn("send_notifications", async move {
                send(&coordinator, other.as_ref()).await
            });
        }
    }
    let all = answers.into_iter().map(|(name, mut taken)| async move {
        // Who goes meanwhile needs nothing.
        let is_late = tokio::time::timeout(DELIVERY_WAIT, taken.wait_for(|taken| *taken >= number))
            .await
            .is_err();
        if is_late {
            outbox.failed(&name);
            tracing::warn!(
                "another coordinator has not taken notifications yet; they are sent again until \
                 it has"
            );
        }
    });
    futures::future::join_all(all).await;
}

/// Sends what waits for a coordinator, until nothing does or the catalog has forgotten it.
async fn send(coordinator: &Coordinator, to: &dyn RemoteCoordinator) {
    let outbox = &coordinator.notifications.outbox;
    while let Some(parcel) = outbox.next_parcel(to.name()) {
        let count = parcel.len();
        let answer =
            tokio::time::timeout(ANSWER_WAIT, to.notify(coordinator.options.name.clone(), parcel))
                .await;
        if matches!(answer, Ok(Ok(()))) {
            outbox.sent(to.name(), count);
            continue;
        }
        outbox.failed(to.name());
        if !coordinator.cache.current().coordinators().any(|known| known.name == to.name()) {
            outbox.forget(to.name());
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
