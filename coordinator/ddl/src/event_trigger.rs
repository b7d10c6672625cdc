//! CREATE, ALTER and DROP EVENT TRIGGER. `firing` runs them around a schema change.

mod firing;

use std::sync::Arc;

use catalog::objects::event_triggers::{EventTrigger, SchemaEvent};
use catalog::objects::roles::ObjectPrivileges;
use catalog::objects::routines::RoutineType;
use catalog::objects::triggers::TriggerFiring;
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use syntax::ast::ObjectName;
use syntax::clause::role_name::RoleName;
use syntax::statement::event_trigger::{EventTriggerChange, EventTriggerStatement};
use syntax::statement::routine::{RoutineName, RoutineWord};

pub(crate) use self::firing::{Command, before_rewrite};
use crate::change::ids::Ids;
use crate::change::proposal::propose_now;
use crate::comment;
use crate::lookup::context::DdlContext;
use crate::lookup::signatures::find_routine;
use crate::trigger::firing_of;

pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &EventTriggerStatement,
) -> Result<StatementResult, Report> {
    if !session.is_superuser() {
        let report = Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "permission denied to change event triggers",
        );
        return Err(
            report.with_hint("Must be superuser to create, alter or drop an event trigger.")
        );
    }
    let mut changes = Vec::new();
    match statement {
        EventTriggerStatement::Create { name, event, tags, function } => {
            changes = create(session, name, (event, tags), function).await?
        }
        EventTriggerStatement::Alter { name, change } => {
            changes.push(alter(session, name, change)?)
        }
        EventTriggerStatement::Drop { if_exists, names } => {
            for name in names {
                match named(session, name) {
                    Ok(trigger) => changes.push(Change::DropEventTrigger(trigger.oid)),
                    Err(missing) if *if_exists => session.notices.push(Report::new(
                        SqlState::SUCCESSFUL_COMPLETION,
                        format!("{}, skipping", missing.message),
                    )),
                    Err(missing) => return Err(missing),
                }
            }
        }
    }
    if !changes.is_empty() {
        propose_now(session, &changes).await?;
    }
    Ok(StatementResult::Command(statement.tag().to_owned()))
}

fn named(session: &SessionState, name: &str) -> Result<Arc<EventTrigger>, Report> {
    let found = session.state().event_triggers().find(|trigger| trigger.name == name).cloned();
    found.ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_OBJECT, format!("event trigger \"{name}\" does not exist"))
    })
}

fn refuse_taken(session: &SessionState, name: &str) -> Result<(), Report> {
    let taken = |_| {
        Err(Report::new(
            SqlState::DUPLICATE_OBJECT,
            format!("event trigger \"{name}\" already exists"),
        ))
    };
    named(session, name).map_or(Ok(()), taken)
}

async fn create(
    session: &SessionState,
    name: &str,
    (event, tags): (&str, &[String]),
    function: &ObjectName,
) -> Result<Vec<Change>, Report> {
    let event = SchemaEvent::named(event).ok_or_else(|| match event {
        "login" => Report::unsupported("an event trigger on login"),
        _ => Report::new(SqlState::SYNTAX_ERROR, format!("unrecognized event name \"{event}\"")),
    })?;
    let tags = tags.iter().map(|tag| checked_tag(tag)).collect::<Result<_, _>>()?;
    refuse_taken(session, name)?;
    let (context, wanted) = (
        DdlContext::of(session),
        RoutineName { name: function.clone(), arguments: Some(Vec::new()) },
    );
    let function = find_routine(&context, RoutineWord::Function, &wanted)?;
    if function.result != RoutineType::Pseudo("event_trigger".to_owned()) {
        let message = format!("function {} must return type event_trigger", function.name);
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let (oid, database) = (Ids::take(session, 1).await?.oid()?, context.state.own_database());
    let trigger = EventTrigger {
        oid,
        database,
        name: name.to_owned(),
        event,
        tags,
        function: function.oid,
        firing: Some(TriggerFiring::Origin),
    };
    let owner = RoleChange::PutPrivileges(ObjectPrivileges::of_owner(oid, session.role()));
    Ok(vec![Change::PutEventTrigger(trigger), owner.into()])
}

fn checked_tag(written: &str) -> Result<String, Report> {
    let tag = written.to_ascii_uppercase();
    let verbs = [
        "CREATE ",
        "ALTER ",
        "DROP ",
        "COMMENT",
        "GRANT",
        "REVOKE",
        "REFRESH ",
        "REINDEX",
        "SELECT INTO",
        "SECURITY LABEL",
        "IMPORT ",
    ];
    if !verbs.iter().any(|verb| tag.starts_with(verb)) {
        let message =
            format!("filter value \"{written}\" not recognized for filter variable \"tag\"");
        return Err(Report::new(SqlState::SYNTAX_ERROR, message));
    }
    match firing::fires_for(&tag) {
        true => Ok(tag),
        false => Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("event triggers are not supported for {written}"),
        )),
    }
}

fn alter(
    session: &SessionState,
    name: &str,
    change: &EventTriggerChange,
) -> Result<Change, Report> {
    let mut trigger = EventTrigger::clone(&*named(session, name)?);
    match change {
        EventTriggerChange::State(state) => trigger.firing = firing_of(*state),
        EventTriggerChange::Rename(to) => {
            refuse_taken(session, to).map(|()| trigger.name.clone_from(to))?
        }
        EventTriggerChange::Comment(text) => {
            return Ok(comment::change(trigger.oid, 0, text.as_deref()));
        }
        EventTriggerChange::Owner(to) => {
            let state = session.state();
            let owner = match to {
                RoleName::Named(name) => state.role_named(name).map(|role| role.oid),
                RoleName::Current => Some(session.role()),
                RoleName::Session => Some(session.settings.roles().session().oid),
                RoleName::Public => None,
            };
            let owner = owner.filter(|owner| state.is_superuser(*owner)).ok_or_else(|| {
                let message =
                    format!("permission denied to change owner of event trigger \"{name}\"");
                Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                    .with_hint("The owner of an event trigger must be a superuser.")
            })?;
            return Ok(
                RoleChange::PutPrivileges(ObjectPrivileges::of_owner(trigger.oid, owner)).into()
            );
        }
    }
    Ok(Change::PutEventTrigger(trigger))
}
