//! The session in which a subscription writes, and its table of progress
//! ([`catalog::objects::subscriptions::PROGRESS_COLUMNS`]).

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::Table;
use catalog::objects::subscriptions::{PROGRESS, Subscription};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::copy::copy_in::CopyIn;
use executor::prepared::Prepared;
use executor::result::{RowReader, StatementResult};
use futures::FutureExt;
use publisher::Lsn;
use publisher::pgoutput::Value;
use types::system::object_names;
use types::text::quoting::quote_ident;
use types::value::text_input;

use crate::session::Session;

/// Ordinary triggers and foreign keys do not act in it.
pub(super) struct Local {
    session: Session,
    progress: String,
}

impl Local {
    pub(super) fn new(mut session: Session, subscription: &Subscription) -> Result<Self, Report> {
        session.settings.set("session_replication_role", "replica")?;
        session.settings.set("search_path", "pg_catalog")?;
        Ok(Self { session, progress: format!("{}.{PROGRESS}", subscription.schema()) })
    }

    pub(super) fn state(&self) -> Arc<CatalogState> {
        self.session.state()
    }

    /// A table's name in SQL.
    pub(super) fn name_of(&self, table: &Table) -> String {
        let schema = self.state().schema(table.schema).map(|it| quote_ident(&it.name));
        format!("{}.{}", schema.unwrap_or_default(), quote_ident(&table.name))
    }

    pub(super) fn prepare(
        &self,
        sql: &str,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>, Report> {
        match &self.session.hosts.statements.parse(sql)?[..] {
            [statement] => self.session.prepare(statement, declared),
            _ => Err(Report::internal("a subscription runs one statement at a time")),
        }
    }

    pub(super) fn datum(&self, value: &Value, ty: SqlType) -> Result<Datum, Report> {
        let bytes = match value {
            Value::Null => return Ok(Datum::Null),
            Value::Unchanged => {
                return Err(Report::internal("the publisher has left out a value that is needed"));
            }
            Value::Text(bytes) => bytes,
        };
        let parse = |text| {
            let names = self.session.object_names(&[ty]);
            object_names::with(names, || text_input::parse(text, ty, &self.session.input_format()))
        };
        types::text::utf8::read_text(bytes).and_then(parse).map_err(|error| error.report())
    }

    /// Returns the number of rows that the statement has changed or found.
    pub(super) async fn execute(
        &mut self,
        prepared: &Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Result<u64, Report> {
        let result = self.session.execute(prepared, parameters).boxed().await;
        self.session.notices.clear();
        match result? {
            StatementResult::Command(tag) => {
                Ok(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0))
            }
            StatementResult::Rows { columns, rows, .. } => {
                let (mut rows, mut count) = (RowReader::new(rows, &columns)?, 0);
                while rows.next().await?.is_some() {
                    count += 1;
                }
                Ok(count)
            }
            _ => Ok(0),
        }
    }

    pub(super) async fn command(&mut self, sql: &str) -> Result<(), Report> {
        self.execute(&self.prepare(sql, Vec::new())?, Vec::new()).await.map(drop)
    }

    pub(super) async fn commit(&mut self) -> Result<(), Report> {
        self.command("COMMIT").await?;
        self.session.end_transaction_locks().await;
        self.session.end_notifications(true).await
    }

    /// Also after a statement that was dropped.
    pub(super) async fn roll_back(&mut self) {
        self.session.statement_failed();
        if let Err(error) = self.command("ROLLBACK").await {
            tracing::debug!(%error, "a subscription's transaction ends with its session");
        }
    }

    /// Begins a COPY in text format. The names are quoted.
    pub(super) async fn begin_copy(
        &mut self,
        table: &str,
        columns: &[String],
    ) -> Result<Box<CopyIn>, Report> {
        let columns = columns.join(", ");
        let prepared = self.prepare(&format!("COPY {table} ({columns}) FROM STDIN"), Vec::new())?;
        match self.session.execute(&prepared, Vec::new()).boxed().await? {
            StatementResult::CopyIn(copy) => Ok(copy),
            _ => Err(Report::internal("COPY takes no rows")),
        }
    }

    pub(super) async fn push(&mut self, copy: &mut CopyIn, data: &[u8]) -> Result<(), Report> {
        copy.push(&mut self.session, data).boxed().await
    }

    pub(super) async fn end_copy(&mut self, copy: Box<CopyIn>) -> Result<u64, Report> {
        copy.finish(&mut self.session).boxed().await
    }

    /// The stored position of each entry, and whether an error is stored.
    pub(super) async fn positions(&mut self) -> Result<(BTreeMap<u64, Lsn>, bool), Report> {
        let sql = format!("SELECT entry, lsn, error IS NOT NULL FROM {}", self.progress);
        let prepared = self.prepare(&sql, Vec::new())?;
        let StatementResult::Rows { columns, rows, .. } =
            self.session.execute(&prepared, Vec::new()).boxed().await?
        else {
            return Err(Report::internal("a query has no rows"));
        };
        let (mut rows, mut found, mut has_error) =
            (RowReader::new(rows, &columns)?, BTreeMap::new(), false);
        while let Some([Datum::Int8(entry), Datum::Int8(lsn), Datum::Bool(failed)]) =
            rows.next().await?.as_deref()
        {
            found.insert(entry.cast_unsigned(), Lsn(lsn.cast_unsigned()));
            has_error |= failed;
        }
        Ok((found, has_error))
    }

    /// Begins the transaction that copies a table. A second one for the entry waits, and fails.
    pub(super) async fn begin_entry(&mut self, entry: u64, at: Lsn) -> Result<(), Report> {
        self.command("BEGIN").await?;
        let sql = format!("INSERT INTO {} VALUES ($1, $2) ON CONFLICT DO NOTHING", self.progress);
        self.change_progress(&sql, vec![Datum::Int8(entry.cast_signed()), position(at)]).await
    }

    /// Begins a transaction that applies the changes after the stored position.
    pub(super) async fn begin_at(&mut self, stored: Lsn) -> Result<(), Report> {
        self.command("BEGIN").await?;
        let sql = format!("UPDATE {} SET pid = $1 WHERE entry = 0 AND lsn = $2", self.progress);
        self.change_progress(&sql, vec![Datum::Int4(self.session.connected.pid), position(stored)])
            .await
    }

    /// Commits it. `committed` is the time of its last transaction at the publisher.
    pub(super) async fn commit_at(
        &mut self,
        reached: Lsn,
        committed: Option<i64>,
    ) -> Result<(), Report> {
        let set = "lsn = $1, committed = coalesce($2, committed), stored = now(), error = NULL";
        let sql = format!("UPDATE {} SET {set} WHERE entry = 0", self.progress);
        let committed = committed.map_or(Datum::Null, Datum::Timestamp);
        self.change_progress(&sql, vec![position(reached), committed]).await?;
        self.commit().await
    }

    pub(super) async fn store_error(&mut self, error: Option<String>) -> Result<(), Report> {
        let sql = format!("UPDATE {} SET error = $1 WHERE entry = 0", self.progress);
        self.change_progress(&sql, vec![error.map_or(Datum::Null, Datum::Text)]).await
    }

    async fn change_progress(&mut self, sql: &str, parameters: Vec<Datum>) -> Result<(), Report> {
        if self.execute(&self.prepare(sql, Vec::new())?, parameters).await? == 1 {
            return Ok(());
        }
        Err(Report::new(
            SqlState::SERIALIZATION_FAILURE,
            "another node has advanced the subscription",
        ))
    }
}

fn position(Lsn(position): Lsn) -> Datum {
    Datum::Int8(position.cast_signed())
}
