//! Statements about schema objects that `sqlparser` does not know, or knows in one order of their
//! options only: CREATE and ALTER SEQUENCE, schemas with what is made in them, REFRESH MATERIALIZED
//! VIEW, SET CONSTRAINTS. ALTER TABLE and its like are in [`crate::statement::alter_table`].

use sqlparser::ast::{Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::sequence_options::{self, SequenceOptions};
use crate::statement::alter_table::{self, AlterTable};
use crate::statement::alter_type::{self, AttributeChange};
use crate::statement::extension::ExtensionStatement;
use crate::statement::publication::PublicationStatement;
use crate::statement::role::RoleStatement;
use crate::statement::statistics::StatisticsStatement;
use crate::statement::subscription::SubscriptionStatement;
use crate::statement::trigger::{self, TriggerStatement};
use crate::tokens::{accepts, written};

/// The kinds of objects that the statements here are about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectKind {
    Table,
    Index,
    Sequence,
    View,
    MaterializedView,
}

impl ObjectKind {
    /// As SQL writes it.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Table => "TABLE",
            Self::Index => "INDEX",
            Self::Sequence => "SEQUENCE",
            Self::View => "VIEW",
            Self::MaterializedView => "MATERIALIZED VIEW",
        }
    }
}

/// What SET CONSTRAINTS is about.
#[derive(Clone, PartialEq, Debug)]
pub enum ConstraintNames {
    All,
    These(Vec<ObjectName>),
}

/// A statement about an object.
#[derive(Clone, PartialEq, Debug)]
pub enum ObjectStatement {
    CreateSequence {
        temporary: bool,
        if_not_exists: bool,
        name: ObjectName,
        options: SequenceOptions,
    },
    AlterSequence {
        if_exists: bool,
        name: ObjectName,
        options: SequenceOptions,
    },
    AlterTable(Box<AlterTable>),
    Publication(Box<PublicationStatement>),
    Subscription(Box<SubscriptionStatement>),
    RenameSchema {
        name: Ident,
        to: Ident,
    },
    /// CREATE SCHEMA with what is made in it: texts of statements.
    SchemaWithElements {
        schema: String,
        elements: Vec<String>,
    },
    /// `SET CONSTRAINTS … DEFERRED | IMMEDIATE`
    SetConstraints {
        names: ConstraintNames,
        deferred: bool,
    },
    /// `ALTER TYPE … ATTRIBUTE …`; without changes it does nothing to a type that is there.
    AlterAttributes {
        name: ObjectName,
        /// Each with whether tables of the type change with it (CASCADE).
        changes: Vec<(AttributeChange, bool)>,
    },
    /// `ALTER TYPE … SET SCHEMA …`
    SetTypeSchema {
        name: ObjectName,
        schema: Ident,
    },
    Refresh {
        name: ObjectName,
        with_data: bool,
    },
    Trigger(TriggerStatement),
    /// Of roles, owners and privileges.
    Role(Box<RoleStatement>),
    /// Of extended statistics.
    Statistics(Box<StatisticsStatement>),
    /// Of an extension, or of a text search configuration or dictionary.
    Extension(Box<ExtensionStatement>),
    /// `COMMENT ON TRIGGER … ON …`
    CommentOnTrigger {
        trigger: Ident,
        table: ObjectName,
        text: Option<String>,
    },
    /// `COMMENT ON POLICY … ON …`
    CommentOnPolicy {
        policy: Ident,
        table: ObjectName,
        text: Option<String>,
    },
    /// `COMMENT ON CONSTRAINT … ON [DOMAIN] …`
    CommentOnConstraint {
        constraint: Ident,
        of_domain: bool,
        name: ObjectName,
        text: Option<String>,
    },
}

type Parsed<T> = Result<T, ParserError>;

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let mut words = tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_))).map(|t| {
        if let Token::Word(w) = &t.token { w.value.to_ascii_uppercase() } else { String::new() }
    });
    let first: [String; 4] = std::array::from_fn(|_| words.next().unwrap_or_default());
    let first: [&str; 4] = std::array::from_fn(|at| first[at].as_str());
    match (first[0], first[1]) {
        _ if trigger::begins(&first) => true,
        ("CREATE", "SEQUENCE")
        | ("SET", "CONSTRAINTS")
        | ("ALTER", "SCHEMA")
        | ("REFRESH", "MATERIALIZED") => true,
        ("CREATE", "TEMP" | "TEMPORARY" | "UNLOGGED") => first[2] == "SEQUENCE",
        ("CREATE", "SCHEMA") => {
            first[2..].contains(&"CREATE") || words.any(|word| word == "CREATE")
        }
        ("COMMENT", "ON") => matches!(first[2], "CONSTRAINT" | "TRIGGER" | "POLICY"),
        ("ALTER", "TYPE") => {
            let rest: Vec<String> = words.collect();
            let all: Vec<&str> = first.into_iter().chain(rest.iter().map(String::as_str)).collect();
            all.contains(&"ATTRIBUTE")
                || all.windows(2).any(|pair| matches!(pair, ["SET", "SCHEMA"] | ["OWNER", "TO"]))
        }
        (first, second) => alter_table::begins(first, second),
    }
}

/// The schema, and the statements after it.
fn schema_with_elements(parser: &mut Parser<'_>) -> ObjectStatement {
    let mut texts: Vec<String> = Vec::new();
    let mut depth = 0_usize;
    loop {
        let next = parser.next_token();
        let token = &next.token;
        match token {
            Token::EOF | Token::SemiColon => break,
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        let begins = depth == 0
            && matches!(token, Token::Word(word)
                if word.quote_style.is_none()
                    && matches!(word.keyword, Keyword::CREATE | Keyword::GRANT));
        match texts.last_mut() {
            Some(text) if !begins => text.push_str(&format!(" {}", written(&next))),
            _ => texts.push(written(&next)),
        }
    }
    ObjectStatement::SchemaWithElements { schema: texts.remove(0), elements: texts }
}

/// What follows REFRESH.
fn refresh(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    parser.expect_keywords(&[Keyword::MATERIALIZED, Keyword::VIEW])?;
    accepts(parser, "CONCURRENTLY");
    let name = parser.parse_object_name(false)?;
    let mut with_data = true;
    if parser.parse_keyword(Keyword::WITH) {
        with_data = !parser.parse_keyword(Keyword::NO);
        parser.expect_keyword(Keyword::DATA)?;
    }
    Ok(ObjectStatement::Refresh { name, with_data })
}

/// Parses it.
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    let words: Vec<String> = (0..4)
        .map(|at| parser.peek_nth_token_ref(at).token.to_string().to_ascii_uppercase())
        .collect();
    if trigger::begins(&words.iter().map(String::as_str).collect::<Vec<_>>()) {
        return trigger::parse(parser).map(ObjectStatement::Trigger);
    }
    if alter_table::begins(&words[0], &words[1]) {
        return alter_table::parse(parser);
    }
    if words[..2] == ["CREATE", "SCHEMA"] {
        return Ok(schema_with_elements(parser));
    }
    if parser.parse_keyword(Keyword::CREATE) {
        let temporary =
            parser.parse_one_of_keywords(&[Keyword::TEMP, Keyword::TEMPORARY]).is_some();
        let _ = temporary || parser.parse_keyword(Keyword::UNLOGGED);
        parser.expect_keyword(Keyword::SEQUENCE)?;
        let if_not_exists = parser.parse_keywords(&[Keyword::IF, Keyword::NOT, Keyword::EXISTS]);
        let name = parser.parse_object_name(false)?;
        return Ok(ObjectStatement::CreateSequence {
            temporary,
            if_not_exists,
            name,
            options: sequence_options::options(parser)?,
        });
    }
    if parser.parse_keyword(Keyword::SET) {
        accepts(parser, "CONSTRAINTS");
        return set_constraints(parser);
    }
    if accepts(parser, "REFRESH") {
        return refresh(parser);
    }
    if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON]) {
        return comment(parser);
    }
    parser.expect_keyword(Keyword::ALTER)?;
    if parser.parse_keyword(Keyword::TYPE) {
        return alter_type::alter_type(parser);
    }
    parser.expect_keyword(Keyword::SCHEMA)?;
    let name = parser.parse_identifier()?;
    parser.expect_keywords(&[Keyword::RENAME, Keyword::TO])?;
    Ok(ObjectStatement::RenameSchema { name, to: parser.parse_identifier()? })
}

fn comment(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    match parser.expect_one_of_keywords(&[
        Keyword::CONSTRAINT,
        Keyword::TRIGGER,
        Keyword::POLICY,
    ])? {
        Keyword::CONSTRAINT => comment_on_constraint(parser),
        kind => comment_on_trigger(parser, kind == Keyword::POLICY),
    }
}

/// Of a trigger, or of a policy, which is named in the same way.
fn comment_on_trigger(parser: &mut Parser<'_>, of_policy: bool) -> Parsed<ObjectStatement> {
    let trigger = parser.parse_identifier()?;
    parser.expect_keyword(Keyword::ON)?;
    let table = parser.parse_object_name(false)?;
    parser.expect_keyword(Keyword::IS)?;
    let text = if parser.parse_keyword(Keyword::NULL) {
        None
    } else {
        Some(parser.parse_literal_string()?)
    };
    Ok(if of_policy {
        ObjectStatement::CommentOnPolicy { policy: trigger, table, text }
    } else {
        ObjectStatement::CommentOnTrigger { trigger, table, text }
    })
}

fn comment_on_constraint(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    let constraint = parser.parse_identifier()?;
    parser.expect_keyword(Keyword::ON)?;
    let of_domain = parser.parse_keyword(Keyword::DOMAIN);
    let name = parser.parse_object_name(false)?;
    parser.expect_keyword(Keyword::IS)?;
    let text = if parser.parse_keyword(Keyword::NULL) {
        None
    } else {
        Some(parser.parse_literal_string()?)
    };
    Ok(ObjectStatement::CommentOnConstraint { constraint, of_domain, name, text })
}

fn set_constraints(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    let names = if parser.parse_keyword(Keyword::ALL) {
        ConstraintNames::All
    } else {
        ConstraintNames::These(
            parser.parse_comma_separated(|parser| parser.parse_object_name(false))?,
        )
    };
    let deferred = parser.parse_keyword(Keyword::DEFERRED);
    if !deferred {
        parser.expect_keyword(Keyword::IMMEDIATE)?;
    }
    Ok(ObjectStatement::SetConstraints { names, deferred })
}
