//! CREATE and DROP COLLATION.

use binder::expr::collation::named_collation;
use catalog::state::changes::Change;
use common::collations::{Collation, CollationDefinition, DEFAULT, is_system_locale, system_tag};
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use syntax::ast::ObjectName;
use syntax::clause::options::Parameter;
use syntax::statement::user_type::CollationDefinition as Written;
use types::text::collation::Rules;
use types::text::quoting::quote_ident;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::dependency::collation_dependents::parts_of_tables;
use crate::lookup::context::DdlContext;

/// What a definition says: the locale, if it is none of code points, and whether equal texts have
/// the same bytes.
struct Rule {
    locale: Option<String>,
    is_deterministic: bool,
    is_ascii: bool,
    system_locale: Option<String>,
}

pub(crate) async fn create(
    session: &mut SessionState,
    name: &ObjectName,
    if_not_exists: bool,
    definition: &Written,
) -> Result<StatementResult, Report> {
    let done = || StatementResult::Command("CREATE COLLATION".into());
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let (schema, name) = context.new_name(name, false)?;
        if context.settings.types.collation(&schema.name, &name).is_some() {
            let message = format!("collation \"{name}\" already exists");
            if if_not_exists {
                session
                    .notices
                    .push(Report::new(SqlState::DUPLICATE_OBJECT, format!("{message}, skipping")));
                return Ok(done());
            }
            return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
        }
        let Rule { locale, is_deterministic, is_ascii, system_locale } = match definition {
            Written::From(other) => {
                let other =
                    named_collation(other, &context.settings).map_err(|e| e.report())?.definition();
                let own = context.settings.types.default_collation.filter(|_| other.oid == DEFAULT);
                let other = own.map_or(other, Collation::definition);
                Rule {
                    locale: other.locale.clone(),
                    is_deterministic: other.is_deterministic,
                    is_ascii: other.is_ascii,
                    system_locale: other.system_locale.clone(),
                }
            }
            Written::Options(options) => rule(options)?,
        };
        let oid = Ids::take(session, 1).await?.oid()?;
        let definition = CollationDefinition {
            oid,
            schema: schema.oid,
            name,
            locale,
            is_deterministic,
            is_ascii,
            system_locale,
        };
        if propose(session, context.state.version(), &[Change::CreateCollation(definition)])
            .await?
            .is_some()
        {
            return Ok(done());
        }
    }
    Err(too_many_attempts())
}

fn rule(options: &[Parameter]) -> Result<Rule, Report> {
    let invalid = |message: String| Report::new(SqlState::INVALID_OBJECT_DEFINITION, message);
    let (mut provider, mut locale, mut is_deterministic) = ("libc".to_owned(), None, true);
    let mut ctype = None;
    for option in options {
        let text = option.text();
        match option.name.as_str() {
            "provider" => provider = text.to_lowercase(),
            "locale" | "lc_collate" => locale = Some(text),
            "lc_ctype" => ctype = Some(text),
            "deterministic" => {
                is_deterministic =
                    !matches!(text.to_lowercase().as_str(), "false" | "off" | "0" | "no")
            }
            "version" => {}
            other => {
                return Err(Report::new(
                    SqlState::SYNTAX_ERROR,
                    format!("collation attribute \"{other}\" not recognized"),
                ));
            }
        }
    }
    match (provider.as_str(), locale.or_else(|| ctype.clone())) {
        ("icu", Some(locale)) => {
            Rules::of(&locale).map_err(|e| e.report())?;
            Ok(Rule {
                locale: Some(locale),
                is_deterministic,
                is_ascii: false,
                system_locale: None,
            })
        }
        ("icu", None) => Err(invalid("parameter \"locale\" must be specified".to_owned())),
        ("libc", None) => Err(invalid("parameter \"lc_collate\" must be specified".to_owned())),
        ("libc", Some(_)) if !is_deterministic => Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "nondeterministic collations not supported with this provider",
        )),
        ("libc", Some(locale))
            if is_system_locale(&locale) && ctype.as_deref().is_none_or(is_system_locale) =>
        {
            let is_ascii = matches!(ctype.as_deref().unwrap_or(&locale), "C" | "POSIX");
            let tag = system_tag(&locale);
            Ok(Rule {
                system_locale: tag.is_some().then_some(locale),
                locale: tag,
                is_deterministic,
                is_ascii,
            })
        }
        ("libc", Some(locale)) => {
            let locale = ctype.filter(|_| is_system_locale(&locale)).unwrap_or(locale);
            let message =
                format!("could not create locale \"{locale}\": No such file or directory");
            Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail(format!(
                "The operating system could not find any locale data for the locale name \
                 \"{locale}\"."
            )))
        }
        (other, _) => Err(invalid(format!("unrecognized collation provider: {other}"))),
    }
}

impl DdlContext {
    /// The change that drops a collation; `None` when there is none of the name.
    pub(crate) fn drop_collation(
        &self,
        name: &ObjectName,
        cascade: bool,
    ) -> Result<Option<Change>, Report> {
        let Ok(found) = named_collation(name, &self.settings) else { return Ok(None) };
        let shown = quote_ident(&found.definition().name);
        if self.state.schema(found.definition().schema).is_none() {
            let message = format!(
                "cannot drop collation {shown} because it is required by the database system"
            );
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        let dependents = parts_of_tables(self, found.definition().oid);
        if cascade || dependents.is_empty() {
            return Ok(Some(Change::DropCollation(found.definition().oid)));
        }
        let lines: Vec<String> = dependents
            .into_iter()
            .map(|(_, what, _)| format!("{what} depends on collation {shown}"))
            .collect();
        Err(Report::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop collation {shown} because other objects depend on it"),
        )
        .with_detail(lines.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."))
    }
}
