//! The ORDER BY of a view whose rows are locked. Such a view is compiled as a scan of its table, to
//! which the sort is added here.

use binder::schema::{RelationInfo, RelationKind};
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use functions::typed_expr::TypedExpr;
use tree::{Query, SortItem, SourceKind};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::scope::{Scope, ScopeTable, row_table};
use crate::error::{CompileError, Result};

/// A relation's columns and order, over the scan of the table.
struct Level {
    columns: Vec<Expr>,
    order: Vec<(TypedExpr, SortItem)>,
}

impl Compiler<'_> {
    /// The rows of a simple view in its order, or else in that of the nearest sorted view beneath.
    pub(super) fn in_view_order(
        &self,
        mut plan: Plan,
        view: &RelationInfo,
        scanned: &ScopeTable,
    ) -> Result<Plan> {
        let mut keys = Vec::new();
        for (mut value, item) in self.level(view, scanned)?.order {
            if !matches!(value.expr, Expr::Column(_)) {
                (plan, value) = self.extend(plan, value)?;
            }
            keys.push(self.sort_expr(value, &item)?);
        }
        self.sorted(plan, keys)
    }

    fn level(&self, info: &RelationInfo, scanned: &ScopeTable) -> Result<Level> {
        let Some(view) = info.view.as_ref().filter(|_| info.kind == RelationKind::View) else {
            let scan = scanned.row.as_ref().map(|row| row.reference.clone());
            let columns = info.columns.iter().map(|own| Column::new(scan.clone(), &own.name));
            return Ok(Level { columns: columns.map(Expr::Column).collect(), order: Vec::new() });
        };
        self.in_view(info, view, |query| self.level_of_query(query, scanned))
    }

    fn level_of_query(&self, query: &Query, scanned: &ScopeTable) -> Result<Level> {
        let not_simple = || CompileError::unsupported("locking the rows of this view");
        let select = query.as_select().ok_or_else(not_simple)?;
        let Some(tree::Source { kind: SourceKind::Relation(relation, _), item, .. }) =
            select.from.first().map(|item| &item.first)
        else {
            return Err(not_simple());
        };
        let inner = self.relation(*relation)?;
        let Level { columns, mut order } = self.level(&inner, scanned)?;
        let mut scope = Scope::from(row_table("t", item, &inner));
        for table in &mut scope.tables {
            for (column, value) in table.columns.iter_mut().zip(&columns) {
                column.value.expr = value.clone();
            }
            table.beneath.clone_from(&scanned.beneath);
            table.system.clone_from(&scanned.system);
        }
        let env = Environment::new(&scope, None, None, "SELECT");
        let outputs = self.select_list(&select.outputs, &env)?;
        if !query.order_by.is_empty() {
            order.clear();
            for item in &query.order_by {
                let bound = self.order_item(&item.value, &outputs, &env)?;
                order.push((bound.value(&outputs).clone(), item.clone()));
            }
        }
        let columns = outputs.into_iter().map(|output| {
            let value = output.value;
            // In the form that the type itself says.
            let ty = value.ty;
            Ok(self.cast_to(value, ty)?.expr)
        });
        Ok(Level { columns: columns.collect::<Result<_>>()?, order })
    }
}
