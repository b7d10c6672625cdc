//! Changes of a multiset of rows.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use changes::tables::row_of;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::row::encode_row;
use common::types::SqlType;

/// What a row takes in memory beside its bytes.
pub(crate) const ROW_OVERHEAD: usize = 128;

/// Rows with their *weights*: the number of added copies, negative for removed ones. Values that
/// are equal but differ in form, as 1.0 and 1.00 do, are different here.
#[derive(Clone, Default)]
pub(crate) struct Weighted {
    pub(crate) types: Vec<SqlType>,
    /// No weight is zero.
    pub(crate) rows: BTreeMap<Vec<u8>, i64>,
    bytes: usize,
}

pub(crate) fn encoded(types: &[SqlType], row: &[Datum]) -> Result<Vec<u8>, Report> {
    let mut bytes = Vec::new();
    encode_row(types, row, &mut bytes).map_err(|error| error.report())?;
    Ok(bytes)
}

impl Weighted {
    pub(crate) fn new(types: Vec<SqlType>) -> Self {
        Self { types, ..Self::default() }
    }

    pub(crate) fn add(&mut self, row: &[Datum], weight: i64) -> Result<(), Report> {
        let entry = self.rows.entry(encoded(&self.types, row)?);
        let each = entry.key().len() + ROW_OVERHEAD;
        let bytes = |weight: i64| {
            each.saturating_mul(weight.unsigned_abs().try_into().unwrap_or(usize::MAX))
        };
        let before = if let Entry::Occupied(known) = &entry { *known.get() } else { 0 };
        self.bytes =
            (self.bytes - bytes(before).min(self.bytes)).saturating_add(bytes(before + weight));
        match (entry, before + weight) {
            (Entry::Occupied(known), 0) => _ = known.remove(),
            (Entry::Vacant(_), 0) => {}
            (entry, after) => _ = entry.insert_entry(after),
        }
        Ok(())
    }

    /// The memory of all copies.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.types.clone()))
    }

    /// The rows, each with its weight as a first column.
    pub(crate) fn values(&self) -> Result<Vec<Vec<Datum>>, Report> {
        let values = |(row, weight): (&Vec<u8>, &i64)| {
            Ok([Datum::Int8(*weight)].into_iter().chain(row_of(&self.types, row)?).collect())
        };
        self.rows.iter().map(values).collect()
    }
}
