//! A leader that cannot commit gives way to a member that can.
//!
//! [`Replica::obstacle`] is the one judgement of that. The leader acts on it, a member that has one
//! declines the leadership and campaigns late, and `partita.health` shows it.
//!
//! The leader gives way by asking for no more promises, so the members elect another one as if it
//! had failed. That needs neither its disk, nor its worker, nor its Raft instance, any of which may
//! be what hangs.
//!
//! Slowness that all members share is no reason: another member must say for [`PATIENCE`] that it
//! could lead. And a replica that has given way rests, each time for longer, so the leadership
//! cannot keep going round.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{RelationId, ReplicaId, ShardId, Timestamp};
use rpc::beat::beat;
use rpc::host_api::Obstacle;
use storage::{Change, Engine, Record, StorageError};
use tokio::time::Instant;

use super::{Replica, TRIM};
use crate::network::transfer_time;
use crate::raft::LogId;
use crate::timing::{BLOCKED, HEARTBEAT, PROMISE_MAX, PROMISE_MIN, SYNC_MAX};

/// For how long a leader must have both an obstacle and a successor.
const PATIENCE: Duration = Duration::from_millis(1_200);
/// A write or sync that has taken this long hangs, even if no commit waits for it yet. Its node's
/// journal cannot be trimmed meanwhile.
const HUNG: Duration = Duration::from_secs(30);
/// How long the members have to elect another leader, beside their promises and their latency.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
/// The first rest, and the longest. They begin again with the first after a quiet time as long as
/// the longest.
const REST_MIN: Duration = Duration::from_secs(5);
const REST_MAX: Duration = Duration::from_secs(320);
/// An engine that would refuse rows of this size has no room.
const PROBE_BYTES: usize = 1 << 20;

/// What a replica remembers between two looks for obstacles.
#[derive(Debug, Default)]
pub(super) struct Vigil {
    /// The last applied entry while a later one waits, and when that was first seen.
    standstill: Option<(Option<LogId>, Instant)>,
    /// Since when it has been leading a majority that answers.
    leads_since: Option<Instant>,
    /// The end of its last rest, and its length.
    rest: Option<(Instant, Duration)>,
    /// Why its engine has refused the last probe for room.
    lack_of_room: Option<String>,
}

impl Vigil {
    /// For how long no entry has been applied, although the log has more.
    fn standstill(&mut self, applied: Option<LogId>, last: Option<LogId>) -> Duration {
        self.standstill.take_if(|(known, _)| *known != applied || last <= applied);
        if last <= applied {
            return Duration::ZERO;
        }
        self.standstill.get_or_insert_with(|| (applied, Instant::now())).1.elapsed()
    }

    fn begin_rest(&mut self) {
        let recent = self.rest.filter(|(end, _)| end.elapsed() < REST_MAX);
        let length = recent.map_or(REST_MIN, |(_, length)| REST_MAX.min(2 * length));
        self.rest = Some((Instant::now() + length, length));
    }

    fn is_resting(&self) -> bool {
        self.rest.is_some_and(|(end, _)| Instant::now() < end)
    }
}

/// Why an engine would refuse new rows. It writes nothing, but may wait for a checkpoint.
fn probe_room(engine: &Engine) -> Option<String> {
    let value = Some(vec![0_u8; PROBE_BYTES].into());
    let row = Change { relation: RelationId(0), key: Bytes::new(), value, before: None };
    let frame = vec![(ShardId(0), Record::Write { at: Timestamp::MIN, changes: vec![row] })];
    let error = engine.wait_for_room(&[frame]).err()?;
    let has_other_cause = matches!(error, StorageError::ShutDown) || engine.damage().is_some();
    (!has_other_cause).then(|| error.to_string())
}

impl Replica {
    /// Keeps [`Self::lack_of_room`] up to date.
    pub(super) async fn watch_room(&self) {
        loop {
            beat(TRIM).await;
            let mut lack = None;
            if let Some(engine) = self.engine().filter(|engine| !engine.has_room(&[])) {
                lack = common::tasks::blocking(move || probe_room(&engine)).await.ok().flatten();
            }
            self.vigil.lock().lack_of_room = lack;
        }
    }

    /// Why it would refuse rows as the leader. It refuses them before it proposes them, and keeps a
    /// margin, so on a disk that fills slowly none of its writes ever fails.
    pub(super) fn lack_of_room(&self) -> Option<String> {
        self.vigil.lock().lack_of_room.clone()
    }

    /// Why it cannot commit, or could not as the leader. The times of its files and of its log are
    /// measured between the calls of this function, which its own tasks repeat.
    pub fn obstacle(&self) -> Option<Obstacle> {
        let (store, applied) = (&self.machine.store, self.machine.applied());
        let standstill = self.vigil.lock().standstill(applied, self.log.last_id());
        let (reading, writing) = store.longest_calls(self.stored());
        // A long write, as that of a checkpoint, matters sooner if commits wait for it.
        let is_full = || self.engine().is_some_and(|engine| !engine.has_room(&[]));
        let is_waited_for = standstill > BLOCKED;
        if store.journal().is_stalled() || (is_waited_for && store.journal().is_blocked()) {
            return Some(Obstacle::Journal);
        }
        if reading > BLOCKED
            || writing > HUNG
            || (writing > BLOCKED && (is_waited_for || is_full()))
        {
            return Some(Obstacle::Files);
        }
        let is_overdue = is_waited_for && !is_full() && self.is_overdue(applied, standstill);
        store.isolation(self.key.group).or(is_overdue.then_some(Obstacle::Entries))
    }

    /// Whether it leads a majority, and its entries wait for longer than their size and the
    /// measured latency explain.
    fn is_overdue(&self, applied: Option<LogId>, standstill: Duration) -> bool {
        let bytes = self.log.bytes_after(applied.map_or(0, |id| id.index));
        let led = self.vigil.lock().leads_since.map_or(Duration::ZERO, |since| since.elapsed());
        let contacts = self.links.contacts.borrow();
        let allowed = BLOCKED + transfer_time(bytes) + contacts.worst_latency().allowing(2, 2);
        contacts.leader.is_some() && !contacts.is_muted && standstill.min(led) > allowed
    }

    /// Whether nothing suggests that it would be a worse leader than another member.
    pub(super) fn is_fit(&self) -> bool {
        let store = &self.machine.store;
        let is_resting = self.vigil.lock().is_resting();
        !is_resting
            && self.obstacle().is_none()
            && !store.journal().is_blocked()
            && store.longest_calls(self.stored()).1 <= BLOCKED
    }

    /// Its answer to a leader that looks for a successor.
    pub(super) fn may_lead(&self) -> bool {
        !self.is_leaving.load(Ordering::SeqCst)
            && openraft::Instant::elapsed(&self.opened) >= PROMISE_MIN
            && self.damage().is_none()
            && self.problem().is_none()
            && self.is_fit()
    }

    /// Runs for as long as Raft has this replica as the leader, also while it does not serve.
    pub(super) async fn give_way_when_blocked(&self) -> ! {
        let mut replaceable_since = None;
        self.vigil.lock().leads_since = Some(Instant::now());
        loop {
            beat(HEARTBEAT).await;
            if self.links.contacts.borrow().is_muted {
                self.vigil.lock().leads_since = Some(Instant::now());
            }
            let obstacle = match self.obstacle() {
                Some(obstacle) if self.has_relief(&obstacle).await => obstacle,
                Some(_) | None => {
                    replaceable_since = None;
                    continue;
                }
            };
            if replaceable_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                self.give_way(&obstacle).await;
                replaceable_since = None;
            }
        }
    }

    /// Whether another member would lead. Against a slow disk, one with a slow journal is no help.
    async fn has_relief(&self, obstacle: &Obstacle) -> bool {
        let is_of_network = matches!(obstacle, Obstacle::NoCatalog | Obstacle::NotCallable(_));
        let candidates: Vec<ReplicaId> = {
            let contacts = self.links.contacts.borrow();
            let members = contacts.members.iter();
            let helping = members.filter(|(_, it)| is_of_network || it.latency.sync < SYNC_MAX);
            helping.map(|(id, _)| ReplicaId(*id)).collect()
        };
        self.successor(candidates).await.is_some()
    }

    /// Lets its lease lapse. It goes on as the leader if no other is elected in time.
    async fn give_way(&self, obstacle: &Obstacle) {
        tracing::warn!(replica = %self.key, %obstacle, "a leader cannot commit, and gives way");
        self.vigil.lock().begin_rest();
        let latency = self.links.contacts.borrow().worst_latency();
        self.links.contacts.send_modify(|it| (it.is_giving_way, it.is_muted) = (true, true));
        tokio::time::sleep(PROMISE_MAX + ELECTION_WAIT + latency.allowing(3, 3)).await;
        self.links.contacts.send_modify(|contacts| contacts.is_giving_way = false);
    }
}
