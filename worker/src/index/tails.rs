//! The recent entries of each feed, in the order of their keys. [`super::feed_tail`] keeps them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{LogPosition, RelationId, Timestamp};
use parking_lot::Mutex;

use crate::index::entries::{Entry, EntryMaker};
use crate::index::feed_log::LogReader;

/// What an entry costs beside its bytes.
const ENTRY_OVERHEAD: usize = 128;

/// One for each index that was read lately, by its key space.
#[derive(Debug, Default)]
pub(crate) struct Tails(pub(super) Mutex<HashMap<RelationId, Arc<Mutex<Option<Tail>>>>>);

/// The entries that commits have added between a position of the log and that of its reader.
#[derive(Debug)]
pub(super) struct Tail {
    pub(super) log: LogReader,
    /// With the stamp of the catalog state that it was made for.
    pub(super) maker: Option<(u64, Arc<EntryMaker>)>,
    pub(super) entries: Entries,
}

/// Each with its value and its last commit.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub(super) all: BTreeMap<Bytes, (Bytes, Timestamp)>,
    pub(super) bytes: usize,
    /// What was left of them when they were last pruned.
    pruned_bytes: usize,
}

impl Tail {
    pub(super) fn new(from: LogPosition) -> Self {
        Self { log: LogReader::new(from, Timestamp::MIN), maker: None, entries: Entries::default() }
    }
}

impl Entries {
    pub(super) fn add(&mut self, Entry { key, value, .. }: Entry, at: Timestamp) {
        let bytes = key.len() + value.len() + ENTRY_OVERHEAD;
        let (_, last) = self.all.entry(key).or_insert_with(|| {
            self.bytes += bytes;
            (value, at)
        });
        *last = at.max(*last);
    }

    /// Forgets those that are delivered, once there are twice as many as the last time.
    pub(super) fn prune(&mut self, delivered: Timestamp) {
        if self.bytes > 2 * self.pruned_bytes {
            self.all.retain(|_, (_, at)| *at > delivered);
            let sizes = self.all.iter().map(|(key, (value, _))| key.len() + value.len());
            self.bytes = sizes.sum::<usize>() + self.all.len() * ENTRY_OVERHEAD;
            self.pruned_bytes = self.bytes;
        }
    }
}
