//! Text to syntax trees, with PostgreSQL's syntax errors.
//!
//! A text is tokenised once and cut at its semicolons; each piece is held against the grammar ([`crate::grammar`]) and parsed for itself. What `sqlparser` does not know is taken out of the
//! token list before: the partition clause of Partita ([`crate::partition_clause`]).
//!
//! [`parse_statements`] and [`parse_type`] are for what a client has written. Only [`parse_generated`] and [`parse_expression`], which are for stored
//! definitions and printed trees, accept the markers of [`crate::markers`].

use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{DataType, Expr, Query, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer, Whitespace};

use crate::atomic_bodies;
use crate::conflict_target;
use crate::copy_syntax::{self, CopyClauses};
use crate::cursor_syntax::{self, CursorStatement};
use crate::database_syntax::{self, DatabaseStatement};
use crate::dialect::PartitaDialect;
use crate::domain_syntax;
use crate::escape_strings;
use crate::fetch_syntax;
use crate::foreign_key_syntax;
use crate::grammar;
use crate::inheritance_syntax;
use crate::insert_syntax;
use crate::maintenance_syntax::{self, MaintenanceStatement};
use crate::markers;
use crate::names::Names;
use crate::nesting;
use crate::number_tokens;
use crate::object_syntax::{self, ObjectStatement};
use crate::operator_tokens;
use crate::other_dialects;
use crate::partition_clause::{self, PartitionClause};
use crate::reserved_names::{free_names, refuse_reserved_names};
use crate::rewrites;
use crate::role_syntax;
use crate::routine_syntax::{self, RoutineStatement};
use crate::row_lock_syntax;
use crate::search_cycle;
use crate::spellings;
use crate::statistics_syntax;
use crate::subscript_targets;
use crate::syntax_errors::error_of;
pub use crate::syntax_errors::position_of;
pub(crate) use crate::syntax_errors::{Places, at_end, char_position, near, offset_of, refusal, syntax_error};
use crate::table_syntax;
use crate::transaction_syntax::{self, TwoPhase};
use crate::unicode_escapes;
use crate::view_syntax;

/// How deep expressions and queries may nest.
const NESTING_MAX: usize = 120;

/// Comments of a text that may begin right behind an operator which `sqlparser` takes them for a part of.
const COMMENTS_MAX: usize = 100;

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
pub(crate) fn parse_query(text: &str) -> Result<Query, Report> {
    let dialect = PartitaDialect::default();
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokenize(text)?);
    parser.parse_query().map(|query| *query).map_err(|e| syntax_error(e, text))
}

/// The tokens of a text, as `sqlparser` sees them.
fn raw_tokens(text: &str) -> Result<Vec<TokenWithSpan>, Report> {
    let dialect = PartitaDialect::default();
    let (plain, values) = escape_strings::without_values(text)?;
    let mut tokens = Tokenizer::new(&dialect, &plain).tokenize_with_location().map_err(|error| {
        let mut offset = Places::new(text).offset(error.location);
        let is_dollar = error.message.contains("dollar");
        if error.message.contains("comment") {
            offset = text.rfind("/*").unwrap_or(offset);
        } else if is_dollar && !text[offset..].starts_with('$') {
            // The quote that opens stands last.
            let behind = text.rfind('$').unwrap_or(offset);
            offset = text[..behind].rfind('$').unwrap_or(offset);
        }
        let rest = &text[offset..];
        let what = if error.message.contains("comment") {
            "unterminated /* comment"
        } else if rest.starts_with('"') {
            "unterminated quoted identifier"
        } else if is_dollar || rest.starts_with('$') {
            "unterminated dollar-quoted string"
        } else if error.message.contains("nterminated") || error.message.contains("Expected close delimiter") {
            "unterminated quoted string"
        } else {
            "syntax error"
        };
        Report::new(SqlState::SYNTAX_ERROR, format!("{what} at or near \"{rest}\"")).at(char_position(text, offset))
    })?;
    escape_strings::fill(&mut tokens, values);
    Ok(tokens)
}

/// The tokens of a text with its operators as PostgreSQL has them.
fn operator_tokens(text: &str) -> Result<Vec<TokenWithSpan>, Report> {
    let mut tokens = raw_tokens(text)?;
    let mut first = 0;
    for _ in 0..COMMENTS_MAX {
        let Some(comment) = operator_tokens::normalise(&mut tokens, first, text) else { break };
        first = tokens.len();
        let placed = |place: Location| match place.line {
            1 => Location::new(comment.line, comment.column + place.column - 1),
            line => Location::new(comment.line + line - 1, place.column),
        };
        let rest = raw_tokens(&text[Places::new(text).offset(comment)..])?;
        tokens.extend(rest.into_iter().map(|t| TokenWithSpan { span: Span::new(placed(t.span.start), placed(t.span.end)), ..t }));
    }
    Ok(tokens)
}

pub(crate) fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>, Report> {
    tokens_and_notices(text).map(|(tokens, _)| tokens)
}

/// The most bytes of a name.
const NAME_BYTES_MAX: usize = 63;

/// Cuts a name that is too long; what the parser's own names carry has no end.
fn cut_name(name: &mut String) -> Option<Report> {
    if name.len() <= NAME_BYTES_MAX || name.starts_with(common::ids::REFERENCE) {
        return None;
    }
    let whole = name.clone();
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    Some(Report::new(SqlState::NAME_TOO_LONG, format!("identifier \"{whole}\" will be truncated to \"{name}\"")))
}

/// The tokens of a text, and what is to be told of its names.
fn tokens_and_notices(text: &str) -> Result<(Vec<TokenWithSpan>, Vec<Report>), Report> {
    let mut tokens = join_adjacent_strings(number_tokens::join(operator_tokens(text)?, text));
    let mut notices = Vec::new();
    for token in &mut tokens {
        let Token::Word(word) = &mut token.token else { continue };
        if word.value.is_empty() && word.quote_style == Some('"') {
            let report = Report::new(SqlState::SYNTAX_ERROR, "zero-length delimited identifier at or near \"\"\"\"");
            return Err(report.at(char_position(text, Places::new(text).offset(token.span.start))));
        }
        notices.extend(cut_name(&mut word.value));
    }
    free_names(&mut tokens);
    unicode_escapes::normalise(&mut tokens, text)?;
    Ok((tokens, notices))
}

fn parse_piece(mut tokens: Vec<TokenWithSpan>, text: Arc<str>, source: &Arc<str>) -> Result<ParsedStatement, Report> {
    spellings::normalise(&mut tokens)?;
    let deferrable = transaction_syntax::take_deferrable(&mut tokens);
    let copy = copy_syntax::take(&mut tokens, source)?.map(Arc::new);
    let parsed = |syntax, partitioning| {
        let (text, source, copy) = (Arc::clone(&text), Arc::clone(source), copy.clone());
        let notices = Arc::default();
        ParsedStatement { text, source, syntax, partitioning, deferrable, names: None, is_own: false, copy, maintenance: None, notices }
    };
    if role_syntax::begins(&tokens) {
        let statement = Box::new(parse_whole(tokens, source, role_syntax::parse)?);
        return Ok(parsed(Syntax::Object(Arc::new(ObjectStatement::Role(statement))), None));
    }
    if statistics_syntax::begins(&tokens) {
        let statement = Box::new(parse_whole(tokens, source, statistics_syntax::parse)?);
        return Ok(parsed(Syntax::Object(Arc::new(ObjectStatement::Statistics(statement))), None));
    }
    if routine_syntax::begins(&tokens) {
        return Ok(parsed(Syntax::Routine(Arc::new(parse_whole(tokens, source, routine_syntax::parse)?)), None));
    }
    if maintenance_syntax::begins(&tokens) {
        let statement = parse_whole(tokens, source, maintenance_syntax::parse)?;
        let tagged = parsed(Syntax::Maintenance(statement.tag()), None);
        return Ok(ParsedStatement { maintenance: Some(Arc::new(statement)), ..tagged });
    }
    if let Some(statement) = transaction_syntax::two_phase(&tokens) {
        return Ok(parsed(Syntax::TwoPhase(statement), None));
    }
    if database_syntax::begins(&tokens) {
        let statement = parse_whole(tokens, source, |parser| database_syntax::parse(parser, source))?;
        return Ok(parsed(Syntax::Database(Arc::new(statement)), None));
    }
    other_dialects::refuse_tokens(&tokens, source)?;
    let begins = tokens.first().map_or(Location::empty(), |token| token.span.start);
    row_lock_syntax::normalise(&mut tokens);
    insert_syntax::bracketed_source(&mut tokens);
    subscript_targets::normalise(&mut tokens, source);
    domain_syntax::normalise(&mut tokens);
    inheritance_syntax::normalise(&mut tokens);
    rewrites::apply(&mut tokens)?;
    insert_syntax::overriding(&mut tokens);
    conflict_target::normalise(&mut tokens);
    fetch_syntax::normalise(&mut tokens);
    view_syntax::normalise(&mut tokens);
    table_syntax::normalise(&mut tokens);
    foreign_key_syntax::normalise(&mut tokens);
    search_cycle::normalise(&mut tokens);
    cursor_syntax::normalise(&mut tokens);
    if cursor_syntax::begins(&tokens) {
        return Ok(parsed(Syntax::Cursor(Arc::new(parse_whole(tokens, source, cursor_syntax::parse)?)), None));
    }
    if object_syntax::begins(&tokens) {
        return Ok(parsed(Syntax::Object(Arc::new(parse_whole(tokens, source, object_syntax::parse)?)), None));
    }
    let clause = partition_clause::take(&mut tokens, source)?;
    let dialect = PartitaDialect::of(&tokens);
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokens);
    let mut statement = match parser.parse_statement() {
        Ok(statement) if parser.peek_token_ref().token == Token::EOF => table_syntax::into_table(statement),
        ended => return Err(error_of(ended.err(), &parser, source)),
    };
    search_cycle::expand(&mut statement)?;
    other_dialects::refuse(&statement, begins, source)?;
    refuse_reserved_names(&statement, source)?;
    role_syntax::refuse_reserved_owner(&statement, source)?;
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

/// Strings that only blanks with a line break separate are one string.
fn join_adjacent_strings(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Token::{EscapedStringLiteral, HexStringLiteral, NationalStringLiteral, SingleQuotedByteStringLiteral, SingleQuotedString};
    let mut joined: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let (mut last, mut has_break) = (0, false);
    for token in tokens {
        if let (SingleQuotedString(more), true, Some(before)) = (&token.token, has_break, joined.get_mut(last))
            && let SingleQuotedString(text)
            | EscapedStringLiteral(text)
            | NationalStringLiteral(text)
            | HexStringLiteral(text)
            | SingleQuotedByteStringLiteral(text) = &mut before.token
        {
            text.push_str(more);
            (before.span.end, has_break) = (token.span.end, false);
            joined.truncate(last + 1);
            continue;
        }
        match &token.token {
            Token::Whitespace(Whitespace::Newline | Whitespace::SingleLineComment { .. }) => has_break = true,
            Token::Whitespace(Whitespace::Space | Whitespace::Tab) => {}
            _ => (last, has_break) = (joined.len(), false),
        }
        joined.push(token);
    }
    joined
}

/// Two strings side by side in one line, and a number that runs into a word, are errors.
fn refuse_neighbours(tokens: &[TokenWithSpan], source: &str) -> Result<(), Report> {
    let mut before: Option<&TokenWithSpan> = None;

    for token in tokens {
        match (before.map(|t| &t.token), &token.token) {
            (Some(Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_)), Token::SingleQuotedString(_)) => {
                return Err(near(token, source));
            }
            (Some(Token::Number(digits, _)), Token::Word(word)) if before.is_some_and(|t| t.span.end == token.span.start) => {
                return Err(junk(&format!("{digits}{}", word.value), before.unwrap_or(token), source));
            }
            (_, Token::Number(digits, true)) => return Err(junk(&format!("{digits}L"), token, source)),
            (_, Token::Placeholder(name))
                if name.get(1..).is_some_and(|n| n.starts_with(|c: char| c.is_ascii_digit()) && n.contains(char::is_alphabetic)) =>
            {
                return Err(Report { message: format!("trailing junk after parameter at or near \"{name}\""), ..near(token, source) });
            }
            (_, Token::HexStringLiteral(_)) => {
                let rest = &source[Places::new(source).offset(token.span.start)..];
                if rest.starts_with('0') {
                    return Err(junk(rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or(rest), token, source));
                }
            }
            _ => {}
        }
        if !matches!(token.token, Token::Whitespace(_)) {
            before = Some(token);
        }
    }
    Ok(())
}

fn junk(what: &str, token: &TokenWithSpan, source: &str) -> Report {
    let report = Report::new(SqlState::SYNTAX_ERROR, format!("trailing junk after numeric literal at or near \"{what}\""));
    match position_of(token.span.start, source) {
        Some(position) => report.at(position),
        None => report,
    }
}

/// Whether a token is this keyword.
pub(crate) fn is_keyword(token: &TokenWithSpan, keyword: Keyword) -> bool {
    matches!(&token.token, Token::Word(word) if word.keyword == keyword)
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
