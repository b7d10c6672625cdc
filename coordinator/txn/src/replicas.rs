//! The status of replicas, as their hosts report it. The catalog knows where the copies should
//! be, but not who leads or how far each has come.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::{Group, Worker, WorkerState};
use catalog::state::CatalogState;
use common::ids::{GroupId, WorkerId};
use futures::future::join_all;
use rpc::directory::WorkerDirectory;
use rpc::host_api::{MemberStatus, Replica, ReplicaStatus};

use crate::coordinator::Coordinator;

/// A host that takes longer to answer a survey counts as unreachable.
const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// The replicas of all groups at one moment. It needs no leader, not the catalog's either.
#[derive(Debug)]
pub struct Survey {
    pub state: Arc<CatalogState>,
    /// Of the hosts that have answered.
    pub answers: HashMap<WorkerId, Vec<ReplicaStatus>>,
}

impl Survey {
    /// What the host of a replica says of it.
    pub fn status(&self, group: GroupId, replica: Replica) -> Option<&ReplicaStatus> {
        self.answers
            .get(&replica.worker)?
            .iter()
            .find(|status| status.group == group && status.replica == replica.id)
    }

    /// The replica that serves a group. Of two that say so, one has not heard of the other's
    /// election yet, and reaches fewer members.
    pub fn leader(&self, group: &Group) -> Option<(Replica, &ReplicaStatus)> {
        let answered = group
            .replicas()
            .filter_map(|replica| Some((*replica, self.status(group.id, *replica)?)));
        let reached = |status: &ReplicaStatus| {
            status.members.iter().filter(|member| member.is_reachable).count()
        };
        answered.filter(|(_, status)| status.is_leader).max_by_key(|(_, status)| reached(status))
    }

    /// The worker that is responsible for a group: its leader, or the holder of its only copy even
    /// while that is down.
    pub fn worker_of(&self, group: GroupId) -> Option<WorkerId> {
        let group = self.state.group(group)?;
        let only = || group.wanted.first().filter(|_| group.replicas().count() == 1).copied();
        self.leader(group).map(|(replica, _)| replica).or_else(only).map(|replica| replica.worker)
    }
}

impl Coordinator {
    /// Asks all hosts at the same time.
    pub async fn survey(&self) -> Survey {
        let state = self.cache.current();
        let asked = state.hosts().map(|worker| async {
            Some((worker.id, self.replicas_of(&state, worker, ANSWER_WAIT).await?))
        });
        let answers = join_all(asked).await.into_iter().flatten().collect();
        Survey { state, answers }
    }

    /// What a host says of its replicas, if it answers in time.
    pub(crate) async fn replicas_of(
        &self,
        state: &CatalogState,
        worker: &Worker,
        limit: Duration,
    ) -> Option<Vec<ReplicaStatus>> {
        let host = if worker.address.is_empty() {
            None
        } else {
            self.directory.host(&worker.address).ok()
        };
        match host {
            Some(host) => tokio::time::timeout(limit, host.replicas(worker.id)).await.ok()?.ok(),
            None => (worker.state == WorkerState::Up)
                .then(|| single_copies(state, &*self.directory, worker.id)),
        }
    }

    /// Whether a group's commits go through Raft. One that the catalog wants replicated may still
    /// be written directly, until a leader reports its members.
    pub(crate) fn runs_raft(&self, group: GroupId) -> bool {
        self.has_replicated_groups()
            && self
                .cache
                .current()
                .group(group)
                .is_some_and(|group| group.is_replicated && group.members.version > (0, 0))
    }
}

/// The replicas of a worker that is up and has no host to ask, as under `partita start`: each is
/// its group's only copy.
fn single_copies(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    worker: WorkerId,
) -> Vec<ReplicaStatus> {
    let status = |group: &Arc<Group>| {
        let replica = group.replica_on(worker)?;
        let members =
            vec![MemberStatus { replica, is_voter: true, is_reachable: true, lag_ms: Some(0) }];
        let leader = directory.leader(group.id).ok();
        Some(ReplicaStatus {
            group: group.id,
            replica: replica.id,
            is_leader: true,
            has_data: true,
            damage: leader.as_ref().and_then(|leader| leader.damage()),
            pending_merges: leader.and_then(|leader| leader.pending_merges()),
            obstacle: None,
            closed: None,
            members,
            problem: None,
        })
    };
    state.all_groups().filter(|group| !group.is_replicated).filter_map(status).collect()
}
