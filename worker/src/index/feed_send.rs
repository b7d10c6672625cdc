//! Sends entries' changes to the workers that own them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::PartitionMap;
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, GroupId, Oid, RelationId, Timestamp};
use partition::bounds::Bounds;
use rpc::worker_api::{IndexFeedChange, IndexFeedRequest, PartitionRef};
use storage::Change;

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{Entry, EntryMaker};
use crate::index::feed_target::SOURCE_SHARD;

/// Changes of one message.
const MESSAGE_CHANGES: usize = 4_096;
/// Bytes of one message, roughly.
const MESSAGE_BYTES: usize = 1 << 20;
/// How often a message is sent again because the receiver has another watermark.
const ATTEMPTS: u32 = 4;
/// How long an answer is waited for while the log grows beyond what a feed may hold.
const ANSWER_PATIENCE: Duration = Duration::from_secs(10);
/// The same for the end of a rebuild, for which the owner reads all its entries.
const REBUILD_PATIENCE: Duration = Duration::from_secs(600);

/// The index and its table at one catalog version.
pub(crate) struct Target {
    /// The key space of the rows.
    pub(crate) table: RelationId,
    maker: EntryMaker,
    map: Arc<PartitionMap>,
    bounds: Arc<Bounds>,
}

/// One owner of entries.
#[derive(Debug)]
struct Receiver {
    watermark: Timestamp,
    changes: Vec<IndexFeedChange>,
}

/// The owners of one index's entries, and what is to be sent to them.
#[derive(Debug)]
pub(crate) struct Sender {
    core: Arc<Core>,
    index: Oid,
    storage: RelationId,
    /// The version whose map gave the receivers.
    opened: CatalogVersion,
    receivers: BTreeMap<GroupId, Receiver>,
}

impl Sender {
    pub(crate) fn new(core: Arc<Core>, index: Oid, storage: RelationId) -> Self {
        Self { core, index, storage, opened: CatalogVersion(0), receivers: BTreeMap::new() }
    }

    /// The index as the catalog has it.
    pub(crate) fn target(&self, state: &CatalogState) -> Result<Target> {
        let unknown = || WorkerError::UnknownIndex(self.index);
        let index = state
            .index(self.index)
            .filter(|index| index.storage == self.storage)
            .ok_or_else(unknown)?;
        let table = state.table(index.table).ok_or_else(unknown)?;
        let (map, bounds) = state
            .partition_map(self.storage)
            .zip(state.bounds(self.storage))
            .ok_or_else(unknown)?;
        self.require_unmoved(state)?;
        Ok(Target { table: table.storage, maker: EntryMaker::new(&table, &index)?, map, bounds })
    }

    /// Refuses a state in which the entries have other owners than the receivers, or other
    /// watermarks.
    fn require_unmoved(&self, state: &CatalogState) -> Result<()> {
        let has_moved = || {
            state.partition_map(self.storage).is_some_and(|map| map.has_moved_since(self.opened))
        };
        if state.last_switch().0 > self.opened && has_moved() {
            Err(WorkerError::StaleMap)
        } else {
            Ok(())
        }
    }

    /// Whether the receivers' watermarks are known.
    pub(crate) fn is_open(&self) -> bool {
        !self.receivers.is_empty()
    }

    /// Asks all owners for their watermarks.
    pub(crate) async fn open(&mut self) -> Result<()> {
        let state = self.core.cache.current();
        self.opened = state.version();
        self.receivers.clear();
        let target = self.target(&state)?;
        let owners: BTreeSet<GroupId> = target.map.partitions.iter().map(|p| p.group).collect();
        for owner in owners {
            // Nobody has this watermark, so the receiver answers its own.
            let watermark = self.call(owner, self.request(Timestamp::MAX, Timestamp::MIN)).await?;
            self.receivers.insert(owner, Receiver { watermark, changes: Vec::new() });
        }
        Ok(())
    }

    /// The watermark that all owners have.
    pub(crate) fn watermark(&self) -> Timestamp {
        self.receivers.values().map(|receiver| receiver.watermark).min().unwrap_or(Timestamp::MIN)
    }

    /// Adds a committed change of a row.
    pub(crate) fn add_change(
        &mut self,
        target: &Target,
        at: Timestamp,
        change: &Change,
    ) -> Result<()> {
        self.add(target, at, &change.key, change.before.as_deref(), change.value.as_deref())
    }

    /// Adds what one row's change does to the index.
    pub(crate) fn add(
        &mut self,
        target: &Target,
        at: Timestamp,
        row_key: &[u8],
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> Result<()> {
        let entry =
            |row: Option<&[u8]>| row.map(|row| target.maker.fed_entry(row_key, row)).transpose();
        let (old, new) = (entry(before)?.flatten(), entry(after)?.flatten());
        if old == new {
            return Ok(());
        }
        if let Some(old) = old.filter(|old| new.as_ref().is_none_or(|new| new.key != old.key)) {
            self.put(target, at, old, false)?;
        }
        match new {
            Some(new) => self.put(target, at, new, true),
            None => Ok(()),
        }
    }

    fn put(&mut self, target: &Target, at: Timestamp, entry: Entry, comes: bool) -> Result<()> {
        let partition = &target.map.partitions[target.bounds.route(&entry.key)];
        // A new owner: begin again with its watermark.
        let receiver = self.receivers.get_mut(&partition.group).ok_or(WorkerError::StaleMap)?;
        if at > receiver.watermark {
            let partition =
                PartitionRef { id: partition.id, epoch: partition.epoch, shard: partition.shard };
            let value = comes.then_some(entry.value);
            receiver.changes.push(IndexFeedChange { partition, at, key: entry.key, value });
        }
        Ok(())
    }

    /// Sends what was added; with it, or alone, the receivers' new watermark.
    pub(crate) async fn send(&mut self, up_to: Option<Timestamp>) -> Result<()> {
        self.send_to(up_to, |_| true).await
    }

    /// The same, but of the receivers without changes only to those that want it.
    pub(crate) async fn send_to(
        &mut self,
        up_to: Option<Timestamp>,
        wants: impl Fn(GroupId) -> bool,
    ) -> Result<()> {
        let taken = self.receivers.iter_mut().map(|(owner, receiver)| {
            let up_to = up_to.filter(|_| !receiver.changes.is_empty() || wants(*owner));
            (*owner, receiver.watermark, up_to, std::mem::take(&mut receiver.changes))
        });
        let (taken, this): (Vec<_>, _) = (taken.collect(), &*self);
        let sent = taken.into_iter().map(|(owner, mut watermark, up_to, mut rest)| async move {
            while !rest.is_empty() {
                let message = take_message(&mut rest);
                let reached = up_to
                    .filter(|_| rest.is_empty())
                    .map_or(watermark, |up_to| up_to.max(watermark));
                watermark = this
                    .deliver(
                        owner,
                        IndexFeedRequest { changes: message, ..this.request(watermark, reached) },
                    )
                    .await?;
            }
            if let Some(up_to) = up_to.filter(|up_to| *up_to > watermark) {
                watermark = this.deliver(owner, this.request(watermark, up_to)).await?;
            }
            Ok::<_, WorkerError>(watermark)
        });
        let watermarks = futures::future::try_join_all(sent).await?;
        self.receivers
            .values_mut()
            .zip(watermarks)
            .for_each(|(receiver, watermark)| receiver.watermark = watermark);
        Ok(())
    }

    /// Notifies the owners that they have been sent all entries of the snapshot, which becomes
    /// their watermark.
    pub(crate) async fn end_rebuild(&mut self, snapshot: Timestamp) -> Result<()> {
        let lagging = self.receivers.iter().filter(|(_, receiver)| receiver.watermark < snapshot);
        let lagging: Vec<_> =
            lagging.map(|(owner, receiver)| (*owner, receiver.watermark)).collect();
        for (owner, watermark) in lagging {
            let watermark = self
                .deliver(
                    owner,
                    IndexFeedRequest { ends_rebuild: true, ..self.request(watermark, snapshot) },
                )
                .await?;
            self.receivers.insert(owner, Receiver { watermark, changes: Vec::new() });
        }
        Ok(())
    }

    /// Sends until the receiver has taken it: a receiver that was restarted may have fallen back to
    /// an older watermark, between which and the newer one there is nothing that it does not have.
    async fn deliver(&self, owner: GroupId, mut request: IndexFeedRequest) -> Result<Timestamp> {
        let keep_position = request.up_to == request.after;
        for _ in 0..ATTEMPTS {
            let answer = self.call(owner, request.clone()).await?;
            if answer == request.up_to {
                return Ok(answer);
            }
            request.after = answer;
            if keep_position {
                request.up_to = answer;
            }
        }
        Err(WorkerError::Background(format!(
            "worker {owner} does not keep its watermark of index {}",
            self.index
        )))
    }

    /// A request without changes.
    fn request(&self, after: Timestamp, up_to: Timestamp) -> IndexFeedRequest {
        let source = (self.core.id, SOURCE_SHARD);
        IndexFeedRequest {
            catalog_version: self.opened,
            index: self.index,
            storage: self.storage,
            source,
            after,
            up_to,
            changes: Vec::new(),
            ends_rebuild: false,
        }
    }

    async fn call(&self, owner: GroupId, mut request: IndexFeedRequest) -> Result<Timestamp> {
        // With the watermark the owner must learn of the rows that have left this group before it.
        self.core.pass_gates(|gate| gate.is_complete).await?;
        let state = self.core.cache.current();
        self.require_unmoved(&state)?;
        request.catalog_version = state.version();
        let patience = if request.ends_rebuild { REBUILD_PATIENCE } else { ANSWER_PATIENCE };
        let group = self.core.directory.leader(owner)?;
        let mut answer = group.index_feed(request);
        loop {
            match tokio::time::timeout(patience, &mut answer).await {
                Ok(answer) => return Ok(answer?),
                Err(_)
                    if self.core.feeds.is_far_behind(self.storage, self.core.engine.log_end()) =>
                {
                    return Err(WorkerError::FeedStalled(owner));
                }
                Err(_) => {}
            }
        }
    }
}

/// The first changes, as many as a message may have.
fn take_message(rest: &mut Vec<IndexFeedChange>) -> Vec<IndexFeedChange> {
    let mut bytes = 0;
    let fits = rest.iter().take(MESSAGE_CHANGES).take_while(|change| {
        let fits = bytes < MESSAGE_BYTES;
        bytes += change.key.len() + change.value.as_ref().map_or(0, bytes::Bytes::len);
        fits
    });
    let count = fits.count();
    let tail = rest.split_off(count);
    std::mem::replace(rest, tail)
}
