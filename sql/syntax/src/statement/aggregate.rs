//! CREATE AGGREGATE.

use sqlparser::ast::{DataType, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::statement::routine::{ArgumentSyntax, ArgumentWord, argument};
use crate::tokens::accepts;

/// An aggregate: a function that takes what has been made of the rows before, and the next row.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateAggregate {
    pub or_replace: bool,
    pub name: ObjectName,
    /// None: `*`.
    pub arguments: Vec<ArgumentSyntax>,
    /// SFUNC.
    pub transition: Option<ObjectName>,
    /// STYPE.
    pub state: Option<DataType>,
    /// FINALFUNC.
    pub last: Option<ObjectName>,
    /// FINALFUNC_EXTRA.
    pub last_takes_arguments: bool,
    /// INITCOND.
    pub initial: Option<String>,
    /// The arguments before ORDER BY, where there is one.
    pub direct: Option<usize>,
    pub is_hypothetical: bool,
    /// Attributes that there are not.
    pub unknown: Vec<String>,
}

/// What follows CREATE AGGREGATE.
pub(crate) fn parse(
    parser: &mut Parser<'_>,
    or_replace: bool,
) -> Result<CreateAggregate, ParserError> {
    let name = parser.parse_object_name(false)?;
    let mut create = CreateAggregate {
        or_replace,
        name,
        arguments: Vec::new(),
        transition: None,
        state: None,
        last: None,
        last_takes_arguments: false,
        initial: None,
        direct: None,
        is_hypothetical: false,
        unknown: Vec::new(),
    };
    // The older form has no list of arguments, but BASETYPE among the settings.
    let is_older = parser.peek_token_ref().token == Token::LParen
        && parser.peek_nth_token_ref(2).token == Token::Eq;
    if !is_older {
        (create.arguments, create.direct) = ordered_inputs(parser)?;
    }
    parser.expect_token(&Token::LParen)?;
    parser.parse_comma_separated(|parser| setting(parser, &mut create))?;
    parser.expect_token(&Token::RParen)?;
    Ok(create)
}

/// Arguments in parentheses, or `(*)`.
pub(crate) fn inputs(parser: &mut Parser<'_>) -> Result<Vec<ArgumentSyntax>, ParserError> {
    ordered_inputs(parser).map(|(arguments, _)| arguments)
}

/// The same, and how many come before ORDER BY, if it is there.
fn ordered_inputs(
    parser: &mut Parser<'_>,
) -> Result<(Vec<ArgumentSyntax>, Option<usize>), ParserError> {
    if parser.peek_token_ref().token == Token::LParen
        && parser.peek_nth_token_ref(1).token == Token::Mul
    {
        parser.next_token();
        parser.next_token();
        parser.expect_token(&Token::RParen)?;
        return Ok((Vec::new(), None));
    }
    let order_by = [Keyword::ORDER, Keyword::BY];
    parser.expect_token(&Token::LParen)?;
    let mut all = Vec::new();
    if !parser.parse_keywords(&order_by) {
        if parser.consume_token(&Token::RParen) {
            return Ok((all, None));
        }
        all = parser.parse_comma_separated(argument)?;
        if !parser.parse_keywords(&order_by) {
            parser.expect_token(&Token::RParen)?;
            return Ok((all, None));
        }
    }
    let direct = all.len();
    let ordered = parser.parse_comma_separated(argument)?;
    parser.expect_token(&Token::RParen)?;
    // One variadic argument is both.
    let is_rest = |argument: &ArgumentSyntax| argument.mode == ArgumentWord::Variadic;
    if !(all.last().is_some_and(is_rest) && ordered.len() == 1 && is_rest(&ordered[0])) {
        all.extend(ordered);
    }
    Ok((all, Some(direct)))
}

fn setting(parser: &mut Parser<'_>, create: &mut CreateAggregate) -> Result<(), ParserError> {
    let name = parser.parse_identifier()?;
    // Once attributes were written in quotes and capitals.
    let name =
        if name.quote_style.is_some() { name.value } else { name.value.to_ascii_lowercase() };
    let has_value = parser.consume_token(&Token::Eq);
    match name.as_str() {
        "finalfunc_extra" => create.last_takes_arguments = true,
        "hypothetical" => create.is_hypothetical = true,
        _ if has_value => return valued_setting(parser, create, name),
        _ => {
            create.unknown.push(name);
            return Ok(());
        }
    }
    if has_value {
        let value = parser.next_token().token.to_string().to_lowercase();
        if value == "false" {
            (create.last_takes_arguments, create.is_hypothetical) = (
                create.last_takes_arguments && name != "finalfunc_extra",
                create.is_hypothetical && name != "hypothetical",
            );
        }
    }
    Ok(())
}

/// Attributes that say how an aggregate may be computed, and how much memory it takes.
const WITHOUT_EFFECT: [&str; 16] = [
    "sspace",
    "combinefunc",
    "serialfunc",
    "deserialfunc",
    "msfunc",
    "minvfunc",
    "mstype",
    "msspace",
    "mfinalfunc",
    "minitcond",
    "mfinalfunc_modify",
    "finalfunc_modify",
    "mfinalfunc_extra",
    "sortop",
    "parallel",
    "stype2",
];

fn valued_setting(
    parser: &mut Parser<'_>,
    create: &mut CreateAggregate,
    name: String,
) -> Result<(), ParserError> {
    match name.as_str() {
        "sfunc" | "sfunc1" => create.transition = Some(parser.parse_object_name(false)?),
        "finalfunc" => create.last = Some(parser.parse_object_name(false)?),
        "stype" | "stype1" => create.state = Some(parser.parse_data_type()?),
        "basetype" => {
            let is_text = matches!(&parser.peek_token_ref().token, Token::SingleQuotedString(text)
                if text.eq_ignore_ascii_case("any"));
            if is_text || accepts(parser, "any") {
                if is_text {
                    parser.next_token();
                }
                return Ok(());
            }
            create.arguments = vec![ArgumentSyntax {
                mode: ArgumentWord::In,
                name: None,
                ty: parser.parse_data_type()?,
                default: None,
            }];
        }
        "initcond" | "initcond1" => {
            create.initial = Some(match parser.next_token().token {
                Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text,
                Token::Minus => format!("-{}", parser.next_token().token),
                other => other.to_string(),
            });
        }
        _ => {
            if matches!(parser.peek_token_ref().token, Token::Word(_)) {
                // A function, a type, or a word.
                parser.parse_data_type()?;
            } else {
                parser.next_token();
            }
            if !WITHOUT_EFFECT.contains(&name.as_str()) {
                create.unknown.push(name);
            }
        }
    }
    Ok(())
}
