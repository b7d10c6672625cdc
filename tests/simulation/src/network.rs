//! The network, as calls over TCP behave: a call arrives once or not at all, whatever order calls
//! were made in; its answer may be lost; who stops waiting cancels the call, unless the other side
//! does not hear of that either; a node that dies takes its calls with it. Nothing arrives twice,
//! but a request can arrive long after its caller has given up, beside the one that the caller made
//! instead.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use common::error::Report;
use common::simulation::{
    InjectedBug as NodeBug, SimulatedNode, Simulation, as_node, current_node,
};
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use rpc::error::RpcError;
use rpc::worker_api::Answer;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;

use crate::counters::Observer;
use crate::disk::SimulatedDisk;
use crate::injected_bugs::InjectedBug;
use crate::random::RandomSource;
use crate::trace::Trace;

/// Chooses limits by their names.
type IsShrunk = fn(&str) -> bool;

/// Until a caller learns that a connection has broken, at most.
const BROKEN_MS_MAX: u64 = 4_000;
/// The same for a commit or prepare that stalls.
const STALLED_MS_MAX: u64 = 25_000;
/// How long a node that died stays away, at most.
const AWAY_MS_MAX: u64 = 6_000;
const REPLICATED_AWAY_MS_MAX: u64 = 2_500;
/// Items of a stream that are in flight.
const STREAMED_MAX: usize = 2;
/// Between attempts to send an item of a stream over a cut.
const RESEND: Duration = Duration::from_millis(200);

/// Where a node is, through all its lives.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Address {
    Catalog,
    Worker(u32),
    Coordinator(u32),
    /// One with all roles, in a replicated cluster.
    Node(u32),
}

impl Address {
    fn number(self) -> u64 {
        match self {
            Self::Catalog => 0,
            Self::Worker(number) => u64::from(number),
            Self::Coordinator(number) => 100 + u64::from(number),
            Self::Node(number) => 200 + u64::from(number),
        }
    }
}

/// A node that shall be started again.
pub(crate) struct Restart {
    pub(crate) address: Address,
    pub(crate) after: Duration,
}

#[derive(Debug, Default)]
struct Nodes {
    next: u32,
    living: BTreeMap<Address, SimulatedNode>,
    /// Those that can be called.
    serving: BTreeSet<SimulatedNode>,
    tasks: BTreeMap<SimulatedNode, Vec<AbortHandle>>,
    disks: BTreeMap<Address, SimulatedDisk>,
    /// The second of each pair does not hear the first.
    cut: BTreeSet<(Address, Address)>,
    /// Paused nodes, and their tasks that want to run.
    paused: BTreeMap<SimulatedNode, Vec<Waker>>,
    /// For how long the next work on a node's disk hangs.
    hung: BTreeMap<SimulatedNode, Duration>,
    /// The rates of clocks that are not true.
    rates: BTreeMap<SimulatedNode, f64>,
    /// Those whose disk has failed to sync.
    broken: BTreeSet<SimulatedNode>,
    /// See [`Network::take_messages`].
    messages: BTreeMap<Address, u64>,
}

/// The network and the nodes that are on it.
pub(crate) struct Network {
    pub(crate) random: RandomSource,
    pub(crate) trace: Trace,
    pub(crate) observer: Observer,
    bug: Mutex<Option<InjectedBug>>,
    /// In a seed that shrinks the nodes' limits: which of them, and those asked for so far.
    limits: Mutex<Option<(IsShrunk, BTreeMap<&'static str, u64>)>>,
    nodes: Mutex<Nodes>,
    restarts: mpsc::UnboundedSender<Restart>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Network")
    }
}

/// Who calls whom.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) from: Address,
    pub(crate) caller: SimulatedNode,
    pub(crate) to: Address,
}

/// What becomes of a message pair.
struct CallFaults {
    request: Duration,
    is_request_lost: bool,
    answer: Duration,
    is_answer_lost: bool,
    broken: Duration,
    /// Whether the called side hears that the caller has gone.
    is_cancel_heard: bool,
}

impl Network {
    pub(crate) fn new(
        random: RandomSource,
        trace: Trace,
    ) -> (Arc<Self>, mpsc::UnboundedReceiver<Restart>) {
        let (restarts, restarting) = mpsc::unbounded_channel();
        (
            Arc::new(Self {
                random,
                trace,
                observer: Observer::default(),
                bug: Mutex::default(),
                limits: Mutex::default(),
                nodes: Mutex::default(),
                restarts,
            }),
            restarting,
        )
    }

    /// The injected bug, if any.
    pub(crate) fn bug(&self) -> Option<InjectedBug> {
        *self.bug.lock()
    }

    pub(crate) fn set_bug(&self, bug: Option<InjectedBug>) {
        *self.bug.lock() = bug;
    }

    /// From now on, these limits may be lower than usual when a node asks for them.
    pub(crate) fn shrink_limits(&self, is_shrunk: IsShrunk) {
        *self.limits.lock() = Some((is_shrunk, BTreeMap::new()));
    }

    /// Begins a life.
    pub(crate) fn begin_life(&self, address: Address) -> SimulatedNode {
        let mut nodes = self.nodes.lock();
        nodes.next += 1;
        let node = SimulatedNode(nodes.next);
        nodes.living.insert(address, node);
        self.trace.note("begins", [address.number(), u64::from(node.0), 0], || {
            format!("{address:?} as {node:?}")
        });
        node
    }

    /// The disk at an address.
    pub(crate) fn disk(&self, address: Address) -> Option<SimulatedDisk> {
        self.nodes.lock().disks.get(&address).cloned()
    }

    pub(crate) fn add_disk(&self, address: Address, disk: SimulatedDisk) {
        self.nodes.lock().disks.insert(address, disk);
    }

    /// From now on it can be called.
    pub(crate) fn serve(&self, node: SimulatedNode) {
        self.nodes.lock().serving.insert(node);
    }

    /// Whether a life has ended.
    pub(crate) fn is_dead(&self, node: SimulatedNode) -> bool {
        !self.nodes.lock().living.values().any(|living| *living == node)
    }

    /// Who lives there now.
    pub(crate) fn at(&self, address: Address) -> Option<SimulatedNode> {
        self.nodes.lock().living.get(&address).copied()
    }

    /// Whether it can be called.
    pub(crate) fn is_serving(&self, address: Address) -> bool {
        let nodes = self.nodes.lock();
        nodes.living.get(&address).is_some_and(|node| nodes.serving.contains(node))
    }

    /// Ends a life: nothing of it happens any more. It begins another one some time later.
    pub(crate) fn kill(&self, address: Address) {
        let away_ms_max =
            if matches!(address, Address::Node(_)) { REPLICATED_AWAY_MS_MAX } else { AWAY_MS_MAX };
        self.kill_for(
            address,
            self.random.millis(if self.random.permille(300) { 50 } else { away_ms_max }),
        );
    }

    /// Likewise, and the next life begins `after` this time.
    pub(crate) fn kill_for(&self, address: Address, after: Duration) {
        let tasks = {
            let mut nodes = self.nodes.lock();
            let Some(node) = nodes.living.remove(&address) else { return };
            nodes.serving.remove(&node);
            if let Some(disk) = nodes.disks.get(&address) {
                disk.cut_off();
            }
            nodes.tasks.remove(&node).unwrap_or_default()
        };
        self.trace.note("dies", [address.number(), 0, 0], || format!("{address:?}"));
        tasks.iter().for_each(AbortHandle::abort);
        // Nobody listens any more at the very end.
        let _ended = self.restarts.send(Restart { address, after });
    }

    /// Cuts or restores the link between two addresses, in both directions.
    pub(crate) fn cut(&self, a: Address, b: Address, is_cut: bool) {
        self.cut_one_way(a, b, is_cut);
        self.cut_one_way(b, a, is_cut);
    }

    /// Cuts or restores the link from one address to another.
    pub(crate) fn cut_one_way(&self, from: Address, to: Address, is_cut: bool) {
        self.trace.note("cut", [from.number(), to.number(), u64::from(is_cut)], || {
            format!("{from:?} → {to:?} {is_cut}")
        });
        let pair = (from, to);
        let cut = &mut self.nodes.lock().cut;
        if is_cut {
            cut.insert(pair)
        } else {
            cut.remove(&pair)
        };
    }

    /// Restores all links and resumes all paused nodes.
    pub(crate) fn heal(&self) {
        self.nodes.lock().cut.clear();
        self.nodes.lock().hung.clear();
        let paused = std::mem::take(&mut self.nodes.lock().paused);
        paused.into_values().flatten().for_each(Waker::wake);
    }

    /// Whether messages from one address do not reach the other.
    pub(crate) fn is_cut(&self, from: Address, to: Address) -> bool {
        self.nodes.lock().cut.contains(&(from, to))
    }

    /// No task of that life runs until [`Self::heal`]; its clock goes on.
    pub(crate) fn pause(&self, address: Address) {
        self.trace.note("pauses", [address.number(), 0, 0], || format!("{address:?}"));
        if let Some(node) = self.at(address) {
            self.nodes.lock().paused.entry(node).or_default();
        }
    }

    /// Whether a life is paused.
    pub(crate) fn is_paused(&self, node: SimulatedNode) -> bool {
        self.nodes.lock().paused.contains_key(&node)
    }

    /// Ends the pause of one life.
    pub(crate) fn resume(&self, node: SimulatedNode) {
        self.trace.note("resumes", [u64::from(node.0), 0, 0], || format!("{node:?}"));
        let tasks = self.nodes.lock().paused.remove(&node);
        tasks.into_iter().flatten().for_each(Waker::wake);
    }

    /// Makes the next work on a node's disk take so long, while all other work goes on.
    pub(crate) fn hang(&self, node: SimulatedNode, time: Duration) {
        self.trace.note("hangs", [u64::from(node.0), 0, 0], || format!("{node:?} for {time:?}"));
        self.nodes.lock().hung.insert(node, time);
    }

    /// Sets how many seconds the clock of a life counts in a true one.
    pub(crate) fn set_rate(&self, node: SimulatedNode, rate: f64) {
        self.nodes.lock().rates.insert(node, rate);
    }

    /// Notes that a sync of the disk at that address has failed.
    pub(crate) fn note_broken(&self, address: Address) {
        let node = self.at(address);
        self.nodes.lock().broken.extend(node);
    }

    /// Whether a life has no reason to fail: it goes on, and so does its disk.
    pub(crate) fn is_sound(&self, node: SimulatedNode) -> bool {
        !self.is_dead(node) && !self.nodes.lock().broken.contains(&node)
    }

    /// How many messages a node has sent or received since the last call. A call is two: the
    /// request and its answer.
    pub(crate) fn take_messages(&self, address: Address) -> u64 {
        self.nodes.lock().messages.remove(&address).unwrap_or(0)
    }

    fn count_messages(&self, link: Link, count: u64) {
        let messages = &mut self.nodes.lock().messages;
        [link.from, link.to].into_iter().for_each(|end| *messages.entry(end).or_default() += count);
    }

    /// At the called node: the stream that the caller gets for one of this node. It stalls over a
    /// cut, and breaks when this node dies.
    pub(crate) fn stream<T: Send + 'static>(
        self: &Arc<Self>,
        link: Link,
        mut items: BoxStream<'static, Answer<T>>,
    ) -> BoxStream<'static, Answer<T>> {
        let (network, (sender, received)) = (Arc::clone(self), mpsc::channel(STREAMED_MAX));
        common::tasks::spawn("stream", async move {
            loop {
                let item = tokio::select! {
                    biased;
                    () = sender.closed() => return,
                    item = items.next() => item,
                };
                tokio::time::sleep(network.random.delay()).await;
                while network.is_cut(link.to, link.from) {
                    tokio::time::sleep(RESEND).await;
                }
                network.count_messages(link, 1);
                let is_last = item.is_none();
                if sender.send(item).await.is_err() || is_last {
                    return;
                }
            }
        });
        let next = move |received: Option<mpsc::Receiver<Option<Answer<T>>>>| async move {
            let mut received = received?;
            let lost = || RpcError::ConnectionLost {
                peer: format!("{:?}", link.to),
                cause: "connection reset".to_owned(),
            };
            match received.recv().await {
                Some(item) => item.map(|item| (item, Some(received))),
                None => Some((Err(lost().into()), None)),
            }
        };
        futures::stream::unfold(Some(received), next).boxed()
    }

    /// A step at which either side may die.
    fn step(&self, link: Link) {
        let often = self.random.fault_rates().crash_per_million;
        if self.random.per_million(often) {
            self.kill(link.to);
        }
        if self.random.per_million(often / 2) {
            self.kill(link.from);
        }
    }

    fn faults(&self, link: Link, name: &str) -> CallFaults {
        let (random, fault_rates) = (&self.random, self.random.fault_rates());
        let is_cut = self.is_cut(link.from, link.to);
        let (there, back) = if name == "call_catalog" { fault_rates.catalog_ms } else { (0, 0) };
        let is_stalled =
            matches!(name, "commit" | "prepare") && random.permille(fault_rates.stalled_permille);
        let is_dropped =
            name.starts_with("advisory") && random.permille(fault_rates.lost_advisory_permille);
        CallFaults {
            request: random.delay() + Duration::from_millis(there),
            is_request_lost: is_cut || is_dropped || random.permille(fault_rates.lost_permille),
            answer: if name == "prepare" && random.permille(fault_rates.slow_prepare_permille) {
                random.millis(fault_rates.slow_ms_max)
            } else {
                random.delay() + Duration::from_millis(back)
            },
            is_answer_lost: is_stalled || random.permille(fault_rates.lost_permille),
            broken: random.millis(match random.permille(500) {
                _ if is_stalled => STALLED_MS_MAX,
                true => 20,
                false => BROKEN_MS_MAX,
            }),
            is_cancel_heard: !is_cut && !random.permille(fault_rates.lost_permille * 10),
        }
    }

    /// Calls another node: `work` is done there.
    pub(crate) async fn call<T, F, W>(
        self: &Arc<Self>,
        link: Link,
        name: &'static str,
        work: F,
    ) -> Answer<T>
    where
        T: Send + 'static,
        F: FnOnce() -> W + Send + 'static,
        W: Future<Output = Answer<T>> + Send + 'static,
    {
        if self.is_dead(link.caller) {
            // A task that is being ended.
            return std::future::pending().await;
        }
        let numbers = [link.from.number(), link.to.number(), 0];
        self.trace.note(name, numbers, || format!("{:?} → {:?}", link.from, link.to));
        self.count_messages(link, 2);
        let peer = format!("{:?}", link.to);
        let faults = self.faults(link, name);
        let called = self.at(link.to).filter(|_| self.is_serving(link.to));
        let Some(called) =
            called.filter(|_| !(faults.is_request_lost && self.random.permille(300)))
        else {
            tokio::time::sleep(faults.request).await;
            return Err(
                RpcError::NotConnected { peer, cause: "connection refused".to_owned() }.into()
            );
        };
        let (answer, answered) = oneshot::channel();
        let cancelled = CancellationToken::new();
        let _cancel = cancelled.clone().drop_guard();
        let broken = faults.broken;
        let serving =
            Arc::clone(self).serve_call((link, called), name, work, faults, answer, cancelled);
        Self::start(called, "call", serving);
        if let Ok(answer) = answered.await {
            return answer;
        }
        tokio::time::sleep(broken).await;
        Err(RpcError::ConnectionLost { peer, cause: "connection reset".to_owned() }.into())
    }

    async fn serve_call<T, F, W>(
        self: Arc<Self>,
        (link, called): (Link, SimulatedNode),
        name: &'static str,
        work: F,
        faults: CallFaults,
        answer: oneshot::Sender<Answer<T>>,
        cancelled: CancellationToken,
    ) where
        F: FnOnce() -> W,
        W: Future<Output = Answer<T>>,
    {
        tokio::time::sleep(faults.request).await;
        self.step(link);
        if faults.is_request_lost || self.is_dead(called) {
            return;
        }
        let given_up = async {
            cancelled.cancelled().await;
            if !faults.is_cancel_heard {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(self.random.delay()).await;
        };
        let result = tokio::select! {
            biased;
            result = work() => result,
            () = given_up => {
                self.trace.note("cancelled", [link.from.number(), link.to.number(), 0], || {
                    format!("{name} {:?} → {:?}", link.from, link.to)
                });
                return;
            }
        };
        let code = result.as_ref().err().map(|error: &Report| error.sqlstate);
        self.trace.note(
            "answers",
            [link.to.number(), link.from.number(), u64::from(code.is_some())],
            || {
                format!(
                    "{name} {:?} → {:?}{}",
                    link.to,
                    link.from,
                    code.map(|code| format!(": {}", code.as_str())).unwrap_or_default()
                )
            },
        );
        self.step(link);
        tokio::time::sleep(faults.answer).await;
        if !faults.is_answer_lost && !self.is_cut(link.to, link.from) && !self.is_dead(called) {
            // Who has stopped waiting needs no answer.
            let _gone = answer.send(result);
        }
    }

    /// Starts a task of a node.
    pub(crate) fn start(
        node: SimulatedNode,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        as_node(Some(node), || common::tasks::spawn(name, work));
    }

    fn note_task(&self, node: Option<SimulatedNode>, task: AbortHandle) {
        let Some(node) = node else { return };
        let mut nodes = self.nodes.lock();
        if !nodes.living.values().any(|living| *living == node) {
            drop(nodes);
            task.abort();
            return;
        }
        let tasks = nodes.tasks.entry(node).or_default();
        if tasks.len() >= 64 && tasks.len().is_power_of_two() {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(task);
    }
}

/// The network as [`common::simulation`] sees it.
pub(crate) struct Hooks(pub(crate) Arc<Network>);

impl Simulation for Hooks {
    fn started(&self, node: Option<SimulatedNode>, task: AbortHandle) {
        self.0.note_task(node, task);
    }

    fn blocking_time(&self) -> Duration {
        let rates = self.0.random.fault_rates();
        let hung = current_node().and_then(|node| self.0.nodes.lock().hung.remove(&node));
        Duration::from_millis(rates.sync_ms)
            + self.0.random.millis(rates.disk_ms_max)
            + hung.unwrap_or_default()
    }

    fn preempted(&self) {
        self.0.observer.observe();
    }

    fn has_bug(&self, bug: NodeBug) -> bool {
        let injected = match bug {
            NodeBug::CommitVisibleInPart => InjectedBug::CommitVisibleInPart,
            NodeBug::FailedSyncAborts => InjectedBug::FailedSyncAborts,
            NodeBug::EarlyLockReadsOldRow => InjectedBug::EarlyLockReadsOldRow,
            NodeBug::LeaseNeverExpires => InjectedBug::LeaseNeverExpires,
            NodeBug::LeaderServesEarly => InjectedBug::LeaderServesEarly,
            NodeBug::VotesAfterRestart => InjectedBug::VotesAfterRestart,
            NodeBug::CommitWaitSkipped => InjectedBug::CommitWaitSkipped,
            NodeBug::LocksUnconfirmed => InjectedBug::LocksUnconfirmed,
            NodeBug::ForgottenAborts => InjectedBug::ForgottenAborts,
            NodeBug::AdvisoryLocksUnreported => InjectedBug::AdvisoryLocksUnreported,
            NodeBug::DeletionRemovedEarly => InjectedBug::DeletionRemovedEarly,
        };
        self.0.bug() == Some(injected)
    }

    fn is_paused(&self, node: SimulatedNode, task: &Waker) -> bool {
        self.0.nodes.lock().paused.get_mut(&node).map(|tasks| tasks.push(task.clone())).is_some()
    }

    fn clock_rate(&self, node: SimulatedNode) -> f64 {
        self.0.nodes.lock().rates.get(&node).copied().unwrap_or(1.0)
    }

    fn limit(&self, name: &'static str, least: u64, usual: u64) -> u64 {
        let (mut limits, random) = (self.0.limits.lock(), &self.0.random);
        let Some((_, limits)) = limits.as_mut().filter(|(is_shrunk, _)| is_shrunk(name)) else {
            return usual;
        };
        *limits.entry(name).or_insert_with(|| {
            // Half of the choices are near the least value, which a uniform one would rarely be.
            let most = *random.pick(&[least, 4 * least, usual, u64::MAX]);
            let chosen = usual.min(least + random.below(most - least));
            self.0.trace.note("limit", [chosen, 0, 0], || format!("{name}: {chosen}"));
            chosen
        })
    }
}
