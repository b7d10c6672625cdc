//! Builds a new index over the rows that are there: a local one, or a synchronous global one that
//! lies in this group with all of its table. Writers that know the index maintain it meanwhile.
//!
//! Many rows are read without locks (`scan`), and their entries are sorted (`sorted_run`): written
//! in order, the table files of one run need no merge.
//!
//! While the table has had no writer since the run was read, its entries are written as they are:
//! many of a local index as whole table files (`files`), and others in chunks of rows. A writer
//! that comes waits for the record that commits one of these. After a writer, each row of a chunk
//! is locked (and its entry, in a unique index) and read again, so the entry follows the newest
//! committed state. Locks are only tried: a row that another transaction has locked is taken later,
//! so that a build never takes part in a deadlock. An entry gets its row's version, which makes the
//! build idempotent.
//!
//! Rows are read again in the order of their entries, which is fast only if they fit the caches. So
//! a long run is given up at the first writer, and its rows are taken in short runs.
//!
//! The index has the rows as they are when it is complete, and as they are later. A snapshot from
//! before that may see older versions of rows that the index never had: as in PostgreSQL, such a
//! snapshot must not be read through it.

mod files;
mod global;
mod scan;
mod sorted_run;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::IndexScope;
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, Oid, RelationId, ShardId, Timestamp, TransactionId};
use futures::{StreamExt, TryStreamExt, stream};
use rpc::locks::LockMode;
use rpc::worker_api::WriteOutcome;
use storage::{Change, Frame, ReadOutcome, Record, ScanRange};
use tokio::task::JoinHandle;

use self::sorted_run::SortedRun;
use crate::commit::{Job, STAMP};
use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker, stored_key, table_key, with_pending_columns};
use crate::locks::writers::{Watch, Writing};
use crate::locks::{Held, LockKey};
use crate::read::{after, read};
use crate::shapes::file_shape;

/// How long transactions from before the index may take to end.
pub(crate) const OLD_WRITERS_LIMIT: Duration = Duration::from_secs(600);
/// Between attempts at a row that is locked, and how many there are: ten minutes.
const LOCKED_PAUSE: Duration = Duration::from_millis(20);
const LOCKED_ATTEMPTS: u32 = 30_000;
/// Entries of a chunk, and their bytes. A writer of one of their rows waits for the chunk.
const CHUNK_ROWS: usize = 2_048;
const CHUNK_BYTES: usize = 1 << 20;
/// The entries of a chunk that needs no locks.
const UNLOCKED_CHUNK_ROWS: usize = 4_096;
/// Chunks of a run that are on their way: while the log takes one, the next is merged and checked.
/// So a duplicate must show within one chunk, which [`SortedRun::take`] sees to.
const CHUNKS_AT_ONCE: usize = 3;
/// The log is synced in the background after so many chunks, which leaves little for the end.
const CHUNKS_PER_SYNC: usize = 12;
/// So many partitions are built at once, or more if their spans leave cores idle: one is read while
/// the entries of another are written. Each has a table file in memory.
const PARTITIONS_AT_ONCE: RangeInclusive<usize> = 2..=8;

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
    /// For a global index: the state whose partitions its entries go to.
    global: Option<Arc<CatalogState>>,
    /// The partitions whose entries are sorted together, in order: for a local index, one.
    sources: Arc<[OwnedPartition]>,
    /// Into how many spans their keys are divided. A power of two.
    spans: usize,
}

/// How the writing of a run has ended.
enum RunEnd {
    Written,
    Duplicate(WriteOutcome),
    /// Only some of its entries are written.
    GivenUp,
}

/// What a chunk is made of.
enum Source {
    /// Entries of a run, with the versions of their rows.
    Run(Vec<(Timestamp, Entry)>),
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
        let global = (index.scope != IndexScope::Local).then(|| Arc::clone(&state));
        let is_here = |relation| {
            state
                .routes(relation)
                .is_some_and(|(map, _)| map.partitions.iter().all(|it| it.group == self.id))
        };
        if global.is_some() && !(is_here(table.storage) && is_here(index.storage)) {
            return Err(WorkerError::StaleMap);
        }
        let has_writers = state.creator_of(index.storage).is_none();
        if has_writers {
            self.writers
                .wait_for_version(table.storage, state.version(), OLD_WRITERS_LIMIT)
                .await?;
        }
        let maker =
            Arc::new(EntryMaker::new(&with_pending_columns(&state, &table, &index), &index)?);
        let (sources, threads) = (self.owned(&state, table.storage), common::tasks::threads());
        let together = if global.is_some() { sources.len() } else { 1 };
        let at_once = (threads / scan::SPANS_MIN)
            .clamp(*PARTITIONS_AT_ONCE.start(), *PARTITIONS_AT_ONCE.end())
            .min(sources.len() / together.max(1))
            .max(1);
        let build = Build {
            core: Arc::clone(self),
            maker,
            table: table.storage,
            has_writers,
            is_unique: index.unique,
            global,
            sources: sources.into(),
            spans: (threads / at_once).next_power_of_two().max(scan::SPANS_MIN),
        };
        let builds: Vec<_> = build
            .sources
            .chunks(together)
            .map(|sources| Build { sources: sources.into(), ..build.clone() })
            .collect();
        let partitions = stream::iter(builds).map(Build::run);
        let (mut partitions, mut rows) = (partitions.buffer_unordered(at_once), 0);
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
    async fn run(self) -> Result<Built> {
        let build = self.clone();
        let (mut spans, mut rows) = (read(false, move || build.divide()).await?, 0);
        let mut was_given_up = false;
        while !spans.is_empty() {
            let watch = self.core.writers.watch(self.table);
            let is_undisturbed = || !was_given_up && !self.reads_again(&watch);
            let (run, scanned) = self.scan_run(spans.clone(), is_undisturbed).await?;
            let shape = (self.global.is_none() && is_undisturbed())
                .then(|| file_shape(&self.core.cache.current(), self.maker.storage, scanned.bytes));
            let mut later = BTreeSet::new();
            let end = match shape.flatten() {
                Some(shape) => self.attach_run(run, shape, &watch).await?,
                None => self.write_run(run, scanned.is_long, &watch, &mut later).await?,
            };
            self.core.refuse_removed(self.table, Timestamp::MAX)?;
            match end {
                RunEnd::Written => {}
                RunEnd::Duplicate(duplicate) => return Ok(Err(duplicate)),
                RunEnd::GivenUp => {
                    was_given_up = true;
                    continue;
                }
            }
            if let Some(duplicate) = self.locked_rows(later).await? {
                return Ok(Err(duplicate));
            }
            for transaction in scanned.undecided {
                self.core.resolve(transaction).await?;
            }
            (spans, rows) = (scanned.rest, rows + scanned.rows);
        }
        Ok(Ok(rows))
    }

    /// Whether the rows that were read since a watch began must be read again.
    fn reads_again(&self, watch: &Watch) -> bool {
        self.has_writers && watch.has_seen_writers()
    }

    /// The partition of a row.
    fn source_of(&self, key: &[u8]) -> &OwnedPartition {
        &self.sources[self.sources[1..].partition_point(|partition| *partition.range.lo <= *key)]
    }

    async fn locked_rows(&self, mut later: BTreeSet<Bytes>) -> Result<Option<WriteOutcome>> {
        for _ in 0..LOCKED_ATTEMPTS {
            if later.is_empty() {
                return Ok(None);
            }
            tokio::time::sleep(LOCKED_PAUSE).await;
            let keys = std::mem::take(&mut later).into_iter().collect();
            if let Some(duplicate) = self.write(Source::Rows(keys), None, &mut later).await? {
                return Ok(Some(duplicate));
            }
        }
        Err(WorkerError::LockTimeout)
    }

    /// Writes a run in chunks. Its rows were read after the watch began.
    async fn write_run(
        &self,
        run: SortedRun,
        is_long: bool,
        watch: &Watch,
        later: &mut BTreeSet<Bytes>,
    ) -> Result<RunEnd> {
        let is_given_up = &AtomicBool::new(false);
        let merge = |mut run: SortedRun| async move {
            if is_long && self.reads_again(watch) {
                is_given_up.store(true, Ordering::Relaxed);
                return Ok(None);
            }
            let rows = if watch.has_seen_writers() { CHUNK_ROWS } else { UNLOCKED_CHUNK_ROWS };
            let (entries, rest) =
                read(false, move || Ok((run.take(rows, CHUNK_BYTES)?.entries(), run))).await?;
            Ok((!entries.is_empty()).then_some((entries, rest)))
        };
        let write = |entries| async move {
            let mut locked = BTreeSet::new();
            let duplicate = self.write(Source::Run(entries), Some(watch), &mut locked).await?;
            Ok::<_, WorkerError>((duplicate, locked))
        };
        let chunks = stream::try_unfold(run, merge).map_ok(write);
        let mut chunks = chunks.try_buffered(CHUNKS_AT_ONCE).boxed();
        let (mut unsynced, mut syncing) = (0, None);
        while let Some((duplicate, locked)) = chunks.try_next().await? {
            if let Some(duplicate) = duplicate {
                return Ok(RunEnd::Duplicate(duplicate));
            }
            later.extend(locked);
            unsynced += 1;
            if unsynced >= CHUNKS_PER_SYNC && syncing.as_ref().is_none_or(JoinHandle::is_finished) {
                // After a failure the last sync fails too.
                let core = Arc::clone(&self.core);
                let sync = async move { _ = core.pipeline.sync().await };
                (unsynced, syncing) = (0, Some(common::tasks::spawn("index_sync", sync)));
            }
        }
        Ok(if is_given_up.load(Ordering::Relaxed) { RunEnd::GivenUp } else { RunEnd::Written })
    }

    /// Writes all entries of a source, chunk by chunk. Where a lock is taken, the row's key is
    /// added to `later`.
    async fn write(
        &self,
        mut source: Source,
        watch: Option<&Watch>,
        later: &mut BTreeSet<Bytes>,
    ) -> Result<Option<WriteOutcome>> {
        let core = &self.core;
        loop {
            let mut held = Held::for_statement(&core.locks, 0);
            let (writing, is_alone) =
                core.writers.enter_to_index(&core.cache, self.table, held.owner(), watch);
            let build = self.clone();
            let take = move || {
                Ok((build.chunk(&mut source, (!is_alone).then_some(&mut held))?, source, held))
            };
            let (chunk, rest, held) = read(is_alone, take).await?;
            core.refuse_removed(self.table, Timestamp::MAX)?;
            later.extend(chunk.later);
            let duplicate = match &self.global {
                Some(state) => self.put_global(state, chunk.entries, held, writing).await?,
                None => self.put(self.sources[0].shard, chunk.entries, held, writing).await?,
            };
            if let Some(duplicate) = duplicate {
                return Ok(Some(duplicate));
            }
            source = match rest {
                Source::Run(_) => return Ok(None),
                Source::Rows(keys) if keys.is_empty() => return Ok(None),
                rest @ Source::Rows(_) => rest,
            };
        }
    }

    /// Takes a chunk of a source, in the order of its keys. Without `held`, nobody can be in the
    /// way. Blocks.
    fn chunk(&self, source: &mut Source, held: Option<&mut Held>) -> Result<Chunk> {
        let mut chunk = Chunk::default();
        let Some(held) = held else {
            if let Source::Run(entries) = source {
                chunk.entries = std::mem::take(entries);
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
                        self.read_again(key, None, &mut chunk)?;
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
            Source::Run(entries) if !self.has_writers => chunk.entries = std::mem::take(entries),
            Source::Run(entries) => {
                for (version, entry) in std::mem::take(entries) {
                    let key = entry.value.slice_ref(stored_key(&entry.value)?);
                    if is_free(self.table, &key) {
                        self.read_again(key, Some((version, entry)), &mut chunk)?;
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
        key: Bytes,
        known: Option<(Timestamp, Entry)>,
        chunk: &mut Chunk,
    ) -> Result<()> {
        let partition = self.source_of(&key);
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
        mut entries: Vec<(Timestamp, Entry)>,
        held: Held,
        writing: Writing,
    ) -> Result<Option<WriteOutcome>> {
        let may_meet_others = match self.check_unique(shard, &mut entries).await? {
            Ok(may) => may,
            Err(duplicate) => return Ok(Some(duplicate)),
        };
        if entries.is_empty() {
            return Ok(None);
        }
        let change = |(_, Entry { key, value, .. })| Change {
            relation: self.maker.storage,
            key,
            value: Some(value),
            before: None,
        };
        let unique: Vec<_> =
            entries.iter().take_while(|_| may_meet_others).cloned().map(change).collect();
        // A record for each run of one version keeps the entries in the order of their keys.
        let runs = entries.chunk_by(|one, other| one.0 == other.0).map(|run| (run[0].0, run.len()));
        let (runs, mut changes): (Vec<_>, _) = (runs.collect(), entries.into_iter().map(change));
        let record =
            |(at, count)| Record::Write { at, changes: changes.by_ref().take(count).collect() };
        let frame: Frame = runs.into_iter().map(record).map(|record| (shard, record)).collect();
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

    /// Finds a duplicate among sorted entries and those of a shard, and leaves out those that are
    /// there already. Otherwise returns whether the shard has had any among their keys.
    async fn check_unique(
        &self,
        shard: ShardId,
        entries: &mut Vec<(Timestamp, Entry)>,
    ) -> Result<std::result::Result<bool, WriteOutcome>> {
        let (Some((_, first)), Some((_, last)), true) =
            (entries.first(), entries.last(), self.is_unique)
        else {
            return Ok(Ok(false));
        };
        let may_meet_others = self.has_entries(shard, &first.key, &after(&last.key))?;
        let mut is_new = Vec::with_capacity(entries.len());
        for (at, (_, entry)) in entries.iter().enumerate() {
            let existing = match entries[..at].last().filter(|(_, before)| before.key == entry.key)
            {
                _ if !entry.unique => None,
                Some((_, before)) => Some(before.value.clone()),
                None if may_meet_others => {
                    self.newest(shard, self.maker.storage, &entry.key).await?
                }
                None => None,
            };
            is_new.push(existing.is_none());
            if let Some(existing) = existing.map(|value| table_key(&value)).transpose()?
                && existing != stored_key(&entry.value)?
            {
                return Ok(Err(self.duplicate_of(existing)));
            }
        }
        let mut is_new = is_new.into_iter();
        entries.retain(|_| is_new.next() == Some(true));
        Ok(Ok(may_meet_others))
    }

    /// Whether any entry was written in `lo..hi`, which mostly none was.
    fn has_entries(&self, shard: ShardId, lo: &[u8], hi: &[u8]) -> Result<bool> {
        let range = ScanRange { relation: self.maker.storage, lo, hi: Some(hi), reverse: false };
        Ok(self.core.engine.view(shard).has_changed(range, Timestamp::MIN, TransactionId(0))?)
    }

    /// The outcome of a build that has found another row with the entry of the `existing` one.
    fn duplicate_of(&self, existing: Bytes) -> WriteOutcome {
        let constraint = Some(self.maker.oid);
        WriteOutcome::Duplicate { at: (0, 0), constraint, existing, is_contested: false }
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
