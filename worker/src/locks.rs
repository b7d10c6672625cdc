//! Locks of rows, tables and advisory keys at this worker: first come first served, gone when
//! nobody holds or wants them.
//!
//! State: this file has the lock table, built from [`shard`] and [`entry`]. [`held`] is one owner's
//! set of locks, [`writers`] tracks who writes each table, [`announcement`] marks a table that is
//! being locked, [`past_holders`] has what its committed holders did, [`advisory_holders`] lists
//! the sessions with advisory locks, and [`advisory_clients`] their coordinators.
//! [`early_release`], [`implicit`] and [`spilled`] are the exceptions to the first invariant below.
//!
//! Operations: [`tables`] (LOCK TABLE), [`advisory`] and [`deadlocks`]. Row locks are
//! requested in [`crate::txn::protocol`] and [`crate::txn::writes`]. The lock modes and their
//! conflicts are in [`rpc::locks`].
//!
//! # Invariants
//!
//! - No two hold one key in modes that conflict; an entry of the table exists exactly while its key
//!   is held.
//! - A lock that is released goes straight to those who wait, in the order of [`entry`]: no wake-up
//!   is lost.
//! - Who waits is in the list of waits, with what it waits for, until its wait is over:
//!   [`crate::locks::deadlocks`] reads the list of all workers and ends the wait of one in each
//!   cycle.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::ids::RelationId;
use parking_lot::{Mutex, MutexGuard};
use rpc::locks::{AdvisoryKey, EndOfWait, LockMode, LockTarget, LockWait, ModeSet, WaitTicket};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::error::Result;

pub(crate) mod advisory;
pub(crate) mod advisory_clients;
pub(crate) mod advisory_holders;
pub(crate) mod announcement;
pub(crate) mod deadlocks;
pub(crate) mod early_release;
mod entry;
mod held;
mod implicit;
pub(crate) mod past_holders;
mod shard;
mod spilled;
pub(crate) mod tables;
pub(crate) mod writers;

use early_release::Offer;
pub(crate) use entry::Owner;
use entry::{Entry, Request, Waiter};
pub(crate) use held::Held;
use implicit::ImplicitLocks;
use shard::{LockId, Shard};
use spilled::SpilledLocks;

use crate::error::WorkerError;

/// Parts of the table; a power of two.
const SHARDS: usize = 64;

/// What is locked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum LockKey {
    /// A row's key, or a unique index entry's.
    Row {
        relation: RelationId,
        key: Bytes,
    },
    Table(RelationId),
    Advisory(AdvisoryKey),
}

impl LockKey {
    /// A row's key, or a unique index entry's.
    pub(crate) fn row(relation: RelationId, key: Bytes) -> Self {
        Self::Row { relation, key }
    }

    /// What it is, without the row.
    pub(crate) fn target(&self) -> LockTarget {
        match self {
            Self::Row { relation, .. } => LockTarget::Row(*relation),
            Self::Table(relation) => LockTarget::Table(*relation),
            Self::Advisory(key) => LockTarget::Advisory(*key),
        }
    }
}

/// A wait, as long as it lasts.
#[derive(Debug)]
struct Wait {
    id: LockId,
    owner: Owner,
    target: LockTarget,
    mode: LockMode,
    since: Instant,
    /// When to look for a deadlock next, and how long after that again.
    check_at: Instant,
    check_every: Duration,
    session: i32,
    /// A wait overtakes its queue only once, so that two waits cannot swap places forever.
    has_overtaken: bool,
    /// For a wait that is in no queue.
    other: Option<OtherWait>,
}

#[derive(Debug)]
struct OtherWait {
    blockers: Vec<Owner>,
    end: oneshot::Sender<EndOfWait>,
}

impl Wait {
    fn new(id: LockId, owner: Owner, target: LockTarget, mode: LockMode, wait: LockWait) -> Self {
        let since = Instant::now();
        let check_every = Duration::from_millis(u64::from(wait.deadlock_ms.max(1)));
        Self {
            id,
            owner,
            target,
            mode,
            since,
            check_at: since + check_every,
            check_every,
            session: wait.session,
            has_overtaken: false,
            other: None,
        }
    }
}

/// A wait as others see it.
#[derive(Debug)]
pub(crate) struct SeenWait {
    pub(crate) ticket: WaitTicket,
    pub(crate) owner: Owner,
    pub(crate) target: LockTarget,
    pub(crate) mode: LockMode,
    pub(crate) waited: Duration,
    pub(crate) blockers: Vec<Owner>,
    /// See [`rpc::locks::LockWaiter::queued_ahead`].
    pub(crate) queued_ahead: Vec<Owner>,
}

/// How many lock a table or want to.
#[derive(Clone, Copy, Debug, Default)]
struct Announced {
    all: usize,
    /// Those who keep readers from it.
    closing: usize,
}

/// The table. Locks are taken through [`Held`].
#[derive(Debug)]
pub(crate) struct LockTable {
    shards: Vec<Mutex<Shard>>,
    implicit: ImplicitLocks,
    spilled: SpilledLocks,
    hasher: RandomState,
    /// Random, so that no client can choose keys that collide.
    seed: u64,
    /// Never locked together with a shard.
    waits: Mutex<HashMap<WaitTicket, Wait>>,
    /// When [`Self::overdue`] looks at the waits again. Locked before them.
    next_check: Mutex<Option<Instant>>,
    /// Signals that this is earlier than it was.
    waiting: Notify,
    /// Tables that an owner locks or wants to ([`crate::locks::tables`]).
    announced: Mutex<HashMap<RelationId, Announced>>,
    /// The number of these tables: no writer looks further when it is 0.
    announced_count: AtomicUsize,
    /// The number of those that readers are kept from: no reader looks further when it is 0.
    closed_count: AtomicUsize,
    tickets: AtomicU64,
    statements: AtomicU32,
}

impl LockTable {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            implicit: ImplicitLocks::default(),
            spilled: SpilledLocks::default(),
            hasher: RandomState::new(),
            seed: RandomState::new().hash_one(0),
            waits: Mutex::default(),
            next_check: Mutex::default(),
            waiting: Notify::new(),
            announced: Mutex::default(),
            announced_count: AtomicUsize::new(0),
            closed_count: AtomicUsize::new(0),
            tickets: AtomicU64::new(1),
            statements: AtomicU32::new(1),
        })
    }

    /// An owner for one statement of a session.
    fn new_statement(&self, session: i32) -> Owner {
        Owner::Statement {
            session: session.cast_unsigned(),
            number: self.statements.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// How many keys are locked.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    fn id(&self, key: &LockKey) -> LockId {
        match key {
            LockKey::Row { relation, key } => self.row_id(*relation, key),
            LockKey::Table(_) | LockKey::Advisory(_) => LockId(self.hasher.hash_one(key)),
        }
    }

    fn row_id(&self, relation: RelationId, key: &[u8]) -> LockId {
        let hash = xxhash_rust::xxh3::xxh3_64_with_seed;
        LockId(hash(key, hash(&relation.0.to_le_bytes(), self.seed)))
    }

    fn shard(&self, id: LockId) -> &Mutex<Shard> {
        // Bits that a shard's own table uses last.
        &self.shards[(id.0 >> 40) as usize % SHARDS]
    }

    /// Enters the lock of a row into its shard if it is held outside of the table, unless it covers
    /// the `request`. Returns whether it does. A spilled lock has its true mode, so it goes before
    /// the intent of the same row.
    #[inline]
    fn restore(
        &self,
        (shard, id): (&mut Shard, LockId),
        row: (RelationId, &[u8]),
        request: Option<(Owner, LockMode)>,
    ) -> Result<bool, WorkerError> {
        Ok(self.spilled.restore(shard, id, request)?
            || self.implicit.restore(shard, id, row, request.map(|(owner, _)| owner))?)
    }

    /// Takes the lock of a row if nobody is in the way. A lock that cannot be read is busy, and a
    /// wait for it fails.
    fn request_row(
        &self,
        (relation, key): (RelationId, &[u8]),
        owner: Owner,
        mode: LockMode,
    ) -> (LockId, Request) {
        let id = self.row_id(relation, key);
        let mut shard = self.shard(id).lock();
        match self.restore((&mut shard, id), (relation, key), Some((owner, mode))) {
            Ok(true) => (id, Request::Already),
            Ok(false) => (id, shard.request(id, owner, mode)),
            Err(_) => (id, Request::Busy),
        }
    }

    /// The shard of a key, with its lock if anybody holds that.
    fn shard_of(&self, key: &LockKey, id: LockId) -> Result<MutexGuard<'_, Shard>, WorkerError> {
        let mut shard = self.shard(id).lock();
        if let LockKey::Row { relation, key } = key {
            self.restore((&mut shard, id), (*relation, key), None)?;
        }
        Ok(shard)
    }

    /// Fails if a lock is busy only because it cannot be read. Such a row must not be skipped.
    pub(crate) fn require_readable(&self, key: &LockKey) -> Result<(), WorkerError> {
        self.shard_of(key, self.id(key)).map(drop)
    }

    /// See [`early_release`].
    pub(crate) fn offer(&self, relation: RelationId, key: &[u8], owner: Owner, offer: Offer) {
        self.at(self.row_id(relation, key), |entry| {
            entry.offer(owner, offer);
            false
        });
    }

    /// The last offer of a row, unless storage has it.
    pub(crate) fn offered(&self, relation: RelationId, key: &[u8]) -> Option<Offer> {
        let id = self.row_id(relation, key);
        let mut shard = self.shard(id).lock();
        shard.entry(id)?.last_offer().filter(|offer| !offer.commit.has_succeeded()).cloned()
    }

    /// Takes the lock or enters its queue.
    fn enter(
        self: &Arc<Self>,
        key: &LockKey,
        id: LockId,
        owner: Owner,
        mode: LockMode,
        wait: LockWait,
        may_depend: bool,
    ) -> Result<Result<Waiting, Request>, WorkerError> {
        let ticket = self.tickets.fetch_add(1, Ordering::Relaxed);
        self.add_wait(ticket, Wait::new(id, owner, key.target(), mode, wait));
        let (wake, woken) = oneshot::channel();
        let mut shard = self.shard_of(key, id).inspect_err(|_| {
            self.waits.lock().remove(&ticket);
        })?;
        let request = match shard.entry(id) {
            Some(entry) => match entry.request(owner, mode) {
                Request::Busy => {
                    entry.wait(Waiter { owner, mode, ticket, wake, may_depend });
                    None
                }
                done => Some(done),
            },
            None => {
                shard.insert(id, Entry::new(owner, mode));
                Some(Request::Granted)
            }
        };
        drop(shard);
        if let Some(done) = request {
            self.waits.lock().remove(&ticket);
            return Ok(Err(done));
        }
        Ok(Ok(Waiting { table: Arc::clone(self), id, ticket, woken, is_taken: false }))
    }

    fn add_wait(&self, ticket: WaitTicket, wait: Wait) {
        let check_at = wait.check_at;
        self.waits.lock().insert(ticket, wait);
        let mut next = self.next_check.lock();
        if next.is_none_or(|next| check_at < next) {
            *next = Some(check_at);
            self.waiting.notify_one();
        }
    }

    fn at(&self, id: LockId, what: impl FnOnce(&mut Entry) -> bool) {
        self.shard(id).lock().change(id, what);
    }

    fn release(&self, id: LockId, owner: Owner) {
        self.shard(id).lock().release(id, owner);
    }

    /// Who holds what, of the keys given.
    pub(crate) fn holders(&self, key: &LockKey) -> Vec<(Owner, ModeSet)> {
        let id = self.id(key);
        self.shard(id).lock().holders(id)
    }

    /// An owner begins to lock a table, and maybe to keep readers from it.
    pub(crate) fn announce_table(&self, relation: RelationId, closes: bool) {
        self.change_announced(relation, |count| {
            count.all += 1;
            count.closing += usize::from(closes);
        });
    }

    /// An owner has released a table.
    pub(crate) fn withdraw_table(&self, relation: RelationId, closes: bool) {
        self.change_announced(relation, |count| {
            count.all = count.all.saturating_sub(1);
            count.closing = count.closing.saturating_sub(usize::from(closes));
        });
    }

    fn change_announced(&self, relation: RelationId, change: impl FnOnce(&mut Announced)) {
        let mut announced = self.announced.lock();
        let count = announced.entry(relation).or_default();
        change(count);
        if count.all == 0 {
            announced.remove(&relation);
        }
        self.announced_count.store(announced.len(), Ordering::SeqCst);
        self.closed_count
            .store(announced.values().filter(|count| count.closing > 0).count(), Ordering::SeqCst);
    }

    /// Whether an owner keeps readers from the table, or wants to.
    pub(crate) fn is_table_closed(&self, relation: RelationId) -> bool {
        self.closed_count.load(Ordering::SeqCst) > 0
            && self.announced.lock().get(&relation).is_some_and(|count| count.closing > 0)
    }

    /// Whether an owner locks the table, or wants to.
    pub(crate) fn is_table_announced(&self, relation: RelationId) -> bool {
        self.announced_count.load(Ordering::SeqCst) > 0
            && self.announced.lock().contains_key(&relation)
    }

    /// The tables that an owner locks or wants to.
    pub(crate) fn strong_tables(&self) -> Vec<RelationId> {
        self.announced.lock().keys().copied().collect()
    }

    /// Notes a wait for something else than a lock of the table.
    pub(crate) fn note_wait(
        self: &Arc<Self>,
        owner: Owner,
        target: LockTarget,
        mode: LockMode,
        wait: LockWait,
    ) -> NotedWait {
        let ticket = self.tickets.fetch_add(1, Ordering::Relaxed);
        let (end, ended) = oneshot::channel();
        let noted = Wait {
            other: Some(OtherWait { blockers: Vec::new(), end }),
            ..Wait::new(LockId(0), owner, target, mode, wait)
        };
        self.add_wait(ticket, noted);
        NotedWait { table: Arc::clone(self), ticket, ended }
    }

    /// Leaves an owner nothing but `keep` of what it holds of a key.
    pub(crate) fn reduce(&self, key: &LockKey, owner: Owner, keep: ModeSet) {
        self.at(self.id(key), |entry| entry.reduce(owner, keep));
    }

    /// Ends a wait, unless it is over.
    pub(crate) fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) {
        let mut waits = self.waits.lock();
        let Some(wait) = waits.get_mut(&ticket) else { return };
        let id = wait.id;
        if why == EndOfWait::Overtake {
            wait.has_overtaken = true;
        } else if let Some(other) = wait.other.take() {
            let _gone = other.end.send(why);
            return;
        }
        drop(waits);
        self.at(id, |entry| {
            match why {
                EndOfWait::Overtake => entry.overtake(ticket),
                EndOfWait::Deadlock(_) | EndOfWait::Canceled => entry.refuse(ticket, why),
            }
            false
        });
    }

    /// The session of an owner that waits here.
    fn waiting_session(&self, owner: Owner) -> Option<i32> {
        self.waits.lock().values().find(|wait| wait.owner == owner).map(|wait| wait.session)
    }

    /// Ends all waits of a session.
    pub(crate) fn end_waits_of(&self, session: i32) {
        let tickets: Vec<WaitTicket> = self
            .waits
            .lock()
            .iter()
            .filter(|(_, wait)| wait.session == session)
            .map(|(ticket, _)| *ticket)
            .collect();
        for ticket in tickets {
            self.end_wait(ticket, EndOfWait::Canceled);
        }
    }

    /// All who wait.
    pub(crate) fn seen_waits(&self) -> Vec<SeenWait> {
        let now = Instant::now();
        let noted: Vec<(SeenWait, LockId, bool)> = self
            .waits
            .lock()
            .iter()
            .map(|(ticket, w)| {
                let waited = now.saturating_duration_since(w.since);
                let blockers =
                    w.other.as_ref().map(|other| other.blockers.clone()).unwrap_or_default();
                (
                    SeenWait {
                        ticket: *ticket,
                        owner: w.owner,
                        target: w.target,
                        mode: w.mode,
                        waited,
                        blockers,
                        queued_ahead: Vec::new(),
                    },
                    w.id,
                    w.has_overtaken,
                )
            })
            .collect();
        let blocked = |(wait, id, has_overtaken): (SeenWait, LockId, bool)| {
            if !wait.blockers.is_empty() {
                return wait;
            }
            let shard = self.shard(id).lock();
            let blockers = shard.blockers(id, wait.ticket);
            let holders = shard.holders(id);
            let holds = |owner: &Owner| {
                holders.iter().any(|(by, modes)| by == owner && modes.conflicts_with(wait.mode))
            };
            let queued_ahead =
                blockers.iter().copied().filter(|it| !has_overtaken && !holds(it)).collect();
            SeenWait { blockers, queued_ahead, ..wait }
        };
        noted.into_iter().map(blocked).filter(|wait| !wait.blockers.is_empty()).collect()
    }

    /// The waits that are due for a look, and when the next may be.
    fn due_waits(&self) -> (Vec<WaitTicket>, Option<Instant>) {
        let (now, mut due, mut next) = (Instant::now(), Vec::new(), self.next_check.lock());
        next.take_if(|next| *next <= now);
        for (ticket, wait) in self.waits.lock().iter_mut() {
            if wait.check_at <= now {
                wait.check_at = now + wait.check_every;
                due.push(*ticket);
            }
            *next = Some(next.map_or(wait.check_at, |at| at.min(wait.check_at)));
        }
        (due, *next)
    }

    /// Returns when a waiter has waited for as long as it wants before a deadlock is looked for;
    /// answers who.
    pub(crate) async fn overdue(&self) -> Vec<WaitTicket> {
        loop {
            let begun = self.waiting.notified();
            let (due, next) = self.due_waits();
            if !due.is_empty() {
                return due;
            }
            match next {
                Some(at) => {
                    tokio::select! {
                        () = tokio::time::sleep_until(at) => {}
                        () = begun => {}
                    }
                }
                None => begun.await,
            }
        }
    }
}

/// A wait that is in no queue, as long as it lasts.
#[derive(Debug)]
pub(crate) struct NotedWait {
    table: Arc<LockTable>,
    ticket: WaitTicket,
    ended: oneshot::Receiver<EndOfWait>,
}

impl NotedWait {
    /// Who is waited for now.
    pub(crate) fn set_blockers(&mut self, blockers: Vec<Owner>) {
        if let Some(OtherWait { blockers: noted, .. }) =
            self.table.waits.lock().get_mut(&self.ticket).and_then(|wait| wait.other.as_mut())
        {
            *noted = blockers;
        }
    }

    /// Returns when another task ends the wait.
    pub(crate) async fn ended(&mut self) -> EndOfWait {
        (&mut self.ended).await.unwrap_or(EndOfWait::Canceled)
    }
}

impl Drop for NotedWait {
    fn drop(&mut self) {
        self.table.waits.lock().remove(&self.ticket);
    }
}

/// A position in a queue. Dropping it leaves the queue, or gives back what has been granted
/// meanwhile.
struct Waiting {
    table: Arc<LockTable>,
    id: LockId,
    ticket: WaitTicket,
    woken: oneshot::Receiver<Result<(), EndOfWait>>,
    is_taken: bool,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.table.waits.lock().remove(&self.ticket);
        let (ticket, is_taken) = (self.ticket, self.is_taken);
        self.table.at(self.id, |entry| {
            if is_taken {
                entry.accept(ticket);
                return false;
            }
            entry.leave(ticket)
        });
    }
}

#[cfg(test)]
mod tests;
