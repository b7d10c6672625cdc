//! The connections of one scenario. A statement begins, and then ends or is seen to wait.

use std::time::Duration;

use common::clock::{Clock, SystemClock};

use super::Failure;
use super::catalog_checks::{CatalogChecks, Contents};
use super::messages::{self, SEPARATOR};
use super::script::{CRASH, ELSEWHERE, FAILOVER, Step};
use super::servers::{Connection, EMPTY_SCHEMA, Server, Target};
use crate::client::{Address, Answer, Client, ClientError, Report};
use crate::partita_clauses::without_partita_clauses;

/// A statement that nothing blocks ends within this time.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(20);
/// The code of the report that stands for a lost connection.
pub(super) const LOST: &str = "08003";
/// The first and the longest pause before the server is asked whether a statement is blocked.
const POLL_FIRST: Duration = Duration::from_millis(8);
const POLL_MAX: Duration = Duration::from_millis(60);

/// How long a statement that a crash is to interrupt may run before the next one begins.
const HEAD_START: Duration = Duration::from_millis(200);
/// In a step, this stands for the port of its session's server.
const PORT: &str = "$port";

/// The answer to a statement, or its error.
pub(super) type Outcome = Result<Answer, Box<Report>>;

/// What has become of a statement so far.
#[derive(Debug)]
pub(super) enum Progress {
    Ended(Outcome),
    /// It waits for a lock of another session.
    Blocked,
    /// It has not ended, and the server names no reason.
    Slow,
}

/// A connection, and whether it has a statement that has not ended.
struct Session {
    connection: Connection,
    is_running: bool,
    /// Whether its last step has listed messages.
    has_messages: bool,
    /// The connection that runs its present step, if that is not its own.
    elsewhere: Option<Result<Client, ClientError>>,
}

impl Session {
    fn connect(server: &Server, at: usize, is_alone: bool) -> Result<Self, ClientError> {
        let mut connection = server.connect(at)?;
        if !is_alone {
            connection.client.execute("SET deadlock_timeout = '50ms'")?;
        }
        Ok(Self { connection, is_running: false, has_messages: false, elsewhere: None })
    }

    fn key(&self) -> (i32, i32) {
        self.connection.client.backend_key()
    }

    fn status(&self) -> char {
        self.connection.client.transaction_status()
    }

    fn may_hold_locks(&self) -> bool {
        self.is_running || self.status() != 'I'
    }
}

/// All sessions of a scenario, and a connection that watches them.
pub(super) struct Sessions<'a> {
    server: &'a Server,
    /// Whether single statements go through the extended protocol, as those of drivers do.
    is_extended: bool,
    all: Vec<Session>,
    watcher: Option<Connection>,
    /// Receives the scenario's notifications, if it sends any.
    listener: Option<Client>,
}

impl<'a> Sessions<'a> {
    /// Connects the sessions that these steps need.
    pub(super) fn connect(server: &'a Server, steps: &[&Step]) -> Result<Self, Failure> {
        let count = steps.iter().map(|step| step.session + 1).max().unwrap_or(1);
        let listener = steps.iter().any(|step| step.has("notifies")).then(|| {
            let mut client = Client::connect(&server.address(1))?;
            client.execute("LISTEN news").map(|_| client)
        });
        let refused = |error: ClientError| Failure::new("no connection", error.to_string());
        let all = (0..count).map(|at| Session::connect(server, at, count == 1));
        let watcher = (count > 1).then(|| server.connect(0));
        Ok(Self {
            server,
            is_extended: steps.iter().any(|step| step.has("extended")),
            all: all.collect::<Result<_, _>>().map_err(refused)?,
            watcher: watcher.transpose().map_err(refused)?,
            listener: listener.transpose().map_err(refused)?,
        })
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// `I`, `T` or `E`: outside a block, in one, or in a failed one.
    pub(super) fn status(&self, session: usize) -> char {
        self.all[session].status()
    }

    /// The last command tag of a session's last statement, also if an error has followed.
    pub(super) fn last_tag(&self, session: usize) -> &str {
        self.all[session].connection.client.last_tag()
    }

    /// Whether a session has anything to wait for.
    pub(super) fn has_rivals(&self, session: usize) -> bool {
        self.all.iter().enumerate().any(|(at, other)| at != session && other.may_hold_locks())
    }

    /// Sends a step. In place of Partita's own changes, PostgreSQL only takes a snapshot.
    pub(super) fn begin(&mut self, step: &Step) {
        let is_postgresql = self.server.target == Target::Postgresql;
        let has_messages = messages::are_listed(&step.sql);
        let text = match step.sql.as_str() {
            sql if sql.starts_with(CRASH) => self.crash(sql.split(SEPARATOR).skip(1)).to_owned(),
            // The tag of this statement, which takes no snapshot, shows that a node has failed.
            FAILOVER if self.server.fail_over(self.count()) => "SHOW TimeZone".to_owned(),
            FAILOVER => String::new(),
            sql if has_messages => sql.to_owned(),
            sql if !is_postgresql => {
                sql.replace(PORT, &self.server.address(step.session).port.to_string())
            }
            sql if step.has("own") && sql.starts_with("SET") => String::new(),
            _ if step.has("own") => "SELECT".to_owned(),
            sql => without_partita_clauses(sql),
        };
        if let Some((database, sql)) =
            text.strip_prefix(ELSEWHERE).and_then(|it| it.split_once(' '))
        {
            return self.begin_elsewhere(step.session, database, sql);
        }
        let (sql, rows) = match text.split_once(SEPARATOR) {
            Some((copy, rows)) => (copy, Some(rows.replace(SEPARATOR, "\n") + "\n")),
            None => (text.as_str(), None),
        };
        let session = &mut self.all[step.session];
        let client = &mut session.connection.client;
        // A lost connection shows when the answer is read.
        _ = if has_messages {
            client.begin_messages(messages::listed(&text, is_postgresql))
        } else if self.is_extended && !sql.contains(';') {
            client.begin_messages(messages::of_statement(sql, rows.as_deref()))
        } else {
            client.begin(sql, rows.as_deref())
        };
        session.is_running = true;
        session.has_messages = has_messages;
    }

    fn begin_elsewhere(&mut self, session: usize, database: &str, sql: &str) {
        let address = Address { database: database.to_owned(), ..self.server.address(session) };
        let mut client = Client::connect(&address);
        if let Ok(client) = &mut client {
            _ = client.begin(sql, None);
        }
        let session = &mut self.all[session];
        (session.is_running, session.has_messages) = (true, false);
        session.elsewhere = Some(client);
    }

    /// Restarts the server of a lone session that is outside a block, while other connections run
    /// some statements. Returns the statement that makes a session of PostgreSQL lose what a new
    /// connection lacks.
    fn crash<'s>(&mut self, interrupted: impl Iterator<Item = &'s str>) -> &'static str {
        let is_alone = self.count() == 1 && self.listener.is_none();
        if is_alone && self.status(0) == 'I' && self.server.target != Target::Postgresql {
            let begin = |sql: &str| {
                let mut client = Client::connect(&self.server.address(0)).unwrap();
                client.begin(sql, None).unwrap();
                _ = client.answers_within(HEAD_START);
                client
            };
            let _clients: Vec<Client> = interrupted.map(begin).collect();
            self.server.restart(0);
            self.all[0] = Session::connect(self.server, 0, true).unwrap();
        }
        "DISCARD ALL"
    }

    /// The outcome of a session's statement, if it ends within the limit.
    pub(super) fn end_within(&mut self, session: usize, limit: Duration) -> Option<Outcome> {
        let session = &mut self.all[session];
        let answers = match session.elsewhere.take() {
            None => session.connection.client.answers_within(limit)?,
            Some(Err(error)) => Err(error),
            Some(Ok(client)) => {
                session.elsewhere.insert(Ok(client)).as_mut().ok()?.answers_within(limit)?
            }
        };
        (session.is_running, session.elsewhere) = (false, None);
        let answer = answers.map(|mut answers| match session.has_messages {
            true => messages::joined(answers),
            false => answers.pop().unwrap_or_default(),
        });
        Some(answer.map_err(|error| match error {
            ClientError::Server(report) => report,
            ClientError::Connection(error) => lost(&error.to_string()),
        }))
    }

    /// Waits until a session's statement has ended or is blocked, at most for `patience`.
    pub(super) fn settle(&mut self, session: usize, patience: Duration) -> Progress {
        let clock = SystemClock::new();
        let mut pause = POLL_FIRST;
        loop {
            if let Some(outcome) = self.end_within(session, pause) {
                return Progress::Ended(outcome);
            }
            if self.has_rivals(session) && self.is_blocked(session) {
                return Progress::Blocked;
            }
            if clock.monotonic() >= patience {
                return Progress::Slow;
            }
            pause = POLL_MAX.min(pause * 2);
        }
    }

    /// Runs a step that has nothing to wait for.
    pub(super) fn run(&mut self, step: &Step) -> Outcome {
        self.begin(step);
        self.end_within(step.session, STEP_LIMIT).unwrap_or_else(|| Err(lost("no answer")))
    }

    /// Runs a statement in the first session, which has the temporary tables.
    pub(super) fn query(&mut self, sql: &str) -> Outcome {
        if self.all[0].is_running { Err(lost("no answer")) } else { self.run(&Step::new(0, sql)) }
    }

    /// What the database holds when all steps have ended, and what they have notified.
    pub(super) fn contents(&mut self, checks: &CatalogChecks) -> Result<Contents, Failure> {
        let mut contents = checks.contents(&mut |sql| self.query(sql))?;
        let Some(mut listener) = self.listener.take() else { return Ok(contents) };
        // Nodes deliver in no common order, so each session ends with an empty notification.
        let count = self.count();
        (0..count).for_each(|session| drop(self.run(&Step::new(session, "NOTIFY news"))));
        let (mut received, mut ends) = (Answer::default(), 0);
        while ends < count {
            let next = listener.notification();
            let next = next.map_err(|it| Failure::new("a notification is lost", it.to_string()))?;
            ends += usize::from(next.payload.is_empty());
            received.rows.push(vec![Some(next.payload)]);
        }
        contents.insert("notifications".to_owned(), received);
        Ok(contents)
    }

    pub(super) fn cancel(&self, session: usize) {
        _ = Client::cancel(&self.server.address(session), self.all[session].key());
    }

    /// The type and the table of the lock that a session of PostgreSQL waits for. The type is
    /// `tuple` also while it waits for a row's holder. A check of a key takes no such lock.
    pub(super) fn awaited_lock(&mut self, session: usize) -> (String, String) {
        let pid = self.all[session].key().0;
        let lock = self.ask(&format!(
            "SELECT max(locktype || ' ' || relation::regclass) FROM pg_locks \
             WHERE pid = {pid} AND (NOT granted OR locktype = 'tuple' AND mode <> 'SIReadLock')"
        ));
        let (kind, table) = lock.split_once(' ').unwrap_or_default();
        (kind.to_owned(), table.to_owned())
    }

    /// Ends all transactions, and drops what the scenario has created.
    pub(super) fn clean_up(mut self) -> Result<(), Failure> {
        // Idle sessions come first, because the others wait for them.
        let mut order: Vec<usize> = (0..self.count()).collect();
        order.sort_by_key(|session| self.all[*session].is_running);
        for session in order {
            if self.all[session].is_running {
                self.cancel(session);
                self.end_within(session, STEP_LIMIT)
                    .ok_or_else(|| Failure::new("a step cannot be cancelled", ""))?
                    .ok();
            }
            if self.status(session) != 'I' {
                _ = self.run(&Step::new(session, "ROLLBACK"));
            }
        }
        let dropped = self.query("DISCARD ALL").and_then(|_| self.query(EMPTY_SCHEMA));
        dropped.map_err(|report| {
            Failure::new(format!("the schema cannot be dropped: {}", report.code), report.message)
        })?;
        let connections = self.all.into_iter().map(|session| session.connection);
        connections.chain(self.watcher).for_each(|connection| self.server.take_back(connection));
        Ok(())
    }

    /// A lock may outlive its transaction by a moment, so only a blocker that is known to have a
    /// transaction counts.
    fn is_blocked(&mut self, session: usize) -> bool {
        let blockers = self.ask(&format!("SELECT pg_blocking_pids({})", self.all[session].key().0));
        let mut pids = blockers.split(['{', ',', '}']).filter_map(|pid| pid.parse::<i32>().ok());
        pids.any(|pid| self.all.iter().any(|other| other.key().0 == pid && other.may_hold_locks()))
    }

    fn ask(&mut self, sql: &str) -> String {
        let value = self.watcher.as_mut().and_then(|watcher| watcher.client.value(sql).ok());
        value.flatten().unwrap_or_default()
    }
}

fn lost(message: &str) -> Box<Report> {
    Box::new(Report { code: LOST.to_owned(), message: message.to_owned(), ..Report::default() })
}
