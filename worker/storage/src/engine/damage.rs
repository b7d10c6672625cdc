//! Damage that an open engine meets, and scrubbing: reading all rows in order to meet it early.

use std::ops::Bound;

use super::Engine;
use crate::base::{BaseView, guarded};
use crate::error::StorageError;

/// How far a scrub has come. It holds no pages, so a scrub may take any time.
#[derive(Debug, Default)]
pub struct ScrubPosition {
    shard: usize,
    /// The last version that was read.
    after: Option<Vec<u8>>,
}

impl Engine {
    /// The error of the first page or frame that could not be read since the opening.
    pub fn damage(&self) -> Option<&str> {
        self.shared.bases.damage.get().map(String::as_str)
    }

    /// Reads about so many bytes of the versions in the bases. Returns where to go on, if anywhere.
    pub fn scrub(
        &self,
        mut from: ScrubPosition,
        mut bytes: usize,
    ) -> Result<Option<ScrubPosition>, StorageError> {
        while let Some(shard) = self.shared.shards.get(from.shard) {
            let (base, after) = (shard.layers.load().base.clone(), from.after.take());
            if let Some(base) = base {
                from.after = guarded(|| read_versions(&base, after.as_deref(), &mut bytes))?;
            }
            if from.after.is_some() {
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

/// Returns the key of the version with which the budget was spent.
fn read_versions(
    base: &BaseView,
    after: Option<&[u8]>,
    budget: &mut usize,
) -> Result<Option<Vec<u8>>, StorageError> {
    let bounds = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    for version in base.versions.range::<&[u8]>(bounds).map_err(StorageError::base(&base.path))? {
        let (key, content) = version.map_err(StorageError::base(&base.path))?;
        *budget = budget.saturating_sub(key.value().len() + content.value().len());
        if *budget == 0 {
            return Ok(Some(key.value().to_vec()));
        }
    }
    Ok(None)
}
