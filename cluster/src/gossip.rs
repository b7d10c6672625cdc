//! Health and load travel between the nodes by gossip (SWIM, from `foca`), over the same
//! authenticated connections as all calls.
//!
//! Each node reports its load, and which of its peers answer late. From these [`reports`] all nodes
//! come to the same conclusion about which nodes are slow, without the catalog. A slow node gives
//! its leaderships away ([`crate::steering`]); gossip never moves data.

mod reports;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::WorkerId;
use foca::{AccumulatingRuntime, Config, Foca, Identity, PostcardCodec};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rpc::host_api::PeerCall;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::reports::{Delays, NodeReport, Reports};
use crate::context::Context;

/// Between two reports, and between the library's probes.
const ROUND: Duration = Duration::from_secs(2);
/// Between two reports after a peer has become late or has recovered, so that the conclusion comes
/// soon.
const QUICK_ROUND: Duration = Duration::from_millis(200);
/// So many of those follow the last reason for one.
const QUICK_ROUNDS: u32 = 5;
/// The size of cluster for which the library chooses its numbers of repetitions.
const NODES: NonZeroU32 = NonZeroU32::new(64).expect("it is not zero");
/// A message that is not delivered in this time is lost, and so is one beyond so many that are on
/// their way.
const DELIVERY_LIMIT: Duration = Duration::from_secs(2);
const DELIVERIES_MAX: usize = 256;

/// One run of a node. A member that others have declared down comes back as the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Member {
    worker: WorkerId,
    run: i64,
}

impl Identity for Member {
    type Addr = WorkerId;

    fn renew(&self) -> Option<Self> {
        Some(Self { run: self.run + 1, ..*self })
    }

    fn addr(&self) -> WorkerId {
        self.worker
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.run > other.run
    }
}

/// This node's part.
struct Gossip {
    context: Arc<Context>,
    foca: Foca<Member, PostcardCodec, StdRng, Reports>,
    /// What the library wants done.
    wanted: AccumulatingRuntime<Member>,
    reports: Reports,
    rounds: usize,
    quick_rounds: u32,
    delays: Delays,
}

/// Takes part in gossip until it is dropped; `load` measures this node's.
pub(crate) async fn run(
    context: Arc<Context>,
    mut inbox: mpsc::Receiver<Bytes>,
    load: impl Fn() -> f64,
) {
    let (own, reports) = (
        Member { worker: context.peer.worker, run: first_run(&context).await },
        Reports::default(),
    );
    let config = Config { periodic_gossip: None, probe_period: ROUND, ..Config::new_lan(NODES) };
    let foca =
        Foca::with_custom_broadcast(own, config, rand::make_rng(), PostcardCodec, reports.clone());
    let mut gossip = Gossip {
        context,
        foca,
        wanted: AccumulatingRuntime::new(),
        reports,
        rounds: 0,
        quick_rounds: QUICK_ROUNDS,
        delays: Delays::default(),
    };
    let (mut timers, mut deliveries, mut last_round) =
        (FuturesUnordered::new(), FuturesUnordered::new(), Instant::now());
    loop {
        let pause = if gossip.quick_rounds > 0 { QUICK_ROUND } else { ROUND };
        let done = tokio::select! {
            Some(message) = inbox.recv() => gossip.foca.handle_data(&message, &mut gossip.wanted),
            Some(timer) = timers.next() => gossip.foca.handle_timer(timer, &mut gossip.wanted),
            () = rpc::beat::beat_after(pause, last_round) => {
                last_round = Instant::now();
                gossip.round(load())
            }
            Some(delivered) = deliveries.next() => {
                if Option::is_some_and(delivered, |(peer, took)| gossip.delays.note(peer, took)) {
                    gossip.quick_rounds = QUICK_ROUNDS;
                }
                Ok(())
            }
        };
        if let Err(error) = done {
            tracing::debug!(%error, "a step of gossip has failed");
        }
        while let Some((to, message)) = gossip.wanted.to_send() {
            if deliveries.len() < DELIVERIES_MAX {
                deliveries.push(deliver(Arc::clone(&gossip.context), to.worker, message));
            }
        }
        while let Some((after, timer)) = gossip.wanted.to_schedule() {
            timers.push(async move {
                tokio::time::sleep(after).await;
                timer
            });
        }
        while gossip.wanted.to_notify().is_some() {}
    }
}

/// A number above that of each earlier run of this node. It is a timestamp of the oracle, which
/// never goes back, whatever the clocks do. That is also above the microseconds by which nodes of
/// protocol 5 number their runs.
async fn first_run(context: &Context) -> i64 {
    loop {
        match context.view.catalog().timestamps(1).await {
            Ok(now) => return now.0.cast_signed(),
            Err(error) => tracing::debug!(%error, "gossip waits for the catalog"),
        }
        tokio::time::sleep(ROUND).await;
    }
}

impl Gossip {
    /// Reports, publishes what was heard, and greets one of the catalog's nodes of which nothing
    /// was.
    fn round(&mut self, load: f64) -> Result<(), foca::Error> {
        (self.rounds, self.quick_rounds) = (self.rounds + 1, self.quick_rounds.saturating_sub(1));
        let member = *self.foca.identity();
        let alive: Vec<Member> =
            self.foca.iter_members().map(|other| *other.id()).chain([member]).collect();
        let report = NodeReport {
            member,
            number: self.rounds as u64,
            load: load.round() as u64,
            late: self.delays.late(&alive),
        };
        self.foca
            .add_broadcast(&rmp_serde::to_vec(&report).expect("plain data always serialises"))?;
        self.context.view.rumours.store(Arc::new(self.reports.rumours(&alive)));
        let state = self.context.view.cache.current();
        let listed = state
            .hosts()
            .filter(|worker| !worker.is_removed && !worker.address.is_empty())
            .map(|worker| worker.id);
        let unheard: Vec<WorkerId> =
            listed.filter(|id| alive.iter().all(|member| member.worker != *id)).collect();
        if let Some(at) = self.rounds.checked_rem(unheard.len()) {
            // An announcement reaches any run.
            self.foca.announce(Member { worker: unheard[at], run: 0 }, &mut self.wanted)?;
        }
        self.foca.gossip(&mut self.wanted)
    }
}

/// How long it has taken, if it has arrived.
async fn deliver(
    context: Arc<Context>,
    to: WorkerId,
    message: Bytes,
) -> Option<(WorkerId, Duration)> {
    let host = context.transport.host(&context.view.cache.current().worker(to)?.address).ok()?;
    let began = Instant::now();
    tokio::time::timeout(DELIVERY_LIMIT, host.peer(PeerCall::Gossip(message))).await.ok()?.ok()?;
    Some((to, began.elapsed()))
}
