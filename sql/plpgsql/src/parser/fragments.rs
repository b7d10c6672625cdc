//! Pieces of SQL, which end at a word or sign outside of parentheses; targets; INTO.

use std::ops::Range;

use common::sqlstate::SqlState;

use super::{Parsed, Parser};
use crate::tokens::Kind;
use crate::tree::{Fragment, IntoClause, Part, Query, Target, Targets, VariableId};

impl Parser<'_> {
    /// An expression up to one of these, which is taken too: its index among them.
    pub(super) fn expression_until(&mut self, ends: &[&str]) -> Parsed<(Fragment, usize)> {
        self.until(ends, true)
    }

    /// The same for a statement.
    pub(super) fn statement_until(&mut self, ends: &[&str]) -> Parsed<(Fragment, usize)> {
        self.until(ends, false)
    }

    fn until(&mut self, ends: &[&str], is_expression: bool) -> Parsed<(Fragment, usize)> {
        let (tokens, end) = self.tokens_until(ends, is_expression)?;
        let text = self.text_between(tokens);
        Ok((self.fragment(text), end))
    }

    pub(super) fn text_between(&self, tokens: Range<usize>) -> String {
        self.tokens[tokens].split_first().map_or_else(String::new, |(first, rest)| {
            self.text[first.start..rest.last().unwrap_or(first).end].to_owned()
        })
    }

    fn tokens_until(
        &mut self,
        ends: &[&str],
        is_expression: bool,
    ) -> Parsed<(Range<usize>, usize)> {
        let start = self.at;
        let mut depth = 0_usize;
        loop {
            let token = self.peek();
            if depth == 0
                && let Some(end) = ends.iter().position(|end| self.is(token, end))
            {
                if self.at == start {
                    return Err(self.wrong(if is_expression {
                        "missing expression"
                    } else {
                        "missing SQL statement"
                    }));
                }
                self.at += 1;
                return Ok((start..self.at - 1, end));
            }
            match self.text_of(token) {
                "(" | "[" if token.kind == Kind::Symbol => depth += 1,
                ")" | "]" if token.kind == Kind::Symbol => {
                    depth =
                        depth.checked_sub(1).ok_or_else(|| self.wrong("mismatched parentheses"))?;
                }
                _ if token.kind == Kind::End || self.is(token, ";") => {
                    if depth > 0 {
                        return Err(self.wrong("mismatched parentheses"));
                    }
                    if token.kind == Kind::End {
                        return Err(self.unexpected());
                    }
                    let what = if is_expression { "expression" } else { "statement" };
                    let expected = ends.last().copied().unwrap_or(";").to_uppercase();
                    let message = format!("missing \"{expected}\" at end of SQL {what}");
                    return Err(self.error(token, SqlState::SYNTAX_ERROR, message));
                }
                _ => {}
            }
            self.at += 1;
        }
    }

    /// Expressions between commas up to one of these ends: its index among them.
    pub(super) fn expressions_until(&mut self, ends: &[&str]) -> Parsed<(Vec<Fragment>, usize)> {
        let mut all = vec![","];
        all.extend(ends);
        let mut expressions = Vec::new();
        loop {
            let (expression, end) = self.expression_until(&all)?;
            expressions.push(expression);
            if end > 0 {
                return Ok((expressions, end - 1));
            }
        }
    }

    /// A query up to this end: SQL, or EXECUTE with a text.
    pub(super) fn query_until(&mut self, end: &str) -> Parsed<Query> {
        if !self.accepts("execute") {
            return Ok(Query::Static(self.statement_until(&[end])?.0));
        }
        let (text, found) = self.expression_until(&["using", end])?;
        let using = if found == 0 { self.expressions_until(&[end])?.0 } else { Vec::new() };
        Ok(Query::Dynamic { text, using })
    }

    /// The names that begin at the next token, and how many tokens they take.
    pub(super) fn names_ahead(&self) -> (Vec<String>, usize) {
        let mut names = Vec::new();
        let mut count = 0;
        while let Some(name) = self.name_of(self.ahead(count)) {
            names.push(name);
            count += 1;
            if !self.is(self.ahead(count), ".") {
                break;
            }
            count += 1;
        }
        (names, count)
    }

    /// What is assigned to: a variable or a part of it. `with_elements`: a[1] too.
    pub(super) fn target(&mut self, with_elements: bool) -> Parsed<Target> {
        let first = self.peek();
        let (names, count) = self.names_ahead();
        if names.is_empty() {
            return Err(self.unexpected());
        }
        let Some((variable, used)) = self.scope.find(&names) else {
            let message = format!("\"{}\" is not a known variable", names.join("."));
            return Err(self.error(first, SqlState::SYNTAX_ERROR, message));
        };
        if self.variables[variable.0].is_constant {
            let message =
                format!("variable \"{}\" is declared CONSTANT", self.variables[variable.0].name);
            return Err(self.error(first, SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        self.at += count;
        let mut path: Vec<Part> = names[used..].iter().cloned().map(Part::Field).collect();
        while with_elements && self.next_is("[") {
            self.at += 1;
            path.push(self.subscript()?);
            while self.accepts(".") {
                path.push(Part::Field(self.name()?));
            }
        }
        Ok(Target { variable, name: names.join("."), path })
    }

    /// After an opening square bracket: `i]`, or `low:high]`.
    fn subscript(&mut self) -> Parsed<Part> {
        let low = if self.accepts(":") {
            None
        } else {
            let (first, end) = self.expression_until(&[":", "]"])?;
            if end == 1 {
                return Ok(Part::Element(first));
            }
            Some(first)
        };
        let high = if self.accepts("]") { None } else { Some(self.expression_until(&["]"])?.0) };
        Ok(Part::Slice(low, high))
    }

    pub(super) fn targets(&mut self) -> Parsed<Targets> {
        let mut targets = vec![self.target(false)?];
        while self.accepts(",") {
            targets.push(self.target(false)?);
        }
        Ok(targets)
    }

    /// What follows INTO.
    pub(super) fn into(&mut self) -> Parsed<IntoClause> {
        let is_strict = self.accepts("strict");
        Ok(IntoClause { is_strict, targets: self.targets()? })
    }

    /// A statement up to the semicolon, and the INTO that stood in it.
    pub(super) fn statement_with_into(&mut self) -> Parsed<(Fragment, Option<IntoClause>)> {
        let start = self.at;
        let mut into: Option<(IntoClause, Range<usize>)> = None;
        while !self.next_is(";") {
            if self.peek().kind == Kind::End {
                return Err(self.wrong("unexpected end of function definition"));
            }
            let before = self.at;
            let is_own = before > start
                && ["insert", "merge"].iter().any(|word| self.is(self.tokens[before - 1], word));
            if !self.accepts("into") || is_own {
                self.at = before + 1;
                continue;
            }
            if into.is_some() {
                self.at = before;
                let message = "INTO specified more than once";
                return Err(self.error(self.peek(), SqlState::SYNTAX_ERROR, message));
            }
            into = Some((self.into()?, before..self.at));
        }
        let end = self.at;
        self.at += 1;
        let text = match &into {
            None => self.text_between(start..end),
            Some((_, position)) => format!(
                "{} {}",
                self.text_between(start..position.start),
                self.text_between(position.end..end)
            ),
        };
        Ok((self.fragment(text.trim_end().to_owned()), into.map(|(into, _)| into)))
    }

    /// A variable that holds a cursor's name.
    pub(super) fn cursor_variable(&mut self) -> Parsed<VariableId> {
        let token = self.peek();
        let (names, count) = self.names_ahead();
        match self.scope.find(&names) {
            Some((variable, used)) if used == names.len() && self.is_cursor(variable) => {
                self.at += count;
                Ok(variable)
            }
            Some(_) => {
                let message =
                    format!("variable \"{}\" must be of type cursor or refcursor", names.join("."));
                Err(self.error(token, SqlState::DATATYPE_MISMATCH, message))
            }
            None if names.is_empty() => Err(self.unexpected()),
            None => Err(self.error(
                token,
                SqlState::SYNTAX_ERROR,
                format!("\"{}\" is not a known variable", names.join(".")),
            )),
        }
    }

    pub(super) fn is_cursor(&self, variable: VariableId) -> bool {
        use crate::tree::DeclaredType;
        matches!(self.variables[variable.0].ty, DeclaredType::Cursor | DeclaredType::Given)
    }
}
