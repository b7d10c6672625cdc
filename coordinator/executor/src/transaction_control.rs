//! BEGIN, COMMIT, ROLLBACK, SAVEPOINT, and what SET says of transactions.

pub(crate) mod import_snapshot;

use common::error::Report;
use common::sqlstate::SqlState;
use compiler::bound::{BoundCursor, BoundStatement};
use futures::future::BoxFuture;
use schema::isolation::{Isolation, Modes, NewModes};
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::statement::transaction::{self as tree, IsolationLevel, TransactionStatement};

use crate::result::StatementResult;
use crate::session::SessionState;
use crate::stale_map;

/// What a statement is to the transaction that it runs in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatementKind {
    /// It reads or writes.
    Query,
    /// It concerns the session or the transaction alone.
    Control,
}

impl StatementKind {
    /// The kind of a statement.
    pub fn of(statement: &BoundStatement, session: &SessionState) -> Self {
        // By itself, a program may end transactions, and only its statements count.
        let of_program =
            if session.transaction.is_explicit() { Self::Query } else { Self::Control };
        let BoundStatement::Utility(tree) = statement else {
            return match statement {
                BoundStatement::Call(_) => of_program,
                BoundStatement::Empty => Self::Control,
                BoundStatement::Cursor(cursor)
                    if !matches!(cursor.as_ref(), BoundCursor::Declare(_)) =>
                {
                    Self::Control
                }
                _ => Self::Query,
            };
        };
        match tree.as_ref() {
            Statement::Transaction(_)
            | Statement::Set { .. }
            | Statement::SetConstraints { .. }
            | Statement::Show(_)
            | Statement::Discard(_)
            | Statement::Prepare { .. }
            | Statement::Deallocate(_)
            | Statement::Listen(_)
            | Statement::Unlisten(_)
            | Statement::Notify { .. } => Self::Control,
            // A snapshot that is taken after it sees what it has waited for.
            Statement::Lock(_) => Self::Control,
            // What these execute counts.
            Statement::Database(_) | Statement::Maintenance(_) | Statement::Execute(_) => {
                Self::Control
            }
            Statement::Routine(_) => of_program,
            _ => Self::Query,
        }
    }

    /// Whether it reads or writes.
    pub fn queries(self) -> bool {
        self == Self::Query
    }
}

/// Whether a failed block takes a statement: what ends the block or goes back to a savepoint, and
/// nothing at all.
pub(crate) fn ends_block(statement: &ParsedStatement) -> bool {
    use TransactionStatement::{End, Prepare, RollbackTo};
    use syntax::statement::Statement;
    matches!(
        *statement.tree,
        Statement::Empty | Statement::Transaction(End { .. } | RollbackTo(_) | Prepare(_))
    )
}

/// Runs a statement of transaction control.
pub async fn execute(
    session: &mut SessionState,
    statement: &TransactionStatement,
) -> Result<StatementResult, Report> {
    let tag = match statement {
        TransactionStatement::Begin { is_start, modes } => {
            return begin(session, new_modes(modes), !is_start);
        }
        TransactionStatement::End { commits, chain } => {
            return end(session, *commits, *chain).await;
        }
        TransactionStatement::RollbackTo(name) => {
            require_block(session, "ROLLBACK TO SAVEPOINT")?;
            let position = session.transaction.savepoint(name)?;
            session.roll_back_to_savepoint(position).await?;
            "ROLLBACK"
        }
        TransactionStatement::SetSnapshot(identifier) => {
            Box::pin(import_snapshot::import(session, identifier)).await?;
            "SET"
        }
        TransactionStatement::SetModes { modes, for_session } => {
            set_modes(session, new_modes(modes), *for_session)?;
            "SET"
        }
        TransactionStatement::Savepoint(name) => {
            require_block(session, "SAVEPOINT")?;
            session.set_savepoint(name.clone());
            "SAVEPOINT"
        }
        TransactionStatement::Release(name) => {
            require_block(session, "RELEASE SAVEPOINT")?;
            let position = session.transaction.savepoint(name)?;
            session.release_savepoint(position);
            "RELEASE"
        }
        TransactionStatement::Prepare(_) => return Box::pin(prepare_transaction(session)).await,
        TransactionStatement::EndPrepared { commits, .. } if session.transaction.is_begun() => {
            let verb = if *commits { "COMMIT" } else { "ROLLBACK" };
            let message = format!("{verb} PREPARED cannot run inside a transaction block");
            return Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        TransactionStatement::EndPrepared { name, .. } => {
            let message = format!("prepared transaction with identifier \"{name}\" does not exist");
            return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
        }
    };
    Ok(StatementResult::Command(tag.to_owned()))
}

/// PREPARE TRANSACTION, as in a PostgreSQL where `max_prepared_transactions` is 0.
async fn prepare_transaction(session: &mut SessionState) -> Result<StatementResult, Report> {
    let had_work = session.transaction.is_explicit() && !session.transaction.is_failed();
    let done = end(session, false, false).await?;
    if had_work {
        let report = Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "prepared transactions are disabled",
        );
        return Err(report.with_hint("Set max_prepared_transactions to a nonzero value."));
    }
    Ok(done)
}

fn require_block(session: &SessionState, what: &str) -> Result<(), Report> {
    if session.transaction.is_explicit() {
        return Ok(());
    }
    Err(Report::new(
        SqlState::NO_ACTIVE_SQL_TRANSACTION,
        format!("{what} can only be used in transaction blocks"),
    ))
}

/// The modes that a list names; of several of a kind, the last one.
fn new_modes(modes: &tree::Modes) -> NewModes {
    let isolation = modes.isolation.map(|level| match level {
        IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
        IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
        IsolationLevel::RepeatableRead => Isolation::RepeatableRead,
        IsolationLevel::Serializable => Isolation::Serializable,
    });
    NewModes { isolation, read_only: modes.read_only, deferrable: modes.deferrable }
}

fn begin(
    session: &mut SessionState,
    modes: NewModes,
    is_begin: bool,
) -> Result<StatementResult, Report> {
    if session.transaction.is_explicit() {
        session.notices.push(Report::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "there is already a transaction in progress",
        ));
    }
    session.open_block(false);
    session.transaction.make_explicit();
    session.transaction.set_modes(modes)?;
    Ok(StatementResult::Command(if is_begin { "BEGIN" } else { "START TRANSACTION" }.into()))
}

/// SET TRANSACTION, and SET SESSION CHARACTERISTICS AS TRANSACTION.
fn set_modes(session: &mut SessionState, new: NewModes, for_session: bool) -> Result<(), Report> {
    if !for_session {
        if !session.transaction.is_begun() {
            session.notices.push(Report::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION can only be used in transaction blocks",
            ));
            return Ok(());
        }
        return session.transaction.set_modes(new);
    }
    let on_off = |on: bool| if on { "on" } else { "off" };
    session.change_settings(false, |settings| {
        if let Some(isolation) = new.isolation {
            settings.set("default_transaction_isolation", isolation.name())?;
        }
        if let Some(read_only) = new.read_only {
            settings.set("default_transaction_read_only", on_off(read_only))?;
        }
        if let Some(deferrable) = new.deferrable {
            settings.set("default_transaction_deferrable", on_off(deferrable))?;
        }
        Ok(())
    })
}

/// SET of one of the settings that are the transaction's modes; `None` for any other.
pub fn set_mode_by_name(
    session: &mut SessionState,
    name: &str,
    value: &str,
) -> Option<Result<(), Report>> {
    let mut new = NewModes::default();
    // The value is checked as any setting's.
    let mut checked = session.settings.clone();
    let value = match name {
        "transaction_isolation" | "transaction_read_only" | "transaction_deferrable" => {
            match checked.set(name, value) {
                Ok(()) => checked.show(name).unwrap_or_default(),
                Err(error) => return Some(Err(error)),
            }
        }
        _ => return None,
    };
    match name {
        "transaction_isolation" => new.isolation = Isolation::named(&value),
        "transaction_read_only" => new.read_only = Some(value == "on"),
        _ => new.deferrable = Some(value == "on"),
    }
    Some(session.transaction.set_modes(new))
}

async fn end(
    session: &mut SessionState,
    commit: bool,
    chain: bool,
) -> Result<StatementResult, Report> {
    let name = if commit { "COMMIT" } else { "ROLLBACK" };
    if chain {
        require_block(session, &format!("{name} AND CHAIN"))?;
    } else if !session.transaction.is_explicit() {
        session.notices.push(Report::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "there is no transaction in progress",
        ));
    }
    // A block that has failed has lost its modes, as in PostgreSQL.
    let modes = if session.transaction.is_failed() {
        session.settings.default_modes()
    } else {
        session.modes()
    };
    let committed = end_block(session, commit).await.map_err(stale_map::as_conflict)?;
    if chain {
        chain_block(session, modes)?;
    }
    Ok(StatementResult::Command(if committed { "COMMIT" } else { "ROLLBACK" }.into()))
}

/// The next block of AND CHAIN, with the modes of the last.
fn chain_block(session: &mut SessionState, modes: Modes) -> Result<(), Report> {
    session.open_block(false);
    session.transaction.set_modes(modes.into())
}

/// Ends the block; answers whether its work is committed.
fn end_block(session: &mut SessionState, commit: bool) -> BoxFuture<'_, Result<bool, Report>> {
    Box::pin(async move {
        let commit = commit && !session.transaction.is_failed();
        let began = session.transaction.began_micros();
        let result = if commit {
            match crate::cursors::statements::hold(session).await {
                Ok(()) => session.commit().await,
                Err(error) => {
                    session.rollback().await;
                    Err(error)
                }
            }
        } else {
            session.rollback().await;
            Ok(None)
        };
        session.connected.exported_snapshots.lock().clear();
        session.take_over_settings();
        session.settings_scope.end(commit && result.is_ok(), &mut session.settings);
        session.calls.window_states = Default::default();
        session.cursors.end_block(commit && result.is_ok());
        session.end_transaction_locks().await;
        if let Some(began) = began.filter(|_| !commit || result.is_err()) {
            match &result {
                Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                    session.numbers.forget(began)
                }
                _ => session.numbers.roll_back(began),
            }
        }
        if let Some(at) = result? {
            session.last_commit = session.last_commit.max(at);
        }
        Ok(commit)
    })
}

/// COMMIT and ROLLBACK inside of a statement that is a block by itself: the next block follows at
/// once.
pub async fn next_implicit(
    session: &mut SessionState,
    commit: bool,
    chain: bool,
) -> Result<(), Report> {
    let modes = session.modes();
    end_block(session, commit).await.map_err(stale_map::as_conflict)?;
    session.open_block(true);
    if chain { session.transaction.set_modes(modes.into()) } else { Ok(()) }
}

/// Ends the implicit block of a simple query, a pipeline or a statement.
pub async fn end_implicit(session: &mut SessionState, succeeded: bool) -> Result<(), Report> {
    if !session.transaction.is_explicit() && session.transaction.is_begun() {
        end_block(session, succeeded).await?;
    }
    Ok(())
}
