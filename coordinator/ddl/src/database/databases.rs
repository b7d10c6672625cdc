//! CREATE, ALTER and DROP DATABASE. The first and the last are changes of the catalog by
//! themselves, at once, as in PostgreSQL; ALTER is part of its transaction, as other schema changes
//! are.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::databases::{BEING_DROPPED, Database, TEMPLATE0, TEMPLATE1};
use catalog::objects::privileges::Members;
use catalog::objects::streams::Slot;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::{Report, Severity};
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::coordinator_api::SessionEnd;
use syntax::clause::role_name::RoleName;
use syntax::statement::database::{DatabaseOption, DatabaseStatement};
use syntax::statement::setting::SettingChange;
use txn::coordinator::Coordinator;
use txn::databases::missing;

use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::transaction::{end_alone, refuse_in_block};
use crate::database::options::{DatabaseOptions, check_tablespace};
use crate::database::schemas::new_owner;
use crate::database::template_copy;

/// How long sessions have to leave a database, as in PostgreSQL: those of clients that have just
/// gone do.
const LEAVE_WAIT: Duration = Duration::from_secs(5);

/// Between two looks at who is left.
const LEAVE_PAUSE: Duration = Duration::from_millis(100);

/// Runs one of these statements.
pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &DatabaseStatement,
) -> Result<StatementResult, Report> {
    // They change the catalog in several steps.
    session.connected.effects.note();
    let tag = match statement {
        DatabaseStatement::Create { name, options } => {
            refuse_in_block(session, "CREATE DATABASE")?;
            create(session, name, options).await?;
            "CREATE DATABASE"
        }
        DatabaseStatement::Drop { name, if_exists, force } => {
            refuse_in_block(session, "DROP DATABASE")?;
            drop(session, name, *if_exists, *force).await?;
            "DROP DATABASE"
        }
        DatabaseStatement::SetTablespace { .. } => {
            refuse_in_block(session, "ALTER DATABASE SET TABLESPACE")?;
            alter_alone(session, statement).await?;
            "ALTER DATABASE"
        }
        DatabaseStatement::Comment { .. } => {
            alter_alone(session, statement).await?;
            "COMMENT"
        }
        _ => {
            alter_alone(session, statement).await?;
            "ALTER DATABASE"
        }
    };
    Ok(StatementResult::Command(tag.to_owned()))
}

/// Makes changes that `work_out` finds for the newest state of the catalog.
async fn change(
    coordinator: &Coordinator,
    mut work_out: impl FnMut(&CatalogState) -> Result<Vec<Change>, Report>,
) -> Result<CatalogVersion, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = coordinator.cache.current();
        match coordinator.propose(state.version(), &work_out(&state)?).await {
            Err(error) if error.retryable => {
                coordinator.await_next_version(state.version(), error).await?
            }
            done => return done,
        }
    }
    Err(too_many_attempts())
}

fn named<'a>(state: &'a CatalogState, name: &str) -> Result<&'a Arc<Database>, Report> {
    state.database_named(name).ok_or_else(|| missing(name))
}

fn refused(message: String) -> Report {
    Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

/// Whether the current role may make databases.
fn makes_databases(session: &SessionState) -> bool {
    session
        .state()
        .role(session.role())
        .is_some_and(|role| role.attributes.superuser || role.attributes.create_database)
}

/// 42501 unless the current role has the privileges of the database's owner.
fn must_own(session: &SessionState, database: &Database) -> Result<(), Report> {
    let state = session.state();
    if state.has_privileges_of(session.role(), state.owner(database.oid)) {
        return Ok(());
    }
    Err(refused(format!("must be owner of database {}", database.name)))
}

async fn create(
    session: &mut SessionState,
    name: &str,
    options: &[DatabaseOption],
) -> Result<(), Report> {
    let mut wanted = DatabaseOptions::read(options, true)?;
    session.notices.append(&mut wanted.notices);
    let owner = match &wanted.owner {
        Some(name) => RoleName::Named(name.clone()),
        None => RoleName::Current,
    };
    let owner = new_owner(session, &owner)?.name.clone();
    if !makes_databases(session) {
        return Err(refused("permission denied to create database".to_owned()));
    }
    let coordinator = Arc::clone(&session.coordinator);
    let state = coordinator.cache.current();
    let template = copyable_template(session, &state, wanted.template.as_deref())?;
    let mut database = Database::new(Oid(0), name, &owner);
    wanted.localise(&mut database, template)?;
    database.is_template = wanted.is_template.unwrap_or(false);
    database.allows_connections = wanted.allows_connections.unwrap_or(true);
    database.connection_limit = wanted.connection_limit.unwrap_or(-1);
    if let Some(tablespace) = &wanted.tablespace {
        check_tablespace(tablespace)?;
    }
    let duplicate =
        || Report::new(SqlState::DUPLICATE_DATABASE, format!("database \"{name}\" already exists"));
    if state.database_named(name).is_some() {
        return Err(duplicate());
    }
    if template.oid != TEMPLATE0 {
        require_alone(
            &coordinator,
            session.connected.pid,
            template,
            "source database",
            state.version(),
        )
        .await?;
    }
    if let Some(other) = wanted.oid.and_then(|oid| state.database(oid)) {
        let message =
            format!("database OID {} is already in use by database \"{}\"", other.oid, other.name);
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    database.oid = wanted.oid.unwrap_or(Oid(0));
    session.open_block(true);
    let mut done = template_copy::copy(session, template.oid, &database).await;
    if done.is_ok() && template.oid != TEMPLATE0 {
        // Who has come meanwhile may have changed what was copied.
        done = require_alone(
            &coordinator,
            session.connected.pid,
            template,
            "source database",
            state.version(),
        )
        .await;
    }
    end_alone(session, true, done.map(|()| StatementResult::Empty)).await.map(|_| ()).map_err(
        |error| match error.sqlstate {
            SqlState::DUPLICATE_DATABASE => duplicate(),
            _ => error,
        },
    )
}

/// The template with this name, or `template1`, if the current role may copy it.
fn copyable_template<'a>(
    session: &SessionState,
    state: &'a CatalogState,
    name: Option<&str>,
) -> Result<&'a Database, Report> {
    let template = match name {
        Some(name) => {
            let missing = || {
                Report::new(
                    SqlState::INVALID_CATALOG_NAME,
                    format!("template database \"{name}\" does not exist"),
                )
            };
            state.database_named(name).ok_or_else(missing)?
        }
        None => state.database(TEMPLATE1).ok_or_else(|| missing("template1"))?,
    };
    let is_open = template.is_template
        || session.state().has_privileges_of(session.role(), state.owner(template.oid));
    if !is_open {
        return Err(refused(format!("permission denied to copy database \"{}\"", template.name)));
    }
    Ok(template)
}

/// 55006 when others are in a database and do not leave.
async fn require_alone(
    coordinator: &Coordinator,
    own: i32,
    database: &Database,
    what: &str,
    version: CatalogVersion,
) -> Result<(), Report> {
    let began = coordinator.clock.monotonic();
    loop {
        let others = coordinator
            .sessions_of(&database.name, version)
            .await?
            .iter()
            .filter(|session| session.pid != own)
            .count();
        if others == 0 {
            return Ok(());
        }
        if coordinator.clock.monotonic().saturating_sub(began) > LEAVE_WAIT {
            let detail = match others {
                1 => "There is 1 other session using the database.".to_owned(),
                many => format!("There are {many} other sessions using the database."),
            };
            let message = format!("{what} \"{}\" is being accessed by other users", database.name);
            return Err(Report::new(SqlState::OBJECT_IN_USE, message).with_detail(detail));
        }
        tokio::time::sleep(LEAVE_PAUSE).await;
    }
}

async fn drop(
    session: &mut SessionState,
    name: &str,
    if_exists: bool,
    force: bool,
) -> Result<(), Report> {
    let coordinator = Arc::clone(&session.coordinator);
    let state = coordinator.cache.current();
    let Some(database) = state.database_named(name).cloned() else {
        if !if_exists {
            return Err(missing(name));
        }
        let message = format!("database \"{name}\" does not exist, skipping");
        session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
        return Ok(());
    };
    must_own(session, &database)?;
    if database.is_template {
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
    }
    if database.oid == session.connected.database_oid() {
        return Err(Report::new(
            SqlState::OBJECT_IN_USE,
            "cannot drop the currently open database",
        ));
    }
    let is_read = |slot: &&Arc<Slot>| slot.pid.is_some() && slot.consumer.plugin().is_some();
    if state.slots().filter(is_read).any(|slot| slot.database == database.oid) {
        let message = format!("database \"{name}\" is used by an active logical replication slot");
        return Err(Report::new(SqlState::OBJECT_IN_USE, message));
    }
    let subscriptions =
        state.subscriptions().filter(|known| known.database == database.oid).count();
    if subscriptions > 0 {
        let message =
            format!("database \"{name}\" is being used by logical replication subscription");
        return Err(Report::new(SqlState::OBJECT_IN_USE, message).with_detail(
            match subscriptions {
                1 => "There is 1 subscription.".to_owned(),
                count => format!("There are {count} subscriptions."),
            },
        ));
    }
    let own = session.connected.pid;
    // Whoever marks a database takes the mark back, or the database away, whether or not his client
    // is still there.
    let dropping = common::tasks::spawn("drop_database", async move {
        drop_marked(&coordinator, own, &database, force).await
    });
    dropping
        .await
        .map_err(|error| Report::internal(format!("a database was not dropped: {error}")))?
}

/// Keeps others out, waits until nobody is left, and takes the database away.
async fn drop_marked(
    coordinator: &Coordinator,
    own: i32,
    database: &Database,
    force: bool,
) -> Result<(), Report> {
    let limited = |limit: i32| {
        move |state: &CatalogState| {
            let now = state.database(database.oid).ok_or_else(|| missing(&database.name))?;
            Ok(vec![Change::PutDatabase(Database {
                connection_limit: limit,
                ..Database::clone(now)
            })])
        }
    };
    let version = change(coordinator, limited(BEING_DROPPED)).await?;
    if force {
        for session in coordinator.sessions_of(&database.name, version).await? {
            coordinator.end_any_session(session.pid, SessionEnd::Connection).await;
        }
    }
    if let Err(error) = require_alone(coordinator, own, database, "database", version).await {
        change(coordinator, limited(database.connection_limit)).await?;
        return Err(error);
    }
    change(coordinator, |_| Ok(vec![Change::DropDatabase(database.oid)])).await.map(|_| ())
}

/// Changes a database in the open transaction, or in one of its own.
async fn alter_alone(
    session: &mut SessionState,
    statement: &DatabaseStatement,
) -> Result<(), Report> {
    let is_alone = session.open_block(true);
    let done = match session.begin_schema_changes().await {
        Ok(()) => alter(session, statement).await,
        Err(error) => Err(error),
    };
    let done = done.map(|()| StatementResult::Empty);
    end_alone(session, is_alone, done).await.map(|_| ())
}

async fn alter(session: &mut SessionState, statement: &DatabaseStatement) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let Some(altered) = altered(session, &state, statement).await? else { return Ok(()) };
        if propose(session, state.version(), &[Change::PutDatabase(altered)]).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// The database that a statement names.
fn named_by(statement: &DatabaseStatement) -> &str {
    match statement {
        DatabaseStatement::Create { name, .. }
        | DatabaseStatement::Drop { name, .. }
        | DatabaseStatement::Comment { name, .. }
        | DatabaseStatement::Rename { name, .. }
        | DatabaseStatement::OwnerTo { name, .. }
        | DatabaseStatement::SetTablespace { name, .. }
        | DatabaseStatement::RefreshCollation { name }
        | DatabaseStatement::Setting { name, .. }
        | DatabaseStatement::Options { name, .. } => name,
    }
}

/// The database as the statement wants it; `None` when nothing is to be done.
async fn altered(
    session: &mut SessionState,
    state: &CatalogState,
    statement: &DatabaseStatement,
) -> Result<Option<Database>, Report> {
    if let Ok(database) = named(state, named_by(statement)) {
        must_own(session, database)?;
    }
    let found = |name: &str| named(state, name).map(|database| Database::clone(database));
    Ok(Some(match statement {
        DatabaseStatement::Comment { name, text } => match found(name) {
            Ok(database) => Database { comment: text.clone(), ..database },
            Err(missing) => {
                session
                    .notices
                    .push(missing.with(|missing| missing.severity = Some(Severity::Warning)));
                return Ok(None);
            }
        },
        DatabaseStatement::Rename { name, to } => {
            renamed(session, state, &found(name)?, to).await?
        }
        DatabaseStatement::OwnerTo { name, owner } => {
            let database = found(name)?;
            Database { owner: new_owner(session, owner)?.name.clone(), ..database }
        }
        DatabaseStatement::SetTablespace { name, tablespace } => {
            found(name)?;
            check_tablespace(tablespace)?;
            return Ok(None);
        }
        DatabaseStatement::RefreshCollation { name } => {
            found(name)?;
            session
                .notices
                .push(Report::new(SqlState::SUCCESSFUL_COMPLETION, "version has not changed"));
            return Ok(None);
        }
        DatabaseStatement::Setting { name, change } => with_setting(session, found(name)?, change)?,

        DatabaseStatement::Options { name, options } => {
            let wanted = DatabaseOptions::read(options, false)?;
            if let Some(tablespace) = &wanted.tablespace {
                refuse_in_block_of_client(session)?;
                check_tablespace(tablespace)?;
            }
            let database = found(name)?;
            if wanted.allows_connections == Some(false)
                && database.oid == session.connected.database_oid()
            {
                let message = "cannot disallow connections for current database";
                return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            Database {
                is_template: wanted.is_template.unwrap_or(database.is_template),
                allows_connections: wanted
                    .allows_connections
                    .unwrap_or(database.allows_connections),
                connection_limit: wanted.connection_limit.unwrap_or(database.connection_limit),
                ..database
            }
        }
        DatabaseStatement::Create { .. } | DatabaseStatement::Drop { .. } => {
            return Err(Report::internal("no alteration of a database"));
        }
    }))
}

fn refuse_in_block_of_client(session: &SessionState) -> Result<(), Report> {
    if !session.transaction.is_explicit() {
        return Ok(());
    }
    let message = "ALTER DATABASE SET TABLESPACE cannot run inside a transaction block";
    Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
}

/// A database by another name: its sessions know the old one, so there must be none. One that
/// begins at this moment keeps it.
async fn renamed(
    session: &SessionState,
    state: &CatalogState,
    database: &Database,
    to: &str,
) -> Result<Database, Report> {
    if !makes_databases(session) {
        return Err(refused("permission denied to rename database".to_owned()));
    }
    if state.database_named(to).is_some() {
        return Err(Report::new(
            SqlState::DUPLICATE_DATABASE,
            format!("database \"{to}\" already exists"),
        ));
    }
    if database.oid == session.connected.database_oid() {
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "current database cannot be renamed",
        ));
    }
    let version = session.coordinator.cache.current().version();
    require_alone(&session.coordinator, session.connected.pid, database, "database", version)
        .await?;
    Ok(Database { name: to.to_owned(), ..database.clone() })
}

/// A database with a setting that SET or RESET says.
fn with_setting(
    session: &SessionState,
    database: Database,
    change: &SettingChange,
) -> Result<Database, Report> {
    match (change, change.assigned()) {
        (_, Some((name, value))) => with_value(session, database, name, value),
        (SettingChange::FromCurrent(name), _) => {
            with_value(session, database, name, Some(session.show(name)?))
        }
        _ => Ok(Database { settings: Vec::new(), ..database }),
    }
}

fn with_value(
    session: &SessionState,
    mut database: Database,
    name: &str,
    value: Option<String>,
) -> Result<Database, Report> {
    session.settings.check_stored(name, value.as_deref())?;
    let name = schema::settings::Settings::canonical_name(name);
    let position = database.settings.iter().position(|(known, _)| *known == name);
    match (position, value) {
        (Some(position), Some(value)) => database.settings[position].1 = value,
        (Some(position), None) => _ = database.settings.remove(position),
        (None, Some(value)) => database.settings.push((name, value)),
        (None, None) => {}
    }
    Ok(database)
}
