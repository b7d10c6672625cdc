//! The steps that give each row other rows.

use datafusion::common::ScalarValue;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array, new_null_array,
};
use arrow::compute::{concat, interleave};
use arrow::row::{RowConverter, SortField};
use common::error::Report;
use common::sqlstate::SqlState;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::{MemTable, source_as_provider};
use datafusion::logical_expr::LogicalPlan;

use super::frame::{Frame, Rows, position};
use super::{Run, Stop};
use crate::expression::Expression;
use crate::slots::Slot;
use crate::steps::{Apply, ApplyKind, Branch, Recursion, Stage};

/// Fewer rows are not searched for equal ones.
const DISTINCT_ROWS_MIN: usize = 8;
/// What a round of a recursion costs besides its rows.
const ROUND_ROWS: usize = 4;

/// Rows as bytes that are equal where all their values are.
pub(super) fn encoded(columns: &[ArrayRef]) -> Result<arrow::row::Rows, Stop> {
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
    Ok(RowConverter::new(fields)?.convert_columns(columns)?)
}

impl Run<'_> {
    pub(super) async fn apply(
        &mut self,
        stage: &Stage,
        apply: &Apply,
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let (seeds, seed_of) = self.seeds(&apply.uses, rows)?;
        let body = self.pipeline(&apply.body, &seeds, None).await?;
        let (found, inner) =
            (seed_of.iter().map(|seed| body.rows_of(*seed)), Rows { frame: &body, seeds: &seeds });
        let (slot, column): (Slot, ArrayRef) = match &apply.kind {
            ApplyKind::Exists(slot) => (
                *slot,
                Arc::new(found.map(|found| Some(!found.is_empty())).collect::<BooleanArray>()),
            ),
            ApplyKind::Value(slot, value) => {
                if body.origins.windows(2).any(|pair| pair[0] == pair[1]) {
                    let message = "more than one row returned by a subquery used as an expression";
                    return Err(Stop::Computing(Box::new(Report::new(
                        SqlState::CARDINALITY_VIOLATION,
                        message,
                    ))));
                }
                let values = self.evaluate(value, inner)?;
                (
                    *slot,
                    self.take_or_null(
                        &values,
                        &found.map(|mut found| found.next().map(position)).collect(),
                    )?,
                )
            }
            ApplyKind::Hash(keys) => {
                let pairs = self.matches(keys, rows, inner)?;
                return self.paired(stage, apply, (rows, inner), pairs);
            }
            ApplyKind::Inner | ApplyKind::Left => {
                let mut pairs = Vec::with_capacity(seed_of.len());
                for (row, found) in found.enumerate() {
                    self.spend(found.len().saturating_sub(1))?;
                    pairs.extend(
                        (found.is_empty() && matches!(apply.kind, ApplyKind::Left))
                            .then_some((position(row), None)),
                    );
                    pairs.extend(found.map(|other| (position(row), Some(position(other)))));
                }
                return self.paired(stage, apply, (rows, inner), pairs);
            }
        };
        let mut frame = rows.frame.clone();
        frame.columns.push((slot, column));
        Ok(frame)
    }

    /// The distinct values of some slots as seeds, and for each row its seed.
    fn seeds(&mut self, uses: &[Slot], rows: Rows<'_>) -> Result<(Frame, Vec<u32>), Stop> {
        let count = rows.frame.len();
        if uses.is_empty() {
            return Ok((Frame::unit(1), vec![0; count]));
        }
        let columns: Vec<ArrayRef> =
            uses.iter().map(|slot| self.column(*slot, rows)).collect::<Result<_, _>>()?;
        let keys = (count >= DISTINCT_ROWS_MIN).then(|| encoded(&columns)).transpose()?;
        let all =
            Frame { columns: uses.iter().copied().zip(columns).collect(), ..Frame::unit(count) };
        let Some(keys) = keys else { return Ok((all, Frame::unit(count).origins)) };
        let (mut firsts, mut known) = (Vec::new(), HashMap::with_capacity(count));
        let seed = |row: usize| {
            *known.entry(keys.row(row)).or_insert_with(|| {
                firsts.push(position(row));
                position(firsts.len() - 1)
            })
        };
        let seed_of = (0..count).map(seed).collect();
        let origins = Frame::unit(firsts.len()).origins;
        Ok((Frame { origins, ..self.select(&all, firsts, |_| true)? }, seed_of))
    }

    fn take_or_null(&mut self, column: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef, Stop> {
        if column.is_empty() {
            Ok(new_null_array(column.data_type(), rows.len()))
        } else {
            self.take(column, rows)
        }
    }

    /// The pairs of rows with equal keys.
    fn matches(
        &mut self,
        keys: &[(Expression, Expression)],
        outer: Rows<'_>,
        inner: Rows<'_>,
    ) -> Result<Vec<(u32, Option<u32>)>, Stop> {
        if inner.frame.len() == 0 {
            return Ok(Vec::new());
        }
        let built: Vec<ArrayRef> =
            keys.iter().map(|(_, key)| self.evaluate(key, inner)).collect::<Result<_, _>>()?;
        let asked: Vec<ArrayRef> =
            keys.iter().map(|(key, _)| self.evaluate(key, outer)).collect::<Result<_, _>>()?;
        let converter = RowConverter::new(
            built.iter().map(|column| SortField::new(column.data_type().clone())).collect(),
        )?;
        let (built_keys, asked_keys) =
            (converter.convert_columns(&built)?, converter.convert_columns(&asked)?);
        let mut table: HashMap<_, Vec<u32>> = HashMap::with_capacity(inner.frame.len());
        for row in
            (0..inner.frame.len()).filter(|row| built.iter().all(|column| column.is_valid(*row)))
        {
            table.entry(built_keys.row(row)).or_default().push(position(row));
        }
        let mut pairs = Vec::new();
        for (row, found) in
            asked_keys.iter().enumerate().filter_map(|(row, key)| Some((row, table.get(&key)?)))
        {
            self.spend(found.len() - 1)?;
            pairs.extend(found.iter().map(|other| (position(row), Some(*other))));
        }
        Ok(pairs)
    }

    fn paired(
        &mut self,
        stage: &Stage,
        apply: &Apply,
        (outer, inner): (Rows<'_>, Rows<'_>),
        pairs: Vec<(u32, Option<u32>)>,
    ) -> Result<Frame, Stop> {
        let others: UInt32Array = pairs.iter().map(|(_, other)| *other).collect();
        let mut frame =
            self.kept(stage, outer.frame, pairs.into_iter().map(|(row, _)| row).collect())?;
        for slot in &apply.gives {
            let column = self.column(*slot, inner)?;
            frame.columns.push((*slot, self.take_or_null(&column, &others)?));
        }
        Ok(frame)
    }

    /// Each row so many times.
    fn repeat(&mut self, stage: &Stage, frame: &Frame, times: usize) -> Result<Frame, Stop> {
        self.spend((frame.len() - 1).saturating_mul(times))?;
        self.kept(
            stage,
            frame,
            (0..position(frame.len())).flat_map(|row| std::iter::repeat_n(row, times)).collect(),
        )
    }

    pub(super) fn values(
        &mut self,
        stage: &Stage,
        values: &[Vec<Expression>],
        slots: &[Slot],
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let mut frame = self.repeat(stage, rows.frame, values.len())?;
        let mut whole = Vec::with_capacity(slots.len());
        let is_order_free = values.iter().flatten().map(Expression::volatile_calls).sum::<usize>()
            <= values.len()
            || values.len() > 1
                && functions::evaluation::call_order::are_columns(values, |cell| &cell.source);
        for at in 0..slots.len() {
            whole.push(self.whole_column(values, at, is_order_free, (rows, &frame))?);
        }
        let mut cells: Vec<Vec<ArrayRef>> = vec![Vec::new(); slots.len()];
        for (value, at) in values
            .iter()
            .flat_map(|row| row.iter().zip(0..slots.len()))
            .filter(|(_, at)| whole[*at].is_none())
        {
            cells[at].push(self.evaluate(value, rows)?);
        }
        let order: Vec<(usize, usize)> = (0..rows.frame.len())
            .flat_map(|row| (0..values.len()).map(move |at| (at, row)))
            .collect();
        for ((slot, whole), cells) in slots.iter().zip(whole).zip(cells) {
            let of_cells = || {
                interleave(&cells.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>(), &order)
            };
            frame.columns.push((*slot, whole.map_or_else(of_cells, Ok)?));
        }
        Ok(frame)
    }

    /// A column of VALUES that need not be computed cell by cell: constants, or one expression in
    /// all rows, as a default is. `is_order_free`: the order of volatile calls is not visible.
    fn whole_column(
        &mut self,
        values: &[Vec<Expression>],
        at: usize,
        is_order_free: bool,
        (rows, repeated): (Rows<'_>, &Frame),
    ) -> Result<Option<ArrayRef>, Stop> {
        let mut cells = values.iter().map(|row| &row[at]);
        let Some(first) =
            cells.clone().next().filter(|_| values.len() > 1 && rows.frame.len() == 1)
        else {
            return Ok(None);
        };
        let is_plain = |cell: &Expression| {
            cell.as_constant().is_some_and(|value| !value.data_type().is_nested())
        };
        if cells.clone().all(is_plain) {
            return Ok(ScalarValue::iter_to_array(
                cells.filter_map(Expression::as_constant).cloned(),
            )
            .ok());
        }
        let is_shared = first.slots.is_empty()
            && (is_order_free || !first.is_volatile())
            && cells.all(|cell| cell.source == first.source);
        is_shared
            .then(|| self.evaluate(first, Rows { frame: repeated, seeds: rows.seeds }))
            .transpose()
    }

    pub(super) fn given(
        &mut self,
        stage: &Stage,
        name: &TableReference,
        slots: &[Slot],
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let batches = given_batches(self.execution.bound, name).ok_or(Stop::Unsuited)?;
        let count = batches.iter().map(RecordBatch::num_rows).sum();
        self.spend(count)?;
        let mut frame = self.repeat(stage, rows.frame, count)?;
        let order: UInt32Array = (0..rows.frame.len()).flat_map(|_| 0..position(count)).collect();
        for (at, slot) in
            slots.iter().enumerate().filter(|(_, slot)| count > 0 && stage.live.contains(slot))
        {
            let parts: Vec<&dyn Array> =
                batches.iter().map(|batch| batch.column(at).as_ref()).collect();
            self.hold(
                parts
                    .iter()
                    .map(|part| query::memory::batch_sizes::column_bytes(*part, 0..part.len()))
                    .sum(),
            )?;
            frame.columns.push((*slot, self.take(&concat(&parts)?, &order)?));
        }
        Ok(frame)
    }

    pub(super) fn unnest(
        &mut self,
        stage: &Stage,
        lists: &[(Slot, Expression)],
        keeps_empty: bool,
        rows: Rows<'_>,
    ) -> Result<Frame, Stop> {
        let columns: Vec<ArrayRef> =
            lists.iter().map(|(_, list)| self.evaluate(list, rows)).collect::<Result<_, _>>()?;
        let columns: Vec<_> = columns
            .iter()
            .map(|column| column.as_list_opt::<i32>())
            .collect::<Option<_>>()
            .ok_or(Stop::Unsuited)?;
        let (mut outer, mut elements) = (Vec::new(), vec![Vec::new(); lists.len()]);
        for row in 0..rows.frame.len() {
            let span = |list: &arrow::array::ListArray| {
                let [from, to] = [row, row + 1].map(|at| list.value_offsets()[at].cast_unsigned());
                from..if list.is_valid(row) { to } else { from }
            };
            let longest = columns
                .iter()
                .map(|list| span(list).len())
                .max()
                .unwrap_or(0)
                .max(usize::from(keeps_empty));
            self.spend(longest)?;
            outer.extend(std::iter::repeat_n(position(row), longest));
            for (list, elements) in columns.iter().zip(&mut elements) {
                elements.extend(span(list).map(Some).chain(std::iter::repeat(None)).take(longest));
            }
        }
        let mut frame = self.kept(stage, rows.frame, outer)?;
        for (((slot, _), list), elements) in lists.iter().zip(columns).zip(elements) {
            frame
                .columns
                .push((*slot, self.take_or_null(list.values(), &UInt32Array::from(elements))?));
        }
        Ok(frame)
    }

    /// The rows of a branch, with its columns in these slots.
    async fn branch(
        &mut self,
        branch: &Branch,
        slots: &[Slot],
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let frame = self.pipeline(&branch.body, seeds, None).await?;
        let column = |(slot, output): (&Slot, &Expression)| {
            Ok((*slot, self.evaluate(output, Rows { frame: &frame, seeds })?))
        };
        let columns = slots.iter().zip(&branch.outputs).map(column).collect::<Result<_, Stop>>()?;
        Ok(Frame { origins: frame.origins, columns })
    }

    pub(super) async fn union(
        &mut self,
        branches: &[Branch],
        slots: &[Slot],
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let mut frames = Vec::with_capacity(branches.len());
        for branch in branches {
            frames.push(self.branch(branch, slots, seeds).await?);
        }
        self.merged(frames)
    }

    pub(super) async fn recursion(
        &mut self,
        recursion: &Recursion,
        seeds: &Frame,
    ) -> Result<Frame, Stop> {
        let (mut frames, mut seen) = (Vec::new(), HashSet::new());
        let mut new = self.branch(&recursion.start, &recursion.slots, seeds).await?;
        loop {
            if recursion.is_distinct && new.len() > 0 {
                let keys: Vec<ArrayRef> = new.columns[new.columns.len() / 2..]
                    .iter()
                    .map(|(_, column)| Arc::clone(column))
                    .collect();
                let keys =
                    if keys.is_empty() { return Err(Stop::Unsuited) } else { encoded(&keys)? };
                self.hold(keys.size())?;
                let unseen = (0..new.len()).filter(|row| {
                    seen.insert((new.origins[*row], keys.row(*row).as_ref().to_vec()))
                });
                new = self.select(&new, unseen.map(position).collect(), |_| true)?;
            }
            if new.len() == 0 {
                return self.merged(frames);
            }
            self.spend(ROUND_ROWS + new.len())?;
            let mut work = Frame { columns: new.columns.clone(), ..Frame::unit(new.len()) };
            for slot in &recursion.uses {
                work.columns.push((*slot, self.column(*slot, Rows { frame: &new, seeds })?));
            }
            let mut next = self.branch(&recursion.step, &recursion.slots, &work).await?;
            next.origins.iter_mut().for_each(|origin| *origin = new.origins[*origin as usize]);
            frames.push(std::mem::replace(&mut new, next));
        }
    }
}

/// The batches of the table in memory that a plan reads under a name.
fn given_batches(plan: &LogicalPlan, name: &TableReference) -> Option<Vec<RecordBatch>> {
    let mut found = None;
    _ = plan.apply_with_subqueries(|node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(TreeNodeRecursion::Continue) };
        found = source_as_provider(&scan.source).ok().filter(|_| scan.table_name == *name);
        Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    let parts = found?
        .downcast_ref::<MemTable>()?
        .batches
        .iter()
        .map(|part| Some(part.try_read().ok()?.clone()))
        .collect::<Option<Vec<_>>>()?;
    Some(parts.concat())
}
