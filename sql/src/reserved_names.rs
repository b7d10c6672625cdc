//! Which words are names: the parser takes some of PostgreSQL's reserved keywords for names, and some names for keywords of its own.

use std::ops::ControlFlow;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{Ident, ObjectName, Statement, Visit, Visitor};
use sqlparser::keywords::Keyword as K;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::bind::{folded, is_bare_function};
use crate::syntax_errors::position_of;
use crate::token_cursor::significant;

/// Makes plain names of the words that are no keywords where they stand.
pub(crate) fn free_names(tokens: &mut [TokenWithSpan]) {
    let places: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for (place, &at) in places.iter().enumerate() {
        let token = |place: usize| places.get(place).map_or(&Token::EOF, |at| &tokens[*at].token);
        let keyword = |token: &Token| if let Token::Word(word) = token { word.keyword } else { K::NoKeyword };
        let (before, next) = (token(place.wrapping_sub(1)), token(place + 1));
        let ends_item = matches!(next, Token::EOF | Token::SemiColon | Token::Comma | Token::RParen) || keyword(next) == K::FROM;
        let is_name = match keyword(token(place)) {
            K::NoKeyword => false,
            _ if *before == Token::Period => true,
            _ if (keyword(token(place.wrapping_sub(2))), keyword(before)) == (K::INSERT, K::INTO) => true,
            K::REPLACE => keyword(before) == K::UPDATE,
            // Of other databases.
            K::TOP | K::DIV | K::GLOB | K::MEMBER | K::MINUS | K::REGEXP | K::RLIKE | K::XOR | K::UNSIGNED | K::SIGNED => true,
            K::PIVOT | K::UNPIVOT | K::TRY_CAST | K::SAFE_CAST | K::TRY_CONVERT => true,
            // Functions like others.
            K::CEIL | K::FLOOR | K::SUBSTR | K::CONVERT => true,
            K::CUBE | K::ROLLUP | K::TRIM | K::UNNEST => *next != Token::LParen,
            // A label.
            K::TABLE | K::SELECT if keyword(before) == K::AS => {
                matches!(next, Token::EOF | Token::Comma | Token::RParen) || keyword(token(place)) == K::TABLE && keyword(next) == K::FROM
            }
            K::AND | K::OR | K::IS | K::IN | K::BETWEEN | K::LIKE | K::ILIKE | K::SIMILAR | K::COLLATE => ends_item,
            K::TABLE | K::SELECT => ends_item && matches!(before, Token::Number(..) | Token::SingleQuotedString(_)),
            _ => false,
        };
        if let (true, Token::Word(word)) = (is_name, &mut tokens[at].token) {
            word.keyword = K::NoKeyword;
        }
    }
}

/// Whether it is a reserved keyword that is not quoted.
fn is_reserved(ident: &Ident) -> bool {
    ident.quote_style.is_none() && types::keywords::is_reserved(&ident.value)
}

/// The name of a relation, which no reserved keyword is.
pub(crate) fn relation_name(parser: &mut Parser<'_>) -> Result<ObjectName, ParserError> {
    let next = parser.peek_token();
    let name = parser.parse_object_name(false)?;
    match name.0.first().and_then(|part| part.as_ident()) {
        Some(first) if is_reserved(first) => parser.expected("a name", next),
        _ => Ok(name),
    }
}

/// The name of a column or a constraint, which no reserved keyword is.
pub(crate) fn plain_name(parser: &mut Parser<'_>) -> Result<Ident, ParserError> {
    let next = parser.peek_token();
    let name = parser.parse_identifier()?;
    if is_reserved(&name) { parser.expected("a name", next) } else { Ok(name) }
}

/// Finds a reserved keyword in the place of a name.
struct Reserved;

fn first_reserved<'a>(names: impl IntoIterator<Item = &'a Ident>) -> ControlFlow<Ident> {
    names.into_iter().find(|name| is_reserved(name)).cloned().map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

fn first_part(name: &ObjectName) -> Option<&Ident> {
    name.0.first()?.as_ident()
}

impl Visitor for Reserved {
    type Break = Ident;

    // Some of them are functions, which may stand in FROM.
    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<Ident> {
        let is_function = |name: &Ident| types::keywords::class_of(&name.value).0 == "T" || is_bare_function(&folded(name));
        first_reserved(first_part(name).filter(|first| name.0.len() == 1 && !is_function(first)))
    }

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<Ident> {
        match statement {
            Statement::CreateTable(create) => {
                first_reserved(first_part(&create.name).into_iter().chain(create.columns.iter().map(|column| &column.name)))
            }
            Statement::Insert(insert) => first_reserved(insert.columns.iter().filter_map(first_part)),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// A reserved keyword in the place of a relation's or a column's name is a syntax error.
pub(crate) fn refuse_reserved_names(statement: &Statement, source: &str) -> Result<(), Report> {
    let ControlFlow::Break(ident) = statement.visit(&mut Reserved) else { return Ok(()) };
    let report = Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{}\"", ident.value));
    Err(match position_of(ident.span.start, source) {
        Some(position) => report.at(position),
        None => report,
    })
}
