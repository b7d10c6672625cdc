//! Which writers are at work, and with which catalog state: whoever begins something that every
//! writer must know of (an index) waits for those that began before. An index build also learns
//! here whether anybody has written its table ([`Watch`]).
//!
//! Invariant: a writer is entered in the same moment in which it loads its catalog state, so that a
//! barrier set after a state has arrived sees every writer that works with an older one.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use catalog::client::CatalogCache;
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, RelationId};
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::error::{Result, WorkerError};
use crate::locks::Owner;

/// How long transactions from before an index may take to end.
pub(crate) const OLD_WRITERS_LIMIT: Duration = Duration::from_secs(600);

type Relations = SmallVec<RelationId, 4>;

#[derive(Debug)]
struct Active {
    version: CatalogVersion,
    owner: Owner,
    relations: Relations,
    /// How many [`Writing`]s refer to it.
    guards: u32,
    work: Work,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Work {
    Rows,
    Entries,
    /// Entries of rows that are not locked, because nobody was at work on the table. Who comes now
    /// waits.
    UnlockedEntries,
}

#[derive(Debug, Default)]
struct Entered {
    next: u64,
    active: BTreeMap<u64, Active>,
    watches: Vec<(RelationId, Weak<AtomicBool>)>,
    /// How many of the active write [`Work::UnlockedEntries`].
    unlocked: usize,
}

/// Reports whether a relation's rows may have changed since the watch began.
#[derive(Clone, Debug)]
pub(crate) struct Watch(Arc<AtomicBool>);

impl Watch {
    pub(crate) fn has_seen_writers(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

/// The writers that are at work. A transaction's stay until it ends.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    entered: Mutex<Entered>,
    left: Notify,
}

/// A writer at work, until it is dropped.
#[derive(Debug)]
pub(crate) struct Writing {
    writers: Arc<Writers>,
    number: u64,
    relations: Relations,
    /// When it entered, a writer wrote [`Work::UnlockedEntries`].
    may_wait: bool,
}

impl Writing {
    /// Waits until no index build counts on its rows staying as they are: for the chunks that
    /// are on their way, at most.
    pub(crate) async fn wait_for_builds(&self, limit: Duration) -> Result<()> {
        let is_in_the_way = |_, active: &Active| {
            active.work == Work::UnlockedEntries && self.relations.contains(&active.relations[0])
        };
        if self.may_wait {
            Box::pin(self.writers.wait_until_gone(limit, is_in_the_way)).await
        } else {
            Ok(())
        }
    }

    /// Whether its owner was a writer of a relation before it.
    pub(crate) fn was_present(&self, relation: RelationId, owner: Owner) -> bool {
        self.writers
            .entered
            .lock()
            .active
            .range(..self.number)
            .any(|(_, active)| active.owner == owner && active.relations.contains(&relation))
    }

    /// What it writes.
    pub(crate) fn relations(&self) -> &[RelationId] {
        &self.relations
    }

    /// One more of the same, which is waited for as this one is.
    pub(crate) fn again(&self) -> Self {
        self.writers
            .entered
            .lock()
            .active
            .entry(self.number)
            .and_modify(|active| active.guards += 1);
        Self {
            writers: Arc::clone(&self.writers),
            number: self.number,
            relations: self.relations.clone(),
            may_wait: self.may_wait,
        }
    }

    /// Whether keeping this one makes keeping `later` needless.
    pub(crate) fn covers(&self, later: &Self) -> bool {
        self.number < later.number
            && later.relations.iter().all(|relation| self.relations.contains(relation))
    }
}

impl Writers {
    /// Enters a writer of these relations, with the newest state.
    pub(crate) fn enter(
        self: &Arc<Self>,
        cache: &CatalogCache,
        relations: impl Iterator<Item = RelationId>,
        owner: Owner,
    ) -> (Arc<CatalogState>, Writing) {
        let mut relations: Relations = relations.collect();
        relations.dedup();
        let mut entered = self.entered.lock();
        entered.watches.retain(|(relation, seen)| match seen.upgrade() {
            Some(seen) if relations.contains(relation) => {
                seen.store(true, Ordering::SeqCst);
                false
            }
            seen => seen.is_some(),
        });
        let state = cache.current();
        let writing = self.add(
            &mut entered,
            Active { version: state.version(), owner, relations, guards: 1, work: Work::Rows },
        );
        (state, writing)
    }

    /// Enters a writer that writes only index entries of a table. Answers true if the watch has
    /// seen nobody: writers then wait, and no row needs a lock.
    pub(crate) fn enter_to_index(
        self: &Arc<Self>,
        cache: &CatalogCache,
        table: RelationId,
        owner: Owner,
        watch: Option<&Watch>,
    ) -> (Writing, bool) {
        let mut entered = self.entered.lock();
        let is_alone = watch.is_some_and(|watch| !watch.has_seen_writers());
        entered.unlocked += usize::from(is_alone);
        let work = if is_alone { Work::UnlockedEntries } else { Work::Entries };
        (
            self.add(
                &mut entered,
                Active {
                    version: cache.current().version(),
                    owner,
                    relations: SmallVec::from([table]),
                    guards: 1,
                    work,
                },
            ),
            is_alone,
        )
    }

    /// Begins to watch a relation. Those who write it now count as seen.
    pub(crate) fn watch(&self, relation: RelationId) -> Watch {
        let mut entered = self.entered.lock();
        let is_written = entered
            .active
            .values()
            .any(|active| active.work == Work::Rows && active.relations.contains(&relation));
        let seen = Arc::new(AtomicBool::new(is_written));
        entered.watches.retain(|(_, seen)| seen.strong_count() > 0);
        entered.watches.push((relation, Arc::downgrade(&seen)));
        Watch(seen)
    }

    fn add(self: &Arc<Self>, entered: &mut Entered, active: Active) -> Writing {
        let (number, relations) = (entered.next, active.relations.clone());
        entered.next += 1;
        entered.active.insert(number, active);
        Writing { writers: Arc::clone(self), number, relations, may_wait: entered.unlocked > 0 }
    }

    /// Waits until nobody writes `relation` who entered with a state before `version`.
    pub(crate) async fn wait_for_version(
        &self,
        relation: RelationId,
        version: CatalogVersion,
        limit: Duration,
    ) -> Result<()> {
        self.wait_until_gone(limit, |_, active| {
            active.version < version && active.relations.contains(&relation)
        })
        .await
    }

    /// The same for the writers of all rows.
    pub(crate) async fn wait_for_all(
        &self,
        version: CatalogVersion,
        limit: Duration,
    ) -> Result<()> {
        self.wait_until_gone(limit, |_, active| {
            active.version < version && active.work == Work::Rows
        })
        .await
    }

    /// Whether nobody is at work.
    pub(crate) fn is_empty(&self) -> bool {
        self.entered.lock().active.is_empty()
    }

    /// Waits until all who write `relation` now have ended.
    pub(crate) async fn wait_for_present(
        &self,
        relation: RelationId,
        limit: Duration,
    ) -> Result<()> {
        let next = self.entered.lock().next;
        self.wait_until_gone(limit, |number, active| {
            number < next && active.relations.contains(&relation)
        })
        .await
    }

    /// The number that the next writer gets.
    pub(crate) fn next_number(&self) -> u64 {
        self.entered.lock().next
    }

    /// Who else writes `relation` now and has a number below `next`.
    pub(crate) fn present(&self, relation: RelationId, next: u64, own: Owner) -> Vec<Owner> {
        let entered = self.entered.lock();
        let present = entered
            .active
            .range(..next)
            .filter(|(_, active)| active.owner != own && active.relations.contains(&relation));
        present.map(|(_, active)| active.owner).collect()
    }

    /// Whether a statement without a transaction writes `relation` now, and has a number below
    /// `next`.
    pub(crate) fn has_statement(&self, relation: RelationId, next: u64) -> bool {
        let is_it = |active: &Active| {
            !matches!(active.owner, Owner::Transaction(_)) && active.relations.contains(&relation)
        };
        self.entered.lock().active.range(..next).any(|(_, active)| is_it(active))
    }

    /// Whether an owner writes `relation` already.
    pub(crate) fn is_present(&self, relation: RelationId, owner: Owner) -> bool {
        self.entered
            .lock()
            .active
            .values()
            .any(|active| active.owner == owner && active.relations.contains(&relation))
    }

    /// Comes back when a writer has left.
    pub(crate) fn left(&self) -> tokio::sync::futures::Notified<'_> {
        self.left.notified()
    }

    /// Who writes what.
    pub(crate) fn written(&self) -> Vec<(Owner, RelationId)> {
        let entered = self.entered.lock();
        entered
            .active
            .values()
            .flat_map(|active| active.relations.iter().map(|relation| (active.owner, *relation)))
            .collect()
    }

    async fn wait_until_gone(
        &self,
        limit: Duration,
        is_awaited: impl Fn(u64, &Active) -> bool,
    ) -> Result<()> {
        let gone = async {
            loop {
                let left = self.left.notified();
                tokio::pin!(left);
                left.as_mut().enable();
                if !self
                    .entered
                    .lock()
                    .active
                    .iter()
                    .any(|(number, active)| is_awaited(*number, active))
                {
                    return;
                }
                left.await;
            }
        };
        tokio::time::timeout(limit, gone).await.map_err(|_| WorkerError::OldWriters)
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        let mut entered = self.writers.entered.lock();
        if let Entry::Occupied(mut active) = entered.active.entry(self.number) {
            active.get_mut().guards -= 1;
            if active.get().guards == 0 && active.remove().work == Work::UnlockedEntries {
                entered.unlocked -= 1;
            }
        }
        drop(entered);
        self.writers.left.notify_waiters();
    }
}
