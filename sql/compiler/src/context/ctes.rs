//! The WITH queries that are in scope, and what a reference to each stands for.

use std::rc::Rc;

use tree::{ItemId, With};

use crate::context::environment::Environment;
use crate::context::plan::PlanColumn;
use crate::context::relation::{Output, Relation};

/// One WITH query.
pub(crate) struct Cte<'a> {
    pub(crate) tree: &'a tree::Cte,
    pub(crate) body: CteBody,
}

/// What a WITH query's name stands for.
pub(crate) enum CteBody {
    /// Its query, which is compiled again.
    Query,
    /// The same, but no condition from outside enters it.
    Fenced,
    /// A read of its query, which runs once for the statement and has so many levels.
    Shared { read: Box<Relation>, levels: usize },
    /// A correlated query, whose rows are kept in an array for each outer row.
    Kept { array: Box<functions::typed_expr::TypedExpr>, columns: Vec<Output> },
    /// A change that is carried out by itself: its rows, under this name.
    Part { rows: String, columns: Vec<Output> },
    /// Inside a recursive query: the lists of its working table.
    WorkTable { lists: Vec<PlanColumn>, columns: Vec<Output> },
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
        let mut trees: Vec<_> = with.queries.iter().collect();
        trees.sort_by_key(|tree| tree.item.id);
        let queries = trees.into_iter().map(|tree| Rc::new(Cte { tree, body: CteBody::Query }));
        Self { outer, around, queries: queries.collect() }
    }

    /// The query of an id, and what its own body sees.
    pub(crate) fn find(&self, wanted: ItemId) -> Option<(Rc<Cte<'a>>, Self)> {
        match self.queries.iter().rposition(|q| q.tree.item.id == wanted) {
            Some(at) => {
                let seen = Self { queries: self.queries[..at].to_vec(), ..self.clone() };
                Some((Rc::clone(&self.queries[at]), seen))
            }
            None => self.outer.and_then(|outer| outer.find(wanted)),
        }
    }

    /// Whether they are those of the recursive term of a query, or of something in it.
    pub(crate) fn is_in_recursion(&self) -> bool {
        let levels = std::iter::successors(Some(self), |level| level.outer);
        levels.flat_map(|it| &it.queries).any(|cte| matches!(cte.body, CteBody::WorkTable { .. }))
    }

    /// The same with one more.
    pub(crate) fn with(&self, cte: Cte<'a>) -> Self {
        let mut more = self.clone();
        more.queries.push(Rc::new(cte));
        more
    }
}
