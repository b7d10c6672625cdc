//! Lists of options: `(name = value, …)` in definitions, and `(name value, …)` in commands.

use sqlparser::tokenizer::Token;

use crate::ast::{ObjectName, OperatorName, TypeName};
use crate::parser::{Parsed, Parser, invalid};
use crate::position::Span;

/// An option of a definition, such as a storage parameter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Parameter {
    /// With its namespace, as in `toast.autovacuum_enabled`.
    pub name: String,
    pub value: Option<ParameterValue>,
    pub span: Span,
}

/// The value of such an option.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ParameterValue {
    /// A word, or the name of a type, a function or another object.
    Name(Box<TypeName>),
    Operator(OperatorName),
    /// A string, a number or a reserved keyword.
    Text(String),
}

impl Parameter {
    /// An option without a position.
    pub fn new(name: &str, value: impl Into<String>) -> Self {
        let value = Some(ParameterValue::Text(value.into()));
        Self { name: name.to_owned(), value, span: Span::NONE }
    }

    /// Its value as text, where the option by itself means `true`.
    pub fn text(&self) -> String {
        match &self.value {
            Some(ParameterValue::Name(name)) => name.dotted(),
            Some(ParameterValue::Operator(operator)) => operator.dotted(),
            Some(ParameterValue::Text(text)) => text.clone(),
            None => "true".to_owned(),
        }
    }

    /// The parts of its value; none without one.
    pub fn parts(&self) -> Vec<String> {
        match &self.value {
            Some(ParameterValue::Name(name)) => name.name.parts(),
            Some(_) => vec![self.text()],
            None => Vec::new(),
        }
    }

    /// Its value as a Boolean.
    pub fn flag(&self) -> Parsed<bool> {
        flag(&self.name, Some(&self.text()), Span::NONE)
    }

    /// Its value as the name of a type.
    pub fn type_name(&self) -> Parsed<TypeName> {
        match &self.value {
            Some(ParameterValue::Name(name)) => Ok(TypeName::clone(name)),
            Some(_) => Ok(ObjectName::new([self.text()]).into()),
            None => Err(invalid(format!("{} requires a parameter", self.name), Span::NONE)),
        }
    }

    /// Its value as the name of an object.
    pub fn object_name(&self) -> Parsed<ObjectName> {
        self.type_name().map(|ty| ty.name)
    }
}

/// `(name [= value], …)`.
pub(crate) fn parameters(parser: &mut Parser<'_>) -> Parsed<Vec<Parameter>> {
    parser.enclosed_list(parameter)
}

/// The same after WITH, if that is there.
pub(crate) fn with_parameters(parser: &mut Parser<'_>) -> Parsed<Vec<Parameter>> {
    Ok(parser.after("with", parameters)?.unwrap_or_default())
}

/// `name [= value]`.
pub(crate) fn parameter(parser: &mut Parser<'_>) -> Parsed<Parameter> {
    let first = parser.label()?;
    let name = match parser.after(".", Parser::label)? {
        Some(second) => format!("{}.{}", first.name, second.name),
        None => first.name,
    };
    Ok(Parameter { name, value: parser.after("=", value)?, span: first.span })
}

fn value(parser: &mut Parser<'_>) -> Parsed<ParameterValue> {
    let is_number = |ahead| matches!(parser.token(ahead), Token::Number(..));
    Ok(match parser.token(0) {
        Token::SingleQuotedString(_) => ParameterValue::Text(parser.string()?),
        _ if is_number(0) || parser.is_number() && is_number(1) => {
            ParameterValue::Text(parser.number()?)
        }
        Token::Word(_) if parser.is("operator (") => ParameterValue::Operator(parser.operator()?),
        Token::Word(_)
            if parser.is_function_name(0) || parser.is_standard_type() || parser.is("setof") =>
        {
            ParameterValue::Name(Box::new(parser.type_name()?))
        }
        Token::Word(_) => ParameterValue::Text(parser.label()?.name),
        _ => ParameterValue::Operator(parser.operator()?),
    })
}

/// An option of a command such as VACUUM or EXPLAIN.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandOption {
    pub name: String,
    pub value: Option<String>,
    pub span: Span,
}

impl CommandOption {
    /// Its value as a Boolean, where the option by itself means `true`.
    pub fn flag(&self) -> Parsed<bool> {
        flag(&self.name, self.value.as_deref(), self.span)
    }

    /// The error for an option that a command does not have.
    pub fn unrecognized(&self, command: &str) -> common::error::Report {
        invalid(format!("unrecognized {command} option \"{}\"", self.name), self.span)
    }
}

fn flag(name: &str, value: Option<&str>, at: Span) -> Parsed<bool> {
    match value.map(str::to_ascii_lowercase).as_deref() {
        None | Some("true" | "on" | "1") => Ok(true),
        Some("false" | "off" | "0") => Ok(false),
        Some(_) => Err(invalid(format!("{name} requires a Boolean value"), at)),
    }
}

/// `(name [value], …)`.
pub(crate) fn command_options(parser: &mut Parser<'_>) -> Parsed<Vec<CommandOption>> {
    parser.enclosed_list(|parser| {
        let span = parser.span();
        let is_analyze = parser.take("analyze") || parser.take("analyse");
        let name = if is_analyze { "analyze".to_owned() } else { parser.unreserved()?.name };
        let has_value = !matches!(parser.text(0), "," | ")");
        Ok(CommandOption {
            name,
            value: has_value.then(|| simple_value(parser)).transpose()?,
            span,
        })
    })
}

/// Those of some words that follow, in their order, as options.
pub(crate) fn bare_options(parser: &mut Parser<'_>, words: &[&str]) -> Vec<CommandOption> {
    let option = |word: &&str| {
        let span = parser.span();
        let is_given = parser.take(word) || *word == "analyze" && parser.take("analyse");
        is_given.then(|| CommandOption { name: (*word).to_owned(), value: None, span })
    };
    words.iter().filter_map(option).collect()
}

/// A number, a string, a word that is not reserved, or TRUE, FALSE or ON.
pub(crate) fn simple_value(parser: &mut Parser<'_>) -> Parsed<String> {
    if parser.is_number() {
        parser.number()
    } else if matches!(parser.text(0), "true" | "false" | "on") {
        parser.label().map(|word| word.name)
    } else {
        parser.word_or_string()
    }
}
