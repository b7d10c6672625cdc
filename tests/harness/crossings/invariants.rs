//! What must hold of any history, in whichever order its steps took effect.

use std::collections::{BTreeMap, BTreeSet};

use super::Failure;
use super::catalog_checks::{CatalogChecks, Contents};
use super::comparison::different_contents;
use super::history::{DRAWN_COLUMN, Event, History, Isolation, comparable_rows, numbers, shown};
use super::script::Step;
use super::sessions::LOST;
use crate::client::{Address, Answer, Client, ClientError, Report};
use crate::logic::dump;

/// The column whose sum over all tables the ledger predicts.
const AMOUNT_COLUMN: &str = "n";
/// Lists the tables that inherit from another, apart from partitions.
const CHILDREN: &str =
    "SELECT relname FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE NOT relispartition";

/// No step ends with an internal error, and none of Partita's own changes objects to the rows.
pub(super) fn errors_are_proper(history: &History) -> Result<(), Failure> {
    for event in &history.events {
        let code = event.code();
        let is_internal = code.starts_with("XX") || code == LOST;
        // PostgreSQL reports some races between schema changes as internal errors.
        let is_race = |text: &str| {
            ["tuple concurrently", "cache lookup failed", "could not open relation"]
                .iter()
                .any(|start| text.starts_with(start) && history.has_several_sessions())
        };
        if let Err(report) = &event.outcome
            && (is_internal && !is_race(&report.message)
                || event.step.has("own")
                    && code.starts_with("23")
                    && !has_refused_argument(&event.step, report))
        {
            let class = format!("{} fails: {}", event.step.kind(), super::comparison::gist(report));
            return Err(Failure::new(class, format!("{}\n{report}", event.step)));
        }
    }
    Ok(())
}

/// A COPY whose commit fails has no tag, which some drivers would take for success. PostgreSQL
/// sends one in the extended protocol.
pub(super) fn failed_copies_have_no_tag(history: &History) -> Result<(), Failure> {
    let is_false = |it: &&Event| {
        it.outcome.is_err() && it.step.ends_with_copy() && it.last_tag.starts_with("COPY")
    };
    let failure = |it: &Event| Failure::new("violated: tag of a failed COPY", it.step.to_string());
    history.events.iter().find(is_false).map(failure).map_or(Ok(()), Err)
}

/// Whether a domain has refused the key that a step names.
fn has_refused_argument(step: &Step, report: &Report) -> bool {
    step.sql.contains("salt_key") && report.message.starts_with("value for domain")
}

/// The tables hold what the committed steps have added and removed, and nothing else.
pub(super) fn ledger_balances(history: &History, contents: &Contents) -> Result<(), Failure> {
    let mut expected = 0;
    for (step, answer) in history.lasting() {
        if step.has("adds") {
            expected += i64::try_from(answer.count()).unwrap();
        } else if step.has("removes") {
            expected -= numbers(answer, AMOUNT_COLUMN).iter().sum::<i64>();
        }
    }
    let tables = contents.iter().filter(|(label, _)| label.starts_with("rows "));
    let found: i64 = tables.flat_map(|(_, rows)| numbers(rows, AMOUNT_COLUMN)).sum();
    if found == expected || !history.allows("ledger") {
        return Ok(());
    }
    let detail = format!("the acknowledged writes add up to {expected}, and the rows to {found}");
    Err(Failure::new("violated: ledger", detail))
}

/// No two committed steps have drawn the same value of the scenario's sequence.
pub(super) fn values_are_drawn_once(history: &History) -> Result<(), Failure> {
    let mut seen = BTreeSet::new();
    for (step, answer) in history.lasting().filter(|(step, _)| step.has("draws")) {
        for value in [DRAWN_COLUMN, "nextval"].iter().flat_map(|name| numbers(answer, name)) {
            if !seen.insert(value) && history.allows("sequence") {
                return Err(Failure::new("violated: sequence", format!("{value} again: {step}")));
            }
        }
    }
    Ok(())
}

/// A query that is repeated under one snapshot gives the same rows, unless its transaction has
/// written in between. A statement that compares two of its own reads finds them equal.
pub(super) fn snapshots_stay(history: &History) -> Result<(), Failure> {
    let mut earlier: BTreeMap<(usize, &str), &Event> = BTreeMap::new();
    for event in history.events.iter().filter(|_| history.allows("snapshot")) {
        let step = &event.step;
        if !step.has("reads") || event.status != 'T' {
            earlier.retain(|(session, _), _| *session != step.session || is_guard(event));
        }
        let Ok(answer) = &event.outcome else { continue };
        // A step that PostgreSQL skips has no columns there.
        let mut truths = answer.rows.iter().filter_map(|row| row.first()?.as_deref());
        if step.has("true") && truths.any(|truth| truth == "f") {
            let detail = format!("{step}\n{}", shown(&event.outcome));
            return Err(Failure::new("violated: snapshot of a statement", detail));
        }
        if step.has("reads")
            && event.isolation != Isolation::ReadCommitted
            && let Some(first) = earlier.insert((step.session, step.sql.as_str()), event)
            && first.outcome.as_ref().is_ok_and(|it| comparable_rows(it) != comparable_rows(answer))
        {
            let detail = format!("{step}\n{}\n{}", shown(&first.outcome), shown(&event.outcome));
            return Err(Failure::new("violated: snapshot", detail));
        }
    }
    Ok(())
}

fn is_guard(event: &Event) -> bool {
    event.step.sql.starts_with("SAVEPOINT")
}

/// A dump of the database restores without an error, and gives the same contents.
pub(super) fn dump_restores(source: &Address, checks: &CatalogChecks) -> Result<(), Failure> {
    let failed = |error: String| Failure::new("violated: dump", error);
    let contents = |address: &Address| {
        let mut client = Client::connect(address).map_err(|error| failed(error.to_string()))?;
        checks.contents(&mut |sql| {
            client.execute(sql).map_err(|error| match error {
                ClientError::Server(report) => report,
                ClientError::Connection(_) => Box::default(),
            })
        })
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    dump::run("pg_dump", source, &["-f", file.path().to_str().unwrap()]).map_err(failed)?;
    dump::query(source, "DROP DATABASE IF EXISTS restored WITH (FORCE)").map_err(failed)?;
    let restored = dump::create_database(source, "restored").map_err(failed)?;
    dump::run_script(&restored, file.path()).map_err(failed)?;
    let (mut expected, mut found) = (contents(source)?, contents(&restored)?);
    // A restore puts the inherited columns of a child first, wherever they were.
    for child in dump::query(source, CHILDREN).map_err(failed)? {
        let label = format!("rows {child}");
        expected.get_mut(&label).into_iter().chain(found.get_mut(&label)).for_each(sort_columns);
    }
    let difference = different_contents(&expected, &found);
    difference.map_or(Ok(()), |difference| Err(failed(difference.detail)))
}

fn sort_columns(answer: &mut Answer) {
    let Some(columns) = &mut answer.columns else { return };
    let mut order: Vec<usize> = (0..columns.len()).collect();
    order.sort_by_key(|at| &columns[*at].name);
    *columns = order.iter().map(|at| columns[*at].clone()).collect();
    for row in &mut answer.rows {
        *row = order.iter().map(|at| row[*at].take()).collect();
    }
}
