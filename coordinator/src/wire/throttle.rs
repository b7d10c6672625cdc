//! Limits on clients that have not proved who they are: how many connections they hold, and how
//! fast they can guess passwords.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Connections that have not authenticated, at once.
const UNAUTHENTICATED_MAX: usize = 1_000;
/// A failed login is answered this late.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
/// Failed logins of one role from one address that wait for their answer at once.
const FAILURES_AT_ONCE: usize = 8;
/// Addresses and roles share this many queues, so that their number costs no memory.
const QUEUES: usize = 256;

/// The connections that have not authenticated. When there are too many the oldest is closed, not
/// the newest: idle sockets cannot keep out a client that logs in promptly.
#[derive(Default)]
pub(super) struct Unauthenticated(Mutex<(u64, BTreeMap<u64, CancellationToken>)>);

/// A connection's entry in [`Unauthenticated`], until it is dropped.
pub(super) struct Entry {
    list: Arc<Unauthenticated>,
    number: u64,
    /// Cancelled when the connection must make room.
    pub(super) evicted: CancellationToken,
}

impl Unauthenticated {
    pub(super) fn enter(self: &Arc<Self>) -> Entry {
        let (newest, entries) = &mut *self.0.lock();
        if entries.len() >= UNAUTHENTICATED_MAX
            && let Some((_, oldest)) = entries.pop_first()
        {
            oldest.cancel();
        }
        *newest += 1;
        let evicted = CancellationToken::new();
        entries.insert(*newest, evicted.clone());
        Entry { list: Arc::clone(self), number: *newest, evicted }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.list.0.lock().1.remove(&self.number);
    }
}

/// Slows the guessing of passwords.
///
/// A delay alone would not: a client could open many connections, and take silence for failure. So
/// every outcome, success too, needs a slot in the queue of its address and role, and a failure
/// keeps its slot for the delay even if its client leaves.
pub(super) struct Throttle {
    queues: Vec<Arc<Semaphore>>,
    hasher: RandomState,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            queues: (0..QUEUES).map(|_| Arc::new(Semaphore::new(FAILURES_AT_ONCE))).collect(),
            hasher: RandomState::new(),
        }
    }
}

impl Throttle {
    /// Returns when the client may learn the outcome of its attempt.
    pub(super) async fn wait(&self, address: Option<IpAddr>, user: &str, succeeded: bool) {
        // One IPv6 host commonly has a whole /64.
        let host = address.map(|address| match address {
            IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
            IpAddr::V4(_) => address,
        });
        let queue = &self.queues[self.hasher.hash_one((host, user)) as usize % QUEUES];
        let position = Arc::clone(queue).acquire_owned().await;
        if !succeeded {
            let delay = common::tasks::spawn("failed_login", async move {
                tokio::time::sleep(FAILURE_DELAY).await;
                drop(position);
            });
            // It fails only when the runtime shuts down.
            let _ = delay.await;
        }
    }
}
