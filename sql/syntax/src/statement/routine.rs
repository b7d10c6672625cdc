//! Functions and procedures: CREATE, ALTER, DROP and COMMENT ON; CALL; and DO, code that runs once.

use common::error::Report;
use sqlparser::tokenizer::Token;

use crate::ast::{Call, Expr, Ident, ObjectName, TypeName};
use crate::parser::{Parsed, Parser, invalid, once};
use crate::position::Span;
use crate::statement::aggregate::{self, CreateAggregate};
use crate::statement::operator_and_cast::{CastStatement, OperatorStatement};
use crate::statement::role::{OwnedObject, change_owner};
use crate::statement::{Statement, Verb, setting};

/// A statement about code.
#[derive(Clone, PartialEq, Debug)]
pub enum RoutineStatement {
    Do { language: String, body: String },
    Create(Box<CreateRoutine>),
    CreateAggregate(Box<CreateAggregate>),
    Drop { kind: RoutineWord, if_exists: bool, routines: Vec<RoutineName>, cascade: bool },
    Alter { kind: RoutineWord, routine: RoutineName, change: RoutineChange },
    Comment { kind: RoutineWord, routine: RoutineName, text: Option<String> },
    Call(Box<Call>),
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
    pub ty: TypeName,
    pub default: Option<Expr>,
}

/// RETURNS.
#[derive(Clone, PartialEq, Debug)]
pub enum ReturnsSyntax {
    Type { ty: TypeName, is_set: bool },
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
    /// SET … FROM CURRENT, with the name of its setting.
    Current(String),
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
    /// Its body is written with RETURN or BEGIN ATOMIC, and not as a string.
    pub has_standard_body: bool,
}

/// CALL or DO.
pub(super) fn run(parser: &mut Parser<'_>) -> Parsed<RoutineStatement> {
    if parser.take("call") {
        let name = parser.function_name()?;
        return Ok(RoutineStatement::Call(Box::new(parser.call(name)?)));
    }
    parser.expect("do")?;
    let (mut language, mut body) = (None, None);
    while !parser.is_at_end() || language.is_none() && body.is_none() {
        let at = parser.span();
        match parser.after("language", self::language)? {
            Some(name) => once(&mut language, name, at)?,
            None => once(&mut body, parser.string()?, at)?,
        }
    }
    let body = body.ok_or_else(|| invalid("no inline code specified", Span::NONE))?;
    Ok(RoutineStatement::Do { language: language.unwrap_or_else(|| "plpgsql".into()), body })
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb, or_replace: bool) -> Parsed<Statement> {
    let kinds = [
        ("function", RoutineWord::Function),
        ("procedure", RoutineWord::Procedure),
        ("aggregate", RoutineWord::Aggregate),
        ("routine", RoutineWord::Routine),
    ];
    let kind = parser.one_of(if verb == Verb::Create { &kinds[..3] } else { &kinds })?;
    Ok(Statement::Routine(match verb {
        Verb::Create if kind == RoutineWord::Aggregate => {
            RoutineStatement::CreateAggregate(Box::new(aggregate::parse(parser, or_replace)?))
        }
        Verb::Create => {
            let is_procedure = kind == RoutineWord::Procedure;
            RoutineStatement::Create(Box::new(create(parser, or_replace, is_procedure)?))
        }
        Verb::Drop => {
            let (if_exists, routines) = (parser.take("if exists"), parser.list(routine_name)?);
            RoutineStatement::Drop { kind, if_exists, routines, cascade: parser.cascades() }
        }
        Verb::Comment => {
            let routine = routine_name(parser)?;
            RoutineStatement::Comment { kind, routine, text: parser.comment_text()? }
        }
        Verb::Alter => {
            let routine = routine_name(parser)?;
            let change = if parser.is("owner") {
                return change_owner(parser, OwnedObject::Routine(kind, routine));
            } else if parser.clause("rename to")? {
                RoutineChange::Rename(parser.name()?)
            } else if parser.is_name(2) && parser.take("set schema") {
                RoutineChange::SetSchema(parser.name()?)
            } else {
                let options = options(parser)?;
                if options.is_empty() {
                    return Err(parser.unexpected());
                }
                parser.take("restrict");
                RoutineChange::Options(options)
            };
            RoutineStatement::Alter { kind, routine, change }
        }
    }))
}

fn language(parser: &mut Parser<'_>) -> Parsed<String> {
    match parser.is_string(0) {
        true => Ok(parser.string()?.to_lowercase()),
        false => parser.word_or_string(),
    }
}

pub(crate) fn routine_name(parser: &mut Parser<'_>) -> Parsed<RoutineName> {
    let name = parser.function_name()?;
    let arguments = parser.is("(").then(|| aggregate::inputs(parser)).transpose()?;
    Ok(RoutineName { name, arguments: arguments.map(|(arguments, _)| arguments) })
}

/// `[mode] [name] type`, where the mode may also follow the name.
pub(super) fn argument(parser: &mut Parser<'_>) -> Parsed<ArgumentSyntax> {
    let mut mode = argument_word(parser);
    // The first word is a name if a type follows it, and does not go on with it.
    let continues = matches!(parser.text(1), "default" | "order" | "array")
        || parser.is_standard_type()
            && matches!(parser.text(1), "precision" | "varying" | "with" | "without" | "character")
        || parser.is("national char")
        || parser.is("setof")
        || parser.is("interval")
            && matches!(parser.text(1), "year" | "month" | "day" | "hour" | "minute" | "second");
    let has_name = matches!(parser.token(1), Token::Word(_)) && !continues;
    let name = has_name.then(|| parser.unreserved()).transpose()?.map(|name| name.name);
    mode = mode.or_else(|| argument_word(parser));
    let ty = parser.type_name()?;
    Ok(ArgumentSyntax { mode: mode.unwrap_or(ArgumentWord::In), name, ty, default: None })
}

fn argument_word(parser: &mut Parser<'_>) -> Option<ArgumentWord> {
    parser.choice(&[
        ("in out", ArgumentWord::InOut),
        ("in", ArgumentWord::In),
        ("inout", ArgumentWord::InOut),
        ("out", ArgumentWord::Out),
        ("variadic", ArgumentWord::Variadic),
    ])
}

fn create(parser: &mut Parser<'_>, or_replace: bool, is_procedure: bool) -> Parsed<CreateRoutine> {
    let name = parser.function_name()?;
    let arguments = parser.enclosed_items(|parser| {
        let argument = argument(parser)?;
        let has_default = parser.take("default") || parser.take("=") || parser.take(":=");
        let default = has_default.then(|| parser.expression()).transpose()?;
        Ok(ArgumentSyntax { default, ..argument })
    })?;
    let returns = if parser.take("returns table") {
        Some(ReturnsSyntax::Table(parser.enclosed_list(argument)?))
    } else if !parser.is("returns null") && parser.take("returns") {
        let is_set = parser.take("setof");
        Some(ReturnsSyntax::Type { ty: parser.type_name()?, is_set })
    } else {
        None
    };
    let mut options = options(parser)?;
    let is_block = parser.is("begin");
    let body = standard_body(parser)?;
    let has_standard_body = body.is_some();
    if let Some(body) = body {
        if !options.iter().any(|option| matches!(option, RoutineOption::Language(_))) {
            options.push(RoutineOption::Language("sql".to_owned()));
        }
        options.push(RoutineOption::Body(body));
        if is_block {
            options.extend(self::options(parser)?);
        }
    }
    Ok(CreateRoutine {
        or_replace,
        is_procedure,
        name,
        arguments,
        returns,
        options,
        has_standard_body,
    })
}

/// `RETURN expression` or `BEGIN ATOMIC … END`, as the text of a body.
fn standard_body(parser: &mut Parser<'_>) -> Parsed<Option<String>> {
    if parser.take("return") {
        let start = parser.span();
        parser.expression()?;
        return Ok(Some(format!("SELECT {}", parser.since(start).text(parser.source))));
    }
    if !parser.clause("begin atomic")? {
        return Ok(None);
    }
    let start = parser.span();
    while !parser.is("end") {
        if parser.is("create") {
            return Err(Report::unsupported("CREATE in an unquoted SQL function body"));
        } else if parser.take("return") {
            parser.expression()?;
        } else if !parser.is(";") {
            super::parse(parser)?;
        }
        parser.expect(";")?;
    }
    let body = parser.since(start).text(parser.source).to_owned();
    parser.advance();
    Ok(Some(body))
}

fn options(parser: &mut Parser<'_>) -> Parsed<Vec<RoutineOption>> {
    let mut options = Vec::new();
    while let Some(option) = option(parser)? {
        options.push(option);
    }
    Ok(options)
}

fn option(parser: &mut Parser<'_>) -> Parsed<Option<RoutineOption>> {
    if let Some(volatility) =
        parser.choice(&[("immutable", 'i'), ("stable", 's'), ("volatile", 'v')])
    {
        return Ok(Some(RoutineOption::Volatility(volatility)));
    }
    Ok(Some(match parser.text(0) {
        "language" => {
            parser.advance();
            RoutineOption::Language(language(parser)?)
        }
        "as" => {
            parser.advance();
            let body = parser.string()?;
            // The symbol in a library.
            parser.after(",", Parser::string)?;
            RoutineOption::Body(body)
        }
        "strict" | "called" | "returns" => RoutineOption::Strict(parser.one_of(&[
            ("strict", true),
            ("returns null on null input", true),
            ("called on null input", false),
        ])?),
        "set" | "reset" => match setting::change(parser)? {
            setting::SettingChange::FromCurrent(name) => RoutineOption::Current(name),
            change => RoutineOption::Other(change.clause()),
        },
        "cost" | "rows" | "support" | "parallel" => {
            let word = parser.label()?.name;
            let value = match word.as_str() {
                "cost" | "rows" => parser.number()?,
                _ => parser.qualified_name()?.dotted(),
            };
            let is_usual = word == "parallel" && value == "unsafe";
            RoutineOption::Other(if is_usual {
                String::new()
            } else {
                format!("{word} {value}").to_uppercase()
            })
        }
        "external" | "security" | "leakproof" | "not" | "window" => {
            parser.take("external");
            let words = parser.one_of(&[
                ("security definer", "SECURITY DEFINER"),
                ("security invoker", "SECURITY INVOKER"),
                ("leakproof", "LEAKPROOF"),
                ("not leakproof", ""),
                ("window", "WINDOW"),
            ])?;
            RoutineOption::Other(words.to_owned())
        }
        _ => return Ok(None),
    }))
}
