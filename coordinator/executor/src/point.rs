//! The point path: a statement that binds the whole key of one row never builds a plan. One message
//! goes to the row's owner.
//!
//! A template is made once for each prepared statement ([`PointPlan::plan`]); running it evaluates
//! the key, routes it, and calls the owner:
//!
//! - SELECT: one [`WorkerApi::get`](rpc::worker_api::WorkerApi::get) of the newest committed state
//!   (outside a block); stored columns go to the wire as they are.
//! - SELECT … FOR UPDATE in a block: a read, and a lock if the row is there.
//! - INSERT of one row: one commit with `Precondition::Absent`.
//! - UPDATE and DELETE: a lock, which answers the newest row, then a commit: no re-check is needed,
//!   the row cannot change in between. Assigned values with `subqueries` are computed there, by a
//!   plan of their own. An owner on another node gets the whole statement instead (`at_owner`).
//! - In a block, a write that no index can refuse is one call, which locks the row (`row_lock`).
//!   The write stays in the transaction's buffer, where point statements find it. Any other
//!   statement flushes the buffer first.
//!
//! What is not as simple as that (ON CONFLICT, RETURNING of expressions over several tables,
//! volatile functions) gives no template, and the general path takes it.
//!
//! `select`, `locking_select`, `insert` and `change` each build and run one kind of template, with
//! `shape`, `planner`, `key` and `expression`. `partitioned` picks the partition of a declaratively
//! partitioned table first. `equalities` finds the same kind of conditions in other queries.

mod at_owner;
mod change;
mod equalities;
mod expression;
mod insert;
mod key;
mod locking_select;
mod partitioned;
mod planner;
mod row_lock;
mod select;
mod shape;
mod subqueries;

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use compiler::bound::{Bound, BoundStatement};
use functions::context::SessionSettings;
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;

use crate::point::change::PointChange;
use crate::point::insert::PointInsert;
use crate::point::locking_select::PointLockingSelect;
use crate::point::partitioned::PointInPartition;
use crate::point::planner::Planner;
use crate::point::select::PointSelect;
use crate::point::shape::Shape;
use crate::prepared::Prepared;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;

pub(crate) use self::equalities::Equalities;
pub(crate) use self::key::is_lossless;

/// A statement that touches one row by its key.
pub enum PointPlan {
    Select(PointSelect),
    LockingSelect(PointLockingSelect),
    Insert(PointInsert),
    Change(Box<PointChange>),
    InPartition(Box<PointInPartition>),
}

impl PointPlan {
    /// The template of a bound statement, if it has that shape.
    pub fn plan(
        bound: &Bound,
        view: &Arc<SchemaView>,
        settings: &SessionSettings,
    ) -> Result<Option<Self>, Report> {
        let planner = Planner { view, settings, parameters: &bound.parameters, partition: None };
        if let BoundStatement::Insert(insert) = &bound.statement {
            return planner.insert(insert);
        }
        match Shape::of(bound, view.state()) {
            None => Ok(None),
            Some(shape) if !bound.locking.is_empty() => {
                planner.locking_select(&shape, &bound.locking)
            }
            Some(shape) if shape.in_partitions => {
                Ok(PointInPartition::plan(&planner, bound, shape)?
                    .map(Box::new)
                    .map(Self::InPartition))
            }
            Some(shape) => planner.statement(&bound.statement, &shape),
        }
    }

    /// Runs it; `None` when the general path must take this execution (a key value that is NULL,
    /// say).
    pub async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        match self {
            Self::Select(select) => select.execute(session, prepared, parameters).await,
            Self::LockingSelect(select) => select.execute(session, prepared, parameters).await,
            Self::Insert(insert) => insert.execute(session, prepared, parameters).await,
            Self::Change(change) => change.execute(session, prepared, parameters).await,
            Self::InPartition(statement) => {
                Box::pin(statement.execute(session, prepared, parameters)).await
            }
        }
    }

    /// Whether it reads other rows too.
    pub(crate) fn has_subqueries(&self) -> bool {
        matches!(self, Self::Change(change) if change.subqueries.is_some())
    }

    /// The table; `None` when the values decide which table it is.
    pub fn target(&self) -> Option<&Arc<TargetTable>> {
        match self {
            Self::Select(select) => Some(&select.key.target),
            Self::LockingSelect(locking) => Some(&locking.select.key.target),
            Self::Insert(insert) => Some(&insert.target),
            Self::Change(change) => Some(&change.key.target),
            Self::InPartition(_) => None,
        }
    }
}

impl Planner<'_> {
    /// The template of a statement on one table.
    fn statement(
        &self,
        statement: &BoundStatement,
        shape: &Shape,
    ) -> Result<Option<PointPlan>, Report> {
        match statement {
            BoundStatement::Query { query } => {
                let types: Vec<SqlType> = query.columns.iter().map(|c| c.ty).collect();
                Ok(self.select(shape, &types)?.map(PointPlan::Select))
            }

            BoundStatement::Update(update) => self.update(update, shape),
            BoundStatement::Delete(delete) => self.delete(delete, shape),
            _ => Ok(None),
        }
    }
}

/// The result of a statement that wrote at most one row.
fn done(
    tag: String,
    prepared: &Prepared,
    has_returning: bool,
    row: Option<Vec<Datum>>,
) -> StatementResult {
    if has_returning {
        let rows = Rows::Values(row.into_iter().collect());
        StatementResult::Rows {
            columns: Arc::clone(prepared.columns()),
            rows,
            tag: RowsTag::Fixed(tag),
        }
    } else {
        StatementResult::Command(tag)
    }
}
