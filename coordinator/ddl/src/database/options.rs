//! The options of CREATE and ALTER DATABASE.

use catalog::objects::databases::{Database, TEMPLATE0};
use common::collations::is_system_locale;
use common::error::{Report, SqlError};
use common::ids::{FIRST_USER_OID, Oid};
use common::sqlstate::SqlState;
use syntax::statement::database::{DatabaseOption, OptionValue};
use types::text::character_sets;
use types::text::collation::Rules;

/// Encodings above this number are for clients alone.
const SERVER_ENCODING_MAX: i32 = 34;

/// What the options say; `None` where they say nothing, or DEFAULT.
#[derive(Default)]
pub(crate) struct DatabaseOptions {
    pub(crate) owner: Option<String>,
    pub(crate) template: Option<String>,
    pub(crate) encoding: Option<i32>,
    pub(crate) collate: Option<String>,
    pub(crate) ctype: Option<String>,
    /// Whether the locale provider is ICU.
    is_icu: Option<bool>,
    icu_locale: Option<String>,
    pub(crate) tablespace: Option<String>,
    pub(crate) is_template: Option<bool>,
    pub(crate) allows_connections: Option<bool>,
    pub(crate) connection_limit: Option<i32>,
    pub(crate) oid: Option<Oid>,
    pub(crate) notices: Vec<Report>,
}

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn malformed(message: String) -> Report {
    Report::new(SqlState::SYNTAX_ERROR, message)
}

impl DatabaseOptions {
    /// Reads options; `is_new`: those of CREATE DATABASE.
    pub(crate) fn read(options: &[DatabaseOption], is_new: bool) -> Result<Self, Report> {
        let mut wanted = Self::default();
        let known_to_alter = ["is_template", "allow_connections", "connection_limit", "tablespace"];
        for (position, option) in options.iter().enumerate() {
            if !is_new && !known_to_alter.contains(&option.name.as_str()) {
                return Err(option
                    .span
                    .locate(malformed(format!("option \"{}\" not recognized", option.name))));
            }
            if options[..position].iter().any(|before| before.name == option.name) {
                return Err(option
                    .span
                    .locate(malformed("conflicting or redundant options".to_owned())));
            }
            wanted.take(option)?;
        }
        // LOCALE is for what is not said by itself.
        let locale = options.iter().find(|option| option.name == "locale").and_then(text);
        wanted.collate = wanted.collate.or_else(|| locale.clone());
        wanted.ctype = wanted.ctype.or(locale);
        Ok(wanted)
    }

    fn take(&mut self, option: &DatabaseOption) -> Result<(), Report> {
        match option.name.as_str() {
            "owner" => self.owner = text(option),
            "template" => self.template = text(option),
            "tablespace" => self.tablespace = text(option),
            "encoding" => self.encoding = encoding(option)?,
            "lc_collate" => self.collate = text(option),
            "lc_ctype" => self.ctype = text(option),
            "is_template" => self.is_template = boolean(option)?,
            "allow_connections" => self.allows_connections = boolean(option)?,
            "connection_limit" => self.connection_limit = connection_limit(option)?,
            "oid" => self.oid = number_of_database(option)?,
            "strategy" => match text(option).as_deref() {
                None | Some("wal_log" | "file_copy") => {}
                Some(other) => {
                    return Err(invalid(format!("invalid create database strategy \"{other}\""))
                        .with_hint("Valid strategies are \"wal_log\" and \"file_copy\"."));
                }
            },
            "locale_provider" => match text(option).map(|name| name.to_lowercase()).as_deref() {
                None => {}
                Some(known @ ("libc" | "icu")) => self.is_icu = Some(known == "icu"),
                Some(other) => {
                    let message = format!("unrecognized locale provider: {other}");
                    return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
                }
            },
            "icu_locale" => self.icu_locale = text(option),
            "locale" | "collation_version" => {}
            "location" => {
                let report = Report::new(SqlState::WARNING, "LOCATION is not supported anymore");
                self.notices.push(
                    option.span.locate(report.with_hint("Consider using tablespaces instead.")),
                );
            }
            other => {
                return Err(option
                    .span
                    .locate(malformed(format!("option \"{other}\" not recognized"))));
            }
        }
        Ok(())
    }

    /// The ICU locale of a new database, if that is its provider.
    fn icu_locale(&self, template: &Database) -> Result<Option<String>, Report> {
        if self.is_icu.unwrap_or(template.icu_locale.is_some()) {
            let locale = self.icu_locale.as_ref().or(template.icu_locale.as_ref());
            let locale =
                locale.ok_or_else(|| invalid("ICU locale must be specified".to_owned()))?;
            Rules::of(locale).map_err(|e| e.report())?;
            return Ok(Some(locale.clone()));
        }
        if self.icu_locale.is_some() {
            let message = "ICU locale cannot be specified unless locale provider is ICU";
            return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        Ok(None)
    }

    /// Gives a new database what the options say of its texts, if its template allows that.
    pub(crate) fn localise(
        &self,
        database: &mut Database,
        template: &Database,
    ) -> Result<(), Report> {
        for locale in [&self.collate, &self.ctype].into_iter().flatten() {
            if !is_system_locale(locale) {
                return Err(Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("invalid locale name: \"{locale}\""),
                ));
            }
        }
        database.collate = self.collate.clone().unwrap_or_else(|| template.collate.clone());
        database.ctype = self.ctype.clone().unwrap_or_else(|| template.ctype.clone());
        database.icu_locale = self.icu_locale(template)?;
        let encoding = self.encoding.unwrap_or(character_sets::UTF8);
        let name = character_sets::name(encoding);
        // SQL_ASCII and the locale C go with everything.
        for locale in [&database.ctype, &database.collate] {
            if encoding != character_sets::UTF8
                && name != "SQL_ASCII"
                && !matches!(locale.as_str(), "C" | "POSIX")
            {
                let setting = if *locale == database.ctype { "LC_CTYPE" } else { "LC_COLLATE" };
                return Err(invalid(format!(
                    "encoding \"{name}\" does not match locale \"{locale}\""
                ))
                .with_detail(format!("The chosen {setting} setting requires encoding \"UTF8\".")));
            }
        }
        if template.oid != TEMPLATE0 {
            let differ = |what: &str, short: &str, new: &str, old: &str| {
                invalid(format!(
                    "new {what} ({new}) is incompatible with the {what} of the template database \
                     ({old})"
                ))
                .with_hint(format!(
                    "Use the same {short} as in the template database, or use template0 as \
                     template."
                ))
            };
            if encoding != character_sets::UTF8 {
                return Err(differ("encoding", "encoding", name, "UTF8"));
            }
            if database.collate != template.collate {
                return Err(differ("collation", "collation", &database.collate, &template.collate));
            }
            if database.ctype != template.ctype {
                return Err(differ("LC_CTYPE", "LC_CTYPE", &database.ctype, &template.ctype));
            }
            match (&database.icu_locale, &template.icu_locale) {
                (new, old) if new == old => {}
                (Some(new), Some(old)) => return Err(differ("ICU locale", "ICU locale", new, old)),
                (Some(_), None) => return Err(other_provider("icu", "libc")),
                (None, _) => return Err(other_provider("libc", "icu")),
            }
        }
        if encoding == character_sets::UTF8 {
            Ok(())
        } else {
            Err(Report::unsupported(format!("a database in the encoding {name}")))
        }
    }
}

fn other_provider(new: &str, old: &str) -> Report {
    invalid(format!(
        "new locale provider ({new}) does not match locale provider of the template database \
         ({old})"
    ))
    .with_hint(
        "Use the same locale provider as in the template database, or use template0 as template.",
    )
}

/// 42704, or 22023 for the one that is not for databases.
pub(super) fn check_tablespace(name: &str) -> Result<(), Report> {
    match name {
        "pg_default" => Ok(()),
        "pg_global" => Err(invalid("pg_global cannot be used as default tablespace".to_owned())),
        _ => Err(Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("tablespace \"{name}\" does not exist"),
        )),
    }
}

fn text(option: &DatabaseOption) -> Option<String> {
    match &option.value {
        OptionValue::Default => None,
        OptionValue::Number(text) | OptionValue::Text(text) => Some(text.clone()),
    }
}

fn boolean(option: &DatabaseOption) -> Result<Option<bool>, Report> {
    let Some(text) = text(option) else { return Ok(None) };
    match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "on" => Ok(Some(true)),
        "0" | "false" | "off" => Ok(Some(false)),
        _ => Err(malformed(format!("{} requires a Boolean value", option.name))),
    }
}

fn connection_limit(option: &DatabaseOption) -> Result<Option<i32>, Report> {
    match &option.value {
        OptionValue::Default => Ok(None),
        OptionValue::Number(digits) if let Ok(limit) = digits.parse::<i32>() => match limit {
            ..-1 => Err(invalid(format!("invalid connection limit: {limit}"))),
            _ => Ok(Some(limit)),
        },
        OptionValue::Number(_) | OptionValue::Text(_) => {
            Err(malformed(format!("{} requires an integer value", option.name)))
        }
    }
}

fn number_of_database(option: &DatabaseOption) -> Result<Option<Oid>, Report> {
    let Some(text) = text(option) else { return Ok(None) };
    let oid = text
        .parse()
        .map(Oid)
        .map_err(|_| malformed(format!("{} requires a numeric value", option.name)))?;
    if oid < FIRST_USER_OID {
        return Err(invalid(format!(
            "OIDs less than {FIRST_USER_OID} are reserved for system objects"
        )));
    }
    Ok(Some(oid))
}

fn encoding(option: &DatabaseOption) -> Result<Option<i32>, Report> {
    let unknown =
        |message: String| option.span.locate(Report::new(SqlState::UNDEFINED_OBJECT, message));
    match &option.value {
        OptionValue::Default => Ok(None),
        OptionValue::Number(digits) => match digits.parse() {
            Ok(number @ 0..=SERVER_ENCODING_MAX) => Ok(Some(number)),
            _ => Err(unknown(format!("{digits} is not a valid encoding code"))),
        },
        OptionValue::Text(name) => match character_sets::number(name) {
            number @ 0..=SERVER_ENCODING_MAX => Ok(Some(number)),
            _ => Err(unknown(format!("{name} is not a valid encoding name"))),
        },
    }
}
