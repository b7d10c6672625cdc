//! LOOP, WHILE, FOR, FOREACH, and what leaves them.

use common::sqlstate::SqlState;

use super::{Parsed, Parser};
use crate::scope::LevelKind;
use crate::tokens::Token;
use crate::tree::{DeclaredType, Loop, Over, Query, StatementKind, Targets};

impl Parser<'_> {
    pub(super) fn loop_statement(&mut self, label: Option<String>) -> Parsed<StatementKind> {
        let outer = self.scope.clone();
        self.scope = self.scope.level(label.clone(), LevelKind::Loop);
        let over = if self.accepts("loop") {
            Over::Forever
        } else if self.accepts("while") {
            Over::While(self.expression_until(&["loop"])?.0)
        } else if self.accepts("foreach") {
            self.elements()?
        } else {
            self.expect("for")?;
            self.for_loop()?
        };
        let statements = self.statements()?;
        self.expect("end")?;
        self.expect("loop")?;
        self.end_label(label.as_deref())?;
        self.expect(";")?;
        self.scope = outer;
        Ok(StatementKind::Loop(Loop { label, over, statements }))
    }

    fn elements(&mut self) -> Parsed<Over> {
        let into = self.targets()?;
        let mut slice = 0;
        if self.accepts("slice") {
            let token = self.next();
            slice = self.text_of(token).parse().map_err(|_| self.unexpected())?;
        }
        self.expect("in")?;
        self.expect("array")?;
        Ok(Over::Elements { into, slice, array: self.expression_until(&["loop"])?.0 })
    }

    fn for_loop(&mut self) -> Parsed<Over> {
        // Whether the names are those of variables that are there depends on what follows.
        let first = self.peek();
        let start = self.at;
        let mut names = 0;
        loop {
            let (_, count) = self.names_ahead();
            if count == 0 {
                return Err(self.unexpected());
            }
            names += 1;
            self.at += count;
            if !self.accepts(",") {
                break;
            }
        }
        self.expect("in")?;
        if self.next_is("execute") {
            let query = self.query_until("loop")?;
            return self.rows(first, start, query);
        }
        let (parts, count) = self.names_ahead();
        if let Some((cursor, used)) = self.scope.find(&parts)
            && used == parts.len()
            && self.variables[cursor.0].ty == DeclaredType::Cursor
            && (self.is(self.ahead(count), "loop") || self.is(self.ahead(count), "("))
        {
            self.at += count;
            return self.cursor_loop(first, cursor);
        }
        let is_reverse = self.accepts("reverse");
        let (query, end) = self.expression_until(&["..", "loop"])?;
        if end == 1 {
            if is_reverse {
                return Err(self.error(
                    first,
                    SqlState::SYNTAX_ERROR,
                    "cannot specify REVERSE in query FOR loop",
                ));
            }
            return self.rows(first, start, Query::Static(query));
        }
        let (to, end) = self.expression_until(&["by", "loop"])?;
        let by = if end == 0 { Some(self.expression_until(&["loop"])?.0) } else { None };
        let name = self.name_of(first).unwrap_or_default();
        if names > 1 || self.is(self.tokens[start + 1], ".") {
            return Err(self.error(
                first,
                SqlState::SYNTAX_ERROR,
                "integer FOR loop must have only one target variable",
            ));
        }
        let variable = self.declare(&name, DeclaredType::Named("integer".into()));
        Ok(Over::Integers { variable, from: query, to, by, is_reverse })
    }

    /// A loop over a query's rows: what it fills are variables that are there.
    fn rows(&mut self, first: Token, start: usize, query: Query) -> Parsed<Over> {
        let end = std::mem::replace(&mut self.at, start);
        let into: Targets = self.targets().map_err(|error| match error.sqlstate {
            SqlState::SYNTAX_ERROR => {
                let message = "loop variable of loop over rows must be a record variable or list \
                               of scalar variables";
                self.error(first, SqlState::SYNTAX_ERROR, message)
            }
            _ => error,
        })?;
        self.at = end;
        Ok(Over::Rows { into, query })
    }

    fn cursor_loop(&mut self, first: Token, cursor: crate::tree::VariableId) -> Parsed<Over> {
        if self.variables[cursor.0].cursor.is_none() {
            return Err(self.error(
                first,
                SqlState::SYNTAX_ERROR,
                "cursor FOR loop must use a bound cursor variable",
            ));
        }
        let arguments = self.cursor_arguments(cursor)?;
        self.expect("loop")?;
        let name = self.name_of(first).unwrap_or_default();
        let record = self.declare(&name, DeclaredType::Record);
        Ok(Over::Cursor { record, cursor, arguments })
    }

    pub(super) fn exit(&mut self, is_continue: bool) -> Parsed<StatementKind> {
        let what = if is_continue { "CONTINUE" } else { "EXIT" };
        let begins = self.tokens[self.at - 1];
        let token = self.peek();
        let mut label = None;
        if !self.next_is(";") && !self.next_is("when") {
            let name = self.name()?;
            match self.scope.labelled(&name) {
                None => {
                    let message = format!(
                        "there is no label \"{name}\" attached to any block or loop enclosing \
                         this statement"
                    );
                    return Err(self.error(token, SqlState::SYNTAX_ERROR, message));
                }
                Some(LevelKind::Block) if is_continue => {
                    let message = format!("block label \"{name}\" cannot be used in CONTINUE");
                    return Err(self.error(token, SqlState::SYNTAX_ERROR, message));
                }
                Some(_) => label = Some(name),
            }
        } else if !self.scope.is_in_loop() {
            let message = match is_continue {
                true => "CONTINUE cannot be used outside a loop".to_owned(),
                false => format!("{what} cannot be used outside a loop, unless it has a label"),
            };
            return Err(self.error(begins, SqlState::SYNTAX_ERROR, message));
        }
        let when = if self.accepts("when") { Some(self.expression_until(&[";"])?.0) } else { None };
        if when.is_none() {
            self.expect(";")?;
        }
        Ok(StatementKind::Exit { label, when, is_continue })
    }
}
