//! A session at the source or at the target. The same SQL serves both.

use std::collections::BTreeMap;

use common::error::Report;
use common::sqlstate::SqlState;
use connector::Connector;
use connector::error::cause;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::{NAME, Result, refused};
use crate::error::ServerError;

/// The relations of users, as `c` with the quoted `name`.
pub(super) const RELATIONS: &str = "(
    SELECT c.oid, c.relkind, c.relpersistence, c.relreplident, c.relowner, c.relispopulated,
        format('%I.%I', n.nspname, c.relname) AS name
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', 'partita')
        AND c.oid NOT IN (SELECT objid FROM pg_depend
            WHERE deptype = 'e' AND classid = 'pg_class'::regclass)) c";

pub(super) struct Side {
    label: &'static str,
    pub(super) connector: Connector,
    pub(super) client: Client,
}

/// A table's columns, and whether it stores rows itself.
#[derive(Default)]
pub(super) struct Table {
    pub(super) columns: Vec<Column>,
    pub(super) has_rows: bool,
}

pub(super) struct Column {
    /// Quoted.
    pub(super) name: String,
    ty: String,
    pub(super) is_key: bool,
    pub(super) is_generated: bool,
}

impl Side {
    pub(super) async fn connect(label: &'static str, url: &str) -> Result<Self> {
        Self::open(label, Connector::new(url)?).await
    }

    async fn open(label: &'static str, mut connector: Connector) -> Result<Self> {
        connector.set_application_name(NAME);
        let failed = |error: connector::error::ConnectError| {
            ServerError::part(label)(Report::new(SqlState::CONNECTION_FAILURE, error.to_string()))
        };
        let client = connector.connect().await.map_err(failed)?;
        let side = Self { label, connector, client };
        side.execute(publisher::SETTINGS).await?;
        side.execute("SET default_transaction_read_only = off; SET synchronous_commit = on; SET client_min_messages = error")
            .await?;
        Ok(side)
    }

    /// Another session at the same server.
    pub(super) async fn again(&self) -> Result<Self> {
        Self::open(self.label, Connector::new(&self.connector.to_text())?).await
    }

    pub(super) fn failed(&self) -> impl Fn(tokio_postgres::Error) -> ServerError + use<> {
        let label = self.label;
        move |error| {
            let sqlstate =
                error.code().map_or(SqlState::CONNECTION_FAILURE, |it| SqlState::parse(it.code()));
            let detail = error.as_db_error().and_then(|it| it.detail()).map(str::to_owned);
            ServerError::part(label)(
                Report::new(sqlstate, cause(&error)).with(|it| it.detail = detail),
            )
        }
    }

    pub(super) async fn execute(&self, sql: &str) -> Result<()> {
        self.client.batch_execute(sql).await.map_err(self.failed())
    }

    /// As texts. NULL is empty.
    pub(super) async fn rows<const N: usize>(&self, sql: &str) -> Result<Vec<[String; N]>> {
        let messages = self.client.simple_query(sql).await.map_err(self.failed())?;
        let row = |message: &SimpleQueryMessage| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            Some(std::array::from_fn(|at| {
                row.try_get(at).ok().flatten().unwrap_or_default().to_owned()
            }))
        };
        Ok(messages.iter().filter_map(row).collect())
    }

    pub(super) async fn lines(&self, sql: &str) -> Result<Vec<String>> {
        Ok(self.rows(sql).await?.into_iter().map(|[line]| line).collect())
    }

    pub(super) async fn value(&self, sql: &str) -> Result<String> {
        Ok(self.lines(sql).await?.concat())
    }

    pub(super) async fn holds(&self, sql: &str) -> Result<bool> {
        Ok(self.value(sql).await? == "t")
    }

    /// The names of the relations that meet a condition on [`RELATIONS`], the oldest first.
    pub(super) async fn relations(&self, condition: &str) -> Result<Vec<String>> {
        self.lines(&format!("SELECT name FROM {RELATIONS} WHERE {condition} ORDER BY c.oid")).await
    }

    /// Creates a publication of the tables that it has now. Returns their number.
    pub(super) async fn publish(&self, name: &str) -> Result<usize> {
        let tables = self.relations("relkind = 'r'").await?;
        let list = format!("FOR TABLE ONLY {}", tables.join(", ONLY "));
        let list = if tables.is_empty() { "" } else { &list };
        self.execute(&format!("CREATE PUBLICATION {name} {list}")).await.map(|()| tables.len())
    }

    /// Another session, which goes on seeing the rows as they are now.
    pub(super) async fn frozen(&self) -> Result<Self> {
        let side = self.again().await?;
        side.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1").await?;
        Ok(side)
    }

    /// By quoted name.
    async fn tables(&self) -> Result<BTreeMap<String, Table>> {
        let sql = format!(
            "SELECT name, relkind, quote_ident(attname), format_type(atttypid, atttypmod),
                attnum = ANY (conkey), attgenerated <> ''
            FROM {RELATIONS}
                LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                LEFT JOIN pg_constraint ON conrelid = c.oid AND contype = 'p'
            WHERE relkind IN ('r', 'p') ORDER BY c.oid, attnum"
        );
        let mut tables: BTreeMap<String, Table> = BTreeMap::new();
        for [table, kind, name, ty, key, generated] in self.rows(&sql).await? {
            let table = tables.entry(table).or_default();
            table.has_rows = kind == "r";
            let column = Column { name, ty, is_key: key == "t", is_generated: generated == "t" };
            table.columns.extend(Some(column).filter(|column| !column.name.is_empty()));
        }
        Ok(tables)
    }

    /// Its tables, if the other side has the same ones with the same columns.
    pub(super) async fn same_tables(&self, other: &Self) -> Result<BTreeMap<String, Table>> {
        let (own, others) = (self.tables().await?, other.tables().await?);
        let columns = |table: Option<&Table>| {
            table.map(|it| {
                it.columns
                    .iter()
                    .map(|it| (it.name.clone(), it.ty.clone()))
                    .collect::<BTreeMap<_, _>>()
            })
        };
        let names = own.keys().chain(others.keys().filter(|name| !own.contains_key(*name)));
        let differing: Vec<&str> = names
            .filter(|name| columns(own.get(*name)) != columns(others.get(*name)))
            .map(String::as_str)
            .collect();
        if differing.is_empty() {
            return Ok(own);
        }
        let tables = differing.join(", ");
        Err(refused(format!(
            "these tables are missing on one side, or have other columns: {tables}"
        )))
    }
}
