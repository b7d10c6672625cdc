//! Writes a file in memory, from versions that come in their order.

use std::cmp::Ordering;

use common::ids::Timestamp;

use super::FileSummary;
use super::filter::FilterBuilder;
use super::index::{IndexBuilder, Root};
use super::page::{Section, Sections};
use crate::block::{BLOCK_VERSIONS_MAX, BlockBuilder};
use crate::chunk::{Bounds, NO_NUMBERS};
use crate::file_id::FileId;
use crate::shape::Shape;
use crate::version::Version;

/// A read by key pays for its whole block, and a scan for each block. Twice this size costs a read
/// a quarter more. Half of it saves a twentieth, and takes more space.
const TABLE_BLOCK_BYTES: usize = 8 << 10;
const INDEX_BLOCK_BYTES: usize = 4 << 10;
const GROUP_BYTES: usize = 256 << 10;
/// Each chunk has a header, so the blocks of a wide table have at least so many bytes for a column.
const COLUMN_BYTES_MIN: usize = 64;
/// A block takes at most so many times its size before encoding, which bounds a reader's work.
const COMPRESSION_MAX: usize = 16;
/// The index of a group and its filter stay small also if its blocks compress to nothing.
const GROUP_BLOCKS_MAX: usize = 64;

/// How the files of a relation are written.
#[derive(Clone, Debug)]
pub struct FileOptions {
    pub shape: Shape,
    /// The stored sizes at which a block, a group of blocks and a file end.
    pub block_bytes: usize,
    pub group_bytes: usize,
    pub file_bytes: usize,
}

impl FileOptions {
    /// The usual sizes, as far as a file of so many bytes then has several groups and blocks.
    pub fn new(shape: Shape, file_bytes: usize) -> Self {
        let block_bytes = match shape.is_index {
            true => INDEX_BLOCK_BYTES,
            false => TABLE_BLOCK_BYTES.max(shape.widths.len() * COLUMN_BYTES_MIN),
        };
        let group_bytes = GROUP_BYTES.min(file_bytes / 2);
        Self {
            shape,
            block_bytes: block_bytes.min(group_bytes / 2).max(1),
            group_bytes,
            file_bytes,
        }
    }
}

/// See the module.
pub struct FileWriter {
    options: FileOptions,
    pub(crate) sections: Sections,
    block: BlockBuilder,
    /// How many bytes of keys and values fill a block, judging by the last one.
    block_input_bytes: usize,
    blocks: IndexBuilder,
    filter: FilterBuilder,
    /// The size of the file when the present group began, and the bounds of its columns.
    group_start: usize,
    group_bounds: Vec<Bounds>,
    groups: IndexBuilder,
    bounds: Vec<Vec<Bounds>>,
    summary: FileSummary,
    last_written: Timestamp,
}

impl FileWriter {
    pub fn new(id: FileId, options: &FileOptions) -> Self {
        Self {
            options: options.clone(),
            sections: Sections::new(id),
            block: BlockBuilder::new(&options.shape.widths),
            block_input_bytes: options.block_bytes,
            blocks: IndexBuilder::new(),
            filter: FilterBuilder::default(),
            group_start: 0,
            group_bounds: vec![NO_NUMBERS; options.shape.widths.len()],
            groups: IndexBuilder::new(),
            bounds: Vec::new(),
            summary: FileSummary {
                oldest: Timestamp::MAX,
                columns: options.shape.widths.len(),
                ..FileSummary::default()
            },
            last_written: Timestamp::MAX,
        }
    }

    /// Whether the file has the size at which it ends.
    pub fn is_full(&self) -> bool {
        self.sections.total() >= self.options.file_bytes.max(1)
    }

    /// What the file has so far.
    pub fn summary(&self) -> &FileSummary {
        &self.summary
    }

    /// Whether this key belongs into the next file. The versions of one key stay in one.
    pub fn is_full_before(&self, key: &[u8]) -> bool {
        self.is_full() && key != self.summary.last_key
    }

    /// Adds a version, which must come after all others.
    pub fn push(&mut self, version: &Version<'_>) {
        let is_first = self.summary.versions == 0;
        let order = (!is_first).then(|| version.key.cmp(&self.summary.last_key));
        let is_repeated = order.is_some_and(Ordering::is_eq);
        let is_older = is_repeated && version.stamp.written < self.last_written;
        let follows = is_older || order.is_none_or(Ordering::is_gt);
        assert!(follows, "versions are written in their order");
        // A large value gets a block of its own, which reads of other keys leave out.
        let bytes = version.key.len() + version.value.map_or(0, <[u8]>::len);
        if self.block.count() == BLOCK_VERSIONS_MAX
            || (self.block.count() > 0 && self.block.bytes() + bytes > self.block_input_bytes)
        {
            self.end_block();
            if self.is_group_full() {
                self.end_group();
            }
        }
        self.block.push(version, is_repeated);
        self.filter.push(self.options.shape.key.prefixes(version.key));

        let summary = &mut self.summary;
        if is_first {
            summary.first_key = version.key.to_vec();
        }
        summary.superseded += u64::from(is_repeated);
        version.key.clone_into(&mut summary.last_key);
        summary.versions += 1;
        summary.row_bytes += bytes as u64;
        summary.deletions += u64::from(version.value.is_none());
        summary.oldest = summary.oldest.min(version.stamp.written);
        summary.newest = summary.newest.max(version.stamp.written);
        version.stamp.tag.inspect(|tag| *summary.tags.entry(*tag).or_default() += 1);
        self.last_written = version.stamp.written;
    }

    /// The file in pieces that are to be stored one after the other; `None` without any version.
    pub fn finish(mut self) -> Option<Vec<Vec<u8>>> {
        if self.summary.versions == 0 {
            return None;
        }
        self.end_block();
        self.end_group();
        let mut root = self.groups.finish();
        Root::encode(&self.options.shape, &self.bounds, &self.block.columns, &mut root);
        self.sections.push(Section::Root, root);
        self.sections.push(Section::Summary, self.summary.encode());
        Some(self.sections.finish())
    }

    fn is_group_full(&self) -> bool {
        self.sections.total() - self.group_start >= self.options.group_bytes
            || self.blocks.count() >= GROUP_BLOCKS_MAX
    }

    fn end_block(&mut self) {
        let input = self.block.bytes();
        let block = self.block.finish(&mut self.group_bounds);
        let encoded = block.narrow.len() + block.wide.len();
        let target = self.options.block_bytes;
        self.block_input_bytes =
            (input.saturating_mul(target) / encoded).clamp(target, target * COMPRESSION_MAX);
        self.sections.push(Section::Narrow, block.narrow);
        if !block.wide.is_empty() {
            self.sections.push(Section::Wide, block.wide);
        }
        let ends = [Section::Narrow, Section::Wide].map(|section| self.sections.end(section));
        self.blocks.push(&self.summary.last_key, self.last_written, ends);
    }

    fn end_group(&mut self) {
        self.sections.push(Section::Index, self.blocks.finish());
        self.sections.push(Section::Filter, self.filter.finish());
        let ends = [Section::Index, Section::Filter].map(|section| self.sections.end(section));
        self.groups.push(&self.summary.last_key, self.last_written, ends);
        let fresh = vec![NO_NUMBERS; self.options.shape.widths.len()];
        self.bounds.push(std::mem::replace(&mut self.group_bounds, fresh));
        self.group_start = self.sections.total();
    }
}
