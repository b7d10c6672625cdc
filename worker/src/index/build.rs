//! Builds a new local index over the rows that are there. Writers that know the index maintain it
//! meanwhile.
//!
//! Many rows are read without locks, and their entries are sorted (`sorted_run`): written in order,
//! each page of the index is written once for each run.
//!
//! The entries are written in chunks. While the table has had no writer since the run was read,
//! they are written as they are, and a writer that comes waits for the chunk. Otherwise each row is
//! locked (and its entry, in a unique index) and read again, so the entry follows the newest
//! committed state. Locks are only tried: a row that another transaction has locked is taken later,
//! so that a build never takes part in a deadlock. An entry gets its row's version, which makes the
//! build idempotent.
//!
//! The index has the rows as they are when it is complete, and as they are later. A snapshot from
//! before that may see older versions of rows that the index never had: as in PostgreSQL, such a
//! snapshot must not be read through it.

mod sorted_run;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::IndexScope;
use common::ids::{CatalogVersion, Oid, RelationId, ShardId, Timestamp, TransactionId};
use futures::{StreamExt, stream};
use rpc::locks::LockMode;
use rpc::worker_api::WriteOutcome;
use storage::{Change, Frame, ReadOutcome, Record, ScanEnd, ScanRange};

use self::sorted_run::{Collector, SortedRun};
use crate::commit::{Job, STAMP};
use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker, stored_key, table_key};
use crate::locks::writers::{Watch, Writing};
use crate::locks::{Held, LockKey};
use crate::read::{after, read};

/// How long transactions from before the index may take to end.
pub(crate) const OLD_WRITERS_LIMIT: Duration = Duration::from_secs(600);
/// Between attempts at a row that is locked, and how many there are: ten minutes.
const LOCKED_PAUSE: Duration = Duration::from_millis(20);
const LOCKED_ATTEMPTS: u32 = 30_000;
/// Rows of a run, whether they have entries or not.
const RUN_ROWS: u64 = 1 << 22;
/// Entries of a chunk, and their bytes. A writer of one of their rows waits for the chunk.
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
    /// Not so for the index of an open transaction, which has locked the table. Waiting for row
    /// locks could then mean waiting for that transaction itself.
    has_writers: bool,
    is_unique: bool,
}

/// The first rows of a range.
struct Scanned {
    rows: u64,
    run: SortedRun,
    /// Where the range goes on, and the transaction whose outcome is needed there.
    next: Option<Bytes>,
    undecided: Option<TransactionId>,
}

/// What a chunk is made of.
enum Source {
    /// The next entries of a run, whose rows were read after the watch began.
    Run(SortedRun, Watch),
    /// The keys of rows.
    Rows(Vec<Bytes>),
}

/// Entries whose rows cannot change until they are written.
#[derive(Default)]
struct Chunk {
    /// With the versions of their rows.
    entries: Vec<(Timestamp, Entry)>,
    /// The keys of rows that another transaction has locked.
    later: Vec<Bytes>,
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::build_index`].
    pub(crate) async fn build_index(
        self: &Arc<Self>,
        version: CatalogVersion,
        oid: Oid,
    ) -> Result<Built> {
        let state = self.state(version).await?;
        let index = state.index(oid).ok_or(WorkerError::UnknownIndex(oid))?;
        let table = state.table(index.table).ok_or(WorkerError::UnknownIndex(oid))?;
        if !matches!(index.scope, IndexScope::Local) {
            return Err(
                common::error::Report::unsupported("building a global index at a worker").into()
            );
        }
        let has_writers = state.creator_of(index.storage).is_none();
        if has_writers {
            self.writers
                .wait_for_version(table.storage, state.version(), OLD_WRITERS_LIMIT)
                .await?;
        }
        let maker = Arc::new(EntryMaker::with_pending_columns(&state, &table, &index)?);
        let build = Build {
            core: Arc::clone(self),
            maker,
            table: table.storage,
            has_writers,
            is_unique: index.unique,
        };
        let partitions = stream::iter(self.owned(&state, table.storage))
            .map(|partition| build.clone().partition(partition));
        let (mut partitions, mut rows) = (partitions.buffer_unordered(PARTITIONS_AT_ONCE), 0);
        while let Some(built) = partitions.next().await {
            match built? {
                Ok(more) => rows += more,
                duplicate => return Ok(duplicate),
            }
        }
        self.pipeline.sync().await?;
        Ok(Ok(rows))
    }
}

impl Build {
    async fn partition(self, partition: OwnedPartition) -> Result<Built> {
        let (mut from, mut rows) = (Some(partition.range.lo.clone()), 0);
        while let Some(lo) = from {
            let (watch, build, own) =
                (self.core.writers.watch(self.table), self.clone(), partition.clone());
            let scanned = read(false, move || build.scan(&own, &lo)).await?;
            let mut later = BTreeSet::new();
            if let Some(duplicate) =
                self.write(&partition, Source::Run(scanned.run, watch), &mut later).await?
            {
                return Ok(Err(duplicate));
            }
            if let Some(duplicate) = self.locked_rows(&partition, later).await? {
                return Ok(Err(duplicate));
            }
            if let Some(transaction) = scanned.undecided {
                self.core.resolve(transaction).await?;
            }
            (from, rows) = (scanned.next, rows + scanned.rows);
        }
        Ok(Ok(rows))
    }

    /// Reads the rows from a key on, until a run is full. A row that is inserted meanwhile has a
    /// writer that knows the index. Blocks.
    fn scan(&self, partition: &OwnedPartition, lo: &Bytes) -> Result<Scanned> {
        let range = ScanRange {
            relation: self.table,
            lo,
            hi: partition.range.hi.as_deref(),
            reverse: false,
        };
        let (mut collector, mut rows, mut last, mut made) =
            (Collector::new(), 0, Vec::new(), Ok(()));
        let end = self.core.engine.view(partition.shard).scan(
            range,
            Timestamp::MAX,
            None,
            &mut |key, version, row| {
                if rows >= RUN_ROWS || !collector.has_room() {
                    return ControlFlow::Break(());
                }
                made = self
                    .maker
                    .entries(partition.id, key, row)
                    .map(|all| all.iter().for_each(|entry| collector.add(version, entry)));
                rows += 1;
                key.clone_into(&mut last);
                if made.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            },
        )?;
        made?;
        let next = (end != ScanEnd::Done).then(|| if rows > 0 { after(&last) } else { lo.clone() });
        let undecided =
            if let ScanEnd::Undecided(transaction) = end { Some(transaction) } else { None };
        Ok(Scanned { rows, run: collector.sorted(), next, undecided })
    }

    async fn locked_rows(
        &self,
        partition: &OwnedPartition,
        mut later: BTreeSet<Bytes>,
    ) -> Result<Option<WriteOutcome>> {
        for _ in 0..LOCKED_ATTEMPTS {
            if later.is_empty() {
                return Ok(None);
            }
            tokio::time::sleep(LOCKED_PAUSE).await;
            let keys = std::mem::take(&mut later).into_iter().collect();
            if let Some(duplicate) = self.write(partition, Source::Rows(keys), &mut later).await? {
                return Ok(Some(duplicate));
            }
        }
        Err(WorkerError::LockTimeout)
    }

    /// Writes all entries of a source, chunk by chunk. Where a lock is taken, the row's key is
    /// added to `later`.
    async fn write(
        &self,
        partition: &OwnedPartition,
        mut source: Source,
        later: &mut BTreeSet<Bytes>,
    ) -> Result<Option<WriteOutcome>> {
        let (core, shard) = (&self.core, partition.shard);
        loop {
            let mut held = Held::for_statement(&core.locks, 0);
            let watch = if let Source::Run(_, watch) = &source { Some(watch) } else { None };
            let (writing, is_alone) =
                core.writers.enter_to_index(&core.cache, self.table, held.owner(), watch);
            let (build, partition) = (self.clone(), partition.clone());
            let take = move || {
                Ok((
                    build.chunk(&partition, &mut source, (!is_alone).then_some(&mut held))?,
                    source,
                    held,
                ))
            };
            let (chunk, rest, held) = read(false, take).await?;
            core.refuse_removed(self.table, Timestamp::MAX)?;
            later.extend(chunk.later);
            if let Some(duplicate) = self.put(shard, chunk.entries, held, writing).await? {
                return Ok(Some(duplicate));
            }
            source = match rest {
                Source::Run(run, _) if run.is_empty() => return Ok(None),
                Source::Rows(keys) if keys.is_empty() => return Ok(None),
                rest => rest,
            };
        }
    }

    /// Takes a chunk of a source, in the order of its keys. Without `held`, nobody can be in the
    /// way. Blocks.
    fn chunk(
        &self,
        partition: &OwnedPartition,
        source: &mut Source,
        held: Option<&mut Held>,
    ) -> Result<Chunk> {
        let mut chunk = Chunk::default();
        let Some(held) = held else {
            if let Source::Run(run, _) = source {
                chunk.entries = run.take(CHUNK_ROWS, CHUNK_BYTES);
            }
            return Ok(chunk);
        };
        let mut is_free = |relation, key: &Bytes| {
            held.take_free(&LockKey::row(relation, key.clone()), LockMode::ForUpdate)
        };
        match source {
            Source::Rows(keys) => {
                let (mut rows, mut bytes) = (0, 0);
                while rows < CHUNK_ROWS
                    && bytes < CHUNK_BYTES
                    && let Some(key) = keys.pop()
                {
                    let before = chunk.entries.len();
                    if !self.has_writers || is_free(self.table, &key) {
                        self.read_again(partition, key, None, &mut chunk)?;
                    } else {
                        chunk.later.push(key);
                    }
                    rows += 1;
                    bytes += chunk.entries[before..]
                        .iter()
                        .map(|(_, entry)| entry.key.len() + entry.value.len())
                        .sum::<usize>();
                }
                chunk.entries.sort_by(|(_, left), (_, right)| left.key.cmp(&right.key));
            }
            Source::Run(run, _) if !self.has_writers => {
                chunk.entries = run.take(CHUNK_ROWS, CHUNK_BYTES)
            }
            Source::Run(run, _) => {
                for (version, entry) in run.take(CHUNK_ROWS, CHUNK_BYTES) {
                    let key = entry.value.slice_ref(stored_key(&entry.value)?);
                    if is_free(self.table, &key) {
                        self.read_again(partition, key, Some((version, entry)), &mut chunk)?;
                    } else {
                        chunk.later.push(key);
                    }
                }
            }
        }
        for (_, entry) in chunk
            .entries
            .extract_if(.., |(_, entry)| entry.unique && !is_free(self.maker.storage, &entry.key))
        {
            chunk.later.push(table_key(&entry.value)?);
        }
        Ok(chunk)
    }

    /// Adds the entries of a locked row as it is now. Of one that was read before, only `known`, if
    /// it has not changed.
    fn read_again(
        &self,
        partition: &OwnedPartition,
        key: Bytes,
        known: Option<(Timestamp, Entry)>,
        chunk: &mut Chunk,
    ) -> Result<()> {
        match (
            self.core.engine.view(partition.shard).get(self.table, &key, Timestamp::MAX, None)?,
            known,
        ) {
            (ReadOutcome::Missing, _) => {}
            (ReadOutcome::Row { version, .. }, Some(known)) if known.0 == version => {
                chunk.entries.push(known)
            }
            (ReadOutcome::Row { version, value }, None) => {
                chunk.entries.extend(
                    self.maker
                        .entries(partition.id, &key, &value)?
                        .into_iter()
                        .map(|entry| (version, entry)),
                );
            }
            // A row with many entries is then read once, and not for each of them.
            (ReadOutcome::Row { .. } | ReadOutcome::Undecided(_), _) => chunk.later.push(key),
        }
        Ok(())
    }

    /// Writes entries as of their rows' versions, so that older snapshots find them too; or answers
    /// a duplicate. Where a later deletion of the same entry hides one (another row had the key),
    /// it is written as of now.
    async fn put(
        &self,
        shard: ShardId,
        entries: Vec<(Timestamp, Entry)>,
        held: Held,
        writing: Writing,
    ) -> Result<Option<WriteOutcome>> {
        let (Some((_, first)), Some((_, last))) = (entries.first(), entries.last()) else {
            return Ok(None);
        };
        let range = ScanRange {
            relation: self.maker.storage,
            lo: &first.key,
            hi: Some(&after(&last.key)),
            reverse: false,
        };
        // Mostly nothing was ever written among these keys.
        let may_meet_others = self.is_unique
            && self.core.engine.view(shard).has_changed(range, Timestamp::MIN, TransactionId(0))?;
        let (mut records, mut unique) = (BTreeMap::<Timestamp, Vec<Change>>::new(), Vec::new());
        let mut before: Option<Entry> = None;
        for (version, entry) in entries {
            if entry.unique {
                let existing =
                    match before.replace(entry.clone()).filter(|before| before.key == entry.key) {
                        Some(before) => Some(before.value),
                        None if may_meet_others => {
                            self.newest(shard, self.maker.storage, &entry.key).await?
                        }
                        None => None,
                    };
                match existing.map(|value| table_key(&value)).transpose()? {
                    Some(existing) if existing == stored_key(&entry.value)? => continue,
                    Some(existing) => {
                        return Ok(Some(WriteOutcome::Duplicate {
                            at: (0, 0),
                            constraint: Some(self.maker.oid),
                            existing,
                        }));
                    }
                    None => {}
                }
            }
            let change = Change {
                relation: self.maker.storage,
                key: entry.key,
                value: Some(entry.value),
                before: None,
            };
            unique.extend(may_meet_others.then(|| change.clone()));
            records.entry(version).or_default().push(change);
        }
        if records.is_empty() {
            return Ok(None);
        }
        let frame: Frame = records
            .into_iter()
            .map(|(at, changes)| (shard, Record::Write { at, changes }))
            .collect();
        // The locks must outlast the write, also if this is dropped.
        let (core, mut hidden) = (Arc::clone(&self.core), Vec::new());
        let written = common::tasks::spawn("index_entries", async move {
            (core.pipeline.submit(Job::plain(frame).buffered()).await, held, writing)
        });
        let (written, held, writing) =
            written.await.map_err(|error| WorkerError::Background(error.to_string()))?;
        written?;
        for change in unique {
            if self.newest(shard, change.relation, &change.key).await?.is_none() {
                hidden.push(change);
            }
        }
        if !hidden.is_empty() {
            let frame = vec![(shard, Record::Write { at: STAMP, changes: hidden })];
            self.core.pipeline.submit(Job::stamped(frame).holding(held, writing)).await?;
        }
        Ok(None)
    }

    async fn newest(
        &self,
        shard: ShardId,
        relation: RelationId,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        loop {
            match self.core.engine.view(shard).get(relation, key, Timestamp::MAX, None)? {
                ReadOutcome::Missing => return Ok(None),
                ReadOutcome::Row { value, .. } => return Ok(Some(value)),
                ReadOutcome::Undecided(transaction) => self.core.resolve(transaction).await?,
            }
        }
    }
}
