//! The first step of DROP OWNED: runs a DROP statement for each object that the roles own.

use binder::expr::type_name::name_of;
use catalog::objects::roles::FIRST_USER_OID;
use catalog::objects::routines::RoutineType;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::prepared::Prepared;
use executor::session::SessionState;
use syntax::ast::{ObjectName, OperatorName, TypeName};
use syntax::clause::object_kind::ObjectKind;
use syntax::clause::role_name::RoleName;
use syntax::parse::parse_type;
use syntax::statement::Statement;
use syntax::statement::extension::{self, ExtensionStatement, Subject};
use syntax::statement::object::{DropObjects, ObjectType};
use syntax::statement::operator_and_cast::{OperatorSignature, OperatorStatement};
use syntax::statement::routine::{
    ArgumentSyntax, ArgumentWord, RoutineName, RoutineStatement, RoutineWord,
};

use crate::dependency::body_dependents;
use crate::role::owners::{required, roles_of};
use crate::role::role_dependents::owned_objects;
use crate::role::roles::{Work, is_bootstrap};

/// Drops what roles own, kind by kind.
pub(super) async fn drop_objects(
    session: &mut SessionState,
    prepared: &Prepared,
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
    let oids: Vec<Oid> = owned.iter().map(|(oid, _)| *oid).collect();
    body_dependents::release(session, &oids).await?;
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
        for statement in drop_statements(&now, of_kind.map(|(oid, _)| *oid), kind, cascade)? {
            let prepared =
                session.prepare(&prepared.statement.with_statement(statement), Vec::new())?;
            Box::pin(executor::execute::execute_inside(session, &prepared)).await.map_err(
                |error| match error.sqlstate {
                    SqlState::DEPENDENT_OBJECTS_STILL_EXIST => {
                        let message =
                            "cannot drop desired object(s) because other objects depend on them";
                        error.with(|error| error.message = message.to_owned())
                    }
                    _ => error,
                },
            )?;
        }
    }
    Ok(())
}

fn object_type(kind: &str) -> ObjectType {
    match kind {
        "view" => ObjectType::Relation(ObjectKind::View),
        "materialized view" => ObjectType::Relation(ObjectKind::MaterializedView),
        "table" => ObjectType::Relation(ObjectKind::Table),
        "sequence" => ObjectType::Relation(ObjectKind::Sequence),
        "type" => ObjectType::Type,
        "collation" => ObjectType::Collation,
        _ => ObjectType::Schema,
    }
}

/// A name that means the type under any search path.
fn type_name(ty: &RoutineType) -> Result<TypeName, Report> {
    match ty {
        RoutineType::Value(ty) => name_of(*ty),
        RoutineType::Pseudo(name) => parse_type(name),
    }
}

/// What drops objects of one kind: those that one statement can name together.
fn drop_statements(
    state: &CatalogState,
    objects: impl Iterator<Item = Oid>,
    kind: &str,
    cascade: bool,
) -> Result<Vec<Statement>, Report> {
    let schema_name = |schema: Oid| state.schema(schema).map(|schema| schema.name.clone());
    let in_schema = |schema: Oid, name: &str| {
        ObjectName::new(schema_name(schema).into_iter().chain([name.to_owned()]))
    };
    let of_extension = |subject, name| {
        let action = extension::Action::Drop { if_exists: false, others: Vec::new(), cascade };
        Statement::Extension(Box::new(ExtensionStatement { subject, name, action }))
    };
    let (mut statements, mut names) = (Vec::new(), Vec::new());
    for oid in objects {
        if let Some(routine) = state.routine(oid) {
            let argument = |ty: &RoutineType| {
                Ok(ArgumentSyntax {
                    mode: ArgumentWord::In,
                    name: None,
                    ty: type_name(ty)?,
                    default: None,
                })
            };
            let arguments =
                routine.inputs().map(|it| argument(&it.ty)).collect::<Result<_, Report>>()?;
            let routines = vec![RoutineName {
                name: in_schema(routine.schema, &routine.name),
                arguments: Some(arguments),
            }];
            statements.push(Statement::Routine(RoutineStatement::Drop {
                kind: RoutineWord::Routine,
                if_exists: false,
                routines,
                cascade,
            }));
        } else if let Some(operator) = state.operators().find(|operator| operator.oid == oid) {
            let name = OperatorName {
                schema: schema_name(operator.schema),
                ..OperatorName::bare(&operator.name)
            };
            let left = operator.left.as_ref().map(type_name).transpose()?;
            let operators = vec![OperatorSignature {
                name,
                operands: vec![left, Some(type_name(&operator.right)?)],
            }];
            let drop = OperatorStatement::Drop { if_exists: false, operators, cascade };
            statements.push(Statement::Routine(RoutineStatement::Operator(Box::new(drop))));
        } else if let Some(installed) = state.extensions().find(|installed| installed.oid == oid) {
            statements.push(of_extension(
                Subject::Extension,
                ObjectName::new([installed.extension.name()]),
            ));
        } else if let Some(object) = state.search_objects().find(|object| object.oid == oid) {
            let subject = if kind == Subject::Dictionary.words() {
                Subject::Dictionary
            } else {
                Subject::Configuration
            };
            statements.push(of_extension(subject, in_schema(object.schema, &object.name)));
        } else {
            let named = schema_and_name(state, oid).map(|(schema, name)| in_schema(schema, &name));
            names.extend(named.or_else(|| schema_name(oid).map(|name| ObjectName::new([name]))));
        }
    }
    let kind = object_type(kind);
    if !names.is_empty() {
        statements.push(Statement::Drop(DropObjects { kind, if_exists: false, names, cascade }));
    }
    Ok(statements)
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
