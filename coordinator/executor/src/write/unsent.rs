//! The writes that a statement has not sent yet, and how its functions and triggers see them.
//!
//! A statement sends its rows in batches, but a volatile function must see the earlier ones, and
//! must not be overwritten by them. So the batch is lent to the session for the whole statement,
//! and is sent as soon as any function starts a statement that could read it. A function that
//! computes values, or that uses other tables, leaves the batch whole.
//!
//! The batch belongs to no savepoint of the function. So no rollback there undoes it, and no
//! exception handler catches its errors.
//!
//! In the other direction, the statement writes no row that a function has written since the
//! snapshot ([`Unsent::require_unchanged`]).

use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, Timestamp};
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use parking_lot::Mutex;
use rpc::worker_api::LockMode;
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;
use schema::target_tree::TargetTree;
use schema::write_set::{Refusal, RowEvent, WriteSet};
use txn::transaction::row_watch::RowWatch;
use txn::transaction::{Committed, Transaction};

use crate::execute::attempt::{self, only_reads};
use crate::footprint::Footprint;
use crate::hosts::Running;
use crate::locks::lock_rows::lock_each_tree_row;
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;

/// Writes that are kept before they flow to their owners.
pub(crate) const WRITE_SET_BYTES_MAX: usize = 8 << 20;
/// It is also sent when its events take so much.
const EVENT_BYTES_MAX: usize = 8 * WRITE_SET_BYTES_MAX;
/// A batch keeps the events of so many rows that functions have sent.
const SENT_EVENTS_MAX: usize = 1_024;

/// What a statement has written and not sent.
pub(crate) struct Unsent {
    batch: Arc<Mutex<Batch>>,
    watch: Option<Arc<RowWatch>>,
    /// The transaction of a statement outside a block, once it has needed one. Such a statement
    /// runs no user-defined code.
    own: Option<Transaction>,
}

/// The part of it that functions can reach.
struct Batch {
    /// The writes of the statement's finished parts, in their order.
    earlier: Vec<PartWrites>,
    current: PartWrites,
    watch: Option<Arc<RowWatch>>,
    /// How many calls and savepoints the session is in, outside of the statement's functions.
    depth: usize,
    savepoints: usize,
    /// The statement's [`rpc::locks::LockWait::restarts`] and its `read_at`.
    restarts: (bool, OnceLock<Timestamp>),
    /// Of the rows that a function has sent: they belong to the statement.
    events: Vec<RowEvent>,
    /// Why a function could not send them.
    failure: Option<Report>,
}

/// The writes of one part of a statement.
struct PartWrites {
    targets: Arc<TargetTree>,
    writes: WriteSet,
    /// Rows that get other values in a unique key, but are not yet locked for that.
    rekeyed: Vec<(Oid, Bytes)>,
}

impl Unsent {
    /// An empty batch for these tables, which is lent to the session until it is dropped.
    pub(crate) fn new(session: &mut SessionState, targets: &Arc<TargetTree>) -> Self {
        let attempt = &session.statement.attempt;
        let watch = attempt.watch.upgrade();
        let batch = Arc::new(Mutex::new(Batch {
            earlier: Vec::new(),
            current: PartWrites::new(targets),
            watch: watch.clone(),
            depth: session.calls.depth(),
            savepoints: session.transaction.savepoints(),
            restarts: (attempt.restarts, attempt.read_at.clone()),
            events: Vec::new(),
            failure: None,
        }));
        session.calls.lent = Lent(Arc::downgrade(&batch));
        let open = &mut session.calls.batches.0;
        open.retain(|it| it.strong_count() > 0);
        open.push(Arc::downgrade(&batch));
        Self { batch, watch, own: None }
    }

    /// Begins the writes of the statement's next part.
    pub(crate) fn next_part(&mut self, targets: &Arc<TargetTree>) -> Result<(), Report> {
        let batch = &mut *self.batch.lock();
        let mut finished = std::mem::replace(&mut batch.current, PartWrites::new(targets));
        finished.writes.reserve()?;
        batch.earlier.push(finished);
        Ok(())
    }

    /// Works on the writes of the running part.
    pub(crate) fn with_writes<T>(&self, work: impl FnOnce(&mut WriteSet) -> T) -> T {
        work(&mut self.batch.lock().current.writes)
    }

    /// Works on the event of the last row that has one, which a function may have sent since.
    pub(crate) fn with_last_event(&self, work: impl FnOnce(&mut RowEvent)) {
        self.with_latest_event(|_| true, work);
    }

    /// The same for the last event that meets a condition.
    pub(crate) fn with_latest_event(
        &self,
        is_wanted: impl Fn(&RowEvent) -> bool,
        work: impl FnOnce(&mut RowEvent),
    ) {
        let batch = &mut *self.batch.lock();
        let events = batch.events.iter_mut().chain(batch.current.writes.events_mut());
        if let Some(event) = events.rev().find(|event| is_wanted(event)) {
            work(event);
        }
    }

    /// Whether it is time to send them.
    pub(crate) fn is_large(&self) -> bool {
        let batch = self.batch.lock();
        batch.current.writes.bytes() >= WRITE_SET_BYTES_MAX
            || batch.current.writes.event_bytes() >= EVENT_BYTES_MAX
            || batch.events.len() >= SENT_EVENTS_MAX
    }

    /// Notes a row that must be locked FOR UPDATE before it is written.
    pub(crate) fn note_rekeyed(&self, table: Oid, key: Bytes) {
        self.batch.lock().current.rekeyed.push((table, key));
    }

    /// Whether a function or a trigger of the statement has written a row.
    pub(crate) fn is_changed(&self, target: &TargetTable, key: &Bytes) -> Result<bool, Report> {
        self.watch.as_ref().map_or(Ok(false), |watch| watch.has(target.table.storage, key))
    }

    /// 27000 for such a row, which is to be `updated` or `deleted`: that would lose the change.
    pub(crate) fn require_unchanged(
        &self,
        target: &TargetTable,
        key: &Bytes,
        action: &str,
    ) -> Result<(), Report> {
        if !self.is_changed(target, key)? {
            return Ok(());
        }
        let message = format!(
            "tuple to be {action} was already modified by an operation triggered by the current \
             command"
        );
        Err(Report::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).with_hint(
            "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to \
             other rows.",
        ))
    }

    /// The block's transaction, or else the statement's own.
    pub(crate) async fn transaction<'a>(
        &'a mut self,
        session: &'a mut SessionState,
    ) -> Result<&'a mut Transaction, Report> {
        if self.own.is_none() && !session.transaction.is_begun() {
            self.own = Some(Transaction::begin(&session.coordinator).await?);
        }
        transaction_of(session, self.own.as_mut()).await
    }

    /// See [`attempt::row_changed`].
    pub(crate) fn row_changed(
        &mut self,
        session: &mut SessionState,
        is_deleted: bool,
    ) -> Result<(), Report> {
        self.continue_in_block(session);
        attempt::row_changed(session, is_deleted)
    }

    /// Hands the statement's own transaction to a block, which the driver ends.
    fn continue_in_block(&mut self, session: &mut SessionState) {
        session.open_statement_block();
        if let Some(own) = self.own.take() {
            session.transaction.adopt(own);
        }
    }

    /// Sends all of it provisionally.
    pub(crate) async fn send(&mut self, session: &mut SessionState) -> Result<(), Report> {
        session.statement.keep_events(self.take_sent_events())?;
        let parts = self.batch.lock().take();
        if parts.is_empty() {
            return Ok(());
        }
        self.transaction(session).await?;
        send(session, self.own.as_mut(), parts, self.watch.as_deref()).await
    }

    /// The same, if it is large.
    pub(crate) async fn send_if_large(&mut self, session: &mut SessionState) -> Result<(), Report> {
        // That future is large, and this one is moved for each row.
        if self.is_large() { Box::pin(self.send(session)).await } else { Ok(()) }
    }

    /// Takes the events of the rows that the statement's functions have sent.
    pub(crate) fn take_sent_events(&self) -> Vec<RowEvent> {
        std::mem::take(&mut self.batch.lock().events)
    }

    /// Sends the rest, and commits outside a block.
    pub(crate) async fn finish(mut self, session: &mut SessionState) -> Result<(), Report> {
        // The commit of a block makes sure first that its notifications can be sent.
        if !session.transaction.is_begun() && !session.notifications.is_empty() {
            self.continue_in_block(session);
        }
        if session.transaction.is_begun() && self.own.is_none() {
            return self.send(session).await;
        }
        let (version, mut parts) = {
            let mut batch = self.batch.lock();
            (batch.current.targets.version(), batch.take())
        };
        // The last writes go with the commit, unless they are many.
        let last = parts.pop_if(|part| part.writes.bytes() < WRITE_SET_BYTES_MAX);
        if !parts.is_empty() {
            self.transaction(session).await?;
            send(session, self.own.as_mut(), parts, None).await?;
        }
        session.locks.require_held()?;
        let wait = session.lock_wait();
        let (committed, last) = match (self.own.take(), last) {
            (None, None) => return Ok(()),
            (None, Some(mut last)) => {
                let refusal = session.write(version, &mut last.writes, wait).await?;
                return refused(session, &last.targets, refusal);
            }
            (Some(own), None) if own.prepare_participants().is_empty() => {
                return own.commit_locks().await;
            }
            (Some(own), None) => (own.commit(version, &mut WriteSet::default(), wait).await?, None),
            (Some(mut own), Some(mut last)) => {
                last.lock_rekeyed(session, Some(&mut own)).await?;
                (own.commit(version, &mut last.writes, wait).await?, Some(last))
            }
        };
        match (committed, last) {
            (Committed::At(at), _) => session.last_commit = session.last_commit.max(at),
            (Committed::Refused(it), Some(last)) => refused(session, &last.targets, Some(it))?,
            (Committed::Refused(_), None) => return Err(concurrent_change(false)),
        }
        Ok(())
    }
}

impl PartWrites {
    fn new(targets: &Arc<TargetTree>) -> Self {
        Self { targets: Arc::clone(targets), writes: WriteSet::default(), rekeyed: Vec::new() }
    }

    /// Waits for the transactions that reference the old keys. Nobody else can have changed the
    /// rows, which are locked in the weaker mode.
    async fn lock_rekeyed(
        &self,
        session: &mut SessionState,
        own: Option<&mut Transaction>,
    ) -> Result<(), Report> {
        if self.rekeyed.is_empty() {
            return Ok(());
        }
        let how = (LockMode::ForUpdate, session.lock_wait());
        let transaction = transaction_of(session, own).await?;
        Box::pin(lock_each_tree_row(transaction, &self.targets, &self.rekeyed, how, |_, _| Ok(())))
            .await
    }

    /// A large set goes in pieces.
    async fn send(
        mut self,
        session: &mut SessionState,
        mut own: Option<&mut Transaction>,
    ) -> Result<(), Report> {
        self.lock_rekeyed(session, own.as_deref_mut()).await?;
        let (version, wait) = (self.targets.version(), session.lock_wait());
        while !self.writes.is_empty() {
            let mut piece = self.writes.take_piece();
            let piece = piece.as_mut().unwrap_or(&mut self.writes);
            let refusal = match own.as_deref_mut() {
                Some(own) => own.write(version, piece, wait).await?,
                None => session.write(version, piece, wait).await?,
            };
            refused(session, &self.targets, refusal)?;
        }
        Ok(())
    }
}

impl Batch {
    /// Takes out the parts that have writes.
    fn take(&mut self) -> Vec<PartWrites> {
        let mut parts = std::mem::take(&mut self.earlier);
        parts.retain(|part| !part.writes.is_empty());
        if !self.current.writes.is_empty() {
            let empty = PartWrites::new(&self.current.targets);
            parts.push(std::mem::replace(&mut self.current, empty));
        }
        parts
    }

    /// Whether it must be sent before a statement of a function runs.
    fn is_due(&self, prepared: &Prepared, savepoints: usize) -> bool {
        let mut parts = self.earlier.iter().chain([&self.current]);
        if parts.all(|part| part.writes.is_empty()) {
            return false;
        }
        let bound = &prepared.bound;
        let names_its_tables = matches!(
            bound.statement,
            BoundStatement::Query { .. }
                | BoundStatement::Insert(_)
                | BoundStatement::Update(_)
                | BoundStatement::Delete(_)
        );
        let is_written = |table: Oid| {
            let mut parts = self.earlier.iter().chain([&self.current]);
            parts.any(|part| part.targets.position(table).is_ok())
                || prepared.view.state().children(table).next().is_some()
        };
        // Once the function has written under a savepoint, that cannot be moved past the batch.
        let fixes_savepoint =
            savepoints > self.savepoints && prepared.footprint() == Footprint::Other;
        !names_its_tables
            || fixes_savepoint
            || bound.calls_routines
            || prepared.has_consequences
            || bound.accesses.relations.iter().any(|access| is_written(access.relation))
    }
}

/// The writes that are lent to the running functions. A cancelled statement takes them with it.
#[derive(Default)]
pub(crate) struct Lent(Weak<Mutex<Batch>>);

impl Lent {
    /// Whether their statement runs at this depth of calls.
    pub(crate) fn is_of_depth(&self, depth: usize) -> bool {
        self.0.upgrade().is_some_and(|batch| batch.lock().depth == depth)
    }

    /// Why they could not be sent.
    pub(crate) fn failure(&self) -> Option<Report> {
        self.0.upgrade()?.lock().failure.clone()
    }
}

/// The batches of all statements that are running, at any depth of calls.
#[derive(Default)]
pub(crate) struct OpenBatches(Vec<Weak<Mutex<Batch>>>);

impl SessionState {
    /// Whether a running statement, COPY or foreign key action writes a table, or a partitioned
    /// table above it. Its further rows follow the definition that it began with.
    pub fn is_writing(&self, table: Oid) -> bool {
        let writes = |part: &PartWrites| match part.targets.is_declaratively_partitioned() {
            true => part.targets.members().iter().any(|it| it.target.table.oid == table),
            false => part.targets.root().table.oid == table,
        };
        self.calls.batches.0.iter().filter_map(Weak::upgrade).any(|batch| {
            let batch = batch.lock();
            writes(&batch.current) || batch.earlier.iter().any(writes)
        })
    }

    /// Whether the statement that has called the running function has failed, because its writes
    /// were refused. No exception handler may catch that.
    pub fn has_caller_failed(&self) -> bool {
        self.calls.lent.failure().is_some()
    }

    /// Runs a statement of a function, after the lent writes that it may see.
    pub fn execute_in_routine<'a>(
        &'a mut self,
        prepared: &'a Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Running<'a, StatementResult> {
        let statements = Arc::clone(&self.hosts.statements);
        let Some(batch) = self.calls.lent.0.upgrade() else {
            return statements.execute(self, prepared, parameters);
        };
        let reads_earlier_state = !prepared.bound.calls_routines
            && self.calls.snapshot.upgrade().is_some_and(|snapshot| !snapshot.needs_unsent())
            && only_reads(prepared);
        Box::pin(async move {
            if !reads_earlier_state && prepared.footprint() != Footprint::NoRows {
                self.calls.statements += 1;
                let is_due = batch.lock().is_due(prepared, self.transaction.savepoints());
                if is_due {
                    Box::pin(self.send_lent(&batch)).await?;
                }
            }
            let lent = std::mem::take(&mut self.calls.lent);
            let result = statements.execute(self, prepared, parameters).await;
            self.calls.lent = lent;
            result
        })
    }

    async fn send_lent(&mut self, batch: &Mutex<Batch>) -> Result<(), Report> {
        let (parts, watch, savepoints, restarts) = {
            let mut batch = batch.lock();
            (batch.take(), batch.watch.clone(), batch.savepoints, batch.restarts.clone())
        };
        let of_function = std::mem::take(&mut self.statement.row_events);
        let attempt = &mut self.statement.attempt;
        let own = (attempt.restarts, std::mem::take(&mut attempt.read_at));
        (attempt.restarts, attempt.read_at) = restarts;
        let sent = send(self, None, parts, watch.as_deref()).await;
        (self.statement.attempt.restarts, self.statement.attempt.read_at) = own;
        let events = std::mem::replace(&mut self.statement.row_events, of_function);
        self.transaction.advance_savepoints(savepoints);
        let mut batch = batch.lock();
        let kept =
            events.into_pieces().try_for_each(|piece| piece.map(|it| batch.events.extend(it)));
        sent.and(kept).inspect_err(|error| batch.failure = Some(error.clone()))
    }
}

/// Writes provisionally, in the statement's own transaction or else the block's.
async fn send(
    session: &mut SessionState,
    mut own: Option<&mut Transaction>,
    parts: Vec<PartWrites>,
    watch: Option<&RowWatch>,
) -> Result<(), Report> {
    session.refuse_if_failed()?;
    // After an error the attempt ends, and its watch with it.
    watch.inspect(|watch| watch.pause(true));
    for part in parts {
        part.send(session, own.as_deref_mut()).await?;
    }
    watch.inspect(|watch| watch.pause(false));
    Ok(())
}

/// The error of a write that its owner has refused.
pub(crate) fn refused(
    session: &SessionState,
    targets: &TargetTree,
    refusal: Option<Refusal>,
) -> Result<(), Report> {
    let Some(refusal) = refusal else { return Ok(()) };
    let report = targets.duplicate_error(&refusal, &session.state(), session.settings.format());
    Err(report.unwrap_or_else(|| concurrent_change(false)))
}

async fn transaction_of<'a>(
    session: &'a mut SessionState,
    own: Option<&'a mut Transaction>,
) -> Result<&'a mut Transaction, Report> {
    if let Some(own) = own {
        return Ok(own);
    }
    let block = session.transaction.transaction(&session.coordinator).await?;
    block.ok_or_else(|| Report::internal("no transaction to lock rows in"))
}
