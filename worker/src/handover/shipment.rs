//! Consecutive keys of a large span on their way to the target as table files: one for each
//! partition that gets some of them. [`storage::ingestion`] says how those travel.
//!
//! The files are first filled by the scan, and then sent one after the other. Meanwhile the log may
//! delete a key that they have, and the target must not remove that deletion before it gets what
//! the deletion hides. The horizon protects those that are newer than the beginning of the copy.
//! Older ones, which the feed of an asynchronous index writes late, wait for the last file.

use std::cmp::Reverse;
use std::collections::VecDeque;

use bytes::Bytes;
use common::ids::ShardId;
use storage::{BuiltFile, Engine, FileBuilder, History, Record, Shape};

use super::batch::{Batch, Span, size_of_version};
use crate::error::Result;

/// See the module.
#[derive(Debug)]
pub(super) struct Shipment {
    /// The position of its span.
    pub(super) span: usize,
    /// Its first key or an earlier one, and its last.
    first: Bytes,
    last: Option<Bytes>,
    /// One for each target of the span, until they are closed.
    builders: Vec<FileBuilder>,
    unsent: VecDeque<(ShardId, BuiltFile)>,
    /// The later deletions of its keys.
    pub(super) deferred: Batch,
    key_buffer: Vec<u8>,
}

impl Shipment {
    pub(super) fn new(
        engine: &Engine,
        (at, span): (usize, &Span),
        first: Bytes,
        shape: &Shape,
    ) -> Self {
        let builder = |_| engine.file_builder(span.relation, shape.clone());
        let (last, unsent, deferred, key_buffer) = Default::default();
        let builders = span.targets.iter().map(builder).collect();
        Self { span: at, first, last, builders, unsent, deferred, key_buffer }
    }

    /// Whether its files may have a key of a span.
    pub(super) fn covers(&self, span: usize, key: &[u8]) -> bool {
        span == self.span && *self.first <= *key && self.last.as_deref() >= Some(key)
    }

    /// Adds the versions of the next key. Returns their size.
    pub(super) fn add(&mut self, span: &Span, history: History) -> Result<usize> {
        let History { key, mut committed, .. } = history;
        // A write intent counts at its commit, which may follow a version that was written later.
        committed.sort_by_key(|(at, _)| Reverse(*at));
        committed.dedup_by_key(|(at, _)| *at);
        let mut bytes = 0;
        for (at, value) in &committed {
            bytes += size_of_version(&key, value.as_deref());
            span.route((&key, value.as_deref()), &mut self.key_buffer, |target, key| {
                self.builders[target].push(key, *at, value.as_deref());
            })?;
        }
        self.last = Some(key);
        Ok(bytes)
    }

    /// Whether it takes further keys.
    pub(super) fn is_open(&self) -> bool {
        !self.builders.is_empty()
    }

    /// Whether one of its files has the usual size.
    pub(super) fn is_full(&self) -> bool {
        self.builders.iter().any(FileBuilder::is_full)
    }

    /// Ends the files.
    pub(super) fn close(&mut self, span: &Span) {
        for (builder, target) in self.builders.drain(..).zip(&span.targets) {
            self.unsent.extend(builder.finish().map(|file| (target.partition.shard, file)));
        }
    }

    /// Adds so many bytes of pieces to a batch, or else an attachment, which the target checks
    /// against the pieces of earlier batches. Returns the size of the pieces.
    pub(super) fn send(&mut self, batch: &mut Batch, bytes_max: usize) -> usize {
        let Some((shard, mut file)) = self.unsent.pop_front() else { return 0 };
        let bytes = bytes_max.min(usize::try_from(file.unsent_bytes()).unwrap_or(usize::MAX));
        if file.unsent_bytes() == 0 {
            batch.add_records(vec![(shard, Record::Attach(file.attachment))]);
        } else {
            batch.add_records(file.take_pieces(shard, bytes));
            self.unsent.push_front((shard, file));
        }
        bytes
    }

    /// Whether only its deferred deletions are left.
    pub(super) fn is_sent(&self) -> bool {
        !self.is_open() && self.unsent.is_empty()
    }
}
