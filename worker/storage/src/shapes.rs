//! The [shapes](Shape) of relations, which storage cannot know by itself.
//!
//! A worker writes them through the log as metadata of each shard, so every copy has them. It
//! learns which are wanted from the flushes ([`crate::Engine::take_flushed`]). Files that were
//! written without one are written again.

use bytes::Bytes;
use common::ids::RelationId;
use table_files::Shape;

use crate::record::Record;

const PREFIX: [u8; 6] = *b"shape/";
/// The files of a smaller relation gain too little from a shape.
pub(crate) const SHAPED_BYTES_MIN: u64 = 16 << 10;

/// The key of a relation's shape in the metadata.
pub(crate) fn key(relation: RelationId) -> Vec<u8> {
    [&PREFIX[..], &relation.0.to_be_bytes()].concat()
}

/// The relation whose shape has this key.
pub(crate) fn relation_of(key: &[u8]) -> Option<RelationId> {
    key.strip_prefix(&PREFIX)?.try_into().ok().map(u32::from_be_bytes).map(RelationId)
}

/// A shape is only a hint, so one that is not understood is none.
pub(crate) fn parse(stored: Option<&Bytes>) -> Option<Shape> {
    Shape::parse(stored?).ok()
}

impl Record {
    /// Sets or removes the shape of a relation in one shard.
    ///
    /// A snapshot of an engine that has a shape consists of table files. So none may be set while a
    /// node that cannot read those may get a copy.
    pub fn shape(relation: RelationId, shape: Option<&Shape>) -> Self {
        Self::Metadata { key: key(relation).into(), value: shape.map(|it| it.encode().into()) }
    }
}
