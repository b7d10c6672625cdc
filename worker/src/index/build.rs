//! Builds a new local index over the rows that are there. Writers that know the index maintain it meanwhile.
//!
//! Each row's entry is written under the row's lock (and the entry's, in a unique index), so it follows the newest committed state. It gets
//! the row's version, which makes the build idempotent. Locks are only tried, and at most one chunk of rows is held at a time: a row that
//! somebody else has is taken by itself later, so that a build never takes part in a deadlock.
//!
//! The index has the rows as they are when it is complete, and as they are later. A snapshot from before that may see older versions of rows that the
//! index never had: as in PostgreSQL, such a snapshot must not be read through it.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::IndexScope;
use common::ids::{CatalogVersion, Oid, RelationId, ShardId, Timestamp, TransactionId};
use futures::{StreamExt, stream};
use partition::range::KeyRange;
use rpc::locks::LockMode;
use rpc::worker_api::WriteOutcome;
use storage::{Change, Frame, ReadOutcome, Record, ScanEnd, ScanRange};

use crate::commit::{Job, STAMP};
use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker, table_key};
use crate::locks::{Held, LockKey};
use crate::read::{after, read};

/// How long transactions from before the index may take to end.
pub(crate) const OLD_WRITERS_LIMIT: Duration = Duration::from_secs(600);
/// Between attempts at a row that is locked, and how many there are: ten minutes.
const LOCKED_PAUSE: Duration = Duration::from_millis(20);
const LOCKED_ATTEMPTS: u32 = 30_000;
/// Rows of a chunk, and their bytes. A writer of one of them waits for the chunk.
const CHUNK_ROWS: usize = 4_096;
const CHUNK_BYTES: usize = 1 << 20;
/// Partitions that are built at once: one is read while the entries of another are written.
const PARTITIONS_AT_ONCE: usize = 2;

/// The rows that were seen, or the duplicate that has ended the work.
type Built = std::result::Result<u64, WriteOutcome>;

#[derive(Clone)]
struct Build {
    core: Arc<Core>,
    maker: Arc<EntryMaker>,
    table: RelationId,
    /// Not so for the index of an open transaction, which has locked the table. Waiting for row locks could then mean waiting for that transaction itself.
    has_writers: bool,
    is_unique: bool,
}

/// The first rows of a range.
#[derive(Default)]
struct Chunk {
    rows: u64,
    /// With the versions of their rows, in the order of their keys.
    entries: Vec<(Timestamp, Entry)>,
    /// The keys of rows that somebody else has locked.
    later: Vec<Bytes>,
    /// Where the range goes on, and the transaction whose outcome is needed there.
    next: Option<Bytes>,
    undecided: Option<TransactionId>,
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::build_index`].
    pub(crate) async fn build_index(self: &Arc<Self>, version: CatalogVersion, oid: Oid) -> Result<Built> {
        let state = self.state(version).await?;
        let index = state.index(oid).ok_or(WorkerError::UnknownIndex(oid))?;
        let table = state.table(index.table).ok_or(WorkerError::UnknownIndex(oid))?;
        if !matches!(index.scope, IndexScope::Local) {
            return Err(common::error::Report::unsupported("building a global index at a worker").into());
        }
        let has_writers = state.creator_of(index.storage).is_none();
        if has_writers {
            self.writers.wait_for_version(table.storage, state.version(), OLD_WRITERS_LIMIT).await?;
        }
        let maker = Arc::new(EntryMaker::with_pending_columns(&state, &table, &index)?);
        let build = Build { core: Arc::clone(self), maker, table: table.storage, has_writers, is_unique: index.unique };
        let partitions = stream::iter(self.owned(&state, table.storage)).map(|partition| build.clone().partition(partition));
        let (mut partitions, mut rows) = (partitions.buffer_unordered(PARTITIONS_AT_ONCE), 0);
        while let Some(built) = partitions.next().await {
            match built? {
                Ok(more) => rows += more,
                duplicate => return Ok(duplicate),
            }
        }
        Ok(Ok(rows))
    }
}

impl Build {
    async fn partition(self, partition: OwnedPartition) -> Result<Built> {
        let (mut from, mut rows) = (Some(partition.range.lo.clone()), 0);
        while let Some(lo) = from {
            let chunk = match self.chunk(&partition, KeyRange { lo, hi: partition.range.hi.clone() }).await? {
                Ok(chunk) => chunk,
                Err(duplicate) => return Ok(Err(duplicate)),
            };
            if let Some(duplicate) = self.locked_rows(&partition, chunk.later).await? {
                return Ok(Err(duplicate));
            }
            (from, rows) = (chunk.next, rows + chunk.rows);
        }
        Ok(Ok(rows))
    }

    async fn locked_rows(&self, partition: &OwnedPartition, mut later: Vec<Bytes>) -> Result<Option<WriteOutcome>> {
        for _ in 0..LOCKED_ATTEMPTS {
            let mut still = Vec::new();
            for key in later {
                match self.chunk(partition, KeyRange::point(&key)).await? {
                    Ok(chunk) if chunk.later.is_empty() && chunk.undecided.is_none() => {}
                    Ok(_) => still.push(key),
                    Err(duplicate) => return Ok(Some(duplicate)),
                }
            }
            if still.is_empty() {
                return Ok(None);
            }
            later = still;
            tokio::time::sleep(LOCKED_PAUSE).await;
        }
        Err(WorkerError::LockTimeout)
    }

    /// Writes the entries of the first rows of a range, except where a lock is taken.
    async fn chunk(&self, partition: &OwnedPartition, range: KeyRange) -> Result<std::result::Result<Chunk, WriteOutcome>> {
        let (core, shard) = (&self.core, partition.shard);
        let mut held = Held::for_statement(&core.locks, 0);
        let (state, writing) = core.writers.enter(&core.cache, std::iter::once(self.table), held.owner());
        drop(state);
        let (build, partition) = (self.clone(), partition.clone());
        let (mut chunk, mut held) = read(false, move || Ok((build.gather(&partition, range, &mut held)?, held))).await?;
        core.refuse_removed(self.table, Timestamp::MAX)?;
        let (mut comes, mut records) = (HashMap::<Bytes, Bytes>::new(), BTreeMap::<Timestamp, Vec<Change>>::new());
        for (version, entry) in std::mem::take(&mut chunk.entries) {
            if entry.unique {
                let key = table_key(&entry.value)?;
                if !held.take_free(&LockKey::row(self.maker.storage, entry.key.clone()), LockMode::ForUpdate) {
                    chunk.later.push(key);
                    continue;
                }
                let existing = match comes.insert(entry.key.clone(), key.clone()) {
                    Some(other) => Some(other),
                    None => self.newest(shard, self.maker.storage, &entry.key).await?.map(|value| table_key(&value)).transpose()?,
                };
                match existing {
                    Some(existing) if existing == key => continue,
                    Some(existing) => return Ok(Err(WriteOutcome::Duplicate { at: (0, 0), constraint: Some(self.maker.oid), existing })),
                    None => {}
                }
            }
            records.entry(version).or_default().push(Change {
                relation: self.maker.storage,
                key: entry.key,
                value: Some(entry.value),
                before: None,
            });
        }
        self.put(shard, records, held, writing).await?;
        if let Some(transaction) = chunk.undecided {
            core.resolve(transaction).await?;
        }
        Ok(Ok(chunk))
    }

    /// Locks the rows, and then reads them as they are. A row that is inserted in between has a writer that knows the index. Blocks.
    fn gather(&self, partition: &OwnedPartition, range: KeyRange, held: &mut Held) -> Result<Chunk> {
        let (mut chunk, mut locked, mut range) = (Chunk::default(), Vec::new(), range);
        if self.has_writers {
            (chunk.next, chunk.undecided) = self.visit(partition.shard, &range, |key, _, _| {
                let key = Bytes::copy_from_slice(key);
                let is_free = held.take_free(&LockKey::row(self.table, key.clone()), LockMode::ForUpdate);
                if is_free { &mut locked } else { &mut chunk.later }.push(key);
                Ok(())
            })?;
            range.hi = chunk.next.clone().or(range.hi);
        }
        let mut locked = locked.into_iter().peekable();
        let (next, undecided) = self.visit(partition.shard, &range, |key, version, row| {
            while locked.next_if(|other| **other < *key).is_some() {}
            if !self.has_writers || locked.peek().is_some_and(|other| **other == *key) {
                chunk.entries.extend(self.maker.entries(partition.id, key, row)?.into_iter().map(|entry| (version, entry)));
            }
            chunk.rows += 1;
            Ok(())
        })?;
        if let Some(next) = next {
            chunk.later.retain(|key| *key < next);
            (chunk.next, chunk.undecided) = (Some(next), undecided);
        }
        chunk.entries.sort_by(|(_, left), (_, right)| left.key.cmp(&right.key));
        Ok(chunk)
    }

    /// Visits the rows of a chunk. Answers [`Chunk::next`] and [`Chunk::undecided`].
    fn visit(
        &self,
        shard: ShardId,
        range: &KeyRange,
        mut visit: impl FnMut(&[u8], Timestamp, &[u8]) -> Result<()>,
    ) -> Result<(Option<Bytes>, Option<TransactionId>)> {
        let scanned = ScanRange { relation: self.table, lo: &range.lo, hi: range.hi.as_deref(), reverse: false };
        let (mut rows, mut bytes, mut last, mut visited) = (0, 0, Vec::new(), Ok(()));
        let end = self.core.engine.view(shard).scan(scanned, Timestamp::MAX, None, &mut |key, version, row| {
            if rows >= CHUNK_ROWS || bytes >= CHUNK_BYTES {
                return ControlFlow::Break(());
            }
            (rows, bytes, visited) = (rows + 1, bytes + row.len(), visit(key, version, row));
            key.clone_into(&mut last);
            if visited.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let next = (end != ScanEnd::Done).then(|| if rows > 0 { after(&last) } else { range.lo.clone() });
        visited.map(|()| (next, if let ScanEnd::Undecided(transaction) = end { Some(transaction) } else { None }))
    }

    /// Writes entries as of their rows' versions, so that older snapshots find them too. Where a later deletion of the same entry hides one (another row
    /// had the key), it is written as of now.
    async fn put(
        &self,
        shard: ShardId,
        records: BTreeMap<Timestamp, Vec<Change>>,
        held: Held,
        writing: crate::locks::writers::Writing,
    ) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        let unique: Vec<Change> = records.values().flatten().filter(|_| self.is_unique).cloned().collect();
        let frame: Frame = records.into_iter().map(|(at, changes)| (shard, Record::Write { at, changes })).collect();
        // The locks must outlast the write, also if this is dropped.
        let (core, mut hidden) = (Arc::clone(&self.core), Vec::new());
        let written =
            common::tasks::spawn("index_entries", async move { (core.pipeline.submit(Job::plain(frame).buffered()).await, held, writing) });
        let (written, held, writing) = written.await.map_err(|error| WorkerError::Background(error.to_string()))?;
        written?;
        for change in unique {
            if self.newest(shard, change.relation, &change.key).await?.is_none() {
                hidden.push(change);
            }
        }
        let frame = if hidden.is_empty() { Frame::new() } else { vec![(shard, Record::Write { at: STAMP, changes: hidden })] };
        self.core.pipeline.submit(Job::stamped(frame).holding(held, writing)).await?;
        Ok(())
    }

    async fn newest(&self, shard: ShardId, relation: RelationId, key: &[u8]) -> Result<Option<Bytes>> {
        loop {
            match self.core.engine.view(shard).get(relation, key, Timestamp::MAX, None)? {
                ReadOutcome::Missing => return Ok(None),
                ReadOutcome::Row { value, .. } => return Ok(Some(value)),
                ReadOutcome::Undecided(transaction) => self.core.resolve(transaction).await?,
            }
        }
    }
}
