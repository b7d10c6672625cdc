//! The Bloom filter of the [beginnings](crate::KeyParts) of a group's keys. It lets about 1 % of
//! others pass.
//!
//! A key's XXH3 hash chooses a line of 64 bytes, and sets 6 bits in it. So a test touches one cache
//! line of the processor.

use xxhash_rust::xxh3::xxh3_64;

const LINE_BYTES: usize = 64;
const BITS_PER_KEY: usize = 10;
const PROBES: u32 = 6;
/// The bits that choose one of a line's 512.
const PROBE_BITS: u32 = 9;
/// An odd number that mixes a hash again, so that its bits do not follow from its line.
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Default)]
pub(super) struct FilterBuilder {
    hashes: Vec<u64>,
    /// The hash of the last beginning with each number of parts.
    last: Vec<Option<u64>>,
}

impl FilterBuilder {
    /// Takes the beginnings of the next key, which may repeat those of the last one.
    pub(super) fn push<'a>(&mut self, prefixes: impl Iterator<Item = &'a [u8]>) {
        for (parts, hash) in prefixes.map(xxh3_64).enumerate() {
            if parts == self.last.len() {
                self.last.push(None);
            }
            if self.last[parts].replace(hash) != Some(hash) {
                self.hashes.push(hash);
            }
        }
    }

    /// The filter of the keys so far, which are then forgotten.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        self.last.clear();
        let lines = (self.hashes.len() * BITS_PER_KEY).div_ceil(LINE_BYTES * 8);
        let mut filter = vec![0; lines * LINE_BYTES];
        for hash in self.hashes.drain(..) {
            bits_of(hash, lines).for_each(|bit| filter[bit / 8] |= 1 << (bit % 8));
        }
        filter
    }
}

pub(super) fn may_have(filter: &[u8], key: &[u8]) -> bool {
    let is_set = |bit: usize| filter.get(bit / 8).is_none_or(|byte| byte >> (bit % 8) & 1 == 1);
    bits_of(xxh3_64(key), filter.len() / LINE_BYTES).all(is_set)
}

fn bits_of(hash: u64, lines: usize) -> impl Iterator<Item = usize> {
    let line = ((u128::from(hash) * lines as u128) >> u64::BITS) as usize;
    let mixed = hash.wrapping_mul(MIXER);
    (0..PROBES).map(move |probe| {
        let bit = (mixed << (probe * PROBE_BITS)) >> (u64::BITS - PROBE_BITS);
        line * LINE_BYTES * 8 + bit as usize
    })
}
