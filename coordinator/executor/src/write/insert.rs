//! INSERT: rows come from a plan (or a list of expressions), are checked, keyed, routed, and
//! committed in one go; large ones flow to their owners as provisional writes and are committed at
//! the end.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use compiler::bound::{BoundInsert, RowCheckKind};
use schema::arena::Arena;
use schema::target_table::TargetTable;
use schema::target_tree::{Member, TargetTree};
use txn::transaction::WriteInFlight;

use super::returning::Versions;
use crate::constraints::foreign_keys;
use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::select::statement_context;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::routine_calls::answering;
use crate::session::SessionState;
use crate::triggers::after_row::test_conditions;
use crate::triggers::before_row::insert_row;
use crate::write::on_conflict::{Upsert, note_new_key};
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::touched::Touched;
use crate::write::unsent::{Unsent, refused};

/// Triggers may send the writes before they are many. The events of so many rows are still checked
/// against their limit.
const ROWS_BETWEEN_SENDS_MAX: u64 = 65_536;
/// From so many rows on, foreign keys are checked while the statement goes on.
const EARLY_CHECKS_FROM: u64 = 20_000;
/// Row ids are taken this many at a time.
const ROW_IDS_AT_ONCE: u32 = 4_096;

/// Makes the keys of a statement's new rows.
#[derive(Default)]
pub(crate) struct KeyMaker {
    /// Numbers for the rows of tables without a primary key.
    ids: std::ops::Range<u64>,
    keys: Arena,
}

impl KeyMaker {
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
        let key = target.key_in(&mut self.keys, &stored)?;
        Ok((key, stored))
    }

    async fn next(&mut self, session: &SessionState) -> Result<i64, Report> {
        if self.ids.is_empty() {
            // A statement of one row takes one; one that goes on takes many.
            let count = if self.ids.start == 0 { 1 } else { ROW_IDS_AT_ONCE };
            self.ids = session.coordinator.take_ids(count).await?;
        }
        let id = self.ids.next().ok_or_else(|| Report::internal("no row id was given"))?;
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
    key_maker: &mut KeyMaker,
    named: Vec<Datum>,
    unsent: &Unsent,
) -> Result<Option<Added>, Report> {
    common::tasks::interrupt::tick();
    let member = targets.route(&named, session.settings.format())?;
    let target = &member.target;
    let Some(mut visible) = insert_row(session, target, member.placed(named)).await? else {
        return Ok(None);
    };
    checks.complete(session, member, kind, &mut visible).await?;
    checks.check_views(session, member, &visible).await?;
    let (key, stored) = key_maker.stored(session, target, visible).await?;
    add_insert(session, target, &key, &stored, unsent).await?;
    let is_all_visible = stored.len() == target.visible.len();
    let row = member.shown(if is_all_visible { stored } else { target.visible_of(&stored) });
    Ok(Some(Added { table: target.table.oid, row, old: None }))
}

/// Adds a stored row that has passed its checks.
pub(crate) async fn add_insert(
    session: &mut SessionState,
    target: &TargetTable,
    key: &bytes::Bytes,
    stored: &[Datum],
    unsent: &Unsent,
) -> Result<(), Report> {
    note_new_key(session, target, stored)?;
    let stamp = session.statement.stamp;
    answering(session, target, |_| {
        unsent.with_writes(|writes| {
            writes.stamp = stamp;
            target.add_insert(writes, key.clone(), stored)
        })
    })
    .await?;
    test_conditions(session, target, None, Some(stored), unsent).await
}

/// The writing half of a statement that adds rows: INSERT and COPY.
pub(crate) struct RowWriter {
    targets: Arc<TargetTree>,
    unsent: Unsent,
    /// Whether user-defined code runs between the rows. It must not overtake a write.
    pub runs_code: bool,
    /// What was sent last, while the next rows are made.
    in_flight: Option<WriteInFlight>,
    key_maker: KeyMaker,
    /// Rows taken.
    pub count: u64,
}

impl RowWriter {
    /// A writer to a table.
    pub(crate) fn new(session: &mut SessionState, targets: Arc<TargetTree>) -> Self {
        let runs_code = |member: &Member| {
            let mut triggers = member.target.table.triggers.iter();
            member.target.calls_routines
                || triggers.any(|it| it.is_row && (it.is_before || it.condition.is_some()))
        };
        Self {
            unsent: Unsent::new(session, &targets),
            runs_code: targets.members().iter().any(runs_code),
            targets,
            in_flight: None,
            key_maker: KeyMaker::default(),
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
            &mut self.key_maker,
            visible,
            &self.unsent,
        )
        .await?;
        self.count += u64::from(added.is_some());
        let is_due =
            self.runs_code && added.is_some() && self.count.is_multiple_of(ROWS_BETWEEN_SENDS_MAX);
        if is_due || self.unsent.is_large() {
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
        let mut writes = self.unsent.with_writes(std::mem::take);
        let mut events = self.unsent.take_sent_events();
        events.append(&mut writes.take_events());
        let transaction = self.unsent.transaction(session).await?;
        let version = transaction.follow_moves(version, &mut writes, wait).await?;
        self.in_flight = Some(transaction.begin_write(version, &mut writes, wait));
        if self.runs_code {
            self.settle(session).await?;
        }
        if self.count >= EARLY_CHECKS_FROM && !session.statement.ignores_row_events {
            events = foreign_keys::check::look_early(session, events).await?;
        }
        session.statement.keep_events(events)?;
        // A lock does not keep the statement's own functions from removing what was found.
        if self.runs_code {
            session.statement.found_keys.clear();
        }
        Ok(())
    }

    /// Commits (outside a block) what was added.
    pub(crate) async fn finish(mut self, session: &mut SessionState) -> Result<u64, Report> {
        self.settle(session).await?;
        self.unsent.finish(session).await?;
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
    let given = PlanInputs::new(context, prepared, parameters);
    let checks = RowChecks::new(session, &types, &bound.checks, &given)?.copying(&bound.copied);
    let mut returned = Returned::new(returning.as_ref(), &given);
    let Outcome { count, rows } = if let Some(on_conflict) = &bound.on_conflict {
        let upsert = Upsert { targets: &targets, on_conflict, given: &given, checks: &checks };
        let mut unsent = Unsent::new(session, &targets);
        let written = (&mut unsent, &mut Touched::default());
        upsert.carry_out(session, &bound.source, written, &mut returned).await?;
        let outcome = returned.finish(session).await?;
        unsent.finish(session).await?;
        outcome
    } else {
        let mut writer = RowWriter::new(session, Arc::clone(&targets));
        writer.runs_code |= prepared.bound.calls_routines;
        let mut source = given.source(session, &bound.source, None, false).await?;
        while let Some(part) = source.next(session).await? {
            for visible in part.into_rows(&types)? {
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
