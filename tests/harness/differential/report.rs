//! The comparison of two servers' results, and the table of docs/reference/compatibility.md.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::known::Known;
use super::pipeline::Outcome;
use super::signatures::Signatures;
use super::statement::{Protocol, Statement};
use super::tolerance::Answers;
use crate::client::Client;

const NOT_SUPPORTED: &str = "0A000";
/// What PostgreSQL says when a statement takes too long: nobody knows its answer.
const CANCELED: &str = "57014";
/// How much of an answer is shown.
const SHOWN_BYTES_MAX: usize = 400;
const BEGIN: &str = "<!-- the table of the differential test begins -->";
const END: &str = "<!-- the table of the differential test ends -->";

/// Two answers that are not the same.
#[derive(Debug)]
pub struct Difference {
    pub feature: String,
    pub statement: String,
    pub postgresql: String,
    pub partita: String,
    /// Partita says that it cannot do this.
    pub refused: bool,
    /// The answers in full; `postgresql` and `partita` are abbreviated.
    pub answers: Answers,
}

/// A line of the table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Count {
    pub tried: usize,
    pub equal: usize,
    pub different: usize,
    pub refused: usize,
}

/// All answers, compared.
#[derive(Debug, Default)]
pub struct Report {
    /// PostgreSQL's numbers of user types by Partita's.
    pub user_types: BTreeMap<u32, u32>,
    pub counts: BTreeMap<String, Count>,
    pub differences: Vec<Difference>,
}

impl Report {
    /// Compares what two servers answered to one statement.
    pub fn add(&mut self, statement: &Statement, postgresql: &Outcome, partita: &Outcome) {
        if postgresql.lost.is_some()
            || postgresql.error.as_ref().is_some_and(|error| error.code == CANCELED)
        {
            return;
        }
        let count = self.counts.entry(statement.feature.clone()).or_default();
        count.tried += 1;
        let (mut expected, mut found) = (
            comparable(statement, postgresql, &BTreeMap::new()),
            comparable(statement, partita, &self.user_types),
        );
        align_errors(&mut expected, &mut found);
        if expected == found {
            count.equal += 1;
            return;
        }
        let code = |outcome: &Outcome| outcome.error.as_ref().map(|error| error.code.clone());
        let refused = code(partita).as_deref() == Some(NOT_SUPPORTED)
            && code(postgresql).as_deref() != Some(NOT_SUPPORTED);
        *(if refused { &mut count.refused } else { &mut count.different }) += 1;
        let (feature, statement_shown) = (statement.feature.clone(), statement.shown());
        let (postgresql, partita) = (shown(&expected), shown(&found));
        let answers = Answers {
            postgresql: expected,
            partita: found,
            binary: statement.protocol == Protocol::Binary,
            ordered: statement.ordered,
        };
        self.differences.push(Difference {
            feature,
            statement: statement_shown,
            postgresql,
            partita,
            refused,
            answers,
        });
    }

    /// The differences that no cause names.
    pub fn unnamed(&self, known: &Known) -> Vec<&Difference> {
        self.differences.iter().filter(|difference| known.cause_of(difference).is_none()).collect()
    }

    /// The part of docs/reference/compatibility.md.
    pub fn markdown(&self, known: &Known, signatures: &Signatures) -> String {
        let mut out = format!(
            "{BEGIN}\n\n| Feature | Statements | Equal | Different | Refused |\n| --- | ---: | \
             ---: | ---: | ---: |\n"
        );
        let mut sum = Count::default();
        for (feature, count) in self.in_order() {
            line(&mut out, feature, count);
            sum.tried += count.tried;
            sum.equal += count.equal;
            sum.different += count.different;
            sum.refused += count.refused;
        }
        line(&mut out, "all", sum);
        let mut by_cause = vec![0_usize; known.0.len()];
        for cause in self.differences.iter().filter_map(|difference| known.cause_of(difference)) {
            by_cause[cause] += 1;
        }
        out.push_str(
            "\nThe causes follow. A count of 0 means that only other seeds show the \
             difference.\n\n| Cause | Statements |\n| --- | ---: |\n",
        );
        let mut causes: Vec<(usize, &str)> = by_cause
            .into_iter()
            .zip(&known.0)
            .map(|(count, cause)| (count, cause.title.as_str()))
            .collect();
        causes.sort_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(b.1)));
        for (count, title) in causes {
            _ = writeln!(out, "| {title} | {count} |");
        }
        out.push_str(
            "\nThe statements do not call these functions from chapter 9 of PostgreSQL's \
             manual:\n\n",
        );
        for (reason, names) in &signatures.left_out {
            let names: Vec<String> = names
                .iter()
                .flat_map(|line| line.split(' '))
                .map(|name| format!("`{name}`"))
                .collect();
            _ = writeln!(out, "- {reason}: {}", names.join(", "));
        }
        out.push_str(
            "- Functions for text search (covered by tests/sql/slt/text_search), XML, large objects \
             and server administration\n",
        );
        _ = write!(out, "\n{END}");
        out
    }

    /// Sections of the manual by number, then the rest by name.
    fn in_order(&self) -> Vec<(&str, Count)> {
        let key = |name: &str| {
            let number = name
                .strip_prefix("9.")
                .and_then(|rest| rest.split(' ').next())
                .and_then(|number| number.parse::<u32>().ok());
            (number.unwrap_or(u32::MAX), name.to_owned())
        };
        let mut all: Vec<(&str, Count)> =
            self.counts.iter().map(|(name, count)| (name.as_str(), *count)).collect();
        all.sort_by_key(|(name, _)| key(name));
        all
    }
}

/// PostgreSQL's numbers of the user types by Partita's.
pub fn user_types(postgresql: &mut Client, partita: &mut Client) -> BTreeMap<u32, u32> {
    let sql = "SELECT oid, typname FROM pg_type WHERE oid >= 16384 AND (typtype = 'e' OR typelem \
               IN (SELECT oid FROM pg_type WHERE typtype = 'e')) ORDER BY typname";
    let ask = |client: &mut Client| -> Vec<u32> {
        client
            .execute(sql)
            .unwrap()
            .rows
            .iter()
            .map(|row| row[0].as_deref().unwrap().parse().unwrap())
            .collect()
    };
    let expected = ask(postgresql);
    ask(partita).into_iter().zip(expected).collect()
}

/// Replaces the old table with a new one.
pub fn replace_table(document: &str, table: &str) -> String {
    let (before, rest) =
        document.split_once(BEGIN).unwrap_or_else(|| panic!("the document has no line {BEGIN}"));
    let (_, after) =
        rest.split_once(END).unwrap_or_else(|| panic!("the document has no line {END}"));
    format!("{before}{table}{after}")
}

fn line(out: &mut String, feature: &str, count: Count) {
    _ = writeln!(
        out,
        "| {feature} | {} | {} | {} | {} |",
        count.tried, count.equal, count.different, count.refused
    );
}

/// An error of constants may come before the statement is described, or after.
fn align_errors(a: &mut Outcome, b: &mut Outcome) {
    if a.error.is_some() && b.error.is_some() {
        if a.columns.is_none() || b.columns.is_none() {
            (a.columns, b.columns) = (None, None);
        }
        if a.parameters.is_none() || b.parameters.is_none() {
            (a.parameters, b.parameters) = (None, None);
        }
    }
}

/// An answer without what needs not be the same.
fn comparable(statement: &Statement, outcome: &Outcome, types: &BTreeMap<u32, u32>) -> Outcome {
    let mut outcome = outcome.clone();
    let columns = outcome.columns.iter_mut().flatten().map(|column| &mut column.type_oid);
    for oid in columns.chain(outcome.parameters.iter_mut().flatten()) {
        *oid = types.get(oid).copied().unwrap_or(*oid);
    }
    if let Some(error) = &mut outcome.error {
        // Where in the statement, and in which call inside of the server, is not compared.
        error.position = None;
        error.context = None;
        (error.schema, error.table, error.column, error.constraint) = (None, None, None, None);
        error.severity.clear();
        outcome.rows.clear();
        // In the simple protocol an error of the first row may come before or after the description
        // of the rows.
        if statement.protocol == Protocol::Simple {
            outcome.columns = None;
        }
    }
    if !statement.ordered {
        outcome.rows.sort();
    }
    outcome
}

/// An answer as reports show it.
fn shown(outcome: &Outcome) -> String {
    let mut out = String::new();
    if let Some(lost) = &outcome.lost {
        return format!("lost: {lost}");
    }
    if let Some(error) = &outcome.error {
        _ = write!(out, "{error} ");
    }
    if let Some(parameters) =
        outcome.parameters.as_ref().filter(|parameters| !parameters.is_empty())
    {
        _ = write!(out, "parameters {parameters:?} ");
    }
    if let Some(columns) = &outcome.columns {
        let columns: Vec<String> =
            columns.iter().map(|c| format!("{} {}/{}", c.name, c.type_oid, c.typmod)).collect();
        _ = write!(out, "columns [{}] ", columns.join(", "));
    }
    if outcome.error.is_none() {
        let cell = |cell: &Option<Vec<u8>>| {
            cell.as_ref().map_or_else(|| "NULL".to_owned(), |cell| cell_shown(cell))
        };
        let rows: Vec<String> = outcome
            .rows
            .iter()
            .map(|row| row.iter().map(cell).collect::<Vec<_>>().join(", "))
            .collect();
        _ = write!(out, "{} ({})", outcome.tag, rows.join("; "));
    }
    if out.len() > SHOWN_BYTES_MAX {
        let end = (0..=SHOWN_BYTES_MAX).rev().find(|at| out.is_char_boundary(*at)).unwrap_or(0);
        out.truncate(end);
        out.push('…');
    }
    out
}

fn cell_shown(cell: &[u8]) -> String {
    match std::str::from_utf8(cell) {
        Ok(text) if !text.contains(|c: char| c.is_control()) => text.to_owned(),
        _ => cell.escape_ascii().to_string(),
    }
}
