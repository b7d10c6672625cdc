//! CREATE, ALTER and DROP TRIGGER. A trigger is part of its table's definition, so a write that was
//! planned without it is refused.

use std::collections::BTreeSet;

use binder::Binder;
use catalog::objects::routines::RoutineType;
use catalog::objects::triggers::{
    ConstraintTiming, SEARCH_TRIGGERS, Trigger, TriggerEvents, TriggerFiring,
};
use catalog::objects::{Table, View};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::result::StatementResult;
use executor::session::SessionState;
use functions::context::ParameterTypes;
use syntax::ast::{Expr, Kind, ObjectName, visit};
use syntax::statement::routine::{RoutineName, RoutineWord};
use syntax::statement::trigger::{CreateTrigger, TriggerEvent, TriggerStatement, TriggerTiming};
use syntax::table::action::{TriggerChoice, TriggerState};

use crate::change::ids::Ids;
use crate::change::proposal::{
    ATTEMPTS_MAX, propose, redefine, too_many_attempts, with_next_epochs,
};
use crate::change::table_locks::locked;
use crate::definition::partition_triggers;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{missing_relation, skipped_relation};
use crate::lookup::signatures::find_routine;
use crate::lookup::support_functions::may_call;

/// Runs one.
pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &TriggerStatement,
) -> Result<StatementResult, Report> {
    let (tag, table, if_exists) = match statement {
        TriggerStatement::Create(create) => ("CREATE TRIGGER", &create.table, false),
        TriggerStatement::Drop { table, if_exists, .. } => ("DROP TRIGGER", table, *if_exists),
        TriggerStatement::Rename { table, .. } => ("ALTER TRIGGER", table, false),
    };
    let done = || Ok(StatementResult::Command(tag.to_owned()));
    let context = DdlContext::of(session);
    let Some(found) = context.table(table)? else {
        if context.view(table)?.is_some() {
            return of_view(session, table, statement).await.and_then(|()| done());
        }
        if if_exists {
            session.notices.push(skipped_relation(table));
            return done();
        }
        return Err(missing_relation(table));
    };
    for _ in 0..ATTEMPTS_MAX {
        let old = locked(session, found.oid).await?;
        let context = DdlContext::of(session);
        let mut table = Table::clone(&old);
        let mut triggers = std::mem::take(&mut table.triggers);
        let columns = table
            .visible_columns()
            .map(|column| (column.name.clone(), column.attnum, column.ty))
            .collect();
        let owner = Owner { oid: table.oid, name: table.name.clone(), columns, is_view: false };
        if !change(session, &context, &owner, &mut triggers, statement).await? {
            return done();
        }
        table.triggers = triggers;
        if table.is_declaratively_partitioned()
            && table
                .triggers
                .iter()
                .any(|trigger| trigger.is_row && trigger.has_transition_tables())
        {
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("\"{}\" is a partitioned table", table.name),
            )
            .with_detail(
                "ROW triggers with transition tables are not supported on partitioned tables.",
            ));
        }
        let epochs = with_next_epochs(&context.state, &old)?;
        if propose(
            session,
            context.state.version(),
            &[Change::AlterTable(table), Change::PutPartitionMap(epochs)],
        )
        .await?
        .is_some()
        {
            if old.is_declaratively_partitioned() {
                let created = match statement {
                    TriggerStatement::Create(create) => Some(create.name.name.as_str()),
                    _ => None,
                };
                partition_triggers::spread(session, old.oid, created).await?;
            }
            return done();
        }
    }
    Err(too_many_attempts())
}

/// ENABLE and DISABLE TRIGGER. ALL includes foreign keys and deferrable keys, which are triggers in
/// PostgreSQL.
pub(crate) async fn switch(
    session: &mut SessionState,
    oid: Oid,
    which: &TriggerChoice,
    state: TriggerState,
) -> Result<(), Report> {
    let is_enabled = state != TriggerState::Disabled;
    let firing = firing_of(state).unwrap_or_default();
    if *which == TriggerChoice::All {
        switch_foreign_keys(session, oid, !is_enabled).await?;
    }
    redefine(session, oid, |table, _| {
        let named = if let TriggerChoice::Named(name) = which {
            Some(position_of(&table.name, &table.triggers, &name.name)?)
        } else {
            None
        };
        for (at, trigger) in table.triggers.iter_mut().enumerate() {
            let is_exclusion = table
                .uniques
                .iter()
                .any(|unique| unique.oid == trigger.oid && unique.is_exclusion());
            if !is_exclusion
                && named.map_or(*which == TriggerChoice::All || !trigger.is_of_key(), |named| {
                    named == at
                })
            {
                (trigger.is_enabled, trigger.firing) = (is_enabled, firing);
            }
        }
        Ok(Vec::new())
    })
    .await
}

/// Turns off, or on again, what foreign keys demand of changes to one table. Only a superuser may
/// suspend a constraint.
async fn switch_foreign_keys(
    session: &mut SessionState,
    oid: Oid,
    is_disabled: bool,
) -> Result<(), Report> {
    let state = session.state();
    let Some(table) = state.table(oid) else { return Ok(()) };
    let mut concerned: BTreeSet<Oid> = state.referencing(oid).map(|child| child.oid).collect();
    concerned.extend((!table.foreign_keys.is_empty()).then_some(oid));
    let has_constraints = !concerned.is_empty() || table.triggers.iter().any(Trigger::is_of_key);
    if has_constraints && !state.is_superuser(session.role()) {
        let message = format!("permission denied: table \"{}\" has system triggers", table.name);
        return Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    for child in concerned {
        locked(session, child).await?;
        redefine(session, child, |child, _| {
            for key in &mut child.foreign_keys {
                if child.oid == oid {
                    key.is_check_disabled = is_disabled;
                }
                if key.referenced == oid {
                    key.is_action_disabled = is_disabled;
                }
            }
            Ok(Vec::new())
        })
        .await?;
    }
    Ok(())
}

/// The same for a view.
async fn of_view(
    session: &mut SessionState,
    name: &ObjectName,
    statement: &TriggerStatement,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(found) = context.view(name)? else { return Err(missing_relation(name)) };
        let mut view = View::clone(&found);
        let mut triggers = std::mem::take(&mut view.triggers);
        let columns = view
            .columns
            .iter()
            .zip(1..)
            .map(|((name, ty), attnum)| (name.clone(), attnum, *ty))
            .collect();
        let owner = Owner { oid: view.oid, name: view.name.clone(), columns, is_view: true };
        if !change(session, &context, &owner, &mut triggers, statement).await? {
            return Ok(());
        }
        view.triggers = triggers;
        if propose(session, context.state.version(), &[Change::PutView(view)]).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// What triggers belong to.
struct Owner {
    oid: Oid,
    name: String,
    columns: Vec<(String, i16, SqlType)>,
    is_view: bool,
}

impl Owner {
    /// A condition as the catalog keeps it.
    fn stored_condition(
        &self,
        condition: &Expr,
        session: &SessionState,
        context: &DdlContext,
    ) -> Result<Stored, Report> {
        let columns: Vec<_> =
            self.columns.iter().map(|(name, _, ty)| (name.clone(), *ty, None)).collect();
        let (catalog, parameters) = (session.view(), ParameterTypes::default());
        let binder =
            Binder::new(catalog.as_ref(), &context.settings, &parameters).in_trigger(self.oid);
        binder.to_store(condition, &compiler::trigger_rows(&columns), Some(Scalar::Bool.into()))
    }
}

/// Changes the triggers of a relation; whether there is something to do.
async fn change(
    session: &mut SessionState,
    context: &DdlContext,
    owner: &Owner,
    triggers: &mut Vec<Trigger>,
    statement: &TriggerStatement,
) -> Result<bool, Report> {
    match statement {
        TriggerStatement::Create(create) => add(session, context, owner, triggers, create).await?,
        TriggerStatement::Drop { if_exists, name, .. } => {
            match position_of(&owner.name, triggers, &name.name) {
                Ok(at) if triggers[at].parent.is_some() => {
                    let message = format!(
                        "cannot drop trigger {name} on table {} because a trigger of its \
                         partitioned table requires it",
                        owner.name
                    );
                    return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
                }
                Ok(at) => drop(triggers.remove(at)),
                Err(_) if *if_exists => {
                    let message = format!(
                        "trigger \"{}\" for relation \"{}\" does not exist, skipping",
                        name.name.clone(),
                        owner.name
                    );
                    session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
        TriggerStatement::Rename { name, to, .. } => {
            let at = position_of(&owner.name, triggers, &name.name)?;
            refuse_taken(owner, triggers, &to.name)?;
            triggers[at].name = to.name.clone();
        }
    }
    // They fire in the order of their names.
    triggers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(true)
}

fn position_of(owner: &str, triggers: &[Trigger], name: &str) -> Result<usize, Report> {
    let missing = || {
        Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("trigger \"{name}\" for table \"{owner}\" does not exist"),
        )
    };
    triggers.iter().position(|trigger| trigger.name == name).ok_or_else(missing)
}

fn refuse_taken(owner: &Owner, triggers: &[Trigger], name: &str) -> Result<(), Report> {
    if position_of(&owner.name, triggers, name).is_err() {
        return Ok(());
    }
    Err(Report::new(
        SqlState::DUPLICATE_OBJECT,
        format!("trigger \"{name}\" for relation \"{}\" already exists", owner.name),
    ))
}

async fn add(
    session: &SessionState,
    context: &DdlContext,
    owner: &Owner,
    triggers: &mut Vec<Trigger>,
    create: &CreateTrigger,
) -> Result<(), Report> {
    let mut events = TriggerEvents::default();
    if create.or_replace && create.constraint.is_some() {
        return Err(Report::unsupported("CREATE OR REPLACE CONSTRAINT TRIGGER"));
    }
    for event in &create.events {
        let is_named = match event {
            TriggerEvent::Insert => std::mem::replace(&mut events.insert, true),
            TriggerEvent::Delete => std::mem::replace(&mut events.delete, true),
            TriggerEvent::Truncate => std::mem::replace(&mut events.truncate, true),
            TriggerEvent::Update(_) => std::mem::replace(&mut events.update, true),
        };
        if is_named {
            return Err(Report::new(SqlState::SYNTAX_ERROR, "duplicate trigger events specified"));
        }
    }
    refuse_timing(owner, create, events)?;
    if let Some(name) = &create.referenced {
        context
            .named(name, catalog::state::CatalogState::relation_named)?
            .ok_or_else(|| context.missing(name))?;
    }
    let names_columns =
        |event: &TriggerEvent| matches!(event, TriggerEvent::Update(of) if !of.is_empty());
    let (old_table, new_table) =
        transition_names(create, events, create.events.iter().any(names_columns))?;
    let columns = update_columns(owner, create)?;
    refuse_condition(create, events)?;
    let function = function_of(context, &create.function)?;
    let name = create.name.name.clone();
    let oid = match position_of(&owner.name, triggers, &name) {
        Ok(at) if create.or_replace => replaced(owner, &triggers.remove(at))?,
        _ => {
            refuse_taken(owner, triggers, &name)?;
            Ids::take(session, 1).await?.oid()?
        }
    };
    let condition = create.condition.as_ref();
    triggers.push(Trigger {
        oid,
        name,
        is_before: create.timing == TriggerTiming::Before,
        is_row: create.is_row,
        events,
        columns,
        condition: condition.map(|it| owner.stored_condition(it, session, context)).transpose()?,
        function,
        arguments: create.arguments.clone(),
        is_enabled: true,
        firing: TriggerFiring::Origin,
        is_instead: create.timing == TriggerTiming::InsteadOf,
        old_table,
        new_table,
        parent: None,
        author: (condition.is_some() && !session.is_superuser()).then(|| session.role()),
        constraint: create.constraint.map(|(is_deferrable, initially_deferred)| ConstraintTiming {
            is_deferrable,
            initially_deferred,
        }),
    });
    Ok(())
}

/// The oid of a trigger that OR REPLACE may replace.
fn replaced(owner: &Owner, old: &Trigger) -> Result<Oid, Report> {
    let kind = match (old.constraint, old.parent) {
        (_, Some(_)) => "an internal or a child trigger",
        (Some(_), None) => "a constraint trigger",
        (None, None) => return Ok(old.oid),
    };
    let message = format!("trigger \"{}\" for relation \"{}\" is {kind}", old.name, owner.name);
    Err(Report::new(SqlState::DUPLICATE_OBJECT, message))
}

/// The attribute numbers of the columns in UPDATE OF.
fn update_columns(owner: &Owner, create: &CreateTrigger) -> Result<Vec<i16>, Report> {
    let mut columns = Vec::new();
    for column in create
        .events
        .iter()
        .flat_map(|event| if let TriggerEvent::Update(of) = event { of.as_slice() } else { &[] })
    {
        let column = column.name.clone();
        let message =
            || format!("column \"{column}\" of relation \"{}\" does not exist", owner.name);
        let (_, attnum, _) = owner
            .columns
            .iter()
            .find(|(name, ..)| *name == column)
            .ok_or_else(|| Report::new(SqlState::UNDEFINED_COLUMN, message()))?;
        if columns.contains(attnum) {
            return Err(Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{column}\" specified more than once"),
            ));
        }
        columns.push(*attnum);
    }
    Ok(columns)
}

/// Refuses what tables or views do not have.
fn refuse_timing(
    owner: &Owner,
    create: &CreateTrigger,
    events: TriggerEvents,
) -> Result<(), Report> {
    let wrong = |what: &str, detail: &str| {
        Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is a {what}", owner.name))
            .with_detail(detail))
    };
    let is_instead = create.timing == TriggerTiming::InsteadOf;
    if owner.is_view && create.is_row && !is_instead {
        return wrong("view", "Views cannot have row-level BEFORE or AFTER triggers.");
    }
    if owner.is_view && events.truncate {
        return wrong("view", "Views cannot have TRUNCATE triggers.");
    }
    if !owner.is_view && is_instead {
        return wrong("table", "Tables cannot have INSTEAD OF triggers.");
    }
    if create.is_row && events.truncate {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "TRUNCATE FOR EACH ROW triggers are not supported",
        ));
    }
    let names_columns = create
        .events
        .iter()
        .any(|event| matches!(event, TriggerEvent::Update(of) if !of.is_empty()));
    let refused = match (is_instead, create.is_row, create.condition.is_some(), names_columns) {
        (true, false, ..) => "INSTEAD OF triggers must be FOR EACH ROW",
        (true, _, true, _) => "INSTEAD OF triggers cannot have WHEN conditions",
        (true, _, _, true) => "INSTEAD OF triggers cannot have column lists",
        _ => return Ok(()),
    };
    Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, refused))
}

/// The names of OLD TABLE and NEW TABLE.
fn transition_names(
    create: &CreateTrigger,
    events: TriggerEvents,
    names_columns: bool,
) -> Result<(Option<String>, Option<String>), Report> {
    let (mut old, mut new) = (None, None);
    let unsupported = |message: &str| Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    let wrong = |message: &str| Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    for transition in &create.referencing {
        if !transition.is_table {
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "ROW variable naming in the REFERENCING clause is not supported",
            )
            .with_hint("Use OLD TABLE or NEW TABLE for naming transition tables."));
        }
        if create.timing != TriggerTiming::After {
            return wrong("transition table name can only be specified for an AFTER trigger");
        }
        if events.truncate {
            return unsupported("TRUNCATE triggers with transition tables are not supported");
        }
        if create.events.len() > 1 {
            return unsupported(
                "transition tables cannot be specified for triggers with more than one event",
            );
        }
        if names_columns {
            return unsupported(
                "transition tables cannot be specified for triggers with column lists",
            );
        }
        let (slot, fits, events, word) = match transition.is_new {
            true => (&mut new, events.insert || events.update, "an INSERT or UPDATE", "NEW"),
            false => (&mut old, events.delete || events.update, "a DELETE or UPDATE", "OLD"),
        };
        if !fits {
            return wrong(&format!("{word} TABLE can only be specified for {events} trigger"));
        }
        if slot.replace(transition.name.name.clone()).is_some() {
            return wrong(&format!("{word} TABLE cannot be specified multiple times"));
        }
    }
    match old.is_some() && old == new {
        true => wrong("OLD TABLE name and NEW TABLE name cannot be the same"),
        false => Ok((old, new)),
    }
}

/// Refuses a condition over rows that there are not.
fn refuse_condition(create: &CreateTrigger, events: TriggerEvents) -> Result<(), Report> {
    let names =
        |row: &str| create.condition.as_ref().is_some_and(|condition| names_row(condition, row));
    let message = match (create.is_row, names("old"), names("new")) {
        (false, true, _) | (false, _, true) => {
            "statement trigger's WHEN condition cannot reference column values"
        }
        (true, true, _) if events.insert => {
            "INSERT trigger's WHEN condition cannot reference OLD values"
        }
        (true, _, true) if events.delete => {
            "DELETE trigger's WHEN condition cannot reference NEW values"
        }
        _ => return Ok(()),
    };
    Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message))
}

/// Whether a condition looks at `old` or `new`, or a column of it.
fn names_row(condition: &Expr, row: &str) -> bool {
    visit::any(
        condition,
        |part| matches!(&part.kind, Kind::Column(name) | Kind::Star(name) if name.0.first().is_some_and(|first| first.name == row)),
    )
}

fn function_of(context: &DdlContext, name: &ObjectName) -> Result<Oid, Report> {
    let wanted = RoutineName { name: name.clone(), arguments: Some(Vec::new()) };
    let (schema, bare) = schema::names::split_name(name)?;
    let built_in = SEARCH_TRIGGERS.iter().find(|known| {
        known.1 == bare && schema.as_ref().is_none_or(|schema| schema == "pg_catalog")
    });
    let found = match (find_routine(context, RoutineWord::Function, &wanted), built_in) {
        (Err(_), Some((oid, _))) => return Ok(*oid),
        (found, _) => found?,
    };
    if found.result != RoutineType::Pseudo("trigger".to_owned()) {
        let message = format!("function {} must return type trigger", found.name);
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    may_call(context, found.oid, name)?;
    Ok(found.oid)
}

/// When something fires after ENABLE; `None` after DISABLE.
pub(crate) fn firing_of(state: TriggerState) -> Option<TriggerFiring> {
    match state {
        TriggerState::Disabled => None,
        TriggerState::Enabled => Some(TriggerFiring::Origin),
        TriggerState::Replica => Some(TriggerFiring::Replica),
        TriggerState::Always => Some(TriggerFiring::Always),
    }
}
