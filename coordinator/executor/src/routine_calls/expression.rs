//! The expressions of PL/pgSQL and of triggers, without a plan. One that calls user-defined
//! functions is computed a piece at a time.

use std::borrow::Cow;
use std::sync::Arc;

use batch::row_expression::{RowExpression, execution_props, is_volatile};
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, TableReference};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::context::{CatalogLookup, SessionSettings};
use functions::domains::checks_by_routines;
use functions::evaluation::live_settings;
use functions::rewrite::Rewrite;
use functions::routines::{Invocation, as_call, has_call};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use schema::schema_view::SchemaView;

use crate::session::SessionState;

/// The qualifier of what is computed before.
const INPUTS: &str = "c";

/// How many conditions one statement keeps compiled.
const CONDITIONS_MAX: usize = 64;

/// The expressions that a prepared statement has compiled at their first use.
#[derive(Default)]
pub(crate) struct CompiledExpressions {
    conditions: Mutex<Vec<CompiledCondition>>,
}

/// A condition, the types of its row, and its compiled form.
type CompiledCondition = (Expr, Vec<SqlType>, Arc<RowExpression>);

impl CompiledExpressions {
    /// A condition on the row `t`, which must be evaluated with the [`session_config`].
    pub(crate) fn condition(
        &self,
        session: &SessionState,
        view: &SchemaView,
        expr: &Expr,
        types: &[SqlType],
    ) -> Result<Arc<RowExpression>, Report> {
        if let Some((.., compiled)) =
            self.conditions.lock().iter().find(|(known, row, _)| known == expr && row == types)
        {
            return Ok(Arc::clone(compiled));
        }
        let (rows, ty, settings) =
            ([("t", types)], Scalar::Bool.into(), session.expression_settings());
        let compiled = RowExpression::compile(expr, &rows, &[], ty, &settings);
        let Some(compiled) = compiled.ok().filter(RowExpression::takes_session).map(Arc::new)
        else {
            let lookup = session.catalog_lookup(view);
            return RowExpression::compile_here(expr, &rows, &[], ty, &settings, lookup)
                .map(Arc::new);
        };
        let mut conditions = self.conditions.lock();
        if conditions.len() < CONDITIONS_MAX {
            conditions.push((expr.clone(), types.to_vec(), Arc::clone(&compiled)));
        }
        Ok(compiled)
    }
}

/// The session's clock, settings and catalog as they are now, for an expression that was compiled
/// earlier.
pub fn session_config(session: &SessionState, view: &SchemaView) -> Option<Arc<ConfigOptions>> {
    execution_props(&session.expression_settings(), Some(session.catalog_lookup(view)))
        .config_options
}

/// Whether the calls in these expressions must share a snapshot: there are several, and one is of
/// a STABLE function. [`Expression::compute`] holds none, so each call would take its own.
pub fn calls_share_snapshot<'a>(
    view: &SchemaView,
    exprs: impl IntoIterator<Item = &'a Expr>,
) -> bool {
    let (mut count, mut has_stable) = (0_usize, false);
    let mut note = |part: &Expr| {
        if let Some(call) = as_call(part) {
            let routine = view.state().routine(call.invocation.oid);
            has_stable |= routine.is_some_and(|it| it.volatility == Volatility::Stable);
            count += 1;
        }
        has_stable && count > 1
    };
    exprs.into_iter().any(|expr| expr.exists(|part| Ok(note(part))).unwrap_or(true))
}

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
    /// `None`: it must be compiled again each time, because it cannot be given the session.
    ready: Option<RowExpression>,
    reads_session: bool,
    changes_settings: bool,
}

impl Plain {
    fn new(
        expr: Expr,
        ty: SqlType,
        inputs: Vec<SqlType>,
        parameters: &[SqlType],
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        let reads_session = is_volatile(&expr)?;
        let compiled =
            RowExpression::compile(&expr, &[(INPUTS, &inputs)], parameters, ty, settings);
        let ready = match reads_session {
            true => compiled.ok().filter(RowExpression::takes_session),
            false => Some(compiled?),
        };
        let changes_settings = live_settings::affected_by(&expr).is_some();
        Ok(Self { expr, ty, inputs, ready, reads_session, changes_settings })
    }

    fn compute(
        &self,
        session: &SessionState,
        view: &SchemaView,
        types: &[SqlType],
        parameters: &[Cow<'_, Datum>],
        inputs: &[Datum],
    ) -> Result<Datum, Report> {
        if let Some(ready) = &self.ready {
            let config = self.reads_session.then(|| session_config(session, view)).flatten();
            return ready.evaluate_borrowing(config.as_ref(), inputs, |at| &*parameters[at]);
        }
        let lookup: Arc<dyn CatalogLookup> = session.catalog_lookup(view);
        let settings = session.expression_settings();
        let rows: [(&str, &[SqlType]); 1] = [(INPUTS, &self.inputs)];
        RowExpression::compile_here(&self.expr, &rows, types, self.ty, &settings, lookup)?
            .evaluate_borrowing(None, inputs, |at| &*parameters[at])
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
        let replaced = expr.clone().rewrite_down(|part| {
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
        let replaced = replaced.map_err(|error| batch::errors::report(&error))?.data;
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

    /// Its compiled form if it neither waits nor changes the session, and whether that needs the
    /// [`session_config`].
    #[inline]
    pub fn simple(&self) -> Option<(&RowExpression, bool)> {
        let Self::Plain(plain @ Plain { changes_settings: false, .. }) = self else { return None };
        Some((plain.ready.as_ref()?, plain.reads_session))
    }

    /// The value for these parameters.
    pub async fn compute(
        &self,
        session: &mut SessionState,
        view: &SchemaView,
        types: &[SqlType],
        parameters: &[Cow<'_, Datum>],
    ) -> Result<Datum, Report> {
        match self {
            Self::Plain(plain) => plain.compute(session, view, types, parameters, &[]),
            _ => self.boxed(session, view, types, parameters).await,
        }
    }

    fn boxed<'a>(
        &'a self,
        session: &'a mut SessionState,
        view: &'a SchemaView,
        types: &'a [SqlType],
        parameters: &'a [Cow<'a, Datum>],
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
