//! Values of enclosing queries, as subqueries name them.
//!
//! No two columns of a statement have one name, so a plan itself shows what it takes from outside:
//! the outer references to columns that it does not make.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Spans};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};
use functions::effects::{has_part, plan_has_part, subquery_of};
use functions::typed_expr::TypedExpr;

use crate::context::Compiler;
use crate::context::environment::{Collected, Environment};
use crate::context::scope::{Scope, ScopeColumn};
use crate::error::Result;

/// Qualifier of the columns of [`Collected::exported`].
const EXPORTED: &str = "\u{1}e";

impl Compiler<'_> {
    /// A value that was compiled in `env`, as a subquery there says it.
    pub(crate) fn as_outer(&self, value: TypedExpr, env: &Environment<'_>) -> Result<TypedExpr> {
        let outer = value.expr.clone().transform_down(|part| {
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
    let outer = column.value.expr.clone().transform_up(|part| {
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

fn reference_to(column: &Column, arrow: DataType) -> Expr {
    Expr::OuterReferenceColumn(
        Arc::new(Field::new(column.name.clone(), arrow, true)),
        column.clone(),
    )
}

/// A plan with what it takes from outside.
pub(crate) fn as_subquery(plan: LogicalPlan) -> Subquery {
    Subquery {
        outer_ref_columns: references_of(&plan),
        subquery: Arc::new(plan),
        spans: Spans::default(),
    }
}

/// Whether a plan names columns of a query around it.
pub(crate) fn is_correlated(plan: &LogicalPlan) -> bool {
    !references_of(plan).is_empty()
}

/// The references to those.
pub(crate) fn references_of(plan: &LogicalPlan) -> Vec<Expr> {
    let mut references = Vec::new();
    plan_has_part(plan, |part| {
        if referenced(part).is_some() && !references.contains(part) {
            references.push(part.clone());
        }
        false
    });
    _ = plan.apply_with_subqueries(|node| {
        references.retain(|reference| {
            !referenced(reference).is_some_and(|column| node.schema().has_column(column))
        });
        Ok(if references.is_empty() {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    });
    references
}

/// The column that an outer reference means.
pub(crate) fn referenced(expr: &Expr) -> Option<&Column> {
    if let Expr::OuterReferenceColumn(_, column) = expr { Some(column) } else { None }
}

/// Whether an expression has an outer reference to a column of a kind, be it in a subquery.
pub(crate) fn refers_to(expr: &Expr, is_it: impl Fn(&Column) -> bool) -> bool {
    has_part(expr, |part| {
        let of_subquery =
            subquery_of(part).into_iter().flat_map(|subquery| &subquery.outer_ref_columns);
        of_subquery.chain([part]).filter_map(referenced).any(&is_it)
    })
}

/// A subquery whose outer references point to other columns.
pub(crate) fn with_outer_columns(
    expr: Expr,
    moved: &[(Column, Column)],
) -> datafusion::error::Result<Expr> {
    with_outer_values(expr, &|field, column| {
        let (_, after) = moved.iter().find(|(before, _)| before == column)?;
        Some(Expr::OuterReferenceColumn(Arc::clone(field), after.clone()))
    })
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
    let outer_value_of = |_: &Arc<Field>, column: &Column| {
        value_of(column)?.transform_up(as_outer).ok().map(|outer| outer.data)
    };
    let done = expr.transform_up(|part| match part.try_as_col().and_then(value_of) {
        Some(value) => Ok(Transformed::yes(value)),
        None => with_outer_values(part, &outer_value_of).map(Transformed::yes),
    })?;
    Ok(done.data)
}

/// An outer reference or a subquery, with what `replace` gives in place of outer references.
fn with_outer_values(
    expr: Expr,
    replace: &impl Fn(&Arc<Field>, &Column) -> Option<Expr>,
) -> datafusion::error::Result<Expr> {
    let inside = |subquery: &mut Subquery| {
        let plan = LogicalPlan::clone(&subquery.subquery).transform_up(|node| {
            if let LogicalPlan::Subquery(lateral) = node {
                return Ok(Transformed::yes(LogicalPlan::Subquery(as_subquery(
                    Arc::unwrap_or_clone(lateral.subquery),
                ))));
            }
            let names = NamePreserver::new(&node);
            node.map_expressions(|expr| {
                let name = names.save(&expr);
                Ok(expr
                    .transform_up(|part| with_outer_values(part, replace).map(Transformed::yes))?
                    .update_data(|expr| name.restore(expr)))
            })
        });
        plan.map(|plan| *subquery = as_subquery(plan.data))
    };
    let mut expr = expr;
    match &mut expr {
        Expr::OuterReferenceColumn(field, column) => {
            if let Some(value) = replace(field, column) {
                return Ok(value);
            }
        }
        Expr::ScalarSubquery(subquery) => inside(subquery)?,
        Expr::Exists(exists) => inside(&mut exists.subquery)?,
        Expr::InSubquery(within) => inside(&mut within.subquery)?,
        _ => {}
    }
    Ok(expr)
}
