//! RETURNING: expressions over the rows that a change wrote.

use std::sync::Arc;

use batch::memory::batch_bytes;
use batch::row_expression::RowExpression;
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use compiler::bound::BoundReturning;
use datafusion::logical_expr::Expr;
use functions::context::{CatalogLookup, SessionSettings};
use functions::routines::as_call;
use functions::sizes::row_bytes;
use logical::LogicalQuery;
use schema::schema_view::SchemaView;

use crate::read::local_rows::PlanInputs;
use crate::result::Rows;
use crate::result::buffer::RowBuffer;
use crate::session::SessionState;
use crate::volatility::is_immutable;

/// A RETURNING list, ready to run.
pub(crate) struct Returning {
    how: Evaluation,
    /// The types of all [`BoundReturning::inputs`].
    inputs: Vec<SqlType>,
    outputs: Vec<SqlType>,
    /// See [`BoundReturning::has_versions`].
    has_versions: bool,
    /// Whether it calls a volatile user-defined function, which runs before the next row is
    /// written.
    is_paced: bool,
}

enum Evaluation {
    /// Row by row.
    Rows(Vec<RowExpression>),
    /// Over many rows at once: there are subqueries in it.
    Plan(LogicalQuery),
}

impl Returning {
    /// Compiles it for one execution, in which it may ask the catalog: `currval('s')`,
    /// `tableoid::regclass::text`.
    pub(crate) fn compile_here(
        bound: &BoundReturning,
        visible: &[SqlType],
        parameters: &[SqlType],
        session: &SessionState,
        view: &SchemaView,
    ) -> Result<Self, Report> {
        let asks = bound.plan.is_none() && !bound.expressions.iter().all(is_immutable);
        let lookup = asks.then(|| session.catalog_lookup(view));
        let is_volatile = |part: &Expr| {
            let routine = as_call(part).and_then(|call| view.state().routine(call.invocation.oid));
            routine.is_some_and(|routine| routine.volatility == Volatility::Volatile)
        };
        let is_paced = bound.plan.as_ref().is_some_and(|plan| plan.query().has_part(is_volatile));
        Self::compile(bound, visible, parameters, &session.expression_settings(), lookup)
            .map(|compiled| Self { is_paced, ..compiled })
    }

    /// Compiles it over visible columns `t.<i>` and, for UPDATE … FROM and DELETE … USING,
    /// `from.<i>`.
    pub(crate) fn compile(
        bound: &BoundReturning,
        visible: &[SqlType],
        parameters: &[SqlType],
        settings: &SessionSettings,
        lookup: Option<Arc<dyn CatalogLookup>>,
    ) -> Result<Self, Report> {
        let (rows, has_versions) = (bound.inputs(visible), bound.has_versions);
        let inputs = rows.iter().flat_map(|(_, types)| *types).copied().collect();
        let outputs = bound.columns.iter().map(|column| column.ty).collect();
        if let Some(plan) = &bound.plan {
            let how = Evaluation::Plan(plan.clone());
            return Ok(Self { how, inputs, outputs, has_versions, is_paced: false });
        }

        let compiled =
            bound.expressions.iter().zip(&bound.columns).map(|(expr, column)| match &lookup {
                Some(lookup) => RowExpression::compile_here(
                    expr,
                    &rows,
                    parameters,
                    column.ty,
                    settings,
                    Arc::clone(lookup),
                ),
                None => RowExpression::compile(expr, &rows, parameters, column.ty, settings),
            });
        Ok(Self {
            how: Evaluation::Rows(compiled.collect::<Result<_, _>>()?),
            inputs,
            outputs,
            has_versions,
            is_paced: false,
        })
    }

    /// Whether it returns columns as they are, so that it cannot fail.
    pub(crate) fn is_of_columns(&self) -> bool {
        matches!(&self.how, Evaluation::Rows(all) if all.iter().all(|e| e.as_column().is_some()))
    }

    /// The output row of a written row and the columns of FROM or USING beside it; where the list
    /// is a plan, the row that this reads.
    pub(crate) fn row(
        &self,
        visible: &[Datum],
        from: &[Datum],
        parameters: &[Datum],
    ) -> Result<Vec<Datum>, Report> {
        match &self.how {
            Evaluation::Rows(expressions) => {
                expressions.iter().map(|e| e.evaluate(&[visible, from], parameters)).collect()
            }
            Evaluation::Plan(_) => {
                Ok(visible.iter().chain(from).take(self.inputs.len()).cloned().collect())
            }
        }
    }

    /// The same for a list that reads the row before and after its change.
    fn row_of_versions(
        &self,
        [old, new]: Versions<'_>,
        from: &[Datum],
        parameters: &[Datum],
    ) -> Result<Vec<Datum>, Report> {
        let visible = new.or(old).unwrap_or_default();
        let absent = vec![Datum::Null; visible.len()];
        let present = [old, new].map(|row| row.map_or(Datum::Null, |_| Datum::Bool(true)));
        let from = &from[..self.inputs.len() - 3 * visible.len() - present.len()];
        let rows = [visible, from, old.unwrap_or(&absent), new.unwrap_or(&absent), &present];
        match &self.how {
            Evaluation::Rows(all) => all.iter().map(|it| it.evaluate(&rows, parameters)).collect(),
            Evaluation::Plan(_) => Ok(rows.concat()),
        }
    }
}

/// A row before its change, and after it. The first may be left out of an update, unless
/// [`Returned::wants_old`].
pub(crate) type Versions<'a> = [Option<&'a [Datum]>; 2];

/// The rows that a statement has written so far: their number, and what RETURNING makes of them.
pub(crate) struct Returned<'a> {
    returning: Option<&'a Returning>,
    given: &'a PlanInputs<'a>,
    count: usize,
    /// What [`Returning::row`] gave for the newest rows, and its memory.
    pending: Vec<Vec<Datum>>,
    pending_bytes: usize,
    output: RowBuffer,
}

/// What a statement, or a part of one, gives.
pub(crate) struct Outcome {
    pub count: usize,
    pub rows: Rows,
}

impl<'a> Returned<'a> {
    /// Of a statement with or without RETURNING.
    pub(crate) fn new(returning: Option<&'a Returning>, given: &'a PlanInputs<'a>) -> Self {
        let output = RowBuffer::new(
            returning.map(|returning| returning.outputs.clone()).unwrap_or_default(),
        );
        Self { returning, given, count: 0, pending: Vec::new(), pending_bytes: 0, output }
    }

    /// Whether RETURNING reads what an updated row was before.
    pub(crate) fn wants_old(&self) -> bool {
        self.returning.is_some_and(|list| list.has_versions)
    }

    /// Counts a written row, with the columns of FROM or USING beside it.
    pub(crate) async fn add(
        &mut self,
        session: &mut SessionState,
        [old, new]: Versions<'_>,
        from: &[Datum],
    ) -> Result<(), Report> {
        self.count += 1;
        let Some(returning) = self.returning else { return Ok(()) };
        let row = match returning.has_versions {
            true => returning.row_of_versions([old, new], from, self.given.parameters)?,
            false => returning.row(new.or(old).unwrap_or_default(), from, self.given.parameters)?,
        };
        self.pending_bytes += row_bytes(&row);
        self.pending.push(row);
        if returning.is_paced || self.pending_bytes >= batch_bytes() {
            Box::pin(self.flush(session)).await?;
        }
        Ok(())
    }

    /// The subqueries of RETURNING read the statement's snapshot, in which nothing of it is
    /// written.
    async fn flush(&mut self, session: &mut SessionState) -> Result<(), Report> {
        let Some(returning) = self.returning else { return Ok(()) };
        let mut rows = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        if let Evaluation::Plan(plan) = &returning.how {
            rows = self
                .given
                .over_written(session, plan, (&returning.inputs, &rows), &returning.outputs)
                .await?;
        }
        self.output.extend(rows)
    }

    /// All rows.
    pub(crate) async fn finish(mut self, session: &mut SessionState) -> Result<Outcome, Report> {
        if !self.pending.is_empty() {
            self.flush(session).await?;
        }
        Ok(Outcome { count: self.count, rows: self.output.finish()? })
    }
}
