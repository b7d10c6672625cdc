//! The part of an upgrade that waits for all nodes: it converts definitions to trees, and builds
//! the index entries that an earlier release did not store.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Index;
use catalog::state::CatalogState;
use common::error::Report;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::Dispatcher;
use crate::own_session::OwnSession;

/// Between two looks; it doubles after each round that has left something.
const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// Between two looks when nothing is left. The restore of an old backup can bring more.
const IDLE_PAUSE: Duration = Duration::from_secs(60);
/// The definitions of one database whose errors a round logs.
const LOGGED_MAX: usize = 20;

/// Runs until it is stopped.
pub(crate) async fn run(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let (coordinator, mut pause) = (&dispatcher.coordinator, PAUSE);
    let rounds = async {
        loop {
            tokio::time::sleep(pause).await;
            let state = coordinator.state();
            if !state.is_upgraded() || state.restore().is_some() {
                continue;
            }
            if coordinator.is_caretaker() && ddl::has_unconverted(&state) {
                convert(&dispatcher, &state).await;
            }
            let state = coordinator.state();
            let indexes = ddl::unfilled_indexes(&state);
            if indexes.is_empty() && !ddl::has_unconverted(&state) {
                pause = IDLE_PAUSE;
                continue;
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
                        "an index could not be given its entries"
                    );
                }
            }
            pause = (2 * pause).min(PAUSE_MAX);
        }
    };
    stop.run_until_cancelled(rounds).await;
}

async fn convert(dispatcher: &Arc<Dispatcher>, state: &CatalogState) {
    for database in state.databases().map(|database| &database.name) {
        if let Err(error) = convert_one(dispatcher, database).await {
            tracing::warn!(database, %error, "definitions are not converted yet");
        }
    }
}

async fn convert_one(dispatcher: &Arc<Dispatcher>, database: &str) -> Result<(), Report> {
    let (own, session) = OwnSession::open(dispatcher, database, "partita upgrade").await?;
    let work = async {
        let (converted, kept) = ddl::convert_definitions(&session).await?;
        for (object, error) in kept.iter().take(LOGGED_MAX) {
            tracing::warn!(database, object, %error, "a definition does not bind");
        }
        if converted > 0 {
            let kept = kept.len();
            tracing::info!(database, converted, kept, "definitions were converted to trees");
        }
        Ok(())
    };
    own.run(Box::pin(work)).await
}

async fn fill_one(
    dispatcher: &Arc<Dispatcher>,
    database: &str,
    index: &Index,
) -> Result<(), Report> {
    let (own, mut session) = OwnSession::open(dispatcher, database, "partita index build").await?;
    own.run(ddl::fill_index(&mut session, index)).await
}
