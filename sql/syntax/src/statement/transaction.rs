//! Transaction control.

use crate::parser::{Parsed, Parser};

/// A statement that begins, changes or ends a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransactionStatement {
    /// BEGIN, or START TRANSACTION.
    Begin {
        is_start: bool,
        modes: Modes,
    },
    /// COMMIT or ROLLBACK.
    End {
        commits: bool,
        chain: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    /// SET TRANSACTION, or SET SESSION CHARACTERISTICS.
    SetModes {
        modes: Modes,
        for_session: bool,
    },
    SetSnapshot(String),
    /// PREPARE TRANSACTION.
    Prepare(String),
    /// COMMIT PREPARED or ROLLBACK PREPARED.
    EndPrepared {
        commits: bool,
        name: String,
    },
}

/// The modes that are given; of each the last.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Modes {
    pub isolation: Option<IsolationLevel>,
    pub read_only: Option<bool>,
    pub deferrable: Option<bool>,
}

/// An isolation level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IsolationLevel {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

pub(super) fn parse(parser: &mut Parser<'_>) -> Parsed<TransactionStatement> {
    if parser.take("prepare transaction") {
        return parser.string().map(TransactionStatement::Prepare);
    }
    if parser.take("savepoint") {
        return parser.plain_name().map(TransactionStatement::Savepoint);
    }
    if parser.take("release") {
        return savepoint(parser).map(TransactionStatement::Release);
    }
    if parser.clause("start transaction")? {
        return Ok(TransactionStatement::Begin { is_start: true, modes: modes(parser, false)? });
    }
    if let Some(commits) = parser.choice(&[("commit prepared", true), ("rollback prepared", false)])
    {
        return Ok(TransactionStatement::EndPrepared { commits, name: parser.string()? });
    }
    let verb = parser.label()?.name;
    _ = parser.take("work") || parser.take("transaction");
    if verb == "begin" {
        return Ok(TransactionStatement::Begin { is_start: false, modes: modes(parser, false)? });
    }
    if verb == "rollback" && parser.take("to") {
        return savepoint(parser).map(TransactionStatement::RollbackTo);
    }
    let chain = parser.after("and", |it| it.one_of(&[("chain", true), ("no chain", false)]))?;
    Ok(TransactionStatement::End {
        commits: matches!(verb.as_str(), "commit" | "end"),
        chain: chain == Some(true),
    })
}

fn savepoint(parser: &mut Parser<'_>) -> Parsed<String> {
    _ = !parser.ends_after(1) && parser.take("savepoint");
    parser.plain_name()
}

/// Modes up to the end of the statement, with or without commas.
pub(super) fn modes(parser: &mut Parser<'_>, mut needs_one: bool) -> Parsed<Modes> {
    let mut modes = Modes::default();
    while needs_one || !parser.is_at_end() {
        if parser.clause("isolation level")? {
            modes.isolation = Some(parser.one_of(&[
                ("read uncommitted", IsolationLevel::ReadUncommitted),
                ("read committed", IsolationLevel::ReadCommitted),
                ("repeatable read", IsolationLevel::RepeatableRead),
                ("serializable", IsolationLevel::Serializable),
            ])?);
        } else if parser.take("read") {
            modes.read_only = Some(parser.one_of(&[("only", true), ("write", false)])?);
        } else {
            modes.deferrable =
                Some(parser.one_of(&[("deferrable", true), ("not deferrable", false)])?);
        }
        needs_one = parser.take(",");
    }
    Ok(modes)
}
