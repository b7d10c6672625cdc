//! The route to the catalog's leader.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use common::error::Report;
use common::ids::{GroupId, Timestamp};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::attempts::Effect;
use super::leaders::{Leaders, Member, Target};
use super::oracle::SharedOracle;
use crate::calls::{Caller, CatalogCall, CatalogReply, Watches};
use crate::catalog_api::{SequenceCall, UpdateStream};
use crate::error::RpcError;
use crate::host_api::{CatalogContext, Transport};
use crate::identity::{CatalogPosition, RunId};
use crate::worker_api::Answer;

/// The route to the catalog. A watch ends when its connection breaks or the leader changes; whoever
/// watches begins again.
#[derive(Debug)]
pub struct CatalogRoute {
    path: Arc<Path>,
    /// The addresses that the node was started with. They are asked when no replica leads, since
    /// all may have moved.
    seeds: Vec<String>,
    oracle: Arc<SharedOracle>,
}

/// What a call needs; watches and the oracle's task share it.
#[derive(Debug)]
struct Path {
    leaders: Leaders,
    /// The newest update that a watch has delivered.
    seen: Mutex<Option<CatalogPosition>>,
}

impl CatalogRoute {
    /// A route that begins at these addresses: of replicas of the catalog, or of any nodes that
    /// know them.
    pub fn new(transport: Arc<dyn Transport>, seeds: Vec<String>) -> Result<Self, Report> {
        for seed in &seeds {
            transport.host(seed)?;
        }
        let path = Arc::new(Path {
            leaders: Leaders::new(GroupId::CATALOG, transport),
            seen: Mutex::default(),
        });
        let route = Self { path, seeds, oracle: Arc::default() };
        route.set_replicas(Vec::new());
        Ok(route)
    }

    /// These are the addresses of the catalog's replicas now.
    pub fn set_replicas(&self, addresses: Vec<String>) {
        let is_replicated =
            !addresses.is_empty() || self.seeds.iter().any(|seed| *seed != self.seeds[0]);
        self.path.leaders.set_members(
            addresses.into_iter().map(Member::at).collect(),
            &self.seeds,
            is_replicated,
        );
    }

    /// Where the catalog's leader was last.
    pub fn leader_address(&self) -> Option<String> {
        Some(self.path.leaders.leader()?.member.address.clone())
    }

    /// The time since the beginning of the last call that the catalog has carried out.
    pub fn silence(&self) -> Duration {
        self.path.leaders.confirmed.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Where the catalog is looked for.
    pub fn addresses(&self) -> Vec<String> {
        self.path.leaders.targets().iter().map(|target| target.member.address.clone()).collect()
    }
}

impl Path {
    async fn call(&self, call: CatalogCall) -> Answer<CatalogReply> {
        let proposal = if matches!(call, CatalogCall::Propose { .. }) {
            RunId::random().0 as u64 | 1
        } else {
            0
        };
        let context = CatalogContext { seen: *self.seen.lock(), proposal };
        let attempt = |target: Arc<Target>| {
            let call = call.clone();
            async move { target.host.call_catalog(context, call).await }
        };
        Ok(self.leaders.run(effect_of(&call), attempt).await?)
    }

    async fn timestamps(self: Arc<Self>, count: u32) -> Answer<Timestamp> {
        match self.call(CatalogCall::Timestamps { count }).await? {
            CatalogReply::Timestamps(first) => Ok(first),
            _ => Err(RpcError::Decode("not an answer to timestamps".to_owned()).into()),
        }
    }
}

fn effect_of(call: &CatalogCall) -> Effect {
    match call {
        // Another caller may have taken the values that follow meanwhile, and they would be handed
        // out again.
        CatalogCall::Sequence {
            call: SequenceCall::GiveBack { .. } | SequenceCall::Set { .. },
            ..
        } => Effect::Once,
        // Numbers that nobody has received are a gap, and nothing more.
        CatalogCall::Timestamps { .. }
        | CatalogCall::AllocateIds { .. }
        | CatalogCall::AllocateSessionNumbers { .. }
        | CatalogCall::Sequence { .. } => Effect::None,
        CatalogCall::RenewSchemaLease { .. }
        | CatalogCall::AwaitSchemaLeases { .. }
        | CatalogCall::ReadClock {} => Effect::None,
        _ => Effect::Idempotent,
    }
}

#[async_trait]
impl Caller<CatalogCall, CatalogReply> for CatalogRoute {
    async fn call(&self, call: CatalogCall) -> Answer<CatalogReply> {
        let is_local = || self.path.leaders.leader().is_some_and(|leader| leader.is_local);
        match call {
            CatalogCall::ReadClock {} if is_local() => Ok(CatalogReply::ReadClock(None)),
            CatalogCall::Timestamps { count } if !is_local() => {
                let path = Arc::clone(&self.path);
                self.oracle
                    .timestamps(count, move |count| Arc::clone(&path).timestamps(count))
                    .await
                    .map(CatalogReply::Timestamps)
            }
            call => self.path.call(call).await,
        }
    }
}

#[async_trait]
impl Watches for CatalogRoute {
    async fn watch(&self) -> Answer<UpdateStream> {
        let context = CatalogContext { seen: *self.path.seen.lock(), proposal: 0 };
        let attempt = |target: Arc<Target>| async move {
            target.host.watch_catalog(context).await.map(|updates| (target, updates))
        };
        let (target, updates) = self.path.leaders.run(Effect::None, attempt).await?;
        let (watched, path) = (Arc::clone(&self.path), Arc::clone(&self.path));
        // A leader that stands still does not end its streams.
        let updates = updates.take_until(async move { watched.leaders.moved_from(&target).await });
        Ok(updates.inspect_ok(move |update| *path.seen.lock() = Some(update.position)).boxed())
    }
}
