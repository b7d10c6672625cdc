//! `--cutover`: the steps of the switch to the target.

use super::compare::require_equal;
use super::side::Side;
use super::suspended::Suspended;
use super::switch::{Direction, Hold, begin_opening};
use super::{Import, NAME, Result, fence, refused, say, step, unstreamed, warn};

impl Import {
    pub(super) async fn cut_over(&mut self) -> Result<()> {
        let switched = self.switch_to_target().await;
        if let Err(error) = self.settle(Direction::Cutover, switched).await {
            // The target would keep changes for a slot that nobody reads.
            if !self.may_have_switched
                && let Err(cause) = self.drop_reverse().await
            {
                warn(&format!("What was prepared for a rollback stays: {cause}"))?;
            }
            return Err(error);
        }
        self.end_cutover().await
    }

    async fn switch_to_target(&mut self) -> Result<()> {
        // First comes all that needs no pause of the writers.
        let closing = fence::closing_target(&self.target, "this database is being imported");
        self.target.change_schema_patiently(&closing.await?).await?;
        step()?;
        self.follow().await?;
        let differing = self.verify().await?;
        if differing > 0 {
            self.target.change_schema_patiently(&fence::opening_target(None)).await?;
            say("The target accepts writes, so that its rows can be repaired.")?;
        }
        require_equal(differing)?;
        step()?;
        self.prepare_reverse().await?;
        step()?;
        fence::install_at_source(&self.source).await?;
        self.catch_up().await?;
        step()?;

        say("Blocking the source's writers.")?;
        let token = uuid::Uuid::new_v4().to_string();
        let hold = Hold::begin(&self.source, &fence::gate(true, Some(&token))).await?;
        let opening = hold.during(Box::pin(self.complete_target(&token))).await?;
        self.commit_switch(hold, opening).await
    }

    /// Gives the target the last of what the source has. Returns the transaction that opens it.
    async fn complete_target(&mut self, token: &str) -> Result<Side> {
        step()?;
        self.catch_up().await?;
        let Self { source, target, .. } = &*self;
        source.same_tables(target).await?;
        step()?;
        unstreamed::copy_sequences(source, target).await?;
        for view in unstreamed::views(source, source, target).await? {
            let failed = |error| refused(format!("{view} cannot be refreshed at {error}"));
            unstreamed::refresh(target, &view).await.map_err(failed)?;
        }
        step()?;
        self.create_reverse_slot().await?;
        step()?;
        let (suspended, opening) = (Suspended::of(source).await?, begin_opening(target).await?);
        let open = fence::opening_target(Some(token));
        let sql = format!("ALTER SUBSCRIPTION {NAME} DISABLE; {} {open}", suspended.enable);
        opening.execute(&sql).await.map(|()| opening)
    }

    /// Does what is left once the target takes writes.
    pub(super) async fn end_cutover(&self) -> Result<()> {
        if fence::exists(&self.target).await? {
            return Err(refused("a rollback has begun: run the command with --rollback again"));
        }
        say("The target has all rows. Point the application at it. The source refuses writes.")?;
        step()?;
        self.unsubscribe().await?;
        step()?;
        if self.enable_reverse().await? {
            say("The source now follows the target, in case of a rollback.")?;
        }
        Ok(())
    }
}
