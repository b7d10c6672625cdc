//! A replicated cluster as processes, which keep their addresses when they start again.
//!
//! Each cluster has a random range of loopback addresses for its calls between nodes, or else a
//! [`Network`] that can be cut.

pub mod delay;
pub mod network;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rand::RngExt;

use self::network::Network;
use crate::client::{Address, Client};
use crate::partita::{binary, command_of};
use crate::process::{PROCESS_LIMIT, Process, Signal};
use crate::wait;

/// How long a cluster may take to have all its copies.
const HEALTH_LIMIT: Duration = Duration::from_secs(90);
const RPC_PORT: u16 = 7391;
/// Ports for clients lie below those of outgoing connections, which would take them while a node is
/// down.
const CLIENT_PORTS: std::ops::Range<u32> = 10_000..30_000;

/// The command that a process runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Node,
    Catalog,
    Worker,
    Coordinator,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Catalog => "catalog",
            Self::Worker => "worker",
            Self::Coordinator => "coordinator",
        }
    }
}

#[derive(Debug)]
struct Member {
    role: Role,
    data: PathBuf,
    rpc: String,
    address: Address,
    arguments: Vec<String>,
    /// A library that replaces functions of the C library.
    preload: Option<PathBuf>,
    /// `None` while it is meant to be down.
    process: Option<Process>,
    /// Where the output of its last start begins in the log.
    log_start: usize,
    worker: Option<u32>,
}

/// The processes of a cluster, counted from 0. Dropping it kills them, and prints their logs if the
/// test is failing.
#[derive(Debug)]
pub struct Nodes {
    directory: PathBuf,
    /// The first three numbers of their addresses.
    subnet: String,
    members: Vec<Member>,
    network: Option<Network>,
    program: PathBuf,
}

impl Nodes {
    /// A cluster without a process yet. `directory` holds the data and the logs.
    pub fn new(directory: &Path) -> Self {
        Self::at(
            directory,
            &format!(
                "127.{}.{}",
                rand::rng().random_range(100..250),
                rand::rng().random_range(0..250)
            ),
        )
    }

    /// The same with the addresses `SUBNET.1`, `SUBNET.2` and so on.
    pub fn at(directory: &Path, subnet: &str) -> Self {
        Self {
            directory: directory.to_path_buf(),
            subnet: subnet.to_owned(),
            members: Vec::new(),
            network: None,
            program: binary().to_owned(),
        }
    }

    /// The same with each process on a host of that network.
    pub fn on(directory: &Path, network: Network) -> Self {
        let mut nodes = Self::at(directory, network::SUBNET);
        nodes.network = Some(network);
        nodes
    }

    /// Adds `partita node`s until there are so many processes, and waits for all copies.
    #[must_use]
    pub fn grown_to(mut self, count: usize) -> Self {
        while self.members.len() < count {
            self.add(Role::Node, &[]);
        }
        self.await_health();
        self
    }

    /// Starts one more process, which founds the cluster if it is the first; returns its index.
    pub fn add(&mut self, role: Role, arguments: &[&str]) -> usize {
        let at =
            self.declare(role, &format!("{}-{}", role.name(), self.members.len() + 1), arguments);
        self.start(at);
        at
    }

    /// Adds a process that is down, with that data directory below the cluster's; returns its
    /// index.
    pub fn declare(&mut self, role: Role, data: &str, arguments: &[&str]) -> usize {
        let at = self.members.len();
        let port =
            self.network.as_ref().map_or_else(client_port, |network| network.client_port(at));
        self.members.push(Member {
            role,
            data: self.directory.join(data),
            rpc: format!("{}.{}:{RPC_PORT}", self.subnet, at + 1),
            address: Address { port, database: "postgres".to_owned(), executor: None },
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            preload: None,
            process: None,
            log_start: 0,
            worker: None,
        });
        at
    }

    /// Starts a process that is down, and waits until it is ready.
    pub fn start(&mut self, at: usize) {
        self.start_all(&[at]);
    }

    /// Starts processes together: none is ready before a majority of the catalog runs.
    pub fn start_all(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|at| self.spawn(*at));
        for at in indexes {
            let ready = wait::until(PROCESS_LIMIT, || {
                let log = self.log(*at);
                assert!(self.process(*at).is_running(), "process {at} does not start");
                log.lines().find_map(|line| Some(line.split_once(" is ready: ")?.0.to_owned()))
            });
            let ready = ready.unwrap_or_else(|| panic!("process {at} does not get ready"));
            self.members[*at].worker = ready.rsplit(' ').next().and_then(|id| id.parse().ok());
        }
    }

    /// Starts a process that is down, and does not wait for it.
    pub fn spawn(&mut self, at: usize) {
        let Member { role, data, rpc, address, arguments, process, worker, .. } = &self.members[at];
        assert!(process.is_none(), "process {at} is running");
        let mut started = command_of(&self.program, &[role.name(), "--rpc", rpc]);
        started.args(arguments);
        started.envs(self.members[at].preload.iter().map(|library| ("LD_PRELOAD", library)));
        if *role != Role::Coordinator {
            started.arg("--data").arg(data);
        }
        if matches!(role, Role::Node | Role::Coordinator) {
            started.args(["--listen", &format!("127.0.0.1:{}", address.port)]);
        }
        // The founder needs no --join, unless it has lost its directory.
        if (at > 0 || (worker.is_some() && !data.exists()))
            && !arguments.contains(&"--join".to_owned())
        {
            let seeds = self.members.iter().filter(|other| {
                other.rpc != *rpc && matches!(other.role, Role::Node | Role::Catalog)
            });
            started.args([
                "--join",
                &seeds.map(|other| other.rpc.as_str()).collect::<Vec<_>>().join(","),
            ]);
        }
        if let Some(network) = &self.network {
            started = network.inside(at, &started);
        }
        let log = self.log_path(at);
        self.members[at].log_start = std::fs::read(&log).map_or(0, |bytes| bytes.len());
        self.members[at].process = Some(Process::start(&mut started, &log));
    }

    /// Ends a process as a crash does. It must not have ended by itself.
    pub fn kill(&mut self, at: usize) {
        assert!(self.process(at).is_running(), "process {at} has ended by itself");
        self.members[at].process = None;
    }

    /// Asks a process to end, and asserts that it does so as it should.
    pub fn stop(&mut self, at: usize) {
        self.process(at).signal(Signal::Terminate);
        assert_eq!(self.await_end(at), Some(0), "process {at} does not stop cleanly");
    }

    /// Waits for the end of a process; returns its exit code.
    pub fn await_end(&mut self, at: usize) -> Option<i32> {
        let code = self.process(at).wait(PROCESS_LIMIT);
        self.members[at].process = None;
        code
    }

    /// A process that is not down.
    pub fn process(&mut self, at: usize) -> &mut Process {
        self.members[at].process.as_mut().unwrap_or_else(|| panic!("process {at} is down"))
    }

    /// Gives a process that is down another address for the calls of other nodes.
    pub fn change_address(&mut self, at: usize) {
        self.members[at].rpc = format!("{}.{}:{RPC_PORT}", self.subnet, at + 101);
    }

    /// Gives each of two processes that are down the address of the other.
    pub fn swap_addresses(&mut self, first: usize, second: usize) {
        let address = self.members[first].rpc.clone();
        self.members[first].rpc = std::mem::replace(&mut self.members[second].rpc, address);
    }

    /// Where a process takes the calls of other nodes.
    pub fn rpc_address(&self, at: usize) -> &str {
        &self.members[at].rpc
    }

    /// Puts a process that is down behind a relay.
    pub fn delay(&mut self, at: usize) -> delay::Delay {
        let delay = delay::Delay::before(self.members[at].rpc.clone());
        self.members[at].arguments.extend(["--advertise".to_owned(), delay.address.clone()]);
        delay
    }

    /// From its next start on, a process calls the functions of this C source instead of the C
    /// library's.
    pub fn preload(&mut self, at: usize, source: &str) {
        let [file, library] = ["c", "so"].map(|kind| self.directory.join(format!("{at}.{kind}")));
        std::fs::write(&file, source).unwrap();
        let mut compiler = std::process::Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(file);
        assert!(compiler.status().unwrap().success());
        self.members[at].preload = Some(library);
    }

    /// From now on, processes start as another build of the server.
    pub fn use_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// Where the clients of a process connect.
    pub fn address(&self, at: usize) -> &Address {
        &self.members[at].address
    }

    /// A client of a process.
    pub fn client(&self, at: usize) -> Client {
        Client::connect(self.address(at))
            .unwrap_or_else(|error| panic!("cannot connect to process {at}: {error}"))
    }

    /// The data directory of a process.
    pub fn data(&self, at: usize) -> &Path {
        &self.members[at].data
    }

    /// The id that a process reported at its last start.
    pub fn worker(&self, at: usize) -> u32 {
        self.members[at].worker.unwrap()
    }

    /// The index of the process that leads a group; group 0 is the catalog.
    pub fn leader(&self, group: u32) -> usize {
        let sql = format!(
            "SELECT max(address) FROM partita.workers JOIN partita.replicas USING (worker) WHERE \
             group_id = {group} AND role = 'leader'"
        );
        let address = wait::until(HEALTH_LIMIT, || {
            Client::connect(self.any_address()).ok()?.value(&sql).ok().flatten()
        });
        let address = address.unwrap_or_else(|| panic!("group {group} has no leader"));
        self.members.iter().position(|member| member.rpc == address).unwrap()
    }

    /// The network that it was started [on](Self::on).
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// Waits until every group and the catalog have all their copies, and a leader.
    pub fn await_health(&self) {
        let ask = |sql| {
            Client::connect(self.any_address())
                .and_then(|mut client| client.execute(sql))
                .map(|answer| answer.rows)
        };
        let is_healthy = || {
            ask("SELECT partita.wait_healthy('10s')")
                .is_ok_and(|rows| rows[0][0].as_deref() == Some("t"))
        };
        if wait::until(HEALTH_LIMIT, || is_healthy().then_some(())).is_none() {
            panic!(
                "the cluster is not healthy: {:?}\n{:?}",
                ask("SELECT * FROM partita.health"),
                ask("SELECT * FROM partita.replicas")
            );
        }
    }

    /// What a process has written since its last start.
    pub fn log(&self, at: usize) -> String {
        String::from_utf8_lossy(
            &std::fs::read(self.log_path(at)).unwrap_or_default()[self.members[at].log_start..],
        )
        .into_owned()
    }

    /// Whether a process has ever panicked.
    pub fn has_panicked(&self) -> bool {
        self.logs().any(|log| log.contains("panicked at"))
    }

    /// The last lines of all logs.
    pub fn log_end(&self) -> String {
        const LINES: usize = 30;
        let end = |(at, log): (usize, String)| {
            let lines: Vec<&str> = log.lines().collect();
            format!("--- process {at}\n{}\n", lines[lines.len().saturating_sub(LINES)..].join("\n"))
        };
        self.logs().enumerate().map(end).collect()
    }

    fn logs(&self) -> impl Iterator<Item = String> {
        (0..self.members.len()).map(|at| {
            String::from_utf8_lossy(&std::fs::read(self.log_path(at)).unwrap_or_default())
                .into_owned()
        })
    }

    fn log_path(&self, at: usize) -> PathBuf {
        self.directory.join(format!("process-{at}.log"))
    }

    fn any_address(&self) -> &Address {
        let serves = |member: &&Member| {
            member.process.is_some() && matches!(member.role, Role::Node | Role::Coordinator)
        };
        &self.members.iter().find(serves).expect("a process that serves clients").address
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.members.iter_mut().for_each(|member| member.process = None);
        if std::thread::panicking() {
            eprintln!("{}", self.log_end());
        } else {
            assert!(
                !self.has_panicked(),
                "a process has panicked:\n{}",
                self.logs().collect::<String>()
            );
        }
    }
}

/// A port that is free, and that this process has not chosen before.
pub fn client_port() -> u16 {
    static NEXT: LazyLock<AtomicU32> =
        LazyLock::new(|| AtomicU32::new(rand::rng().random_range(CLIENT_PORTS)));
    let next = |_| {
        CLIENT_PORTS.start
            + NEXT.fetch_add(1, Ordering::Relaxed) % (CLIENT_PORTS.end - CLIENT_PORTS.start)
    };
    let mut ports = CLIENT_PORTS.map(next).map(|port| u16::try_from(port).unwrap());
    ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("a free port")
}
