//! Loops.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::OutputColumn;
use executor::cursors::paced::PacedRows;
use executor::result::RowReader;
use executor::session::SessionState;
use executor::session::call_stack::Caller;
use plpgsql::tree::{Fragment, Loop, Over, Query, Statement, Target, Targets, VariableId};

use crate::interpreter::{Flow, Interpreter};
use crate::slots::Slot;

/// How many rows of a query with volatile functions a loop computes before its first iteration, and
/// then at a time. As in PostgreSQL, a program that may commit computes single rows.
const FIRST_ROWS: u64 = 10;
const FURTHER_ROWS: u64 = 50;

/// What a loop does after its body has ended.
pub(super) enum After {
    Next,
    Leave(Flow),
}

/// What a flow that comes out of a loop's body means to the loop.
pub(super) fn after(flow: Flow, label: Option<&String>) -> After {
    match &flow {
        Flow::Next | Flow::Continue(None) => After::Next,
        Flow::Continue(of) if of.as_ref() == label => After::Next,
        Flow::Exit(None) => After::Leave(Flow::Next),
        Flow::Exit(of) if of.as_ref() == label => After::Leave(Flow::Next),
        Flow::Exit(_) | Flow::Continue(_) | Flow::Return => After::Leave(flow),
    }
}

/// Where a loop takes its rows from.
pub(crate) enum LoopRows {
    /// The rows that are computed, and those that follow them.
    Query(Arc<[OutputColumn]>, RowReader, Option<Box<PacedRows>>),
    Cursor(VariableId),
}

/// The state of a loop over integers. What its body assigns to the variable does not last.
pub(super) struct Counter {
    pub(super) variable: VariableId,
    next: i64,
    last: i64,
    step: i64,
    pub(super) has_counted: bool,
}

impl Counter {
    pub(super) fn advance(&mut self) -> Option<i32> {
        let is_within = if self.step > 0 { self.next <= self.last } else { self.next >= self.last };
        let value = i32::try_from(self.next).ok().filter(|_| is_within)?;
        self.next += self.step;
        self.has_counted = true;
        Some(value)
    }
}

impl Interpreter<'_> {
    /// Runs a loop over rows or elements.
    pub(super) async fn run_loop(&mut self, of: &Loop) -> Result<Flow, Report> {
        let (label, body) = (of.label.as_ref(), of.statements.as_slice());
        match &of.over {
            Over::Forever | Over::While(_) | Over::Integers { .. } => {
                Err(Report::internal("a loop has neither rows nor elements"))
            }
            Over::Rows { into, query } => self.rows(into, query, label, body).await,
            Over::Cursor { record, cursor, arguments } => {
                self.cursor_rows(*record, *cursor, arguments, label, body).await
            }
            Over::Elements { into, slice, array } => {
                self.elements(into, *slice, array, label, body).await
            }
        }
    }

    async fn bound_of_loop(&mut self, value: &Fragment, what: &str) -> Result<i64, Report> {
        match self.value(value, Scalar::Int4.into()).await? {
            Datum::Int4(value) => Ok(i64::from(value)),
            _ => Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("{what} of FOR loop cannot be null"),
            )),
        }
    }

    /// Computes the bounds of a loop, if it goes over integers.
    pub(super) async fn counter(&mut self, over: &Over) -> Result<Option<Counter>, Report> {
        let Over::Integers { variable, from, to, by, is_reverse } = over else { return Ok(None) };
        let next = self.bound_of_loop(from, "lower bound").await?;
        let last = self.bound_of_loop(to, "upper bound").await?;
        let by = match by {
            Some(by) => self.bound_of_loop(by, "BY value").await?,
            None => 1,
        };
        if by <= 0 {
            let message = "BY value of FOR loop must be greater than zero";
            return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let step = if *is_reverse { -by } else { by };
        Ok(Some(Counter { variable: *variable, next, last, step, has_counted: false }))
    }

    async fn rows(
        &mut self,
        into: &Targets,
        query: &Query,
        label: Option<&String>,
        body: &[Statement],
    ) -> Result<Flow, Report> {
        self.pace = Some(if self.is_outermost { 1 } else { FIRST_ROWS });
        let outcome = self.query(query).await;
        self.pace = None;
        let (rest, outcome) = (self.session.paced_rest(), outcome?);
        let rows = outcome.rows.ok_or_else(|| Report::internal("a loop's query gave no rows"))?;
        self.loops.push(LoopRows::Query(Arc::clone(&outcome.columns), rows, rest));
        self.writing_loops += usize::from(outcome.is_change);
        let ended = self.each_row(into, label, body).await;
        self.writing_loops -= usize::from(outcome.is_change);
        self.loops.pop();
        let (found, flow) = ended?;
        if !found {
            self.assign_row(into, &outcome.columns, None).await?;
        }
        self.set_found(found);
        Ok(flow)
    }

    async fn cursor_rows(
        &mut self,
        record: VariableId,
        cursor: VariableId,
        arguments: &[Fragment],
        label: Option<&String>,
        body: &[Statement],
    ) -> Result<Flow, Report> {
        self.open_bound(cursor, arguments).await?;
        let into = [Target { variable: record, name: String::new(), path: Vec::new() }];
        self.loops.push(LoopRows::Cursor(cursor));
        let ended = self.each_row(&into, label, body).await;
        let is_open = matches!(self.loops.pop(), Some(LoopRows::Cursor(_)));
        let (found, flow) = ended?;
        if is_open {
            self.close(cursor)?;
        }
        self.set_found(found);
        Ok(flow)
    }

    /// Runs a body for the rows of the innermost loop; also answers whether there were any.
    async fn each_row(
        &mut self,
        into: &[Target],
        label: Option<&String>,
        body: &[Statement],
    ) -> Result<(bool, Flow), Report> {
        let mut found = false;
        loop {
            let (columns, row) = match self.loops.last_mut() {
                Some(LoopRows::Query(columns, rows, rest)) => {
                    let mut row = rows.next().await?;
                    if let (None, Some(rest)) = (&row, rest) {
                        let further = if self.is_outermost { 1 } else { FURTHER_ROWS };
                        let total = rest.computed() + further;
                        self.expressions.outdate();
                        rows.append(rest.up_to(self.session, total).await?);
                        row = rows.next().await?;
                    }
                    (Arc::clone(columns), row)
                }
                Some(&mut LoopRows::Cursor(cursor)) => {
                    let (columns, mut rows) = self.rows_of_cursor(cursor, "NEXT").await?;
                    (columns, rows.next().await?)
                }
                None => return Err(Report::internal("a loop has lost its rows")),
            };
            if row.is_none() {
                return Ok((found, Flow::Next));
            }
            found = true;
            self.assign_row(into, &columns, row).await?;
            if let After::Leave(flow) = after(self.statements(body).await?, label) {
                return Ok((true, flow));
            }
        }
    }

    /// Reads what the running loops have left, before the transaction of their queries ends.
    pub(super) async fn hold_loops(&mut self) -> Result<(), Report> {
        if self.writing_loops > 0 {
            return Err(Report::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot perform transaction commands inside a cursor loop that is not read-only",
            ));
        }
        for at in 0..self.loops.len() {
            if let LoopRows::Cursor(cursor) = self.loops[at] {
                let (columns, rows) = self.rows_of_cursor(cursor, "ALL").await?;
                self.loops[at] = LoopRows::Query(columns, rows, None);
            }
            if let LoopRows::Query(_, rows, rest) = &mut self.loops[at] {
                hold(self.session, rows, rest).await?;
            }
        }
        let mut callers = std::mem::take(self.session.calls.callers.get_mut());
        let held = async {
            for (_, rows, rest) in callers.iter_mut().flat_map(|caller| &mut caller.loops) {
                hold(self.session, rows, rest).await?;
            }
            Ok(())
        }
        .await;
        *self.session.calls.callers.get_mut() = callers;
        held
    }

    /// Lets the CALL or DO that runs next end the transaction, and lends it the open loops.
    /// Returns `false` if an exception handler, a change or a cursor is in the way.
    pub(super) fn pass_transaction(&mut self) -> bool {
        let has_cursor = self.loops.iter().any(|rows| matches!(rows, LoopRows::Cursor(_)));
        if self.subtransactions > 0 || self.writing_loops > 0 || self.is_sql || has_cursor {
            return false;
        }
        let obstacle = self.refuse_kept_labels().err();
        let loops = self.loops.drain(..).filter_map(|rows| match rows {
            LoopRows::Query(columns, rows, rest) => Some((columns, rows, rest)),
            LoopRows::Cursor(_) => None,
        });
        self.session.calls.callers.get_mut().push(Caller { loops: loops.collect(), obstacle });
        self.session.calls.passes_transaction = true;
        true
    }

    /// Ends what [`Self::pass_transaction`] has begun.
    pub(super) fn take_transaction_back(&mut self) {
        self.session.calls.passes_transaction = false;
        let loops = self.session.calls.callers.get_mut().pop().into_iter().flat_map(|it| it.loops);
        self.loops.extend(loops.map(|(columns, rows, rest)| LoopRows::Query(columns, rows, rest)));
    }

    async fn elements(
        &mut self,
        into: &Targets,
        slice: u32,
        array: &Fragment,
        label: Option<&String>,
        body: &[Statement],
    ) -> Result<Flow, Report> {
        if let [Target { variable, path, .. }] = into.as_slice()
            && let (Slot::Value(to, _), []) = (&self.slots[variable.0], path.as_slice())
            && to.is_array != (slice > 0)
        {
            let message = match slice {
                0 => "FOREACH loop variable must not be of an array type",
                _ => "FOREACH ... SLICE loop variable must be of an array type",
            };
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let (value, ty) = self.evaluate(array, None).await?;
        if value.is_null() {
            return Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "FOREACH expression must not be null",
            ));
        }
        let Datum::Array(array) = value else {
            let message =
                format!("FOREACH expression must yield an array, not type {}", ty.plain_name());
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
        };
        let dimensions = array.dimensions();
        let slice = slice as usize;
        if slice > dimensions.len() {
            let message = format!(
                "slice dimension ({slice}) is out of the valid range 0..{}",
                dimensions.len()
            );
            return Err(Report::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        let inner = &dimensions[dimensions.len() - slice..];
        let size = inner
            .iter()
            .map(|dimension| usize::try_from(dimension.length).unwrap_or(1))
            .product::<usize>()
            .max(1);
        let (mut found, mut flow) = (false, Flow::Next);
        for part in array.chunks(size) {
            found = true;
            let (value, ty): (Datum, SqlType) = match slice {
                0 => (part[0].clone(), ty.element()),
                _ => (
                    common::array::Array::new(inner.to_vec(), part.to_vec())
                        .map_or(Datum::Null, Datum::Array),
                    ty,
                ),
            };
            self.assign_element(into, value, ty).await?;
            if let After::Leave(out) = after(self.statements(body).await?, label) {
                flow = out;
                break;
            }
        }
        self.set_found(found);
        Ok(flow)
    }

    /// Assigns an element to the variable of FOREACH, or its fields to several variables.
    async fn assign_element(
        &mut self,
        into: &Targets,
        value: Datum,
        ty: SqlType,
    ) -> Result<(), Report> {
        match into.as_slice() {
            [target] => self.assign(target, value, ty).await?,
            targets => {
                let Slot::Row(Some(row), values) = Slot::row(ty, &value)? else {
                    return Err(Report::new(
                        SqlState::DATATYPE_MISMATCH,
                        "FOREACH loop variable must not be of more columns than the elements",
                    ));
                };
                let columns: Vec<_> =
                    row.definition().visible().map(|(_, attribute)| attribute.ty).collect();
                let mut values = values.unwrap_or_default().into_iter().zip(columns);
                for target in targets {
                    let (value, ty) = values.next().unwrap_or((Datum::Null, Scalar::Text.into()));
                    self.assign(target, value, ty).await?;
                }
            }
        }
        Ok(())
    }
}

/// Computes and reads all remaining rows of a loop.
async fn hold(
    session: &mut SessionState,
    rows: &mut RowReader,
    rest: &mut Option<Box<PacedRows>>,
) -> Result<(), Report> {
    if let Some(mut rest) = rest.take() {
        rows.append(rest.up_to(session, u64::MAX).await?);
    }
    rows.hold().await
}
