//! A session at the source or at the target. The same SQL serves both.

use std::time::Duration;

use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use connector::Connector;
use connector::error::cause;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::{NAME, Result};
use crate::error::ServerError;

/// The oid of the session's database.
pub(super) const OWN_DATABASE: &str =
    "(SELECT oid FROM pg_database WHERE datname = current_database())";
/// Overrides what the role or the database has stored, after [`publisher::SETTINGS`]. The last four
/// are set where the server has them and allows it.
const SETTINGS: &str = "
    SET search_path = pg_catalog, pg_temp; SET default_transaction_read_only = off;
    SET default_transaction_isolation = 'read committed'; SET synchronous_commit = on;
    SET client_min_messages = error; SET standard_conforming_strings = on;
    SELECT set_config(name, wanted, false) FROM pg_settings JOIN (VALUES
        ('idle_session_timeout', '0'), ('transaction_timeout', '0'),
        ('event_triggers', 'off'), ('partita.run_as_owner', 'on')) v (name, wanted) USING (name)
    WHERE context = 'user' OR current_setting('is_superuser') = 'on'";
/// The event triggers that would fire for the session's statements.
pub(super) const EVENT_TRIGGERS: &str = "FROM pg_event_trigger
    WHERE evtenabled <> 'D' AND current_setting('event_triggers', true) IS DISTINCT FROM 'off'";
/// For how many seconds each attempt waits for a lock. The application's statements queue up behind
/// it meanwhile, and go on in the pause that follows.
const LOCK_WAITS_S: [u32; 8] = [2, 2, 2, 4, 4, 8, 16, 30];
const LOCK_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Side {
    pub(super) label: &'static str,
    pub(super) connector: Connector,
    pub(super) client: Client,
}

/// The statements with which each session begins.
pub(super) fn settings() -> String {
    format!("{}; {SETTINGS};", publisher::SETTINGS)
}

impl Side {
    pub(super) async fn connect(label: &'static str, url: &str) -> Result<Self> {
        Self::open(label, Connector::new(url)?).await
    }

    async fn open(label: &'static str, mut connector: Connector) -> Result<Self> {
        connector.set_application_name(NAME);
        let failed = |error: connector::error::ConnectError| {
            ServerError::part(label)(Report::new(SqlState::CONNECTION_FAILURE, error.to_string()))
        };
        let client = connector.connect().await.map_err(failed)?;
        let side = Self { label, connector, client };
        side.execute(&settings()).await.map(|()| side)
    }

    /// Another session at the same server.
    pub(super) async fn again(&self) -> Result<Self> {
        Self::open(self.label, Connector::new(&self.connector.to_text())?).await
    }

    pub(super) fn failed(&self) -> impl Fn(tokio_postgres::Error) -> ServerError + use<> {
        let label = self.label;
        move |error| {
            let sqlstate =
                error.code().map_or(SqlState::CONNECTION_FAILURE, |it| SqlState::parse(it.code()));
            let detail = error.as_db_error().and_then(|it| it.detail()).map(str::to_owned);
            ServerError::part(label)(
                Report::new(sqlstate, cause(&error)).with(|it| it.detail = detail),
            )
        }
    }

    pub(super) async fn execute(&self, sql: &str) -> Result<()> {
        self.client.batch_execute(sql).await.map_err(self.failed())
    }

    /// As texts. NULL is empty.
    pub(super) async fn rows<const N: usize>(&self, sql: &str) -> Result<Vec<[String; N]>> {
        let messages = self.client.simple_query(sql).await.map_err(self.failed())?;
        let row = |message: &SimpleQueryMessage| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            Some(std::array::from_fn(|at| {
                row.try_get(at).ok().flatten().unwrap_or_default().to_owned()
            }))
        };
        Ok(messages.iter().filter_map(row).collect())
    }

    pub(super) async fn lines(&self, sql: &str) -> Result<Vec<String>> {
        Ok(self.rows(sql).await?.into_iter().map(|[line]| line).collect())
    }

    pub(super) async fn value(&self, sql: &str) -> Result<String> {
        Ok(self.lines(sql).await?.concat())
    }

    pub(super) async fn holds(&self, sql: &str) -> Result<bool> {
        Ok(self.value(sql).await? == "t")
    }

    pub(super) async fn is_superuser(&self) -> Result<bool> {
        self.holds("SELECT rolsuper FROM pg_roles WHERE rolname = current_user").await
    }

    /// The major version of PostgreSQL.
    pub(super) async fn version(&self) -> Result<u32> {
        let sql = "SELECT current_setting('server_version_num')::int / 10000";
        let row = self.client.query_one(sql, &[]).await.map_err(self.failed())?;
        Ok(row.try_get::<_, i32>(0).map_err(self.failed())?.unsigned_abs())
    }

    /// Runs the command's own schema changes, in one transaction or in the open one. Event triggers
    /// are disabled within it where the role may do that, which no other session notices.
    pub(super) async fn change_schema(&self, sql: &str) -> Result<()> {
        self.execute(&self.without_event_triggers(sql).await?).await
    }

    async fn without_event_triggers(&self, sql: &str) -> Result<String> {
        let own = format!(
            "SELECT quote_ident(evtname),
                CASE evtenabled WHEN 'A' THEN 'ALWAYS' WHEN 'R' THEN 'REPLICA' END
            {EVENT_TRIGGERS} AND pg_has_role(evtowner, 'USAGE')"
        );
        let (mut before, mut after) = (String::new(), String::new());
        for [name, mode] in self.rows(&own).await? {
            before += &format!("ALTER EVENT TRIGGER {name} DISABLE;");
            after += &format!("ALTER EVENT TRIGGER {name} ENABLE {mode};");
        }
        Ok(format!("{before} {sql}; {after}"))
    }

    /// Begins a transaction with schema changes whose locks the application may hold.
    pub(super) async fn begin_patiently(&self, sql: &str) -> Result<()> {
        let sql = self.without_event_triggers(sql).await?;
        let mut waits = LOCK_WAITS_S.iter().peekable();
        while let Some(seconds) = waits.next() {
            let attempt = format!("BEGIN; SET LOCAL lock_timeout = '{seconds}s'; {sql}");
            let Err(error) = self.execute(&attempt).await else { break };
            let passing = [
                SqlState::LOCK_NOT_AVAILABLE,
                SqlState::DEADLOCK_DETECTED,
                SqlState::SERIALIZATION_FAILURE,
            ];
            let undone = self.execute("ROLLBACK").await;
            if waits.peek().is_none() || !passing.contains(&error.sqlstate()) {
                return Err(error);
            }
            undone?;
            tokio::time::sleep(LOCK_PAUSE).await;
        }
        Ok(())
    }

    /// Makes and commits such changes.
    pub(super) async fn change_schema_patiently(&self, sql: &str) -> Result<()> {
        self.begin_patiently(sql).await?;
        self.execute("COMMIT").await
    }

    /// Runs a statement that calls the application's functions as their table's owner. They get the
    /// database's search path, and cannot leave another one behind. They also get its time zone,
    /// which stays until the transaction ends.
    pub(super) async fn run_user_code(&self, sql: &str) -> Result<()> {
        let path = "SET search_path = pg_catalog, pg_temp";
        self.change_schema(&format!(
            "RESET search_path; RESET row_security; SET LOCAL TimeZone TO DEFAULT;
            {sql}; {path}; SET row_security = off"
        ))
        .await
    }

    /// Another session, which goes on seeing the rows as they are now.
    pub(super) async fn frozen(&self) -> Result<Self> {
        let side = self.again().await?;
        side.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1").await?;
        Ok(side)
    }
}
