//! Read-only transactions, which refuse everything that would change what others see, and functions
//! that are not volatile, which refuse everything but queries.

use common::error::Report;
use common::sqlstate::SqlState;
use compiler::bound::{Bound, BoundStatement};
use syntax::statement::Statement;
use syntax::statement::database::DatabaseStatement;
use syntax::statement::role::RoleStatement;
use syntax::statement::statistics::StatisticsStatement;
use syntax::statement::trigger::TriggerStatement;

use crate::prepared::Prepared;
use crate::session::{SessionState, temporary_tables};

/// 25006 for a statement that a read-only transaction must not run.
pub fn check(session: &SessionState, bound: &Bound) -> Result<(), Report> {
    if !session.modes().read_only {
        return Ok(());
    }
    let writes_own = bound.statement.written_tables().flatten().is_some_and(|written| {
        // Nobody else sees them.
        written.iter().all(|table| temporary_tables::is_own(session, *table))
    });
    if writes_own {
        return Ok(());
    }
    writing_command(&bound.statement)
        .or_else(|| locking_command(bound))
        .map_or(Ok(()), |command| Err(refused(&command)))
}

/// 0A000 for a statement that the running function must not run, because it is STABLE or IMMUTABLE.
pub fn check_in_function(session: &SessionState, prepared: &Prepared) -> Result<(), Report> {
    if !session.is_in_stable_function() {
        return Ok(());
    }
    let bound = &prepared.bound;
    let command = match &bound.statement {
        BoundStatement::Query { .. } | BoundStatement::Cursor(_) | BoundStatement::Empty => {
            locking_command(bound)
        }
        BoundStatement::Parts(parts) => writing_command(&parts.main).or(Some("SELECT".into())),
        BoundStatement::Explain { .. } => Some("EXPLAIN".into()),
        _ if matches!(*prepared.statement.tree, Statement::Lock(_)) => Some("LOCK TABLE".into()),
        other => writing_command(other).or_else(|| {
            let mut words = prepared.statement.text().split(|c: char| !c.is_ascii_alphabetic());
            Some(words.find(|word| !word.is_empty()).unwrap_or_default().to_ascii_uppercase())
        }),
    };
    command.map_or(Ok(()), |command| {
        let message = format!("{command} is not allowed in a non-volatile function");
        Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    })
}

/// What a read-only transaction answers to a command, or to a function, that writes.
pub fn refused(command: &str) -> Report {
    Report::new(
        SqlState::READ_ONLY_SQL_TRANSACTION,
        format!("cannot execute {command} in a read-only transaction"),
    )
}

/// The name of the command, if it writes.
fn writing_command(statement: &BoundStatement) -> Option<String> {
    match statement {
        BoundStatement::Insert(_) => Some("INSERT".into()),
        BoundStatement::Update(_) => Some("UPDATE".into()),
        BoundStatement::Delete(_) => Some("DELETE".into()),
        BoundStatement::Merge(_) => Some("MERGE".into()),
        BoundStatement::Parts(bound) => bound
            .parts
            .iter()
            .find_map(|part| writing_command(&part.statement))
            .or_else(|| writing_command(&bound.main)),
        BoundStatement::Rules(rules) => Some(rules.change.keyword().into()),
        BoundStatement::Explain { analyze: true, statement, .. } => writing_command(statement),
        BoundStatement::Utility(tree) => utility_command(tree),
        _ => None,
    }
}

/// The name of a query that locks rows, if it is one.
fn locking_command(bound: &Bound) -> Option<String> {
    let lock = bound.locking.first()?.locks.first()?;
    if matches!(bound.statement, BoundStatement::Explain { analyze: false, .. }) {
        return None;
    }
    Some(format!("SELECT FOR {}", lock.strength.clause()))
}

fn database_command(statement: &DatabaseStatement) -> &'static str {
    match statement {
        DatabaseStatement::Create { .. } => "CREATE DATABASE",
        DatabaseStatement::Drop { .. } => "DROP DATABASE",
        DatabaseStatement::Comment { .. } => "COMMENT",
        _ => "ALTER DATABASE",
    }
}

/// The command tag of a utility statement that writes, unless it is about routines.
pub fn utility_command(statement: &Statement) -> Option<String> {
    let fixed = match statement {
        Statement::AlterTable(alter) => return Some(format!("ALTER {}", alter.kind.keyword())),
        Statement::Drop(drop) => return Some(format!("DROP {}", drop.kind.keyword())),
        Statement::Extension(statement) => return Some(statement.tag()),
        Statement::Copy(copy) if copy.is_from => "COPY FROM",
        Statement::CreateTable(create) if create.contents.is_some() => "CREATE TABLE AS",
        Statement::CreateTable(_) => "CREATE TABLE",
        Statement::CreateIndex(_) => "CREATE INDEX",
        Statement::CreateSchema(_) => "CREATE SCHEMA",
        Statement::CreateView(create) if create.is_materialized => "CREATE MATERIALIZED VIEW",
        Statement::CreateView(_) => "CREATE VIEW",
        Statement::CreateSequence { .. } => "CREATE SEQUENCE",
        Statement::AlterSequence { .. } => "ALTER SEQUENCE",
        Statement::RenameSchema { .. } => "ALTER SCHEMA",
        Statement::Truncate(_) => "TRUNCATE TABLE",
        Statement::Comment { .. } => "COMMENT",
        Statement::Refresh { .. } => "REFRESH MATERIALIZED VIEW",
        Statement::Type(statement) => statement.tag(),
        Statement::Trigger(TriggerStatement::Create(_)) => "CREATE TRIGGER",
        Statement::Trigger(TriggerStatement::Drop { .. }) => "DROP TRIGGER",
        Statement::Trigger(TriggerStatement::Rename { .. }) => "ALTER TRIGGER",
        Statement::Statistics(statement) => match statement.as_ref() {
            StatisticsStatement::Create { .. } => "CREATE STATISTICS",
            StatisticsStatement::Drop { .. } => "DROP STATISTICS",
            StatisticsStatement::Comment { .. } => "COMMENT",
            _ => "ALTER STATISTICS",
        },
        Statement::Rule(statement) => statement.tag(),
        Statement::EventTrigger(statement) => statement.tag(),
        Statement::Publication(statement) => statement.tag(),
        Statement::Subscription(statement) => statement.tag(),
        Statement::Role(statement) => role_command(statement),
        Statement::Database(statement) => database_command(statement),
        _ => return None,
    };
    Some(fixed.to_owned())
}

fn role_command(statement: &RoleStatement) -> &'static str {
    match statement {
        RoleStatement::Create { .. } => "CREATE ROLE",
        RoleStatement::Drop { .. } => "DROP ROLE",
        RoleStatement::GrantRole(grant) => {
            if grant.is_grant {
                "GRANT ROLE"
            } else {
                "REVOKE ROLE"
            }
        }
        RoleStatement::Grant(grant) => {
            if grant.is_grant {
                "GRANT"
            } else {
                "REVOKE"
            }
        }
        RoleStatement::DefaultPrivileges(_) => "ALTER DEFAULT PRIVILEGES",
        RoleStatement::ChangeOwner { .. } => "ALTER",
        RoleStatement::ReassignOwned { .. } => "REASSIGN OWNED",
        RoleStatement::DropOwned { .. } => "DROP OWNED",
        RoleStatement::Policy(_) => "CREATE POLICY",
        RoleStatement::Alter { .. }
        | RoleStatement::AlterMembers { .. }
        | RoleStatement::Rename { .. }
        | RoleStatement::AlterSettings { .. } => "ALTER ROLE",
    }
}
