//! The conditions that the executor checks on each written row, after its BEFORE triggers.

use binder::schema::RelationInfo;
use common::types::{Scalar, SqlType};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, lit};
use functions::typed_expr::TypedExpr;

use crate::bound::{RowCheck, RowCheckKind};
use crate::context::Compiler;
use crate::context::outer_references::refers_to;
use crate::error::Result;
use crate::view::updatable::ViewTarget;

impl Compiler<'_> {
    /// The checks of a statement that writes rows of these kinds, each with whether the policies
    /// must let it see them too.
    pub(super) fn row_checks(
        &self,
        info: &RelationInfo,
        view: Option<&ViewTarget>,
        kinds: impl IntoIterator<Item = (RowCheckKind, bool)>,
    ) -> Result<Vec<RowCheck>> {
        let mut checks = Vec::new();
        for (kind, reads) in kinds {
            let command = if kind == RowCheckKind::Inserted { 'a' } else { 'w' };
            let demand = self.beneath(view, || self.demand_after_triggers(info, command, reads))?;
            checks.extend(demand.map(|demand| self.row_check(info, kind, demand)).transpose()?);
        }
        for check in view.iter().flat_map(|view| &view.checks) {
            let kind = RowCheckKind::View(check.view.clone());
            checks.push(self.row_check(info, kind, check.condition.clone())?);
        }
        Ok(checks)
    }

    fn row_check(
        &self,
        info: &RelationInfo,
        kind: RowCheckKind,
        condition: Expr,
    ) -> Result<RowCheck> {
        let types: Vec<SqlType> = info.columns.iter().map(|column| column.ty).collect();
        let row = self.written_rows(&[("t", &types)]);
        // The condition of a view is compiled as a filter, and that of policies as a value.
        let (row, value) = match kind {
            RowCheckKind::View(_) => (self.filter(row, condition.clone())?, lit(true)),
            RowCheckKind::Inserted | RowCheckKind::Updated => (row, condition.clone()),
        };
        let plan = self.finished(self.only_column(row, TypedExpr::new(value, Scalar::Bool))?.plan);
        let named = condition.column_refs();
        let is_read = |at: &usize| {
            let column = Column::new(Some("t"), at.to_string());
            named.contains(&column) || refers_to(&condition, |outer| *outer == column)
        };
        let columns = (0..types.len()).filter(is_read).collect();
        Ok(RowCheck { kind, condition, plan, columns })
    }
}
