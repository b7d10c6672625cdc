//! The hash join. Its table is built when the first row asks, and kept for the whole execution.
//!
//! If the table outgrows its memory, the rows spill. They are then read again for each frame of
//! rows that ask, and only those with their keys are hashed. The body itself never runs twice,
//! since it might give other rows.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::row::{RowConverter, Rows as Keys};
use batch::memory::KeptRows;
use common::error::Report;
use logical::slots::Slot;

use super::cursor::{Cursor, Demand};
use super::frame::{Frame, Held, Rows, batch_of, converter, position};
use super::product::Product;
use super::{Run, Stop};
use crate::steps::{HashJoin, Stage};

/// What a row costs in the map of keys.
const ENTRY_BYTES: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TableId {
    OfStage(usize),
    Shared(Slot),
}

/// The rows of a body that has run.
#[derive(Clone)]
pub(super) enum Built {
    Table(Arc<HashTable>),
    Spilled(Spilled),
}

/// Rows that do not fit into a table.
#[derive(Clone)]
pub(super) struct Spilled {
    rows: KeptRows,
    /// Of their columns.
    slots: Vec<Slot>,
}

pub(super) struct HashTable {
    /// Those with equal keys together.
    rows: Frame,
    ranges: HashMap<Box<[u8]>, Range<usize>>,
    _held: Held,
}

fn keys_of(hash: &HashJoin, converter: &RowConverter, frame: &Frame) -> Result<Keys, Stop> {
    let columns: Vec<ArrayRef> =
        hash.keys.iter().filter_map(|key| frame.own(key.inner).cloned()).collect();
    Ok(converter.convert_columns(&columns)?)
}

impl HashTable {
    fn new(
        hash: &HashJoin,
        converter: &RowConverter,
        all: Frame,
        held: Held,
    ) -> Result<Self, Stop> {
        if hash.keys.is_empty() || all.len() == 0 {
            return Ok(Self { rows: all, ranges: HashMap::new(), _held: held });
        }
        let (keys, mut groups) =
            (keys_of(hash, converter, &all)?, HashMap::<&[u8], Vec<u32>>::new());
        for (row, key) in keys.iter().enumerate() {
            common::tasks::interrupt::tick();
            groups.entry(key.data()).or_default().push(position(row));
        }
        let (mut order, mut ranges) =
            (Vec::with_capacity(all.len()), HashMap::with_capacity(groups.len()));
        for (key, rows) in groups {
            ranges.insert(key.into(), order.len()..order.len() + rows.len());
            order.extend(rows);
        }
        Ok(Self {
            rows: all.select(order, |slot| hash.gives.contains(&slot))?,
            ranges,
            _held: held,
        })
    }
}

impl Spilled {
    /// None yet. They will have the columns of this frame.
    fn like(frame: &Frame) -> Self {
        Self { rows: KeptRows::default(), slots: frame.columns.iter().map(|it| it.0).collect() }
    }

    fn push(&self, frame: &Frame) -> Result<(), Stop> {
        let columns = self.slots.iter().map(|slot| frame.own(*slot).cloned());
        let columns = columns.collect::<Option<_>>();
        let columns = columns.ok_or_else(|| Report::internal("a hashed row lacks a column"))?;
        Ok(self.rows.push(batch_of(columns, frame.len())?)?)
    }

    /// The table of the rows with some keys.
    async fn table(
        &self,
        hash: &HashJoin,
        converter: &RowConverter,
        only: Option<&Keys>,
    ) -> Result<Arc<HashTable>, Stop> {
        let only: HashSet<&[u8]> =
            only.into_iter().flat_map(Keys::iter).map(|it| it.data()).collect();
        let (mut frames, mut held, mut done) = (Vec::new(), Held::default(), 0);
        while let Some(batch) = self.rows.starting_at(done)? {
            common::tasks::interrupt::check();
            done += batch.num_rows();
            let columns = self.slots.iter().copied().zip(batch.columns().iter().cloned()).collect();
            let all = Frame { origins: vec![0; batch.num_rows()], columns };
            let keys = keys_of(hash, converter, &all)?;
            let wanted = (0..all.len()).filter(|row| only.contains(keys.row(*row).data()));
            let frame = all.select(wanted.map(position).collect(), |_| true)?;
            held.grow(frame.bytes() + frame.len() * ENTRY_BYTES)?;
            frames.push(frame);
            tokio::task::yield_now().await;
        }
        Ok(Arc::new(HashTable::new(hash, converter, Frame::concat(frames)?, held)?))
    }
}

impl Run<'_> {
    pub(super) async fn hash_join(
        &mut self,
        stage: &Stage,
        hash: &HashJoin,
        rows: Rows<'_>,
        demand: &mut Demand,
    ) -> Result<Product, Stop> {
        let id = hash.shared.map_or(TableId::OfStage(stage.number), TableId::Shared);
        let types: Vec<ArrayRef> = hash
            .keys
            .iter()
            .map(|key| arrow::array::new_empty_array(self.plan.slots.ty(key.inner)))
            .collect();
        let converter = converter(&types)?;
        if !self.shared.hashed.contains_key(&id) {
            let built = self.build(hash, &converter).await?;
            self.shared.hashed.insert(id, built);
        }
        let whole = self.shared.hashed[&id].clone();
        if matches!(&whole, Built::Table(table) if table.rows.len() == 0) {
            return Ok(Product::default());
        }
        let asked: Vec<ArrayRef> = hash
            .keys
            .iter()
            .map(|key| self.evaluate(&key.outer, rows))
            .collect::<Result<_, _>>()?;
        let keys = (!asked.is_empty()).then(|| converter.convert_columns(&asked)).transpose()?;
        let table = match whole {
            Built::Table(table) => table,
            Built::Spilled(spilled) => spilled.table(hash, &converter, keys.as_ref()).await?,
        };
        let strict = hash.keys.iter().zip(&asked).filter(|(key, _)| !key.nulls_are_equal);
        let nulls: Vec<_> = strict.filter_map(|(_, column)| column.logical_nulls()).collect();
        let mut product = Product::new(rows.frame.clone(), table.rows.columns.clone());
        for row in
            (0..rows.frame.len()).filter(|row| nulls.iter().all(|nulls| nulls.is_valid(*row)))
        {
            let mut found = match &keys {
                Some(keys) => table.ranges.get(keys.row(row).data()).cloned().unwrap_or_default(),
                None => 0..table.rows.len(),
            };
            if let (true, Some(most), Some(truncated)) =
                (hash.stops_early, demand.rows, &mut demand.truncated)
                && found.len() > most
            {
                found.end = found.start + most;
                truncated.push(rows.frame.origins[row]);
            }
            product.pair(row, found);
        }
        Ok(product)
    }

    /// Runs the body. Without keys, its rows must fit into memory.
    async fn build(&mut self, hash: &HashJoin, converter: &RowConverter) -> Result<Built, Stop> {
        let (mut cursor, mut frames, mut held) =
            (Cursor::new(Frame::unit(1), None), Vec::new(), Held::default());
        while let Some(frame) = self.pull(&hash.rows.body, &mut cursor).await? {
            if hash.keys.is_empty() {
                held.grow(frame.bytes())?;
            } else if !held.try_grow(frame.bytes() + frame.len() * ENTRY_BYTES) {
                // The memory is given back afterwards, so that the rows go to the file.
                let spilled = Spilled::like(&frame);
                frames.into_iter().chain([frame]).try_for_each(|frame| spilled.push(&frame))?;
                drop(held);
                while let Some(frame) = self.pull(&hash.rows.body, &mut cursor).await? {
                    spilled.push(&frame)?;
                }
                spilled.rows.finish()?;
                return Ok(Built::Spilled(spilled));
            }
            frames.push(frame);
        }
        let table = HashTable::new(hash, converter, Frame::concat(frames)?, held)?;
        Ok(Built::Table(Arc::new(table)))
    }
}
