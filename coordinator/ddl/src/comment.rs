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
use schema::built_in::lookup;
use schema::built_in::objects;
use schema::names::{folded, split_name};
use sqlparser::ast::{CommentObject, ObjectName, Statement};
use syntax::statement::object::ObjectStatement;

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::lookup::built_in_objects;
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{key_constraint, missing_relation};

pub(crate) async fn execute(
    session: &mut SessionState,
    tree: &Statement,
) -> Result<StatementResult, Report> {
    let Statement::Comment { object_type, object_name, comment, .. } = tree else {
        return Err(Report::internal("COMMENT without its statement"));
    };
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some((object, attnum)) = target(&context, *object_type, object_name)? else {
            return Ok(StatementResult::Command("COMMENT".into()));
        };
        if propose(session, context.state.version(), &[change(object, attnum, comment.as_deref())])
            .await?
            .is_some()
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

/// COMMENT ON what belongs to a table.
pub(crate) async fn on_part(
    session: &mut SessionState,
    statement: &ObjectStatement,
) -> Result<StatementResult, Report> {
    match statement {
        ObjectStatement::CommentOnTrigger { trigger, table, text } => {
            on_trigger(session, &folded(trigger), table, text.as_deref()).await
        }
        ObjectStatement::CommentOnPolicy { policy, table, text } => {
            on_policy(session, &folded(policy), table, text.as_deref()).await
        }
        ObjectStatement::CommentOnConstraint { constraint, of_domain, name, text } => {
            on_constraint(session, &folded(constraint), *of_domain, name, text.as_deref()).await
        }
        _ => Err(Report::internal("COMMENT without its statement")),
    }
}

/// COMMENT ON CONSTRAINT.
async fn on_constraint(
    session: &mut SessionState,
    constraint: &str,
    of_domain: bool,
    name: &ObjectName,
    text: Option<&str>,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let object = if of_domain {
            of_domain_named(&context, name, constraint)?
        } else {
            of_table(&context, name, constraint)?
        };
        let column = if objects::by_oid(&context.state, object).is_some() {
            objects::KEY_CONSTRAINT
        } else {
            0
        };
        if propose(session, context.state.version(), &[change(object, column, text)])
            .await?
            .is_some()
        {
            return Ok(StatementResult::Command("COMMENT".into()));
        }
    }
    Err(too_many_attempts())
}

/// COMMENT ON TRIGGER.
async fn on_trigger(
    session: &mut SessionState,
    trigger: &str,
    name: &ObjectName,
    text: Option<&str>,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (table, view) = (context.table(name)?, context.view(name)?);
        let triggers = match (&table, &view) {
            (Some(table), _) => &table.triggers,
            (None, Some(view)) => &view.triggers,
            (None, None) => return Err(missing_relation(name)),
        };
        let missing = || {
            let message = format!(
                "trigger \"{trigger}\" for table \"{}\" does not exist",
                split_name(name).map(|name| name.1).unwrap_or_default()
            );
            Report::new(SqlState::UNDEFINED_OBJECT, message)
        };
        let object = triggers.iter().find(|known| known.name == trigger).ok_or_else(missing)?.oid;
        if propose(session, context.state.version(), &[change(object, 0, text)]).await?.is_some() {
            return Ok(StatementResult::Command("COMMENT".into()));
        }
    }
    Err(too_many_attempts())
}

/// COMMENT ON POLICY.
async fn on_policy(
    session: &mut SessionState,
    policy: &str,
    name: &ObjectName,
    text: Option<&str>,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let table = context.table(name)?.ok_or_else(|| missing_relation(name))?;
        let missing = || {
            let message =
                format!("policy \"{policy}\" for table \"{}\" does not exist", table.name);
            Report::new(SqlState::UNDEFINED_OBJECT, message)
        };
        let object = context
            .state
            .policies_of(table.oid)
            .into_iter()
            .find(|known| known.name == policy)
            .ok_or_else(missing)?
            .oid;
        if propose(session, context.state.version(), &[change(object, 0, text)]).await?.is_some() {
            return Ok(StatementResult::Command("COMMENT".into()));
        }
    }
    Err(too_many_attempts())
}

fn of_table(context: &DdlContext, name: &ObjectName, constraint: &str) -> Result<Oid, Report> {
    let table = context.table(name)?.ok_or_else(|| missing_relation(name))?;
    let checks = table.checks.iter().map(|check| (&check.name, check.oid));
    let uniques = table.uniques.iter().map(|unique| (&unique.name, unique.oid));
    let keys = table.foreign_keys.iter().map(|key| (&key.name, key.oid));
    let found =
        checks.chain(uniques).chain(keys).find(|(name, _)| *name == constraint).map(|(_, oid)| oid);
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
    kind: CommentObject,
    name: &ObjectName,
) -> Result<Option<(Oid, i16)>, Report> {
    let whole = |oid: Oid| Ok(Some((oid, 0)));
    let wrong = |what: &str| {
        let bare = split_name(name).map(|(_, name)| name).unwrap_or_default();
        Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{bare}\" is not {what}"))
    };
    match kind {
        CommentObject::Schema => {
            let name = split_name(name)?.1;
            let missing = || {
                Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{name}\" does not exist"),
                )
            };
            whole(lookup::schema_named(&context.state, &name).ok_or_else(missing)?)
        }
        CommentObject::Column => column(context, name).map(Some),
        CommentObject::Table
        | CommentObject::View
        | CommentObject::MaterializedView
        | CommentObject::Sequence
        | CommentObject::Index => {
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
                CommentObject::Table => is(
                    "a table",
                    state.table(oid).is_some_and(|table| table.materialized.is_none()),
                ),
                CommentObject::MaterializedView => is(
                    "a materialized view",
                    state.table(oid).is_some_and(|table| table.materialized.is_some()),
                ),
                CommentObject::View => is("a view", state.view(oid).is_some()),
                CommentObject::Sequence => is("a sequence", state.sequence(oid).is_some()),
                _ => is(
                    "an index",
                    state.table(oid).is_none()
                        && state.view(oid).is_none()
                        && state.sequence(oid).is_none(),
                ),
            }
        }
        CommentObject::Type | CommentObject::Domain => match built_in_objects::own_type(name) {
            Some(own) if context.user_type(name)?.is_none() => whole(own),
            _ => whole(context.existing_type(name)?.oid),
        },
        CommentObject::Database | CommentObject::Role | CommentObject::User => Ok(None),
        other => Err(Report::unsupported(format!("COMMENT ON {other}"))),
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
