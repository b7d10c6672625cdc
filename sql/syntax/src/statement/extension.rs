//! CREATE, ALTER, DROP and COMMENT ON EXTENSION, TEXT SEARCH CONFIGURATION and TEXT SEARCH
//! DICTIONARY.

use crate::ast::{Ident, ObjectName};
use crate::clause::options::parameters;
use crate::clause::role_name::RoleName;
use crate::clause::role_name::role_name;
use crate::parser::{Parsed, Parser};
use crate::statement::Verb;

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

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<ExtensionStatement> {
    let subject = parser.one_of(&[
        ("extension", Subject::Extension),
        ("text search configuration", Subject::Configuration),
        ("text search dictionary", Subject::Dictionary),
    ])?;
    let is_extension = subject == Subject::Extension;
    let if_not_exists = verb == Verb::Create && is_extension && parser.if_not_exists()?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = if is_extension { parser.name()?.into() } else { parser.qualified_name()? };
    let action = match verb {
        Verb::Create => Action::Create {
            if_not_exists,
            options: if is_extension { extension_options(parser)? } else { options(parser)? },
        },
        Verb::Drop => {
            let others = parser.list_after(",", Parser::qualified_name)?;
            Action::Drop { if_exists, others, cascade: parser.cascades() }
        }
        Verb::Comment => Action::Comment(parser.comment_text()?),
        Verb::Alter => alteration(parser, subject)?,
    };
    Ok(ExtensionStatement { subject, name, action })
}

/// `(name [= value], …)`.
pub(super) fn options(parser: &mut Parser<'_>) -> Parsed<Vec<NamedOption>> {
    Ok(parameters(parser)?.iter().map(|it| (it.name.to_lowercase(), it.parts())).collect())
}

fn extension_options(parser: &mut Parser<'_>) -> Parsed<Vec<NamedOption>> {
    let mut options = Vec::new();
    parser.take("with");
    while let Some(name) = parser.choice(&["schema", "version", "cascade"].map(|it| (it, it))) {
        let value = (name != "cascade").then(|| parser.word_or_string()).transpose()?;
        options.push((name.to_owned(), value.into_iter().collect()));
    }
    Ok(options)
}

fn alteration(parser: &mut Parser<'_>, subject: Subject) -> Parsed<Action> {
    if parser.clause("set schema")? {
        return parser.name().map(Action::SetSchema);
    }
    if subject == Subject::Extension {
        if !parser.one_of(&[("update", true), ("add", false), ("drop", false)])? {
            parser.skip_statement();
            return Ok(Action::Members);
        }
        let version = parser.after("to", Parser::word_or_string)?;
        let version = version.map(|version| ("version".to_owned(), vec![version]));
        return Ok(Action::SetOptions(version.into_iter().collect()));
    }
    if parser.clause("rename to")? {
        parser.name().map(Action::Rename)
    } else if parser.clause("owner to")? {
        role_name(parser).map(Action::SetOwner)
    } else if subject == Subject::Dictionary {
        options(parser).map(Action::SetOptions)
    } else {
        mapping(parser)
    }
}

fn mapping(parser: &mut Parser<'_>) -> Parsed<Action> {
    let verb = parser.one_of(&[
        ("add mapping", Verb::Create),
        ("alter mapping", Verb::Alter),
        ("drop mapping", Verb::Drop),
    ])?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let token_types = parser.list_after("for", Parser::name)?;
    if verb == Verb::Alter && parser.take("replace") {
        let old = parser.qualified_name()?;
        parser.expect("with")?;
        return Ok(Action::Replace { token_types, old, new: parser.qualified_name()? });
    }
    if token_types.is_empty() {
        return Err(parser.unexpected());
    }
    if verb == Verb::Drop {
        return Ok(Action::Unmap { token_types, if_exists });
    }
    parser.expect("with")?;
    let dictionaries = parser.list(Parser::qualified_name)?;
    Ok(Action::Map { token_types, dictionaries, replaces: verb == Verb::Alter })
}
