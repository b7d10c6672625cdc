//! CASE expressions.

use common::datum::Datum;
use datafusion::logical_expr::{Case, Expr};
use functions::collation::common_collation;
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::error::Result;
use crate::expr::sets_not_allowed;

impl Compiler<'_> {
    pub(super) fn case(&self, tree: &tree::Case, env: &Environment<'_>) -> Result<TypedExpr> {
        let (cx, otherwise) = (self.cx(), tree.otherwise.as_ref());
        let mut compared = self.all(tree.operand.iter().map(|(operand, _)| operand), env)?;
        let (mut whens, mut results) = (Vec::new(), Vec::new());
        for (at, (when, then)) in tree.conditions.iter().zip(&tree.results).enumerate() {
            let value = self.expression(when, env)?;
            whens.push(match &tree.operand {
                Some((_, operators)) => {
                    compared.push(value.clone());
                    self.operator(&operators[at], vec![compared[0].clone(), value])?.expr
                }
                None => value.expr,
            });
            results.push(self.expression(then, env)?);
        }
        results.extend(self.all(otherwise, env)?);
        let mut parts = whens.iter().chain(results.iter().map(|result| &result.expr));
        if parts.any(crate::context::placeholders::has_set) {
            return Err(sets_not_allowed("CASE"));
        }
        // PostgreSQL looks at ELSE first when it chooses the type.
        results.rotate_right(usize::from(otherwise.is_some()));
        let ty = resolve::common_type(&cx, &results, "CASE")?;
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
        if compared.first().is_some_and(|value| value.expr.is_volatile()) {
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
                ty: if tree.otherwise.is_some() { ty } else { ty.without_typmod() },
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
