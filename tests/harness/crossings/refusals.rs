//! The errors that Partita may give where PostgreSQL gives none: conflicts between snapshots, and
//! what `tests/transactions/crossings/refusals.txt` lists. Any other error is compared with
//! PostgreSQL's answer.

use super::history::{Event, History, Isolation, Wait};

/// The lines of that file: a SQLSTATE, and words that the message must have.
#[derive(Debug)]
pub(super) struct Refusals(Vec<(String, String)>);

impl Refusals {
    pub(super) fn load() -> Self {
        let text = std::fs::read_to_string(super::data_directory().join("refusals.txt")).unwrap();
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let parts = lines.map(|line| line.split_once(' ').unwrap_or_else(|| panic!("{line}")));
        Self(parts.map(|(code, words)| (code.to_owned(), words.to_owned())).collect())
    }

    /// Whether a step has failed in a way that says nothing about its meaning.
    pub(super) fn has(&self, history: &History, event: &Event) -> bool {
        let Err(report) = &event.outcome else { return false };
        let is_listed = |(code, words): &(String, String)| {
            *code == report.code && report.message.contains(words.as_str())
        };
        match report.code.as_str() {
            _ if event.step.has("own") => true,
            "40001" if history.has_met_failover(event.step.session, history.position(event)) => {
                true
            }
            "40001" | "40P01" | "55P03" | "57014" if !history.has_several_sessions() => false,
            "40001" if event.isolation != Isolation::ReadCommitted => true,
            // A cursor has the old keys, and a stable function the snapshot from before its wait.
            "40001" if report.message.contains("was repartitioned or rewritten") => {
                event.step.sql.contains("CURRENT OF")
                    || event.wait == Wait::Blocked && event.step.has("true")
            }
            "40001" if report.message.contains("change of partitioned table") => {
                event.wait == Wait::Blocked && event.step.has("true")
            }
            // A cursor of PostgreSQL uses only the partitions that it scans, and not their table.
            "55006" if report.message.contains("active queries") => ["DECLARE u", "declarative"]
                .iter()
                .all(|words| history.events.iter().any(|it| it.step.sql.contains(words))),
            // Its Parse has not waited for the change of the columns, as PostgreSQL's does.
            "0A000" if report.message.starts_with("cached plan") => event.wait == Wait::Blocked,
            "23505" if is_beside_unique_build(history, event) => true,
            "40P01" | "55P03" | "57014" => true,
            // A limit concerns what is stored, and no query.
            "54000" if event.step.has("reads") => false,
            _ => self.0.iter().any(is_listed),
        }
    }
}

/// Whether a step has ended during the build of a unique index, which refuses duplicates already.
fn is_beside_unique_build(history: &History, event: &Event) -> bool {
    let at = history.position(event);
    let builds = |it: &Event| it.begun <= at && it.step.sql.starts_with("CREATE UNIQUE INDEX");
    history.events[at + 1..].iter().any(builds)
}
