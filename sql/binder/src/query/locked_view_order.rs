//! The ORDER BY of a view whose rows are locked. Such a view is bound as a scan of its table, to
//! which the sort is added here.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{self, Query, SortItem, SourceKind};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::scope::{ScopeTable, rename_scope, row_scope};
use crate::error::{BindError, Result};
use crate::query::sorted;
use crate::schema::{RelationInfo, RelationKind};

/// A relation's columns and order, over the scan of the table.
struct Level {
    columns: Vec<Expr>,
    order: Vec<(TypedExpr, SortItem)>,
}

impl Binder<'_> {
    /// The rows of a simple view in its order, or else in that of the nearest sorted view beneath.
    pub(super) fn in_view_order(
        &self,
        mut plan: LogicalPlan,
        view: &RelationInfo,
        scanned: &ScopeTable,
    ) -> Result<LogicalPlan> {
        let mut keys = Vec::new();
        for (mut value, item) in self.level(view, scanned)?.order {
            if !matches!(value.expr, Expr::Column(_)) {
                (plan, value) = self.extend(plan, resolve::settle_unknown(&self.cx(), value)?)?;
            }
            keys.push(self.sort_expr(value, &item)?);
        }
        Ok(sorted(plan, keys))
    }

    fn level(&self, info: &RelationInfo, scanned: &ScopeTable) -> Result<Level> {
        let Some(view) = info.view.as_ref().filter(|_| info.kind == RelationKind::View) else {
            let scan = scanned.row.as_ref().map(|row| row.reference.clone());
            let columns = info.columns.iter().map(|own| Column::new(scan.clone(), &own.name));
            return Ok(Level { columns: columns.map(Expr::Column).collect(), order: Vec::new() });
        };
        let query = syntax::parse::parse_query(&view.query)?;
        self.views.borrow_mut().push(Arc::clone(view));
        self.owners.borrow_mut().push(info.oid);
        let level = self.in_definition(|| self.level_of_query(&query, scanned));
        self.views.borrow_mut().pop();
        self.owners.borrow_mut().pop();
        level
    }

    fn level_of_query(&self, query: &Query, scanned: &ScopeTable) -> Result<Level> {
        let not_simple = || BindError::unsupported("locking the rows of this view");
        let select = query.as_select().ok_or_else(not_simple)?;
        let Some(ast::Source { kind: SourceKind::Relation(relation, _), alias, .. }) =
            select.from.first().map(|item| &item.first)
        else {
            return Err(not_simple());
        };
        let (name, inner) = (&relation.name, self.relation(relation)?);
        let Level { columns, mut order } = self.level(&inner, scanned)?;
        let mut scope = row_scope("t", &inner.name, &inner);
        for table in &mut scope.tables {
            for (column, value) in table.columns.iter_mut().zip(&columns) {
                column.value.expr = value.clone();
            }
            table.beneath.clone_from(&scanned.beneath);
            table.system.clone_from(&scanned.system);
            self.named_as_in_view(name, &inner, table)?;
            if let Some(alias) = alias {
                (table.name, table.schema) = (alias.name.name.clone(), None);
                rename_scope(table, alias)?;
            }
        }
        let env = Environment::new(&scope, None, None, "SELECT");
        let outputs = self.select_list(&select.outputs, &env)?;
        if !query.order_by.is_empty() {
            order.clear();
            for item in &query.order_by {
                let bound = self.order_item(&item.value, "ORDER BY", &outputs, &env)?;
                order.push((bound.value(&outputs).clone(), item.clone()));
            }
        }
        let columns = outputs.into_iter().map(|output| {
            let value = resolve::settle_unknown(&self.cx(), output.value)?;
            // In the form that the type itself says.
            let ty = value.ty;
            Ok(self.cast_to(value, ty)?.expr)
        });
        Ok(Level { columns: columns.collect::<Result<_>>()?, order })
    }
}
