//! Finds the leader among the replicas of one group.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use common::error::Report;
use common::ids::{GroupId, WorkerId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::error::RpcError;
use crate::host_api::{HostApi, LEADER_POLL, Transport};
use crate::worker_api::Answer;

/// How long a call waits for its group to have a leader.
pub const LEADER_WAIT: Duration = Duration::from_secs(5);
/// A group counts as vacant when a search has taken this much longer than the last leader's answer.
const VACANT_AFTER: Duration = Duration::from_millis(LEADER_POLL.as_millis() as u64 + 100);
/// A search gives up on replicas that are silent for this long. They may only be distant, but the
/// others are asked again meanwhile.
const SEARCH_LIMIT: Duration = Duration::from_secs(1);
/// A search that finds nobody takes at least this long.
const SEARCH_PAUSE: Duration = Duration::from_millis(25);

/// A replica that may lead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub worker: WorkerId,
    pub address: String,
    pub locality: Locality,
}

/// Where a node is. Each part may be empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Locality {
    pub region: String,
    /// Its failure domain within the region.
    pub zone: String,
}

impl Locality {
    /// The distance to another region.
    pub const FARTHEST: u8 = 2;

    /// 0 within a zone, and 1 within a region.
    pub fn distance(&self, other: &Self) -> u8 {
        if self.region == other.region { u8::from(self.zone != other.zone) } else { Self::FARTHEST }
    }
}

/// A member, and its host.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) member: Member,
    pub(super) host: Arc<dyn HostApi>,
    pub(super) is_local: bool,
    /// Until then it gets no follower reads, because it has left one unanswered.
    pub(super) avoided_until: Mutex<Option<Instant>>,
}

impl Target {
    /// Whether both are the same node. Two may be listed at one address until both have registered.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.member.address == other.member.address && self.member.worker == other.member.worker
    }

    /// Whether it is the worker that has answered at its address, as far as both are known.
    fn is_worker(&self, answering: Option<WorkerId>) -> bool {
        let listed = self.member.worker;
        listed == WorkerId::default() || answering.is_none_or(|worker| worker == listed)
    }
}

#[derive(Debug, Default)]
struct Candidates {
    /// The replicas, and then the seeds: nodes that may be replicas, or know them.
    targets: Vec<Arc<Target>>,
    replicas: usize,
    is_replicated: bool,
}

impl Candidates {
    /// The seeds are used instead of the replicas as long as none is known.
    fn replicas(&self) -> &[Arc<Target>] {
        if self.replicas == 0 { &self.targets } else { &self.targets[..self.replicas] }
    }
}

/// What a search has found.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    leader: Option<Arc<Target>>,
    /// The replicas that have answered.
    reached: usize,
    /// The errors of others.
    errors: Vec<String>,
}

/// How often this process has found that a group or the catalog has another leader.
static LEADER_CHANGES: AtomicU64 = AtomicU64::new(0);

/// A number that changes whenever this process finds that a leader has.
pub fn leader_changes() -> u64 {
    LEADER_CHANGES.load(Ordering::Relaxed)
}

/// The replicas of one group, and which of them led last.
#[derive(Debug)]
pub(super) struct Leaders {
    pub(super) group: GroupId,
    transport: Arc<dyn Transport>,
    candidates: ArcSwap<Candidates>,
    /// Held while the candidates or the leader are changed, so that the leader is always a
    /// candidate.
    changing: Mutex<()>,
    leader: watch::Sender<Option<Arc<Target>>>,
    /// Whether the last search has found nobody.
    is_vacant: AtomicBool,
    /// When the last call began that a leader has carried out.
    pub(super) confirmed: Mutex<Option<Instant>>,
    /// How long the leader that was found last took to answer.
    answer_time: Mutex<Duration>,
    /// When the last search ended, and its result. Held during a search, so that all who wait share
    /// one.
    search: tokio::sync::Mutex<Option<(Instant, Found)>>,
}

impl Leaders {
    pub(super) fn new(group: GroupId, transport: Arc<dyn Transport>) -> Self {
        Self {
            group,
            transport,
            candidates: ArcSwap::default(),
            changing: Mutex::default(),
            leader: watch::Sender::new(None),
            is_vacant: AtomicBool::new(false),
            confirmed: Mutex::default(),
            answer_time: Mutex::default(),
            search: tokio::sync::Mutex::default(),
        }
    }

    /// These are the replicas and the seeds now. One whose address cannot be used is left out.
    pub(super) fn set_members(&self, replicas: Vec<Member>, seeds: &[String], is_replicated: bool) {
        let _changing = self.changing.lock();
        let mut targets: Vec<_> =
            replicas.into_iter().filter_map(|member| self.target(member)).collect();
        let replicas = targets.len();
        self.add_seeds(&mut targets, seeds);
        self.publish(Candidates { targets, replicas, is_replicated });
    }

    /// Adds replicas of the catalog that another node knows of.
    fn add_addresses(&self, addresses: &[String]) {
        let _changing = self.changing.lock();
        let known = self.candidates.load_full();
        let mut targets = known.targets.clone();
        self.add_seeds(&mut targets, addresses);
        if targets.len() > known.targets.len() {
            self.publish(Candidates { targets, replicas: known.replicas, is_replicated: true });
        }
    }

    fn add_seeds(&self, targets: &mut Vec<Arc<Target>>, addresses: &[String]) {
        for address in addresses {
            if targets.iter().all(|target| target.member.address != *address) {
                targets.extend(self.target(Member::at(address.clone())));
            }
        }
    }

    fn target(&self, member: Member) -> Option<Arc<Target>> {
        if member.address.is_empty() {
            return None;
        }
        if let Some(known) =
            self.candidates.load().targets.iter().find(|target| target.member == member)
        {
            return Some(Arc::clone(known));
        }
        let host = self
            .transport
            .host(&member.address)
            .inspect_err(|error| tracing::warn!(%error, "a replica cannot be called"))
            .ok()?;
        Some(Arc::new(Target {
            is_local: self.transport.is_local(&member.address),
            member,
            host,
            avoided_until: Mutex::default(),
        }))
    }

    fn publish(&self, candidates: Candidates) {
        let targets = &candidates.targets;
        let same =
            self.leader().and_then(|leader| targets.iter().find(|target| target.is(&leader)));
        let leader = same.or(targets.first().filter(|_| targets.len() == 1)).cloned();
        self.candidates.store(Arc::new(candidates));
        self.set_leader(leader);
    }

    fn set_leader(&self, new: Option<Arc<Target>>) {
        self.leader.send_if_modified(|leader| {
            let is_same = leader.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| old.is(new));
            LEADER_CHANGES.fetch_add(u64::from(!is_same && new.is_some()), Ordering::Relaxed);
            *leader = new;
            !is_same
        });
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

    /// The same, unless a search has found since that nobody leads: a call that waits here is known
    /// not to be carried out, but one that is sent to a silent replica is not.
    pub(super) fn trusted_leader(&self) -> Option<Arc<Target>> {
        self.leader().filter(|_| !(self.is_vacant.load(Ordering::Relaxed) && self.is_replicated()))
    }

    /// Waits until another replica than that one is known to lead.
    pub(super) async fn moved_from(&self, target: &Target) {
        let is_other =
            |leader: &Option<Arc<Target>>| leader.as_ref().is_none_or(|leader| !leader.is(target));
        // The sender is `self`: it cannot be gone.
        _ = self.leader.subscribe().wait_for(is_other).await;
    }

    /// The leader according to a search that has ended after `since`; an error once there has been
    /// none for [`LEADER_WAIT`].
    pub(super) async fn find_leader(&self, mut since: Instant) -> Answer<Arc<Target>> {
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            let Found { leader, reached, mut errors } = self.find(since).await;
            if let Some(leader) = leader {
                return Ok(leader);
            }
            since = Instant::now();
            if since >= deadline {
                let replicas = self.candidates.load().replicas().len();
                errors.sort();
                let detail = (!errors.is_empty())
                    .then(|| format!("The last errors were: {}.", errors.join("; ")));
                return Err(Report::from(RpcError::NoLeader {
                    group: self.group,
                    reached,
                    replicas,
                })
                .with(|fields| fields.detail = detail));
            }
        }
    }

    /// The result of a search that has ended after `since`.
    pub(super) async fn find(&self, since: Instant) -> Found {
        let mut last = self.search.lock().await;
        if let Some((_, found)) = last.as_ref().filter(|(ended, _)| *ended > since) {
            return found.clone();
        }
        let began = Instant::now();
        let vacant_at = began + VACANT_AFTER + *self.answer_time.lock();
        let mut search = std::pin::pin!(self.search());
        let mut found = match tokio::time::timeout_at(vacant_at, &mut search).await {
            Ok(found) => found,
            Err(_) => {
                self.is_vacant.store(true, Ordering::Relaxed);
                search.await
            }
        };
        found.leader = found.leader.and_then(|leader| self.adopt(&leader));
        self.is_vacant.store(found.leader.is_none(), Ordering::Relaxed);
        if found.leader.is_none() {
            tokio::time::sleep_until(began + SEARCH_PAUSE).await;
        }
        *last = Some((Instant::now(), found.clone()));
        found
    }

    /// Makes a replica the leader, if it is still a candidate.
    fn adopt(&self, leader: &Target) -> Option<Arc<Target>> {
        let _changing = self.changing.lock();
        let leader =
            self.candidates.load().targets.iter().find(|target| target.is(leader)).cloned()?;
        self.set_leader(Some(Arc::clone(&leader)));
        Some(leader)
    }

    async fn search(&self) -> Found {
        let candidates = self.candidates.load_full();
        // A seed may be a replica under another name, which would pass for another leader. So seeds
        // are asked only when the replicas have failed.
        let asked = if self.is_vacant.load(Ordering::Relaxed) {
            &candidates.targets[..]
        } else {
            candidates.replicas()
        };
        let ask = |at: usize, not_before: Instant| async move {
            if not_before > Instant::now() {
                tokio::time::sleep_until(not_before).await;
            }
            let sent = Instant::now();
            (asked[at].host.await_leader(self.group).await, at, sent)
        };
        let began = Instant::now();
        let mut replies: FuturesUnordered<_> = (0..asked.len()).map(|at| ask(at, began)).collect();
        let (mut found, mut is_silent) = (Found::default(), vec![true; asked.len()]);
        while is_silent.contains(&true)
            && let Ok(Some((reply, at, sent))) =
                tokio::time::timeout_at(began + SEARCH_LIMIT, replies.next()).await
        {
            let is_first = std::mem::take(&mut is_silent[at]);
            match reply {
                Ok(reply) if reply.is_leader && asked[at].is_worker(reply.worker) => {
                    *self.answer_time.lock() = sent.elapsed();
                    return Found { leader: Some(Arc::clone(&asked[at])), ..found };
                }
                Ok(reply) => {
                    found.reached += usize::from(is_first && at < candidates.replicas().len());
                    self.add_addresses(&reply.catalog_addresses);
                }
                Err(error) => found.errors.extend(is_first.then_some(error.into_fields().message)),
            }
            replies.push(ask(at, sent + LEADER_POLL));
        }
        found
    }
}

impl Member {
    /// One of which only the address is known.
    pub fn at(address: String) -> Self {
        Self { worker: WorkerId::default(), address, locality: Locality::default() }
    }
}
