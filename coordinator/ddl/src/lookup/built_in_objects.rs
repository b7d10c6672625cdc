//! Built-in objects that a statement names. They accept comments and no other change.

use catalog::objects::routines::RoutineType;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use schema::built_in::{definitions, lookup};
use schema::names::split_name;
use syntax::ast::ObjectName;
use syntax::statement::routine::{ArgumentWord, RoutineName};

use crate::lookup::context::DdlContext;
use crate::lookup::signatures::routine_type;

/// The bare name of something in the system's own schema.
fn own_name(name: &ObjectName) -> Option<String> {
    match split_name(name).ok()? {
        (None, name) => Some(name),
        (Some(schema), name) if schema == "pg_catalog" => Some(name),
        _ => None,
    }
}

/// A relation of the system.
pub(crate) fn relation(name: &ObjectName) -> Option<Oid> {
    own_name(name)
        .and_then(|name| definitions::named("pg_catalog", &name))
        .map(|relation| relation.oid)
}

/// The number of a column of a relation of the system.
pub(crate) fn column(relation: &ObjectName, column: &str) -> Option<(Oid, i16)> {
    let relation = definitions::named("pg_catalog", &own_name(relation)?)?;
    relation
        .columns
        .iter()
        .zip(1..)
        .find(|(known, _)| known.name == column)
        .map(|(_, attnum)| (relation.oid, attnum))
}

/// 42501 for a change of one.
pub(crate) fn refused_relation(name: &ObjectName) -> Report {
    let bare = own_name(name).unwrap_or_default();
    Report::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("permission denied: \"{bare}\" is a system catalog"),
    )
}

/// A type of the system.
pub(crate) fn own_type(name: &ObjectName) -> Option<Oid> {
    own_name(name).and_then(|name| lookup::own_type_named(&name))
}

/// A function of the system, with what it is called in messages.
pub(crate) fn routine(context: &DdlContext, wanted: &RoutineName) -> Option<(Oid, String)> {
    let name = own_name(&wanted.name)?;
    let given =
        wanted.arguments.iter().flatten().filter(|argument| argument.mode != ArgumentWord::Out);
    let types: Option<Vec<SqlType>> = given
        .map(|argument| match routine_type(context, &argument.ty).ok()? {
            RoutineType::Value(ty) => Some(ty),
            RoutineType::Pseudo(_) => None,
        })
        .collect();
    let types = types?;
    let oids: Vec<u32> = types.iter().map(|ty| ty.oid().0).collect();
    let oid = lookup::function_of_types(&name, &oids)?;
    Some((
        oid,
        format!(
            "function {name}({})",
            types.iter().map(|ty| ty.plain_name()).collect::<Vec<_>>().join(",")
        ),
    ))
}

/// 2BP01 for an object that is to go.
pub(crate) fn required(described: &str) -> Report {
    let message = format!("cannot drop {described} because it is required by the database system");
    Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
}
