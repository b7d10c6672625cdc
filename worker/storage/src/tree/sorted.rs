//! Sorted versions in one buffer: the contents of a leaf, and the separators of an inner node.
//!
//! A search compares the 8 bytes that follow the keys' common prefix, which lie side by side in the
//! slots. It reads a whole key only where those are equal.

use std::cmp::Ordering;
use std::ops::Range;

use common::ids::Timestamp;

use super::position::Position;
use crate::version::{Content, compare_keys};

/// So much of the common prefix is kept.
const PREFIX_BYTES_MAX: usize = 31;
/// Before each key: its timestamp, and the length of the content that follows it.
const HEADER_BYTES: usize = 12;
/// The buffer grows by this part of its size.
const GROWTH_PART: usize = 3;

/// A search first looks at evenly spaced slots: so far apart at least, and about so many at most.
const STRIDE_MIN: usize = 4;
const PROBES_MAX: usize = 12;

/// One version, borrowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Version<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) written: Timestamp,
    pub(crate) content: Content<'a>,
}

impl<'a> Version<'a> {
    pub(crate) fn position(&self) -> Position<'a> {
        Position { key: self.key, at: self.written }
    }

    /// What it takes of a buffer.
    pub(crate) fn bytes(&self) -> usize {
        HEADER_BYTES + self.key.len() + self.content.encoded_len()
    }
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    head: u64,
    start: u32,
    key_len: u32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Sorted {
    slots: Vec<Slot>,
    /// In the order of arrival.
    data: Vec<u8>,
    prefix: [u8; PREFIX_BYTES_MAX],
    prefix_len: u8,
    /// The bytes of `data` that no slot refers to.
    unused: usize,
}

/// The first 8 bytes as a number, with zeros for those that are missing.
#[inline]
fn head_of(rest: &[u8]) -> u64 {
    match rest.first_chunk() {
        Some(word) => u64::from_be_bytes(*word),
        None => rest.iter().rfold(0, |head, byte| head >> 8 | u64::from(*byte) << 56),
    }
}

fn narrow(length: usize) -> u32 {
    u32::try_from(length).expect("a frame is shorter than 4 GiB")
}

impl Sorted {
    pub(crate) fn with_capacity(versions: usize, bytes: usize) -> Self {
        Self {
            slots: Vec::with_capacity(versions),
            data: Vec::with_capacity(bytes),
            ..Self::default()
        }
    }

    /// Of versions in order.
    pub(crate) fn of(versions: &[Version<'_>]) -> Self {
        let mut all =
            Self::with_capacity(versions.len(), versions.iter().map(Version::bytes).sum());
        if let Some((first, last)) = versions.first().zip(versions.last()) {
            all.set_prefix(common_prefix(first.key, last.key));
        }
        for version in versions {
            let slot = all.store(*version);
            all.slots.push(slot);
        }
        all
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The size of its versions.
    pub(crate) fn bytes(&self) -> usize {
        self.data.len() - self.unused
    }

    pub(crate) fn allocated(&self) -> usize {
        self.data.capacity() + self.slots.capacity() * size_of::<Slot>()
    }

    #[inline]
    fn key_of(&self, slot: Slot) -> &[u8] {
        &self.data[slot.start as usize + HEADER_BYTES..][..slot.key_len as usize]
    }

    /// The timestamp, and the length of the content.
    #[inline]
    fn header_of(&self, slot: Slot) -> (Timestamp, usize) {
        let header = &self.data[slot.start as usize..][..HEADER_BYTES];
        let (at, length) = header.first_chunk().zip(header.last_chunk()).expect("12 bytes");
        (Timestamp(u64::from_le_bytes(*at)), u32::from_le_bytes(*length) as usize)
    }

    #[inline]
    fn record_of(&self, slot: Slot) -> &[u8] {
        &self.data[slot.start as usize..]
            [..HEADER_BYTES + slot.key_len as usize + self.header_of(slot).1]
    }

    #[inline]
    pub(crate) fn key(&self, index: usize) -> &[u8] {
        self.key_of(self.slots[index])
    }

    #[inline]
    pub(crate) fn position(&self, index: usize) -> Position<'_> {
        let slot = self.slots[index];
        Position { key: self.key_of(slot), at: self.header_of(slot).0 }
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> Version<'_> {
        let slot = self.slots[index];
        let (key, content) = self.record_of(slot)[HEADER_BYTES..].split_at(slot.key_len as usize);
        let content = Content::decode(content).expect("encoded by insert");
        Version { key, written: self.header_of(slot).0, content }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Version<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// Whether a version has the key of the one before it.
    #[inline]
    pub(crate) fn repeats_key(&self, index: usize) -> bool {
        let (before, slot) = (self.slots[index - 1], self.slots[index]);
        before.head == slot.head && self.key_of(before) == self.key_of(slot)
    }

    /// The head that a key would have here; `Err` if it lies before or after all keys.
    #[inline]
    fn head_for(&self, key: &[u8]) -> Result<u64, Ordering> {
        let prefix = &self.prefix[..usize::from(self.prefix_len)];
        let (start, rest) = key.split_at(prefix.len().min(key.len()));
        match compare_keys(start, prefix) {
            Ordering::Equal => Ok(head_of(rest)),
            order => Err(order),
        }
    }

    /// Whether a version's key is below another key. It reads the version only if the heads tie.
    pub(crate) fn is_below(&self, index: usize, key: &[u8]) -> bool {
        let slot = self.slots[index];
        let order = self.head_for(key).map_or_else(Ordering::reverse, |head| slot.head.cmp(&head));
        order.then_with(|| compare_keys(self.key_of(slot), key)).is_lt()
    }

    /// The index of a position, or where it would be.
    pub(crate) fn search(&self, wanted: Position<'_>) -> Result<usize, usize> {
        let head = self
            .head_for(wanted.key)
            .map_err(|order| if order.is_lt() { 0 } else { self.len() })?;
        // The loads of a binary search wait for each other, and most of them miss the cache. These
        // do not wait, and leave it a few neighbouring slots.
        let stride = STRIDE_MIN.max(self.len() / PROBES_MAX);
        let (mut from, mut to) = (0, stride);
        for slots in self.slots.chunks_exact(stride) {
            let last = slots[stride - 1].head;
            (from, to) =
                (from + stride * usize::from(last < head), to + stride * usize::from(last <= head));
        }
        let near = &self.slots[from..to.min(self.len())];
        let end = near.partition_point(|slot| slot.head <= head);
        let Some((last, earlier)) = near[..end].split_last().filter(|(last, _)| last.head == head)
        else {
            return Err(from + end);
        };
        let order = |slot: &Slot| {
            slot.head.cmp(&head).then_with(|| {
                Position { key: self.key_of(*slot), at: self.header_of(*slot).0 }.cmp(&wanted)
            })
        };
        // The entries of one value in an index have equal heads, and a new one is mostly the last.
        match order(last) {
            Ordering::Less => Err(from + end),
            Ordering::Equal => Ok(from + end - 1),
            Ordering::Greater => {
                earlier.binary_search_by(order).map(|at| from + at).map_err(|at| from + at)
            }
        }
    }

    /// How many versions come before a position.
    #[inline]
    pub(crate) fn rank(&self, wanted: Position<'_>) -> usize {
        self.search(wanted).unwrap_or_else(|index| index)
    }

    /// Adds a version at the index that [`Self::search`] gives.
    pub(crate) fn insert(&mut self, index: usize, version: Version<'_>) {
        self.fit_prefix(version.key);
        if self.data.capacity() - self.data.len() < version.bytes() {
            self.data.reserve_exact(version.bytes().max(self.data.len() / GROWTH_PART));
        }
        let slot = self.store(version);
        self.slots.insert(index, slot);
    }

    /// Adds the bytes of a version that has the prefix.
    #[inline]
    fn store(&mut self, version: Version<'_>) -> Slot {
        let head = head_of(&version.key[usize::from(self.prefix_len)..]);
        let slot =
            Slot { head, start: narrow(self.data.len()), key_len: narrow(version.key.len()) };
        self.data.extend_from_slice(&version.written.0.to_le_bytes());
        self.data.extend_from_slice(&narrow(version.content.encoded_len()).to_le_bytes());
        self.data.extend_from_slice(version.key);
        version.content.encode(&mut self.data);
        slot
    }

    /// Makes the prefix one of this key too.
    fn fit_prefix(&mut self, key: &[u8]) {
        let prefix = &self.prefix[..usize::from(self.prefix_len)];
        if self.slots.is_empty() {
            self.set_prefix(key);
        } else if !key.starts_with(prefix) {
            self.set_prefix(common_prefix(key, prefix));
        }
    }

    fn set_prefix(&mut self, prefix: &[u8]) {
        let length = prefix.len().min(PREFIX_BYTES_MAX);
        self.prefix[..length].copy_from_slice(&prefix[..length]);
        self.prefix_len = length as u8;
        for index in 0..self.len() {
            self.slots[index].head = head_of(&self.key(index)[length..]);
        }
    }

    pub(crate) fn remove(&mut self, indexes: Range<usize>) {
        self.unused += self.bytes_of(indexes.clone());
        self.slots.drain(indexes);
        if self.unused > self.data.len() / 2 {
            *self = self.copy(0..self.len());
        }
    }

    pub(crate) fn bytes_of(&self, indexes: Range<usize>) -> usize {
        self.slots[indexes].iter().map(|slot| self.record_of(*slot).len()).sum()
    }

    /// Some of the versions, in buffers of just their size.
    pub(crate) fn copy(&self, indexes: Range<usize>) -> Self {
        let mut copy = Self::with_capacity(indexes.len(), self.bytes_of(indexes.clone()));
        let slots = &self.slots[indexes];
        for slot in slots {
            copy.slots.push(Slot { start: narrow(copy.data.len()), ..*slot });
            copy.data.extend_from_slice(self.record_of(*slot));
        }
        if let Some((first, last)) = slots.first().zip(slots.last()) {
            copy.set_prefix(common_prefix(self.key_of(*first), self.key_of(*last)));
        }
        copy
    }

    /// Takes out the versions from an index on. At either end nothing is copied.
    pub(crate) fn split_off(&mut self, index: usize) -> Self {
        if index == 0 {
            return std::mem::take(self);
        }
        let right = self.copy(index..self.len());
        if index < self.len() {
            *self = self.copy(0..index);
        }
        right
    }
}

fn common_prefix<'a>(key: &'a [u8], other: &[u8]) -> &'a [u8] {
    &key[..key.iter().zip(other).take_while(|(own, other)| own == other).count()]
}
