//! Whether a statement drops the dependents of what it drops. In ALTER TABLE and ALTER TYPE each
//! action says so for itself, so a statement whose actions disagree runs in steps.

use syntax::statement::Statement;
use syntax::statement::extension::Action;
use syntax::statement::role::RoleStatement;
use syntax::statement::user_type::{AttributeChange, TypeAction, TypeStatement};
use syntax::table::action::{AlterTable, TableAction};

/// Whether a statement, or a step of one, has CASCADE.
pub(super) fn cascades(tree: &Statement) -> bool {
    match tree {
        Statement::Drop(statement) => statement.cascade,
        Statement::AlterTable(alter) => alter.actions.iter().find_map(of_action) == Some(true),
        Statement::Type(statement) => match &statement.action {
            TypeAction::AlterAttributes(all) => all.iter().find_map(of_attribute) == Some(true),
            _ => false,
        },
        Statement::Extension(it) => matches!(it.action, Action::Drop { cascade: true, .. }),
        Statement::Role(it) => matches!(**it, RoleStatement::DropOwned { cascade: true, .. }),
        _ => false,
    }
}

/// Returns the steps of a statement that drops both with and without CASCADE.
pub(super) fn steps(tree: &Statement) -> Option<Vec<Statement>> {
    match tree {
        Statement::AlterTable(alter) => {
            let step =
                |actions| Box::new(AlterTable { actions, name: alter.name.clone(), ..**alter });
            Some(groups(&alter.actions, of_action)?.map(step).map(Statement::AlterTable).collect())
        }
        Statement::Type(it) if let TypeAction::AlterAttributes(all) = &it.action => {
            let step = |action| Box::new(TypeStatement { name: it.name.clone(), action });
            let actions = groups(all, of_attribute)?.map(TypeAction::AlterAttributes);
            Some(actions.map(step).map(Statement::Type).collect())
        }
        _ => None,
    }
}

/// Groups the consecutive drops that agree, unless all do. Drops come before other actions, as in
/// PostgreSQL, so those join the last group.
fn groups<T: Clone>(
    actions: &[T],
    cascade: fn(&T) -> Option<bool>,
) -> Option<impl Iterator<Item = Vec<T>>> {
    let drops: Vec<T> = actions.iter().filter(|it| cascade(it).is_some()).cloned().collect();
    let mut groups: Vec<_> =
        drops.chunk_by(|a, b| cascade(a) == cascade(b)).map(<[T]>::to_vec).collect();
    let [_, .., last] = groups.as_mut_slice() else { return None };
    last.extend(actions.iter().filter(|it| cascade(it).is_none()).cloned());
    Some(groups.into_iter())
}

/// Returns whether an action has CASCADE, if it is a drop.
fn of_action(action: &TableAction) -> Option<bool> {
    match action {
        TableAction::DropColumn { cascade, .. } | TableAction::DropConstraint { cascade, .. } => {
            Some(*cascade)
        }
        _ => None,
    }
}

/// Returns whether a change of an attribute has CASCADE, if it is a drop.
fn of_attribute(change: &(AttributeChange, bool)) -> Option<bool> {
    matches!(change.0, AttributeChange::Drop { .. }).then_some(change.1)
}
