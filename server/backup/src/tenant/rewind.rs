//! Replaces a tenant's rows in a running cluster, in one transaction of ordinary statements. Under
//! `partita.replace_rows` no trigger fires and nothing cascades, so no other row changes, and the
//! foreign keys are checked at the commit.

use std::time::Duration;

use bytes::Bytes;
use catalog::backup::tenancy::{Member, Tenancy};
use catalog::backup::{Reply, Request, permanent_state_of};
use common::ids::Oid;
use connector::Connector;
use connector::error::cause;
use futures::SinkExt;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use types::text::quoting::quote_ident;

use super::matching::{earlier_tables, qualified};
use super::spool::Spool;
use super::{FORMATS, Wanted, report_left_out};
use crate::chain::show_moment;
use crate::error::{BackupError, Result};
use crate::pace::Pace;
use crate::past::Past;

/// The transaction is repeated after a conflict or a failover. That is harmless even if it has
/// committed.
const ATTEMPTS_MAX: u32 = 30;
const PAUSE: Duration = Duration::from_millis(500);
/// Whatever the role or the database has stored.
const BEGIN: &str = "SET statement_timeout = 0; SET lock_timeout = 0; SET search_path = pg_catalog; \
    SET idle_in_transaction_session_timeout = 0; SET session_replication_role = origin; \
    SET partita.replace_rows = on; SET partita.sample_transactions = off; \
    BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE; SET CONSTRAINTS ALL DEFERRED";

/// A rewind that has read the backup, and has not changed anything yet.
pub struct Rewind {
    connector: Connector,
    tenancy: Tenancy,
    spool: Spool,
    /// The moment of the rows, as it is shown.
    moment: String,
}

impl Rewind {
    /// Reads the rows that the tenant had at a moment, in the tables that are co-located today.
    pub async fn prepare(
        mut connector: Connector,
        wanted: &Wanted<'_>,
        pace: &Pace,
        say: &(dyn Fn(String) + Sync),
    ) -> Result<Self> {
        connector.set_application_name("partita rewind");
        let past = Past::open(wanted.location, wanted.until, pace, say).await?;
        let client = connector.connect().await?;
        let table = client.query_one("SELECT $1::text::regclass::oid", &[&wanted.table]).await?;
        let tenancy = describe(&client, Oid(table.try_get(0)?)).await?;
        let is_own = tenancy.cluster == Some(past.image().cluster);
        let tables = earlier_tables(&permanent_state_of(&past.objects)?, &tenancy, is_own)?;
        let spool = Spool::read(&past, pace, &tenancy, &tables, wanted.key).await?;
        Ok(Self { connector, tenancy, spool, moment: show_moment(past.micros) })
    }

    /// Says how many rows [`Self::run`] would now delete and restore.
    pub async fn preview(&self, say: &(dyn Fn(String) + Sync)) -> Result<()> {
        let (client, mut present) = (self.begin().await?, Vec::new());
        for member in &self.tenancy.members {
            let count = format!("SELECT count(*) FROM {}", self.rows_in(member));
            present.push(client.query_one(&count, &[]).await?.try_get::<_, i64>(0)?.unsigned_abs());
        }
        say(format!("The tenant's present rows will be replaced by those of {}.", self.moment));
        self.report(&present, ["to restore", "to delete"], say);
        Ok(())
    }

    /// Replaces the tenant's rows, and says how many it has deleted and restored.
    pub async fn run(&self, say: &(dyn Fn(String) + Sync)) -> Result<()> {
        let (mut attempts, mut is_in_doubt) = (1..ATTEMPTS_MAX, false);
        let deleted = loop {
            match self.replace(&mut is_in_doubt).await {
                Ok(deleted) => break deleted,
                Err(error) if !is_transient(&error) || attempts.next().is_none() => {
                    return Err(explained(error, is_in_doubt));
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        };
        self.report(&deleted, ["restored", "deleted"], say);
        if is_in_doubt {
            say("An earlier attempt may have committed, and deleted other rows.".to_owned());
        }
        say(format!("The tenant is rewound to {}.", self.moment));
        Ok(())
    }

    /// `present` has the number of the tenant's rows in each member before the rewind.
    fn report(&self, present: &[u64], [restored, deleted]: [&str; 2], say: &dyn Fn(String)) {
        for (member, present) in self.tenancy.members.iter().zip(present) {
            let name = qualified(member);
            let past = self.spool.parts.iter().find(|it| it.name == name).map_or(0, |it| it.rows);
            say(format!("{name}: {past} row(s) {restored}, {present} {deleted}"));
        }
        let note = match (self.spool.rows(), present.iter().sum::<u64>()) {
            (0, 0) => Some("The key has no rows, neither in the backup nor in the cluster."),
            (0, _) => Some("The key has no rows in the backup, so the rewind only deletes."),
            (_, 0) => Some("The key has no rows in the cluster, so the rewind only restores."),
            _ => None,
        };
        if let Some(note) = note {
            say(note.to_owned());
        }
        report_left_out(&self.tenancy, say);
    }

    async fn begin(&self) -> Result<Client> {
        let client = self.connector.connect().await?;
        client.batch_execute(FORMATS).await?;
        client.batch_execute(BEGIN).await?;
        Ok(client)
    }

    /// What follows FROM in a statement on the tenant's rows of one table.
    fn rows_in(&self, member: &Member) -> String {
        let tests = member.key.iter().zip(&self.spool.tests);
        let tests: Vec<_> =
            tests.map(|(name, test)| format!("{} {test}", quote_ident(name))).collect();
        format!("ONLY {} WHERE {}", qualified(member), tests.join(" AND "))
    }

    /// Returns the number of rows deleted from each member. Parents are deleted first: their locks
    /// keep new children out. `is_in_doubt` becomes true with a commit whose outcome is not known.
    async fn replace(&self, is_in_doubt: &mut bool) -> Result<Vec<u64>> {
        let (client, mut deleted) = (self.begin().await?, Vec::new());
        for member in &self.tenancy.members {
            let delete = format!("DELETE FROM {}", self.rows_in(member));
            deleted.push(client.execute(&delete, &[]).await?);
        }
        for part in self.spool.parts.iter().filter(|part| !part.bytes.is_empty()) {
            let mut sink = std::pin::pin!(client.copy_in::<_, Bytes>(&part.statement).await?);
            let mut left = part.bytes.clone();
            while let Some(chunk) = self.spool.chunk(&mut left)? {
                sink.send(chunk.into()).await?;
            }
            sink.finish().await?;
        }
        // The statements have used names, which must still mean what they were matched with.
        if describe(&client, self.tenancy.table).await?.members != self.tenancy.members {
            let why = "the tenant's tables were altered while the command ran";
            return Err(BackupError::Tenant(why.to_owned()));
        }
        let committed = client.batch_execute("COMMIT").await;
        *is_in_doubt |= committed.as_ref().is_err_and(|error| {
            let unknown = [SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN, SqlState::ADMIN_SHUTDOWN];
            error.code().is_none_or(|code| unknown.contains(code))
        });
        committed?;
        Ok(deleted)
    }
}

async fn describe(client: &Client, table: Oid) -> Result<Tenancy> {
    let request = Request::Tenancy(table).encode();
    let row = client.query_one("SELECT partita.backup_call($1)", &[&&request[..]]).await?;
    match Reply::decode(row.try_get(0)?) {
        Ok(Reply::Tenancy(tenancy)) => Ok(tenancy),
        _ => Err(BackupError::Answer),
    }
}

fn is_transient(error: &BackupError) -> bool {
    match error {
        BackupError::Cluster(error) => error.code().is_none_or(|code| {
            *code == SqlState::ADMIN_SHUTDOWN || matches!(code.code().get(..2), Some("40" | "08"))
        }),
        BackupError::Connect(error) => {
            matches!(error, connector::error::ConnectError::Unavailable(_))
        }
        _ => false,
    }
}

fn explained(error: BackupError, is_in_doubt: bool) -> BackupError {
    let why = match &error {
        BackupError::Cluster(error) => {
            let detail = error.as_db_error().and_then(|error| error.detail());
            format!("{}.{}", cause(error), detail.map(|it| format!(" {it}")).unwrap_or_default())
        }
        other => format!("{other}."),
    };
    let effect =
        if is_in_doubt { "the tenant may or may not be rewound" } else { "nothing was changed" };
    BackupError::Tenant(format!("{effect}: {why}"))
}
