//! The lock on a name that a statement takes before it creates the relation.

use catalog::state::changes::claims::{Resource, WRITES};
use common::error::Report;
use executor::session::SessionState;

use crate::change::object_locks::lock;

/// Waits until no other open transaction wants the name, and keeps it until the end of this one.
pub(crate) async fn claim(
    session: &mut SessionState,
    schema: &str,
    name: &str,
) -> Result<(), Report> {
    let Some(schema) = session.state().schema_named(schema).map(|schema| schema.oid) else {
        return Ok(());
    };
    lock(session, Resource::relation_name(schema, name), WRITES).await
}
