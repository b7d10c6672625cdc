//! A client that connects to any coordinator, and what it can tell of a statement's outcome.

use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use tokio::sync::oneshot;
use txn::coordinator::Coordinator;

use crate::cluster::Cluster;
use crate::network::Network;
use crate::random::RandomSource;
use crate::session::{Connection, Table};
use crate::workload::is_unknown;

/// Gives a table a partition in each group.
pub(super) const SPLIT: &str = "partition by range (id) split at values ((10), (20))";
/// Before a client whose coordinator is away looks again.
const AWAY_PAUSE: Duration = Duration::from_millis(300);

/// What became of a statement.
#[derive(Debug)]
pub(super) enum Done {
    Yes(Table),
    /// It has had no effect.
    No(Report),
    Unknown,
}

impl Done {
    pub(super) fn of(answer: Option<Result<Table, Report>>) -> Self {
        match answer {
            Some(Ok(table)) => Self::Yes(table),
            Some(Err(error)) if !is_unknown(&error) => Self::No(error),
            Some(Err(_)) | None => Self::Unknown,
        }
    }

    /// Whether it has taken effect, if that is known.
    pub(super) fn effect(&self) -> Option<bool> {
        match self {
            Self::Yes(_) => Some(true),
            Self::No(_) => Some(false),
            Self::Unknown => None,
        }
    }

    /// Whether its answer is this one value or command tag.
    pub(super) fn is(&self, value: &str) -> bool {
        matches!(self, Self::Yes(table) if *table == [[value]])
    }
}

/// The client.
pub(super) struct User(pub(super) Arc<Cluster>);

impl User {
    pub(super) fn random(&self) -> &RandomSource {
        &self.0.network.random
    }

    /// Waits for less than so many milliseconds.
    pub(super) async fn think(&self, ms_max: u64) {
        tokio::time::sleep(self.random().millis(ms_max)).await;
    }

    /// Connects to some coordinator that is there.
    pub(super) async fn connect(&self) -> Connection {
        loop {
            let address = *self.random().pick(&self.0.entrances());
            if let Ok(connection) = Connection::open(&self.0, address, &[]) {
                return connection;
            }
            tokio::time::sleep(AWAY_PAUSE).await;
        }
    }

    pub(super) async fn run(&self, connection: &Connection, text: &str) -> Done {
        let trace = &self.0.network.trace;
        trace.note("user", [0; 3], || text.to_owned());
        let answer = connection.run(text).await;
        trace.note("user gets", [0; 3], || match &answer {
            Some(Err(error)) => format!("{text}: {}: {error} {:?}", error.sqlstate, error.detail),
            other => format!("{text}: {other:?}"),
        });
        Done::of(answer)
    }

    /// Runs statements until one fails. Returns whether none has.
    pub(super) async fn run_all(&self, connection: &Connection, texts: &[&str]) -> bool {
        for text in texts {
            if self.run(connection, text).await.effect() != Some(true) {
                return false;
            }
        }
        true
    }

    /// Does work at some coordinator that SQL would do by blocking a thread.
    pub(super) async fn at_coordinator<T, W>(
        &self,
        work: impl FnOnce(Arc<Coordinator>) -> W,
    ) -> Result<T, String>
    where
        T: Send + 'static,
        W: Future<Output = Result<T, Report>> + Send + 'static,
    {
        let address = *self.random().pick(&self.0.entrances());
        let (node, dispatcher) = self.0.coordinator(address).ok_or("the coordinator is away")?;
        let working = Box::pin(work(Arc::clone(&dispatcher.coordinator)));
        let (answer, answered) = oneshot::channel();
        Network::start(node, "request", async move { _ = answer.send(working.await) });
        answered.await.map_err(|_| "the coordinator has died")?.map_err(|error| error.to_string())
    }

    /// Runs one statement over a connection of its own.
    pub(super) async fn run_alone(&self, text: &str) -> Done {
        self.run(&self.connect().await, text).await
    }
}
