//! Expressions with calls of user-defined functions in them, computed a piece at a time: a kernel
//! could only wait for a function, and keep its thread.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use functions::context::{CatalogLookup, SessionSettings};
use functions::domains::checks_by_routines;
use functions::routines::{Invocation, as_call, has_call};
use futures::future::BoxFuture;
use query::row_expression::{RowExpression, is_volatile};
use schema::schema_view::SchemaView;

use crate::prepared::Prepared;
use crate::session::SessionState;

/// The qualifier of what is computed before.
const INPUTS: &str = "c";

/// An expression over parameters.
pub enum Expression {
    Plain(Plain),
    Call {
        invocation: Invocation,
        is_strict: bool,
        args: Vec<Expression>,
    },
    /// The first branch whose condition holds.
    Case {
        branches: Vec<(Expression, Expression)>,
        otherwise: Option<Box<Expression>>,
    },
    Logic {
        is_and: bool,
        sides: Box<(Expression, Expression)>,
    },
    /// An expression over the values of others.
    Over {
        inputs: Vec<Expression>,
        plain: Plain,
    },
}

/// What a kernel computes at once.
pub struct Plain {
    expr: Expr,
    ty: SqlType,
    inputs: Vec<SqlType>,
    /// `None`: it must be compiled again each time, because it reads the clock or the catalog.
    ready: Option<RowExpression>,
}

impl Plain {
    fn new(
        expr: Expr,
        ty: SqlType,
        inputs: Vec<SqlType>,
        parameters: &[SqlType],
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        let ready = match is_volatile(&expr)? {
            true => None,
            false => {
                Some(RowExpression::compile(&expr, &[(INPUTS, &inputs)], parameters, ty, settings)?)
            }
        };
        Ok(Self { expr, ty, inputs, ready })
    }

    fn compute(
        &self,
        session: &SessionState,
        view: &SchemaView,
        types: &[SqlType],
        parameters: &[Datum],
        inputs: &[Datum],
    ) -> Result<Datum, Report> {
        if let Some(ready) = &self.ready {
            return ready.evaluate(&[inputs], parameters);
        }
        let lookup: Arc<dyn CatalogLookup> = session.catalog_lookup(view);
        let settings = session.expression_settings();
        let rows: [(&str, &[SqlType]); 1] = [(INPUTS, &self.inputs)];
        RowExpression::compile_here(&self.expr, &rows, types, self.ty, &settings, lookup)?
            .evaluate(&[inputs], parameters)
    }
}

impl Expression {
    /// Takes an expression apart; `None` when it has calls where only a plan can make them.
    pub fn new(
        expr: &Expr,
        ty: SqlType,
        parameters: &[SqlType],
        settings: &SessionSettings,
    ) -> Result<Option<Self>, Report> {
        let part = |expr: &Expr, ty: SqlType| Self::new(expr, ty, parameters, settings);
        if functions::effects::has_subquery(expr)
            || functions::effects::waits(expr)
            || checks_by_routines(expr)
        {
            return Ok(None);
        }
        if !has_call(expr) {
            return Plain::new(expr.clone(), ty, Vec::new(), parameters, settings)
                .map(|plain| Some(Self::Plain(plain)));
        }
        if let Some(call) = as_call(expr) {
            if call.returns_set {
                return Ok(None);
            }
            let args = call
                .args
                .iter()
                .zip(&call.invocation.types)
                .map(|(arg, ty)| part(arg, *ty))
                .collect::<Result<Option<Vec<_>>, Report>>()?;
            return Ok(args.map(|args| Self::Call {
                invocation: call.invocation,
                is_strict: call.is_strict,
                args,
            }));
        }
        match expr {
            Expr::Alias(alias) => part(&alias.expr, ty),
            Expr::Case(case) if case.expr.is_none() => {
                let mut branches = Vec::with_capacity(case.when_then_expr.len());
                for (when, then) in &case.when_then_expr {
                    let (Some(when), Some(then)) =
                        (part(when, Scalar::Bool.into())?, part(then, ty)?)
                    else {
                        return Ok(None);
                    };
                    branches.push((when, then));
                }
                let otherwise = match &case.else_expr {
                    None => None,
                    Some(otherwise) => match part(otherwise, ty)? {
                        Some(otherwise) => Some(Box::new(otherwise)),
                        None => return Ok(None),
                    },
                };
                Ok(Some(Self::Case { branches, otherwise }))
            }
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                let sides = part(left, ty)?.zip(part(right, ty)?);
                Ok(sides.map(|sides| Self::Logic {
                    is_and: *op == Operator::And,
                    sides: Box::new(sides),
                }))
            }
            _ => Self::over_calls(expr, ty, parameters, settings),
        }
    }

    /// An expression that needs all of its calls.
    fn over_calls(
        expr: &Expr,
        ty: SqlType,
        parameters: &[SqlType],
        settings: &SessionSettings,
    ) -> Result<Option<Self>, Report> {
        let (mut calls, mut types, mut is_conditional) = (Vec::new(), Vec::new(), false);
        let replaced = expr.clone().transform_down(|part| {
            if let Some(call) = as_call(&part) {
                types.push(call.invocation.result);
                is_conditional |= call.returns_set;
                let column =
                    Column::new(Some(TableReference::bare(INPUTS)), calls.len().to_string());
                calls.push(part);
                return Ok(Transformed::new(Expr::Column(column), true, TreeNodeRecursion::Jump));
            }
            let chooses = match &part {
                Expr::Case(_)
                | Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. }) => true,
                Expr::ScalarFunction(call) => call.func.name().starts_with("coalesce"),
                _ => false,
            };
            is_conditional |= chooses && has_call(&part);
            Ok(Transformed::no(part))
        });
        let replaced = replaced.map_err(|error| query::errors::report(&error))?.data;
        if is_conditional {
            return Ok(None);
        }
        let inputs =
            calls.iter().zip(&types).map(|(call, ty)| Self::new(call, *ty, parameters, settings));
        let Some(inputs) = inputs.collect::<Result<Option<Vec<_>>, Report>>()? else {
            return Ok(None);
        };
        Ok(Some(Self::Over {
            inputs,
            plain: Plain::new(replaced, ty, types, parameters, settings)?,
        }))
    }

    /// The value for these parameters.
    pub fn compute<'a>(
        &'a self,
        session: &'a mut SessionState,
        view: &'a SchemaView,
        types: &'a [SqlType],
        parameters: &'a [Datum],
    ) -> BoxFuture<'a, Result<Datum, Report>> {
        Box::pin(async move {
            match self {
                Self::Plain(plain) => plain.compute(session, view, types, parameters, &[]),
                Self::Call { invocation, is_strict, args } => {
                    let mut values = Vec::with_capacity(args.len());
                    for arg in args {
                        values.push(arg.compute(session, view, types, parameters).await?);
                    }
                    if *is_strict && values.iter().any(Datum::is_null) {
                        return Ok(Datum::Null);
                    }
                    super::call(session, invocation, values).await
                }
                Self::Case { branches, otherwise } => {
                    for (when, then) in branches {
                        if when.compute(session, view, types, parameters).await?
                            == Datum::Bool(true)
                        {
                            return then.compute(session, view, types, parameters).await;
                        }
                    }
                    match otherwise {
                        Some(otherwise) => {
                            otherwise.compute(session, view, types, parameters).await
                        }
                        None => Ok(Datum::Null),
                    }
                }
                Self::Logic { is_and, sides } => {
                    let left = sides.0.compute(session, view, types, parameters).await?;
                    if left == Datum::Bool(!is_and) {
                        return Ok(left);
                    }
                    let right = sides.1.compute(session, view, types, parameters).await?;
                    Ok(if right == Datum::Bool(!is_and) || left == Datum::Bool(*is_and) {
                        right
                    } else {
                        left
                    })
                }
                Self::Over { inputs, plain } => {
                    let mut values = Vec::with_capacity(inputs.len());
                    for input in inputs {
                        values.push(input.compute(session, view, types, parameters).await?);
                    }
                    plain.compute(session, view, types, parameters, &values)
                }
            }
        })
    }
}

/// The expressions of a query that is nothing but one row of them.
pub fn only_row(plan: &LogicalPlan) -> Option<&[Expr]> {
    let LogicalPlan::Projection(projection) = plan else { return None };
    let LogicalPlan::EmptyRelation(input) = &*projection.input else { return None };
    input.produce_one_row.then_some(projection.expr.as_slice())
}

/// The row of such a query when it calls functions; `None` when it takes a plan.
pub async fn row(
    session: &mut SessionState,
    prepared: &Prepared,
    query: &binder::bound::BoundQuery,
    parameters: &[Datum],
) -> Result<Option<Vec<Datum>>, Report> {
    let Some(expressions) = only_row(&query.plan) else { return Ok(None) };
    let (types, settings) = (&prepared.bound.parameters, session.expression_settings());
    let parts = expressions
        .iter()
        .zip(&query.columns)
        .map(|(expr, column)| Expression::new(expr, column.ty, types, &settings));
    let Some(parts) = parts.collect::<Result<Option<Vec<_>>, Report>>()? else { return Ok(None) };
    let mut row = Vec::with_capacity(parts.len());
    for part in &parts {
        row.push(part.compute(session, &prepared.view, types, parameters).await?);
    }
    Ok(Some(row))
}
