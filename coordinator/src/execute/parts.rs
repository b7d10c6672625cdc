//! Statements of several parts: changes of rows in WITH before a statement, queries in WITH that must run once, and MERGE, which changes rows in
//! several ways.
//!
//! All parts read one snapshot, and none sees what another writes; what they tell each other are the rows that they return. So each part in turn finds its
//! rows, locks them, and keeps what it is about to write; when all is known, the result too, the writes are sent in the parts' order, and the
//! statement commits. A row that a part finds changed since the snapshot starts everything anew, at a new snapshot, with the locks kept.
//!
//! The order is PostgreSQL's: the parts whose rows are read, the main statement, and then the others, the last one first. ON CONFLICT alone meets what
//! the parts before it have done to its table, so that is sent ahead of it. What it has done is not taken back either: behind it, a part
//! that finds a row changed begins anew by itself, and the parts from there on read the later snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use rpc::worker_api::{FoundRow, LockMode};
use sql::bound::{BoundInsert, BoundMerge, BoundPart, BoundReturning, BoundStatement, OnConflict, OutputColumn, ViewCheck};

use crate::execute::change::Change;
use crate::execute::conflict::{Proposed, Touched};
use crate::execute::given::Given;
use crate::execute::insert::{Added, RowIds, add_row, finished};
use crate::execute::instead;
use crate::execute::lock_rows::lock_tree_rows;
use crate::execute::merge::Merge;
use crate::execute::query::statement_context;
use crate::execute::returning::Returning;
use crate::isolation::concurrent_change;
use crate::prepared::Prepared;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::Session;
use crate::target_table::TargetTable;
use crate::target_tree::TargetTree;
use crate::transaction::{Committed, Transaction};
use crate::write_set::{Refusal, WriteSet};

/// How often a statement follows rows that others change before it gives up.
const ATTEMPTS_MAX: u32 = 100;

/// One attempt at the statement.
pub struct Attempt<'a> {
    prepared: &'a Arc<Prepared>,
    pub given: Given<'a>,
    /// What the parts will write, in their order.
    writes: Vec<(Arc<TargetTree>, WriteSet)>,
    /// Rows that a part has changed already: no other part changes them again.
    touched: Touched,
    /// A part with ON CONFLICT has run, which may have written already.
    has_upserted: bool,
}

/// A row that was locked has changed since the snapshot.
pub struct Stale;

/// What a part gives.
struct Outcome {
    count: usize,
    rows: Vec<Vec<Datum>>,
}

/// Runs a statement of several parts.
pub async fn execute(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    parts: &[BoundPart],
    main: &BoundStatement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let mut own = None;
    let is_change = |statement: &BoundStatement| !matches!(statement, BoundStatement::Query { .. });
    if !session.transaction.is_open() && (is_change(main) || parts.iter().any(|part| is_change(&part.statement))) {
        own = Some(Transaction::begin(&session.coordinator).await?);
    }
    // What triggers have done in place of a change is undone when the statement begins again.
    let mut statements = parts.iter().map(|part| &part.statement).chain([main]);
    let fires = statements.any(|statement| instead::of(prepared, statement).is_some());
    let before = session.transaction.mark();
    for _ in 0..ATTEMPTS_MAX {
        let mut context = statement_context(session, &prepared.view).await?;
        if let Some(own) = &own {
            Arc::make_mut(&mut context).read.own = Some(own.reading());
        }
        let given = Given::new(context, &prepared.bound.parameters, parameters);
        let attempt = Attempt { prepared, given, writes: Vec::new(), touched: Touched::new(), has_upserted: false };
        match attempt.all(session, &mut own, parts, main).await {
            Ok(Err(Stale)) if session.transaction.snapshot().is_some() => {
                if let Some(own) = own {
                    own.abort().await;
                }
                return Err(concurrent_change(false));
            }
            Ok(Err(Stale)) if fires => session.transaction.undo(before).await?,
            Ok(Err(Stale)) => {}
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

type Done = (StatementResult, Vec<(Arc<TargetTree>, WriteSet)>);

impl Attempt<'_> {
    async fn all(
        mut self,
        session: &mut Session,
        own: &mut Option<Transaction>,
        parts: &[BoundPart],
        main: &BoundStatement,
    ) -> Result<Result<Done, Stale>, Report> {
        for part in parts.iter().filter(|part| !part.is_unread) {
            let Ok(outcome) = self.part(session, own, &part.statement).await? else { return Ok(Err(Stale)) };
            self.given.add(&part.rows, &part.types, &outcome.rows)?;
        }
        let Ok(Outcome { count, rows }) = self.part(session, own, main).await? else { return Ok(Err(Stale)) };
        for part in parts.iter().rev().filter(|part| part.is_unread) {
            if self.part(session, own, &part.statement).await?.is_err() {
                return Ok(Err(Stale));
            }
        }
        let columns = self.prepared.columns();
        let tag = match main {
            BoundStatement::Insert(_) => format!("INSERT 0 {count}"),
            BoundStatement::Update(_) => format!("UPDATE {count}"),
            BoundStatement::Delete(_) => format!("DELETE {count}"),
            BoundStatement::Merge(_) => format!("MERGE {count}"),
            _ => {
                let result = StatementResult::Rows { columns: Arc::clone(columns), rows: Rows::Values(rows), tag: RowsTag::Select };
                return Ok(Ok((result, self.writes)));
            }
        };
        Ok(Ok((finished(tag, self.prepared, !columns.is_empty(), rows), self.writes)))
    }

    /// Runs a part; behind ON CONFLICT, until the rows that it has locked are those of its snapshot.
    async fn part(
        &mut self,
        session: &mut Session,
        own: &mut Option<Transaction>,
        statement: &BoundStatement,
    ) -> Result<Result<Outcome, Stale>, Report> {
        if !self.has_upserted || session.transaction.snapshot().is_some() {
            return self.run(session, own, statement).await;
        }
        let touched = self.touched.clone();
        for _ in 0..ATTEMPTS_MAX {
            if let Ok(outcome) = self.run(session, own, statement).await? {
                return Ok(Ok(outcome));
            }
            self.touched.clone_from(&touched);
            let mut context = statement_context(session, &self.prepared.view).await?;
            Arc::make_mut(&mut context).read.own.clone_from(&self.given.context.read.own);
            self.given.context = context;
        }
        Err(concurrent_change(false))
    }

    async fn run(
        &mut self,
        session: &mut Session,
        own: &mut Option<Transaction>,
        statement: &BoundStatement,
    ) -> Result<Result<Outcome, Stale>, Report> {
        if let Some((view, change)) = instead::of(self.prepared, statement) {
            let (count, rows) = Box::pin(change.carry_out(session, self.prepared, &view, &self.given)).await?;
            return Ok(Ok(Outcome { count, rows }));
        }
        match statement {
            BoundStatement::Query { query, .. } => {
                let types: Vec<SqlType> = query.columns.iter().map(|c: &OutputColumn| c.ty).collect();
                let rows = self.given.rows(session, &query.plan, &types).await?;
                Ok(Ok(Outcome { count: rows.len(), rows }))
            }
            BoundStatement::Insert(insert) => Ok(Ok(self.insert(session, own, insert).await?)),
            BoundStatement::Update(update) => {
                let source = self.given.fill(&update.source)?;
                let change = Change::new(
                    session,
                    self.prepared,
                    update.target,
                    &source,
                    Some(&update.assigned),
                    update.returning.as_ref(),
                    &update.view_checks,
                )?;
                self.change(session, own, &change).await
            }
            BoundStatement::Delete(delete) => {
                let source = self.given.fill(&delete.source)?;
                let change = Change::new(session, self.prepared, delete.target, &source, None, delete.returning.as_ref(), &[])?;
                self.change(session, own, &change).await
            }
            BoundStatement::Merge(merge) => self.merge(session, own, merge).await,
            _ => Err(Report::internal("a part of a statement is neither a query nor a change")),
        }
    }

    async fn change(
        &mut self,
        session: &mut Session,
        own: &mut Option<Transaction>,
        change: &Change<'_>,
    ) -> Result<Result<Outcome, Stale>, Report> {
        let mut rows = change.find(session, self.prepared, &self.given.context, self.given.parameters).await?;
        rows.retain(|row| self.touch(row.table, &row.key));
        let keys = rows.iter().map(|row| (row.table, row.key.clone())).collect();
        let locked = lock(session, own, &change.targets, keys, Change::lock_mode(&rows)).await?;
        let mut writes = WriteSet::default();
        let mut changed = Vec::new();
        for (row, found) in rows.into_iter().zip(locked) {
            let Some(found) = found.filter(|found| found.version == row.version) else { return Ok(Err(Stale)) };
            changed.extend(change.add(session, row, &found, self.given.parameters, &mut writes).await?);
        }
        let count = changed.len();
        let mut returned: Vec<Vec<Datum>> = changed.into_iter().flatten().collect();
        if let Some(returning) = &change.returning {
            returned = returning.finish(session, &self.given, returned).await?;
        }
        self.writes.push((Arc::clone(&change.targets), writes));
        Ok(Ok(Outcome { count, rows: returned }))
    }

    async fn insert(&mut self, session: &mut Session, own: &mut Option<Transaction>, insert: &BoundInsert) -> Result<Outcome, Report> {
        let targets = self.targets(session, insert.target, &insert.view_checks)?;
        let types = visible_types(targets.root());
        let returning = self.returning(session, insert.returning.as_ref(), &types)?;
        let rows = self.given.rows(session, &insert.source, &types).await?;
        let mut writes = WriteSet::default();
        let written = match &insert.on_conflict {
            Some(on_conflict) => self.insert_or_update(session, own, &targets, (on_conflict, rows), &mut writes).await?,
            None => self.insert_rows(session, &targets, rows, &mut writes).await?,
        };
        let mut returned = Vec::new();
        if let Some(returning) = &returning {
            for added in &written {
                returned.push(returning.row(&added.row, &added.given(&targets), self.given.parameters)?);
            }
            returned = returning.finish(session, &self.given, returned).await?;
        }
        self.writes.push((targets, writes));
        Ok(Outcome { count: written.len(), rows: returned })
    }

    /// ON CONFLICT: the rows of each table by themselves.
    async fn insert_or_update(
        &mut self,
        session: &mut Session,
        own: &mut Option<Transaction>,
        targets: &TargetTree,
        (on_conflict, rows): (&OnConflict, Vec<Vec<Datum>>),
        writes: &mut WriteSet,
    ) -> Result<Vec<Added>, Report> {
        self.has_upserted = true;
        for (changed, before) in self.writes.iter_mut().filter(|(changed, _)| changed.root().table.oid == targets.root().table.oid) {
            send(session, own.as_mut(), changed, std::mem::take(before)).await?;
        }
        let settings = session.expression_settings();
        let mut by_table: BTreeMap<Oid, Vec<Vec<Datum>>> = BTreeMap::new();
        for row in rows {
            let table = targets.route(&row, session.settings.format())?.target.table.oid;
            by_table.entry(table).or_default().push(row);
        }
        let mut written = Vec::new();
        for (table, rows) in by_table {
            let member = targets.member(table)?;
            let on_conflict = &member.conflict(targets.root(), on_conflict)?;
            let (target, types) = (Arc::clone(&member.target), visible_types(&member.target));
            let rows = rows.into_iter().map(|row| member.placed(row)).collect();
            let is_routed = table != targets.root().table.oid;
            let proposed = Proposed { target, on_conflict, types: &types, given: &self.given, settings: &settings, is_routed };
            let done = proposed.add(session, own.as_mut(), rows, (writes, &mut self.touched)).await?;
            written.extend(done.into_iter().map(|row| Added { table, row: member.shown(row) }));
        }
        Ok(written)
    }

    /// Adds new rows; gives them as they are now.
    pub async fn insert_rows(
        &self,
        session: &mut Session,
        targets: &TargetTree,
        rows: Vec<Vec<Datum>>,
        writes: &mut WriteSet,
    ) -> Result<Vec<Added>, Report> {
        let mut row_ids = RowIds::default();
        let mut written = Vec::with_capacity(rows.len());
        for row in rows {
            written.extend(add_row(session, targets, &mut row_ids, row, writes).await?);
        }
        Ok(written)
    }

    async fn merge(
        &mut self,
        session: &mut Session,
        own: &mut Option<Transaction>,
        bound: &BoundMerge,
    ) -> Result<Result<Outcome, Stale>, Report> {
        let targets = self.targets(session, bound.target, &[])?;
        let merge = Merge::find(session, &self.given, targets.root(), &bound.source).await?;
        for (table, key) in merge.keys() {
            if !self.touch(table, key) {
                return Err(Report::new(SqlState::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
                    .with_hint("Ensure that not more than one source row matches any one target row."));
            }
        }
        let keys = merge.keys().map(|(table, key)| (table, key.clone())).collect();
        let locked = lock(session, own, &targets, keys, LockMode::ForUpdate).await?;
        let mut writes = WriteSet::default();
        let Ok((changed, new)) = merge.add(session, &targets, locked, &mut writes).await? else { return Ok(Err(Stale)) };
        let count = changed + self.insert_rows(session, &targets, new, &mut writes).await?.len();
        self.writes.push((targets, writes));
        Ok(Ok(Outcome { count, rows: Vec::new() }))
    }

    /// Whether a row is changed for the first time.
    fn touch(&mut self, table: Oid, key: &Bytes) -> bool {
        self.touched.insert((table, key.clone()))
    }

    fn targets(&self, session: &Session, oid: Oid, checks: &[ViewCheck]) -> Result<Arc<TargetTree>, Report> {
        self.prepared.view.target_tree(oid, checks, &session.expression_settings())
    }

    fn returning(&self, session: &Session, bound: Option<&BoundReturning>, types: &[SqlType]) -> Result<Option<Returning>, Report> {
        bound.map(|r| Returning::compile_here(r, types, self.given.parameter_types, session, &self.prepared.view)).transpose()
    }
}

/// Types of a table's visible columns.
pub fn visible_types(target: &TargetTable) -> Vec<SqlType> {
    target.visible.iter().map(|&at| target.row_types[at]).collect()
}

async fn lock(
    session: &mut Session,
    own: &mut Option<Transaction>,
    targets: &TargetTree,
    keys: Vec<(Oid, Bytes)>,
    mode: LockMode,
) -> Result<Vec<Option<FoundRow>>, Report> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let wait = session.lock_wait();
    let coordinator = Arc::clone(&session.coordinator);
    match own.as_mut() {
        Some(own) => lock_tree_rows(own, targets, keys, mode, wait).await,
        None => {
            let block = session.transaction.transaction(&coordinator).await?;
            lock_tree_rows(block.ok_or_else(|| Report::internal("no transaction to lock rows in"))?, targets, keys, mode, wait).await
        }
    }
}

/// Sends the writes in order, and commits outside a block.
async fn write(session: &mut Session, mut own: Option<Transaction>, mut parts: Vec<(Arc<TargetTree>, WriteSet)>) -> Result<(), Report> {
    let version = parts.first().map(|(targets, _)| targets.version());
    parts.retain(|(_, writes)| !writes.is_empty());
    let last = parts.pop();
    let wait = session.lock_wait();
    for (targets, writes) in parts {
        if let Err(error) = send(session, own.as_mut(), &targets, writes).await {
            if let Some(own) = own {
                own.abort().await;
            }
            return Err(error);
        }
    }
    let Some((targets, mut writes)) = last else {
        // What ON CONFLICT has tried row by row is written already.
        if let (Some(own), Some(version)) = (own, version)
            && let Committed::At(at) = own.commit(version, &mut WriteSet::default(), wait).await?
        {
            session.last_commit = session.last_commit.max(at);
        }
        return Ok(());
    };
    let refusal = match own {
        Some(own) => match own.commit(targets.version(), &mut writes, wait).await? {
            Committed::At(at) => {
                session.last_commit = session.last_commit.max(at);
                None
            }
            Committed::Refused(refusal) => Some(refusal),
        },
        None => session.write(targets.version(), &mut writes, wait).await?,
    };
    refusal.map_or(Ok(()), |refusal| Err(refused(session, &targets, &refusal)))
}

/// Sends the writes of one part.
async fn send(session: &mut Session, own: Option<&mut Transaction>, targets: &TargetTree, mut writes: WriteSet) -> Result<(), Report> {
    let wait = session.lock_wait();
    let refusal = match own {
        _ if writes.is_empty() => None,
        Some(own) => own.write(targets.version(), &mut writes, wait).await?,
        None => session.write(targets.version(), &mut writes, wait).await?,
    };
    refusal.map_or(Ok(()), |refusal| Err(refused(session, targets, &refusal)))
}

fn refused(session: &Session, targets: &TargetTree, refusal: &Refusal) -> Report {
    let report = targets.duplicate_error(refusal, &session.state(), session.settings.format());
    report.unwrap_or_else(|| Report::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update"))
}
