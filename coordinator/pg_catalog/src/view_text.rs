//! The query of a view as text: SQL for `pg_get_viewdef`, and a node tree for `pg_rewrite`.

use catalog::objects::{Table, View, ViewQuery};
use printer::Printer;
use schema::schema_view;

use crate::context::SystemContext;

/// ` SELECT t.a,\n    t.b\n   FROM t;`
pub(super) fn definition(
    system: &SystemContext,
    query: &ViewQuery,
    columns: &[String],
    pretty: bool,
) -> String {
    let printer = Printer::new(system.schema_view(), &system.settings, pretty);
    match bound(system, query) {
        Some(tree) => printer.view(&tree, columns),
        None => format!(" {};", printer.unbound(&query.definition)),
    }
}

/// The condition of a policy.
pub(super) fn policy(system: &SystemContext, query: &ViewQuery) -> String {
    let printer = Printer::new(system.schema_view(), &system.settings, false);
    let condition = match bound(system, query) {
        Some(tree) => printer.policy(&tree),
        None => printer.unbound(&query.definition).split_once("WHERE ").map(|it| it.1.to_owned()),
    };
    condition.unwrap_or_default()
}

/// `None` for a text that no longer binds, which is shown as it was written.
fn bound(system: &SystemContext, query: &ViewQuery) -> Option<tree::Query> {
    binder::bind_view(&schema_view::query_info(query), system.schema_view(), &system.settings)
        .ok()
        .map(|it| it.tree)
}

/// That of a view.
pub(super) fn of_view(system: &SystemContext, view: &View, pretty: bool) -> String {
    let columns: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
    definition(system, &view.query, &columns, pretty)
}

/// The query in the notation of `pg_node_tree`. It has only the target list, which tells programs
/// where each column comes from.
pub(super) fn node_tree(system: &SystemContext, query: &ViewQuery, columns: &[String]) -> String {
    let origins = compiler::column_origins(
        &schema_view::query_info(query),
        system.schema_view(),
        &system.settings,
    );
    let entry = |(at, name): (usize, &String)| {
        let origin = origins.get(at).copied().flatten();
        let (table, attnum) = origin.map_or((0, 0), |(table, attnum)| (table.0, attnum));
        format!(
            "{{TARGETENTRY :resno {} :resname {} :resorigtbl {table} :resorigcol {attnum} \
             :resjunk false}}",
            at + 1,
            node_token(name)
        )
    };
    let entries: Vec<String> = columns.iter().enumerate().map(entry).collect();
    let list =
        if entries.is_empty() { "<>".to_owned() } else { format!("({})", entries.join(" ")) };
    format!("({{QUERY :commandType 1 :targetList {list} :onConflict <>}})")
}

/// A name in a node tree, with a backslash before each character that would end it.
fn node_token(name: &str) -> String {
    let escape = |c: char| (c.is_ascii_whitespace() || "(){}\\".contains(c)).then_some('\\');
    name.chars().flat_map(|c| escape(c).into_iter().chain([c])).collect()
}

/// The names of a materialized view's columns.
pub(super) fn column_names(table: &Table) -> Vec<String> {
    table.visible_columns().map(|column| column.name.clone()).collect()
}
