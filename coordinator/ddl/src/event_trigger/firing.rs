//! When event triggers fire, and what their functions learn of the statement.

use std::sync::Arc;

use catalog::objects::event_triggers::{EventTrigger, SchemaEvent};
use catalog::state::CatalogState;
use catalog::state::changed_objects::{Fate, changed_objects};
use common::error::Report;
use common::ids::Oid;
use executor::prepared::Prepared;
use executor::read_only::utility_command;
use executor::session::SessionState;
use executor::triggers::schema_events::{EventFiring, Rewritten, Subject};
use functions::context::CatalogLookup;
use syntax::statement::Statement;
use syntax::statement::role::RoleStatement;

use crate::routine::routines;

/// A schema change in a database that has event triggers.
pub(crate) struct Command {
    tag: String,
    before: Arc<CatalogState>,
    /// What names the objects that it drops.
    names: Arc<dyn CatalogLookup>,
    /// How many schema changes its transaction had before it.
    mark: usize,
}

/// Whether event triggers fire for a command tag. Objects of the whole cluster have none.
pub(super) fn fires_for(tag: &str) -> bool {
    let shared = [" ROLE", " DATABASE", " TABLESPACE", " EVENT TRIGGER", " SYSTEM"];
    !shared.iter().any(|kind| tag.ends_with(kind))
        && !matches!(tag, "REASSIGN OWNED" | "TRUNCATE TABLE")
}

impl Command {
    /// The tag of a statement, if an event trigger may fire for it.
    pub(crate) fn tag(
        session: &SessionState,
        prepared: &Prepared,
        tree: &Statement,
    ) -> Option<String> {
        session.state().event_triggers().next().filter(|_| !prepared.statement.is_own)?;
        let tag = match tree {
            Statement::Database(_) | Statement::EventTrigger(_) => None,
            Statement::Role(role) if matches!(**role, RoleStatement::GrantRole(_)) => None,
            Statement::Routine(statement) => routines::tag(statement).ok(),
            other => utility_command(other),
        };
        tag.filter(|tag| fires_for(tag))
    }

    /// Fires `ddl_command_start`.
    pub(crate) async fn start(session: &mut SessionState, tag: String) -> Result<Self, Report> {
        fire(
            session,
            EventFiring {
                event: SchemaEvent::CommandStart,
                tag: tag.clone(),
                subject: Subject::None,
            },
        )
        .await?;
        let (view, mark) =
            (session.view(), session.schema_changes.as_ref().map_or(0, |it| it.len()));
        Ok(Self {
            tag,
            before: Arc::clone(view.state()),
            names: session.catalog_lookup(&view),
            mark,
        })
    }

    /// Fires `sql_drop` if something was dropped, and then `ddl_command_end`.
    pub(crate) async fn end(self, session: &mut SessionState) -> Result<(), Report> {
        let own = session.schema_changes.as_ref().map(|changes| changes.since(self.mark));
        let changed = changed_objects(&self.before, &session.state(), own.as_deref());
        let (dropped, others): (Vec<_>, Vec<_>) =
            changed.into_iter().partition(|it| it.fate == Fate::Dropped);
        if !dropped.is_empty() {
            let subject = Subject::Dropped(dropped, self.names);
            fire(session, EventFiring { event: SchemaEvent::Drop, tag: self.tag.clone(), subject })
                .await?;
        }
        fire(
            session,
            EventFiring {
                event: SchemaEvent::CommandEnd,
                tag: self.tag,
                subject: Subject::Changed(others),
            },
        )
        .await
    }
}

/// Fires `table_rewrite`.
pub(crate) async fn before_rewrite(
    session: &mut SessionState,
    table: Oid,
    reason: Rewritten,
) -> Result<(), Report> {
    let firing = EventFiring {
        event: SchemaEvent::TableRewrite,
        tag: "ALTER TABLE".to_owned(),
        subject: Subject::Table(table, reason),
    };
    Box::pin(fire(session, firing)).await
}

/// Runs the functions of the triggers for an event, in the order of their names.
async fn fire(session: &mut SessionState, firing: EventFiring) -> Result<(), Report> {
    let fires = |trigger: &&Arc<EventTrigger>| {
        trigger.event == firing.event
            && (trigger.tags.is_empty() || trigger.tags.contains(&firing.tag))
            && trigger.firing.is_some_and(|it| it.applies(session.settings.is_replica()))
    };
    let mut triggers: Vec<_> = session.state().event_triggers().filter(fires).cloned().collect();
    if triggers.is_empty() || session.settings.show("event_triggers")? == "off" {
        return Ok(());
    }
    triggers.sort_by(|one, other| one.name.cmp(&other.name));
    let (firing, host) = (Arc::new(firing), Arc::clone(&session.hosts.routines));
    for trigger in triggers {
        host.fire_event(session, trigger.function, Arc::clone(&firing)).await?;
    }
    Ok(())
}
