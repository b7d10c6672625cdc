//! Chooses the blocks of neighbouring rows that TABLESAMPLE SYSTEM reads.
//!
//! Splitting the rows of a partition in the middle between their first and last key, again and
//! again, gives a binary tree. It depends only on the visible keys, and a step down costs one seek.
//! The upper levels are visited in full, down to the *strata*, each of which is to give about one
//! block. Within a stratum the seed chooses: a span that is to give a share `s` of its rows passes
//! `min(2s, 1)` to one half and the rest of `2s` to the other.
//!
//! So every row has exactly the stated probability, however the keys are distributed. Uneven halves
//! only make the size of the sample vary more.

use std::ops::ControlFlow;

use bytes::Bytes;
use common::ids::{OwnWrites, RelationId, Timestamp, TransactionId};
use storage::{ScanEnd, ScanRange, StorageError, View};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::read::{after, middle};

/// A block has about two to this power rows at most.
const BLOCK_HEIGHT: u32 = 8;
/// A span of about two to this power rows is taken or left whole, if most of it is wanted.
const UNDIVIDED_HEIGHT: u32 = 4;
/// A table's height is measured in two to this power places, or in each of its partitions.
const FIRST_LEVELS: u32 = 1;
/// No height is measured beyond this.
const HEIGHT_MAX: u32 = 40;

/// The blocks of one partition, in the order of their keys.
pub(super) struct Blocks {
    seed: u64,
    /// The spans still to visit, the next one last; at most one for each level of the tree.
    pending: Vec<Span>,
}

/// The keys that a scan sees.
pub(super) struct Keys<'a> {
    pub(super) view: &'a View,
    pub(super) relation: RelationId,
    pub(super) at: Timestamp,
    pub(super) own: Option<OwnWrites>,
}

/// Why the next block is not known. The call may be repeated.
pub(super) enum Stalled {
    Undecided(TransactionId),
    Failed(StorageError),
}

#[derive(Clone)]
struct Span {
    lo: Bytes,
    hi: Option<Bytes>,
    /// Its first and last key, where they are known.
    first: Option<Bytes>,
    last: Option<Bytes>,
    share: f64,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    /// So many levels above those whose heights are measured.
    Top(u32),
    /// About so many levels above single rows.
    Height(u32),
}

impl Blocks {
    /// Of the range `lo..hi`, which is one of a table's `partitions`.
    pub(super) fn new(
        (lo, hi): (Bytes, Option<Bytes>),
        partitions: usize,
        share: f64,
        seed: u64,
    ) -> Self {
        let stage = Stage::Top(FIRST_LEVELS.saturating_sub(partitions.max(1).ilog2()));
        Self { seed, pending: vec![Span { lo, hi, first: None, last: None, share, stage }] }
    }

    /// The bounds of the next block.
    pub(super) fn next(
        &mut self,
        keys: &Keys<'_>,
    ) -> Result<Option<(Bytes, Option<Bytes>)>, Stalled> {
        while let Some(span) = self.pending.last() {
            if span.share >= 1.0 {
                return Ok(self.pending.pop().map(|span| (span.lo, span.hi)));
            }
            let parts = if span.share > 0.0 { self.parts(span, keys)? } else { Vec::new() };
            self.pending.pop();
            self.pending.extend(parts.into_iter().rev());
        }
        Ok(None)
    }

    fn parts(&self, span: &Span, keys: &Keys<'_>) -> Result<Vec<Span>, Stalled> {
        let Some((first, last)) = span.edges(keys)? else { return Ok(Vec::new()) };
        let random = random(&first, &last, self.seed);
        let is_small = matches!(span.stage, Stage::Height(..=UNDIVIDED_HEIGHT));
        if first >= last || is_small && span.share > 0.5 {
            return Ok(vec![Span { share: f64::from(random < span.share), ..span.clone() }]);
        }
        let mut halves = span.halves(first, last);
        let height = match span.stage {
            Stage::Top(0) => height(halves.clone(), keys)?,
            Stage::Top(levels) => {
                return Ok(halves
                    .map(|half| Span { stage: Stage::Top(levels - 1), ..half })
                    .into());
            }
            Stage::Height(height) => height,
        };
        if f64::from(height) + span.share.log2() <= f64::from(BLOCK_HEIGHT) {
            let chosen = usize::from(random < 0.5);
            halves[chosen].share = (2.0 * span.share).min(1.0);
            halves[1 - chosen].share = (2.0 * span.share - 1.0).max(0.0);
        }
        let stage = Stage::Height(height.saturating_sub(1));
        Ok(halves.map(|half| Span { stage, ..half }).into())
    }
}

impl Span {
    /// Its first and last key, if it has rows.
    fn edges(&self, keys: &Keys<'_>) -> Result<Option<(Bytes, Bytes)>, Stalled> {
        let edge = |known: &Option<Bytes>, reverse| {
            if known.is_some() {
                return Ok(known.clone());
            }
            let range = ScanRange {
                relation: keys.relation,
                lo: &self.lo,
                hi: self.hi.as_deref(),
                reverse,
            };
            let mut found = None;
            let end = keys.view.scan(range, keys.at, keys.own, &mut |key, _, _| {
                found = Some(Bytes::copy_from_slice(key));
                ControlFlow::Break(())
            });
            match end {
                Ok(ScanEnd::Done | ScanEnd::Stopped) => Ok(found),
                Ok(ScanEnd::Undecided(transaction)) => Err(Stalled::Undecided(transaction)),
                Err(error) => Err(Stalled::Failed(error)),
            }
        };
        Ok(edge(&self.first, false)?.zip(edge(&self.last, true)?))
    }

    fn halves(&self, first: Bytes, last: Bytes) -> [Self; 2] {
        let (middle, share, stage) = (middle(&first, &last), self.share, self.stage);
        let (lo, hi) = (first.clone(), Some(after(&last)));
        [
            Self { lo, hi: Some(middle.clone()), first: Some(first), last: None, share, stage },
            Self { lo: middle, hi, first: None, last: Some(last), share, stage },
        ]
    }
}

/// The length of one path down to single rows, which avoids lone outliers.
fn height(mut halves: [Span; 2], keys: &Keys<'_>) -> Result<u32, Stalled> {
    'levels: for height in 1..HEIGHT_MAX {
        halves.rotate_left(height as usize % 2);
        for half in halves {
            if let Some((first, last)) = half.edges(keys)?.filter(|(first, last)| first < last) {
                halves = half.halves(first, last);
                continue 'levels;
            }
        }
        return Ok(height);
    }
    Ok(HEIGHT_MAX)
}

/// A span's number from 0 to below 1.
fn random(first: &[u8], last: &[u8], seed: u64) -> f64 {
    (xxh3_64_with_seed(last, xxh3_64_with_seed(first, seed)) >> 11) as f64 / (1_u64 << 53) as f64
}
