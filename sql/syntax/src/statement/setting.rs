//! SET, RESET and SHOW, and their forms inside other statements.

use types::text::quoting::{quote_ident, quote_literal};

use crate::ast::Kind;
use crate::clause::options::simple_value;
use crate::parser::{Parsed, Parser};
use crate::statement::Statement;
use crate::statement::transaction::{TransactionStatement, modes};

/// What SET or RESET does. Names are in lower case, and special syntax such as SET TIME ZONE is
/// replaced by the name of its setting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SettingChange {
    /// Without values: DEFAULT.
    Set {
        name: String,
        values: Vec<String>,
    },
    FromCurrent(String),
    Reset(String),
    ResetAll,
}

impl SettingChange {
    /// The setting that it gives a value or its default, with the value as one text.
    pub fn assigned(&self) -> Option<(&str, Option<String>)> {
        match self {
            Self::Set { name, values } if !values.is_empty() => {
                // Each value is one name of the list, whatever is in it.
                let is_list = name == "search_path";
                let text =
                    |value: &String| if is_list { quote_ident(value) } else { value.clone() };
                Some((name, Some(values.iter().map(text).collect::<Vec<_>>().join(", "))))
            }
            Self::Set { name, .. } | Self::Reset(name) => Some((name, None)),
            Self::FromCurrent(_) | Self::ResetAll => None,
        }
    }

    /// As a routine stores it; empty if it changes nothing.
    pub fn clause(&self) -> String {
        let quoted = |name: &str| name.split('.').map(quote_ident).collect::<Vec<_>>().join(".");
        match self {
            Self::Set { name, values } if !values.is_empty() => {
                let values: Vec<String> = values.iter().map(|value| quote_literal(value)).collect();
                format!("SET {} TO {}", quoted(name), values.join(", "))
            }
            Self::Set { name, .. } | Self::Reset(name) => format!("RESET {}", quoted(name)),
            Self::ResetAll => "RESET all".to_owned(),
            Self::FromCurrent(_) => String::new(),
        }
    }
}

/// One of these statements, SET CONSTRAINTS or SET TRANSACTION.
pub(super) fn statement(parser: &mut Parser<'_>) -> Parsed<Statement> {
    if parser.take("show") {
        return Ok(Statement::Show(if parser.take("all") {
            "all".to_owned()
        } else {
            shown(parser)?
        }));
    }
    if parser.is("reset") {
        return Ok(Statement::Set { is_local: false, change: change(parser)? });
    }
    parser.advance();
    let is_scope = !is_plain_name(parser)
        && !parser.is("session authorization")
        && !parser.is("session characteristics");
    let is_local = is_scope && !parser.take("session") && parser.take("local");
    if is_plain_name(parser) {
        return Ok(Statement::Set { is_local, change: assignment(parser)? });
    }
    if parser.take("constraints") {
        let names =
            if parser.take("all") { Vec::new() } else { parser.list(Parser::qualified_name)? };
        let deferred = parser.one_of(&[("deferred", true), ("immediate", false)])?;
        return Ok(Statement::SetConstraints { names, deferred });
    }
    if parser.take("transaction snapshot") {
        return Ok(Statement::Transaction(TransactionStatement::SetSnapshot(parser.string()?)));
    }
    let for_session = parser.take("session characteristics");
    if for_session {
        parser.expect("as")?;
    } else if !parser.is("transaction") {
        return Ok(Statement::Set { is_local, change: assignment(parser)? });
    }
    parser.expect("transaction")?;
    let modes = modes(parser, true)?;
    Ok(Statement::Transaction(TransactionStatement::SetModes { modes, for_session }))
}

/// Whether the next word names a setting, whatever else it could mean.
fn is_plain_name(parser: &Parser<'_>) -> bool {
    matches!(parser.text(1), "to" | "=" | "." | "from")
}

/// SET or RESET, with what follows.
pub(super) fn change(parser: &mut Parser<'_>) -> Parsed<SettingChange> {
    if parser.one_of(&[("set", true), ("reset", false)])? {
        assignment(parser)
    } else if parser.take("all") {
        Ok(SettingChange::ResetAll)
    } else {
        shown(parser).map(SettingChange::Reset)
    }
}

/// The setting after SHOW or RESET.
fn shown(parser: &mut Parser<'_>) -> Parsed<String> {
    let special = parser.choice(&[
        ("time zone", "timezone"),
        ("transaction isolation level", "transaction_isolation"),
        ("session authorization", "session_authorization"),
    ]);
    special.map_or_else(|| name(parser), |name| Ok(name.to_owned()))
}

fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    Ok(parser.qualified_name()?.dotted().to_ascii_lowercase())
}

/// What follows SET and its scope.
fn assignment(parser: &mut Parser<'_>) -> Parsed<SettingChange> {
    const SPECIAL: [(&str, &str); 6] = [
        ("time zone", "timezone"),
        ("schema", "search_path"),
        ("names", "client_encoding"),
        ("role", "role"),
        ("session authorization", "session_authorization"),
        ("xml option", "xmloption"),
    ];
    if !is_plain_name(parser)
        && let Some(name) = parser.choice(&SPECIAL)
    {
        let value = match name {
            "timezone" => time_zone(parser)?,
            "search_path" => Some(parser.string()?),
            "client_encoding" if parser.is_at_end() => None,
            "client_encoding" | "session_authorization" if parser.take("default") => None,
            _ => Some(parser.word_or_string()?),
        };
        return Ok(SettingChange::Set {
            name: name.to_owned(),
            values: value.into_iter().collect(),
        });
    }
    let name = name(parser)?;
    if parser.clause("from current")? {
        return Ok(SettingChange::FromCurrent(name));
    }
    parser.one_of(&[("to", ()), ("=", ())])?;
    let values = if parser.take("default") { Vec::new() } else { parser.list(simple_value)? };
    Ok(SettingChange::Set { name, values })
}

/// `None` for the default.
fn time_zone(parser: &mut Parser<'_>) -> Parsed<Option<String>> {
    if parser.take("default") || parser.take("local") {
        return Ok(None);
    }
    if !parser.is("interval") {
        return simple_value(parser).map(Some);
    }
    let Kind::Cast(value, ty) = parser.standard_literal()?.kind else { return Ok(None) };
    let fields = match ty.fields {
        Some((first, last)) if first == last => format!(" {first}"),
        Some((first, last)) => format!(" {first} to {last}"),
        None => String::new(),
    };
    Ok(Some(format!("INTERVAL {value}{}", fields.to_uppercase())))
}
