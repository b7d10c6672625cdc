//! The hash join. Its table is built when the first row asks, and kept for the whole execution.
//!
//! If the table outgrows its memory, the body runs again for each frame of rows that ask, and only
//! the rows with their keys are kept.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::row::{RowConverter, Rows as Keys};
use logical::slots::Slot;

use super::cursor::{Cursor, Demand};
use super::frame::{Frame, Held, Rows, converter, position};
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
            let table = self.build(hash, &converter, None).await?;
            self.shared.hashed.insert(id, table);
        }
        let whole = self.shared.hashed[&id].clone();
        if whole.as_ref().is_some_and(|table| table.rows.len() == 0) {
            return Ok(Product::default());
        }
        let asked: Vec<ArrayRef> = hash
            .keys
            .iter()
            .map(|key| self.evaluate(&key.outer, rows))
            .collect::<Result<_, _>>()?;
        let keys = (!asked.is_empty()).then(|| converter.convert_columns(&asked)).transpose()?;
        let table = match whole {
            Some(table) => table,
            None => self.build(hash, &converter, keys.as_ref()).await?.ok_or(Stop::TooLarge)?,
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

    /// The table of the body's rows with some keys, or of all. `None` if all do not fit.
    async fn build(
        &mut self,
        hash: &HashJoin,
        converter: &RowConverter,
        only: Option<&Keys>,
    ) -> Result<Option<Arc<HashTable>>, Stop> {
        let may_give_up = only.is_none() && hash.is_repeatable && !hash.keys.is_empty();
        let only: Option<HashSet<&[u8]>> =
            only.map(|keys| keys.iter().map(|key| key.data()).collect());
        let (mut cursor, mut frames, mut held) =
            (Cursor::new(Frame::unit(1), None), Vec::new(), Held::default());
        while let Some(mut frame) = self.pull(&hash.rows.body, &mut cursor).await? {
            if let Some(only) = &only {
                let keys = keys_of(hash, converter, &frame)?;
                let wanted = (0..frame.len()).filter(|row| only.contains(keys.row(*row).data()));
                frame = frame.select(wanted.map(position).collect(), |_| true)?;
            }
            let bytes =
                frame.bytes() + frame.len() * ENTRY_BYTES * usize::from(!hash.keys.is_empty());
            if !may_give_up {
                held.grow(bytes)?;
            } else if !held.try_grow(bytes) {
                return Ok(None);
            }
            frames.push(frame);
        }
        Ok(Some(Arc::new(HashTable::new(hash, converter, Frame::concat(frames)?, held)?)))
    }
}
