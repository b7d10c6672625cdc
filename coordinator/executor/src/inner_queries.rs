//! Internal queries, which the server runs while it executes a statement.

use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use std::sync::Arc;

use crate::execute;
use crate::result::stream::collect_rows;
use crate::result::{Rows, StatementResult};
use crate::session::{SessionState, definer};

/// Whether a query has a row.
pub async fn has_row(session: &mut SessionState, text: &str) -> Result<bool, Report> {
    Ok(!rows_of(session, text, &[Scalar::Int4.into()]).await?.is_empty())
}

/// The text in a query's first row.
pub(crate) async fn first_text(
    session: &mut SessionState,
    text: &str,
) -> Result<Option<String>, Report> {
    let row = rows_of(session, text, &[Scalar::Text.into()]).await?.into_iter().next();
    Ok(row
        .and_then(|row| row.into_iter().next())
        .and_then(|value| if let Datum::Text(text) = value { Some(text) } else { None }))
}

/// All rows of a query, as values of these types.
pub async fn rows_of(
    session: &mut SessionState,
    text: &str,
    types: &[SqlType],
) -> Result<Vec<Vec<Datum>>, Report> {
    rows_with(session, text, Vec::new(), types).await
}

/// The same for a query with parameters.
pub(crate) async fn rows_with(
    session: &mut SessionState,
    text: &str,
    parameters: Vec<(SqlType, Datum)>,
    types: &[SqlType],
) -> Result<Vec<Vec<Datum>>, Report> {
    // A text with parameters recurs. The cache refuses one with markers, as it would a client's.
    let statements = match (!parameters.is_empty()).then(|| session.hosts.statements.parse(text)) {
        Some(Ok(cached)) => cached,
        _ => syntax::parse::parse_generated(text)?.into(),
    };
    let parsed = statements.first().ok_or_else(|| Report::internal("no statement"))?;
    let (declared, values) = parameters.into_iter().map(|(ty, value)| (Some(ty), value)).unzip();
    // What is looked up here is not shown to anybody.
    let prepared = definer::prepare_as_server(session, parsed, declared)?;
    let before = std::mem::replace(&mut session.wants_batches, true);
    let result = execute::execute_inside_with(session, &prepared, values).await;
    session.wants_batches = before;
    match result? {
        StatementResult::Rows { rows: Rows::Batches(stream), .. } => {
            collect_rows(stream, types, 1 << 20).await
        }
        StatementResult::Rows { rows: Rows::Values(rows), .. } => Ok(rows),
        _ => Ok(Vec::new()),
    }
}

/// Runs statements of any kind, and drops their results.
pub async fn run_sql(session: &mut SessionState, sql: &str) -> Result<(), Report> {
    let runner = Arc::clone(&session.hosts.statements);
    for statement in runner.parse(sql)?.iter() {
        let prepared = session.prepare(statement, Vec::new())?;
        runner.execute(session, &prepared, Vec::new()).await?;
    }
    Ok(())
}
