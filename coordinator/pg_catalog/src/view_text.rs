//! The query of a view as SQL text: what `pg_get_viewdef` answers.

use std::sync::Arc;

use binder::deparse::Deparser;
use catalog::objects::{Table, View, ViewQuery};
use schema::schema_view;

use crate::context::SystemContext;
use crate::definition_text::with_names;

/// ` SELECT t.a,\n    t.b\n   FROM t;`
pub(super) fn definition(
    system: &SystemContext,
    query: &ViewQuery,
    columns: &[String],
    pretty: bool,
) -> String {
    let deparser = Deparser { view: system.schema_view(), settings: &system.settings, pretty };
    let view = Arc::new(schema_view::query_info(query));
    with_names(
        system,
        &deparser.query(&view, columns).unwrap_or_else(|_| format!(" {};", query.text)),
    )
}

/// That of a view.
pub(super) fn of_view(system: &SystemContext, view: &View, pretty: bool) -> String {
    let columns: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    definition(system, &view.query, &columns, pretty)
}

/// The names of a materialized view's columns.
pub(super) fn column_names(table: &Table) -> Vec<String> {
    table.visible_columns().map(|column| column.name.clone()).collect()
}
