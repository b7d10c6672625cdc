//! The order of a FROM item that ends with ORDER BY, for the aggregates that follow it: `SELECT
//! array_agg(x) FROM (SELECT x FROM t ORDER BY x) s`.
//!
//! A plan's operators keep no order that nobody asks for, so the rows get numbers at the sort, and
//! the aggregates are ordered by these.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::types::Scalar;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, Filter, Limit, LogicalPlan, Projection, Sort, SortExpr};
use functions::resolve::SortKey;
use functions::typed_expr::TypedExpr;
use syntax::ast::visit::reading::{Visitor, walk_expr};
use syntax::ast::{Expr as Tree, Ident, Query, Select};

use crate::context::Binder;
use crate::context::relation::result_column;
use crate::error::Result;

impl Binder<'_> {
    /// The plan, and what gives the order of the sort that it ends with.
    pub(crate) fn numbered_by_sort(
        &self,
        plan: &LogicalPlan,
    ) -> Result<Option<(LogicalPlan, SortKey)>> {
        Ok(self.numbered(plan)?.map(|(plan, number)| {
            (
                plan,
                SortKey {
                    expr: TypedExpr::new(Expr::Column(number), Scalar::Int8),
                    descending: false,
                    nulls_first: false,
                },
            )
        }))
    }

    fn numbered(&self, plan: &LogicalPlan) -> Result<Option<(LogicalPlan, Column)>> {
        let below = |input: &LogicalPlan| self.numbered(input);
        Ok(match plan {
            LogicalPlan::Sort(sort) => {
                let number = self.row_number(Vec::new(), sort.expr.iter().map(key).collect())?;
                let (input, number) = self.with_number(LogicalPlan::clone(&sort.input), number)?;
                Some((
                    LogicalPlan::Sort(Sort { input: Arc::new(input), ..sort.clone() }),
                    result_column(&number.expr),
                ))
            }
            LogicalPlan::Projection(projection) => match below(&projection.input)? {
                Some((input, number)) => {
                    let column =
                        Column::new(Some(TableReference::bare(self.unique("order"))), "number");
                    let mut exprs = projection.expr.clone();
                    exprs.push(
                        Expr::Column(number)
                            .alias_qualified(column.relation.clone(), column.name.clone()),
                    );
                    Some((
                        LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?),
                        column,
                    ))
                }
                None => None,
            },
            LogicalPlan::Limit(limit) => below(&limit.input)?.map(|(input, number)| {
                (LogicalPlan::Limit(Limit { input: Arc::new(input), ..limit.clone() }), number)
            }),
            LogicalPlan::Filter(filter) => match below(&filter.input)? {
                Some((input, number)) => Some((
                    LogicalPlan::Filter(Filter::try_new(
                        filter.predicate.clone(),
                        Arc::new(input),
                    )?),
                    number,
                )),
                None => None,
            },
            _ => None,
        })
    }
}

/// A key of a sort in a plan as one of a window: it is in the form that is compared already.
pub(crate) fn key(key: &SortExpr) -> SortKey {
    SortKey {
        expr: TypedExpr::new(key.expr.clone(), Scalar::Bytea),
        descending: !key.asc,
        nulls_first: key.nulls_first,
    }
}

/// The name of the first function of a kind that a SELECT calls in its list or in HAVING, not in
/// subqueries and not over a window.
pub(crate) fn called(select: &Select, is_one: fn(&str) -> bool) -> Option<Ident> {
    struct Calls(fn(&str) -> bool);
    impl Visitor for Calls {
        type Break = Ident;

        fn query(&mut self, _: &Query) -> ControlFlow<Ident> {
            ControlFlow::Continue(())
        }

        fn expr(&mut self, part: &Tree) -> ControlFlow<Ident> {
            let name =
                part.as_call().filter(|call| call.over.is_none()).and_then(|it| it.name.0.last());
            name.filter(|name| self.0(&name.name))
                .cloned()
                .map_or_else(|| walk_expr(self, part), ControlFlow::Break)
        }
    }
    let mut trees = select.outputs.iter().map(|output| &output.value).chain(&select.having);
    trees.find_map(|tree| Calls(is_one).expr(tree).break_value())
}
