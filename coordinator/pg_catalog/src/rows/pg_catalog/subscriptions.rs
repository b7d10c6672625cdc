//! Subscriptions, and how far they have come.

use std::sync::Arc;

use catalog::objects::subscriptions::{SubscribedTable, Subscription};
use common::datum::Datum;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::rows::{NULL, Reading, Row, big, lsn, oid, text};
use crate::subscription_progress::Progress;

pub(crate) fn pg_subscription(reading: &Reading<'_>) -> Vec<Row> {
    let row = |it: &Arc<Subscription>| {
        vec![
            oid(it.oid),
            oid(it.database),
            lsn(it.skip.unwrap_or(0)),
            text(&it.name),
            oid(reading.catalog.owner(it.oid)),
            Datum::Bool(it.is_enabled),
            Datum::Bool(it.is_binary),
            Datum::Bool(it.is_streaming),
            text("d"),
            Datum::Bool(it.disables_on_error),
            text(&it.connection),
            it.slot.as_ref().map_or(NULL, text),
            text(&it.synchronous_commit),
            Datum::Array(it.publications.iter().map(text).collect()),
        ]
    };
    reading.catalog.subscriptions().map(row).collect()
}

/// Those of the session's database, or of all.
async fn with_progress(
    reading: Reading<'_>,
    is_everywhere: bool,
) -> Vec<(Arc<Subscription>, Option<Progress>)> {
    let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
    let all: Vec<_> = reading.catalog.subscriptions().cloned().collect();
    let mut found = Vec::new();
    for subscription in all {
        if is_everywhere || subscription.database == reading.catalog.own_database() {
            let progress = Progress::of(coordinator, &subscription).await;
            found.push((subscription, progress));
        }
    }
    found
}

/// The tables that still exist, each with whether it has its rows, and as of which position.
fn tables(
    reading: Reading<'_>,
    subscription: &Subscription,
    progress: Option<&Progress>,
) -> Vec<(SubscribedTable, bool, Option<u64>)> {
    let there =
        subscription.tables.iter().filter(|it| reading.catalog.table_ref(it.table).is_some());
    let state = |table: &SubscribedTable| {
        let copied = table.entry.and_then(|entry| progress?.copied.get(&entry).copied());
        (*table, table.entry.is_none() || copied.is_some(), copied)
    };
    there.map(state).collect()
}

pub(crate) fn pg_subscription_rel(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let mut rows = Vec::new();
        for (subscription, progress) in with_progress(reading, false).await {
            for (table, is_ready, copied) in tables(reading, &subscription, progress.as_ref()) {
                let state = text(if is_ready { "r" } else { "i" });
                rows.push(vec![
                    oid(subscription.oid),
                    oid(table.table),
                    state,
                    copied.map_or(NULL, lsn),
                ]);
            }
        }
        rows
    }
    .boxed()
}

pub(crate) fn pg_stat_subscription(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let all = with_progress(reading, true).await;
        let sessions = match &reading.system.coordinator {
            Some(coordinator) if !all.is_empty() => coordinator.all_sessions().await,
            _ => Vec::new(),
        };
        let is_running = |it: &Progress| sessions.iter().any(|session| Some(session.pid) == it.pid);
        let row = |(subscription, progress): (Arc<Subscription>, Option<Progress>)| {
            let it = progress.filter(is_running).unwrap_or_default();
            let (applied, stored) = (it.applied.map_or(NULL, lsn), it.stored.unwrap_or(NULL));
            let (pid, committed) = (it.pid.map_or(NULL, Datum::Int4), it.committed.unwrap_or(NULL));
            let (id, name) = (oid(subscription.oid), text(&subscription.name));
            vec![id, name, pid, NULL, applied.clone(), committed, stored.clone(), applied, stored]
        };
        all.into_iter().map(row).collect()
    }
    .boxed()
}

/// `partita.subscriptions`. An error may quote rows, so only superusers see it.
pub(crate) fn subscriptions(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    let row = move |(subscription, progress): (Arc<Subscription>, Option<Progress>)| {
        let tables = tables(reading, &subscription, progress.as_ref());
        let ready = tables.iter().filter(|(_, is_ready, _)| *is_ready).count();
        let state = match &progress {
            _ if !subscription.is_enabled => "disabled",
            None => "unknown",
            Some(progress) if progress.error.is_some() => "failing",
            Some(_) if ready < tables.len() => "copying",
            Some(it) if subscription.stop_at.is_some() && it.applied >= subscription.stop_at => {
                "stopped"
            }
            Some(_) => "following",
        };
        let progress = progress.unwrap_or_default();
        let error =
            progress.error.filter(|_| reading.catalog.is_superuser(reading.system.settings.role));
        vec![
            text(&subscription.name),
            text(state),
            big(tables.len() as u64),
            big(ready as u64),
            progress.applied.map_or(NULL, lsn),
            progress.committed.unwrap_or(NULL),
            error.map_or(NULL, text),
        ]
    };
    async move { with_progress(reading, false).await.into_iter().map(row).collect() }.boxed()
}
