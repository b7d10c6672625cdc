//! Writes the sorted entries of a local index as whole [table files](storage::ingestion).
//!
//! One thread merges the next entries while another encodes the last. Pieces take no locks. A file
//! is attached only while the table has had no writer since its rows were read.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::Timestamp;
use storage::{BuiltFile, FileBuilder, Record, Shape};

use super::local::{Build, CHUNK_BYTES, RunEnd};
use super::scan::duplicate_in;
use super::sorted_run::{Batch, SortedEntry, SortedRun};
use crate::commit::Job;
use crate::error::Result;
use crate::index::entries::table_key;
use crate::locks::Held;
use crate::locks::writers::Watch;
use crate::read::read;

/// The pieces of one frame. Commits wait behind it.
const PIECE_BYTES: usize = 1 << 20;

/// The files of a run while they are written.
struct Encoder {
    build: Build,
    shape: Shape,
    open: FileBuilder,
    full: Vec<BuiltFile>,
    /// The key of the last entry of the last batch.
    last_key: Option<Vec<u8>>,
}

impl Encoder {
    /// Adds entries, unless one is a duplicate. Returns the key of the other row then.
    fn add(&mut self, batch: &Batch) -> Result<Option<Bytes>> {
        let mut last: Option<SortedEntry<'_>> = None;
        for entry in batch.iter() {
            // A row may give one entry several times. The first two of a key share a batch.
            match last.replace(entry) {
                Some(before) if before.key != entry.key => {}
                Some(before) if entry.is_unique && before.value != entry.value => {
                    return Ok(Some(table_key(&Bytes::copy_from_slice(before.value))?));
                }
                None if self.last_key.as_deref() != Some(entry.key) => {}
                Some(_) | None => continue,
            }
            if self.open.is_full() {
                self.end_file();
            }
            self.open.push(entry.key, entry.version, Some(entry.value));
        }
        self.last_key = last.map(|entry| entry.key.to_vec());
        if batch.is_empty() {
            self.end_file();
        }
        Ok(None)
    }

    fn end_file(&mut self) {
        let next = self.build.file_builder(&self.shape);
        self.full.extend(std::mem::replace(&mut self.open, next).finish());
    }
}

impl Build {
    fn file_builder(&self, shape: &Shape) -> FileBuilder {
        self.scanner.core.engine.file_builder(self.maker.storage, shape.clone())
    }

    /// Writes a run whose rows were read after the watch began.
    pub(super) async fn attach_run(
        &self,
        run: SortedRun,
        shape: Shape,
        watch: &Watch,
    ) -> Result<RunEnd> {
        let merge =
            |mut run: SortedRun| read(false, move || Ok((run.take(usize::MAX, CHUNK_BYTES)?, run)));
        let (open, build) = (self.file_builder(&shape), self.clone());
        let mut encoder = Encoder { build, shape, open, full: Vec::new(), last_key: None };
        let (mut batch, mut run) = merge(run).await?;
        while !self.reads_again(watch) {
            let is_last = batch.is_empty();
            let encode = read(false, move || Ok((encoder.add(&batch)?, encoder)));
            let (encoded, merged) = tokio::try_join!(encode, merge(run))?;
            (encoder, (batch, run)) = (encoded.1, merged);
            if let Some(existing) = encoded.0 {
                return Ok(RunEnd::Duplicate(duplicate_in(Some(self.maker.oid), existing)));
            }
            for file in std::mem::take(&mut encoder.full) {
                if !self.attach(file, watch).await? {
                    return Ok(RunEnd::GivenUp);
                }
            }
            if is_last {
                return Ok(RunEnd::Written);
            }
        }
        Ok(RunEnd::GivenUp)
    }

    /// Sends a file. Returns false if it cannot be attached: after a writer, or if a unique index
    /// has other entries among its keys.
    async fn attach(&self, mut file: BuiltFile, watch: &Watch) -> Result<bool> {
        let (core, shard) = (&self.scanner.core, self.scanner.sources[0].shard);
        let turn = core.file_senders.turn((shard, self.maker.storage)).await;
        let in_turn = |job: Job| {
            let turn = Arc::clone(&turn);
            job.then(Box::new(move |_| drop(turn)))
        };
        while file.unsent_bytes() > 0 {
            let job = in_turn(Job::plain(file.take_pieces(shard, PIECE_BYTES)));
            // The checkpoint after the attachment holds up all writes while it syncs the log.
            core.pipeline
                .submit(if file.unsent_bytes() > 0 { job.buffered() } else { job })
                .await?;
        }
        let held = Held::for_statement(&core.locks, 0);
        let (writing, is_alone) =
            core.writers.enter_to_index(&core.cache, self.scanner.table, held.owner(), Some(watch));
        core.refuse_removed(self.scanner.table, Timestamp::MAX)?;
        let attachment = file.attachment;
        if (self.has_writers && !is_alone)
            || (self.is_unique && self.has_entries(shard, &attachment.lo, &attachment.hi)?)
            || !core.engine.has_arrived(shard, &attachment)
        {
            return Ok(false);
        }
        let job = Job::plain(vec![(shard, Record::Attach(attachment))]).holding(held, writing);
        core.pipeline.submit(in_turn(job.buffered())).await?;
        Ok(true)
    }
}
