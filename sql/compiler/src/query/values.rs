//! VALUES lists.

use datafusion::logical_expr::Expr;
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
use crate::query::from_clause;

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
        let columns = from_clause::scope_columns(&relation);
        let scope = ScopeTable::of(item, columns).into();
        let mut keys = Vec::new();
        for item in order {
            let value = self.expression(
                &item.value,
                &Environment::new(&scope, env.outer, env.ctes, "ORDER BY"),
            )?;
            keys.push(self.sort_expr(value, item)?);
        }
        Ok(Relation { plan: self.sorted(relation.plan, keys)?, ..relation })
    }
}
