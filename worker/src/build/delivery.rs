//! Sends the sorted entries of this group's rows to the groups that own their keys, itself
//! included. Those decide what is written ([`super::receipt`]).

use std::collections::BTreeSet;

use batch::access::paths::partition_ref;
use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use futures::{StreamExt, TryStreamExt, stream};
use rpc::build_api::{DeliveredEntry, Delivery, Receipt};
use rpc::locks::LockWait;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::worker_api::ReadAt;

use super::scan::Scanner;
use super::sorted_run::{KeyOrder, SortedRun};
use crate::error::{Result, WorkerError};
use crate::index::entries::Entry;
use crate::read::read;

/// The entries of a chunk, and their bytes. A writer of one of their keys waits for the chunk.
const CHUNK_ENTRIES: usize = 4_096;
const CHUNK_BYTES: usize = 1 << 20;
/// Chunks of a run that are on their way: while one is synced, the next is merged and checked.
const CHUNKS_AT_ONCE: usize = 4;

/// Entries with the versions of their rows.
pub(super) type Chunk = Vec<(Timestamp, Entry)>;

/// A unique key is that of two rows.
pub(super) struct Duplicate;

pub(super) type Outcome<T> = Result<std::result::Result<T, Duplicate>>;

/// Fills a key space from the rows of a scanner.
#[derive(Clone)]
pub(super) struct Sender {
    pub(super) scanner: Scanner,
    pub(super) target: RelationId,
}

impl Sender {
    /// The groups of a table begin at different partitions of the target, so that they do not all
    /// write to the same one at a time.
    pub(super) fn new(mut scanner: Scanner, target: RelationId) -> Self {
        let state = scanner.core.cache.current();
        if let Some((from, to)) =
            state.partition_map(scanner.table).zip(state.partition_map(target))
        {
            let groups: BTreeSet<_> = from.partitions.iter().map(|it| it.group).collect();
            let rank = groups.range(..scanner.core.id).count().min(groups.len() - 1);
            let first = &to.partitions[rank * to.partitions.len() / groups.len()];
            scanner.order = KeyOrder::From(first.lower.clone());
        }
        Self { scanner, target }
    }

    /// Returns a time up to which the rows here have all commits from now on. It fails if a source
    /// has left the group, because the rows here lack the commits of its new owner.
    pub(super) async fn settle(&self) -> Result<Timestamp> {
        let Scanner { core, table, sources, .. } = &self.scanner;
        let at = core.settle(*table, ReadAt::Newest).await?;
        let is_source = |id| sources.iter().any(|source| source.id == id);
        core.pass_gates(|gate| {
            gate.is_complete && gate.seal.partitions.iter().copied().any(is_source)
        })
        .await?;
        let state = core.cache.current();
        let are_here = sources.iter().all(|source| state.partition(*table, source.id).is_some());
        if are_here { Ok(at) } else { Err(WorkerError::StaleMap) }
    }

    /// Reads all rows in runs, which may spill if they are to be `long`, and returns their number.
    /// `write` gets each chunk, with the time of a [`Self::settle`] before its rows were read.
    pub(super) async fn send_all<F: Future<Output = Outcome<()>> + Send>(
        &self,
        long: bool,
        write: impl Fn(Chunk, Timestamp) -> F + Sync,
    ) -> Outcome<u64> {
        let core = &self.scanner.core;
        let (mut spans, mut rows) = (self.scanner.all_spans().await?, 0);
        while !spans.is_empty() {
            let since = self.settle().await?;
            let (run, scanned) = self.scanner.scan_run(spans, || long).await?;
            // The rows of a source that has left vanish also from a running scan.
            self.settle().await?;
            let merge = |mut run: SortedRun| async move {
                let take = move || Ok((run.take(CHUNK_ENTRIES, CHUNK_BYTES)?.entries(), run));
                let (entries, rest) = read(false, take).await?;
                Ok((!entries.is_empty()).then_some((entries, rest)))
            };
            let chunks = stream::try_unfold(run, merge).map_ok(|chunk| write(chunk, since));
            let mut chunks = chunks.try_buffer_unordered(CHUNKS_AT_ONCE).boxed();
            while let Some(written) = chunks.try_next().await? {
                if written.is_err() {
                    return Ok(Err(Duplicate));
                }
            }
            for transaction in scanned.undecided {
                core.resolve(transaction).await?;
            }
            (spans, rows) = (scanned.rest, rows + scanned.rows);
        }
        Ok(Ok(rows))
    }

    /// Delivers entries, which are sorted within each partition. Returns the values of those that
    /// are contested. See [`Delivery`] for the other arguments.
    pub(super) async fn deliver(
        &self,
        chunk: Chunk,
        read_since: Option<Timestamp>,
        wait: Option<LockWait>,
    ) -> Outcome<Vec<Bytes>> {
        let core = &self.scanner.core;
        let (state, relation) = (core.cache.current(), self.target);
        let (map, bounds) = state.routes(relation).ok_or(WorkerError::StaleMap)?;
        let (mut rest, mut contested) = (chunk.as_slice(), Vec::new());
        while let Some((_, first)) = rest.first() {
            let at = bounds.route(&first.key);
            let (partition, keys) = (&map.partitions[at], bounds.range(at));
            // A run may begin again at its lowest keys.
            let follows = |[(_, one), (_, next)]: &[(Timestamp, Entry); 2]| {
                one.key <= next.key && keys.contains(&next.key)
            };
            let own;
            (own, rest) =
                rest.split_at(1 + rest.array_windows().take_while(|it| follows(it)).count());
            let delivered = |(version, entry): &(Timestamp, Entry)| DeliveredEntry {
                key: entry.key.clone(),
                value: entry.value.clone(),
                version: *version,
                is_unique: entry.unique,
            };
            let delivery = Delivery {
                version: state.version(),
                relation,
                partition: partition_ref(partition),
                read_since,
                wait,
                entries: own.iter().map(delivered).collect(),
            };
            let reply = match partition.group == core.id {
                true => MaintenanceReply::Delivered(core.take_delivery(delivery).await?),
                false => {
                    let leader = core.directory.leader(partition.group)?;
                    leader.maintenance(MaintenanceRequest::Deliver(delivery)).await?
                }
            };
            match reply {
                MaintenanceReply::Delivered(Receipt::Taken { contested: positions }) => {
                    let entries = positions.iter().filter_map(|at| own.get(*at as usize));
                    contested.extend(entries.map(|(_, entry)| entry.value.clone()));
                }
                MaintenanceReply::Delivered(Receipt::Duplicate) => return Ok(Err(Duplicate)),
                _ => return Err(WorkerError::Background("not the receipt of entries".to_owned())),
            }
        }
        Ok(Ok(contested))
    }
}
