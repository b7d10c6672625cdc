//! Finding a relation of any kind, and the errors for one that is missing or of the wrong kind.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::ast::ObjectName;
use syntax::clause::object_kind::ObjectKind;
use syntax::table::action::TableAction;

use crate::lookup::built_in_objects;
use crate::lookup::context::DdlContext;

pub(crate) fn missing_relation(name: &ObjectName) -> Report {
    if built_in_objects::relation(name).is_some() {
        return built_in_objects::refused_relation(name);
    }
    Report::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", name.dotted()))
}

/// The notice of IF EXISTS.
pub(crate) fn skipped_relation(name: &ObjectName) -> Report {
    let bare = name.last();
    Report::new(
        SqlState::SUCCESSFUL_COMPLETION,
        format!("relation \"{bare}\" does not exist, skipping"),
    )
}

/// The table whose own key is the index of that name.
pub(crate) fn key_constraint(
    context: &DdlContext,
    name: &ObjectName,
) -> Result<Option<(Arc<Table>, Oid)>, Report> {
    let (schema, name) = split_name(name)?;
    let path: Vec<String> = match schema {
        Some(schema) => vec![context.settings.schema_meant(&schema).to_owned()],
        None => context.settings.relation_schemas().map(str::to_owned).collect(),
    };
    let schemas = path.iter().filter_map(|s| context.state.schema_named(s));
    let mut tables =
        schemas.flat_map(|schema| context.state.tables_with_constraint(schema.oid, &name));
    Ok(tables
        .find_map(|t| t.uniques.iter().find(|u| u.name == name).map(|u| (Arc::clone(t), u.oid))))
}

pub(crate) fn wrong_kind(name: &ObjectName, kind: ObjectKind) -> Report {
    let what = match kind {
        ObjectKind::Table => "table",
        ObjectKind::Index => "index",
        ObjectKind::Sequence => "sequence",
        ObjectKind::View => "view",
        ObjectKind::MaterializedView => "materialized view",
    };
    let article = if what == "index" { "an" } else { "a" };
    let bare = split_name(name).map(|(_, name)| name).unwrap_or_default();
    Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not {article} {what}"))
}

/// 42809 for an action that a kind of relation does not have.
pub(crate) fn unsupported_action(action: &TableAction, relation: &str, kind: &str) -> Report {
    let message =
        format!("ALTER action {} cannot be performed on relation \"{relation}\"", action.words());
    Report::new(SqlState::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kind}."))
}

/// What a name stands for.
pub(crate) enum Relation {
    Table(Arc<Table>),
    /// A system catalog, whose rows are computed.
    Catalog(Oid),
    /// A view, an index or a sequence.
    Other,
}

/// The relation of a name; 42P01 or 3F000 when there is none.
pub(crate) fn find_relation(context: &DdlContext, name: &ObjectName) -> Result<Relation, Report> {
    let find =
        |state: &CatalogState, schema: &str, name: &str| match state.relation_named(schema, name) {
            Some(oid) => Some(state.table(oid).map_or(Relation::Other, Relation::Table)),
            None => lookup::oid_of(state, schema, name).map(Relation::Catalog),
        };
    match context.named(name, find)? {
        Some(relation) => Ok(relation),
        None if key_constraint(context, name)?.is_some() => Ok(Relation::Other),
        None => Err(context.missing(name)),
    }
}

/// 42809 for a relation that has no rows of its own.
pub(crate) fn no_table(name: &str) -> Report {
    Report::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("\"{name}\" is not a table or materialized view"),
    )
}
