//! VALUES lists.

use std::sync::Arc;

use common::types::SqlType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, LogicalPlan, Values};
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Expr as Tree, Item, SortItem};

use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{Scope, ScopeTable};
use crate::error::Result;
use crate::query::{distinct, from_clause, sorted};

impl Compiler<'_> {
    /// VALUES as a query of its own.
    pub(crate) fn values(
        &self,
        values: &[Vec<Tree>],
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        let scope = Scope::default();
        let env = Environment::new(&scope, outer, ctes, "VALUES");
        let mut rows = Vec::with_capacity(values.len());
        for row in values {
            rows.push(self.all(row, &env)?);
        }
        let width = rows.first().map_or(0, Vec::len);

        let cx = self.cx();
        let (mut types, mut collations) = (Vec::with_capacity(width), Vec::with_capacity(width));
        for at in 0..width {
            let column: Vec<TypedExpr> = rows.iter().map(|row| row[at].clone()).collect();

            collations.push(functions::collation::common_collation(&column)?);
            types.push(resolve::common_type(&cx, &column, "VALUES")?);
        }
        let mut exprs = Vec::with_capacity(rows.len());
        for row in rows {
            let cast = row
                .into_iter()
                .zip(&types)
                .map(|(value, ty)| Ok(resolve::cast(&cx, value, *ty, CastContext::Implicit)?.expr));
            exprs.push(cast.collect::<Result<Vec<Expr>>>()?);
        }
        let plan = self.rows_plan(exprs, &types)?;
        let named = types.iter().enumerate().map(|(at, ty)| Output {
            name: format!("column{}", at + 1),
            value: TypedExpr::new(Expr::Literal(datafusion::common::ScalarValue::Null, None), *ty)
                .collated(collations[at]),
            origin: None,
        });
        self.renamed(plan, named.collect())
    }

    /// Rows of expressions without columns, all cast to `types` already.
    pub(crate) fn rows_plan(&self, rows: Vec<Vec<Expr>>, types: &[SqlType]) -> Result<LogicalPlan> {
        let outputs = |row: Vec<Expr>| -> Vec<Output> {
            let values = row.into_iter().zip(types);
            values
                .map(|(expr, ty)| Output {
                    name: String::new(),
                    value: TypedExpr::new(expr, *ty),
                    origin: None,
                })
                .collect()
        };
        let is_plain = |row: &Vec<Expr>| {
            !row.iter().any(|e| crate::context::needs_plan(e) || e.contains_outer())
        };
        if rows.len() > 1 && rows.iter().all(is_plain) {
            // The names that the node has when it is built again, for its parameters' values.
            let fields = types.iter().enumerate();
            let fields = fields.map(|(at, ty)| {
                (
                    None,
                    Arc::new(arrow::datatypes::Field::new(
                        format!("column{}", at + 1),
                        ty.arrow(),
                        true,
                    )),
                )
            });
            let schema =
                DFSchema::new_with_metadata(fields.collect(), std::collections::HashMap::new())?;
            return Ok(LogicalPlan::Values(Values { schema: Arc::new(schema), values: rows }));
        }
        let mut plans = Vec::with_capacity(rows.len());
        for row in rows {
            plans.push(self.project(crate::context::relation::one_row(), outputs(row))?.plan);
        }
        let mut plans = plans.into_iter();
        let first = plans.next().unwrap_or_else(crate::context::relation::one_row);
        if plans.len() == 0 { Ok(first) } else { distinct::union(first, plans, true) }
    }

    /// ORDER BY after VALUES: any expressions over its columns.
    pub(super) fn order_values(
        &self,
        relation: Relation,
        item: &Item,
        order: &[SortItem],
        env: &Environment<'_>,
    ) -> Result<Relation> {
        if order.is_empty() {
            return Ok(relation);
        }
        let columns = from_clause::scope_columns(&relation)?;
        let scope = ScopeTable::of(item, columns).into();
        let mut keys = Vec::new();
        for item in order {
            let value = self.expression(
                &item.value,
                &Environment::new(&scope, env.outer, env.ctes, "ORDER BY"),
            )?;
            keys.push(self.sort_expr(value, item)?);
        }
        Ok(Relation { plan: sorted(relation.plan, keys), ..relation })
    }
}
