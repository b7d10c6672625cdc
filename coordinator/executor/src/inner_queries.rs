//! Internal queries, which the server runs while it executes a statement.

use std::sync::Arc;

use binder::expr::type_name::name_of;
use catalog::objects::{Index, IndexColumn, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use schema::sync_index::index_expression_text;
use syntax::ast::{Expr, ObjectName, Query, Select, Source};
use syntax::clause::object_kind::ObjectKind;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::statement::object::{DropObjects, ObjectType};
use types::format_settings::FormatSettings;

use crate::execute;
use crate::result::stream::collect_rows;
use crate::result::{Rows, StatementResult};
use crate::session::{SessionState, definer};

/// Whether a condition holds for any row of a source.
pub async fn has_row(
    session: &mut SessionState,
    source: Source,
    condition: Expr,
) -> Result<bool, Report> {
    let query = Query::from(Select::of([Expr::number(1)]).reading(source).filtered(condition));
    Ok(!rows_of(session, query.limited(1), &[Scalar::Int4.into()]).await?.is_empty())
}

/// All rows of a query, as values of these types.
pub async fn rows_of(
    session: &mut SessionState,
    query: Query,
    types: &[SqlType],
) -> Result<Vec<Vec<Datum>>, Report> {
    rows_with(session, query, Vec::new(), types).await
}

/// The same for a query with parameters.
pub(crate) async fn rows_with(
    session: &mut SessionState,
    query: Query,
    parameters: Vec<(SqlType, Datum)>,
    types: &[SqlType],
) -> Result<Vec<Vec<Datum>>, Report> {
    let (declared, values) = parameters.into_iter().map(|(ty, value)| (Some(ty), value)).unzip();
    // What is looked up here is not shown to anybody.
    let prepared = definer::prepare_as_server(session, &ParsedStatement::built(query), declared)?;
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

/// A value as a constant that is read as the type of what it is compared with. A composite value
/// names its type, because the operators of rows take any.
pub fn literal(value: &Datum, ty: SqlType) -> Expr {
    let text = types::value::text_output::to_text(value, ty, &FormatSettings::default());
    match Some(ty).filter(|ty| ty.scalar.is_row()).and_then(|ty| name_of(ty).ok()) {
        Some(name) => Expr::string(text).cast(name),
        None => Expr::string(text),
    }
}

/// Whether a value is not NULL as keys see it. Unlike IS NOT NULL, it holds for a composite value
/// with NULL fields.
pub fn is_present(value: Expr) -> Expr {
    Expr::call("num_nulls", [value]).by_built_in("=", Expr::number(0))
}

/// The value of a column of an index.
pub(crate) fn index_value(table: &Table, column: &IndexColumn) -> Expr {
    column.expression.as_ref().map_or_else(
        || Expr::column([column_name(table, column)]),
        |it| Expr::stored(&it.definition),
    )
}

/// The columns of an index as errors show them.
pub(crate) fn index_names(state: &CatalogState, table: &Table, index: &Index) -> Vec<String> {
    let name = |column: &IndexColumn| match &column.expression {
        Some(it) => index_expression_text(state, table, &it.definition),
        None => column_name(table, column).to_owned(),
    };
    index.columns.iter().map(name).collect()
}

fn column_name<'t>(table: &'t Table, column: &IndexColumn) -> &'t str {
    table.column(column.attnum).map_or("", |it| &it.name)
}

/// Runs a statement of any kind, and drops its result.
pub async fn run(session: &mut SessionState, statement: Statement) -> Result<(), Report> {
    let prepared = session.prepare(&ParsedStatement::built(statement), Vec::new())?;
    Arc::clone(&session.hosts.statements).execute(session, &prepared, Vec::new()).await.map(drop)
}

/// DROP TABLE IF EXISTS.
pub async fn drop_table(session: &mut SessionState, name: ObjectName) -> Result<(), Report> {
    let kind = ObjectType::Relation(ObjectKind::Table);
    run(
        session,
        Statement::Drop(DropObjects { kind, if_exists: true, names: vec![name], cascade: false }),
    )
    .await
}
