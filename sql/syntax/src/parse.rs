//! The entry points: text to syntax trees, with PostgreSQL's syntax errors.
//!
//! Every text passes the same stages, so that an expression or a query has one syntax wherever it
//! appears:
//!
//! 1. The [`crate::lexer`] produces tokens, which are split at semicolons. A query or DML statement
//!    is checked against PostgreSQL's grammar.
//! 2. The token rewrites run ([`crate::rewrite`]): on the whole statement, or on its expressions if
//!    they would misread the rest.
//! 3. `sqlparser`, or one of our parsers ([`crate::statement`]), builds the tree.
//! 4. `finish` expands SEARCH and CYCLE, and rejects the syntax of other databases.
//!
//! [`parse_statements`] and [`parse_type`] are for a client's text. [`parse_generated`],
//! [`parse_expression`] and [`parse_query`] are for stored definitions and printed trees, and
//! accept markers. The rewrites must therefore leave the meaning of their own output unchanged.

mod expand;
mod finish;

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{DataType, Expr, Query, Statement, VisitMut};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::dialect::with_parser;
use crate::errors::{error_of, parse_whole};
use crate::lexer::markers;
use crate::lexer::{refuse_neighbours, tokenize, tokens_and_notices};
use crate::parse::finish::Finisher;
use crate::position::{OffsetMap, char_position};
use crate::rewrite;
use crate::rewrite::atomic_bodies;
use crate::rewrite::create_table;
use crate::statement::copy::{self, CopyClauses};
use crate::statement::cursor::{self, CursorStatement};
use crate::statement::database::{self, DatabaseStatement};
use crate::statement::extension;
use crate::statement::maintenance::{self, MaintenanceStatement};
use crate::statement::object::{self, ObjectStatement};
use crate::statement::partition_clause::{self, PartitionClause};
use crate::statement::publication;
use crate::statement::role;
use crate::statement::routine::{self, RoutineStatement};
use crate::statement::statistics;
use crate::statement::subscription;
use crate::statement::transaction::{self, TwoPhase};
use crate::tokens::{is_keyword, parenthesized, significant};
use crate::validate::grammar;
use crate::validate::nesting;
use crate::validate::other_dialects;
use crate::variables::Names;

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
    /// It is built in, and may name relations by their oids
    /// ([`common::ids::Oid::reference`]).
    pub is_own: bool,
    /// The options and the condition of a COPY.
    pub copy: Option<Arc<CopyClauses>>,
    /// What VACUUM, ANALYZE, CHECKPOINT, REINDEX, CLUSTER or ALTER SYSTEM asks for.
    pub maintenance: Option<Arc<MaintenanceStatement>>,
    /// Names that were too long; they are reported with the statement.
    pub notices: Arc<[Report]>,
}

impl ParsedStatement {
    /// The empty statement.
    pub fn empty() -> Self {
        Self::of_text("".into(), "".into())
    }

    fn of_text(text: Arc<str>, source: Arc<str>) -> Self {
        Self {
            text,
            source,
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

    /// Whether there is nothing but whitespace and comments.
    pub fn is_empty(&self) -> bool {
        matches!(self.syntax, Syntax::Empty)
    }

    /// The same inside of a program with these variables.
    #[must_use]
    pub fn with_names(&self, names: Arc<dyn Names>) -> Self {
        Self { names: Some(names), ..self.clone() }
    }

    /// The same as a built-in one.
    #[must_use]
    pub fn own(self) -> Self {
        Self { is_own: true, ..self }
    }

    /// The same text context around another statement: for EXECUTE, EXPLAIN, PREPARE, which carry
    /// one.
    #[must_use]
    pub fn with_statement(&self, statement: Statement) -> Self {
        Self {
            text: statement.to_string().into(),
            syntax: Syntax::Statement(Arc::new(statement)),
            ..self.clone()
        }
    }
}

/// Parses a text of statements, separated by semicolons. Empty statements between semicolons are
/// left out; a text without any statement gives none.
pub fn parse_statements(text: &str) -> Result<Vec<ParsedStatement>, Report> {
    statements_of(text, true)
}

/// The same for a text that the server has stored or put together, which may have markers.
pub fn parse_generated(text: &str) -> Result<Vec<ParsedStatement>, Report> {
    statements_of(text, false)
}

fn statements_of(text: &str, is_from_client: bool) -> Result<Vec<ParsedStatement>, Report> {
    if text.contains('\0') {
        return Err(Report::new(
            SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            "invalid byte sequence for encoding \"UTF8\": 0x00",
        ));
    }
    let source: Arc<str> = text.into();
    let (mut tokens, notices) = tokens_and_notices(text)?;
    atomic_bodies::normalise(&mut tokens, text);
    let mut positions = OffsetMap::new(text);
    let mut statements = Vec::new();
    for piece in tokens.split(|t| t.token == Token::SemiColon) {
        let mut significant = piece.iter().filter(|t| !matches!(t.token, Token::Whitespace(_)));
        let Some(first) = significant.next() else { continue };
        let last = significant.next_back().unwrap_or(first);
        let start = positions.offset(first.span.start);
        let end = positions.offset(last.span.end);
        let own = text.get(start..end).unwrap_or(text);
        let faults = [refuse_neighbours(piece, &source), grammar::check(piece, &source)];
        if let Some(first) =
            faults.into_iter().filter_map(Result::err).min_by_key(|fault| fault.position)
        {
            return Err(at_semicolon(first, &source, end));
        }
        nesting::refuse_long_chains(piece)?;
        let mut piece = piece.to_vec();
        if is_from_client {
            markers::check(&mut piece, text)?;
        }
        let mut parsed = ParsedStatement::of_text(own.into(), Arc::clone(&source));
        parsed.parse(piece, end).map_err(|error| at_semicolon(error, &source, end))?;
        statements.push(parsed);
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
    Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \";\"")
        .at(char_position(source, at))
}

/// Parses one expression that the server has stored or printed.
pub fn parse_expression(text: &str) -> Result<Expr, Report> {
    parse_fragment(text, |parser| parser.parse_expr())
}

/// Parses the name of a type.
pub fn parse_type(text: &str) -> Result<DataType, Report> {
    let mut tokens = tokenize(text)?;
    markers::check(&mut tokens, text)?;
    nesting::refuse_long_type(&tokens)?;
    rewrite::everywhere(&mut tokens)?;
    parse_whole(tokens, text, |parser| parser.parse_data_type())
}

/// Parses one query that the server has printed.
pub fn parse_query(text: &str) -> Result<Query, Report> {
    parse_fragment(text, |parser| parser.parse_query().map(|query| *query))
}

/// Parses a part of a statement. It was validated with that statement, perhaps by an earlier
/// release, and must not be rejected now.
fn parse_fragment<T: VisitMut>(
    text: &str,
    rule: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, Report> {
    let mut tokens = tokenize(text)?;
    rewrite::everywhere(&mut tokens)?;
    let all = 0..tokens.len();
    rewrite::expressions(&mut tokens, [all], text);
    let mut tree = parse_whole(tokens, text, rule)?;
    expand::expand(&mut tree)?;
    Ok(tree)
}

impl ParsedStatement {
    /// Fills in the statement from its tokens. It ends at the offset `end` of the source.
    fn parse(&mut self, mut tokens: Vec<TokenWithSpan>, end: usize) -> Result<(), Report> {
        let source: &str = &self.source;
        let finish = Finisher {
            source,
            start: tokens.first().map_or(Location::empty(), |token| token.span.start),
        };
        let object = |mut statement| {
            finish.object(&mut statement).map(|()| Syntax::Object(Arc::new(statement)))
        };
        rewrite::everywhere(&mut tokens)?;
        self.deferrable = transaction::take_deferrable(&mut tokens);
        self.copy = copy::take(&mut tokens, source)?.map(Arc::new);
        self.syntax = if extension::begins(&tokens) {
            object(ObjectStatement::Extension(Box::new(parse_whole(
                tokens,
                source,
                extension::parse,
            )?)))?
        } else if subscription::begins(&tokens)? {
            let statement = parse_whole(tokens, source, subscription::parse)?;
            object(ObjectStatement::Subscription(Box::new(statement)))?
        } else if publication::begins(&tokens) {
            let filters = publication::filters(&tokens);
            rewrite::expressions(&mut tokens, filters, source);
            let statement = parse_whole(tokens, source, publication::parse)?;
            object(ObjectStatement::Publication(Box::new(statement)))?
        } else if role::begins(&tokens) {
            let conditions = if is_policy(&tokens) { parenthesized(&tokens) } else { Vec::new() };
            rewrite::expressions(&mut tokens, conditions, source);
            object(ObjectStatement::Role(Box::new(parse_whole(tokens, source, role::parse)?)))?
        } else if statistics::begins(&tokens) {
            let lists = parenthesized(&tokens);
            rewrite::expressions(&mut tokens, lists, source);
            object(ObjectStatement::Statistics(Box::new(parse_whole(
                tokens,
                source,
                statistics::parse,
            )?)))?
        } else if routine::begins(&tokens) {
            let expressions = routine::expressions(&tokens);
            rewrite::expressions(&mut tokens, expressions, source);
            let mut statement =
                parse_whole(tokens, source, |parser| routine::parse(parser, &source[..end]))?;
            finish.routine(&mut statement)?;
            Syntax::Routine(Arc::new(statement))
        } else if maintenance::begins(&tokens) {
            let statement = parse_whole(tokens, source, maintenance::parse)?;
            Syntax::Maintenance(self.maintenance.insert(Arc::new(statement)).tag())
        } else if let Some(statement) = transaction::two_phase(&tokens) {
            Syntax::TwoPhase(statement)
        } else if database::begins(&tokens) {
            Syntax::Database(Arc::new(parse_whole(tokens, source, |parser| {
                database::parse(parser, source)
            })?))
        } else {
            other_dialects::refuse_tokens(&tokens, source)?;
            rewrite::statement(&mut tokens, source);
            if cursor::begins(&tokens) {
                let mut statement = parse_whole(tokens, source, cursor::parse)?;
                finish.cursor(&mut statement)?;
                Syntax::Cursor(Arc::new(statement))
            } else if object::begins(&tokens) {
                object(parse_whole(tokens, source, object::parse)?)?
            } else {
                self.partitioning = partition_clause::take(&mut tokens, source)?.map(Arc::new);
                Syntax::Statement(Arc::new(sqlparser_statement(tokens, &finish)?))
            }
        };
        Ok(())
    }
}

fn is_policy(tokens: &[TokenWithSpan]) -> bool {
    significant(tokens).nth(1).is_some_and(|(_, kind)| is_keyword(kind, Keyword::POLICY))
}

/// Parses a statement for which `sqlparser` has a grammar.
fn sqlparser_statement(
    tokens: Vec<TokenWithSpan>,
    finish: &Finisher<'_>,
) -> Result<Statement, Report> {
    let mut statement = with_parser(tokens, |parser| match parser.parse_statement() {
        Ok(statement) if parser.peek_token_ref().token == Token::EOF => {
            Ok(create_table::into_table(statement))
        }
        ended => Err(error_of(ended.err(), parser, finish.source)),
    })?;
    finish.tree(&mut statement)?;
    role::refuse_reserved_owner(&statement, finish.source)?;
    Ok(statement)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> (String, Option<u32>) {
        let report = parse_statements(text).unwrap_err();
        assert_eq!(report.sqlstate, SqlState::SYNTAX_ERROR);
        (report.message.clone(), report.position)
    }

    #[test]
    fn a_text_is_split_at_semicolons_outside_of_strings() {
        let texts: Vec<String> = parse_statements(" select ';' ; ;\n/* ; */ select 2;")
            .unwrap()
            .iter()
            .map(|s| s.text().to_owned())
            .collect();
        assert_eq!(texts, ["select ';'", "select 2"]);
    }

    #[test]
    fn syntax_errors_are_postgresqls() {
        assert_eq!(refused("selec 1"), ("syntax error at or near \"selec\"".into(), Some(1)));
        assert_eq!(refused("select 1 from"), ("syntax error at end of input".into(), Some(14)));
        assert_eq!(refused("select 1 from ;"), ("syntax error at or near \";\"".into(), Some(15)));
        assert_eq!(
            refused("select é from where"),
            ("syntax error at or near \"where\"".into(), Some(15))
        );
        assert_eq!(
            refused("select 'abc"),
            ("unterminated quoted string at or near \"'abc\"".into(), Some(8))
        );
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
