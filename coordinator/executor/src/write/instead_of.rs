//! Changes of views that INSTEAD OF triggers carry out: the statement only finds the rows.

use std::sync::Arc;

use catalog::objects::View;
use common::datum::Datum;
use common::error::Report;
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundReturning, BoundStatement, MergeAction, ROW_IDENTITY, RowCheck};
use logical::LogicalQuery;

use super::merge::action_of;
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
    /// `None` for MERGE, whose plan says it for each row.
    event: Option<Event>,
    source: &'a LogicalQuery,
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
        BoundStatement::Insert(bound) => (
            bound.target,
            Some(Event::Insert),
            &bound.source,
            &bound.returning,
            bound.checks.as_slice(),
        ),
        BoundStatement::Update(bound) => (
            bound.target,
            Some(Event::Update),
            &bound.source,
            &bound.returning,
            bound.checks.as_slice(),
        ),
        BoundStatement::Delete(bound) => {
            (bound.target, Some(Event::Delete), &bound.source, &bound.returning, &[][..])
        }
        BoundStatement::Merge(bound) => {
            (bound.target, None, &bound.source, &bound.returning, bound.checks.as_slice())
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
            Some(Event::Insert) => format!("INSERT 0 {count}"),
            Some(Event::Update) => format!("UPDATE {count}"),
            Some(Event::Delete | Event::Truncate) => format!("DELETE {count}"),
            None => format!("MERGE {count}"),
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
        let types = self.types(&visible, &from);
        let mut source = given.source(session, self.source, None, false).await?;
        let mut returned = Returned::new(returning.as_ref(), given);
        let checks = RowChecks::new(session, &visible, self.checks, given)?;
        while let Some(part) = source.next(session).await? {
            for mut row in part.into_rows(&types)? {
                let Some(event) = self.event_of(&mut row, visible.len())? else { continue };
                let (old, new, beside) = split(event, row, visible.len());
                let Some(row) = instead_of(session, view, event, old.clone(), new).await? else {
                    continue;
                };
                let mut versions = [Some(&row[..]), None];
                if event != Event::Delete {
                    checks.view_violation(session, &row).await?.map_or(Ok(()), Err)?;
                    versions = [old.as_deref(), Some(&row[..])];
                }
                returned.add(session, versions, &beside).await?;
            }
        }
        returned.finish(session).await
    }

    /// What the source gives: for UPDATE and DELETE the identity of a row stands first, which
    /// views' rows do not have.
    fn types(&self, visible: &[SqlType], from: &[SqlType]) -> Vec<SqlType> {
        let identity: [SqlType; ROW_IDENTITY] =
            [Scalar::Bytea.into(), Scalar::Int8.into(), Scalar::Oid.into()];
        match self.event {
            Some(Event::Insert) => visible.to_vec(),
            Some(Event::Update) => [&identity, visible, visible, from].concat(),
            Some(Event::Delete | Event::Truncate) => [&identity, visible, from].concat(),
            None => [&identity, visible, &[Scalar::Int4.into()], visible, from].concat(),
        }
    }

    /// What is done with a row. That of a MERGE gets the form that its action has by itself.
    fn event_of(&self, row: &mut Vec<Datum>, width: usize) -> Result<Option<Event>, Report> {
        if self.event.is_some() {
            return Ok(self.event);
        }
        let new = ROW_IDENTITY + width;
        let (event, unused) = match action_of(&row.remove(new))? {
            MergeAction::Nothing => return Ok(None),
            MergeAction::Insert => (Event::Insert, 0..new),
            MergeAction::Update => (Event::Update, 0..0),
            MergeAction::Delete => (Event::Delete, new..new + width),
        };
        row.drain(unused);
        Ok(Some(event))
    }
}

/// The old row, the new one, and the columns of FROM or USING.
fn split(
    event: Event,
    mut row: Vec<Datum>,
    width: usize,
) -> (Option<Vec<Datum>>, Option<Vec<Datum>>, Vec<Datum>) {
    let mut next = |width: usize| row.drain(..width.min(row.len())).collect::<Vec<_>>();
    let old = (event != Event::Insert).then(|| next(ROW_IDENTITY + width).split_off(ROW_IDENTITY));
    let new = (event != Event::Delete).then(|| next(width));
    (old, new, row)
}
