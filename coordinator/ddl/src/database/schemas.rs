//! CREATE SCHEMA, with the statements that it may contain, and ALTER SCHEMA … RENAME.

use std::sync::Arc;

use catalog::objects::Schema;
use catalog::objects::roles::{ObjectPrivileges, Role};
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::UserType;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::{SessionState, definer};
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::clause::role_name::RoleName;
use syntax::statement::Statement;
use syntax::statement::object::CreateSchema;
use syntax::statement::trigger::TriggerStatement;
use types::text::quoting::quote_ident;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::lookup::context::DdlContext;
use crate::role::roles;
use crate::user_type::type_statements::rename_definition;

async fn create_empty(
    session: &mut SessionState,
    name: &str,
    owner: Option<Oid>,
    if_not_exists: bool,
) -> Result<StatementResult, Report> {
    refuse_system_schema_name(name)?;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let exists = context.state.schema_named(name).is_some()
            || matches!(name, "information_schema" | "partita");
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
            name: name.to_owned(),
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

/// CREATE SCHEMA, with what is created in it.
pub(crate) async fn create_schema(
    session: &mut SessionState,
    prepared: &Prepared,
    create: &CreateSchema,
) -> Result<StatementResult, Report> {
    let owner = create.owner.as_ref().map(|role| new_owner(session, role)).transpose()?;
    let name =
        create.name.clone().or_else(|| Some(owner.as_ref()?.name.clone())).unwrap_or_default();
    if create.if_not_exists && !create.elements.is_empty() {
        let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let mut elements = create
        .elements
        .iter()
        .map(|it| Ok((turn(it, &name)?, it)))
        .collect::<Result<Vec<_>, Report>>()?;
    elements.sort_by_key(|(turn, _)| *turn);
    let created =
        create_empty(session, &name, owner.map(|role| role.oid), create.if_not_exists).await?;
    if elements.is_empty() {
        return Ok(created);
    }
    let path = session.settings.show("search_path")?;
    let schema = session.state().schema_named(&name).map(|schema| schema.oid);
    // What is in it belongs to its owner from the beginning.
    let _acting = definer::act_as_owner(
        session,
        schema.ok_or_else(|| Report::internal("a new schema has gone"))?,
    )?;
    session.settings.set("search_path", &format!("{}, {path}", quote_ident(&name)))?;
    let done = async {
        for (_, element) in elements {
            let element =
                session.prepare(&prepared.statement.with_statement(element.clone()), Vec::new())?;
            executor::execute::execute_inside(session, &element).await?;
        }
        Ok(created)
    }
    .await;
    session.settings.set("search_path", &path)?;
    definer::leave(session);
    done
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

/// When an element of CREATE SCHEMA is created: what others may need comes first. One that names
/// another schema is refused.
fn turn(element: &Statement, schema: &str) -> Result<u8, Report> {
    let (turn, name) = match element {
        Statement::CreateSequence { name, .. } => (0, name),
        Statement::CreateTable(create) => (1, &create.name),
        Statement::CreateView(create) => (2, &create.name),
        Statement::CreateIndex(create) => (3, &create.table.name),
        Statement::Trigger(TriggerStatement::Create(create)) => (4, &create.table),
        _ => return Ok(5),
    };
    let Some(other) = split_name(name)?.0.filter(|other| other != schema) else { return Ok(turn) };
    let message = format!(
        "CREATE specifies a schema ({other}) different from the one being created ({schema})"
    );
    Err(Report::new(SqlState::INVALID_SCHEMA_DEFINITION, message))
}

/// The role that is to own a schema or a database. The session must be a member of it.
pub(crate) fn new_owner(session: &SessionState, name: &RoleName) -> Result<Arc<Role>, Report> {
    let state = session.state();
    let (found, shown) = match name {
        RoleName::Current => (state.role(session.role()), "current_user"),
        RoleName::Session => (state.role(session.settings.roles().session().oid), "session_user"),
        RoleName::Named(name) => (state.role_named(name), name.as_str()),
        RoleName::Public => (None, "public"),
    };
    let owner = found.ok_or_else(|| roles::missing(shown))?;
    if !state.may_become(session.role(), owner.oid) {
        return Err(roles::denied(format!("must be member of role \"{}\"", owner.name)));
    }
    Ok(Arc::clone(owner))
}
