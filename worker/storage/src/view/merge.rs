//! The layers of a shard merged: key by key in either direction, and each key's versions from new
//! to old. Versions that nobody asks for are passed by a search, however many there are.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::ids::Timestamp;
use smallvec::SmallVec;

use super::stream::{Source, Stream};
use super::{Layers, ScanRange};
use crate::base::Needs;
use crate::error::StorageError;
use crate::memtable::Dropped;
use crate::tree::{Leaf, Position, Version};
use crate::version::{KeyBuffer, compare_keys};

pub(super) struct Merge<'a> {
    range: ScanRange<'a>,
    /// The newest layer first.
    streams: SmallVec<Stream<'a>, 3>,
    /// What the memtables hide of the layers below them.
    drops: Vec<Dropped>,
    key: KeyBuffer,
}

impl<'a> Merge<'a> {
    /// Of the memtables alone.
    #[inline]
    pub(super) fn of_memory(
        layers: &'a Layers,
        range: ScanRange<'a>,
    ) -> Result<Self, StorageError> {
        let mut merge =
            Self { range, streams: SmallVec::new(), drops: Vec::new(), key: KeyBuffer::new() };
        for memtable in layers.memtables().filter(|_| !range.is_empty()) {
            let (drops, mut files) = (merge.drops.len(), None);
            let first = memtable.read(range.relation, |changes| {
                if let Some(hidden) = &changes.hidden {
                    merge.drops.extend_from_slice(hidden);
                }
                files = changes.files_with(range.keys());
                let leaf = changes.tree.leaf(range.start())?;
                first_in(&range, leaf, leaf.rank(range.start())?)
            });
            if let Some(first) = first.flatten() {
                merge.add(Stream::open(Source::Memory(memtable), first, &range, drops)?);
            }
            if let Some(mut source) = files.map(Source::Attached) {
                let first = source.find(&range, range.start())?;
                merge.add(Stream::open(source, first, &range, drops)?);
            }
        }
        Ok(merge)
    }

    /// Of all layers. With `needs`, it may lack what those do not ask for.
    #[inline]
    pub(super) fn of(
        layers: &'a Layers,
        range: ScanRange<'a>,
        needs: Option<&'a Needs<'a>>,
    ) -> Result<Self, StorageError> {
        let mut merge = Self::of_memory(layers, range)?;
        if let Some(view) = layers.base.as_deref().filter(|_| !range.is_empty()) {
            let mut source = Source::Base { view, misses: 0, needs };
            let resident = view
                .resident(range.relation, range.start(), |leaf, rank| first_in(&range, leaf, rank));
            let first = match resident {
                Some(first) => first,
                None if !view.may_have(range.relation, range.keys()) => None,
                None => Some(source.find(&range, range.start())?),
            };
            if let Some(first) = first {
                merge.add(Stream::open(source, first, &range, merge.drops.len())?);
            }
        }
        Ok(merge)
    }

    fn add(&mut self, stream: Stream<'a>) {
        if stream.key().is_some() {
            self.streams.push(stream);
        }
    }

    /// Whether no layer has anything in the range.
    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// The key that it is at.
    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Goes to the first or next key. Returns whether there is one.
    pub(super) fn next_key(&mut self) -> Result<bool, StorageError> {
        let Self { range, streams, drops, key } = self;
        let streams = streams.as_mut_slice();
        for stream in streams.iter_mut() {
            match (stream.has_key, range.reverse) {
                (true, true) => stream.seek_back(range, key)?,
                (true, false) => stream.pass(range, key)?,
                (false, _) => {}
            }
            if stream.drops > 0 {
                pass_dropped(stream, range, &drops[..stream.drops])?;
            }
        }
        let keys = streams.iter().filter_map(Stream::key);
        let first = keys.reduce(|one, other| {
            if compare_keys(one, other).is_lt() == range.reverse { other } else { one }
        });
        let has_more = first.is_some();
        key.clear();
        key.extend_from_slice_copy(first.unwrap_or_default());
        match streams {
            [only] => only.has_key = has_more,
            _ => streams.iter_mut().for_each(|stream| stream.has_key = stream.key() == Some(key)),
        }
        Ok(has_more)
    }

    /// Shows `look` the key's versions at or below `from`, from new to old, until it answers. Of
    /// equal versions the newest layer's, which was written last, comes first. Once for each key.
    #[inline]
    pub(super) fn find<T>(
        &mut self,
        from: Timestamp,
        mut look: impl FnMut(Version<'_>) -> Option<T>,
    ) -> Result<Option<T>, StorageError> {
        let (range, streams, key) = (&self.range, self.streams.as_mut_slice(), self.key.as_slice());
        let mut has_moved = false;
        loop {
            let mut newest: Option<(usize, Version<'_>)> = None;
            for (index, stream) in streams.iter().enumerate() {
                if stream.has_key && (!has_moved || stream.key() == Some(key)) {
                    let version = stream.version();
                    if newest.is_none_or(|(_, newest)| version.written > newest.written) {
                        newest = Some((index, version));
                    }
                }
            }
            let Some((index, version)) = newest else { return Ok(None) };
            if version.written > from {
                streams[index].seek(range, Position { key, at: from })?;
            } else if let Some(found) = look(version) {
                return Ok(Some(found));
            } else {
                streams[index].step(range)?;
            }
            has_moved = true;
        }
    }

    /// After [`Self::find`]: takes the next keys without merging, as far as they are in one leaf
    /// and in no other layer. See [`Stream::run`].
    #[inline]
    pub(super) fn run(
        &mut self,
        look: impl FnMut(Version<'_>) -> Option<ControlFlow<()>>,
    ) -> ControlFlow<()> {
        let Self { range, streams, key, .. } = self;
        let (mut owner, mut bound) = (None, range.hi);
        for stream in streams.iter_mut() {
            if !stream.has_key {
                bound = bound.into_iter().chain(Stream::key(stream)).min();
            } else if owner.replace(stream).is_some() {
                return ControlFlow::Continue(());
            }
        }
        let Some(owner) =
            owner.filter(|it| !range.reverse && it.drops == 0 && it.key() == Some(key))
        else {
            return ControlFlow::Continue(());
        };
        owner.run(bound, look)?;
        key.clear();
        key.extend_from_slice_copy(owner.key().unwrap_or_default());
        ControlFlow::Continue(())
    }
}

/// Where a stream of a layer begins, unless the layer has nothing in the range.
#[inline]
fn first_in(range: &ScanRange<'_>, leaf: &Arc<Leaf>, rank: usize) -> Option<(Arc<Leaf>, usize)> {
    (!range.is_vacant_in(leaf, rank)).then(|| (Arc::clone(leaf), rank))
}

fn pass_dropped(
    stream: &mut Stream<'_>,
    range: &ScanRange<'_>,
    drops: &[Dropped],
) -> Result<(), StorageError> {
    while let Some(dropped) =
        stream.key().and_then(|key| drops.iter().find(|dropped| dropped.covers(key)))
    {
        match &dropped.hi {
            _ if range.reverse => stream.seek_back(range, &dropped.lo)?,
            Some(hi) => stream.seek(range, Position::of(hi))?,
            None => stream.end(),
        }
    }
    Ok(())
}
