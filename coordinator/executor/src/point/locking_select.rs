//! `SELECT … WHERE key = … FOR UPDATE` in a READ COMMITTED block. The lock answers the newest row,
//! and the key is the whole condition, so nothing is checked again.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use compiler::bound::{BoundLocking, BoundRowLock};
use rpc::worker_api::LockMode;
use syntax::ast::LockPolicy;

use crate::locks::for_update::mode_of;
use crate::point::PointPlan;
use crate::point::planner::Planner;
use crate::point::row_lock::RowLock;
use crate::point::select::PointSelect;
use crate::point::shape::Shape;
use crate::prepared::Prepared;
use crate::result::{RowsTag, StatementResult};
use crate::session::SessionState;

/// See the module.
pub struct PointLockingSelect {
    pub(super) select: PointSelect,
    mode: LockMode,
}

impl Planner<'_> {
    pub(super) fn locking_select(
        &self,
        select: &Shape,
        locking: &[BoundLocking],
    ) -> Result<Option<PointPlan>, Report> {
        let ([BoundLocking { locks, types, .. }], false) = (locking, select.in_partitions) else {
            return Ok(None);
        };
        let [BoundRowLock { strength, policy: LockPolicy::Wait, .. }] = locks.as_slice() else {
            return Ok(None);
        };
        let select = self.select(select, types)?.filter(|select| select.key.residual.is_none());
        Ok(select.map(|select| {
            PointPlan::LockingSelect(PointLockingSelect { select, mode: mode_of(*strength) })
        }))
    }
}

impl PointLockingSelect {
    pub(super) async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        if !session.transaction.is_open() || session.transaction.snapshot().is_some() {
            return Ok(None);
        }
        let (PointSelect { key: by_key, outputs }, mut found) = (&self.select, None);
        // A row that is not there is not locked, nor is the transaction that inserts it waited for.
        if let Some(key) = by_key.encode(parameters)?
            && by_key.read(session, key.clone()).await?.is_some()
        {
            let wait = session.lock_wait();
            let transaction = session.transaction.transaction(&session.coordinator).await?;
            let transaction = transaction
                .ok_or_else(|| Report::internal("a row is locked outside of a transaction"))?;
            found = RowLock {
                target: &by_key.target,
                key: &key,
                wait,
                admits: false,
                may_depend: false,
            }
            .take(transaction, self.mode)
            .await?
            .row;
        }
        let rows = outputs.rows(
            &by_key.target,
            found.into_iter().map(|found| found.row).collect(),
            parameters,
        )?;
        Ok(Some(StatementResult::Rows {
            columns: Arc::clone(prepared.columns()),
            rows,
            tag: RowsTag::Select,
        }))
    }
}
