//! A map from hashes to small values that lies in spill files, and a set of keys on top of it.
//!
//! An entry is 128 bits, of which the lowest are the value and the others the hash. The entries
//! are in immutable sorted runs, each less than half as long as the one before. A lookup asks the
//! runs from the newest to the oldest. Each has a Bloom filter, and the first entry of each of its
//! blocks, in memory: about 1.5 bytes for an entry. A run for whose filter the budget has no room
//! goes without it.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use common::error::Report;
use common::tasks::interrupt;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::{Extent, Reservation, SpillFile};

const BLOCK_ENTRIES: usize = 256;
/// So many entries share a word of a filter, and each sets [`FILTER_BITS`] bits in it.
const ENTRIES_PER_WORD: usize = 6;
const FILTER_BITS: u32 = 4;
/// A [`KeySet`] asks the budget for so many keys at a time.
const KEYS_PER_REQUEST: usize = 64;
/// A [`KeySet`] writes no shorter run.
const RUN_ENTRIES_MIN: usize = 4_096;
/// What a key takes in a hash table that has just grown.
const KEY_BYTES: usize = 80;

/// The map. A clone shares the runs, and does not see later changes.
#[derive(Clone, Default)]
pub struct HashRuns<const VALUE_BITS: u32> {
    /// The newest is last.
    runs: Vec<Arc<Run>>,
}

/// A set of byte strings, which are known by hashes of 127 bits with a random seed. It spills when
/// the budget has no room.
pub struct KeySet {
    seed: u64,
    /// Whether each hash is in the set. This overrides the runs, where a value of 1 means the same.
    recent: HashMap<u128, bool>,
    spilled: HashRuns<1>,
    memory: Reservation,
}

struct Run {
    file: SpillFile,
    /// The first entry of each block, and where the block is.
    blocks: Vec<(u128, Extent)>,
    count: usize,
    filter: Vec<u64>,
    _memory: Reservation,
}

impl<const VALUE_BITS: u32> HashRuns<VALUE_BITS> {
    /// The entry that has the same hash as `wanted`.
    pub fn get(&self, wanted: u128) -> Result<Option<u128>, Report> {
        let hash = wanted >> VALUE_BITS;
        for run in self.runs.iter().rev().filter(|run| run.may_have(wanted)) {
            let after = run.blocks.partition_point(|(first, _)| first >> VALUE_BITS <= hash);
            let Some((_, extent)) = after.checked_sub(1).map(|at| run.blocks[at]) else { continue };
            let block = run.file.read(extent)?;
            let entries = block.as_chunks().0;
            let hash_of = |entry: &[u8; 16]| u128::from_le_bytes(*entry) >> VALUE_BITS;
            if let Ok(at) = entries.binary_search_by_key(&hash, hash_of) {
                return Ok(Some(u128::from_le_bytes(entries[at])));
            }
        }
        Ok(None)
    }

    /// Adds entries of different hashes, which replace earlier ones. An error leaves the map as it
    /// was.
    pub fn add(&mut self, mut entries: Vec<u128>) -> Result<(), Report> {
        entries.sort_unstable_by(|left, right| {
            interrupt::tick();
            left.cmp(right)
        });
        let (mut kept, mut count) = (self.runs.len(), entries.len());
        while kept > 0 && self.runs[kept - 1].count <= 2 * count {
            kept -= 1;
            count += self.runs[kept].count;
        }
        let merged = self.runs[kept..].iter().rev().map(|run| Source::of(run));
        let newest = Source { entries: entries.into_iter().peekable(), run: None, block: 0 };
        let mut sources: Vec<_> = std::iter::once(newest).chain(merged).collect();
        let run = Run::write(count, || Self::least(&mut sources))?;
        self.runs.truncate(kept);
        self.runs.push(Arc::new(run));
        Ok(())
    }

    /// Takes the least hash from all sources, and returns the entry of the first that has it.
    fn least(sources: &mut [Source<'_>]) -> Result<Option<u128>, Report> {
        interrupt::tick();
        let mut least: Option<u128> = None;
        for source in sources.iter_mut() {
            let is_less =
                |entry: &u128| least.is_none_or(|it| entry >> VALUE_BITS < it >> VALUE_BITS);
            least = source.peek()?.filter(is_less).or(least);
        }
        let hash = least.map(|entry| entry >> VALUE_BITS);
        for source in sources {
            source.entries.next_if(|entry| Some(entry >> VALUE_BITS) == hash);
        }
        Ok(least)
    }
}

impl<const VALUE_BITS: u32> std::fmt::Debug for HashRuns<VALUE_BITS> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.runs.iter().map(|run| run.count)).finish()
    }
}

impl KeySet {
    /// An empty one. `purpose` names its memory.
    pub fn new(purpose: &'static str) -> Self {
        Self {
            seed: RandomState::new().hash_one(0),
            recent: HashMap::new(),
            spilled: HashRuns::default(),
            memory: Reservation::spillable(purpose),
        }
    }

    /// Whether it has the key that consists of a number and a byte string.
    pub fn contains(&self, key: (u32, &[u8])) -> Result<bool, Report> {
        self.has(self.hash(key))
    }

    /// Adds a key. Returns whether it is new.
    pub fn insert(&mut self, key: (u32, &[u8])) -> Result<bool, Report> {
        let hash = self.hash(key);
        if self.has(hash)? { Ok(false) } else { self.set(hash, true).map(|()| true) }
    }

    /// Removes a key.
    pub fn remove(&mut self, key: (u32, &[u8])) -> Result<(), Report> {
        self.set(self.hash(key), false)
    }

    fn hash(&self, (number, bytes): (u32, &[u8])) -> u128 {
        let seed = xxhash_rust::xxh3::xxh3_64_with_seed(&number.to_le_bytes(), self.seed);
        xxh3_128_with_seed(bytes, seed) & !1
    }

    fn has(&self, hash: u128) -> Result<bool, Report> {
        match self.recent.get(&hash) {
            Some(is_in) => Ok(*is_in),
            None => Ok(self.spilled.get(hash)?.is_some_and(|entry| entry & 1 == 1)),
        }
    }

    fn set(&mut self, hash: u128, is_in: bool) -> Result<(), Report> {
        self.recent.insert(hash, is_in);
        let count = self.recent.len();
        let is_refused = count.is_multiple_of(KEYS_PER_REQUEST)
            && self.memory.resize(count * KEY_BYTES).is_err();
        if is_refused && count >= RUN_ENTRIES_MIN { self.spill() } else { Ok(()) }
    }

    fn spill(&mut self) -> Result<(), Report> {
        let entries = self.recent.iter().map(|(hash, is_in)| hash | u128::from(*is_in));
        self.spilled.add(entries.collect())?;
        self.recent = HashMap::new();
        self.memory.resize(0)
    }
}

impl Run {
    /// Writes up to `count_max` ascending entries.
    fn write(
        count_max: usize,
        mut next: impl FnMut() -> Result<Option<u128>, Report>,
    ) -> Result<Self, Report> {
        let memory = Reservation::spillable("the filters of spilled keys");
        let words = count_max.div_ceil(ENTRIES_PER_WORD);
        let has_room = memory.grow(words * size_of::<u64>()).is_ok();
        let mut filter = vec![0; if has_room { words } else { 0 }];
        let (mut file, mut blocks, mut count) = (SpillFile::default(), Vec::new(), 0);
        let mut block = Vec::with_capacity(BLOCK_ENTRIES);
        loop {
            while block.len() < BLOCK_ENTRIES
                && let Some(entry) = next()?
            {
                let (at, bits) = filter_bits(entry, filter.len());
                if let Some(word) = filter.get_mut(at) {
                    *word |= bits;
                }
                block.push(entry.to_le_bytes());
            }
            let Some(first) = block.first() else { break };
            blocks.push((u128::from_le_bytes(*first), file.append(block.as_flattened())?));
            count += block.len();
            block.clear();
        }
        Ok(Self { file, blocks, count, filter, _memory: memory })
    }

    fn may_have(&self, entry: u128) -> bool {
        let (at, bits) = filter_bits(entry, self.filter.len());
        self.filter.get(at).is_none_or(|word| word & bits == bits)
    }
}

/// The word of a filter and the bits in it, from the upper half of an entry.
fn filter_bits(entry: u128, words: usize) -> (usize, u64) {
    let hash = entry >> u64::BITS;
    let bits = (0..FILTER_BITS).fold(0, |bits, number| bits | 1 << (hash >> (6 * number) & 63));
    (((hash * words as u128) >> u64::BITS) as usize, bits)
}

/// The entries of a run that is merged, or new ones.
struct Source<'a> {
    entries: std::iter::Peekable<std::vec::IntoIter<u128>>,
    run: Option<&'a Run>,
    /// The next block of the run.
    block: usize,
}

impl<'a> Source<'a> {
    fn of(run: &'a Run) -> Self {
        Self { entries: Vec::new().into_iter().peekable(), run: Some(run), block: 0 }
    }

    fn peek(&mut self) -> Result<Option<u128>, Report> {
        if self.entries.peek().is_none()
            && let Some(run) = self.run
            && let Some((_, extent)) = run.blocks.get(self.block)
        {
            let bytes = run.file.read(*extent)?;
            let entries = bytes.as_chunks().0.iter().copied().map(u128::from_le_bytes);
            self.entries = entries.collect::<Vec<_>>().into_iter().peekable();
            self.block += 1;
        }
        Ok(self.entries.peek().copied())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn a_set_that_spills_agrees_with_one_in_memory() {
        let (mut set, mut model) = (KeySet::new("keys"), HashSet::new());
        for step in 0_u32..60_000 {
            let random = xxh3_64(&step.to_le_bytes());
            let (number, bytes) = ((random % 2) as u32, (random >> 8 & 0x3fff).to_le_bytes());
            assert_eq!(set.contains((number, &bytes)).unwrap(), model.contains(&(number, bytes)));
            if random >> 62 == 0 {
                set.remove((number, &bytes)).unwrap();
                model.remove(&(number, bytes));
            } else {
                assert_eq!(set.insert((number, &bytes)).unwrap(), model.insert((number, bytes)));
            }
            if (random >> 32).is_multiple_of(700) {
                set.spill().unwrap();
            }
        }
        let runs = &set.spilled.runs;
        assert!(runs[0].count > 10_000 && runs.len() <= 16, "{:?}", set.spilled);
    }
}
