//! A scenario as a list of steps, and its text, which can be run again.
//!
//! ```sql
//! /* a */ BEGIN;
//! /* b */ UPDATE p SET n = n + 1 WHERE id = 1; -- adds
//! ```
//!
//! The words after a statement are its marks. `docs/develop/testing.md` explains them.

use std::fmt;

use super::grammar::Grammar;
use crate::differential::random::Random;

/// The names of the sessions.
const SESSIONS: [&str; 3] = ["a", "b", "c"];
/// The marks, besides those of the form `no:CHECK`.
const MARKS: [&str; 18] = [
    "adds",
    "ddl",
    "draws",
    "dump",
    "epilogue",
    "extended",
    "guarded",
    "locks",
    "notifies",
    "ordered",
    "orders",
    "unvalidated",
    "commits",
    "own",
    "reads",
    "removes",
    "rewrites",
    "true",
];

/// The step that kills the server of a scenario's only session, and starts it again. Statements may
/// follow the word, which other connections begin before the kill.
pub(super) const CRASH: &str = r"\crash";
/// The step that does so with a node to which no session is connected.
pub(super) const FAILOVER: &str = r"\failover";
/// The step that runs a text in a new connection. The name of a database and that text follow.
pub(super) const ELSEWHERE: &str = r"\in ";
/// The steps with a backslash that are no messages begin with these words.
pub(super) const COMMANDS: [&str; 3] = [CRASH, FAILOVER, ELSEWHERE];

/// One statement of one session, a list of [messages](super::messages), or a [command](COMMANDS).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) session: usize,
    pub(super) sql: String,
    marks: Vec<String>,
}

impl Step {
    pub(super) fn new(session: usize, sql: &str) -> Self {
        Self { session, sql: sql.to_owned(), marks: Vec::new() }
    }

    fn marked<'a>(session: usize, sql: &str, marks: impl Iterator<Item = &'a str>) -> Self {
        let mut marks: Vec<String> = marks.map(str::to_owned).collect();
        marks.sort();
        marks.dedup();
        for mark in &marks {
            let is_word =
                |check: &str| check.bytes().all(|it| it == b'-' || it.is_ascii_lowercase());
            let is_known = MARKS.contains(&mark.as_str());
            assert!(is_known || mark.strip_prefix("no:").is_some_and(is_word), "no mark {mark}");
        }
        Self { marks, ..Self::new(session, sql) }
    }

    pub(super) fn has(&self, mark: &str) -> bool {
        self.marks.iter().any(|own| own == mark)
    }

    /// Whether it may wait for other transactions without showing as blocked.
    pub(super) fn is_online(&self) -> bool {
        self.has("own") || self.has("ddl")
    }

    /// Whether it names a table, or one of the relations whose names begin as that table's does.
    pub(super) fn mentions(&self, table: &str) -> bool {
        // A name follows a space, unlike the same letter at the start of a string.
        let mut words =
            self.sql.split(' ').map(|it| it.split(|c: char| !c.is_alphanumeric()).next());
        words.any(|word| table.split('_').next() == word)
    }

    pub(super) fn changes_type(&self) -> bool {
        self.has("ddl") && self.sql.contains(" TYPE ")
    }

    /// Whether nothing but its commit follows the rows of a COPY.
    pub(super) fn ends_with_copy(&self) -> bool {
        let last_message = self.sql.rsplit_once(r" \").map(|(_, last)| last);
        last_message.map_or(self.sql.starts_with("COPY ") && !self.sql.contains(';'), |it| {
            it.starts_with("copy ")
        })
    }

    /// Whether it begins or ends a transaction or a savepoint.
    pub(super) fn is_control(&self) -> bool {
        let words = ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE"];
        words.iter().any(|word| self.sql.starts_with(word))
    }

    /// Its first keywords, which name the kind of statement in the class of a failure.
    pub(super) fn kind(&self) -> String {
        let is_keyword = |word: &&str| word.chars().all(|letter| letter.is_ascii_uppercase());
        let count = if self.sql.starts_with("ALTER") { 4 } else { 1 };
        self.sql.split(' ').filter(is_keyword).take(count).collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/* {} */ {};", SESSIONS[self.session], self.sql)?;
        if self.marks.is_empty() { Ok(()) } else { write!(f, " -- {}", self.marks.join(" ")) }
    }
}

/// The steps of a scenario, in the order in which they begin unless their session waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    pub(super) steps: Vec<Step>,
}

impl Script {
    /// Draws the scenario of a seed, from a text in the grammar's notation.
    ///
    /// In the grammar's text, `;;` ends a step and `#word` is a mark. A step belongs to the session
    /// that `@NAME` has named last, or else to the first. The steps between two barriers, which are
    /// written `@`, are interleaved at random.
    pub(super) fn draw(grammar: &Grammar, start: &str, seed: u64) -> Self {
        let mut random = Random::new(seed, "order");
        let mut steps = Vec::new();
        let mut round = Vec::new();
        let mut session = 0;
        for text in grammar.expand(start, seed).split(";;").chain(["@"]) {
            let (marks, words): (Vec<&str>, Vec<&str>) =
                text.split_whitespace().partition(|word| word.starts_with('#'));
            let sql = words.join(" ").trim_end_matches([';', ' ']).to_owned();
            if sql == "@" {
                steps.extend(interleaved(std::mem::take(&mut round), &mut random));
            } else if let Some(name) = sql.strip_prefix('@') {
                session = session_named(name);
            } else if !sql.is_empty() {
                round.push(Step::marked(session, &sql, marks.iter().map(|mark| &mark[1..])));
            }
        }
        Self { steps }
    }

    /// Reads a printed script. Lines that are no steps are ignored.
    pub fn parse(text: &str) -> Self {
        let step = |line: &str| {
            let (name, rest) = line.strip_prefix("/* ")?.split_once(" */ ")?;
            let (sql, marks) = rest.rsplit_once("; -- ").unwrap_or((rest, ""));
            let sql = sql.trim_end_matches(';');
            Some(Step::marked(session_named(name), sql, marks.split_whitespace()))
        };
        Self { steps: text.lines().filter_map(step).collect() }
    }

    /// The number of connections that it needs.
    pub(super) fn sessions(&self) -> usize {
        self.steps.iter().map(|step| step.session + 1).max().unwrap_or(1)
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

/// The steps in a random order that keeps the order within each session.
fn interleaved(mut rest: Vec<Step>, random: &mut Random) -> Vec<Step> {
    let mut steps = Vec::new();
    while !rest.is_empty() {
        let session = random.pick(&rest).session;
        let first = rest.iter().position(|step| step.session == session).unwrap();
        steps.push(rest.remove(first));
    }
    steps
}

fn session_named(name: &str) -> usize {
    SESSIONS.iter().position(|own| *own == name).unwrap_or_else(|| panic!("no session {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_one_script_whose_text_can_be_read_again() {
        let grammar = Grammar::load();
        for seed in 0..500 {
            let script = Script::draw(&grammar, "{scenario}", seed);
            assert_eq!(script, Script::draw(&grammar, "{scenario}", seed));
            assert_eq!(script, Script::parse(&script.to_string()));
        }
    }
}
