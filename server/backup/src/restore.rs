//! `partita restore`: puts the objects of a moment into a new cluster, and then their rows.
//!
//! Each row is written once. The cluster notes how far the rows have come, and admits no other
//! client until the end.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use catalog::backup::{Call, RESTORE_APPLICATION, Reply, Request, state_of};
use catalog::state::delta::Entry;
use common::ids::RelationId;
use connector::Connector;
use futures::{StreamExt, TryStreamExt};
use partition::range::KeyRange;
use tokio::time::Instant;

use crate::chain::show_moment;
use crate::cluster::Cluster;
use crate::error::{BackupError, Result};
use crate::location::Location;
use crate::pace::Pace;
use crate::past::{Batch, Past};

/// Between two notes of how far the rows have come.
const NOTE_PAUSE: Duration = Duration::from_secs(1);
/// The command waits so long for the cluster to drop the temporary objects of the backup.
const CLEANUP_LIMIT: Duration = Duration::from_secs(60);

/// Restores the moment `until`, in microseconds since 1970 UTC, or else the last backup. `say` gets
/// the lines for the operator.
pub async fn run(
    connector: Connector,
    location: &Location,
    until: Option<i64>,
    pace: &Pace,
    say: &(dyn Fn(String) + Sync),
) -> Result<()> {
    let past = Past::open(location, until, pace, say).await?;
    let (image, moment) = (past.image(), show_moment(past.micros));
    let name = format!("backup {} of cluster {} as of {moment}", past.number, image.cluster);
    let cluster = Cluster::connect(connector, RESTORE_APPLICATION, location, pace.jobs + 1).await?;
    let objects = past.objects.clone();
    let begin =
        Call::BeginRestore { name: name.clone(), objects, ids: image.ids, at: image.hold.at };
    let Reply::Restoring(restore) = cluster.call(&Request::Catalog(begin)).await? else {
        return Err(BackupError::Answer);
    };
    cluster.end_other_sessions().await?;
    if restore.reached != Default::default() {
        say("The restore was interrupted, and goes on.".to_owned());
    }
    let note = async |reached| {
        cluster.call(&Request::Catalog(Call::GoOn { name: name.clone(), reached })).await
    };
    let (first, reached) = &restore.reached;
    let left = || {
        past.relations.range(first..).map(|relation| {
            let lo = if relation == first { reached.clone() } else { Bytes::new() };
            (*relation, KeyRange { lo, hi: None })
        })
    };
    pace.total.store(left().map(|(it, keys)| past.bytes(it, &keys)).sum(), Ordering::Relaxed);
    let batches = futures::stream::iter(left()).flat_map(|(it, keys)| past.batches(it, keys));
    let (mut written, mut noted) = (
        std::pin::pin!(
            batches.map_ok(|batch| write(&cluster, pace, batch)).try_buffered(pace.jobs)
        ),
        Instant::now(),
    );
    while let Some(reached) = written.try_next().await? {
        if noted.elapsed() >= NOTE_PAUSE {
            note(Some(reached)).await?;
            noted = Instant::now();
        }
    }
    note(None).await?;
    let cleanup = tokio::time::timeout(CLEANUP_LIMIT, await_cleanup(&cluster, &past.objects));
    if !matches!(cleanup.await, Ok(Ok(()))) {
        say("The cluster may still be dropping the temporary objects of that moment.".to_owned());
    }
    say(format!("The cluster is restored as of {moment}."));
    Ok(())
}

/// Waits until the cluster has dropped the restored temporary objects with their dependents.
async fn await_cleanup(cluster: &Cluster, objects: &[Entry]) -> Result<()> {
    let state = state_of(objects)?;
    let schemas: Vec<_> = state.used_temporary_schemas().collect();
    for (schema, _) in schemas {
        if let Some(database) = state.database(schema.database) {
            cluster.await_drop(&database.name, schema.oid).await?;
        }
    }
    Ok(())
}

/// Writes a batch, and returns its relation and the first key after its rows.
async fn write(
    cluster: &Cluster,
    pace: &Pace,
    Batch { relation, rows, bytes }: Batch,
) -> Result<(RelationId, Bytes)> {
    let next_key = rows.last().map(|(key, _)| [key, &[0][..]].concat()).unwrap_or_default();
    pace.pay(bytes as u64).await;
    cluster.call(&Request::Write { relation, rows }).await.map(|_| (relation, next_key.into()))
}
