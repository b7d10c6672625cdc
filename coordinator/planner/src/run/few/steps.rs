//! Pipelines over single values, and their steps other than reads.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use arrow::array::ArrayRef;
use common::columns::array_from;
use common::datum::Datum;
use common::types::SqlType;
use datafusion::logical_expr::ColumnarValue;
use functions::ExactTotal;
use functions::large_values::into_datum;
use futures::future::BoxFuture;
use logical::slots::Slot;

use super::compile::{CELLS_MAX, Compiled, Value};
use super::read::Probe;
use super::rows::{NULL, SEED, Table};
use super::{Few, GIVEN_UP, ROWS_MAX};
use crate::run::Stop;
use crate::run::frame::position;
use crate::run::limit::GROWTH;
use crate::steps::{
    Append, Apply, Branch, Call, HashJoin, Limit, Recursion, SortKey, Stage, Step, Subquery,
};

/// A computed value counts as so many steps of an inner loop, since it may take any time.
const COMPUTED_TICKS: usize = 64;

/// For larger groups, a total costs less over a column.
const TOTAL_ROWS_MAX: usize = 16;

/// A call costs as much as some dozens of rows. So a limit that must probe again asks for so many
/// at least, for all its seeds together.
const RETRY_ROWS: usize = 64;

type Expressions = [(Value, SqlType)];

impl Few<'_> {
    #[inline]
    pub(super) fn value<'v>(
        &'v self,
        value: &'v Value,
        row: &[u32],
    ) -> Result<Cow<'v, Datum>, Stop> {
        let arguments = &self.run.execution.arguments;
        let found = match value {
            Value::Cell(cell) => Some(Cow::Borrowed(self.values.get(row[*cell]))),
            Value::Constant(constant) => Some(Cow::Borrowed(constant)),
            Value::Parameter(at) => arguments.parameters.get(*at).map(Cow::Borrowed),
            Value::Computed(form) => {
                common::tasks::interrupt::ticks(COMPUTED_TICKS);
                let input = |cell: usize| match row.get(cell) {
                    Some(number) => self.values.get(*number),
                    None => &self.invariants[cell - CELLS_MAX],
                };
                form.evaluate(arguments, input).map(Cow::Owned)
            }
        };
        found.ok_or(GIVEN_UP)
    }

    /// The number of a value.
    fn keep(&mut self, value: &Value, row: &[u32]) -> Result<u32, Stop> {
        match value {
            Value::Cell(cell) => Ok(row[*cell]),
            _ => self.values.add(self.value(value, row)?.into_owned()),
        }
    }

    fn holds(&self, condition: &Value, row: &[u32]) -> Result<bool, Stop> {
        Ok(matches!(*self.value(condition, row)?, Datum::Bool(true)))
    }

    /// All rows of a pipeline. Each seed has its position as its own seed.
    pub(super) fn pipeline<'s>(
        &'s mut self,
        mut stages: &'s [Stage],
        seeds: &'s Table,
        mut probe: Option<&'s mut Probe>,
    ) -> BoxFuture<'s, Result<Table, Stop>> {
        Box::pin(async move {
            let mut table = Cow::Borrowed(seeds);
            while let Some(stage) = stages.split_off_first() {
                let own = &self.plan.stages[stage.number];
                table = Cow::Owned(match &stage.step {
                    Step::Aggregate { keys, calls } => {
                        self.aggregate((keys, calls), own, &table, seeds)?
                    }
                    _ if table.len() == 0 => continue,
                    Step::Read(read) => {
                        let filters;
                        (filters, stages) = stages.split_at(
                            stages
                                .iter()
                                .take_while(|it| matches!(it.step, Step::Filter(_)))
                                .count(),
                        );
                        table = Cow::Owned(
                            self.read((stage, read), filters, &table, probe.as_deref_mut()).await?,
                        );
                        continue;
                    }
                    Step::Apply(apply) => self.apply(apply, &table).await?,
                    Step::Subquery(subquery) => {
                        self.subquery(subquery, &own.values, table.into_owned()).await?
                    }
                    Step::Hash(hash) => {
                        let inner = self
                            .pipeline(&hash.rows.body, &Table::unit(self.plan.width), None)
                            .await?;
                        self.join(hash, &own.values, &table, inner)?
                    }
                    Step::Limit(limit) => self.limit(limit, own.probes, seeds).await?,
                    Step::Append(append) => self.append(append, &own.values, seeds).await?,
                    Step::Recursion(recursion) => {
                        self.recursion(recursion, &own.values, seeds).await?
                    }
                    _ => self.in_place(stage, table.into_owned())?,
                });
                self.run.traced(stage, table.len());
            }
            Ok(table.into_owned())
        })
    }

    /// A step that waits for nothing.
    fn in_place(&mut self, stage: &Stage, mut table: Table) -> Result<Table, Stop> {
        let (plan, own) = (self.plan, &self.plan.stages[stage.number].values);
        match &stage.step {
            Step::Filter(_) => self.filter(stage, &mut table)?,
            Step::Compute(values) => {
                for ((slot, _), (value, _)) in values.iter().zip(own) {
                    for row in table.rows_mut() {
                        row[plan.cell(*slot)] = self.keep(value, row)?;
                    }
                }
            }
            Step::Sort { keys, .. } => table.sort(|one, other| {
                keys.iter()
                    .map(|key| self.order(key, one, other))
                    .find(|order| order.is_ne())
                    .unwrap_or(Ordering::Equal)
            }),
            Step::Values { rows, slots, .. } => {
                let mut all = table.emptied(table.len() * rows.len());
                for (row, at) in
                    table.rows().flat_map(|row| (0..rows.len()).map(move |at| (row, at)))
                {
                    self.fill(all.push(row)?, slots, &own[at * slots.len()..], row)?;
                }
                table = all;
            }
            _ => return Err(GIVEN_UP),
        }
        Ok(table)
    }

    /// Fills some slots of a new row with values of another row.
    fn fill(
        &mut self,
        new: &mut [u32],
        slots: &[Slot],
        values: &Expressions,
        row: &[u32],
    ) -> Result<(), Stop> {
        for (slot, (value, _)) in slots.iter().zip(values) {
            new[self.plan.cell(*slot)] = self.keep(value, row)?;
        }
        Ok(())
    }

    pub(super) fn filter(&self, stage: &Stage, table: &mut Table) -> Result<(), Stop> {
        let (condition, _) = &self.plan.stages[stage.number].values[0];
        table.retain(|row| self.holds(condition, row))
    }

    fn order(&self, key: &SortKey, one: &[u32], other: &[u32]) -> Ordering {
        let cell = self.plan.cell(key.slot);
        let (one, other) = (self.values.get(one[cell]), self.values.get(other[cell]));
        let is_reversed =
            if one.is_null() || other.is_null() { key.nulls_first } else { key.descending };
        if is_reversed { other.sql_cmp(one) } else { one.sql_cmp(other) }
    }

    async fn apply(&mut self, apply: &Apply, input: &Table) -> Result<Table, Stop> {
        let found = self.pipeline(&apply.body, &input.seeds(0..input.len())?, None).await?;
        let (mut table, mut own) = (input.emptied(found.len()), 0..0);
        for (seed, row) in input.rows().enumerate() {
            own = own.end..found.end_of(seed, own.end);
            if own.is_empty() && apply.is_left {
                table.push(row)?;
            }
            for at in own.clone() {
                table.push(found.row(at))?[SEED] = row[SEED];
            }
        }
        Ok(table)
    }

    async fn subquery(
        &mut self,
        subquery: &Subquery,
        own: &Expressions,
        mut table: Table,
    ) -> Result<Table, Stop> {
        let (guard, output) = own.split_at(usize::from(subquery.guard.is_some()));
        let (cell, mut asking) = (self.plan.cell(subquery.slot), Vec::with_capacity(table.len()));
        for (at, row) in table.rows_mut().enumerate() {
            asking.extend(
                guard.first().map_or(Ok(true), |(guard, _)| self.holds(guard, row))?.then_some(at),
            );
            row[cell] = NULL;
        }
        if asking.is_empty() {
            return Ok(table);
        }
        let answers = match self.subqueries.iter().find(|(name, _)| *name == subquery.name) {
            _ if !subquery.uses.is_empty() => {
                self.answers(subquery, output, &table.seeds(asking.iter().copied())?).await?
            }
            Some((_, known)) => vec![*known],
            None => {
                let answers = self.answers(subquery, output, &Table::unit(self.plan.width)).await?;
                self.subqueries.push((subquery.name, answers[0]));
                answers
            }
        };
        asking
            .into_iter()
            .zip(answers.iter().cycle())
            .for_each(|(at, answer)| table.row_mut(at)[cell] = *answer);
        Ok(table)
    }

    /// The value of a subquery for each seed.
    async fn answers(
        &mut self,
        subquery: &Subquery,
        output: &Expressions,
        seeds: &Table,
    ) -> Result<Vec<u32>, Stop> {
        let (found, mut own) = (self.pipeline(&subquery.query.body, seeds, None).await?, 0..0);
        let answer = |seed| {
            own = own.end..found.end_of(seed, own.end);
            match (own.len(), output) {
                (2.., _) => Err(GIVEN_UP),
                (count, []) => self.values.add(Datum::Bool(count > 0)),
                (0, _) => Ok(NULL),
                (1, [(value, _), ..]) => self.keep(value, found.row(own.start)),
            }
        };
        (0..seeds.len()).map(answer).collect()
    }

    /// A hash join, by a search among the sorted inner rows.
    fn join(
        &self,
        hash: &HashJoin,
        outer_keys: &Expressions,
        outer: &Table,
        inner: Table,
    ) -> Result<Table, Stop> {
        let key_of =
            |row: &[u32], at: usize| self.values.get(row[self.plan.cell(hash.keys[at].inner)]);
        let by_keys = |order: &dyn Fn(usize) -> Ordering| {
            (0..hash.keys.len()).map(order).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        };
        let (mut sorted, mut table): (Vec<&[u32]>, _) =
            (inner.rows().collect(), outer.emptied(outer.len()));
        sorted.sort_by(|one, other| by_keys(&|at| key_of(one, at).sql_cmp(key_of(other, at))));
        for row in outer.rows() {
            let keys: Vec<_> =
                outer_keys.iter().map(|(key, _)| self.value(key, row)).collect::<Result<_, _>>()?;
            if keys
                .iter()
                .zip(&hash.keys)
                .any(|(value, key)| value.is_null() && !key.nulls_are_equal)
            {
                continue;
            }
            let order = |other: &[u32]| by_keys(&|at| key_of(other, at).sql_cmp(&keys[at]));
            let rest = &sorted[sorted.partition_point(|other| order(other).is_lt())..];
            for other in rest.iter().take_while(|other| order(other).is_eq()) {
                let new = table.push(row)?;
                hash.gives
                    .iter()
                    .map(|slot| self.plan.cell(*slot))
                    .for_each(|cell| new[cell] = other[cell]);
            }
        }
        Ok(table)
    }

    /// A limit that probes runs again, over more of its source, for the seeds that have too few
    /// rows.
    async fn limit(&mut self, limit: &Limit, probes: bool, seeds: &Table) -> Result<Table, Stop> {
        let (skip, end) = self.run.counts(limit).or(Err(GIVEN_UP))?;
        let end = end.unwrap_or(usize::MAX);
        let rows = first_probe(limit, end.min(ROWS_MAX), seeds.len());
        let mut probe = Probe { rows, truncated: Vec::new() };
        let (mut table, mut open) =
            (seeds.emptied(if probes { end } else { 0 }), (0..seeds.len()).collect::<Vec<_>>());
        while !open.is_empty() && end > 0 {
            if probes && probe.rows >= ROWS_MAX {
                return Err(GIVEN_UP);
            }
            let asked = if open.len() == seeds.len() {
                Cow::Borrowed(seeds)
            } else {
                Cow::Owned(seeds.seeds(open.iter().copied())?)
            };
            let (found, mut own) =
                (self.pipeline(&limit.body, &asked, probes.then_some(&mut probe)).await?, 0..0);
            for (at, seed) in std::mem::take(&mut open).into_iter().enumerate() {
                own = own.end..found.end_of(at, own.end);
                if own.len() < end && probe.truncated.contains(&position(at)) {
                    open.push(seed);
                    continue;
                }
                for row in own.clone().take(end).skip(skip) {
                    table.push(found.row(row))?[SEED] = position(seed);
                }
            }
            let rows = (GROWTH * probe.rows).max(RETRY_ROWS / open.len().max(1));
            probe = Probe { rows, truncated: Vec::new() };
        }
        table.sort(|_, _| Ordering::Equal);
        Ok(table)
    }

    /// Adds what a branch gives for each of some rows: a copy of that row, with these slots filled.
    async fn branch(
        &mut self,
        (branch, slots, outputs): (&Branch, &[Slot], &Expressions),
        input: &Table,
        table: &mut Table,
    ) -> Result<(), Stop> {
        let found = self.pipeline(&branch.body, &input.seeds(0..input.len())?, None).await?;
        found.rows().try_for_each(|row| {
            self.fill(table.push(input.row(row[SEED] as usize))?, slots, outputs, row)
        })
    }

    async fn append(
        &mut self,
        append: &Append,
        own: &Expressions,
        seeds: &Table,
    ) -> Result<Table, Stop> {
        let (mut table, slots) = (seeds.emptied(0), append.slots.as_slice());
        for (at, branch) in append.branches.iter().enumerate() {
            self.branch((branch, slots, &own[at * slots.len()..]), seeds, &mut table).await?;
        }
        table.sort(|_, _| Ordering::Equal);
        Ok(table)
    }

    async fn recursion(
        &mut self,
        recursion: &Recursion,
        own: &Expressions,
        seeds: &Table,
    ) -> Result<Table, Stop> {
        let (mut table, mut new, slots) =
            (seeds.emptied(0), seeds.emptied(0), recursion.slots.as_slice());
        self.branch((&recursion.start, slots, own), seeds, &mut new).await?;
        while new.len() > 0 {
            let last = std::mem::replace(&mut new, seeds.emptied(0));
            last.rows().try_for_each(|row| table.push(row).map(drop))?;
            self.branch((&recursion.step, slots, &own[slots.len()..]), &last, &mut new).await?;
        }
        table.sort(|_, _| Ordering::Equal);
        Ok(table)
    }

    fn aggregate(
        &mut self,
        (keys, calls): (&[Slot], &[Call]),
        compiled: &Compiled,
        input: &Table,
        seeds: &Table,
    ) -> Result<Table, Stop> {
        let (mut table, mut groups, mut own) = (seeds.emptied(seeds.len()), Vec::new(), 0..0);
        for (seed, row) in seeds.rows().enumerate() {
            own = own.end..input.end_of(seed, own.end);
            if keys.is_empty() {
                table.push(row)?;
                groups.push(own.clone());
                continue;
            }
            for at in own.clone() {
                let key =
                    |at: usize, slot: &Slot| self.values.get(input.row(at)[self.plan.cell(*slot)]);
                match groups.last_mut() {
                    Some(group)
                        if at > own.start
                            && keys
                                .iter()
                                .all(|slot| key(at - 1, slot).sql_cmp(key(at, slot)).is_eq()) =>
                    {
                        group.end = at + 1
                    }
                    _ => groups.push(table.push(input.row(at)).map(|_| at..at + 1)?),
                }
            }
        }
        let mut arguments = compiled.values.as_slice();
        for (call, total) in calls.iter().zip(&compiled.totals) {
            let own = arguments.split_off(..call.args.len()).unwrap_or_default();
            let total = total.filter(|_| input.len() <= TOTAL_ROWS_MAX * groups.len());
            self.accumulate((call, total), own, (input, &groups), &mut table).or(Err(GIVEN_UP))?;
        }
        Ok(table)
    }

    /// Puts the result of a call into the row of each group.
    fn accumulate(
        &mut self,
        (call, total): (&Call, Option<ExactTotal>),
        arguments: &Expressions,
        (input, groups): (&Table, &[Range<usize>]),
        table: &mut Table,
    ) -> Result<(), Stop> {
        let (cell, ty) = self.plan.typed_cell(call.slot);
        let mut columns: Vec<ArrayRef> = Vec::new();
        for (value, own) in arguments {
            let mut numbers = Vec::with_capacity(input.len());
            for row in input.rows() {
                numbers.push(self.keep(value, row)?);
            }
            // A count needs no column.
            if arguments.len() == 1
                && call.function.fun().name() == "count"
                && !call.function.is_distinct()
            {
                for (row, group) in table.rows_mut().zip(groups) {
                    let count = numbers[group.clone()]
                        .iter()
                        .filter(|it| !self.values.get(**it).is_null())
                        .count();
                    row[cell] = self.values.add(Datum::Int8(position(count).into()))?;
                }
                return Ok(());
            }
            if let Some(total) = total {
                for (row, group) in table.rows_mut().zip(groups) {
                    let values = numbers[group.clone()].iter().map(|it| self.values.get(*it));
                    row[cell] = self.values.add(total.over(values).ok_or(GIVEN_UP)?)?;
                }
                return Ok(());
            }
            columns.push(array_from(*own, numbers.iter().map(|number| self.values.get(*number)))?);
        }
        for (row, group) in table.rows_mut().zip(groups) {
            let mut accumulator = call.function.create_accumulator()?;
            if !group.is_empty() {
                accumulator.update_batch(
                    &columns
                        .iter()
                        .map(|column| column.slice(group.start, group.len()))
                        .collect::<Vec<_>>(),
                )?;
            }
            row[cell] =
                self.values.add(into_datum(ColumnarValue::Scalar(accumulator.evaluate()?), ty)?)?;
        }
        Ok(())
    }
}

/// How many rows of its source a limit asks for at first, for each seed. Spare rows seldom save a
/// call if there are many seeds, so these share them.
fn first_probe(limit: &Limit, end: usize, seeds: usize) -> usize {
    let mut steps = limit.body.iter().map(|stage| &stage.step);
    let expected = steps.find_map(|step| match step {
        Step::Read(read) if read.stops_early => Some(read.rows as usize),
        _ => None,
    });
    if steps.all(|step| matches!(step, Step::Compute(_))) {
        end
    } else {
        (end + (end / 8 + 1) / seeds.max(1)).max(expected.unwrap_or(0))
    }
}
