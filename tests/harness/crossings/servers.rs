//! The servers on which scenarios run. One server takes many scenarios, each in an empty schema.

use std::cell::RefCell;

use tempfile::TempDir;

use crate::client::{Address, Client, ClientError, STATEMENT_LIMIT};
use crate::nodes::Nodes;
use crate::partita::Partita;
use crate::postgres::Postgres;

/// The schema has the user's name, so it comes first in the search path.
pub(super) const EMPTY_SCHEMA: &str = "DROP SCHEMA postgres CASCADE; CREATE SCHEMA postgres";
const PREPARATION: &str =
    "CREATE EXTENSION citext; CREATE EXTENSION btree_gist; CREATE SCHEMA postgres";

/// A backend of PostgreSQL serves this many scenarios. Its caches only grow, and then slow it down.
const USES_MAX: usize = 50;
/// The number of workers or nodes.
const WORKERS: usize = 3;

/// A kind of server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// PostgreSQL. A failure there is a false alarm.
    Postgresql,
    /// One process of Partita with three workers.
    Process,
    /// Three replicated nodes of Partita. Each session connects to another one.
    Nodes,
}

impl Target {
    /// Its name in the list of known failures.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgresql => "postgresql",
            Self::Process => "process",
            Self::Nodes => "nodes",
        }
    }
}

#[derive(Debug)]
enum Processes {
    Postgresql(Postgres),
    Process(Partita),
    Nodes(Nodes),
}

/// A connection, and the number of scenarios that it has served.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) client: Client,
    uses: usize,
}

/// A running server. Dropping it ends it.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) target: Target,
    idle: RefCell<Vec<Connection>>,
    processes: RefCell<Processes>,
    directory: TempDir,
}

impl Server {
    pub(super) fn start(target: Target) -> Self {
        let directory = tempfile::Builder::new().prefix("partita-crossings-").tempdir().unwrap();
        let processes = match target {
            Target::Postgresql => Processes::Postgresql(Postgres::start()),
            Target::Process => Processes::Process(one_process(&directory)),
            Target::Nodes => Processes::Nodes(Nodes::new(directory.path()).grown_to(WORKERS)),
        };
        let processes = RefCell::new(processes);
        let server = Self { target, idle: RefCell::default(), processes, directory };
        Client::connect(&server.address(0)).unwrap().execute(PREPARATION).unwrap();
        server
    }

    /// Where a session connects.
    pub(super) fn address(&self, session: usize) -> Address {
        match &*self.processes.borrow() {
            Processes::Postgresql(postgres) => postgres.address().clone(),
            Processes::Process(partita) => partita.address().clone(),
            Processes::Nodes(nodes) => nodes.address(session % WORKERS).clone(),
        }
    }

    /// Kills the process of Partita that serves a session, and starts it again.
    pub(super) fn restart(&self, session: usize) {
        match &mut *self.processes.borrow_mut() {
            Processes::Postgresql(_) => {}
            Processes::Process(partita) => {
                partita.process.kill();
                *partita = one_process(&self.directory);
            }
            Processes::Nodes(nodes) => {
                nodes.kill(session % WORKERS);
                nodes.start(session % WORKERS);
                nodes.await_health();
            }
        }
    }

    /// Restarts a node that none of so many sessions uses. Returns whether there is one.
    pub(super) fn fail_over(&self, sessions: usize) -> bool {
        let has_unused = self.target == Target::Nodes && sessions < WORKERS;
        if has_unused {
            self.restart(WORKERS - 1);
        }
        has_unused
    }

    /// A connection in the state of a new one.
    pub(super) fn connect(&self, session: usize) -> Result<Connection, ClientError> {
        match self.idle.borrow_mut().pop() {
            Some(connection) => Ok(connection),
            None => Ok(Connection { client: Client::connect(&self.address(session))?, uses: 0 }),
        }
    }

    /// Keeps a connection to PostgreSQL, where a new one costs more than the steps of a scenario.
    /// Partita's connections end, because that is under test too.
    pub(super) fn take_back(&self, Connection { mut client, uses }: Connection) {
        client.set_limit(STATEMENT_LIMIT);
        if self.target == Target::Postgresql
            && uses < USES_MAX
            && client.execute("DISCARD ALL").is_ok()
        {
            self.idle.borrow_mut().push(Connection { client, uses: uses + 1 });
        }
    }

    /// The last lines of Partita's logs.
    pub(super) fn log_end(&self) -> String {
        match &*self.processes.borrow() {
            Processes::Postgresql(_) => String::new(),
            Processes::Process(partita) => partita.process.log_end(),
            Processes::Nodes(nodes) => nodes.log_end(),
        }
    }
}

fn one_process(directory: &TempDir) -> Partita {
    Partita::start(directory.path(), WORKERS as u32).unwrap()
}
