//! Event triggers: functions that run with the schema changes of a database.

use common::ids::Oid;
use serde::{Deserialize, Serialize};

use super::TriggerFiring;

/// An event trigger.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct EventTrigger {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub event: SchemaEvent,
    /// The command tags that it fires for; all if there is none.
    pub tags: Vec<String>,
    pub function: Oid,
    /// `None` while it is disabled.
    pub firing: Option<TriggerFiring>,
}

/// When an event trigger fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SchemaEvent {
    CommandStart,
    CommandEnd,
    Drop,
    TableRewrite,
}

impl SchemaEvent {
    /// The event with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::CommandStart, Self::CommandEnd, Self::Drop, Self::TableRewrite]
            .into_iter()
            .find(|event| event.name() == name)
    }

    /// Its name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::CommandStart => "ddl_command_start",
            Self::CommandEnd => "ddl_command_end",
            Self::Drop => "sql_drop",
            Self::TableRewrite => "table_rewrite",
        }
    }
}
