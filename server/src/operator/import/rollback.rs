//! `--rollback`: the end of an import before its cutover, and the switch back after it.

use std::collections::BTreeSet;

use super::compare::{Rows, compare_all, require_equal};
use super::side::Side;
use super::suspended::Suspended;
use super::switch::{Direction, Hold, begin_opening, rolled_back};
use super::tables::Tables;
use super::{Import, Result, fence, refused, replace, say, step, unstreamed, warn};

/// What remains to be compared after the switch back.
struct Unchecked {
    /// The source as it was when it had caught up.
    before: Side,
    tables: Tables,
}

impl Import {
    pub(super) async fn roll_back(&mut self) -> Result<()> {
        let token = fence::token(&self.target).await?.unwrap_or_default();
        let mut unchecked = None;
        if fence::token(&self.source).await? != Some(rolled_back(&token)) {
            if !self.is_cut_over().await? {
                return self.abandon().await;
            }
            let switched = self.switch_to_source(&token, &mut unchecked).await;
            if let Err(error) = self.settle(Direction::Rollback, switched).await {
                if let Err(cause) = self.resume_reverse().await {
                    warn(&format!("The source may have stopped following the target: {cause}"))?;
                }
                return Err(error);
            }
        }
        say("The source has all rows. Point the application at it. The target refuses writes.")?;
        step()?;
        self.drop_reverse().await?;
        let mut differing = 0;
        if let Some(Unchecked { before, tables }) = unchecked.filter(|it| !it.tables.is_empty()) {
            say("Meanwhile, comparing the rows as they were at the switch.")?;
            differing = compare_all(&before, &self.target, &tables).await?;
            before.execute("COMMIT").await?;
        }
        step()?;
        fence::remove_at_source(&self.source).await?;
        require_equal(differing)
    }

    /// Ends an import that was not cut over. The subscription goes last, so that a later run still
    /// finds it.
    async fn abandon(&self) -> Result<()> {
        let Self { source, target, .. } = self;
        if !self.is_subscribed().await? {
            return Err(refused("there is no import into this target to roll back"));
        }
        if fence::token(source).await?.is_some() {
            source.change_schema_patiently(&fence::gate(false, None)).await?;
        }
        step()?;
        self.drop_reverse().await?;
        fence::remove_at_source(source).await?;
        step()?;
        self.alter("DISABLE").await?;
        target.change_schema_patiently(&fence::opening_target(None)).await?;
        if let Err(error) = self.make_copy_usable().await {
            warn(&format!("The copy at the target is not complete: {error}"))?;
        }
        step()?;
        self.unsubscribe().await?;
        say("The import has ended. The source is as it was before.")
    }

    async fn make_copy_usable(&self) -> Result<()> {
        if self.is_copying().await? {
            return Err(refused("the import has ended before all rows and constraints were there"));
        }
        self.copy_unstreamed().await?;
        self.target.change_schema_patiently(&Suspended::of(&self.source).await?.enable).await
    }

    async fn switch_to_source(
        &mut self,
        token: &str,
        unchecked: &mut Option<Unchecked>,
    ) -> Result<()> {
        // First comes all that needs no pause of the writers.
        if !self.source.is_superuser().await? {
            return Err(refused("a rollback after the cutover needs a superuser at the source"));
        }
        self.unsubscribe().await?;
        self.source.same_tables(&self.target).await?;
        step()?;
        self.enable_reverse().await?;
        let follows = !self.catch_up_source().await?.is_empty();
        step()?;

        say("Blocking the target's writers.")?;
        let closing = fence::closing_target(&self.target, "this database has moved to PostgreSQL");
        let hold = Hold::begin(&self.target, &closing.await?).await?;
        let (opening, left) = hold.during(Box::pin(self.complete_source(token, follows))).await?;
        *unchecked = Some(left);
        self.commit_switch(hold, opening).await
    }

    /// Gives the source the last of what the target has, in the transaction that opens it.
    async fn complete_source(&self, token: &str, follows: bool) -> Result<(Side, Unchecked)> {
        let Self { source, target, .. } = self;
        step()?;
        let followed = if follows { self.catch_up_source().await? } else { BTreeSet::new() };
        self.stop_reverse().await?;
        step()?;
        let (before, opening) = (source.frozen().await?, begin_opening(source).await?);
        // The TRUNCATE of a single hash partition is in no stream.
        let (tables, unfollowed): (Tables, Tables) = source
            .same_tables(target)
            .await?
            .into_iter()
            .partition(|(name, table)| followed.contains(name) && !table.is_hashed);
        let mut differing = Vec::new();
        for (name, table) in &unfollowed {
            if !Rows::of(name, table).compare(source, target).await?.1.is_empty() {
                differing.push((name, table));
            }
        }
        replace::replace_rows(&differing, target, &opening).await?;
        step()?;
        unstreamed::copy_sequences(target, &opening).await?;
        for view in unstreamed::views(source, target, source).await? {
            opening.execute("SAVEPOINT refresh").await?;
            let refreshed = unstreamed::refresh(&opening, &view).await;
            let undo = if refreshed.is_ok() { "" } else { "ROLLBACK TO refresh;" };
            opening.execute(&format!("{undo} RELEASE refresh")).await?;
            unstreamed::warn_of(&view, refreshed)?;
        }
        step()?;
        opening.change_schema(&fence::gate(false, Some(&rolled_back(token)))).await?;
        Ok((opening, Unchecked { before, tables }))
    }
}
