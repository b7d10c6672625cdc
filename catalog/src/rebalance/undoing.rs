//! The inverse of a plan: the steps that it has begun, each reversed, the last one first.

use common::error::Report;
use common::sqlstate::SqlState;

use super::planning::Draft;
use crate::objects::layouts::Rearrangement;
use crate::objects::rebalancing::{Action, Plan, PlanKind, PlanState, Step};
use crate::state::CatalogState;

/// Undoing a step that has not taken effect changes nothing, so the one that the plan was at is
/// undone too.
pub fn inverse(state: &CatalogState, plan: &Plan) -> Result<Draft, Report> {
    let id = plan.id;
    if matches!(plan.state, PlanState::Proposed | PlanState::Outdated) {
        let message = format!("plan {id} has not run");
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("partita.cancel_plan withdraws a proposal."));
    }
    let mut steps = Vec::new();
    let has_begun = |position: usize| position == plan.steps_done || plan.has_done(position);
    for (_, step) in state.steps(id).iter().enumerate().filter(|(at, _)| has_begun(*at)).rev() {
        let action = reversed(state, plan, &step.action)?;
        steps.extend(action.map(|action| Step { action, bytes: step.bytes }));
    }
    let kind = if plan.kind == PlanKind::Layout { PlanKind::Layout } else { PlanKind::Manual };
    Ok(Draft::new(kind, format!("undo plan {id}"), steps))
}

/// `None` if its table was dropped.
fn reversed(state: &CatalogState, plan: &Plan, action: &Action) -> Result<Option<Action>, Report> {
    Ok(Some(match action.clone() {
        Action::Rearrange(change) => {
            let Some(table) = state.table(change.table) else { return Ok(None) };
            let is_known = state.layout_of(&table).is_some_and(|now| {
                now.rows.has_key_of(&change.to.rows) || now.rows.has_key_of(&change.from.rows)
            });
            if !is_known {
                let (name, id) = (&table.name, plan.id);
                let message = format!("table \"{name}\" has got another key since plan {id}");
                return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            if state.partition_map(table.storage).is_some_and(|map| map.is_pinned()) {
                let message = format!("table \"{}\" has isolated or placed rows", table.name);
                return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("Release them first: see partita.tenants and partita.placements."));
            }
            Action::Rearrange(Box::new(Rearrangement {
                table: change.table,
                relation: table.storage,
                what: format!("give {} its earlier layout", table.name),
                why: format!("it undoes: {}", change.what),
                from: change.to,
                to: change.from,
            }))
        }
        Action::Move { relation, partition, from, to } => {
            Action::Move { relation, partition, from: to, to: from }
        }
        Action::Split { relation, at, .. } => Action::Merge { relation, at },
        Action::Merge { relation, at } => Action::Split { relation, at, moves: None },
        Action::Place { relation, lower, upper, from, to } => {
            Action::Place { relation, lower, upper, from: to, to: from }
        }
        Action::Hash { .. } | Action::Retire(_) | Action::Provide(..) => {
            return Err(Report::unsupported(
                "undoing a drain, the hashing of a table or the placement of a database",
            ));
        }
    }))
}
