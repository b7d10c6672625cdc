//! Privilege inquiry functions: `has_table_privilege` and its relatives, and access lists as
//! values.

use std::sync::Arc;

use catalog::objects::privileges::{Acl, AclItem, Members, ObjectClass, PUBLIC, Privileges};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::built_in::{functions, lookup, objects};
use schema::{names, privileges};

use super::{Arguments, named_relation};
use crate::context::SystemContext;
use crate::{roles, rows, signatures};

/// One privilege that is asked for, perhaps with the right to pass it on.
struct Asked {
    privilege: Privileges,
    with_option: bool,
}

/// `has_table_privilege([user,] object, privilege)` and its relatives.
pub(super) fn has_privilege(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let kind =
        name.strip_prefix("has_").and_then(|n| n.strip_suffix("_privilege")).unwrap_or("role");
    let named = if kind == "column" { 3 } else { 2 };
    let first = args.len().saturating_sub(named);
    let user = if first > 0 { role(system, args.value(0))? } else { Some(system.settings.role) };
    let Some(user) = user else { return Ok(Datum::Null) };
    let (object, words) = (args.value(first), args.text(args.len() - 1)?);
    if kind == "role" {
        return is_in(system, user, object, words);
    }
    let asked = asked(words);
    let state = &system.catalog;
    let has = |class: ObjectClass, oid: Oid| {
        asked.iter().any(|asked| holds(system, user, class, oid, asked))
    };
    let answer = match kind {
        "table" => relation(system, object)?.map(|oid| has(class_of(system, oid), oid)),
        "sequence" => match relation(system, object)? {
            Some(oid) if state.sequence(oid).is_none() => {
                let name = lookup::relation_name(state, oid).unwrap_or_default();
                return Err(Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("\"{name}\" is not a sequence"),
                ));
            }
            found => found.map(|oid| has(ObjectClass::Sequence, oid)),
        },
        "any_column" => relation(system, object)?.map(|oid| {
            let by_column = |attnum: &i16| {
                asked.iter().any(|asked| holds_for_column(system, user, oid, *attnum, asked))
            };
            has(ObjectClass::Table, oid) || privileges::columns(state, oid).iter().any(by_column)
        }),
        "column" => match relation(system, object)? {
            None => None,
            Some(oid) => column(system, oid, args.value(first + 1))?.map(|attnum| {
                has(ObjectClass::Table, oid)
                    || asked.iter().any(|asked| holds_for_column(system, user, oid, attnum, asked))
            }),
        },
        "parameter" => Some(state.is_superuser(user)),
        _ => other(system, kind, object)?.map(|(class, oid)| has(class, oid)),
    };
    Ok(answer.map_or(Datum::Null, Datum::Bool))
}

/// The result of a lookup: a name that was not found is an error.
fn or_missing(
    found: Option<Oid>,
    object: &Datum,
    what: &str,
    code: SqlState,
) -> Result<Option<Oid>, Report> {
    match (found, object) {
        (None, Datum::Text(name)) => {
            Err(Report::new(code, format!("{what} \"{name}\" does not exist")))
        }
        _ => Ok(found),
    }
}

/// An object that is no relation; `None` for an oid of nothing.
fn other(
    system: &SystemContext,
    kind: &str,
    object: &Datum,
) -> Result<Option<(ObjectClass, Oid)>, Report> {
    let state = &system.catalog;
    let by_oid =
        |class: ObjectClass, is_there: bool| Ok(is_there.then(|| (class, Oid(oid_of(object)))));
    let found = |class: ObjectClass, oid: Option<Oid>, what: &str, code: SqlState| {
        Ok(or_missing(oid, object, what, code)?.map(|oid| (class, oid)))
    };
    let missing = SqlState::UNDEFINED_OBJECT;
    match (kind, object) {
        ("schema", Datum::Text(name)) => found(
            ObjectClass::Schema,
            objects::schema_oid(state, name),
            "schema",
            SqlState::INVALID_SCHEMA_NAME,
        ),
        ("schema", _) => {
            by_oid(ObjectClass::Schema, objects::schema_name(state, Oid(oid_of(object))).is_some())
        }
        ("database", Datum::Text(name)) => {
            let known = state.database_named(name).map(|database| database.oid);
            found(ObjectClass::Database, known, "database", SqlState::INVALID_CATALOG_NAME)
        }
        ("database", _) => {
            by_oid(ObjectClass::Database, state.database(Oid(oid_of(object))).is_some())
        }
        ("function", Datum::Text(name)) => found(
            ObjectClass::Routine,
            signatures::function(system, name)?,
            "function",
            SqlState::UNDEFINED_FUNCTION,
        ),
        ("function", _) => {
            let oid = Oid(oid_of(object));
            by_oid(
                ObjectClass::Routine,
                state.routine(oid).is_some() || functions::name(oid).is_some(),
            )
        }
        ("language", Datum::Text(name)) => {
            found(ObjectClass::Language, lookup::language_named(name), "language", missing)
        }
        ("type", Datum::Text(name)) => {
            let own = system.type_by_name(name)?;
            found(ObjectClass::Type, own, "type", missing)
        }
        ("type", _) => {
            let oid = Oid(oid_of(object));
            by_oid(
                ObjectClass::Type,
                rows::pg_catalog::types::is_known("type", oid.0).is_some()
                    || state.user_types().by_either_oid(oid).is_some(),
            )
        }
        ("tablespace", Datum::Text(name)) if name == "pg_default" => {
            Ok(Some((ObjectClass::Tablespace, rows::pg_catalog::roles::PG_DEFAULT)))
        }
        ("tablespace", Datum::Text(_)) => {
            found(ObjectClass::Tablespace, None, "tablespace", missing)
        }
        ("language" | "tablespace", _) => {
            let class =
                if kind == "language" { ObjectClass::Language } else { ObjectClass::Tablespace };
            by_oid(class, rows::pg_catalog::types::is_known(kind, oid_of(object)).is_some())
        }
        ("server", _) => found(ObjectClass::Server, None, "server", missing),
        _ => found(ObjectClass::ForeignDataWrapper, None, "foreign-data wrapper", missing),
    }
}

fn class_of(system: &SystemContext, relation: Oid) -> ObjectClass {
    if system.catalog.sequence(relation).is_some() {
        ObjectClass::Sequence
    } else {
        ObjectClass::Table
    }
}

/// The privileges of a list such as `SELECT, insert with grant option`; what is none was refused
/// before.
fn asked(words: &str) -> Vec<Asked> {
    let one = |word: &str| {
        let upper = word.trim().to_ascii_uppercase();
        let bare = upper.strip_suffix("WITH GRANT OPTION");
        Some(Asked {
            privilege: Privileges::named(bare.unwrap_or(&upper).trim())?,
            with_option: bare.is_some(),
        })
    };
    words.split(',').filter_map(one).collect()
}

fn holds(
    system: &SystemContext,
    user: Oid,
    class: ObjectClass,
    object: Oid,
    asked: &Asked,
) -> bool {
    let state = &system.catalog;
    if state.is_superuser(user) {
        return true;
    }
    if !asked.with_option {
        return !privileges::allowed(state, user, class, object, asked.privilege).is_empty();
    }
    let acl = privileges::acl(state, class, object);
    !acl.grantable(user, state.owner(object), asked.privilege, &**state).is_empty()
}

fn holds_for_column(
    system: &SystemContext,
    user: Oid,
    relation: Oid,
    attnum: i16,
    asked: &Asked,
) -> bool {
    let state = &system.catalog;
    if !asked.with_option {
        return !privileges::allowed_for_column(state, user, relation, attnum, asked.privilege)
            .is_empty();
    }
    let acl = state
        .privileges(relation)
        .and_then(|privileges| privileges.columns.get(&attnum).cloned())
        .unwrap_or_default();
    !acl.grantable(user, state.owner(relation), asked.privilege, &**state).is_empty()
}

/// `pg_has_role`.
fn is_in(system: &SystemContext, user: Oid, role_: &Datum, words: &str) -> Result<Datum, Report> {
    let Some(group) = role(system, role_)? else { return Ok(Datum::Null) };
    let state = &system.catalog;
    let has = |word: &str| {
        let word = word.trim().to_ascii_uppercase();
        if word.ends_with("OPTION") {
            state.is_admin_of(user, group)
        } else if word == "SET" {
            state.may_become(user, group)
        } else if word == "USAGE" {
            state.has_privileges_of(user, group)
        } else {
            state.is_member_of(user, group)
        }
    };
    Ok(Datum::Bool(words.split(',').any(has)))
}

fn oid_of(value: &Datum) -> u32 {
    if let Datum::Oid(oid) = value { *oid } else { 0 }
}

/// The role that an argument names; `None` for an oid of none.
fn role(system: &SystemContext, user: &Datum) -> Result<Option<Oid>, Report> {
    match user {
        Datum::Text(name) if name == "public" => Ok(Some(PUBLIC)),
        Datum::Text(name) => match system.catalog.role_named(name) {
            Some(role) => Ok(Some(role.oid)),
            None => Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("role \"{name}\" does not exist"),
            )),
        },
        // A role that does not exist has no members, and has the privileges of PUBLIC.
        other => Ok(Some(Oid(oid_of(other)))),
    }
}

fn relation(system: &SystemContext, object: &Datum) -> Result<Option<Oid>, Report> {
    match object {
        Datum::Text(name) => named_relation(system, name).map(Some),
        other => {
            let oid = Oid(oid_of(other));
            Ok(objects::by_oid(&system.catalog, oid).map(|_| oid))
        }
    }
}

fn column(system: &SystemContext, relation: Oid, column: &Datum) -> Result<Option<i16>, Report> {
    let state = &system.catalog;
    let listed = objects::listed(state, relation);
    let columns = listed.as_ref().map(objects::columns).unwrap_or_default();
    match column {
        Datum::Text(name) => match columns.iter().find(|known| known.name == name) {
            Some(known) => Ok(Some(known.attnum)),
            None => {
                let relation = lookup::relation_name(state, relation).unwrap_or_default();
                let message =
                    format!("column \"{name}\" of relation \"{relation}\" does not exist");
                Err(Report::new(SqlState::UNDEFINED_COLUMN, message))
            }
        },
        Datum::Int2(number) => {
            Ok(columns.iter().find(|known| known.attnum == *number).map(|known| known.attnum))
        }
        _ => Ok(None),
    }
}

/// `acldefault`.
pub(super) fn defaults(system: &SystemContext, kind: &str, owner: Oid) -> Result<Datum, Report> {
    let class = kind.chars().next().and_then(ObjectClass::of_letter);
    let class = class.ok_or_else(|| {
        Report::internal(format!("unrecognized object type abbreviation: {kind}"))
    })?;
    Ok(roles::shown_acl(system, class, &class.default_acl(owner)))
}

/// `makeaclitem`.
pub(super) fn item(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let mut found = Privileges::NONE;
    for word in args.text(2)?.split(',') {
        let unknown = || {
            Report::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized privilege type: \"{}\"", word.trim()),
            )
        };
        found = found.and(Privileges::named(word.trim()).ok_or_else(unknown)?);
    }
    let grantable = if args.is_true(3) { found } else { Privileges::NONE };
    let item = AclItem {
        grantee: Oid(args.oid(0)?),
        grantor: Oid(args.oid(1)?),
        privileges: found,
        grantable,
    };
    match roles::shown_acl(system, ObjectClass::Column, &Acl(vec![item])) {
        Datum::Array(items) => Ok(items.iter().next().cloned().unwrap_or(Datum::Null)),
        other => Ok(other),
    }
}

/// `aclexplode`: for each privilege grantor, grantee, its name, and whether it may be passed on, as
/// a flat list.
pub(super) fn explode(system: &SystemContext, items: &Datum) -> Result<Datum, Report> {
    let Datum::Array(items) = items else { return Ok(Datum::Null) };
    let mut parts = Vec::new();
    for item in items.iter() {
        let Datum::Text(text) = item else { continue };
        let wrong = || {
            Report::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid access list item: \"{text}\""),
            )
        };
        let (grantee, rest) = text.rsplit_once('=').ok_or_else(wrong)?;
        let (letters, grantor) = rest.split_once('/').ok_or_else(wrong)?;
        let (grantee, grantor) = (named_role(system, grantee)?, named_role(system, grantor)?);
        let mut letters = letters.chars().peekable();
        while let Some(letter) = letters.next() {
            let privilege = catalog::objects::privileges::PRIVILEGES
                .iter()
                .find(|known| known.1 == letter)
                .ok_or_else(wrong)?;
            let is_grantable = letters.next_if_eq(&'*').is_some();
            parts.extend([
                Datum::Oid(grantor.0),
                Datum::Oid(grantee.0),
                Datum::Text(privilege.2.to_owned()),
                Datum::Bool(is_grantable),
            ]);
        }
    }
    Ok(Datum::Array(parts.into_iter().collect()))
}

fn named_role(system: &SystemContext, text: &str) -> Result<Oid, Report> {
    if text.is_empty() {
        return Ok(PUBLIC);
    }
    let name = match text.strip_prefix('"') {
        Some(_) => names::split(text)?.pop().unwrap_or_default(),
        None => text.to_owned(),
    };
    let missing =
        || Report::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"));
    system.catalog.role_named(&name).map(|role: &Arc<_>| role.oid).ok_or_else(missing)
}
