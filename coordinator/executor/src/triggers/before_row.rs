//! The triggers BEFORE each row. They see the statement's earlier rows ([`Unsent`]).

use bytes::Bytes;
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use schema::target_table::TargetTable;

use super::firing::{Firing, Relation};
use super::{Event, fire, is_assigned};
use crate::session::SessionState;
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
    unsent: &mut Unsent,
) -> Result<Option<Vec<Datum>>, Report> {
    if target.table.triggers.is_empty() {
        return Ok(Some(new));
    }
    Box::pin(before_row(session, target, Event::Insert, None, Some(new), unsent)).await
}

/// The visible row that a stored one, given with its key, is changed to; `None`: it stays as it is.
pub(crate) async fn update_row(
    session: &mut SessionState,
    target: &TargetTable,
    old: (&Bytes, &[Datum]),
    new: Vec<Datum>,
    unsent: &mut Unsent,
) -> Result<Option<Vec<Datum>>, Report> {
    if target.table.triggers.is_empty() && !unsent.may_be_outdated {
        return Ok(Some(new));
    }
    Box::pin(before_row(session, target, Event::Update, Some(old), Some(new), unsent)).await
}

/// Whether a stored row is deleted.
pub(crate) async fn delete_row(
    session: &mut SessionState,
    target: &TargetTable,
    old: (&Bytes, &[Datum]),
    unsent: &mut Unsent,
) -> Result<bool, Report> {
    if target.table.triggers.is_empty() && !unsent.may_be_outdated {
        return Ok(true);
    }
    let row = Box::pin(before_row(session, target, Event::Delete, Some(old), None, unsent)).await?;
    Ok(row.is_some())
}

async fn before_row(
    session: &mut SessionState,
    target: &TargetTable,
    event: Event,
    stored: Option<(&Bytes, &[Datum])>,
    mut new: Option<Vec<Datum>>,
    unsent: &mut Unsent,
) -> Result<Option<Vec<Datum>>, Report> {
    let old = stored.map(|(_, row)| target.visible_of(row));
    if session.statement.ignores_row_events {
        return Ok(new.or(old));
    }
    if let Some(stored) = stored {
        unsent.require_unchanged(session, target, stored, "updated").await?;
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
        };
        // A STABLE function is not meant to see what its statement writes.
        let sees_writes = session
            .state()
            .routine(trigger.function)
            .is_some_and(|function| function.volatility == Volatility::Volatile);
        let returned = match sees_writes {
            true => unsent.fire(session, &firing).await?,
            false => fire(session, &firing).await?,
        };
        match returned {
            Some(row) if event != Event::Delete => new = Some(row),
            Some(_) => {}
            None => return Ok(None),
        }
    }
    if let Some(stored) = stored {
        let action = if event == Event::Delete { "deleted" } else { "updated" };
        unsent.require_unchanged(session, target, stored, action).await?;
    }
    Ok(new.or(old))
}
