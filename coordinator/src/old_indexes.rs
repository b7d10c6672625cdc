//! Builds the entries of the GIN indexes that an earlier release has stored as definitions alone,
//! once every worker can maintain them.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Index;
use catalog::rebalance::planning::require_protocol;
use common::error::Report;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::Dispatcher;
use crate::own_session::OwnSession;

/// Between two looks; it doubles after each round that has left an index.
const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// Ends when there is no such index, since this release makes none.
pub(crate) async fn fill(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let (coordinator, mut pause) = (&dispatcher.coordinator, PAUSE);
    let rounds = async {
        loop {
            tokio::time::sleep(pause).await;
            let state = coordinator.state();
            if require_protocol(&state).is_err() {
                continue;
            }
            let indexes = ddl::unfilled_indexes(&state);
            if indexes.is_empty() {
                return;
            }
            for index in &indexes {
                let Some(database) =
                    state.schema(index.schema).and_then(|schema| state.database(schema.database))
                else {
                    continue;
                };
                if coordinator.is_caretaker()
                    && let Err(error) = fill_one(&dispatcher, &database.name, index).await
                {
                    tracing::warn!(
                        index = index.name,
                        database = database.name,
                        %error,
                        "a GIN index could not be given its entries"
                    );
                }
            }
            pause = (2 * pause).min(PAUSE_MAX);
        }
    };
    stop.run_until_cancelled(rounds).await;
}

async fn fill_one(
    dispatcher: &Arc<Dispatcher>,
    database: &str,
    index: &Index,
) -> Result<(), Report> {
    let (own, mut session) = OwnSession::open(dispatcher, database, "partita index build").await?;
    own.run(Box::pin(ddl::fill_index(&mut session, index))).await
}
