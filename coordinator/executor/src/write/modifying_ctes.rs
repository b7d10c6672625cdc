//! Statements of several parts: data-modifying CTEs, queries in WITH that must run once, and MERGE,
//! which changes rows in several ways.
//!
//! All parts read one snapshot, and none sees what another writes; they communicate only through
//! the rows that they return. So each part in turn finds its rows, locks them, and keeps what it is
//! about to write; when all is known, the result too, the writes are sent in the parts' order, and
//! the statement commits (the last part sends many rows as it goes, if no other has writes
//! waiting). A row that a part finds changed since the snapshot restarts the whole statement, at a
//! new snapshot, with the locks kept.
//!
//! The order is PostgreSQL's: the parts whose rows are read, the main statement, and then the
//! others, the last one first. ON CONFLICT alone meets what the parts before it have done to its
//! table, so that is sent ahead of it. What it has done is not undone either: after it, a part that
//! finds a row changed restarts alone, and the parts from there on read the later snapshot. The
//! same holds once a BEFORE trigger has run a statement, which sees the writes of all parts so far.

use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::{
    BoundInsert, BoundMerge, BoundPart, BoundQuery, BoundReturning, BoundStatement, RowCheckKind,
};
use futures::StreamExt;
use query::memory::Spool;
use rpc::worker_api::LockMode;
use schema::isolation::concurrent_change;
use schema::target_tree::TargetTree;
use schema::write_set::WriteSet;
use txn::transaction::{Committed, Transaction};

use crate::prepared::Prepared;
use crate::read::local_rows::PlanInputs;
use crate::read::select::statement_context;
use crate::result::buffer::RowBuffer;
use crate::result::stream::batch_rows;
use crate::result::{RowsTag, StatementResult};
use crate::session::SessionState;
use crate::write::found_rows::{FoundRows, LockedRows, SpooledRows, Stale};
use crate::write::insert::{RowIds, WRITE_SET_BYTES_MAX, add_row, finished};
use crate::write::instead_of;
use crate::write::merge::Merge;
use crate::write::on_conflict::{Touched, Upsert};
use crate::write::returning::{Outcome, Returned, Returning};
use crate::write::row_checks::RowChecks;
use crate::write::unsent::{
    PartWrites, Unsent, changed_by_trigger, send, send_last, transaction_of,
};
use crate::write::update_delete::Change;

/// How often a statement follows rows that others change before it gives up.
const ATTEMPTS_MAX: u32 = 100;

/// One attempt at the statement.
pub(crate) struct Attempt<'a> {
    prepared: &'a Arc<Prepared>,
    pub given: PlanInputs<'a>,
    /// What the parts will write, in their order.
    writes: Vec<PartWrites>,
    /// Rows that a part has changed already: no other part changes them again.
    touched: Touched,
    /// ON CONFLICT or a trigger may have written already.
    has_effects: bool,
    /// See [`Unsent::may_be_outdated`].
    may_be_outdated: bool,
    /// No part runs after the one that runs now.
    is_last_part: bool,
}

/// Runs a statement of several parts.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parts: &[BoundPart],
    main: &BoundStatement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let mut own = None;
    let is_change = |statement: &BoundStatement| !matches!(statement, BoundStatement::Query { .. });
    if !session.transaction.is_open()
        && (is_change(main) || parts.iter().any(|part| is_change(&part.statement)))
    {
        own = Some(Transaction::begin(&session.coordinator).await?);
    }
    // What triggers have done in place of a change is undone when the statement begins again.
    let mut statements = parts.iter().map(|part| &part.statement).chain([main]);
    let fires = statements.any(|statement| instead_of::of(prepared, statement).is_some());
    let before = session.transaction.mark();
    for _ in 0..ATTEMPTS_MAX {
        let mut context = statement_context(session, &prepared.view).await?;
        if let Some(own) = &own {
            Arc::make_mut(&mut context).read.own = Some(own.reading());
        }
        let given = PlanInputs::new(context, prepared, parameters);
        let attempt = Attempt {
            prepared,
            given,
            writes: Vec::new(),
            touched: Touched::default(),
            has_effects: false,
            may_be_outdated: false,
            is_last_part: false,
        };
        match attempt.all(session, &mut own, parts, main).await {
            Ok(Err(_)) if session.transaction.snapshot().is_some() => {
                if let Some(own) = own {
                    own.abort().await;
                }
                return Err(concurrent_change(false));
            }
            Ok(Err(_)) if fires => session.transaction.undo(&before).await?,
            Ok(Err(_)) => {}
            Ok(Ok((result, writes))) => {
                write(session, own, writes).await?;
                return Ok(result);
            }
            Err(error) => {
                if let Some(own) = own {
                    own.abort().await;
                }
                return Err(error);
            }
        }
    }
    Err(concurrent_change(false))
}

type Done = (StatementResult, Vec<PartWrites>);

impl Attempt<'_> {
    async fn all(
        mut self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        parts: &[BoundPart],
        main: &BoundStatement,
    ) -> Result<Result<Done, Stale>, Report> {
        session.statement.locking.iter_mut().for_each(|locking| locking.known.clear());
        let unread = parts.iter().rev().filter(|part| part.is_unread);
        for part in parts.iter().filter(|part| !part.is_unread) {
            match self.part(session, own, &part.statement).await? {
                Ok(outcome) => self.given.add_rows(&part.rows, &part.types, outcome.rows).await?,
                Err(stale) => return Ok(Err(stale)),
            }
            if let Some(locking) = &mut session.statement.locking {
                locking.parts.clone_from(&self.given.parts);
            }
        }
        self.is_last_part = unread.clone().next().is_none();
        let Outcome { count, rows } = match self.part(session, own, main).await? {
            Ok(outcome) => outcome,
            Err(stale) => return Ok(Err(stale)),
        };
        for part in unread {
            if let Err(stale) = self.part(session, own, &part.statement).await? {
                return Ok(Err(stale));
            }
        }
        let columns = self.prepared.columns();
        let tag = match main {
            BoundStatement::Insert(_) => format!("INSERT 0 {count}"),
            BoundStatement::Update(_) => format!("UPDATE {count}"),
            BoundStatement::Delete(_) => format!("DELETE {count}"),
            BoundStatement::Merge(_) => format!("MERGE {count}"),
            _ => {
                let result = StatementResult::Rows {
                    columns: Arc::clone(columns),
                    rows,
                    tag: RowsTag::Select,
                };
                return Ok(Ok((result, self.writes)));
            }
        };
        Ok(Ok((finished(tag, self.prepared, !columns.is_empty(), rows), self.writes)))
    }

    /// Runs a part; after an effect, until the rows that it has locked are those of its snapshot.
    async fn part(
        &mut self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        statement: &BoundStatement,
    ) -> Result<Result<Outcome, Stale>, Report> {
        if !self.has_effects || session.transaction.snapshot().is_some() {
            return self.run(session, own, statement).await;
        }
        let touched = self.touched.save();
        for _ in 0..ATTEMPTS_MAX {
            match self.run(session, own, statement).await? {
                Ok(outcome) => return Ok(Ok(outcome)),
                Err(stale) if stale.is_own => return Err(changed_by_trigger("updated")),
                Err(_) => {}
            }
            self.touched.restore(&touched);
            let mut context = statement_context(session, &self.prepared.view).await?;
            Arc::make_mut(&mut context).read.own.clone_from(&self.given.context.read.own);
            self.given.context = context;
        }
        Err(concurrent_change(false))
    }

    async fn run(
        &mut self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        statement: &BoundStatement,
    ) -> Result<Result<Outcome, Stale>, Report> {
        if let Some((view, change)) = instead_of::of(self.prepared, statement) {
            return Ok(Ok(
                Box::pin(change.carry_out(session, self.prepared, &view, &self.given)).await?
            ));
        }
        match statement {
            BoundStatement::Query { query, .. } => Ok(Ok(self.query(session, query).await?)),
            BoundStatement::Insert(insert) => Ok(Ok(self.insert(session, own, insert).await?)),
            BoundStatement::Update(update) => {
                let change = Change::new(
                    session,
                    self.prepared,
                    update.target,
                    &update.source,
                    Some(&update.assigned),
                    update.returning.as_ref(),
                    &update.checks,
                )?;
                self.change(session, own, &change).await
            }
            BoundStatement::Delete(delete) => {
                let change = Change::new(
                    session,
                    self.prepared,
                    delete.target,
                    &delete.source,
                    None,
                    delete.returning.as_ref(),
                    &[],
                )?;
                self.change(session, own, &change).await
            }
            BoundStatement::Merge(merge) => self.merge(session, own, merge).await,
            _ => Err(Report::internal("a part of a statement is neither a query nor a change")),
        }
    }

    async fn query(
        &self,
        session: &mut SessionState,
        query: &BoundQuery,
    ) -> Result<Outcome, Report> {
        let types: Vec<SqlType> = query.columns.iter().map(|column| column.ty).collect();
        let (mut buffer, mut count) = (RowBuffer::new(types.clone()), 0);
        let mut batches = self.given.batches(session, &query.plan).await?;
        while let Some(batch) = batches.next().await {
            let mut rows = Vec::new();
            batch_rows(&batch?, &types, &mut rows)?;
            count += rows.len();
            buffer.extend(rows)?;
        }
        Ok(Outcome { count, rows: buffer.finish()? })
    }

    async fn change(
        &mut self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        change: &Change<'_>,
    ) -> Result<Result<Outcome, Stale>, Report> {
        let touched = &mut self.touched;
        let (rows, mode) = change
            .find(session, &self.given, |table, key| touched.insert((table, key.clone())))
            .await?;
        let mut locked = match lock(session, own, &change.targets, rows, mode).await? {
            Ok(locked) => locked,
            Err(stale) => return Ok(Err(stale)),
        };
        let mut unsent = self.begin_writes(&change.targets);
        let checks = RowChecks::new(session, &change.visible, change.checks, &self.given)?;
        let mut returned = Returned::new(change.returning.as_ref(), &self.given);
        while let Some(row) = locked.next_row()? {
            change.add(session, &checks, row, &mut unsent, &mut returned).await?;
            unsent.writes.reserve()?;
        }
        let outcome = returned.finish(session).await?;
        self.end_writes(unsent);
        Ok(Ok(outcome))
    }

    /// The writes of the part that runs now, after those of the others.
    fn begin_writes(&mut self, targets: &Arc<TargetTree>) -> Unsent {
        Unsent {
            earlier: std::mem::take(&mut self.writes),
            may_be_outdated: self.may_be_outdated,
            ..Unsent::new(targets)
        }
    }

    fn end_writes(&mut self, unsent: Unsent) {
        self.has_effects |= unsent.has_effects;
        self.may_be_outdated |= unsent.has_effects;
        self.writes = unsent.earlier;
        self.writes.push((unsent.targets, unsent.writes));
    }

    async fn insert(
        &mut self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        insert: &BoundInsert,
    ) -> Result<Outcome, Report> {
        let targets = self.targets(session, insert.target)?;
        let types = targets.root().visible_types();
        let returning = self.returning(session, insert.returning.as_ref(), &types)?;
        let mut unsent = self.begin_writes(&targets);
        let checks = RowChecks::new(session, &types, &insert.checks, &self.given)?;
        let mut returned = Returned::new(returning.as_ref(), &self.given);
        if let Some(on_conflict) = &insert.on_conflict {
            let rows = self.given.rows(session, &insert.source, &types).await?;
            self.has_effects = true;
            for (changed, before) in &mut unsent.earlier {
                if changed.root().table.oid == insert.target {
                    send(session, own.as_mut(), changed, before).await?;
                }
            }
            let upsert =
                Upsert { targets: &targets, on_conflict, given: &self.given, checks: &checks };
            let written = (&mut unsent, &mut self.touched);
            upsert.add(session, own.as_mut(), rows, written, &mut returned).await?;
        } else {
            // The plan runs to its end before the first trigger does.
            let mut rows = SpooledRows::new(
                Spool::collect(self.given.batches(session, &insert.source).await?).await?,
                types,
            );
            let (mut row_ids, checks) = (RowIds::default(), (&checks, &RowCheckKind::Inserted));
            while let Some(row) = rows.next_row()? {
                if let Some(added) =
                    add_row(session, &targets, checks, &mut row_ids, row, &mut unsent).await?
                {
                    returned.add(session, added.versions(), &added.given(&targets)).await?;
                }
                self.send_or_reserve(session, own, &mut unsent).await?;
            }
        }
        let outcome = returned.finish(session).await?;
        self.end_writes(unsent);
        Ok(outcome)
    }

    /// Sends the writes of the running part when they are many and nothing is left that could start
    /// the statement again; keeps them otherwise.
    async fn send_or_reserve(
        &self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        unsent: &mut Unsent,
    ) -> Result<(), Report> {
        if !self.is_last_part || unsent.earlier.iter().any(|(_, earlier)| !earlier.is_empty()) {
            return unsent.writes.reserve();
        }
        if unsent.writes.bytes() >= WRITE_SET_BYTES_MAX {
            Box::pin(unsent.send(session, own.as_mut())).await?;
        }
        Ok(())
    }

    async fn merge(
        &mut self,
        session: &mut SessionState,
        own: &mut Option<Transaction>,
        bound: &BoundMerge,
    ) -> Result<Result<Outcome, Stale>, Report> {
        let targets = self.targets(session, bound.target)?;
        let touched = &mut self.touched;
        let touch = |table, key: &Bytes| match touched.insert((table, key.clone()))? {
            true => Ok(()),
            false => Err(Report::new(
                SqlState::CARDINALITY_VIOLATION,
                "MERGE command cannot affect row a second time",
            )
            .with_hint("Ensure that not more than one source row matches any one target row.")),
        };
        let types = targets.root().visible_types();
        let from = bound.returning.as_ref().map_or(&[][..], |list| &list.from_types);
        let Merge { matched, mut new, mut inserted_before } =
            Merge::find(session, &self.given, (&types, from), &bound.source, touch).await?;
        let mut locked = match lock(session, own, &targets, matched, LockMode::ForUpdate).await? {
            Ok(locked) => locked,
            Err(stale) => return Ok(Err(stale)),
        };
        // Only triggers observe the order. Without them the new rows come last, when the keys that
        // the statement frees are free.
        if targets.members().iter().all(|member| member.target.table.triggers.is_empty()) {
            inserted_before.fill(0);
        }
        let mut unsent = self.begin_writes(&targets);
        let checks = RowChecks::new(session, &types, &bound.checks, &self.given)?;
        let returning = self.returning(session, bound.returning.as_ref(), &types)?;
        let mut returned = Returned::new(returning.as_ref(), &self.given);
        let (mut row_ids, mut inserted) = (RowIds::default(), 0);
        let mut due = inserted_before.into_iter().peekable();
        loop {
            let next =
                if due.peek().is_none_or(|due| inserted < *due) { new.next_row()? } else { None };
            let (changed, mut given) = if let Some(mut row) = next {
                let (given, checks) =
                    (row.split_off(types.len()), (&checks, &RowCheckKind::Inserted));
                inserted += 1;
                let added =
                    add_row(session, &targets, checks, &mut row_ids, row, &mut unsent).await?;
                (added.map(|added| (added.table, [None, Some(added.row)])), given)
            } else if due.next().is_some() {
                let Some(mut row) = locked.next_row()? else { continue };
                let given = row.values.split_off(1 + types.len());
                (Merge::add(session, &targets, &checks, row, &mut unsent).await?, given)
            } else {
                break;
            };
            if let Some((oid, [old, new])) = changed {
                // After the action's name comes the row's table, which is known only now.
                if let (Some(table), Some(Scalar::Oid)) =
                    (given.last_mut(), from.last().map(|ty| ty.scalar))
                {
                    *table = Datum::Oid(oid.0);
                }
                returned.add(session, [old.as_deref(), new.as_deref()], &given).await?;
            }
            self.send_or_reserve(session, own, &mut unsent).await?;
        }
        let outcome = returned.finish(session).await?;
        self.end_writes(unsent);
        Ok(Ok(outcome))
    }

    fn targets(&self, session: &SessionState, oid: Oid) -> Result<Arc<TargetTree>, Report> {
        self.prepared.view.target_tree(oid, &session.expression_settings())
    }

    fn returning(
        &self,
        session: &SessionState,
        bound: Option<&BoundReturning>,
        types: &[SqlType],
    ) -> Result<Option<Returning>, Report> {
        bound
            .map(|r| {
                Returning::compile_here(
                    r,
                    types,
                    &self.prepared.bound.parameters,
                    session,
                    &self.prepared.view,
                )
            })
            .transpose()
    }
}

async fn lock(
    session: &mut SessionState,
    own: &mut Option<Transaction>,
    targets: &TargetTree,
    rows: FoundRows,
    mode: LockMode,
) -> Result<Result<LockedRows, Stale>, Report> {
    let wait = session.lock_wait();
    rows.lock(transaction_of(session, own.as_mut()).await?, targets, mode, wait).await
}

/// Sends the writes in order, and commits outside a block.
async fn write(
    session: &mut SessionState,
    mut own: Option<Transaction>,
    mut parts: Vec<PartWrites>,
) -> Result<(), Report> {
    let version = parts.first().map(|(targets, _)| targets.version());
    parts.retain(|(_, writes)| !writes.is_empty());
    // The last writes go with the commit, unless they are many.
    let last = parts.pop_if(|(_, writes)| writes.bytes() < WRITE_SET_BYTES_MAX);
    let wait = session.lock_wait();
    for (targets, mut writes) in parts {
        if let Err(error) = send(session, own.as_mut(), &targets, &mut writes).await {
            if let Some(own) = own {
                own.abort().await;
            }
            return Err(error);
        }
    }
    let Some((targets, mut writes)) = last else {
        // Everything is written already: in pieces, or by ON CONFLICT row by row.
        if let (Some(own), Some(version)) = (own, version)
            && let Committed::At(at) = own.commit(version, &mut WriteSet::default(), wait).await?
        {
            session.last_commit = session.last_commit.max(at);
        }
        return Ok(());
    };
    send_last(session, own, &targets, &mut writes).await
}
