//! `partita restore`: puts the objects of a moment into a new cluster, and then their rows.
//!
//! The versions of all backups of a chain are merged by key, so each row is written once, as it was
//! at that moment. The cluster notes how far the rows have come, and admits no other client until
//! the end.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use catalog::backup::{Call, RESTORE_APPLICATION, Reply, Request, restored, state_of};
use catalog::oracle::at_micros;
use catalog::state::delta::Entry;
use common::ids::{RelationId, Timestamp};
use connector::Connector;
use futures::stream::LocalBoxStream;
use futures::{StreamExt, TryStreamExt};
use rpc::maintenance_api::Versions;
use tokio::time::Instant;

use crate::chain::{Backup, Backups, show_moment};
use crate::cluster::Cluster;
use crate::error::{BackupError, Result};
use crate::files::{Plan, Rows, Version};
use crate::location::Location;
use crate::pace::Pace;

/// One transaction writes so many rows, or so many bytes.
const BATCH_ROWS: usize = 4_096;
const BATCH_BYTES: usize = 1 << 20;
/// Pieces of the first backup that are read at once; of the others, one.
const READ_AHEAD: usize = 4;
/// Between two notes of how far the rows have come.
const NOTE_PAUSE: Duration = Duration::from_secs(1);

/// Restores the moment `until`, in microseconds since 1970 UTC, or else the last backup. `say` gets
/// the lines for the operator.
pub async fn run(
    connector: Connector,
    location: &Location,
    until: Option<i64>,
    pace: &Pace,
    say: &(dyn Fn(String) + Sync),
) -> Result<()> {
    let mut backups = Backups::require(location).await?;
    backups.warn(say);
    let number = backups.covering(until)?;
    // An older backup would lose commits, so only the operator may choose it.
    let chain = match backups.open_chain(number).await {
        Err(cause) if cause.is_of_one_file() => {
            return Err(BackupError::Unusable { cause: cause.into(), covered: backups.covered() });
        }
        opened => opened?,
    };
    let (before, last) =
        (chain.iter().nth_back(1).map(|backup| &backup.plan), &chain[chain.len() - 1].plan);
    let (micros, ids) = (until.unwrap_or(last.image.micros), last.image.ids);
    let at = timestamp(last, micros);
    if backups.manifest(number)?.lost_before.is_some_and(|lost| at < lost) {
        return Err(BackupError::NotCovered {
            moment: show_moment(micros),
            covered: backups.covered(),
        });
    }
    let (objects, relations) = objects_at(before, last, at)?;
    let name =
        format!("backup {number} of cluster {} as of {}", last.image.cluster, show_moment(micros));
    let cluster = Cluster::connect(connector, RESTORE_APPLICATION, location, pace.jobs + 1).await?;
    let begin = Call::BeginRestore { name: name.clone(), objects, ids, at: last.image.hold.at };
    let Reply::Restoring(restore) = cluster.call(&Request::Catalog(begin)).await? else {
        return Err(BackupError::Answer);
    };
    cluster.end_other_sessions().await?;
    if restore.reached != Default::default() {
        say("The restore was interrupted, and goes on.".to_owned());
    }
    let sources = Sources { chain: &chain, location, pace, at, reached: &restore.reached };
    let note = async |reached| {
        cluster.call(&Request::Catalog(Call::GoOn { name: name.clone(), reached })).await
    };
    let left = || relations.range(restore.reached.0..).copied();
    pace.total.store(left().map(|relation| sources.bytes(relation)).sum(), Ordering::Relaxed);
    let batches = futures::stream::iter(left()).flat_map(|relation| sources.batches(relation));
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
    say(format!("The cluster is restored as of {}.", show_moment(micros)));
    Ok(())
}

/// The snapshot of a backup that has all commits until a time, or a little less where a transaction
/// was committing schema changes.
fn timestamp(plan: &Plan, micros: i64) -> Timestamp {
    let Some(after) = plan.after.as_ref().filter(|_| micros < plan.image.micros) else {
        return plan.image.hold.at;
    };
    let readings = plan
        .history
        .iter()
        .flat_map(|revision| &revision.readings)
        .filter(|(read, _)| *read <= micros);
    let at = readings
        .map(|(_, last)| *last)
        .fold(at_micros(micros), Timestamp::max)
        .clamp(after.at, plan.image.hold.at);
    let preparing = plan
        .history
        .iter()
        .rev()
        .skip_while(|revision| revision.at > at)
        .take_while(|revision| revision.is_preparing);
    preparing.last().map_or(at, |first| Timestamp(first.at.0 - 1))
}

/// The objects at a snapshot of the backup `last`, and the key spaces to fill.
fn objects_at(
    before: Option<&Plan>,
    last: &Plan,
    at: Timestamp,
) -> Result<(Vec<Entry>, BTreeSet<RelationId>)> {
    let (past, later) =
        last.history.split_at(last.history.partition_point(|revision| revision.at <= at));
    let state = match before.filter(|_| !later.is_empty()) {
        Some(before) => past
            .iter()
            .try_fold(state_of(&before.image.objects)?, |state, revision| revision.apply(&state))?,
        None => state_of(&last.image.objects)?,
    };
    // For each sequence, the first state recorded after the snapshot.
    let sequence_states: HashMap<_, _> = last
        .image
        .sequence_states
        .iter()
        .chain(later.iter().rev().flat_map(|revision| &revision.sequence_states))
        .copied()
        .collect();
    Ok(restored(&state, |sequence| sequence_states.get(&sequence).copied())?)
}

/// Rows of one key space, in the order of their keys.
struct Batch {
    relation: RelationId,
    rows: Vec<(Bytes, Bytes)>,
    bytes: usize,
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

/// Where rows come from.
struct Sources<'a> {
    chain: &'a [Backup],
    location: &'a Location,
    pace: &'a Pace,
    at: Timestamp,
    reached: &'a (RelationId, Bytes),
}

/// The versions that one backup has of a key space.
struct Cursor<'a> {
    pieces: LocalBoxStream<'a, Result<Rows>>,
    versions: std::iter::Peekable<std::vec::IntoIter<Version>>,
}

impl<'a> Sources<'a> {
    /// The backups that have a key space, the oldest first, each with its ranges that are not
    /// written yet.
    fn ranges(
        &self,
        relation: RelationId,
    ) -> impl Iterator<Item = (&'a Backup, std::ops::Range<usize>)> {
        let lo = if self.reached.0 == relation { self.reached.1.clone() } else { Bytes::new() };
        let has_base = |ranges: &[Versions]| {
            ranges
                .binary_search_by_key(&relation, |range| range.relation)
                .is_ok_and(|at| ranges[at].with_base)
        };
        let base = self.chain.iter().rposition(|backup| has_base(&backup.plan.ranges)).unwrap_or(0);
        self.chain[base..].iter().map(move |backup| {
            let ranges = &backup.plan.ranges;
            let first = ranges.partition_point(|range| {
                range.relation < relation
                    || (range.relation == relation && range.hi.as_ref().is_some_and(|hi| *hi <= lo))
            });
            (backup, first..ranges.partition_point(|range| range.relation <= relation))
        })
    }

    fn bytes(&self, relation: RelationId) -> u64 {
        self.ranges(relation)
            .flat_map(|(backup, ranges)| &backup.manifest.pieces[ranges])
            .flatten()
            .sum()
    }

    fn batches(&'a self, relation: RelationId) -> LocalBoxStream<'a, Result<Batch>> {
        let cursor = |(at, (backup, ranges)): (usize, (&'a Backup, _))| {
            let pieces = backup.rows(self.location, ranges, if at == 0 { READ_AHEAD } else { 1 });
            Cursor {
                pieces: pieces.inspect_ok(|rows| self.pace.advance(rows.size)).boxed_local(),
                versions: Vec::new().into_iter().peekable(),
            }
        };
        let cursors: Vec<Cursor<'a>> = self
            .ranges(relation)
            .filter(|(_, ranges)| !ranges.is_empty())
            .enumerate()
            .map(cursor)
            .collect();
        futures::stream::try_unfold(cursors, move |mut cursors| async move {
            let mut batch = Batch { relation, rows: Vec::new(), bytes: 0 };
            while batch.rows.len() < BATCH_ROWS && batch.bytes < BATCH_BYTES {
                let Some((key, row)) = self.next_row(&mut cursors).await? else { break };
                if let Some(row) =
                    row.filter(|_| (relation, &key) >= (self.reached.0, &self.reached.1))
                {
                    batch.bytes += key.len() + row.len();
                    batch.rows.push((key, row));
                }
            }
            Ok((!batch.rows.is_empty()).then_some((batch, cursors)))
        })
        .boxed_local()
    }

    /// The least key of all cursors, with its row at the snapshot if it had one.
    async fn next_row(
        &self,
        cursors: &mut Vec<Cursor<'a>>,
    ) -> Result<Option<(Bytes, Option<Bytes>)>> {
        let mut at = 0;
        while let Some(cursor) = cursors.get_mut(at) {
            if cursor.versions.peek().is_some() {
                at += 1;
            } else if let Some(rows) = cursor.pieces.try_next().await? {
                cursor.versions = rows.versions.into_iter().peekable();
            } else {
                cursors.remove(at);
            }
        }
        let Some(key) = cursors
            .iter_mut()
            .filter_map(|cursor| cursor.versions.peek())
            .map(|(key, ..)| key)
            .min()
            .cloned()
        else {
            return Ok(None);
        };
        let mut row = None;
        for cursor in cursors {
            while let Some((_, committed, value)) =
                cursor.versions.next_if(|(other, ..)| *other == key)
            {
                row = if committed <= self.at { value } else { row };
            }
        }
        Ok(Some((key, row)))
    }
}
