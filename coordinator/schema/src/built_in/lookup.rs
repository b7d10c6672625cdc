//! Objects that the system has besides those of the catalog, by name and by oid: for statements
//! that name them.

use catalog::state::CatalogState;
use common::composites::row_type_oids;
use common::ids::Oid;
use common::version::PostgresVersion;
use types::text::quoting::quote_ident;

use super::{definitions, objects, pg_type};
use crate::built_in::functions;

/// The oid of a schema, the system's included.
pub fn schema_named(state: &CatalogState, name: &str) -> Option<Oid> {
    objects::schema_oid(state, name)
}

/// The name of a schema of the system.
pub fn schema_name(oid: Oid) -> Option<&'static str> {
    definitions::SCHEMAS.iter().find(|schema| schema.oid == oid).map(|schema| schema.name)
}

/// The name of a relation.
pub fn relation_name(state: &CatalogState, oid: Oid) -> Option<String> {
    objects::by_oid(state, oid).map(|(name, _)| name)
}

/// Whether a relation of the system is a view.
pub fn is_view(oid: Oid) -> bool {
    definitions::by_oid(oid).is_some_and(|relation| relation.is_view)
}

/// The oid of a database.
pub fn database_named(state: &CatalogState, name: &str) -> Option<Oid> {
    state.database_named(name).map(|database| database.oid)
}

/// The oid of a language.
pub fn language_named(name: &str) -> Option<Oid> {
    LANGUAGES.iter().find(|language| language.1 == name).map(|language| language.0)
}

/// The oid of a type that the server is born with.
pub fn own_type_named(name: &str) -> Option<Oid> {
    let name = name.to_ascii_lowercase();
    let name = name.strip_suffix("[]").map(|element| format!("_{element}")).unwrap_or(name);
    pg_type::all().iter().find(|ty| ty.name == name && ty.extension().is_none()).map(|ty| ty.oid)
}

/// The oid of a function of the server's, or an aggregate, for arguments of just these types.
pub fn function_of_types(name: &str, types: &[u32]) -> Option<Oid> {
    functions::by_signature(std::slice::from_ref(&name.to_owned()), types)
}

/// What an object is that is not in the catalog.
pub fn described(state: &CatalogState, oid: Oid) -> String {
    if let Some((_, name)) = name_of(state, oid) {
        return format!("{} {}", if is_view(oid) { "view" } else { "table" }, quote_ident(&name));
    }
    if let Some(schema) = schema_name(oid) {
        return format!("schema {schema}");
    }
    if let Some(language) = LANGUAGES.iter().find(|language| language.0 == oid) {
        return format!("language {}", language.1);
    }
    if let Some(name) = functions::name(oid) {
        return format!("function {name}({})", functions::arguments(oid).unwrap_or_default());
    }
    if let Some(ty) = pg_type::by_oid(oid) {
        return format!("type {}", ty.name);
    }
    format!("database {}", state.database(oid).map_or("", |database| &database.name))
}

/// PostgreSQL's oid of the language `internal`, in which all functions are written.
pub const INTERNAL_LANGUAGE: Oid = Oid(12);

/// The oid of the language `sql`.
pub const SQL_LANGUAGE: Oid = Oid(14);

/// The oid of the language `plpgsql`.
pub const PLPGSQL_LANGUAGE: Oid = Oid(13_563);

/// Oid, name, whether it is procedural, whether it is trusted.
pub const LANGUAGES: [(Oid, &str, bool, bool); 4] = [
    (INTERNAL_LANGUAGE, "internal", false, false),
    (Oid(13), "c", false, false),
    (SQL_LANGUAGE, "sql", false, true),
    (PLPGSQL_LANGUAGE, "plpgsql", true, true),
];

/// The extension that every database has from the start, as in PostgreSQL.
pub const OWN: &str = "plpgsql";

/// Whether a schema of the system has that name.
pub fn schema_exists(name: &str) -> bool {
    definitions::SCHEMAS.iter().any(|schema| schema.name == name)
}

/// Schema and name of a system relation, or of the index that stands for a table's own key.
pub fn name_of(state: &CatalogState, oid: Oid) -> Option<(String, String)> {
    if let Some(relation) = definitions::by_oid(oid) {
        return Some((relation.schema.name.to_owned(), relation.name.to_owned()));
    }
    let key = objects::key(state, oid)?;
    Some((state.schema(key.schema)?.name.clone(), key.name.to_owned()))
}

/// Number and name of each column of a system relation or a sequence.
pub fn column_names(
    state: &CatalogState,
    oid: Oid,
    version: PostgresVersion,
) -> Vec<(i16, String)> {
    if let Some(relation) = definitions::by_oid(oid) {
        return relation
            .in_version(version)
            .columns
            .iter()
            .zip(1..)
            .map(|(c, attnum)| (attnum, c.name.to_owned()))
            .collect();
    }
    if state.sequence(oid).is_some() {
        return objects::SEQUENCE_COLUMNS
            .iter()
            .zip(1..)
            .map(|((name, _), attnum)| (attnum, (*name).to_owned()))
            .collect();
    }
    Vec::new()
}

/// The oid of a system relation, or of the index that stands for a table's own key.
pub fn oid_of(state: &CatalogState, schema: &str, name: &str) -> Option<Oid> {
    if let Some(relation) = definitions::named(schema, name) {
        return Some(relation.oid);
    }
    if let Some(composite) = state.user_types().named(schema, name).filter(|ty| ty.rows().is_some())
    {
        return Some(row_type_oids(composite.oid).0);
    }
    let schema = state.schema_named(schema)?.oid;
    state
        .tables_with_constraint(schema, name)
        .flat_map(|table| objects::keys_of(table))
        .find(|key| key.name == name)
        .map(|key| key.oid)
}
