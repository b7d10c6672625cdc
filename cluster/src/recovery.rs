//! `partita recover`: makes the groups of a stopped node usable again after a majority of their
//! replicas is lost for good.
//!
//! It is run on every survivor with the same list of lost workers. In each group that has no
//! majority left, the surviving voter with the lowest worker id becomes the only member, and the
//! others discard their copies. So survivors need not reach each other, and still agree.

use std::sync::Arc;

use common::error::{Report, SqlError};
use common::ids::{GroupId, WorkerId};
use common::sqlstate::SqlState;
use replication::Store;
use replication::recovery::Survivor;
use replication::store::{FOUNDED, Stored};
use rpc::error::Named;
use storage::{Engine, EngineOptions};
use worker::identity::Identity;

use crate::catalog_slot;
use crate::host::LOST;

/// For each engine that is opened.
const MEMORY_BYTES: usize = 256 << 20;

/// What was done with one replica.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub group: GroupId,
    /// The workers of its voters.
    pub voters: Vec<WorkerId>,
    pub action: Action,
}

/// What is done with a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Its group has a majority, or it has no data.
    Kept,
    /// It is the group's only member now, and has all commits up to about that time, in
    /// microseconds since 1970 UTC; `None` if there is none.
    TookOver(Option<i64>),
    /// That worker's replica takes over.
    Discarded(WorkerId),
}

impl std::fmt::Display for Recovered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let voters: Vec<String> = self.voters.iter().map(ToString::to_string).collect();
        write!(f, "{} (voters on workers {})", Named(self.group), voters.join(", "))
    }
}

/// Recovers the data directory `options.dir`. Without `lost` workers it only lists the replicas.
pub async fn recover(
    options: EngineOptions,
    lost: &[WorkerId],
    now_micros: i64,
) -> Result<Vec<Recovered>, Report> {
    let store = Store::open(options.clone()).await?;
    let own = worker::identity::stored_id(store.journal().engine());
    if let Some(own) = own.filter(|own| lost.contains(own)) {
        return Err(Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("this directory is that of worker {own}, which is not lost"),
        ));
    }
    let mut recovered = Vec::new();
    for stored in store.replicas()? {
        recovered.push(Box::pin(recover_replica(&store, stored, lost, now_micros)).await?);
    }
    if !lost.is_empty() {
        let mut all: Vec<WorkerId> = store.journal().get(LOST)?.unwrap_or_default();
        all.extend(lost);
        store.journal().set(LOST, &all).await?;
        let founded = store.root().join(FOUNDED);
        match own {
            None if store.exists(&founded) => forget_catalog(
                &*store.open_engine(GroupId(1), founded, options.shards, MEMORY_BYTES).await?,
            )?,
            _ => forget_catalog(store.journal().engine())?,
        }
    }
    store.shut_down().await.map(|()| recovered)
}

async fn recover_replica(
    store: &Arc<Store>,
    stored: Stored,
    lost: &[WorkerId],
    now_micros: i64,
) -> Result<Recovered, Report> {
    let mut survivor = Survivor::open(store, stored, MEMORY_BYTES).await?;
    let (group, members) = (stored.key.group, survivor.members());
    let staying: Vec<_> =
        members.voters.iter().filter(|voter| !lost.contains(&voter.worker)).collect();
    let action = match staying.iter().min_by_key(|voter| voter.worker) {
        _ if 2 * staying.len() > members.voters.len() || stored.generation.is_none() => {
            Action::Kept
        }
        Some(first) if first.id != stored.key.id => Action::Discarded(first.worker),
        Some(_) | None => {
            let engine = survivor.apply_all().await?;
            let (frame, newest) = match group {
                GroupId::CATALOG => {
                    let contents = catalog_slot::read(
                        &engine,
                        &stored.path(store.root()).unwrap_or_default(),
                    )?;
                    (
                        catalog_slot::frame(contents.skip_counters(now_micros)),
                        contents.state().made_at(),
                    )
                }
                _ => (worker::mark_of_lost_changes(), engine.last_timestamp()),
            };
            survivor.take_over(frame).await?;
            Action::TookOver((newest.0 > 0).then(|| catalog::oracle::physical_micros(newest)))
        }
    };
    survivor.close().await?;
    if matches!(action, Action::Discarded(_)) {
        store.remove(stored).await?;
    }
    Ok(Recovered {
        group,
        voters: members.voters.iter().map(|voter| voter.worker).collect(),
        action,
    })
}

/// The recovered catalog may lack versions that this node has seen.
fn forget_catalog(keeper: &Engine) -> Result<(), Report> {
    let Some(mut identity) = Identity::read(keeper)? else { return Ok(()) };
    identity.seen = None;
    keeper.append(&[identity.frame(None)]).map(drop).map_err(|error| error.report())
}
