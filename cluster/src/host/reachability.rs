//! Whether this node reaches the catalog, and whether other nodes reach it.
//!
//! A node that comes to a new address registers only after another has called it back there, so it
//! gets no copy and no group while it cannot be called. Later it asks for such a call whenever
//! nobody has called it for a while. Without calls, or without the catalog's timestamps, its
//! leaders cannot commit, and give way (`replication::Replica::obstacle`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catalog::objects::WorkerState;
use common::error::Report;
use common::ids::WorkerId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use replication::BLOCKED;
use rpc::beat::{BEAT, beat};
use rpc::error::{RpcError, is_unknown_call};
use rpc::host_api::{NOT_CALLED_BACK, PeerCall};
use rpc::identity::RunId;
use rpc::worker_api::Answer;

use super::Host;
use crate::view::View;

/// So many nodes are asked to call back. One that succeeds is enough.
const WITNESSES_MAX: usize = 3;
/// How long a call back may take at the start, when it needs a new connection, and later.
const FIRST_CALL_WAIT: Duration = Duration::from_secs(5);
const CALL_WAIT: Duration = Duration::from_secs(1);
/// Between the attempts at the start.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// A node asks for a call after so many beats without one.
const QUIET_BEATS: u32 = 5;
/// It asks the catalog for a timestamp if no other call has been answered for this long.
const QUIET_CATALOG: Duration = Duration::from_secs(1);

/// What a host knows of the calls that it gets.
#[derive(Debug)]
pub(super) struct Reachability {
    /// Tells this process from any other that may be at its address.
    run: RunId,
    /// Whether another node has called since the last look.
    was_called: AtomicBool,
}

/// What the other nodes say of this one's address.
enum Verdict {
    Called,
    /// With the error of their call.
    NotCalled(String),
    /// There is no other node, or one is of a release that calls nobody back.
    NoWitness,
    NoAnswer,
}

impl Reachability {
    pub(super) fn new() -> Self {
        Self { run: RunId::random(), was_called: AtomicBool::new(false) }
    }

    pub(super) fn note_call(&self) {
        self.was_called.store(true, Ordering::Relaxed);
    }

    /// See [`PeerCall::Identify`].
    pub(super) fn identify(&self, run: RunId) -> Answer<()> {
        if run == self.run {
            return Ok(());
        }
        Err(RpcError::Misaddressed("another node answers at that address".to_owned()).into())
    }
}

impl Host {
    /// See [`PeerCall::CallBack`].
    pub(super) async fn call_back(&self, address: &str, run: RunId, wait: Duration) -> Answer<()> {
        if run == self.reachability.run {
            return Err(RpcError::Misaddressed("is the caller itself".to_owned()).into());
        }
        let call =
            async { self.around.transport.host(address)?.peer(PeerCall::Identify(run)).await };
        let cause = match tokio::time::timeout(wait.min(FIRST_CALL_WAIT), call).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error.into_fields().message,
            Err(_) => format!("{address} does not answer"),
        };
        Err(Report::new(NOT_CALLED_BACK, cause))
    }

    /// Waits until another node has called this one, unless the catalog has its address already.
    /// A new node has no id.
    pub(super) async fn await_call_back(&self, view: &View, id: Option<WorkerId>) {
        let address = &self.options.address;
        let listed = id.and_then(|id| Some(view.cache.current().worker(id)?.address.clone()));
        if address.is_empty() || listed.as_ref() == Some(address) {
            return;
        }
        let mut logged = String::new();
        loop {
            let cause = match self.ask_for_call(view, FIRST_CALL_WAIT).await {
                Verdict::NotCalled(cause) => cause,
                Verdict::NoAnswer if id.is_none() => "no node answers".to_owned(),
                // A node that has moved may be the first one to come back.
                Verdict::Called | Verdict::NoWitness | Verdict::NoAnswer => return,
            };
            if cause != logged {
                tracing::warn!(
                    %address,
                    %cause,
                    "waiting until the other nodes can call this one: check --advertise"
                );
                logged = cause;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks the catalog's leader and some other nodes to call this one.
    async fn ask_for_call(&self, view: &View, wait: Duration) -> Verdict {
        let (own, state) = (self.own_address(), view.cache.current());
        let running = state.hosts().filter(|worker| worker.state == WorkerState::Up);
        let listed = running.map(|worker| worker.address.clone());
        let mut witnesses = Vec::new();
        for address in view.route.0.leader_address().into_iter().chain(listed) {
            let is_other = !address.is_empty() && address != own && !witnesses.contains(&address);
            if is_other && witnesses.len() < WITNESSES_MAX {
                witnesses.push(address);
            }
        }
        let call = &PeerCall::CallBack {
            address: own.to_owned(),
            run: self.reachability.run,
            wait_ms: wait.as_millis() as u64,
        };
        let ask = |address: String| async move {
            let asked = async { self.around.transport.host(&address)?.peer(call.clone()).await };
            tokio::time::timeout(2 * wait, asked).await.ok()
        };
        let mut verdict = if witnesses.is_empty() { Verdict::NoWitness } else { Verdict::NoAnswer };
        let mut answers: FuturesUnordered<_> = witnesses.into_iter().map(ask).collect();
        while let Some(answer) = answers.next().await {
            match answer {
                Some(Ok(_)) => return Verdict::Called,
                Some(Err(error)) if error.sqlstate == NOT_CALLED_BACK => {
                    verdict = Verdict::NotCalled(error.into_fields().message);
                }
                Some(Err(error))
                    if is_unknown_call(&error) && matches!(verdict, Verdict::NoAnswer) =>
                {
                    verdict = Verdict::NoWitness;
                }
                Some(Err(_)) | None => {}
            }
        }
        verdict
    }

    /// Keeps the replicas informed of both, until the host stops.
    pub(super) async fn watch_links(self: Arc<Self>, view: View) {
        let watched = futures::future::join3(
            self.watch_callers(&view),
            self.watch_catalog_link(&view),
            self.probe_catalog(&view),
        );
        self.stop_tasks.run_until_cancelled(Box::pin(watched)).await;
    }

    async fn watch_callers(&self, view: &View) -> ! {
        let mut quiet_beats = 0;
        loop {
            beat(BEAT).await;
            let was_called = self.reachability.was_called.swap(false, Ordering::Relaxed);
            quiet_beats = if was_called { 0 } else { quiet_beats + 1 };
            let mut cause = None;
            if quiet_beats >= QUIET_BEATS {
                quiet_beats = 0;
                if self.has_fellow_replicas()
                    && let Verdict::NotCalled(error) = self.ask_for_call(view, CALL_WAIT).await
                {
                    cause = Some(error);
                }
            }
            if quiet_beats == 0 {
                self.store().note_isolation(|isolation| isolation.not_callable = cause);
            }
        }
    }

    async fn watch_catalog_link(&self, view: &View) -> ! {
        loop {
            beat(BEAT).await;
            let lacks_catalog = view.route.0.silence() > BLOCKED;
            self.store().note_isolation(|isolation| isolation.lacks_catalog = lacks_catalog);
        }
    }

    /// Makes sure that the catalog is not silent for lack of calls.
    async fn probe_catalog(&self, view: &View) -> ! {
        loop {
            beat(BEAT).await;
            if view.route.0.silence() > QUIET_CATALOG && self.has_fellow_replicas() {
                // The route notes the outcome.
                _ = tokio::time::timeout(BLOCKED, view.catalog().timestamps(1)).await;
            }
        }
    }

    /// Whether any of its groups has a copy elsewhere.
    fn has_fellow_replicas(&self) -> bool {
        self.replicas_running().iter().any(|replica| replica.peers().len() > 1)
    }
}
