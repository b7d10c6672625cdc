//! Read-only transactions, which refuse everything that would change what others see.

use binder::bound::{Bound, BoundStatement};
use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{ObjectType, Statement};
use syntax::rewrite::row_lock::RowLockStrength;
use syntax::statement::database::DatabaseStatement;
use syntax::statement::object::ObjectStatement;
use syntax::statement::role::RoleStatement;
use syntax::statement::statistics::StatisticsStatement;
use syntax::statement::trigger::TriggerStatement;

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
        BoundStatement::Explain { analyze: true, statement, .. } => writing_command(statement),
        BoundStatement::Utility(tree) => utility_command(tree).map(str::to_owned),
        BoundStatement::Object(object) => object_command(object),
        BoundStatement::Database(database) => Some(database_command(database).to_owned()),
        _ => None,
    }
}

/// The name of a query that locks rows, if it is one.
fn locking_command(bound: &Bound) -> Option<String> {
    let lock = bound.locking.first()?.locks.first()?;
    if matches!(bound.statement, BoundStatement::Explain { analyze: false, .. }) {
        return None;
    }
    let strength = match lock.strength {
        RowLockStrength::KeyShare => "KEY SHARE",
        RowLockStrength::Share => "SHARE",
        RowLockStrength::NoKeyUpdate => "NO KEY UPDATE",
        RowLockStrength::Update => "UPDATE",
    };
    Some(format!("SELECT FOR {strength}"))
}

fn database_command(statement: &DatabaseStatement) -> &'static str {
    match statement {
        DatabaseStatement::Create { .. } => "CREATE DATABASE",
        DatabaseStatement::Drop { .. } => "DROP DATABASE",
        DatabaseStatement::Comment { .. } => "COMMENT",
        _ => "ALTER DATABASE",
    }
}

fn object_command(statement: &ObjectStatement) -> Option<String> {
    Some(match statement {
        ObjectStatement::CreateSequence { .. } => "CREATE SEQUENCE".into(),
        ObjectStatement::AlterSequence { .. } => "ALTER SEQUENCE".into(),
        ObjectStatement::SchemaWithElements { .. } => "CREATE SCHEMA".into(),
        ObjectStatement::AlterTable(alter) => format!("ALTER {}", alter.kind.keyword()),
        ObjectStatement::RenameSchema { .. } => "ALTER SCHEMA".into(),
        ObjectStatement::AlterAttributes { .. } | ObjectStatement::SetTypeSchema { .. } => {
            "ALTER TYPE".into()
        }
        ObjectStatement::Trigger(TriggerStatement::Create(_)) => "CREATE TRIGGER".into(),
        ObjectStatement::Trigger(TriggerStatement::Drop { .. }) => "DROP TRIGGER".into(),
        ObjectStatement::Trigger(TriggerStatement::Rename { .. }) => "ALTER TRIGGER".into(),
        ObjectStatement::Refresh { .. } => "REFRESH MATERIALIZED VIEW".into(),
        ObjectStatement::CommentOnConstraint { .. }
        | ObjectStatement::CommentOnTrigger { .. }
        | ObjectStatement::CommentOnPolicy { .. } => "COMMENT".into(),
        ObjectStatement::Statistics(statement) => match statement.as_ref() {
            StatisticsStatement::Create { .. } => "CREATE STATISTICS".into(),
            StatisticsStatement::Drop { .. } => "DROP STATISTICS".into(),
            StatisticsStatement::Comment { .. } => "COMMENT".into(),
            _ => "ALTER STATISTICS".into(),
        },
        ObjectStatement::Extension(statement) => statement.tag(),
        ObjectStatement::Publication(statement) => statement.tag().into(),
        ObjectStatement::Subscription(statement) => statement.tag().into(),
        ObjectStatement::Role(statement) => role_command(statement).into(),
        ObjectStatement::SetConstraints { .. } => return None,
    })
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

fn utility_command(tree: &Statement) -> Option<&'static str> {
    Some(match tree {
        Statement::Copy { to: false, .. } => "COPY FROM",
        Statement::CreateTable(create) if create.query.is_some() => "CREATE TABLE AS",
        Statement::CreateTable(_) => "CREATE TABLE",
        Statement::CreateIndex(_) => "CREATE INDEX",
        Statement::CreateSchema { .. } => "CREATE SCHEMA",
        Statement::CreateView { .. } => "CREATE VIEW",
        Statement::CreateSequence { .. } => "CREATE SEQUENCE",
        Statement::CreateRole { .. } => "CREATE ROLE",
        Statement::Drop { object_type, .. } => match object_type {
            ObjectType::Table => "DROP TABLE",
            ObjectType::View => "DROP VIEW",
            ObjectType::MaterializedView => "DROP MATERIALIZED VIEW",
            ObjectType::Index => "DROP INDEX",
            ObjectType::Schema => "DROP SCHEMA",
            ObjectType::Sequence => "DROP SEQUENCE",
            ObjectType::Type => "DROP TYPE",
            ObjectType::Role => "DROP ROLE",
            _ => "DROP",
        },
        Statement::Truncate(_) => "TRUNCATE TABLE",
        Statement::Comment { .. } => "COMMENT",
        Statement::Grant(_) => "GRANT",
        Statement::Revoke(_) => "REVOKE",
        _ => return None,
    })
}
