//! The order of a FROM item that ends with ORDER BY, for the aggregates that follow it: `SELECT
//! array_agg(x) FROM (SELECT x FROM t ORDER BY x) s`.
//!
//! A plan's operators keep no order that nobody asks for, so the rows get numbers at the sort, and
//! the aggregates are ordered by these.

use std::sync::Arc;

use common::types::Scalar;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, Filter, Limit, LogicalPlan, Projection, Sort, SortExpr};
use functions::resolve::SortKey;
use functions::typed_expr::TypedExpr;
use tree::{Expr as Tree, Kind, Select};

use crate::context::Compiler;
use crate::context::relation::result_column;
use crate::context::sort_keys::depends_on_order;
use crate::error::Result;

impl Compiler<'_> {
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

/// Whether a SELECT has an aggregate whose result depends on the order of its rows.
pub(crate) fn needs_order(select: &Select) -> bool {
    let trees = select.outputs.iter().map(|output| &output.value).chain(&select.having);
    trees.flat_map(Tree::parts).any(|part| match &part.kind {
        Kind::Aggregate(it) => {
            it.over.is_none() && it.call.built_in_name().is_some_and(depends_on_order)
        }
        _ => false,
    })
}
