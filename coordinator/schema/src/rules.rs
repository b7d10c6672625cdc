//! The catalog's rules as the binder takes them.

use std::sync::Arc;

use binder::schema::{RuleAction, RuleInfo, ViewInfo, ViewUse};
use catalog::objects::rules::{self, Rule, RuleEvent};
use catalog::state::CatalogState;
use common::ids::Oid;
use compiler::accesses::AccessKind;

/// The access that a rule is for.
pub fn change_of(event: RuleEvent) -> AccessKind {
    match event {
        RuleEvent::Insert => AccessKind::Insert,
        RuleEvent::Update => AccessKind::Update,
        RuleEvent::Delete => AccessKind::Delete,
    }
}

/// The relations of a rule.
pub fn uses_of(uses: &[catalog::objects::ViewUse]) -> Vec<ViewUse> {
    uses.iter()
        .map(|it| ViewUse {
            relation: it.relation,
            name: it.name.clone(),
            columns: it.columns.clone(),
        })
        .collect()
}

/// The rules that apply to a change of a relation, in order.
pub(crate) fn active(
    state: &CatalogState,
    relation: Oid,
    change: AccessKind,
    is_replica: bool,
) -> Vec<RuleInfo> {
    let applies = |rule: &&Arc<Rule>| {
        change_of(rule.event) == change && rule.firing.is_some_and(|it| it.applies(is_replica))
    };
    let action = |action: &rules::RuleAction| match action.clone() {
        rules::RuleAction::Statement(it) => RuleAction::Statement(it),
        rules::RuleAction::Notify { channel, payload } => RuleAction::Notify { channel, payload },
    };
    let info = |rule: &Arc<Rule>| RuleInfo {
        is_instead: rule.is_instead,
        condition: rule.condition.clone(),
        actions: rule.actions.iter().map(action).collect(),
        uses: uses_of(&rule.uses),
    };
    state.rules_of(relation).into_iter().filter(applies).map(info).collect()
}

/// A view that is written like a table where a rule always replaces the change.
pub(crate) fn with_replaced_changes(
    state: &CatalogState,
    view: Oid,
    mut info: Arc<ViewInfo>,
) -> Arc<ViewInfo> {
    for rule in
        state.rules_of(view).into_iter().filter(|it| it.is_instead && it.condition.is_none())
    {
        let instead = &mut Arc::make_mut(&mut info).replaced;
        match rule.event {
            RuleEvent::Insert => instead.insert = true,
            RuleEvent::Update => instead.update = true,
            RuleEvent::Delete => instead.delete = true,
        }
    }
    info
}
