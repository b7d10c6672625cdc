//! Damage that an open engine meets, and scrubbing: reading all rows in order to meet it early.

use std::collections::BTreeMap;

use common::error::SqlError;
use common::ids::RelationId;
use common::sqlstate::SqlState;
use table_files::{FileId, KeySpan};

use super::Engine;
use crate::base::BaseView;
use crate::directory;
use crate::error::StorageError;

/// The file with the position of a scrub that is under way.
const SCRUB: &str = "SCRUB";
const SCRUB_MAGIC: [u8; 4] = *b"PSC\x01";

/// A damaged file counts as so large at least, so that a step logs few of them.
const DAMAGE_BYTES_MIN: u64 = 1 << 20;

/// How far a scrub has come. It holds no file, so a scrub may take any time. It goes through the
/// files of a relation by their ids, and may leave out those that are written meanwhile.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubPosition {
    shard: usize,
    /// The file with which it goes on, and the group of blocks in that.
    next: Option<(RelationId, FileId, usize)>,
}

impl ScrubPosition {
    fn encode(self) -> Vec<u8> {
        let (relation, file, group) = self.next.unwrap_or((RelationId(0), FileId(0), 0));
        let numbers = [self.shard as u64, relation.0.into(), group as u64];
        directory::encode_record(SCRUB_MAGIC, &numbers, &file.0.to_le_bytes())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let ([shard, relation, group], file) = directory::decode_record(SCRUB_MAGIC, bytes)?;
        let file = FileId(u128::from_le_bytes(file.try_into().ok()?));
        let next = Some((RelationId(relation.try_into().ok()?), file, group.try_into().ok()?));
        Some(Self { shard: shard.try_into().ok()?, next })
    }
}

impl Engine {
    /// The error of the first page or frame that could not be read since the opening.
    pub fn damage(&self) -> Option<&str> {
        self.shared.bases.damage.get().map(String::as_str)
    }

    /// Reads about so many bytes of the table files. Returns where to go on, if anywhere. A file
    /// that cannot be read is logged and [remembered](Self::damage), and the next one follows. A
    /// step fails only for lack of descriptors, and can then be repeated.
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

    /// Where the last scrub was interrupted; otherwise, or if that is unreadable, the beginning.
    pub fn saved_scrub(&self) -> ScrubPosition {
        let bytes = self.shared.disk.read(&self.shared.directory.join(SCRUB));
        bytes.ok().and_then(|bytes| ScrubPosition::decode(&bytes)).unwrap_or_default()
    }

    /// Stores the position of a scrub, or that it has ended. A failure only repeats some work.
    pub fn save_scrub(&self, position: Option<ScrubPosition>) {
        let (disk, folder) = (&*self.shared.disk, &self.shared.directory);
        let Some(position) = position else { return directory::discard(disk, &folder.join(SCRUB)) };
        if let Err(error) = directory::write_file(disk, folder, SCRUB, &position.encode()) {
            tracing::debug!(%error, "the position of a scrub was not saved");
        }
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
            if *budget == 0 {
                return Ok(Some((*relation, file.id(), group)));
            }
            match file.verify_from(group, budget).map_err(base.error()) {
                Ok(Some(group)) => return Ok(Some((*relation, file.id(), group))),
                Ok(None) => {}
                Err(error) if error.sqlstate() == SqlState::INSUFFICIENT_RESOURCES => {
                    return Err(error);
                }
                Err(error) => {
                    tracing::error!(%error, %relation, "a scrub could not read a table file");
                    base.tables.files.damage.get_or_init(|| error.to_string());
                    *budget = budget.saturating_sub(file.bytes().max(DAMAGE_BYTES_MIN));
                }
            }
        }
    }
    Ok(None)
}
