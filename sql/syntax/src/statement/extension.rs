//! CREATE, ALTER, DROP and COMMENT ON EXTENSION, TEXT SEARCH CONFIGURATION and TEXT SEARCH
//! DICTIONARY.

use sqlparser::ast::{Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::ident::ident_name;
use crate::statement::role::{RoleName, role_name};
use crate::tokens::{accepts, significant};

type Parsed<T> = Result<T, ParserError>;

/// What such a statement is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    Extension,
    Configuration,
    Dictionary,
}

impl Subject {
    /// As messages name it.
    pub fn words(self) -> &'static str {
        match self {
            Self::Extension => "extension",
            Self::Configuration => "text search configuration",
            Self::Dictionary => "text search dictionary",
        }
    }
}

/// A name in lower case, and the parts of its value; none to remove the option.
pub type NamedOption = (String, Vec<String>);

/// What it does.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// The options of an extension are `schema` and `version`.
    Create {
        if_not_exists: bool,
        options: Vec<NamedOption>,
    },
    /// With the names after the first.
    Drop {
        if_exists: bool,
        others: Vec<ObjectName>,
        cascade: bool,
    },
    Comment(Option<String>),
    Rename(Ident),
    SetSchema(Ident),
    SetOwner(RoleName),
    /// Of a dictionary; of an extension, UPDATE.
    SetOptions(Vec<NamedOption>),
    /// ADD MAPPING, or ALTER MAPPING if it `replaces`.
    Map {
        token_types: Vec<Ident>,
        dictionaries: Vec<ObjectName>,
        replaces: bool,
    },
    /// For all token types if none is named.
    Replace {
        token_types: Vec<Ident>,
        old: ObjectName,
        new: ObjectName,
    },
    Unmap {
        token_types: Vec<Ident>,
        if_exists: bool,
    },
    /// ALTER EXTENSION … ADD or DROP.
    Members,
}

/// One of these statements.
#[derive(Clone, PartialEq, Debug)]
pub struct ExtensionStatement {
    pub subject: Subject,
    pub name: ObjectName,
    pub action: Action,
}

impl ExtensionStatement {
    /// The command tag.
    pub fn tag(&self) -> String {
        let verb = match self.action {
            Action::Comment(_) => return "COMMENT".to_owned(),
            Action::Create { .. } => "CREATE",
            Action::Drop { .. } => "DROP",
            _ => "ALTER",
        };
        format!("{verb} {}", self.subject.words().to_uppercase())
    }
}

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let words: Vec<String> = significant(tokens)
        .take(5)
        .map(|(_, token)| token.token.to_string().to_ascii_lowercase())
        .collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (["create" | "alter" | "drop", rest @ ..] | ["comment", "on", rest @ ..]) =
        words.as_slice()
    else {
        return false;
    };
    matches!(rest, ["extension", ..] | ["text", "search", "configuration" | "dictionary", ..])
}

pub(super) fn expect(parser: &mut Parser<'_>, word: &str) -> Parsed<()> {
    if accepts(parser, word) { Ok(()) } else { parser.expected(word, parser.peek_token()) }
}

fn object_name(parser: &mut Parser<'_>) -> Parsed<ObjectName> {
    parser.parse_object_name(false)
}

pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<ExtensionStatement> {
    let verb = parser.expect_one_of_keywords(&[
        Keyword::CREATE,
        Keyword::ALTER,
        Keyword::DROP,
        Keyword::COMMENT,
    ])?;
    let _ = parser.parse_keyword(Keyword::ON);
    let subject = match accepts(parser, "text") && accepts(parser, "search") {
        true if accepts(parser, "dictionary") => Subject::Dictionary,
        true => expect(parser, "configuration").map(|()| Subject::Configuration)?,
        false => expect(parser, "extension").map(|()| Subject::Extension)?,
    };
    let is_extension = subject == Subject::Extension;
    let if_not_exists = verb == Keyword::CREATE
        && is_extension
        && parser.parse_keywords(&[Keyword::IF, Keyword::NOT, Keyword::EXISTS]);
    let if_exists = verb == Keyword::DROP && parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = if is_extension { parser.parse_identifier()?.into() } else { object_name(parser)? };
    let action = match verb {
        Keyword::CREATE => Action::Create {
            if_not_exists,
            options: if is_extension { extension_options(parser)? } else { options(parser)? },
        },
        Keyword::DROP => {
            let others = if parser.consume_token(&Token::Comma) {
                parser.parse_comma_separated(object_name)?
            } else {
                Vec::new()
            };
            let cascade = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT])
                == Some(Keyword::CASCADE);
            Action::Drop { if_exists, others, cascade }
        }
        Keyword::COMMENT => {
            parser.expect_keyword(Keyword::IS)?;
            Action::Comment(if parser.parse_keyword(Keyword::NULL) {
                None
            } else {
                Some(parser.parse_literal_string()?)
            })
        }
        _ => alteration(parser, subject)?,
    };
    Ok(ExtensionStatement { subject, name, action })
}

/// A name with dots, a string or a number.
fn value(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    let next = parser.next_token();
    let mut parts = vec![match &next.token {
        Token::Word(word) => ident_name(&word.to_ident(next.span)),
        Token::SingleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::Number(text, _) => text.clone(),
        _ => return parser.expected("a value", next),
    }];
    while parser.consume_token(&Token::Period) {
        parts.push(ident_name(&parser.parse_identifier()?));
    }
    Ok(parts)
}

pub(super) fn options(parser: &mut Parser<'_>) -> Parsed<Vec<NamedOption>> {
    parser.expect_token(&Token::LParen)?;
    let options = parser.parse_comma_separated(|parser| {
        let name = ident_name(&parser.parse_identifier()?).to_lowercase();
        Ok((name, if parser.consume_token(&Token::Eq) { value(parser)? } else { Vec::new() }))
    })?;
    parser.expect_token(&Token::RParen).map(|_| options)
}

fn extension_options(parser: &mut Parser<'_>) -> Parsed<Vec<NamedOption>> {
    let mut options = Vec::new();
    accepts(parser, "with");
    while let Some(name) =
        ["schema", "version", "cascade"].into_iter().find(|name| accepts(parser, name))
    {
        options
            .push((name.to_owned(), if name == "cascade" { Vec::new() } else { value(parser)? }));
    }
    Ok(options)
}

fn alteration(parser: &mut Parser<'_>, subject: Subject) -> Parsed<Action> {
    if parser.parse_keywords(&[Keyword::SET, Keyword::SCHEMA]) {
        return parser.parse_identifier().map(Action::SetSchema);
    }
    if subject == Subject::Extension {
        if parser.expect_one_of_keywords(&[Keyword::UPDATE, Keyword::ADD, Keyword::DROP])?
            != Keyword::UPDATE
        {
            while parser.next_token().token != Token::EOF {}
            return Ok(Action::Members);
        }
        let version = parser.parse_keyword(Keyword::TO).then(|| value(parser)).transpose()?;
        return Ok(Action::SetOptions(
            version.map(|version| ("version".to_owned(), version)).into_iter().collect(),
        ));
    }
    if parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        return parser.parse_identifier().map(Action::Rename);
    }
    if parser.parse_keywords(&[Keyword::OWNER, Keyword::TO]) {
        return role_name(parser).map(Action::SetOwner);
    }
    if subject == Subject::Dictionary {
        options(parser).map(Action::SetOptions)
    } else {
        mapping(parser)
    }
}

fn mapping(parser: &mut Parser<'_>) -> Parsed<Action> {
    let verb = parser.expect_one_of_keywords(&[Keyword::ADD, Keyword::ALTER, Keyword::DROP])?;
    expect(parser, "mapping")?;
    let if_exists = verb == Keyword::DROP && parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let token_types = if parser.parse_keyword(Keyword::FOR) {
        parser.parse_comma_separated(Parser::parse_identifier)?
    } else {
        Vec::new()
    };
    if verb == Keyword::ALTER && parser.parse_keyword(Keyword::REPLACE) {
        let old = object_name(parser)?;
        parser.expect_keyword(Keyword::WITH)?;
        return Ok(Action::Replace { token_types, old, new: object_name(parser)? });
    }
    if token_types.is_empty() {
        return parser.expected("FOR", parser.peek_token());
    }
    if verb == Keyword::DROP {
        return Ok(Action::Unmap { token_types, if_exists });
    }
    parser.expect_keyword(Keyword::WITH)?;
    Ok(Action::Map {
        token_types,
        dictionaries: parser.parse_comma_separated(object_name)?,
        replaces: verb == Keyword::ALTER,
    })
}
