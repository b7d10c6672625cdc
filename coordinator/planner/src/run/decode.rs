//! The columns of the rows and index entries that a read has found.

use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, UInt32Array, UInt64Array};
use arrow::datatypes::{Field, Schema};
use bytes::Bytes;
use common::columns::{BatchBuilder, array_from};
use common::datum::Datum;
use common::row::{Field as StoredField, RowReader};
use common::types::Scalar;
use logical::slots::{Slot, Slots};
use rpc::reads::Hit;

use super::Stop;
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
            for (slot, position) in read.gives.iter().zip(positions.iter()) {
                let values = hits.iter().map(|hit| entry_value(read, *position, hit));
                let values: Vec<Datum> = values.collect::<Result<_, _>>()?;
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
        // A row that is older than a column takes a copy of its default.
        let defaults = positions.iter().filter_map(|at| read.missing.get(*at));
        let padding: usize = defaults.map(types::size::content_bytes).sum();
        for hit in hits {
            common::tasks::interrupt::copying(padding);
            builder.append(&hit.value)?;
        }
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

/// One of the columns that an index entry has.
pub(super) fn entry_value(read: &Read, position: InEntry, hit: &Hit) -> Result<Datum, Stop> {
    let (structure, table) = (&read.paths[0].structure, read.table());
    if let InEntry::Key(at) = position {
        return structure.key.decode_column(&hit.key, at).ok_or(Stop::Unsuited);
    }
    let mut entry = RowReader::new(&hit.value)?;
    let value = match (position, entry.next_field(Scalar::Bytea.into())?) {
        (InEntry::TableKey(at), Some(StoredField::Bytea(key))) => {
            table.partitioning.key.decode_column(key, at)
        }
        (InEntry::Included(at), _) => {
            let attnums = structure.index.iter().flat_map(|index| &index.include);
            let mut types = attnums.filter_map(|attnum| Some(table.column(*attnum)?.ty));
            types.by_ref().take(at).try_for_each(|ty| entry.next_field(ty).map(drop))?;
            let ty = types.next().ok_or(Stop::Unsuited)?;
            Some(entry.next_field(ty)?.map_or(Ok(Datum::Null), |field| field.to_datum(ty))?)
        }
        _ => None,
    };
    value.ok_or(Stop::Unsuited)
}
