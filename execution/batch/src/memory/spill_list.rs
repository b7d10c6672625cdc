//! A list of any length, of which only the last items are in memory.

use std::fmt;
use std::sync::Arc;

use common::error::Report;
use common::tasks::interrupt;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{BATCH_BYTES_MIN, Extent, SpillFile, batch_bytes};

/// What a [`SpillList`] can hold.
pub trait Spillable: Serialize + DeserializeOwned {
    /// About how much memory it owns, beside its own size.
    fn heap_bytes(&self) -> usize;
}

/// Items that are added at the end, and read in pieces of about the size of a batch. Each full
/// piece goes to a file. A clone shares that file, and is otherwise independent.
#[derive(Clone)]
pub struct SpillList<T> {
    spilled: Option<Box<Spilled>>,
    last: Vec<T>,
    last_bytes: usize,
}

#[derive(Clone, Default)]
struct Spilled {
    file: Arc<Mutex<SpillFile>>,
    pieces: Vec<Extent>,
    items: usize,
}

impl<T> SpillList<T> {
    /// The number of items.
    pub fn len(&self) -> usize {
        self.last.len() + self.spilled.as_ref().map_or(0, |spilled| spilled.items)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all.
    pub fn clear(&mut self) {
        self.last.clear();
        (self.spilled, self.last_bytes) = (None, 0);
    }

    /// The item, if there is exactly one.
    pub fn only(&self) -> Option<&T> {
        self.last.first().filter(|_| self.len() == 1)
    }
}

impl<T: Spillable> SpillList<T> {
    /// Adds an item.
    pub fn push(&mut self, item: T) -> Result<(), Report> {
        if self.last_bytes >= BATCH_BYTES_MIN && self.last_bytes >= batch_bytes() {
            self.spill()?;
        }
        self.last_bytes += size_of::<T>() + item.heap_bytes();
        self.last.push(item);
        Ok(())
    }

    /// Adds items.
    pub fn extend(&mut self, items: impl IntoIterator<Item = T>) -> Result<(), Report> {
        items.into_iter().try_for_each(|item| self.push(item))
    }

    /// All items in their order. No piece is empty.
    pub fn into_pieces(self) -> impl Iterator<Item = Result<Vec<T>, Report>> {
        let spilled = self.spilled.into_iter().flat_map(|spilled| spilled.into_pieces());
        spilled.chain((!self.last.is_empty()).then_some(Ok(self.last)))
    }

    /// Visits the same pieces, and keeps them.
    pub fn visit(&self, mut visit: impl FnMut(&[T]) -> Result<(), Report>) -> Result<(), Report> {
        for piece in self.spilled.clone().into_iter().flat_map(|spilled| spilled.into_pieces()) {
            visit(&piece?)?;
        }
        if self.last.is_empty() { Ok(()) } else { visit(&self.last) }
    }

    fn spill(&mut self) -> Result<(), Report> {
        let encoded = rmp_serde::to_vec(&self.last).map_err(|e| Report::internal(e.to_string()))?;
        let spilled = self.spilled.get_or_insert_default();
        spilled.pieces.push(spilled.file.lock().append(&encoded)?);
        spilled.items += self.last.len();
        self.last.clear();
        self.last_bytes = 0;
        Ok(())
    }
}

impl Spilled {
    fn into_pieces<T: Spillable>(self) -> impl Iterator<Item = Result<Vec<T>, Report>> {
        self.pieces.into_iter().map(move |extent| {
            interrupt::check();
            let encoded = self.file.lock().read(extent)?;
            common::msgpack::decode(&encoded).map_err(|e| Report::internal(e.to_string()))
        })
    }
}

impl<T> Default for SpillList<T> {
    fn default() -> Self {
        Self { spilled: None, last: Vec::new(), last_bytes: 0 }
    }
}

impl<T> fmt::Debug for SpillList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpillList").field("len", &self.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Spillable for u32 {
        fn heap_bytes(&self) -> usize {
            batch_bytes() / 10
        }
    }

    fn items(list: SpillList<u32>) -> Vec<u32> {
        list.into_pieces().flat_map(Result::unwrap).collect()
    }

    #[test]
    fn clones_that_share_a_file_grow_apart() {
        let mut list = SpillList::default();
        list.extend(0..25).unwrap();
        let mut clone = list.clone();
        for item in 25..60 {
            list.push(item).unwrap();
            clone.push(item + 100).unwrap();
        }
        assert!(list.last.len() <= 10);
        assert_eq!((list.len(), list.only()), (60, None));
        assert_eq!(items(list), Vec::from_iter(0..60));
        assert_eq!(items(clone), Vec::from_iter((0..25).chain(125..160)));
    }
}
