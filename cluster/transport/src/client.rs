//! The calling side: each role's trait over a [`Connection`].

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, WorkerId};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;

use crate::calls::{Call, CoordinatorCall, EncodedFragment, StreamCall};
use crate::connection::{Connection, Lane, Peer};
use crate::envelope::Envelope;
use crate::{BULK_BYTES, CONNECT_TIMEOUT, Credentials, batches};
use rpc::calls::{CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use rpc::catalog_api::UpdateStream;
use rpc::coordinator_api::{
    CoordinatorApi, Notified, RemoteCoordinator, SessionEnd, SessionInfo, SessionLock,
    StatementInfo,
};
use rpc::error::RpcError;
use rpc::host_api::{
    Addressee, CatalogContext, HostApi, LeaderReply, PeerCall, ReplicaMessage, ReplicaStatus,
    Rumour, Transport,
};
use rpc::statistics::{Statistics, StatisticsCall};
use rpc::worker_api::{Answer, Answering, BatchStream, FragmentRequest};

/// Connections to addresses that nobody uses are closed once there are this many.
const CONNECTIONS_KEPT: usize = 256;

/// Reaches other hosts over the network, with one set of connections for each address.
#[derive(Debug)]
pub struct NetworkTransport {
    credentials: Credentials,
    clients: Mutex<HashMap<String, Arc<HostClient>>>,
    local: OnceLock<(String, Weak<dyn HostApi>)>,
}

impl NetworkTransport {
    /// A transport without connections. A node that belongs to no cluster yet joins that of the
    /// first node that answers.
    pub fn new(credentials: Credentials) -> Self {
        Self { credentials, clients: Mutex::default(), local: OnceLock::new() }
    }

    /// Calls to this address stay in the process. Only the first call has an effect.
    pub fn set_local(&self, address: String, host: Weak<dyn HostApi>) {
        _ = self.local.set((address, host));
    }

    fn client(&self, address: &str) -> Answer<Arc<HostClient>> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(address) {
            return Ok(Arc::clone(client));
        }
        if clients.len() >= CONNECTIONS_KEPT {
            clients.retain(|_, client| Arc::strong_count(client) > 1);
        }
        let client = Arc::new(HostClient(Connection::new(address, &self.credentials)?));
        clients.insert(address.to_owned(), Arc::clone(&client));
        Ok(client)
    }
}

impl Transport for NetworkTransport {
    fn host(&self, address: &str) -> Answer<Arc<dyn HostApi>> {
        if let Some((_, host)) = self.local.get().filter(|(own, _)| own == address) {
            return host.upgrade().ok_or_else(|| RpcError::Stopping.into());
        }
        Ok(self.client(address)?)
    }

    fn coordinator(&self, name: &str, address: &str) -> Answer<Arc<dyn RemoteCoordinator>> {
        let connection = self.client(address)?.0.shared();
        Ok(Arc::new(CoordinatorClient { name: name.to_owned(), connection }))
    }

    fn is_local(&self, address: &str) -> bool {
        self.local.get().is_some_and(|(own, _)| own == address)
    }
}

/// A host at the other end of a connection.
#[derive(Debug)]
struct HostClient(Connection);

impl HostApi for HostClient {
    fn call(&self, to: Addressee, call: WorkerCall) -> Answering<'_, WorkerReply> {
        Box::pin(async move {
            self.0.call(Peer::Worker(to.worker), Lane::Calls, &Call::Worker { to, call }).await
        })
    }

    fn fragment(&self, to: Addressee, request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move {
            let (peer, connection) = (Peer::Worker(to.worker), self.0.clone());
            let rows_read = request.rows_read.clone();
            let envelopes = connection
                .stream(
                    peer,
                    &StreamCall::Fragment { to, fragment: EncodedFragment::new(request)? },
                )
                .await?;
            let envelopes = envelopes.inspect_ok(move |envelope| rows_read.add(envelope.rows_read));
            Ok(batches::decode(envelopes.map_err(move |status| connection.failed(peer, &status))))
        })
    }

    fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answering<'_, CatalogReply> {
        Box::pin(async move {
            self.0.call(Peer::Catalog, Lane::Calls, &Call::Catalog { context, call }).await
        })
    }

    fn watch_catalog(&self, context: CatalogContext) -> Answering<'_, UpdateStream> {
        Box::pin(async move {
            let connection = self.0.clone();
            let envelopes = connection.stream(Peer::Catalog, &StreamCall::Watch(context)).await?;
            Ok(envelopes
                .map(move |item| {
                    item.map_err(|status| connection.failed(Peer::Catalog, &status))
                        .and_then(Envelope::open_value)
                })
                .boxed())
        })
    }

    fn await_leader(&self, group: GroupId) -> Answering<'_, LeaderReply> {
        Box::pin(
            async move { self.0.call(Peer::Host, Lane::Raft, &Call::AwaitLeader(group)).await },
        )
    }

    fn replicas(&self, worker: WorkerId) -> Answering<'_, Vec<ReplicaStatus>> {
        Box::pin(async move {
            self.0.call(Peer::Worker(worker), Lane::Calls, &Call::Replicas(worker)).await
        })
    }

    fn deliver(&self, message: ReplicaMessage) -> Answering<'_, Bytes> {
        Box::pin(async move {
            let lane = if message.body.len() > BULK_BYTES { Lane::Bulk } else { Lane::Raft };
            self.0.call(Peer::Host, lane, &Call::Deliver(message)).await
        })
    }

    fn peer(&self, call: PeerCall) -> Answering<'_, Vec<Rumour>> {
        Box::pin(async move { self.0.call(Peer::Host, Lane::Raft, &Call::Peer(call)).await })
    }
}

/// A coordinator at the other end of a connection.
#[derive(Debug)]
struct CoordinatorClient {
    name: String,
    connection: Connection,
}

#[async_trait]
impl RemoteCoordinator for CoordinatorClient {
    fn name(&self) -> &str {
        &self.name
    }

    fn address(&self) -> &str {
        &self.connection.address
    }

    async fn is_gone(&self) -> bool {
        if self.connection.met_stranger() {
            return true;
        }
        let connected =
            tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(self.address())).await;
        matches!(connected, Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused)
    }
}

impl CoordinatorClient {
    async fn call<T: DeserializeOwned>(&self, call: CoordinatorCall) -> Answer<T> {
        self.connection
            .call(
                Peer::Coordinator(&self.name),
                Lane::Calls,
                &Call::Coordinator { to: self.name.clone(), call },
            )
            .await
    }
}

impl CoordinatorApi for CoordinatorClient {
    fn sessions(&self) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move { self.call(CoordinatorCall::Sessions).await })
    }

    fn sessions_at(&self, version: CatalogVersion) -> Answering<'_, Vec<SessionInfo>> {
        Box::pin(async move { self.call(CoordinatorCall::SessionsAt(version)).await })
    }

    fn notify(&self, from: String, notified: Vec<Notified>) -> Answering<'_, ()> {
        Box::pin(async move { self.call(CoordinatorCall::Notify(from, notified)).await })
    }

    fn end_session(&self, pid: i32, end: SessionEnd) -> Answering<'_, bool> {
        Box::pin(async move { self.call(CoordinatorCall::EndSession(pid, end)).await })
    }

    fn advisory_locks(&self) -> Answering<'_, Vec<SessionLock>> {
        Box::pin(async move { self.call(CoordinatorCall::AdvisoryLocks).await })
    }

    fn cancel(&self, pid: i32, secret: i32) -> Answering<'_, ()> {
        Box::pin(async move { self.call(CoordinatorCall::Cancel(pid, secret)).await })
    }

    fn statements(&self) -> Answering<'_, Vec<StatementInfo>> {
        Box::pin(async move { self.call(CoordinatorCall::Statements).await })
    }

    fn statistics(&self, call: StatisticsCall) -> Answering<'_, Statistics> {
        Box::pin(async move { self.call(CoordinatorCall::Statistics(call)).await })
    }
}
