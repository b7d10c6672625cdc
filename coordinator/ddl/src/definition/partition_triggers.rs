//! Each partition has a copy of the row triggers of its partitioned table. The copies are those
//! that fire.

use std::collections::VecDeque;

use catalog::objects::Table;
use catalog::objects::triggers::{Trigger, TriggerFiring};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;

use crate::change::ids::Ids;
use crate::change::proposal::redefine;
use crate::change::table_locks::locked;

/// Gives a table the copies of the row triggers of `whole`, and no others.
pub(crate) fn follow(
    whole: Option<&Table>,
    table: &mut Table,
    ids: &mut Ids,
) -> Result<(), Report> {
    let (old, own): (Vec<Trigger>, _) = std::mem::take(&mut table.triggers)
        .into_iter()
        .partition(|trigger| trigger.parent.is_some());
    table.triggers = own;
    let Some(whole) = whole else { return Ok(()) };
    for model in whole.triggers.iter().filter(|trigger| trigger.is_row && !trigger.is_of_key()) {
        if table.triggers.iter().any(|own| own.name == model.name) {
            let message = format!(
                "trigger \"{}\" for relation \"{}\" already exists",
                model.name, table.name
            );
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let column = |attnum: &i16| {
            table.column_named(&whole.column(*attnum)?.name).map(|column| column.attnum)
        };
        let copy = Trigger {
            parent: Some(model.oid),
            columns: model.columns.iter().filter_map(column).collect(),
            ..model.clone()
        };
        table.triggers.push(match old.iter().find(|old| old.parent == copy.parent) {
            Some(old) => {
                Trigger { oid: old.oid, is_enabled: old.is_enabled, firing: old.firing, ..copy }
            }
            None => Trigger { oid: ids.oid()?, ..copy },
        });
    }
    table.triggers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(())
}

/// Brings the copies in a table and in its partitions up to date. The copies of the trigger named
/// `created` are enabled, whatever the state of those that they replace.
pub(crate) async fn spread(
    session: &mut SessionState,
    table: Oid,
    created: Option<&str>,
) -> Result<(), Report> {
    let mut pending = VecDeque::from_iter(session.state().table(table));
    while let Some(member) = pending.pop_front() {
        let whole = member
            .parents
            .first()
            .filter(|_| member.partition_bound.is_some())
            .and_then(|whole| session.state().table(*whole));
        let has_models = whole.as_ref().is_some_and(|whole| {
            whole.triggers.iter().any(|trigger| trigger.is_row && !trigger.is_of_key())
        });
        if has_models || member.triggers.iter().any(|trigger| trigger.parent.is_some()) {
            locked(session, member.oid).await?;
            let mut ids =
                Ids::take(session, whole.as_ref().map_or(1, |whole| 1 + whole.triggers.len()))
                    .await?;
            redefine(session, member.oid, |table, _| {
                follow(whole.as_deref(), table, &mut ids)?;
                let is_new = |it: &&mut Trigger| it.parent.is_some() && created == Some(&it.name);
                for copy in table.triggers.iter_mut().filter(is_new) {
                    (copy.is_enabled, copy.firing) = (true, TriggerFiring::Origin);
                }
                Ok(Vec::new())
            })
            .await?;
        }
        // Whoever held the table may have added or detached partitions.
        pending.extend(session.state().children(member.oid).cloned());
    }
    Ok(())
}
