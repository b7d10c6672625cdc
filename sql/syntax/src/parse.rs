//! The entry points: text to syntax trees, with PostgreSQL's syntax errors.
//!
//! [`parse_statements`], [`parse_type`] and [`parse_client_expression`] are for a client's text.
//! [`parse_stored_expression`] and [`parse_stored_query`] are for the definitions that formats 1 to
//! 13 have stored as text, which may name objects by their oids and have no positions.

use std::sync::Arc;

use common::definitions::Stored;
use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::tokenizer::Token;
use types::format_settings::FormatSettings;

use crate::ast::{Expr, ObjectName, Query, TypeName};
use crate::legacy::unmark;
use crate::lexer::Origin;
use crate::parser::{Parser, parse_all};
use crate::statement::routine::{RoutineName, routine_name};
use crate::statement::{self, Statement};
use crate::table::create;
use crate::variables::Names;

/// One statement of a text.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    /// The statement's own text.
    text: Arc<str>,
    /// The whole text that it stood in: error positions count from its beginning.
    source: Arc<str>,
    pub tree: Arc<Statement>,
    /// What its constants are read with, if not with the session's settings.
    pub literal_format: Option<Arc<FormatSettings>>,
    /// The variables of the program that it stands in.
    pub names: Option<Arc<dyn Names>>,
    /// What runs in place of `tree`, in a body in RETURN or BEGIN ATOMIC form.
    pub resolved: Option<Arc<ResolvedStatement>>,
    /// It is built in, and may name relations by their oids ([`ObjectName::of_oid`]).
    pub is_own: bool,
    /// Rules do not rewrite it. So it is with built-in statements, unless they act for a user.
    pub ignores_rules: bool,
    /// Names that were too long; they are reported with the statement.
    pub notices: Arc<[Report]>,
}

/// A statement of a routine, as it was bound when the routine was created.
#[derive(Clone, Debug)]
pub struct ResolvedStatement {
    pub tree: Stored,
    /// The routine reads only the first row.
    pub is_first_row_only: bool,
}

impl ParsedStatement {
    fn new(tree: Statement, text: Arc<str>, source: Arc<str>) -> Self {
        let tree = Arc::new(tree);
        Self {
            text,
            source,
            tree,
            literal_format: None,
            names: None,
            resolved: None,
            is_own: false,
            ignores_rules: false,
            notices: Arc::default(),
        }
    }

    /// The empty statement.
    pub fn empty() -> Self {
        Self::new(Statement::Empty, "".into(), "".into())
    }

    /// A statement that the server has built for itself. Only queries and DML get a text.
    pub fn built(statement: impl Into<Statement>) -> Self {
        let built = Self::empty().with_statement(statement.into());
        Self { is_own: true, ignores_rules: true, source: Arc::clone(&built.text), ..built }
    }

    /// The statement's own text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The statement's own text, shared.
    pub fn shared_text(&self) -> Arc<str> {
        Arc::clone(&self.text)
    }

    /// The text that positions count in.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Whether there is nothing but whitespace and comments.
    pub fn is_empty(&self) -> bool {
        matches!(*self.tree, Statement::Empty)
    }

    /// The same inside of a program with these variables.
    #[must_use]
    pub fn with_names(&self, names: Arc<dyn Names>) -> Self {
        Self { names: Some(names), ..self.clone() }
    }

    /// A statement that this one contains, such as that of PREPARE, or one that is made of its
    /// parts.
    #[must_use]
    pub fn with_statement(&self, statement: Statement) -> Self {
        let text = match &statement {
            Statement::Query(query) => query.to_string().into(),
            _ => Arc::clone(&self.text),
        };
        Self {
            text,
            tree: Arc::new(statement),
            resolved: None,
            notices: Arc::default(),
            ..self.clone()
        }
    }
}

/// Parses a text of statements, separated by semicolons. Empty statements between semicolons are
/// left out; a text without any statement gives none.
pub fn parse_statements(text: &str) -> Result<Vec<ParsedStatement>, Report> {
    let (mut parser, notices) = Parser::new(text, Origin::Client)?;
    let source: Arc<str> = text.into();
    let mut statements = Vec::new();
    while *parser.token(0) != Token::EOF {
        if parser.take(";") {
            continue;
        }
        let start = parser.span();
        let tree = statement::parse(&mut parser)?;
        if !parser.is_at_end() {
            return Err(parser.unexpected());
        }
        let own = match parser.since(start).text(text) {
            all if all.len() == text.len() => Arc::clone(&source),
            part => part.into(),
        };
        statements.push(ParsedStatement::new(tree, own, Arc::clone(&source)));
    }
    if let Some(first) = statements.first_mut().filter(|_| !notices.is_empty()) {
        first.notices = notices.into();
    }
    Ok(statements)
}

/// Parses the name of a type.
pub fn parse_type(text: &str) -> Result<TypeName, Report> {
    parse_all(text, Origin::Parameter, |parser| parser.type_name())
}

/// Parses the name of a function, which its arguments' types may follow.
pub fn parse_routine_name(text: &str) -> Result<RoutineName, Report> {
    parse_all(text, Origin::Parameter, routine_name)
}

/// Parses an expression that a client has given in a string.
pub fn parse_client_expression(text: &str) -> Result<Expr, Report> {
    parse_all(text, Origin::Parameter, |parser| parser.expression())
}

/// Parses the dotted name in a value such as `'public.t'::regclass`. This is the input syntax of a
/// type, so no word is reserved.
pub fn parse_name(text: &str) -> Result<ObjectName, Report> {
    let name = parse_all(text, Origin::Stored, |parser| parser.qualified_name());
    name.map_err(|_| Report::new(SqlState::INVALID_NAME, "invalid name syntax"))
}

/// One of the server's own tables, from what follows the name in its CREATE TABLE.
pub fn parse_table(name: ObjectName, definition: &'static str) -> Result<Statement, Report> {
    let table = parse_all(definition, Origin::Stored, |it| create::definition(it, name))?;
    Ok(Statement::CreateTable(Box::new(table)))
}

/// Parses a stored expression.
pub fn parse_stored_expression(text: &str) -> Result<Expr, Report> {
    let mut tree = parse_all(text, Origin::Stored, |parser| parser.expression())?;
    unmark(&mut tree, text);
    Ok(tree)
}

/// Parses a stored query.
pub fn parse_stored_query(text: &str) -> Result<Query, Report> {
    let mut tree = parse_all(text, Origin::Stored, |parser| parser.query_or_dml())?;
    unmark(&mut tree, text);
    Ok(tree)
}
