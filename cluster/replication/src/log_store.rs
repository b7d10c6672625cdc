//! One replica's part of the journal.
//!
//! Each entry, and each truncation, is an opaque record ([`Logged`]). The vote and the id of the
//! last purged entry are metadata, under `vote/KEY` and `purged/KEY`. Memory holds the id and the
//! position of every entry, and the newest entries themselves.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::{LogPosition, ShardId};
use common::sqlstate::SqlState;
use futures::{Stream, StreamExt, TryStreamExt};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use storage::{Frame, Record};

use crate::journal::{Journal, put};
use crate::raft::{Entry, LogId, ReplicaKey, Types, Vote, blocking, pack, unpack};

/// Durable entries beyond this many bytes are read from the disk when they are needed.
const CACHE_BYTES: usize = 8 << 20;
/// One read returns no more than this, but for its last entry.
const READ_BYTES: usize = 1 << 20;
/// What an entry takes beside its payload, about.
const ENTRY_OVERHEAD: usize = 96;

#[derive(Debug, Serialize, Deserialize)]
enum Logged {
    Entry(ReplicaKey, Entry),
    /// The entries from that index on are void.
    Truncate(ReplicaKey, u64),
}

#[derive(Debug)]
struct Slot {
    id: LogId,
    /// Its record lies at or after this.
    position: LogPosition,
    bytes: usize,
}

/// The entries after the last purged one.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    slots: VecDeque<Slot>,
    bytes: usize,
    /// The entries of the last slots.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
}

/// The memory that an entry takes, about.
pub(crate) fn size(entry: &Entry) -> usize {
    ENTRY_OVERHEAD
        + if let EntryPayload::Normal(payload) = &entry.payload { payload.0.len() } else { 0 }
}

impl Entries {
    fn push(&mut self, entry: Entry, position: LogPosition) {
        let (index, bytes) = (entry.log_id.index, size(&entry));
        let is_next = self.slots.back().is_none_or(|last| last.id.index + 1 >= index);
        self.truncate(if is_next { index } else { 0 });
        self.slots.push_back(Slot { id: entry.log_id, position, bytes });
        self.cache.push_back(entry);
        (self.bytes, self.cache_bytes) = (self.bytes + bytes, self.cache_bytes + bytes);
    }

    fn truncate(&mut self, from: u64) {
        while let Some(slot) = self.slots.pop_back_if(|slot| slot.id.index >= from) {
            self.bytes -= slot.bytes;
            self.cache_bytes -= self.cache.pop_back().map_or(0, |_| slot.bytes);
        }
    }

    fn purge(&mut self, up_to: u64) {
        while let Some(slot) = self.slots.pop_front_if(|slot| slot.id.index <= up_to) {
            self.bytes -= slot.bytes;
            self.cache_bytes -=
                self.cache.pop_front_if(|entry| entry.log_id == slot.id).map_or(0, |_| slot.bytes);
        }
    }

    /// Shrinks the cache, as far as entries are durable.
    fn evict(&mut self, durable: LogId) {
        while self.cache_bytes > CACHE_BYTES
            && let Some(entry) = self.cache.pop_front_if(|entry| entry.log_id <= durable)
        {
            self.cache_bytes -= size(&entry);
        }
    }

    /// Whether the slots have consecutive indexes, and the cache holds the last of them.
    fn is_contiguous(&self) -> bool {
        let Some(last) = self.slots.back().map(|slot| slot.id) else {
            return self.cache.is_empty();
        };
        self.slot(last.index).is_some_and(|slot| slot.id == last)
            && (self.cache.is_empty()
                || self.cached(last.index).is_some_and(|entry| entry.log_id == last))
    }

    fn slot(&self, index: u64) -> Option<&Slot> {
        self.slots.get(usize::try_from(index.checked_sub(self.slots.front()?.id.index)?).ok()?)
    }

    fn cached(&self, index: u64) -> Option<&Entry> {
        self.cache.get(usize::try_from(index.checked_sub(self.cache.front()?.log_id.index)?).ok()?)
    }
}

/// Reads the entries of all replicas from a journal that was just opened.
pub(crate) async fn replay(journal: &Journal) -> Result<BTreeMap<ReplicaKey, Entries>, Report> {
    let mut all: BTreeMap<ReplicaKey, Entries> = BTreeMap::new();
    let (mut position, end) = (journal.engine().log_start(), journal.engine().log_end());
    while position < end {
        let (records, next) = read_records(journal, position).await?;
        for (position, record) in records {
            match record {
                Logged::Entry(key, entry) => {
                    let (entries, id) = (all.entry(key).or_default(), entry.log_id);
                    entries.push(entry, position);
                    entries.evict(id);
                }
                Logged::Truncate(key, from) => all.entry(key).or_default().truncate(from),
            }
        }
        position = next;
    }
    Ok(all)
}

/// Some records from a position on, each with the position of its frame; and the position after
/// them.
async fn read_records(
    journal: &Journal,
    mut position: LogPosition,
) -> Result<(Vec<(LogPosition, Logged)>, LogPosition), Report> {
    let (engine, mut records) = (Arc::clone(journal.engine()), Vec::new());
    for (next, frame) in blocking(move || engine.read_log(position, READ_BYTES)).await? {
        for (_, record) in frame {
            if let Record::Opaque(bytes) = record {
                records.push((position, unpack(&bytes)?));
            }
        }
        position = next;
    }
    Ok((records, position))
}

#[derive(Debug)]
struct State {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: Entries,
}

/// One replica's log. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    key: ReplicaKey,
    journal: Arc<Journal>,
    state: Arc<Mutex<State>>,
}

impl LogStore {
    /// The log of a replica, with what [`replay`] has found of it.
    pub(crate) fn new(
        journal: Arc<Journal>,
        key: ReplicaKey,
        mut entries: Entries,
    ) -> Result<Self, Report> {
        let (vote, purged): (_, Option<LogId>) =
            (journal.get(&format!("vote/{key}"))?, journal.get(&format!("purged/{key}"))?);
        purged.inspect(|purged| entries.purge(purged.index));
        if entries.slots.front().is_some_and(|first| first.id.index != purged.next_index()) {
            return Err(Report::new(
                SqlState::DATA_CORRUPTED,
                format!("the Raft log of replica {key} lacks its first entries"),
            ));
        }
        let log =
            Self { key, journal, state: Arc::new(Mutex::new(State { vote, purged, entries })) };
        log.hold(&log.state.lock());
        Ok(log)
    }

    /// The records that remove all traces of a replica's log. A replica with the same key begins
    /// empty.
    pub(crate) fn removal(key: ReplicaKey) -> Frame {
        vec![
            opaque(&Logged::Truncate(key, 0)),
            put(&format!("vote/{key}"), None),
            put(&format!("purged/{key}"), None),
        ]
    }

    /// Makes the log continue from an entry that the engine has. The engine is ahead of the log
    /// after its founding, or after a crash that took entries which others had committed; whatever
    /// the log has in their place is from an earlier leader.
    pub(crate) async fn continue_from(&mut self, applied: LogId) -> io::Result<()> {
        let (vote, is_known) = {
            let state = self.state.lock();
            (
                state.vote,
                state.purged >= Some(applied)
                    || state.entries.slot(applied.index).is_some_and(|slot| slot.id == applied),
            )
        };
        if vote.is_none_or(|vote| vote.leader_id < applied.leader_id) {
            self.save_vote(&Vote::new(applied.leader_id.term, applied.leader_id.node_id)).await?;
        }
        if !is_known {
            self.truncate_after(None).await?;
            self.purge(applied).await?;
        }
        Ok(())
    }

    pub(crate) fn purged(&self) -> Option<LogId> {
        self.state.lock().purged
    }

    pub(crate) fn last_id(&self) -> Option<LogId> {
        let state = self.state.lock();
        state.entries.slots.back().map(|slot| slot.id).or(state.purged)
    }

    /// The index up to which entries must be purged so that the rest have `bytes` at most, and none
    /// lies before `position`.
    pub(crate) fn excess(&self, bytes: usize, position: LogPosition) -> Option<u64> {
        let entries = &self.state.lock().entries;
        let mut left = entries.bytes;
        let is_excess = |slot: &&Slot| {
            let is_excess = left > bytes || slot.position < position;
            left -= slot.bytes;
            is_excess
        };
        entries.slots.iter().take_while(is_excess).last().map(|slot| slot.id.index)
    }

    /// The size of the entries after an index.
    pub(crate) fn bytes_after(&self, index: u64) -> usize {
        let entries = &self.state.lock().entries;
        let later = entries.slots.iter().rev().take_while(|slot| slot.id.index > index);
        later.map(|slot| slot.bytes).sum()
    }

    fn hold(&self, state: &State) {
        self.journal
            .hold(&self.key.to_string(), state.entries.slots.front().map(|first| first.position));
    }

    /// The first entries of a range: at least one, if the log has the range's first.
    async fn read(&self, range: Range<u64>) -> Result<Vec<Entry>, Report> {
        let (mut position, wanted) = {
            let entries = &self.state.lock().entries;
            let mut bytes = 0;
            let fits = |slot: &&Slot| {
                bytes += slot.bytes;
                bytes - slot.bytes < READ_BYTES
            };
            let wanted: Vec<LogId> = range
                .clone()
                .map_while(|index| entries.slot(index))
                .take_while(fits)
                .map(|slot| slot.id)
                .collect();
            match entries.slot(range.start).filter(|_| entries.cached(range.start).is_none()) {
                Some(first) => (
                    first.position,
                    wanted
                        .into_iter()
                        .take_while(|id| entries.cached(id.index).is_none())
                        .collect::<Vec<_>>(),
                ),
                None => {
                    return Ok(wanted
                        .iter()
                        .filter_map(|id| entries.cached(id.index).cloned())
                        .collect());
                }
            }
        };
        let mut found = Vec::new();
        while found.len() < wanted.len() && position < self.journal.engine().log_end() {
            let (records, next) = read_records(&self.journal, position).await?;
            for (_, record) in records {
                match record {
                    Logged::Entry(key, entry)
                        if key == self.key && wanted.get(found.len()) == Some(&entry.log_id) =>
                    {
                        found.push(entry)
                    }
                    Logged::Entry(..) | Logged::Truncate(..) => {}
                }
            }
            position = next;
        }
        Ok(found)
    }

    /// The part of a range that the log has.
    fn within(&self, range: &impl RangeBounds<u64>) -> Range<u64> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let first = self.state.lock().purged.next_index();
        start.max(first)..end.min(self.last_id().next_index())
    }

    /// The entries of a range, read a part at a time.
    pub(crate) fn stream(
        &self,
        range: Range<u64>,
    ) -> impl Stream<Item = io::Result<Entry>> + Send + use<> {
        let parts = futures::stream::try_unfold((self.clone(), range), |(log, range)| async move {
            let entries = if range.is_empty() {
                Vec::new()
            } else {
                log.read(range.clone()).await.map_err(io::Error::other)?
            };
            let rest = range.start + entries.len() as u64..range.end;
            Ok::<_, io::Error>(
                (!entries.is_empty())
                    .then(|| (futures::stream::iter(entries).map(Ok), (log, rest))),
            )
        });
        parts.try_flatten().boxed()
    }

    /// Completes consecutive entries of [`RaftLogReader::entries_stream`], a part at a time.
    pub(crate) fn with_frames<T: Send>(
        &self,
        entries: Vec<(Entry, T)>,
    ) -> impl Stream<Item = io::Result<(Entry, T)>> + Send + use<T> {
        let first = entries.first().map_or(0, |(entry, _)| entry.log_id.index);
        let whole = self.stream(first..first + entries.len() as u64).map(Some);
        let whole = whole.chain(futures::stream::repeat_with(|| None));
        futures::stream::iter(entries).zip(whole).map(|((wanted, beside), found)| {
            let found = found.transpose()?.filter(|found| found.log_id == wanted.log_id);
            let lost = || io::Error::other(format!("the log lacks entry {}", wanted.log_id));
            Ok((found.ok_or_else(lost)?, beside))
        })
    }
}

fn opaque(record: &Logged) -> (ShardId, Record) {
    (
        ShardId(0),
        Record::Opaque(rmp_serde::to_vec(record).expect("plain data always serialises").into()),
    )
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.stream(self.within(&range)).try_collect().await
    }

    /// Raft collects these entries for the state machine, however many bytes they have. So they
    /// come without their frames, and the state machine reads those as it goes.
    async fn entries_stream<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = io::Result<Entry>> + Send {
        self.stream(self.within(&range)).map_ok(|mut entry| {
            if let EntryPayload::Normal(frame) = &mut entry.payload {
                frame.0 = Bytes::new();
            }
            entry
        })
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end).await.map_err(io::Error::other)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state.lock().vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_purged_log_id = self.state.lock().purged;
        Ok(LogState { last_purged_log_id, last_log_id: self.last_id() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let before = self.state.lock().vote.replace(*vote);
        self.journal.assert_invariant(
            before.is_none_or(|before| before.leader_id.term <= vote.leader_id.term),
            "the term of a replica's vote only rises",
        );
        let frame = vec![put(&format!("vote/{}", self.key), Some(pack(vote)))];
        if before.is_some_and(|before| before.leader_id == vote.leader_id) {
            // The vote is durable, and that its candidate has won may be forgotten. Not waiting
            // saves an election two syncs in a row.
            self.journal.enqueue(self.journal.admit(frame).await, Box::new(drop));
            return Ok(());
        }
        self.journal.write(frame).await.map_err(io::Error::other)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = Vec::from_iter(entries);
        let frame: Frame =
            entries.iter().map(|entry| opaque(&Logged::Entry(self.key, entry.clone()))).collect();
        let frame = self.journal.admit(frame).await;
        let last = entries.last().map(|entry| entry.log_id);
        let mut state = self.state.lock();
        let position = if state.entries.slots.is_empty() {
            self.journal.hold_end(&self.key.to_string())
        } else {
            self.journal.engine().log_end()
        };
        for entry in entries {
            state.entries.push(entry, position);
        }
        self.journal.assert_invariant(state.entries.is_contiguous(), "a Raft log has no gaps");
        drop(state);
        let state = Arc::clone(&self.state);
        let done = move |written: Result<(), Report>| {
            last.filter(|_| written.is_ok()).inspect(|last| state.lock().entries.evict(*last));
            callback.io_completed(written.map_err(io::Error::other));
        };
        self.journal.enqueue(frame, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.state.lock().entries.truncate(last.next_index());
        self.journal
            .write(vec![opaque(&Logged::Truncate(self.key, last.next_index()))])
            .await
            .map_err(io::Error::other)
    }

    async fn purge(&mut self, up_to: LogId) -> io::Result<()> {
        let frame = vec![put(&format!("purged/{}", self.key), Some(pack(&up_to)))];
        let frame = self.journal.admit(frame).await;
        let mut state = self.state.lock();
        self.journal.assert_invariant(
            state.purged <= Some(up_to),
            "the purged prefix of a Raft log only grows",
        );
        state.purged = Some(up_to);
        state.entries.purge(up_to.index);
        drop(state);
        // Raft does not wait for this; the journal lets go of the entries once it is durable.
        let log = self.clone();
        let done = move |written: Result<(), Report>| {
            let state = log.state.lock();
            if written.is_ok() && state.purged == Some(up_to) {
                log.hold(&state);
            }
        };
        self.journal.enqueue(frame, Box::new(done));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
