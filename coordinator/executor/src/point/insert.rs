//! INSERT of one row.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundInsert, FirstRow};
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::Expr;
use functions::rewrite::Rewrite;
use rpc::worker_api::{LockMode, WaitLimit};
use schema::privileges;
use schema::target_table::TargetTable;
use schema::write_set::{Refusal, RefusalKind, WriteSet};
use txn::commit_phase;
use txn::transaction::{Committed, Transaction};

use crate::constraints::foreign_keys::new_row;
use crate::point::expression::{ExecutionContext, PointExpression};
use crate::point::planner::Planner;
use crate::point::row_lock::RowLock;
use crate::point::{PointPlan, done};
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;
use crate::volatility::is_immutable;
use crate::write::insert::KeyMaker;
use crate::write::returning::Returning;

/// The function that asks a sequence.
const NEXTVAL: &str = "nextval";

/// `INSERT … VALUES (one row)`.
pub struct PointInsert {
    pub(super) target: Arc<TargetTable>,
    values: Vec<PointValue>,
    returning: Option<Returning>,
}

/// The value of a column of a new row.
enum PointValue {
    Expression(PointExpression),
    /// The next value of a sequence, and what becomes of it: `t.0` is the value.
    Next {
        sequence: Oid,
        then: RowExpression,
    },
}

impl Planner<'_> {
    pub(super) fn insert(&self, insert: &BoundInsert) -> Result<Option<PointPlan>, Report> {
        let (Some(FirstRow { values: row, is_only: true }), None) =
            (&insert.first_row, &insert.on_conflict)
        else {
            return Ok(None);
        };
        let Some(target) = self.view.target_table(insert.target, self.settings)? else {
            return Ok(None);
        };
        if target.table.is_declaratively_partitioned() {
            return Ok(None);
        }
        let types = target.visible_types();
        let mut values = Vec::with_capacity(row.len());
        for (expr, ty) in row.iter().zip(&types) {
            let value = match PointExpression::plan(expr, &[], self.parameters, *ty, self.settings)?
            {
                Some(expression) => PointValue::Expression(expression),
                None => match self.next_value(expr, *ty)? {
                    Some(next) => next,
                    None => return Ok(None),
                },
            };
            values.push(value);
        }
        let Ok(returning) = self.returning(insert.returning.as_ref(), &types)? else {
            return Ok(None);
        };
        Ok(Some(PointPlan::Insert(PointInsert { target, values, returning })))
    }

    /// An expression that asks one sequence once, and is immutable but for that.
    fn next_value(&self, expr: &Expr, ty: SqlType) -> Result<Option<PointValue>, Report> {
        let mut sequences = Vec::new();
        let replaced = expr.clone().rewrite_down(|e| {
            let Expr::ScalarFunction(call) = &e else { return Ok(Transformed::no(e)) };
            if functions::described_call(&e).is_none_or(|call| call.name != NEXTVAL) {
                return Ok(Transformed::no(e));
            }
            sequences.extend(call.args.first().cloned());
            Ok(Transformed::new(
                Expr::Column(Column::new(Some("t"), "0")),
                true,
                TreeNodeRecursion::Jump,
            ))
        });
        let replaced = replaced.map_err(|e| batch::errors::report(&e))?.data;
        let ([sequence], true) = (sequences.as_slice(), is_immutable(&replaced)) else {
            return Ok(None);
        };
        let regclass = Scalar::Regclass.into();
        let Ok(sequence) = RowExpression::compile(sequence, &[], &[], regclass, self.settings)
        else {
            return Ok(None);
        };
        let Ok(Datum::Oid(sequence)) = sequence.evaluate(&[], &[]) else { return Ok(None) };
        // A missing privilege is reported by the general path, which also knows a job's role.
        if self.settings.runs_as_owner
            || !privileges::may_take_values(self.view.state(), self.settings.role, Oid(sequence))
        {
            return Ok(None);
        }
        let then = RowExpression::compile(
            &replaced,
            &[("t", &[Scalar::Int8.into()])],
            self.parameters,
            ty,
            self.settings,
        )?;
        Ok(Some(PointValue::Next { sequence: Oid(sequence), then }))
    }
}

impl PointInsert {
    pub(super) async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        let mut visible = Vec::with_capacity(self.values.len());
        let mut sequences = None;
        for value in &self.values {
            visible.push(match value {
                PointValue::Expression(expression) => expression.evaluate(
                    &ExecutionContext::new(session, &prepared.view),
                    &[],
                    parameters,
                )?,
                PointValue::Next { sequence, then } => {
                    let reader = sequences
                        .get_or_insert_with(|| session.sequence_reader(prepared.view.state()));
                    let next = Datum::Int8(reader.next(*sequence).await?);
                    then.evaluate(&[&[next]], parameters)?
                }
            });
        }
        self.target.generate(&mut visible)?;
        let format = session.settings.format();
        self.target.check(&visible, &[], format, session.check_options(&self.target).as_ref())?;
        let returned =
            self.returning.as_ref().map(|r| r.row(&visible, &[], parameters)).transpose()?;
        let (key, stored) = KeyMaker::default().stored(session, &self.target, visible).await?;
        let mut committed = None;
        if session.statement.may_commit {
            committed = Box::pin(self.commit(session, prepared, (&key, &stored))).await?;
        }
        let refusal = match committed {
            Some(Committed::At(_)) => None,
            Some(Committed::Refused(refusal)) => Some(refusal),
            None => self.write(session, (&key, &stored)).await?,
        };
        if let Some(refusal) = refusal {
            let state = session.state();
            let report = self.target.duplicate_error(&refusal, &state, session.settings.format());
            return Err(
                report.unwrap_or_else(|| Report::internal("a new row was refused as changed"))
            );
        }
        if self.target.foreign_keys.as_ref().is_some_and(|keys| !keys.referenced_by.is_empty()) {
            session.transaction.note_inserted(self.target.table.storage, key);
        }
        Ok(Some(done("INSERT 0 1".to_owned(), prepared, self.returning.is_some(), returned)))
    }

    /// Locks the row's parents, and sends it with the commit. `None` if that does not go without a
    /// wait: PostgreSQL locks the row first, so waiting here could add a deadlock.
    async fn commit(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        (key, stored): (&Bytes, &[Datum]),
    ) -> Result<Option<Committed>, Report> {
        let has_parents = new_row::lock_parents(session, prepared, &self.target, stored).await?;
        let work = match (has_parents, session.transaction.take_work()) {
            (true, Some(work)) => work,
            (true, None) => Transaction::begin(&session.coordinator).await?,
            (false, Some(work)) => {
                work.abort().await;
                return Ok(None);
            }
            (false, None) => return Ok(None),
        };
        let mut writes = WriteSet::default();
        self.target.add_insert(&mut writes, key.clone(), stored)?;
        // NOWAIT would still wait for the table.
        let wait = session.lock_wait().with_limit(WaitLimit::Millis(1));
        let committed = match work.commit(self.target.version, &mut writes, wait).await {
            Err(error) if error.sqlstate == SqlState::LOCK_NOT_AVAILABLE => {
                commit_phase::end();
                return Ok(None);
            }
            committed => committed?,
        };
        if let Committed::At(at) = committed {
            session.last_commit = session.last_commit.max(at);
        }
        Ok(Some(committed))
    }

    async fn write(
        &self,
        session: &mut SessionState,
        (key, stored): (&Bytes, &[Datum]),
    ) -> Result<Option<Refusal>, Report> {
        let mut writes = WriteSet::default();
        self.target.add_insert(&mut writes, key.clone(), stored)?;
        let wait = session.lock_wait();
        let may_buffer = session.statement.may_buffer
            && session.transaction.is_open()
            && !self.target.has_checked_entries();
        let buffered =
            if may_buffer { self.buffer(session, key, &mut writes).await? } else { Buffered::No };
        Ok(match buffered {
            Buffered::Yes => None,
            Buffered::No => session.write(self.target.version, &mut writes, wait).await?,
            Buffered::Duplicate => {
                let kind = RefusalKind::Duplicate {
                    constraint: self.target.key_constraint,
                    existing: key.clone(),
                };
                let relation = self.target.table.storage;
                Some(Refusal { relation, key: key.clone(), row: None, kind })
            }
        })
    }

    /// Locks the key, and buffers the row if there is none.
    async fn buffer(
        &self,
        session: &mut SessionState,
        key: &Bytes,
        writes: &mut WriteSet,
    ) -> Result<Buffered, Report> {
        let (target, wait) = (&*self.target, session.lock_wait());
        let lock = RowLock { target, key, wait, admits: true, may_depend: false };
        let keeps_snapshot = session.transaction.snapshot().is_some();
        let Some(transaction) = session.transaction.transaction(&session.coordinator).await? else {
            return Ok(Buffered::No);
        };
        // Nobody else has a new row id, so its key needs no lock before the commit.
        let is_new = target.row_id.is_some_and(|at| target.key_positions.contains(&at));
        let locked = lock.request(transaction, LockMode::ForUpdate, !is_new).await?;
        Ok(match locked.row {
            None if locked.is_admitted && session.buffer(target.version, writes).await? => {
                Buffered::Yes
            }
            // With a snapshot, the write decides between a duplicate and a serialization failure.
            Some(_) if !keeps_snapshot => Buffered::Duplicate,
            _ => Buffered::No,
        })
    }
}

/// What has become of a row that was to be buffered.
enum Buffered {
    Yes,
    No,
    /// The lock has found a row of its key.
    Duplicate,
}
