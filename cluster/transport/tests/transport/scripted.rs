//! Hosts named `a`, `b`, `c` and so on, which follow one script and note the calls that they get.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, Timestamp, WorkerId};
use futures::StreamExt;
use parking_lot::Mutex;
use rpc::calls::{ByValue, CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use rpc::catalog_api::{CatalogApi, UpdateStream};
use rpc::error::RpcError;
use rpc::host_api::{
    Addressee, CatalogContext, HostApi, LeaderReply, PeerCall, ReplicaMessage, ReplicaStatus,
    Rumour, Transport,
};
use rpc::route::Locality;
use rpc::route::{CatalogRoute, GroupRoute, Member};
use rpc::worker_api::{Answer, Answering, BatchStream, FragmentRequest};

use crate::fakes::{FakeCatalog, FakeWorker, batch};

/// What becomes of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fate {
    Refused,
    Unreachable,
    Lost,
    /// Neither it nor any later call to that host is answered.
    Silent,
    /// It is answered when the test adds a permit to [`Script::permits`].
    Held,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) leader: Option<char>,
    /// The fates of the next calls, each with the leader from then on. Without one, the leader
    /// answers and the others refuse.
    pub(crate) fates: VecDeque<(Fate, Option<char>)>,
    pub(crate) silent: String,
    /// Those that are no replicas, but know them.
    pub(crate) seeds: String,
    pub(crate) local: Option<char>,
    /// The hosts that were called, in order.
    pub(crate) called: String,
    /// When a host was last asked whether it leads.
    pub(crate) searched: Option<tokio::time::Instant>,
    pub(crate) proposals: Vec<u64>,
    /// Of the requests for timestamps, in the order of their arrival.
    pub(crate) counts: Vec<u32>,
}

#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) state: Arc<Mutex<State>>,
    pub(crate) permits: Arc<tokio::sync::Semaphore>,
}

impl Script {
    /// `a` leads.
    pub(crate) fn new(fates: &[(Fate, Option<char>)]) -> Self {
        let state =
            State { leader: Some('a'), fates: fates.iter().copied().collect(), ..State::default() };
        Self {
            state: Arc::new(Mutex::new(state)),
            permits: Arc::new(tokio::sync::Semaphore::new(0)),
        }
    }

    /// The route from zone `b` to a group with those replicas, each in the zone of its name.
    pub(crate) fn group(&self, replicas: &str) -> ByValue<GroupRoute> {
        let zone = |name: char| Locality { zone: name.to_string(), ..Locality::default() };
        let route = GroupRoute::new(GroupId(1), Arc::new(self.clone()), zone('b'));
        let member = |name: char| Member { locality: zone(name), ..Member::at(name.to_string()) };
        route.set_members(replicas.chars().map(member).collect(), replicas.len() > 1);
        ByValue(route)
    }

    pub(crate) fn catalog(&self, seeds: &str) -> ByValue<CatalogRoute> {
        ByValue(
            CatalogRoute::new(Arc::new(self.clone()), seeds.chars().map(String::from).collect())
                .unwrap(),
        )
    }

    pub(crate) fn called(&self) -> String {
        self.state.lock().called.clone()
    }
}

impl Transport for Script {
    fn host(&self, address: &str) -> Answer<Arc<dyn HostApi>> {
        Ok(Arc::new(ScriptedHost(address.parse().unwrap(), self.clone())))
    }

    fn is_local(&self, address: &str) -> bool {
        self.state.lock().local == address.parse().ok()
    }
}

#[derive(Debug)]
struct ScriptedHost(char, Script);

impl ScriptedHost {
    fn fate(&self, may_follow: bool) -> Answer<Option<Fate>> {
        let mut state = self.1.state.lock();
        state.called.push(self.0);
        if state.seeds.contains(self.0) {
            return Err(RpcError::Misaddressed("is no replica".to_owned()).into());
        }
        if state.silent.contains(self.0) {
            return Ok(Some(Fate::Silent));
        }
        let Some((fate, leader)) = state.fates.pop_front() else {
            return Ok((state.leader != Some(self.0) && !may_follow).then_some(Fate::Refused));
        };
        state.leader = leader;
        if matches!(fate, Fate::Silent) {
            state.silent.push(self.0);
        }
        Ok(Some(fate))
    }

    async fn admit(&self, may_follow: bool) -> Answer<()> {
        let (peer, cause) = (self.0.to_string(), "as scripted".to_owned());
        match self.fate(may_follow)? {
            None => {}
            Some(Fate::Held) => self.1.permits.acquire().await.unwrap().forget(),
            Some(Fate::Refused) => return Err(RpcError::NotLeader(GroupId(1)).into()),
            Some(Fate::Unreachable) => return Err(RpcError::NotConnected { peer, cause }.into()),
            Some(Fate::Lost) => return Err(RpcError::ConnectionLost { peer, cause }.into()),
            Some(Fate::Silent) => std::future::pending().await,
        }
        Ok(())
    }
}

impl HostApi for ScriptedHost {
    fn call(&self, _: Addressee, call: WorkerCall) -> Answering<'_, WorkerReply> {
        Box::pin(async move {
            self.admit(call.follower_snapshot().is_some()).await?;
            call.run(&FakeWorker::default()).await
        })
    }

    /// One batch, and then silence.
    fn fragment(&self, _: Addressee, _: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move {
            self.admit(false).await?;
            Ok(futures::stream::iter([Ok(batch(0, 1))]).chain(futures::stream::pending()).boxed())
        })
    }

    fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answering<'_, CatalogReply> {
        Box::pin(async move {
            let reply = match call {
                CatalogCall::Timestamps { count } => {
                    let counts = &mut self.1.state.lock().counts;
                    counts.push(count);
                    CatalogReply::Timestamps(Timestamp(1_000 * counts.len() as u64))
                }
                CatalogCall::Propose { .. } => {
                    self.1.state.lock().proposals.push(context.proposal);
                    CatalogReply::Propose(CatalogVersion(2))
                }
                _ => CatalogReply::Heartbeat(()),
            };
            self.admit(false).await.map(|()| reply)
        })
    }

    fn watch_catalog(&self, _: CatalogContext) -> Answering<'_, UpdateStream> {
        Box::pin(async move {
            self.admit(false).await?;
            Ok(FakeCatalog::default().watch().await?.chain(futures::stream::pending()).boxed())
        })
    }

    fn await_leader(&self, group: GroupId) -> Answering<'_, LeaderReply> {
        Box::pin(async move {
            self.1.state.lock().searched = Some(tokio::time::Instant::now());
            if self.1.state.lock().silent.contains(self.0) {
                std::future::pending::<()>().await;
            }
            let is_leader = self.1.state.lock().leader == Some(self.0);
            if !is_leader {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let known = if group == GroupId::CATALOG { "abc" } else { "" };
            let catalog_addresses = known.chars().map(String::from).collect();
            Ok(LeaderReply { is_leader, catalog_addresses, worker: None })
        })
    }

    fn replicas(&self, _: WorkerId) -> Answering<'_, Vec<ReplicaStatus>> {
        Box::pin(async move { Err(Report::internal("no route asks for this")) })
    }

    fn peer(&self, _: PeerCall) -> Answering<'_, Vec<Rumour>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    fn deliver(&self, _: ReplicaMessage) -> Answering<'_, Bytes> {
        Box::pin(async move { Err(Report::internal("no route asks for this")) })
    }
}
