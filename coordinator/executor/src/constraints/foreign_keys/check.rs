//! Foreign key checks of the rows that a statement wrote, in batches.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::ReferentialAction;
use common::datum::{Datum, are_identical};
use common::error::Report;
use common::ids::{CatalogVersion, Oid, RelationId, Timestamp};
use futures::future::BoxFuture;
use schema::foreign_keys::CompiledKey;
use schema::target_table::TargetTable;
use schema::write_set::RowEvent;
use txn::transaction::is_stale;
use txn::transaction_block::deferred::Orphans;
use txn::transaction_block::tasks::{Task, Tasks, What};

use super::parents::{self, ParentKey};
use super::removed_parents::follow_all_parents;
use super::{Keys, periods};
use crate::session::SessionState;
use crate::session::statement_state::FoundKeys;
use crate::stale_map::{self, Routed};
use crate::triggers::{self, Round, Written};

/// Keys that a statement remembers to have found.
const FOUND_MAX: usize = 1_000_000;

/// A violation, and which task's it is.
pub(super) type Violation = (usize, Oid, Report);

/// The end of a statement: checks what it wrote, and does what follows from it. Returns what its
/// AFTER triggers fire for.
pub(crate) fn finish_statement<'a>(
    session: &'a mut SessionState,
    written: &'a [Written],
) -> BoxFuture<'a, Result<Vec<Round>, Report>> {
    Box::pin(async move {
        let mut found = std::mem::take(&mut session.statement.found_keys);
        let mut rounds = vec![Round::of_statement(session, written)];
        while !session.statement.row_events.is_empty() {
            let events = std::mem::take(&mut session.statement.row_events);
            let (mut now, mut keys, mut number) = (Tasks::default(), Keys::default(), 0);
            for piece in events.into_pieces() {
                let piece = piece?;
                if let Some(round) = rounds.last_mut() {
                    round.events.extend(triggers::after_row_events(session, &piece)?)?;
                }
                let tasks = tasks_of(session, (number, &piece), &mut keys)?;
                defer(session, tasks, &keys, &mut now)?;
                number += piece.len();
            }
            rounds.push(Round::default());
            if session.statement.attempt.restarts || !now.gone.is_empty() {
                run(session, now, &keys, &mut found, None, &mut rounds).await?;
            } else {
                // COPY cannot run again, so its checks follow a change of a parent by themselves.
                Box::pin(stale_map::retrying(session, &mut DeferredChecks(now))).await?;
            }
            // A lock does not keep the actions of the next round from removing what was found.
            found.clear();
        }
        Ok(rounds)
    })
}

/// Keeps the tasks that wait for the end of the transaction, and adds the others to `now`.
fn defer(
    session: &mut SessionState,
    tasks: Vec<Task>,
    keys: &Keys,
    now: &mut Tasks,
) -> Result<(), Report> {
    let mut deferred = Vec::new();
    for task in tasks {
        if session.settings.replaces_rows()
            || session.transaction.defers(&keys[&task.constraint], &task)
        {
            deferred.push(task);
        } else {
            now.push(task)?;
        }
    }
    session.transaction.defer(deferred)
}

/// Looks for what new rows reference while their statement goes on, so that they need not spill.
/// Returns the events that are left for its end: what is not there yet may come.
pub(crate) async fn look_early(
    session: &mut SessionState,
    mut events: Vec<RowEvent>,
) -> Result<Vec<RowEvent>, Report> {
    if events.iter().any(|event| event.old.is_some()) || triggers::need_any(session, &events)? {
        return Ok(events);
    }
    let mut found = std::mem::take(&mut session.statement.found_keys);
    let (mut now, mut keys, mut missing) = (Tasks::default(), Keys::default(), HashSet::new());
    let tasks = tasks_of(session, (0, &events), &mut keys)?;
    defer(session, tasks, &keys, &mut now)?;
    match run(session, now, &keys, &mut found, Some(&mut missing), &mut []).await {
        Ok(()) => events.retain(|event| missing.contains(&event.key)),
        // The statement's end has the newer maps.
        Err(error) if is_stale(&error) && !session.statement.attempt.restarts => {}
        Err(error) => return Err(error),
    }
    session.statement.found_keys = found;
    Ok(events)
}

/// Carries out what was deferred, of these constraints or of all.
pub(crate) fn run_deferred<'a>(
    session: &'a mut SessionState,
    constraints: Option<&'a [Oid]>,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        let mut tasks = session.transaction.take_deferred(constraints)?;
        let fired = std::mem::take(&mut tasks.fires);
        if !fired.is_empty() {
            let done = triggers::after_row::fire_deferred(session, fired).await;
            done.map_err(stale_map::as_conflict)?;
        }
        stale_map::retrying(session, &mut DeferredChecks(tasks))
            .await
            .map_err(stale_map::as_conflict)
    })
}

struct DeferredChecks(Tasks);

impl Routed for DeferredChecks {
    type Output = ();

    fn version(&self, session: &SessionState) -> CatalogVersion {
        session.coordinator.cache.current().version()
    }

    async fn attempt(&mut self, session: &mut SessionState) -> Result<(), Report> {
        run_tasks(session, &self.0).await
    }

    /// Each attempt compiles its keys for the session's newest view.
    async fn reroute(&mut self, _: &mut SessionState, _: Report) -> Result<(), Report> {
        Ok(())
    }
}

async fn run_tasks(session: &mut SessionState, tasks: &Tasks) -> Result<(), Report> {
    if tasks.gone.is_empty() && tasks.referencing.is_empty() {
        return Ok(());
    }
    let view = session.view();
    let mut keys = Keys::default();
    for (constraint, child) in tasks.constraints() {
        let target = session.target_table(&view, child)?;
        let references = target
            .as_ref()
            .and_then(|target| target.foreign_keys.as_ref())
            .map(|keys| keys.references.as_slice());
        let key =
            references.unwrap_or_default().iter().find(|key| key.definition.oid == constraint);
        keys.extend(key.map(|key| (constraint, Arc::clone(key))));
    }
    run(session, tasks.clone(), &keys, &mut HashSet::new(), None, &mut []).await
}

/// The tasks of events, of which the first has this number. Their keys are added to `keys`. A
/// replica has none, and neither has a key that DISABLE TRIGGER ALL has suspended.
fn tasks_of(
    session: &SessionState,
    (first, events): (usize, &[RowEvent]),
    keys: &mut Keys,
) -> Result<Vec<Task>, Report> {
    let (view, mut tasks) = (session.view(), Vec::new());
    if session.settings.is_replica() {
        return Ok(tasks);
    }
    for (number, event) in (first..).zip(events) {
        let Some(target) = session.target_table(&view, event.table)? else { continue };
        let Some(of_table) = &target.foreign_keys else { continue };
        let mut add = |key: &Arc<CompiledKey>, what: What| {
            keys.entry(key.definition.oid).or_insert_with(|| Arc::clone(key));
            tasks.push(Task { constraint: key.definition.oid, child: key.child, number, what });
        };
        for key in of_table.referenced_by.iter().filter(|key| !key.definition.is_action_disabled) {
            add_gone(key, event, !session.settings.replaces_rows(), &mut add);
        }
        for key in of_table.references.iter().filter(|key| !key.definition.is_check_disabled) {
            let Some(new) = &event.new else { continue };
            let values = key.child_values(new);
            let is_same = event.old.as_ref().is_some_and(|old| key.child_values(old) == values);
            let nulls = values.iter().filter(|value| value.is_null()).count();
            // With MATCH SIMPLE a NULL references nothing; with MATCH FULL only NULLs do.
            if nulls == values.len()
                || (nulls > 0 && !key.definition.is_full)
                || (is_same && !moves(&target, event)?)
            {
                continue;
            }
            let is_kept = is_same || nulls == 0 && is_respelled(key, event, &values);
            let (storage, row) = (event.storage, event.key.clone());
            add(key, What::Referencing { storage, row, values, is_kept });
        }
    }
    Ok(tasks)
}

fn moves(target: &TargetTable, event: &RowEvent) -> Result<bool, Report> {
    event.old.as_ref().map_or(Ok(false), |old| Ok(target.key(old)? != event.key))
}

/// Whether a row has referenced the same parent before. A value that fails to convert has none.
fn is_respelled(key: &CompiledKey, event: &RowEvent, values: &[Datum]) -> bool {
    event.old.as_ref().is_some_and(|old| {
        let parent = key.canonical_of_child(values).ok().flatten();
        parent.is_some_and(|parent| key.references(old, &parent).unwrap_or(false))
    })
}

fn add_gone(
    key: &Arc<CompiledKey>,
    event: &RowEvent,
    has_actions: bool,
    add: &mut impl FnMut(&Arc<CompiledKey>, What),
) {
    let Some(old) = &event.old else { return };
    let old = key.parent_values(old);
    // For a key to the partition itself a row that moves is deleted.
    let moved = event.moved_to.as_ref().filter(|_| key.definition.referenced != event.table);
    let new = event.new.as_ref().or(moved).map(|new| key.parent_values(new));
    if new.as_ref().is_some_and(|new| are_identical(new, &old)) || old.iter().any(Datum::is_null) {
        return;
    }
    let action = match new {
        _ if !has_actions => ReferentialAction::NoAction,
        Some(_) => key.definition.on_update,
        None => key.definition.on_delete,
    };
    add(key, What::Gone { table: event.table, action, old, new });
}

/// Runs the tasks of `keys`: a constraint that was dropped demands nothing. Fails with the first
/// violation. With `missing`, a reference to a missing row is not a violation yet.
///
/// The children of all removed parents are dealt with first, because an action may remove a row
/// whose own reference is bad. Then come the new references.
async fn run(
    session: &mut SessionState,
    tasks: Tasks,
    keys: &Keys,
    found: &mut FoundKeys,
    missing: Option<&mut HashSet<Bytes>>,
    rounds: &mut [Round],
) -> Result<(), Report> {
    // Keys are checked in the newest state, so what the statement's snapshot lacks is no matter.
    let read_at = std::mem::replace(&mut session.statement.attempt.read_at, Timestamp::MAX.into());
    let done = run_in_order(session, tasks, keys, found, missing, rounds).await;
    session.statement.attempt.read_at = read_at;
    done
}

async fn run_in_order(
    session: &mut SessionState,
    tasks: Tasks,
    keys: &Keys,
    found: &mut FoundKeys,
    mut missing: Option<&mut HashSet<Bytes>>,
    rounds: &mut [Round],
) -> Result<(), Report> {
    let mut violations = match tasks.gone.is_empty() {
        true => Vec::new(),
        false => Box::pin(follow_all_parents(session, tasks.gone, keys, rounds)).await?,
    };
    for piece in tasks.referencing.into_pieces() {
        let mut referencing: BTreeMap<Oid, Vec<Reference>> = BTreeMap::new();
        for Task { constraint, number, what, .. } in piece? {
            if let What::Referencing { storage, row, values, is_kept } = what {
                let reference = Reference { number, storage, row, values, is_kept };
                referencing.entry(constraint).or_default().push(reference);
            }
        }
        for (constraint, rows) in referencing {
            let Some(key) = keys.get(&constraint) else { continue };
            let violation =
                check_references(session, key, rows, found, missing.as_deref_mut()).await?;
            violations.extend(violation.map(|(number, report)| (number, constraint, report)));
        }
        if !violations.is_empty() {
            break;
        }
    }
    first_of(violations)
}

pub(super) fn first_of(violations: Vec<Violation>) -> Result<(), Report> {
    match violations.into_iter().min_by_key(|(number, constraint, _)| (*number, *constraint)) {
        Some((_, _, report)) => Err(report),
        None => Ok(()),
    }
}

/// A row of the referencing table, and what it references.
struct Reference {
    number: usize,
    storage: RelationId,
    row: Bytes,
    values: Vec<Datum>,
    is_kept: bool,
}

async fn check_references(
    session: &mut SessionState,
    key: &Arc<CompiledKey>,
    rows: Vec<Reference>,
    found: &mut FoundKeys,
    missing: Option<&mut HashSet<Bytes>>,
) -> Result<Option<(usize, Report)>, Report> {
    if key.definition.has_period {
        return Box::pin(check_periods(session, key, rows, missing)).await;
    }
    let referenced = key.definition.oid;
    let mut wanted: Vec<ParentKey> = Vec::new();
    let mut asked: HashSet<Bytes> = HashSet::new();
    let mut canonical_of = Vec::with_capacity(rows.len());
    for row in &rows {
        if row.values.iter().any(Datum::is_null) {
            canonical_of.push(None);
            continue;
        }
        let values = key.wanted(&row.values)?;
        let canonical = values.as_ref().map(|values| key.canonical(values)).transpose()?;
        if let (Some(values), Some(canonical)) = (values, &canonical)
            && !found.contains(&(referenced, canonical.clone()))
            && (rows.len() == 1 || asked.insert(canonical.clone()))
        {
            wanted.push(ParentKey { values, canonical: canonical.clone() });
        }
        canonical_of.push(canonical);
    }
    let is_there = parents::lock(session, key, &wanted).await?;
    if rows.len() == 1 && is_there == [true] {
        return Ok(None);
    }
    if found.len() > FOUND_MAX {
        found.clear();
    }
    let mut absent = HashSet::new();
    for (wanted, is_there) in wanted.into_iter().zip(is_there) {
        if !is_there {
            absent.insert(wanted.canonical);
        } else if rows.len() > 1 {
            found.insert((referenced, wanted.canonical));
        }
    }
    let is_missing = |canonical: &Option<Bytes>| {
        canonical.as_ref().is_none_or(|canonical| absent.contains(canonical))
    };
    let violating = rows
        .into_iter()
        .zip(canonical_of)
        .filter(|(_, canonical)| is_missing(canonical))
        .map(|(row, _)| row);
    if let Some(missing) = missing {
        missing.extend(violating.map(|row| row.row));
        return Ok(None);
    }
    for row in violating {
        if Box::pin(violates(session, key, &row)).await? {
            return Ok(Some((row.number, unmatched(session, key, &row.values))));
        }
    }
    Ok(None)
}

/// Whether a row whose parent is missing violates its key. A later write may have taken the row
/// away, or it may be older than a NOT VALID key.
async fn violates(
    session: &mut SessionState,
    key: &CompiledKey,
    row: &Reference,
) -> Result<bool, Report> {
    let is_there =
        parents::still_references(session, key, (row.storage, &row.row), &row.values).await?;
    let reason = match (is_there, row.is_kept) {
        _ if key.definition.is_validated || row.values.iter().any(Datum::is_null) => {
            return Ok(is_there);
        }
        (true, true) => Orphans::Old,
        (false, false) => Orphans::Gone,
        _ => return Ok(is_there),
    };
    let parent = key.canonical_of_child(&row.values)?;
    Ok(!session.transaction.excuses((key.definition.oid, parent.as_deref()), reason))
}

/// The violation of referencing values without a parent.
fn unmatched(session: &SessionState, key: &CompiledKey, values: &[Datum]) -> Report {
    match values.iter().any(Datum::is_null) {
        true => key.mixes_nulls(),
        false => key.not_present(values, session.settings.format()),
    }
}

/// [`check_references`] for a key with PERIOD.
async fn check_periods(
    session: &mut SessionState,
    key: &Arc<CompiledKey>,
    rows: Vec<Reference>,
    mut missing: Option<&mut HashSet<Bytes>>,
) -> Result<Option<(usize, Report)>, Report> {
    for row in rows {
        let mixes = row.values.iter().any(Datum::is_null);
        if !mixes && periods::is_covered(session, key, &row.values).await? {
            continue;
        }
        if let Some(missing) = &mut missing {
            missing.insert(row.row);
        } else if violates(session, key, &row).await? {
            return Ok(Some((row.number, unmatched(session, key, &row.values))));
        }
    }
    Ok(None)
}
