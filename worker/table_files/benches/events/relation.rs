//! A relation whose files are in a folder, and which merges them after each flush.

use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::Timestamp;
use table_files::{
    Fate, File, FileId, FileOptions, FileWriter, MergePolicy, PageCache, Retention, Runs, Source,
    Stamp, Version, Width,
};

use crate::workload::Entry;

const RETENTION: Retention<'_> =
    Retention { oldest: Timestamp::MAX, fate: &|_, _| Fate::Undecided };

/// A file without a name, which goes when it is closed.
#[derive(Debug)]
struct OnDisk(std::fs::File);

impl Source for OnDisk {
    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.0.read_exact_at(&mut bytes, range.start).map(|()| bytes.into())
    }
}

pub(crate) struct Relation<'a> {
    pub(crate) runs: Runs,
    /// The bytes of all its files so far.
    pub(crate) written: u64,
    options: FileOptions,
    folder: &'a Path,
    cache: Arc<PageCache>,
}

impl<'a> Relation<'a> {
    pub(crate) fn new(options: FileOptions, folder: &'a Path, cache: &Arc<PageCache>) -> Self {
        Self { runs: Runs::default(), written: 0, options, folder, cache: Arc::clone(cache) }
    }

    /// Writes sorted entries as one commit, and then does all merges that are due.
    pub(crate) fn flush(&mut self, entries: &[Entry], at: Timestamp) {
        let (id, mut writer) = self.writer();
        let stamp = Stamp { written: at, tag: None };
        for (key, value) in entries {
            writer.push(&Version { key, stamp, value: Some(value) });
        }
        let file = self.store(id, writer);
        self.runs = self.runs.with_flush(file.into_iter().collect());
        while let Some(merge) = self.runs.next_merge(&MergePolicy::default()) {
            let mut rewrite = merge.rewrite();
            let mut files = Vec::new();
            while let (id, mut writer) = self.writer()
                && rewrite.fill(&mut writer, RETENTION).unwrap()
            {
                files.extend(self.store(id, writer));
            }
            self.runs = self.runs.with_merge(rewrite, files).unwrap();
        }
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &Arc<File>> {
        self.runs.runs().flatten().map(|slice| &slice.file)
    }

    pub(crate) fn widths(&self) -> &[Width] {
        &self.options.shape.widths
    }

    fn writer(&self) -> (FileId, FileWriter) {
        let id = FileId(rand::random());
        (id, FileWriter::new(id, &self.options))
    }

    fn store(&mut self, id: FileId, writer: FileWriter) -> Option<Arc<File>> {
        let pieces = writer.finish()?;
        let mut file = tempfile::tempfile_in(self.folder).unwrap();
        pieces.iter().for_each(|piece| file.write_all(piece).unwrap());
        file.sync_data().unwrap();
        let len = pieces.iter().map(|piece| piece.len() as u64).sum();
        self.written += len;
        Some(File::open(id, len, OnDisk(file), &self.cache).unwrap())
    }
}
