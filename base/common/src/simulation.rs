//! Hooks by which a deterministic simulation replaces threads.
//!
//! A simulation runs a whole cluster on one thread, from one seed. Once it has [`install`]ed itself
//! on its thread, everything that runs on threads otherwise (work that blocks, the log's writer,
//! checkpoints) becomes a task there, and every task belongs to the [`SimulatedNode`] that was at
//! work when it was started, so that a crash can end all tasks of a node at once. Anywhere else
//! this module costs a look at a thread-local flag.

use std::cell::{Cell, OnceCell};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use tokio::task::AbortHandle;

/// A process of the simulated cluster: another number for each life.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SimulatedNode(pub u32);

/// The simulation of this thread.
pub trait Simulation {
    /// A task was started by a node (`None`: by the simulation itself).
    fn started(&self, node: Option<SimulatedNode>, task: AbortHandle);
    /// How long the next work that blocks takes.
    fn blocking_time(&self) -> Duration;
    /// The node at work has reached a [`preemption_point`].
    fn preempted(&self);
    /// Whether this bug is injected.
    fn has_bug(&self, bug: InjectedBug) -> bool;
    /// Whether a node is paused. If so, the task is woken when the node goes on.
    fn is_paused(&self, node: SimulatedNode, task: &Waker) -> bool;
    /// How many seconds a node's clock counts in a true one.
    fn clock_rate(&self, node: SimulatedNode) -> f64;
    /// The value of the limit of that name in this run, from `least` to `usual`.
    fn limit(&self, name: &'static str, least: u64, usual: u64) -> u64;
}

/// A safeguard inside a node that a simulation can take out, to show that it notices.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// Reads of the newest state see whatever has been applied so far.
    CommitVisibleInPart,
    /// A commit whose log sync has failed counts as aborted.
    FailedSyncAborts,
    /// A writer that gets a lock early reads the stored row, not that of the commit before it.
    EarlyLockReadsOldRow,
    /// A leader serves without a majority's answers.
    LeaseNeverExpires,
    /// A new leader serves before it has applied what its predecessors had committed.
    LeaderServesEarly,
    /// A replica that has just started grants votes, whatever it had promised before.
    VotesAfterRestart,
    /// A commit takes effect before the oracle has passed its timestamp.
    CommitWaitSkipped,
    /// A transaction that has written no rows commits whether or not it still has its locks.
    LocksUnconfirmed,
    /// A group reports a commit that it has forgotten as an abort.
    ForgottenAborts,
    /// A coordinator reports which sessions live, but not which advisory locks they hold.
    AdvisoryLocksUnreported,
    /// A flush or a merge removes a deletion although another run has the row that it hides.
    DeletionRemovedEarly,
}

thread_local! {
    static SIMULATION: OnceCell<Rc<dyn Simulation>> = const { OnceCell::new() };
    static NODE: Cell<Option<SimulatedNode>> = const { Cell::new(None) };
}

/// Makes this thread a simulation's, for good. Answers whether it was none before.
pub fn install(simulation: Rc<dyn Simulation>) -> bool {
    SIMULATION.with(|slot| slot.set(simulation)).is_ok()
}

/// Whether this thread is a simulation's.
pub fn is_active() -> bool {
    SIMULATION.with(|slot| slot.get().is_some())
}

/// The node that is at work.
pub fn current_node() -> Option<SimulatedNode> {
    NODE.get()
}

/// Does something as a node.
pub fn as_node<T>(node: Option<SimulatedNode>, work: impl FnOnce() -> T) -> T {
    let before = NODE.replace(node);
    let done = work();
    NODE.set(before);
    done
}

/// Runs a future as the work of a node.
pub async fn in_node<F: Future>(node: Option<SimulatedNode>, future: F) -> F::Output {
    let mut future = pin!(future);
    let is_paused = |task: &Waker| {
        SIMULATION
            .with(|slot| slot.get().zip(node).is_some_and(|(it, node)| it.is_paused(node, task)))
    };
    poll_fn(|context| {
        if is_paused(context.waker()) {
            Poll::Pending
        } else {
            as_node(node, || future.as_mut().poll(context))
        }
    })
    .await
}

/// The rate of the clock of the node at work; `None` outside of a simulation.
pub fn clock_rate() -> Option<f64> {
    SIMULATION.with(|slot| Some(slot.get()?.clock_rate(current_node()?)))
}

/// The time that work takes which blocks. No time outside of a simulation, where it passes by
/// itself.
pub async fn blocking_time() {
    let time = SIMULATION.with(|slot| slot.get().map(|simulation| simulation.blocking_time()));
    if let Some(time) = time.filter(|time| !time.is_zero()) {
        tokio::time::sleep(time).await;
    }
}

/// Marks a point in the middle of a change that other threads can observe. A simulation has no
/// other threads, and runs its readers here.
pub fn preemption_point() {
    SIMULATION.with(|slot| slot.get().map(|simulation| simulation.preempted()));
}

/// Whether a simulation has injected this bug; never outside of one.
pub fn has_bug(bug: InjectedBug) -> bool {
    SIMULATION.with(|slot| slot.get().is_some_and(|simulation| simulation.has_bug(bug)))
}

/// The limit `usual`. A simulation may choose a lower one, down to `least`, so that a short run
/// reaches it. Correctness must not depend on the choice.
pub fn shrunk(name: &'static str, least: u64, usual: u64) -> u64 {
    SIMULATION.with(|slot| slot.get().map_or(usual, |it| it.limit(name, least, usual)))
}

/// The same for a timeout, in whole milliseconds.
pub fn shrunk_time(name: &'static str, least_ms: u64, usual: Duration) -> Duration {
    let usual_ms = u64::try_from(usual.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(shrunk(name, least_ms, usual_ms))
}

pub(crate) fn note_started(node: Option<SimulatedNode>, task: AbortHandle) {
    if let Some(simulation) = SIMULATION.with(|slot| slot.get().map(Rc::clone)) {
        simulation.started(node, task);
    }
}
