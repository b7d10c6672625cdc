//! CREATE TABLE … AS EXECUTE keeps the meaning of the prepared statement's constants.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::prepared_statements::prepared_with_values;
use syntax::statement::Statement;
use syntax::table::create::{CreateTable, TableContents, TableSource};

use crate::table::create_table;

/// Runs CREATE TABLE. If the settings would now read the constants of its prepared statement
/// differently, the arguments of EXECUTE stay parameters, because they do follow these settings.
pub(super) async fn table(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    create: &CreateTable,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if let Some(TableContents { source: TableSource::Execute(named), with_data }) = &create.contents
        && let Some(own) = session.prepared.get(&named.name).map(|it| it.as_prepared())
        && own.literal_format.as_ref().is_some_and(|it| !it.reads_like(session.settings.format()))
        && let Statement::Query(query) = &*own.tree
        && !query.is_dml()
    {
        let (executed, values) = prepared_with_values(session, named)?;
        let types = session.current_types(&executed.bound.parameters).to_vec();
        let bound = Arc::new(Prepared::bind(session, &own, types.into_iter().map(Some).collect())?);
        let contents =
            TableContents { source: TableSource::Query(query.clone()), with_data: *with_data };
        let create = CreateTable { contents: Some(contents), ..create.clone() };
        return Box::pin(create_table::execute(session, &bound, &create, &values)).await;
    }
    Box::pin(create_table::execute(session, prepared, create, parameters)).await
}
