//! CREATE, ALTER, DROP and COMMENT ON EXTENSION. The code of all extensions is compiled in; the
//! catalog says where their names are visible.

use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::extensions::{Extension, InstalledExtension};
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::built_in::definitions::PG_CATALOG;
use schema::built_in::lookup::OWN;
use schema::names::split_name;
use syntax::ast::Ident;
use syntax::statement::extension::{Action, ExtensionStatement, NamedOption, Subject};

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::comment;
use crate::database::text_search;
use crate::dependency::extension_dependents;
use crate::dependency::routine_dependents::Removals;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::skipped_object;
use crate::permissions::privileges::must_own;
use crate::permissions::statement_checks::of_extension;

pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &ExtensionStatement,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let changes = match statement.subject {
            Subject::Extension => changes(session, &context, statement).await?,
            Subject::Configuration | Subject::Dictionary => {
                text_search::changes(session, &context, statement).await?
            }
        };
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            return Ok(StatementResult::Command(statement.tag()));
        }
    }
    Err(too_many_attempts())
}

fn installed<'a>(context: &'a DdlContext, name: &str) -> Option<&'a InstalledExtension> {
    context
        .state
        .extensions()
        .find(|installed| installed.extension.name() == name)
        .map(AsRef::as_ref)
}

fn missing(name: &str) -> Report {
    Report::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist"))
}

async fn changes(
    session: &mut SessionState,
    context: &DdlContext,
    statement: &ExtensionStatement,
) -> Result<Vec<Change>, Report> {
    let name = split_name(&statement.name)?.1;
    match &statement.action {
        Action::Create { if_not_exists, options } => {
            return create(session, context, &name, *if_not_exists, options).await;
        }
        Action::Drop { if_exists, others, cascade } => {
            let names =
                std::iter::once(&statement.name).chain(others).map(|name| Ok(split_name(name)?.1));
            return drop(
                session,
                context,
                &names.collect::<Result<Vec<_>, Report>>()?,
                *if_exists,
                *cascade,
            );
        }
        Action::Members => {
            return Err(Report::unsupported("adding objects to an extension, or removing them,"));
        }
        _ => {}
    }
    let found = installed(context, &name);
    if found.is_none() && name != OWN {
        return Err(missing(&name));
    }
    let Some(found) = found else {
        return of_extension(session, &name, false).map(|()| Vec::new());
    };
    must_own(&context.state, session.role(), found.oid, "extension", &name)?;
    Ok(match &statement.action {
        Action::Comment(text) => vec![comment::change(found.oid, 0, text.as_deref())],
        Action::SetSchema(schema) => {
            vec![Change::PutExtension(InstalledExtension {
                schema: schema_named(context, &schema.name)?,
                ..*found
            })]
        }
        Action::SetOptions(options)
            if let Some(version) = unknown_version(found.extension, options) =>
        {
            let own = found.extension.version();
            let message = format!(
                "extension \"{name}\" has no update path from version \"{own}\" to version \
                 \"{version}\""
            );
            return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        _ => {
            let message = format!(
                "version \"{}\" of extension \"{name}\" is already installed",
                found.extension.version()
            );
            session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
            Vec::new()
        }
    })
}

fn schema_named(context: &DdlContext, name: &str) -> Result<Oid, Report> {
    let found = context
        .state
        .schema_named(name)
        .filter(|schema| schema.owner.is_none())
        .map(|schema| schema.oid);
    let missing =
        || Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"));
    found.or((name == "pg_catalog").then_some(PG_CATALOG)).ok_or_else(missing)
}

/// The version that is asked for, unless it is the one that there is or an earlier one, which that
/// stands in for.
fn unknown_version(extension: Extension, options: &[NamedOption]) -> Option<String> {
    let numbers = |version: &str| {
        version.split_once('.').and_then(|(major, minor)| {
            Some((major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
        })
    };
    let asked = options.iter().find(|option| option.0 == "version")?.1.join(".");
    let is_known = numbers(&asked)
        .zip(numbers(extension.version()))
        .is_some_and(|(asked, own)| asked.0 == own.0 && asked.1 <= own.1);
    (!is_known).then_some(asked)
}

async fn create(
    session: &mut SessionState,
    context: &DdlContext,
    name: &str,
    if_not_exists: bool,
    options: &[NamedOption],
) -> Result<Vec<Change>, Report> {
    if name == OWN || installed(context, name).is_some() {
        let report =
            Report::new(SqlState::DUPLICATE_OBJECT, format!("extension \"{name}\" already exists"));
        if !if_not_exists {
            return Err(report);
        }
        session
            .notices
            .push(report.with(|report| report.message = format!("{}, skipping", report.message)));
        return Ok(Vec::new());
    }
    let extension = Extension::named(name).ok_or_else(|| {
        Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("extension \"{name}\" is not available"),
        )
        .with_hint(
            "The extension must first be installed on the system where PostgreSQL is running.",
        )
    })?;
    if let Some(version) = unknown_version(extension, options) {
        let message = format!(
            "extension \"{name}\" has no installation script nor update path for version \
             \"{version}\""
        );
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    of_extension(session, name, true)?;
    if extension == Extension::TsmSystemRows {
        context.state.require_upgraded("the extension tsm_system_rows")?;
    }
    let schema = match options.iter().find(|option| option.0 == "schema") {
        Some((_, schema)) => schema_named(context, &schema.join("."))?,
        None => context.new_name(&Ident::new(name).into(), false)?.0.oid,
    };
    let database = context
        .state
        .database_named(&context.settings.database)
        .ok_or_else(|| Report::internal("the database has gone"))?
        .oid;
    let oid = Ids::take(session, 1).await?.oid()?;
    Ok(vec![
        Change::PutExtension(InstalledExtension { oid, database, schema, extension }),
        comment::change(oid, 0, Some(extension.comment())),
    ])
}

fn drop(
    session: &mut SessionState,
    context: &DdlContext,
    names: &[String],
    if_exists: bool,
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    let (mut removals, mut dropped) = (Removals::default(), Vec::new());
    for name in names {
        match installed(context, name) {
            Some(found) => {
                must_own(&context.state, session.role(), found.oid, "extension", name)?;
                extension_dependents::add(&mut removals, context, found.extension)?;
                dropped.push(Change::DropExtension(found.oid));
            }
            None if name == OWN => of_extension(session, name, false)?,
            None if if_exists => session.notices.push(skipped_object("extension", name)),
            None => return Err(missing(name)),
        }
    }
    dropped.dedup();
    let what = if let [only] = names {
        format!("extension {only}")
    } else {
        "desired object(s)".to_owned()
    };
    Ok([removals.decided(session, &what, cascade)?, dropped].concat())
}
