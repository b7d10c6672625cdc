//! Statements of several parts: data-modifying CTEs, and MERGE, which changes rows in several ways.
//!
//! All parts read one snapshot, and none sees what another writes; they communicate only through
//! the rows that they return. Each part in turn finds its rows, locks them, and adds its writes to
//! one batch ([`Unsent`]), which is sent in the parts' order. A row that any part finds changed
//! since the snapshot makes the whole statement run again.
//!
//! The order is PostgreSQL's: the parts whose rows are read, the main statement, and then the
//! others, the last one first. ON CONFLICT, volatile functions and triggers meet what the parts
//! before them have done.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use compiler::bound::{
    BoundInsert, BoundPart, BoundQuery, BoundStatement, ConflictAction, RowCheckKind,
};
use futures::StreamExt;
use schema::target_tree::TargetTree;

use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::select::statement_context;
use crate::result::buffer::RowBuffer;
use crate::result::stream::batch_rows;
use crate::result::{RowsTag, StatementResult};
use crate::session::SessionState;
use crate::triggers;
use crate::write::insert::{KeyMaker, add_row, finished};
use crate::write::on_conflict::Upsert;
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::touched::Touched;
use crate::write::unsent::Unsent;
use crate::write::update_delete::Change;
use crate::write::{instead_of, merge};

/// What the parts of a statement have written.
#[derive(Default)]
struct Written {
    /// `None` before the first part that writes a table.
    unsent: Option<Unsent>,
    /// Rows that a part has changed already: no other part changes them again.
    touched: Touched,
}

/// Runs a statement of several parts.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parts: &[BoundPart],
    main: &BoundStatement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let context = statement_context(session, &prepared.view).await?;
    let mut given = PlanInputs::new(context, prepared, parameters);
    let mut written = Written::default();
    // Only DO UPDATE can meet a row that an earlier part has put under a new key.
    let mut statements = parts.iter().map(|part| &part.statement).chain([main]);
    let new_keys = (!parts.is_empty() && statements.any(is_upsert)).then(Arc::default);
    session.statement.attempt.new_keys = new_keys.as_ref().map(Arc::downgrade).unwrap_or_default();
    for part in parts.iter().filter(|part| !part.is_unread) {
        let outcome = run_part(session, &given, &part.statement, &mut written).await?;
        given.add_rows(&part.rows, &part.types, outcome.rows).await?;
        if let Some(locking) = &mut session.statement.locking {
            locking.parts.clone_from(&given.parts);
        }
    }
    let Outcome { count, rows } = run_part(session, &given, main, &mut written).await?;
    for part in parts.iter().rev().filter(|part| part.is_unread) {
        run_part(session, &given, &part.statement, &mut written).await?;
    }
    if let Some(unsent) = written.unsent {
        unsent.finish(session).await?;
    }
    let columns = prepared.columns();
    let tag = match main {
        BoundStatement::Insert(_) => format!("INSERT 0 {count}"),
        BoundStatement::Update(_) => format!("UPDATE {count}"),
        BoundStatement::Delete(_) => format!("DELETE {count}"),
        BoundStatement::Merge(_) => format!("MERGE {count}"),
        _ => {
            let columns = Arc::clone(columns);
            return Ok(StatementResult::Rows { columns, rows, tag: RowsTag::Select });
        }
    };
    Ok(finished(tag, prepared, !columns.is_empty(), rows))
}

fn is_upsert(statement: &BoundStatement) -> bool {
    let BoundStatement::Insert(insert) = statement else { return false };
    insert.on_conflict.as_ref().is_some_and(|it| matches!(it.action, ConflictAction::Update { .. }))
}

impl Written {
    /// Begins a part that writes these tables.
    fn next_part(
        &mut self,
        session: &mut SessionState,
        targets: &Arc<TargetTree>,
    ) -> Result<(&mut Unsent, &mut Touched), Report> {
        if let Some(unsent) = &mut self.unsent {
            unsent.next_part(targets)?;
        }
        Ok((self.unsent.get_or_insert_with(|| Unsent::new(session, targets)), &mut self.touched))
    }
}

/// Runs a part. UPDATE OF goes by the columns that this part assigns, and transition tables by the
/// table that it names.
async fn run_part(
    session: &mut SessionState,
    given: &PlanInputs<'_>,
    statement: &BoundStatement,
    written: &mut Written,
) -> Result<Outcome, Report> {
    let mut of_all = None;
    if given.prepared.has_triggers {
        let own = triggers::assigned_by_part(session, statement)?;
        of_all = Some(std::mem::replace(&mut session.statement.assigned, own));
        session.statement.part_target = target_of(statement);
    }
    let outcome = carry_out(session, given, statement, written).await;
    if let Some(of_all) = of_all {
        session.statement.assigned = of_all;
        session.statement.part_target = None;
    }
    outcome
}

fn target_of(statement: &BoundStatement) -> Option<Oid> {
    match statement {
        BoundStatement::Insert(insert) => Some(insert.target),
        BoundStatement::Update(update) => Some(update.target),
        BoundStatement::Delete(delete) => Some(delete.target),
        BoundStatement::Merge(merge) => Some(merge.target),
        _ => None,
    }
}

async fn carry_out(
    session: &mut SessionState,
    given: &PlanInputs<'_>,
    statement: &BoundStatement,
    written: &mut Written,
) -> Result<Outcome, Report> {
    let prepared = given.prepared;
    if let Some((view, change)) = instead_of::of(prepared, statement) {
        return Box::pin(change.carry_out(session, prepared, &view, given)).await;
    }
    let change = match statement {
        BoundStatement::Query { query: bound, .. } => return query(session, given, bound).await,
        BoundStatement::Insert(bound) => {
            return Box::pin(insert(session, given, bound, written)).await;
        }
        BoundStatement::Merge(bound) => {
            let targets = session.target_tree(&prepared.view, bound.target)?;
            let written = written.next_part(session, &targets)?;
            return Box::pin(merge::carry_out(session, given, bound, &targets, written)).await;
        }
        BoundStatement::Update(bound) => Change::update(session, prepared, bound)?,
        BoundStatement::Delete(bound) => Change::delete(session, prepared, bound)?,
        _ => return Err(Report::internal("a part of a statement is neither a query nor a change")),
    };
    let (unsent, touched) = written.next_part(session, &change.targets)?;
    Box::pin(change.carry_out(session, given, unsent, Some(touched))).await
}

async fn query(
    session: &mut SessionState,
    given: &PlanInputs<'_>,
    query: &BoundQuery,
) -> Result<Outcome, Report> {
    let types: Vec<SqlType> = query.columns.iter().map(|column| column.ty).collect();
    let (mut buffer, mut count) = (RowBuffer::new(types.clone()), 0);
    let mut batches = given.batches(session, &query.plan).await?;
    while let Some(batch) = batches.next().await {
        let mut rows = Vec::new();
        batch_rows(&batch?, &types, &mut rows)?;
        count += rows.len();
        buffer.extend(rows)?;
    }
    Ok(Outcome { count, rows: buffer.finish()? })
}

async fn insert(
    session: &mut SessionState,
    given: &PlanInputs<'_>,
    insert: &BoundInsert,
    written: &mut Written,
) -> Result<Outcome, Report> {
    let prepared = given.prepared;
    let targets = session.target_tree(&prepared.view, insert.target)?;
    let types = targets.root().visible_types();
    let compile = |list| {
        Returning::compile_here(list, &types, &prepared.bound.parameters, session, &prepared.view)
    };
    let returning = insert.returning.as_ref().map(compile).transpose()?;
    let checks = RowChecks::new(session, &types, &insert.checks, given)?.copying(&insert.copied);
    let mut returned = Returned::new(returning.as_ref(), given);
    let (unsent, touched) = written.next_part(session, &targets)?;
    if let Some(on_conflict) = &insert.on_conflict {
        let upsert = Upsert { targets: &targets, on_conflict, given, checks: &checks };
        upsert.carry_out(session, &insert.source, (unsent, touched), &mut returned).await?;
        return returned.finish(session).await;
    }
    let mut source = given.source(session, &insert.source, None, false).await?;
    let (mut key_maker, checks) = (KeyMaker::default(), (&checks, &RowCheckKind::Inserted));
    while let Some(part) = source.next(session).await? {
        for row in part.into_rows(&types)? {
            let added = add_row(session, &targets, checks, &mut key_maker, row, unsent).await?;
            if let Some(added) = added {
                returned.add(session, added.versions(), &added.given(&targets)).await?;
            }
            unsent.send_if_large(session).await?;
        }
    }
    returned.finish(session).await
}
