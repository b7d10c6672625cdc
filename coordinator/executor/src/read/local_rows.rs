//! Rows that a statement's plans read and the coordinator has: what its WITH parts returned, and
//! what it is about to write.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use batch::context::StatementContext;
use batch::memory::{Reservation, batch_bytes};
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use compiler::bound::WRITTEN_ROWS;
use functions::sizes::row_bytes;
use futures::StreamExt;
use logical::{GivenRows, LogicalQuery};

use crate::prepared::Prepared;
use crate::read::select::{run_plan, run_source};
use crate::read::source::Source;
use crate::result::Rows;
use crate::result::buffer::batch_of;
use crate::result::stream::{ResultStream, batch_rows};
use crate::session::SessionState;

const PURPOSE: &str = "the rows of a statement";

/// What the plans of one statement read besides tables: its snapshot, the rows of its parts, its
/// parameters.
pub struct PlanInputs<'a> {
    pub context: Arc<StatementContext>,
    pub prepared: &'a Prepared,
    pub parameters: &'a [Datum],
    pub(crate) parts: HashMap<String, GivenRows>,
    /// For the rows that the statement keeps in memory until it ends.
    memory: Reservation,
}

impl<'a> PlanInputs<'a> {
    /// Nothing but the snapshot and the parameters.
    pub fn new(
        context: Arc<StatementContext>,
        prepared: &'a Prepared,
        parameters: &'a [Datum],
    ) -> Self {
        Self {
            context,
            prepared,
            parameters,
            parts: HashMap::new(),
            memory: Reservation::new(PURPOSE),
        }
    }

    /// Adds the rows of a part.
    pub fn add(
        &mut self,
        name: &str,
        types: &[SqlType],
        rows: &[Vec<Datum>],
    ) -> Result<(), Report> {
        self.parts.insert(name.to_owned(), source_of(types, rows)?);
        Ok(())
    }

    /// Adds the rows of a part, as [`crate::result::buffer::RowBuffer`] gives them.
    pub(crate) async fn add_rows(
        &mut self,
        name: &str,
        types: &[SqlType],
        rows: Rows,
    ) -> Result<(), Report> {
        let mut stream = match rows {
            Rows::Values(rows) => return self.add(name, types, &rows),
            Rows::Batches(stream) => stream,
            Rows::Stored(_) | Rows::Batch(_) => {
                return Err(Report::internal("a part of a statement gives stored rows"));
            }
        };
        let kept = GivenRows::default();
        while let Some(batch) = stream.next().await.transpose()? {
            kept.push(batch)?;
        }
        kept.finish()?;
        self.parts.insert(name.to_owned(), kept);
        Ok(())
    }

    /// Reserves memory until the statement ends.
    pub fn reserve(&self, bytes: usize) -> Result<(), Report> {
        self.memory.grow(bytes)
    }

    /// Starts a plan.
    pub async fn batches(
        &self,
        session: &mut SessionState,
        plan: &LogicalQuery,
    ) -> Result<ResultStream, Report> {
        let plan = self.with_parts(plan);
        run_plan(session, &self.context, self.prepared, &plan, self.parameters).await
    }

    /// Starts the plan whose rows are written. The caller may also take values of `value_types`.
    /// It says whether it `locks_rows`.
    pub(crate) async fn source(
        &self,
        session: &mut SessionState,
        plan: &LogicalQuery,
        value_types: Option<&[SqlType]>,
        locks_rows: bool,
    ) -> Result<Source, Report> {
        if self.prepared.bound.calls_routines {
            session.open_statement_block();
        }
        run_source(session, self, &self.with_parts(plan), value_types, locks_rows).await
    }

    fn with_parts<'p>(&self, plan: &'p LogicalQuery) -> Cow<'p, LogicalQuery> {
        match self.parts.is_empty() {
            true => Cow::Borrowed(plan),
            false => Cow::Owned(plan.with_rows(&self.parts)),
        }
    }

    /// All rows of a plan, as values of these types.
    pub async fn rows(
        &self,
        session: &mut SessionState,
        plan: &LogicalQuery,
        types: &[SqlType],
    ) -> Result<Vec<Vec<Datum>>, Report> {
        reserved_rows(self.batches(session, plan).await?, types, &self.memory).await
    }

    /// The same for a plan over rows that are being written.
    pub(crate) async fn over_written(
        &self,
        session: &mut SessionState,
        plan: &LogicalQuery,
        written: (&[SqlType], &[Vec<Datum>]),
        types: &[SqlType],
    ) -> Result<Vec<Vec<Datum>>, Report> {
        let source = HashMap::from([(WRITTEN_ROWS.to_owned(), source_of(written.0, written.1)?)]);
        let plan = plan.with_rows(&source);
        reserved_rows(self.batches(session, &plan).await?, types, &Reservation::new(PURPOSE)).await
    }
}

async fn reserved_rows(
    mut batches: ResultStream,
    types: &[SqlType],
    memory: &Reservation,
) -> Result<Vec<Vec<Datum>>, Report> {
    let mut rows = Vec::new();
    while let Some(batch) = batches.next().await {
        let before = rows.len();
        batch_rows(&batch?, types, &mut rows)?;
        memory.grow(rows[before..].iter().map(|row| row_bytes(row)).sum())?;
    }
    Ok(rows)
}

/// Rows as a plan reads them.
pub fn source_of(types: &[SqlType], rows: &[Vec<Datum>]) -> Result<GivenRows, Report> {
    let (mut batches, mut start, mut bytes) = (Vec::new(), 0, 0);
    for (at, row) in rows.iter().enumerate() {
        if bytes >= batch_bytes() {
            batches.push(batch_of(types, &rows[start..at])?);
            (start, bytes) = (at, 0);
        }
        bytes += row_bytes(row);
    }
    batches.push(batch_of(types, &rows[start..])?);
    Ok(batches.into())
}
