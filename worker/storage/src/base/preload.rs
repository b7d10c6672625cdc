//! The leaves of a relation are loaded in the background once readers keep missing them, as after a
//! start or a bulk load. Leaves that are read in order cost a fraction of those read on a miss.
//!
//! Each miss pays for [`LEAVES_PER_MISS`] leaves, so the work is bounded by the readers' own. It
//! stops when half of the memory for leaves is used, and so never causes an eviction.

use std::collections::BTreeMap;

use common::ids::RelationId;
use parking_lot::Mutex;

use crate::tree::Fence;

/// So many misses in a relation start one step.
const MISSES_PER_STEP: usize = 32;
const LEAVES_PER_MISS: usize = 32;
/// Beyond so many relations of a base, the counts begin again.
const RELATIONS_MAX: usize = 1_024;

/// The misses of one base that have not been used for a step.
#[derive(Debug, Default)]
pub(super) struct Misses(Mutex<BTreeMap<RelationId, Progress>>);

#[derive(Debug, Default)]
struct Progress {
    misses: usize,
    /// Where the next step begins, if not at the relation's start.
    next: Option<Fence>,
}

impl Misses {
    /// Counts one. Returns whether a step has become due.
    pub(super) fn count(&self, relation: RelationId) -> bool {
        let mut relations = self.0.lock();
        if relations.len() > RELATIONS_MAX {
            relations.clear();
        }
        let progress = relations.entry(relation).or_default();
        progress.misses += 1;
        progress.misses == MISSES_PER_STEP
    }

    /// Does one step, if one is due, and returns whether it did. `load` makes the leaf at a fence
    /// resident, and returns its end unless the work ends there.
    pub(super) fn step(&self, load: impl Fn(RelationId, &Fence) -> Option<Fence>) -> bool {
        let Some((relation, from)) = self.take_step() else { return false };
        let next =
            (0..MISSES_PER_STEP * LEAVES_PER_MISS).try_fold(from, |at, _| load(relation, &at));
        match next {
            Some(_) => self.0.lock().entry(relation).or_default().next = next,
            None => _ = self.0.lock().remove(&relation),
        }
        true
    }

    fn take_step(&self) -> Option<(RelationId, Fence)> {
        let mut relations = self.0.lock();
        let (relation, progress) = relations.iter_mut().max_by_key(|(_, it)| it.misses)?;
        progress.misses = progress.misses.checked_sub(MISSES_PER_STEP)?;
        Some((*relation, progress.next.take().unwrap_or_else(Fence::start)))
    }
}
