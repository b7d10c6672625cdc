//! CREATE, ALTER and DROP DATABASE, and COMMENT ON DATABASE.

use crate::clause::options::simple_value;
use crate::clause::role_name::RoleName;
use crate::clause::role_name::role_name;
use crate::parser::{Parsed, Parser};
use crate::position::Span;
use crate::statement::Verb;
use crate::statement::setting::{self, SettingChange};

/// A statement about a database. Names are folded.
#[derive(Clone, PartialEq, Debug)]
pub enum DatabaseStatement {
    Create { name: String, options: Vec<DatabaseOption> },
    Drop { name: String, if_exists: bool, force: bool },
    Rename { name: String, to: String },
    OwnerTo { name: String, owner: RoleName },
    SetTablespace { name: String, tablespace: String },
    RefreshCollation { name: String },
    Setting { name: String, change: SettingChange },
    Options { name: String, options: Vec<DatabaseOption> },
    Comment { name: String, text: Option<String> },
}

/// An option, in the words that it was written in.
#[derive(Clone, PartialEq, Debug)]
pub struct DatabaseOption {
    /// In lower case; `connection_limit` for CONNECTION LIMIT.
    pub name: String,
    pub value: OptionValue,
    pub span: Span,
}

/// What an option is given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OptionValue {
    Default,
    Number(String),
    Text(String),
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<DatabaseStatement> {
    parser.expect("database")?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = parser.plain_name()?;
    Ok(match verb {
        Verb::Create => DatabaseStatement::Create { name, options: options(parser)? },
        Verb::Alter => alter(parser, name)?,
        Verb::Drop => {
            let force = parser.take("with") || parser.is("(");
            if force {
                parser.enclosed_list(|parser| parser.expect("force"))?;
            }
            DatabaseStatement::Drop { name, if_exists, force }
        }
        Verb::Comment => {
            let text = parser.comment_text()?.filter(|text| !text.is_empty());
            DatabaseStatement::Comment { name, text }
        }
    })
}

fn alter(parser: &mut Parser<'_>, name: String) -> Parsed<DatabaseStatement> {
    Ok(if parser.clause("rename to")? {
        DatabaseStatement::Rename { name, to: parser.plain_name()? }
    } else if parser.take("owner to") {
        DatabaseStatement::OwnerTo { name, owner: role_name(parser)? }
    } else if parser.is_name(2) && parser.take("set tablespace") {
        DatabaseStatement::SetTablespace { name, tablespace: parser.plain_name()? }
    } else if parser.clause("refresh collation version")? {
        DatabaseStatement::RefreshCollation { name }
    } else if parser.is("set") || parser.is("reset") {
        DatabaseStatement::Setting { name, change: setting::change(parser)? }
    } else {
        DatabaseStatement::Options { name, options: options(parser)? }
    })
}

/// `name [=] value`, as many as there are.
fn options(parser: &mut Parser<'_>) -> Parsed<Vec<DatabaseOption>> {
    parser.take("with");
    let mut options = Vec::new();
    while !parser.is_at_end() {
        let span = parser.span();
        let name = match parser.clause("connection limit")? {
            true => "connection_limit".to_owned(),
            false => parser.plain_name()?.to_ascii_lowercase(),
        };
        parser.take("=");
        let value = if parser.take("default") {
            OptionValue::Default
        } else if parser.is_number() {
            OptionValue::Number(parser.number()?)
        } else {
            OptionValue::Text(simple_value(parser)?)
        };
        options.push(DatabaseOption { name, value, span });
    }
    Ok(options)
}
