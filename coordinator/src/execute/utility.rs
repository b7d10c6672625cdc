//! Statements that are neither queries nor changes of rows: settings, prepared statements, COPY, DDL.

use std::sync::Arc;

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::resolve;
use sql::bind::type_name::sql_type;
use sql::bound::{BoundStatement, OutputColumn};
use sqlparser::ast::{
    ContextModifier, DiscardObject, Expr, Ident, ObjectName, Reset, Set, SetSessionAuthorizationParamKind, Statement, Value,
};
use types::quoting::quote_ident;

use crate::ddl::temporary;
use crate::execute::{copy_in, copy_out, cursor, extension, lock_table, transaction_control};
use crate::notifications::pending::Listening;
use crate::prepared::Prepared;
use crate::prepared_statements::PreparedStatement;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::{PREPARED_MAX, Session};
use crate::target_table::check_parameters;
use query::row_expression::RowExpression;

/// What is kept of a longer identifier.
const IDENTIFIER_BYTES_MAX: usize = 63;

/// The result columns of statements that are no queries.
pub fn result_columns(statement: &BoundStatement) -> Vec<OutputColumn> {
    let text = |name: &str| OutputColumn { name: name.to_owned(), ty: Scalar::Text.into(), origin: None, collation: None };
    match statement {
        BoundStatement::Explain { format, .. } => crate::execute::explain::columns(*format),
        BoundStatement::Utility(tree) => match tree.as_ref() {
            Statement::ShowVariable { variable } => match shown_name(variable).as_str() {
                "all" => vec![text("name"), text("setting"), text("description")],
                name => vec![text(crate::settings::Settings::reported_name(name).unwrap_or(name))],
            },
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// The columns that a statement's result will have: EXECUTE has those of what it executes.
pub fn described_columns(session: &Session, prepared: &Prepared) -> Arc<[OutputColumn]> {
    if let BoundStatement::Utility(tree) = &prepared.bound.statement
        && let Statement::Execute { name: Some(name), .. } = tree.as_ref()
        && let Some(executed) = session.prepared.get(&prepared_name(name))
    {
        return Arc::clone(executed.columns());
    }
    match cursor::fetched(session, prepared) {
        Some(cursor) => Arc::clone(&cursor.columns),
        None => Arc::clone(prepared.columns()),
    }
}

fn prepared_name(name: &ObjectName) -> String {
    name.0.last().and_then(|p| p.as_ident()).map(name_of).unwrap_or_default()
}

/// Runs one.
pub async fn execute(session: &mut Session, prepared: &Arc<Prepared>, tree: &Statement) -> Result<StatementResult, Report> {
    if let Some(result) = transaction_control::execute(session, prepared, tree).await? {
        return Ok(result);
    }
    if let Some(result) = Box::pin(crate::ddl::execute(session, prepared, tree)).await? {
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
        session.settings.authority().refuse_restricted(&format!("execute {command}"))?;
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
                    match session.set_authority_by_name(false, &name, None) {
                        Some(done) => done?,
                        None => session.change_settings(false, |settings| settings.reset(&name))?,
                    }
                }
            }
            done("RESET")
        }
        Statement::ShowVariable { variable } => show(session, prepared, variable),
        Statement::Discard { object_type } => discard(session, *object_type).await,
        Statement::Prepare { name, data_types, statement } => prepare(session, prepared, name, data_types, statement),
        Statement::Execute { name: Some(name), parameters, .. } => {
            let (prepared, values) = prepared_with_values(session, name, parameters)?;
            Box::pin(session.execute(&prepared, values)).await
        }
        Statement::Deallocate { name, .. } => deallocate(session, name),
        Statement::Copy { to: false, .. } => Ok(StatementResult::CopyIn(Box::new(copy_in::begin(session, prepared, tree)?))),
        Statement::Copy { to: true, .. } => Ok(StatementResult::CopyOut(copy_out::begin(session, prepared, tree).await?)),
        Statement::Lock(lock) => lock_table::execute(session, prepared, lock).await,
        Statement::LISTEN { .. } | Statement::UNLISTEN { .. } | Statement::NOTIFY { .. } => notify(session, tree).await,
        Statement::CreateExtension(create) => extension::create(session, create),
        Statement::DropExtension(drop) => extension::drop(session, drop),
        other => Err(Report::unsupported(kind(other))),
    }
}

/// DISCARD.
async fn discard(session: &mut Session, what: DiscardObject) -> Result<StatementResult, Report> {
    match what {
        DiscardObject::TEMP => temporary::discard(session).await?,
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
            temporary::discard(session).await?;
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
async fn notify(session: &mut Session, tree: &Statement) -> Result<StatementResult, Report> {
    let tag = match tree {
        Statement::LISTEN { channel } => {
            session.coordinator.become_known().await?;
            session.notifications.listen(Listening::To(channel_name(channel)));
            "LISTEN"
        }
        Statement::UNLISTEN { channel } => {
            let is_all = channel.quote_style.is_none() && channel.value == "*";
            session.notifications.listen(if is_all { Listening::ToNothing } else { Listening::NoMore(channel_name(channel)) });
            "UNLISTEN"
        }
        Statement::NOTIFY { channel, payload } => {
            session.notifications.notify(&channel_name(channel), payload.as_deref().unwrap_or_default())?;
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

pub(crate) fn setting_name(name: &ObjectName) -> String {
    let parts: Vec<String> = name.0.iter().map(|p| p.as_ident().map_or_else(|| p.to_string(), |i| i.value.to_ascii_lowercase())).collect();
    parts.join(".")
}

fn apply_set(session: &mut Session, prepared: &Prepared, set: &Set) -> Result<StatementResult, Report> {
    match set {
        Set::SingleAssignment { scope, variable, values, .. } => {
            let local = matches!(scope, Some(ContextModifier::Local));
            if local && !session.transaction.is_begun() {
                session.notices.push(Report::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, "SET LOCAL can only be used in transaction blocks"));
                return Ok(StatementResult::Command("SET".into()));
            }
            let name = setting_name(variable);
            let Some(text) = assigned_text(&name, values) else {
                match session.set_authority_by_name(local, &name, None) {
                    Some(done) => done?,
                    None => session.change_settings(local, |settings| settings.reset(&name))?,
                }
                return Ok(StatementResult::Command("SET".into()));
            };
            if let Some(done) = session.set_authority_by_name(local, &name, Some(&text)) {
                done?;
                return Ok(StatementResult::Command("SET".into()));
            }
            match transaction_control::set_mode_by_name(session, &name, &text) {
                Some(result) => result?,
                None => session.change_settings(local, |settings| settings.set(&name, &text))?,
            }
        }
        Set::SetTimeZone { local, value } => {
            if *local && !session.transaction.is_begun() {
                session.notices.push(Report::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, "SET LOCAL can only be used in transaction blocks"));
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
            session.change_settings(false, |settings| settings.set("client_encoding", &charset_name.value))?;
        }
        Set::SetNamesDefault {} => session.change_settings(false, |settings| settings.reset("client_encoding"))?,
        Set::SetTransaction { modes, session: for_session, .. } => {
            transaction_control::set_modes(session, modes, prepared.statement.deferrable, *for_session)?;
        }
        Set::SetRole { context_modifier, role_name } => {
            let local = matches!(context_modifier, Some(ContextModifier::Local));
            if !warned_of_local(session, local) {
                session.set_role(local, role_name.as_ref().map(sql::ident_name).as_deref())?;
            }
        }
        Set::SetSessionAuthorization(authorization) => {
            let local = matches!(authorization.scope, ContextModifier::Local);
            if !warned_of_local(session, local) {
                let name = match &authorization.kind {
                    SetSessionAuthorizationParamKind::Default => None,
                    SetSessionAuthorizationParamKind::User(name) => Some(sql::ident_name(name)),
                };
                session.set_session_authorization(local, name.as_deref())?;
            }
        }
        other => return Err(Report::unsupported(format!("{other}"))),
    }
    Ok(StatementResult::Command("SET".into()))
}

/// Whether SET LOCAL has no transaction that it could be local to.
fn warned_of_local(session: &mut Session, local: bool) -> bool {
    let is_outside = local && !session.transaction.is_begun();
    if is_outside {
        session.notices.push(Report::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, "SET LOCAL can only be used in transaction blocks"));
    }
    is_outside
}

/// The values of an assignment as one text; `None` for DEFAULT.
fn assigned_text(name: &str, values: &[Expr]) -> Option<String> {
    if let [Expr::Identifier(only)] = values
        && only.quote_style.is_none()
        && only.value.eq_ignore_ascii_case("default")
    {
        return None;
    }
    // A text is one name of the list, whatever is in it.
    let is_list = name == "search_path";
    let text = |value: &Expr| match value {
        Expr::Identifier(ident) if is_list => quote_ident(&name_of(ident)),
        Expr::Value(_) if is_list => quote_ident(&value_text(value)),
        _ => value_text(value),
    };
    Some(values.iter().map(text).collect::<Vec<String>>().join(", "))
}

/// The setting that a SET assigns, and its value, `None` for the default; nothing for a SET of something else.
pub(crate) fn assigned(set: &Set) -> Option<(String, Option<String>)> {
    match set {
        Set::SingleAssignment { variable, values, .. } => {
            let name = setting_name(variable);
            let text = assigned_text(&name, values);
            Some((name, text))
        }
        Set::SetTimeZone { value, .. } => {
            let text = value_text(value);
            let is_default = text.eq_ignore_ascii_case("local") || text.eq_ignore_ascii_case("default");
            Some(("timezone".to_owned(), (!is_default).then_some(text)))
        }
        Set::SetNames { charset_name, .. } => Some(("client_encoding".to_owned(), Some(charset_name.value.clone()))),
        Set::SetNamesDefault {} => Some(("client_encoding".to_owned(), None)),
        _ => None,
    }
}

fn value_text(value: &Expr) -> String {
    match value {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => text.clone(),
            other => other.to_string(),
        },
        Expr::Identifier(ident) => name_of(ident),
        other => other.to_string(),
    }
}

fn shown_name(variable: &[Ident]) -> String {
    let words: Vec<String> = variable.iter().map(|i| i.value.to_ascii_lowercase()).collect();
    match words.join(" ").as_str() {
        "time zone" => "timezone".into(),
        "transaction isolation level" => "transaction_isolation".into(),
        "session authorization" => "session_authorization".into(),
        _ => words.join("."),
    }
}

fn show(session: &Session, prepared: &Arc<Prepared>, variable: &[Ident]) -> Result<StatementResult, Report> {
    let rows = match shown_name(variable).as_str() {
        "all" => {
            let row = |(name, value, description): (&str, String, &str)| {
                vec![Datum::Text(name.to_owned()), Datum::Text(value), Datum::Text(description.to_owned())]
            };
            session.settings.all().map(row).collect()
        }
        name => vec![vec![Datum::Text(session.show(name)?)]],
    };
    Ok(StatementResult::Rows { columns: Arc::clone(prepared.columns()), rows: Rows::Values(rows), tag: RowsTag::Fixed("SHOW".into()) })
}

/// A channel's name is cut off as all identifiers are.
fn channel_name(ident: &Ident) -> String {
    let mut name = name_of(ident);
    name.truncate(name.floor_char_boundary(IDENTIFIER_BYTES_MAX));
    name
}

fn name_of(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

fn prepare(
    session: &mut Session,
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
        return Err(Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{first}\"")));
    }
    let name = name_of(name);
    if session.prepared.contains(&name) {
        return Err(Report::new(SqlState::DUPLICATE_PREPARED_STATEMENT, format!("prepared statement \"{name}\" already exists")));
    }
    if session.prepared.count() >= PREPARED_MAX {
        return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many prepared statements"));
    }
    let settings = session.expression_settings();
    // A modifier counts for nothing, but for that of a domain.
    let bare = |ty: SqlType| Some(if ty.alias.is_some() { ty } else { ty.without_typmod() });
    let declared: Result<Vec<_>, Report> = types.iter().map(|t| sql_type(t, &settings).map(bare).map_err(|e| e.report())).collect();
    let parsed = outer.statement.with_statement(statement.clone());
    let bound = session.prepare(&parsed, declared?)?;
    let created_micros = settings.statement_micros;
    session.prepared.insert(name, PreparedStatement { prepared: bound, created_micros, from_sql: true });
    Ok(StatementResult::Command("PREPARE".into()))
}

/// What EXECUTE names, and the values of its parameters.
pub(super) fn prepared_with_values(
    session: &Session,
    name: &ObjectName,
    arguments: &[Expr],
) -> Result<(Arc<Prepared>, Vec<Datum>), Report> {
    let name = prepared_name(name);
    let missing = || Report::new(SqlState::INVALID_SQL_STATEMENT_NAME, format!("prepared statement \"{name}\" does not exist"));
    let prepared = session.prepared.get(&name).ok_or_else(missing)?;
    let types = session.current_types(&prepared.bound.parameters);
    if types.len() != arguments.len() && !types.is_empty() {
        return Err(Report::new(SqlState::SYNTAX_ERROR, format!("wrong number of parameters for prepared statement \"{name}\""))
            .with_detail(format!("Expected {} parameters but got {}.", types.len(), arguments.len())));
    }
    let settings = session.expression_settings();
    let mut values = Vec::with_capacity(types.len());
    for (number, (tree, ty)) in (1..).zip(arguments.iter().zip(&types)) {
        let bound = sql::bind_parameter_value(&tree.to_string(), number, *ty, &settings).map_err(|e| e.report())?;
        values.push(match resolve::constant(&bound.expr, *ty) {
            Some(value) => value,
            None => RowExpression::compile(&bound.expr, &[], &[], *ty, &settings)?.evaluate(&[], &[])?,
        });
    }
    check_parameters(&types, &values, || settings)?;
    Ok((prepared, values))
}

fn deallocate(session: &mut Session, name: &Ident) -> Result<StatementResult, Report> {
    if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("all") {
        session.prepared.clear();
        return Ok(StatementResult::Command("DEALLOCATE ALL".into()));
    }
    let name = name_of(name);
    match session.prepared.remove(&name) {
        true => Ok(StatementResult::Command("DEALLOCATE".into())),
        false => Err(Report::new(SqlState::INVALID_SQL_STATEMENT_NAME, format!("prepared statement \"{name}\" does not exist"))),
    }
}
