//! Cardinality estimates: how many rows an operator returns.
//!
//! A table's sample passes through its filters and projections. The distinct values of a column are
//! those of the unfiltered table, and the keys of a join are taken to be independent of the filters
//! on either side. What reads anything but tables has no estimate.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;
use datafusion::common::JoinType;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;

use super::PlanStatistics;
use crate::distributed::exchange::ExchangeExec;
use crate::distributed::scatter::ScatterExec;
use crate::exec::batch_limits::LimitedExec;
use crate::exec::coordinator_only::is_repeatable;
use crate::exec::scan::ScanExec;
use crate::scan::ScanColumn;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// The share of rows for which a condition holds that no sample covers.
pub(crate) const UNKNOWN_SHARE: f64 = 0.25;
/// A sample seldom has two rows of one parent if children are stored together. So a join follows a
/// foreign key unless the keys seem this many times more than the smaller table's rows.
const CHILDREN_MAX: f64 = 10.0;
/// An anti join keeps at least this share.
const UNMATCHED_MIN: f64 = 0.1;

/// Of one operator.
#[derive(Clone, Debug)]
pub(crate) struct Estimate {
    pub(crate) rows: f64,
    /// What they would be without any filter.
    pub(crate) unfiltered: f64,
    /// The values of each column, without any filter.
    distinct: Vec<f64>,
    sample: Option<RecordBatch>,
}

impl Estimate {
    /// The distinct values of some expressions together.
    fn distinct<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> f64 {
        let of = |expr: &Expr| {
            collect_columns(expr)
                .iter()
                .filter_map(|column| self.distinct.get(column.index()))
                .product::<f64>()
        };
        exprs.into_iter().map(of).product::<f64>().min(self.unfiltered).max(1.0)
    }

    /// The share of all pairs of rows that have equal keys.
    pub(crate) fn share_of_pairs(&self, other: &Self, on: &[(Expr, Expr)]) -> f64 {
        let keys = self
            .distinct(on.iter().map(|(own, _)| own))
            .max(other.distinct(on.iter().map(|(_, theirs)| theirs)));
        let parents = self.unfiltered.min(other.unfiltered).max(1.0);
        1.0 / if (parents..=parents * CHILDREN_MAX).contains(&keys) { parents } else { keys }
    }

    /// The share of its rows that a semi or an anti join with another input keeps.
    pub(crate) fn share_kept(&self, other: &Self, on: &[(Expr, Expr)], is_anti: bool) -> f64 {
        let matched = (other.rows.min(other.distinct(on.iter().map(|(_, theirs)| theirs)))
            * self.share_of_pairs(other, on))
        .min(1.0);
        if is_anti { (1.0 - matched).max(UNMATCHED_MIN) } else { matched }
    }

    fn filter(&mut self, condition: &Expr) {
        let passed =
            self.sample.as_ref().filter(|sample| sample.num_rows() > 0).and_then(|sample| {
                let passed =
                    filter_record_batch(sample, computed(condition, sample)?.as_boolean_opt()?)
                        .ok()?;
                Some(((passed.num_rows() as f64).max(0.5) / sample.num_rows() as f64, passed))
            });
        self.rows *= passed.as_ref().map_or(UNKNOWN_SHARE, |(share, _)| *share);
        self.sample = passed.map(|(_, sample)| sample).or(self.sample.take());
    }

    fn project(&mut self, positions: &[usize]) {
        self.distinct = positions.iter().filter_map(|at| self.distinct.get(*at).copied()).collect();
        self.sample = self.sample.as_ref().and_then(|sample| sample.project(positions).ok());
    }
}

fn computed(expr: &Expr, sample: &RecordBatch) -> Option<ArrayRef> {
    is_repeatable(expr).then(|| {
        expr.evaluate(sample).and_then(|values| values.into_array(sample.num_rows())).ok()
    })?
}

/// Estimates the operators of a plan, each once.
pub(crate) struct Estimator<'a> {
    pub(crate) plan_statistics: &'a PlanStatistics,
    /// By address; the operator is kept so that no other gets that.
    known: HashMap<usize, (Plan, Option<Estimate>)>,
}

impl<'a> Estimator<'a> {
    pub(crate) fn new(plan_statistics: &'a PlanStatistics) -> Self {
        Self { plan_statistics, known: HashMap::new() }
    }

    pub(crate) fn rows(&mut self, plan: &Plan) -> Option<f64> {
        self.of(plan).map(|estimate| estimate.rows)
    }

    pub(crate) fn of(&mut self, plan: &Plan) -> Option<Estimate> {
        let address = Arc::as_ptr(plan).addr();
        if let Some((_, known)) = self.known.get(&address) {
            return known.clone();
        }
        let limited = |estimate: Estimate| Estimate {
            rows: plan.fetch().map_or(estimate.rows, |fetch| estimate.rows.min(fetch as f64)),
            ..estimate
        };
        let estimate = self.operator(LimitedExec::operator_of(plan)).map(limited);
        self.known.insert(address, (Arc::clone(plan), estimate.clone()));
        estimate
    }

    fn operator(&mut self, plan: &Plan) -> Option<Estimate> {
        if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
            return self.of(scatter.fragment());
        }
        if let Some(exchange) = plan.downcast_ref::<ExchangeExec>() {
            return self.of(exchange.source()?.fragment());
        }
        if let Some(scan) = plan.downcast_ref::<ScanExec>() {
            return self.scan(scan);
        }
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            let mut joined = self.join(plan, *join.join_type(), join.on())?;
            join.projection.iter().for_each(|positions| joined.project(positions));
            return Some(joined);
        }
        if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
            return self.join(plan, join.join_type(), join.on());
        }
        let [input] = *plan.children() else { return None };
        let mut estimate = self.of(input)?;
        if let Some(filter) = plan.downcast_ref::<FilterExec>() {
            split_conjunction(filter.predicate())
                .into_iter()
                .for_each(|condition| estimate.filter(condition));
            filter.projection().iter().for_each(|positions| estimate.project(positions));
        } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let exprs = || projection.expr().iter().map(|output| &output.expr);
            estimate.distinct = exprs().map(|expr| estimate.distinct([expr])).collect();
            estimate.sample = estimate.sample.and_then(|sample| {
                batch_of(
                    &plan.schema(),
                    exprs().map(|expr| computed(expr, &sample)).collect::<Option<_>>()?,
                    sample.num_rows(),
                )
            });
        } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
            let keys = || aggregate.group_expr().expr().iter().map(|(key, _)| key);
            let groups = estimate.distinct(keys());
            let distinct = keys()
                .map(|key| estimate.distinct([key]))
                .chain(std::iter::repeat(groups))
                .take(plan.schema().fields().len())
                .collect();
            estimate = Estimate {
                rows: estimate.rows.min(groups),
                unfiltered: groups,
                distinct,
                sample: None,
            };
        } else if plan.schema() != input.schema() {
            estimate.distinct.resize(plan.schema().fields().len(), estimate.unfiltered);
            estimate.sample = None;
        }
        Some(estimate)
    }

    fn scan(&self, scan: &ScanExec) -> Option<Estimate> {
        let (spec, schema) = (scan.spec(), scan.schema());
        let table = self.plan_statistics.tables.get(&spec.storage)?;
        let (rows, sampled) = (table.rows, table.sample_rows());
        let positions = || {
            spec.columns.iter().map(|column| {
                if let ScanColumn::Stored(position) = *column { Some(position) } else { None }
            })
        };
        // NULL is a group too.
        let distinct = positions()
            .map(|position| table.column(position?))
            .map(|known| known.map_or(rows, |known| known.distinct + known.null_share.ceil()))
            .collect();
        let filled = positions().zip(schema.fields()).map(|(position, field)| {
            position
                .and_then(|position| table.sample(position))
                .unwrap_or_else(|| new_null_array(field.data_type(), sampled))
        });
        Some(Estimate {
            rows,
            unfiltered: rows,
            distinct,
            sample: batch_of(&schema, filled.collect(), sampled),
        })
    }

    fn join(&mut self, plan: &Plan, kind: JoinType, on: &[(Expr, Expr)]) -> Option<Estimate> {
        let [left, right] = *plan.children() else { return None };
        let (left, right, width) = (self.of(left)?, self.of(right)?, plan.schema().fields().len());
        let share = left.share_of_pairs(&right, on);
        let (pairs, unfiltered) =
            (left.rows * right.rows * share, left.unfiltered * right.unfiltered * share);
        let turned: Vec<_> =
            on.iter().map(|(left, right)| (Arc::clone(right), Arc::clone(left))).collect();
        let kept = |side: &Estimate, share: f64| {
            (side.rows * share, side.unfiltered, side.distinct.clone())
        };
        let both = |rows: f64, least: f64| {
            (
                rows.max(least),
                unfiltered.max(least),
                [left.distinct.as_slice(), &right.distinct].concat(),
            )
        };
        let (rows, unfiltered, mut distinct) = match kind {
            JoinType::Inner => both(pairs, 0.0),
            JoinType::Left => both(pairs, left.rows),
            JoinType::Right => both(pairs, right.rows),
            JoinType::Full => both(pairs, left.rows.max(right.rows)),
            JoinType::LeftSemi | JoinType::LeftAnti => {
                kept(&left, left.share_kept(&right, on, kind == JoinType::LeftAnti))
            }
            JoinType::RightSemi | JoinType::RightAnti => {
                kept(&right, right.share_kept(&left, &turned, kind == JoinType::RightAnti))
            }
            JoinType::LeftMark => kept(&left, 1.0),
            JoinType::RightMark => kept(&right, 1.0),
        };
        // A mark has two values.
        distinct.resize(distinct.len().max(width), 2.0);
        Some(Estimate { rows, unfiltered, distinct, sample: None })
    }
}

/// The hidden columns of a sample are NULL.
fn batch_of(schema: &Schema, columns: Vec<ArrayRef>, rows: usize) -> Option<RecordBatch> {
    let fields: Vec<_> =
        schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
    RecordBatch::try_new_with_options(
        Arc::new(Schema::new(fields)),
        columns,
        &RecordBatchOptions::new().with_row_count(Some(rows)),
    )
    .ok()
}
