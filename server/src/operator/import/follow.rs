//! Publishes the source's tables, subscribes the target, and waits for it.

use std::time::Duration;

use publisher::{Lsn, Publisher};
use tokio::time::Instant;

use super::side::OWN_DATABASE;
use super::{Import, NAME, Result, refused, say};
use crate::error::ServerError;

/// Between looks at the subscription.
pub(super) const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Between lines that show how far it is behind.
pub(super) const REPORT_PAUSE: Duration = Duration::from_secs(5);
/// The command ends when the subscription or the target has failed for so long.
pub(super) const FAILING_TIME_MAX: Duration = Duration::from_secs(30);

/// The subscription's row of `partita.subscriptions`.
pub(super) struct Status {
    state: String,
    tables: String,
    copied: String,
    pub(super) applied: Lsn,
    error: String,
}

impl Import {
    pub(super) async fn is_subscribed(&self) -> Result<bool> {
        let sql = format!(
            "SELECT subslotname FROM pg_subscription WHERE subname = '{NAME}'
            AND subdbid = {OWN_DATABASE}"
        );
        match &self.target.lines(&sql).await?[..] {
            [slot] if *slot != self.slot => {
                Err(refused("the target is importing another database"))
            }
            found => Ok(!found.is_empty()),
        }
    }

    pub(super) async fn has_slot(&self) -> Result<bool> {
        let slots = self.source.lines("SELECT slot_name FROM pg_replication_slots").await?;
        Ok(slots.contains(&self.slot))
    }

    pub(super) async fn has_publication(&self) -> Result<bool> {
        Ok(self
            .source
            .lines("SELECT pubname FROM pg_publication")
            .await?
            .iter()
            .any(|it| it == NAME))
    }

    pub(super) fn publisher(&self) -> Result<Publisher> {
        Publisher::new(&self.source.connector.to_text(), NAME)
            .map_err(ServerError::part("the source"))
    }

    pub(super) async fn alter(&self, change: &str) -> Result<()> {
        self.target.execute(&format!("ALTER SUBSCRIPTION {NAME} {change}")).await
    }

    /// Does what is left to do until the target has all rows and the whole schema, and follows.
    pub(super) async fn follow(&mut self) -> Result<()> {
        self.start().await?;
        self.catch_up().await?;
        if self.is_copying().await? {
            // The tables now show one moment of the source, and keep it while they are checked.
            self.alter("DISABLE").await?;
            let finished = self.finish_schema().await;
            let resumed = self.alter("ENABLE").await;
            finished.and(resumed)?;
        }
        Ok(())
    }

    /// The publication goes first, so that a later run still finds the subscription.
    pub(super) async fn unsubscribe(&self) -> Result<()> {
        if self.is_subscribed().await? {
            self.alter("DISABLE").await?;
            self.source.change_schema(&format!("DROP PUBLICATION IF EXISTS {NAME}")).await?;
            self.target.execute(&format!("DROP SUBSCRIPTION {NAME}")).await?;
        }
        Ok(())
    }

    async fn publish(&self) -> Result<()> {
        self.require_publishable().await?;
        // From version 18 on, a replica identity must not have a column that is not published.
        let is_newer = self.source.version().await? >= 18;
        let options = if is_newer { ", publish_generated_columns = stored" } else { "" };
        self.source.publish(NAME, &self.source.same_tables(&self.target).await?, options).await
    }

    /// Does what is left to do for the copy to begin.
    async fn start(&self) -> Result<()> {
        let status = self.status().await?;
        if status.tables == "0" && status.applied == Lsn::default() {
            if !self.has_publication().await? {
                self.publish().await?;
            }
            if !self.has_slot().await? {
                say(
                    "Creating a replication slot, which waits for the source's open transactions.",
                )?;
                self.publisher()?
                    .create_slot(&self.slot)
                    .await
                    .map_err(ServerError::part("the source"))?;
            }
        }
        self.alter("SET (stop_at = NONE)").await?;
        self.alter("ENABLE").await?;
        self.alter("REFRESH PUBLICATION").await
    }

    pub(super) async fn status(&self) -> Result<Status> {
        let columns = "state, tables, copied_tables, coalesce(applied_lsn, '0/0'), error";
        let sql =
            format!("SELECT {columns} FROM partita.subscriptions WHERE subscription = '{NAME}'");
        let row = self.target.rows(&sql).await?.pop();
        let [state, tables, copied, applied, error] =
            row.ok_or_else(|| refused("the subscription is gone"))?;
        Ok(Status { state, tables, copied, error, applied: position(&applied)? })
    }

    /// A position after all that the source has committed, which its log will pass at once.
    pub(super) async fn marker(&self) -> Result<Lsn> {
        position(
            &self
                .source
                .value(&format!("SELECT pg_logical_emit_message(true, '{NAME}', '')"))
                .await?,
        )
    }

    /// Waits until the target has all that the source has committed by now.
    pub(super) async fn catch_up(&mut self) -> Result<()> {
        self.reach(self.marker().await?).await
    }

    /// Outlasts the loss of the target's node, if its URL names others.
    pub(super) async fn reach(&mut self, wanted: Lsn) -> Result<()> {
        let (mut shown, mut reported, mut was_well) =
            (String::new(), Instant::now(), Instant::now());
        loop {
            let line = match self.status().await {
                Ok(it) if it.tables == it.copied && it.applied >= wanted => return Ok(()),
                Ok(it) if it.state == "failing" => {
                    Err(format!("The subscription fails: {}", it.error))
                }
                Ok(it) if it.state == "disabled" || it.state == "unknown" => {
                    Err(format!("The subscription's state is {}.", it.state))
                }
                Ok(it) if it.tables != it.copied => {
                    Ok(format!("Copied {} of {} tables.", it.copied, it.tables))
                }
                Ok(it) if reported.elapsed() >= REPORT_PAUSE && it.applied != Lsn::default() => {
                    Ok(format!(
                        "{} kB of the source's log are left to apply.",
                        (wanted.0 - it.applied.0).div_ceil(1 << 10)
                    ))
                }
                Ok(_) => Ok(shown.clone()),
                Err(error) => {
                    if let Ok(again) = self.target.again().await {
                        self.target = again;
                    }
                    Err(format!("Waiting for {error}"))
                }
            };
            if line.is_ok() {
                was_well = Instant::now();
            }
            let (Ok(line) | Err(line)) = line;
            if line != shown {
                say(&line)?;
                (shown, reported) = (line, Instant::now());
            }
            if was_well.elapsed() > FAILING_TIME_MAX {
                return Err(refused(
                    "the target does not advance; remove the cause, and run the command again",
                ));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }
}

fn position(text: &str) -> Result<Lsn> {
    text.parse().map_err(ServerError::part("a position in the log"))
}
