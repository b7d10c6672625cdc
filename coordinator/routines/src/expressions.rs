//! The expressions of a program.
//!
//! Each is bound and compiled when it first runs. A *simple* one calls no user-defined function and
//! has no subquery: it is computed at once, from values that it borrows from the variables.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::DataType;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::BoundStatement;
use datafusion::config::ConfigOptions;
use executor::read_only::check_in_function;
use executor::routine_calls::expression::{Expression, calls_share_snapshot, session_config};
use executor::session::definer::{check_job, is_superuser_job};
use executor::session::job_code::check_condition;
use functions::typed_expr::{DecimalForm, TypedExpr};
use futures::future::BoxFuture;
use plpgsql::tree::{Fragment, Target};
use syntax::ast::{Body, Kind, Literal};
use syntax::statement::Statement;

use crate::conversion::{converted, needs_output};
use crate::evaluate::{in_sql, outcome_of};
use crate::instance::Bound;
use crate::interpreter::Interpreter;
use crate::names::Use;

/// What makes a query of an expression, and its length.
const QUERY: &str = "SELECT ";
const QUERY_WORD: u32 = 7;

/// The target and the text of the assignment that an expression is the right side of, if any.
type Assignment<'a> = Option<(&'a Target, &'a str)>;

/// The expressions that one run has found to be bound for the session as it is.
pub(super) struct CurrentExpressions {
    /// By fragment, with the generation in which that was checked.
    bound: Vec<Option<(u64, Arc<Bound>)>>,
    generation: u64,
    /// The session, for the functions that read it.
    config: OnceLock<Option<Arc<ConfigOptions>>>,
}

impl CurrentExpressions {
    pub(super) fn new(fragments: usize) -> Self {
        Self { bound: vec![None; fragments], generation: 0, config: OnceLock::new() }
    }

    /// Must be called whenever the session's settings, transaction or catalog may change.
    pub(super) fn outdate(&mut self) {
        self.generation += 1;
        self.config.take();
    }

    /// Changes with each call of [`Self::outdate`].
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// How an expression was bound when it last ran.
    pub(super) fn of(&self, fragment: &Fragment) -> &Arc<Bound> {
        &self.bound[fragment.id].as_ref().expect("an expression is bound before it runs").1
    }
}

impl Interpreter<'_> {
    /// The value of an expression, converted to a type.
    pub(super) async fn value(
        &mut self,
        fragment: &Fragment,
        to: SqlType,
    ) -> Result<Datum, Report> {
        match self.simple(fragment, Some(to), None)? {
            Some(value) => Ok(value),
            None => self.complex(fragment, None).await,
        }
    }

    /// Whether a condition holds: NULL does not.
    pub(super) async fn holds(&mut self, condition: &Fragment) -> Result<bool, Report> {
        let to = Some(Scalar::Bool.into());
        let value = match self.simple(condition, to, None)? {
            Some(value) => value,
            None => self.complex(condition, None).await?,
        };
        Ok(matches!(value, Datum::Bool(true)))
    }

    /// The value of an expression with its type.
    pub(super) async fn evaluate(
        &mut self,
        fragment: &Fragment,
        to: Option<SqlType>,
    ) -> Result<(Datum, SqlType), Report> {
        let value = match self.simple(fragment, to, None)? {
            Some(value) => value,
            None => self.complex(fragment, None).await?,
        };
        Ok((value, self.expressions.of(fragment).ty()))
    }

    /// Binds an expression, and computes it if it is simple; if not, [`Self::complex`] does.
    pub(super) fn simple(
        &mut self,
        fragment: &Fragment,
        to: Option<SqlType>,
        assignment: Assignment<'_>,
    ) -> Result<Option<Datum>, Report> {
        let is_current = |(generation, bound): &(u64, Arc<Bound>)| {
            *generation == self.expressions.generation && bound.to == to && self.has_shapes(bound)
        };
        if !self.expressions.bound[fragment.id].as_ref().is_some_and(is_current) {
            self.refresh(fragment, to, assignment)?;
        }
        let bound = self.expressions.of(fragment);
        let simple = bound.expression.as_ref().and_then(Expression::simple);
        let Some((expression, reads_session)) = simple.filter(|_| bound.borrows) else {
            return Ok(None);
        };
        let config = || session_config(self.session, &bound.prepared.view);
        let config =
            if reads_session { self.expressions.config.get_or_init(config).as_ref() } else { None };
        let variable = |at: usize| {
            let used = &bound.uses[at];
            self.slots[used.variable.0].part(used.field)
        };
        expression.evaluate_borrowing(config, &[], variable).map(Some)
    }

    /// Computes an expression that [`Self::simple`] has only bound.
    pub(super) fn complex<'a>(
        &'a mut self,
        fragment: &'a Fragment,
        assignment: Assignment<'a>,
    ) -> BoxFuture<'a, Result<Datum, Report>> {
        self.expressions.outdate();
        Box::pin(async move {
            let bound = Arc::clone(self.expressions.of(fragment));
            let Some(expression) = &bound.expression else {
                let value = Box::pin(self.by_query(&bound, fragment)).await;
                return value.map_err(|error| in_context(error, fragment, assignment));
            };
            let mut values: Vec<Cow<'_, Datum>> = Vec::with_capacity(bound.uses.len());
            for used in &bound.uses {
                let slot = &self.slots[used.variable.0];
                values.push(match used.is_whole_row() {
                    true => Cow::Owned(slot.whole()?),
                    false => Cow::Borrowed(slot.part(used.field)),
                });
            }
            let prepared = &bound.prepared;
            expression
                .compute(self.session, &prepared.view, &prepared.bound.parameters, &values)
                .await
        })
    }

    async fn by_query(&mut self, bound: &Bound, fragment: &Fragment) -> Result<Datum, Report> {
        check_in_function(self.session, &bound.prepared)?;
        let parameters = self.parameters(&bound.uses)?;
        let result = self.session.execute_in_routine(&bound.prepared, parameters).await;
        let outcome = outcome_of(result?)?;
        let returned = |what: &str| format!("query \"{QUERY}{}\" returned {what}", fragment.text);
        let [column] = &*outcome.columns else {
            let message = returned(&format!("{} columns", outcome.columns.len()));
            return Err(Report::new(SqlState::SYNTAX_ERROR, message));
        };
        let mut rows =
            outcome.rows.ok_or_else(|| Report::internal("an expression gave no rows"))?;
        let value = rows.next().await?.and_then(|mut row| row.pop()).unwrap_or(Datum::Null);
        if rows.next().await?.is_some() {
            let message = returned("more than one row");
            return Err(Report::new(SqlState::CARDINALITY_VIOLATION, message));
        }
        self.convert(value, column.ty, bound.ty())
    }

    /// Takes the instance's binding, or binds again if something that it depends on has changed.
    #[inline(never)]
    fn refresh(
        &mut self,
        fragment: &Fragment,
        to: Option<SqlType>,
        assignment: Assignment<'_>,
    ) -> Result<(), Report> {
        self.session.take_over_settings();
        let known = self.instance.bound(fragment.id);
        let bound = match known.filter(|known| known.to == to && self.still_fits(known)) {
            Some(known) => known,
            None => {
                self.expressions.outdate();
                let bound = self.bind(&format!("{QUERY}{}", fragment.text), fragment);
                let bound = bound.map_err(|error| in_context(error, fragment, assignment))?;
                let bound = Arc::new(self.compiled(Bound { to, ..bound }, assignment)?);
                self.instance.keep(fragment.id, &bound);
                bound
            }
        };
        if is_superuser_job(self.session) {
            let (state, query) = (self.session.state(), &bound.prepared.bound);
            check_job(self.session, &query.accesses)?;
            if let Some((trigger, authors)) = &self.instance.written_by {
                check_condition(&state, trigger, authors, query)?;
            }
        }
        self.expressions.bound[fragment.id] = Some((self.expressions.generation, bound));
        Ok(())
    }

    /// The binding with its expression, if the query is nothing else.
    fn compiled(&self, mut bound: Bound, assignment: Assignment<'_>) -> Result<Bound, Report> {
        let prepared = Arc::clone(&bound.prepared);
        let BoundStatement::Query { query, .. } = &prepared.bound.statement else {
            return Ok(bound);
        };
        let row = query.plan.only_row();
        let ([column], Some(&[expr])) = (query.columns.as_slice(), row.as_deref()) else {
            return Ok(bound);
        };
        let needs_snapshot =
            !self.session.is_in_stable_function() && calls_share_snapshot(&prepared.view, [expr]);
        let needs_query =
            self.session.calls.steps.is_empty() && (prepared.denied.is_some() || needs_snapshot);
        if needs_query || !prepared.bound.locking.is_empty() {
            return Ok(bound);
        }
        let settings = self.session.expression_settings();
        // A numeric may travel as a decimal.
        let decimal = match query.plan.schema().field(0).data_type() {
            DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
                Some(DecimalForm { precision: *precision, scale: *scale })
            }
            _ => None,
        };
        let mut value = TypedExpr { decimal, ..TypedExpr::new(expr.clone(), column.ty) };
        if let Some(to) = bound.to {
            if needs_output(column.ty, to, &settings) {
                return Ok(bound);
            }
            // An assigned literal is read as its target's type. That differs from a conversion of
            // its text only for an interval, whose fields give the unit of a bare number.
            if to.scalar == Scalar::Interval
                && assignment.is_some()
                && is_string_literal(&prepared.statement.tree)
            {
                value = TypedExpr::new(expr.clone().unalias(), Scalar::Unknown);
            }
            value = converted(value, to, &settings)?;
        }
        let (appends, suffix) = assignment
            .and_then(|(target, _)| self.suffix(&value.expr, target, &bound.uses))
            .unzip();
        let value = suffix.unwrap_or(value);
        bound.expression =
            Expression::new(&value.expr, value.ty, &prepared.bound.parameters, &settings)?;
        bound.appends = appends.filter(|_| bound.expression.is_some());
        bound.borrows = !bound.uses.iter().any(Use::is_whole_row);
        Ok(bound)
    }
}

/// Whether the query of an expression selects a string of unknown type.
fn is_string_literal(statement: &Statement) -> bool {
    let Statement::Query(query) = statement else { return false };
    let Body::Select(select) = &query.body else { return false };
    let [only] = select.outputs.as_slice() else { return false };
    matches!(only.value.kind, Kind::Literal(Literal::String(_)))
}

/// An error of an expression's query. Its position refers to the reported text, which ends with the
/// expression.
fn in_context(error: Report, fragment: &Fragment, assignment: Assignment<'_>) -> Report {
    let (what, text) = match assignment {
        Some((_, text)) => ("PL/pgSQL assignment", text),
        None => ("SQL expression", fragment.text.as_str()),
    };
    let before = text.strip_suffix(fragment.text.as_str()).unwrap_or_default().chars().count();
    let moved =
        |position: u32| (position + u32::try_from(before).unwrap_or(0)).saturating_sub(QUERY_WORD);
    in_sql(error.with(|error| error.position = error.position.map(moved)), what, text)
}
