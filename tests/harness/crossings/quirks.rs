//! PostgreSQL's errors, locks and results that follow only from its implementation. The comparison
//! ends at them, or accepts the difference.

use super::history::{Event, History, Isolation, Wait, open_steps};
use super::script::Step;
use crate::client::{Answer, Report};

/// The classes of errors that a row causes. The order of rows decides which of them comes first.
const ROW_ERRORS: [&str; 6] = ["21", "22", "23", "27", "44", "P0"];

/// An update under FOR UPDATE counts there as one of the key, so a waiter reads the row again. An
/// upsert takes that lock if it assigns a column of a key.
pub(super) fn shares_key_after_wait(history: &History, event: &Event) -> bool {
    let others = open_steps(&history.events[..event.begun], &event.step);
    event.wait == Wait::Blocked
        && event.step.sql.contains("FOR KEY SHARE")
        && others.iter().any(|it| it.sql.contains("FOR UPDATE") || it.sql.contains("DO UPDATE"))
}

/// Whether a block goes on after its first statement was a PREPARE, or could not be planned. There
/// that statement has taken the block's snapshot, and in Partita the next one does.
pub(super) fn takes_snapshot_in_vain(history: &History, at: usize) -> bool {
    let event = &history.events[at];
    let is_own = |it: &&Event| it.step.session == event.step.session;
    let earlier = history.events[..at].iter().rev().filter(is_own);
    let mut block = earlier.take_while(|it| it.status != 'I');
    let next = history.events[at + 1..].iter().find(is_own);
    let is_executed_at_once = history
        .events
        .get(at + 1)
        .is_some_and(|it| is_own(&it) && it.step.sql.starts_with("EXECUTE") && it.outcome.is_ok());
    let is_not_run = match &event.outcome {
        Ok(_) => {
            event.step.sql.starts_with("PREPARE") && event.status == 'T' && !is_executed_at_once
        }
        Err(report) => ["0A", "42"].iter().any(|class| report.code.starts_with(class)),
    };
    event.isolation != Isolation::ReadCommitted
        && history.has_several_sessions()
        && is_not_run
        && next.is_some_and(|it| it.status == 'T')
        && block.all(|it| it.step.is_control())
}

/// Whether PostgreSQL's error follows from its implementation, so that a step may succeed
/// elsewhere. A write conflict may also be reported later, as long as the step does not last.
pub(super) fn is_own_limit(history: &History, at: usize, report: &Report) -> bool {
    let step = &history.events[at].step;
    let has_run = |words| history.events.iter().any(|it| it.step.sql.contains(words));
    let updates_parent = || report.message.starts_with("update or") && !step.sql.contains("DELETE");
    let mut texts = report.context.iter().chain([&step.sql]);
    match report.code.as_str() {
        // An update under FOR UPDATE counts there as one of the key, whatever it has changed.
        "40001" if texts.any(|text| text.contains("FOR KEY SHARE")) => true,
        // NaN has a sign there, so its other spelling cascades.
        "40001" if step.sql.contains("NaN") && has_run("'-NaN'") && has_run("UPDATE CASCADE") => {
            true
        }
        "40001" if report.message.contains("due to concurrent") => {
            !history.committed().iter().any(|it| it.events.contains(&at))
        }
        // Partita also takes a foreign key between arrays of different numbers.
        "42804" if report.detail.as_ref().is_some_and(|it| it.ends_with("[].")) => {
            report.message.starts_with("foreign key constraint")
        }
        // PL/pgSQL has kept a plan from before the type of a trigger's column changed.
        "42804" => report.message.contains("does not match that when preparing the plan"),
        // It checks the bound of the named table before a trigger of a partition can drop the row.
        "23514" if report.message.ends_with("violates partition constraint") => {
            let outcome = history.events[at].outcome.as_ref();
            has_run(" BEFORE ") && outcome.is_ok_and(|answer| answer.tag == "INSERT 0 0")
        }
        // A bound is a constant of the key's domain, and Partita's is one of the base type.
        "23514" => step.sql.contains("FOR VALUES") && report.message.contains("for domain"),
        // PostgreSQL stops at the first arbiter that has a conflict, and has its own order.
        "55000" => report.message.contains("deferrable unique constraints"),
        // It meets a duplicate whose check is deferred, and Partita leaves that to the commit.
        "23505" => step.sql.starts_with("REINDEX") && has_run("DEFERRABLE"),
        // A conflict that a later row of the upsert resolves is none in Partita.
        "23P01" => step.sql.contains("DO UPDATE") && step.sql.contains("), ("),
        // Any table may reference one that is not logged, because Partita logs them all.
        "42P16" => report.message.contains("to unlogged"),
        // Partita takes this, as PostgreSQL 18 does.
        "42809" => report.message.starts_with("cannot add NOT VALID foreign key"),
        // A label that is stored in a row is rolled back together with that row.
        "55P04" => step.sql.starts_with("INSERT") || step.sql.starts_with("COPY"),
        // A type change adds a child's constraint again, beside one that is NOT VALID.
        "42P17" => report.message.contains("conflicts with NOT VALID"),
        // It checks a deleted row before a later row's cascade has removed the children.
        "23503" if has_run("ON DELETE CASCADE") && deletes_several(history, at) => {
            let done = history.events[..at].iter().filter(|it| it.outcome.is_ok());
            let mut keys = done.filter(|it| it.step.sql.contains("REFERENCES"));
            report.message.starts_with("update or delete")
                && keys.clone().count() > 1
                && keys.any(|it| it.step.sql.contains("ON DELETE CASCADE"))
        }
        // NaN has a sign there, and so two spellings.
        "23503" if has_run("'-NaN'") && has_run("UPDATE RESTRICT") && updates_parent() => true,
        // Each second update of a row in a transaction checks its unchanged reference.
        "23503" => {
            let is_second = history.events[at].status != 'I'
                || step.sql.starts_with("DO")
                || step.sql.contains("generate_series");
            is_second
                && !step.sql.contains("INSERT")
                && (history.has("unvalidated") || !history.allows("foreign-key"))
                && report.message.starts_with("insert or update")
                && !step.has("ddl")
        }
        // The check of a foreign key between arrays with different modifiers does not compile.
        "42883" if report.message.ends_with("= anyarray") => true,
        "42883" if report.message.contains(": anyarray pg_catalog.=") => true,
        // The planner casts a constant, also if no partition can have a row.
        "22001" | "22003" => history.events[at].outcome.as_ref().is_ok_and(changes_nothing),
        // A type change drops and adds constraints. Partita keeps them, and reads their
        // strings as the new type.
        "2BP01" | "42704" | "42883" if step.changes_type() => true,
        // A foreign key depends on one of several equal indexes. Partita needs any of them.
        "2BP01" => report.message.starts_with("cannot drop index"),
        "0A000" | "40001" | "40P01" | "54000" | "55006" | "XX000" => true,
        _ => false,
    }
}

/// Whether a wait for a row of `table` may follow from a lock that only PostgreSQL takes.
pub(super) fn is_needless_row_lock(step: &Step, earlier: &[Event], table: &str) -> bool {
    let has_run = |words: &str| earlier.iter().any(|it| it.step.sql.contains(words));
    let mut others = open_steps(earlier, step);
    // A step that has failed holds no lock.
    others.retain(|it| earlier.iter().any(|event| event.step == **it && event.outcome.is_ok()));
    // Nobody waits for a row that an open transaction has inserted.
    let only_inserts = |it: &Step| {
        it.sql.starts_with(&format!("INSERT INTO {table}")) && !it.sql.contains("DO UPDATE")
    };
    let has_cause = |it: &&Step| {
        (it.sql.contains("INSERT") || it.mentions(table) && !it.has("reads")) && !only_inserts(it)
    };
    // What the earlier steps of its own block have locked is no cause of a wait.
    let own = earlier.iter().rev().filter(|it| it.step.session == step.session);
    let own = own.take_while(|it| it.status != 'I').map(|it| &it.step);
    let own: Vec<&Step> = own.filter(|it| !has_cause(it)).chain([step]).collect();
    // Before a trigger, it locks a row for all keys that are assigned, changed or not.
    let is_only_referenced =
        has_run(&format!("REFERENCES {} ", table.split('_').next().unwrap_or(table)))
            && earlier.iter().any(|it| it.step.sql.contains(" BEFORE ") && it.step.mentions(table))
            && step.has("adds")
            && !others.iter().any(|it| it.mentions(table) && !it.has("reads"));
    let shares_key = is_only_referenced
        || others.iter().chain([&step]).any(|it| it.sql.contains("FOR KEY SHARE"));
    // Its second update of a row also locks what the row has referenced all along.
    let updates_twice = |steps: &[&Step]| {
        let may_repeat = |it: &&Step| {
            ["generate_series", "; ", "touch("].iter().any(|words| it.sql.contains(words))
        };
        (steps.iter().filter(|it| it.has("adds")).count() > 1 || steps.iter().any(may_repeat))
            && !steps.iter().any(has_cause)
            && !steps.iter().all(|it| it.is_control() || it.has("reads") || only_inserts(it))
    };
    shares_key && has_run(" BEFORE ")
        || has_run("REFERENCES") && (updates_twice(&others) || updates_twice(&own))
}

/// Whether the last of these events is a rewrite, or commits one.
pub(super) fn shows_rewrite(events: &[Event]) -> bool {
    let Some((last, earlier)) = events.split_last() else { return false };
    let own = earlier.iter().rev().filter(|it| it.step.session == last.step.session);
    let mut block = own.take_while(|it| it.status != 'I');
    last.step.has("rewrites")
        || last.step.sql == "COMMIT" && block.any(|it| it.step.has("rewrites"))
}

fn deletes_several(history: &History, at: usize) -> bool {
    let outcome = history.events[at].outcome.as_ref();
    outcome.is_ok_and(|answer| answer.tag.starts_with("DELETE") && answer.count() > 1)
}

fn changes_nothing(answer: &Answer) -> bool {
    answer.tag == "UPDATE 0"
}

pub(super) fn is_row_error(report: &Report) -> bool {
    ROW_ERRORS.iter().any(|it| report.code.starts_with(it))
}

/// Whether a schema change has two faults, which the servers have met in different orders.
pub(super) fn has_two_faults(step: &Step, reports: [&Report; 2]) -> bool {
    let is_mistyped = |report: &Report| matches!(report.code.as_str(), "42804" | "42883");
    step.has("ddl") && reports.into_iter().any(is_row_error)
        || step.has("ddl") && reports.map(|it| it.code.as_str()) == ["42P01", "42501"]
        || step.changes_type() && reports.into_iter().all(is_mistyped)
}

/// Whether the last of these events adds a deferrable key to a table whose partition may have the
/// same key already. PostgreSQL adopts that one, although it cannot be deferred.
pub(super) fn adopts_immediate_key(events: &[Event]) -> bool {
    let Some((last, earlier)) = events.split_last() else { return false };
    let adds = |it: &Event, words: &[&str]| {
        it.outcome.is_ok() && words.iter().all(|word| it.step.sql.contains(word))
    };
    adds(last, &["ALTER TABLE", " UNIQUE ", "r)", " DEFERRABLE"])
        && earlier.iter().any(|it| adds(it, &["_1 ADD UNIQUE"]))
}

/// Whether a deferred key is violated, and a deferred trigger fails too. PostgreSQL checks the key
/// first if its name sorts first, and Partita checks it last.
pub(super) fn fails_twice_at_commit(history: &History, expected: &Report, found: &Report) -> bool {
    let has_run = |words| history.events.iter().any(|it| it.step.sql.contains(words));
    matches!(expected.code.as_str(), "23505" | "23P01")
        && expected.context.is_none()
        && found.context.is_some()
        && has_run("CREATE CONSTRAINT TRIGGER")
}

/// Whether the last of these events may fire a BEFORE trigger of a statement that counts the rows
/// of an earlier part. PostgreSQL fires it when its own part begins, and Partita before all parts.
pub(super) fn fires_between_parts(events: &[Event]) -> bool {
    let Some((last, earlier)) = events.split_last() else { return false };
    let is_trigger =
        |it: &Event| [" BEFORE ", " ON c EXECUTE"].iter().all(|words| it.step.sql.contains(words));
    let counts_parents = |it: &Event| it.step.sql.contains("sum(n) FROM p; RETURN NULL");
    let changes = |part: &str, table: &str| {
        let verbs = ["INSERT INTO", "DELETE FROM"];
        verbs.iter().any(|verb| last.step.sql.contains(&format!("{part} AS ({verb} {table} ")))
    };
    changes("one", "p")
        && changes("two", "c")
        && earlier.iter().any(is_trigger)
        && earlier.iter().any(counts_parents)
}

/// Whether a removed parent's children are refused by one key and may be removed by another, after
/// a type change. PostgreSQL has then added a key again, which puts it behind the others.
pub(super) fn has_reordered_keys(earlier: &[Event], report: &Report) -> bool {
    let done = || earlier.iter().filter(|it| it.outcome.is_ok()).map(|it| &it.step);
    let mut since_key = done().skip_while(|it| !it.sql.contains("REFERENCES"));
    report.code == "23503"
        && report.message.starts_with("update or delete")
        && since_key.any(|it| it.changes_type() && !it.sql.contains("TYPE mood "))
        && done().filter(|it| it.sql.contains("REFERENCES")).count() > 1
        && done().any(|it| it.sql.contains("ON DELETE") || it.sql.contains("ON UPDATE"))
}

/// Whether a function's text has an enum's label that was renamed. A plan that PostgreSQL has kept
/// from an earlier call does not notice.
pub(super) fn keeps_renamed_label(events: &[Event], report: &Report) -> bool {
    report.message.starts_with("invalid input value for enum")
        && report.context.is_some()
        && events.iter().any(|it| it.outcome.is_ok() && it.step.sql.contains("RENAME VALUE"))
}

/// Whether the last of these events fails a deferred check of a NOT VALID key, in a block that has
/// changed a type since. PostgreSQL has then added the key again, and commits the orphan.
pub(super) fn forgets_deferred_check(events: &[Event], report: &Report) -> bool {
    let Some((last, earlier)) = events.split_last() else { return false };
    let own = earlier.iter().rev().filter(|it| it.step.session == last.step.session);
    let mut block = own.take_while(|it| it.status != 'I').filter(|it| it.outcome.is_ok());
    report.code == "23503"
        && (last.step.sql == "COMMIT" || last.step.sql.starts_with("SET CONSTRAINTS"))
        && earlier.iter().any(|it| it.step.has("unvalidated") && it.step.sql.contains("DEFERRABLE"))
        && block.any(|it| it.step.changes_type())
        && block.any(|it| !it.step.is_control() && !it.step.has("ddl") && !it.step.has("reads"))
}

/// Whether a step deletes from both tables, so that its rows may all be of one. A write that finds
/// no row takes no table lock in Partita.
pub(super) fn may_spare_table(step: &Step) -> bool {
    ["p", "c"].iter().all(|table| step.sql.contains(&format!(" AS (DELETE FROM {table} ")))
}

/// Whether a loop has waited in an UPDATE whose SET calls a function that logs. PostgreSQL makes
/// a call before it waits for the row. Partita's loop has read its rows by then, so running it
/// after the wait is not the same either.
pub(super) fn logs_before_wait(event: &Event) -> bool {
    event.wait == Wait::Blocked
        && [" LOOP UPDATE ", "x.n + note("].iter().all(|words| event.step.sql.contains(words))
}

/// Removes the calls of `note` that only PostgreSQL has logged, at most one for each of so many
/// waits. Returns whether there were any.
pub(super) fn remove_further_notes(expected: &mut Answer, found: &Answer, waits: usize) -> bool {
    let mut removed = 0;
    let mut unmatched: Vec<_> = found.rows.iter().collect();
    expected.rows.retain(|row| {
        let partner = unmatched.iter().position(|it| *it == row);
        let is_further = partner.map(|at| unmatched.swap_remove(at)).is_none()
            && row[0].as_deref() == Some("note")
            && removed < waits;
        removed += usize::from(is_further);
        !is_further
    });
    removed > 0
}
