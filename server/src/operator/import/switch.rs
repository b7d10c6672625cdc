//! `--cutover` and `--rollback`.
//!
//! A side is *blocked* by triggers that refuse every write. Creating them waits for the open
//! writers and lets readers go on, and they bind superusers too. Their function is in a schema
//! whose comment is a random token. **The cutover counts once the target has a schema with the same
//! token.** So a rollback knows which side has the newer rows, and never copies from another
//! database.

use common::error::SqlError;
use common::sqlstate::SqlState;
use futures::{SinkExt, TryStreamExt};
use types::text::quoting::quote_literal;

use super::compare::{Rows, compare_all};
use super::side::{Side, Table};
use super::{Import, NAME, Result, refused, say};

/// The locks of the triggers can deadlock with writers.
const BLOCK_ATTEMPTS_MAX: usize = 20;

async fn token(side: &Side) -> Result<Option<String>> {
    let sql = format!(
        "SELECT obj_description(oid, 'pg_namespace') FROM pg_namespace WHERE nspname = '{NAME}'"
    );
    Ok(side.lines(&sql).await?.pop())
}

fn mark(token: &str) -> String {
    format!(
        "CREATE SCHEMA IF NOT EXISTS {NAME}; COMMENT ON SCHEMA {NAME} IS {};",
        quote_literal(token)
    )
}

fn unblock() -> String {
    format!("DROP SCHEMA IF EXISTS {NAME} CASCADE")
}

async fn block(side: &Side, token: &str, destination: &str) -> Result<()> {
    if side.holds(&format!("SELECT to_regproc('{NAME}.refuse') IS NOT NULL")).await? {
        return Ok(());
    }
    let mut sql = format!(
        "{} CREATE FUNCTION {NAME}.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            RAISE read_only_sql_transaction USING MESSAGE = 'this database has moved to {destination}';
        END $$;",
        mark(token)
    );
    for table in side.relations("relkind IN ('r', 'p')").await? {
        sql += &format!(
            "CREATE TRIGGER {NAME} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table}
            FOR EACH STATEMENT EXECUTE FUNCTION {NAME}.refuse();"
        );
    }
    for _ in 1..BLOCK_ATTEMPTS_MAX {
        match side.execute(&sql).await {
            Err(error) if error.sqlstate() == SqlState::DEADLOCK_DETECTED => {}
            done => return done,
        }
    }
    side.execute(&sql).await
}

/// What no stream carries: the positions of sequences, and the rows of materialized views.
async fn copy_state(from: &Side, to: &Side) -> Result<()> {
    let mut sql = String::new();
    for name in from.relations("relkind = 'S'").await? {
        for [last, is_called] in
            from.rows(&format!("SELECT last_value, is_called FROM {name}")).await?
        {
            let [name, last, is_called] = [&name, &last, &is_called].map(|it| quote_literal(it));
            sql += &format!("SELECT setval({name}, {last}, {is_called});");
        }
    }
    to.execute(&sql).await?;
    for name in from.relations("relkind = 'm' AND relispopulated").await? {
        // Their functions may need the default.
        to.execute(&format!(
            "RESET search_path; REFRESH MATERIALIZED VIEW {name}; SET search_path = ''"
        ))
        .await?;
    }
    Ok(())
}

async fn replace_rows(name: &str, table: &Table, from: &Side, to: &Side) -> Result<u64> {
    let stored = table.columns.iter().filter(|column| !column.is_generated);
    let columns = stored.map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ");
    let list = if columns.is_empty() { String::new() } else { format!("({columns})") };
    to.execute(&format!("DELETE FROM ONLY {name}")).await?;
    let rows =
        from.client.copy_out(&format!("COPY (SELECT {columns} FROM ONLY {name}) TO STDOUT")).await;
    let sink = to.client.copy_in(&format!("COPY {name} {list} FROM STDIN")).await;
    let mut rows = std::pin::pin!(rows.map_err(from.failed())?);
    let mut sink = std::pin::pin!(sink.map_err(to.failed())?);
    while let Some(row) = rows.try_next().await.map_err(from.failed())? {
        sink.feed(row).await.map_err(to.failed())?;
    }
    sink.finish().await.map_err(to.failed())
}

impl Import {
    pub(super) async fn is_cut_over(&self) -> Result<bool> {
        match (token(&self.source).await?, token(&self.target).await?) {
            (_, None) => Ok(false),
            (theirs, ours) if theirs == ours => Ok(true),
            _ => Err(refused("the target was rolled back, or imported from another database")),
        }
    }

    pub(super) async fn cut_over(&mut self) -> Result<()> {
        self.prepare_reverse().await?;
        self.catch_up().await?;
        say("Blocking the source's writers. If a step fails now, repeat it, or use --rollback.")?;
        let token = token(&self.source).await?.unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        block(&self.source, &token, "Partita").await?;
        self.catch_up().await?;
        self.source.same_tables(&self.target).await?;
        copy_state(&self.source, &self.target).await?;
        self.create_reverse_slot().await?;
        self.target.execute(&mark(&token)).await?;
        self.end_cutover().await
    }

    pub(super) async fn end_cutover(&self) -> Result<()> {
        if self.target.holds(&format!("SELECT to_regproc('{NAME}.refuse') IS NOT NULL")).await? {
            return Err(refused("a rollback has begun: run the command with --rollback again"));
        }
        self.unsubscribe().await?;
        if self.enable_reverse().await? {
            say("The source now follows the target, in case of a rollback.")?;
        }
        say("The target has all rows. Point the application at it. The source refuses writes.")
    }

    /// The publication goes first, so that a later run still finds the subscription.
    async fn unsubscribe(&self) -> Result<()> {
        if self.is_subscribed().await? {
            self.alter("DISABLE").await?;
            self.source.execute(&format!("DROP PUBLICATION IF EXISTS {NAME}")).await?;
            self.target.execute(&format!("DROP SUBSCRIPTION {NAME}")).await?;
        }
        Ok(())
    }

    pub(super) async fn roll_back(&self) -> Result<()> {
        if self.is_cut_over().await? {
            return self.switch_back().await;
        }
        if !self.is_subscribed().await? {
            return Err(refused("there is no import into this target to roll back"));
        }
        self.drop_reverse().await?;
        self.source.execute(&unblock()).await?;
        self.unsubscribe().await?;
        say("The import has ended. The source is as it was before.")
    }

    async fn switch_back(&self) -> Result<()> {
        let Self { source, target, .. } = self;
        // Neither the triggers nor foreign keys act then. It fails for a role that may not do this.
        source.execute("SET session_replication_role = replica").await?;
        self.unsubscribe().await?;
        source.same_tables(target).await?;
        self.enable_reverse().await?;
        let mut followed = self.catch_up_source().await?;
        say("Blocking the target's writers.")?;
        block(target, &token(target).await?.unwrap_or_default(), "PostgreSQL").await?;
        if !followed.is_empty() {
            followed = self.catch_up_source().await?;
        }
        self.drop_reverse().await?;
        let before = source.frozen().await?;
        source.execute("BEGIN").await?;
        let (mut unchecked, tables) = (Vec::new(), source.same_tables(target).await?);
        for (name, table) in tables.iter().filter(|(_, table)| table.has_rows) {
            if followed.contains(name) {
                unchecked.push((name, table));
            } else if !Rows::of(name, table).compare(source, target).await?.1.is_empty() {
                let rows = replace_rows(name, table, target, source).await?;
                say(&format!("Copied {rows} rows of {name} back."))?;
            }
        }
        copy_state(target, source).await?;
        source.execute(&format!("{}; COMMIT", unblock())).await?;
        say("The source has all rows. Point the application at it. The target refuses writes.")?;
        if unchecked.is_empty() {
            return Ok(());
        }
        say("Meanwhile, comparing the rows as they were at the switch.")?;
        compare_all(&before, target, unchecked).await
    }
}
