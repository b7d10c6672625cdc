//! Builds a new local index over the rows of one partition. Writers that know the index maintain it
//! meanwhile.
//!
//! While the table has had no writer since the run was read, its entries are written as they are:
//! many as whole table files (`files`), and others in chunks of rows. A writer that comes waits for
//! the record that commits one of these. After a writer, each row of a chunk is locked (and its
//! entry, in a unique index) and read again, so the entry follows the newest committed state. Locks
//! are only tried: a row that another transaction has locked is taken later, so that a build never
//! takes part in a deadlock. An entry gets its row's version, which makes the build idempotent.
//!
//! Rows are read again in the order of their entries, which is fast only if they fit the caches. So
//! a long run is given up at the first writer, and its rows are taken in short runs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use common::ids::{RelationId, ShardId, Timestamp, TransactionId};
use futures::{StreamExt, TryStreamExt, stream};
use rpc::locks::LockMode;
use rpc::worker_api::WriteOutcome;
use storage::{Change, Frame, ReadOutcome, Record, ScanRange};
use tokio::task::JoinHandle;

use super::scan::{Built, LOCKED_ATTEMPTS, LOCKED_PAUSE, Scanner, duplicate_in};
use super::sorted_run::{KeyOrder, SortedRun};
use crate::commit::{Job, STAMP};
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker, stored_key, table_key};
use crate::locks::writers::{Watch, Writing};
use crate::locks::{Held, LockKey};
use crate::read::{after, read};
use crate::shapes::file_shape;

/// Entries of a chunk, and their bytes. A writer of one of their rows waits for the chunk.
const CHUNK_ROWS: usize = 2_048;
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// The entries of a chunk that needs no locks.
const UNLOCKED_CHUNK_ROWS: usize = 4_096;
/// Chunks of a run that are on their way: while the log takes one, the next is merged and checked.
/// So a duplicate must show within one chunk, which [`SortedRun::take`] sees to.
const CHUNKS_AT_ONCE: usize = 3;
/// The log is synced in the background after so many chunks, which leaves little for the end.
const CHUNKS_PER_SYNC: usize = 12;

#[derive(Clone)]
pub(super) struct Build {
    pub(super) scanner: Scanner,
    pub(super) maker: Arc<EntryMaker>,
    /// Not so for the index of an open transaction, which has locked the table. Waiting for row
    /// locks could then mean waiting for that transaction itself.
    pub(super) has_writers: bool,
    pub(super) is_unique: bool,
}

/// How the writing of a run has ended.
pub(super) enum RunEnd {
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

impl Build {
    pub(super) async fn run(mut self) -> Result<Built> {
        self.scanner.order = KeyOrder::Within(self.scanner.sources[0].id);
        let (mut spans, mut rows) = (self.scanner.all_spans().await?, 0);
        let mut was_given_up = false;
        while !spans.is_empty() {
            let watch = self.scanner.core.writers.watch(self.scanner.table);
            let is_undisturbed = || !was_given_up && !self.reads_again(&watch);
            let (run, scanned) = self.scanner.scan_run(spans.clone(), is_undisturbed).await?;
            let shape = is_undisturbed().then(|| {
                file_shape(&self.scanner.core.cache.current(), self.maker.storage, scanned.bytes)
            });
            let mut later = BTreeSet::new();
            let end = match shape.flatten() {
                Some(shape) => self.attach_run(run, shape, &watch).await?,
                None => self.write_run(run, scanned.is_long, &watch, &mut later).await?,
            };
            self.scanner.core.refuse_removed(self.scanner.table, Timestamp::MAX)?;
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
                self.scanner.core.resolve(transaction).await?;
            }
            (spans, rows) = (scanned.rest, rows + scanned.rows);
        }
        Ok(Ok(rows))
    }

    /// Whether the rows that were read since a watch began must be read again.
    pub(super) fn reads_again(&self, watch: &Watch) -> bool {
        self.has_writers && watch.has_seen_writers()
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
                let core = Arc::clone(&self.scanner.core);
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
        let core = &self.scanner.core;
        loop {
            let mut held = Held::for_statement(&core.locks, 0);
            let (writing, is_alone) =
                core.writers.enter_to_index(&core.cache, self.scanner.table, held.owner(), watch);
            let build = self.clone();
            let take = move || {
                Ok((build.chunk(&mut source, (!is_alone).then_some(&mut held))?, source, held))
            };
            let (chunk, rest, held) = read(is_alone, take).await?;
            core.refuse_removed(self.scanner.table, Timestamp::MAX)?;
            later.extend(chunk.later);
            let shard = self.scanner.sources[0].shard;
            if let Some(duplicate) = self.put(shard, chunk.entries, held, writing).await? {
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
                    if !self.has_writers || is_free(self.scanner.table, &key) {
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
                    if is_free(self.scanner.table, &key) {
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
        let partition = &self.scanner.sources[0];
        match (
            self.scanner.core.engine.view(partition.shard).get(
                self.scanner.table,
                &key,
                Timestamp::MAX,
                None,
            )?,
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
        let (core, mut hidden) = (Arc::clone(&self.scanner.core), Vec::new());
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
            self.scanner.core.pipeline.submit(Job::stamped(frame).holding(held, writing)).await?;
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
                return Ok(Err(duplicate_in(Some(self.maker.oid), existing)));
            }
        }
        let mut is_new = is_new.into_iter();
        entries.retain(|_| is_new.next() == Some(true));
        Ok(Ok(may_meet_others))
    }

    /// Whether any entry was written in `lo..hi`, which mostly none was.
    pub(super) fn has_entries(&self, shard: ShardId, lo: &[u8], hi: &[u8]) -> Result<bool> {
        let range = ScanRange { relation: self.maker.storage, lo, hi: Some(hi), reverse: false };
        Ok(self.scanner.core.engine.view(shard).has_changed(
            range,
            Timestamp::MIN,
            TransactionId(0),
        )?)
    }

    async fn newest(
        &self,
        shard: ShardId,
        relation: RelationId,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        loop {
            match self.scanner.core.engine.view(shard).get(relation, key, Timestamp::MAX, None)? {
                ReadOutcome::Missing => return Ok(None),
                ReadOutcome::Row { value, .. } => return Ok(Some(value)),
                ReadOutcome::Undecided(transaction) => {
                    self.scanner.core.resolve(transaction).await?
                }
            }
        }
    }
}
