//! Repeats the queries of a logic test inside a cursor, a view, a function and CREATE TABLE AS.
//! Each must return the rows and types of the query itself.
//!
//! The repetitions follow the query on its own connection, in a transaction or savepoint that is
//! rolled back. All four share one round trip. Only if that shows a difference does each run by
//! itself, followed by a control: the bare query, in the same surroundings. If the control differs
//! too, the context is not at fault (the query reads a catalog that shows the view, for example)
//! and is left out. The cursor comes first and is read-only, so a query that writes fails there,
//! before it can advance a sequence.
//!
//! The same rules hold on PostgreSQL, where no failure is tolerated. Partita's known failures are
//! listed ([`super::known_failures`]). Each file prints how many repetitions ran, and how many were
//! left out for which reason.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::sync::{LazyLock, Mutex};

use regex::Regex;
use sqllogictest::{QueryExpect, Record, SortMode};

use super::known_failures::KnownFailures;
use super::{ColumnKind, OPEN_END, written_row};
use crate::client::{Answer, Client, ClientError, Report};

/// Begins a comment that exempts the next query; the reason follows.
const EXEMPT: &str = " not repeated: ";

/// The oids of `record`, `record[]`, `anyarray`, `void` and `cstring`. No column of a relation can
/// have one of these types.
const PSEUDO_TYPES: [u32; 5] = [2249, 2287, 2277, 2278, 2275];

/// Lower oids are the same on every server.
const FIRST_INITDB_OID: u32 = 10_000;

const READ_ONLY_TRANSACTION: &str = "25006";

/// The errors of a session that may not use a context at all: it is read-only, lacks a privilege,
/// or has `restrict_nonsystem_relation_kind` set.
const FORBIDDEN: [&str; 3] = [READ_ONLY_TRANSACTION, "42501", "55000"];

/// How PostgreSQL's messages begin when it refuses a valid query as the definition of a relation.
const UNSTORABLE: [&str; 3] = [
    "no collation was derived for column",
    "could not determine which collation to use for view column",
    "constant of the type regrole",
];

static QUERY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?i)^[\s(]*(select|values|table|with)\b").unwrap());

/// Functions whose effect neither a read-only transaction prevents nor a rollback undoes.
static LASTING_EFFECT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(concat!(
        r"(?i)\b(nextval|setval|setseed|random|pg_sleep\w*|pg_\w*advisory\w*",
        r"|pg_(cancel|terminate)_backend|pg_export_snapshot)\s*\("
    ))
    .unwrap()
});

/// A statement that contains a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Context {
    Cursor,
    View,
    Function,
    Table,
}

impl Context {
    pub(super) const ALL: [Self; 4] = [Self::Cursor, Self::View, Self::Function, Self::Table];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Cursor => "cursor",
            Self::View => "view",
            Self::Function => "function",
            Self::Table => "table",
        }
    }

    /// The statements that wrap a query. Its columns get new names, because its own need not be
    /// distinct.
    fn definition(self, query: &Query<'_>) -> String {
        let sql = query.sql;
        let column = |(at, ty)| {
            if self == Self::Function {
                format!("context_{at} {ty}")
            } else {
                format!("context_{at}")
            }
        };
        let columns =
            query.type_names.iter().enumerate().map(column).collect::<Vec<_>>().join(", ");
        match self {
            Self::Cursor => format!(
                "SET LOCAL transaction_read_only = on; DECLARE context_cursor CURSOR FOR {sql}\n;"
            ),
            Self::View => format!("CREATE TEMP VIEW context_view ({columns}) AS {sql}\n;"),
            Self::Function => {
                format!(
                    "CREATE FUNCTION pg_temp.context_function() RETURNS TABLE ({columns}) \
                     LANGUAGE sql AS $context${sql}\n$context$;"
                )
            }
            Self::Table => format!("CREATE TEMP TABLE context_table ({columns}) AS {sql}\n;"),
        }
    }

    /// The statement that returns the rows of the wrapped query.
    fn reading(self, query: &Query<'_>) -> &'static str {
        match self {
            Self::Cursor => "FETCH ALL FROM context_cursor;",
            Self::View => "SELECT * FROM context_view;",
            // In FROM, a single column of a composite type would be expanded.
            Self::Function if query.type_names.len() == 1 => "SELECT pg_temp.context_function();",
            Self::Function => "SELECT * FROM pg_temp.context_function();",
            Self::Table => "SELECT * FROM context_table;",
        }
    }
}

/// A query that has just run.
struct Query<'a> {
    sql: &'a str,
    answer: &'a Answer,
    /// The types of its columns, as SQL writes them.
    type_names: Vec<String>,
    is_ordered: bool,
}

impl Query<'_> {
    /// Whether an answer is the query's. A table keeps no order.
    fn matches(&self, answer: &Answer, context: Context) -> bool {
        let (mut expected, mut found): (Vec<_>, Vec<_>) =
            (self.answer.rows.iter().collect(), answer.rows.iter().collect());
        if !self.is_ordered || context == Context::Table {
            expected.sort();
            found.sort();
        }
        types(answer) == types(self.answer) && found == expected
    }
}

fn types(answer: &Answer) -> Vec<u32> {
    answer.columns.iter().flatten().map(|column| column.type_oid).collect()
}

/// The names of types. Those of built-in types are looked up once per process.
fn type_names(client: &mut Client, oids: &[u32]) -> Result<Vec<String>, ClientError> {
    static BUILT_IN: Mutex<BTreeMap<u32, String>> = Mutex::new(BTreeMap::new());
    let name = |oid: &u32| {
        if let Some(known) = BUILT_IN.lock().unwrap().get(oid) {
            return Ok(known.clone());
        }
        let name = client
            .value(&format!("SELECT pg_catalog.format_type({oid}, NULL)"))?
            .unwrap_or_default();
        if *oid < FIRST_INITDB_OID {
            BUILT_IN.lock().unwrap().insert(*oid, name.clone());
        }
        Ok(name)
    };
    oids.iter().map(name).collect()
}

#[derive(Clone)]
enum Outcome {
    Same,
    LeftOut(&'static str),
    Differs(String),
}

/// What the file says about the query that runs next.
#[derive(Debug)]
struct Announced {
    line: u32,
    is_ordered: bool,
    left_out: Option<&'static str>,
}

/// The repetitions of one file.
#[derive(Debug)]
pub(super) struct Repetitions {
    known: KnownFailures,
    is_exempt: bool,
    next: Option<Announced>,
    /// Repetitions by outcome.
    counts: BTreeMap<&'static str, usize>,
    differences: Vec<String>,
}

impl Repetitions {
    pub(super) fn new(known: KnownFailures) -> Self {
        Self {
            known,
            is_exempt: false,
            next: None,
            counts: BTreeMap::new(),
            differences: Vec::new(),
        }
    }

    /// Takes note of the record that runs next.
    pub(super) fn announce(&mut self, record: &Record<ColumnKind>) {
        self.next = None;
        match record {
            Record::Comment(lines) => {
                self.is_exempt |= lines.iter().any(|line| line.starts_with(EXEMPT))
            }
            Record::Query { loc, sql, expected, .. } => {
                let is_exempt = std::mem::take(&mut self.is_exempt);
                let (is_ordered, left_out) = match expected {
                    _ if !QUERY.is_match(sql) => return,
                    QueryExpect::Error(_) => (false, Some("expects an error")),
                    _ if is_exempt => (false, Some("exempt")),
                    _ if LASTING_EFFECT.is_match(sql) => (false, Some("lasting effect")),
                    QueryExpect::Results { results, .. }
                        if results.iter().any(|line| line.ends_with(OPEN_END)) =>
                    {
                        (false, Some("varies"))
                    }
                    QueryExpect::Results { sort_mode, .. } => {
                        (matches!(sort_mode, None | Some(SortMode::NoSort)), None)
                    }
                };
                self.next = Some(Announced { line: loc.line(), is_ordered, left_out });
            }
            _ => {}
        }
    }

    /// Repeats the announced query, which has just given these answers. `Err`: the connection is
    /// lost.
    pub(super) fn repeat(
        &mut self,
        client: &mut Client,
        sql: &str,
        answers: &[Answer],
    ) -> Result<(), ClientError> {
        let Some(Announced { line, is_ordered, left_out }) = self.next.take() else {
            return Ok(());
        };
        let outcomes = match (left_out, answers) {
            (None, [_]) if is_serializable(client)? => all_left_out("serializable"),
            (None, [answer]) => {
                let type_names = type_names(client, &types(answer))?;
                outcomes(
                    client,
                    &Query {
                        sql: sql.trim_end().trim_end_matches(';'),
                        answer,
                        type_names,
                        is_ordered,
                    },
                )?
            }
            (None, []) => all_left_out("fails by itself"),
            (None, _) => all_left_out("several statements"),
            (Some(reason), _) => all_left_out(reason),
        };
        for (context, outcome) in Context::ALL.into_iter().zip(outcomes) {
            let counted = match outcome {
                Outcome::Differs(_) if self.known.excuses(sql, context) => "known failure",
                Outcome::Differs(difference) => {
                    self.differences
                        .push(format!("line {line}, in a {}: {sql}\n{difference}", context.name()));
                    "different"
                }
                Outcome::LeftOut(reason) => reason,
                Outcome::Same => "same",
            };
            *self.counts.entry(counted).or_default() += 1;
        }
        Ok(())
    }

    /// The unexpected differences, and the known failures that did not occur.
    pub(super) fn differences(&self) -> Vec<String> {
        self.differences.iter().cloned().chain(self.known.unused()).collect()
    }
}

/// The counts, as in `same 80, forbidden 3`.
impl fmt::Display for Repetitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "same {}", self.counts.get("same").unwrap_or(&0))?;
        self.counts
            .iter()
            .filter(|(outcome, _)| **outcome != "same")
            .try_for_each(|(outcome, count)| write!(f, ", {outcome} {count}"))
    }
}

/// Whether a serializable transaction is open. A savepoint does not undo its conflicts, so a
/// repetition could make it fail at commit.
fn is_serializable(client: &mut Client) -> Result<bool, ClientError> {
    Ok(client.transaction_status() == 'T'
        && client.value("SHOW transaction_isolation")?.as_deref() == Some("serializable"))
}

fn all_left_out(reason: &'static str) -> Vec<Outcome> {
    vec![Outcome::LeftOut(reason); Context::ALL.len()]
}

/// The outcome for each of [`Context::ALL`].
fn outcomes(client: &mut Client, query: &Query<'_>) -> Result<Vec<Outcome>, ClientError> {
    let fits_relation = !query.type_names.is_empty()
        && !types(query.answer).iter().any(|oid| PSEUDO_TYPES.contains(oid));
    let contexts = if fits_relation { &Context::ALL[..] } else { &[Context::Cursor] };
    let mut outcomes = all_left_out("pseudo-type or no column");
    let mut script = "SAVEPOINT context_writable;".to_owned();
    for context in contexts {
        let end = if *context == Context::Cursor { "ROLLBACK TO context_writable;" } else { "" };
        write!(script, "{}{}{end}", context.definition(query), context.reading(query)).unwrap();
    }
    let all_match = |answers: Vec<Answer>| {
        answers.len() == contexts.len()
            && contexts
                .iter()
                .zip(&answers)
                .all(|(context, answer)| query.matches(answer, *context))
    };
    if rolled_back(client, &script)?.is_ok_and(all_match) {
        outcomes[..contexts.len()].fill(Outcome::Same);
        return Ok(outcomes);
    }
    match rolled_back(client, &format!("SET LOCAL transaction_read_only = on; {}\n;", query.sql))? {
        Err(report) if report.code == READ_ONLY_TRANSACTION => {
            return Ok(all_left_out("writes or locks"));
        }
        Ok(answers)
            if answers.last().is_some_and(|answer| query.matches(answer, Context::Cursor)) => {}
        _ => return Ok(all_left_out("not repeatable")),
    }
    for (outcome, context) in outcomes.iter_mut().zip(contexts) {
        *outcome = outcome_in(client, query, *context)?;
    }
    Ok(outcomes)
}

/// Runs a query in one context.
fn outcome_in(
    client: &mut Client,
    query: &Query<'_>,
    context: Context,
) -> Result<Outcome, ClientError> {
    let script = |query: &Query<'_>| context.definition(query) + context.reading(query);
    let answer = match rolled_back(client, &script(query))? {
        Ok(mut answers) => answers.pop().unwrap_or_default(),
        Err(report) if UNSTORABLE.iter().any(|message| report.message.starts_with(message)) => {
            return Ok(Outcome::LeftOut("cannot be stored"));
        }
        Err(report) => {
            let trivial =
                Query { sql: "SELECT 1", type_names: vec!["integer".to_owned()], ..*query };
            let is_forbidden = FORBIDDEN.contains(&report.code.as_str())
                && rolled_back(client, &script(&trivial))?
                    .is_err_and(|again| again.code == report.code);
            return Ok(if is_forbidden {
                Outcome::LeftOut("forbidden")
            } else {
                Outcome::Differs(format!("    {report}"))
            });
        }
    };
    if query.matches(&answer, context) {
        return Ok(Outcome::Same);
    }
    let control = rolled_back(client, &format!("{}{}\n;", context.definition(query), query.sql))?;
    if control
        .is_ok_and(|answers| answers.last().is_some_and(|control| !query.matches(control, context)))
    {
        return Ok(Outcome::LeftOut("sees the context"));
    }
    Ok(Outcome::Differs(format!(
        "    expected {}\n    found    {}",
        shown(query.answer),
        shown(&answer)
    )))
}

fn shown(answer: &Answer) -> String {
    format!(
        "types {:?}, rows {:?}",
        types(answer),
        answer.rows.iter().map(|row| written_row(row)).collect::<Vec<_>>()
    )
}

/// Runs statements and undoes them. Returns the answers that have rows, or the server's error.
fn rolled_back(
    client: &mut Client,
    script: &str,
) -> Result<Result<Vec<Answer>, Box<Report>>, ClientError> {
    let before = client.transaction_status();
    let (begin, end) = if before == 'I' {
        ("BEGIN;", "ROLLBACK")
    } else {
        ("SAVEPOINT context;", "ROLLBACK TO context; RELEASE context")
    };
    // By itself, because a syntax error in the script would keep it from running.
    client.execute(begin)?;
    match client.execute_all(&format!("{script}{end}")) {
        Ok(answers) => {
            Ok(Ok(answers.into_iter().filter(|answer| answer.columns.is_some()).collect()))
        }
        Err(ClientError::Server(report)) => client.execute(end).map(|_| Err(report)),
        Err(lost) => Err(lost),
    }
}
