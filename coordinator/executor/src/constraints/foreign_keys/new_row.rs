//! The foreign keys of an INSERT of one row, where each names its parent by the table's own key.
//!
//! This only finds that all is well: each parent is a row of the transaction itself, or is locked
//! without a wait. Everything else is left to [`super::check`], which reports the violations.

use std::sync::Arc;

use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use rpc::worker_api::{LockMode, LockWait, LockedRow, WaitLimit};
use schema::foreign_keys::CompiledKey;
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;
use schema::write_set::RowEvent;

use super::parents::order_in_own_key;
use crate::locks::lock_rows::lock_at;
use crate::prepared::Prepared;
use crate::session::SessionState;

/// One for each foreign key of a table.
pub(crate) struct Parents(Vec<Parent>);

struct Parent {
    key: Arc<CompiledKey>,
    target: Arc<TargetTable>,
    /// For each column of the parent's key, its position among the referenced columns.
    order: Vec<usize>,
}

impl Parents {
    fn of(session: &SessionState, view: &SchemaView, child: &TargetTable) -> Option<Self> {
        let parent = |key: &Arc<CompiledKey>| {
            let target = session.target_table(view, key.definition.referenced).ok()??;
            let is_plain = !key.definition.is_deferrable
                && !key.definition.is_check_disabled
                && key.collations.iter().all(Option::is_none)
                && !target.table.is_declaratively_partitioned()
                && target.mirror.is_none();
            let order = is_plain.then(|| order_in_own_key(key, &target))??;
            Some(Parent { key: Arc::clone(key), target, order })
        };
        let keys = child.foreign_keys.as_ref().filter(|_| !child.fires_after_rows())?;
        keys.references.iter().map(parent).collect::<Option<_>>().map(Self)
    }
}

impl Parent {
    /// Whether what a stored row references is there, and stays.
    async fn lock(&self, session: &mut SessionState, row: &[Datum]) -> Result<bool, Report> {
        let values = self.key.child_values(row);
        if values.iter().any(Datum::is_null) {
            return Ok(!self.key.definition.is_full || values.iter().all(Datum::is_null));
        }
        let Some(mut wanted) = self.key.wanted(&values)? else { return Ok(false) };
        if !self.order.is_sorted() {
            wanted = self.order.iter().map(|at| wanted[*at].clone()).collect();
        }
        let (table, destination) = (&self.target.table, self.target.destination());
        let key = Bytes::from(table.partitioning.key.probe(&wanted).map_err(|e| e.report())?);
        let wait = LockWait { read_at: None, ..session.lock_wait() };
        let bound = session.transaction.bound();
        let Some(transaction) = session.transaction.transaction(&session.coordinator).await? else {
            return Ok(false);
        };
        if let Some(own) = transaction.buffered(table.storage, &key) {
            return Ok(own.is_some());
        }
        if transaction.has_inserted(table.storage, &key) {
            return Ok(true);
        }
        let how = (LockMode::ForKeyShare, wait.with_limit(WaitLimit::Skip));
        let (version, place) = (self.target.version, destination.route(&key));
        let locked = lock_at(transaction, version, table.storage, place, vec![key], how).await?;
        Ok(matches!(&locked[..], [LockedRow::Found(found)] if bound.check(found.version).is_ok()))
    }
}

/// Checks the row that a statement has inserted into `child`. Returns whether that was all that its
/// end had to do.
pub(crate) async fn check(
    session: &mut SessionState,
    prepared: &Prepared,
    child: &TargetTable,
) -> Result<bool, Report> {
    let events = std::mem::take(&mut session.statement.row_events);
    let is_done = match events.only() {
        Some(RowEvent { old: None, new: Some(row), .. }) => {
            lock_parents(session, prepared, child, row).await?
        }
        _ => false,
    };
    if !is_done {
        session.statement.row_events = events;
    }
    Ok(is_done)
}

/// Whether all that a stored row references is there, and stays.
pub(crate) async fn lock_parents(
    session: &mut SessionState,
    prepared: &Prepared,
    child: &TargetTable,
    row: &[Datum],
) -> Result<bool, Report> {
    let parents = prepared.parents.get_or_init(|| Parents::of(session, &prepared.view, child));
    let (Some(Parents(parents)), false) = (parents, session.settings.is_replica()) else {
        return Ok(false);
    };
    for parent in parents {
        if !parent.lock(session, row).await? {
            return Ok(false);
        }
    }
    Ok(true)
}
