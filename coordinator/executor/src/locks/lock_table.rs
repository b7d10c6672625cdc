//! LOCK TABLE: at each worker that has partitions of the table, in the order of the workers. What
//! it means there is in `worker::locks::tables`.

use std::collections::BTreeSet;
use std::sync::Arc;

use binder::schema::RelationKind;
use catalog::objects::Table;
use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::{CatalogVersion, GroupId, Oid, RelationId};
use common::sqlstate::SqlState;
use rpc::worker_api::{LockMode, LockTableRequest, LockWait, WaitLimit};
use schema::privileges;
use schema::schema_view::has_option;
use syntax::statement::session::{Lock, TableLockMode};

use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::stale_map::{self, Routed};

/// Runs it.
pub async fn execute(
    session: &mut SessionState,
    prepared: &Prepared,
    lock: &Lock,
) -> Result<StatementResult, Report> {
    if !session.transaction.is_open() {
        return Err(Report::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "LOCK TABLE can only be used in transaction blocks",
        ));
    }
    let mode = mode_of(lock.mode);
    let wait = session.lock_wait();
    let wait = if lock.nowait { wait.with_limit(WaitLimit::No) } else { wait };
    let settings = session.expression_settings();
    for target in &lock.tables {
        let info = binder::find_relation(&target.name, prepared.view.as_ref(), &settings)
            .map_err(|e| e.report())?;
        let state = prepared.view.state();
        if matches!(info.kind, RelationKind::Sequence | RelationKind::MaterializedView) {
            let kind = privileges::relation_kind(state, info.oid);
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("cannot lock relation \"{}\"", info.name),
            )
            .with_detail(format!("This operation is not supported for {kind}s.")));
        }
        for table in tables_of(state, session.role(), info.oid, target.is_only, mode)? {
            lock_at_owners(
                session,
                state,
                &table,
                LockRequest { mode, stops_readers: mode == LockMode::AccessExclusive, wait },
            )
            .await?;
        }
    }
    Ok(StatementResult::Command("LOCK TABLE".to_owned()))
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
            tables.push(table);
            tables.extend(if only && oid == relation {
                Vec::new()
            } else {
                state.descendants(oid)
            });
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

/// Locks a table for the open block; plain reads go on.
pub async fn lock_table(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    mode: LockMode,
) -> Result<(), Report> {
    let wait = session.lock_wait();
    lock_at_owners(session, state, table, LockRequest { mode, stops_readers: false, wait }).await
}

/// Locks a table that is being dropped at the workers that are up. Whatever one that is down still
/// writes goes with the table: it learns of the drop from the catalog when it returns, and removes
/// the rows then.
pub async fn lock_to_drop(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
) -> Result<(), Report> {
    let wanted = LockRequest {
        mode: LockMode::AccessExclusive,
        stops_readers: false,
        wait: session.lock_wait(),
    };
    lock_following(session, state, table, wanted, CatalogState::is_live).await
}

async fn lock_at_owners(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    wanted: LockRequest,
) -> Result<(), Report> {
    lock_following(session, state, table, wanted, |_, _| true).await
}

/// Locks at those owners that `is_asked` names, and again with a newer map when a partition has
/// moved. None leaves a group where the table is locked.
async fn lock_following(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Table,
    wanted: LockRequest,
    is_asked: fn(&CatalogState, GroupId) -> bool,
) -> Result<(), Report> {
    stale_map::retrying(session, &mut TableLock { state, newer: None, table, wanted, is_asked })
        .await
}

struct TableLock<'a> {
    state: &'a CatalogState,
    /// Replaces `state` after a refusal.
    newer: Option<Arc<CatalogState>>,
    table: &'a Table,
    wanted: LockRequest,
    is_asked: fn(&CatalogState, GroupId) -> bool,
}

impl Routed for TableLock<'_> {
    type Output = ();

    fn version(&self, _: &SessionState) -> CatalogVersion {
        self.newer.as_deref().unwrap_or(self.state).version()
    }

    async fn attempt(&mut self, session: &mut SessionState) -> Result<(), Report> {
        let state = self.newer.as_deref().unwrap_or(self.state);
        for group in owners(state, self.table)? {
            if (self.is_asked)(state, group) {
                ask(session, group, state.version(), self.table.storage, self.wanted).await?;
            }
        }
        Ok(())
    }

    async fn reroute(&mut self, session: &mut SessionState, refusal: Report) -> Result<(), Report> {
        session.coordinator.catch_up().await?;
        let state = session.state();
        if state.partition_map(self.table.storage).is_none() {
            return Err(refusal);
        }
        self.newer = Some(state);
        Ok(())
    }
}

fn owners(state: &CatalogState, table: &Table) -> Result<BTreeSet<GroupId>, Report> {
    let missing = || Report::internal(format!("table \"{}\" has no partition map", table.name));
    let map = state.partition_map(table.storage).ok_or_else(missing)?;
    Ok(map.partitions.iter().map(|partition| partition.group).collect())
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
