//! Short ranges of a table's key: a query that reads a few neighbouring rows builds no plan either.
//!
//! `SELECT … FROM t WHERE <comparisons of the first key columns> ORDER BY <key columns> LIMIT n` is a template, as in [`crate::point`]. Running it makes
//! ranges of keys of the comparisons, reads them all at one snapshot, and sorts by the keys, whose bytes are in the order of the columns. How many rows
//! there are shows only then: when they are more than [`ROWS_MAX`], the general path takes the query after all.

use std::sync::Arc;

use binder::bound::{Bound, BoundStatement, SimpleSelect};
use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::context::SessionSettings;
use futures::future::try_join_all;
use partition::hash::{HASH_PREFIX_LEN, bucket_ranges};
use partition::prune::{Constraint, Pruned, key_ranges};
use partition::range::KeyRange;
use query::access::constraints::both;
use query::access::paths::{GroupPieces, pieces};
use query::row_expression::RowExpression;
use rpc::worker_api::RangeRequest;
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;

use crate::point::key::is_lossless;
use crate::point::planner::Planner;
use crate::point::select::Outputs;
use crate::prepared::Prepared;
use crate::read::select::read_context;
use crate::result::{RowsTag, StatementResult};
use crate::session::SessionState;

/// More rows than this are left to the general path.
const ROWS_MAX: usize = 4_096;
/// As are more ranges.
const PIECES_MAX: usize = 64;

/// A query of neighbouring rows.
pub struct RangeSelect {
    target: Arc<TargetTable>,
    comparisons: Vec<Comparison>,
    /// The whole WHERE condition.
    filter: Option<RowExpression>,
    /// The comparisons say all of it.
    is_exact: bool,
    outputs: Outputs,
    order: Order,
    limit: Option<RowExpression>,
    offset: Option<RowExpression>,
}

/// What a condition says of a key column.
struct Comparison {
    /// Place in the key.
    column: usize,
    op: Operator,
    value: RowExpression,
}

/// How the result's order has to do with that of the keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Order {
    /// Any will do.
    Free,
    Ascending,
    Descending,
}

/// Which of the rows are wanted.
struct Window {
    offset: usize,
    limit: Option<usize>,
}

impl RangeSelect {
    /// The template of a bound statement, if it has that shape.
    pub fn plan(bound: &Bound, view: &Arc<SchemaView>, settings: &SessionSettings) -> Result<Option<Self>, Report> {
        let BoundStatement::Query { simple: Some(select), query } = &bound.statement else { return Ok(None) };
        if select.in_partitions {
            return Ok(None);
        }
        let planner = Planner { view, settings, parameters: &bound.parameters, partition: None };
        let Some(target) = view.target_table(select.relation, settings)? else { return Ok(None) };
        let (comparisons, is_exact) = comparisons(&planner, &target, select.filter.as_ref())?;
        let is_fixed = |column| comparisons.iter().any(|c| c.column == column && c.op == Operator::Eq);
        let Some(order) = order(&target, select, is_fixed) else { return Ok(None) };
        let begins_key = comparisons.iter().any(|c| c.column == 0);
        let is_short = begins_key || (select.limit.is_some() && select.filter.is_none());
        // A condition on other columns may be one for an index.
        if !is_short || !(is_exact || target.table.indexes.is_empty()) {
            return Ok(None);
        }
        let types: Vec<SqlType> = query.columns.iter().map(|c| c.ty).collect();
        let Some(outputs) = planner.outputs(&target, select, &types)? else { return Ok(None) };
        let mut filter = None;
        if let Some(condition) = &select.filter {
            let Some(compiled) = planner.filter(condition, &target)? else {
                return Ok(None);
            };
            filter = Some(compiled);
        }
        let count = |expr: &Option<Expr>| expr.as_ref().map(|expr| planner.compile(expr, &[], Scalar::Int8.into())).transpose();
        let (limit, offset) = (count(&select.limit)?, count(&select.offset)?);
        if matches!(limit, Some(None)) || matches!(offset, Some(None)) {
            return Ok(None);
        }
        Ok(Some(Self { target, comparisons, filter, is_exact, outputs, order, limit: limit.flatten(), offset: offset.flatten() }))
    }

    /// Runs it; `None` when the general path must take this execution.
    pub async fn execute(
        &self,
        session: &SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        let Some(window) = self.window(parameters)? else { return Ok(None) };
        let Some(constraints) = self.constraints(parameters)? else { return self.result(prepared, Vec::new(), parameters) };
        let pruned = key_ranges(&self.target.table.partitioning.key, &constraints).map_err(|e| e.report())?;
        let is_exact = self.is_exact && self.comparisons.iter().all(|c| c.column < pruned.columns_used);
        let filter = self.filter.as_ref().filter(|_| !is_exact);
        let end = window.limit.map(|limit| limit.saturating_add(window.offset));
        let wanted = end.filter(|_| filter.is_none());
        let Some(mut rows) = self.read(session, pruned, wanted).await? else { return Ok(None) };
        let begin = if self.target.table.partitioning.key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
        if self.order != Order::Free {
            rows.sort_unstable_by(|(a, _), (b, _)| a.get(begin..).cmp(&b.get(begin..)));
        }
        if self.order == Order::Descending {
            rows.reverse();
        }
        let mut found = Vec::with_capacity(rows.len());
        for (_, row) in rows {
            if end.is_some_and(|end| found.len() >= end) {
                break;
            }
            let is_wanted = match filter {
                Some(filter) => filter.holds(&[&self.target.visible_of(&self.target.decode(&row)?)], parameters)?,
                None => true,
            };
            if is_wanted {
                found.push(row);
            }
        }
        self.result(prepared, found.into_iter().skip(window.offset).collect(), parameters)
    }

    fn result(&self, prepared: &Prepared, found: Vec<Bytes>, parameters: &[Datum]) -> Result<Option<StatementResult>, Report> {
        let rows = self.outputs.rows(&self.target, found, parameters)?;
        Ok(Some(StatementResult::Rows { columns: Arc::clone(prepared.columns()), rows, tag: RowsTag::Select }))
    }

    /// `None` for counts that are an error, which the general path words.
    fn window(&self, parameters: &[Datum]) -> Result<Option<Window>, Report> {
        let count = |expr: &Option<RowExpression>| match expr.as_ref().map(|expr| expr.evaluate(&[], parameters)).transpose()? {
            Some(Datum::Int8(count)) => Ok::<_, Report>(usize::try_from(count).map(Some)),
            _ => Ok(Ok(None)),
        };
        let (Ok(limit), Ok(offset)) = (count(&self.limit)?, count(&self.offset)?) else { return Ok(None) };
        Ok(Some(Window { offset: offset.unwrap_or(0), limit }))
    }

    /// What the comparisons say of each key column; `None`: no row can match.
    fn constraints(&self, parameters: &[Datum]) -> Result<Option<Vec<Option<Constraint>>>, Report> {
        let mut constraints = vec![None; self.target.key_places.len()];
        for comparison in &self.comparisons {
            let value = comparison.value.evaluate(&[], parameters)?;
            if value.is_null() {
                return Ok(None);
            }
            let constraint = match comparison.op {
                Operator::Lt => Constraint::Between { lo: None, hi: Some((value, false)) },
                Operator::LtEq => Constraint::Between { lo: None, hi: Some((value, true)) },
                Operator::Gt => Constraint::Between { lo: Some((value, false)), hi: None },
                Operator::GtEq => Constraint::Between { lo: Some((value, true)), hi: None },
                _ => Constraint::OneOf(vec![value]),
            };
            let known: &mut Option<Constraint> = &mut constraints[comparison.column];
            *known = Some(match known.take() {
                Some(before) => both(before, constraint),
                None => constraint,
            });
        }
        Ok(Some(constraints))
    }

    /// The rows of the ranges, by key, at one snapshot: all, or as many of each range as are `wanted`. `None` when they are too many.
    async fn read(&self, session: &SessionState, pruned: Pruned, wanted: Option<usize>) -> Result<Option<Vec<(Bytes, Bytes)>>, Report> {
        let (target, key) = (&self.target, &self.target.table.partitioning.key);
        let mut ranges = pruned.ranges;
        if pruned.columns_used == 0 && key.hash_columns > 0 && self.order != Order::Free {
            ranges = bucket_ranges(key.hash_buckets).take(PIECES_MAX + 1).collect();
        }
        if ranges.len() > PIECES_MAX {
            return Ok(None);
        }
        let groups = pieces(&target.map, &target.bounds, &ranges);
        let count = groups.iter().map(|group| group.pieces.len()).sum::<usize>();
        let most = ROWS_MAX / count.max(1);
        let limit = wanted.unwrap_or(most);
        if count > PIECES_MAX || limit > most {
            return Ok(None);
        }
        let (_kept, reading) = read_context(session, target.version).await?;
        let mut calls = Vec::with_capacity(count);
        for GroupPieces { group, pieces } in groups {
            let (leader, context) = (session.coordinator.leader(group)?, reading.at_group(group));
            for piece in pieces {
                if let Some(reads) = session.transaction.reads() {
                    let range = KeyRange { lo: piece.lo.clone(), hi: piece.hi.clone() };
                    reads.add_range(group, piece.partition, target.table.storage, range);
                }
                let request = RangeRequest {
                    context,
                    relation: target.table.storage,
                    partition: piece.partition,
                    lo: piece.lo,
                    hi: piece.hi,
                    reverse: self.order == Order::Descending,
                    limit: u32::try_from(limit).unwrap_or(u32::MAX),
                };
                let leader = Arc::clone(&leader);
                calls.push(async move { leader.range(request).await });
            }
        }
        let answers = try_join_all(calls).await?;
        let is_whole = |rows: usize, more: bool| !more || (wanted.is_some() && rows >= limit);
        if !answers.iter().all(|answer| is_whole(answer.rows.len(), answer.more)) {
            return Ok(None);
        }
        Ok(Some(answers.into_iter().flat_map(|answer| answer.rows).map(|(key, found)| (key, found.row)).collect()))
    }
}

/// The comparisons of key columns with values that a condition consists of, and whether it consists of nothing else.
fn comparisons(planner: &Planner<'_>, target: &TargetTable, filter: Option<&Expr>) -> Result<(Vec<Comparison>, bool), Report> {
    let (mut found, mut is_exact) = (Vec::new(), true);
    for conjunct in filter.into_iter().flat_map(split_conjunction) {
        match comparison(planner, target, conjunct)? {
            Some((comparison, says_all)) => {
                found.push(comparison);
                is_exact &= says_all;
            }
            None => is_exact = false,
        }
    }
    Ok((found, is_exact))
}

fn comparison(planner: &Planner<'_>, target: &TargetTable, conjunct: &Expr) -> Result<Option<(Comparison, bool)>, Report> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = conjunct else { return Ok(None) };
    let (column, op, value) = match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), value) => (column, Some(*op), value),
        (value, Expr::Column(column)) => (column, op.swap(), value),
        _ => return Ok(None),
    };
    let is_ordering = matches!(op, Some(Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq));
    let Some(op) = op.filter(|_| is_ordering && value.column_refs().is_empty()) else { return Ok(None) };
    let stored = column.name.parse().ok().and_then(|visible: usize| target.visible.get(visible).copied());
    let Some(column) = target.key_places.iter().position(|place| Some(*place) == stored) else { return Ok(None) };
    let ty = target.row_types[target.key_places[column]];
    let value = planner.compile(value, &[], ty)?;
    Ok(value.map(|value| (Comparison { column, op, value }, is_lossless(ty))))
}

/// `None` when the rows must be in an order that is not that of the keys. Columns that are compared for equality have no part in it.
fn order(target: &TargetTable, select: &SimpleSelect, is_fixed: impl Fn(usize) -> bool) -> Option<Order> {
    let mut order = Order::Free;
    let mut columns = target.key_places.iter().zip(&target.table.partitioning.key.columns).enumerate();
    for &(visible, descending, nulls_first) in &select.order_by {
        let stored = target.visible[visible];
        let (_, (_, column)) =
            columns.find(|(at, (place, _))| **place == stored || !is_fixed(*at)).filter(|(_, (place, _))| **place == stored)?;
        let this = match (descending == column.descending, nulls_first == column.nulls_first) {
            (true, true) => Order::Ascending,
            (false, false) => Order::Descending,
            _ => return None,
        };
        if order != Order::Free && order != this {
            return None;
        }
        order = this;
    }
    Some(order)
}
