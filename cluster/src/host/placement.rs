//! Keeps the replicas of this process as the catalog lists them: it creates the ones that it is
//! given, and removes the ones that are gone.

use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Group;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{GroupId, ReplicaId, WorkerId};
use replication::store::{FOUNDED, Stored};
use replication::{Peer, Replica, ReplicaKey};
use storage::Engine;
use worker::Worker;

use super::{Host, PEERS};
use crate::catalog_slot::CatalogSlot;
use crate::context::{CATALOG_ADDRESSES, Context};
use crate::group_slot::GroupSlot;
use crate::view::catalog_addresses;

/// Between looks, beside those after each change of the catalog.
const LOOK: Duration = Duration::from_secs(1);

/// Addresses of other nodes that are kept.
const PEERS_MAX: usize = 16;

impl Host {
    /// Starts the founded group, which is not replicated.
    pub(super) async fn start_founded(
        &self,
        context: &Arc<Context>,
        engine: Arc<Engine>,
    ) -> Result<(), Report> {
        let key =
            ReplicaKey { group: GroupId::founded_by(context.peer.worker), id: ReplicaId::FIRST };
        let worker =
            Worker::serve(key.group, Arc::clone(&engine), None, context.environment.clone())
                .await?;
        let slot = self.add_group(key, context);
        self.spawn(
            key,
            |stop| async move { Box::pin(slot.run_alone(engine, worker, &stop)).await },
        );
        Ok(())
    }

    pub(super) fn start_catalog(&self, stored: Stored, peer: Peer) {
        let (slot, around) = (CatalogSlot::new(stored.key), self.around.clone());
        self.catalog.store(Some(Arc::clone(&slot)));
        self.spawn(stored.key, |stop| async move {
            Box::pin(slot.run(&around, stored, None, peer, &stop)).await
        });
    }

    fn add_group(&self, key: ReplicaKey, context: &Arc<Context>) -> Arc<GroupSlot> {
        let (slot, mut groups) =
            (GroupSlot::new(key, Arc::clone(context)), BTreeMap::clone(&self.groups.load()));
        groups.insert(key.group, Arc::clone(&slot));
        self.groups.store(Arc::new(groups));
        slot
    }

    /// The replicas that run Raft.
    pub fn replicas_running(&self) -> Vec<Arc<Replica>> {
        let (groups, catalog) = (self.groups.load(), self.catalog.load());
        groups
            .values()
            .map(|slot| &slot.replica)
            .chain(catalog.iter().map(|slot| &slot.replica))
            .filter_map(|replica| replica.get())
            .collect()
    }

    /// Whether this process may answer for a group now: it leads, and holds the lease.
    pub fn leads(&self, group: GroupId) -> bool {
        match group {
            GroupId::CATALOG => {
                self.catalog.load().as_ref().is_some_and(|slot| slot.leader_slot.is_serving())
            }
            _ => self.groups.load().get(&group).is_some_and(|slot| slot.leader_slot.is_serving()),
        }
    }

    pub(super) async fn follow_placement(self: Arc<Self>, context: Arc<Context>) {
        let mut versions = context.view.cache.subscribe();
        self.discard_replaced(&context).await;
        while !self.stop_tasks.is_cancelled() {
            let Some(placed) = self
                .stop_tasks
                .run_until_cancelled(self.place(&context, &context.view.cache.current()))
                .await
            else {
                return;
            };
            if let Err(error) = placed {
                return self.store().journal().fail(error);
            }
            if let Err(error) = self.store().trim().await {
                tracing::warn!(%error, "the journal could not be trimmed");
            }
            let (look, changed) = (pin!(rpc::beat::beat(LOOK)), pin!(versions.changed()));
            self.stop_tasks.run_until_cancelled(futures::future::select(look, changed)).await;
        }
    }

    /// Removes the directory of the founded group if a crash has come between the journal's letting
    /// go of it and its removal.
    async fn discard_replaced(&self, context: &Context) {
        let (store, state, worker) =
            (self.store(), context.view.cache.current(), context.peer.worker);
        let key = ReplicaKey { group: GroupId::founded_by(worker), id: ReplicaId::FIRST };
        let has_left = state
            .group(key.group)
            .is_some_and(|group| group.replica_on(worker).is_none_or(|held| held.id != key.id));
        let Ok(stored) = store.replicas() else { return };
        let is_replaced = stored
            .iter()
            .find(|stored| stored.key == key)
            .map_or(has_left, |stored| stored.generation != Some(0));
        let path = store.root().join(FOUNDED);
        if is_replaced && store.exists(&path) {
            store.discard(path).await;
        }
    }

    async fn place(&self, context: &Arc<Context>, state: &CatalogState) -> Result<(), Report> {
        let store = self.store();
        let own = |group: &Arc<Group>| {
            Some((
                ReplicaKey { group: group.id, id: group.replica_on(context.peer.worker)?.id },
                group.shards,
            ))
        };
        let listed: BTreeMap<ReplicaKey, u32> = state.all_groups().filter_map(own).collect();
        for stored in
            store.replicas()?.into_iter().filter(|stored| !listed.contains_key(&stored.key))
        {
            self.remove(stored.key).await?;
        }
        let stored = store.replicas()?;
        for (key, shards) in listed {
            if self.running.lock().contains_key(&key) || context.leaving.is_cancelled() {
                continue;
            }
            let known = stored.iter().find(|stored| stored.key == key).copied();
            // The identity has moved to the journal, and a crash has come before the replica was
            // noted there.
            let is_founded = key
                == ReplicaKey {
                    group: GroupId::founded_by(context.peer.worker),
                    id: ReplicaId::FIRST,
                };
            let generation = (is_founded && store.exists(&store.root().join(FOUNDED))).then_some(0);
            let mut stored = known.unwrap_or(Stored { key, shards, generation });
            if known.is_none() {
                if key.id == ReplicaId::FIRST && Group::is_created(key.group) {
                    stored.generation = Some(1);
                    // Only the plan that needs the group waits, as for a full disk.
                    if let Err(error) = store.create(stored).await {
                        tracing::warn!(replica = %key, %error, "a new group could not be created");
                        continue;
                    }
                }
                store.put(stored).await?;
            }
            if key.group == GroupId::CATALOG {
                self.start_catalog(stored, context.peer.clone());
            } else {
                let slot = self.add_group(key, context);
                self.spawn(
                    key,
                    |stop| async move { Box::pin(slot.run(stored, None, &stop)).await },
                );
            }
        }
        let bytes = context.memory_share();
        let groups = self.groups.load_full();
        groups.values().filter_map(|slot| slot.replica.get()).for_each(|it| it.set_memory(bytes));
        self.note_addresses(context, state).await
    }

    async fn remove(&self, key: ReplicaKey) -> Result<(), Report> {
        if key.group == GroupId::CATALOG {
            self.catalog.store(None);
        } else {
            self.groups.rcu(|groups| {
                groups
                    .iter()
                    .filter(|(_, slot)| slot.key != key)
                    .map(|(id, slot)| (*id, Arc::clone(slot)))
                    .collect::<BTreeMap<_, _>>()
            });
        }
        self.stop_slots(|running| running == key).await;
        // Read again: a snapshot may have been installed until now.
        for stored in self.store().replicas()?.into_iter().filter(|stored| stored.key == key) {
            self.store().remove(stored).await?;
        }
        tracing::info!(replica = %key, "a replica that is not needed any more is removed");
        Ok(())
    }

    /// Gives the replicas the addresses of the other nodes, and notes where the catalog is, for the
    /// next start.
    async fn note_addresses(&self, context: &Context, state: &CatalogState) -> Result<(), Report> {
        for replica in self.replicas_running() {
            let workers = state
                .group(replica.key().group)
                .into_iter()
                .flat_map(|group| group.replicas())
                .filter_map(|held| state.worker(held.worker));
            replica.set_addresses(
                workers
                    .filter(|worker| !worker.address.is_empty())
                    .map(|worker| (worker.id, worker.address.clone()))
                    .collect::<HashMap<_, _>>(),
            );
        }
        let journal = self.store().journal();
        let peers = peers(state, context.peer.worker);
        if journal.get::<Vec<String>>(PEERS)?.unwrap_or_default() != peers
            && journal.problem().is_none()
        {
            journal.set(PEERS, &peers).await?;
        }
        let known: Option<Vec<String>> = journal.get(CATALOG_ADDRESSES)?;
        let now = match catalog_addresses(state) {
            // The founder notes by this key that its own store has been replaced.
            Some(_) if self.is_founder && known.is_none() => None,
            None if self.options.runs_catalog && !self.is_founder => {
                Some(context.view.route.0.addresses())
            }
            addresses => addresses,
        };
        match now.filter(|now| known.as_ref() != Some(now) && journal.problem().is_none()) {
            Some(now) => journal.set(CATALOG_ADDRESSES, &now).await,
            None => Ok(()),
        }
    }
}

/// The nodes that are asked for the catalog at the next start, if it is not where it was: the
/// newest ones, once it can move at all.
fn peers(state: &CatalogState, own: WorkerId) -> Vec<String> {
    let others = state
        .hosts()
        .filter(|worker| worker.id != own && !worker.is_removed && !worker.address.is_empty());
    let addresses: Vec<String> = others.map(|worker| worker.address.clone()).collect();
    addresses
        .into_iter()
        .rev()
        .take(if catalog_addresses(state).is_some() { PEERS_MAX } else { 0 })
        .collect()
}
