//! CREATE, ALTER and DROP SUBSCRIPTION.

use common::error::Report;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::ident::ident_name;
use crate::statement::extension::{NamedOption, expect, options};
use crate::statement::role::{RoleName, role_name};
use crate::tokens::{accepts, is_word_at};

type Parsed<T> = Result<T, ParserError>;

/// One of these statements.
#[derive(Clone, PartialEq, Debug)]
pub struct SubscriptionStatement {
    pub name: String,
    pub action: Action,
    /// Of WITH, SET or SKIP.
    pub options: Vec<NamedOption>,
}

/// What it does.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    Create { connection: String, publications: Vec<String> },
    Drop { if_exists: bool },
    SetConnection(String),
    SetPublications(Vec<String>),
    AddPublications(Vec<String>),
    DropPublications(Vec<String>),
    Refresh,
    SetEnabled(bool),
    SetOptions,
    Skip,
    SetOwner(RoleName),
    Rename(String),
}

impl SubscriptionStatement {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            Action::Create { .. } => "CREATE SUBSCRIPTION",
            Action::Drop { .. } => "DROP SUBSCRIPTION",
            _ => "ALTER SUBSCRIPTION",
        }
    }
}

/// Whether the tokens begin such a statement. 0A000 for a comment on a subscription.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> Result<bool, Report> {
    let is = |at, words: &[&str]| is_word_at(tokens, at, words);
    let is_definition = is(0, &["create", "alter", "drop"]);
    if is(0, &["comment"]) && is(2, &["subscription"]) {
        return Err(Report::unsupported("COMMENT ON SUBSCRIPTION"));
    }
    Ok(is_definition && is(1, &["subscription"]))
}

pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<SubscriptionStatement> {
    let verb = parser.expect_one_of_keywords(&[Keyword::CREATE, Keyword::ALTER, Keyword::DROP])?;
    expect(parser, "subscription")?;
    let if_exists = verb == Keyword::DROP && parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = name(parser)?;
    let action = match verb {
        Keyword::CREATE => {
            expect(parser, "connection")?;
            Action::Create { connection: string(parser)?, publications: publications(parser)? }
        }
        Keyword::DROP => {
            let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
            Action::Drop { if_exists }
        }
        _ => alteration(parser)?,
    };
    let has_options = match action {
        Action::SetOptions | Action::Skip => true,
        Action::Create { .. }
        | Action::SetPublications(_)
        | Action::AddPublications(_)
        | Action::DropPublications(_)
        | Action::Refresh => parser.parse_keyword(Keyword::WITH),
        _ => false,
    };
    let options = if has_options { options(parser)? } else { Vec::new() };
    Ok(SubscriptionStatement { name, action, options })
}

fn alteration(parser: &mut Parser<'_>) -> Parsed<Action> {
    let verbs = [
        "connection",
        "set",
        "add",
        "drop",
        "refresh",
        "enable",
        "disable",
        "skip",
        "owner",
        "rename",
    ];
    Ok(match verbs.into_iter().find(|verb| accepts(parser, verb)) {
        Some("connection") => Action::SetConnection(string(parser)?),
        Some("set") if parser.peek_token_ref().token == Token::LParen => Action::SetOptions,
        Some("set") => Action::SetPublications(publications(parser)?),
        Some("add") => Action::AddPublications(publications(parser)?),
        Some("drop") => Action::DropPublications(publications(parser)?),
        Some("refresh") => expect(parser, "publication").map(|()| Action::Refresh)?,
        Some(verb @ ("enable" | "disable")) => Action::SetEnabled(verb == "enable"),
        Some("skip") => Action::Skip,
        Some("owner") => {
            expect(parser, "to").and_then(|()| role_name(parser)).map(Action::SetOwner)?
        }
        Some("rename") => expect(parser, "to").and_then(|()| name(parser)).map(Action::Rename)?,
        _ => return parser.expected("a change of the subscription", parser.peek_token()),
    })
}

pub(super) fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    parser.parse_identifier().map(|ident| ident_name(&ident))
}

fn publications(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    expect(parser, "publication")?;
    parser.parse_comma_separated(name)
}

pub(super) fn string(parser: &mut Parser<'_>) -> Parsed<String> {
    let next = parser.next_token();
    match next.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Ok(text),
        Token::DollarQuotedString(text) => Ok(text.value),
        _ => parser.expected("a string", next),
    }
}
