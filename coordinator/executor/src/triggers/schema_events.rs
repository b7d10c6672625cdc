//! One call of an event trigger's function.

use std::sync::Arc;

use catalog::objects::event_triggers::SchemaEvent;
use catalog::state::changed_objects::ChangedObject;
use common::ids::Oid;
use functions::context::CatalogLookup;

/// What the function learns from `tg_event`, `tg_tag` and the `pg_event_trigger_*` functions.
pub struct EventFiring {
    pub event: SchemaEvent,
    pub tag: String,
    pub subject: Subject,
}

/// The objects that an event is about.
pub enum Subject {
    None,
    Changed(Vec<ChangedObject>),
    /// With the catalog that still has them.
    Dropped(Vec<ChangedObject>, Arc<dyn CatalogLookup>),
    Table(Oid, Rewritten),
}

/// Why a table is rewritten, with PostgreSQL's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rewritten {
    /// A column gets a value that differs from row to row.
    Default = 2,
    /// A column gets another type.
    Type = 4,
    /// One statement has both reasons.
    DefaultAndType = 6,
}
