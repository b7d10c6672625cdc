//! The stored form of the query of a view or policy, with the relations and columns that it uses.

use std::collections::BTreeSet;

use binder::Binder;
use binder::dependencies::{columns_used, relations_used};
use catalog::objects::{ViewQuery, ViewUse};
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::version::PostgresVersion;
use compiler::bound::Bound;
use executor::session::SessionState;
use functions::context::ParameterTypes;
use schema::built_in::lookup;
use schema::schema_view::query_info;
use syntax::ast::Query;
use syntax::parse::ParsedStatement;
use tree::stored::encode_query;

use crate::expression::stored_expression;
use crate::lookup::context::DdlContext;

/// The query compiled, for its errors and its columns. It never runs, so it is not cached.
pub(crate) fn compiled(session: &SessionState, query: &ParsedStatement) -> Result<Bound, Report> {
    compiler::compile(query, session.view().as_ref(), &session.expression_settings(), Vec::new())
        .map_err(|error| error.report())
}

/// The query in the form that the catalog keeps.
pub(crate) fn stored_query(
    session: &SessionState,
    context: &DdlContext,
    query: &Query,
) -> Result<ViewQuery, Report> {
    let (catalog, parameters) = (session.view(), ParameterTypes::default());
    let tree = Binder::new(catalog.as_ref(), &context.settings, &parameters)
        .statement(&stored_expression::with_oids(query, context)?)?;
    let mut uses = Vec::new();
    add_uses(&mut uses, &tree, BTreeSet::new(), context);
    Ok(ViewQuery { definition: encode_query(tree)?, uses })
}

/// Adds the relations of a statement, with the columns that it reads and those that are `needed`
/// besides.
pub(crate) fn add_uses(
    uses: &mut Vec<ViewUse>,
    tree: &tree::Query,
    mut needed: BTreeSet<(Oid, i16)>,
    context: &DdlContext,
) {
    for relation in relations_used(tree) {
        if uses.iter().all(|known| known.relation != relation.oid) {
            uses.push(used(&context.state, relation.oid, relation.version));
        }
    }
    needed.extend(columns_used(tree, &context.settings));
    for it in uses {
        let all = it.columns.iter().map(|(attnum, _)| *attnum);
        it.needed = all
            .filter(|attnum| needed.contains(&(it.relation, *attnum)) || it.needed.contains(attnum))
            .collect();
    }
}

/// Whether a view or a policy depends on a column. The tree decides, because earlier
/// releases stored a guess from its text.
pub(crate) fn needs_column(
    session: &SessionState,
    query: &ViewQuery,
    relation: Oid,
    attnum: i16,
) -> bool {
    let settings = session.expression_settings();
    match binder::bind_view(&query_info(query), session.view().as_ref(), &settings) {
        Ok(it) => columns_used(&it.tree, &settings).contains(&(relation, attnum)),
        Err(_) => {
            query.uses.iter().any(|used| used.relation == relation && used.needed.contains(&attnum))
        }
    }
}

/// A relation as it is now, with no column needed yet.
pub(crate) fn used(state: &CatalogState, oid: Oid, version: PostgresVersion) -> ViewUse {
    let (name, columns) = if let Some(table) = state.table(oid) {
        (table.name.clone(), table.visible_columns().map(|c| (c.attnum, c.name.clone())).collect())
    } else if let Some(view) = state.view(oid) {
        (
            view.name.clone(),
            view.columns
                .iter()
                .zip(1..)
                .map(|((name, _), attnum)| (attnum, name.clone()))
                .collect(),
        )
    } else {
        let named = lookup::name_of(state, oid).map(|(_, name)| name);
        let sequence = state.sequence(oid).map(|s| s.name.clone());
        (named.or(sequence).unwrap_or_default(), lookup::column_names(state, oid, version))
    };
    ViewUse { relation: oid, name, columns, needed: Vec::new() }
}
