//! The writes that a statement has not sent yet, and how its BEFORE triggers come to see them.
//!
//! A statement sends its rows in batches, but a BEFORE row trigger must see the earlier ones. So
//! the batch is lent to the session while the trigger runs, and is sent only if the trigger starts
//! a statement that could read it, or sets a savepoint. A trigger that computes values, or that
//! uses other tables, leaves the batch whole.
//!
//! The batch is always sent outside of all statements and savepoints of the trigger. So no rollback
//! inside the trigger undoes it, and no exception handler there catches its errors.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use rpc::worker_api::LockMode;
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;
use schema::target_tree::TargetTree;
use schema::write_set::{Refusal, RowEvent, WriteSet};
use tokio::sync::Mutex;
use txn::transaction::{Committed, Transaction};

use crate::footprint::Footprint;
use crate::hosts::Running;
use crate::locks::lock_rows::lock_rows;
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::triggers::firing::Firing;

/// The writes of one part of a statement, with the tables that they go to.
pub(crate) type PartWrites = (Arc<TargetTree>, WriteSet);

/// What a statement has written and not sent.
pub(crate) struct Unsent {
    pub targets: Arc<TargetTree>,
    pub writes: WriteSet,
    /// Of the statement's earlier parts, in their order.
    pub earlier: Vec<PartWrites>,
    /// Whether a trigger has run a statement or set a savepoint. Then the statement cannot simply
    /// start again.
    pub has_effects: bool,
    /// Whether a trigger may have changed rows since the statement locked them.
    pub may_be_outdated: bool,
}

impl Unsent {
    pub(crate) fn new(targets: &Arc<TargetTree>) -> Self {
        Self {
            targets: Arc::clone(targets),
            writes: WriteSet::default(),
            earlier: Vec::new(),
            has_effects: false,
            may_be_outdated: false,
        }
    }

    /// Sends all of it, in the statement's own transaction or else the block's.
    pub(crate) async fn send(
        &mut self,
        session: &mut SessionState,
        mut own: Option<&mut Transaction>,
    ) -> Result<(), Report> {
        for (targets, writes) in &mut self.earlier {
            send(session, own.as_deref_mut(), targets, writes).await?;
        }
        send(session, own, &self.targets, &mut self.writes).await
    }

    /// Calls a trigger's function, whose statements see these writes.
    pub(crate) async fn fire(
        &mut self,
        session: &mut SessionState,
        firing: &Firing<'_>,
    ) -> Result<Option<Vec<Datum>>, Report> {
        let unsent = std::mem::replace(self, Self::new(&self.targets));
        let loan = Arc::new(Mutex::new(Loan { unsent, events: Vec::new(), error: None }));
        let outer = std::mem::replace(&mut session.calls.lent, Lent(Arc::downgrade(&loan)));
        let returned = Arc::clone(&session.hosts.routines).fire(session, firing).await;
        session.calls.lent = outer;
        let mut loan = loan.lock().await;
        std::mem::swap(self, &mut loan.unsent);
        session.statement.row_events.append(&mut loan.events);
        loan.error.take().map_or(returned, Err)
    }

    /// 27000 if a trigger has changed a locked row: writing it would lose that change.
    pub(crate) async fn require_unchanged(
        &self,
        session: &mut SessionState,
        target: &TargetTable,
        (key, old): (&Bytes, &[Datum]),
        action: &str,
    ) -> Result<(), Report> {
        if !self.may_be_outdated {
            return Ok(());
        }
        let wait = session.lock_wait();
        let transaction = transaction_of(session, None).await?;
        let keys = vec![key.clone()];
        let locked = lock_rows(transaction, target, keys, LockMode::ForNoKeyUpdate, wait).await?;
        if let Some(found) = locked.into_iter().next().flatten()
            && target.encode(&target.decode(&found.row)?, None)? == target.encode(old, None)?
        {
            return Ok(());
        }
        Err(changed_by_trigger(action))
    }

    /// Whether a statement of a trigger may read or write the tables of these writes.
    fn concerns(&self, prepared: &Prepared) -> bool {
        let bound = &prepared.bound;
        let names_its_tables = matches!(
            bound.statement,
            BoundStatement::Query { .. }
                | BoundStatement::Insert(_)
                | BoundStatement::Update(_)
                | BoundStatement::Delete(_)
        );
        let is_written = |table: Oid| {
            let mut trees = self.earlier.iter().map(|(targets, _)| targets).chain([&self.targets]);
            trees.any(|targets| targets.position(table).is_ok())
                || prepared.view.state().children(table).next().is_some()
        };
        !names_its_tables
            || bound.calls_routines
            || prepared.has_consequences
            || bound.accesses.relations.iter().any(|access| is_written(access.relation))
    }
}

/// The writes that are lent to the running trigger. A cancelled statement takes them with it.
#[derive(Default)]
pub(crate) struct Lent(Weak<Mutex<Loan>>);

struct Loan {
    unsent: Unsent,
    /// Of the rows that were sent: they belong to the statement, not to the trigger.
    events: Vec<RowEvent>,
    /// Why they could not be sent, without the context of the trigger.
    error: Option<Report>,
}

impl Loan {
    async fn send(&mut self, session: &mut SessionState) -> Result<(), Report> {
        self.unsent.has_effects = true;
        std::mem::swap(&mut session.statement.row_events, &mut self.events);
        let sent = Box::pin(self.unsent.send(session, None)).await;
        std::mem::swap(&mut session.statement.row_events, &mut self.events);
        sent.inspect_err(|error| self.error = Some(error.clone()))
    }
}

impl SessionState {
    /// Sends the writes that are lent to the running trigger, which is about to set a savepoint.
    pub async fn send_lent_writes(&mut self) -> Result<(), Report> {
        let Some(loan) = self.calls.lent.0.upgrade() else { return Ok(()) };
        loan.lock().await.send(self).await
    }

    /// Runs a statement of a function, after the lent writes that it may see.
    pub fn execute_in_routine<'a>(
        &'a mut self,
        prepared: &'a Arc<Prepared>,
        parameters: Vec<Datum>,
    ) -> Running<'a, StatementResult> {
        let statements = Arc::clone(&self.hosts.statements);
        let Some(loan) = self.calls.lent.0.upgrade() else {
            return statements.execute(self, prepared, parameters);
        };
        Box::pin(async move {
            let mut loan = loan.lock().await;
            loan.unsent.has_effects = true;
            if loan.unsent.concerns(prepared) {
                loan.unsent.may_be_outdated |= prepared.footprint() == Footprint::Other;
                loan.send(self).await?;
            }
            let lent = std::mem::take(&mut self.calls.lent);
            let result = statements.execute(self, prepared, parameters).await;
            self.calls.lent = lent;
            result
        })
    }
}

/// Writes provisionally, in the statement's own transaction or else the block's; a large set goes
/// in pieces.
pub(crate) async fn send(
    session: &mut SessionState,
    mut own: Option<&mut Transaction>,
    targets: &TargetTree,
    writes: &mut WriteSet,
) -> Result<(), Report> {
    let (version, wait) = (targets.version(), session.lock_wait());
    while !writes.is_empty() {
        let mut piece = writes.take_piece();
        let piece = piece.as_mut().unwrap_or(&mut *writes);
        let refusal = match own.as_deref_mut() {
            Some(own) => own.write(version, piece, wait).await?,
            None => session.write(version, piece, wait).await?,
        };
        refused(session, targets, refusal)?;
    }
    Ok(())
}

/// Sends the last writes of a statement, with the commit of its own transaction if it has one.
pub(crate) async fn send_last(
    session: &mut SessionState,
    own: Option<Transaction>,
    targets: &TargetTree,
    writes: &mut WriteSet,
) -> Result<(), Report> {
    let (version, wait) = (targets.version(), session.lock_wait());
    let refusal = match own {
        Some(own) => match own.commit(version, writes, wait).await? {
            Committed::At(at) => {
                session.last_commit = session.last_commit.max(at);
                None
            }
            Committed::Refused(refusal) => Some(refusal),
        },
        None => session.write(version, writes, wait).await?,
    };
    refused(session, targets, refusal)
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

/// The statement's own transaction, or the block's.
pub(crate) async fn transaction_of<'a>(
    session: &'a mut SessionState,
    own: Option<&'a mut Transaction>,
) -> Result<&'a mut Transaction, Report> {
    if let Some(own) = own {
        return Ok(own);
    }
    let block = session.transaction.transaction(&session.coordinator).await?;
    block.ok_or_else(|| Report::internal("no transaction to lock rows in"))
}

/// The error for a row that is to be `updated` or `deleted`, after a trigger has changed it.
pub(crate) fn changed_by_trigger(action: &str) -> Report {
    let message = format!(
        "tuple to be {action} was already modified by an operation triggered by the current command"
    );
    Report::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).with_hint(
        "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to \
         other rows.",
    )
}
