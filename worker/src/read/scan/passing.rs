//! Decides whether a scan of a large table fills the column cache, or only passes over its files.
//!
//! Columns that cannot stay in the cache would take the memory in which the operating system keeps
//! the files, where the same rows need a fraction of it. A passing scan also decodes only the rows
//! that its bounds and the keys of its joins allow.
//!
//! A scan that does not pass fills only a part of the cache. Fresh memory can cost more than
//! decoding, so a scan that is never repeated should take little of it.

use batch::scan::keys::JoinKeys;
use batch::scan::{AccessPath, ScanPiece, ScanSpec, TableSize};
use common::ids::RelationId;
use storage::{ColumnTest, Progress, RowColumn, RowLayout, ScanRange};

use crate::core::Core;
use crate::error::Result;

/// A scan passes if its columns would take more than this share of the cache.
const SHARE_MAX: f64 = 2.0;
/// The same for one that may leave out rows. If it is repeated, its columns only have to fit.
const SIEVED_SHARE_MAX: f64 = 0.25;
const REPEATED_SHARE_MAX: f64 = 1.0;
/// One scan adds about this share of the cache, but each of its pieces at least one block.
const KEPT_SHARE_MAX: f64 = 0.125;
/// So many streams are remembered, in order to notice that one is repeated.
const REMEMBERED_MAX: usize = 256;

/// One stream of a scan of a large table.
pub(super) struct Passing {
    pieces: Vec<ScanPiece>,
    /// The scan's streams in this group, which have about one size.
    streams: usize,
    stream: usize,
    join_keys: Vec<JoinKeys>,
    share_max: f64,
    /// How it uses the cache, once that is decided.
    usage: Option<Usage>,
}

#[derive(Clone, Copy)]
enum Usage {
    Passes,
    /// Each piece may add this share of the cache.
    Keeps(f64),
}

impl Passing {
    /// `None` if the scan is not to pass, whatever the cache can hold.
    pub(super) fn new(core: &Core, spec: &ScanSpec, stream: usize) -> Option<Self> {
        if spec.size.is_small() || spec.access != AccessPath::Table {
            return None;
        }
        let owned = core.owned(&core.cache.current(), spec.storage);
        let is_here = |piece: &ScanPiece| owned.iter().any(|it| it.id == piece.partition.id);
        let streams = spec.streams.iter().filter(|it| it.first().is_some_and(is_here)).count();
        let is_sieved = !spec.bounds.is_empty() || !spec.join_keys.is_empty();
        Some(Self {
            pieces: spec.streams.get(stream)?.clone(),
            streams: streams.max(1),
            stream,
            join_keys: spec.join_keys.clone(),
            share_max: if is_sieved { SIEVED_SHARE_MAX } else { SHARE_MAX },
            usage: (spec.size == TableSize::Huge).then_some(Usage::Passes),
        })
    }

    /// Tells the scan of a piece how to use the cache. A passing one gets the tests of the joins
    /// that have their keys by now. The first call may read the disk.
    pub(super) fn direct(
        &mut self,
        core: &Core,
        scanned: (RelationId, &RowLayout),
        progress: &mut Progress,
    ) -> Result<()> {
        let usage = self.usage.map_or_else(|| self.decide(core, scanned), Ok)?;
        self.usage = Some(usage);
        let test = |keys: &JoinKeys| {
            let set = keys.set(self.stream)?;
            Some(ColumnTest::new(keys.column, move |number| set.may_have(number)))
        };
        match usage {
            Usage::Passes => progress.passing(self.join_keys.iter().filter_map(test)),
            Usage::Keeps(share) => progress.keep_at_most(share),
        }
        Ok(())
    }

    fn decide(&self, core: &Core, (relation, layout): (RelationId, &RowLayout)) -> Result<Usage> {
        let mut share = 0.0;
        for ScanPiece { partition, lo, hi, .. } in &self.pieces {
            let range = ScanRange { relation, lo, hi: hi.as_deref(), reverse: false };
            share += core.engine.view(partition.shard).cache_share(range, layout)?;
        }
        share *= self.streams as f64;
        let is_repeated = || note_stream(core, (relation, self.stream, layout.columns.clone()));
        Ok(if share > self.share_max && (share > REPEATED_SHARE_MAX || !is_repeated()) {
            Usage::Passes
        } else if share > KEPT_SHARE_MAX {
            Usage::Keeps(KEPT_SHARE_MAX / (self.streams * self.pieces.len()) as f64)
        } else {
            Usage::Keeps(f64::INFINITY)
        })
    }
}

/// Remembers a stream with its columns. Returns whether it was remembered already.
fn note_stream(core: &Core, stream: (RelationId, usize, Vec<RowColumn>)) -> bool {
    let mut passed = core.activity.passed.lock();
    let is_known = passed.contains(&stream);
    if !is_known {
        passed.push_front(stream);
        passed.truncate(REMEMBERED_MAX);
    }
    is_known
}
