//! Definitions are trees from format 14 on. Nodes of earlier formats read only texts.

use common::definitions::Stored;
use common::error::Report;
use common::user_types::UserType;

use crate::objects::policies::Policy;
use crate::objects::routines::Routine;
use crate::objects::rules::{Rule, RuleAction};
use crate::objects::{Index, RowComputation, Table, View};
use crate::state::CatalogState;
use crate::state::changes::{Change, RoleChange};

/// The first version of the protocol whose nodes write format 14.
pub const FIRST_PROTOCOL: u32 = 16;

/// An object with stored definitions.
pub trait Defined {
    /// All of them.
    fn definitions(&self) -> impl Iterator<Item = &Stored>;

    /// Whether one has yet to be converted.
    fn has_text(&self) -> bool {
        self.definitions().any(Stored::is_text)
    }

    /// Whether one is of format 14.
    fn has_tree(&self) -> bool {
        !self.definitions().all(Stored::is_text)
    }
}

/// 55000 for a change that stores a tree while the cluster has a node that cannot read it.
pub fn require_support(state: &CatalogState, changes: &[Change]) -> Result<(), Report> {
    if !changes.iter().any(stores_tree) {
        return Ok(());
    }
    state.require_protocol(FIRST_PROTOCOL, "a new view, default, condition or index expression")
}

fn stores_tree(change: &Change) -> bool {
    let is_new =
        |index: &Index| index.has_tree() || !index.computations().all(RowComputation::has_old_code);
    match change {
        Change::CreateTable(table) | Change::AlterTable(table) => table.has_tree(),
        Change::CreateIndex(index) | Change::AlterIndex(index) => is_new(index),
        Change::PutView(view) => view.has_tree(),
        Change::CreateType(ty) | Change::AlterType(ty) => ty.has_tree(),
        Change::PutRoutine(routine) => routine.has_tree(),
        Change::PutRule(rule) => rule.has_tree(),
        Change::OfRoles(change) => matches!(&**change, RoleChange::PutPolicy(it) if it.has_tree()),
        _ => false,
    }
}

impl Defined for Table {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        let keys = self.partition_key.iter().flat_map(|key| &key.expressions);
        (self.columns.iter().flat_map(|it| &it.default))
            .chain(self.checks.iter().map(|it| &it.expression))
            .chain(self.triggers.iter().flat_map(|it| &it.condition))
            .chain(self.published.iter().flat_map(|it| &it.filter))
            .chain(self.materialized.iter().map(|it| &it.query.definition))
            .chain(keys.map(|it| &it.definition))
            .chain(&self.hints.expiry)
    }

    fn has_text(&self) -> bool {
        self.definitions().chain(&self.expiry_definition()).any(Stored::is_text)
    }
}

impl Defined for Index {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        self.computations().map(|it| &it.definition)
    }
}

impl Defined for View {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        let conditions = self.triggers.iter().flat_map(|it| &it.condition);
        self.defaults.iter().flatten().chain(conditions).chain([&self.query.definition])
    }
}

impl Defined for UserType {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        let domain = self.domain().into_iter();
        domain.flat_map(|it| it.checks.iter().map(|check| &check.expression).chain(&it.default))
    }
}

impl Defined for Routine {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        self.arguments.iter().flat_map(|it| &it.default)
    }
}

impl Defined for Policy {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        self.using.iter().chain(&self.check).map(|it| &it.definition)
    }
}

impl Defined for Rule {
    fn definitions(&self) -> impl Iterator<Item = &Stored> {
        let actions = self.actions.iter().filter_map(|action| match action {
            RuleAction::Statement(statement) => Some(statement),
            RuleAction::Notify { .. } => None,
        });
        self.condition.iter().chain(actions)
    }
}
