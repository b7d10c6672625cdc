//! The triggers BEFORE each row. They see the statement's earlier rows ([`Unsent`]).

use common::datum::Datum;
use common::error::Report;
use schema::target_table::TargetTable;

use super::firing::{Firing, FiringStage, Relation};
use super::{Event, fire, is_assigned};
use crate::session::SessionState;
use crate::write::found_rows::HeldRow;
use crate::write::unsent::Unsent;

/// Whether a table has such triggers for an event.
pub(crate) fn fires_before(session: &SessionState, target: &TargetTable, event: Event) -> bool {
    let mut triggers = target.table.triggers.iter();
    triggers.any(|trigger| trigger.is_row && trigger.is_before && event.fires(trigger, session))
}

/// The visible row that is inserted in place of this one; `None`: none.
pub(crate) async fn insert_row(
    session: &mut SessionState,
    target: &TargetTable,
    new: Vec<Datum>,
) -> Result<Option<Vec<Datum>>, Report> {
    if !fires_before(session, target, Event::Insert) {
        return Ok(Some(new));
    }
    Box::pin(before_row(session, target, Event::Insert, None, Some(new))).await
}

/// The visible row that a stored one is changed to; `None`: it stays as it is.
pub(crate) async fn update_row(
    session: &mut SessionState,
    target: &TargetTable,
    old: &HeldRow<'_>,
    new: Vec<Datum>,
    unsent: &Unsent,
) -> Result<Option<Vec<Datum>>, Report> {
    if !fires_before(session, target, Event::Update) {
        return Ok(Some(new));
    }
    unsent.require_unchanged(target, &old.key, "updated")?;
    Box::pin(before_row(session, target, Event::Update, Some(old.stored), Some(new))).await
}

/// Whether a stored row is deleted.
pub(crate) async fn delete_row(
    session: &mut SessionState,
    target: &TargetTable,
    old: &HeldRow<'_>,
    unsent: &Unsent,
) -> Result<bool, Report> {
    if !fires_before(session, target, Event::Delete) {
        return Ok(true);
    }
    unsent.require_unchanged(target, &old.key, "updated")?;
    let row = Box::pin(before_row(session, target, Event::Delete, Some(old.stored), None)).await?;
    Ok(row.is_some())
}

async fn before_row(
    session: &mut SessionState,
    target: &TargetTable,
    event: Event,
    stored: Option<&[Datum]>,
    mut new: Option<Vec<Datum>>,
) -> Result<Option<Vec<Datum>>, Report> {
    let old = stored.map(|row| target.visible_of(row));
    if session.statement.ignores_row_events {
        return Ok(new.or(old));
    }
    // A trigger may skip the row or replace a value, but it never gets one that its domain refuses.
    for (at, value) in new.iter().flatten().enumerate() {
        if old.as_ref().is_none_or(|old| old[at] != *value) && !target.is_generated(at) {
            target.check_domain(at, value)?;
        }
    }
    for trigger in &target.table.triggers {
        if !(trigger.is_row && trigger.is_before && event.fires(trigger, session))
            || event == Event::Update && !is_assigned(session, trigger, target.table.oid, None)
        {
            continue;
        }
        let firing = Firing {
            trigger,
            relation: Relation::of(target),
            operation: event.operation(),
            old: old.as_deref(),
            new: new.as_deref(),
            stage: FiringStage::Whole,
        };
        match fire(session, &firing).await? {
            Some(row) if event != Event::Delete => new = Some(row),
            Some(_) => {}
            None => return Ok(None),
        }
    }
    Ok(new.or(old))
}
