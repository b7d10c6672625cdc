//! The stored expressions and queries of each kind of object.

use common::definitions::Stored;
use common::user_types::UserType;

use crate::objects::policies::Policy;
use crate::objects::routines::Routine;
use crate::objects::rules::{Rule, RuleAction};
use crate::objects::{Index, Table, View};

/// An object with stored definitions.
pub trait Defined {
    /// All of them.
    fn definitions(&self) -> impl Iterator<Item = &Stored>;

    /// Whether one has yet to be converted.
    fn has_text(&self) -> bool {
        self.definitions().any(Stored::is_text)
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
