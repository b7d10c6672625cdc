//! A host around the fake worker and catalog, and clients of such a host.

use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, ReplicaId, WorkerId};
use rpc::calls::{ByValue, CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use rpc::catalog_api::{CatalogApi, UpdateStream};
use rpc::error::RpcError;
use rpc::host_api::{
    Addressee, CatalogContext, HostApi, LeaderReply, PeerCall, ReplicaMessage, ReplicaStatus,
    Rumour,
};
use rpc::route::{CatalogRoute, GroupRoute, Member};
use rpc::worker_api::{Answer, Answering, BatchStream, FragmentRequest, WorkerApi};
use transport::{Credentials, NetworkTransport};

use crate::fakes::{FakeCatalog, FakeWorker};

/// The route to a group whose only copy is at that address.
pub(crate) fn worker_client(
    worker: WorkerId,
    address: &str,
    credentials: &Credentials,
) -> Arc<ByValue<GroupRoute>> {
    let route = GroupRoute::new(
        GroupId::founded_by(worker),
        Arc::new(NetworkTransport::new(credentials.clone())),
        Default::default(),
    );
    route.set_members(vec![Member { worker, ..Member::at(address.to_owned()) }], false);
    Arc::new(ByValue(route))
}

/// Likewise for the catalog.
pub(crate) fn catalog_client(address: &str, credentials: &Credentials) -> ByValue<CatalogRoute> {
    ByValue(
        CatalogRoute::new(
            Arc::new(NetworkTransport::new(credentials.clone())),
            vec![address.to_owned()],
        )
        .unwrap(),
    )
}

pub(crate) struct FakeHost {
    pub(crate) id: WorkerId,
    pub(crate) worker: Option<Arc<FakeWorker>>,
    pub(crate) catalog: Option<Arc<FakeCatalog>>,
}

impl std::fmt::Debug for FakeHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "worker {}", self.id)
    }
}

impl FakeHost {
    fn misaddressed(&self, meant: &str) -> Report {
        RpcError::Misaddressed(format!("is {self:?}, not {meant}")).into()
    }

    fn worker(&self, to: Addressee) -> Answer<&FakeWorker> {
        self.worker
            .as_deref()
            .filter(|_| to.worker == self.id)
            .ok_or_else(|| self.misaddressed(&format!("worker {}", to.worker)))
    }

    fn catalog(&self, context: CatalogContext) -> Answer<&FakeCatalog> {
        let catalog = self.catalog.as_deref().ok_or_else(|| self.misaddressed("the catalog"))?;
        if let Some(seen) = context.seen {
            catalog.note(format!("seen {}", seen.version));
        }
        Ok(catalog)
    }
}

impl HostApi for FakeHost {
    fn call(&self, to: Addressee, call: WorkerCall) -> Answering<'_, WorkerReply> {
        Box::pin(async move { call.run(self.worker(to)?).await })
    }

    fn fragment(&self, to: Addressee, request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move { self.worker(to)?.fragment(request).await })
    }

    fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answering<'_, CatalogReply> {
        Box::pin(async move { call.run(self.catalog(context)?).await })
    }

    fn watch_catalog(&self, context: CatalogContext) -> Answering<'_, UpdateStream> {
        Box::pin(async move { self.catalog(context)?.watch().await })
    }

    fn await_leader(&self, group: GroupId) -> Answering<'_, LeaderReply> {
        Box::pin(async move {
            let is_leader = if group == GroupId::CATALOG {
                self.catalog.is_some()
            } else {
                self.worker.is_some()
            };
            Ok(LeaderReply { is_leader, ..LeaderReply::default() })
        })
    }

    fn replicas(&self, worker: WorkerId) -> Answering<'_, Vec<ReplicaStatus>> {
        Box::pin(async move {
            let (group, replica) = (GroupId::founded_by(worker), ReplicaId(worker.0.into()));
            Ok(vec![ReplicaStatus {
                group,
                replica,
                is_leader: true,
                has_data: true,
                damage: None,
                obstacle: None,
                pending_merges: None,
                closed: None,
                members: Vec::new(),
                problem: None,
            }])
        })
    }

    fn peer(&self, _: PeerCall) -> Answering<'_, Vec<Rumour>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    fn deliver(&self, message: ReplicaMessage) -> Answering<'_, Bytes> {
        Box::pin(async move { Ok(message.body) })
    }
}
