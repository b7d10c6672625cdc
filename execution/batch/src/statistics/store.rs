//! The tables that a coordinator has statistics of, within a limit of memory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use catalog::client::CatalogCache;
use catalog::objects::Table;
use common::clock::Clock;
use common::ids::Oid;
use parking_lot::RwLock;
use rpc::directory::WorkerDirectory;
use rpc::statistics::Analyses;
use tokio::sync::Semaphore;

use super::Tracked;

/// Beyond this memory, the tables that were used longest ago lose their samples and then the rest,
/// until a quarter is free.
const BYTES_MAX: usize = 64 << 20;
const TRIMMED_BYTES: usize = BYTES_MAX / 4 * 3;
/// What a table counts for without any statistics.
const ENTRY_BYTES: usize = 2 << 10;
/// Definitions of one table: the committed one, and those of transactions that alter it or began
/// before it was altered.
const DEFINITIONS_MAX: usize = 3;
/// Samples that are taken at once.
pub(super) const SAMPLINGS_MAX: usize = 4;

/// What the background work reads through. It is not a statement's, whose catalog gets old and
/// whose calls may be measured.
pub(super) struct Source {
    pub(super) catalog: Arc<CatalogCache>,
    pub(super) directory: Arc<dyn WorkerDirectory>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) samplings: Semaphore,
}

#[derive(Default)]
struct Entry {
    /// The newest last.
    definitions: Vec<Arc<Tracked>>,
    analyses: Analyses,
}

impl Entry {
    fn find(&self, table: &Arc<Table>) -> Option<Arc<Tracked>> {
        self.definitions.iter().rev().find(|known| known.describes(table)).cloned()
    }
}

/// Its lock is taken before that of a [`Tracked`].
#[derive(Default)]
pub(super) struct Store {
    pub(super) source: OnceLock<Source>,
    tables: RwLock<BTreeMap<Oid, Entry>>,
    /// An upper bound: what is freed is only subtracted by [`Self::trim`].
    bytes: AtomicUsize,
}

impl Store {
    pub(super) fn find(&self, table: &Arc<Table>) -> Option<Arc<Tracked>> {
        self.tables.read().get(&table.oid)?.find(table)
    }

    pub(super) fn track(self: &Arc<Self>, table: &Arc<Table>) -> Arc<Tracked> {
        if let Some(known) = self.find(table) {
            return known;
        }
        self.grow(ENTRY_BYTES);
        let mut tables = self.tables.write();
        let entry = tables.entry(table.oid).or_default();
        if let Some(known) = entry.find(table) {
            return known;
        }
        let inherited = entry
            .definitions
            .iter()
            .rev()
            .filter(|old| old.table.storage == table.storage)
            .find_map(|old| Some(old.current()?.altered(&old.table, table)));
        if entry.definitions.len() >= DEFINITIONS_MAX {
            entry.definitions.remove(0).evict();
        }
        let tracked = Tracked::new(Arc::downgrade(self), table, inherited);
        entry.definitions.push(Arc::clone(&tracked));
        tracked
    }

    pub(super) fn forget(&self, table: Oid) {
        let entry = self.tables.write().remove(&table).unwrap_or_default();
        entry.definitions.iter().for_each(|tracked| tracked.evict());
    }

    pub(super) fn count_analysis(&self, table: Oid, analysis: Analyses) {
        if let Some(entry) = self.tables.write().get_mut(&table) {
            entry.analyses += analysis;
        }
    }

    pub(super) fn analyses(&self) -> Vec<(Oid, Analyses)> {
        self.tables.read().iter().map(|(table, entry)| (*table, entry.analyses)).collect()
    }

    pub(super) fn reset_analyses(&self, is_meant: impl Fn(Oid) -> bool) {
        for (_, entry) in self.tables.write().iter_mut().filter(|(table, _)| is_meant(**table)) {
            entry.analyses = Analyses::default();
        }
    }

    /// Accounts for more memory.
    pub(super) fn grow(&self, bytes: usize) {
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > BYTES_MAX {
            self.trim();
        }
    }

    fn trim(&self) {
        let size = |tracked: &Arc<Tracked>| {
            ENTRY_BYTES + tracked.current().map_or(0, |statistics| statistics.bytes())
        };
        let state = self.source.get().map(|source| source.catalog.current());
        let is_stored = |tracked: &Arc<Tracked>| {
            state.as_ref().is_none_or(|state| state.partition_map(tracked.table.storage).is_some())
        };
        let all: Vec<_> =
            self.tables.read().values().flat_map(|entry| entry.definitions.clone()).collect();
        let (mut kept, dropped): (Vec<_>, Vec<_>) = all.into_iter().partition(is_stored);
        dropped.iter().for_each(|tracked| tracked.evict());
        kept.sort_by_cached_key(|tracked| tracked.last_use());
        let mut bytes: usize = kept.iter().map(size).sum();
        for tracked in &kept {
            if bytes > TRIMMED_BYTES {
                bytes = bytes.saturating_sub(tracked.drop_sample());
            }
        }
        for tracked in &kept {
            if bytes > TRIMMED_BYTES {
                bytes = bytes.saturating_sub(size(tracked));
                tracked.evict();
            }
        }
        self.tables.write().retain(|_, entry| {
            entry.definitions.retain(|tracked| !tracked.is_evicted());
            !entry.definitions.is_empty()
        });
        self.bytes.store(bytes, Ordering::Relaxed);
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
