//! Tells the storage the [shapes](Shape) of the relations that it has flushed, so that their table
//! files are in columns and have filters for the first columns of their keys.

use std::collections::BTreeSet;

use catalog::objects::IndexScope;
use catalog::state::CatalogState;
use common::ids::{RelationId, ShardId};
use common::row::width_of;
use common::types::Scalar;
use partition::hash::HASH_PREFIX_LEN;
use partition::key::{KeyColumn, KeySchema};
use storage::{Frame, KeyPart, KeyParts, Record, Shape, Width};

use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;
use crate::index::entries::{EntryMaker, PARTITION_PREFIX, with_pending_columns};

/// A filter has the beginnings of a key up to so many columns, and then the whole key.
const FILTERED_COLUMNS_MAX: usize = 3;

/// The flushed relations whose shapes have not been looked at, such as those of open transactions.
#[derive(Default)]
pub(super) struct Shapes {
    waiting: BTreeSet<(ShardId, RelationId)>,
}

impl Shapes {
    /// Writes the shapes that the storage lacks or that have changed.
    pub(super) async fn write(&mut self, core: &Core) -> Result<()> {
        let state = core.cache.current();
        if !state.is_upgraded() {
            return Ok(());
        }
        self.waiting.extend(core.engine.take_flushed());
        let mut frame = Frame::new();
        self.waiting.retain(|(shard, relation)| {
            if !core.engine.view(*shard).may_have_versions(*relation) {
                return false;
            }
            let Some(shape) = shape_of(&state, *relation) else { return true };
            let is_stored = core.engine.shape(*shard, *relation).as_ref() == Some(&shape);
            frame.extend((!is_stored).then(|| (*shard, Record::shape(*relation, Some(&shape)))));
            !is_stored
        });
        if !frame.is_empty() {
            core.pipeline.submit(Job::plain(frame)).await?;
        }
        Ok(())
    }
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
