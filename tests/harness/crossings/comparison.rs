//! The comparison of a history with PostgreSQL, which repeats its steps.
//!
//! The steps run in the order in which they ended. A step that waited may have kept the snapshot
//! with which it began, or have run again with a new one. So PostgreSQL tries both positions for
//! it, and one order with the same answers and final contents is enough. Where the server has
//! refused a step for a documented reason, PostgreSQL gets an error in its place.
//!
//! Serializable transactions are also run one after another, in each order that is possible.

use super::Failure;
use super::catalog_checks::{CatalogChecks, Contents};
use super::history::{
    Event, History, Isolation, Transaction, Wait, comparable_rows, open_steps, shown,
};
use super::quirks::{
    adopts_immediate_key, fails_twice_at_commit, fires_between_parts, forgets_deferred_check,
    has_reordered_keys, has_two_faults, is_needless_row_lock, is_own_limit, is_row_error,
    keeps_renamed_label, logs_before_wait, may_spare_table, remove_further_notes,
    shares_key_after_wait, shows_rewrite, takes_snapshot_in_vain,
};
use super::refusals::Refusals;
use super::script::{FAILOVER, Step};
use super::servers::Server;
use super::sessions::{Outcome, Progress, STEP_LIMIT, Sessions};
use crate::client::Report;

/// A history is compared up to this many waits, each of which doubles the orders.
const WAITS_MAX: usize = 3;
/// How many serial orders are tried.
const ORDERS_MAX: usize = 30;
/// The label of the rows that functions and triggers have logged.
const LOG_ROWS: &str = "rows log";

/// The result of a comparison.
#[derive(Debug)]
pub(super) enum Verdict {
    Equal,
    /// No difference was found, but not all could be compared.
    Open,
    Different(Failure),
}

/// A history, and the PostgreSQL that repeats it.
pub(super) struct Comparison<'a> {
    pub(super) reference: &'a Server,
    pub(super) checks: &'a CatalogChecks,
    pub(super) refusals: &'a Refusals,
    /// Those of the script, which the history may not all have.
    pub(super) steps: &'a [&'a Step],
    pub(super) history: &'a History,
    pub(super) contents: &'a Contents,
}

impl Comparison<'_> {
    /// Repeats the steps as they were interleaved.
    pub(super) fn interleaved(&self) -> Verdict {
        let (end, waits) = self.comparable_part();
        let mut first = None;
        for choice in 0..1_usize << waits.len() {
            let chosen = waits.iter().enumerate().filter(|(bit, _)| (choice >> bit) & 1 == 1);
            let early: Vec<usize> = chosen.map(|(_, at)| *at).collect();
            match self.with_sessions(|sessions| self.repeat(sessions, end, &early)) {
                Verdict::Different(failure) => first = first.or(Some(failure)),
                verdict => return verdict,
            }
        }
        first.map_or(Verdict::Open, Verdict::Different)
    }

    /// Looks for a serial order, if all transactions that overlap are serializable.
    pub(super) fn serial(&self) -> Result<(), Failure> {
        let events = &self.history.events;
        let mut committed = self.history.committed();
        committed.retain(|it| it.events.iter().any(|at| !events[*at].step.has("own")));
        let overlaps = |one: &&Transaction| {
            committed.iter().filter(|it| it.begun <= one.ended && one.begun <= it.ended).count() > 1
        };
        let is_serializable = |it: &Transaction| {
            events[it.ended].isolation == Isolation::Serializable
                && !it.events.iter().any(|at| events[*at].step.has("ddl"))
        };
        let concurrent: Vec<&Transaction> = committed.iter().filter(overlaps).collect();
        let applies = self.history.allows("serial") && self.history.allows("comparison");
        if !applies || concurrent.is_empty() || !concurrent.into_iter().all(is_serializable) {
            return Ok(());
        }
        let mut orders = Vec::new();
        serial_orders(&committed, &mut Vec::new(), &mut orders);
        if orders.len() > ORDERS_MAX {
            return Ok(());
        }
        let mut details = Vec::new();
        for order in orders {
            let order: Vec<&Transaction> = order.iter().map(|at| &committed[*at]).collect();
            match self.with_sessions(|sessions| self.repeat_serially(sessions, &order)) {
                Verdict::Different(failure) => details.push(failure.detail),
                Verdict::Equal | Verdict::Open => return Ok(()),
            }
        }
        Err(Failure::new("violated: serial order", details.join("\nIn another order:\n")))
    }

    /// The number of events whose order is known, and those among them that have waited.
    fn comparable_part(&self) -> (usize, Vec<usize>) {
        let events = &self.history.events;
        let mut end = events.len();
        let mut waits: Vec<usize> = Vec::new();
        for (at, event) in events.iter().enumerate() {
            // PostgreSQL's rewrites hide the rows from older snapshots.
            if event.step.has("no:comparison")
                || event.is_beside_snapshot && shows_rewrite(&events[..=at])
                || adopts_immediate_key(&events[..=at])
                || fires_between_parts(&events[..=at])
            {
                end = end.min(event.begun);
            }
            // A refused step may have committed a part of its work.
            if event.step.has("commits") && self.refusals.has(self.history, event) {
                end = end.min(event.begun);
            }
            // A change of Partita's own takes its block's snapshot before it waits.
            let keeps_snapshot = event.status != 'I' && event.isolation != Isolation::ReadCommitted;
            if event.begun != at && event.step.has("own") && keeps_snapshot {
                end = end.min(event.begun);
            }
            if event.begun == at || event.step.has("own") {
                continue;
            }
            let releases = events[event.begun..at].iter().filter(|it| it.may_release_locks());
            if event.wait != Wait::Blocked || releases.count() > 1 || waits.len() == WAITS_MAX {
                end = end.min(event.begun);
            }
            // A write that finds no row takes no table lock, and neither does a read. So a step
            // with several statements may wait at a later one.
            let holds_table = |it: &&Step| it.has("ddl") || it.sql.starts_with("LOCK TABLE");
            let waits_later = event.step.sql.contains("; ")
                && open_steps(&events[..event.begun], &event.step).iter().any(holds_table);
            if waits_later || waits.last().is_some_and(|last| *last >= event.begun) {
                end = end.min(event.begun);
            }
            waits.push(at);
        }
        for at in waits.iter().rev() {
            if *at >= end {
                end = end.min(events[*at].begun);
            }
        }
        waits.retain(|at| *at < end && !self.refusals.has(self.history, &events[*at]));
        (end, waits)
    }

    fn with_sessions(&self, repeat: impl FnOnce(&mut Sessions<'_>) -> Verdict) -> Verdict {
        let mut sessions = Sessions::connect(self.reference, self.steps).unwrap();
        let verdict = repeat(&mut sessions);
        sessions.clean_up().unwrap();
        verdict
    }

    /// Repeats the events before `end`. Those in `early` begin where they began, and must wait.
    fn repeat(&self, sessions: &mut Sessions<'_>, end: usize, early: &[usize]) -> Verdict {
        let events = &self.history.events;
        let mut other_error = None;
        for (at, event) in events[..end].iter().enumerate() {
            for waiter in early.iter().map(|it| &events[*it]).filter(|it| it.begun == at) {
                sessions.begin(&waiter.step);
                if !matches!(sessions.settle(waiter.step.session, STEP_LIMIT), Progress::Blocked) {
                    return Verdict::Open;
                }
            }
            // A step that is refused after a wait has taken its snapshot before that.
            for waiter in events[at + 1..end].iter().filter(|it| it.begun == at) {
                if !waiter.step.has("own")
                    && !waiter.step.is_control()
                    && self.refusals.has(self.history, waiter)
                {
                    _ = sessions.run(&Step::new(waiter.step.session, "SELECT"));
                }
            }
            let is_refused = self.refusals.has(self.history, event);
            if is_refused {
                let sql = if event.step.sql == "COMMIT" { "ROLLBACK" } else { "SELECT 1 / 0" };
                sessions.begin(&Step::new(event.step.session, sql));
            } else if !early.contains(&at) {
                sessions.begin(&event.step);
            }
            let Progress::Ended(expected) = sessions.settle(event.step.session, STEP_LIMIT) else {
                if self.history.has_lost_locks(at) {
                    return Verdict::Open;
                }
                return missing_wait(sessions, event, &events[..at]);
            };
            if is_refused || event.step.has("own") {
                continue;
            }
            match self.judge(at, &expected) {
                Verdict::Equal => {}
                // Both servers are in the same state still, and a graver difference may follow.
                Verdict::Different(failure) if expected.is_err() && event.outcome.is_err() => {
                    other_error = other_error.or(Some(failure));
                }
                verdict => return verdict,
            }
        }
        match (if end < events.len() { Verdict::Open } else { self.ending(sessions) }, other_error)
        {
            (Verdict::Different(failure), _) | (_, Some(failure)) => Verdict::Different(failure),
            (verdict, None) => verdict,
        }
    }

    fn repeat_serially(&self, sessions: &mut Sessions<'_>, order: &[&Transaction]) -> Verdict {
        for transaction in order {
            let last = &self.history.events[transaction.ended].step;
            let is_block = last.is_control();
            if is_block {
                _ = sessions.run(&Step::new(last.session, "BEGIN"));
            }
            for at in transaction.events.iter().chain(is_block.then_some(&transaction.ended)) {
                let step = &self.history.events[*at].step;
                let verdict = self.judge(*at, &sessions.run(step));
                if !step.has("own") && !matches!(verdict, Verdict::Equal) {
                    return verdict;
                }
            }
        }
        self.ending(sessions)
    }

    fn ending(&self, sessions: &mut Sessions<'_>) -> Verdict {
        let mut expected = match sessions.contents(self.checks) {
            Ok(expected) => expected,
            Err(failure) => return Verdict::Different(failure),
        };
        let mut verdict = Verdict::Equal;
        let waits = self.history.events.iter().filter(|it| logs_before_wait(it)).count();
        if let Some((log, found)) = expected.get_mut(LOG_ROWS).zip(self.contents.get(LOG_ROWS))
            && remove_further_notes(log, found, waits)
        {
            verdict = Verdict::Open;
        }
        different_contents(&expected, self.contents).map_or(verdict, Verdict::Different)
    }

    /// Compares the outcome of an event with PostgreSQL's.
    fn judge(&self, at: usize, expected: &Outcome) -> Verdict {
        let event = &self.history.events[at];
        let is_ordered = event.step.has("ordered") || self.history.has("orders");
        let class = match (expected, &event.outcome) {
            (Ok(_), Ok(_)) if event.step.sql == FAILOVER => return Verdict::Equal,
            (Ok(_), Ok(_))
                if shares_key_after_wait(self.history, event)
                    && shown(expected) != shown(&event.outcome) =>
            {
                return Verdict::Open;
            }
            (Ok(one), Ok(other)) if one.tag != other.tag => "another count".to_owned(),
            (Ok(one), Ok(other)) if comparable_rows(one) != comparable_rows(other) => {
                "other rows".to_owned()
            }
            (Ok(_), Ok(_)) if takes_snapshot_in_vain(self.history, at) => return Verdict::Open,
            (Ok(_), Ok(_)) => return Verdict::Equal,
            (Err(one), Err(other))
                if one.code == other.code && takes_snapshot_in_vain(self.history, at) =>
            {
                return Verdict::Open;
            }
            (Err(one), Err(other)) if one.code == other.code || one.code == "0A000" => {
                return Verdict::Equal;
            }
            // The servers look at different moments whether a table is in use.
            (Err(_), Err(other)) if other.code == "55006" => return Verdict::Equal,
            (Err(one), Err(other)) if has_two_faults(&event.step, [one, other]) => {
                return Verdict::Equal;
            }
            (Err(one), Err(other)) if fails_twice_at_commit(self.history, one, other) => {
                return Verdict::Equal;
            }
            // PostgreSQL looks for the arbiter only when it plans the statement.
            (Err(one), Err(other))
                if ["428C9", "22003"].contains(&one.code.as_str()) && other.code == "42P10" =>
            {
                return Verdict::Equal;
            }
            (Err(one), Err(other))
                if is_row_error(one) && (is_row_error(other) || event.step.has("ordered")) =>
            {
                return Verdict::Equal;
            }
            (Err(report), _) if is_own_limit(self.history, at, report) => return Verdict::Open,
            (Err(report), Ok(_)) | (Ok(_), Err(report)) if is_ordered && is_row_error(report) => {
                return Verdict::Open;
            }
            (Err(report), Ok(_)) | (Ok(_), Err(report))
                if has_reordered_keys(&self.history.events[..at], report) =>
            {
                return Verdict::Open;
            }
            (Ok(_), Err(report)) if forgets_deferred_check(&self.history.events[..=at], report) => {
                return Verdict::Open;
            }
            (_, Err(report)) if keeps_renamed_label(&self.history.events[..=at], report) => {
                return Verdict::Open;
            }
            (Err(one), Err(other)) => format!("{} instead of {}", other.code, one.code),
            (Err(report), Ok(_)) => format!("succeeds instead of {}", gist(report)),
            (Ok(_), Err(report)) => format!("fails with {}", gist(report)),
        };
        let detail = format!(
            "{}\nexpected: {}\nfound:    {}",
            event.step,
            shown(expected),
            shown(&event.outcome)
        );
        Verdict::Different(Failure::new(format!("{}: {class}", event.step.kind()), detail))
    }
}

/// Judges a step for which only PostgreSQL waits. Schema changes lock differently in the two
/// servers, but in neither can a step have a locked row, or write a table that LOCK TABLE holds.
fn missing_wait(sessions: &mut Sessions<'_>, event: &Event, earlier: &[Event]) -> Verdict {
    let step = &event.step;
    let has_rows = event.outcome.as_ref().is_ok_and(|answer| answer.count() > 0);
    if !has_rows || event.wait != Wait::No {
        return Verdict::Open;
    }
    let open = open_steps(earlier, step);
    let is_table_locked = open.iter().any(|it| it.sql.starts_with("LOCK TABLE"))
        && !open.iter().any(|it| it.has("ddl"));
    let (kind, table) = sessions.awaited_lock(step.session);
    let what = match kind.as_str() {
        "tuple" if step.has("locks") && !is_needless_row_lock(step, earlier, &table) => "row",
        // PostgreSQL also locks the other table of a foreign key if no row there is concerned.
        "relation"
            if is_table_locked
                && step.mentions(&table)
                && !may_spare_table(step)
                && (step.has("adds") || step.has("removes")) =>
        {
            "table"
        }
        _ => return Verdict::Open,
    };
    let class = format!("{}: does not wait for a locked {what}", step.kind());
    Verdict::Different(Failure::new(class, step.to_string()))
}

/// Collects the orders that begin with `start`, and in which no transaction comes before one that
/// had ended when it began. It stops at one more than [`ORDERS_MAX`].
fn serial_orders(all: &[Transaction], start: &mut Vec<usize>, orders: &mut Vec<Vec<usize>>) {
    let rest: Vec<usize> = (0..all.len()).filter(|at| !start.contains(at)).collect();
    if rest.is_empty() {
        orders.push(start.clone());
    }
    for next in &rest {
        if orders.len() <= ORDERS_MAX && rest.iter().all(|at| all[*at].ended >= all[*next].begun) {
            start.push(*next);
            serial_orders(all, start, orders);
            start.pop();
        }
    }
}

/// The first part in which two databases differ.
pub(super) fn different_contents(expected: &Contents, found: &Contents) -> Option<Failure> {
    let label = expected.keys().chain(found.keys()).find(|label| {
        expected.get(*label).map(comparable_rows) != found.get(*label).map(comparable_rows)
    })?;
    let only = |these: &Contents, others: &Contents| {
        let Some(mut answer) = these.get(label).cloned() else { return "nothing".to_owned() };
        answer.rows.retain(|row| !others.get(label).is_some_and(|it| it.rows.contains(row)));
        shown(&Ok(answer))
    };
    let detail = format!(
        "{label}, without the common rows\nexpected: {}\nfound:    {}",
        only(expected, found),
        only(found, expected)
    );
    Some(Failure::new(format!("other {} at the end", label.split(' ').next()?), detail))
}

/// An error's code and first words, without names and numbers.
pub(super) fn gist(report: &Report) -> String {
    let is_plain = |word: &&str| word.chars().all(|letter| letter.is_ascii_alphabetic());
    let words = report.message.split(' ').filter(is_plain).filter(|word| word.len() > 1).take(6);
    format!("{} {}", report.code, words.collect::<Vec<_>>().join(" "))
}
