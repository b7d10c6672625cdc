//! The WITH queries that are in scope. Each is bound again where it is used, so that its columns
//! have names of their own there.

use std::ops::ControlFlow;
use std::rc::Rc;

use datafusion::arrow::datatypes::SchemaRef;
use syntax::ast::visit::reading::{Node, Visitor, walk_query, walk_source};
use syntax::ast::{self, Alias, Ident, Query, With};

use crate::context::environment::Environment;
use crate::context::relation::Output;

/// One WITH query.
pub(crate) struct Cte<'a> {
    pub(crate) name: String,
    pub(crate) alias: &'a Alias,
    pub(crate) body: CteBody<'a>,
    /// How many of its last columns `*` leaves out.
    pub(crate) hidden: usize,
}

/// What a WITH query's name stands for.
pub(crate) enum CteBody<'a> {
    /// A query that may name itself when `recursive`.
    Query { tree: &'a ast::Cte, recursive: bool },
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
            let body = CteBody::Query { tree: cte, recursive: with.is_recursive };
            Rc::new(Cte { name: cte.alias.name.name.clone(), alias: &cte.alias, body, hidden: 0 })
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
pub(crate) fn in_order_of_need(with: &With) -> Vec<&ast::Cte> {
    let mut rest: Vec<&ast::Cte> = with.queries.iter().collect();
    if !with.is_recursive {
        return rest;
    }
    let mut ordered = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let needs_none = |cte: &&ast::Cte| {
            !rest.iter().any(|other| {
                !std::ptr::eq(*other, *cte) && names(&cte.query, &other.alias.name.name)
            })
        };
        let next = rest.iter().position(needs_none).unwrap_or(0);
        ordered.push(rest.remove(next));
    }
    ordered
}

/// Whether a query names a relation of that name anywhere.
pub(crate) fn names(query: &Query, name: &str) -> bool {
    reference(query, name).is_some()
}

/// The first relation of a name, but not where an inner WITH gives the name another meaning.
pub(crate) fn reference(part: &impl Node, name: &str) -> Option<Ident> {
    part.accept(&mut FirstReference { name }).break_value()
}

/// The search for it.
struct FirstReference<'n> {
    name: &'n str,
}

impl Visitor for FirstReference<'_> {
    type Break = Ident;

    fn query(&mut self, query: &Query) -> ControlFlow<Ident> {
        match definition(query, self.name) {
            Some((with, _)) if with.is_recursive => ControlFlow::Continue(()),
            Some((with, at)) => with.queries[..=at].iter().try_for_each(|it| self.query(&it.query)),
            None => walk_query(self, query),
        }
    }

    fn source(&mut self, source: &ast::Source) -> ControlFlow<Ident> {
        named(source, self.name)
            .cloned()
            .map_or_else(|| walk_source(self, source), ControlFlow::Break)
    }
}

/// The WITH clause of a query and the index in it, if it defines the name.
pub(crate) fn definition<'q>(query: &'q Query, name: &str) -> Option<(&'q With, usize)> {
    let with = query.with.as_ref()?;
    Some((with, with.queries.iter().position(|cte| cte.alias.name.name == name)?))
}

/// The name of a source, if it is a relation of this name without a schema.
pub(crate) fn named<'s>(source: &'s ast::Source, name: &str) -> Option<&'s Ident> {
    source.relation()?.single().filter(|ident| ident.name == name)
}
