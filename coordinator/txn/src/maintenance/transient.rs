//! A temporary schema that belongs to a task and not to a session. Whatever ends the task, the
//! schema is dropped as that of a session is.

use std::sync::Arc;

use catalog::objects::{Schema, SchemaOwner};
use common::error::Report;
use common::ids::Oid;

use crate::coordinator::Coordinator;

/// Keeps a temporary schema until it is dropped.
pub struct SchemaLease {
    coordinator: Arc<Coordinator>,
    /// From the numbers of sessions.
    number: i32,
}

impl SchemaLease {
    /// One for a schema that does not exist yet.
    pub async fn new(coordinator: &Arc<Coordinator>) -> Result<Self, Report> {
        let number = coordinator.next_pid().await?;
        coordinator.schema_leases.lock().insert(number);
        Ok(Self { coordinator: Arc::clone(coordinator), number })
    }

    /// The schema to create.
    pub fn schema(&self, oid: Oid, database: Oid) -> Schema {
        let owner =
            SchemaOwner { node: self.coordinator.options.name.clone(), session: self.number };
        Schema { oid, name: format!("pg_temp_{}", self.number), owner: Some(owner), database }
    }
}

impl Drop for SchemaLease {
    fn drop(&mut self) {
        self.coordinator.schema_leases.lock().remove(&self.number);
    }
}
