//! Utility statements: SET, SHOW, PREPARE, DISCARD, LISTEN and NOTIFY are run here; transaction
//! control, DDL, COPY and LOCK are passed on.

use std::sync::Arc;

use binder::expr::type_name::sql_type;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use compiler::bound::{BoundStatement, OutputColumn};
use executor::constraints::set_constraints::set_constraints;
use executor::copy::{copy_in, copy_out};
use executor::cursors::statements;
use executor::locks::lock_table;
use executor::prepared::Prepared;
use executor::result::{Rows, RowsTag, StatementResult};
use executor::session::SessionState;
use executor::session::prepared_statements::{
    PREPARED_MAX, PreparedStatement, prepared_with_values,
};
use executor::transaction_control;
use syntax::ast::{Query, TypeName};
use syntax::statement::Statement;
use syntax::statement::routine::RoutineStatement;
use syntax::statement::session::Discard;
use syntax::statement::setting::SettingChange;
use txn::pending_notifications::Listening;

/// The columns of a statement that returns the rows of another: EXECUTE and FETCH.
pub(crate) fn delegated_columns(
    session: &SessionState,
    prepared: &Prepared,
) -> Option<Arc<[OutputColumn]>> {
    if let BoundStatement::Utility(tree) = &prepared.bound.statement
        && let Statement::Execute(named) = tree.as_ref()
        && let Some(executed) = session.prepared.get(&named.name)
    {
        return Some(Arc::clone(executed.columns()));
    }
    session.cursors.get(statements::fetched(prepared)?).map(|cursor| Arc::clone(&cursor.columns))
}

/// Runs a utility statement.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let lasts = match tree {
        Statement::Prepare { .. } => Some("PREPARE"),
        Statement::Deallocate(_) => Some("DEALLOCATE"),
        Statement::Discard(_) => Some("DISCARD"),
        Statement::Listen(_) => Some("LISTEN"),
        Statement::Unlisten(_) => Some("UNLISTEN"),
        _ => None,
    };
    if let Some(command) = lasts {
        session.settings.roles().refuse_restricted(&format!("execute {command}"))?;
    }
    match tree {
        Statement::Set { is_local, change } => set(session, *is_local, change),
        Statement::Show(name) => show(session, prepared, name),
        Statement::SetConstraints { names, deferred } => {
            set_constraints(session, names, *deferred).await
        }
        Statement::Transaction(statement) => transaction_control::execute(session, statement).await,
        Statement::Discard(what) => discard(session, *what).await,
        Statement::Prepare { name, types, query } => prepare(session, prepared, name, types, query),
        Statement::Execute(named) => {
            let (prepared, values) = prepared_with_values(session, named)?;
            Arc::clone(&session.hosts.statements).execute(session, &prepared, values).await
        }
        Statement::Deallocate(name) => deallocate(session, name.as_deref()),
        Statement::Copy(copy) if copy.is_from => {
            Ok(StatementResult::CopyIn(Box::new(copy_in::begin(session, copy).await?)))
        }
        Statement::Copy(copy) => {
            Ok(StatementResult::CopyOut(Box::new(copy_out::begin(session, prepared, copy).await?)))
        }
        Statement::Lock(lock) => lock_table::execute(session, prepared, lock).await,
        Statement::Listen(channel) => {
            session.coordinator.become_known().await?;
            session.notifications.listen(Listening::To(channel.clone()));
            end_notification(session, "LISTEN").await
        }
        Statement::Unlisten(channel) => {
            session
                .notifications
                .listen(channel.clone().map_or(Listening::ToNothing, Listening::NoMore));
            end_notification(session, "UNLISTEN").await
        }
        Statement::Notify { channel, payload } => {
            session.notifications.notify(channel, payload)?;
            end_notification(session, "NOTIFY").await
        }
        Statement::Routine(RoutineStatement::Do { language, body }) => {
            Box::pin(routines::inline::execute(session, prepared, language, body)).await
        }
        Statement::Unsupported(words) => Err(Report::unsupported(words)),
        _ => ddl::execute(session, prepared, tree, parameters).await,
    }
}

/// DISCARD.
async fn discard(session: &mut SessionState, what: Discard) -> Result<StatementResult, Report> {
    match what {
        Discard::Temporary => ddl::discard_temporary(session).await?,
        Discard::Plans => {}
        Discard::Sequences => session.sequences.discard(),
        Discard::All => {
            if session.transaction.is_begun() {
                let message = "DISCARD ALL cannot run inside a transaction block";
                return Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
            }
            session.locks.call("pg_advisory_unlock_all", &[], session.lock_wait()).await?;
            session.notifications.listen(Listening::ToNothing);
            session.end_notifications_alone().await?;
            ddl::discard_temporary(session).await?;
            session.sequences.discard();
            session.prepared.clear();
            session.cursors.close_all();
            session.settings.reset_all();
            session.set_session_authorization(false, None)?;
        }
    }
    Ok(StatementResult::Command(what.tag().to_owned()))
}

/// Ends LISTEN, UNLISTEN or NOTIFY.
async fn end_notification(
    session: &mut SessionState,
    tag: &str,
) -> Result<StatementResult, Report> {
    session.end_notifications_alone().await?;
    Ok(StatementResult::Command(tag.to_owned()))
}

/// SET and RESET.
fn set(
    session: &mut SessionState,
    is_local: bool,
    change: &SettingChange,
) -> Result<StatementResult, Report> {
    match (change, change.assigned()) {
        _ if warned_of_local(session, is_local) => {}
        (_, Some((name, text))) => assign(session, is_local, name, text.as_deref())?,
        (SettingChange::FromCurrent(name), _) => {
            let text = session.show(name)?;
            assign(session, is_local, name, Some(&text))?;
        }
        _ => session.change_settings(false, |settings| {
            settings.reset_all();
            Ok(())
        })?,
    }
    let resets = matches!(change, SettingChange::Reset(_) | SettingChange::ResetAll);
    Ok(StatementResult::Command(if resets { "RESET" } else { "SET" }.into()))
}

/// Gives a setting a value; `None` is its default.
fn assign(
    session: &mut SessionState,
    local: bool,
    name: &str,
    text: Option<&str>,
) -> Result<(), Report> {
    if let Some(done) = session.set_roles_by_name(local, name, text) {
        return done;
    }
    let Some(text) = text else {
        return session.change_settings(local, |settings| settings.reset(name));
    };
    match transaction_control::set_mode_by_name(session, name, text) {
        Some(result) => result,
        None => session.change_settings(local, |settings| settings.set(name, text)),
    }
}

/// Whether SET LOCAL has no transaction that it could be local to.
fn warned_of_local(session: &mut SessionState, local: bool) -> bool {
    let is_outside = local && !session.transaction.is_begun();
    if is_outside {
        session.notices.push(Report::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "SET LOCAL can only be used in transaction blocks",
        ));
    }
    is_outside
}

fn show(
    session: &SessionState,
    prepared: &Arc<Prepared>,
    name: &str,
) -> Result<StatementResult, Report> {
    let rows = match name {
        "all" => {
            let row = |(name, value, description): (&str, String, &str)| {
                vec![
                    Datum::Text(name.to_owned()),
                    Datum::Text(value),
                    Datum::Text(description.to_owned()),
                ]
            };
            session.shown_settings().all().map(row).collect()
        }
        name => vec![vec![Datum::Text(session.show(name)?)]],
    };
    Ok(StatementResult::Rows {
        columns: Arc::clone(prepared.columns()),
        rows: Rows::Values(rows),
        tag: RowsTag::Fixed("SHOW".into()),
    })
}

fn prepare(
    session: &mut SessionState,
    outer: &Prepared,
    name: &str,
    types: &[TypeName],
    query: &Query,
) -> Result<StatementResult, Report> {
    if session.prepared.contains(name) {
        return Err(Report::new(
            SqlState::DUPLICATE_PREPARED_STATEMENT,
            format!("prepared statement \"{name}\" already exists"),
        ));
    }
    if session.prepared.count() >= PREPARED_MAX {
        return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many prepared statements"));
    }
    let settings = session.expression_settings();
    // A modifier counts for nothing, but for that of a domain.
    let bare = |ty: SqlType| Some(if ty.alias.is_some() { ty } else { ty.without_typmod() });
    let declared: Result<Vec<_>, Report> = types
        .iter()
        .map(|t| sql_type(t, &settings).map(bare).map_err(|e| t.span.locate(e)))
        .collect();
    let parsed = outer.statement.with_statement(Statement::Query(Box::new(query.clone())));
    let bound = session.prepare(&parsed, declared?)?;
    let created_micros = settings.statement_micros;
    session.prepared.insert(
        name.to_owned(),
        PreparedStatement { prepared: bound, created_micros, from_sql: true },
    );
    Ok(StatementResult::Command("PREPARE".into()))
}

fn deallocate(session: &mut SessionState, name: Option<&str>) -> Result<StatementResult, Report> {
    let Some(name) = name else {
        session.prepared.clear();
        return Ok(StatementResult::Command("DEALLOCATE ALL".into()));
    };
    match session.prepared.remove(name) {
        true => Ok(StatementResult::Command("DEALLOCATE".into())),
        false => Err(Report::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )),
    }
}
