//! What publications contain.

use std::collections::BTreeMap;

use common::error::Report;
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use tokio_postgres::Client;
use types::text::quoting::quote_ident;

use crate::server::failed;

/// `attnames` and `rowfilter` are read through JSON, because the view has them only from version 15
/// on. Before version 18, `attnames` has generated columns although they are not sent. A partition
/// is left out if its changes are published as those of an ancestor.
const TABLES: &str = "
    WITH published AS (
        SELECT t.schemaname::text, t.tablename::text, c.oid, c.relkind, to_jsonb(t) AS whole
        FROM pg_publication_tables t JOIN pg_namespace n ON n.nspname = t.schemaname
            JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
        WHERE t.pubname::text = ANY ($1))
    SELECT schemaname, tablename, relkind = 'p', whole ->> 'rowfilter', ARRAY(
        SELECT attname::text FROM pg_attribute
        WHERE attrelid = p.oid AND attnum > 0 AND NOT attisdropped
            AND (attgenerated = '' OR current_setting('server_version_num')::int >= 180000)
            AND coalesce(whole -> 'attnames' ? attname::text, true)
        ORDER BY attnum)
    FROM published p
    WHERE NOT EXISTS (SELECT FROM pg_partition_ancestors(p.oid) a
        WHERE a.relid <> p.oid AND a.relid IN (SELECT oid FROM published))";

/// A table, and the part of it that is published.
#[derive(Debug)]
pub struct PublishedTable {
    pub schema: String,
    pub name: String,
    pub columns: Vec<String>,
    is_partitioned: bool,
    /// In the publisher's SQL.
    filter: Option<String>,
}

impl PublishedTable {
    /// The statement that sends those rows in COPY's text format.
    pub fn copy_statement(&self) -> String {
        let columns: Vec<String> = self.columns.iter().map(|name| quote_ident(name)).collect();
        format!(
            "COPY (SELECT {} FROM {} {}.{} WHERE {}) TO STDOUT",
            columns.join(", "),
            if self.is_partitioned { "" } else { "ONLY" },
            quote_ident(&self.schema),
            quote_ident(&self.name),
            self.filter.as_deref().unwrap_or("true")
        )
    }
}

/// The tables of these publications, by name. A row is published if any of them has it.
pub fn published_tables<'a>(
    client: &'a Client,
    publications: &'a [String],
) -> BoxFuture<'a, Result<Vec<PublishedTable>, Report>> {
    Box::pin(async move {
        let mut tables: BTreeMap<(String, String), PublishedTable> = BTreeMap::new();
        for row in client.query(TABLES, &[&publications]).await.map_err(failed)? {
            let mut table = PublishedTable {
                schema: row.try_get(0).map_err(failed)?,
                name: row.try_get(1).map_err(failed)?,
                is_partitioned: row.try_get(2).map_err(failed)?,
                filter: row.try_get(3).map_err(failed)?,
                columns: row.try_get(4).map_err(failed)?,
            };
            let key = (table.schema.clone(), table.name.clone());
            if let Some(other) = tables.remove(&key) {
                if other.columns != table.columns {
                    let message = format!(
                        "cannot use different column lists for table \"{}.{}\" in different \
                     publications",
                        key.0, key.1
                    );
                    return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                table.filter =
                    table.filter.zip(other.filter).map(|(a, b)| format!("({a}) OR ({b})"));
            }
            tables.insert(key, table);
        }
        Ok(tables.into_values().collect())
    })
}

/// Those of the names that no publication has.
pub async fn missing_publications(
    client: &Client,
    publications: &[String],
) -> Result<Vec<String>, Report> {
    let sql =
        "SELECT unnest($1::text[]) EXCEPT SELECT pubname::text FROM pg_publication ORDER BY 1";
    let rows = client.query(sql, &[&publications]).await.map_err(failed)?;
    rows.iter().map(|row| row.try_get(0).map_err(failed)).collect()
}
