//! Logic tests: files of statements and their answers (`slt/**.slt`), in sqllogictest's format.
//!
//! An answer is compared to the letter: the text forms that PostgreSQL prints, the columns' types,
//! the SQLSTATE, message, detail and hint of errors. How it is written:
//!
//! - A row is its values with `|` between them. NULL is `NULL`, the empty string `(empty)`, a line
//!   end in a value `\n`; a value that begins or ends with a space is in double quotes.
//! - A column's type is one letter ([`ColumnKind`]).
//! - A line may end with `…` for what differs between runs, and an answer with a line `…`: for
//!   plans.
//! - `\notices` in place of a statement gives the notices since the last one that asked, a line
//!   each.
//! - `\position` in place of a statement gives the position in the text that the last error named.
//! - `onlyif partita` and `skipif partita` (or `postgresql`) before a record: for what one of the
//!   two has alone.
//! - A line `# no dump: REASON` exempts the file from being dumped and restored after it has run
//!   ([`dump`]).
//! - A line `# not repeated: REASON` exempts the next query from being repeated in other contexts.
//!
//! On PostgreSQL, and on Partita with one worker, each query is repeated inside a cursor, a view, a
//! function and CREATE TABLE AS (`contexts`).
//!
//! Files are written with `UPDATE=1`: then PostgreSQL's answers are put into them.

mod column_kind;
mod contexts;
pub mod dump;
mod known_failures;
mod update;

use std::path::Path;
use std::sync::{Arc, Mutex};

use sqllogictest::{DB, DBOutput, Record, Runner};

pub use self::column_kind::ColumnKind;
use self::contexts::Repetitions;
use self::known_failures::KnownFailures;
pub use self::update::update_file;
use crate::client::{Address, Answer, Client, ClientError, Report};
use crate::partita_clauses::{with_many_partitions, without_partita_clauses};

/// The files of this directory show the differences from PostgreSQL that the manual lists. Many
/// depend on the plan, so their queries are not repeated in other contexts.
pub const COMPATIBILITY: &str = "compatibility/";

/// In place of a statement: the notices so far.
const NOTICES: &str = "\\notices";

/// In place of a statement: where the last error was.
const POSITION: &str = "\\position";

/// A file is given up after so many statements without an answer.
const CONNECTIONS_LOST_MAX: usize = 2;
/// At the end of an expected line: whatever the line goes on with. As the last line: any more
/// lines, at least one.
const OPEN_END: &str = "…";

/// What a file runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Partita,
    /// Partita, where tables that say nothing of their partitions have 16 and not one.
    SpreadPartita,
    /// Gets the statements without Partita's clauses.
    Postgresql,
}

impl Engine {
    /// A statement as it is sent.
    pub(crate) fn text(self, sql: &str) -> String {
        match self {
            Self::Partita => sql.to_owned(),
            Self::SpreadPartita => with_many_partitions(sql),
            Self::Postgresql => without_partita_clauses(sql),
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Partita | Self::SpreadPartita => "partita",
            Self::Postgresql => "postgresql",
        }
    }
}

/// Runs a file against a database that has nothing in it, to its end. Gives all differences.
pub fn run_file(path: &Path, address: &Address, engine: Engine) -> Vec<String> {
    let records = match sqllogictest::parse_file::<ColumnKind>(path) {
        Ok(records) => records,
        Err(error) => return vec![error.to_string()],
    };
    let name = path
        .strip_prefix(crate::crate_directory().join("sql/slt"))
        .unwrap_or(path)
        .to_string_lossy();
    let repetitions =
        repetitions(&name, address, engine).map(|repetitions| Arc::new(Mutex::new(repetitions)));
    let mut runner = runner(address, engine, repetitions.clone());
    let mut differences = Vec::new();
    let mut connections_lost = 0;
    for record in records {
        if matches!(record, Record::Halt { .. }) {
            break;
        }
        if let Some(repetitions) = &repetitions {
            repetitions.lock().unwrap().announce(&record);
        }
        let Err(error) = runner.run(record) else { continue };
        let text = error.to_string();
        connections_lost += usize::from(text.contains(": connection: "));
        differences.push(text);
        if connections_lost == CONNECTIONS_LOST_MAX || !can_go_on(address) {
            differences.push("not run further: the server hangs or is gone".to_owned());
            break;
        }
    }
    runner.shutdown();
    if let Some(repetitions) = &repetitions {
        let repetitions = repetitions.lock().unwrap();
        eprintln!("{name} on {}, queries in other contexts: {repetitions}", engine.label());
        differences.extend(repetitions.differences());
    }
    differences
}

/// How a file's queries are repeated. That is about the language, not about distribution, so a
/// server with several workers is spared the cost, and so is a run with `PARTITA_LOGIC_CONTEXTS=0`.
fn repetitions(name: &str, address: &Address, engine: Engine) -> Option<Repetitions> {
    if crate::number_from_environment("PARTITA_LOGIC_CONTEXTS", 1) == 0
        || name.starts_with(COMPATIBILITY)
    {
        return None;
    }
    let workers = || {
        Client::connect(address)
            .and_then(|mut client| client.value("SELECT count(*) FROM partita.workers"))
            .unwrap()
    };
    match engine {
        Engine::Postgresql => Some(Repetitions::new(KnownFailures::default())),
        Engine::Partita if workers().as_deref() == Some("1") => {
            Some(Repetitions::new(KnownFailures::of(name)))
        }
        Engine::Partita | Engine::SpreadPartita => None,
    }
}

/// Whether the server still takes connections.
fn can_go_on(address: &Address) -> bool {
    Client::connect(address).is_ok()
}

/// A runner without the leniency of its defaults: nothing is trimmed, and types are compared.
fn runner(
    address: &Address,
    engine: Engine,
    repetitions: Option<Arc<Mutex<Repetitions>>>,
) -> Runner<Session, impl sqllogictest::MakeConnection<Conn = Session> + use<>> {
    let address = address.clone();
    let connect = move || {
        Ok(Session {
            client: Some(Client::connect(&address)?),
            address: address.clone(),
            engine,
            position: None,
            notices: Vec::new(),
            repetitions: repetitions.clone(),
        })
    };
    let mut runner = Runner::new(move || std::future::ready(connect()));
    runner.with_normalizer(String::clone);
    runner.with_validator(is_same);
    runner.with_column_validator(sqllogictest::strict_column_validator);
    runner
}

fn is_same(_: sqllogictest::Normalizer, actual: &[Vec<String>], expected: &[String]) -> bool {
    let ends_early = expected.last().is_some_and(|line| line == OPEN_END);
    let expected = &expected[..expected.len() - usize::from(ends_early)];
    let is_right = |(row, line): (&Vec<String>, &String)| match line.strip_suffix(OPEN_END) {
        Some(start) => row.concat().starts_with(start),
        None => row.concat() == *line,
    };
    (if ends_early { actual.len() > expected.len() } else { actual.len() == expected.len() })
        && actual.iter().zip(expected).all(is_right)
}

#[derive(Debug)]
struct Session {
    address: Address,
    /// `None` after a failure of the connection: what comes over it later belongs to an older
    /// statement.
    client: Option<Client>,
    engine: Engine,
    /// Of the last error.
    position: Option<u32>,
    /// Those of the file's own statements, since it last asked for them.
    notices: Vec<Report>,
    /// Shared by all sessions of the file.
    repetitions: Option<Arc<Mutex<Repetitions>>>,
}

impl Session {
    fn client(&mut self) -> Result<&mut Client, ClientError> {
        let client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&self.address)?,
        };
        Ok(self.client.insert(client))
    }

    fn execute(&mut self, sql: &str) -> Result<Answer, ClientError> {
        let sql = self.engine.text(sql);
        let outcome = self.execute_and_repeat(&sql);
        match &outcome {
            Err(ClientError::Connection(_)) => self.client = None,
            Err(ClientError::Server(report)) => self.position = report.position,
            Ok(_) => {}
        }
        outcome
    }

    fn execute_and_repeat(&mut self, sql: &str) -> Result<Answer, ClientError> {
        let outcome = self.client()?.execute_all(sql);
        let notices = self.client()?.take_notices();
        self.notices.extend(notices);
        if let Some(repetitions) =
            self.repetitions.clone().filter(|_| !matches!(outcome, Err(ClientError::Connection(_))))
        {
            repetitions.lock().unwrap().repeat(
                self.client()?,
                sql,
                outcome.as_deref().unwrap_or_default(),
            )?;
            self.client()?.take_notices();
        }
        Ok(outcome?.pop().unwrap_or_default())
    }
}

impl DB for Session {
    type Error = ClientError;
    type ColumnType = ColumnKind;

    fn run(&mut self, sql: &str) -> Result<DBOutput<ColumnKind>, ClientError> {
        if sql == NOTICES {
            let text = |notice: &Report| {
                vec![format!("{}: {}", notice.severity, notice.to_string().replace('\n', "\\n"))]
            };
            return Ok(DBOutput::Rows {
                types: vec![ColumnKind::Text],
                rows: std::mem::take(&mut self.notices).iter().map(text).collect(),
            });
        }
        if sql == POSITION {
            let position = self.position.map(|position| position.to_string());
            return Ok(DBOutput::Rows {
                types: vec![ColumnKind::Integer],
                rows: vec![vec![written_value(position.as_deref())]],
            });
        }
        let answer = self.execute(sql)?;
        let Some(columns) = &answer.columns else {
            return Ok(DBOutput::StatementComplete(answer.count()));
        };
        let types = columns.iter().map(|column| ColumnKind::of(column.type_oid)).collect();
        Ok(DBOutput::Rows {
            types,
            rows: answer.rows.iter().map(|row| vec![written_row(row)]).collect(),
        })
    }

    fn engine_name(&self) -> &str {
        self.engine.label()
    }

    fn error_sql_state(error: &ClientError) -> Option<String> {
        match error {
            ClientError::Server(report) => Some(report.code.clone()),
            ClientError::Connection(_) => None,
        }
    }
}

fn written_row(row: &[Option<String>]) -> String {
    row.iter().map(|value| written_value(value.as_deref())).collect::<Vec<_>>().join("|")
}

fn written_value(value: Option<&str>) -> String {
    match value {
        None => "NULL".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some(text) if text.starts_with(' ') || text.ends_with(' ') => {
            format!("\"{}\"", text.replace('\n', "\\n"))
        }
        Some(text) => text.replace('\n', "\\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_written_so_that_nothing_is_lost() {
        let row = [
            None,
            Some(String::new()),
            Some("ab  ".to_owned()),
            Some("x\ny".to_owned()),
            Some("plain text".to_owned()),
        ];
        assert_eq!(written_row(&row), "NULL|(empty)|\"ab  \"|x\\ny|plain text");
    }

    #[test]
    fn an_open_end_is_open_and_the_rest_is_exact() {
        let check = |actual: &[&str], expected: &[&str]| {
            let actual: Vec<Vec<String>> =
                actual.iter().map(|line| vec![(*line).to_owned()]).collect();
            let expected: Vec<String> = expected.iter().map(|line| (*line).to_owned()).collect();
            is_same(String::clone, &actual, &expected)
        };
        assert!(
            check(&["a", "b"], &["a", "b"])
                && check(&["a", "b"], &["a", "…"])
                && check(&["abc"], &["ab…"])
        );
        assert!(
            !check(&["a", "b"], &["a"])
                && !check(&["a"], &["a", "…"])
                && !check(&["a "], &["a"])
                && !check(&["xbc"], &["ab…"])
        );
    }
}
