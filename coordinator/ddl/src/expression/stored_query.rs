//! The stored form of the query of a view or policy, with the relations and columns that it uses.

use std::ops::ControlFlow;

use common::version::PostgresVersion;

use binder::dependencies::columns_used;
use binder::pinning::pinned_query;
use catalog::objects::{ViewQuery, ViewUse};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use schema::built_in::lookup;
use schema::names::split_name;
use schema::schema_view::query_info;
use syntax::ast::visit::changing::{Visitor, walk_after_with, walk_cte, walk_source};
use syntax::ast::{ObjectName, Query, RelationName, Source, SourceKind};

use crate::expression::stored_expression;
use crate::lookup::context::DdlContext;

/// The query in the form that the catalog keeps: its relations by oid, and nothing that depends on
/// the settings of who reads it.
pub(crate) fn stored_query(
    session: &SessionState,
    context: &DdlContext,
    query: &Query,
) -> Result<ViewQuery, Report> {
    let mut uses = Vec::new();
    let query = with_references(context, query, &mut uses)?;
    let info = query_info(&ViewQuery { text: String::new(), uses: uses.clone() });
    let text = pinned_query(&query, &info.uses, None, session.view().as_ref(), &context.settings)?;
    Ok(with_needed_columns(session, ViewQuery { text, uses }))
}

/// A statement that names relations by their oids. They are added to `uses`.
pub(crate) fn with_references(
    context: &DdlContext,
    query: &Query,
    uses: &mut Vec<ViewUse>,
) -> Result<Query, Report> {
    let mut query = stored_expression::with_oids(query, context)?;
    let mut references = References { context, uses, known: Vec::new() };
    references.query(&mut query).break_value().map_or(Ok(query), Err)
}

/// The query with exactly the columns that it depends on; as it is if it cannot be bound now.
fn with_needed_columns(session: &SessionState, mut query: ViewQuery) -> ViewQuery {
    let settings = session.expression_settings();
    if let Ok(tree) = binder::bind_view(&query_info(&query), session.view().as_ref(), &settings) {
        let needed = columns_used(&tree, &settings);
        for used in &mut query.uses {
            used.needed = used
                .columns
                .iter()
                .map(|(attnum, _)| *attnum)
                .filter(|attnum| needed.contains(&(used.relation, *attnum)))
                .collect();
        }
    }
    query
}

/// Whether a view or a policy depends on a column. The query is bound again, because earlier
/// releases stored a guess from its text.
pub(crate) fn needs_column(
    session: &SessionState,
    query: &ViewQuery,
    relation: Oid,
    attnum: i16,
) -> bool {
    let query = with_needed_columns(session, query.clone());
    query.uses.iter().any(|used| used.relation == relation && used.needed.contains(&attnum))
}

/// Replaces the names of relations with oids, except where they refer to a CTE.
struct References<'a> {
    context: &'a DdlContext,
    uses: &'a mut Vec<ViewUse>,
    /// The names of the WITH queries that are visible.
    known: Vec<String>,
}

impl References<'_> {
    fn replace(&mut self, name: &mut ObjectName) -> ControlFlow<Report> {
        let found = found_relation(self.context, name);
        if let Some(oid) = found.map_or_else(ControlFlow::Break, ControlFlow::Continue)? {
            *name = ObjectName::of_oid(oid);
            if !self.uses.iter().any(|u| u.relation == oid) {
                self.uses.push(used(&self.context.state, oid, self.context.settings.version));
            }
        }
        ControlFlow::Continue(())
    }
}

impl Visitor for References<'_> {
    type Break = Report;

    fn query(&mut self, query: &mut Query) -> ControlFlow<Report> {
        let outside = self.known.len();
        if let Some(with) = &mut query.with {
            // Each sees those before it, or all in WITH RECURSIVE.
            self.known.extend(
                with.queries
                    .iter()
                    .filter(|_| with.is_recursive)
                    .map(|it| it.alias.name.name.clone()),
            );
            for cte in &mut with.queries {
                walk_cte(self, cte)?;
                self.known.push(cte.alias.name.name.clone());
            }
        }
        if let Some(target) = query.target_mut() {
            self.replace(&mut target.relation.name)?;
        }
        walk_after_with(self, query)?;
        self.known.truncate(outside);
        ControlFlow::Continue(())
    }

    fn source(&mut self, source: &mut Source) -> ControlFlow<Report> {
        if let SourceKind::Relation(RelationName { name, .. }, _) = &mut source.kind
            && name.single().is_none_or(|only| !self.known.contains(&only.name))
        {
            self.replace(name)?;
        }
        walk_source(self, source)
    }
}

fn found_relation(context: &DdlContext, name: &ObjectName) -> Result<Option<Oid>, Report> {
    let mut bare = name.clone();
    if bare.0.len() == 3 {
        // The database, which is this one.
        bare.0.remove(0);
    }
    let (schema, name) = split_name(&bare)?;
    let find = |schema: &str| {
        context
            .state
            .relation_named(schema, &name)
            .or_else(|| lookup::oid_of(&context.state, schema, &name))
    };
    Ok(match schema {
        Some(schema) => find(context.settings.schema_meant(&schema)),
        None => context.settings.relation_schemas().find_map(find),
    })
}

/// A relation as it is now, with all columns needed.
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
    let columns: Vec<(i16, String)> = columns;
    let needed = columns.iter().map(|(attnum, _)| *attnum).collect();
    ViewUse { relation: oid, name, columns, needed }
}
