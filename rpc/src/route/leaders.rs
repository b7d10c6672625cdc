//! Finds the leader among the replicas of one group, and runs calls against it.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use common::error::Report;
use common::ids::{GroupId, WorkerId};
use common::sqlstate::SqlState;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::error::{NOT_LEADER, REFUSED, RpcError, is_lost_answer};
use crate::host_api::{HostApi, LEADER_POLL, Transport};
use crate::worker_api::Answer;

/// How long a call waits for its group to have a leader.
pub const LEADER_WAIT: Duration = Duration::from_secs(5);
/// While a call is unanswered, the replicas are asked this often whether another one leads.
const PATIENCE: Duration = Duration::from_millis(200);
/// How long the answer of a former leader is still waited for: it may be on its way.
const GRACE: Duration = Duration::from_millis(50);
/// A search gives up on replicas that are silent for this long, and the next one asks all of them again.
const SEARCH_LIMIT: Duration = Duration::from_millis(LEADER_POLL.as_millis() as u64 + 100);
/// A search that finds nobody takes at least this long.
const SEARCH_PAUSE: Duration = Duration::from_millis(25);

/// A replica that may lead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub worker: WorkerId,
    pub address: String,
    pub zone: String,
}

/// A member, and its host.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) member: Member,
    pub(super) host: Arc<dyn HostApi>,
    pub(super) is_local: bool,
}

#[derive(Debug, Default)]
struct Candidates {
    targets: Vec<Arc<Target>>,
    is_replicated: bool,
}

/// What a search has found.
#[derive(Clone, Debug, Default)]
struct Found {
    leader: Option<Arc<Target>>,
    /// The replicas that have answered.
    reached: usize,
}

/// The replicas of one group, and which of them led last.
#[derive(Debug)]
pub(super) struct Leaders {
    pub(super) group: GroupId,
    transport: Arc<dyn Transport>,
    candidates: ArcSwap<Candidates>,
    leader: watch::Sender<Option<Arc<Target>>>,
    /// When the last search ended, and its result. Held during a search, so that all who wait share one.
    search: tokio::sync::Mutex<(Instant, Found)>,
}

impl Leaders {
    pub(super) fn new(group: GroupId, transport: Arc<dyn Transport>) -> Self {
        let search = tokio::sync::Mutex::new((Instant::now(), Found::default()));
        Self { group, transport, candidates: ArcSwap::default(), leader: watch::Sender::new(None), search }
    }

    /// These are the replicas now. One whose address cannot be used is left out.
    pub(super) fn set_members(&self, members: Vec<Member>, is_replicated: bool) {
        let known = self.candidates.load();
        if known.is_replicated == is_replicated && known.targets.iter().map(|target| &target.member).eq(&members) {
            return;
        }
        let target = |member: Member| {
            let host =
                self.transport.host(&member.address).inspect_err(|error| tracing::warn!(%error, "a replica cannot be called")).ok()?;
            Some(Arc::new(Target { is_local: self.transport.is_local(&member.address), member, host }))
        };
        let targets: Vec<_> = members.into_iter().filter(|member| !member.address.is_empty()).filter_map(target).collect();
        self.leader.send_if_modified(|leader| {
            let same = leader.as_ref().and_then(|leader| targets.iter().find(|target| target.member.address == leader.member.address));
            let has_moved = same.is_none();
            *leader = same.or(targets.first().filter(|_| targets.len() == 1)).cloned();
            has_moved
        });
        self.candidates.store(Arc::new(Candidates { targets, is_replicated }));
    }

    pub(super) fn targets(&self) -> Vec<Arc<Target>> {
        self.candidates.load().targets.clone()
    }

    pub(super) fn is_replicated(&self) -> bool {
        self.candidates.load().is_replicated
    }

    /// The replica that led last.
    pub(super) fn leader(&self) -> Option<Arc<Target>> {
        self.leader.borrow().clone()
    }

    /// Waits until another replica than that one is known to lead.
    pub(super) async fn moved_from(&self, target: &Target) {
        let is_other = |leader: &Option<Arc<Target>>| leader.as_ref().is_none_or(|leader| leader.member.address != target.member.address);
        // The sender is `self`: it cannot be gone.
        _ = self.leader.subscribe().wait_for(is_other).await;
    }

    /// Runs `attempt` against the leader, until one has carried it out or [`LEADER_WAIT`] has passed without any.
    /// After a lost answer it is repeated only if `may_repeat`, which learns whether the leader has changed since.
    pub(super) async fn run<T, F: Future<Output = Answer<T>>>(
        &self,
        may_repeat: impl Fn(bool) -> bool,
        attempt: impl Fn(Arc<Target>) -> F,
    ) -> Answer<T> {
        let (mut next, mut deadline) = (self.leader(), None);
        loop {
            let mut lost = None;
            if let Some(target) = next {
                let error = match self.watched(&target, attempt(Arc::clone(&target))).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) => error,
                };
                if error.sqlstate != NOT_LEADER {
                    let is_lost = is_lost_answer(&error);
                    if !self.is_replicated() || !(is_unreachable(&error) || (is_lost && may_repeat(true))) {
                        return Err(error);
                    }
                    lost = is_lost.then_some((target, error));
                }
            }
            let found = self.find_until(*deadline.get_or_insert_with(|| Instant::now() + LEADER_WAIT)).await?;
            if let Some((_, error)) = lost.filter(|(target, _)| target.member.address == found.member.address && !may_repeat(false)) {
                return Err(error);
            }
            next = Some(found);
        }
    }

    /// The answer of a replica, unless it loses the leadership first.
    pub(super) async fn watched<T>(&self, target: &Target, answer: impl Future<Output = Answer<T>>) -> Answer<T> {
        if !self.is_replicated() {
            return answer.await;
        }
        let superseded = async {
            tokio::time::sleep(PATIENCE).await;
            Box::pin(self.superseded(target)).await;
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            () = superseded => Err(RpcError::LeaderLost(self.group).into()),
        }
    }

    /// Ends when another replica leads, or none has for [`LEADER_WAIT`].
    async fn superseded(&self, target: &Target) {
        while let Ok(leader) = self.find_until(Instant::now() + LEADER_WAIT).await {
            if leader.member.address != target.member.address {
                return tokio::time::sleep(GRACE).await;
            }
            tokio::time::sleep(PATIENCE).await;
        }
    }

    async fn find_until(&self, deadline: Instant) -> Answer<Arc<Target>> {
        loop {
            let Found { leader, reached } = self.find().await;
            match leader {
                Some(leader) if Instant::now() < deadline => return Ok(leader),
                _ if Instant::now() < deadline => {}
                _ => return Err(RpcError::NoLeader { group: self.group, reached, replicas: self.candidates.load().targets.len() }.into()),
            }
        }
    }

    async fn find(&self) -> Found {
        let asked = Instant::now();
        let mut last = self.search.lock().await;
        if last.0 <= asked {
            let found = self.search().await;
            match &found.leader {
                Some(leader) => _ = self.leader.send_replace(Some(Arc::clone(leader))),
                None => tokio::time::sleep_until(asked + SEARCH_PAUSE).await,
            }
            *last = (Instant::now(), found);
        }
        last.1.clone()
    }

    async fn search(&self) -> Found {
        let ask = |target: Arc<Target>| async move { (target.host.await_leader(self.group).await, target) };
        let replies: FuturesUnordered<_> = self.targets().into_iter().map(ask).collect();
        let mut replies = std::pin::pin!(replies.take_until(tokio::time::sleep(SEARCH_LIMIT)));
        let mut found = Found::default();
        while let Some((reply, target)) = replies.next().await {
            let Ok(reply) = reply else { continue };
            found.reached += 1;
            if reply.is_leader {
                return Found { leader: Some(target), ..found };
            }
            self.add_addresses(reply.catalog_addresses);
        }
        found
    }

    /// Adds replicas of the catalog that another node knows of.
    fn add_addresses(&self, addresses: Vec<String>) {
        let mut members: Vec<Member> = self.targets().iter().map(|target| target.member.clone()).collect();
        let known = members.len();
        for address in addresses {
            if members.iter().all(|member| member.address != address) {
                members.push(Member::at(address));
            }
        }
        if members.len() > known {
            self.set_members(members, true);
        }
    }
}

impl Member {
    /// One of which only the address is known.
    pub fn at(address: String) -> Self {
        Self { worker: WorkerId::default(), address, zone: String::new() }
    }
}

/// Whether a call has not reached the node that it was meant for.
fn is_unreachable(error: &Report) -> bool {
    error.sqlstate == REFUSED || (error.retryable && error.sqlstate == SqlState::CONNECTION_FAILURE)
}
