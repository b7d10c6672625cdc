//! INSERT: rows come from a plan (or a list of expressions), are checked, keyed, routed, and
//! committed in one go; large ones flow to their owners as provisional writes and are committed at
//! the end.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use compiler::bound::{BoundInsert, RowCheckKind};
use futures::StreamExt;
use schema::target_table::TargetTable;
use schema::target_tree::TargetTree;
use txn::transaction::{Committed, Transaction, WriteInFlight, commit_statement};

use super::returning::Versions;
use crate::constraints::foreign_keys;
use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::select::{run_plan, statement_context};
use crate::result::stream::batch_rows;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::routine_calls::answering;
use crate::session::SessionState;
use crate::triggers::before_row::insert_row;
use crate::write::on_conflict::{self, Upsert};
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::unsent::{Unsent, refused};

/// Writes that are kept before they flow to their owners.
pub(crate) const WRITE_SET_BYTES_MAX: usize = 8 << 20;
/// Triggers may send the writes before they are many. The events of so many rows are still checked
/// against their limit.
const ROWS_BETWEEN_SENDS_MAX: u64 = 65_536;
/// Row ids are taken this many at a time.
const ROW_IDS_AT_ONCE: u32 = 4_096;

/// Numbers for the rows of tables without a primary key.
#[derive(Default)]
pub(crate) struct RowIds(std::ops::Range<u64>);

impl RowIds {
    /// The stored form and key of a visible row, with its row id where the table has one.
    pub(crate) async fn stored(
        &mut self,
        session: &SessionState,
        target: &TargetTable,
        visible: Vec<Datum>,
    ) -> Result<(bytes::Bytes, Vec<Datum>), Report> {
        let row_id = match target.row_id {
            Some(_) => Some(self.next(session).await?),
            None => None,
        };
        let stored = target.stored(visible, row_id);
        let key = target.key(&stored)?;
        Ok((key, stored))
    }

    async fn next(&mut self, session: &SessionState) -> Result<i64, Report> {
        if self.0.is_empty() {
            // A statement of one row takes one; one that goes on takes many.
            let count = if self.0.start == 0 { 1 } else { ROW_IDS_AT_ONCE };
            self.0 = session.coordinator.take_ids(count).await?;
        }
        let id = self.0.next().ok_or_else(|| Report::internal("no row id was given"))?;
        i64::try_from(id).map_err(|_| Report::internal("row ids are used up"))
    }
}

/// A row that was added.
pub(crate) struct Added {
    /// The table that it is in: the one named, or a partition of it.
    pub table: Oid,
    /// The columns of the named table.
    pub row: Vec<Datum>,
    /// What it was before, if ON CONFLICT has changed it.
    pub old: Option<Vec<Datum>>,
}

impl Added {
    /// What RETURNING shows.
    pub(crate) fn versions(&self) -> Versions<'_> {
        [self.old.as_deref(), Some(&self.row)]
    }

    /// What RETURNING is given beside the row ([`compiler::bound::BoundReturning`]).
    pub(crate) fn given(&self, targets: &TargetTree) -> Vec<Datum> {
        targets
            .is_declaratively_partitioned()
            .then_some(Datum::Oid(self.table.0))
            .into_iter()
            .chain([self.xmax()])
            .collect()
    }

    /// PostgreSQL shows the transaction that has locked the old row; what counts is that it is
    /// not 0.
    pub(crate) fn xmax(&self) -> Datum {
        Datum::Oid(u32::from(self.old.is_some()))
    }
}

/// Adds a new row, with the columns of the named table, to where it belongs; `None`: a trigger has
/// left it out.
pub(crate) async fn add_row(
    session: &mut SessionState,
    targets: &TargetTree,
    (checks, kind): (&RowChecks<'_>, &RowCheckKind),
    row_ids: &mut RowIds,
    named: Vec<Datum>,
    unsent: &mut Unsent,
) -> Result<Option<Added>, Report> {
    common::tasks::interrupt::tick();
    let member = targets.route(&named, session.settings.format())?;
    let target = &member.target;
    let Some(mut visible) = insert_row(session, target, member.placed(named), unsent).await? else {
        return Ok(None);
    };
    checks.complete(session, member, kind, &mut visible).await?;
    checks.check_views(session, member, &visible).await?;
    let (key, stored) = row_ids.stored(session, target, visible).await?;
    let writes = &mut unsent.writes;
    writes.stamp = session.statement.stamp;
    answering(session, target, |_| target.add_insert(writes, key.clone(), &stored)).await?;
    let is_all_visible = stored.len() == target.visible.len();
    let row = member.shown(if is_all_visible { stored } else { target.visible_of(&stored) });
    Ok(Some(Added { table: target.table.oid, row, old: None }))
}

/// The writing half of a statement that adds rows: INSERT and COPY.
pub(crate) struct RowWriter {
    targets: Arc<TargetTree>,
    unsent: Unsent,
    /// Whether user-defined code runs between the rows. It must not overtake a write.
    runs_code: bool,
    /// The statement's own transaction, once it has needed one outside a block.
    own: Option<Transaction>,
    /// What was sent last, while the next rows are made.
    in_flight: Option<WriteInFlight>,
    row_ids: RowIds,
    /// Rows taken.
    pub count: u64,
}

impl RowWriter {
    /// A writer to a table.
    pub(crate) fn new(targets: Arc<TargetTree>) -> Self {
        Self {
            unsent: Unsent::new(&targets),
            runs_code: targets.members().iter().any(|member| {
                member.target.calls_routines
                    || member
                        .target
                        .table
                        .triggers
                        .iter()
                        .any(|trigger| trigger.is_row && trigger.is_before)
            }),
            targets,
            own: None,
            in_flight: None,
            row_ids: RowIds::default(),
            count: 0,
        }
    }

    /// Adds a visible row ([`add_row`]); sends what has come together when it is much.
    pub(crate) async fn add(
        &mut self,
        session: &mut SessionState,
        checks: &RowChecks<'_>,
        visible: Vec<Datum>,
    ) -> Result<Option<Added>, Report> {
        let added = add_row(
            session,
            &self.targets,
            (checks, &RowCheckKind::Inserted),
            &mut self.row_ids,
            visible,
            &mut self.unsent,
        )
        .await?;
        self.count += u64::from(added.is_some());
        let is_due =
            self.runs_code && added.is_some() && self.count.is_multiple_of(ROWS_BETWEEN_SENDS_MAX);
        if is_due || self.unsent.writes.bytes() >= WRITE_SET_BYTES_MAX {
            // It is large, and this future is moved for each row.
            Box::pin(self.send(session)).await?;
        }
        Ok(added)
    }

    /// Waits for what was sent last.
    async fn settle(&mut self, session: &SessionState) -> Result<(), Report> {
        let Some(mut in_flight) = self.in_flight.take() else { return Ok(()) };
        let refusal = in_flight.answer().await?;
        refused(session, &self.targets, refusal)
    }

    async fn send(&mut self, session: &mut SessionState) -> Result<(), Report> {
        self.settle(session).await?;
        let (version, wait) = (self.targets.version(), session.lock_wait());
        let coordinator = Arc::clone(&session.coordinator);
        let transaction = match session.transaction.transaction(&coordinator).await? {
            Some(transaction) => transaction,
            None => {
                if self.own.is_none() {
                    self.own = Some(Transaction::begin(&coordinator).await?);
                }
                self.own.as_mut().expect("it was set above")
            }
        };
        session.statement.row_events.append(&mut self.unsent.writes.take_events());
        let version = transaction.follow_moves(version, &mut self.unsent.writes, wait).await?;
        self.in_flight = Some(transaction.begin_write(version, &mut self.unsent.writes, wait));
        if self.runs_code {
            self.settle(session).await?;
        }
        foreign_keys::check::look_early(session).await
    }

    /// Commits (outside a block) what was added.
    pub(crate) async fn finish(mut self, session: &mut SessionState) -> Result<u64, Report> {
        let (version, wait) = (self.targets.version(), session.lock_wait());
        if session.transaction.is_open() {
            self.settle(session).await?;
            session.statement.row_events.append(&mut self.unsent.writes.take_events());
            self.unsent.send(session, None).await?;
            return Ok(self.count);
        }
        self.settle(session).await?;
        let committed = match self.own.take() {
            Some(own) => own.commit(version, &mut self.unsent.writes, wait).await?,
            None => {
                commit_statement(&session.coordinator, version, &mut self.unsent.writes, wait)
                    .await?
            }
        };
        match committed {
            Committed::At(at) => session.last_commit = session.last_commit.max(at),
            Committed::Refused(refusal) => refused(session, &self.targets, Some(refusal))?,
        }
        Ok(self.count)
    }
}

/// Runs an INSERT.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    bound: &BoundInsert,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let targets = session.target_tree(&prepared.view, bound.target)?;
    let types: Vec<SqlType> = targets.root().visible_types();
    let parameter_types = &prepared.bound.parameters;
    let returning = bound
        .returning
        .as_ref()
        .map(|r| Returning::compile_here(r, &types, parameter_types, session, &prepared.view))
        .transpose()?;
    let context = statement_context(session, &prepared.view).await?;
    let given = PlanInputs::new(Arc::clone(&context), prepared, parameters);
    let mut source = run_plan(session, &context, prepared, &bound.source, parameters).await?;
    let checks = RowChecks::new(session, &types, &bound.checks, &given)?;
    let mut returned = Returned::new(returning.as_ref(), &given);
    let Outcome { count, rows } = if let Some(on_conflict) = &bound.on_conflict {
        let upsert = Upsert { targets: &targets, on_conflict, given: &given, checks: &checks };
        on_conflict::insert(session, upsert, source, returned).await?
    } else {
        let mut writer = RowWriter::new(Arc::clone(&targets));
        while let Some(batch) = source.next().await {
            let mut rows = Vec::new();
            batch_rows(&batch?, &types, &mut rows)?;
            for visible in rows {
                if let Some(added) = writer.add(session, &checks, visible).await? {
                    let beside =
                        if returning.is_some() { added.given(&targets) } else { Vec::new() };
                    returned.add(session, added.versions(), &beside).await?;
                }
            }
        }
        let outcome = returned.finish(session).await?;
        writer.finish(session).await?;
        outcome
    };
    Ok(finished(format!("INSERT 0 {count}"), prepared, returning.is_some(), rows))
}

/// The result of a change: its tag, or the rows of RETURNING under that tag.
pub(crate) fn finished(
    tag: String,
    prepared: &Prepared,
    has_returning: bool,
    rows: Rows,
) -> StatementResult {
    if has_returning {
        StatementResult::Rows {
            columns: Arc::clone(prepared.columns()),
            rows,
            tag: RowsTag::Fixed(tag),
        }
    } else {
        StatementResult::Command(tag)
    }
}
