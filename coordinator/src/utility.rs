//! Utility statements: SET, SHOW, PREPARE, DISCARD, LISTEN and NOTIFY are run here; transaction
//! control, DDL, COPY and LOCK are passed on.

use std::sync::Arc;

use binder::bound::{BoundStatement, OutputColumn};
use binder::expr::type_name::sql_type;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::copy::{copy_in, copy_out};
use executor::cursors::statements;
use executor::locks::lock_table;
use executor::prepared::Prepared;
use executor::result::{Rows, RowsTag, StatementResult};
use executor::session::SessionState;
use executor::session::prepared_statements::{
    PREPARED_MAX, PreparedStatement, prepared_name, prepared_with_values,
};
use executor::session::set_statement::{assigned_text, setting_name, shown_name, value_text};
use executor::transaction_control;
use schema::names::folded;
use sqlparser::ast::{
    ContextModifier, DiscardObject, Ident, Reset, Set, SetSessionAuthorizationParamKind, Statement,
};
use txn::pending_notifications::Listening;

/// What is kept of a longer identifier.
const IDENTIFIER_BYTES_MAX: usize = 63;

/// The columns of a statement that returns the rows of another: EXECUTE and FETCH.
pub(crate) fn delegated_columns(
    session: &SessionState,
    prepared: &Prepared,
) -> Option<Arc<[OutputColumn]>> {
    if let BoundStatement::Utility(tree) = &prepared.bound.statement
        && let Statement::Execute { name: Some(name), .. } = tree.as_ref()
        && let Some(executed) = session.prepared.get(&prepared_name(name))
    {
        return Some(Arc::clone(executed.columns()));
    }
    statements::fetched(session, prepared).map(|cursor| Arc::clone(&cursor.columns))
}

/// Runs a utility statement.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if let Some(result) = Box::pin(ddl::execute(session, prepared, tree, parameters)).await? {
        return Ok(result);
    }
    let done = |tag: &str| Ok(StatementResult::Command(tag.to_owned()));
    let lasts = match tree {
        Statement::Prepare { .. } => Some("PREPARE"),
        Statement::Deallocate { .. } => Some("DEALLOCATE"),
        Statement::Discard { .. } => Some("DISCARD"),
        Statement::LISTEN { .. } => Some("LISTEN"),
        Statement::UNLISTEN { .. } => Some("UNLISTEN"),
        _ => None,
    };
    if let Some(command) = lasts {
        session.settings.roles().refuse_restricted(&format!("execute {command}"))?;
    }
    match tree {
        Statement::Set(set) => apply_set(session, prepared, set),
        Statement::Reset(reset) => {
            match &reset.reset {
                Reset::ALL => session.change_settings(false, |settings| {
                    settings.reset_all();
                    Ok(())
                })?,
                Reset::SessionAuthorization => session.set_session_authorization(false, None)?,
                Reset::ConfigurationParameter(name) => {
                    let name = setting_name(name);
                    match session.set_roles_by_name(false, &name, None) {
                        Some(done) => done?,
                        None => session.change_settings(false, |settings| settings.reset(&name))?,
                    }
                }
            }
            done("RESET")
        }
        Statement::ShowVariable { variable } => show(session, prepared, variable),
        Statement::Discard { object_type } => discard(session, *object_type).await,
        Statement::Prepare { name, data_types, statement } => {
            prepare(session, prepared, name, data_types, statement)
        }
        Statement::Execute { name: Some(name), parameters, .. } => {
            let (prepared, values) = prepared_with_values(session, name, parameters)?;
            Arc::clone(&session.hosts.statements).execute(session, &prepared, values).await
        }
        Statement::Deallocate { name, .. } => deallocate(session, name),
        Statement::Copy { to: false, .. } => {
            Ok(StatementResult::CopyIn(Box::new(copy_in::begin(session, prepared, tree)?)))
        }
        Statement::Copy { to: true, .. } => {
            let copy = copy_out::begin(session, prepared, tree).await?;
            Ok(StatementResult::CopyOut(Box::new(copy)))
        }
        Statement::Lock(lock) => lock_table::execute(session, prepared, lock).await,
        Statement::LISTEN { .. } | Statement::UNLISTEN { .. } | Statement::NOTIFY { .. } => {
            notify(session, tree).await
        }
        other => Err(Report::unsupported(kind(other))),
    }
}

/// DISCARD.
async fn discard(
    session: &mut SessionState,
    what: DiscardObject,
) -> Result<StatementResult, Report> {
    match what {
        DiscardObject::TEMP => ddl::discard_temporary(session).await?,
        DiscardObject::PLANS => {}
        DiscardObject::SEQUENCES => session.sequences.discard(),
        DiscardObject::ALL => {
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
    Ok(StatementResult::Command(format!("DISCARD {what}")))
}

/// LISTEN, UNLISTEN and NOTIFY.
async fn notify(session: &mut SessionState, tree: &Statement) -> Result<StatementResult, Report> {
    let tag = match tree {
        Statement::LISTEN { channel } => {
            session.coordinator.become_known().await?;
            session.notifications.listen(Listening::To(channel_name(channel)));
            "LISTEN"
        }
        Statement::UNLISTEN { channel } => {
            let is_all = channel.quote_style.is_none() && channel.value == "*";
            session.notifications.listen(if is_all {
                Listening::ToNothing
            } else {
                Listening::NoMore(channel_name(channel))
            });
            "UNLISTEN"
        }
        Statement::NOTIFY { channel, payload } => {
            session
                .notifications
                .notify(&channel_name(channel), payload.as_deref().unwrap_or_default())?;
            "NOTIFY"
        }
        other => return Err(Report::unsupported(kind(other))),
    };
    session.end_notifications_alone().await?;
    Ok(StatementResult::Command(tag.to_owned()))
}

/// The first words of a statement, for messages.
fn kind(tree: &Statement) -> String {
    let text = tree.to_string();
    let words: Vec<&str> = text.split_whitespace().take(2).collect();
    format!("the statement {}", words.join(" "))
}

fn apply_set(
    session: &mut SessionState,
    prepared: &Prepared,
    set: &Set,
) -> Result<StatementResult, Report> {
    match set {
        Set::SingleAssignment { scope, variable, values, .. } => {
            let local = matches!(scope, Some(ContextModifier::Local));
            if !warned_of_local(session, local) {
                let name = setting_name(variable);
                assign(session, local, &name, assigned_text(&name, values).as_deref())?;
            }
        }
        Set::SetTimeZone { local, value } => {
            if warned_of_local(session, *local) {
                return Ok(StatementResult::Command("SET".into()));
            }
            let text = value_text(value);
            if text.eq_ignore_ascii_case("local") || text.eq_ignore_ascii_case("default") {
                session.change_settings(*local, |settings| settings.reset("timezone"))?;
            } else {
                session.change_settings(*local, |settings| settings.set("timezone", &text))?;
            }
        }
        Set::SetNames { charset_name, .. } => {
            session.change_settings(false, |settings| {
                settings.set("client_encoding", &charset_name.value)
            })?;
        }
        Set::SetNamesDefault {} => {
            session.change_settings(false, |settings| settings.reset("client_encoding"))?
        }
        Set::SetTransaction { modes, session: for_session, .. } => {
            transaction_control::set_modes(
                session,
                modes,
                prepared.statement.deferrable,
                *for_session,
            )?;
        }
        Set::SetRole { context_modifier, role_name } => {
            let local = matches!(context_modifier, Some(ContextModifier::Local));
            if !warned_of_local(session, local) {
                session.set_role(
                    local,
                    role_name.as_ref().map(syntax::ident::ident_name).as_deref(),
                )?;
            }
        }
        Set::SetSessionAuthorization(authorization) => {
            let local = matches!(authorization.scope, ContextModifier::Local);
            if !warned_of_local(session, local) {
                let name = match &authorization.kind {
                    SetSessionAuthorizationParamKind::Default => None,
                    SetSessionAuthorizationParamKind::User(name) => {
                        Some(syntax::ident::ident_name(name))
                    }
                };
                session.set_session_authorization(local, name.as_deref())?;
            }
        }
        other => return Err(Report::unsupported(format!("{other}"))),
    }
    Ok(StatementResult::Command("SET".into()))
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
    variable: &[Ident],
) -> Result<StatementResult, Report> {
    let rows = match shown_name(variable).as_str() {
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

/// A channel's name is truncated like any identifier.
fn channel_name(ident: &Ident) -> String {
    let mut name = folded(ident);
    name.truncate(name.floor_char_boundary(IDENTIFIER_BYTES_MAX));
    name
}

fn prepare(
    session: &mut SessionState,
    outer: &Prepared,
    name: &Ident,
    types: &[sqlparser::ast::DataType],
    statement: &Statement,
) -> Result<StatementResult, Report> {
    if !matches!(
        statement,
        Statement::Query(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_)
            | Statement::CreateTable(_)
    ) || matches!(statement, Statement::CreateTable(create) if create.query.is_none())
    {
        let text = statement.to_string();
        let first = text.split(' ').next().unwrap_or_default();
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("syntax error at or near \"{first}\""),
        ));
    }
    let name = folded(name);
    if session.prepared.contains(&name) {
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
    let declared: Result<Vec<_>, Report> =
        types.iter().map(|t| sql_type(t, &settings).map(bare).map_err(|e| e.report())).collect();
    let parsed = outer.statement.with_statement(statement.clone());
    let bound = session.prepare(&parsed, declared?)?;
    let created_micros = settings.statement_micros;
    session
        .prepared
        .insert(name, PreparedStatement { prepared: bound, created_micros, from_sql: true });
    Ok(StatementResult::Command("PREPARE".into()))
}

fn deallocate(session: &mut SessionState, name: &Ident) -> Result<StatementResult, Report> {
    if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("all") {
        session.prepared.clear();
        return Ok(StatementResult::Command("DEALLOCATE ALL".into()));
    }
    let name = folded(name);
    match session.prepared.remove(&name) {
        true => Ok(StatementResult::Command("DEALLOCATE".into())),
        false => Err(Report::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )),
    }
}
