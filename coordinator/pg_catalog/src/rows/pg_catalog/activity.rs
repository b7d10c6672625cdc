//! Settings, and the sessions of all coordinators.

use catalog::objects::privileges::Members;
use catalog::objects::roles::READ_ALL_STATS;
use common::datum::Datum;
use common::ids::GroupId;
use common::interval::Interval;
use common::types::Scalar;
use executor::cursors::Cursor;
use executor::prepared::Prepared;
use executor::session::prepared_statements::PreparedStatement;
use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::coordinator_api::{ActivityState, SessionInfo};
use rpc::locks::LockWaiter;
use schema::built_in::definitions;
use schema::settings::DescribedSetting;
use types::format_settings::TimeZone;

use super::locks::{all_waits, lock_type, transaction_number};
use crate::rows::{FALSE, NULL, Reading, Row, oid, text};

pub(crate) fn pg_settings(reading: &Reading<'_>) -> Vec<Row> {
    settings(reading.system)
}

/// The same for `pg_show_all_settings`.
pub(crate) fn settings(system: &crate::context::SystemContext) -> Vec<Row> {
    let parameters = &system.parameters;
    let row = |known: DescribedSetting| {
        let source = match known.context {
            _ if known.value == known.default => "default",
            "sighup" => "configuration file",
            _ => "session",
        };
        let words = known
            .words
            .map_or(NULL, |words| Datum::Array(words.iter().map(|word| text(*word)).collect()));
        vec![
            text(known.name),
            text(known.value.clone()),
            if known.unit.is_empty() { NULL } else { text(known.unit) },
            text(known.category),
            text(known.description),
            NULL, // extra_desc
            text(known.context),
            text(known.kind),
            text(source),
            known.bounds.as_ref().map_or(NULL, |(low, _)| text(low.clone())),
            known.bounds.as_ref().map_or(NULL, |(_, high)| text(high.clone())),
            words,
            text(known.default),
            text(known.reset),
            NULL, // sourcefile
            NULL, // sourceline
            FALSE,
        ]
    };
    parameters.described().map(row).collect()
}

/// The cursors of the session.
pub(crate) fn pg_cursors(reading: &Reading<'_>) -> Vec<Row> {
    let row = |cursor: &std::sync::Arc<Cursor>| {
        vec![
            text(cursor.name.clone()),
            text(&*cursor.statement),
            Datum::Bool(cursor.is_holdable),
            Datum::Bool(cursor.is_binary),
            Datum::Bool(cursor.is_scrollable),
            Datum::Timestamp(cursor.created_micros),
        ]
    };
    reading.system.cursors.all().iter().map(row).collect()
}

/// The prepared statements of the session.
pub(crate) fn pg_prepared_statements(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(name, statement): (String, PreparedStatement)| {
        vec![
            text(name),
            text(statement.prepared.statement.source()),
            Datum::Timestamp(statement.created_micros),
            Datum::Array(
                statement
                    .prepared
                    .bound
                    .parameters
                    .iter()
                    .map(|ty| Datum::Oid(ty.oid().0))
                    .collect(),
            ),
            Datum::Bool(statement.from_sql),
            Datum::Int8(0),
            Datum::Int8(0),
        ]
        .into_iter()
        .chain(reading.is_18().then(|| result_types(&statement.prepared)))
        .collect()
    };
    reading.system.prepared.named().into_iter().map(row).collect()
}

/// The sessions of all coordinators.
pub(crate) fn pg_stat_activity(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (waits, sessions) = tokio::join!(all_waits(coordinator), coordinator.all_sessions());
        sessions.iter().map(|session| session_row(&reading, session, &waits)).collect()
    }
    .boxed()
}

pub(crate) fn pg_stat_ssl(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    of_each_session(reading, |reading, session| match &session.tls {
        _ if !is_open(reading, session) => vec![Datum::Int4(session.pid), NULL],
        None => vec![Datum::Int4(session.pid), FALSE],
        Some(tls) => {
            let client = tls.client_dn.as_ref().map_or(NULL, text);
            vec![
                Datum::Int4(session.pid),
                Datum::Bool(true),
                text(&tls.version),
                text(&tls.cipher),
                Datum::Int4(tls.bits),
                client,
            ]
        }
    })
}

pub(crate) fn pg_stat_gssapi(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    of_each_session(reading, |_, session| vec![Datum::Int4(session.pid), FALSE, NULL, FALSE])
}

fn of_each_session<'a>(
    reading: Reading<'a>,
    row: fn(&Reading<'_>, &SessionInfo) -> Row,
) -> BoxFuture<'a, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        coordinator.all_sessions().await.iter().map(|session| row(&reading, session)).collect()
    }
    .boxed()
}

/// No log is archived.
pub(crate) fn pg_stat_archiver(_: &Reading<'_>) -> Vec<Row> {
    vec![vec![Datum::Int8(0), NULL, NULL, Datum::Int8(0)]]
}

pub(crate) fn pg_stat_bgwriter(reading: &Reading<'_>) -> Vec<Row> {
    vec![with_zero_counters(reading, "pg_stat_bgwriter", Vec::new())]
}

pub(crate) fn pg_stat_checkpointer(reading: &Reading<'_>) -> Vec<Row> {
    vec![with_zero_counters(reading, "pg_stat_checkpointer", Vec::new())]
}

/// Completes a row of a statistics view with the counters that are not kept here. They are 0 since
/// the node's start, because monitoring programs reject a row in which one is NULL.
pub(super) fn with_zero_counters(reading: &Reading<'_>, view: &str, mut row: Row) -> Row {
    let columns =
        definitions::named("pg_catalog", view).into_iter().flat_map(|view| view.columns.iter());
    let started = reading.system.coordinator.as_ref().map(|node| node.started_micros);
    let counters = columns.skip(row.len()).map(|column| match column.ty.scalar {
        Scalar::Int8 => Datum::Int8(0),
        Scalar::Float8 => Datum::Float8(0.0),
        _ if column.name == "stats_reset" => started.map_or(NULL, Datum::Timestamp),
        _ => NULL,
    });
    row.extend(counters);
    row
}

/// A row of what nobody counts.
pub(crate) fn uncounted(_: &Reading<'_>) -> Vec<Row> {
    vec![Vec::new()]
}

pub(super) fn session_row(
    reading: &Reading<'_>,
    session: &SessionInfo,
    waits: &[(GroupId, LockWaiter)],
) -> Row {
    let time = |micros: Option<i64>| micros.map_or(NULL, Datum::Timestamp);
    let wait = waits.iter().find(|(_, wait)| wait.owner.session == session.pid);
    let (wait_type, wait_event) = match (session.state, wait) {
        (ActivityState::Active, Some((_, wait))) => (text("Lock"), text(lock_type(wait.target))),
        (ActivityState::Active, None) => (NULL, NULL),
        _ => (text("Client"), text("ClientRead")),
    };
    let transaction = wait.and_then(|(_, wait)| wait.owner.transaction);
    let inet = |text| {
        types::value::text_input::parse(text, Scalar::Inet.into(), &reading.system.settings.format)
    };
    let (address, port) = match session.client_address.rsplit_once(':') {
        Some((address, port)) => (
            inet(address.trim_matches(['[', ']'])).unwrap_or(NULL),
            port.parse().map_or(NULL, Datum::Int4),
        ),
        // A Unix socket.
        None => (NULL, Datum::Int4(-1)),
    };
    let row = vec![
        reading
            .catalog
            .database_named(&session.database)
            .map_or(NULL, |database| oid(database.oid)),
        text(&session.database),
        Datum::Int4(session.pid),
        NULL, // leader_pid
        oid(session.role),
        reading.catalog.role(session.role).map_or(NULL, |role| text(&role.name)),
        text(&session.application_name),
        address,
        NULL, // client_hostname
        port,
        time(Some(session.started_micros)),
        time(session.transaction_micros),
        time(session.query_micros),
        time(Some(session.state_micros)),
        wait_type,
        wait_event,
        text(session.state.name()),
        transaction.map_or(NULL, transaction_number),
        NULL, // backend_xmin
        NULL, // query_id
        text(&session.query),
        text(if session.is_job { "background worker" } else { "client backend" }),
    ];
    if is_open(reading, session) { row } else { redact(row) }
}

/// Whether the reader may see the details of a session.
pub(super) fn is_open(reading: &Reading<'_>, session: &SessionInfo) -> bool {
    let role = reading.system.settings.role;
    reading.catalog.has_privileges_of(role, session.role)
        || reading.catalog.has_privileges_of(role, READ_ALL_STATS)
}

/// What a session shows to roles that may not see its details.
fn redact(mut row: Row) -> Row {
    const CLIENT_ADDRESS: usize = 7;
    const STATE: usize = 16;
    row[CLIENT_ADDRESS..=STATE].fill(NULL);
    let last = row.len() - 1;
    row[last] = NULL;
    row[last - 1] = text("<insufficient privilege>");
    row
}

pub(crate) fn pg_timezone_abbrevs(reading: &Reading<'_>) -> Vec<Row> {
    let now = reading.system.settings.statement_micros;
    let row = |(name, offset, is_dst): (&str, i32, bool)| {
        vec![text(name), zone_offset(offset), Datum::Bool(is_dst)]
    };
    types::datetime::zone::abbreviations(now).map(row).collect()
}

fn zone_offset(seconds: i32) -> Datum {
    Datum::Interval(Interval { months: 0, days: 0, micros: i64::from(seconds) * 1_000_000 })
}

pub(crate) fn pg_timezone_names(reading: &Reading<'_>) -> Vec<Row> {
    let now = reading.system.settings.statement_micros;
    let row = |name: &str| {
        let zone = types::datetime::zone::named(name)?;
        let moment = types::datetime::zone::moment(TimeZone::Named(zone), now);
        Some(vec![
            text(name),
            text(moment.abbreviation.clone()),
            zone_offset(moment.offset),
            Datum::Bool(moment.is_dst),
        ])
    };
    types::datetime::zone::names().filter_map(row).collect()
}

/// NULL for a statement without a result.
fn result_types(prepared: &Prepared) -> Datum {
    let types = prepared.columns().iter().map(|column| oid(column.ty.oid()));
    if prepared.returns_rows() { Datum::Array(types.collect()) } else { NULL }
}
