//! Drops the temporary objects that sessions have left behind, as in a crash or a backup.
//!
//! An internal session takes over each such schema and ends as its owner would have, so the
//! dependents go too. A coordinator does this for its own sessions, and the caretaker does it for
//! the coordinators that stay away. A restarted coordinator has a new name, so it counts as one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Schema;
use common::error::Report;
use common::sqlstate::SqlState;
use rpc::beat::beat;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::Dispatcher;
use crate::own_session::OwnSession;

/// The interval between two looks.
const PAUSE: Duration = Duration::from_secs(1);
/// A coordinator has so many looks to come back after the catalog has forgotten it, which makes a
/// minute of silence. A count does not grow while this process stands still.
const ABSENT_LOOKS_MAX: u32 = 50;
/// One attempt to empty a schema may take so long.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(300);

/// Runs until it is stopped.
pub(crate) async fn run(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let coordinator = &dispatcher.coordinator;
    let rounds = async {
        let mut absences: HashMap<String, u32> = HashMap::new();
        loop {
            beat(PAUSE).await;
            let (state, before) = (coordinator.state(), std::mem::take(&mut absences));
            let mut abandoned: Vec<&Schema> = Vec::new();
            for (schema, owner) in state.used_temporary_schemas() {
                let is_gone = if schema.is_restored_temporary() {
                    state.restore().is_none() && coordinator.is_caretaker()
                } else if owner.node == coordinator.options.name {
                    !coordinator.is_connected(owner.session)
                } else if state.coordinators().any(|known| known.name == owner.node) {
                    false
                } else {
                    let looks = before.get(&owner.node).map_or(0, |looks| looks + 1);
                    absences.insert(owner.node.clone(), looks);
                    looks >= ABSENT_LOOKS_MAX && coordinator.is_caretaker()
                };
                abandoned.extend(is_gone.then_some(schema));
            }
            for schema in abandoned {
                let Some(database) = state.database(schema.database) else { continue };
                let done = match empty(&dispatcher, &database.name, &schema.name).await {
                    Err(error) if is_final(&error) => {
                        tracing::warn!(%error, "dropping temporary objects without their dependents");
                        let now = coordinator.state();
                        let changes = now.abandoned(|owner| Some(owner) != schema.owner.as_ref());
                        coordinator.propose(now.version(), &changes).await.map(drop)
                    }
                    done => done,
                };
                if let Err(error) = done {
                    tracing::warn!(%error, "temporary objects could not be dropped yet");
                }
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Whether a dependent refuses to be dropped, so that another attempt would fail too. An earlier
/// release has accepted such dependents.
fn is_final(error: &Report) -> bool {
    [SqlState::FEATURE_NOT_SUPPORTED, SqlState::UNIQUE_VIOLATION].contains(&error.sqlstate)
}

async fn empty(dispatcher: &Arc<Dispatcher>, database: &str, schema: &str) -> Result<(), Report> {
    let (own, mut session) = OwnSession::open(dispatcher, database, "partita cleanup").await?;
    session.temporary_schema = Some(schema.into());
    let work = async {
        let dropping = ddl::drop_abandoned_schema(&mut session);
        tokio::time::timeout(ATTEMPT_LIMIT, dropping).await.unwrap_or_else(|_| {
            Err(Report::new(SqlState::QUERY_CANCELED, "the attempt has taken too long"))
        })
    };
    let done = own.run(work).await;
    session.rollback().await;
    done
}
