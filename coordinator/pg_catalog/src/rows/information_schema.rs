//! The views of `information_schema`: [`source`] maps a name to the function that computes its
//! rows.
//!
//! They are computed from the catalog state, not by queries over `pg_catalog` as in PostgreSQL.

mod columns;
mod constraints;
mod privileges;
mod relations;
mod sequences;
mod triggers;
mod types;

use crate::rows::RowSource;

/// The source of the rows of the relation with this name.
pub(crate) fn source(name: &str) -> RowSource {
    RowSource::Computed(match name {
        "information_schema_catalog_name" => relations::catalog_name,
        "schemata" => relations::schemata,
        "tables" => relations::tables,
        "views" => relations::views,
        "view_table_usage" => relations::view_table_usage,
        "view_column_usage" => relations::view_column_usage,
        "table_privileges" => privileges::table_privileges,
        "role_table_grants" => privileges::role_table_grants,
        "routine_privileges" => privileges::routine_privileges,
        "role_routine_grants" => privileges::role_routine_grants,
        "usage_privileges" => privileges::usage_privileges,
        "role_usage_grants" => privileges::role_usage_grants,
        "udt_privileges" | "role_udt_grants" => privileges::udt_privileges,
        "applicable_roles" => privileges::applicable_roles,
        "administrable_role_authorizations" => privileges::administrable_roles,
        "character_sets" => relations::character_sets,
        "collations" => relations::collations,
        "enabled_roles" => privileges::enabled_roles,
        "sequences" => sequences::sequences,
        "columns" => columns::columns,
        "column_privileges" => privileges::column_privileges,
        "role_column_grants" => privileges::role_column_grants,
        "element_types" => columns::element_types,
        "table_constraints" => constraints::table_constraints,
        "key_column_usage" => constraints::key_column_usage,
        "constraint_column_usage" => constraints::constraint_column_usage,
        "constraint_table_usage" => constraints::constraint_table_usage,
        "referential_constraints" => constraints::referential_constraints,
        "check_constraints" => constraints::check_constraints,
        "triggers" => triggers::triggers,
        "domains" => types::domains,
        "domain_constraints" => types::domain_constraints,
        "domain_udt_usage" => types::domain_udt_usage,
        "attributes" => types::attributes,
        "user_defined_types" => types::user_defined_types,
        "routines" => types::routines,
        "parameters" => types::parameters,
        _ => return RowSource::Empty,
    })
}
