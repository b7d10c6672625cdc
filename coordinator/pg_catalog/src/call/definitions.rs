//! The `pg_get_*` functions that return the definition of an object as SQL text.

use catalog::objects::{Check, Enforcement, ForeignKey, Table, UniqueConstraint};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use common::user_types::DomainCheck;
use common::version::PostgresVersion;
use schema::{built_in, not_null};
use syntax::parse::parse_client_expression;
use types::text::quoting::quote_ident;

use super::{Arguments, exists, index, text};
use crate::context::SystemContext;
use crate::rows::pg_catalog::rules;
use crate::{definition_text, routine_text, view_text};

/// `pg_get_expr`. Its argument is a client's value of type `pg_node_tree`, which is SQL here.
pub(super) fn stored_expression(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let Datum::Text(given) = args.value(0) else { return Ok(args.value(0).clone()) };
    let shown = system.catalog.table(Oid(args.oid(1)?)).and_then(|table| {
        let expr = parse_client_expression(given).ok()?;
        definition_text::unresolved(system, &table, &expr, args.is_true(2)).ok()
    });
    Ok(Datum::Text(shown.unwrap_or_else(|| given.clone())))
}

pub(super) fn index_definition(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let Some(index) = index(system, args.oid(0)?) else { return Ok(Datum::Null) };
    let number = if args.len() > 1 { args.int4(1)? } else { 0 };
    if number == 0 {
        let qualify = !args.is_true(2) || system.is_relation_visible(index.table.oid) != Some(true);
        return Ok(Datum::Text(definition_text::index(system, &index, qualify, args.is_true(2))));
    }
    // PostgreSQL answers an empty text for a column that the index has not.
    Ok(Datum::Text(
        definition_text::index_column(system, &index, number, args.is_true(2)).unwrap_or_default(),
    ))
}

pub(super) fn view_definition(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let Some(oid) = exists(system, args)? else { return Ok(Datum::Null) };
    // Instead of the flag there may be the column at which lines end.
    let pretty = matches!(args.value(1), Datum::Bool(true) | Datum::Int4(_));
    if let Some(materialized) =
        system.catalog.table(oid).and_then(|table| table.materialized.clone())
    {
        let columns = system
            .catalog
            .table(oid)
            .map(|table| view_text::column_names(&table))
            .unwrap_or_default();
        return Ok(Datum::Text(view_text::definition(
            system,
            &materialized.query,
            &columns,
            pretty,
        )));
    }
    Ok(text(system.catalog.view(oid).map(|view| view_text::of_view(system, &view, pretty))))
}

/// A constraint by oid.
enum Constraint<'a> {
    Check(&'a Table, &'a Check),
    Unique(&'a Table, &'a UniqueConstraint),
    Foreign(&'a Table, &'a ForeignKey),
}

fn constraint(system: &SystemContext, oid: Oid) -> Option<Constraint<'_>> {
    system.catalog.tables_mentioning(oid).find_map(|table| {
        let check =
            table.checks.iter().find(|c| c.oid == oid).map(|check| Constraint::Check(table, check));
        let foreign = || {
            table
                .foreign_keys
                .iter()
                .find(|key| key.oid == oid)
                .map(|key| Constraint::Foreign(table, key))
        };
        check
            .or_else(|| {
                table.uniques.iter().find(|u| u.oid == oid).map(|u| Constraint::Unique(table, u))
            })
            .or_else(foreign)
    })
}

/// A domain's condition, with the type of the values that it is of.
fn domain_check(system: &SystemContext, oid: Oid) -> Option<(SqlType, &DomainCheck)> {
    let mut domains = system.catalog.all_user_types().filter_map(|ty| ty.domain());
    domains.find_map(|domain| {
        Some((domain.base, domain.checks.iter().find(|check| check.oid == oid)?))
    })
}

pub(super) fn constraint_definition(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    if let Some((_, column)) = not_null::by_oid(&system.catalog, Oid(args.oid(0)?)) {
        return Ok(Datum::Text(format!("NOT NULL {}", quote_ident(&column.name))));
    }
    Ok(match constraint(system, Oid(args.oid(0)?)) {
        Some(Constraint::Check(table, check))
            if system.settings.version == PostgresVersion::V18
                && let Some(column) = not_null::column_of(table, check) =>
        {
            Datum::Text(format!("NOT NULL {} NOT VALID", quote_ident(&column.name)))
        }
        Some(Constraint::Check(table, check)) => {
            let mut condition =
                definition_text::table_check(system, table, &check.expression, args.is_true(1));
            condition.push_str(if check.no_inherit { " NO INHERIT" } else { "" });
            Datum::Text(
                condition
                    + if check.not_enforced {
                        " NOT ENFORCED"
                    } else if check.not_valid {
                        " NOT VALID"
                    } else {
                        ""
                    },
            )
        }
        Some(Constraint::Unique(table, unique)) => {
            let index = if let Enforcement::Index(oid) = unique.enforced_by {
                system.catalog.index(oid)
            } else {
                None
            };
            let mut text = match index
                .as_deref()
                .filter(|_| unique.is_exclusion() && unique.temporal.is_none())
            {
                Some(index) => definition_text::exclusion(
                    system,
                    table,
                    index,
                    &unique.operators,
                    args.is_true(1),
                ),
                None => definition_text::unique(table, unique, index.as_deref()),
            };
            if let Some(timing) = table.timing_of(unique) {
                text.push_str(if timing.initially_deferred {
                    " DEFERRABLE INITIALLY DEFERRED"
                } else {
                    " DEFERRABLE"
                });
            }
            Datum::Text(text)
        }
        Some(Constraint::Foreign(table, key)) => {
            text(definition_text::foreign_key(system, table, key))
        }
        None => {
            let found = domain_check(system, Oid(args.oid(0)?));
            text(found.map(|(ty, it)| {
                let condition =
                    definition_text::domain_condition(system, ty, &it.expression, args.is_true(1));
                format!("CHECK ({condition}){}", if it.not_valid { " NOT VALID" } else { "" })
            }))
        }
    })
}

pub(super) fn rule_definition(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let wanted = Oid(args.oid(0)?);
    let rule = system.catalog.rules_mentioning(wanted).find(|rule| rule.oid == wanted);
    Ok(text(rule.and_then(|rule| rules::definition(system, rule, args.is_true(1)))))
}

pub(super) fn trigger_definition(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let wanted = Oid(args.oid(0)?);
    let found = definition_text::TriggerOwner::all(&system.catalog).find_map(|owner| {
        owner.triggers.iter().find(|trigger| trigger.oid == wanted).map(|trigger| (owner, trigger))
    });
    Ok(text(found.map(|(owner, trigger)| {
        definition_text::trigger(system, &owner, trigger, args.is_true(1))
    })))
}

/// A part of a function's definition, or all of it.
pub(super) fn about_function(system: &SystemContext, name: &str, oid: Oid) -> Option<String> {
    let of_user = system.catalog.routine(oid);
    match (name, of_user) {
        ("pg_get_function_arguments", Some(routine)) => {
            Some(routine_text::arguments(system, routine, true))
        }
        ("pg_get_function_identity_arguments", Some(routine)) => {
            Some(routine_text::arguments(system, routine, false))
        }
        ("pg_get_function_arguments" | "pg_get_function_identity_arguments", None) => {
            built_in::functions::arguments(oid)
        }
        ("pg_get_function_result", Some(routine)) => routine_text::result(system, routine),
        ("pg_get_function_result", None) => built_in::functions::result(oid),
        ("pg_get_function_sqlbody", Some(routine)) => routine_text::standard_body(system, routine),
        ("pg_get_functiondef", Some(routine)) => Some(routine_text::definition(system, routine)),
        _ => None,
    }
}
