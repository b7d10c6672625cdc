//! What happened in a run of a script: the steps with their outcomes, and the transactions that
//! committed.

use std::collections::BTreeMap;
use std::fmt;

use super::script::{FAILOVER, Step};
use super::sessions::Outcome;
use crate::client::Answer;

/// The column that a sequence fills. Gaps and the order of rows make its values differ.
pub(super) const DRAWN_COLUMN: &str = "s";
/// How many characters of a value are shown.
const SHOWN_MAX: usize = 24;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Isolation {
    #[default]
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

impl Isolation {
    /// The level of the transaction that this statement begins.
    pub(super) fn of(sql: &str) -> Self {
        if sql.starts_with("BEGIN ISOLATION LEVEL SERIALIZABLE") {
            Self::Serializable
        } else if sql.starts_with("BEGIN ISOLATION LEVEL REPEATABLE READ") {
            Self::RepeatableRead
        } else {
            Self::ReadCommitted
        }
    }
}

/// Whether other steps began before a step had ended, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    No,
    Blocked,
    Unexplained,
}

/// A step that has ended.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) step: Step,
    pub(super) outcome: Outcome,
    /// The last command tag that its session has received for it, also before an error.
    pub(super) last_tag: String,
    /// The number of steps that had ended when it began.
    pub(super) begun: usize,
    pub(super) wait: Wait,
    /// The session's transaction status afterwards.
    pub(super) status: char,
    pub(super) isolation: Isolation,
    /// Whether another session was in a block with one snapshot.
    pub(super) is_beside_snapshot: bool,
}

impl Event {
    pub(super) fn may_release_locks(&self) -> bool {
        self.status != 'T' || self.step.sql.starts_with("ROLLBACK")
    }

    /// Whether it has killed a node, which only a cluster with an unused one lets it do.
    fn is_failover(&self) -> bool {
        self.step.sql == FAILOVER && self.outcome.as_ref().is_ok_and(|it| !it.tag.is_empty())
    }

    /// The SQLSTATE of its error, or nothing.
    pub(super) fn code(&self) -> &str {
        self.outcome.as_ref().err().map_or("", |report| &report.code)
    }
}

/// A committed transaction.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The positions of its statements in the history, without those that were rolled back.
    pub(super) events: Vec<usize>,
    /// The number of steps that had ended when it began.
    pub(super) begun: usize,
    /// The position of its last step.
    pub(super) ended: usize,
}

/// The savepoints of an open transaction: their names and positions.
type Savepoints<'a> = Vec<(&'a str, usize)>;

/// The steps in the order in which they ended.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) events: Vec<Event>,
}

impl History {
    /// The transactions that the server has acknowledged, in that order.
    pub(super) fn committed(&self) -> Vec<Transaction> {
        let mut committed = Vec::new();
        let mut open: BTreeMap<usize, (Transaction, Savepoints<'_>)> = BTreeMap::new();
        for (at, event) in self.events.iter().enumerate() {
            let Step { session, sql, .. } = &event.step;
            let (transaction, savepoints) = open.entry(*session).or_insert_with(|| {
                (Transaction { begun: event.begun, ..Transaction::default() }, Vec::new())
            });
            let name = sql.rsplit(' ').next().unwrap_or_default();
            let savepoint = savepoints.iter().rposition(|(own, _)| *own == name);
            match (&event.outcome, savepoint) {
                (Err(_), _) => {}
                _ if sql.starts_with("SAVEPOINT") => {
                    savepoints.push((name, transaction.events.len()));
                }
                (_, Some(found)) if sql.starts_with("RELEASE") => savepoints.truncate(found),
                (_, Some(found)) if sql.starts_with("ROLLBACK TO") => {
                    transaction.events.truncate(savepoints[found].1);
                    savepoints.truncate(found + 1);
                }
                _ if event.step.is_control() => {}
                _ => transaction.events.push(at),
            }
            if event.status == 'I'
                && let Some((transaction, _)) = open.remove(session)
                && event.outcome.as_ref().is_ok_and(|answer| answer.tag != "ROLLBACK")
            {
                committed.push(Transaction { ended: at, ..transaction });
            }
        }
        committed
    }

    /// The steps whose effects must stay, with their answers.
    pub(super) fn lasting(&self) -> impl Iterator<Item = (&Step, &Answer)> {
        let positions = self.committed().into_iter().flat_map(|transaction| transaction.events);
        positions
            .filter_map(|at| Some((&self.events[at].step, self.events[at].outcome.as_ref().ok()?)))
    }

    /// Whether a step that may have taken effect has this mark.
    pub(super) fn has(&self, mark: &str) -> bool {
        let counts = |event: &&Event| event.outcome.is_ok() || event.step.has("commits");
        self.events.iter().filter(counts).any(|event| event.step.has(mark))
    }

    /// Whether a check applies: no step has made its claim untrue.
    pub(super) fn allows(&self, check: &str) -> bool {
        !self.has(&format!("no:{check}"))
    }

    /// The position of one of its events.
    pub(super) fn position(&self, event: &Event) -> usize {
        self.events.iter().position(|it| std::ptr::eq(it, event)).unwrap()
    }

    /// Whether a node has failed during the transaction that a session has when the step at this
    /// position ends.
    pub(super) fn has_met_failover(&self, session: usize, at: usize) -> bool {
        let own = self.events[..=at].iter().enumerate().rev();
        let own = own.filter(|(_, it)| it.step.session == session);
        let first = own.take_while(|(position, it)| *position == at || it.status != 'I').last();
        first.is_some_and(|(_, it)| self.events[it.begun..at].iter().any(Event::is_failover))
    }

    /// Whether a failover may have freed another session's locks before the step at this position.
    /// Their holder must not commit then.
    pub(super) fn has_lost_locks(&self, at: usize) -> bool {
        let committed = self.committed();
        let commits = |session: usize| {
            let mut own =
                committed.iter().filter(|it| self.events[it.ended].step.session == session);
            own.any(|it| it.begun <= at && at <= it.ended)
        };
        let others = open_steps(&self.events[..at], &self.events[at].step);
        others.iter().any(|it| self.has_met_failover(it.session, at) && !commits(it.session))
    }

    pub(super) fn has_several_sessions(&self) -> bool {
        self.events.iter().any(|event| event.step.session != self.events[0].step.session)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, event) in self.events.iter().enumerate() {
            let step: String = event.step.to_string().chars().take(70).collect();
            let waited = match event.wait {
                Wait::No => String::new(),
                Wait::Blocked => format!(" (blocked since before {})", event.begun),
                Wait::Unexplained => format!(" (running since before {})", event.begun),
            };
            writeln!(f, "{at:2} {step}{waited} => {}", shown(&event.outcome))?;
        }
        Ok(())
    }
}

/// The steps of the transactions that other sessions have open when `step` follows some events.
pub(super) fn open_steps<'e>(earlier: &'e [Event], step: &Step) -> Vec<&'e Step> {
    let mut open: Vec<&Step> = Vec::new();
    for other in earlier.iter().filter(|other| other.step.session != step.session) {
        open.push(&other.step);
        open.retain(|it| it.session != other.step.session || other.status != 'I');
    }
    open
}

/// The rows of an answer as a multiset, without the values of sequences.
pub(super) fn comparable_rows(answer: &Answer) -> Vec<Vec<Option<&str>>> {
    let drawn = column_position(answer, DRAWN_COLUMN);
    let mut rows = Vec::new();
    for row in &answer.rows {
        let values = row.iter().enumerate().filter(|(at, _)| Some(*at) != drawn);
        rows.push(values.map(|(_, value)| value.as_deref()).collect());
    }
    rows.sort();
    rows
}

/// The integers in a column of an answer; none if there is no such column.
pub(super) fn numbers(answer: &Answer, column: &str) -> Vec<i64> {
    let Some(at) = column_position(answer, column) else { return Vec::new() };
    answer.rows.iter().filter_map(|row| row[at].as_ref()?.parse().ok()).collect()
}

fn column_position(answer: &Answer, name: &str) -> Option<usize> {
    answer.columns.iter().flatten().position(|column| column.name == name)
}

/// An outcome in one line.
pub(super) fn shown(outcome: &Outcome) -> String {
    let value = |value: &Option<String>| match value {
        Some(text) if text.len() > 4 * SHOWN_MAX => {
            format!("{}… of {} bytes", text.chars().take(SHOWN_MAX).collect::<String>(), text.len())
        }
        Some(text) => text.clone(),
        None => "NULL".to_owned(),
    };
    let row = |row: &Vec<_>| format!(" ({})", row.iter().map(value).collect::<Vec<_>>().join("|"));
    match outcome {
        Ok(answer) => {
            let mut rows: Vec<String> = answer.rows.iter().map(row).collect();
            rows.sort();
            format!("{}{}", answer.tag, rows.concat())
        }
        Err(report) => format!("{} {:.200}", report.code, report.message),
    }
}
