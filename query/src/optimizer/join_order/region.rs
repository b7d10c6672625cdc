//! Hash joins that may run in any order, taken apart and put together again.
//!
//! The columns of all inputs are numbered side by side, and keys and conditions name them by those
//! numbers. A join whose condition may fail is an input and no part of the region: elsewhere that
//! condition could meet other rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinSide, JoinType, NullEquality};
use datafusion::error::{DataFusionError, Result};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, Literal, NotExpr,
};
use datafusion::physical_expr::utils::{collect_columns, conjunction, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter};
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// A set of inputs, as bits.
pub(super) type Inputs = usize;

/// The search takes three times as long for each input more. The joins below those that have so
/// many are regions of their own.
const INPUTS_MAX: usize = 10;

pub(super) struct Input {
    pub(super) plan: Plan,
    /// The number of its first column.
    first: usize,
    pub(super) semi: Option<Semi>,
}

/// Of the right side of a semi or an anti join.
#[derive(Clone, Copy)]
pub(super) struct Semi {
    pub(super) is_anti: bool,
    /// The inputs that its keys and conditions name.
    needs: Inputs,
}

#[derive(Default)]
pub(super) struct Region {
    pub(super) inputs: Vec<Input>,
    /// Each column with the index of its input.
    columns: Vec<(usize, FieldRef)>,
    /// Pairs of equal keys, each of one input.
    keys: Vec<[(usize, Expr); 2]>,
    /// Each with the inputs that must be joined for it.
    pub(super) conditions: Vec<(Inputs, Expr)>,
    outputs: Vec<usize>,
}

/// The join that an operator is, or whose columns it only picks.
fn movable_join(plan: &Plan) -> Option<&HashJoinExec> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return movable_join(projection.input())
            .filter(|_| projection.expr().iter().all(|output| output.expr.is::<Column>()));
    }
    let join = plan
        .downcast_ref::<HashJoinExec>()
        .filter(|join| !join.null_aware && !join.contains_projection())?;
    let is_plain =
        matches!(join.join_type(), JoinType::Inner | JoinType::LeftSemi | JoinType::LeftAnti)
            && join.null_equality() == NullEquality::NullEqualsNothing
            && join
                .on()
                .iter()
                .flat_map(|(left, right)| [left, right])
                .all(|key| cannot_fail(key) && collect_columns(key).len() == 1);
    (is_plain && join.filter().is_none_or(|filter| cannot_fail(filter.expression())))
        .then_some(join)
}

fn cannot_fail(expr: &Expr) -> bool {
    let is_safe = |part: &Expr| {
        let is_key = |call: &ScalarFunctionExpr| {
            call.name().split('(').next().is_some_and(|name| name.ends_with("_key"))
        };
        part.downcast_ref::<BinaryExpr>().is_some_and(|binary| {
            binary.op().supports_propagation() || binary.op().is_logic_operator()
        }) || part.downcast_ref().is_some_and(is_key)
            || part.is::<CastExpr>()
            || part.is::<Column>()
            || part.is::<Literal>()
            || part.is::<InListExpr>()
            || part.is::<IsNullExpr>()
            || part.is::<IsNotNullExpr>()
            || part.is::<NotExpr>()
    };
    !expr.exists(|part| Ok(!is_safe(part))).unwrap_or(true)
}

/// The expression over other columns.
fn renumbered(expr: &Expr, column: impl Fn(usize) -> Option<Column>) -> Result<Expr> {
    let renumbered = Arc::clone(expr).transform_up(|part| match part.downcast_ref::<Column>() {
        Some(old) => Ok(Transformed::yes(Arc::new(column(old.index()).ok_or_else(lost)?) as Expr)),
        None => Ok(Transformed::no(part)),
    });
    Ok(renumbered?.data)
}

fn lost() -> DataFusionError {
    DataFusionError::Internal("a column was lost when joins were ordered".into())
}

impl Region {
    /// The region that a plan ends with, if it has a choice.
    pub(super) fn of(plan: &Plan) -> Result<Option<Self>> {
        if !plan.is::<HashJoinExec>() {
            return Ok(None);
        }
        let mut region = Self::default();
        region.outputs = region.add(plan, &mut (INPUTS_MAX - 1))?;
        Ok(Some(region).filter(|region| region.inputs.len() > 2))
    }

    /// Answers the numbers of the plan's columns.
    fn add(&mut self, plan: &Plan, joins_left: &mut usize) -> Result<Vec<usize>> {
        let Some(join) = movable_join(plan).filter(|_| *joins_left > 0) else {
            return Ok(self.add_input(plan));
        };
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let below = self.add(projection.input(), joins_left)?;
            return Ok(projection
                .expr()
                .iter()
                .filter_map(|output| {
                    output.expr.downcast_ref().map(|column: &Column| below[column.index()])
                })
                .collect());
        }
        *joins_left -= 1;
        let (left, is_inner) =
            (self.add(join.left(), joins_left)?, *join.join_type() == JoinType::Inner);
        let right = if is_inner {
            self.add(join.right(), joins_left)?
        } else {
            self.add_input(join.right())
        };
        let (own, mut needs) = (if is_inner { 0 } else { 1 << (self.inputs.len() - 1) }, 0);
        for (one, other) in join.on() {
            let (one, other) = (self.numbered(one, &left)?, self.numbered(other, &right)?);
            needs |= one.0;
            self.keys.push([one, other].map(|(input, key)| (input.trailing_zeros() as usize, key)));
        }
        if let Some(filter) = join.filter() {
            let number = |column: &ColumnIndex| {
                if column.side == JoinSide::Left { left[column.index] } else { right[column.index] }
            };
            let numbers: Vec<usize> = filter.column_indices().iter().map(number).collect();
            for condition in split_conjunction(filter.expression()) {
                let (inputs, condition) = self.numbered(condition, &numbers)?;
                needs |= inputs;
                // It waits for a join of two inputs at least, and of a semi join it stays with
                // that.
                let least = if is_inner {
                    self.keys.last().map_or(0, |[(one, _), (other, _)]| 1 << one | 1 << other)
                } else {
                    own
                };
                self.conditions.push((
                    if is_inner && inputs.count_ones() > 1 { inputs } else { inputs | least },
                    condition,
                ));
            }
        }
        if let Some(input) = self.inputs.last_mut().filter(|_| !is_inner) {
            input.semi = Some(Semi {
                is_anti: *join.join_type() == JoinType::LeftAnti,
                needs: needs & !own,
            });
            return Ok(left);
        }
        Ok([left, right].concat())
    }

    fn add_input(&mut self, plan: &Plan) -> Vec<usize> {
        let (first, at) = (self.columns.len(), self.inputs.len());
        self.columns.extend(plan.schema().fields().iter().map(|field| (at, Arc::clone(field))));
        self.inputs.push(Input { plan: Arc::clone(plan), first, semi: None });
        (first..self.columns.len()).collect()
    }

    /// An expression over columns with these numbers, and the inputs that it names.
    fn numbered(&self, expr: &Expr, numbers: &[usize]) -> Result<(Inputs, Expr)> {
        let expr = renumbered(expr, |at| Some(Column::new("", *numbers.get(at)?)))?;
        Ok((
            collect_columns(&expr)
                .iter()
                .fold(0, |inputs, column| inputs | 1 << self.columns[column.index()].0),
            expr,
        ))
    }

    /// An expression over an operator that gives the columns with these numbers.
    fn over(&self, expr: &Expr, numbers: &[usize]) -> Result<Expr> {
        renumbered(expr, |number| {
            Some(Column::new(
                self.columns[number].1.name(),
                numbers.iter().position(|other| *other == number)?,
            ))
        })
    }

    fn numbers(&self, at: usize) -> Vec<usize> {
        (self.inputs[at].first..).take(self.inputs[at].plan.schema().fields().len()).collect()
    }

    /// If the set is the right side of a semi or an anti join.
    pub(super) fn semi(&self, inputs: Inputs) -> Option<Semi> {
        self.inputs[inputs.ilog2() as usize].semi.filter(|_| inputs.is_power_of_two())
    }

    /// The keys of two sets, those of the first on the left.
    fn keys(&self, left: Inputs, right: Inputs) -> impl Iterator<Item = (&Expr, &Expr)> {
        let both_ways = self.keys.iter().flat_map(|[one, other]| [(one, other), (other, one)]);
        both_ways
            .filter(move |((one, _), (other, _))| left >> one & right >> other & 1 == 1)
            .map(|((_, one), (_, other))| (one, other))
    }

    /// The keys of two inputs, over their own columns.
    pub(super) fn keys_between(&self, one: usize, other: usize) -> Result<Vec<(Expr, Expr)>> {
        self.keys(1 << one, 1 << other)
            .map(|(left, right)| {
                Ok((self.over(left, &self.numbers(one))?, self.over(right, &self.numbers(other))?))
            })
            .collect()
    }

    pub(super) fn may_join(&self, left: Inputs, right: Inputs) -> bool {
        self.semi(left).is_none()
            && self.semi(right).is_none_or(|semi| semi.needs & !left == 0)
            && self.keys(left, right).next().is_some()
    }

    /// All joins, with the columns of `schema`. `left_of` gives the left side of a set's last join.
    pub(super) fn plan(&self, schema: &Schema, left_of: &dyn Fn(Inputs) -> Inputs) -> Result<Plan> {
        let (plan, numbers) = self.joined((1 << self.inputs.len()) - 1, left_of)?;
        self.picked(plan, &numbers, self.outputs.iter().copied().zip(schema.fields()))
    }

    fn picked<'f>(
        &self,
        plan: Plan,
        numbers: &[usize],
        wanted: impl Iterator<Item = (usize, &'f FieldRef)>,
    ) -> Result<Plan> {
        let output = |(number, field): (usize, &FieldRef)| {
            Ok((
                self.over(&(Arc::new(Column::new("", number)) as Expr), numbers)?,
                field.name().clone(),
            ))
        };
        Ok(Arc::new(ProjectionExec::try_new(
            wanted.map(output).collect::<Result<Vec<_>>>()?,
            plan,
        )?))
    }

    /// The join of a set of inputs, and the numbers of its columns: those that are needed above it.
    fn joined(
        &self,
        inputs: Inputs,
        left_of: &dyn Fn(Inputs) -> Inputs,
    ) -> Result<(Plan, Vec<usize>)> {
        if inputs.is_power_of_two() {
            let at = inputs.ilog2() as usize;
            return Ok((Arc::clone(&self.inputs[at].plan), self.numbers(at)));
        }
        let sides = [left_of(inputs), inputs ^ left_of(inputs)];
        let ((left, of_left), (right, of_right)) =
            (self.joined(sides[0], left_of)?, self.joined(sides[1], left_of)?);
        let on = self
            .keys(sides[0], sides[1])
            .map(|(one, other)| Ok((self.over(one, &of_left)?, self.over(other, &of_right)?)));
        let is_due = |needed: Inputs| {
            needed & !inputs == 0
                && sides.iter().all(|side| side.is_power_of_two() || needed & !side != 0)
        };
        let conditions: Vec<Expr> = self
            .conditions
            .iter()
            .filter(|(needed, _)| is_due(*needed))
            .map(|(_, condition)| Arc::clone(condition))
            .collect();
        let filter = (!conditions.is_empty())
            .then(|| self.filter(&conjunction(conditions), &of_left, &of_right))
            .transpose()?;
        let (kind, numbers) = match self.semi(sides[1]) {
            Some(semi) => (
                if semi.is_anti { JoinType::LeftAnti } else { JoinType::LeftSemi },
                of_left.clone(),
            ),
            None => (JoinType::Inner, [of_left.as_slice(), &of_right].concat()),
        };
        let (on, nulls) = (on.collect::<Result<_>>()?, NullEquality::NullEqualsNothing);
        let join: Plan = Arc::new(HashJoinExec::try_new(
            left,
            right,
            on,
            filter,
            &kind,
            None,
            PartitionMode::Auto,
            nulls,
            false,
        )?);
        let keys = self.keys(inputs, !inputs).map(|(key, _)| key);
        let later = keys.chain(
            self.conditions
                .iter()
                .filter(|(needed, _)| needed & !inputs != 0)
                .map(|(_, condition)| condition),
        );
        let needed: BTreeSet<usize> = later
            .flat_map(collect_columns)
            .map(|column| column.index())
            .chain(self.outputs.iter().copied())
            .collect();
        let kept: Vec<usize> =
            numbers.iter().copied().filter(|number| needed.contains(number)).collect();
        if kept.len() == numbers.len() || inputs.count_ones() as usize == self.inputs.len() {
            return Ok((join, numbers));
        }
        Ok((
            self.picked(
                join,
                &numbers,
                kept.iter().map(|number| (*number, &self.columns[*number].1)),
            )?,
            kept,
        ))
    }

    fn filter(
        &self,
        condition: &Expr,
        of_left: &[usize],
        of_right: &[usize],
    ) -> Result<JoinFilter> {
        let named: BTreeSet<usize> = collect_columns(condition).iter().map(Column::index).collect();
        let positions = |side, numbers: &[usize]| -> Vec<(usize, ColumnIndex)> {
            numbers
                .iter()
                .enumerate()
                .filter(|(_, number)| named.contains(number))
                .map(|(index, number)| (*number, ColumnIndex { index, side }))
                .collect()
        };
        let (numbers, positions): (Vec<_>, Vec<_>) = positions(JoinSide::Left, of_left)
            .into_iter()
            .chain(positions(JoinSide::Right, of_right))
            .unzip();
        let fields: Vec<FieldRef> =
            numbers.iter().map(|number| Arc::clone(&self.columns[*number].1)).collect();
        Ok(JoinFilter::new(
            self.over(condition, &numbers)?,
            positions,
            Arc::new(Schema::new(fields)),
        ))
    }
}
