//! A cursor whose FETCH has another role or other settings than its DECLARE or OPEN.
//!
//! For its first FETCH the query then runs again, on the snapshot of the opening. So a cursor that
//! a SECURITY DEFINER function returns shows only what the function's caller may see. A query with
//! volatile functions must run only once, so it does not start before that FETCH. Rows are locked
//! at the opening nevertheless ([`super::relocking`]).
//!
//! A function may also move a cursor before it returns it. A position has no meaning in another
//! result, so the query then runs again only to be compared, and the FETCH is refused if its
//! [reader](super::readers) has other rows.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use batch::context::StatementContext;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::BoundStatement;
use futures::TryStreamExt;
use logical::LogicalQuery;
use schema::settings::Settings;
use syntax::statement::cursor::Movement;

use super::digest::Digest;
use super::lazy_parts::lazy_parts;
use super::paced::{PacedRows, QueryRows, calls_volatile, followed};
use super::readers::Readers;
use super::relocking::{
    Effects, Relocking, asks_for_identity, asks_outside_volatile_calls, depends_on_session,
    is_volatile,
};
use super::{Cursor, ScrollRows};
use crate::execute::attempt::HeldSnapshot;
use crate::prepared::Prepared;
use crate::read::by_rows::{self, ByRows, Wanted};
use crate::read::select::{statement_context, with_transition_tables};
use crate::session::SessionState;
use crate::stale_map;

/// What it takes to run a cursor's query again.
pub(super) struct Reopening {
    prepared: Arc<Prepared>,
    plan: LogicalQuery,
    parameters: Vec<Datum>,
    context: Arc<StatementContext>,
    /// What its stable functions read.
    snapshot: Option<Arc<HeldSnapshot>>,
    opener: Settings,
    /// Whether the query must not run before the first FETCH.
    pub(super) waits: bool,
    /// Whether the query calls locking queries, which it can only while its DECLARE runs.
    is_final: bool,
    relocking: Option<Relocking>,
    /// `None` before the first FETCH.
    readers: Option<Readers>,
    /// Whether only the bodies of volatile functions can ask who goes on with the cursor.
    asks_in_calls: bool,
}

/// Before a cursor moves: makes sure that its rows are those which its reader may get.
pub(super) async fn follow_reader(
    session: &mut SessionState,
    cursor: &Cursor,
    movement: Movement,
) -> Result<(), Report> {
    let mut rows = cursor.rows.lock().await;
    let is_forward = match movement {
        Movement::Forward(on) | Movement::Relative(on) => on > 0,
        Movement::Backward(back) => back < 0,
        Movement::Absolute(row) => u64::try_from(row).is_ok_and(|row| row > rows.at()),
    };
    if is_forward && rows.is_past_end() {
        return Ok(());
    }
    let reaches_only_new_rows =
        is_forward && rows.paced.as_ref().is_some_and(|paced| paced.computed() <= rows.at());
    let is_due = |it: &mut Box<Reopening>| {
        // The volatile functions of paced rows run as the role that fetches them.
        let is_own = reaches_only_new_rows && it.asks_in_calls;
        it.readers.as_ref().is_none_or(|readers| !is_own && !readers.admit(session))
    };
    if let Some(mut reopening) = rows.reopening.take_if(is_due) {
        drop(rows);
        // The rows of another reader must not remain after an error or a cancel.
        cursor.fail();
        match reopening.readers {
            None => Box::pin(reopening.begin(session, cursor)).await?,
            Some(_) => Box::pin(reopening.compare(session, cursor)).await?,
        }
        cursor.failed.store(false, Ordering::Relaxed);
        rows = cursor.rows.lock().await;
        rows.reopening = Some(reopening).filter(|it| it.readers.is_some());
    }
    if rows.paced.as_ref().is_some_and(|paced| !paced.is_done())
        && let Some(readers) = rows.reopening.as_mut().and_then(|it| it.readers.as_mut())
    {
        readers.extend(session);
    }
    Ok(())
}

impl Reopening {
    /// `None` for a query whose rows do not depend on their reader.
    pub(super) async fn of(
        session: &SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
        relocking: Option<Relocking>,
    ) -> Result<Option<Box<Self>>, Report> {
        let BoundStatement::Query { query } = &prepared.bound.statement else { return Ok(None) };
        if !session.transaction.is_begun() {
            return Ok(None);
        }
        let plan = with_transition_tables(session, &query.plan);
        if relocking.is_none() && !depends_on_session(session, prepared, &plan) {
            return Ok(None);
        }
        let is_final = session.statement.locking.is_some();
        let waits = !is_final && (calls_volatile(prepared) || is_volatile(prepared, &plan));
        Ok(Some(Box::new(Self {
            prepared: Arc::clone(prepared),
            plan: plan.into_owned(),
            parameters: parameters.to_vec(),
            context: statement_context(session, &prepared.view).await?,
            snapshot: session.statement.attempt.snapshot.upgrade(),
            opener: session.settings.clone(),
            waits,
            is_final,
            relocking,
            readers: None,
            asks_in_calls: false,
        })))
    }

    /// Gives a cursor that has not moved the rows of its first reader, and notes that reader if a
    /// later one may have other rows.
    async fn begin(&mut self, session: &mut SessionState, cursor: &Cursor) -> Result<(), Report> {
        let stays = !self.waits && session.settings.is_like(&self.opener);
        let new = if stays { None } else { self.rows(session, &cursor.name).await? };
        let mut rows = cursor.rows.lock().await;
        if let Some((first, rest)) = new {
            *rows = ScrollRows::new(first, rows.scroll(), 0).with_rest(rest);
        }
        let readers = Readers::first(session);
        if readers.admit_all() && rows.paced.is_none() {
            return Ok(());
        }
        let lazy = lazy_parts(self.prepared.view.state(), self.plan.query());
        let locks_ask = self.relocking.as_ref().is_some_and(Relocking::asks_later_readers);
        if locks_ask || asks_for_identity(&self.prepared, &lazy) {
            self.asks_in_calls = !locks_ask && !asks_outside_volatile_calls(&self.prepared, &lazy);
            self.readers = Some(readers);
            rows.digest = Some(Digest::default());
        }
        Ok(())
    }

    /// 0A000 unless a later reader has the rows that the cursor has. Paced rows are compared as far
    /// as they have been computed, and the reader's own run supplies the rest.
    async fn compare(&mut self, session: &mut SessionState, cursor: &Cursor) -> Result<(), Report> {
        let (known, computed) = {
            let mut rows = cursor.rows.lock().await;
            rows.read_all().await?;
            (rows.digest.ok_or_else(other_rows)?, rows.paced.as_ref().map(|it| it.computed()))
        };
        let effects = Effects::of(session).await?;
        let (mut stream, mut rest) =
            self.rows(session, &cursor.name).await?.ok_or_else(other_rows)?;
        if let Some(paced) = &mut rest {
            let more = paced.up_to(session, computed.unwrap_or(u64::MAX)).await?;
            stream = followed(Some(stream), more);
        }
        let mut digest = Digest::default();
        while let Some(batch) = stream.try_next().await? {
            digest = digest.with(&batch).ok_or_else(other_rows)?;
        }
        if digest != known || effects.have_grown(session).await? {
            return Err(other_rows());
        }
        cursor.rows.lock().await.paced = rest.filter(|_| computed.is_some());
        self.readers.iter_mut().for_each(|readers| readers.add(session));
        Ok(())
    }

    /// The rows for the session as it is now; `None` if the query cannot run again.
    async fn rows(
        &mut self,
        session: &mut SessionState,
        cursor: &str,
    ) -> Result<Option<QueryRows>, Report> {
        let outer = session.statement.attempt.clone();
        session.statement.attempt.snapshot =
            self.snapshot.as_ref().map_or_else(Weak::new, Arc::downgrade);
        let rows = Box::pin(self.run(session, cursor)).await;
        // A locked row that has changed since the opening fails the FETCH, which cannot run again.
        session.statement.attempt = outer;
        rows.map_err(stale_map::as_conflict)
    }

    async fn run(
        &mut self,
        session: &mut SessionState,
        cursor: &str,
    ) -> Result<Option<QueryRows>, Report> {
        let due = self.relocking.as_mut().filter(|it| it.is_due(&self.opener, &session.settings));
        let plan = match due {
            Some(relocking) => &Box::pin(relocking.plan(session, cursor, &self.parameters)).await?,
            None if self.is_final => return Ok(None),
            None => &self.plan,
        };
        let context = Arc::new(StatementContext {
            settings: session.expression_settings(),
            lookup: Some(session.catalog_lookup(&self.prepared.view)),
            ..StatementContext::clone(&self.context)
        });
        let arguments = (self.prepared.bound.parameters.as_slice(), self.parameters.as_slice());
        let may_pace = calls_volatile(&self.prepared);
        let wanted = if may_pace { Wanted::Written } else { Wanted::Deferred };
        let mut by_rows = ByRows::of(session, &self.prepared, plan, arguments, wanted);
        if may_pace && let Some(run) = by_rows.paced(session, &context).await? {
            return Ok(Some((followed(None, None), Some(PacedRows::new(session, run)))));
        }
        Ok(Some((by_rows::batches(by_rows.run(session, &context).await?.0)?, None)))
    }
}

fn other_rows() -> Report {
    Report::unsupported(
        "going on with a cursor that a function has moved, if its query has effects or gives \
         other rows under the present role and custom settings",
    )
    .with_hint("Let the function return the cursor without a FETCH or a MOVE.")
}
