//! Values of enclosing queries, as subqueries name them. No two columns of a statement have one
//! name, so a reference needs no level.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use functions::rewrite::Rewrite;
use functions::typed_expr::TypedExpr;
use logical::nested::references;
use logical::substitution::Substitution;

use crate::context::Compiler;
use crate::context::environment::{Collected, Environment};
use crate::context::scope::{Scope, ScopeColumn};
use crate::error::Result;

/// Qualifier of the columns of [`Collected::exported`].
const EXPORTED: &str = "\u{1}e";

impl Compiler<'_> {
    /// A value that was compiled in `env`, as a subquery there says it.
    pub(crate) fn as_outer(&self, value: TypedExpr, env: &Environment<'_>) -> Result<TypedExpr> {
        let outer = value.expr.clone().rewrite_down(|part| {
            match env.scope.columns().find(|column| column.value.expr == part) {
                Some(column) => Ok(Transformed::new(
                    outer_reference(column, env.scope),
                    true,
                    TreeNodeRecursion::Jump,
                )),
                None => Ok(Transformed::no(part)),
            }
        })?;
        // Other columns than those of FROM stand for aggregates and window functions.
        Ok(match env.collected.filter(|_| outer.data.any_column_refs()) {
            Some(collected) => self.exported(value, collected),
            None => TypedExpr { expr: outer.data, ..value },
        })
    }

    /// A reference to a value that a query has only once its groups or windows are made.
    pub(crate) fn exported(&self, value: TypedExpr, collected: &Collected) -> TypedExpr {
        let mut exported = collected.exported.borrow_mut();
        let at = exported.iter().position(|(_, known)| *known == value.expr).unwrap_or_else(|| {
            exported.push((
                Column::new(Some(EXPORTED), super::plan_name("", &self.unique("e"))),
                value.expr.clone(),
            ));
            exported.len() - 1
        });
        TypedExpr { expr: reference_to(&exported[at].0, value.arrow()), ..value }
    }
}

/// A column of an enclosing query as a subquery refers to it.
pub(crate) fn outer_reference(column: &ScopeColumn, scope: &Scope) -> Expr {
    if let Expr::Column(position) = &column.value.expr {
        return reference_to(position, column.arrow.clone());
    }
    let outer = column.value.expr.clone().rewrite_up(|part| {
        let found = scope
            .tables
            .iter()
            .flat_map(|item| &item.beneath)
            .find(|(position, _)| part.try_as_col() == Some(position));
        Ok(found.map_or(Transformed::no(part), |(position, arrow)| {
            Transformed::yes(reference_to(position, arrow.clone()))
        }))
    });
    outer.map_or_else(|_| column.value.expr.clone(), |outer| outer.data)
}

pub(crate) fn reference_to(column: &Column, arrow: DataType) -> Expr {
    Expr::OuterReferenceColumn(
        Arc::new(Field::new(column.name.clone(), arrow, true)),
        column.clone(),
    )
}

/// The column that an outer reference means.
pub(crate) fn referenced(expr: &Expr) -> Option<&Column> {
    if let Expr::OuterReferenceColumn(_, column) = expr { Some(column) } else { None }
}

/// Whether an expression has an outer reference to a column of a kind, be it in a subquery.
pub(crate) fn refers_to(expr: &Expr, is_it: impl Fn(&Column) -> bool) -> bool {
    references(expr).into_iter().filter_map(referenced).any(is_it)
}

/// A subquery whose outer references point to other columns.
pub(crate) fn with_outer_columns(
    expr: Expr,
    moved: &[(Column, Column)],
) -> datafusion::error::Result<Expr> {
    let value = |leaf: &Expr| {
        let Expr::OuterReferenceColumn(field, column) = leaf else { return None };
        let (_, after) = moved.iter().find(|(before, _)| before == column)?;
        Some(Expr::OuterReferenceColumn(Arc::clone(field), after.clone()))
    };
    Substitution::new(&value).of(expr)
}

/// An expression with `values` in place of the columns `<qualifier>.<i>`, also in its subqueries.
/// The values are made of the columns in `row`.
pub(crate) fn substituted(
    expr: Expr,
    qualifier: &str,
    values: &[TypedExpr],
    row: &[TypedExpr],
) -> Result<Expr> {
    let value_of = |column: &Column| {
        column.relation.as_ref().filter(|relation| relation.table() == qualifier)?;
        values.get(column.name.parse::<usize>().ok()?).map(|value| value.expr.clone())
    };
    let as_outer = |part: Expr| {
        let found = row.iter().find(|column| column.expr == part);
        let outer = found.and_then(|found| Some(reference_to(part.try_as_col()?, found.arrow())));
        Ok(Transformed::yes(outer.unwrap_or(part)))
    };
    let value = |leaf: &Expr| match referenced(leaf) {
        Some(column) => value_of(column)?.rewrite_up(as_outer).ok().map(|outer| outer.data),
        None => value_of(leaf.try_as_col()?),
    };
    Ok(Substitution::new(&value).of(expr)?)
}
