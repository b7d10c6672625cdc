//! The vector indexes that give an order by distance.

use std::sync::Arc;

use batch::vector_index::VectorIndex;
use catalog::objects::Index;
use common::types::SqlType;
use datafusion::logical_expr::{Expr, SortExpr};
use functions::described_call;
use vectors::distance::Metric;

/// A vector index of a table in a statement.
#[derive(Clone, Debug)]
pub(crate) struct NearestIndex {
    pub(crate) index: Arc<Index>,
    pub(crate) graphs: VectorIndex,
    /// The indexed value.
    pub(crate) subject: Expr,
    pub(crate) ty: SqlType,
}

impl NearestIndex {
    /// The value by whose distance a key sorts, if that is the order of this index.
    pub(crate) fn target<'k>(&self, key: &'k SortExpr) -> Option<&'k Expr> {
        let sorted = described_call(&key.expr).filter(|call| call.name == "float_key")?;
        let distance = described_call(sorted.args.first()?)?;
        let is_its_metric = Metric::of_operator(distance.name) == Some(self.graphs.space.metric);
        match distance.args {
            _ if !is_its_metric || !key.asc || key.nulls_first => None,
            [subject, target] | [target, subject] if *subject == self.subject => Some(target),
            _ => None,
        }
    }
}
