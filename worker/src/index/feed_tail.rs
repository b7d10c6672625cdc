//! Asynchronous indexes, at the owner of the rows: the entries that a feed may not have delivered.
//!
//! A reader asks each group of the table for these, and then reads the index. An entry that it does
//! not get here was durable in the index before it asked. It checks every row that an entry leads
//! to, so entries that are gone, undecided or too new do no harm.
//!
//! The tail follows the log by itself, when readers ask. So it also works while the feed stands
//! still, until it is larger than [`TAIL_BYTES_MAX`]. The reader then waits for the index, or reads
//! the table.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, LogPosition, RelationId, Timestamp};
use rpc::reads::Span;
use storage::Change;

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker};
use crate::index::feed_source::READ_BYTES;
use crate::index::tails::Tail;
use crate::read::read;

/// The memory of one tail, and the log that it follows in one call.
const TAIL_BYTES_MAX: usize = 32 << 20;
/// So much of the log is read on the runtime's thread.
const INLINE_BYTES: u64 = 64 << 10;
/// The entries of one answer.
const FOUND_MAX: usize = 8_192;

type Found = Option<Vec<(Bytes, Bytes)>>;

impl Core {
    /// See [`rpc::maintenance_api::MaintenanceRequest::Undelivered`].
    pub(crate) async fn undelivered(
        self: &Arc<Self>,
        version: CatalogVersion,
        storage: RelationId,
        at: Timestamp,
        spans: Vec<Span>,
    ) -> Result<Found> {
        self.await_version(version).await?;
        self.pipeline.settle(at).await;
        self.pipeline.confirm().await?;
        self.refuse_in_doubt(storage, at)?;
        // A rebuild leaves out the changes before its snapshot.
        let saved = self.feeds.get(storage).filter(|saved| saved.built && saved.snapshot <= at);
        let Some(saved) = saved else { return Ok(None) };
        let reached = self.feeds.reached(storage);
        let from = reached.map_or(saved.position, |it| it.position.max(saved.position));
        let delivered = reached.map_or(Timestamp::MIN, |it| it.sent);
        let shared = Arc::clone(self.tails.0.lock().entry(storage).or_default());
        let (core, end) = (Arc::clone(self), self.engine.log_end());
        let known = shared.try_lock().map(|tail| tail.as_ref().map(|tail| tail.log.position()));
        let behind = known.map(|known| end.0.saturating_sub(known.unwrap_or(from).max(from).0));
        let found = read(behind.is_some_and(|bytes| bytes <= INLINE_BYTES), move || {
            let mut slot = shared.lock();
            let kept = slot.take().filter(|tail| tail.log.position() >= from);
            let mut tail = kept.unwrap_or_else(|| Tail::new(from));
            tail.entries.prune(delivered);
            let found = core.search(&mut tail, storage, (at, end), &spans);
            *slot = found.as_ref().is_ok_and(|(is_whole, _)| *is_whole).then_some(tail);
            Ok(found.ok().and_then(|(_, found)| found))
        });
        let found = found.await?;
        self.pass_gates(|gate| gate.is_complete).await?;
        let state = self.cache.current();
        let has_left = |table: RelationId| {
            state.partition_map(table).is_none_or(|map| map.has_moved_since(version))
        };
        let is_outdated = state.last_switch().0 > version
            && state.table_of_storage(storage).is_none_or(|table| has_left(table.storage));
        Ok(found.filter(|_| !is_outdated))
    }

    /// Also answers whether the tail still has all entries up to its position.
    fn search(
        &self,
        tail: &mut Tail,
        storage: RelationId,
        (at, end): (Timestamp, LogPosition),
        spans: &[Span],
    ) -> Result<(bool, Found)> {
        let state = self.cache.current();
        let Some(table) = state.table_of_storage(storage) else { return Ok((false, None)) };
        let maker = maker_of(tail, &state, storage)?;
        if end.0.saturating_sub(tail.log.position().0) > TAIL_BYTES_MAX as u64 {
            return Ok((false, None));
        }
        while tail.log.position() < end {
            if tail.entries.bytes > TAIL_BYTES_MAX {
                return Ok((true, None));
            }
            let frames = self.engine.read_log(tail.log.position(), READ_BYTES)?;
            let mut add = |at, change: &Change| {
                added(&maker, change)?.into_iter().for_each(|entry| tail.entries.add(entry, at));
                Ok(())
            };
            if frames.is_empty() || !tail.log.take(table.storage, frames, &mut add)?.is_empty() {
                return Ok((false, None));
            }
        }
        let Some(undecided) = tail.log.prepared_changes(at) else { return Ok((true, None)) };
        let mut found = Vec::new();
        for change in undecided {
            let is_read = |entry: &Entry| spans.iter().any(|span| span.contains(&entry.key));
            found.extend(added(&maker, change)?.filter(is_read).map(|it| (it.key, it.value)));
        }
        for span in spans {
            let after = (Bound::Included(&span.lo[..]), Bound::Unbounded);
            let own = tail.entries.all.range::<[u8], _>(after);
            let own = own.take_while(|(key, _)| span.contains(key)).take(FOUND_MAX + 1);
            found.extend(own.map(|(key, (value, _))| (key.clone(), value.clone())));
            if found.len() > FOUND_MAX {
                return Ok((true, None));
            }
        }
        Ok((true, Some(found)))
    }
}

fn maker_of(tail: &mut Tail, state: &CatalogState, storage: RelationId) -> Result<Arc<EntryMaker>> {
    if let Some((_, maker)) = tail.maker.as_ref().filter(|(stamp, _)| *stamp == state.stamp()) {
        return Ok(Arc::clone(maker));
    }
    let table = state.table_of_storage(storage).ok_or(WorkerError::StaleMap)?;
    let index = state.indexes_of(&table).find(|index| index.storage == storage);
    let maker = Arc::new(EntryMaker::new(&table, index.ok_or(WorkerError::StaleMap)?)?);
    tail.maker = Some((state.stamp(), Arc::clone(&maker)));
    Ok(maker)
}

/// The entry that a change gives its row, unless the row had it.
fn added(maker: &EntryMaker, change: &Change) -> Result<Option<Entry>> {
    let Some(row) = &change.value else { return Ok(None) };
    if let Some(before) = &change.before
        && maker.reads_the_same(before, row)?
    {
        return Ok(None);
    }
    maker.fed_entry(&change.key, row)
}
