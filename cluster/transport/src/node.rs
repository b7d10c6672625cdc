//! Admits requests, and hands them to the part of the node that they are meant for.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use common::error::Report;
use common::ids::GroupId;
use futures::{Stream, StreamExt};
use serde::Serialize;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::calls::{Call, CoordinatorCall, StreamCall};
use crate::envelope::Envelope;
use crate::{Credentials, PROTOCOL, batches, is_compatible};
use rpc::coordinator_api::CoordinatorApi;
use rpc::error::RpcError;
use rpc::host_api::HostApi;
use rpc::identity::ClusterId;
use rpc::worker_api::Answer;

/// The parts of a node that others may call.
#[derive(Clone, Default)]
pub struct Served {
    pub host: Option<Arc<dyn HostApi>>,
    /// With the name that calls must be addressed to. It may start after the host.
    pub coordinator: Arc<OnceLock<(String, Arc<dyn CoordinatorApi>)>>,
}

pub(crate) struct Node {
    pub(crate) served: Served,
    pub(crate) credentials: Credentials,
    /// No new calls.
    pub(crate) stop: CancellationToken,
    /// No calls at all.
    pub(crate) closed: CancellationToken,
}

pub(crate) type EnvelopeStream = Pin<Box<dyn Stream<Item = Result<Envelope, Status>> + Send>>;

impl Node {
    /// Refuses a caller of an incompatible version; version 1 did not state its number.
    pub(crate) fn require_protocol(theirs: u32) -> Answer<()> {
        if is_compatible(theirs) {
            return Ok(());
        }
        Err(RpcError::Misaddressed(format!(
            "the called node speaks protocol version {PROTOCOL}, not version {}",
            theirs.max(1)
        ))
        .into())
    }

    /// The request, if it comes from a node of this cluster. One that has no cluster yet may look
    /// for the catalog.
    fn admit<T>(
        &self,
        cluster: Option<ClusterId>,
        request: Answer<T>,
        is_for_catalog: impl FnOnce(&T) -> bool,
    ) -> Answer<T> {
        let stranger =
            || RpcError::Misaddressed("is not a node of the caller's cluster".to_owned()).into();
        match cluster {
            cluster if cluster == self.credentials.cluster() => request,
            Some(_) => Err(stranger()),
            None => request.ok().filter(is_for_catalog).ok_or_else(stranger),
        }
    }

    fn misaddressed(&self, meant: impl std::fmt::Display) -> Report {
        let own = self.served.coordinator.get().map_or("without a coordinator", |(name, _)| name);
        RpcError::Misaddressed(format!("is {own}, not {meant}")).into()
    }

    fn host(&self, meant: impl std::fmt::Display) -> Answer<&dyn HostApi> {
        self.served.host.as_deref().ok_or_else(|| self.misaddressed(meant))
    }

    fn coordinator(&self, to: &str) -> Answer<&dyn CoordinatorApi> {
        let coordinator = self.served.coordinator.get().filter(|(name, _)| name == to);
        coordinator
            .map(|(_, coordinator)| coordinator.as_ref())
            .ok_or_else(|| self.misaddressed(to))
    }

    /// Carries out the request of a node of that cluster.
    pub(crate) async fn call(&self, cluster: Option<ClusterId>, request: Answer<Call>) -> Envelope {
        let carried_out = async {
            Ok(
                match self.admit(cluster, request, |call| {
                    matches!(call, Call::Catalog { .. } | Call::AwaitLeader(GroupId::CATALOG))
                })? {
                    Call::Worker { to, call } => {
                        let host = self.host(format_args!("worker {}", to.worker))?;
                        answered(host.call(to, call).await)
                    }
                    Call::Catalog { context, call } => {
                        answered(self.host("the catalog")?.call_catalog(context, call).await)
                    }
                    Call::AwaitLeader(group) => {
                        answered(self.host("a worker")?.await_leader(group).await)
                    }
                    Call::Replicas(worker) => {
                        answered(self.host("a worker")?.replicas(worker).await)
                    }
                    Call::Deliver(message) => {
                        answered(self.host("a worker")?.deliver(message).await)
                    }
                    Call::Peer(call) => answered(self.host("a worker")?.peer(call).await),
                    Call::Coordinator { to, call } => {
                        call_coordinator(self.coordinator(&to)?, call).await
                    }
                },
            )
        };
        carried_out.await.unwrap_or_else(|report: Report| Envelope::error(&report))
    }

    pub(crate) async fn stream(&self, request: Envelope) -> EnvelopeStream {
        let opened = self.closed.run_until_cancelled(Box::pin(self.open_stream(request))).await;
        let stream = opened.unwrap_or_else(|| Err(RpcError::Stopping.into()));
        let stream = stream
            .unwrap_or_else(|report| futures::stream::iter([Ok(Envelope::error(&report))]).boxed());
        let cluster = self.credentials.cluster();
        stream
            .enumerate()
            .map(
                move |(index, item)| {
                    if index == 0 { item.map(|first| first.signed(cluster)) } else { item }
                },
            )
            .boxed()
    }

    async fn open_stream(&self, request: Envelope) -> Answer<EnvelopeStream> {
        Self::require_protocol(request.protocol())?;
        match self.admit(request.cluster(), request.open_value(), |call| {
            matches!(call, StreamCall::Watch(_))
        })? {
            StreamCall::Fragment { to, fragment } => {
                let host = self.host(format_args!("worker {}", to.worker))?;
                let rows_read = rpc::worker_api::RowsRead::default();
                let batches = host.fragment(to, fragment.into_request(rows_read.clone())).await?;
                Ok(until(batches::encode(batches, rows_read), self.closed.clone()))
            }
            StreamCall::Watch(context) => {
                let updates = self.host("the catalog")?.watch_catalog(context).await?.map(answered);
                Ok(until(
                    futures::stream::iter([Envelope::default()]).chain(updates),
                    self.stop.clone(),
                ))
            }
        }
    }
}

/// The stream, ended by an error when the token is cancelled.
fn until(
    stream: impl Stream<Item = Envelope> + Send + 'static,
    token: CancellationToken,
) -> EnvelopeStream {
    let stopped = token.clone();
    let failure = futures::stream::once(async move {
        stopped.is_cancelled().then(|| Envelope::error(&RpcError::Stopping.into()))
    });
    stream
        .take_until(token.cancelled_owned())
        .chain(failure.filter_map(std::future::ready))
        .map(Ok)
        .boxed()
}

fn answered<T: Serialize>(answer: Answer<T>) -> Envelope {
    Envelope::answer(answer)
}

async fn call_coordinator(coordinator: &dyn CoordinatorApi, call: CoordinatorCall) -> Envelope {
    match call {
        CoordinatorCall::Sessions => answered(coordinator.sessions().await),
        CoordinatorCall::SessionsAt(version) => answered(coordinator.sessions_at(version).await),
        CoordinatorCall::Notify(from, notified) => {
            answered(coordinator.notify(from, notified).await)
        }
        CoordinatorCall::EndSession(pid, end) => answered(coordinator.end_session(pid, end).await),
        CoordinatorCall::AdvisoryLocks => answered(coordinator.advisory_locks().await),
        CoordinatorCall::Statements => answered(coordinator.statements().await),
        CoordinatorCall::Statistics(call) => answered(coordinator.statistics(call).await),
        CoordinatorCall::Cancel(pid, secret) => answered(coordinator.cancel(pid, secret).await),
    }
}
