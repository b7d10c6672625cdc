//! Shared state for building point templates: the target table, and expressions compiled over its
//! rows.
//!
//! The files beside this one add a method for each kind of statement.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use common::error::Report;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use compiler::bound::BoundReturning;
use datafusion::logical_expr::Expr;
use functions::context::SessionSettings;
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;

use crate::volatility::is_immutable;
use crate::write::returning::Returning;

/// Makes templates of statements.
pub(super) struct Planner<'a> {
    pub view: &'a Arc<SchemaView>,
    pub settings: &'a SessionSettings,
    pub parameters: &'a [SqlType],
    /// Stands in place of the partitioned table that the statement names.
    pub partition: Option<Oid>,
}

impl Planner<'_> {
    /// The table that a statement names, or the partition that replaces it.
    pub(super) fn target(&self, named: Oid) -> Result<Option<Arc<TargetTable>>, Report> {
        self.view.target_table(self.partition.unwrap_or(named), self.settings)
    }

    /// An expression over a row of these types; `None` when it depends on more than that and the
    /// parameters.
    pub(crate) fn compile(
        &self,
        expr: &Expr,
        types: &[SqlType],
        ty: SqlType,
    ) -> Result<Option<RowExpression>, Report> {
        if !is_immutable(expr) {
            return Ok(None);
        }
        RowExpression::compile(expr, &[("t", types)], self.parameters, ty, self.settings).map(Some)
    }

    /// The same for WHERE over a table's rows.
    pub(crate) fn filter(
        &self,
        condition: &Expr,
        target: &TargetTable,
    ) -> Result<Option<RowExpression>, Report> {
        let guarded = batch::optimizer::short_circuit::condition(condition.clone())
            .map_err(|e| batch::errors::report(&e))?;
        self.compile(&guarded, &target.visible_types(), Scalar::Bool.into())
    }

    /// `Err(())` inside: the statement's RETURNING is not for the point path.
    pub(super) fn returning(
        &self,
        bound: Option<&BoundReturning>,
        types: &[SqlType],
    ) -> Result<Result<Option<Returning>, ()>, Report> {
        let Some(bound) = bound else { return Ok(Ok(None)) };
        if bound.has_versions || !bound.expressions.iter().all(is_immutable) {
            return Ok(Err(()));
        }
        Returning::compile(bound, types, self.parameters, self.settings, None).map(|r| Ok(Some(r)))
    }
}
