//! Databases, what ALTER DATABASE … SET keeps for them, the comments on them, and who is connected
//! to each.

use catalog::objects::databases::{Database, TEMPLATE0, TEMPLATE1};
use catalog::objects::privileges::ObjectClass;
use common::datum::Datum;
use common::ids::Oid;
use futures::FutureExt;
use futures::future::BoxFuture;
use schema::built_in::definitions;
use types::text::character_sets::UTF8;

use super::roles::PG_DEFAULT;
use crate::roles::said_acl;
use crate::rows::{NONE, NULL, Reading, Row, big, oid, text};

/// The privileges to connect that PostgreSQL records for the templates.
const TEMPLATE_PRIVILEGES: [&str; 2] = ["=c/postgres", "postgres=CTc/postgres"];

pub(crate) fn pg_database(reading: &Reading<'_>) -> Vec<Row> {
    let row = |database: &Database| {
        let is_first_template = matches!(database.oid, TEMPLATE0 | TEMPLATE1);
        vec![
            oid(database.oid),
            text(&database.name),
            oid(reading.catalog.owner(database.oid)),
            Datum::Int4(UTF8),
            text(if database.icu_locale.is_some() { "i" } else { "c" }),
            Datum::Bool(database.is_template),
            Datum::Bool(database.allows_connections),
            Datum::Int4(database.connection_limit),
            // Nothing wraps around, so datfrozenxid and datminmxid have the age 0.
            Datum::Oid(reading.system.current_transaction() as u32),
            Datum::Oid(1),
            oid(PG_DEFAULT),
            text(&database.collate),
            text(&database.ctype),
            database.icu_locale.as_ref().map_or(NULL, text),
            NULL, // datcollversion
            if is_first_template && reading.catalog.said_acl(database.oid).is_none() {
                Datum::Array(TEMPLATE_PRIVILEGES.into_iter().map(text).collect())
            } else {
                said_acl(reading.system, ObjectClass::Database, database.oid)
            },
        ]
    };
    reading.catalog.databases().map(|database| row(database)).collect()
}

pub(crate) fn pg_db_role_setting(reading: &Reading<'_>) -> Vec<Row> {
    let row = |database: &Database| {
        let settings =
            database.settings.iter().map(|(name, value)| text(format!("{name}={value}"))).collect();
        vec![oid(database.oid), NONE, Datum::Array(settings)]
    };
    reading
        .catalog
        .databases()
        .filter(|database| !database.settings.is_empty())
        .map(|database| row(database))
        .collect()
}

pub(crate) fn pg_shdescription(reading: &Reading<'_>) -> Vec<Row> {
    let class =
        definitions::named("pg_catalog", "pg_database").map_or(Oid(0), |relation| relation.oid);
    let row = |database: &Database| {
        Some(vec![oid(database.oid), oid(class), text(database.comment.as_ref()?)])
    };
    reading.catalog.databases().filter_map(|database| row(database)).collect()
}

/// Who is connected now is known; what PostgreSQL counts besides is not.
pub(crate) fn pg_stat_database(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let sessions = match &reading.system.coordinator {
            Some(coordinator) => coordinator.all_sessions().await,
            None => Vec::new(),
        };
        let row = |database: &Database| {
            let connected =
                sessions.iter().filter(|session| session.database == database.name).count();
            vec![
                oid(database.oid),
                text(&database.name),
                Datum::Int4(i32::try_from(connected).unwrap_or(i32::MAX)),
                big(0),
                big(0),
            ]
        };
        // PostgreSQL counts what belongs to no database in a row of its own.
        let shared = vec![NONE, NULL, Datum::Int4(0), big(0), big(0)];
        std::iter::once(shared)
            .chain(reading.catalog.databases().map(|database| row(database)))
            .map(|row| super::activity::with_zero_counters(&reading, "pg_stat_database", row))
            .collect()
    }
    .boxed()
}
