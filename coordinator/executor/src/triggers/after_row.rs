//! The triggers AFTER each row. A condition is tested when the row is written, and so sees none of
//! the statement's later rows. The function runs at the end of the statement or the transaction.

use std::collections::BTreeMap;

use catalog::objects::triggers::Trigger;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use schema::target_table::TargetTable;
use schema::write_set::RowEvent;
use txn::transaction_block::deferred::{Task, What};

use super::firing::{Firing, FiringStage, Relation};
use super::{Event, Versions, event_of, fire, is_assigned, versions};
use crate::constraints::unique_keys;
use crate::session::SessionState;
use crate::write::unsent::Unsent;

/// Rows to look at for a deferrable key: of a table, by the constraint.
type KeyChecks = BTreeMap<(Oid, Oid), Vec<RowEvent>>;

fn of_table(target: &TargetTable) -> impl Iterator<Item = &Trigger> {
    target.table.triggers.iter().filter(|trigger| trigger.is_row && trigger.is_after())
}

/// Whether it has WHEN or UPDATE OF. The columns that are assigned differ between the parts of a
/// statement and its foreign key actions.
fn is_conditional(trigger: &Trigger) -> bool {
    trigger.condition.is_some() || !trigger.columns.is_empty()
}

/// Notes which triggers are due for the stored row that has just been added to `unsent`, and which
/// part of the statement has written it.
pub(crate) async fn test_conditions(
    session: &mut SessionState,
    target: &TargetTable,
    old: Option<&[Datum]>,
    new: Option<&[Datum]>,
    unsent: &Unsent,
) -> Result<(), Report> {
    if let Some(named) = session.statement.part_target.filter(|_| target.fires_after_rows()) {
        unsent.with_last_event(|event| event.part_target = Some(named));
    }
    let mut due: Option<Vec<Oid>> = None;
    for trigger in of_table(target).filter(|trigger| is_conditional(trigger)) {
        if session.settings.activates(trigger) && !session.statement.ignores_row_events {
            let holds = Box::pin(is_due(session, target, trigger, (old, new))).await?;
            due.get_or_insert_default().extend(holds.then_some(trigger.oid));
        }
    }
    if due.is_some() {
        unsent.with_last_event(|event| event.due_triggers = due);
    }
    Ok(())
}

/// Runs the triggers of a statement's rows. Those of deferred constraints wait for the end of the
/// transaction.
pub(super) async fn fire_all(
    session: &mut SessionState,
    events: Vec<RowEvent>,
) -> Result<(), Report> {
    // A function must not see rows that a key refuses.
    let (immediate, mut of_keys) = (immediate_keys(session, &events)?, KeyChecks::new());
    let checked: Vec<(Oid, Oid)> = immediate.keys().copied().collect();
    check_keys(session, immediate).await?;
    let mut deferred = Vec::new();
    for event in events {
        let Some(target) =
            session.view().target_table(event.table, &session.expression_settings())?
        else {
            continue;
        };
        // All conditions come before the first function, which may change what they read.
        let mut due = Vec::new();
        for trigger in of_table(&target) {
            let holds = match &event.due_triggers {
                _ if !session.settings.activates(trigger) => false,
                _ if trigger.is_of_key() => true,
                Some(tested) if is_conditional(trigger) => tested.contains(&trigger.oid),
                _ => is_due(session, &target, trigger, versions(&event)).await?,
            };
            due.extend(holds.then_some(trigger));
        }
        for trigger in due {
            let defers = |timing| session.transaction.defers_trigger(trigger.oid, timing);
            if trigger.constraint.is_some_and(defers) {
                // In a job it runs as its table's owner, whoever commits.
                if !session.settings.runs_as_owner() {
                    session.settings.roles().refuse_restricted("fire deferred trigger")?;
                }
                let (constraint, what) = (trigger.oid, What::Fires(Box::new(event.clone())));
                deferred.push(Task { constraint, child: event.table, number: 0, what });
            } else if !trigger.is_of_key() {
                run(session, &target, trigger, versions(&event), FiringStage::Function).await?;
            } else if !checked.contains(&(event.table, trigger.oid)) {
                // A function has made the key immediate.
                of_keys.entry((event.table, trigger.oid)).or_default().push(event.clone());
            }
        }
    }
    check_keys(session, of_keys).await?;
    session.transaction.defer(deferred)
}

/// The checks of keys that do not wait for the end of the transaction.
fn immediate_keys(session: &SessionState, events: &[RowEvent]) -> Result<KeyChecks, Report> {
    let (view, settings) = (session.view(), session.expression_settings());
    let mut checks = KeyChecks::new();
    for events in events.chunk_by(|one, next| one.table == next.table) {
        let Some(target) = view.target_table(events[0].table, &settings)? else { continue };
        for trigger in of_table(&target).filter(|trigger| trigger.is_of_key()) {
            let defers = |timing| session.transaction.defers_trigger(trigger.oid, timing);
            if session.settings.activates(trigger) && !trigger.constraint.is_some_and(defers) {
                checks
                    .entry((target.table.oid, trigger.oid))
                    .or_default()
                    .extend_from_slice(events);
            }
        }
    }
    Ok(checks)
}

/// Runs the triggers that have waited.
pub(crate) async fn fire_deferred(
    session: &mut SessionState,
    tasks: &[Task],
) -> Result<(), Report> {
    let mut of_keys = KeyChecks::new();
    for task in tasks {
        let What::Fires(event) = &task.what else { continue };
        let Some(target) =
            session.view().target_table(task.child, &session.expression_settings())?
        else {
            continue;
        };
        match target.table.triggers.iter().find(|trigger| trigger.oid == task.constraint) {
            Some(trigger) if trigger.is_of_key() => {
                of_keys.entry((task.child, trigger.oid)).or_default().push(RowEvent::clone(event));
            }
            Some(trigger) => {
                run(session, &target, trigger, versions(event), FiringStage::Function).await?;
            }
            None => {}
        }
    }
    check_keys(session, of_keys).await
}

async fn check_keys(session: &mut SessionState, checks: KeyChecks) -> Result<(), Report> {
    for ((table, constraint), rows) in checks {
        unique_keys::check(session, table, constraint, &rows).await?;
    }
    Ok(())
}

/// Whether the change of a row is one of a trigger's events, and meets its condition.
async fn is_due(
    session: &mut SessionState,
    target: &TargetTable,
    trigger: &Trigger,
    (old, new): Versions<'_>,
) -> Result<bool, Report> {
    let event = event_of((old, new));
    if !event.concerns(trigger)
        || event == Event::Update && !is_assigned(session, trigger, target.table.oid, old.zip(new))
    {
        return Ok(false);
    }
    if trigger.condition.is_none() {
        return Ok(true);
    }
    run(session, target, trigger, (old, new), FiringStage::Condition).await
}

/// Runs one stage of a trigger. Returns whether that has given a row.
async fn run(
    session: &mut SessionState,
    target: &TargetTable,
    trigger: &Trigger,
    (old, new): Versions<'_>,
    stage: FiringStage,
) -> Result<bool, Report> {
    let operation = event_of((old, new)).operation();
    let (old, new) = (old.map(|it| target.visible_of(it)), new.map(|it| target.visible_of(it)));
    let (relation, old, new) = (Relation::of(target), old.as_deref(), new.as_deref());
    let firing = Firing { trigger, relation, operation, old, new, stage };
    fire(session, &firing).await.map(|row| row.is_some())
}
