//! The [shapes](Shape) of tables and indexes, by which their table files are in columns and have
//! filters for the first columns of their keys.

use catalog::objects::IndexScope;
use catalog::state::CatalogState;
use common::ids::RelationId;
use common::row::width_of;
use common::simulation::shrunk;
use common::types::Scalar;
use partition::hash::HASH_PREFIX_LEN;
use partition::key::{KeyColumn, KeySchema};
use storage::{KeyPart, KeyParts, Shape, Width};

use crate::index::entries::{EntryMaker, PARTITION_PREFIX, with_pending_columns};

/// A filter has the beginnings of a key up to so many columns, and then the whole key.
const FILTERED_COLUMNS_MAX: usize = 3;
/// Fewer bytes of versions are not worth the checkpoint that follows an ingested file.
const FILE_INPUT_BYTES_MIN: u64 = 2 << 20;

/// The shape for [ingested](storage::ingestion) files with about so many bytes of a relation's
/// versions. It is `None` if those must be written as rows, which is all that earlier releases
/// read.
pub(crate) fn file_shape(state: &CatalogState, relation: RelationId, bytes: u64) -> Option<Shape> {
    let is_worthwhile = bytes >= shrunk("input of a file", 1, FILE_INPUT_BYTES_MIN);
    (is_worthwhile && state.is_upgraded()).then(|| shape_of(state, relation))?
}

/// The shape of a table or an index that the catalog has.
pub(crate) fn shape_of(state: &CatalogState, relation: RelationId) -> Option<Shape> {
    let table = state.table_of_storage(relation)?;
    if table.storage == relation {
        let widths = table.row_types().into_iter().map(Width::of).collect();
        return Some(Shape { widths, key: key_parts(0, &table.partitioning.key), is_index: false });
    }
    let index = state.indexes_of(&table).find(|index| index.storage == relation)?;
    let maker = EntryMaker::new(&with_pending_columns(state, &table, index), index).ok()?;
    let key = match &index.scope {
        IndexScope::Local => key_parts(PARTITION_PREFIX, &index.key),
        IndexScope::Global { partitioning, .. } => key_parts(0, &partitioning.key),
    };
    Some(Shape {
        widths: maker.value_types.into_iter().map(Width::of).collect(),
        key,
        is_index: true,
    })
}

/// The parts of a key that follows so many other bytes.
fn key_parts(before: usize, key: &KeySchema) -> KeyParts {
    let skipped = before + if key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
    let mut parts: Vec<_> =
        key.columns.iter().take(FILTERED_COLUMNS_MAX).map_while(key_part).collect();
    if parts.is_empty() || parts.len() < key.columns.len() {
        parts.push(KeyPart::Rest);
    }
    KeyParts { skipped: skipped as u8, parts }
}

fn key_part(column: &KeyColumn) -> Option<KeyPart> {
    let is_text = matches!(
        column.ty.scalar,
        Scalar::Text | Scalar::Varchar | Scalar::Bpchar | Scalar::Citext
    );
    match is_text && !column.ty.is_array {
        true => Some(KeyPart::EndedBy(if column.descending { u8::MAX } else { 0 })),
        false => width_of(column.ty).map(KeyPart::Fixed),
    }
}
