//! DECLARE.

use common::error::Report;
use common::sqlstate::SqlState;

use super::{Parsed, Parser};
use crate::scope::LevelKind;
use crate::tokens::Kind;
use crate::tree::{BoundCursor, DeclaredType, VariableId};

/// What ends a type's name.
const TYPE_ENDS: [&str; 8] = [";", "collate", "not", "default", ":=", "=", ",", ")"];
/// Variables of one text.
const VARIABLES_MAX: usize = 10_000;

impl Parser<'_> {
    pub(super) fn declarations(&mut self) -> Parsed<Vec<VariableId>> {
        let mut declared = Vec::new();
        while !self.next_is("begin") {
            // One DECLARE more does no harm.
            if !self.accepts("declare") {
                declared.extend(self.declaration()?);
            }
        }
        Ok(declared)
    }

    fn declaration(&mut self) -> Parsed<Option<VariableId>> {
        if self.scope.declares(&self.name_of(self.peek()).unwrap_or_default()) {
            return Err(self.wrong("duplicate declaration"));
        }
        if self.variables.len() >= VARIABLES_MAX {
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many variables"));
        }
        if !matches!(self.peek().kind, Kind::Word | Kind::Quoted) {
            return Err(self.unexpected());
        }
        let line = self.line_of(self.peek());
        let name = self.name()?;
        if self.accepts("alias") {
            self.expect("for")?;
            let token = self.peek();
            let mut parts = vec![self.name()?];
            while self.accepts(".") {
                parts.push(self.name()?);
            }
            let missing = || {
                self.error(
                    token,
                    SqlState::UNDEFINED_OBJECT,
                    format!("variable \"{}\" does not exist", parts.join(".")),
                )
            };
            let (id, _) = self
                .scope
                .find(&parts)
                .filter(|(_, used)| *used == parts.len())
                .ok_or_else(missing)?;
            self.scope = self.scope.variable(&name, id);
            self.expect(";")?;
            return Ok(None);
        }
        let scroll = match (self.accepts("no"), self.accepts("scroll")) {
            (false, false) => None,
            (no, true) => Some(!no),
            (true, false) => return Err(self.unexpected()),
        };
        if scroll.is_some() || self.next_is("cursor") {
            return self.cursor_declaration(&name, scroll).map(Some);
        }
        let is_constant = self.accepts("constant");
        let ty = self.declared_type()?;
        let mut collation: Option<Vec<String>> = None;
        while self.accepts(if collation.is_none() { "collate" } else { "." }) {
            collation.get_or_insert_default().push(self.name()?);
        }
        let is_not_null = self.accepts("not");
        if is_not_null {
            self.expect("null")?;
        }
        let before_default = self.peek();
        let has_default = self.accepts("default") || self.accepts(":=") || self.accepts("=");
        let default = if has_default { Some(self.expression_until(&[";"])?.0) } else { None };
        if !has_default {
            self.expect(";")?;
        }
        if is_not_null && default.is_none() {
            let message = format!(
                "variable \"{name}\" must have a default value, since it's declared NOT NULL"
            );
            return Err(self.error(before_default, SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let id = self.declare(&name, ty);
        let variable = &mut self.variables[id.0];
        variable.collation = collation;
        (variable.is_constant, variable.is_not_null, variable.default, variable.line) =
            (is_constant, is_not_null, default, line);
        Ok(Some(id))
    }

    /// A type up to what may follow one.
    pub(super) fn declared_type(&mut self) -> Parsed<DeclaredType> {
        let start = self.at;
        let mut depth = 0_usize;
        while self.peek().kind != Kind::End
            && (depth > 0 || !TYPE_ENDS.iter().any(|end| self.next_is(end)))
        {
            let token = self.next();
            match self.text_of(token) {
                "(" | "[" => depth += 1,
                ")" | "]" => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
        let tokens = &self.tokens[start..self.at];
        let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else {
            return Err(self.wrong("missing data type declaration"));
        };
        let text = &self.text[first.start..last.end];
        if let [names @ .., percent, word] = tokens
            && self.is(*percent, "%")
        {
            let parts: Vec<String> =
                names.iter().filter_map(|token| self.name_of(*token)).collect();
            if self.is(*word, "rowtype") {
                return Ok(DeclaredType::RowOf(parts));
            }
            return Ok(match self.scope.find(&parts) {
                Some((id, used)) => DeclaredType::OfVariable(id, parts[used..].to_vec()),
                None => DeclaredType::OfColumn(parts),
            });
        }
        Ok(match text.to_ascii_lowercase().as_str() {
            "record" => DeclaredType::Record,
            "refcursor" | "pg_catalog.refcursor" => DeclaredType::Cursor,
            _ => DeclaredType::Named(text.to_owned()),
        })
    }

    fn cursor_declaration(&mut self, name: &str, scroll: Option<bool>) -> Parsed<VariableId> {
        self.expect("cursor")?;
        let outer = self.scope.clone();
        self.scope = self.scope.level(None, LevelKind::Block);
        let mut arguments = Vec::new();
        if self.accepts("(") {
            loop {
                let argument = self.name()?;
                let ty = self.declared_type()?;
                arguments.push(self.declare(&argument, ty));
                if !self.accepts(",") {
                    break;
                }
            }
            self.expect(")")?;
        }
        if !self.accepts("for") {
            self.expect("is")?;
        }
        let query = self.statement_until(&[";"])?.0;
        self.scope = outer;
        let id = self.declare(name, DeclaredType::Cursor);
        self.variables[id.0].cursor = Some(Box::new(BoundCursor { arguments, query, scroll }));
        Ok(id)
    }
}
