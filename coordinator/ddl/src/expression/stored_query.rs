//! The stored form of the query of a view or policy, with the relations and columns that it uses.

use std::collections::HashMap;
use std::ops::ControlFlow;

use binder::pinning::{columns_used, pinned_view};
use catalog::objects::{ViewQuery, ViewUse};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use schema::built_in::lookup;
use schema::names::{folded, split_name};
use schema::schema_view::query_info;
use sqlparser::ast::{Ident, ObjectName, Query, TableFactor, VisitMut, VisitorMut};
use syntax::ident::is_only;

use crate::expression::stored_expression;
use crate::lookup::context::DdlContext;

/// The query in the form that the catalog keeps: its relations by oid, and nothing that depends on
/// the settings of who reads it.
pub(crate) fn stored_query(
    session: &SessionState,
    context: &DdlContext,
    query: &Query,
) -> Result<ViewQuery, Report> {
    let mut query = query.clone();
    stored_expression::with_oids(&mut query, context)?;
    let mut references = References {
        context,
        uses: Vec::new(),
        known: Vec::new(),
        of_parts: HashMap::new(),
        is_call: false,
    };
    if let ControlFlow::Break(report) = query.visit(&mut references) {
        return Err(report);
    }
    let uses = references.uses;
    let info = query_info(&ViewQuery { text: String::new(), uses: uses.clone() });
    let query = pinned_view(&query, &info, session.view().as_ref(), &context.settings)?;
    Ok(with_needed_columns(session, ViewQuery { text: query.to_string(), uses }))
}

/// The query with exactly the columns that it depends on; as it is if it cannot be bound now.
fn with_needed_columns(session: &SessionState, mut query: ViewQuery) -> ViewQuery {
    if let Ok(needed) =
        columns_used(query_info(&query), session.view().as_ref(), &session.expression_settings())
    {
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
    uses: Vec<ViewUse>,
    /// For each query that is being visited, the innermost last: the names of the WITH queries that
    /// its parts see.
    known: Vec<Vec<String>>,
    /// The CTEs visible to each query of a WITH, keyed by its address: the preceding ones, or all
    /// in WITH RECURSIVE.
    of_parts: HashMap<*const Query, Vec<String>>,
    /// The name that comes next is that of a function in FROM, which a relation may have too.
    is_call: bool,
}

impl VisitorMut for References<'_> {
    type Break = Report;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Report> {
        let of_part = self.of_parts.remove(&std::ptr::from_ref(query));
        let mut known = of_part.or_else(|| self.known.last().cloned()).unwrap_or_default();
        if let Some(with) = &query.with {
            let all: Vec<String> =
                with.cte_tables.iter().map(|cte| folded(&cte.alias.name)).collect();
            for (at, cte) in with.cte_tables.iter().enumerate() {
                let before = if with.recursive { &all[..] } else { &all[..at] };
                self.of_parts
                    .insert(std::ptr::from_ref(&*cte.query), [known.as_slice(), before].concat());
            }
            known.extend(all);
        }
        self.known.push(known);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Report> {
        self.known.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Report> {
        self.is_call = matches!(factor, TableFactor::Table { args: Some(_), .. });
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<Report> {
        if std::mem::take(&mut self.is_call) {
            return ControlFlow::Continue(());
        }
        let is_known = |name: &String| self.known.last().is_some_and(|known| known.contains(name));
        if let [only] = name.0.as_slice()
            && only.as_ident().is_some_and(|ident| is_known(&folded(ident)))
        {
            return ControlFlow::Continue(());
        }
        // ONLY stays before the name.
        let only = is_only(name).then(|| name.0.remove(0));
        match found_relation(self.context, name) {
            // `current_date`, say.
            Ok(None) => ControlFlow::Continue(()),
            Ok(Some(oid)) => {
                *name = ObjectName::from(vec![Ident::with_quote('"', oid.reference())]);
                name.0.splice(0..0, only);
                if !self.uses.iter().any(|u| u.relation == oid) {
                    self.uses.push(used(&self.context.state, oid));
                }
                ControlFlow::Continue(())
            }
            Err(report) => ControlFlow::Break(report),
        }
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
fn used(state: &CatalogState, oid: Oid) -> ViewUse {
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
        (named.or(sequence).unwrap_or_default(), lookup::column_names(state, oid))
    };
    let columns: Vec<(i16, String)> = columns;
    let needed = columns.iter().map(|(attnum, _)| *attnum).collect();
    ViewUse { relation: oid, name, columns, needed }
}
