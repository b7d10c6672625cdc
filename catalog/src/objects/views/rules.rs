//! Rules: statements that run with, or in place of, the changes of a table or a view.

use common::definitions::Stored;
use common::ids::Oid;
use serde::{Deserialize, Serialize};

use super::ViewUse;
use crate::objects::triggers::TriggerFiring;

/// A rule.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rule {
    pub oid: Oid,
    pub name: String,
    pub relation: Oid,
    pub event: RuleEvent,
    /// DO INSTEAD; otherwise DO ALSO.
    pub is_instead: bool,
    /// `SELECT WHERE condition`, over `old` and `new`.
    pub condition: Option<Stored>,
    /// None for DO NOTHING.
    pub actions: Vec<RuleAction>,
    /// The relations that it reads or writes, and its own.
    pub uses: Vec<ViewUse>,
    /// `None` while it is disabled.
    pub firing: Option<TriggerFiring>,
}

/// The statements that a rule is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RuleEvent {
    Insert,
    Update,
    Delete,
}

/// What a rule does.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum RuleAction {
    /// A query, an INSERT, an UPDATE or a DELETE.
    Statement(Stored),
    Notify {
        channel: String,
        payload: String,
    },
}

impl RuleEvent {
    /// As SQL writes it.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

impl Rule {
    /// Whether it uses a relation, or one column of it.
    pub fn needs(&self, relation: Oid, column: Option<i16>) -> bool {
        let mut uses = self.uses.iter().filter(|used| used.relation == relation);
        uses.any(|used| column.is_none_or(|column| used.needed.contains(&column)))
    }
}
