//! The exchanges with the catalog that say what may be forgotten: the oldest snapshot, and the
//! decisions that every group has.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::ids::Timestamp;
use rpc::beat::{REPORT, before_beat};
use rpc::catalog_api::{Decisions, Undecided};
use rpc::error::is_unknown_call;
use tokio_util::sync::CancellationToken;

use crate::core::Core;

/// Between exchanges of the oldest snapshot.
const SNAPSHOTS: Duration = REPORT.saturating_mul(6);

impl Core {
    /// Learns the oldest snapshot of the cluster. What this worker itself still reads is its own
    /// oldest.
    pub(crate) async fn learn_horizon(&self) -> Result<(), Report> {
        let pinned = || self.feeds.oldest_pinned().unwrap_or(Timestamp::MAX);
        let oldest = self.catalog.oldest_snapshot(format!("group-{}", self.id), pinned()).await?;
        self.engine.set_oldest_snapshot(oldest.min(pinned()));
        Ok(())
    }
}

/// Reports how far the prepares of this worker have their decisions, and learns the same of the
/// others: what was committed below that may be forgotten.
async fn exchange_decisions(core: &Arc<Core>) -> Result<(), Report> {
    let is_closed = core.cache.current().group(core.id).is_some_and(|group| group.is_closed)
        && core.closing.close(&core.engine, &core.pipeline, &core.participants).await?;
    let (up_to, undecided) = match is_closed {
        true => {
            (Timestamp::MAX, Undecided { below: Timestamp::MAX, transactions: BTreeSet::new() })
        }
        false => core.decisions(core.oracle.recent(SNAPSHOTS / 4).await?).await?,
    };
    let all = report_decisions(core, up_to, undecided).await?;
    core.engine.set_decided_up_to(all.up_to.into_iter().collect());
    let undecided =
        all.undecided.into_iter().map(|(group, it)| (group, (it.below, it.transactions)));
    core.engine.set_undecided(undecided.collect());
    Ok(())
}

/// An older catalog takes only the timestamp.
async fn report_decisions(
    core: &Core,
    up_to: Timestamp,
    undecided: Undecided,
) -> Result<Decisions, Report> {
    if core.cache.current().is_upgraded() {
        match core.catalog.exchange_decisions(core.id, up_to, undecided).await {
            Err(error) if is_unknown_call(&error) => {}
            answer => return answer,
        }
    }
    let up_to = core.catalog.prepares_decided(core.id, up_to).await?;
    Ok(Decisions { up_to, undecided: Vec::new() })
}

/// Learns what may be forgotten, until `stop`.
pub(crate) async fn exchange_snapshots(core: Arc<Core>, stop: CancellationToken) {
    let exchanging = async {
        loop {
            before_beat(SNAPSHOTS).await;
            let (horizon, decisions) =
                tokio::join!(core.learn_horizon(), exchange_decisions(&core));
            if let Err(error) = horizon {
                tracing::debug!(%error, "the oldest snapshot is not known");
            }
            if let Err(error) = decisions {
                tracing::debug!(%error, "which decisions are still needed is not known");
            }
        }
    };
    stop.run_until_cancelled(exchanging).await;
}
