//! Snapshots: a consistent copy of a running engine as a stream of chunks ([`export`]), and a new
//! directory from such a stream ([`import`]).
//!
//! A snapshot is the state of a checkpoint: every version that the bases have, write intents
//! included, the transaction table, and the part of the log that is held for index feeds. The new
//! directory has an identity of its own, and its log goes on at the same position.
//!
//! The versions travel as table files once the engine has a [shape](crate::Record::shape), and
//! otherwise one by one, which is all that version 0.1.0 reads and writes.
//!
//! An interrupted transfer leaves its large table files in the new directory. The next one
//! [lists](Import::held) them, and an export that has the same files [omits](Export::omit) them.
//!
//! | bytes of a chunk | what |
//! |---|---|
//! | 1 | its [`Kind`] |
//! | number | the shard; 0 for `Begin`, `Log` and `End` |
//! | rest | pairs of byte strings, each with its length before it |
//! | 4 | CRC-32 of all bytes before, little-endian; it goes on from that of the chunk before, so that none can be left out or repeated |

mod export;
mod held;
mod import;

use bytes::Bytes;
use common::ids::ShardId;
pub use export::Export;
pub use import::Import;

use crate::codec::{Reader, put_bytes, put_u64};

/// A chunk ends once it has this size.
const CHUNK_BYTES: usize = 2 << 20;
/// Room for a pair's lengths and for the checksum, which would otherwise move a full chunk.
const SPARE_BYTES: usize = 32;

/// What the pairs of a chunk are. Chunks come in this order, those of one shard together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// The log's first position (8 bytes, big-endian), and the file `CHECKPOINT`. If files are
    /// omitted, then nothing, and their [list](held).
    Begin = 1,
    /// Nothing, and the body of a frame.
    Log,
    /// The name of a number of a base's state, and its value (8 bytes, big-endian). It creates the
    /// base.
    State,
    Metadata,
    /// A version's position and content, as in [`crate::version`].
    Versions,
    /// For version 0.1.0: a key that may have versions to remove, after its newest timestamp and
    /// its relation; and nothing.
    Stale,
    /// No pairs. It comes last.
    End,
    /// For each file of a relation: its id (16 bytes, big-endian) with each piece of its contents,
    /// and with nothing at its end, which is all for an omitted file. Then the relation (4
    /// bytes, big-endian), and its runs.
    Files,
}

/// A chunk that is being written.
#[derive(Default)]
struct Chunk(Vec<u8>);

impl Chunk {
    fn new(kind: Kind, shard: ShardId) -> Self {
        let mut bytes = vec![kind as u8];
        put_u64(&mut bytes, u64::from(shard.0));
        Self(bytes)
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        self.0.reserve(key.len() + value.len() + SPARE_BYTES);
        put_bytes(&mut self.0, key);
        put_bytes(&mut self.0, value);
    }

    fn is_full(&self) -> bool {
        self.0.len() >= CHUNK_BYTES
    }

    /// `crc` is the checksum of the chunk before, or 0, and becomes this one's.
    fn finish(mut self, crc: &mut u32) -> Bytes {
        *crc = checksum(*crc, &self.0);
        self.0.extend_from_slice(&crc.to_le_bytes());
        self.0.into()
    }
}

fn checksum(before: u32, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(before);
    hasher.update(body);
    hasher.finalize()
}

type Pairs = Vec<(Bytes, Bytes)>;

/// `None` for bytes that are not the next chunk. `crc` is as for [`Chunk::finish`].
fn decode(chunk: &Bytes, crc: &mut u32) -> Option<(Kind, ShardId, Pairs)> {
    let (body, found) = chunk
        .split_last_chunk()
        .filter(|(body, found)| checksum(*crc, body) == u32::from_le_bytes(**found))?;
    *crc = u32::from_le_bytes(*found);
    let body = chunk.slice(..body.len());
    let mut reader = Reader::new(&body);
    let number = reader.byte()?;
    let kinds = [
        Kind::Begin,
        Kind::Log,
        Kind::State,
        Kind::Metadata,
        Kind::Versions,
        Kind::Stale,
        Kind::End,
        Kind::Files,
    ];
    let kind = kinds.into_iter().find(|kind| *kind as u8 == number)?;
    let (shard, mut pairs) = (ShardId(reader.u32()?), Vec::new());
    while !reader.at_end() {
        pairs.push((reader.bytes()?, reader.bytes()?));
    }
    Some((kind, shard, pairs))
}
