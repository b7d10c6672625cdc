//! Functions and procedures: CREATE, ALTER, DROP and COMMENT ON; CALL; and DO, code that runs once.

use std::ops::Range;

use sqlparser::ast::{DataType, Expr, Function, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::ident::ident_name;
use crate::position::offset_of;
use crate::statement::aggregate::{self, CreateAggregate};
use crate::statement::operator_and_cast::{self, CastStatement, OperatorStatement};
use crate::tokens::{accepts, is_keyword, parenthesized, significant};

/// A statement about code.
#[derive(Clone, PartialEq, Debug)]
pub enum RoutineStatement {
    Do { language: String, body: String },
    Create(Box<CreateRoutine>),
    CreateAggregate(Box<CreateAggregate>),
    Drop { kind: RoutineWord, if_exists: bool, routines: Vec<RoutineName>, cascade: bool },
    Alter { kind: RoutineWord, routine: RoutineName, change: RoutineChange },
    Comment { kind: RoutineWord, routine: RoutineName, text: Option<String> },
    Call(Box<Function>),
    Operator(Box<OperatorStatement>),
    Cast(Box<CastStatement>),
}

/// The word by which a statement names what it is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoutineWord {
    Function,
    Procedure,
    Aggregate,
    /// Either function or procedure.
    Routine,
}

impl RoutineWord {
    /// As command tags write it.
    pub const fn keyword(self) -> &'static str {
        match self {
            Self::Function => "FUNCTION",
            Self::Procedure => "PROCEDURE",
            Self::Aggregate => "AGGREGATE",
            Self::Routine => "ROUTINE",
        }
    }
}

/// A routine, with its arguments' types when there may be others of the name.
#[derive(Clone, PartialEq, Debug)]
pub struct RoutineName {
    pub name: ObjectName,
    pub arguments: Option<Vec<ArgumentSyntax>>,
}

/// What ALTER does.
#[derive(Clone, PartialEq, Debug)]
pub enum RoutineChange {
    Rename(Ident),
    SetSchema(Ident),
    /// There is one role.
    Owner,
    Options(Vec<RoutineOption>),
}

/// The word before an argument.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ArgumentWord {
    In,
    Out,
    InOut,
    Variadic,
}

/// An argument as it is written.
#[derive(Clone, PartialEq, Debug)]
pub struct ArgumentSyntax {
    pub mode: ArgumentWord,
    pub name: Option<String>,
    pub ty: DataType,
    pub default: Option<Expr>,
}

/// RETURNS.
#[derive(Clone, PartialEq, Debug)]
pub enum ReturnsSyntax {
    Type { ty: DataType, is_set: bool },
    Table(Vec<ArgumentSyntax>),
}

/// What follows the arguments, in any order.
#[derive(Clone, PartialEq, Debug)]
pub enum RoutineOption {
    Language(String),
    Body(String),
    /// `i`, `s` or `v`, as pg_proc has it.
    Volatility(char),
    Strict(bool),
    /// Accepted and shown: COST, ROWS, PARALLEL, SECURITY, LEAKPROOF, SET. RESET takes back what
    /// SET has said.
    Other(String),
}

/// CREATE FUNCTION and CREATE PROCEDURE.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateRoutine {
    pub or_replace: bool,
    pub is_procedure: bool,
    pub name: ObjectName,
    pub arguments: Vec<ArgumentSyntax>,
    pub returns: Option<ReturnsSyntax>,
    pub options: Vec<RoutineOption>,
}

type Parsed<T> = Result<T, ParserError>;

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let mut words = tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_))).map(|t| {
        match &t.token {
            Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
            _ => String::new(),
        }
    });
    let is_routine = |word: Option<String>| {
        matches!(
            word.as_deref(),
            Some("FUNCTION" | "PROCEDURE" | "ROUTINE" | "AGGREGATE" | "OPERATOR" | "CAST")
        )
    };
    let family: Vec<String> = words.clone().skip_while(|word| word != "OPERATOR").take(2).collect();
    if matches!(family.as_slice(), [_, kind] if kind == "CLASS" || kind == "FAMILY") {
        return false;
    }
    match words.next().as_deref() {
        Some("DO" | "CALL") => true,
        Some("DROP" | "ALTER") => is_routine(words.next()),
        Some("COMMENT") => is_routine(words.nth(1)),
        Some("CREATE") => match words.next().as_deref() {
            Some("OR") => is_routine(words.nth(1)),
            word => is_routine(word.map(str::to_owned)),
        },
        _ => false,
    }
}

/// The ranges of tokens that are expressions: the arguments of CALL, the defaults of parameters,
/// and the body after RETURN.
pub(crate) fn expressions(tokens: &[TokenWithSpan]) -> Vec<Range<usize>> {
    let lists = parenthesized(tokens);
    if significant(tokens).next().is_some_and(|(_, first)| is_keyword(first, Keyword::CALL)) {
        return lists;
    }
    let Some(parameters) = lists.first() else { return Vec::new() };
    let (mut ranges, mut default, mut depth) = (Vec::new(), None, 0_usize);
    for at in parameters.clone() {
        match &tokens[at].token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
            Token::Comma if depth == 0 => ranges.extend(default.take().map(|start| start..at)),
            Token::Eq | Token::Assignment => default = default.or(Some(at + 1)),
            _ if is_keyword(&tokens[at], Keyword::DEFAULT) => default = default.or(Some(at + 1)),
            _ => {}
        }
    }
    ranges.extend(default.map(|start| start..parameters.end));
    let is_outside = |at: &usize| !lists.iter().any(|list| list.contains(at));
    let body = (parameters.end..tokens.len())
        .find(|at| is_keyword(&tokens[*at], Keyword::RETURN) && is_outside(at));
    ranges.extend(body.map(|at| at + 1..tokens.len()));
    ranges
}

/// Parses it. `source` is the text up to the end of the statement.
pub(crate) fn parse(parser: &mut Parser<'_>, source: &str) -> Parsed<RoutineStatement> {
    if parser.parse_keyword(Keyword::DO) {
        return inline_code(parser);
    }
    if parser.parse_keyword(Keyword::CALL) {
        let next = parser.peek_token();
        return match parser.parse_expr()? {
            Expr::Function(function) => Ok(RoutineStatement::Call(Box::new(function))),
            _ => parser.expected("a call", next),
        };
    }
    if let Some(statement) = about_operators(parser)? {
        return Ok(statement);
    }
    if parser.parse_keyword(Keyword::CREATE) {
        let or_replace = parser.parse_keywords(&[Keyword::OR, Keyword::REPLACE]);
        let kind = kind(parser)?;
        if kind == RoutineWord::Aggregate {
            let create = aggregate::parse(parser, or_replace)?;
            return Ok(RoutineStatement::CreateAggregate(Box::new(create)));
        }
        return create(parser, or_replace, kind == RoutineWord::Procedure, source)
            .map(|create| RoutineStatement::Create(Box::new(create)));
    }
    if parser.parse_keyword(Keyword::DROP) {
        let kind = kind(parser)?;
        let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
        let routines = parser.parse_comma_separated(routine_name)?;
        let cascade = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT])
            == Some(Keyword::CASCADE);
        return Ok(RoutineStatement::Drop { kind, if_exists, routines, cascade });
    }
    if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON]) {
        let (kind, routine) = (kind(parser)?, routine_name(parser)?);
        parser.expect_keyword(Keyword::IS)?;
        let text =
            if parser.parse_keyword(Keyword::NULL) { None } else { Some(required_string(parser)?) };
        return Ok(RoutineStatement::Comment { kind, routine, text });
    }
    parser.expect_keyword(Keyword::ALTER)?;
    let (kind, routine) = (kind(parser)?, routine_name(parser)?);
    let change = if parser.parse_keyword(Keyword::RENAME) {
        parser.expect_keyword(Keyword::TO)?;
        RoutineChange::Rename(parser.parse_identifier()?)
    } else if parser.parse_keywords(&[Keyword::SET, Keyword::SCHEMA]) {
        RoutineChange::SetSchema(parser.parse_identifier()?)
    } else if accepts(parser, "owner") {
        parser.expect_keyword(Keyword::TO)?;
        parser.parse_identifier()?;
        RoutineChange::Owner
    } else {
        let options = options(parser, source)?;
        let _ = accepts(parser, "restrict");
        RoutineChange::Options(options)
    };
    Ok(RoutineStatement::Alter { kind, routine, change })
}

fn about_operators(parser: &mut Parser<'_>) -> Parsed<Option<RoutineStatement>> {
    let operator = |statement| Some(RoutineStatement::Operator(Box::new(statement)));
    let cast = |statement| Some(RoutineStatement::Cast(Box::new(statement)));
    Ok(if parser.parse_keywords(&[Keyword::CREATE, Keyword::OPERATOR]) {
        operator(operator_and_cast::create_operator(parser)?)
    } else if parser.parse_keywords(&[Keyword::DROP, Keyword::OPERATOR]) {
        operator(operator_and_cast::drop_operators(parser)?)
    } else if parser.parse_keywords(&[Keyword::ALTER, Keyword::OPERATOR]) {
        operator(operator_and_cast::alter_operator(parser)?)
    } else if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON, Keyword::OPERATOR]) {
        operator(operator_and_cast::comment_on_operator(parser)?)
    } else if parser.parse_keywords(&[Keyword::CREATE, Keyword::CAST]) {
        cast(operator_and_cast::create_cast(parser)?)
    } else if parser.parse_keywords(&[Keyword::DROP, Keyword::CAST]) {
        cast(operator_and_cast::drop_cast(parser)?)
    } else if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON, Keyword::CAST]) {
        cast(operator_and_cast::comment_on_cast(parser)?)
    } else {
        None
    })
}

fn kind(parser: &mut Parser<'_>) -> Parsed<RoutineWord> {
    let next = parser.peek_token();
    if accepts(parser, "function") {
        Ok(RoutineWord::Function)
    } else if accepts(parser, "procedure") {
        Ok(RoutineWord::Procedure)
    } else if accepts(parser, "aggregate") {
        Ok(RoutineWord::Aggregate)
    } else if accepts(parser, "routine") {
        Ok(RoutineWord::Routine)
    } else {
        parser.expected("FUNCTION or PROCEDURE", next)
    }
}

fn inline_code(parser: &mut Parser<'_>) -> Parsed<RoutineStatement> {
    let (mut language, mut body) = (None, None);
    loop {
        let next = parser.peek_token();
        if language.is_none() && parser.parse_keyword(Keyword::LANGUAGE) {
            language = Some(self::language(parser)?);
        } else if let (None, Some(text)) = (&body, string(parser)) {
            body = Some(text);
        } else if next.token == Token::EOF && body.is_some() {
            break;
        } else {
            return parser.expected("code", next);
        }
    }
    Ok(RoutineStatement::Do {
        language: language.unwrap_or_else(|| "plpgsql".into()),
        body: body.unwrap_or_default(),
    })
}

fn language(parser: &mut Parser<'_>) -> Parsed<String> {
    Ok(match string(parser) {
        Some(name) => name.to_lowercase(),
        None => ident_name(&parser.parse_identifier()?),
    })
}

/// Takes a string of any form.
fn string(parser: &mut Parser<'_>) -> Option<String> {
    let text = match parser.peek_token().token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
        Token::DollarQuotedString(text) => text.value,
        _ => return None,
    };
    parser.next_token();
    Some(text)
}

pub(crate) fn required_string(parser: &mut Parser<'_>) -> Parsed<String> {
    let next = parser.peek_token();
    match string(parser) {
        Some(text) => Ok(text),
        None => parser.expected("a string", next),
    }
}

pub(crate) fn routine_name(parser: &mut Parser<'_>) -> Parsed<RoutineName> {
    let name = parser.parse_object_name(false)?;
    let arguments = if parser.peek_token_ref().token == Token::LParen {
        Some(aggregate::inputs(parser)?)
    } else {
        None
    };
    Ok(RoutineName { name, arguments })
}

/// Arguments in parentheses.
fn arguments(parser: &mut Parser<'_>) -> Parsed<Vec<ArgumentSyntax>> {
    parser.expect_token(&Token::LParen)?;
    if parser.consume_token(&Token::RParen) {
        return Ok(Vec::new());
    }
    let arguments = parser.parse_comma_separated(argument)?;
    parser.expect_token(&Token::RParen)?;
    Ok(arguments)
}

pub(crate) fn argument(parser: &mut Parser<'_>) -> Parsed<ArgumentSyntax> {
    let mut mode = argument_word(parser);
    // A type alone, or else a name and a type.
    let alone = parser.maybe_parse(|parser| {
        let ty = parser.parse_data_type()?;
        let next = parser.peek_token();
        if ends_type(&next.token) { Ok(ty) } else { parser.expected("the end of a type", next) }
    })?;
    let (name, ty) = match alone {
        Some(ty) => (None, ty),
        None => {
            let name = ident_name(&parser.parse_identifier()?);
            mode = mode.or_else(|| argument_word(parser));
            (Some(name), parser.parse_data_type()?)
        }
    };
    let has_default = parser.parse_keyword(Keyword::DEFAULT)
        || parser.consume_token(&Token::Eq)
        || parser.consume_token(&Token::Assignment);
    let default = if has_default { Some(parser.parse_expr()?) } else { None };
    Ok(ArgumentSyntax { mode: mode.unwrap_or(ArgumentWord::In), name, ty, default })
}

/// The keyword for an argument's mode; it may come before or after the name.
fn argument_word(parser: &mut Parser<'_>) -> Option<ArgumentWord> {
    if accepts(parser, "in") {
        return Some(if accepts(parser, "out") { ArgumentWord::InOut } else { ArgumentWord::In });
    }
    let words = [
        ("inout", ArgumentWord::InOut),
        ("out", ArgumentWord::Out),
        ("variadic", ArgumentWord::Variadic),
    ];
    words.into_iter().find(|(word, _)| accepts(parser, word)).map(|(_, mode)| mode)
}

fn ends_type(token: &Token) -> bool {
    match token {
        Token::Comma | Token::RParen | Token::Eq | Token::Assignment | Token::EOF => true,
        Token::Word(word) => matches!(word.keyword, Keyword::DEFAULT | Keyword::ORDER),
        _ => false,
    }
}

fn create(
    parser: &mut Parser<'_>,
    or_replace: bool,
    is_procedure: bool,
    source: &str,
) -> Parsed<CreateRoutine> {
    let name = parser.parse_object_name(false)?;
    let arguments = arguments(parser)?;
    let mut returns = None;
    if accepts(parser, "returns") {
        returns = Some(if parser.parse_keyword(Keyword::TABLE) {
            ReturnsSyntax::Table(self::arguments(parser)?)
        } else {
            let is_set = accepts(parser, "setof");
            ReturnsSyntax::Type { ty: parser.parse_data_type()?, is_set }
        });
    }
    Ok(CreateRoutine {
        or_replace,
        is_procedure,
        name,
        arguments,
        returns,
        options: options(parser, source)?,
    })
}

fn options(parser: &mut Parser<'_>, source: &str) -> Parsed<Vec<RoutineOption>> {
    let mut options = Vec::new();
    while let Some(option) = option(parser, source)? {
        options.push(option);
    }
    Ok(options)
}

/// The expression after RETURN, which ends the statement, as the text of a body. A body is parsed
/// as a client's text, so it must not contain markers.
fn returned(parser: &mut Parser<'_>, source: &str) -> Parsed<String> {
    let start = offset_of(parser.get_current_token().span.end, source).unwrap_or(source.len());
    parser.parse_expr()?;
    if parser.peek_token_ref().token != Token::EOF {
        return parser.expected("the end of the statement", parser.peek_token());
    }
    Ok(format!("SELECT {}", source[start..].trim_start()))
}

fn option(parser: &mut Parser<'_>, source: &str) -> Parsed<Option<RoutineOption>> {
    if parser.parse_keyword(Keyword::LANGUAGE) {
        return Ok(Some(RoutineOption::Language(language(parser)?)));
    }
    if parser.parse_keyword(Keyword::AS) {
        return Ok(Some(RoutineOption::Body(required_string(parser)?)));
    }
    if parser.parse_keyword(Keyword::RETURN) {
        return Ok(Some(RoutineOption::Body(returned(parser, source)?)));
    }
    let simple = [
        ("immutable", RoutineOption::Volatility('i')),
        ("stable", RoutineOption::Volatility('s')),
        ("volatile", RoutineOption::Volatility('v')),
        ("strict", RoutineOption::Strict(true)),
        ("leakproof", RoutineOption::Other("LEAKPROOF".into())),
        ("window", RoutineOption::Other("WINDOW".into())),
    ];
    for (word, option) in simple {
        if accepts(parser, word) {
            return Ok(Some(option));
        }
    }
    if accepts(parser, "not") {
        accepts(parser, "leakproof");
        return Ok(Some(RoutineOption::Other(String::new())));
    }
    let null_input = |parser: &mut Parser<'_>| {
        parser.expect_keywords(&[Keyword::ON, Keyword::NULL])?;
        let next = parser.peek_token();
        if accepts(parser, "input") { Ok(()) } else { parser.expected("INPUT", next) }
    };
    if accepts(parser, "called") {
        null_input(parser)?;
        return Ok(Some(RoutineOption::Strict(false)));
    }
    if accepts(parser, "returns") {
        parser.expect_keyword(Keyword::NULL)?;
        null_input(parser)?;
        return Ok(Some(RoutineOption::Strict(true)));
    }
    let _ = accepts(parser, "external");
    for word in ["security", "parallel", "cost", "rows", "support"] {
        if accepts(parser, word) {
            let value = parser.next_token().token.to_string().to_uppercase();
            let is_usual = matches!((word, value.as_str()), ("parallel", "UNSAFE"));
            return Ok(Some(RoutineOption::Other(if is_usual {
                String::new()
            } else {
                format!("{} {value}", word.to_uppercase())
            })));
        }
    }
    if parser.parse_keyword(Keyword::RESET) {
        let name = parser.parse_object_name(false)?;
        return Ok(Some(RoutineOption::Other(format!(
            "RESET {}",
            name.to_string().to_lowercase()
        ))));
    }
    if parser.parse_keyword(Keyword::SET) {
        let name = parser.parse_object_name(false)?;
        if !parser.consume_token(&Token::Eq) && !parser.parse_keyword(Keyword::TO) {
            parser.expect_keywords(&[Keyword::FROM, Keyword::CURRENT])?;
            return Ok(Some(RoutineOption::Other(String::new())));
        }
        let values = parser.parse_comma_separated(Parser::parse_expr)?;
        let values: Vec<String> = values.iter().map(ToString::to_string).collect();
        return Ok(Some(RoutineOption::Other(format!("SET {name} TO {}", values.join(", ")))));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::{Syntax, parse_statements};

    fn created(text: &str) -> CreateRoutine {
        let parsed = parse_statements(text).unwrap();
        let Syntax::Routine(statement) = &parsed[0].syntax else { panic!("no routine") };
        let RoutineStatement::Create(create) = statement.as_ref() else { panic!("no CREATE") };
        CreateRoutine::clone(create)
    }

    #[test]
    fn arguments_have_names_or_not() {
        let create = created(
            "create function f(int, a double precision, out b text, variadic c int[] default \
             '{}') returns int as 'x'",
        );
        let names: Vec<Option<&str>> =
            create.arguments.iter().map(|argument| argument.name.as_deref()).collect();
        assert_eq!(names, [None, Some("a"), Some("b"), Some("c")]);
        assert_eq!(create.arguments[1].ty, DataType::DoublePrecision);
        assert!(create.arguments[3].default.is_some());
    }

    #[test]
    fn options_come_in_any_order() {
        let create = created(
            "create or replace function f() returns table (a int, b text) language 'sql' stable \
             strict cost 5 as $$ select 1 $$ set x to 'y'",
        );
        assert!(
            matches!(&create.returns, Some(ReturnsSyntax::Table(columns)) if columns.len() == 2)
        );
        assert_eq!(create.options.len(), 6);
        assert_eq!(create.options[0], RoutineOption::Language("sql".into()));
        assert_eq!(create.options[3], RoutineOption::Other("COST 5".into()));
    }
}
