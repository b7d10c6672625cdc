//! Damage that an open engine meets, and scrubbing: reading all rows in order to meet it early.

use std::collections::BTreeMap;

use common::ids::RelationId;
use table_files::{FileId, KeySpan};

use super::Engine;
use crate::base::BaseView;
use crate::error::StorageError;

/// How far a scrub has come. It holds no file, so a scrub may take any time. It goes through the
/// files of a relation by their ids, and may leave out those that are written meanwhile.
#[derive(Debug, Default)]
pub struct ScrubPosition {
    shard: usize,
    /// The file with which it goes on, and the group of blocks in that.
    next: Option<(RelationId, FileId, usize)>,
}

impl Engine {
    /// The error of the first page or frame that could not be read since the opening.
    pub fn damage(&self) -> Option<&str> {
        self.shared.bases.damage.get().map(String::as_str)
    }

    /// Reads about so many bytes of the table files. Returns where to go on, if anywhere.
    pub fn scrub(
        &self,
        mut from: ScrubPosition,
        bytes: usize,
    ) -> Result<Option<ScrubPosition>, StorageError> {
        let mut budget = bytes as u64;
        while let Some(shard) = self.shared.shards.get(from.shard) {
            let base = shard.layers.load().base.clone();
            if let Some(base) = base {
                from.next = verify_files(&base, from.next, &mut budget)?;
            }
            if from.next.is_some() {
                return Ok(Some(from));
            }
            from.shard += 1;
        }
        Ok(None)
    }

    pub(super) fn note_damage(&self, error: &StorageError) {
        if matches!(error, StorageError::Corrupt { .. }) {
            self.shared.bases.damage.get_or_init(|| error.to_string());
        }
    }
}

/// Returns where to go on once the budget is spent.
fn verify_files(
    base: &BaseView,
    from: Option<(RelationId, FileId, usize)>,
    budget: &mut u64,
) -> Result<Option<(RelationId, FileId, usize)>, StorageError> {
    let (first_relation, first_file, group) = from.unwrap_or((RelationId(0), FileId(0), 0));
    for (relation, runs) in base.relations.range(first_relation..) {
        let files = runs.slices(KeySpan::ALL).map(|slice| (slice.file.id().0, &slice.file));
        let first = if *relation == first_relation { first_file.0 } else { 0 };
        for (id, file) in files.filter(|(id, _)| *id >= first).collect::<BTreeMap<_, _>>() {
            let group = if id == first_file.0 { group } else { 0 };
            if let Some(group) = file.verify_from(group, budget).map_err(base.error())? {
                return Ok(Some((*relation, file.id(), group)));
            }
        }
    }
    Ok(None)
}
