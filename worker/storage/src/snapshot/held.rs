//! The table files that the receiver of a snapshot has from an earlier attempt. A file never
//! changes, so its id and its length say what it contains.
//!
//! A list has 28 bytes for each file: its shard, its id and its length, all big-endian.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use common::ids::ShardId;
use table_files::FileId;

const ENTRY_BYTES: usize = 28;

/// The length of each file.
#[derive(Debug, Default)]
pub(super) struct Held(BTreeMap<(ShardId, u128), u64>);

impl Held {
    pub(super) fn add(&mut self, shard: ShardId, id: FileId, len: u64) {
        self.0.insert((shard, id.0), len);
    }

    pub(super) fn length(&self, shard: ShardId, id: FileId) -> Option<u64> {
        self.0.get(&(shard, id.0)).copied()
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut list = Vec::with_capacity(self.0.len() * ENTRY_BYTES);
        for ((shard, id), len) in &self.0 {
            list.put_u32(shard.0);
            list.put_u128(*id);
            list.put_u64(*len);
        }
        list.into()
    }

    pub(super) fn decode(list: &[u8]) -> Self {
        let entry =
            |mut bytes: &[u8]| ((ShardId(bytes.get_u32()), bytes.get_u128()), bytes.get_u64());
        Self(list.as_chunks::<ENTRY_BYTES>().0.iter().map(|it| entry(it)).collect())
    }
}
