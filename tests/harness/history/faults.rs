//! Fault injection on three replicated nodes while histories are recorded: one fault at a time,
//! each kind in turn, and how long a client of another node waits for its next commit.

use std::fmt;
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::client::{Address, Client, ClientError};
use crate::nodes::Nodes;
use crate::nodes::network::Cut;
use crate::process::Signal;
use crate::wait;

/// How many nodes there are.
pub const NODES: usize = 3;
/// Writes to every group, and needs the catalog for its timestamps.
const PROBE: &str = "UPDATE probe SET n = n + 1";
/// How long a failover may take on a machine that does much else.
const FAILOVER_LIMIT: Duration = Duration::from_secs(40);
/// How long a commit is waited for where none is promised.
const PATIENCE: Duration = Duration::from_secs(3);
/// In milliseconds: how long a fault goes on after the failover, and how long all is well between
/// two faults.
const LASTING: std::ops::Range<u64> = 100..1_500;
const CALM: std::ops::Range<u64> = 200..1_500;

/// What happens to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    Killed,
    Paused,
    /// SIGTERM.
    Stopped,
    /// No packet passes between it and the others.
    Isolated,
    /// Its packets arrive, and those of the others do not.
    Deaf,
    /// It answers calls, and its own do not arrive.
    CannotCall,
    /// Its calls are answered, and it gets none.
    CannotBeCalled,
    /// No packet passes between it and one other node.
    LinkDown,
}

impl Fault {
    /// Those that need no [`crate::nodes::network`].
    pub const OF_PROCESSES: [Self; 3] = [Self::Killed, Self::Paused, Self::Stopped];
    /// The others.
    pub const OF_NETWORKS: [Self; 5] =
        [Self::Isolated, Self::Deaf, Self::CannotCall, Self::CannotBeCalled, Self::LinkDown];

    /// Whether the clients of other nodes must commit again while it lasts. A node that still
    /// reaches a majority keeps what it leads.
    fn fails_over(self) -> bool {
        !matches!(self, Self::CannotBeCalled | Self::LinkDown)
    }
}

/// A fault that has happened.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub fault: Fault,
    pub node: usize,
    pub led_catalog: bool,
    /// From the fault until a client of another node had committed in every group; `None` if it did
    /// not while the fault lasted.
    pub failover: Option<Duration>,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?}, node {}{}: ",
            self.fault,
            self.node,
            if self.led_catalog { " (the catalog's leader)" } else { "" }
        )?;
        match self.failover {
            Some(time) => write!(f, "the next commit after {} ms", time.as_millis()),
            None => f.write_str("no commit while it lasted"),
        }
    }
}

/// Lets each of the faults happen in a random order, again and again for as long as it `goes_on`,
/// and at least once. The cluster is healthy at the end.
pub fn disturb(
    nodes: &mut Nodes,
    faults: &[Fault],
    random: &mut StdRng,
    goes_on: impl Fn() -> bool,
    mut report: impl FnMut(Event),
) {
    let table = "CREATE TABLE probe (id int PRIMARY KEY, n int) WITH (partitions = 6); INSERT \
                 INTO probe SELECT generate_series(1, 30), 0";
    assert!(
        wait::until(FAILOVER_LIMIT, || nodes.client(0).execute(table).ok()).is_some(),
        "{table} keeps failing"
    );
    let mut faults = faults.to_vec();
    for round in 0.. {
        faults.shuffle(random);
        for fault in &faults {
            if round > 0 && !goes_on() {
                return;
            }
            wait::pass(Duration::from_millis(random.random_range(CALM)));
            let leader = nodes.leader(0);
            let node = if random.random_bool(0.4) { leader } else { random.random_range(0..NODES) };
            let failover =
                inflict(nodes, *fault, node, Duration::from_millis(random.random_range(LASTING)));
            let event = Event { fault: *fault, node, led_catalog: node == leader, failover };
            report(event);
            assert!(failover.is_some() || !fault.fails_over(), "{event}");
            nodes.await_health();
        }
    }
}

/// Begins a fault, measures the failover, and ends the fault.
fn inflict(nodes: &mut Nodes, fault: Fault, node: usize, lasting: Duration) -> Option<Duration> {
    let [observer, third] = [1, 2].map(|step| (node + step) % NODES);
    let (address, client) =
        (nodes.address(observer).clone(), Client::connect(nodes.address(observer)).ok());
    let cut = |links: &[(usize, usize)], cut| {
        links.iter().for_each(|(from, to)| nodes.network().unwrap().cut(*from, *to, cut))
    };
    let (outward, inward) = ([(node, observer), (node, third)], [(observer, node), (third, node)]);
    match fault {
        Fault::Isolated => cut(&[outward, inward].concat(), Cut::Packets),
        Fault::Deaf => cut(&inward, Cut::Packets),
        Fault::CannotCall => cut(&outward, Cut::Calls),
        Fault::CannotBeCalled => cut(&inward, Cut::Calls),
        Fault::LinkDown => cut(&[(node, third), (third, node)], Cut::Packets),
        Fault::Killed => nodes.kill(node),
        Fault::Paused => nodes.process(node).signal(Signal::Stop),
        Fault::Stopped => nodes.stop(node),
    }
    let failover =
        next_commit(&address, client, if fault.fails_over() { FAILOVER_LIMIT } else { PATIENCE });
    wait::pass(lasting);
    match fault {
        Fault::Killed | Fault::Stopped => nodes.start(node),
        Fault::Paused => nodes.process(node).signal(Signal::Continue),
        Fault::Isolated
        | Fault::Deaf
        | Fault::CannotCall
        | Fault::CannotBeCalled
        | Fault::LinkDown => nodes.network().unwrap().heal(),
    }
    failover
}

fn next_commit(address: &Address, mut client: Option<Client>, limit: Duration) -> Option<Duration> {
    let clock = SystemClock::new();
    wait::until(limit, || {
        let mut connected = client.take().or_else(|| Client::connect(address).ok())?;
        connected.set_limit(limit);
        match connected.execute(PROBE) {
            Ok(_) => return Some(clock.monotonic()),
            Err(ClientError::Server(_)) => client = Some(connected),
            Err(ClientError::Connection(_)) => {}
        }
        None
    })
}
