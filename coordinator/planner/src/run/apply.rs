//! The steps that run a pipeline for their rows: nested loops and subqueries.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, UInt32Array, new_empty_array};
use common::error::Report;
use common::sqlstate::SqlState;
use logical::slots::Slot;

use super::cursor::Cursor;
use super::frame::{Frame, Held, Rows, converter, position, take};
use super::product::Product;
use super::{Run, Stop};
use crate::expression::Expression;
use crate::steps::{Apply, Subquery};

/// Fewer rows are not searched for equal ones.
const DISTINCT_ROWS_MIN: usize = 8;

pub(super) struct Applying {
    input: Frame,
    body: Cursor,
    /// The first row for which the body has had none so far.
    unmatched: usize,
    is_done: bool,
}

impl Applying {
    pub(super) fn new(input: Frame, body: Cursor) -> Self {
        Self { input, body, unmatched: 0, is_done: false }
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_done
    }
}

/// The rows of a frame that a guard lets through.
pub(super) struct Guarded {
    pub(super) frame: Frame,
    positions: Option<Vec<u32>>,
}

impl Guarded {
    /// All rows with one more column, which has `values` in those that came through.
    pub(super) fn extended(self, all: &Frame, slot: Slot, values: ArrayRef) -> Result<Frame, Stop> {
        let (mut frame, values) = match self.positions {
            None => (self.frame, values),
            Some(positions) => {
                let among = |row: u32| positions.binary_search(&row).ok().map(position);
                (all.clone(), take(&values, &(0..position(all.len())).map(among).collect())?)
            }
        };
        frame.columns.push((slot, values));
        Ok(frame)
    }
}

impl Run<'_> {
    pub(super) async fn apply(
        &mut self,
        apply: &Apply,
        state: &mut Applying,
    ) -> Result<Product, Stop> {
        let mut found = self.pull(&apply.body, &mut state.body).await?.unwrap_or_default();
        // A last group is held back until the end, and would cost the next steps a round of calls.
        if state.input.len() > 1 && state.body.is_flushing(&apply.body) {
            let last = self.pull(&apply.body, &mut state.body).await?;
            found = Frame::concat([found].into_iter().chain(last).collect())?;
        }
        state.is_done = state.body.is_done(&apply.body);
        let inner =
            self.seeds(&apply.gives, Rows { frame: &found, seeds: &state.body.seeds })?.columns;
        let (mut product, mut from) = (Product::new(state.input.clone(), inner), 0);
        let runs = found.origins.chunk_by(u32::eq).map(|run| (run[0] as usize, run.len()));
        for (row, count) in runs.chain(state.is_done.then_some((state.input.len(), 0))) {
            (state.unmatched..row)
                .filter(|_| apply.is_left)
                .for_each(|row| product.pair_with_nulls(row));
            product.pair(row, from..from + count);
            (state.unmatched, from) = (row + 1, from + count);
        }
        Ok(product)
    }

    pub(super) fn guarded(
        &mut self,
        guard: Option<&Expression>,
        rows: Rows<'_>,
    ) -> Result<Guarded, Stop> {
        let positions = guard.map(|guard| self.holding(guard, rows)).transpose()?;
        let frame = positions
            .clone()
            .map(|positions| rows.frame.select(positions, |_| true))
            .transpose()?;
        Ok(Guarded { frame: frame.unwrap_or_else(|| rows.frame.clone()), positions })
    }

    pub(super) async fn subquery(
        &mut self,
        subquery: &Subquery,
        rows: Rows<'_>,
    ) -> Result<Product, Stop> {
        let asking = self.guarded(subquery.guard.as_ref(), rows)?;
        let count = asking.frame.len();
        let (values, value_of) = if count == 0 {
            (new_empty_array(self.plan.slots.ty(subquery.slot)), Vec::new())
        } else if subquery.uses.is_empty() && !subquery.is_volatile {
            if !self.shared.subqueries.contains_key(&subquery.name) {
                let value = self.answers(subquery, Frame::unit(1)).await?;
                self.shared.subqueries.insert(subquery.name, value);
            }
            (Arc::clone(&self.shared.subqueries[&subquery.name]), vec![0; count])
        } else {
            let all = self.seeds(&subquery.uses, Rows { frame: &asking.frame, ..rows })?;
            let (seeds, seed_of) = match subquery.is_volatile || count < DISTINCT_ROWS_MIN {
                true => (all, Frame::unit(count).origins),
                false => distinct(&all)?,
            };
            (self.answers(subquery, seeds).await?, seed_of)
        };
        // A wide value that many rows share is copied a frame at a time.
        let mut product = Product::new(rows.frame.clone(), vec![(subquery.slot, values)]);
        for row in 0..rows.frame.len() {
            let asked =
                asking.positions.as_ref().map_or(Ok(row), |all| all.binary_search(&position(row)));
            match asked.map(|at| value_of[at] as usize) {
                Ok(at) => product.pair(row, at..at + 1),
                Err(_) => product.pair_with_nulls(row),
            }
        }
        Ok(product)
    }

    /// The value of a subquery for each seed.
    async fn answers(&mut self, subquery: &Subquery, seeds: Frame) -> Result<ArrayRef, Stop> {
        let (mut row_of, mut cursor) = (vec![None; seeds.len()], Cursor::new(seeds, None));
        let (mut frames, mut count, mut held) = (Vec::new(), 0, Held::default());
        while !cursor.is_done(&subquery.query.body)
            && let Some(frame) = self.pull(&subquery.query.body, &mut cursor).await?
        {
            for seed in &frame.origins {
                if row_of[*seed as usize].replace(count).is_some() {
                    let message = "more than one row returned by a subquery used as an expression";
                    return Err(Report::new(SqlState::CARDINALITY_VIOLATION, message).into());
                }
                count += 1;
            }
            held.grow(frame.bytes())?;
            frames.push(frame);
        }
        let Some(value) = subquery.query.outputs.first() else {
            return Ok(Arc::new(
                row_of.iter().map(|row| Some(row.is_some())).collect::<BooleanArray>(),
            ));
        };
        let values =
            self.evaluate(value, Rows { frame: &Frame::concat(frames)?, seeds: &cursor.seeds })?;
        take(&values, &UInt32Array::from(row_of))
    }
}

/// The distinct ones of some seeds, and for each of them its position among these.
fn distinct(all: &Frame) -> Result<(Frame, Vec<u32>), Stop> {
    let columns: Vec<ArrayRef> = all.columns.iter().map(|(_, column)| Arc::clone(column)).collect();
    let keys = converter(&columns)?.convert_columns(&columns)?;
    let (mut firsts, mut known) = (Vec::new(), HashMap::with_capacity(all.len()));
    let seed = |row: usize| {
        *known.entry(keys.row(row)).or_insert_with(|| {
            firsts.push(position(row));
            position(firsts.len() - 1)
        })
    };
    let seed_of = (0..all.len()).map(seed).collect();
    Ok((all.select(firsts, |_| true)?.into_seeds(), seed_of))
}
