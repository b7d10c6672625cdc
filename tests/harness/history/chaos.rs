//! Fault injection while histories are recorded: processes are killed and started again, or
//! paused for a while; some are started so that they die by themselves at a step of commit.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::partita::Cluster;
use crate::process::Signal;
use crate::wait;

/// What may happen.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Between two events.
    pub calm: std::ops::Range<u64>,
    /// How long a killed process stays away.
    pub away: std::ops::Range<u64>,
    /// The length of a pause.
    pub paused: std::ops::Range<u64>,
    /// The length of a long pause, which exceeds all timeouts; one pause in eight is long.
    pub paused_long: std::ops::Range<u64>,
}

impl Plan {
    /// For a minute's run.
    pub const SHORT: Self =
        Self { calm: 100..1_500, away: 0..800, paused: 100..2_000, paused_long: 11_000..12_000 };
    /// For a long run.
    pub const LONG: Self =
        Self { calm: 50..4_000, away: 0..3_000, paused: 50..5_000, paused_long: 11_000..25_000 };
}

/// One of a cluster's processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Node {
    Catalog,
    Worker(usize),
    Coordinator(usize),
}

/// Steps at which a process can be made to crash, see `common::fail_point`.
const WORKER_STEPS: [&str; 6] = [
    "worker.before_vote",
    "worker.voted",
    "worker.before_decision",
    "worker.decided",
    "worker.before_commit",
    "worker.committed",
];
const COORDINATOR_STEPS: [&str; 4] =
    ["coordinator.before_votes", "coordinator.vote", "coordinator.voted", "coordinator.decided"];
/// It dies one of the first times that it gets there.
const TIMES_MAX: u32 = 40;

/// Lets things happen until `length` is over; all processes run at the end. Answers what happened.
pub fn disturb(
    cluster: &mut Cluster,
    plan: &Plan,
    random: &mut StdRng,
    goes_on: impl Fn() -> bool,
) -> Vec<String> {
    let mut events = Vec::new();
    // Who may still die by itself.
    let mut armed: Vec<Node> = Vec::new();
    loop {
        pass(random.random_range(plan.calm.clone()));
        let is_over = !goes_on();
        revive(cluster, &mut events);
        if is_over {
            armed.into_iter().for_each(|node| restart(cluster, node, None));
            return events;
        }
        let node = match random.random_range(0..10) {
            0 => Node::Catalog,
            1..7 => Node::Worker(random.random_range(0..cluster.workers.len())),
            _ => Node::Coordinator(random.random_range(0..cluster.coordinators.len())),
        };
        if random.random_bool(0.5) {
            process(cluster, node).kill();
            let away = random.random_range(plan.away.clone());
            events.push(format!("{node:?} was killed, and away for {away} ms"));
            pass(away);
            let step = die_at(node, random);
            events.extend(step.iter().map(|step| format!("{node:?} is to die at {step}")));
            armed.retain(|other| *other != node);
            armed.extend(step.iter().map(|_| node));
            restart(cluster, node, step.as_deref());
        } else {
            let range = if random.random_bool(0.125) { &plan.paused_long } else { &plan.paused };
            let paused = random.random_range(range.clone());
            process(cluster, node).signal(Signal::Stop);
            events.push(format!("{node:?} was paused for {paused} ms"));
            pass(paused);
            process(cluster, node).signal(Signal::Continue);
        }
    }
}

fn process(cluster: &mut Cluster, node: Node) -> &mut crate::process::Process {
    match node {
        Node::Catalog => &mut cluster.catalog,
        Node::Worker(at) => &mut cluster.workers[at].process,
        Node::Coordinator(at) => &mut cluster.coordinators[at].process,
    }
}

/// Starts what has died by itself.
fn revive(cluster: &mut Cluster, events: &mut Vec<String>) {
    let workers = (0..cluster.workers.len()).map(Node::Worker);
    let nodes: Vec<Node> =
        workers.chain((0..cluster.coordinators.len()).map(Node::Coordinator)).collect();
    for node in nodes {
        if !process(cluster, node).is_running() {
            events.push(format!("{node:?} has died"));
            restart(cluster, node, None);
        }
    }
}

/// Where a process that starts shall die, if it shall.
fn die_at(node: Node, random: &mut StdRng) -> Option<String> {
    let steps: &[&str] = match node {
        Node::Catalog => return None,
        Node::Worker(_) => &WORKER_STEPS,
        Node::Coordinator(_) => &COORDINATOR_STEPS,
    };
    let step = steps[random.random_range(0..steps.len())];
    random.random_bool(0.4).then(|| format!("{step}:{}", random.random_range(1..=TIMES_MAX)))
}

fn restart(cluster: &mut Cluster, node: Node, die_at: Option<&str>) {
    let environment: Vec<(&str, &str)> =
        die_at.iter().map(|step| ("PARTITA_FAIL_POINT", *step)).collect();
    let started = match node {
        Node::Catalog => cluster.restart_catalog(),
        Node::Worker(at) => cluster.restart_worker_with(at, &environment),
        Node::Coordinator(at) => cluster.restart_coordinator_with(at, &environment),
    };
    // One may die so early that it does not get ready.
    if let Err(error) = started {
        assert!(die_at.is_some(), "{node:?} does not come back: {error}\n{}", cluster.log_end());
    }
}

fn pass(milliseconds: u64) {
    _ = wait::until(Duration::from_millis(milliseconds), || None::<()>);
}
