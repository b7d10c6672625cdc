//! Row security.

use std::sync::Arc;

use catalog::objects::ViewQuery;
use catalog::objects::policies::Policy;
use catalog::objects::privileges::PUBLIC;
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::objects;
use types::text::quoting::quote_ident;

use crate::roles::role_name;
use crate::rows::{NULL, Reading, Row, oid, text};
use crate::view_text;

/// A condition as SQL writes it: that of the query which is kept of it.
fn condition(reading: &Reading<'_>, query: Option<&ViewQuery>) -> Datum {
    let Some(query) = query else { return NULL };
    let table = query
        .uses
        .first()
        .and_then(|of| objects::by_oid(reading.catalog, of.relation))
        .map(|(name, _)| name);
    let prefix = format!("{}.", quote_ident(&table.unwrap_or_default()));
    let whole = view_text::definition(reading.system, query, &["?column?".to_owned()], false);
    let condition = whole.split_once("WHERE ").map_or(whole.as_str(), |(_, condition)| condition);
    // A subquery is set in as if it stood alone.
    text(without_prefix(condition.trim_end_matches(';'), &prefix).replace("\n        ", "\n"))
}

/// The condition with its table's columns by their names alone, as far as no subquery is around
/// them.
fn without_prefix(condition: &str, prefix: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(condition.len()), condition);
    // For each open parenthesis, whether a subquery stands in it.
    let mut open = Vec::new();
    while let Some(next) = rest.chars().next() {
        let is_inside = open.contains(&true);
        let begins_word =
            !out.ends_with(|c: char| c.is_alphanumeric() || matches!(c, '_' | '.' | '"'));
        if begins_word
            && !is_inside
            && let Some(after) = rest.strip_prefix(prefix).filter(|after| !after.starts_with('*'))
        {
            rest = after;
            continue;
        }
        // Strings and quoted names stay as they are.
        if let Some(length) = matches!(next, '\'' | '"').then(|| rest[1..].find(next)).flatten() {
            out.push_str(&rest[..length + 2]);
            rest = &rest[length + 2..];
            continue;
        }
        match next {
            '(' => open.push(rest[1..].trim_start().starts_with("SELECT")),
            ')' => {
                open.pop();
            }
            _ => {}
        }
        out.push(next);
        rest = &rest[next.len_utf8()..];
    }
    out
}

pub(crate) fn pg_policy(reading: &Reading<'_>) -> Vec<Row> {
    let row = |policy: &Arc<Policy>| {
        let roles = policy.roles.iter().map(|role| oid(*role)).collect();
        vec![
            oid(policy.oid),
            text(&policy.name),
            oid(policy.table),
            text(policy.command.to_string()),
            Datum::Bool(policy.is_permissive),
            Datum::Array(roles),
            condition(reading, policy.using.as_ref()),
            condition(reading, policy.check.as_ref()),
        ]
    };
    reading.catalog.policies().map(row).collect()
}

pub(crate) fn pg_policies(reading: &Reading<'_>) -> Vec<Row> {
    let role = |role: &Oid| {
        if *role == PUBLIC {
            text("public")
        } else {
            text(role_name(reading.catalog, *role).unwrap_or_default())
        }
    };
    let row = |policy: &Arc<Policy>| {
        let (name, schema) = objects::by_oid(reading.catalog, policy.table)?;
        let command = match policy.command {
            'r' => "SELECT",
            'a' => "INSERT",
            'w' => "UPDATE",
            'd' => "DELETE",
            _ => "ALL",
        };
        Some(vec![
            reading.schema(schema),
            text(name),
            text(&policy.name),
            text(if policy.is_permissive { "PERMISSIVE" } else { "RESTRICTIVE" }),
            Datum::Array(policy.roles.iter().map(role).collect()),
            text(command),
            condition(reading, policy.using.as_ref()),
            condition(reading, policy.check.as_ref()),
        ])
    };
    reading.catalog.policies().filter_map(row).collect()
}
