//! The built-in aggregates. `resolve::aggregates` resolves their calls.
//!
//! `count`, and `min` and `max` of types that Arrow orders as PostgreSQL does, are DataFusion's.
//! All others are an [`udf::OwnAggregate`] over a [`rows::RowState`], which takes one row at a
//! time; sums and averages of numbers have accumulators over columns besides ([`totals`]).
//! `DISTINCT` and `ORDER BY` inside the call belong to the function object (its sort keys are
//! further arguments), so that no plan has to sort for it.

mod collecting;
pub(crate) mod float_extremes;
mod json;
mod multiranges;
mod ordered;
mod rows;
pub(crate) mod statistics;
pub(crate) mod table;
mod total_accumulators;
mod total_numbers;
mod totals;
pub(crate) mod transition_functions;
pub(crate) mod udf;
mod vector;
mod xml;

use datafusion::logical_expr::Expr;

use crate::typed_expr::TypedExpr;

pub(crate) use udf::udf_by_name;

/// One aggregate call as it is written.
#[derive(Debug, Clone)]
pub struct AggregateCall {
    pub name: String,
    pub args: Vec<TypedExpr>,
    /// `count(*)`.
    pub star: bool,
    pub distinct: bool,
    pub order_by: Vec<SortKey>,
    pub filter: Option<Expr>,
    /// The order is `WITHIN GROUP`.
    pub within_group: bool,
}

impl AggregateCall {
    /// A call without any clause.
    pub fn plain(name: &str, args: Vec<TypedExpr>) -> Self {
        Self {
            name: name.to_owned(),
            args,
            star: false,
            distinct: false,
            order_by: Vec::new(),
            filter: None,
            within_group: false,
        }
    }
}

/// One item of an ORDER BY; `expr` as [`crate::resolve::sort_key_expr`] made it, or as written.
#[derive(Debug, Clone)]
pub struct SortKey {
    pub expr: TypedExpr,
    pub descending: bool,
    pub nulls_first: bool,
}

impl SortKey {
    /// What the key was made of.
    pub fn value(&self) -> TypedExpr {
        crate::operators::keys::without_key(self.expr.clone())
    }
}
