//! The WITH queries that are in scope. Each is bound again where it is used, so that its columns
//! have names of their own there.

use std::ops::ControlFlow;
use std::rc::Rc;

use datafusion::arrow::datatypes::SchemaRef;
use sqlparser::ast::{Cte as CteTree, Ident, ObjectName, Query, TableAlias, Visit, Visitor, With};
use syntax::ident::ident_name;

use crate::context::environment::Environment;
use crate::context::relation::Output;

/// One WITH query.
pub(crate) struct Cte<'a> {
    pub(crate) name: String,
    pub(crate) alias: &'a TableAlias,
    pub(crate) body: CteBody<'a>,
}

/// What a WITH query's name stands for.
pub(crate) enum CteBody<'a> {
    /// A query that may name itself when `recursive`.
    Query { query: &'a Query, recursive: bool },
    /// A query that is carried out by itself: its rows, under this name.
    Part { rows: String, columns: Vec<Output> },
    /// A query whose rows are kept in this array.
    Kept(Box<functions::typed_expr::TypedExpr>),
    /// A change without RETURNING: it has no rows.
    Silent,
    /// Inside a recursive query: its working table, under this name in the plan.
    WorkTable { table: String, schema: SchemaRef, columns: Vec<Output> },
}

/// A WITH clause and what it could see itself.
#[derive(Clone)]
pub(crate) struct Ctes<'a> {
    pub(crate) outer: Option<&'a Ctes<'a>>,
    /// What surrounds the query of the clause: its WITH queries may name columns of it.
    pub(crate) around: Option<&'a Environment<'a>>,
    pub(crate) queries: Vec<Rc<Cte<'a>>>,
}

impl<'a> Ctes<'a> {
    pub(crate) fn of_clause(
        with: &'a With,
        outer: Option<&'a Ctes<'a>>,
        around: Option<&'a Environment<'a>>,
    ) -> Self {
        let queries = in_order_of_need(with).into_iter().map(|cte| {
            let body = CteBody::Query { query: &cte.query, recursive: with.recursive };
            Rc::new(Cte { name: ident_name(&cte.alias.name), alias: &cte.alias, body })
        });
        Self { outer, around, queries: queries.collect() }
    }

    /// The query of that name, and what its own body sees.
    pub(crate) fn find(&self, wanted: &str) -> Option<(Rc<Cte<'a>>, Self)> {
        match self.queries.iter().rposition(|q| q.name == wanted) {
            Some(at) => {
                let seen = Self { queries: self.queries[..at].to_vec(), ..self.clone() };
                Some((Rc::clone(&self.queries[at]), seen))
            }
            None => self.outer.and_then(|outer| outer.find(wanted)),
        }
    }

    /// The same with one more.
    pub(crate) fn with(&self, cte: Cte<'a>) -> Self {
        let mut more = self.clone();
        more.queries.push(Rc::new(cte));
        more
    }
}

/// The queries of a WITH clause, each after those that it names; as they are written when they
/// name each other in a circle.
pub(crate) fn in_order_of_need(with: &With) -> Vec<&CteTree> {
    let mut rest: Vec<&CteTree> = with.cte_tables.iter().collect();
    if !with.recursive {
        return rest;
    }
    let mut ordered = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let needs_none = |cte: &&CteTree| {
            !rest.iter().any(|other| {
                !std::ptr::eq(*other, *cte) && names(&cte.query, &ident_name(&other.alias.name))
            })
        };
        let next = rest.iter().position(needs_none).unwrap_or(0);
        ordered.push(rest.remove(next));
    }
    ordered
}

/// Whether a query names a relation of that name anywhere.
pub(crate) fn names(part: &impl Visit, name: &str) -> bool {
    reference(part, name).is_some()
}

pub(crate) fn reference(part: &impl Visit, name: &str) -> Option<Ident> {
    part.visit(&mut FirstReference { name, hidden: 0 }).break_value()
}

/// Stops at a relation of a name, but not where an inner WITH gives the name another meaning.
pub(crate) struct FirstReference<'n> {
    name: &'n str,
    /// How many of the queries around this point do so.
    hidden: usize,
}

impl Visitor for FirstReference<'_> {
    type Break = Ident;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Ident> {
        if let Some((with, at)) = definition(query, self.name) {
            if !with.recursive {
                with.cte_tables[..=at].iter().try_for_each(|cte| cte.query.visit(self))?;
            }
            self.hidden += 1;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Ident> {
        self.hidden -= usize::from(definition(query, self.name).is_some());
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<Ident> {
        named(relation, self.name)
            .filter(|_| self.hidden == 0)
            .cloned()
            .map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}

/// The WITH clause of a query and the index in it, if it defines the name.
pub(crate) fn definition<'q>(query: &'q Query, name: &str) -> Option<(&'q With, usize)> {
    let with = query.with.as_ref()?;
    Some((with, with.cte_tables.iter().position(|cte| ident_name(&cte.alias.name) == name)?))
}

pub(crate) fn named<'r>(relation: &'r ObjectName, name: &str) -> Option<&'r Ident> {
    match relation.0.as_slice() {
        [part] => part.as_ident().filter(|ident| ident_name(ident) == name),
        _ => None,
    }
}
