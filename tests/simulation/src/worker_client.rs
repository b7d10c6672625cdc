//! A worker at the other end of the simulated network.

use std::future::Future;
use std::sync::Arc;

use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, TransactionId,
};
use rpc::advisory_api::{AdvisoryReply, AdvisoryRequest};
use rpc::directory::{CoordinatorDirectory, WorkerDirectory};
use rpc::error::RpcError;
use rpc::handover_api::{HandoverReply, HandoverRequest};
use rpc::locks::{AdvisoryKey, EndOfWait, HeldLock, LockMode, LockWait, LockWaiter, WaitTicket};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::reads::{ReadRequest, ReadResponse};
use rpc::row_change::{ChangeRequest, ChangeResponse};
use rpc::stream_api::{StreamReply, StreamRequest};
use rpc::worker_api::{
    Answer, Answering, BatchStream, CommitRequest, CommitResponse, FoundRow, FragmentRequest,
    GetRequest, IndexFeedRequest, IndexLag, LockRequest, LockTableRequest, LockedRow, Outcome,
    PartitionSize, Precondition, PrepareOutcome, PrepareRequest, PrepareResponse, RangeRequest,
    RangeResponse, ReadAt, ReadContext, StorageTask, UndoRequest, WorkerApi, WriteOutcome,
    WriteRequest, WriteResponse,
};

use crate::host_client::Coordinators;
use crate::injected_bugs::InjectedBug;
use crate::network::{Link, Network};
use crate::registry::Registry;

/// The workers as one node sees them.
pub(crate) struct Directory {
    pub(crate) network: Arc<Network>,
    pub(crate) registry: Arc<Registry>,
    /// Whose view it is; `to` is of no meaning.
    pub(crate) from: Link,
}

impl WorkerDirectory for Directory {
    fn leader(&self, id: GroupId) -> Answer<Arc<dyn WorkerApi>> {
        let address = self.registry.address(id).ok_or(RpcError::UnknownGroup(id))?;
        let link = Link { to: address, ..self.from };
        Ok(Arc::new(Client {
            network: Arc::clone(&self.network),
            registry: Arc::clone(&self.registry),
            link,
        }))
    }

    fn is_local(&self, _: GroupId) -> bool {
        false
    }

    fn coordinators(&self) -> CoordinatorDirectory {
        let (network, registry) = (Arc::clone(&self.network), Arc::clone(&self.registry));
        CoordinatorDirectory::over(Arc::new(Coordinators { network, registry, from: self.from }))
    }
}

#[derive(Clone)]
struct Client {
    network: Arc<Network>,
    registry: Arc<Registry>,
    link: Link,
}

impl Client {
    async fn call<T, F, W>(&self, name: &'static str, work: F) -> Answer<T>
    where
        T: Send + 'static,
        F: FnOnce(Arc<dyn WorkerApi>) -> W + Send + 'static,
        W: Future<Output = Answer<T>> + Send + 'static,
    {
        let (registry, address) = (Arc::clone(&self.registry), self.link.to);
        let carried_out = move || async move {
            let worker: Option<Arc<dyn WorkerApi>> = registry.worker(address);
            work(worker.ok_or(RpcError::NotServed("worker"))?).await
        };
        self.network.call(self.link, name, carried_out).await
    }

    fn has(&self, bug: InjectedBug) -> bool {
        self.network.bug() == Some(bug)
    }

    /// A read would notice a restart too.
    fn inject_into(&self, context: &mut ReadContext) {
        context.is_known = self.is_known(context.is_known);
        if self.has(InjectedBug::SnapshotIgnored) {
            context.at = ReadAt::Newest;
        }
    }

    /// A request's claim that the worker knows its transaction, or has admitted its writes.
    fn is_known(&self, is_known: bool) -> bool {
        is_known && !self.has(InjectedBug::RestartUnnoticed)
    }
}

impl WorkerApi for Client {
    fn get(&self, mut request: GetRequest) -> Answering<'_, Vec<Option<FoundRow>>> {
        Box::pin(async move {
            self.inject_into(&mut request.context);
            self.call("get", |worker| async move { worker.get(request).await }).await
        })
    }

    fn range(&self, mut request: RangeRequest) -> Answering<'_, RangeResponse> {
        Box::pin(async move {
            self.inject_into(&mut request.context);
            self.call("range", |worker| async move { worker.range(request).await }).await
        })
    }

    fn read(&self, mut request: ReadRequest) -> Answering<'_, ReadResponse> {
        Box::pin(async move {
            self.inject_into(&mut request.context);
            self.call("read", |worker| async move { worker.read(request).await }).await
        })
    }

    fn fragment(&self, mut request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move {
            self.inject_into(&mut request.context);
            let (network, link) = (Arc::clone(&self.network), self.link);
            self.call("fragment", move |worker| async move {
                Ok(network.stream(link, worker.fragment(request).await?))
            })
            .await
        })
    }

    fn lock(&self, mut request: LockRequest) -> Answering<'_, Vec<LockedRow>> {
        Box::pin(async move {
            request.is_known = self.is_known(request.is_known);
            self.call("lock", |worker| async move { worker.lock(request).await }).await
        })
    }

    fn lock_to_write(&self, mut request: LockRequest) -> Answering<'_, Vec<LockedRow>> {
        Box::pin(async move {
            request.is_known = self.is_known(request.is_known);
            if self.has(InjectedBug::KeptAliveForever) {
                self.registry.keep_alive_forever(self.link.to, request.transaction);
            }
            self.call("lock_to_write", |worker| async move { worker.lock_to_write(request).await })
                .await
        })
    }

    fn change_row(&self, request: ChangeRequest) -> Answering<'_, ChangeResponse> {
        Box::pin(async move {
            self.call("change_row", |worker| async move { worker.change_row(request).await }).await
        })
    }

    fn lock_table(&self, request: LockTableRequest) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("lock_table", move |worker| async move { worker.lock_table(request).await })
                .await
        })
    }

    fn advisory(&self, request: AdvisoryRequest) -> Answering<'_, AdvisoryReply> {
        Box::pin(async move {
            self.call("advisory", |worker| async move { worker.advisory(request).await }).await
        })
    }

    fn advisory_lock(
        &self,
        key: AdvisoryKey,
        mode: LockMode,
        wait: LockWait,
    ) -> Answering<'_, bool> {
        Box::pin(async move {
            self.call("advisory_lock", move |worker| async move {
                worker.advisory_lock(key, mode, wait).await
            })
            .await
        })
    }

    fn advisory_unlock(
        &self,
        session: i32,
        key: AdvisoryKey,
        keep: Option<LockMode>,
    ) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("advisory_unlock", move |worker| async move {
                worker.advisory_unlock(session, key, keep).await
            })
            .await
        })
    }

    fn keep_sessions(&self, sessions: Vec<i32>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("keep_sessions", |worker| async move { worker.keep_sessions(sessions).await })
                .await
        })
    }

    fn end_session(&self, session: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("end_session", move |worker| async move { worker.end_session(session).await })
                .await
        })
    }

    fn lock_waits(&self) -> Answering<'_, Vec<LockWaiter>> {
        Box::pin(async move {
            if self.has(InjectedBug::WaitsHidden) {
                return Ok(Vec::new());
            }
            self.call("lock_waits", |worker| async move { worker.lock_waits().await }).await
        })
    }

    fn held_locks(&self) -> Answering<'_, Vec<HeldLock>> {
        Box::pin(async move {
            self.call("held_locks", |worker| async move { worker.held_locks().await }).await
        })
    }

    fn end_wait(&self, ticket: WaitTicket, why: EndOfWait) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("end_wait", move |worker| async move { worker.end_wait(ticket, why).await })
                .await
        })
    }

    fn cancel_waits(&self, session: i32) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call(
                "cancel_waits",
                move |worker| async move { worker.cancel_waits(session).await },
            )
            .await
        })
    }

    fn write(&self, mut request: WriteRequest) -> Answering<'_, WriteResponse> {
        Box::pin(async move {
            request.is_known = self.is_known(request.is_known);
            request.is_admitted = self.is_known(request.is_admitted);
            if self.has(InjectedBug::KeptAliveForever) {
                self.registry.keep_alive_forever(self.link.to, request.transaction);
            }
            if self.has(InjectedBug::ViewProgressUnchecked) {
                // After its marker, the key is the letter of the progress.
                let writes = request.partitions.iter_mut().flat_map(|part| &mut part.writes);
                writes
                    .filter(|it| it.key.get(1) == Some(&b'p'))
                    .for_each(|it| it.precondition = Precondition::None);
            }
            self.call("write", |worker| async move { worker.write(request).await }).await
        })
    }

    fn undo(&self, mut request: UndoRequest) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            request.is_known = self.is_known(request.is_known);
            if self.has(InjectedBug::UndoDropped) {
                return Ok(request.after);
            }
            self.call("undo", move |worker| async move { worker.undo(request).await }).await
        })
    }

    fn commit(&self, mut request: CommitRequest) -> Answering<'_, CommitResponse> {
        Box::pin(async move {
            request.is_known = self.is_known(request.is_known);
            request.validation =
                request.validation.filter(|_| !self.has(InjectedBug::ValidationDropped));
            self.call("commit", |worker| async move { worker.commit(request).await }).await
        })
    }

    fn prepare(&self, mut request: PrepareRequest) -> Answering<'_, PrepareResponse> {
        Box::pin(async move {
            request.is_known = self.is_known(request.is_known);
            request.is_admitted = self.is_known(request.is_admitted);
            request.validation =
                request.validation.filter(|_| !self.has(InjectedBug::ValidationDropped));
            let is_decided_early = self.has(InjectedBug::DecidedEarly);
            let transaction = request.transaction;
            let answer = self.call("prepare", move |worker| async move {
                let answer = worker.prepare(request).await?;
                if let PrepareResponse::Prepared(at) = answer
                    && is_decided_early
                {
                    worker.decide(transaction, Outcome::Committed(at)).await?;
                }
                Ok(answer)
            });
            match answer.await {
                Err(_) if self.has(InjectedBug::LostVoteCounts) => {
                    Ok(PrepareResponse::Prepared(Timestamp(transaction.0 + 1)))
                }
                answer => answer,
            }
        })
    }

    fn decide(&self, transaction: TransactionId, mut outcome: Outcome) -> Answering<'_, ()> {
        Box::pin(async move {
            if self.has(InjectedBug::DecisionFlipped) && self.network.random.permille(100) {
                outcome = Outcome::Aborted;
            }
            if self.has(InjectedBug::KeptAliveForever) && outcome == Outcome::Aborted {
                return Ok(());
            }
            self.call(
                "decide",
                move |worker| async move { worker.decide(transaction, outcome).await },
            )
            .await
        })
    }

    fn prepare_outcome_of(&self, transaction: TransactionId) -> Answering<'_, PrepareOutcome> {
        Box::pin(async move { self.outcome_since(transaction, Timestamp(transaction.0)).await })
    }

    fn outcome_since(
        &self,
        transaction: TransactionId,
        since: Timestamp,
    ) -> Answering<'_, PrepareOutcome> {
        Box::pin(async move {
            let answer = self
                .call("vote_of", move |worker| async move {
                    worker.outcome_since(transaction, since).await
                })
                .await?;
            Ok(if self.has(InjectedBug::VoteDenied) { PrepareOutcome::Forbidden } else { answer })
        })
    }

    fn keep_alive(&self, transactions: Vec<TransactionId>) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("keep_alive", |worker| async move { worker.keep_alive(transactions).await })
                .await
        })
    }

    fn index_feed(&self, request: IndexFeedRequest) -> Answering<'_, Timestamp> {
        Box::pin(async move {
            self.call("index_feed", |worker| async move { worker.index_feed(request).await }).await
        })
    }

    fn index_fresh(
        &self,
        version: CatalogVersion,
        index: Oid,
        storage: RelationId,
        at: Timestamp,
        wait_ms: u32,
    ) -> Answering<'_, bool> {
        Box::pin(async move {
            self.call("index_fresh", move |worker| async move {
                worker.index_fresh(version, index, storage, at, wait_ms).await
            })
            .await
        })
    }

    fn index_lag(&self) -> Answering<'_, Vec<IndexLag>> {
        Box::pin(async move {
            self.call("index_lag", |worker| async move { worker.index_lag().await }).await
        })
    }

    fn build_index(
        &self,
        catalog_version: CatalogVersion,
        index: Oid,
        wait: Option<LockWait>,
    ) -> Answering<'_, Result<u64, WriteOutcome>> {
        Box::pin(async move {
            self.call("build_index", move |worker| async move {
                worker.build_index(catalog_version, index, wait).await
            })
            .await
        })
    }

    fn maintenance(&self, request: MaintenanceRequest) -> Answering<'_, MaintenanceReply> {
        Box::pin(async move {
            let asked = match &request {
                MaintenanceRequest::Stream(StreamRequest::Read { up_to, .. }) => Some(*up_to),
                _ => None,
            };
            let mut reply = self
                .call("upkeep", |worker| async move { worker.maintenance(request).await })
                .await?;
            if let (
                Some(asked),
                MaintenanceReply::Stream(StreamReply::Pieces { pieces, closed, .. }),
            ) = (asked, &mut reply)
            {
                if self.has(InjectedBug::StreamClosedEarly) {
                    *closed = asked;
                }
                if self.has(InjectedBug::StreamWeightVaries) {
                    pieces.iter_mut().take(1).for_each(|first| first.weight += 1);
                }
            }
            Ok(reply)
        })
    }

    fn handover(&self, request: HandoverRequest) -> Answering<'_, HandoverReply> {
        Box::pin(async move {
            if self.has(InjectedBug::SealSkipped) && matches!(request, HandoverRequest::Seal { .. })
            {
                return Ok(HandoverReply::Done);
            }
            self.call("handover", |worker| async move { worker.handover(request).await }).await
        })
    }

    fn sizes(
        &self,
        partitions: Vec<(RelationId, PartitionId)>,
    ) -> Answering<'_, Vec<PartitionSize>> {
        Box::pin(async move {
            self.call("sizes", |worker| async move { worker.sizes(partitions).await }).await
        })
    }

    fn maintain(&self, task: StorageTask) -> Answering<'_, ()> {
        Box::pin(async move {
            self.call("maintain", move |worker| async move { worker.maintain(task).await }).await
        })
    }
}
