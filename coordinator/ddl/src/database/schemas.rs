//! CREATE SCHEMA, with the statements that it may contain, and ALTER SCHEMA … RENAME.

use std::sync::Arc;

use catalog::objects::Schema;
use catalog::objects::roles::ObjectPrivileges;
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::UserType;
use executor::result::StatementResult;
use executor::session::{SessionState, definer};
use schema::built_in::lookup;
use schema::names::split_name;
use sqlparser::ast::{SchemaName, Statement};
use types::text::quoting::quote_ident;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::lookup::context::DdlContext;
use crate::role::roles;
use crate::user_type::type_statements::rename_definition;

pub(crate) async fn create_schema(
    session: &mut SessionState,
    name: &SchemaName,
    if_not_exists: bool,
) -> Result<StatementResult, Report> {
    let owner = schema_owner(session, name)?;
    let name = match name {
        SchemaName::UnnamedAuthorization(user) => role_named(session, user)?.name.clone(),
        name => schema_called(name)?,
    };
    refuse_system_schema_name(&name)?;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let exists = context.state.schema_named(&name).is_some()
            || matches!(name.as_str(), "information_schema" | "partita");
        if exists {
            let report = Report::new(
                SqlState::DUPLICATE_SCHEMA,
                format!("schema \"{name}\" already exists"),
            );
            if if_not_exists {
                session.notices.push(
                    report.with(|report| report.message = format!("{}, skipping", report.message)),
                );
                return Ok(StatementResult::Command("CREATE SCHEMA".into()));
            }
            return Err(report);
        }
        let oid = Ids::take(session, 1).await?.oid()?;
        let change = Change::CreateSchema(Schema {
            oid,
            name: name.clone(),
            owner: None,
            database: context.state.own_database(),
        });
        let owned = owner
            .map(|owner| RoleChange::PutPrivileges(ObjectPrivileges::of_owner(oid, owner)).into());
        let changes: Vec<Change> = std::iter::once(change).chain(owned).collect();
        if propose(session, context.state.version(), &changes).await?.is_some() {
            return Ok(StatementResult::Command("CREATE SCHEMA".into()));
        }
    }
    Err(too_many_attempts())
}

/// CREATE SCHEMA with statements, whose bare names are of the new schema.
pub(crate) async fn create_schema_with(
    session: &mut SessionState,
    schema: &str,
    elements: &[String],
) -> Result<StatementResult, Report> {
    // What others may need comes first.
    const KINDS: [&str; 6] = ["SEQUENCE", "TABLE", "VIEW", "INDEX", "TRIGGER", "GRANT"];
    let parsed = syntax::parse::parse_generated(schema)?;
    let Some(syntax::parse::Syntax::Statement(tree)) =
        parsed.first().map(|statement| &statement.syntax)
    else {
        return Err(Report::internal("CREATE SCHEMA is something else"));
    };
    let Statement::CreateSchema { schema_name, if_not_exists, .. } = tree.as_ref() else {
        return Err(Report::internal("CREATE SCHEMA is something else"));
    };
    if *if_not_exists {
        let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let kind = |text: &String| {
        let words: Vec<String> = text.split(' ').take(4).map(str::to_ascii_uppercase).collect();
        KINDS.iter().position(|kind| words.iter().any(|word| word == kind)).unwrap_or(KINDS.len())
    };
    elements.iter().try_for_each(|text| refuse_elsewhere(text, &schema_called(schema_name)?))?;
    let mut elements: Vec<&String> = elements.iter().collect();
    elements.sort_by_key(|text| kind(text));
    create_schema(session, schema_name, false).await?;
    let path = session.settings.show("search_path")?;
    let name = match schema_name {
        SchemaName::UnnamedAuthorization(user) => role_named(session, user)?.name.clone(),
        name => schema_called(name)?,
    };
    let made = session.state().schema_named(&name).map(|schema| schema.oid);
    // What is in it belongs to its owner from the beginning.
    let _acting = definer::act_as_owner(
        session,
        made.ok_or_else(|| Report::internal("a schema that was made has gone"))?,
    )?;
    session.settings.set("search_path", &format!("{}, {path}", quote_ident(&name)))?;
    let done = create_elements(session, &elements).await;
    session.settings.set("search_path", &path)?;
    definer::leave(session);
    done.map(|()| StatementResult::Command("CREATE SCHEMA".into()))
}

/// ALTER SCHEMA … RENAME TO.
pub(crate) async fn rename_schema(
    session: &mut SessionState,
    name: &str,
    to: &str,
) -> Result<StatementResult, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let missing = || {
            Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
        };
        let schema = state.schema_named(name).ok_or_else(missing)?;
        if state.schema_named(to).is_some() || lookup::schema_exists(to) {
            return Err(Report::new(
                SqlState::DUPLICATE_SCHEMA,
                format!("schema \"{to}\" already exists"),
            ));
        }
        refuse_system_schema_name(to)?;
        let renamed = Schema { name: to.to_owned(), ..Schema::clone(schema) };
        // Types are reported with their schemas.
        let types = state.types_in(schema.oid).map(|ty| {
            let mut ty = UserType::clone(ty);
            rename_definition(&renamed, &mut ty);
            Change::AlterType(ty)
        });
        let changes: Vec<Change> =
            std::iter::once(Change::RenameSchema(schema.oid, to.to_owned())).chain(types).collect();
        if propose(session, state.version(), &changes).await?.is_some() {
            return Ok(StatementResult::Command("ALTER SCHEMA".into()));
        }
    }
    Err(too_many_attempts())
}

/// 42939 for the name of a schema that could be the system's.
fn refuse_system_schema_name(name: &str) -> Result<(), Report> {
    if name.starts_with("pg_") {
        return Err(Report::new(
            SqlState::RESERVED_NAME,
            format!("unacceptable schema name \"{name}\""),
        )
        .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}

/// 42P15 for a part of a schema that names another one.
fn refuse_elsewhere(element: &str, schema: &str) -> Result<(), Report> {
    use syntax::parse::Syntax;
    use syntax::statement::object::ObjectStatement;
    use syntax::statement::trigger::TriggerStatement;
    for statement in syntax::parse::parse_generated(element)? {
        let name = match &statement.syntax {
            Syntax::Statement(tree) => match tree.as_ref() {
                Statement::CreateTable(create) => Some(create.name.clone()),
                Statement::CreateView(create) => Some(create.name.clone()),
                Statement::CreateIndex(create) => Some(create.table_name.clone()),
                _ => None,
            },
            Syntax::Object(object) => match object.as_ref() {
                ObjectStatement::CreateSequence { name, .. } => Some(name.clone()),
                ObjectStatement::Trigger(TriggerStatement::Create(create)) => {
                    Some(create.table.clone())
                }
                _ => None,
            },
            _ => None,
        };
        let Some((Some(other), _)) = name.map(|name| split_name(&name)).transpose()? else {
            continue;
        };
        if other != schema {
            let message = format!(
                "CREATE specifies a schema ({other}) different from the one being created \
                 ({schema})"
            );
            return Err(Report::new(SqlState::INVALID_SCHEMA_DEFINITION, message));
        }
    }
    Ok(())
}

async fn create_elements(session: &mut SessionState, elements: &[&String]) -> Result<(), Report> {
    for text in elements {
        for statement in &syntax::parse::parse_generated(text)? {
            let prepared = session.prepare(statement, Vec::new())?;
            executor::execute::execute_inside(session, &prepared).await?;
        }
    }
    Ok(())
}

fn schema_called(name: &SchemaName) -> Result<String, Report> {
    Ok(match name {
        SchemaName::Simple(name) | SchemaName::NamedAuthorization(name, _) => split_name(name)?.1,
        SchemaName::UnnamedAuthorization(user) => schema::names::folded(user),
    })
}

/// Whom AUTHORIZATION names; what is not there is no owner.
fn schema_owner(session: &SessionState, name: &SchemaName) -> Result<Option<Oid>, Report> {
    let (SchemaName::UnnamedAuthorization(user) | SchemaName::NamedAuthorization(_, user)) = name
    else {
        return Ok(None);
    };
    let owner = role_named(session, user)?;
    if !session.state().is_member_of(session.role(), owner.oid) {
        return Err(roles::denied(format!("must be member of role \"{}\"", owner.name)));
    }
    Ok(Some(owner.oid))
}

fn role_named(
    session: &SessionState,
    name: &sqlparser::ast::Ident,
) -> Result<Arc<catalog::objects::roles::Role>, Report> {
    let state = session.state();
    let folded = schema::names::folded(name);
    let found = match folded.as_str() {
        "current_user" | "current_role" if name.quote_style.is_none() => state.role(session.role()),
        "session_user" if name.quote_style.is_none() => {
            state.role(session.settings.roles().session().oid)
        }
        folded => state.role_named(folded),
    };
    found.map(Arc::clone).ok_or_else(|| roles::missing(&folded))
}
