//! Moves, splits and merges of partitions.
//!
//! Users, the partition policies and the balancer all make *plans*, which are stored in the
//! catalog. The catalog's leader runs them ([`run`]), and its successor goes on where it stopped.
//!
//! # A handover
//!
//! Each step replaces some partitions of one group, the *sources*, by new ones in the same or
//! another group, the *targets*. A move has one of each, a split two targets, and a merge two
//! sources. Co-located relations go together. Targets have new ids, so whoever names a source is
//! refused afterwards.
//!
//! 1. **Begin.** The handover is recorded. From then on the horizon of garbage collection waits for
//!    it.
//! 2. **Copy.** The source's leader sends all versions of the rows and of their local index
//!    entries, with their timestamps, through the target's log. Then it follows its own log. Rows
//!    that stay in their shard are not copied.
//! 3. **Seal.** The source holds new transactions back, waits a short while for those that use the
//!    partitions, and sends the rest. If they stay, it lets go and tries again later. A seal is
//!    durable, and lasts until the group sees in the catalog how the attempt has ended.
//! 4. **Switch.** One change of the catalog puts the targets into the maps. It is the only
//!    decision: until then every failure is answered by a new attempt or a new handover, and after
//!    it nothing is left that must be done.
//! 5. **Expire.** The sources stay as *retired* partitions, which serve the snapshots from before
//!    the switch. Then their rows are removed.
//!
//! A schema change of a relation restarts its handover. Invariant: a shard stores only keys that
//! belong to its partitions, its retired partitions, or the targets of a handover.
//!
//! | module | contents |
//! | --- | --- |
//! | [`planning`] | the plans that users ask for |
//! | [`pinning`] | those that isolate tenants and place rows in regions |
//! | [`undoing`] | the inverse of a plan |
//! | `resolve` | from a step to its next handover |
//! | `schedule` | which steps run at once |
//! | `executor`, `throttle` | run plans and remove retired partitions, within `partita.rebalance_rate` |
//! | [`policies`] | the splits and merges of `dynamic` and `per_node` relations, and the cluster's own proposals |
//! | `spreading` | the plan that spreads the load of a busy node |
//! | `division` | which partitions of a worker go to further groups |
//! | `survey` | sizes and load, asked of the groups |

mod division;
mod executor;
pub mod pinning;
pub mod planning;
pub mod policies;
pub mod readers;
mod resolve;
mod schedule;
mod spreading;
mod survey;
mod throttle;
pub mod undoing;

use std::sync::Arc;

use rpc::directory::WorkerDirectory;
use tokio_util::sync::CancellationToken;

use crate::service::CatalogService;

/// Runs the catalog's plans and makes those that nobody has to ask for, until `stop`.
pub async fn run(
    service: Arc<CatalogService>,
    directory: Arc<dyn WorkerDirectory>,
    stop: CancellationToken,
) {
    let executor = executor::Executor::new(Arc::clone(&service), Arc::clone(&directory));
    let (plans, retired_partitions) =
        (Box::pin(executor.run_plans()), Box::pin(executor.remove_retired()));
    let policies = Box::pin(policies::watch(&service, directory.as_ref()));
    stop.run_until_cancelled(futures::future::join3(plans, retired_partitions, policies)).await;
}
