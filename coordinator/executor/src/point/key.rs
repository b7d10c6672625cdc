//! The key of a point statement: recognised in WHERE, encoded for each execution, and read at its
//! owner.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::Timestamp;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use rpc::worker_api::{FoundRow, GetRequest};
use schema::foreign_keys::as_integer;
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;
use smallvec::SmallVec;

use crate::point::planner::Planner;
use crate::session::SessionState;

/// The key of the row, and what else must hold.
pub(super) struct PointKey {
    pub(super) target: Arc<TargetTable>,
    /// One for each key column.
    key: Vec<ColumnValue>,
    /// The whole WHERE condition, unless the key says it all.
    pub(super) residual: Option<RowExpression>,
}

/// The value that a condition allows a column.
pub(super) struct ColumnValue {
    value: RowExpression,
    /// The column's type if that is a narrower integer.
    narrow: Option<Scalar>,
}

impl ColumnValue {
    /// NULL if no row can have it.
    pub(super) fn evaluate(&self, parameters: &[Datum]) -> Result<Datum, Report> {
        let value = self.value.evaluate(&[], parameters)?;
        Ok(match self.narrow {
            Some(narrow) => as_integer(&value, narrow).unwrap_or(Datum::Null),
            None => value,
        })
    }
}

/// Whether the encoded key loses nothing of a type, so that equal keys are equal values.
pub(crate) fn is_lossless(ty: SqlType) -> bool {
    !matches!(
        ty.scalar,
        Scalar::Numeric
            | Scalar::Jsonb
            | Scalar::Bpchar
            | Scalar::Citext
            | Scalar::Interval
            | Scalar::Float4
            | Scalar::Float8
    )
}

/// `t.<visible> = value` or the other way round, the value without columns.
pub(crate) fn equals_column(conjunct: &Expr, visible: usize) -> Option<&Expr> {
    equated(conjunct, |side| is_column(side, visible))
}

fn is_column(expr: &Expr, visible: usize) -> bool {
    matches!(expr, Expr::Column(column) if column.name.parse() == Ok(visible))
}

/// The same for an integer column that is compared as a wider type, which is returned too. Many
/// drivers send each integer as a `bigint`.
fn equals_widened(conjunct: &Expr, visible: usize, own: SqlType) -> Option<(&Expr, SqlType)> {
    let wider: &[Scalar] = match own.scalar {
        Scalar::Int2 if !own.is_array => &[Scalar::Int4, Scalar::Int8],
        Scalar::Int4 if !own.is_array => &[Scalar::Int8],
        _ => &[],
    };
    wider.iter().copied().map(SqlType::from).find_map(|wide| {
        let is_widened = |side: &Expr| match side {
            Expr::Cast(cast) => {
                *cast.field.data_type() == wide.arrow() && is_column(&cast.expr, visible)
            }
            _ => false,
        };
        Some((equated(conjunct, is_widened)?, wide))
    })
}

fn equated(conjunct: &Expr, is_column: impl Fn(&Expr) -> bool) -> Option<&Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = conjunct else {
        return None;
    };

    let value = match (is_column(left), is_column(right)) {
        (true, false) => right,
        (false, true) => left,
        _ => return None,
    };
    value.column_refs().is_empty().then_some(value)
}

impl Planner<'_> {
    pub(super) fn column_value(
        &self,
        conjuncts: &[&Expr],
        visible: usize,
        ty: SqlType,
    ) -> Result<Option<ColumnValue>, Report> {
        let found = conjuncts.iter().find_map(|conjunct| {
            equals_column(conjunct, visible)
                .zip(Some(ty))
                .or_else(|| equals_widened(conjunct, visible, ty))
        });
        let Some((value, compared_as)) = found else { return Ok(None) };
        let narrow = (compared_as != ty).then_some(ty.scalar);
        Ok(self.compile(value, &[], compared_as)?.map(|value| ColumnValue { value, narrow }))
    }

    pub(super) fn key(
        &self,
        target: &Arc<TargetTable>,
        filter: Option<&Expr>,
    ) -> Result<Option<PointKey>, Report> {
        let Some(filter) = filter else { return Ok(None) };
        let conjuncts = split_conjunction(filter);
        let mut key = Vec::with_capacity(target.key_positions.len());
        let mut used = 0;
        for &stored in &target.key_positions {
            let Some(visible) = target.visible.iter().position(|&at| at == stored) else {
                return Ok(None);
            };
            let ty = target.row_types[stored];
            if !is_lossless(ty) {
                return Ok(None);
            }
            let Some(value) = self.column_value(&conjuncts, visible, ty)? else { return Ok(None) };
            key.push(value);
            used += 1;
        }
        let residual = if used == conjuncts.len() {
            None
        } else {
            match self.filter(filter, target)? {
                Some(residual) => Some(residual),
                None => return Ok(None),
            }
        };
        Ok(Some(PointKey { target: Arc::clone(target), key, residual }))
    }
}

impl PointKey {
    /// The encoded key; `None` when a part of it is NULL or out of range: then no row matches.
    pub(super) fn encode(&self, parameters: &[Datum]) -> Result<Option<Bytes>, Report> {
        let mut values = SmallVec::<Datum, 3>::new();
        for part in &self.key {
            let value = part.evaluate(parameters)?;
            if value.is_null() {
                return Ok(None);
            }
            values.push(value);
        }
        let key = self.target.table.partitioning.key.probe(&values).map_err(|e| e.report())?;
        Ok(Some(key.into()))
    }

    /// The row, as a held snapshot or the newest state has it.
    pub(super) async fn read(
        &self,
        session: &SessionState,
        key: Bytes,
    ) -> Result<Option<FoundRow>, Report> {
        let target = &self.target;
        let (group, partition) = target.destination().route(&key);
        if let Some(reads) = session.transaction.reads() {
            reads.add_key(group, partition, target.table.storage, &key);
        }
        let may_hide = session.transaction.may_hide_row(target.table.storage, &key);
        if !may_hide
            && let Some(own) = session.transaction.shown_buffered(target.table.storage, &key)
        {
            crate::usage::count_lookup(target, partition, own.is_some());
            return Ok(own);
        }
        let context = session.statement_reading(target.version).at_group(group);
        let (cache, stale) = (&session.coordinator.row_cache, context.follower_snapshot());
        if let Some(found) = stale.and_then(|at| cache.get(at, target.table.storage, &key)) {
            return Ok(found);
        }
        let request = GetRequest {
            context,
            relation: target.table.storage,
            partition,
            keys: vec![key.clone()],
        };
        // The owner waits for the commits that a buffered row depends on.
        let found = session.coordinator.leader(group)?.get(request).await?.pop().flatten();
        if may_hide && found.as_ref().is_some_and(|row| row.version != Timestamp::MAX) {
            return Err(concurrent_change(true));
        }
        crate::usage::count_lookup(target, partition, may_hide || found.is_some());
        stale.inspect(|at| cache.put(*at, target.table.storage, &key, found.as_ref()));
        Ok(session.transaction.buffered(target.table.storage, &key).unwrap_or(found))
    }

    pub(super) fn accepts(&self, visible: &[Datum], parameters: &[Datum]) -> Result<bool, Report> {
        self.residual.as_ref().map_or(Ok(true), |residual| residual.holds(&[visible], parameters))
    }
}
