//! Replication slots. Their names have only lower-case letters, digits and underscores.

use common::error::Report;
use common::sqlstate::SqlState;
use connector::Replication;
use tokio_postgres::Client;
use types::text::quoting::quote_literal;

use crate::lsn::Lsn;
use crate::server::{Publisher, failed};

/// A state of the publisher that its other sessions can read while this is kept.
pub struct Snapshot {
    /// It has exactly the transactions whose commits begin before this.
    pub at: Lsn,
    name: String,
    _exporter: Replication,
}

impl Publisher {
    /// Creates a slot, once the transactions that are open there have ended.
    pub async fn create_slot(&self, slot: &str) -> Result<(), Report> {
        let command =
            format!("CREATE_REPLICATION_SLOT \"{slot}\" LOGICAL pgoutput NOEXPORT_SNAPSHOT");
        let created = self.replication().await?.query(&command).await;
        created.map(drop).map_err(|error| about_slot(error, "create", slot))
    }

    /// Drops a slot when its reader has left. Returns whether there was one.
    pub async fn drop_slot(&self, slot: &str) -> Result<bool, Report> {
        let command = format!("DROP_REPLICATION_SLOT \"{slot}\" WAIT");
        match self.replication().await?.query(&command).await {
            Ok(_) => Ok(true),
            Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT => Ok(false),
            Err(error) => Err(about_slot(error, "drop", slot)),
        }
    }

    /// Exports the snapshot of a temporary slot.
    pub async fn snapshot(&self) -> Result<Snapshot, Report> {
        let mut exporter = self.replication().await?;
        let process = exporter.query("SELECT pg_backend_pid()").await?.concat().concat();
        let slot = format!("partita_snapshot_{process}");
        let command =
            format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT");
        let row = exporter.query(&command).await.map_err(|it| about_slot(it, "create", &slot))?;
        let [_, at, name, ..] = &row.concat()[..] else {
            return Err(Report::new(SqlState::PROTOCOL_VIOLATION, "a new slot has no snapshot"));
        };
        Ok(Snapshot { at: at.parse()?, name: name.clone(), _exporter: exporter })
    }
}

impl Snapshot {
    /// Begins a transaction that reads it.
    pub async fn import(&self, client: &Client) -> Result<(), Report> {
        let name = quote_literal(&self.name);
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT";
        client.batch_execute(&format!("{begin} {name}")).await.map_err(failed)
    }
}

/// The position before which a slot sends nothing any more.
pub async fn confirmed_position(client: &Client, slot: &str) -> Result<Lsn, Report> {
    let sql = "SELECT confirmed_flush_lsn::text FROM pg_replication_slots
        WHERE slot_name::text = $1 AND confirmed_flush_lsn IS NOT NULL";
    let Some(row) = client.query_opt(sql, &[&slot]).await.map_err(failed)? else {
        let message = format!("replication slot \"{slot}\" does not exist on the publisher");
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
    };
    row.try_get::<_, &str>(0).map_err(failed)?.parse()
}

fn about_slot(error: Report, verb: &str, slot: &str) -> Report {
    error.with(|it| {
        it.message = format!("could not {verb} replication slot \"{slot}\": {}", it.message)
    })
}
