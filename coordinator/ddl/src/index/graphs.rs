//! Waits for the graphs of a new vector index, which the groups build by themselves.

use std::time::Duration;

use catalog::objects::{Index, Table};
use common::error::Report;
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use rpc::maintenance_api::GraphPhase;
use txn::maintenance::owners;

use crate::index::progress;

/// The pause between two looks doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) async fn await_built(
    session: &mut SessionState,
    version: CatalogVersion,
    table: &Table,
    index: &Index,
) -> Result<(), Report> {
    let (mut shown, mut pause) = (0, Duration::from_millis(1));
    loop {
        let mut graphs = Vec::new();
        for group in owners(&session.state(), [table.storage]) {
            graphs.extend(session.coordinator.graphs(group, version).await?);
        }
        graphs.retain(|graph| graph.index == index.storage);
        let rows = graphs.iter().map(|graph| graph.rows).sum::<u64>().max(shown);
        progress::advance(session, progress::BUILDING, rows - shown);
        if graphs.iter().all(|graph| graph.phase != GraphPhase::Building) {
            if graphs.iter().any(|graph| graph.phase != GraphPhase::Ready) {
                let message = format!("some partitions of index \"{}\" have no graph", index.name);
                let warning = Report::new(SqlState::WARNING, message)
                    .with_detail("They are searched exactly.")
                    .with_hint("See partita.health.");
                session.notices.push(warning);
            }
            return Ok(());
        }
        tokio::time::sleep(pause).await;
        (shown, pause) = (rows, PAUSE_MAX.min(2 * pause));
    }
}
