//! Clients that repeat a transaction while something happens to the cluster.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tests::client::{Client, ClientError};
use tests::wait;

use super::SOON;

/// Between a client's transactions, so that the nodes keep their share of a small machine.
const PAUSE: Duration = Duration::from_millis(5);

/// What one client has seen. It ends at its first error.
#[derive(Debug)]
pub(crate) struct Tally {
    pub(crate) acknowledged: u64,
    pub(crate) error: Option<ClientError>,
}

/// Clients that are running.
pub(crate) struct Load {
    /// `u64::MAX` for a client that has ended.
    acknowledged: Vec<AtomicU64>,
    is_over: AtomicBool,
}

impl Load {
    /// Waits until each client that has not failed has had a transaction acknowledged that began
    /// after this call.
    pub(crate) fn await_progress(&self) {
        let targets: Vec<u64> = self
            .acknowledged
            .iter()
            .map(|count| count.load(Ordering::SeqCst).saturating_add(2))
            .collect();
        let is_reached = || {
            self.acknowledged
                .iter()
                .zip(&targets)
                .all(|(count, target)| count.load(Ordering::SeqCst) >= *target)
        };
        assert!(
            wait::until(SOON, || is_reached().then_some(())).is_some(),
            "the clients do not commit"
        );
    }
}

/// Ends the clients, also when the test fails.
struct StopGuard<'a>(&'a Load);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::SeqCst);
    }
}

/// Runs `transaction` on each client, with the client's index, from before `scenario` until after
/// it.
pub(crate) fn under_load(
    clients: Vec<Client>,
    transaction: impl Fn(&mut Client, usize) -> Result<(), ClientError> + Sync,
    scenario: impl FnOnce(&Load),
) -> Vec<Tally> {
    let load = Load {
        acknowledged: clients.iter().map(|_| AtomicU64::new(0)).collect(),
        is_over: AtomicBool::new(false),
    };
    let repeat = |at: usize, mut client: Client| {
        let mut tally = Tally { acknowledged: 0, error: None };
        while tally.error.is_none() && !load.is_over.load(Ordering::SeqCst) {
            tally.error = transaction(&mut client, at).err();
            tally.acknowledged += u64::from(tally.error.is_none());
            load.acknowledged[at].store(tally.acknowledged, Ordering::SeqCst);
            wait::pass(PAUSE);
        }
        load.acknowledged[at].store(u64::MAX, Ordering::SeqCst);
        tally
    };
    std::thread::scope(|scope| {
        let ending = StopGuard(&load);
        let threads: Vec<_> = clients
            .into_iter()
            .enumerate()
            .map(|(at, client)| scope.spawn(move || repeat(at, client)))
            .collect();
        load.await_progress();
        scenario(&load);
        load.await_progress();
        drop(ending);
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}
