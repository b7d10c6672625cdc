//! The service of a catalog node.
//!
//! Proposals go one after another: apply, make durable, publish. Everything else reads the
//! published state. [`workers`] has the workers' registration, [`replicas`] the placement of
//! copies, [`groups`] the groups that come and go, [`horizon`] the oldest snapshot, and [`backups`]
//! what backups and restores ask for.

mod backups;
mod groups;
mod horizon;
mod leases;
mod replicas;
mod sequences;
mod workers;

use rpc::host_api::Members;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use common::clock::Clock;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Oid, Timestamp, WorkerId};
use futures::StreamExt;
use parking_lot::Mutex;
use rpc::catalog_api::{
    CatalogApi, CatalogUpdate, ClockReading, Decisions, Heartbeat, LeaseGrant, RegisterRequest,
    Registration, SequenceAnswer, SequenceCall, Undecided, UpdateStream,
};
use rpc::identity::{CatalogPosition, ClusterId, RunId};
use rpc::worker_api::{Answer, Answering};
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

use self::backups::History;
use self::horizon::{Horizon, SNAPSHOT_SILENCE};
use self::leases::Leases;

use self::workers::{Nodes, WORKER_SILENCE};
use crate::error::{CatalogError, Mismatch};
use crate::objects::{ClusterSettings, Coordinator, TimestampSource};
use crate::oracle::Oracle;
use crate::state::CatalogState;
use crate::state::changes::{self, Change};
use crate::store::replicated::{Contents, Sink};
use crate::store::{Backend, Counter, PROPOSALS_KEPT, Store, Stored};

/// A coordinator that is not heard of for this long is forgotten.
const COORDINATOR_SILENCE: Duration = Duration::from_secs(10);
/// The other coordinators have so long to drop the temporary objects of a silent one.
const TEMPORARY_SILENCE: Duration = Duration::from_secs(3_600);
/// Ids and session numbers are made durable in runs of this many.
const IDS_RUN: u64 = 1_000;

/// Hands out numbers, none of them twice.
#[derive(Debug)]
struct Numbers {
    counter: Counter,
    next: u64,
    mark: u64,
}

impl Numbers {
    fn new(store: &dyn Backend, counter: Counter) -> Mutex<Self> {
        let mark = store.mark(counter);
        Mutex::new(Self { counter, next: mark, mark })
    }

    /// The first of `count`, none of which is above `max`.
    fn take(&mut self, store: &dyn Backend, count: u32, max: u64) -> Result<u64, CatalogError> {
        let first = self.next;
        let next = first + u64::from(count);
        if next > max {
            return Err(CatalogError::OutOfIds);
        }
        if next > self.mark {
            store.set_mark(self.counter, next + IDS_RUN)?;
            self.mark = next + IDS_RUN;
        }
        self.next = next;
        Ok(first)
    }
}

/// The catalog node.
#[derive(Debug)]
pub struct CatalogService {
    store: Arc<dyn Backend>,
    oracle: Oracle,
    clock: Arc<dyn Clock>,
    state: ArcSwap<CatalogState>,
    published: watch::Sender<Arc<CatalogState>>,
    /// The last version of each earlier run.
    runs: HashMap<RunId, CatalogVersion>,
    /// The ids of recent proposals, with their versions, oldest first. Held during each change.
    proposals: Mutex<VecDeque<(u64, CatalogVersion)>>,
    /// Locked after `proposals`.
    history: Mutex<History>,
    ids: Mutex<Numbers>,
    session_numbers: Mutex<Numbers>,
    /// Locked before `proposals`.
    nodes: Mutex<Nodes>,
    sequences: sequences::Counters,
    heard: Mutex<HashMap<WorkerId, Duration>>,
    /// When coordinators were heard of, and when this node looked last for silent ones.
    heard_coordinators: Mutex<(HashMap<String, Duration>, Duration)>,
    /// Locked after `proposals`.
    groups: Mutex<groups::Reports>,
    horizon: Mutex<Horizon>,
    leases: Leases,
    /// The last horizon, before handovers held it back.
    unread_below: AtomicU64,
    /// When each coordinator was heard of.
    coordinators: Mutex<HashMap<String, Duration>>,
}

impl CatalogService {
    /// Opens or makes the catalog in a directory.
    pub fn open(directory: &Path, clock: Arc<dyn Clock>) -> Result<Arc<Self>, Report> {
        let (store, stored) = Store::open(directory)?;
        Ok(Self::over(Arc::new(store), stored, clock))
    }

    /// A catalog that is not replicated.
    pub fn over(store: Arc<Store>, stored: Stored, clock: Arc<dyn Clock>) -> Arc<Self> {
        Self::new(store, stored, clock)
    }

    /// The catalog of a replica that has become the leader; see [`crate::store::replicated`].
    pub fn replicated(contents: Contents, sink: Arc<dyn Sink>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let (backend, stored) = contents.into_backend(sink);
        Self::new(backend, stored, clock)
    }

    fn new(store: Arc<dyn Backend>, stored: Stored, clock: Arc<dyn Clock>) -> Arc<Self> {
        let Stored { state, sequence_states, nodes, runs, mut proposals, revisions } = stored;
        let state = Arc::new(state);
        proposals.sort_unstable_by_key(|(_, version)| *version);
        Arc::new(Self {
            oracle: Oracle::open(Arc::clone(&store), Arc::clone(&clock)),
            horizon: Mutex::new(Horizon::new(
                clock.monotonic(),
                state.coordinators().map(|known| known.name.clone()),
            )),
            leases: Leases::new(clock.monotonic(), &state),
            published: watch::Sender::new(Arc::clone(&state)),
            state: ArcSwap::new(state),
            unread_below: AtomicU64::new(0),
            runs,
            proposals: Mutex::new(proposals.into()),
            history: Mutex::new(History::new(revisions)),
            ids: Numbers::new(&*store, Counter::Ids),
            session_numbers: Numbers::new(&*store, Counter::Sessions),
            nodes: Mutex::new(Nodes::new(nodes)),
            sequences: sequences::Counters::new(sequence_states),
            heard: Mutex::default(),
            heard_coordinators: Mutex::default(),
            groups: Mutex::default(),
            coordinators: Mutex::default(),
            store,
            clock,
        })
    }

    /// The cluster whose catalog this is.
    pub fn cluster(&self) -> ClusterId {
        self.store.cluster()
    }

    pub(crate) fn run(&self) -> RunId {
        self.store.run()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<CatalogState>> {
        self.published.subscribe()
    }

    /// Refuses a position that is not in this catalog's history.
    pub fn require_position(&self, seen: CatalogPosition) -> Result<(), CatalogError> {
        let is_known = seen.run == self.run()
            || self.runs.get(&seen.run).is_some_and(|last| seen.version <= *last);
        if is_known { Ok(()) } else { Err(Mismatch::OldCatalog { seen: seen.version }.into()) }
    }

    /// The newest state.
    pub fn state(&self) -> Arc<CatalogState> {
        self.state.load_full()
    }

    /// Its oracle.
    pub fn oracle(&self) -> &Oracle {
        &self.oracle
    }

    /// As [`CatalogApi::read_clock`], for a leader whose lease lasts for so long.
    pub fn read_clock_within(
        &self,
        lease_left: impl FnOnce() -> Duration,
    ) -> Answer<Option<ClockReading>> {
        let state = self.state.load();
        if state.cluster_settings().timestamps == TimestampSource::Oracle {
            return Ok(None);
        }
        let is_crowded = state.commits_spare_oracle();
        let max_offset_ms = state.cluster_settings().max_clock_offset_ms;
        let reading = self.oracle.read_clock(lease_left)?;
        Ok(reading.map(|it| ClockReading { is_crowded, max_offset_ms, ..it }))
    }

    /// Stores what is only written from time to time; every change is durable already.
    pub fn shut_down(&self) {
        if let Err(error) = self
            .save_nodes()
            .and_then(|()| self.store.repair())
            .and_then(|()| self.oracle.return_window())
        {
            tracing::warn!(%error, "the catalog was not closed cleanly");
        }
    }

    /// Makes the changes that `work_out` finds for the newest state; none leave it as it is. One
    /// caller at a time, so that what was worked out still holds.
    pub(crate) fn change(
        &self,
        work_out: impl FnOnce(&CatalogState) -> Result<Vec<Change>, CatalogError>,
    ) -> Result<CatalogVersion, CatalogError> {
        self.change_once(0, work_out)
    }

    /// Likewise, unless the proposal with that id has taken effect already; 0 is no id.
    fn change_once(
        &self,
        proposal: u64,
        work_out: impl FnOnce(&CatalogState) -> Result<Vec<Change>, CatalogError>,
    ) -> Result<CatalogVersion, CatalogError> {
        let mut proposals = self.proposals.lock();
        if let Some((_, version)) = proposals.iter().find(|(known, _)| *known == proposal) {
            return Ok(*version);
        }
        let current = self.state.load_full();
        let changes = work_out(&current)?;
        if changes.is_empty() {
            return Ok(current.version());
        }
        let next = Arc::new(current.apply(&changes, self.oracle.take(1)?)?);
        self.save(&current, &next, proposal)?;
        let version = next.version();
        if proposal != 0 {
            if proposals.len() as u64 >= PROPOSALS_KEPT {
                proposals.pop_front();
            }
            proposals.push_back((proposal, version));
        }
        self.state.store(Arc::clone(&next));
        self.published.send_replace(next);
        Ok(version)
    }

    /// Gives a new cluster its settings.
    pub fn initialize(&self, replicas: u32) -> Result<(), CatalogError> {
        self.change(|state| {
            Ok(vec![Change::PutClusterSettings(ClusterSettings {
                replicas,
                ..state.cluster_settings()
            })])
        })
        .map(drop)
    }

    /// As [`CatalogApi::propose`], for a proposal with an id that may have been sent before.
    pub fn propose_once(
        &self,
        proposal: u64,
        base: CatalogVersion,
        changes: &[u8],
    ) -> Answer<CatalogVersion> {
        let changes = changes::deserialize(changes)?;
        if self.may_have_forgotten(proposal, base) {
            return Err(CatalogError::ForgottenProposal.into());
        }
        let moves_replicas =
            changes.iter().any(|change| matches!(change, Change::PutClusterSettings(_)));
        let version = self.change_once(proposal, |current| {
            let must_wait =
                current.is_preparing() && changes.iter().any(Change::waits_for_prepared);
            if base < current.schema_version() || must_wait {
                return Err(CatalogError::Stale { proposed_on: base, current: current.version() });
            }
            Ok(changes)
        })?;
        Ok(if moves_replicas { self.place_replicas().unwrap_or(version) } else { version })
    }

    /// Whether a proposal is so old that it may have taken effect although it is not remembered.
    /// To refuse it as stale would tell its sender that it has not.
    fn may_have_forgotten(&self, proposal: u64, base: CatalogVersion) -> bool {
        let kept = self.proposals.lock();
        proposal != 0
            && kept.len() as u64 >= PROPOSALS_KEPT
            && kept.iter().all(|(known, version)| *known != proposal && base < *version)
    }

    fn heard_of_coordinator(&self, name: String, address: String) -> Result<(), CatalogError> {
        self.heard_coordinators.lock().0.insert(name.clone(), self.clock.monotonic());
        let is_known = |state: &CatalogState| {
            state.coordinators().any(|known| known.name == name && known.address == address)
        };
        if !is_known(&self.state.load()) {
            let coordinator = Coordinator { name, address };
            self.change(|_| Ok(vec![Change::PutCoordinator(coordinator)]))?;
        }
        Ok(())
    }

    /// Forgets coordinators that were not heard of lately, and what they have left behind.
    fn forget_silent_coordinators(&self) -> Result<(), CatalogError> {
        {
            let now = self.clock.monotonic();
            let mut guard = self.heard_coordinators.lock();
            let (heard, looked) = &mut *guard;
            if now.saturating_sub(*looked) > COORDINATOR_SILENCE / 2 {
                // It was this node that stood still.
                heard.values_mut().for_each(|at| *at = now);
            }
            *looked = now;
        }
        if self.silent_coordinators(&self.state.load()).is_empty() {
            return Ok(());
        }
        self.change(|state| Ok(self.silent_coordinators(state)))?;
        Ok(())
    }

    fn silent_coordinators(&self, state: &CatalogState) -> Vec<Change> {
        let now = self.clock.monotonic();
        let heard = &mut self.heard_coordinators.lock().0;
        let open = state
            .pending_changes()
            .filter(|(_, pending)| pending.prepared.is_none())
            .map(|(_, pending)| &pending.node);
        let known: BTreeSet<&String> =
            state.coordinators().map(|coordinator| &coordinator.name).chain(open).collect();
        heard.retain(|name, _| known.contains(name));
        let mut is_silent = |name: &&&String| {
            now.saturating_sub(*heard.entry((**name).clone()).or_insert(now)) > COORDINATOR_SILENCE
        };
        known
            .iter()
            .filter(|name| is_silent(name))
            .map(|name| Change::DropCoordinator((*name).clone()))
            .collect()
    }

    /// Looks for silent workers and coordinators until `stop`.
    pub async fn watch_workers(self: Arc<Self>, stop: tokio_util::sync::CancellationToken) {
        let save_diary = || {
            if let Err(error) = self.save_diary() {
                tracing::warn!(%error, "could not store what restores need of the clock");
            }
        };
        // At once, or the next run might not learn that this one has begun.
        save_diary();
        while stop.run_until_cancelled(rpc::beat::beat(WORKER_SILENCE / 3)).await.is_some() {
            save_diary();
            if let Err(error) = self.mark_silent_workers() {
                tracing::warn!(%error, "could not mark silent workers");
            }
            if let Err(error) = self.remove_dead_workers().and_then(|()| self.place_replicas()) {
                tracing::warn!(%error, "could not place replicas");
            }
            if let Err(error) = self.retire_groups() {
                tracing::warn!(%error, "could not retire empty groups");
            }
            if let Err(error) = self.store.repair().and_then(|()| self.save_nodes()) {
                tracing::warn!(%error, "could not write to the catalog's disk");
            }
            if let Err(error) = self.expire_holds() {
                tracing::warn!(%error, "could not end the holds of backups");
            }
            if let Err(error) = self.forget_silent_coordinators() {
                tracing::warn!(%error, "could not forget silent coordinators");
            }
            if let Err(error) = self.drop_abandoned_schemas() {
                tracing::warn!(
                    %error,
                    "could not drop the temporary objects of coordinators that are gone"
                );
            }
        }
    }

    /// Drops the temporary objects of coordinators that were not heard of lately.
    fn drop_abandoned_schemas(&self) -> Result<(), CatalogError> {
        let abandoned = |state: &CatalogState| {
            let now = self.clock.monotonic();
            let mut heard = self.coordinators.lock();
            // Only a coordinator can drop the dependents of objects, so the catalog waits for one,
            // and for the end of a restore.
            if state.coordinators().next().is_none() || state.restore().is_some() {
                heard.values_mut().for_each(|at| *at = now);
            }
            // One that was never heard of has as much time from now on.
            state.abandoned(|owner| {
                let silence = now.saturating_sub(*heard.entry(owner.node.clone()).or_insert(now));
                silence < SNAPSHOT_SILENCE
                    || silence < TEMPORARY_SILENCE
                        && state.used_temporary_schemas().any(|(_, user)| user == owner)
            })
        };
        if abandoned(&self.state.load()).is_empty() {
            return Ok(());
        }
        self.change(|state| Ok(if state.is_preparing() { Vec::new() } else { abandoned(state) }))?;
        Ok(())
    }

    fn note_snapshot(&self, node: String, oldest: Timestamp) -> Timestamp {
        let now = self.clock.monotonic();
        self.coordinators.lock().insert(node.clone(), now);
        // The oracle does not advance while nothing happens, and the horizon must pass its last
        // timestamp all the same.
        let newest = self.oracle.take(1).unwrap_or(Timestamp::MIN);
        let horizon = self.horizon.lock().report(now, newest, node, oldest);
        self.unread_below.store(horizon.0, Ordering::Relaxed);
        let state = self.state();
        state
            .holds()
            .map(|hold| hold.at)
            .fold(horizon.min(state.kept_for_handovers()), Timestamp::min)
    }

    /// Nobody has a snapshot below it.
    pub(crate) fn unread_below(&self) -> Timestamp {
        Timestamp(self.unread_below.load(Ordering::Relaxed))
    }
}

impl CatalogApi for CatalogService {
    fn propose(&self, base: CatalogVersion, changes: Bytes) -> Answering<'_, CatalogVersion> {
        Box::pin(async move { self.propose_once(0, base, &changes) })
    }

    fn watch(&self) -> Answering<'_, UpdateStream> {
        Box::pin(async move {
            let (cluster, run) = (self.cluster(), self.run());
            let mut sent: Option<Arc<CatalogState>> = None;
            let updates = WatchStream::new(self.subscribe()).map(move |state| {
                let delta =
                    sent.as_ref().map_or_else(|| state.snapshot(), |sent| state.delta_from(sent));
                sent = Some(state);
                let position = CatalogPosition { run, version: delta.version };
                Ok(CatalogUpdate {
                    cluster,
                    position,
                    delta: rmp_serde::to_vec_named(&delta)
                        .expect("plain data always serialises")
                        .into(),
                })
            });
            Ok(updates.boxed())
        })
    }

    fn timestamps(&self, count: u32) -> Answering<'_, Timestamp> {
        Box::pin(async move { Ok(self.oracle.take(count)?) })
    }

    fn is_in_process(&self) -> bool {
        true
    }

    fn allocate_ids(&self, count: u32) -> Answering<'_, u64> {
        Box::pin(async move { Ok(self.ids.lock().take(&*self.store, count, u32::MAX.into())?) })
    }

    fn allocate_session_numbers(&self, count: u32) -> Answering<'_, u64> {
        Box::pin(
            async move { Ok(self.session_numbers.lock().take(&*self.store, count, u64::MAX)?) },
        )
    }

    fn sequence(&self, sequence: Oid, call: SequenceCall) -> Answering<'_, SequenceAnswer> {
        Box::pin(async move { self.sequence_call(sequence, &call) })
    }

    fn register(&self, request: Box<RegisterRequest>) -> Answering<'_, Registration> {
        Box::pin(async move { Ok(self.register_worker(*request)?) })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> Answering<'_, ()> {
        Box::pin(async move { Ok(self.heard_of(heartbeat)?) })
    }

    fn renew_schema_lease(
        &self,
        name: String,
        address: String,
        seen: CatalogVersion,
    ) -> Answering<'_, LeaseGrant> {
        Box::pin(async move { Ok(self.grant_lease(name, address, seen)?) })
    }

    fn await_schema_leases(&self, version: CatalogVersion) -> Answering<'_, ()> {
        Box::pin(async move {
            self.leases.await_version(self.clock.as_ref(), version).await;
            Ok(())
        })
    }

    fn coordinator_alive(&self, name: String, address: String) -> Answering<'_, ()> {
        Box::pin(async move { Ok(self.heard_of_coordinator(name, address)?) })
    }

    fn report_members(&self, group: GroupId, epoch: u64, members: Members) -> Answering<'_, ()> {
        Box::pin(async move { Ok(self.note_members(group, epoch, members)?) })
    }

    fn remove_worker(&self, worker: WorkerId) -> Answering<'_, CatalogVersion> {
        Box::pin(async move {
            self.change(|state| replicas::removal(state, worker, self.is_heard(worker)))?;
            Ok(self.place_replicas()?)
        })
    }

    fn prepares_decided(
        &self,
        group: GroupId,
        up_to: Timestamp,
    ) -> Answering<'_, Vec<(GroupId, Timestamp)>> {
        Box::pin(async move { Ok(self.note_decided(group, up_to)) })
    }

    fn exchange_decisions(
        &self,
        group: GroupId,
        up_to: Timestamp,
        undecided: Undecided,
    ) -> Answering<'_, Decisions> {
        Box::pin(async move {
            let up_to = self.note_decided(group, up_to);
            Ok(Decisions { up_to, undecided: self.note_undecided(group, undecided) })
        })
    }

    fn oldest_snapshot(&self, node: String, oldest: Timestamp) -> Answering<'_, Timestamp> {
        Box::pin(async move { Ok(self.note_snapshot(node, oldest)) })
    }

    fn backup(&self, call: Bytes) -> Answering<'_, Bytes> {
        Box::pin(async move { Ok(self.backup_call(crate::backup::Call::decode(&call)?)?.encode()) })
    }
}

#[cfg(test)]
mod tests;
