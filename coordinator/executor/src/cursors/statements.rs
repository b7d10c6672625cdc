//! DECLARE, FETCH, MOVE and CLOSE.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::record_batch::RecordBatch;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use compiler::bound::{BoundCursor, BoundDeclare, BoundStatement, OutputColumn};
use futures::StreamExt;
use futures::future::BoxFuture;
use syntax::statement::cursor::Movement;

use crate::cursors::paced::{PacedRows, QueryRows, followed};
use crate::cursors::relocking::Relocking;
use crate::cursors::reopening::{Reopening, follow_reader};
use crate::cursors::{self, Cursor, CursorParts, KEY_COLUMNS, Scroll, ScrollRows, missing};
use crate::execute::execute_by_plan;
use crate::prepared::{Prepared, result_columns};
use crate::result::stream::{ResultStream, batch_of};
use crate::result::{RowReader, Rows, RowsTag, StatementResult};
use crate::session::SessionState;

/// The cursor that a statement goes through or ends; `None` for other statements.
pub fn named(prepared: &Prepared) -> Option<&str> {
    let BoundStatement::Cursor(cursor) = &prepared.bound.statement else { return None };
    match cursor.as_ref() {
        BoundCursor::Fetch { name, .. } | BoundCursor::Close(Some(name)) => Some(name),
        BoundCursor::Declare(_) | BoundCursor::Close(None) => None,
    }
}

/// The cursor that a statement makes.
pub fn declared(prepared: &Prepared) -> Option<&BoundDeclare> {
    let BoundStatement::Cursor(cursor) = &prepared.bound.statement else { return None };
    if let BoundCursor::Declare(declare) = cursor.as_ref() { Some(declare) } else { None }
}

/// The name of the cursor or the portal whose rows a statement shows.
pub fn fetched(prepared: &Prepared) -> Option<&str> {
    let BoundStatement::Cursor(cursor) = &prepared.bound.statement else { return None };
    match cursor.as_ref() {
        BoundCursor::Fetch { name, is_move: false, .. } => Some(name),
        _ => None,
    }
}

/// Before anything is done for a DECLARE: 25P01 outside of a block, unless the cursor outlives it.
pub fn check(session: &SessionState, prepared: &Prepared) -> Result<(), Report> {
    match declared(prepared) {
        Some(declare) if !declare.hold && !session.transaction.is_begun() => Err(Report::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "DECLARE CURSOR can only be used in transaction blocks",
        )),
        _ => Ok(()),
    }
}

/// Runs one.
pub fn execute<'a>(
    session: &'a mut SessionState,
    prepared: &'a Arc<Prepared>,
    statement: &'a BoundCursor,
    parameters: &'a [Datum],
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(async move {
        match statement {
            BoundCursor::Declare(declare) => {
                self::declare(session, prepared, declare, parameters, None).await
            }
            BoundCursor::Fetch { name, movement, is_move } => {
                fetch(session, name, *movement, *is_move).await
            }
            BoundCursor::Close(None) => {
                session.cursors.close_all();
                Ok(StatementResult::Command("CLOSE CURSOR ALL".into()))
            }
            BoundCursor::Close(Some(name)) => match session.cursors.close(name) {
                true => Ok(StatementResult::Command("CLOSE CURSOR".into())),
                false => Err(missing(name)),
            },
        }
    })
}

/// Runs a DECLARE that has been given the rows of its locking queries.
pub(crate) async fn declare(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    declare: &BoundDeclare,
    parameters: &[Datum],
    relocking: Option<Relocking>,
) -> Result<StatementResult, Report> {
    if session.cursors.get(&declare.name).is_some() {
        return Err(cursors::duplicate(&declare.name));
    }
    if declare.hold {
        session.settings.roles().refuse_restricted("create a cursor WITH HOLD")?;
    }
    let query = Arc::new(prepared.with_statement(BoundStatement::clone(&declare.statement)));
    let reopening = Box::pin(Reopening::of(session, &query, parameters, relocking)).await?;
    let first = match reopening.as_ref().is_some_and(|it| it.waits) {
        true => Ok((followed(None, None), None)),
        false => rows_of(session, &query, parameters).await,
    };
    let (rows, rest) = match first {
        // A cheap plan computes its first rows at once. A data exception belongs to FETCH.
        Err(error)
            if error.sqlstate.as_str().starts_with("22") && !prepared.bound.calls_routines =>
        {
            (futures::stream::iter([Err(error)]).boxed(), None)
        }
        rows => rows?,
    };
    let mut columns = result_columns(&declare.statement);
    columns.truncate(columns.len() - KEY_COLUMNS * declare.keys.len());
    let scroll = match declare.scroll {
        Some(true) => Scroll::Always,
        Some(false) => Scroll::Never,
        None => Scroll::WhileKept,
    };
    let mut rows = ScrollRows::new(rows, scroll, 0).with_rest(rest);
    rows.reopening = reopening;
    let in_block = session.transaction.is_begun();
    if !in_block {
        rows.read_all().await?;
    }
    let parts = CursorParts {
        name: declare.name.clone(),
        statement: prepared.statement.source().into(),
        columns: columns.into(),
        keys: declare.keys.clone(),
        relations: prepared.bound.accesses.relations.iter().map(|used| used.relation).collect(),
        state: Arc::clone(prepared.view.state()),
        is_binary: declare.binary,
        formats: vec![i16::from(declare.binary)],
        is_holdable: declare.hold,
        created_micros: session.coordinator.clock.unix_micros(),
        rows,
    };
    session.cursors.open(parts, session.transaction.savepoints())?;
    if !declare.locks_rows && !declare.keys.is_empty() {
        session.cursors.keep_snapshot(&declare.name, session.held_snapshot());
    }
    if !in_block {
        session.cursors.end_block(true);
    }
    Ok(StatementResult::Command("DECLARE CURSOR".into()))
}

/// Opens a cursor over the result of a statement that DECLARE does not take, such as EXECUTE or DML
/// with RETURNING. The statement runs to its end now.
pub fn open_result<'a>(
    session: &'a mut SessionState,
    name: String,
    statement: &'a str,
    columns: Arc<[OutputColumn]>,
    rows: RowReader,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        let batches = futures::stream::try_unfold((rows, Arc::clone(&columns)), next_batch);
        let mut rows = ScrollRows::new(Box::pin(batches), Scroll::Always, 0);
        rows.read_all().await?;
        let parts = CursorParts {
            name,
            statement: statement.into(),
            columns,
            keys: Vec::new(),
            relations: Vec::new(),
            state: session.state(),
            is_binary: false,
            formats: vec![0],
            is_holdable: false,
            created_micros: session.coordinator.clock.unix_micros(),
            rows,
        };
        session.cursors.open(parts, session.transaction.savepoints())?;
        Ok(())
    })
}

type Unread = (RowReader, Arc<[OutputColumn]>);

async fn next_batch((mut rows, columns): Unread) -> Result<Option<(RecordBatch, Unread)>, Report> {
    const ROWS_MAX: usize = 1024;
    let mut read = Vec::new();
    while read.len() < ROWS_MAX
        && let Some(row) = rows.next().await?
    {
        read.push(row);
    }
    if read.is_empty() {
        return Ok(None);
    }
    Ok(Some((batch_of(&columns, &read)?, (rows, columns))))
}

/// The rows of a query, by its plan.
fn rows_of<'a>(
    session: &'a mut SessionState,
    query: &'a Arc<Prepared>,
    parameters: &'a [Datum],
) -> BoxFuture<'a, Result<QueryRows, Report>> {
    Box::pin(async move {
        let statement = &query.bound.statement;
        if let Some(paced) = Box::pin(PacedRows::start(session, query, parameters)).await? {
            return Ok((followed(None, None), Some(paced)));
        }
        match execute_by_plan(session, query, statement, parameters).await? {
            StatementResult::Rows { rows: Rows::Batches(rows), .. } => Ok((rows, None)),
            // A lone call of a function that waits is evaluated without a plan.
            StatementResult::Rows { rows: Rows::Values(rows), .. } => Ok((
                futures::stream::iter([batch_of(&result_columns(statement), &rows)]).boxed(),
                None,
            )),
            _ => Err(Report::internal("the query of a cursor gave no batches")),
        }
    })
}

/// Computes the [paced](super::paced) rows that a movement reaches.
pub fn compute<'a>(
    session: &'a mut SessionState,
    cursor: &'a Cursor,
    movement: Movement,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        cursor.check()?;
        follow_reader(session, cursor, movement).await?;
        let mut rows = cursor.rows.lock().await;
        let Some(mut paced) = rows.paced.take() else { return Ok(()) };
        let total = match movement {
            Movement::Forward(on @ 1..)
            | Movement::Relative(on @ 1..)
            | Movement::Backward(on @ ..0) => rows.at().saturating_add(on.unsigned_abs()),
            Movement::Absolute(row) => u64::try_from(row).unwrap_or(u64::MAX),
            Movement::Forward(_) | Movement::Relative(_) | Movement::Backward(_) => 0,
        };
        drop(rows);
        // The cursor cannot be used by its own functions, nor after one has failed or been
        // cancelled.
        cursor.fail();
        let more = paced.up_to(session, total).await?;
        cursor.failed.store(false, Ordering::Relaxed);
        let mut rows = cursor.rows.lock().await;
        rows.append(more);
        rows.paced = Some(paced);
        Ok(())
    })
}

/// Before the block commits: computes and reads all rows of the cursors that outlive it.
pub(crate) async fn hold(session: &mut SessionState) -> Result<(), Report> {
    for cursor in session.cursors.all() {
        if cursor.is_holdable && cursor.check().is_ok() {
            let to_end = match cursor.is_scrollable {
                true => Movement::Absolute(-1),
                false => Movement::Forward(i64::MAX),
            };
            compute(session, &cursor, to_end).await?;
            let mut rows = cursor.rows.lock().await;
            (rows.paced, rows.reopening, rows.digest) = (None, None, None);
        }
    }
    session.cursors.hold().await
}

async fn fetch(
    session: &mut SessionState,
    name: &str,
    movement: Movement,
    is_move: bool,
) -> Result<StatementResult, Report> {
    let cursor = session.cursors.get(name).ok_or_else(|| missing(name))?;
    // Such a cursor outlives a rollback, and keeps its new position.
    if cursor.is_holdable {
        session.connected.effects.note();
    }
    let columns = Arc::clone(&cursor.columns);
    compute(session, &cursor, movement).await?;
    let mut walk = start(&cursor, movement, is_move).await.inspect_err(|_| cursor.fail())?;
    if !is_move {
        let rows = Rows::Batches(rows_on(cursor, walk));
        return Ok(StatementResult::Rows { columns, rows, tag: RowsTag::Verb("FETCH") });
    }
    let mut moved = 0;
    while let Some(batch) = step(&cursor, &mut walk).await? {
        moved += batch.num_rows();
    }
    Ok(StatementResult::Command(format!("MOVE {moved}")))
}

/// The rows that a cursor returns as it moves, read on demand.
pub fn rows_on(cursor: Arc<Cursor>, walk: Walk) -> ResultStream {
    Box::pin(futures::stream::try_unfold((cursor, walk), |(cursor, mut walk)| async move {
        let Some(batch) = step(&cursor, &mut walk).await? else { return Ok(None) };
        let shown: Vec<usize> = (0..cursor.columns.len()).collect();
        let batch = batch.project(&shown).map_err(|e| Report::internal(e.to_string()))?;
        Ok(Some((batch, (cursor, walk))))
    }))
}

/// The remainder of a cursor's movement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Walk {
    is_forward: bool,
    rows: u64,
}

impl Walk {
    /// So many rows on.
    pub const fn forward(rows: u64) -> Self {
        Self { is_forward: true, rows }
    }

    const fn backward(rows: u64) -> Self {
        Self { is_forward: false, rows }
    }
}

/// Goes to where the rows of a movement begin.
async fn start(cursor: &Cursor, movement: Movement, is_move: bool) -> Result<Walk, Report> {
    let mut rows = cursor.rows.lock().await;
    let at = rows.at();
    let walk = match movement {
        Movement::Forward(0) | Movement::Backward(0) | Movement::Relative(0) => {
            let is_on_row = rows.current().await?.is_some();
            // MOVE 0 reports whether there is a row.
            if is_on_row && !is_move {
                rows.check_backward()?;
            }
            if is_on_row {
                rows.step_back();
            }
            return Ok(Walk::forward(u64::from(is_on_row)));
        }
        Movement::Forward(count) | Movement::Backward(count) => {
            let is_forward = (count > 0) == matches!(movement, Movement::Forward(_));
            if !is_forward {
                rows.check_backward()?;
            }
            return Ok(Walk { is_forward, rows: count.unsigned_abs() });
        }
        Movement::Absolute(0) => {
            rows.go_to(0).await?;
            Walk::forward(0)
        }
        Movement::Absolute(row) if row > 0 => {
            rows.go_to(row.unsigned_abs() - 1).await?;
            Walk::forward(1)
        }
        Movement::Absolute(row) => {
            rows.check_backward()?;
            let past_end = rows.count().await? + 1;
            back_to(&mut rows, past_end, row.unsigned_abs()).await?
        }
        Movement::Relative(rows_on) if rows_on > 0 => {
            rows.go_to(at.saturating_add(rows_on.unsigned_abs() - 1)).await?;
            Walk::forward(1)
        }
        Movement::Relative(rows_back) => {
            rows.check_backward()?;
            back_to(&mut rows, at, rows_back.unsigned_abs()).await?
        }
    };
    cursor.set_current(None);
    Ok(walk)
}

/// To the row that stands so many before another one.
async fn back_to(rows: &mut ScrollRows, from: u64, back: u64) -> Result<Walk, Report> {
    match from.checked_sub(back).filter(|row| *row > 0) {
        Some(row) => {
            rows.go_to(row + 1).await?;
            Ok(Walk::backward(1))
        }
        None => {
            rows.go_to(0).await?;
            Ok(Walk::backward(0))
        }
    }
}

/// The next rows of a movement; `None` at its end.
async fn step(cursor: &Cursor, walk: &mut Walk) -> Result<Option<RecordBatch>, Report> {
    if walk.rows == 0 {
        return Ok(None);
    }
    let mut rows = cursor.rows.lock().await;
    let batch = if walk.is_forward {
        rows.forward(walk.rows).await
    } else {
        rows.backward(walk.rows).await
    };
    let batch = batch.inspect_err(|_| cursor.fail())?;
    cursor.set_current(batch.clone().map(|batch| {
        let last = batch.num_rows() - 1;
        (batch, last)
    }));
    walk.rows = batch.as_ref().map_or(0, |batch| walk.rows.saturating_sub(batch.num_rows() as u64));
    Ok(batch)
}
