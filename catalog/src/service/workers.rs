//! The workers as the catalog knows them: which directory each is, whether it lives, and how far
//! its log has come.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use common::ids::{GroupId, WorkerId};
use rpc::catalog_api::{CatalogRole, Heartbeat, RegisterRequest, Registration};
use rpc::identity::{CatalogPosition, RunId};

use crate::error::{CatalogError, Mismatch};
use crate::objects::{Group, Worker, WorkerState};
use crate::service::{CatalogService, replicas};
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::store::NodeRecord;

/// A worker that is not heard of for this long is marked down.
pub(super) const WORKER_SILENCE: Duration = Duration::from_secs(6);

/// One that was heard of within this time is taken to be running: it has missed no heartbeat.
const RUNNING_SILENCE: Duration = Duration::from_millis(2_500);
/// Nodes that only run the catalog are numbered above this, so that workers count from 1.
const CATALOG_NODES: u32 = 1_000_000;

/// The records of the workers' directories.
#[derive(Debug)]
pub(super) struct Nodes {
    records: HashMap<WorkerId, NodeRecord>,
    /// Those whose log has grown since they were stored.
    unsaved: BTreeSet<WorkerId>,
    /// Those that have registered and not reported since.
    starting: BTreeSet<WorkerId>,
}

impl Nodes {
    pub(super) fn new(records: HashMap<WorkerId, NodeRecord>) -> Self {
        Self { records, unsaved: BTreeSet::new(), starting: BTreeSet::new() }
    }

    /// The worker that a directory is, or is to become.
    fn identify(
        &self,
        state: &CatalogState,
        request: &RegisterRequest,
    ) -> Result<WorkerId, Mismatch> {
        let by_directory =
            self.records.iter().find(|(_, record)| record.node == request.node).map(|(id, _)| *id);
        let Some(id) = request.id.or(by_directory) else {
            let is_alike = |id: &WorkerId| (id.0 > CATALOG_NODES) == (request.shards == 0);
            let last = state
                .contents()
                .workers
                .values()
                .map(|worker| worker.id)
                .chain(self.records.keys().copied())
                .filter(is_alike)
                .max();
            return Ok(WorkerId(
                last.map_or(if request.shards == 0 { CATALOG_NODES } else { 0 }, |last| last.0) + 1,
            ));
        };
        require_member(state, id)?;
        match self.records.get(&id) {
            Some(record) if record.node != request.node => Err(Mismatch::OtherDirectory {
                worker: id,
                found: request.node,
                known: record.node,
            }),
            Some(record) if request.log_end < record.log_end => Err(Mismatch::OldDirectory {
                worker: id,
                found: request.log_end,
                known: record.log_end,
            }),
            None if state.worker(id).is_none() => Err(Mismatch::UnknownWorker(id)),
            // Without a record, the worker has not started since the upgrade from format 1.
            Some(_) | None => Ok(id),
        }
    }
}

/// Refuses a worker that was removed, once its replicas are elsewhere.
fn require_member(state: &CatalogState, id: WorkerId) -> Result<(), Mismatch> {
    let has_left =
        state.worker(id).is_some_and(|worker| worker.is_removed) && !state.holds_replicas(id);
    if has_left { Err(Mismatch::Removed(id)) } else { Ok(()) }
}

/// The changes that remove the worker at whose address a new directory has appeared: its own is
/// lost.
fn replacement(state: &CatalogState, address: &str) -> Result<Vec<Change>, Mismatch> {
    let Some(known) = state.hosts().find(|worker| !address.is_empty() && worker.address == address)
    else {
        return Ok(Vec::new());
    };
    replicas::removal(state, known.id, false)
        .map_err(|_| Mismatch::EmptyDirectory { worker: known.id, address: address.to_owned() })?;
    Ok(vec![lost(known)])
}

fn lost(worker: &Worker) -> Change {
    Change::PutWorker(Worker {
        address: String::new(),
        state: WorkerState::Down,
        is_removed: true,
        ..worker.clone()
    })
}

/// What a registration changes.
fn registration(
    state: &CatalogState,
    id: WorkerId,
    request: RegisterRequest,
) -> Result<Vec<Change>, Mismatch> {
    // The last release names its protocol only in its heartbeats.
    let protocol = request.protocol.unwrap_or(rpc::PROTOCOL - 1);
    if state.is_upgraded() && protocol < rpc::PROTOCOL {
        return Err(Mismatch::EarlierRelease);
    }
    let known = state.worker(id);
    let mut changes =
        if known.is_none() { replacement(state, &request.address)? } else { Vec::new() };
    let listed = request
        .lost
        .iter()
        .filter_map(|id| state.worker(*id))
        .filter(|worker| worker.id != id && !worker.address.is_empty());
    changes.extend(listed.map(|worker| lost(worker)));
    for group in request
        .adopted
        .iter()
        .filter_map(|group| state.group(*group))
        .filter(|group| !group.is_replicated)
    {
        changes.extend(
            group
                .wanted
                .iter()
                .filter_map(|replica| state.worker(replica.worker))
                .map(|worker| lost(worker)),
        );
        changes.push(Change::PutGroup(Group {
            is_replicated: true,
            ..Group::founded(group.id, id, group.shards)
        }));
    }
    if request.catalog_role == CatalogRole::Founder && state.group(GroupId::CATALOG).is_none() {
        changes.push(Change::PutGroup(Group::founded(GroupId::CATALOG, id, 1)));
    }
    let worker = Worker {
        zone: request.zone,
        region: request.region,
        is_reserved: known.is_some_and(|known| known.is_reserved),
        sql_address: request.sql_address,
        runs_catalog: request.catalog_role != CatalogRole::None,
        is_removed: known.is_some_and(|known| known.is_removed),
        protocol,
        groups_created: known.map_or(0, |known| known.groups_created),
        ..Worker::new(id, request.address, request.shards)
    };
    changes
        .extend(known.is_none_or(|known| **known != worker).then_some(Change::PutWorker(worker)));
    Ok(changes)
}

impl CatalogService {
    pub(super) fn register_worker(
        &self,
        request: RegisterRequest,
    ) -> Result<Registration, CatalogError> {
        let cluster = self.cluster();
        if let Some(found) = request.cluster.filter(|found| *found != cluster) {
            return Err(Mismatch::Cluster { found, known: cluster }.into());
        }
        request.seen.map_or(Ok(()), |seen| self.require_position(seen))?;
        let mut nodes = self.nodes.lock();
        let id = nodes.identify(&self.state(), &request)?;
        registration(&self.state(), id, request.clone())?;
        self.oracle.advance_beyond(request.last_timestamp);
        let record =
            NodeRecord { node: request.node, run: RunId::random(), log_end: request.log_end };
        self.store.set_nodes(&[(id, record)])?;
        nodes.records.insert(id, record);
        nodes.starting.insert(id);
        self.heard.lock().insert(id, self.clock.monotonic());
        self.change(|state| Ok(registration(state, id, request)?))?;
        let version = self.place_replicas()?;
        Ok(Registration {
            id,
            cluster,
            run: record.run,
            position: CatalogPosition { run: self.store.run(), version },
        })
    }

    pub(super) fn heard_of(
        &self,
        Heartbeat { worker: id, run, log_end, protocol }: Heartbeat,
    ) -> Result<(), CatalogError> {
        require_member(&self.state(), id)?;
        let is_first = {
            let nodes = &mut *self.nodes.lock();
            let record = nodes.records.get_mut(&id).ok_or(Mismatch::UnknownWorker(id))?;
            if record.run != run {
                return Err(Mismatch::Superseded(id).into());
            }
            if log_end > record.log_end {
                record.log_end = log_end;
                nodes.unsaved.insert(id);
            }
            nodes.starting.remove(&id)
        };
        self.heard.lock().insert(id, self.clock.monotonic());
        if is_first {
            // From here on, no copy from before this start is accepted.
            self.save_nodes()?;
        }
        self.mark_silent_workers()?;
        let news = |state: &CatalogState| {
            let known = state
                .worker(id)
                .filter(|worker| worker.state != WorkerState::Up || worker.protocol != protocol)?;
            Some(Change::PutWorker(Worker {
                state: WorkerState::Up,
                protocol,
                ..Worker::clone(known)
            }))
        };
        if news(&self.state()).is_some() {
            self.change(|state| Ok(Vec::from_iter(news(state))))?;
        }
        Ok(())
    }

    /// For how long a worker has not been heard of, at least.
    pub(super) fn silence(&self, id: WorkerId) -> Duration {
        self.heard
            .lock()
            .get(&id)
            .map_or(Duration::ZERO, |heard| self.clock.monotonic().saturating_sub(*heard))
    }

    /// Whether a worker is running, for all that is known.
    pub(super) fn is_heard(&self, id: WorkerId) -> bool {
        self.silence(id) < RUNNING_SILENCE
            && self.state().worker(id).is_some_and(|worker| worker.state == WorkerState::Up)
    }

    /// Stores how far the workers' logs have come.
    pub(super) fn save_nodes(&self) -> Result<(), CatalogError> {
        let mut nodes = self.nodes.lock();
        let unsaved: Vec<_> =
            nodes.unsaved.iter().filter_map(|id| Some((*id, *nodes.records.get(id)?))).collect();
        if !unsaved.is_empty() {
            self.store.set_nodes(&unsaved)?;
            nodes.unsaved.clear();
        }
        Ok(())
    }

    /// Marks workers down that were not heard of lately. Runs with every heartbeat;
    /// [`Self::watch_workers`] runs it by time.
    pub(super) fn mark_silent_workers(&self) -> Result<(), CatalogError> {
        if self.silent_workers(&self.state.load()).is_empty() {
            return Ok(());
        }
        self.change(|state| Ok(self.silent_workers(state)))?;
        Ok(())
    }

    fn silent_workers(&self, state: &CatalogState) -> Vec<Change> {
        let now = self.clock.monotonic();
        let mut heard = self.heard.lock();
        let mut is_silent = |w: &Worker| {
            let last = *heard.entry(w.id).or_insert(now);
            w.state == WorkerState::Up && now.saturating_sub(last) > WORKER_SILENCE
        };
        let silent = state.hosts().filter(|w| is_silent(w));
        silent
            .map(|w| Change::PutWorker(Worker { state: WorkerState::Down, ..Worker::clone(w) }))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::clock::SystemClock;
    use common::ids::{CatalogVersion, LogPosition, Timestamp};
    use rpc::identity::{ClusterId, NodeId};

    use super::*;

    fn open(directory: &tempfile::TempDir) -> Arc<CatalogService> {
        CatalogService::open(directory.path(), Arc::new(SystemClock::new())).unwrap()
    }

    fn new_worker(number: u32) -> RegisterRequest {
        let (node, address, log_end) =
            (NodeId(number.into()), format!("127.0.0.1:{number}"), LogPosition(10));
        let (id, cluster, seen, sql_address, zone, region, catalog_role, lost, adopted) =
            Default::default();
        RegisterRequest {
            protocol: Some(rpc::PROTOCOL),
            id,
            node,
            cluster,
            seen,
            log_end,
            address,
            sql_address,
            zone,
            region,
            shards: 1,
            catalog_role,
            lost,
            adopted,
            last_timestamp: Timestamp::MIN,
        }
    }

    fn refusal(service: &CatalogService, request: RegisterRequest) -> Mismatch {
        match service.register_worker(request) {
            Err(CatalogError::Mismatch(mismatch)) => mismatch,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn workers_that_register_at_once_get_ids_of_their_own() {
        let directory = tempfile::tempdir().unwrap();
        let service = open(&directory);
        let register = |number: u32| service.register_worker(new_worker(number)).unwrap().id;
        let mut ids: Vec<WorkerId> = std::thread::scope(|scope| {
            let threads: Vec<_> =
                (0..8).map(|number| scope.spawn(move || register(number))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert_eq!(register(3), ids[3], "a worker that did not hear the answer gets the same one");
        ids.sort_unstable();
        assert_eq!(ids, (1..=8).map(WorkerId).collect::<Vec<_>>());
    }

    #[test]
    fn a_cluster_is_upgraded_when_its_last_node_reports_this_release() {
        let directory = tempfile::tempdir().unwrap();
        let service = open(&directory);
        let nodes = [1, 2].map(|number| service.register_worker(new_worker(number)).unwrap());
        let report = |node: Registration, protocol: u32| {
            let log_end = LogPosition(10);
            let beat = Heartbeat { worker: node.id, run: node.run, log_end, protocol };
            service.heard_of(beat).unwrap();
            service.state().is_upgraded()
        };
        assert_eq!(nodes.map(|node| report(node, rpc::PROTOCOL - 1)), [false, false]);
        assert_eq!(nodes.map(|node| report(node, rpc::PROTOCOL)), [false, true]);
    }

    #[test]
    fn an_old_node_that_joins_counts_as_old_before_its_first_heartbeat() {
        let directory = tempfile::tempdir().unwrap();
        let service = open(&directory);
        let first = service.register_worker(new_worker(1)).unwrap();
        let report = |protocol: u32| {
            let log_end = LogPosition(10);
            service.heard_of(Heartbeat { worker: first.id, run: first.run, log_end, protocol })
        };
        report(rpc::PROTOCOL - 1).unwrap();
        service.register_worker(RegisterRequest { protocol: None, ..new_worker(2) }).unwrap();
        report(rpc::PROTOCOL).unwrap();
        assert!(!service.state().is_upgraded());
    }

    #[test]
    fn only_the_directory_that_was_there_last_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let first = open(&directory).register_worker(new_worker(1)).unwrap();
        let beat = Heartbeat {
            worker: first.id,
            run: first.run,
            log_end: LogPosition(50),
            protocol: rpc::PROTOCOL,
        };
        let service = open(&directory);
        service.heard_of(beat).unwrap();
        service.shut_down();
        drop(service);

        let service = open(&directory);
        let (id, cluster, seen) = (Some(first.id), Some(first.cluster), Some(first.position));
        let same = RegisterRequest { id, cluster, seen, log_end: LogPosition(50), ..new_worker(1) };
        let with = |change: fn(&mut RegisterRequest)| {
            let mut request = same.clone();
            change(&mut request);
            refusal(&service, request)
        };
        assert!(matches!(
            with(|request| request.cluster = Some(ClusterId(1))),
            Mismatch::Cluster { .. }
        ));
        assert!(matches!(
            with(|request| request.node = NodeId(2)),
            Mismatch::OtherDirectory { .. }
        ));
        assert!(matches!(
            with(|request| request.id = Some(WorkerId(2))),
            Mismatch::UnknownWorker(_)
        ));
        assert!(matches!(
            with(|request| request.log_end = LogPosition(49)),
            Mismatch::OldDirectory { .. }
        ));
        assert!(matches!(
            with(|request| request.seen.as_mut().unwrap().run = RunId(1)),
            Mismatch::OldCatalog { .. }
        ));
        assert!(matches!(
            with(|request| request.seen.as_mut().unwrap().version = CatalogVersion(99)),
            Mismatch::OldCatalog { .. }
        ));
        service.register_worker(same).unwrap();
        assert!(matches!(
            service.heard_of(beat),
            Err(CatalogError::Mismatch(Mismatch::Superseded(_)))
        ));
    }
}
