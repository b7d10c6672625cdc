//! Connections to a cluster. Every request can be repeated, so one whose node goes away is sent
//! again, to any host of the URL.

use std::time::Duration;

use catalog::backup::{Reply, Request};
use common::ids::Oid;
use connector::Connector;
use connector::error::ConnectError;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Statement};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{BackupError, Result};
use crate::location::Location;

/// For how long a lost connection is tried again, and the pause in between.
const RECONNECT_TIME: Duration = Duration::from_secs(30);
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// Whatever the role or the database has stored.
const SETTINGS: &str =
    "SET statement_timeout = 0; SET idle_session_timeout = 0; SET search_path = pg_catalog";

/// A cluster, as one backup or restore reaches it.
pub(crate) struct Cluster {
    connector: Connector,
    /// It keeps others from the location.
    guard: Client,
    /// There are never more than were in use at once.
    idle: Mutex<Vec<(Client, Statement)>>,
}

impl Cluster {
    /// Opens so many connections now, because a restore replaces the roles.
    pub(crate) async fn connect(
        mut connector: Connector,
        application: &str,
        location: &Location,
        connections: usize,
    ) -> Result<Self> {
        connector.set_application_name(application);
        let (guard, _) = open(&connector).await?;
        let key = xxh3_64(location.name().as_bytes()).cast_signed();
        if !guard
            .query_one("SELECT pg_try_advisory_lock($1::int8)", &[&key])
            .await?
            .try_get::<_, bool>(0)?
        {
            return Err(BackupError::InUse(location.name().to_owned()));
        }
        let idle =
            futures::future::try_join_all((0..connections).map(|_| open(&connector))).await?.into();
        Ok(Self { connector, guard, idle })
    }

    pub(crate) async fn call(&self, request: &Request) -> Result<Reply> {
        let (request, mut deadline) = (request.encode(), None);
        loop {
            match self.attempt(&request).await {
                Err(error)
                    if is_lost(&error)
                        && Instant::now()
                            < *deadline.get_or_insert(Instant::now() + RECONNECT_TIME) =>
                {
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                }
                done => return done,
            }
        }
    }

    async fn attempt(&self, request: &[u8]) -> Result<Reply> {
        let idle = self.idle.lock().pop();
        let (client, statement) = match idle {
            Some(idle) => idle,
            None => open(&self.connector).await?,
        };
        let row = client.query_one(&statement, &[&request]).await?;
        self.idle.lock().push((client, statement));
        Reply::decode(row.try_get(0)?).map_err(|_| BackupError::Answer)
    }

    /// Returns once a database no longer has a schema.
    pub(crate) async fn await_drop(&self, database: &str, schema: Oid) -> Result<()> {
        let quoted = database.replace('\\', "\\\\").replace('\'', "\\'");
        let text = format!("{} dbname='{quoted}'", self.connector.to_text());
        let (client, _) = open(&Connector::without_environment(&text)?).await?;
        let lookup = "SELECT 1 FROM pg_namespace WHERE oid = $1::oid";
        while client.query_opt(lookup, &[&schema.0]).await?.is_some() {
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
        Ok(())
    }

    /// Ends the sessions of other applications.
    pub(crate) async fn end_other_sessions(&self) -> Result<()> {
        let others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE \
                      application_name <> current_setting('application_name')";
        Ok(self.guard.batch_execute(others).await?)
    }
}

async fn open(connector: &Connector) -> Result<(Client, Statement)> {
    let client = connector.connect().await?;
    client.batch_execute(SETTINGS).await?;
    let statement = client.prepare("SELECT partita.backup_call($1)").await?;
    Ok((client, statement))
}

fn is_lost(error: &BackupError) -> bool {
    match error {
        BackupError::Cluster(error) => {
            error.code().is_none_or(|code| *code == SqlState::ADMIN_SHUTDOWN)
        }
        other => matches!(other, BackupError::Connect(ConnectError::Unavailable(_))),
    }
}
