//! Many short byte strings in few allocations.
//!
//! The keys and rows of a load are made by its session and freed by other threads. One allocation
//! for each would cost more than their encoding. A string keeps its whole chunk, so an arena is for
//! strings that are dropped at about the same time.

use bytes::{Bytes, BytesMut};

const CHUNK_BYTES: usize = 16 << 10;
/// Longer strings get allocations of their own, and so do the first ones up to this size in all.
const SHARED_BYTES_MAX: usize = CHUNK_BYTES / 8;

/// See the module.
#[derive(Debug, Default)]
pub struct Arena {
    buffer: Vec<u8>,
    /// What is left of the last chunk.
    free: BytesMut,
    /// The size of the strings so far.
    made: usize,
}

impl Arena {
    /// The bytes that `write` appends to an empty buffer.
    #[inline]
    pub fn make<E>(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        self.buffer.clear();
        write(&mut self.buffer)?;
        let len = self.buffer.len();
        self.made = self.made.saturating_add(len);
        if self.made <= SHARED_BYTES_MAX || len > SHARED_BYTES_MAX {
            return Ok(std::mem::take(&mut self.buffer).into());
        }
        if self.free.capacity() < len {
            self.free = BytesMut::with_capacity(CHUNK_BYTES);
        }
        self.free.extend_from_slice(&self.buffer);
        Ok(self.free.split().freeze())
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::Other;
    use std::io::Write;

    use super::*;

    #[test]
    fn strings_keep_their_bytes_and_later_ones_share_chunks() {
        let (mut arena, of) = (Arena::default(), |at: usize| vec![at as u8; at * at % 2_200]);
        let mut make = |at| {
            let failed = arena.make(|out| out.write_all(b"rubbish").and(Err(Other.into())));
            assert!(failed.is_err_and(|error: std::io::Error| error.kind() == Other));
            arena.make(|out| out.write_all(&of(at))).unwrap()
        };
        let strings: Vec<Bytes> = (0..1_000).map(&mut make).collect();
        assert!(strings.iter().enumerate().all(|(at, string)| *string == of(at)));
        assert!(strings[1..10].iter().all(Bytes::is_unique));
        assert!(strings.iter().filter(|string| string.is_unique()).count() < 200);
    }
}
