//! CASE expressions.

use common::datum::Datum;
use datafusion::logical_expr::{Case, Expr};
use functions::collation::common_collation;
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{self, Expr as Tree};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::Result;
use crate::expr::positions::at_beginning;
use crate::expr::sets_not_allowed;

impl Binder<'_> {
    pub(super) fn case(&self, tree: &ast::Case, env: &Environment<'_>) -> Result<TypedExpr> {
        let (cx, conditions, otherwise) = (self.cx(), &tree.branches, tree.otherwise.as_ref());
        let operand = tree.operand.as_ref().map(|tree| self.expression(tree, env)).transpose()?;
        let operand = operand.map(|value| resolve::settle_unknown(&cx, value)).transpose()?;
        let mut compared: Vec<TypedExpr> = operand.iter().cloned().collect();
        let mut whens = Vec::with_capacity(conditions.len());
        let mut results = Vec::with_capacity(conditions.len() + 1);
        for (when, then) in conditions {
            whens.push(match &operand {
                Some(operand) => {
                    let value = self.expression(when, env)?;
                    compared.push(value.clone());
                    let equal = self.operator("=", operand.clone(), value);
                    equal.map_err(|error| at_beginning(when, error))?.expr
                }
                None => self.condition(when, env, "CASE/WHEN")?,
            });
            results.push(self.expression(then, env)?);
        }
        if let Some(otherwise) = otherwise {
            results.push(self.expression(otherwise, env)?);
        }
        let mut parts = whens.iter().chain(results.iter().map(|result| &result.expr));
        if parts.any(crate::context::placeholders::has_set) {
            return Err(sets_not_allowed("CASE"));
        }
        // PostgreSQL looks at ELSE first when it chooses the type.
        let mut trees: Vec<&Tree> =
            conditions.iter().map(|(_, then)| then).chain(otherwise).collect();
        let what = if otherwise.is_some() { resolve::CASE_WITH_ELSE } else { "CASE" };
        if otherwise.is_some() {
            results.rotate_right(1);
            trees.rotate_right(1);
        }
        let ty = self.common_type(&trees, &results, what)?;
        // The NULL that stands for ELSE is of no domain.
        let ty = if otherwise.is_none() && (!ty.is_array || ty.is_domain_over_arrays()) {
            ty.without_alias()
        } else {
            ty
        };
        let mut cast = Vec::with_capacity(results.len());
        for result in results {
            cast.push(resolve::cast(&cx, result, ty, CastContext::Implicit)?);
        }
        let otherwise = otherwise.map(|_| cast.remove(0));
        let collation = common_collation(cast.iter().chain(&otherwise))?;
        // What answers something else each time is computed once, and looked up among the values.
        let mut once = functions::effects::case_operand(&whens);
        if operand.is_some_and(|value| value.expr.is_volatile()) {
            whens = self.case_keys(compared)?;
            once = Some(Box::new(whens.remove(0)));
        }
        let model = cast.first().cloned();
        let when_then_expr =
            whens.into_iter().zip(cast).map(|(w, r)| (Box::new(w), Box::new(r.expr))).collect();
        let otherwise = match otherwise {
            Some(otherwise) => otherwise.expr,
            None => resolve::literal(&Datum::Null, ty).expr,
        };
        let expr =
            Expr::Case(Case { expr: once, when_then_expr, else_expr: Some(Box::new(otherwise)) });
        Ok(match model {
            Some(model) => TypedExpr {
                expr,
                ty: if trees.len() > conditions.len() { ty } else { ty.without_typmod() },
                collation,
                ..model
            },
            None => TypedExpr::new(expr, ty),
        })
    }

    /// The comparison keys of a CASE's operand and WHEN values, after conversion to one type.
    fn case_keys(&self, compared: Vec<TypedExpr>) -> Result<Vec<Expr>> {
        let cx = self.cx();
        let values = resolve::unify(&cx, compared, "CASE")?.0;
        values.into_iter().map(|value| Ok(resolve::group_key_expr(&cx, value)?.expr)).collect()
    }
}
