//! The sort step. Rows that arrive in part of the order are passed on group by group. Under a limit
//! only the first are kept. What outgrows its memory goes to the batch executor's external sort.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, UInt32Array, UInt64Array};
use arrow::datatypes::{SchemaRef, UInt32Type};
use batch::memory::{Spool, batch_bytes};
use datafusion::logical_expr::{LogicalPlanBuilder, SortExpr, ident};
use futures::TryStreamExt;
use logical::slots::{Slot, column};
use rpc::worker_api::BatchStream;

use super::batches::stream_source;
use super::frame::{FRAME_ROWS, Frame, Held};
use super::{Run, Stop};
use crate::steps::SortKey;

/// More batches or rows than these are not sorted in one piece.
const BATCHES_MAX: usize = 8;
const ROWS_MAX: usize = 1 << 17;
/// The columns of a spilled row before those of its slots: its seed, and its position in the input.
const SEED: &str = "seed";
const POSITION: &str = "position";

#[derive(Default)]
pub(super) struct Sorting {
    /// Only so many rows will be pulled.
    bound: Option<usize>,
    frames: Vec<Frame>,
    rows: usize,
    held: Held,
    spilled: Option<Box<Spilled>>,
    merged: Option<(Vec<Slot>, BatchStream)>,
}

#[derive(Default)]
struct Spilled {
    spool: Spool,
    slots: Vec<Slot>,
    schema: Option<SchemaRef>,
    rows: u64,
}

impl Spilled {
    fn push(&mut self, mut frame: Frame) -> Result<(), Stop> {
        frame.columns.sort_by_key(|(slot, _)| *slot);
        frame.columns.dedup_by_key(|(slot, _)| *slot);
        self.slots = frame.columns.iter().map(|(slot, _)| *slot).collect();
        let positions: ArrayRef =
            Arc::new(UInt64Array::from_iter_values(self.rows..self.rows + frame.len() as u64));
        self.rows += frame.len() as u64;
        let seeds: ArrayRef = Arc::new(UInt32Array::from(frame.origins));
        let own = frame.columns.into_iter().map(|(slot, column)| (slot.to_string(), column));
        let all =
            [(SEED.to_owned(), seeds), (POSITION.to_owned(), positions)].into_iter().chain(own);
        let batch = RecordBatch::try_from_iter_with_nullable(
            all.map(|(name, column)| (name, column, true)),
        )?;
        self.schema = Some(batch.schema());
        Ok(self.spool.push(batch)?)
    }
}

impl Sorting {
    pub(super) fn new(bound: Option<usize>) -> Self {
        Self { bound, ..Self::default() }
    }

    pub(super) fn is_merging(&self) -> bool {
        self.merged.is_some()
    }

    /// Takes rows, and returns those that no later one can come before.
    pub(super) fn add(
        &mut self,
        mut frame: Frame,
        keys: &[SortKey],
        presorted: usize,
    ) -> Result<Frame, Stop> {
        let mut complete = Frame::default();
        if let Some(spilled) = &mut self.spilled {
            return spilled.push(frame).map(|()| complete);
        }
        // Without a presorted key, nobody waits for the first seeds.
        if presorted > 0 || self.rows > FRAME_ROWS {
            let slots: Vec<Slot> = keys[..presorted].iter().map(|key| key.slot).collect();
            if let Some(last) = frame.group_starts(&slots, self.frames.last())?.pop() {
                self.frames.push(frame.slice(0..last));
                (complete, frame) = (self.flush(keys)?, frame.slice(last..frame.len()));
            }
        }
        if self.bound.is_some_and(|bound| self.rows / 2 > bound) {
            frame = Frame::concat(vec![self.flush(keys)?, frame])?;
        }
        self.rows += frame.len();
        let fits = self.held.try_grow(frame.bytes())
            && self.rows <= ROWS_MAX
            && self.held.bytes <= BATCHES_MAX * batch_bytes();
        self.frames.push(frame);
        if !fits {
            self.held = Held::default();
            let spilled = self.spilled.insert(Box::default());
            self.frames.drain(..).try_for_each(|frame| spilled.push(frame))?;
        }
        Ok(complete)
    }

    fn flush(&mut self, keys: &[SortKey]) -> Result<Frame, Stop> {
        let all = Frame::concat(std::mem::take(&mut self.frames))?;
        (self.rows, self.held) = (0, Held::default());
        if all.len() <= 1 {
            return Ok(all);
        }
        let mut order = all.order(keys)?;
        order.truncate(self.bound.unwrap_or(usize::MAX));
        all.select(order, |_| true)
    }
}

impl Run<'_> {
    /// The next rows of a sort whose input has ended.
    pub(super) async fn sorted(
        &mut self,
        keys: &[SortKey],
        state: &mut Sorting,
    ) -> Result<Frame, Stop> {
        if let Some(Spilled { spool, slots, schema: Some(schema), .. }) =
            state.spilled.take().map(|spilled| *spilled)
        {
            let started = {
                let own = keys
                    .iter()
                    .filter(|key| slots.contains(&key.slot))
                    .map(|key| SortExpr::new(column(key.slot), !key.descending, key.nulls_first));
                let order: Vec<SortExpr> = [ident(SEED).sort(true, false)]
                    .into_iter()
                    .chain(own)
                    .chain([ident(POSITION).sort(true, false)])
                    .collect();
                let source = stream_source(schema, spool.into_stream())?;
                self.batches()?
                    .start(LogicalPlanBuilder::scan("sorted", source, None)?.sort(order)?.build()?)
            };
            state.merged = Some((slots, started.await?.1));
        }
        let Some((slots, batches)) = &mut state.merged else { return state.flush(keys) };
        let Some(batch) = batches.try_next().await? else {
            state.merged = None;
            return Ok(Frame::default());
        };
        Ok(Frame {
            origins: batch.column(0).as_primitive::<UInt32Type>().values().to_vec(),
            columns: slots.iter().copied().zip(batch.columns()[2..].iter().cloned()).collect(),
        })
    }
}
