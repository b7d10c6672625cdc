//! The route to the catalog's leader.

use std::sync::Arc;

use async_trait::async_trait;
use common::error::Report;
use common::ids::GroupId;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::leaders::{Leaders, Member, Target};
use crate::calls::{Caller, CatalogCall, CatalogReply, Watches};
use crate::catalog_api::{SequenceCall, UpdateStream};
use crate::host_api::{CatalogContext, Transport};
use crate::identity::{CatalogPosition, RunId};
use crate::worker_api::Answer;

/// The route to the catalog. A watch ends when its connection breaks or the leader changes; whoever watches begins again.
#[derive(Debug)]
pub struct CatalogRoute {
    leaders: Arc<Leaders>,
    /// The addresses that the node was started with. They are asked beside the replicas, which may all have moved.
    seeds: Vec<String>,
    /// The newest update that a watch has delivered.
    seen: Arc<Mutex<Option<CatalogPosition>>>,
}

impl CatalogRoute {
    /// A route that begins at these addresses: of replicas of the catalog, or of any nodes that know them.
    pub fn new(transport: Arc<dyn Transport>, seeds: Vec<String>) -> Result<Self, Report> {
        for seed in &seeds {
            transport.host(seed)?;
        }
        let route = Self { leaders: Arc::new(Leaders::new(GroupId::CATALOG, transport)), seeds, seen: Arc::default() };
        route.set_replicas(Vec::new());
        Ok(route)
    }

    /// These are the addresses of the catalog's replicas now.
    pub fn set_replicas(&self, mut addresses: Vec<String>) {
        let has_replicas = !addresses.is_empty();
        for seed in &self.seeds {
            if !addresses.contains(seed) {
                addresses.push(seed.clone());
            }
        }
        let is_replicated = has_replicas || addresses.len() > 1;
        self.leaders.set_members(addresses.into_iter().map(Member::at).collect(), is_replicated);
    }

    /// Where the catalog is looked for.
    pub fn addresses(&self) -> Vec<String> {
        self.leaders.targets().iter().map(|target| target.member.address.clone()).collect()
    }
}

#[async_trait]
impl Caller<CatalogCall, CatalogReply> for CatalogRoute {
    async fn call(&self, call: CatalogCall) -> Answer<CatalogReply> {
        let proposal = if matches!(call, CatalogCall::Propose { .. }) { RunId::random().0 as u64 | 1 } else { 0 };
        let context = CatalogContext { seen: *self.seen.lock(), proposal };
        // Somebody else may have taken the returned values meanwhile.
        let may_repeat = !matches!(call, CatalogCall::Sequence { call: SequenceCall::GiveBack { .. }, .. });
        let attempt = |target: Arc<Target>| {
            let call = call.clone();
            async move { target.host.call_catalog(context, call).await }
        };
        self.leaders.run(|_| may_repeat, attempt).await
    }
}

#[async_trait]
impl Watches for CatalogRoute {
    async fn watch(&self) -> Answer<UpdateStream> {
        let context = CatalogContext { seen: *self.seen.lock(), proposal: 0 };
        let attempt = |target: Arc<Target>| async move { target.host.watch_catalog(context).await.map(|updates| (target, updates)) };
        let (target, updates) = self.leaders.run(|_| true, attempt).await?;
        let (leaders, seen) = (Arc::clone(&self.leaders), Arc::clone(&self.seen));
        // A leader that stands still does not end its streams.
        let updates = updates.take_until(async move { leaders.moved_from(&target).await });
        Ok(updates.inspect_ok(move |update| *seen.lock() = Some(update.position)).boxed())
    }
}
