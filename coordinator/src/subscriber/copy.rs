//! Copies the rows that tables have when they are subscribed. Each table is one transaction, so an
//! interrupted copy begins its table again.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use catalog::objects::{Generated, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use futures::future::try_join_all;
use futures::{FutureExt, TryStreamExt};
use parking_lot::Mutex;
use publisher::{Lsn, PublishedTable, Publisher, failed, published_tables};
use syntax::ast::{ObjectName, Query};
use tokio_postgres::Client;
use tokio_util::sync::CancellationToken;

use super::local::Local;
use super::{Job, WORKING_TIME};

/// Tables that are copied at once.
const COPIES_MAX: usize = 4;
/// The publisher sends each row by itself.
const CHUNK_BYTES: usize = 256 << 10;

/// A table that has to be copied.
struct Due {
    entry: u64,
    local: Arc<Table>,
    published: PublishedTable,
}

/// Copies those that are due. Returns each subscribed table with the position from which its
/// changes count.
pub(super) async fn copy_tables(
    job: &Arc<Job>,
    publisher: &Arc<Publisher>,
    local: &mut Local,
) -> Result<HashMap<Oid, Lsn>, Report> {
    let (mut positions, _) = local.positions().await?;
    let due = due_tables(job, publisher, local, &positions).await?;
    if !due.is_empty() {
        let (snapshot, mut sources) = (publisher.snapshot().await?, Vec::new());
        for _ in 0..due.len().min(COPIES_MAX) {
            let source = publisher.session().await?;
            snapshot.import(&source).await?;
            sources.push(source);
        }
        positions.extend(due.iter().map(|due| (due.entry, snapshot.at)));
        let (at, due, stop) = (snapshot.at, Arc::new(Mutex::new(due)), CancellationToken::new());
        drop(snapshot);
        let _others_end = stop.clone().drop_guard();
        let copies = sources.into_iter().map(|source| {
            let copying = copy_in_turn(Arc::clone(job), source, at, Arc::clone(&due), stop.clone());
            let ended = |error| Err(Report::internal(format!("a copy has ended: {error}")));
            common::tasks::spawn("subscription_copy", copying)
                .map(move |it| it.unwrap_or_else(ended))
        });
        let mut copies = try_join_all(copies);
        if let Ok(done) = tokio::time::timeout(WORKING_TIME, &mut copies).await {
            done?;
        } else {
            local.store_error(None).await?;
            copies.await?;
        }
    }
    let start =
        |entry: Option<u64>| entry.and_then(|it| positions.get(&it).copied()).unwrap_or_default();
    Ok(job.subscription.tables.iter().map(|it| (it.table, start(it.entry))).collect())
}

async fn due_tables(
    job: &Job,
    publisher: &Publisher,
    local: &Local,
    copied: &BTreeMap<u64, Lsn>,
) -> Result<Vec<Due>, Report> {
    let state = local.state();
    let tables =
        job.subscription.tables.iter().filter_map(|it| Some((it.entry?, state.table(it.table)?)));
    let tables: Vec<_> = tables.filter(|(entry, _)| !copied.contains_key(entry)).collect();
    if tables.is_empty() {
        return Ok(Vec::new());
    }
    let published =
        published_tables(&publisher.session().await?, &job.subscription.publications).await?;
    let by_oid = |it: PublishedTable| Some((state.relation_named(&it.schema, &it.name)?, it));
    let mut published: HashMap<Oid, PublishedTable> =
        published.into_iter().filter_map(by_oid).collect();
    let due = |(entry, table): (u64, Arc<Table>)| match published.remove(&table.oid) {
        Some(mut published) => {
            // A column that is generated here is computed here.
            published.columns.retain(|name| {
                table.column_named(name).is_none_or(|it| it.generated != Some(Generated::Stored))
            });
            Ok(Due { entry, local: table, published })
        }
        None => Err(Report::new(
            SqlState::UNDEFINED_TABLE,
            format!("table {} is not published", local.name_of(&table)),
        )
        .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION.")),
    };
    tables.into_iter().map(due).collect()
}

/// Takes tables until none is left. `source` reads the snapshot of the position `at`.
async fn copy_in_turn(
    job: Arc<Job>,
    source: Client,
    at: Lsn,
    due: Arc<Mutex<Vec<Due>>>,
    stop: CancellationToken,
) -> Result<(), Report> {
    let (own, mut local) = job.open().await?;
    let next = || due.lock().pop();
    let copying = async {
        while let Some(due) = next() {
            let name = local.name_of(&due.local);
            let context = |error: Report| {
                error.with(|it| {
                    _ = it.context.get_or_insert_with(|| format!("copying table {name}"))
                })
            };
            let rows = copy_table(&mut local, &source, at, &due).await.map_err(context)?;
            tracing::info!(
                subscription = job.subscription.name,
                table = %name,
                rows,
                "copied a table"
            );
        }
        Ok(())
    };
    let done = stop.run_until_cancelled(own.run(copying.boxed())).await;
    local.roll_back().await;
    done.unwrap_or(Ok(()))
}

async fn copy_table(local: &mut Local, source: &Client, at: Lsn, due: &Due) -> Result<u64, Report> {
    local.begin_entry(due.entry, at).await?;
    let name = ObjectName::of_oid(due.local.oid);
    let columns = &due.published.columns;
    let rows = source.copy_out(&due.published.copy_statement()).await.map_err(failed)?;
    let (mut rows, mut chunk, mut count) = (std::pin::pin!(rows), Vec::new(), 0);
    // COPY has no empty list of columns.
    if columns.is_empty() {
        while rows.try_next().await.map_err(failed)?.is_some() {
            local.command(Query::insert(name.clone(), Vec::new(), None, None)).await?;
            count += 1;
        }
        return local.commit().await.map(|()| count);
    }
    let mut copy = local.begin_copy(&name, columns).await?;
    while let Some(row) = rows.try_next().await.map_err(failed)? {
        chunk.extend_from_slice(&row);
        if chunk.len() >= CHUNK_BYTES {
            local.push(&mut copy, &chunk).await?;
            chunk.clear();
        }
    }
    local.push(&mut copy, &chunk).await?;
    let count = local.end_copy(copy).await?;
    local.commit().await.map(|()| count)
}
