//! Materialized views: tables that are filled by their query, and by nothing else.
//!
//! REFRESH fills a hidden table, which replaces the old rows in one step
//! ([`crate::table::rewrite`]): readers see the old rows until then, and so CONCURRENTLY says
//! nothing more. An incremental one is emptied instead, and filled by its maintenance ([`views`]).

use std::sync::Arc;

use binder::schema::defining_query;
use catalog::objects::{Materialized, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use schema::names::split_name;
use syntax::ast::{Expr, ObjectName, Persistence, Select, Source};
use syntax::clause::object_kind::ObjectKind;
use syntax::statement::view::CreateView;
use syntax::table::create::{CreateTable, TableContents, TableElement, TableSource};

use crate::definition::storage_parameters::table_parameters;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{missing_relation, wrong_kind};
use crate::table::create_table;
use crate::table::rewrite::{self, Rewrite};

/// CREATE MATERIALIZED VIEW.
pub(crate) async fn create(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    create: &CreateView,
) -> Result<StatementResult, Report> {
    let options = table_parameters(&create.options)?;
    let tree = CreateTable {
        persistence: Persistence::Permanent,
        if_not_exists: create.if_not_exists,
        name: create.name.clone(),
        elements: create
            .columns
            .iter()
            .map(|name| TableElement::Column(name.clone().into()))
            .collect(),
        inherits: Vec::new(),
        of_type: None,
        partition_of: None,
        partitioning: None,
        options: Vec::new(),
        on_commit: None,
        contents: Some(TableContents {
            source: TableSource::Query(create.query.clone()),
            with_data: create.with_data,
        }),
    };
    let Some(oid) =
        create_table::materialized(session, prepared, &tree, &create.query, options).await?
    else {
        return Ok(StatementResult::Command("CREATE MATERIALIZED VIEW".into()));
    };
    views::check(session, oid).await?;
    if !create.with_data {
        return Ok(StatementResult::Command("CREATE MATERIALIZED VIEW".into()));
    }
    let rows = refill(session, oid, true).await?;
    Ok(StatementResult::Command(format!("SELECT {rows}")))
}

/// REFRESH MATERIALIZED VIEW.
pub(crate) async fn refresh(
    session: &mut SessionState,
    name: &ObjectName,
    with_data: bool,
) -> Result<StatementResult, Report> {
    let context = DdlContext::of(session);
    let Some(table) = context.table(name)? else {
        return Err(match context.named(name, catalog::state::CatalogState::relation_named)? {
            Some(_) => wrong_kind(name, ObjectKind::MaterializedView),
            None => missing_relation(name),
        });
    };
    if table.materialized.is_none() {
        let bare = split_name(name)?.1;
        return Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("\"{bare}\" is not a materialized view"),
        ));
    }
    refill(session, table.oid, with_data).await?;
    Ok(StatementResult::Command("REFRESH MATERIALIZED VIEW".into()))
}

/// Recomputes the rows as the view's owner, whoever the caller is, and returns their number.
async fn refill(session: &mut SessionState, oid: Oid, with_data: bool) -> Result<u64, Report> {
    let session = &mut *AsOwner::of(session, oid)?;
    let is_incremental = session.state().table(oid).is_some_and(|view| view.is_incremental());
    let counted =
        if is_incremental && with_data { Some(views::count(session, oid).await?) } else { None };
    let filter = is_incremental.then(|| false.into());
    let source = Select { filter, ..Select::of([Expr::star(None)]) }
        .reading(Source::table(ObjectName::new([defining_query(oid)])));
    let written = rewrite::rewrite(session, oid, |_, old| {
        let materialized =
            old.materialized.clone().map(|query| Materialized { is_populated: with_data, ..query });
        let table = Table { materialized, ..old.clone() };
        Ok(Rewrite {
            table,
            values: Vec::new(),
            fresh: Vec::new(),
            dropped: Vec::new(),
            more: Vec::new(),
            source: Some(source),
        })
    });
    written.await.map(|written| counted.unwrap_or(written))
}

/// After a commit: waits until a view that is incremental has its rows.
pub(crate) async fn await_maintenance(
    session: &SessionState,
    name: &ObjectName,
) -> Result<(), Report> {
    if let Some(view) = DdlContext::of(session).table(name)?.filter(|view| view.is_incremental()) {
        views::await_built(&session.coordinator, view.oid).await;
    }
    Ok(())
}
