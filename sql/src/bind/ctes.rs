//! The WITH queries that are in sight. Each is bound anew where it is used, so that its columns have names of their own there.

use std::rc::Rc;

use datafusion::arrow::datatypes::SchemaRef;
use sqlparser::ast::{Query, TableAlias, With};

use super::environment::Environment;
use super::recursion::in_order_of_need;
use super::relation::Output;
use super::scope::folded;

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
    pub(crate) fn of_clause(with: &'a With, outer: Option<&'a Ctes<'a>>, around: Option<&'a Environment<'a>>) -> Self {
        let queries = in_order_of_need(with).into_iter().map(|cte| {
            let body = CteBody::Query { query: &cte.query, recursive: with.recursive };
            Rc::new(Cte { name: folded(&cte.alias.name), alias: &cte.alias, body })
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
