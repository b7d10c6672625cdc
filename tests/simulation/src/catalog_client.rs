//! The catalog at the other end of the simulated network, and its disk, which loses nothing: the
//! catalog's own crashes are not the subject.

use rpc::host_api::Members;
use std::future::Future;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, Oid, Timestamp, WorkerId};
use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use rpc::catalog_api::{
    CatalogApi, Decisions, Heartbeat, LeaseGrant, RegisterRequest, Registration, SequenceAnswer,
    SequenceCall, Undecided, UpdateStream,
};
use rpc::error::RpcError;
use rpc::worker_api::{Answer, Answering};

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

impl CatalogApi for CatalogClient {
    fn propose(&self, base: CatalogVersion, changes: Bytes) -> Answering<'_, CatalogVersion> {
        Box::pin(async move {
            self.call("propose", move |catalog| async move { catalog.propose(base, changes).await })
                .await
        })
    }

    fn watch(&self) -> Answering<'_, UpdateStream> {
        Box::pin(
            async move { self.call("watch", |catalog| async move { catalog.watch().await }).await },
        )
    }

    fn timestamps(&self, count: u32) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            let first = self
                .call("timestamps", move |catalog| async move { catalog.timestamps(count).await })
                .await?;
            let goes_back = self.network.bug() == Some(InjectedBug::OracleGoesBack)
                && self.network.random.permille(50);
            Ok(if goes_back { Timestamp(first.0.saturating_sub(40_000 << 10)) } else { first })
        })
    }

    fn allocate_ids(&self, count: u32) -> Answering<'_, u64> {
        Box::pin(async move {
            self.call(
                "allocate_ids",
                move |catalog| async move { catalog.allocate_ids(count).await },
            )
            .await
        })
    }

    fn allocate_session_numbers(&self, count: u32) -> Answering<'_, u64> {
        Box::pin(async move {
            self.call("allocate_session_numbers", move |catalog| async move {
                catalog.allocate_session_numbers(count).await
            })
            .await
        })
    }

    fn sequence(&self, sequence: Oid, call: SequenceCall) -> Answering<'_, SequenceAnswer> {
        Box::pin(async move {
            self.call(
                "sequence",
                move |catalog| async move { catalog.sequence(sequence, call).await },
            )
            .await
        })
    }

    fn register(&self, request: Box<RegisterRequest>) -> Answering<'_, Registration> {
        Box::pin(async move {
            self.call("register", |catalog| async move { catalog.register(request).await }).await
        })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("heartbeat", move |catalog| async move { catalog.heartbeat(heartbeat).await })
                .await
        })
    }

    fn renew_schema_lease(
        &self,
        name: String,
        address: String,
        seen: CatalogVersion,
    ) -> Answering<'_, LeaseGrant> {
        Box::pin(async move {
            self.call("renew_schema_lease", move |catalog| async move {
                catalog.renew_schema_lease(name, address, seen).await
            })
            .await
        })
    }

    fn await_schema_leases(&self, version: CatalogVersion) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("await_schema_leases", move |catalog| async move {
                catalog.await_schema_leases(version).await
            })
            .await
        })
    }

    fn coordinator_alive(&self, name: String, address: String) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("coordinator_alive", move |catalog| async move {
                catalog.coordinator_alive(name, address).await
            })
            .await
        })
    }

    fn report_members(&self, group: GroupId, epoch: u64, members: Members) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("report_members", move |catalog| async move {
                catalog.report_members(group, epoch, members).await
            })
            .await
        })
    }

    fn remove_worker(&self, worker: WorkerId) -> Answering<'_, CatalogVersion> {
        Box::pin(async move {
            self.call(
                "remove_worker",
                move |catalog| async move { catalog.remove_worker(worker).await },
            )
            .await
        })
    }

    fn prepares_decided(
        &self,
        group: GroupId,
        up_to: Timestamp,
    ) -> Answering<'_, Vec<(GroupId, Timestamp)>> {
        Box::pin(async move {
            self.call("votes_decided", move |catalog| async move {
                catalog.prepares_decided(group, up_to).await
            })
            .await
        })
    }

    fn exchange_decisions(
        &self,
        group: GroupId,
        up_to: Timestamp,
        undecided: Undecided,
    ) -> Answering<'_, Decisions> {
        Box::pin(async move {
            self.call("votes_decided", move |catalog| async move {
                catalog.exchange_decisions(group, up_to, undecided).await
            })
            .await
        })
    }

    fn oldest_snapshot(&self, node: String, oldest: Timestamp) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            self.call("oldest_snapshot", move |catalog| async move {
                catalog.oldest_snapshot(node, oldest).await
            })
            .await
        })
    }

    fn backup(&self, call: Bytes) -> Answering<'_, Bytes> {
        Box::pin(async move {
            self.call("backup", move |catalog| async move { catalog.backup(call).await }).await
        })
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

    fn with<T>(&self, work: impl FnOnce(&mut Vec<u8>) -> io::Result<T>) -> Result<T, BackendError> {
        let mut state = self.state.lock();
        if state.life == self.life {
            Ok(work(&mut state.data)?)
        } else {
            Err(io::Error::other("the node is dead").into())
        }
    }
}

impl StorageBackend for CatalogFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.with(|data| Ok(data.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let begin = usize::try_from(offset).map_err(io::Error::other)?;
        self.with(|data| {
            out.copy_from_slice(
                data.get(begin..begin + out.len())
                    .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?,
            );
            Ok(())
        })
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        self.with(|data| {
            data.resize(len, 0);
            Ok(())
        })
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.with(|_| Ok(()))
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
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
