//! The catalog at the other end of the simulated network, and its disk, which loses nothing: the
//! catalog's own crashes are not the subject.

use rpc::host_api::Members;
use std::future::Future;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, Oid, Timestamp, WorkerId};
use parking_lot::Mutex;
use redb::StorageBackend;
use rpc::catalog_api::{
    CatalogApi, Decisions, Heartbeat, LeaseGrant, RegisterRequest, Registration, SequenceAnswer,
    SequenceCall, Undecided, UpdateStream,
};
use rpc::error::RpcError;
use rpc::worker_api::Answer;

use crate::injected_bugs::InjectedBug;
use crate::network::{Link, Network};
use crate::registry::Registry;

/// A client of one node.
pub(crate) struct CatalogClient {
    pub(crate) network: Arc<Network>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) link: Link,
}

impl CatalogClient {
    async fn call<T, F, W>(&self, name: &'static str, work: F) -> Answer<T>
    where
        T: Send + 'static,
        F: FnOnce(Arc<dyn CatalogApi>) -> W + Send + 'static,
        W: Future<Output = Answer<T>> + Send + 'static,
    {
        let registry = Arc::clone(&self.registry);
        let served = move || registry.catalog().map(|catalog| catalog as Arc<dyn CatalogApi>);
        let carried_out =
            move || async move { work(served().ok_or(RpcError::NotServed("catalog"))?).await };
        self.network.call(self.link, name, carried_out).await
    }
}

#[async_trait]
impl CatalogApi for CatalogClient {
    async fn propose(&self, base: CatalogVersion, changes: Bytes) -> Answer<CatalogVersion> {
        self.call("propose", move |catalog| async move { catalog.propose(base, changes).await })
            .await
    }

    async fn watch(&self) -> Answer<UpdateStream> {
        self.call("watch", |catalog| async move { catalog.watch().await }).await
    }

    async fn timestamps(&self, count: u32) -> Answer<Timestamp> {
        let first = self
            .call("timestamps", move |catalog| async move { catalog.timestamps(count).await })
            .await?;
        let goes_back = self.network.bug() == Some(InjectedBug::OracleGoesBack)
            && self.network.random.permille(50);
        Ok(if goes_back { Timestamp(first.0.saturating_sub(40_000 << 10)) } else { first })
    }

    async fn allocate_ids(&self, count: u32) -> Answer<u64> {
        self.call("allocate_ids", move |catalog| async move { catalog.allocate_ids(count).await })
            .await
    }

    async fn allocate_session_numbers(&self, count: u32) -> Answer<u64> {
        self.call("allocate_session_numbers", move |catalog| async move {
            catalog.allocate_session_numbers(count).await
        })
        .await
    }

    async fn sequence(&self, sequence: Oid, call: SequenceCall) -> Answer<SequenceAnswer> {
        self.call("sequence", move |catalog| async move { catalog.sequence(sequence, call).await })
            .await
    }

    async fn register(&self, request: Box<RegisterRequest>) -> Answer<Registration> {
        self.call("register", |catalog| async move { catalog.register(request).await }).await
    }

    async fn heartbeat(&self, heartbeat: Heartbeat) -> Answer<()> {
        self.call("heartbeat", move |catalog| async move { catalog.heartbeat(heartbeat).await })
            .await
    }

    async fn renew_schema_lease(
        &self,
        name: String,
        address: String,
        seen: CatalogVersion,
    ) -> Answer<LeaseGrant> {
        self.call("renew_schema_lease", move |catalog| async move {
            catalog.renew_schema_lease(name, address, seen).await
        })
        .await
    }

    async fn await_schema_leases(&self, version: CatalogVersion) -> Answer<()> {
        self.call("await_schema_leases", move |catalog| async move {
            catalog.await_schema_leases(version).await
        })
        .await
    }

    async fn coordinator_alive(&self, name: String, address: String) -> Answer<()> {
        self.call("coordinator_alive", move |catalog| async move {
            catalog.coordinator_alive(name, address).await
        })
        .await
    }

    async fn report_members(&self, group: GroupId, epoch: u64, members: Members) -> Answer<()> {
        self.call("report_members", move |catalog| async move {
            catalog.report_members(group, epoch, members).await
        })
        .await
    }

    async fn remove_worker(&self, worker: WorkerId) -> Answer<CatalogVersion> {
        self.call(
            "remove_worker",
            move |catalog| async move { catalog.remove_worker(worker).await },
        )
        .await
    }

    async fn prepares_decided(
        &self,
        group: GroupId,
        up_to: Timestamp,
    ) -> Answer<Vec<(GroupId, Timestamp)>> {
        self.call("votes_decided", move |catalog| async move {
            catalog.prepares_decided(group, up_to).await
        })
        .await
    }

    async fn exchange_decisions(
        &self,
        group: GroupId,
        up_to: Timestamp,
        undecided: Undecided,
    ) -> Answer<Decisions> {
        self.call("votes_decided", move |catalog| async move {
            catalog.exchange_decisions(group, up_to, undecided).await
        })
        .await
    }

    async fn oldest_snapshot(&self, node: String, oldest: Timestamp) -> Answer<Timestamp> {
        self.call("oldest_snapshot", move |catalog| async move {
            catalog.oldest_snapshot(node, oldest).await
        })
        .await
    }

    async fn backup(&self, call: Bytes) -> Answer<Bytes> {
        self.call("backup", move |catalog| async move { catalog.backup(call).await }).await
    }
}

/// A file in memory that outlives the catalog's lives; only the newest one may use it.
#[derive(Clone, Debug, Default)]
pub(crate) struct CatalogFile {
    state: Arc<Mutex<CatalogFileState>>,
    life: u32,
}

#[derive(Debug, Default)]
struct CatalogFileState {
    life: u32,
    data: Vec<u8>,
}

impl CatalogFile {
    /// The file for the next life.
    pub(crate) fn next_life(&self) -> Self {
        let mut state = self.state.lock();
        state.life += 1;
        Self { state: Arc::clone(&self.state), life: state.life }
    }

    fn with<T>(&self, work: impl FnOnce(&mut Vec<u8>) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.state.lock();
        if state.life == self.life {
            work(&mut state.data)
        } else {
            Err(io::Error::other("the node is dead"))
        }
    }
}

impl StorageBackend for CatalogFile {
    fn len(&self) -> io::Result<u64> {
        self.with(|data| Ok(data.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let begin = usize::try_from(offset).map_err(io::Error::other)?;
        self.with(|data| {
            out.copy_from_slice(
                data.get(begin..begin + out.len())
                    .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?,
            );
            Ok(())
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        self.with(|data| {
            data.resize(len, 0);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.with(|_| Ok(()))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let begin = usize::try_from(offset).map_err(io::Error::other)?;
        self.with(|data| {
            let end = begin + bytes.len();
            if data.len() < end {
                data.resize(end, 0);
            }
            data[begin..end].copy_from_slice(bytes);
            Ok(())
        })
    }
}
