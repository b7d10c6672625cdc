//! The columns of the rows and index entries that a read has found.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, UInt32Array, UInt64Array};
use arrow::datatypes::{Field, Schema};
use bytes::Bytes;
use common::columns::{BatchBuilder, array_from};
use common::datum::Datum;
use common::row::decode_row;
use common::types::{Scalar, SqlType};
use rpc::reads::Hit;

use super::Stop;
use crate::slots::{Slot, Slots};
use crate::steps::{InEntry, Read};

/// The key of the row that was found.
pub(super) fn row_key(hit: &Hit) -> &Bytes {
    hit.row_key.as_ref().unwrap_or(&hit.key)
}

/// The slots that a read gives.
pub(super) fn decode(
    read: &Read,
    hits: &[&Hit],
    slots: &Slots,
) -> Result<Vec<(Slot, ArrayRef)>, Stop> {
    let mut columns = Vec::new();
    match &read.covered {
        _ if hits.is_empty() || read.gives.is_empty() => {}
        Some(positions) => {
            for (slot, values) in read.gives.iter().zip(entry_values(read, positions, hits)?) {
                let ty = read.row_types[read.item.positions[slot - read.item.first]];
                columns.push((*slot, array_from(ty, &values)?));
            }
        }
        None => row_columns(slots, read, hits, &mut columns)?,
    }
    Ok(columns)
}

fn row_columns(
    slots: &Slots,
    read: &Read,
    hits: &[&Hit],
    columns: &mut Vec<(Slot, ArrayRef)>,
) -> Result<(), Stop> {
    let (item, stored) = (
        &read.item,
        &read.gives[..read.gives.partition_point(|slot| *slot < read.item.key_slot())],
    );
    if !stored.is_empty() {
        let positions: Vec<usize> =
            stored.iter().map(|slot| item.positions[slot - item.first]).collect();
        let fields: Vec<Arc<Field>> =
            stored.iter().map(|slot| Arc::clone(slots.field(*slot))).collect();
        let mut builder = BatchBuilder::new(
            (&read.row_types, &read.missing),
            &positions,
            Arc::new(Schema::new(fields)),
            hits.len(),
        );
        hits.iter().try_for_each(|hit| builder.append(&hit.value))?;
        columns.extend(stored.iter().copied().zip(builder.finish()?.into_parts().1));
    }
    if read.gives.contains(&item.key_slot()) {
        columns.push((
            item.key_slot(),
            Arc::new(BinaryArray::from_iter_values(hits.iter().map(|hit| row_key(hit)))),
        ));
    }
    if read.gives.contains(&item.version_slot()) {
        columns.push((
            item.version_slot(),
            Arc::new(UInt64Array::from_iter_values(hits.iter().map(|hit| hit.version.0))),
        ));
    }
    if read.gives.contains(&item.xmin_slot()) {
        let xmins = hits.iter().map(|hit| common::row::xmin(&hit.value, hit.version.0));
        columns.push((item.xmin_slot(), Arc::new(UInt32Array::from_iter_values(xmins))));
    }
    Ok(())
}

/// The columns that index entries have.
pub(super) fn entry_values(
    read: &Read,
    positions: &[InEntry],
    hits: &[&Hit],
) -> Result<Vec<Vec<Datum>>, Stop> {
    let (structure, table) = (&read.paths[0].structure, read.table());
    let included = structure
        .index
        .iter()
        .flat_map(|index| &index.include)
        .filter_map(|attnum| table.column(*attnum))
        .map(|column| column.ty);
    let entry_types: Vec<SqlType> = std::iter::once(Scalar::Bytea.into()).chain(included).collect();
    let mut values: Vec<Vec<Datum>> = vec![Vec::with_capacity(hits.len()); positions.len()];
    for hit in hits {
        let (mut key, mut entry, mut table_key) = (None, None, None);
        for (position, values) in positions.iter().zip(&mut values) {
            if entry.is_none() && !matches!(position, InEntry::Key(_)) {
                entry = Some(decode_row(&entry_types, &[], &hit.value)?);
            }
            let value = match (*position, entry.as_deref_mut()) {
                (InEntry::Key(at), _) => {
                    key.get_or_insert_with(|| structure.key.decode(&hit.key).0).get_mut(at)
                }
                (InEntry::Included(at), Some(entry)) => entry.get_mut(at + 1),
                (InEntry::TableKey(at), Some([Datum::Bytea(bytes), ..])) => table_key
                    .get_or_insert_with(|| table.partitioning.key.decode(bytes).0)
                    .get_mut(at),
                _ => None,
            };
            values.push(std::mem::replace(value.ok_or(Stop::Unsuited)?, Datum::Null));
        }
    }
    Ok(values)
}
