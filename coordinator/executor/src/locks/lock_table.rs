//! Table locks, of LOCK TABLE and of schema changes.
//!
//! A table is locked at each worker that has partitions of it, in the order of the workers. What it
//! means there is in `worker::locks::tables`. Workers know only key spaces, and the transaction
//! that was waited for may have given the table another one. So the lock follows the table until it
//! is held on the key space that the table has now.

use std::collections::BTreeSet;
use std::sync::Arc;

use binder::schema::RelationKind;
use catalog::objects::Table;
use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, GroupId, Oid, RelationId};
use common::sqlstate::SqlState;
use futures::future::BoxFuture;
use rpc::worker_api::{LockMode, LockTableRequest, LockWait, WaitLimit};
use schema::privileges;
use schema::schema_view::{SchemaView, has_option};
use syntax::ast::RelationName;
use syntax::statement::session::{Lock, TableLockMode};
use txn::maintenance::owners;

use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::stale_map::{self, Routed};

/// How often a lock follows its table to another key space.
const ATTEMPTS_MAX: usize = 100;

/// LOCK TABLE.
pub fn execute<'a>(
    session: &'a mut SessionState,
    prepared: &'a Prepared,
    lock: &'a Lock,
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(async move {
        if !session.transaction.is_open() {
            return Err(Report::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "LOCK TABLE can only be used in transaction blocks",
            ));
        }
        let mode = mode_of(lock.mode);
        let wait = session.lock_wait();
        let wait = if lock.nowait { wait.with_limit(WaitLimit::No) } else { wait };
        let wanted = LockRequest { mode, stops_readers: mode == LockMode::AccessExclusive, wait };
        for target in &lock.tables {
            let tables = resolve(session, &prepared.view, target, mode)?;
            for table in &tables {
                lock_following(session, *table, wanted, |_, _| true).await?;
            }
            // After a wait the name may mean another table, or one with other partitions.
            if resolve(session, &session.view(), target, mode)? != tables {
                return Err(outdated());
            }
        }
        Ok(StatementResult::Command("LOCK TABLE".to_owned()))
    })
}

/// The tables that a name in LOCK TABLE stands for.
fn resolve(
    session: &SessionState,
    view: &SchemaView,
    target: &RelationName,
    mode: LockMode,
) -> Result<Vec<Oid>, Report> {
    let info = binder::find_relation(&target.name, view, &session.expression_settings())
        .map_err(|e| e.report())?;
    let state = view.state();
    if matches!(info.kind, RelationKind::Sequence | RelationKind::MaterializedView) {
        let kind = privileges::relation_kind(state, info.oid);
        return Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("cannot lock relation \"{}\"", info.name),
        )
        .with_detail(format!("This operation is not supported for {kind}s.")));
    }
    let tables = tables_of(state, session.role(), info.oid, target.is_only, mode)?;
    Ok(tables.iter().map(|table| table.oid).collect())
}

/// The error that makes the executor undo a statement, bind it again and repeat it.
pub fn outdated() -> Report {
    let message = "the schema kept changing while the statement ran";
    Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with(|fields| fields.retryable = true)
}

/// The tables that locking a relation locks: itself with those that inherit from it, or all that a
/// view reads.
fn tables_of(
    state: &CatalogState,
    role: Oid,
    relation: Oid,
    only: bool,
    mode: LockMode,
) -> Result<Vec<Arc<Table>>, Report> {
    let (mut tables, mut seen) = (Vec::new(), BTreeSet::new());
    let mut open = vec![(role, relation)];
    while let Some((checked, oid)) = open.pop() {
        if !seen.insert((checked, oid)) {
            continue;
        }
        if let Some(view) = state.view(oid) {
            check_allowed(state, checked, (oid, &view.name), mode)?;
            let reader =
                if has_option(&view, "security_invoker") { role } else { state.owner(oid) };
            open.extend(view.query.uses.iter().map(|used| (reader, used.relation)));
        } else if let Some(table) = state.table(oid).filter(|table| table.materialized.is_none()) {
            check_allowed(state, checked, (oid, &table.name), mode)?;
            // The writers of a partitioned table meet a lock only in its partitions.
            let is_alone = only && oid == relation && !table.is_declaratively_partitioned();
            tables.push(table);
            tables.extend(if is_alone { Vec::new() } else { state.descendants(oid) });
        }
    }
    Ok(tables)
}

/// Reading locks want SELECT, others a privilege to change rows.
fn check_allowed(
    state: &CatalogState,
    role: Oid,
    (table, name): (Oid, &str),
    mode: LockMode,
) -> Result<(), Report> {
    let changes = Privileges::UPDATE.and(Privileges::DELETE).and(Privileges::TRUNCATE);
    let any_of = match mode {
        LockMode::AccessShare => Privileges::SELECT,
        LockMode::RowExclusive => changes.and(Privileges::INSERT),
        _ => changes,
    };
    if !privileges::allowed(
        state,
        role,
        ObjectClass::Table,
        table,
        any_of.and(Privileges::MAINTAIN),
    )
    .is_empty()
    {
        return Ok(());
    }
    Err(privileges::denied(privileges::relation_kind(state, table), name))
}

#[derive(Clone, Copy)]
struct LockRequest {
    mode: LockMode,
    stops_readers: bool,
    wait: LockWait,
}

/// Locks a table for the open block; plain reads go on. Afterwards the session sees all changes of
/// the transactions that it has waited for.
pub async fn lock_table(
    session: &mut SessionState,
    table: Oid,
    mode: LockMode,
) -> Result<(), Report> {
    let wanted = LockRequest { mode, stops_readers: false, wait: session.lock_wait() };
    lock_following(session, table, wanted, |_, _| true).await
}

/// The same at the workers that are up. That is enough to drop a table: a worker that is down
/// learns of the drop from the catalog when it returns, and removes the rows then.
pub async fn lock_where_live(
    session: &mut SessionState,
    table: Oid,
    mode: LockMode,
) -> Result<(), Report> {
    let wanted = LockRequest { mode, stops_readers: false, wait: session.lock_wait() };
    lock_following(session, table, wanted, CatalogState::is_live).await
}

/// Keeps stronger locks from a table that the block is going to write. They begin at the first
/// owner, so the others are asked only if there is one to wait for.
pub(crate) async fn lock_for_writing(session: &mut SessionState, table: Oid) -> Result<(), Report> {
    let (mode, wait) = (LockMode::RowExclusive, session.lock_wait().with_limit(WaitLimit::No));
    let (state, storages) = storages_of(session, table, mode);
    for storage in storages {
        let first = owners(&state, [storage]).into_iter().find(|group| state.is_live(*group));
        let Some(group) = first else { continue };
        let wanted = LockRequest { mode, stops_readers: false, wait };
        match ask(session, group, state.version(), storage, wanted).await {
            Err(error)
                if error.sqlstate == SqlState::LOCK_NOT_AVAILABLE
                    || stale_map::is_stale(&error) =>
            {
                return lock_where_live(session, table, mode).await;
            }
            locked => locked?,
        }
    }
    Ok(())
}

/// Locks a table's key spaces at those owners that `is_asked` names, until they stay the same.
async fn lock_following(
    session: &mut SessionState,
    table: Oid,
    wanted: LockRequest,
    is_asked: fn(&CatalogState, GroupId) -> bool,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let (state, storages) = storages_of(session, table, wanted.mode);
        for &storage in &storages {
            let mut lock = TableLock { state: Arc::clone(&state), storage, wanted, is_asked };
            stale_map::retrying(session, &mut lock).await?;
        }
        session.coordinator.await_committed_changes().await?;
        if storages_of(session, table, wanted.mode).1.iter().all(|now| storages.contains(now)) {
            return Ok(());
        }
    }
    Err(outdated())
}

/// The key spaces in which other sessions meet a lock on a table, and a state that has their maps.
/// A mode that lets an online change go on must also hold in the mirror that replaces the table.
fn storages_of(
    session: &SessionState,
    table: Oid,
    mode: LockMode,
) -> (Arc<CatalogState>, Vec<RelationId>) {
    let committed = session.coordinator.state();
    let state = if committed.table_ref(table).is_some() { committed } else { session.state() };
    let table = state.table_ref(table);
    let admits_change = !mode.conflicts().contains(LockMode::ShareUpdateExclusive);
    let mirror = table.filter(|_| admits_change).and_then(|it| state.table_ref(it.mirror()?));
    let storages = table.into_iter().chain(mirror).map(|table| table.storage).collect();
    (state, storages)
}

/// The lock of one key space. It is asked for again with a newer map when a partition has moved.
/// None leaves a group where the table is locked.
struct TableLock {
    state: Arc<CatalogState>,
    storage: RelationId,
    wanted: LockRequest,
    is_asked: fn(&CatalogState, GroupId) -> bool,
}

impl Routed for TableLock {
    type Output = ();

    fn version(&self, _: &SessionState) -> CatalogVersion {
        self.state.version()
    }

    async fn attempt(&mut self, session: &mut SessionState) -> Result<(), Report> {
        for group in owners(&self.state, [self.storage]) {
            if (self.is_asked)(&self.state, group) {
                ask(session, group, self.state.version(), self.storage, self.wanted).await?;
            }
        }
        Ok(())
    }

    async fn reroute(&mut self, session: &mut SessionState, refusal: Report) -> Result<(), Report> {
        session.coordinator.catch_up().await?;
        self.state = session.state();
        self.state.partition_map(self.storage).map(drop).ok_or(refusal)
    }
}

/// Locks the number of a name for the open block: at this worker, or while it is down at the first
/// that is up. Two transactions that choose differently do not wait for each other; the catalog
/// then refuses the second to commit.
pub async fn lock_at(
    session: &mut SessionState,
    group: GroupId,
    relation: RelationId,
    mode: LockMode,
) -> Result<(), Report> {
    let state = session.state();
    let group = if state.is_live(group) {
        group
    } else {
        state.live_groups().next().map_or(group, |live| live.id)
    };
    let (version, wait) = (state.version(), session.lock_wait());
    ask(session, group, version, relation, LockRequest { mode, stops_readers: false, wait }).await
}

async fn ask(
    session: &mut SessionState,
    group: GroupId,
    catalog_version: CatalogVersion,
    relation: RelationId,
    wanted: LockRequest,
) -> Result<(), Report> {
    let coordinator = Arc::clone(&session.coordinator);
    let Some(transaction) = session.transaction.transaction(&coordinator).await? else {
        return Ok(());
    };
    let known = transaction.touch(group);
    let (stage, transaction) = (transaction.stage(), transaction.id());
    let LockRequest { mode, stops_readers, wait } = wanted;
    let request = LockTableRequest {
        catalog_version,
        transaction,
        relation,
        mode,
        stops_readers,
        wait,
        is_known: known.get(),
        stage,
    };
    coordinator.leader(group)?.lock_table(request).await?;
    known.set();
    Ok(())
}

fn mode_of(mode: TableLockMode) -> LockMode {
    match mode {
        TableLockMode::AccessExclusive => LockMode::AccessExclusive,
        TableLockMode::AccessShare => LockMode::AccessShare,
        TableLockMode::RowShare => LockMode::RowShare,
        TableLockMode::RowExclusive => LockMode::RowExclusive,
        TableLockMode::ShareUpdateExclusive => LockMode::ShareUpdateExclusive,
        TableLockMode::Share => LockMode::Share,
        TableLockMode::ShareRowExclusive => LockMode::ShareRowExclusive,
        TableLockMode::Exclusive => LockMode::Exclusive,
    }
}
