//! The SET list and the WHERE clause of ON CONFLICT DO UPDATE.

use batch::row_expression::RowExpression;
use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use compiler::bound::ConflictAction;
use logical::LogicalQuery;

use super::Upsert;
use crate::read::local_rows::PlanInputs;
use crate::session::SessionState;

/// DO UPDATE, ready to run over rows with the named table's columns.
pub(super) struct DoUpdate<'a> {
    given: &'a PlanInputs<'a>,
    types: Vec<SqlType>,
    assigned: Vec<usize>,
    how: Evaluation<'a>,
}

enum Evaluation<'a> {
    Rows {
        values: Vec<RowExpression>,
        filter: Option<Box<RowExpression>>,
    },
    /// It gives the assigned values, or no row.
    Plan(&'a LogicalQuery),
}

impl<'a> DoUpdate<'a> {
    /// `None` for DO NOTHING.
    pub(super) fn new(session: &SessionState, upsert: Upsert<'a>) -> Result<Option<Self>, Report> {
        let ConflictAction::Update { assignments, filter, plan } = &upsert.on_conflict.action
        else {
            return Ok(None);
        };
        let (given, types) = (upsert.given, upsert.targets.root().visible_types());
        let (parameters, settings) =
            (&given.prepared.bound.parameters, session.expression_settings());
        let rows: [(&str, &[SqlType]); 2] = [("t", &types), ("excluded", &types)];
        let compile = |expr, ty| RowExpression::compile(expr, &rows, parameters, ty, &settings);
        let how = match plan {
            Some(plan) => Evaluation::Plan(plan),
            None => {
                let values = assignments.iter().map(|(at, value)| compile(value, types[*at]));
                let filter = filter.as_ref().map(|filter| compile(filter, Scalar::Bool.into()));
                Evaluation::Rows {
                    values: values.collect::<Result<_, _>>()?,
                    filter: filter.transpose()?.map(Box::new),
                }
            }
        };
        let assigned = assignments.iter().map(|(at, _)| *at).collect();
        Ok(Some(Self { given, types, assigned, how }))
    }

    /// The existing row with its new values; `None` when the WHERE clause does not hold.
    pub(super) async fn applied(
        &self,
        session: &mut SessionState,
        mut existing: Vec<Datum>,
        excluded: Vec<Datum>,
    ) -> Result<Option<Vec<Datum>>, Report> {
        let (rows, parameters) = ([existing.as_slice(), &excluded], self.given.parameters);
        let values: Vec<Datum> = match &self.how {
            Evaluation::Rows { values, filter } => {
                if let Some(filter) = filter
                    && !filter.holds(&rows, parameters)?
                {
                    return Ok(None);
                }
                let values = values.iter().map(|value| value.evaluate(&rows, parameters));
                values.collect::<Result<_, _>>()?
            }
            Evaluation::Plan(plan) => {
                let (inputs, pair) = (self.types.repeat(2), [rows.concat()]);
                let outputs: Vec<SqlType> =
                    self.assigned.iter().map(|at| self.types[*at]).collect();
                let rows = self.given.over_written(session, plan, (&inputs, &pair), &outputs);
                let Some(values) = Box::pin(rows).await?.pop() else { return Ok(None) };
                values
            }
        };
        for (at, value) in self.assigned.iter().zip(values) {
            existing[*at] = value;
        }
        Ok(Some(existing))
    }
}
