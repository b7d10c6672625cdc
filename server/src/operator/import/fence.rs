//! Keeps writers out of one side. Statement triggers do that: they let readers go on, and they bind
//! superusers too. Their function is in the schema `partita_import`.
//!
//! At the **target** the triggers always refuse, and exist only while it is closed.
//!
//! At the **source** no transaction may wait for one table while it holds another: that could
//! deadlock with the application, and PostgreSQL might cancel either. So the triggers are created
//! one at a time, and refuse only if the view `gate` says so. Each writer reads that view, and so
//! locks it until its transaction ends. Replacing the view takes one lock, which waits for all open
//! writers. Later ones see the new definition whatever their snapshot is.

use types::text::quoting::quote_literal;

use super::side::Side;
use super::{NAME, Result};

/// The comment of the schema, which is the side's part of the state of the switch.
pub(super) async fn token(side: &Side) -> Result<Option<String>> {
    let sql = format!(
        "SELECT obj_description(oid, 'pg_namespace') FROM pg_namespace WHERE nspname = '{NAME}'"
    );
    Ok(side.lines(&sql).await?.pop().filter(|token| !token.is_empty()))
}

fn mark(token: Option<&str>) -> String {
    format!("COMMENT ON SCHEMA {NAME} IS {};", token.map_or("NULL".to_owned(), quote_literal))
}

/// Whether the side has the triggers' function.
pub(super) async fn exists(side: &Side) -> Result<bool> {
    side.holds(&format!("SELECT to_regproc('{NAME}.refuse') IS NOT NULL")).await
}

fn trigger(table: &str) -> String {
    format!(
        "CREATE TRIGGER {NAME} BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON {table}
        FOR EACH STATEMENT EXECUTE FUNCTION {NAME}.refuse();"
    )
}

/// The tables that have the trigger, or else those that lack it.
async fn tables(side: &Side, has_trigger: bool) -> Result<Vec<String>> {
    let found = format!("c.oid IN (SELECT tgrelid FROM pg_trigger WHERE tgname = '{NAME}')");
    side.relations(&format!("relkind IN ('r', 'p') AND ({found}) = {has_trigger}")).await
}

/// The statements that close or open the source, and give it a token. The command's own sessions
/// may write in any case, because an event trigger may log their statements.
pub(super) fn gate(is_closed: bool, token: Option<&str>) -> String {
    format!(
        "CREATE SCHEMA IF NOT EXISTS {NAME};
        CREATE OR REPLACE FUNCTION {NAME}.refuse() RETURNS trigger LANGUAGE plpgsql
        SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$ BEGIN
            IF (SELECT is_closed FROM {NAME}.gate)
                AND (session_user, current_setting('application_name')) <> (current_user, '{NAME}')
            THEN
                RAISE read_only_sql_transaction
                    USING MESSAGE = 'this database has moved to Partita';
            END IF;
            RETURN NULL;
        END $$;
        CREATE OR REPLACE VIEW {NAME}.gate AS SELECT {is_closed} AS is_closed;
        GRANT SELECT ON {NAME}.gate TO PUBLIC; {}",
        mark(token)
    )
}

/// Gives each table of the source its trigger. The writers go on.
pub(super) async fn install_at_source(source: &Side) -> Result<()> {
    if !exists(source).await? {
        source.change_schema(&gate(false, None)).await?;
    }
    for table in tables(source, false).await? {
        source.change_schema_patiently(&trigger(&table)).await?;
    }
    Ok(())
}

/// Removes the triggers and the schema from the source, which is open.
pub(super) async fn remove_at_source(source: &Side) -> Result<()> {
    for table in tables(source, true).await? {
        source.change_schema_patiently(&format!("DROP TRIGGER {NAME} ON {table}")).await?;
    }
    source.change_schema_patiently(&format!("DROP SCHEMA IF EXISTS {NAME} CASCADE")).await
}

/// The statements that close the target. Writers get the message `why`.
pub(super) async fn closing_target(target: &Side, why: &str) -> Result<String> {
    let triggers: String = tables(target, false).await?.iter().map(|it| trigger(it)).collect();
    Ok(format!(
        "CREATE SCHEMA IF NOT EXISTS {NAME};
        CREATE OR REPLACE FUNCTION {NAME}.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            RAISE read_only_sql_transaction USING MESSAGE = '{why}';
        END $$; {triggers}"
    ))
}

/// The statements that open the target, and give it a token. Without one, the schema goes too.
pub(super) fn opening_target(token: Option<&str>) -> String {
    match token {
        Some(_) => format!("DROP FUNCTION IF EXISTS {NAME}.refuse() CASCADE; {}", mark(token)),
        None => format!("DROP SCHEMA IF EXISTS {NAME} CASCADE;"),
    }
}
