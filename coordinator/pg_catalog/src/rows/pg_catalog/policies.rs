//! Row security.

use std::sync::Arc;

use catalog::objects::ViewQuery;
use catalog::objects::policies::Policy;
use catalog::objects::privileges::PUBLIC;
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::objects;

use crate::roles::role_name;
use crate::rows::{NULL, Reading, Row, oid, text};
use crate::view_text;

/// A condition as SQL writes it: that of the query which is kept of it.
fn condition(reading: &Reading<'_>, query: Option<&ViewQuery>) -> Datum {
    query.map_or(NULL, |query| text(view_text::policy(reading.system, query)))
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
