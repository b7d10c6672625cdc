//! The first step of DROP OWNED: runs a DROP statement for each object that the roles own.

use catalog::objects::roles::FIRST_USER_OID;
use catalog::objects::routines::RoutineType;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use sqlparser::ast::{DropBehavior, DropDomain, Ident, ObjectName, ObjectType, Statement};
use syntax::statement::role::RoleName;
use types::text::quoting::quote_ident;

use crate::dispatch::drop;
use crate::role::owners::{required, roles_of};
use crate::role::role_dependents::owned_objects;
use crate::role::roles::{Work, is_bootstrap};

/// Drops what roles own, kind by kind.
pub(super) async fn drop_objects(
    session: &mut SessionState,
    roles: &[RoleName],
    cascade: bool,
) -> Result<(), Report> {
    let state = session.state();
    let owners: Vec<Oid> = {
        let work = Work::of(session);
        let roles = roles_of(&work, roles, "permission denied to drop objects")?;
        if let Some(role) =
            roles.iter().find(|role| is_bootstrap(role.oid) || role.oid < FIRST_USER_OID)
        {
            return Err(required(&format!("cannot drop objects owned by role {}", role.name)));
        }
        roles.iter().map(|role| role.oid).collect()
    };
    let objects = owned_objects(&state);
    let owned: Vec<(Oid, &str)> = objects
        .into_iter()
        .filter(|(oid, _)| {
            state.privileges(*oid).is_some_and(|privileges| owners.contains(&privileges.owner))
        })
        .collect();
    for (publication, _) in owned.iter().filter(|(_, kind)| *kind == "publication") {
        crate::publication::drop(session, *publication).await?;
    }
    let goes_with_range = |oid: Oid| {
        state
            .user_type(oid)
            .is_some_and(|ty| matches!(ty.kind, common::user_types::UserTypeKind::Multirange(_)))
            || state
                .routine(oid)
                .is_some_and(|routine| schema::routine_signatures::constructed(routine).is_some())
    };
    let others = ["text search configuration", "text search dictionary", "extension", "schema"];
    for kind in [
        "view",
        "materialized view",
        "table",
        "sequence",
        "operator",
        "function",
        "type",
        "collation",
    ]
    .into_iter()
    .chain(others)
    {
        // What went with another one is there no more; what goes with its table has no life of its
        // own.
        let now = session.state();
        let goes_along =
            |oid: Oid| now.sequence(oid).is_some_and(|sequence| sequence.owner.is_some());
        let of_kind = owned
            .iter()
            .filter(|(oid, found)| *found == kind && !goes_along(*oid) && !goes_with_range(*oid));
        for statement in drop_statements(&now, of_kind.map(|(oid, _)| *oid), kind, cascade) {
            Box::pin(drop_one(session, statement)).await.map_err(|error| match error.sqlstate {
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST => {
                    let message =
                        "cannot drop desired object(s) because other objects depend on them";
                    error.with(|error| error.message = message.to_owned())
                }
                _ => error,
            })?;
        }
    }
    Ok(())
}

async fn drop_one(session: &mut SessionState, statement: DropStatement) -> Result<(), Report> {
    match statement {
        DropStatement::Plain(statement) => drop::execute(session, &statement).await.map(|_| ()),
        DropStatement::Text(text) => {
            for statement in &syntax::parse::parse_statements(&text)? {
                let prepared = session.prepare(statement, Vec::new())?;
                executor::execute::execute_inside(session, &prepared).await?;
            }
            Ok(())
        }
    }
}

enum DropStatement {
    Plain(Box<Statement>),
    Text(String),
}

/// What drops objects of one kind: those that one statement can name together.
fn drop_statements(
    state: &CatalogState,
    objects: impl Iterator<Item = Oid>,
    kind: &str,
    cascade: bool,
) -> Vec<DropStatement> {
    let quoted = |name: &str| Ident::with_quote('"', name);
    let in_schema = |schema: Oid, name: &str| {
        Some(ObjectName::from(vec![quoted(&state.schema(schema)?.name), quoted(name)]))
    };
    let how = if cascade { " CASCADE" } else { "" };
    let (mut statements, mut names) = (Vec::new(), Vec::new());
    for oid in objects {
        if let Some(routine) = state.routine(oid) {
            let name = in_schema(routine.schema, &routine.name)
                .map(|name| name.to_string())
                .unwrap_or_default();
            statements.push(DropStatement::Text(format!(
                "DROP ROUTINE {name}({}){how}",
                routine.input_names().join(",")
            )));
        } else if let Some(operator) = state.operators().find(|operator| operator.oid == oid) {
            let schema = state
                .schema(operator.schema)
                .map(|schema| quote_ident(&schema.name))
                .unwrap_or_default();
            let left = operator.left.as_ref().map_or_else(|| "NONE".to_owned(), RoutineType::name);
            let text = format!(
                "DROP OPERATOR {schema}.{}({left},{}){how}",
                operator.name,
                operator.right.name()
            );
            statements.push(DropStatement::Text(text));
        } else if let Some(installed) = state.extensions().find(|installed| installed.oid == oid) {
            statements.push(DropStatement::Text(format!(
                "DROP EXTENSION {}{how}",
                quoted(installed.extension.name())
            )));
        } else if let Some(object) = state.search_objects().find(|object| object.oid == oid) {
            statements.extend(
                in_schema(object.schema, &object.name)
                    .map(|name| DropStatement::Text(format!("DROP {kind} {name}{how}"))),
            );
        } else if let Some(ty) = state.user_type(oid).filter(|ty| ty.domain().is_some()) {
            let Some(name) = in_schema(ty.schema, &ty.name) else { continue };
            let behavior = if cascade { DropBehavior::Cascade } else { DropBehavior::Restrict };
            let drop = DropDomain { if_exists: false, name, drop_behavior: Some(behavior) };
            statements.push(DropStatement::Plain(Box::new(Statement::DropDomain(drop))));
        } else {
            let named =
                schema_and_name(state, oid).and_then(|(schema, name)| in_schema(schema, &name));
            names.extend(named.or_else(|| {
                state.schema(oid).map(|schema| ObjectName::from(vec![quoted(&schema.name)]))
            }));
        }
    }
    let object_type = object_type(kind);
    if !names.is_empty() {
        let drop = Statement::Drop {
            object_type,
            if_exists: false,
            names,
            cascade,
            restrict: false,
            purge: false,
            temporary: false,
            table: None,
        };
        statements.push(DropStatement::Plain(Box::new(drop)));
    }
    statements
}

fn object_type(kind: &str) -> ObjectType {
    match kind {
        "view" => ObjectType::View,
        "materialized view" => ObjectType::MaterializedView,
        "table" => ObjectType::Table,
        "sequence" => ObjectType::Sequence,
        "type" => ObjectType::Type,
        "collation" => ObjectType::Collation,
        _ => ObjectType::Schema,
    }
}

/// The schema and name of a table, view, sequence, type or collation.
fn schema_and_name(state: &CatalogState, oid: Oid) -> Option<(Oid, String)> {
    let relation = state.table(oid).map(|table| (table.schema, table.name.clone()));
    let relation =
        relation.or_else(|| state.view(oid).map(|view| (view.schema, view.name.clone())));
    let relation = relation
        .or_else(|| state.sequence(oid).map(|sequence| (sequence.schema, sequence.name.clone())));
    let other = || state.user_type(oid).map(|ty| (ty.schema, ty.name.to_string()));
    let collation = || {
        state
            .collations()
            .find(|found| found.oid == oid)
            .map(|found| (found.schema, found.name.to_string()))
    };
    relation.or_else(other).or_else(collation)
}
