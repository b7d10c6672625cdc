//! Gives tables of the source the rows that the target has, where no subscription has done so.
//!
//! The rows arrive as texts in a temporary table, and only those that differ are deleted and
//! inserted. So an old row that breaks a NOT VALID constraint stays. A function of the table's
//! owner does that, because a constraint or an index may call that role's code. An index build
//! calls the function, because PostgreSQL then lets that code leave nothing for the superuser's
//! session to run, such as a held cursor or a deferred trigger.

use futures::{SinkExt, TryStreamExt};
use types::text::quoting::quote_literal;

use super::side::Side;
use super::suspended::Suspended;
use super::tables::{RELATIONS, Table};
use super::{Result, say};

/// `source` is a superuser's open transaction. No trigger, rule or foreign key acts on the changes.
pub(super) async fn replace_rows(
    tables: &[(&String, &Table)],
    target: &Side,
    source: &Side,
) -> Result<()> {
    if tables.is_empty() {
        return Ok(());
    }
    let Suspended { mut disable, mut enable } = Suspended::of(source).await?;
    for name in source.relations("relforcerowsecurity").await? {
        if tables.iter().any(|(replaced, _)| **replaced == name) {
            disable += &format!("ALTER TABLE {name} NO FORCE ROW LEVEL SECURITY;");
            enable += &format!("ALTER TABLE {name} FORCE ROW LEVEL SECURITY;");
        }
    }
    source.execute("SET session_replication_role = replica").await?;
    source.change_schema(&disable).await?;
    for (name, table) in tables {
        let owner = format!(
            "SELECT relowner::regrole FROM {RELATIONS} WHERE name = {}",
            quote_literal(name)
        );
        let (owner, body) = (source.value(&owner).await?, quote_literal(&merge(name, table)));
        source
            .change_schema(&format!(
                "CREATE TEMPORARY TABLE incoming (line text COLLATE \"C\");
                GRANT SELECT ON pg_temp.incoming TO {owner};
                CREATE FUNCTION pg_temp.merge_incoming() RETURNS void LANGUAGE sql
                    SECURITY DEFINER AS {body};
                ALTER FUNCTION pg_temp.merge_incoming() OWNER TO {owner};
                CREATE FUNCTION pg_temp.merge_once(int) RETURNS bool LANGUAGE plpgsql IMMUTABLE
                    AS 'BEGIN PERFORM pg_temp.merge_incoming(); RETURN true; END';
                ALTER FUNCTION pg_temp.merge_once(int) OWNER TO {owner};
                CREATE TEMPORARY TABLE once AS SELECT 1 AS n;
                ALTER TABLE pg_temp.once OWNER TO {owner}"
            ))
            .await?;
        let rows = fetch(name, table, target, source).await?;
        source.execute("ANALYZE pg_temp.incoming").await?;
        // PostgreSQL 17 and later build an index under a search path of their own.
        let build = "ALTER FUNCTION pg_temp.merge_incoming() SET search_path FROM CURRENT;
            CREATE INDEX ON pg_temp.once (pg_temp.merge_once(n))";
        source.run_user_code(build).await?;
        let drop = "DROP TABLE pg_temp.once, pg_temp.incoming;
            DROP FUNCTION pg_temp.merge_once(int), pg_temp.merge_incoming()";
        source.change_schema(drop).await?;
        say(&format!("Copied {rows} rows of {name} back."))?;
    }
    source.change_schema(&enable).await?;
    source.execute("SET session_replication_role = origin").await
}

/// A row of the table `t` as a text.
fn line(table: &Table) -> String {
    let columns: Vec<String> = table.columns.iter().map(|it| format!("t.{}", it.name)).collect();
    format!("ROW({})::pg_catalog.text", columns.join(", "))
}

/// Fills the temporary table, and returns the number of rows.
async fn fetch(name: &str, table: &Table, target: &Side, source: &Side) -> Result<u64> {
    let copy = format!("COPY (SELECT {} FROM {} t) TO STDOUT", line(table), table.rows_of(name));
    let rows = target.client.copy_out(&copy).await;
    let sink = source.client.copy_in("COPY pg_temp.incoming FROM STDIN").await;
    let mut rows = std::pin::pin!(rows.map_err(target.failed())?);
    let mut sink = std::pin::pin!(sink.map_err(source.failed())?);
    while let Some(row) = rows.try_next().await.map_err(target.failed())? {
        sink.feed(row).await.map_err(source.failed())?;
    }
    sink.finish().await.map_err(source.failed())
}

/// The statements that delete the surplus copies of each row, and insert the missing ones. They run
/// under the database's search path, where other roles may have created functions and operators, so
/// every name has its schema.
fn merge(name: &str, table: &Table) -> String {
    let (rows, line) = (table.rows_of(name), line(table));
    let bytewise = "COLLATE pg_catalog.\"C\"";
    let present = format!("SELECT t.tableoid, t.ctid, {line} {bytewise} AS line FROM {rows} t");
    // The text of a value can depend on the search path, so the incoming rows are printed again.
    let wanted = format!(
        "SELECT line::{name}::pg_catalog.text {bytewise} AS line, pg_catalog.count(*) AS wanted
        FROM pg_temp.incoming GROUP BY 1"
    );
    let same_line = "w.line OPERATOR(pg_catalog.=) p.line";
    let stored = table.columns.iter().filter(|it| !it.is_generated).map(|it| it.name.as_str());
    let stored: Vec<&str> = stored.collect();
    let values: Vec<String> = stored.iter().map(|column| format!("(whole).{column}")).collect();
    let list = if stored.is_empty() { String::new() } else { format!("({})", stored.join(", ")) };
    format!(
        "DELETE FROM {rows} WHERE (tableoid, ctid) OPERATOR(pg_catalog.=) ANY (
            SELECT tableoid, ctid FROM (
                SELECT *, pg_catalog.row_number() OVER (PARTITION BY line) AS nth
                FROM ({present}) p) p
            LEFT JOIN ({wanted}) w ON {same_line}
            WHERE nth OPERATOR(pg_catalog.>) coalesce(wanted, 0));
        INSERT INTO {name} {list} OVERRIDING SYSTEM VALUE SELECT {} FROM (
            SELECT w.line::{name} AS whole FROM ({wanted}) w LEFT JOIN (
                SELECT line, pg_catalog.count(*) AS kept FROM ({present}) p GROUP BY line) p
                ON {same_line},
            pg_catalog.generate_series(1, wanted OPERATOR(pg_catalog.-) coalesce(kept, 0))
            OFFSET 0) missing",
        values.join(", ")
    )
}
