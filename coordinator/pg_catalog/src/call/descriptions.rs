//! `pg_describe_object`: an object of any kind in words, by the catalog that it is in.

use catalog::objects::Table;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use schema::built_in::{definitions, functions, lookup, objects};
use types::system::object_names::ObjectNames;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;
use crate::{definition_text, roles};

/// The words for an object; `None` when there is none, or none of its kind here.
pub(super) fn describe(
    system: &SystemContext,
    class: Oid,
    oid: Oid,
    number: i32,
) -> Option<String> {
    let named = |kind: Scalar, word: &str| {
        system.object_name(kind, oid.0).map(|name| format!("{word} {name}"))
    };
    match definitions::by_oid(class)?.name {
        "pg_class" => relation(system, oid, number),
        "pg_namespace" => objects::schema_name(&system.catalog, oid)
            .map(|name| format!("schema {}", quote_ident(name))),
        "pg_type" => {
            let own = || SqlType::from_oid(oid).map(SqlType::plain_name);
            system.user_type_name(oid).or_else(own).map(|name| format!("type {name}"))
        }
        "pg_authid" => roles::role_name(&system.catalog, oid)
            .map(|name| format!("role {}", quote_ident(&name))),
        "pg_proc" => named(Scalar::Regprocedure, "function"),
        "pg_operator" => named(Scalar::Regoperator, "operator"),
        "pg_collation" => named(Scalar::Regcollation, "collation"),
        "pg_constraint" => constraint(system, oid),
        "pg_trigger" => definition_text::TriggerOwner::all(&system.catalog).find_map(|owner| {
            let trigger = owner.triggers.iter().find(|trigger| trigger.oid == oid)?;
            Some(format!(
                "trigger {} on {}",
                quote_ident(&trigger.name),
                relation(system, owner.oid, 0)?
            ))
        }),
        "pg_attrdef" => system.catalog.tables().find_map(|table| {
            let column = table
                .columns
                .iter()
                .find(|column| objects::default_oid(table.oid, column.attnum) == oid)?;
            Some(format!(
                "default value for {}",
                relation(system, table.oid, i32::from(column.attnum))?
            ))
        }),
        "pg_cast" => functions::cast_types(oid).map(|(from, to)| {
            let name = |ty: u32| functions::type_name(Oid(ty));
            format!("cast from {} to {}", name(from), name(to))
        }),
        "pg_language" => match oid {
            lookup::SQL_LANGUAGE => Some("language sql".to_owned()),
            lookup::PLPGSQL_LANGUAGE => Some("language plpgsql".to_owned()),
            lookup::INTERNAL_LANGUAGE => Some("language internal".to_owned()),
            _ => None,
        },
        _ => None,
    }
}

fn relation(system: &SystemContext, oid: Oid, number: i32) -> Option<String> {
    let listed = &objects::listed(&system.catalog, oid)?;
    let kind = listed.kind();
    let shown = format!(
        "{kind} {}",
        system.relation_name(oid).unwrap_or_else(|| quote_ident(listed.name()))
    );
    if number == 0 {
        return Some(shown);
    }
    let columns = objects::columns(listed);
    let column = columns.iter().find(|column| i32::from(column.attnum) == number)?;
    Some(format!("column {} of {shown}", quote_ident(column.name)))
}

fn constraint(system: &SystemContext, oid: Oid) -> Option<String> {
    let of_table = |table: &Table| {
        let check =
            table.checks.iter().find(|check| check.oid == oid).map(|check| check.name.clone());
        let unique = || {
            table.uniques.iter().find(|unique| unique.oid == oid).map(|unique| unique.name.clone())
        };
        let foreign =
            || table.foreign_keys.iter().find(|key| key.oid == oid).map(|key| key.name.clone());
        let name = check.or_else(unique).or_else(foreign)?;
        Some(format!("constraint {} on {}", quote_ident(&name), relation(system, table.oid, 0)?))
    };
    let of_domain = || {
        let mut checks = system
            .catalog
            .all_user_types()
            .filter_map(|ty| ty.domain())
            .flat_map(|domain| &domain.checks);
        checks
            .find(|check| check.oid == oid)
            .map(|check| format!("constraint {}", quote_ident(&check.name)))
    };
    system.catalog.tables_mentioning(oid).find_map(|table| of_table(table)).or_else(of_domain)
}
