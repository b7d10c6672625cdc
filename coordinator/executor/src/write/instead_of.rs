//! Changes of views that INSTEAD OF triggers carry out: the statement only finds the rows.

use std::sync::Arc;

use binder::bound::{BoundReturning, BoundStatement, ROW_IDENTITY, RowCheck};
use catalog::objects::View;
use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::LogicalPlan;

use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::select::statement_context;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::triggers::{Event, instead_of};
use crate::write::insert::finished;
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;

/// A change of a view's rows.
pub(crate) struct Change<'a> {
    event: Event,
    source: &'a LogicalPlan,
    returning: Option<&'a BoundReturning>,
    /// Of the views above it.
    checks: &'a [RowCheck],
}

/// The view that a statement changes by triggers; `None`: it is another statement.
pub(crate) fn of<'a>(
    prepared: &Prepared,
    statement: &'a BoundStatement,
) -> Option<(Arc<View>, Change<'a>)> {
    let (target, event, source, returning, checks) = match statement {
        BoundStatement::Insert(bound) => {
            (bound.target, Event::Insert, &bound.source, &bound.returning, bound.checks.as_slice())
        }
        BoundStatement::Update(bound) => {
            (bound.target, Event::Update, &bound.source, &bound.returning, bound.checks.as_slice())
        }
        BoundStatement::Delete(bound) => {
            (bound.target, Event::Delete, &bound.source, &bound.returning, &[][..])
        }
        _ => return None,
    };
    Some((
        prepared.view.state().view(target)?,
        Change { event, source, returning: returning.as_ref(), checks },
    ))
}

impl Change<'_> {
    /// Runs it.
    pub(crate) async fn run(
        &self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        view: &Arc<View>,
        parameters: &[Datum],
    ) -> Result<StatementResult, Report> {
        let context = statement_context(session, &prepared.view).await?;
        let given = PlanInputs::new(context, prepared, parameters);
        let Outcome { count, rows } = self.carry_out(session, prepared, view, &given).await?;
        let tag = match self.event {
            Event::Insert => format!("INSERT 0 {count}"),
            Event::Update => format!("UPDATE {count}"),
            Event::Delete | Event::Truncate => format!("DELETE {count}"),
        };
        Ok(finished(tag, prepared, self.returning.is_some(), rows))
    }

    /// Changes the rows: how many, and what RETURNING gives.
    pub(crate) async fn carry_out(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        view: &Arc<View>,
        given: &PlanInputs<'_>,
    ) -> Result<Outcome, Report> {
        let visible: Vec<SqlType> = view.columns.iter().map(|(_, ty)| *ty).collect();
        let from = self.returning.map(|returning| returning.from_types.clone()).unwrap_or_default();
        let returning = self
            .returning
            .map(|r| {
                Returning::compile_here(
                    r,
                    &visible,
                    &prepared.bound.parameters,
                    session,
                    &prepared.view,
                )
            })
            .transpose()?;
        let rows = given.rows(session, self.source, &self.types(&visible, &from)).await?;
        let mut returned = Returned::new(returning.as_ref(), given);
        let checks = RowChecks::new(session, &visible, self.checks, given)?;
        for row in rows {
            let (old, new, beside) = self.split(row, visible.len());
            let Some(row) = instead_of(session, view, self.event, old, new).await? else {
                continue;
            };
            checks.view_violation(session, &row).await?.map_or(Ok(()), Err)?;
            returned.add(session, &row, &beside).await?;
        }
        returned.finish(session).await
    }

    /// What the source gives: for UPDATE and DELETE the identity of a row stands first, which
    /// views' rows do not have.
    fn types(&self, visible: &[SqlType], from: &[SqlType]) -> Vec<SqlType> {
        let identity: [SqlType; ROW_IDENTITY] =
            [Scalar::Bytea.into(), Scalar::Int8.into(), Scalar::Oid.into()];
        match self.event {
            Event::Insert => visible.to_vec(),
            Event::Update => [&identity, visible, visible, from].concat(),
            Event::Delete | Event::Truncate => [&identity, visible, from].concat(),
        }
    }

    /// The old row, the new one, and the columns of FROM or USING.
    fn split(
        &self,
        mut row: Vec<Datum>,
        width: usize,
    ) -> (Option<Vec<Datum>>, Option<Vec<Datum>>, Vec<Datum>) {
        if self.event == Event::Insert {
            return (None, Some(row), Vec::new());
        }
        let mut rest = row.split_off(ROW_IDENTITY.min(row.len()));
        let mut tail = rest.split_off(width.min(rest.len()));
        if self.event == Event::Delete {
            return (Some(rest), None, tail);
        }
        let beside = tail.split_off(width.min(tail.len()));
        (Some(rest), Some(tail), beside)
    }
}
