//! The triggers AFTER each row. A condition is tested when the row is written, and so sees none of
//! the statement's later rows. The function runs at the end of the statement or the transaction.

use std::collections::BTreeMap;

use batch::memory::SpillList;
use catalog::objects::triggers::Trigger;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use schema::target_table::TargetTable;
use schema::write_set::RowEvent;
use txn::transaction_block::tasks::{Task, What};

use super::firing::{Firing, FiringStage, Relation};
use super::{Event, Versions, event_of, fire, is_assigned, versions};
use crate::constraints::unique_keys;
use crate::session::SessionState;
use crate::write::unsent::Unsent;

/// Rows to look at for a deferrable key: of a table, by the constraint.
type KeyChecks = BTreeMap<(Oid, Oid), SpillList<RowEvent>>;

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
    events: SpillList<RowEvent>,
) -> Result<(), Report> {
    // A function must not see rows that a key refuses.
    let mut immediate = KeyChecks::new();
    events.visit(|piece| add_immediate_keys(session, piece, &mut immediate))?;
    let mut later = Later { checked: immediate.keys().copied().collect(), ..Later::default() };
    check_keys(session, immediate).await?;
    for piece in events.into_pieces() {
        for event in piece? {
            fire_for_row(session, &event, &mut later).await?;
        }
    }
    check_keys(session, later.of_keys).await?;
    later.deferred.into_pieces().try_for_each(|piece| session.transaction.defer(piece?))
}

/// What the triggers of a statement's rows leave until all of them have run.
#[derive(Default)]
struct Later {
    /// The keys that were checked before the first of them.
    checked: Vec<(Oid, Oid)>,
    of_keys: KeyChecks,
    deferred: SpillList<Task>,
}

async fn fire_for_row(
    session: &mut SessionState,
    event: &RowEvent,
    later: &mut Later,
) -> Result<(), Report> {
    let Some(target) = session.view().target_table(event.table, &session.expression_settings())?
    else {
        return Ok(());
    };
    // All conditions come before the first function, which may change what they read.
    let mut due = Vec::new();
    for trigger in of_table(&target) {
        let holds = match &event.due_triggers {
            _ if !session.settings.activates(trigger) => false,
            _ if trigger.is_of_key() => true,
            Some(tested) if is_conditional(trigger) => tested.contains(&trigger.oid),
            _ => is_due(session, &target, trigger, versions(event)).await?,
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
            later.deferred.push(Task { constraint, child: event.table, number: 0, what })?;
        } else if !trigger.is_of_key() {
            run(session, &target, trigger, versions(event), FiringStage::Function).await?;
        } else if !later.checked.contains(&(event.table, trigger.oid)) {
            // A function has made the key immediate.
            later.of_keys.entry((event.table, trigger.oid)).or_default().push(event.clone())?;
        }
    }
    Ok(())
}

/// Adds the checks of keys that do not wait for the end of the transaction.
fn add_immediate_keys(
    session: &SessionState,
    events: &[RowEvent],
    checks: &mut KeyChecks,
) -> Result<(), Report> {
    let (view, settings) = (session.view(), session.expression_settings());
    for events in events.chunk_by(|one, next| one.table == next.table) {
        let Some(target) = view.target_table(events[0].table, &settings)? else { continue };
        for trigger in of_table(&target).filter(|trigger| trigger.is_of_key()) {
            let defers = |timing| session.transaction.defers_trigger(trigger.oid, timing);
            if session.settings.activates(trigger) && !trigger.constraint.is_some_and(defers) {
                let rows = checks.entry((target.table.oid, trigger.oid)).or_default();
                rows.extend(events.iter().cloned())?;
            }
        }
    }
    Ok(())
}

/// Runs the triggers that have waited.
pub(crate) async fn fire_deferred(
    session: &mut SessionState,
    tasks: SpillList<Task>,
) -> Result<(), Report> {
    let mut of_keys = KeyChecks::new();
    for piece in tasks.into_pieces() {
        for Task { constraint, child, what, .. } in piece? {
            let What::Fires(event) = what else { continue };
            let target = session.view().target_table(child, &session.expression_settings())?;
            let Some(target) = target else { continue };
            match target.table.triggers.iter().find(|trigger| trigger.oid == constraint) {
                Some(trigger) if trigger.is_of_key() => {
                    of_keys.entry((child, constraint)).or_default().push(*event)?;
                }
                Some(trigger) => {
                    run(session, &target, trigger, versions(&event), FiringStage::Function).await?;
                }
                None => {}
            }
        }
    }
    check_keys(session, of_keys).await
}

async fn check_keys(session: &mut SessionState, checks: KeyChecks) -> Result<(), Report> {
    for ((table, constraint), rows) in checks {
        unique_keys::check(session, table, constraint, rows).await?;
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
