//! Triggers: functions that run with the changes of a table.

pub mod event_triggers;

use common::definitions::Stored;
use common::ids::Oid;
use serde::{Deserialize, Serialize};

/// What changes fire a trigger.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TriggerEvents {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
}

/// A trigger of a table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Trigger {
    pub oid: Oid,
    pub name: String,
    /// BEFORE; otherwise AFTER.
    pub is_before: bool,
    /// FOR EACH ROW; otherwise once for each statement.
    pub is_row: bool,
    pub events: TriggerEvents,
    /// UPDATE OF: only statements that assign one of these columns; empty: all.
    pub columns: Vec<i16>,
    /// WHEN, over `old` and `new`.
    pub condition: Option<Stored>,
    pub function: Oid,
    /// TG_ARGV.
    pub arguments: Vec<String>,
    pub is_enabled: bool,
    /// INSTEAD OF the change of a view.
    #[serde(default)]
    pub is_instead: bool,
    /// REFERENCING OLD TABLE and NEW TABLE.
    #[serde(default)]
    pub old_table: Option<String>,
    #[serde(default)]
    pub new_table: Option<String>,
    /// Of CREATE CONSTRAINT TRIGGER.
    #[serde(default)]
    pub constraint: Option<ConstraintTiming>,
    /// In which sessions it fires while it is enabled.
    #[serde(default)]
    pub firing: TriggerFiring,
    /// The trigger of the partitioned table that it is a copy of.
    #[serde(default)]
    pub parent: Option<Oid>,
    /// The role that wrote the condition, unless it was a superuser. It may have been dropped
    /// since. Earlier releases did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Oid>,
}

/// Under which `session_replication_role` an enabled trigger fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum TriggerFiring {
    /// `origin` and `local`.
    #[default]
    Origin,
    Replica,
    Always,
}

impl TriggerFiring {
    /// Whether it holds in a session that is a replica, or in one that is not.
    pub fn applies(self, is_replica: bool) -> bool {
        match self {
            Self::Origin => !is_replica,
            Self::Replica => is_replica,
            Self::Always => true,
        }
    }

    /// As the catalogs show it; `None` is disabled.
    pub fn code(firing: Option<Self>) -> &'static str {
        match firing {
            None => "D",
            Some(Self::Origin) => "O",
            Some(Self::Replica) => "R",
            Some(Self::Always) => "A",
        }
    }
}

/// When a constraint's trigger runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ConstraintTiming {
    pub is_deferrable: bool,
    pub initially_deferred: bool,
}

/// PostgreSQL's oid of `unique_key_recheck`.
const KEY_CHECK: Oid = Oid(1250);

/// The built-in trigger functions that keep a tsvector column up to date; the second takes its
/// configuration from a column.
pub const SEARCH_TRIGGERS: [(Oid, &str); 2] =
    [(Oid(3752), "tsvector_update_trigger"), (Oid(3753), "tsvector_update_trigger_column")];

impl Trigger {
    /// What looks at the rows of a deferrable key once they are written: it has the number of the
    /// constraint, and no name.
    pub fn of_key(constraint: Oid, timing: ConstraintTiming) -> Self {
        Self {
            oid: constraint,
            name: String::new(),
            is_before: false,
            is_row: true,
            events: TriggerEvents { insert: true, update: true, ..TriggerEvents::default() },
            columns: Vec::new(),
            condition: None,
            function: KEY_CHECK,
            arguments: Vec::new(),
            is_enabled: true,
            is_instead: false,
            old_table: None,
            new_table: None,
            constraint: Some(timing),
            firing: TriggerFiring::Origin,
            parent: None,
            author: None,
        }
    }

    /// Whether it is one of these.
    pub fn is_of_key(&self) -> bool {
        self.function == KEY_CHECK
    }

    /// Whether it fires in a session that is a replica, or in one that is not. A replica checks no
    /// deferrable key or exclusion constraint, because it gets a statement's rows one by one.
    pub fn is_active(&self, is_replica: bool) -> bool {
        let is_waived =
            is_replica && self.is_of_key() && self.constraint.is_some_and(|it| it.is_deferrable);
        self.is_enabled && self.firing.applies(is_replica) && !is_waived
    }

    /// As `pg_trigger.tgenabled` shows it.
    pub fn enabled_code(&self) -> &'static str {
        TriggerFiring::code(self.is_enabled.then_some(self.firing))
    }

    /// Whether it runs after the changes.
    pub fn is_after(&self) -> bool {
        !self.is_before && !self.is_instead
    }

    /// Whether its function reads the rows that the statement has changed.
    pub fn has_transition_tables(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }
}
