//! The point path of a declaratively partitioned table: a statement that binds the partition key
//! runs on a single partition.
//!
//! Which one that is shows when the values are there. The statement is then planned as one on that
//! partition, once for each that is met; what it costs does not depend on how many partitions there
//! are.

use std::collections::HashMap;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use compiler::bound::{Bound, BoundReturning, BoundStatement};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction;
use parking_lot::Mutex;
use schema::partition_routing::PartitionRouter;

use crate::point::PointPlan;
use crate::point::key::{equals_column, is_lossless};
use crate::point::planner::Planner;
use crate::point::shape::Shape;
use crate::prepared::Prepared;
use crate::result::StatementResult;
use crate::session::SessionState;

/// See the module.
pub struct PointInPartition {
    bound: Bound,
    shape: Shape,
    division: Arc<PartitionRouter>,
    /// Visible columns of the partitioned table, and the values that they must have.
    known: Vec<(usize, RowExpression)>,
    /// For the partitions that were met; `None`: the general path must take these.
    plans: Mutex<HashMap<Oid, Option<Arc<PointPlan>>>>,
}

impl PointInPartition {
    /// The template of a bound statement, if it has that shape.
    pub(super) fn plan(
        planner: &Planner<'_>,
        bound: &Bound,
        shape: Shape,
    ) -> Result<Option<Self>, Report> {
        let Some(filter) = &shape.filter else { return Ok(None) };
        let Some(table) = planner.view.state().table(shape.table) else { return Ok(None) };
        let Some(division) =
            planner.view.division(&table).filter(|_| table.primary_key().is_some())
        else {
            return Ok(None);
        };
        let positions = division.positions();
        // A row that gets another key may go to another partition.
        let moves = matches!(&bound.statement, BoundStatement::Update(update)
            if update.assigned.iter().any(|at| positions.contains(at)));
        if moves || returning(&bound.statement).is_some_and(reads_beyond_columns) {
            return Ok(None);
        }
        let types: Vec<_> = table.visible_columns().map(|column| column.ty).collect();
        let conjuncts = split_conjunction(filter);
        let mut known = Vec::with_capacity(positions.len());
        for position in positions {
            let value = conjuncts.iter().find_map(|conjunct| equals_column(conjunct, position));
            let Some((value, ty)) =
                value.zip(types.get(position).copied()).filter(|(_, ty)| is_lossless(*ty))
            else {
                continue;
            };
            known.extend(planner.compile(value, &[], ty)?.map(|value| (position, value)));
        }
        let is_routed = division
            .own_positions()
            .iter()
            .all(|position| known.iter().any(|(at, _)| at == position));
        Ok(is_routed.then(|| Self {
            bound: bound.clone(),
            shape,
            division,
            known,
            plans: Mutex::default(),
        }))
    }

    /// Runs it; `None` when the general path must take this execution.
    pub async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        let mut row = HashMap::with_capacity(self.known.len());
        for (position, value) in &self.known {
            match value.evaluate(&[], parameters)? {
                Datum::Null => return Ok(None),
                value => row.insert(*position, value),
            };
        }
        let Some(partition) = self.division.find(&row)? else { return Ok(None) };
        let Some(plan) = self.of_partition(session, prepared, partition)? else { return Ok(None) };
        Box::pin(plan.execute(session, prepared, parameters)).await
    }

    fn of_partition(
        &self,
        session: &SessionState,
        prepared: &Prepared,
        partition: Oid,
    ) -> Result<Option<Arc<PointPlan>>, Report> {
        if let Some(known) = self.plans.lock().get(&partition) {
            return Ok(known.clone());
        }
        let state = prepared.view.state();
        let named = state.table(self.shape.table);
        let names = |table: &catalog::objects::Table| -> Vec<String> {
            table.visible_columns().map(|column| column.name.clone()).collect()
        };
        // The statement refers to columns by position.
        let is_alike = named
            .zip(state.table(partition))
            .is_some_and(|(named, partition)| names(&named) == names(&partition));
        let settings = session.expression_settings();
        let planner = Planner {
            view: &prepared.view,
            settings: &settings,
            parameters: &self.bound.parameters,
            partition: Some(partition),
        };
        let plan = if is_alike {
            planner.statement(&self.bound.statement, &self.shape)?.map(Arc::new)
        } else {
            None
        };
        self.plans.lock().insert(partition, plan.clone());
        Ok(plan)
    }
}

fn returning(statement: &BoundStatement) -> Option<&BoundReturning> {
    match statement {
        BoundStatement::Update(update) => update.returning.as_ref(),
        BoundStatement::Delete(delete) => delete.returning.as_ref(),
        _ => None,
    }
}

/// Whether RETURNING looks at more than the row's columns.
fn reads_beyond_columns(returning: &BoundReturning) -> bool {
    let beside = |expr: &Expr| {
        expr.column_refs()
            .iter()
            .any(|column| column.relation.as_ref().is_none_or(|table| table.table() != "t"))
    };
    returning.plan.is_some() || returning.expressions.iter().any(beside)
}
