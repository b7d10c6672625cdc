//! The file `MARKS`: counters that must advance on a full disk too, and the sync marker of the last
//! commit.
//!
//! It is one record inside one sector, overwritten in place; the disk is assumed to write a sector
//! whole or not at all.
//!
//! | bytes | content, big-endian |
//! | --- | --- |
//! | 8 | `PARTITAC` |
//! | 8 | the format |
//! | 16 | the cluster's id |
//! | 5 × 8 | the other fields of [`Marks`], in order |
//! | 8 | XXH3 of all bytes before |

use bytes::{Buf, BufMut};
use rpc::identity::ClusterId;
use xxhash_rust::xxh3::xxh3_64;

use crate::store::{FORMAT, Fault};

const MAGIC: &[u8; 8] = b"PARTITAC";
const LENGTH: usize = 80;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Marks {
    pub(super) cluster: ClusterId,
    /// How often this file was synced. Each commit records it, which exposes an old copy of this
    /// file.
    pub(super) syncs: u64,
    /// The number of the last commit that was acknowledged. It is written without a sync, so only a
    /// power failure can set it back.
    pub(super) commits: u64,
    /// No timestamp at or above it was handed out.
    pub(super) oracle: u64,
    /// Likewise for object ids.
    pub(super) ids: u64,
    /// Likewise for session numbers.
    pub(super) sessions: u64,
}

impl Marks {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u64(FORMAT);
        bytes.put_u128(self.cluster.0);
        for number in [self.syncs, self.commits, self.oracle, self.ids, self.sessions] {
            bytes.put_u64(number);
        }
        bytes.put_u64(xxh3_64(&bytes));
        bytes
    }

    /// `None` for an empty file.
    pub(super) fn decode(bytes: &[u8]) -> Result<Option<Self>, Fault> {
        if bytes.is_empty() {
            return Ok(None);
        }
        let intact = bytes
            .split_last_chunk()
            .filter(|(body, checksum)| xxh3_64(body) == u64::from_be_bytes(**checksum));
        let mut body = intact
            .and_then(|(body, _)| body.strip_prefix(MAGIC))
            .ok_or_else(|| Fault::damaged("its checksum does not match"))?;
        match body.try_get_u64() {
            Ok(FORMAT) if bytes.len() == LENGTH => {}
            Ok(FORMAT) | Err(_) => return Err(Fault::damaged("it has the wrong length")),
            Ok(other) => return Err(Fault::Format(other)),
        }
        let cluster = ClusterId(body.get_u128());
        let [syncs, commits, oracle, ids, sessions] = std::array::from_fn(|_| body.get_u64());
        Ok(Some(Self { cluster, syncs, commits, oracle, ids, sessions }))
    }
}
