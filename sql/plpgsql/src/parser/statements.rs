//! Parses a statement, dispatching on its first tokens.

use common::error::Report;
use common::sqlstate::SqlState;

use super::{Parsed, Parser, Returns};
use crate::tokens::Kind;
use crate::tree::{DeclaredType, Query, Statement, StatementKind};

/// The words that begin a statement of SQL.
const SQL_COMMANDS: [&str; 51] = [
    "abort",
    "alter",
    "analyse",
    "analyze",
    "begin",
    "call",
    "checkpoint",
    "close",
    "cluster",
    "comment",
    "copy",
    "create",
    "deallocate",
    "declare",
    "delete",
    "discard",
    "do",
    "drop",
    "end",
    "execute",
    "explain",
    "fetch",
    "grant",
    "import",
    "insert",
    "listen",
    "load",
    "lock",
    "merge",
    "move",
    "notify",
    "prepare",
    "reassign",
    "refresh",
    "reindex",
    "release",
    "reset",
    "revoke",
    "savepoint",
    "security",
    "select",
    "set",
    "show",
    "start",
    "table",
    "truncate",
    "unlisten",
    "update",
    "vacuum",
    "values",
    "with",
];

impl Parser<'_> {
    /// Statements up to a word that ends them.
    pub(super) fn statements(&mut self) -> Parsed<Vec<Statement>> {
        let mut statements = Vec::new();
        while !["end", "exception", "elsif", "elseif", "else", "when"]
            .iter()
            .any(|end| self.next_is(end))
        {
            if self.peek().kind == Kind::End {
                return Err(self.unexpected());
            }
            let line = self.line_of(self.peek());
            statements.push(Statement { line, kind: self.statement()? });
        }
        Ok(statements)
    }

    fn statement(&mut self) -> Parsed<StatementKind> {
        if self.is_assignment() {
            let start = self.at;
            let target = self.target(true)?;
            self.at += 1;
            let value = self.expression_until(&[";"])?.0;
            return Ok(StatementKind::Assign {
                target,
                value,
                text: self.text_between(start..self.at - 1),
            });
        }
        let label = self.label()?;
        let begins = self.peek();
        let word = if begins.kind == Kind::Word {
            self.text_of(begins).to_ascii_lowercase()
        } else {
            String::new()
        };
        match word.as_str() {
            "declare" | "begin" => {
                let block = self.block(label)?;
                self.expect(";")?;
                return Ok(StatementKind::Block(block));
            }
            "loop" | "while" | "for" | "foreach" => {
                return self.deeper(|parser| parser.loop_statement(label));
            }
            _ if label.is_some() => return Err(self.unexpected()),
            _ => {}
        }
        self.at += 1;
        match word.as_str() {
            "if" => self.deeper(Self::if_statement),
            "case" => self.deeper(Self::case_statement),
            "exit" | "continue" => self.exit(word == "continue"),
            "return" => self.return_statement(),
            "raise" => self.raise(),
            "assert" => self.assert(),
            "perform" => Ok(StatementKind::Perform(self.expression_until(&[";"])?.0)),
            "execute" => self.execute(),
            "get" => self.diagnostics(),
            "open" => self.open(),
            "fetch" => self.fetch(false),
            "move" => self.fetch(true),
            "close" => {
                let cursor = self.cursor_variable()?;
                self.expect(";")?;
                Ok(StatementKind::Close(cursor))
            }
            "null" => {
                self.expect(";")?;
                Ok(StatementKind::Null)
            }
            "commit" => Ok(StatementKind::Commit { is_chain: self.chain()? }),
            "rollback" => Ok(StatementKind::Rollback { is_chain: self.chain()? }),
            _ => {
                self.at -= 1;
                if begins.kind != Kind::Word {
                    return Err(self.unexpected());
                }
                let start = self.at;
                let (statement, into) = self.statement_with_into()?;
                if !SQL_COMMANDS.contains(&word.as_str()) {
                    self.at = start;
                    return Err(self.unexpected());
                }
                Ok(StatementKind::Sql { statement, into })
            }
        }
    }

    /// `x :=`, `x.y =`, `x[`
    fn is_assignment(&self) -> bool {
        let (names, count) = self.names_ahead();
        !names.is_empty() && [":=", "=", "["].iter().any(|sign| self.is(self.ahead(count), sign))
    }

    fn chain(&mut self) -> Parsed<bool> {
        let has_clause = self.accepts("and");
        let is_chain = has_clause && !self.accepts("no");
        if has_clause {
            self.expect("chain")?;
        }
        self.expect(";")?;
        Ok(is_chain)
    }

    fn if_statement(&mut self) -> Parsed<StatementKind> {
        let mut branches = vec![(self.expression_until(&["then"])?.0, self.statements()?)];
        while self.accepts("elsif") || self.accepts("elseif") {
            branches.push((self.expression_until(&["then"])?.0, self.statements()?));
        }
        let otherwise = if self.accepts("else") { self.statements()? } else { Vec::new() };
        self.expect("end")?;
        self.expect("if")?;
        self.expect(";")?;
        Ok(StatementKind::If { branches, otherwise })
    }

    fn case_statement(&mut self) -> Parsed<StatementKind> {
        let outer = self.scope.clone();
        let mut operand = None;
        if !self.next_is("when") {
            let value = self.expression_until(&["when"])?.0;
            self.at -= 1;
            operand = Some((self.declare("__case__variable__", DeclaredType::Given), value));
        }
        let mut branches = Vec::new();
        while self.accepts("when") {
            let mut condition = self.expression_until(&["then"])?.0;
            if operand.is_some() {
                condition.text = format!("__case__variable__ IN ({})", condition.text);
            }
            branches.push((condition, self.statements()?));
        }
        if branches.is_empty() {
            return Err(self.unexpected());
        }
        let otherwise = if self.accepts("else") { Some(self.statements()?) } else { None };
        self.expect("end")?;
        self.expect("case")?;
        self.expect(";")?;
        self.scope = outer;
        Ok(StatementKind::Case { operand, branches, otherwise })
    }

    fn return_statement(&mut self) -> Parsed<StatementKind> {
        if self.accepts("next") {
            self.require_set("RETURN NEXT")?;
            if self.returns == Returns::Columns {
                if !self.next_is(";") {
                    return Err(self.mismatch(
                        "RETURN NEXT cannot have a parameter in function with OUT parameters",
                    ));
                }
                self.at += 1;
                return Ok(StatementKind::ReturnNext(None));
            }
            return Ok(StatementKind::ReturnNext(Some(self.expression_until(&[";"])?.0)));
        }
        if self.accepts("query") {
            self.require_set("RETURN QUERY")?;
            return Ok(StatementKind::ReturnQuery(self.query_until(";")?));
        }
        let message = match self.returns {
            _ if self.returns_set => "RETURN cannot have a parameter in function returning set",
            Returns::Void => "RETURN cannot have a parameter in function returning void",
            Returns::Procedure => "RETURN cannot have a parameter in a procedure",
            Returns::Columns => "RETURN cannot have a parameter in function with OUT parameters",
            Returns::Value => {
                return Ok(StatementKind::Return(Some(self.expression_until(&[";"])?.0)));
            }
        };
        if self.accepts(";") {
            return Ok(StatementKind::Return(None));
        }
        let report = self.mismatch(message);
        Err(if self.returns_set {
            report.with_hint("Use RETURN NEXT or RETURN QUERY.")
        } else {
            report
        })
    }

    fn require_set(&self, what: &str) -> Parsed<()> {
        if self.returns_set {
            Ok(())
        } else {
            Err(self.mismatch(&format!("cannot use {what} in a non-SETOF function")))
        }
    }

    fn mismatch(&self, message: &str) -> Report {
        self.error(self.peek(), SqlState::DATATYPE_MISMATCH, message)
    }

    fn execute(&mut self) -> Parsed<StatementKind> {
        let (text, mut end) = self.expression_until(&["into", "using", ";"])?;
        let (mut into, mut using) = (None, Vec::new());
        while end < 2 {
            if end == 0 && into.is_none() {
                into = Some(self.into()?);
                end = ["into", "using", ";"]
                    .iter()
                    .position(|word| self.accepts(word))
                    .ok_or_else(|| self.unexpected())?;
            } else if end == 1 && using.is_empty() {
                (using, end) = self.expressions_until(&["into", "using", ";"])?;
            } else {
                self.at -= 1;
                return Err(self.unexpected());
            }
        }
        Ok(StatementKind::Execute { query: Query::Dynamic { text, using }, into })
    }
}
