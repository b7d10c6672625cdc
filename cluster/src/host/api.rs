//! The calls that a host answers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, WorkerId};
use replication::ReplicaKey;
use replication::rebuild::ANY_REPLICA;
use rpc::calls::{CatalogCall, CatalogReply, WorkerCall, WorkerReply};
use rpc::catalog_api::UpdateStream;
use rpc::error::RpcError;
use rpc::host_api::{
    self, Addressee, CatalogContext, HostApi, LeaderReply, MemberStatus, PeerCall, ReplicaMessage,
    ReplicaStatus, Rumour,
};
use rpc::worker_api::{Answer, Answering, BatchStream, FragmentRequest};

use super::Host;
use crate::catalog_slot::CatalogSlot;
use crate::group_slot::GroupSlot;
use crate::replica_slot::ReplicaSlot;

impl Host {
    fn misaddressed(&self, meant: impl std::fmt::Display) -> Report {
        let own = match self.id() {
            _ if self.options.storage.shards == 0 => "the catalog".to_owned(),
            Some(id) => format!("worker {id}"),
            None => "a worker that has not joined yet".to_owned(),
        };
        RpcError::Misaddressed(format!("is {own}, not {meant}")).into()
    }

    fn group(&self, to: Addressee) -> Answer<Arc<GroupSlot>> {
        if self.options.storage.shards == 0 || self.id().is_some_and(|id| id != to.worker) {
            return Err(self.misaddressed(format_args!("worker {}", to.worker)));
        }
        self.groups
            .load()
            .get(&to.group)
            .cloned()
            .ok_or_else(|| RpcError::NotLeader(to.group).into())
    }

    fn catalog_slot(&self) -> Answer<Arc<CatalogSlot>> {
        match self.catalog.load_full() {
            Some(slot) => Ok(slot),
            None if self.options.runs_catalog => Err(RpcError::NotLeader(GroupId::CATALOG).into()),
            None => Err(self.misaddressed("the catalog")),
        }
    }

    fn status(
        &self,
        worker: WorkerId,
        key: ReplicaKey,
        is_leader: bool,
        slot: &ReplicaSlot,
    ) -> ReplicaStatus {
        let replica = slot.get();
        let replica = replica.as_ref();
        let alone = MemberStatus {
            replica: host_api::Replica { id: key.id, worker },
            is_voter: true,
            is_reachable: true,
            lag_ms: Some(0),
        };
        ReplicaStatus {
            group: key.group,
            replica: key.id,
            is_leader,
            has_data: replica.map_or(is_leader, |replica| replica.engine().is_some()),
            closed: replica.and_then(|replica| replica.closed()),
            members: if is_leader {
                replica.map_or_else(|| vec![alone], |replica| replica.member_statuses())
            } else {
                Vec::new()
            },
            damage: slot.damage(),
            pending_merges: replica.and_then(|it| Some(it.engine()?.stats().pending_merges)),
            obstacle: replica.and_then(|replica| replica.obstacle()),
            problem: replica
                .map_or_else(|| self.store().journal().problem(), |replica| replica.problem()),
        }
    }
}

impl HostApi for Host {
    fn call(&self, to: Addressee, call: WorkerCall) -> Answering<'_, WorkerReply> {
        Box::pin(async move { self.group(to)?.call(call).await })
    }

    fn fragment(&self, to: Addressee, request: FragmentRequest) -> Answering<'_, BatchStream> {
        Box::pin(async move { self.group(to)?.fragment(request).await })
    }

    fn call_catalog(
        &self,
        context: CatalogContext,
        call: CatalogCall,
    ) -> Answering<'_, CatalogReply> {
        Box::pin(async move { self.catalog_slot()?.call(context, call).await })
    }

    fn watch_catalog(&self, context: CatalogContext) -> Answering<'_, UpdateStream> {
        Box::pin(async move { self.catalog_slot()?.watch(context).await })
    }

    fn await_leader(&self, group: GroupId) -> Answering<'_, LeaderReply> {
        Box::pin(async move {
            if group != GroupId::CATALOG {
                let Some(slot) = self.groups.load().get(&group).cloned() else {
                    return Ok(LeaderReply::default());
                };
                return Ok(LeaderReply {
                    is_leader: slot.leader_slot.await_serving().await,
                    worker: self.id(),
                    ..LeaderReply::default()
                });
            }
            let is_leader = match self.catalog.load_full() {
                Some(slot) => slot.leader_slot.await_serving().await,
                None => false,
            };
            // Until it has joined, only its own copy may have heard where the others have gone.
            let known = match self.context() {
                _ if is_leader => Vec::new(),
                Some(context) => context.view.route.0.addresses(),
                None => {
                    let replica = self.catalog.load().as_ref().and_then(|slot| slot.replica.get());
                    replica.map(|replica| replica.moved_members()).unwrap_or_default()
                }
            };
            Ok(LeaderReply {
                is_leader,
                worker: self.id(),
                catalog_addresses: known
                    .into_iter()
                    .filter(|address| address != super::OWN_ADDRESS)
                    .collect(),
            })
        })
    }

    fn replicas(&self, worker: WorkerId) -> Answering<'_, Vec<ReplicaStatus>> {
        Box::pin(async move {
            if self.id() != Some(worker) {
                return Err(self.misaddressed(format_args!("worker {worker}")));
            }
            let (catalog, groups) = (self.catalog.load(), self.groups.load());
            let catalog = catalog.iter().map(|slot| {
                self.status(worker, slot.key, slot.leader_slot.is_serving(), &slot.replica)
            });
            Ok(catalog
                .chain(groups.values().map(|slot| {
                    let is_leader = slot.leader_slot.is_serving();
                    slot.complete(self.status(worker, slot.key, is_leader, &slot.replica))
                }))
                .collect())
        })
    }

    fn peer(&self, call: PeerCall) -> Answering<'_, Vec<Rumour>> {
        Box::pin(async move {
            match call {
                PeerCall::Gossip(message) => {
                    self.reachability.note_call();
                    _ = self.gossip.get().map(|inbox| inbox.try_send(message));
                }
                PeerCall::CallBack { address, run, wait_ms } => {
                    self.call_back(&address, run, Duration::from_millis(wait_ms)).await?;
                }
                PeerCall::Identify(run) => self.reachability.identify(run)?,
                PeerCall::Rumours => {
                    return Ok(self
                        .context()
                        .map(|context| context.view.rumours.load().to_vec())
                        .unwrap_or_default());
                }
                PeerCall::Close { group, at } => {
                    let slot = self
                        .groups
                        .load()
                        .get(&group)
                        .cloned()
                        .ok_or(RpcError::NotLeader(group))?;
                    slot.close(at).await?;
                }
            }
            Ok(Vec::new())
        })
    }

    fn deliver(&self, ReplicaMessage { group, to, body }: ReplicaMessage) -> Answering<'_, Bytes> {
        Box::pin(async move {
            self.reachability.note_call();
            let replica = match group {
                GroupId::CATALOG => {
                    self.catalog.load().as_ref().and_then(|slot| slot.replica.get())
                }
                _ => self.groups.load().get(&group).and_then(|slot| slot.replica.get()),
            };
            let replica = replica.filter(|replica| replica.key().id == to || to == ANY_REPLICA);
            replica.ok_or(RpcError::NotLeader(group))?.handle(&body).await
        })
    }
}
