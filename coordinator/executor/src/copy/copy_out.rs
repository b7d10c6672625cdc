//! COPY … TO STDOUT: the rows of a table or a query as data.

use std::path::PathBuf;
use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use compiler::bound::{BoundStatement, OutputColumn};
use futures::future::BoxFuture;
use rpc::coordinator_api::RunningCopy;
use schema::privileges;
use syntax::ast::{Expr, ObjectName, Select, Source};
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::statement::copy::{Copy, CopyRows};
use types::copy::CopyOptions;

use crate::copy::files;
use crate::copy::options::{CopyShape, copy_options};
use crate::copy::progress::Progress;
use crate::copy::target::CopyTable;
use crate::prepared::Prepared;
use crate::read::by_rows::Wanted;
use crate::read::select;
use crate::result::stream::{ResultStream, batch_of};
use crate::result::{RowReader, Rows, StatementResult};
use crate::session::SessionState;

/// A COPY that gives data.
pub struct CopyOut {
    /// The file of the server that takes the data; otherwise the client does.
    pub file: Option<PathBuf>,
    pub options: CopyOptions,
    pub columns: Arc<[OutputColumn]>,
    pub rows: ResultStream,
    pub progress: Progress,
}

/// Checks the statement and starts the query.
pub fn begin<'a>(
    session: &'a mut SessionState,
    outer: &'a Prepared,
    copy: &'a Copy,
) -> BoxFuture<'a, Result<CopyOut, Report>> {
    Box::pin(async move {
        let file = files::named(session, &copy.file, false)?;
        let mut relation = None;
        let statement = match &copy.rows {
            CopyRows::Query(query) => {
                outer.statement.with_statement(Statement::Query(query.clone()))
            }
            CopyRows::Table { name, columns } => {
                let table = CopyTable::find(session, name, columns, false)?;
                let query = table_query(session, &table)?;
                relation = Some(table.relation);
                ParsedStatement::built(query)
            }
        };
        let prepared = session.prepare(&statement, Vec::new())?;
        if let Some(denied) = &prepared.denied {
            return Err(Report::clone(denied));
        }
        if !prepared.returns_rows() {
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "COPY query must have a RETURNING clause",
            ));
        }
        let names: Vec<&str> = prepared.columns().iter().map(|c| c.name.as_str()).collect();
        let all_columns: Vec<&str> = relation
            .iter()
            .flat_map(|relation| &relation.columns)
            .map(|column| column.name.as_str())
            .collect();
        let table = relation.as_ref().map(|relation| relation.oid).unwrap_or_default();
        let relation = relation.as_deref().map_or("", |relation| &relation.name);
        let shape = CopyShape {
            relation,
            columns: &names,
            all_columns: &all_columns,
            is_from: false,
            client_encoding: session.settings.client_encoding(),
        };
        let options = copy_options(&copy.options, &shape)?;
        let running = RunningCopy { table, has_file: file.is_some(), ..Default::default() };
        let progress = Progress::begin(session, running);
        let rows = rows_of(session, &prepared).await?;
        Ok(CopyOut { file, options, columns: Arc::clone(prepared.columns()), rows, progress })
    })
}

/// Starts the query.
async fn rows_of(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
) -> Result<ResultStream, Report> {
    let bound = &prepared.bound;
    let is_plain =
        bound.locking.is_empty() && !bound.calls_routines && prepared.incremental_views.is_empty();
    let result = match &bound.statement {
        BoundStatement::Query { query } if is_plain => {
            session.admit_reads(prepared)?;
            select::execute(session, prepared, query, &[], Wanted::Batches).await?
        }
        _ => {
            // Writing the data may fail, so what the query changes commits after that.
            session.open_block(true);
            Arc::clone(&session.hosts.statements).execute(session, prepared, Vec::new()).await?
        }
    };
    let StatementResult::Rows { columns, rows, .. } = result else {
        return Err(Report::internal("the query of a COPY gave no rows"));
    };
    // A statement that has waited for a schema change was bound again.
    prepared.require_columns(&columns)?;
    let mut reader = match rows.streamed() {
        Rows::Batches(rows) => return Ok(rows),
        few => RowReader::new(few, &columns)?,
    };
    let mut rows = Vec::new();
    while let Some(row) = reader.next().await? {
        rows.push(row);
    }
    Ok(Box::pin(futures::stream::iter([batch_of(&columns, &rows)])))
}

/// The query that reads the copied columns of a table.
fn table_query(session: &SessionState, table: &CopyTable) -> Result<Select, Report> {
    // Where rows may be left out it is a query of this table alone, which has none.
    let role = session.role();
    let is_secured = privileges::row_security(
        &session.state(),
        role,
        table.relation.oid,
        None,
        session.settings.has_row_security(),
    )?;
    if table.relation.is_declaratively_partitioned && is_secured.is_none() {
        let message = format!("cannot copy from partitioned table \"{}\"", table.relation.name);
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("Try the COPY (SELECT ...) TO variant."));
    }
    let columns = table.columns.iter().map(|at| Expr::column([&table.relation.columns[*at].name]));
    Ok(Select::of(columns)
        .reading(Source::only(ObjectName::new([&table.relation.schema, &table.relation.name]))))
}
