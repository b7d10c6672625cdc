//! The environment in which an expression is compiled.

use std::cell::{Cell, RefCell};

use common::error::Report;
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use functions::resolve::{SetReturning, SortKey};
use functions::typed_expr::TypedExpr;
use tree::{ItemId, Window};

use crate::context::ctes::Ctes;
use crate::context::scope::{Scope, ScopeTable};
use crate::error::Result;

/// What expressions of one SELECT leave to its later steps. Each is stood for by a column: an
/// aggregate by its own name, a window function by `w.<i>`, a set-returning function by `s.<i>`.
#[derive(Default)]
pub(crate) struct Collected {
    pub(crate) aggregates: RefCell<Vec<Expr>>,
    pub(crate) windows: RefCell<Vec<Expr>>,
    pub(crate) sets: RefCell<Vec<SetReturning>>,
    /// What aggregates take once for a group, which the groups must decide.
    pub(crate) direct_arguments: RefCell<Vec<Expr>>,
    /// Some ordered-set aggregates read their direct arguments from these columns.
    pub(crate) direct_columns: RefCell<Vec<(Column, Expr)>>,
    /// Values of groups and windows that subqueries name, each with the column that it gets.
    pub(crate) exported: RefCell<Vec<(Column, Expr)>>,

    /// There is a GROUP BY.
    pub(crate) has_groups: bool,
    /// The GROUP BY has grouping sets.
    pub(crate) has_grouping_sets: bool,
    /// These keys of the grouping sets are wrapped so many times, to keep them apart from others.
    pub(crate) relabelled_keys: Vec<(tree::Expr, usize)>,
    /// The order in which FROM gives the rows, for the aggregates that depend on it.
    pub(crate) row_order: Option<SortKey>,
}

/// What becomes of a boolean expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Truth {
    /// One of the conditions that all must hold for a row to stay.
    Conjunct,
    /// A part of such a condition below AND and OR only: NULL counts as FALSE.
    Positive,
    /// A value: TRUE, FALSE and NULL are three things.
    Value,
}

/// What surrounds an expression.
pub(crate) struct Environment<'e> {
    pub(crate) scope: &'e Scope,
    /// The enclosing query's, for correlated references.
    pub(crate) outer: Option<&'e Environment<'e>>,
    pub(crate) ctes: Option<&'e Ctes<'e>>,
    /// The clause, for messages: `WHERE`, `GROUP BY`, `JOIN conditions`, …
    pub(crate) clause: &'static str,
    pub(crate) collected: Option<&'e Collected>,
    pub(crate) aggregates_allowed: bool,
    pub(crate) windows_allowed: bool,
    pub(crate) sets_allowed: bool,
    /// What becomes of the expression that is being compiled.
    pub(crate) truth: Cell<Truth>,
    /// Named windows of the SELECT, each with what it takes from those before it.
    pub(crate) named_windows: &'e [(String, Window)],
    /// In a call of an ordered-set aggregate, [`tree::Kind::Output`] stands for one of these.
    pub(crate) direct_arguments: &'e [TypedExpr],
}

impl<'e> Environment<'e> {
    pub(crate) fn new(
        scope: &'e Scope,
        outer: Option<&'e Environment<'e>>,
        ctes: Option<&'e Ctes<'e>>,
        clause: &'static str,
    ) -> Self {
        Self {
            scope,
            outer,
            ctes,
            clause,
            collected: None,
            aggregates_allowed: false,
            windows_allowed: false,
            sets_allowed: false,
            truth: Cell::new(Truth::Value),
            named_windows: &[],
            direct_arguments: &[],
        }
    }

    /// For a condition that becomes a filter.
    pub(crate) fn filtering(self) -> Self {
        Self { truth: Cell::new(Truth::Conjunct), ..self }
    }

    /// For another clause of the same query, in which these are not allowed any more.
    pub(crate) fn inside(
        &'e self,
        clause: &'static str,
        aggregates: bool,
        windows: bool,
    ) -> Environment<'e> {
        Environment {
            scope: self.scope,
            outer: self.outer,
            ctes: self.ctes,
            clause,
            collected: self.collected,
            aggregates_allowed: aggregates && self.aggregates_allowed,
            windows_allowed: windows && self.windows_allowed,
            sets_allowed: false,
            truth: Cell::new(Truth::Value),
            named_windows: self.named_windows,
            direct_arguments: self.direct_arguments,
        }
    }

    /// An item of this query or of one around it. In the second case, also the scope that has it.
    pub(crate) fn item(&self, id: ItemId) -> Result<(&'e ScopeTable, Option<&'e Scope>)> {
        let mut around = std::iter::successors(self.outer, |level| level.outer);
        let outer = || around.find_map(|level| Some((level.scope.table(id)?, Some(level.scope))));
        let found = self.scope.table(id).map(|own| (own, None)).or_else(outer);
        found.ok_or_else(|| Report::internal("an item of FROM is not in scope").into())
    }

    /// Whether a column of a plan is one of this query's.
    pub(crate) fn has_column(&self, column: &Column) -> bool {
        let exports = |collected: &Collected| {
            collected.exported.borrow().iter().any(|(exported, _)| exported == column)
        };
        self.scope.tables.iter().any(|item| item.has_column(column))
            || self.collected.is_some_and(exports)
    }
}
