//! After a cutover the source subscribes to the target, so that a rollback need not copy rows.
//!
//! **Its slot is created while both servers have the same rows and no writers.** Where the
//! subscription is missing or does not advance, a rollback copies the tables that differ instead.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use types::text::quoting::quote_literal;

use super::follow::{FAILING_TIME_MAX, LOOK_PAUSE, REPORT_PAUSE};
use super::side::{OWN_DATABASE, Side};
use super::suspended::Suspended;
use super::tables::{RELATIONS, lacks_identity};
use super::{Import, Result, refused, say, warn};

/// Of the publication at the target, and of the subscription at the source.
const REVERSE: &str = "partita_rollback";
/// The source must not log the statement that has the target's password.
const UNLOGGED: &str = "SET log_statement = none; SET log_min_error_statement = panic;
    SET log_min_duration_statement = -1; SET log_min_duration_sample = -1;
    SET log_transaction_sample_rate = 0; SET pg_stat_statements.track_utility = off";
/// PostgreSQL starts a failing worker again and again, so a connection alone shows no progress.
const CONNECTED_TIME_MIN: Duration = Duration::from_secs(10);

async fn has_subscription(source: &Side) -> Result<bool> {
    let found = format!("subname = '{REVERSE}' AND subdbid = {OWN_DATABASE}");
    source.holds(&format!("SELECT count(*) > 0 FROM pg_subscription WHERE {found}")).await
}

/// The tables whose changes the source applies.
async fn subscribed_tables(source: &Side) -> Result<Vec<String>> {
    let tables = format!(
        "SELECT srrelid FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid
        WHERE subname = '{REVERSE}' AND srsubstate = 'r'"
    );
    source.relations(&format!("c.oid IN ({tables})")).await
}

impl Import {
    async fn reverse_slot(&self) -> Result<String> {
        self.target.value(&format!("SELECT '{REVERSE}_' || {OWN_DATABASE}")).await
    }

    /// Creates the publication and a disabled subscription. A failure is only reported.
    pub(super) async fn prepare_reverse(&self) -> Result<()> {
        self.drop_reverse().await?;
        if let Err(error) = self.subscribe_source().await {
            warn(&format!(
                "The source cannot follow the target, so a rollback will stop all writes \
                 while it copies rows: {error}"
            ))?;
            self.drop_reverse().await?;
        }
        Ok(())
    }

    async fn subscribe_source(&self) -> Result<()> {
        // A publication would make the application's updates of such a table fail.
        if let Some(table) = self.target.relations(&lacks_identity()).await?.first() {
            return Err(refused(format!("{table} has no replica identity at the target")));
        }
        if !Suspended::of(&self.source).await?.enable.is_empty() {
            return Err(refused("it has triggers or rules for replicas, or a NOT VALID domain"));
        }
        let tables = self.source.same_tables(&self.target).await?;
        self.target.publish(REVERSE, &tables, "").await?;
        let (source, slot) = (self.source.again().await?, self.reverse_slot().await?);
        source.execute(&format!("{UNLOGGED}; SET statement_timeout = '30s'")).await?;
        let connection = quote_literal(&self.target.connector.to_text());
        let options = "create_slot = false, enabled = false, copy_data = false";
        source
            .change_schema(&format!(
                "CREATE SUBSCRIPTION {REVERSE} CONNECTION {connection} PUBLICATION {REVERSE}
                WITH (slot_name = {slot}, synchronous_commit = off, {options})"
            ))
            .await?;
        if subscribed_tables(&source).await?.len() != tables.len() {
            return Err(refused("the source finds another server at the target's URL"));
        }
        Ok(())
    }

    /// Both servers must have the same rows, and no writers.
    pub(super) async fn create_reverse_slot(&self) -> Result<()> {
        if has_subscription(&self.source).await? {
            let slot = self.reverse_slot().await?;
            let create = format!("SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput')");
            self.target.execute(&create).await?;
        }
        Ok(())
    }

    /// The target's own subscription must be gone, or changes would come back to it. Returns
    /// whether the source follows.
    pub(super) async fn enable_reverse(&self) -> Result<bool> {
        let exists = has_subscription(&self.source).await?;
        if exists {
            self.source.change_schema(&format!("ALTER SUBSCRIPTION {REVERSE} ENABLE")).await?;
        }
        Ok(exists)
    }

    /// Returns once the source applies no further change.
    pub(super) async fn stop_reverse(&self) -> Result<()> {
        if !has_subscription(&self.source).await? {
            return Ok(());
        }
        self.source.change_schema(&format!("ALTER SUBSCRIPTION {REVERSE} DISABLE")).await?;
        let is_working = format!(
            "SELECT count(pid) > 0 FROM pg_stat_subscription w JOIN pg_subscription s
            ON s.oid = subid WHERE s.subname = '{REVERSE}' AND subdbid = {OWN_DATABASE}"
        );
        let began = Instant::now();
        while self.source.holds(&is_working).await? {
            if began.elapsed() > FAILING_TIME_MAX {
                return Err(refused("the source's subscription does not stop"));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        Ok(())
    }

    /// Lets the source follow again after a rollback has failed, unless it may take writes.
    pub(super) async fn resume_reverse(&self) -> Result<()> {
        if self.is_cut_over().await? && !self.is_subscribed().await? {
            self.enable_reverse().await?;
        }
        Ok(())
    }

    /// Waits until the source has all that the target has committed by now. Returns the tables of
    /// which that holds: none if the source does not follow.
    pub(super) async fn catch_up_source(&self) -> Result<BTreeSet<String>> {
        if !has_subscription(&self.source).await? || !self.await_confirmation().await? {
            return Ok(BTreeSet::new());
        }
        let published = format!(
            "SELECT name FROM {RELATIONS} JOIN pg_publication_rel ON prrelid = c.oid
            JOIN pg_publication p ON p.oid = prpubid WHERE pubname = '{REVERSE}'"
        );
        let published: BTreeSet<_> = self.target.lines(&published).await?.into_iter().collect();
        let subscribed = subscribed_tables(&self.source).await?.into_iter();
        Ok(subscribed.filter(|name| published.contains(name)).collect())
    }

    async fn await_confirmation(&self) -> Result<bool> {
        let wanted = self.target.value("SELECT pg_current_wal_lsn()").await?;
        let look = format!(
            "SELECT ceil(greatest('{wanted}' - confirmed_flush_lsn, 0) / 1024), active_pid
            FROM pg_replication_slots WHERE slot_name = '{}' AND wal_status <> 'lost'",
            self.reverse_slot().await?
        );
        let [mut known_left, mut known_session] = [String::new(), String::new()];
        let [mut connected, mut reported, mut was_well] = [Instant::now(); 3];
        while was_well.elapsed() <= FAILING_TIME_MAX {
            let Some([left, session]) = self.target.rows(&look).await?.pop() else {
                say("The source's slot at the target is lost.")?;
                return Ok(false);
            };
            if left == "0" {
                return Ok(true);
            }
            if session.is_empty() || session != known_session {
                connected = Instant::now();
            }
            if left != known_left || connected.elapsed() >= CONNECTED_TIME_MIN {
                was_well = Instant::now();
            }
            if reported.elapsed() >= REPORT_PAUSE {
                say(&format!("{left} kB of the target's changes are left to apply."))?;
                reported = Instant::now();
            }
            (known_left, known_session) = (left, session);
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        say("The source does not apply the target's changes. Its log says why.").map(|()| false)
    }

    /// Drops what there is of the subscription, the slot and the publication.
    pub(super) async fn drop_reverse(&self) -> Result<()> {
        if has_subscription(&self.source).await? {
            // Without a slot's name it does not connect, which it may be unable to do.
            let alter = format!("ALTER SUBSCRIPTION {REVERSE}");
            self.source
                .change_schema(&format!(
                    "{alter} DISABLE; {alter} SET (slot_name = NONE); DROP SUBSCRIPTION {REVERSE}"
                ))
                .await?;
        }
        let slot =
            format!("FROM pg_replication_slots WHERE slot_name = '{}'", self.reverse_slot().await?);
        let (is_read, began) = (format!("SELECT active {slot}"), Instant::now());
        while self.target.holds(&is_read).await? && began.elapsed() < FAILING_TIME_MAX {
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        self.target.execute(&format!("SELECT pg_drop_replication_slot(slot_name) {slot}")).await?;
        self.target.execute(&format!("DROP PUBLICATION IF EXISTS {REVERSE}")).await
    }
}
