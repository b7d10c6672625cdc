//! COMMENT ON. Comments are stored for schemas, relations, columns, indexes, types and constraints,
//! and accepted for singular objects (the database, its roles).

use catalog::objects::Comment;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::composites::row_type_oids;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::built_in::{lookup, objects};
use schema::names::split_name;
use schema::not_null;
use syntax::ast::ObjectName;
use syntax::clause::object_kind::ObjectKind;
use syntax::statement::object::{Commented, ObjectType};

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::lookup::built_in_objects;
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{key_constraint, missing_relation};

pub(crate) async fn execute(
    session: &mut SessionState,
    object: &Commented,
    text: Option<&str>,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let found = match object {
            Commented::Named(kind, name) => target(&context, *kind, name)?,
            Commented::Trigger { name, table } => Some((trigger_named(&context, name, table)?, 0)),
            Commented::Policy { name, table } => Some((policy_named(&context, name, table)?, 0)),
            Commented::Constraint { name, of_domain, owner } => {
                let oid = if *of_domain {
                    of_domain_named(&context, owner, name)?
                } else {
                    of_table(&context, owner, name)?
                };
                Some((
                    oid,
                    objects::by_oid(&context.state, oid).map_or(0, |_| objects::KEY_CONSTRAINT),
                ))
            }
        };
        let Some((oid, column)) = found else {
            return Ok(StatementResult::Command("COMMENT".into()));
        };
        if propose(session, context.state.version(), &[change(oid, column, text)]).await?.is_some()
        {
            return Ok(StatementResult::Command("COMMENT".into()));
        }
    }
    Err(too_many_attempts())
}

pub(crate) fn change(object: Oid, attnum: i16, text: Option<&str>) -> Change {
    match text {
        None | Some("") => Change::DropComment(object, attnum),
        Some(text) => Change::PutComment(Comment { object, attnum, text: text.to_owned() }),
    }
}

/// The trigger of a name on a table or a view.
fn trigger_named(context: &DdlContext, trigger: &str, name: &ObjectName) -> Result<Oid, Report> {
    let (table, view) = (context.table(name)?, context.view(name)?);
    let triggers = match (&table, &view) {
        (Some(table), _) => &table.triggers,
        (None, Some(view)) => &view.triggers,
        (None, None) => return Err(missing_relation(name)),
    };
    triggers.iter().find(|known| known.name == trigger).map(|it| it.oid).ok_or_else(|| {
        let message = format!("trigger \"{trigger}\" for table \"{}\" does not exist", name.last());
        Report::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

/// The policy of a name on a table.
fn policy_named(context: &DdlContext, policy: &str, name: &ObjectName) -> Result<Oid, Report> {
    let table = context.table(name)?.ok_or_else(|| missing_relation(name))?;
    let mut policies = context.state.policies_of(table.oid).into_iter();
    policies.find(|known| known.name == policy).map(|it| it.oid).ok_or_else(|| {
        let message = format!("policy \"{policy}\" for table \"{}\" does not exist", table.name);
        Report::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

fn of_table(context: &DdlContext, name: &ObjectName, constraint: &str) -> Result<Oid, Report> {
    let table = context.table(name)?.ok_or_else(|| missing_relation(name))?;
    let checks = table.checks.iter().map(|check| (&check.name, check.oid));
    let uniques = table.uniques.iter().map(|unique| (&unique.name, unique.oid));
    let keys = table.foreign_keys.iter().map(|key| (&key.name, key.oid));
    let found =
        checks.chain(uniques).chain(keys).find(|(name, _)| *name == constraint).map(|(_, oid)| oid);
    let not_null = not_null::named(&context.state, &table, constraint, context.settings.version);
    let found = found.or(not_null.map(|column| not_null::oid_of(&table, column)));

    let missing =
        || format!("constraint \"{constraint}\" for table \"{}\" does not exist", table.name);
    found.ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, missing()))
}

fn of_domain_named(
    context: &DdlContext,
    name: &ObjectName,
    constraint: &str,
) -> Result<Oid, Report> {
    let ty = context.existing_type(name)?;
    let check =
        ty.domain().and_then(|domain| domain.checks.iter().find(|check| check.name == constraint));
    let missing = || format!("constraint \"{constraint}\" for domain {} does not exist", ty.name);
    check.map(|check| check.oid).ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, missing()))
}

/// What is commented on; `None` where a comment is accepted and not kept.
fn target(
    context: &DdlContext,
    kind: ObjectType,
    name: &ObjectName,
) -> Result<Option<(Oid, i16)>, Report> {
    let whole = |oid: Oid| Ok(Some((oid, 0)));
    let wrong = |what: &str| {
        let bare = split_name(name).map(|(_, name)| name).unwrap_or_default();
        Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not {what}"))
    };
    match kind {
        ObjectType::Schema => {
            let name = split_name(name)?.1;
            let missing = || {
                Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{name}\" does not exist"),
                )
            };
            whole(lookup::schema_named(&context.state, &name).ok_or_else(missing)?)
        }
        ObjectType::Column => column(context, name).map(Some),
        ObjectType::Relation(kind) => {
            let Some(oid) = found(context, name)? else {
                return built_in_objects::relation(name)
                    .map(|oid| Some((oid, 0)))
                    .ok_or_else(|| missing_relation(name));
            };
            let (state, is) = (
                &context.state,
                |what: &str, there: bool| if there { whole(oid) } else { Err(wrong(what)) },
            );
            match kind {
                ObjectKind::Table => is(
                    "a table",
                    state.table(oid).is_some_and(|table| table.materialized.is_none()),
                ),
                ObjectKind::MaterializedView => is(
                    "a materialized view",
                    state.table(oid).is_some_and(|table| table.materialized.is_some()),
                ),
                ObjectKind::View => is("a view", state.view(oid).is_some()),
                ObjectKind::Sequence => is("a sequence", state.sequence(oid).is_some()),
                ObjectKind::Index => is(
                    "an index",
                    state.table(oid).is_none()
                        && state.view(oid).is_none()
                        && state.sequence(oid).is_none(),
                ),
            }
        }
        ObjectType::Type | ObjectType::Domain => match built_in_objects::own_type(name) {
            Some(own) if context.user_type(name)?.is_none() => whole(own),
            _ => whole(context.existing_type(name)?.oid),
        },
        ObjectType::Role => Ok(None),
        ObjectType::Collation => Err(Report::unsupported("COMMENT ON COLLATION")),
    }
}

fn found(context: &DdlContext, name: &ObjectName) -> Result<Option<Oid>, Report> {
    Ok(match context.named(name, CatalogState::relation_named)? {
        Some(oid) => Some(oid),
        None => key_constraint(context, name)?.map(|(_, oid)| oid),
    })
}

fn column(context: &DdlContext, name: &ObjectName) -> Result<(Oid, i16), Report> {
    let mut parts = name.0.clone();
    let column = parts.pop().filter(|_| !parts.is_empty());
    let column = column
        .ok_or_else(|| Report::new(SqlState::SYNTAX_ERROR, "column name must be qualified"))?;
    let column = split_name(&ObjectName(vec![column]))?.1;
    let relation = ObjectName(parts);
    let bare = split_name(&relation)?.1;
    let missing = || {
        let message = format!("column \"{column}\" of relation \"{bare}\" does not exist");
        Report::new(SqlState::UNDEFINED_COLUMN, message)
    };
    let Some(oid) = found(context, &relation)? else {
        if let Some(own) = built_in_objects::column(&relation, &column) {
            return Ok(own);
        }
        let ty = context.user_type(&relation)?.ok_or_else(|| missing_relation(&relation))?;
        let rows = ty.rows().ok_or_else(|| missing_relation(&relation))?;
        let (at, _) = rows.definition().named(&column).ok_or_else(missing)?;
        return Ok((row_type_oids(ty.oid).0, attnum(at)?));
    };
    if let Some(table) = context.state.table(oid) {
        return Ok((oid, table.column_named(&column).ok_or_else(missing)?.attnum));
    }
    if let Some(view) = context.state.view(oid) {
        let at =
            view.columns.iter().zip(1..).find(|((name, _), _)| *name == column).map(|(_, at)| at);
        return Ok((oid, at.ok_or_else(missing)?));
    }
    Err(Report::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("cannot set comment on relation \"{bare}\""),
    )
    .with_detail("This operation is not supported for this relation."))
}
