//! What an engine tells its worker about the [shapes](crate::shapes) of relations.

use common::ids::{RelationId, ShardId};
use table_files::Shape;

use super::{Engine, Shard};
use crate::shapes;

impl Shard {
    pub(crate) fn shape(&self, relation: RelationId) -> Option<Shape> {
        shapes::parse(self.metadata.read().get(&*shapes::key(relation)))
    }
}

impl Engine {
    /// What [`Record::shape`] set last.
    pub fn shape(&self, shard: ShardId, relation: RelationId) -> Option<Shape> {
        self.shared.shards.get(shard.0 as usize)?.shape(relation)
    }

    /// The relations that are large enough for a shape, and that were flushed since the last call
    /// or had none when the engine was opened.
    pub fn take_flushed(&self) -> Vec<(ShardId, RelationId)> {
        std::mem::take(&mut *self.shared.flushed.lock()).into_iter().collect()
    }
}
