//! Text to syntax trees, with PostgreSQL's syntax errors.
//!
//! A text is tokenised once and cut at its semicolons; each piece is held against the grammar ([`crate::validate::grammar`]) and parsed for itself. What `sqlparser` does not know is taken out of the
//! token list before: the partition clause of Partita ([`crate::statement::partition_clause`]).
//!
//! [`parse_statements`] and [`parse_type`] are for what a client has written. Only [`parse_generated`] and [`parse_expression`], which are for stored
//! definitions and printed trees, accept the markers of [`crate::lexer::markers`].

mod expand;

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{DataType, Expr, Query, Statement};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::dialect::PartitaDialect;
use crate::errors::{error_of, syntax_error};
use crate::lexer::markers;
use crate::lexer::{refuse_neighbours, tokenize, tokens_and_notices};
use crate::position::{Places, char_position, near};
use crate::rewrite;
use crate::rewrite::atomic_bodies;
use crate::rewrite::conflict_target;
use crate::rewrite::create_table;
use crate::rewrite::create_view;
use crate::rewrite::domain;
use crate::rewrite::fetch;
use crate::rewrite::foreign_key;
use crate::rewrite::inheritance;
use crate::rewrite::insert;
use crate::rewrite::row_lock;
use crate::rewrite::search_cycle;
use crate::rewrite::spellings;
use crate::rewrite::subscript_targets;
use crate::statement::copy::{self, CopyClauses};
use crate::statement::cursor::{self, CursorStatement};
use crate::statement::database::{self, DatabaseStatement};
use crate::statement::maintenance::{self, MaintenanceStatement};
use crate::statement::object::{self, ObjectStatement};
use crate::statement::partition_clause::{self, PartitionClause};
use crate::statement::role;
use crate::statement::routine::{self, RoutineStatement};
use crate::statement::statistics;
use crate::statement::transaction::{self, TwoPhase};
use crate::validate::grammar;
use crate::validate::nesting;
use crate::validate::other_dialects;
use crate::validate::reserved_names::refuse_reserved_names;
use crate::variables::Names;

/// How deep expressions and queries may nest.
const NESTING_MAX: usize = 120;

/// What a piece of text is.
#[derive(Clone, Debug)]
pub enum Syntax {
    Statement(Arc<Statement>),
    /// The command tag of [`ParsedStatement::maintenance`].
    Maintenance(&'static str),
    /// A statement about a schema object that the parser does not know.
    Object(Arc<ObjectStatement>),
    Cursor(Arc<CursorStatement>),
    Database(Arc<DatabaseStatement>),
    Routine(Arc<RoutineStatement>),
    TwoPhase(TwoPhase),
    Empty,
}

/// One statement of a text.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    /// The statement's own text.
    text: Arc<str>,
    /// The whole text that it stood in: error positions count from its beginning.
    source: Arc<str>,
    pub syntax: Syntax,
    /// The partition clause of a CREATE TABLE or CREATE INDEX.
    pub partitioning: Option<Arc<PartitionClause>>,
    /// Whether BEGIN or SET TRANSACTION says DEFERRABLE or NOT DEFERRABLE.
    pub deferrable: Option<bool>,
    /// The variables of the program that it stands in.
    pub names: Option<Arc<dyn Names>>,
    /// It is the server's own, and may name relations by their oids ([`common::ids::Oid::reference`]).
    pub is_own: bool,
    /// The options and the condition of a COPY.
    pub copy: Option<Arc<CopyClauses>>,
    /// What VACUUM, ANALYZE, CHECKPOINT, REINDEX or CLUSTER asks for.
    pub maintenance: Option<Arc<MaintenanceStatement>>,
    /// Names that were too long: told when the statement is.
    pub notices: Arc<[Report]>,
}

impl ParsedStatement {
    /// The empty statement.
    pub fn empty() -> Self {
        Self {
            text: "".into(),
            source: "".into(),
            syntax: Syntax::Empty,
            partitioning: None,
            deferrable: None,
            names: None,
            is_own: false,
            copy: None,
            maintenance: None,
            notices: Arc::default(),
        }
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

    /// Whether there is nothing but blanks and comments.
    pub fn is_empty(&self) -> bool {
        matches!(self.syntax, Syntax::Empty)
    }

    /// The same inside of a program with these variables.
    #[must_use]
    pub fn with_names(&self, names: Arc<dyn Names>) -> Self {
        Self { names: Some(names), ..self.clone() }
    }

    /// The same as one of the server's own.
    #[must_use]
    pub fn own(self) -> Self {
        Self { is_own: true, ..self }
    }

    /// The same text context around another statement: for EXECUTE, EXPLAIN, PREPARE, which carry one.
    #[must_use]
    pub fn with_statement(&self, statement: Statement) -> Self {
        Self { text: statement.to_string().into(), syntax: Syntax::Statement(Arc::new(statement)), ..self.clone() }
    }
}

/// Parses a text of statements, separated by semicolons. Empty statements between semicolons are left out; a text without any statement gives none.
pub fn parse_statements(text: &str) -> Result<Vec<ParsedStatement>, Report> {
    statements_of(text, true)
}

/// The same for a text that the server has stored or put together, which may have markers.
pub fn parse_generated(text: &str) -> Result<Vec<ParsedStatement>, Report> {
    statements_of(text, false)
}

fn statements_of(text: &str, is_from_client: bool) -> Result<Vec<ParsedStatement>, Report> {
    if text.contains('\0') {
        return Err(Report::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\": 0x00"));
    }
    let source: Arc<str> = text.into();
    let (mut tokens, notices) = tokens_and_notices(text)?;
    atomic_bodies::normalise(&mut tokens, text);
    let mut places = Places::new(text);
    let mut statements = Vec::new();
    for piece in tokens.split(|t| t.token == Token::SemiColon) {
        let mut significant = piece.iter().filter(|t| !matches!(t.token, Token::Whitespace(_)));
        let Some(first) = significant.next() else { continue };
        let last = significant.next_back().unwrap_or(first);
        let start = places.offset(first.span.start);
        let end = places.offset(last.span.end);
        let own = text.get(start..end).unwrap_or(text);
        let faults = [refuse_neighbours(piece, &source), grammar::check(piece, &source)];
        if let Some(first) = faults.into_iter().filter_map(Result::err).min_by_key(|fault| fault.position) {
            return Err(at_semicolon(first, &source, end));
        }
        nesting::refuse_long_chains(piece)?;
        let mut piece = piece.to_vec();
        if is_from_client {
            markers::check(&mut piece, text)?;
        }
        markers::make_printable(&mut piece);
        statements.push(parse_piece(piece, own.into(), &source).map_err(|error| at_semicolon(error, &source, end))?);
    }
    if let Some(first) = statements.first_mut().filter(|_| !notices.is_empty()) {
        first.notices = notices.into();
    }
    Ok(statements)
}

/// What ends too early ends at the semicolon, unless the text does.
fn at_semicolon(error: Report, source: &str, end: usize) -> Report {
    let rest = source.get(end..).unwrap_or_default();
    let at = end + rest.len() - rest.trim_start().len();
    if error.message != "syntax error at end of input" || !source[at..].starts_with(';') {
        return error;
    }
    Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \";\"").at(char_position(source, at))
}

/// Parses one expression that the server has stored or printed.
pub fn parse_expression(text: &str) -> Result<Expr, Report> {
    let mut tokens = tokenize(text)?;
    markers::make_printable(&mut tokens);
    let dialect = PartitaDialect::default();
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokens);
    let expr = parser.parse_expr().map_err(|e| syntax_error(e, text))?;
    match parser.peek_token().token {
        Token::EOF => Ok(expr),
        _ => Err(near(&parser.peek_token(), text)),
    }
}

/// Parses the name of a type.
pub fn parse_type(text: &str) -> Result<DataType, Report> {
    let mut tokens = tokenize(text)?;
    markers::check(&mut tokens, text)?;
    nesting::refuse_long_type(&tokens)?;
    spellings::normalise(&mut tokens)?;
    parse_whole(tokens, text, |parser| parser.parse_data_type())
}

/// Parses one query by itself.
pub fn parse_query(text: &str) -> Result<Query, Report> {
    let dialect = PartitaDialect::default();
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokenize(text)?);
    parser.parse_query().map(|query| *query).map_err(|e| syntax_error(e, text))
}

fn parse_piece(mut tokens: Vec<TokenWithSpan>, text: Arc<str>, source: &Arc<str>) -> Result<ParsedStatement, Report> {
    spellings::normalise(&mut tokens)?;
    let deferrable = transaction::take_deferrable(&mut tokens);
    let copy = copy::take(&mut tokens, source)?.map(Arc::new);
    let parsed = |syntax, partitioning| {
        let (text, source, copy) = (Arc::clone(&text), Arc::clone(source), copy.clone());
        let notices = Arc::default();
        ParsedStatement { text, source, syntax, partitioning, deferrable, names: None, is_own: false, copy, maintenance: None, notices }
    };
    if role::begins(&tokens) {
        let statement = Box::new(parse_whole(tokens, source, role::parse)?);
        return Ok(parsed(Syntax::Object(Arc::new(ObjectStatement::Role(statement))), None));
    }
    if statistics::begins(&tokens) {
        let statement = Box::new(parse_whole(tokens, source, statistics::parse)?);
        return Ok(parsed(Syntax::Object(Arc::new(ObjectStatement::Statistics(statement))), None));
    }
    if routine::begins(&tokens) {
        return Ok(parsed(Syntax::Routine(Arc::new(parse_whole(tokens, source, routine::parse)?)), None));
    }
    if maintenance::begins(&tokens) {
        let statement = parse_whole(tokens, source, maintenance::parse)?;
        let tagged = parsed(Syntax::Maintenance(statement.tag()), None);
        return Ok(ParsedStatement { maintenance: Some(Arc::new(statement)), ..tagged });
    }
    if let Some(statement) = transaction::two_phase(&tokens) {
        return Ok(parsed(Syntax::TwoPhase(statement), None));
    }
    if database::begins(&tokens) {
        let statement = parse_whole(tokens, source, |parser| database::parse(parser, source))?;
        return Ok(parsed(Syntax::Database(Arc::new(statement)), None));
    }
    other_dialects::refuse_tokens(&tokens, source)?;
    let begins = tokens.first().map_or(Location::empty(), |token| token.span.start);
    row_lock::normalise(&mut tokens);
    insert::bracketed_source(&mut tokens);
    subscript_targets::normalise(&mut tokens, source);
    domain::normalise(&mut tokens);
    inheritance::normalise(&mut tokens);
    rewrite::apply(&mut tokens)?;
    insert::overriding(&mut tokens);
    conflict_target::normalise(&mut tokens);
    fetch::normalise(&mut tokens);
    create_view::normalise(&mut tokens);
    create_table::normalise(&mut tokens);
    foreign_key::normalise(&mut tokens);
    search_cycle::normalise(&mut tokens);
    cursor::normalise(&mut tokens);
    if cursor::begins(&tokens) {
        return Ok(parsed(Syntax::Cursor(Arc::new(parse_whole(tokens, source, cursor::parse)?)), None));
    }
    if object::begins(&tokens) {
        return Ok(parsed(Syntax::Object(Arc::new(parse_whole(tokens, source, object::parse)?)), None));
    }
    let clause = partition_clause::take(&mut tokens, source)?;
    let dialect = PartitaDialect::of(&tokens);
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokens);
    let mut statement = match parser.parse_statement() {
        Ok(statement) if parser.peek_token_ref().token == Token::EOF => create_table::into_table(statement),
        ended => return Err(error_of(ended.err(), &parser, source)),
    };
    expand::expand(&mut statement)?;
    other_dialects::refuse(&statement, begins, source)?;
    refuse_reserved_names(&statement, source)?;
    role::refuse_reserved_owner(&statement, source)?;
    Ok(parsed(Syntax::Statement(Arc::new(statement)), clause.map(Arc::new)))
}

/// Parses a statement that the parser does not know.
fn parse_whole<T>(
    tokens: Vec<TokenWithSpan>,
    source: &str,
    parse: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, Report> {
    let dialect = PartitaDialect::of(&tokens);
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokens);
    let statement = parse(&mut parser).map_err(|e| syntax_error(e, source))?;
    match parser.peek_token() {
        next if next.token == Token::EOF => Ok(statement),
        next => Err(near(&next, source)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> (String, Option<u32>) {
        let report = parse_statements(text).unwrap_err();
        assert_eq!(report.sqlstate, SqlState::SYNTAX_ERROR);
        (report.message, report.position)
    }

    #[test]
    fn a_text_is_cut_at_semicolons_outside_of_strings() {
        let texts: Vec<String> =
            parse_statements(" select ';' ; ;\n/* ; */ select 2;").unwrap().iter().map(|s| s.text().to_owned()).collect();
        assert_eq!(texts, ["select ';'", "select 2"]);
    }

    #[test]
    fn syntax_errors_are_postgresqls() {
        assert_eq!(refused("selec 1"), ("syntax error at or near \"selec\"".into(), Some(1)));
        assert_eq!(refused("select 1 from"), ("syntax error at end of input".into(), Some(14)));
        assert_eq!(refused("select 1 from ;"), ("syntax error at or near \";\"".into(), Some(15)));
        assert_eq!(refused("select é from where"), ("syntax error at or near \"where\"".into(), Some(15)));
        assert_eq!(refused("select 'abc"), ("unterminated quoted string at or near \"'abc\"".into(), Some(8)));
        assert_eq!(refused("select 1 1"), ("syntax error at or near \"1\"".into(), Some(10)));
    }

    #[test]
    fn deep_nesting_is_refused() {
        let text = format!("select {}1{}", "(".repeat(5_000), ")".repeat(5_000));
        assert_eq!(parse_statements(&text).unwrap_err().sqlstate, SqlState::STATEMENT_TOO_COMPLEX);
    }

    #[test]
    fn strings_on_following_lines_are_one() {
        let parsed = parse_statements("select 'a'\n 'b'").unwrap();
        let Syntax::Statement(statement) = &parsed[0].syntax else { panic!("a statement") };
        assert_eq!(statement.to_string(), "SELECT 'ab'");
    }

    #[test]
    fn a_sign_binds_closer_than_a_power() {
        assert!(matches!(parse_expression("-2 ^ 2").unwrap(), Expr::BinaryOp { .. }));
    }
}
