//! Names of collations.

use common::collations::{Collation, built_in_named, unqualified};
use common::sqlstate::SqlState;
use functions::context::SessionSettings;
use syntax::ast::ObjectName;

use crate::error::{BindError, Result};

/// The collation that a name means, among those that the server is born with and those that users
/// made.
pub fn named_collation(name: &ObjectName, settings: &SessionSettings) -> Result<Collation> {
    let parts = name.parts();
    let has_database = parts.len() == 3 && *parts[0] == *settings.database;
    let found = match &parts[usize::from(has_database)..] {
        [single] => bare_collation(single, settings),
        [schema, single] if schema == "pg_catalog" => built_in_named(single),
        [schema, single] => settings.types.collation(settings.schema_meant(schema), single),
        _ => None,
    };
    found.ok_or_else(|| {
        let message =
            format!("collation \"{}\" for encoding \"UTF8\" does not exist", parts.join("."));
        BindError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

/// The one that a name without a schema means.
pub fn bare_collation(name: &str, settings: &SessionSettings) -> Option<Collation> {
    let mut schemas = settings.search_path.iter().map(|schema| settings.schema_meant(schema));
    unqualified(name, schemas.find_map(|schema| settings.types.collation(schema, name)))
}
