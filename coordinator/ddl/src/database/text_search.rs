//! CREATE, ALTER, DROP and COMMENT ON TEXT SEARCH CONFIGURATION and DICTIONARY.

use catalog::state::changes::Change;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use common::sqlstate::SqlState;
use common::types::Scalar;
use common::user_types::extensions::Extension;
use common::user_types::text_search::{Dictionary, Mapping, SearchKind, SearchObject, Template};
use executor::session::SessionState;
use functions::resolve::{search_object_named, search_objects};
use syntax::ast::{Ident, ObjectName};
use syntax::statement::extension::{Action, ExtensionStatement, NamedOption, Subject};
use types::text::quoting::quote_ident;
use types::text_search::dictionaries::Normalizer;
use types::text_search::tokens::TYPES;

use crate::change::ids::Ids;
use crate::comment;
use crate::dependency::extension_dependents;
use crate::dependency::routine_dependents::Removals;
use crate::lookup::context::DdlContext;
use crate::permissions::privileges::must_own;
use crate::permissions::statement_checks::creates_in;
use crate::role::{owners, roles};

pub(super) async fn changes(
    session: &mut SessionState,
    context: &DdlContext,
    statement: &ExtensionStatement,
) -> Result<Vec<Change>, Report> {
    let subject = statement.subject;
    let mut object = match &statement.action {
        Action::Create { options, .. } => {
            let (schema, name) = context.new_name(&statement.name, false)?;
            creates_in(session, &statement.name)?;
            let kind = if subject == Subject::Dictionary {
                new_dictionary(context, options)?
            } else {
                new_configuration(context, options)?
            };
            let object = SearchObject {
                oid: Ids::take(session, 1).await?.oid()?,
                schema: schema.oid,
                name,
                kind,
            };
            return put(context, subject, object);
        }
        Action::Drop { if_exists, others, cascade } => {
            let names: Vec<&ObjectName> = std::iter::once(&statement.name).chain(others).collect();
            return drop(session, context, subject, &names, (*if_exists, *cascade));
        }
        _ => own(session, context, subject, &statement.name)?.clone(),
    };
    match (&statement.action, &mut object.kind) {
        (Action::Comment(text), _) => {
            return Ok(vec![comment::change(object.oid, 0, text.as_deref())]);
        }
        (Action::SetOwner(role), _) => {
            let named = (subject.words(), object.name.as_str());
            return roles::work_through(session, 0, |work, _| {
                owners::give(work, &[object.oid], named, Some(object.schema), role)
            })
            .await
            .map(|()| Vec::new());
        }
        (Action::Rename(name), _) => object.name = name.name.clone(),
        (Action::SetSchema(schema), _) => {
            let name = ObjectName::new([&schema.name, &object.name]);
            object.schema = context.new_name(&name, false)?.0.oid;
            creates_in(session, &name)?;
        }
        (Action::SetOptions(options), SearchKind::Dictionary(dictionary)) => {
            set_options(dictionary, options)?
        }
        (action, SearchKind::Configuration(mappings)) => remap(session, context, mappings, action)?,
        _ => return Err(Report::internal("a dictionary has no mappings")),
    }
    put(context, subject, object)
}

fn put(
    context: &DdlContext,
    subject: Subject,
    object: SearchObject,
) -> Result<Vec<Change>, Report> {
    let position = |of: &SearchObject| (of.schema, of.name.clone(), of.is_dictionary());
    if context
        .state
        .search_objects()
        .any(|other| other.oid != object.oid && position(other) == position(&object))
    {
        return Err(Report::new(
            SqlState::DUPLICATE_OBJECT,
            format!("{} \"{}\" already exists", subject.words(), object.name),
        ));
    }
    Ok(vec![Change::PutSearchObject(object)])
}

fn named<'a>(
    context: &'a DdlContext,
    subject: Subject,
    name: &str,
) -> Result<&'a SearchObject, Report> {
    let kind =
        if subject == Subject::Dictionary { Scalar::Regdictionary } else { Scalar::Regconfig };
    let oid = search_object_named(&context.settings, kind, name)?;
    let found = search_objects(&context.settings)
        .map(|(_, object)| object)
        .find(|object| object.oid == oid);
    found.ok_or_else(|| types::system::object_names::undefined_object(name, kind).into())
}

/// An object that the current role may change.
fn own<'a>(
    session: &SessionState,
    context: &'a DdlContext,
    subject: Subject,
    name: &ObjectName,
) -> Result<&'a SearchObject, Report> {
    let object = named(context, subject, &name.to_string())?;
    if object.oid < FIRST_USER_OID {
        return Err(Report::unsupported(format!(
            "changing the built-in {} \"{}\"",
            subject.words(),
            object.name
        )));
    }
    must_own(&context.state, session.role(), object.oid, subject.words(), &object.name)
        .map(|()| object)
}

fn drop(
    session: &mut SessionState,
    context: &DdlContext,
    subject: Subject,
    names: &[&ObjectName],
    (if_exists, cascade): (bool, bool),
) -> Result<Vec<Change>, Report> {
    let (mut removals, mut dropped) = (Removals::default(), Vec::new());
    for name in names {
        match own(session, context, subject, name) {
            Ok(object) => {
                extension_dependents::add_of_search_object(&mut removals, context, object)?;
                dropped.push(Change::DropSearchObject(object.oid));
            }
            Err(error) if if_exists && error.sqlstate == SqlState::UNDEFINED_OBJECT => {
                session.notices.push(Report::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("{}, skipping", error.message),
                ));
            }
            Err(error) => return Err(error),
        }
    }
    let what = if let [only] = names {
        format!("{} {only}", subject.words())
    } else {
        "desired object(s)".to_owned()
    };
    Ok([removals.decided(session, &what, cascade)?, dropped].concat())
}

fn new_configuration(context: &DdlContext, options: &[NamedOption]) -> Result<SearchKind, Report> {
    match options {
        [(option, name)] if option == "copy" => {
            let name: Vec<String> = name.iter().map(|part| quote_ident(part)).collect();
            Ok(named(context, Subject::Configuration, &name.join("."))?.kind.clone())
        }
        [(option, name)] if option == "parser" => match name.last() {
            Some(parser) if parser == "default" => Ok(SearchKind::Configuration(Vec::new())),
            _ => Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("text search parser \"{}\" does not exist", name.join(".")),
            )),
        },
        [(option, _)] => Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("text search configuration parameter \"{option}\" not recognized"),
        )),
        _ => {
            Err(Report::new(SqlState::SYNTAX_ERROR, "cannot specify both PARSER and COPY options"))
        }
    }
}

fn new_dictionary(context: &DdlContext, options: &[NamedOption]) -> Result<SearchKind, Report> {
    let (templates, options): (Vec<_>, Vec<_>) =
        options.iter().cloned().partition(|option| option.0 == "template");
    let template = match templates.last().and_then(|option| option.1.last()).map(String::as_str) {
        Some("simple") => Template::Simple,
        Some("snowball") => Template::Snowball,
        Some("unaccent") if context.settings.types.schema_of(Extension::Unaccent).is_some() => {
            Template::Unaccent
        }
        Some(name @ ("ispell" | "synonym" | "thesaurus")) => {
            return Err(Report::unsupported(format!("the text search template {name}")));
        }
        Some(name) => {
            return Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("text search template \"{name}\" does not exist"),
            ));
        }
        None => {
            return Err(Report::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                "text search template is required",
            ));
        }
    };
    let mut dictionary = Dictionary { template, options: Vec::new() };
    set_options(&mut dictionary, &options).map(|()| SearchKind::Dictionary(dictionary))
}

fn set_options(dictionary: &mut Dictionary, options: &[NamedOption]) -> Result<(), Report> {
    for (name, value) in options {
        dictionary.options.retain(|option| option.0 != *name);
        dictionary.options.extend((!value.is_empty()).then(|| (name.clone(), value.join("."))));
    }
    Normalizer::new(dictionary).map(|_| ()).map_err(Report::from)
}

fn token_type(name: &Ident) -> Result<u8, Report> {
    let name = name.name.clone();
    let found =
        TYPES.iter().zip(1..).find(|((alias, _), _)| *alias == name).map(|(_, number)| number);
    found.ok_or_else(|| {
        Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("token type \"{name}\" does not exist"),
        )
    })
}

fn remap(
    session: &mut SessionState,
    context: &DdlContext,
    mappings: &mut Vec<Mapping>,
    action: &Action,
) -> Result<(), Report> {
    let dictionary = |name: &ObjectName| {
        named(context, Subject::Dictionary, &name.to_string()).map(|object| object.oid)
    };
    let mut take = |name: &Ident| {
        let token_type = token_type(name)?;
        Ok::<_, Report>((
            token_type,
            mappings.extract_if(.., |mapping| mapping.token_type == token_type).count() > 0,
        ))
    };
    let mut new = Vec::new();
    match action {
        Action::Map { token_types, dictionaries, replaces } => {
            for name in token_types {
                let (token_type, was_there) = take(name)?;
                if was_there && !replaces {
                    return Err(Report::new(
                        SqlState::UNIQUE_VIOLATION,
                        format!("mapping for token type \"{name}\" already exists"),
                    ));
                }
                new.push(Mapping {
                    token_type,
                    dictionaries: dictionaries.iter().map(dictionary).collect::<Result<_, _>>()?,
                });
            }
        }
        Action::Unmap { token_types, if_exists } => {
            for name in token_types {
                let message = format!("mapping for token type \"{name}\" does not exist");
                match take(name)?.1 {
                    true => {}
                    false if *if_exists => session.notices.push(Report::new(
                        SqlState::SUCCESSFUL_COMPLETION,
                        format!("{message}, skipping"),
                    )),
                    false => return Err(Report::new(SqlState::UNDEFINED_OBJECT, message)),
                }
            }
        }
        Action::Replace { token_types, old, new } => {
            let (types, old, new): (Vec<u8>, Oid, Oid) = (
                token_types.iter().map(token_type).collect::<Result<_, _>>()?,
                dictionary(old)?,
                dictionary(new)?,
            );
            let concerned = mappings
                .iter_mut()
                .filter(|mapping| types.is_empty() || types.contains(&mapping.token_type));
            concerned
                .flat_map(|mapping| &mut mapping.dictionaries)
                .filter(|oid| **oid == old)
                .for_each(|oid| *oid = new);
        }
        _ => return Err(Report::internal("a configuration has no options")),
    }
    mappings.extend(new);
    mappings.sort_by_key(|mapping| mapping.token_type);
    mappings.dedup_by_key(|mapping| mapping.token_type);
    Ok(())
}
