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
use syntax::ast::{
    Body, Expr, Ident, Literal, ObjectName, OnConflict, Query, Select, Source, Test,
};
use syntax::parse::ParsedStatement;
use syntax::position::Span;
use syntax::statement::Statement;
use syntax::statement::copy::{Copy, CopyFile, CopyRows};
use syntax::statement::transaction::{Modes, TransactionStatement};
use types::system::object_names;
use types::value::text_input;

use crate::session::Session;

/// Ordinary triggers and foreign keys do not act in it.
pub(super) struct Local {
    session: Session,
    progress: ObjectName,
}

impl Local {
    pub(super) fn new(mut session: Session, subscription: &Subscription) -> Result<Self, Report> {
        session.settings.set("session_replication_role", "replica")?;
        session.settings.set("search_path", "pg_catalog")?;
        // The settings of a table's owner must not change what the publisher's texts mean.
        session.settings.set("array_nulls", "on")?;
        session.settings.set("IntervalStyle", "postgres")?;
        Ok(Self { session, progress: ObjectName::new([&subscription.schema(), PROGRESS]) })
    }

    pub(super) fn state(&self) -> Arc<CatalogState> {
        self.session.state()
    }

    /// A table's name, with its schema.
    pub(super) fn name_of(&self, table: &Table) -> ObjectName {
        ObjectName::new(
            self.state().schema(table.schema).iter().map(|it| &it.name).chain([&table.name]),
        )
    }

    pub(super) fn prepare(
        &self,
        statement: impl Into<Statement>,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>, Report> {
        self.session.prepare(&ParsedStatement::built(statement), declared)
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

    pub(super) async fn command(&mut self, statement: impl Into<Statement>) -> Result<(), Report> {
        self.execute(&self.prepare(statement, Vec::new())?, Vec::new()).await.map(drop)
    }

    pub(super) async fn commit(&mut self) -> Result<(), Report> {
        self.command(end(true)).await?;
        self.session.end_transaction_locks().await;
        self.session.end_notifications(true).await
    }

    /// Also after a statement that was dropped.
    pub(super) async fn roll_back(&mut self) {
        self.session.statement_failed();
        if let Err(error) = self.command(end(false)).await {
            tracing::debug!(%error, "a subscription's transaction ends with its session");
        }
    }

    /// Begins a COPY in text format.
    pub(super) async fn begin_copy(
        &mut self,
        table: &ObjectName,
        columns: &[String],
    ) -> Result<Box<CopyIn>, Report> {
        let rows = CopyRows::Table {
            name: table.clone(),
            columns: columns.iter().map(Ident::new).collect(),
        };
        let copy = Copy {
            rows,
            is_from: true,
            file: CopyFile::Client,
            options: Vec::new(),
            condition: None,
        };
        let prepared = self.prepare(Statement::Copy(Box::new(copy)), Vec::new())?;
        match self.session.execute(&prepared, Vec::new()).boxed().await? {
            StatementResult::CopyIn(copy) => Ok(copy),
            _ => Err(Report::internal("COPY takes no rows")),
        }
    }

    pub(super) async fn push(&mut self, copy: &mut CopyIn, data: &[u8]) -> Result<(), Report> {
        copy.push(&mut self.session, data).await
    }

    pub(super) async fn end_copy(&mut self, copy: Box<CopyIn>) -> Result<u64, Report> {
        copy.finish(&mut self.session).await
    }

    /// The stored position of each entry, and whether an error is stored.
    pub(super) async fn positions(&mut self) -> Result<(BTreeMap<u64, Lsn>, bool), Report> {
        let outputs = [column("entry"), column("lsn"), column("error").is_not(Test::Null)];
        let prepared = self.prepare(
            Select::of(outputs).reading(Source::table(self.progress.clone())),
            Vec::new(),
        )?;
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
        self.command(begin()).await?;
        let mut insert = Query::values([1, 2].map(Expr::parameter)).inserted(
            self.progress.clone(),
            Vec::new(),
            None,
        );
        if let Body::Insert(insert) = &mut insert.body {
            insert.on_conflict = Some(OnConflict {
                arbiter: None,
                assignments: Vec::new(),
                filter: None,
                span: Span::NONE,
            });
        }
        self.change_progress(insert, vec![Datum::Int8(entry.cast_signed()), position(at)]).await
    }

    /// Begins a transaction that applies the changes after the stored position.
    pub(super) async fn begin_at(&mut self, stored: Lsn) -> Result<(), Report> {
        self.command(begin()).await?;
        let is_at = column("lsn").binary("=", Expr::parameter(2));
        let update = self.update([("pid", Expr::parameter(1))], Some(is_at));
        self.change_progress(
            update,
            vec![Datum::Int4(self.session.connected.pid), position(stored)],
        )
        .await
    }

    /// Commits it. `committed` is the time of its last transaction at the publisher.
    pub(super) async fn commit_at(
        &mut self,
        reached: Lsn,
        committed: Option<i64>,
    ) -> Result<(), Report> {
        let values = [
            ("lsn", Expr::parameter(1)),
            ("committed", Expr::coalesce(Expr::parameter(2), column("committed"))),
            ("stored", Expr::call("now", [])),
            ("error", Literal::Null.into()),
        ];
        let committed = committed.map_or(Datum::Null, Datum::Timestamp);
        self.change_progress(self.update(values, None), vec![position(reached), committed]).await?;
        self.commit().await
    }

    pub(super) async fn store_error(&mut self, error: Option<String>) -> Result<(), Report> {
        let update = self.update([("error", Expr::parameter(1))], None);
        self.change_progress(update, vec![error.map_or(Datum::Null, Datum::Text)]).await
    }

    /// An UPDATE of the subscription's own entry.
    fn update<const N: usize>(&self, values: [(&str, Expr); N], condition: Option<Expr>) -> Query {
        let is_own = column("entry").binary("=", Expr::number(0));
        Query::update(
            self.progress.clone().into(),
            values,
            Expr::all([is_own].into_iter().chain(condition)),
        )
    }

    async fn change_progress(
        &mut self,
        change: Query,
        parameters: Vec<Datum>,
    ) -> Result<(), Report> {
        if self.execute(&self.prepare(change, Vec::new())?, parameters).await? == 1 {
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

fn column(name: &str) -> Expr {
    Expr::column([name])
}

fn begin() -> Statement {
    Statement::Transaction(TransactionStatement::Begin { is_start: false, modes: Modes::default() })
}

fn end(commits: bool) -> Statement {
    Statement::Transaction(TransactionStatement::End { commits, chain: false })
}
