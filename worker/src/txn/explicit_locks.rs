//! The locks that a transaction has asked for by name: FOR KEY SHARE, FOR SHARE, FOR UPDATE, LOCK
//! TABLE.
//!
//! A prepared transaction may still commit after a restart, so it needs all its locks back. Those
//! of the rows that it wrote follow from the log. The others are saved as metadata in the frame of
//! the prepare, and removed in the frame of the decision.
//!
//! Keys are kept up to [`KEY_BYTES_MAX`]. Beyond that the table stands for its rows: a recovered
//! transaction then holds it in SHARE mode, which keeps all writers out until the decision.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, ShardId, TransactionId};
use common::msgpack;
use rpc::locks::LockMode;
use serde::{Deserialize, Serialize};
use storage::{Engine, Record};

use crate::error::{Result, WorkerError};
use crate::locks::announcement::AnnouncedTable;
use crate::locks::{Held, LockKey, LockTable};
use crate::txn::plan::Plan;

/// Memory for the keys of one transaction.
const KEY_BYTES_MAX: usize = 1 << 20;
/// Whose metadata they are.
const LOCKS_SHARD: ShardId = ShardId(0);

#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Lock {
    Rows { relation: RelationId, mode: LockMode, keys: Vec<Bytes> },
    Table { relation: RelationId, mode: LockMode, stops_readers: bool },
}

/// Those of one transaction.
#[derive(Debug, Default)]
pub(crate) struct ExplicitLocks {
    /// With the stages in which they were taken.
    locks: Vec<(u32, Lock)>,
    /// Whether the log may have them.
    is_saved: bool,
    key_bytes: usize,
}

impl ExplicitLocks {
    pub(crate) fn add_rows(
        &mut self,
        stage: u32,
        relation: RelationId,
        mode: LockMode,
        keys: &[Bytes],
    ) {
        let bytes = size_of_keys(keys);
        if self.key_bytes + bytes > KEY_BYTES_MAX {
            self.add_table(stage, relation, LockMode::Share, false);
        } else if bytes > 0 {
            self.key_bytes += bytes;
            // Copies: a key may be a slice of a large message.
            self.locks.push((
                stage,
                Lock::Rows {
                    relation,
                    mode,
                    keys: keys.iter().map(|key| Bytes::copy_from_slice(key)).collect(),
                },
            ));
        }
    }

    pub(crate) fn add_table(
        &mut self,
        stage: u32,
        relation: RelationId,
        mode: LockMode,
        stops_readers: bool,
    ) {
        let lock = Lock::Table { relation, mode, stops_readers };
        if !self.locks.iter().rev().any(|(_, known)| *known == lock) {
            self.locks.push((stage, lock));
        }
    }

    /// Forgets the lock of a single row that the same stage writes next, as an UPDATE by key does:
    /// the write brings it back.
    pub(crate) fn note_write(&mut self, stage: u32, plan: &Plan) {
        if let Some((taken, Lock::Rows { relation, keys, .. })) = self.locks.last()
            && let [key] = keys.as_slice()
            && *taken == stage
            && plan.writes(*relation, key)
        {
            self.key_bytes -= size_of_keys(keys);
            self.locks.pop();
        }
    }

    /// Forgets those of later stages than this.
    pub(crate) fn go_back(&mut self, stage: u32) {
        while let Some((_, lock)) = self.locks.pop_if(|(taken, _)| *taken > stage) {
            if let Lock::Rows { keys, .. } = lock {
                self.key_bytes -= size_of_keys(&keys);
            }
        }
    }

    /// The record that goes with the prepare, if there are any.
    pub(crate) fn save(&mut self, id: TransactionId) -> Result<Option<(ShardId, Record)>> {
        if self.locks.is_empty() {
            return Ok(None);
        }
        let locks: Vec<&Lock> = self.locks.iter().map(|(_, lock)| lock).collect();
        let value = rmp_serde::to_vec_named(&locks)
            .map_err(|error| WorkerError::Background(error.to_string()))?;
        self.is_saved = true;
        Ok(Some((LOCKS_SHARD, Record::Metadata { key: saved_key(id), value: Some(value.into()) })))
    }

    /// The record that goes with the decision, if they were saved.
    pub(crate) fn removal(&self, id: TransactionId) -> Option<(ShardId, Record)> {
        self.is_saved.then(|| (LOCKS_SHARD, Record::Metadata { key: saved_key(id), value: None }))
    }

    /// What was saved with a prepare.
    pub(crate) fn load(engine: &Engine, id: TransactionId) -> Result<Self> {
        let Some(saved) = engine.metadata(LOCKS_SHARD, &saved_key(id)) else {
            return Ok(Self::default());
        };
        let locks: Vec<Lock> = msgpack::decode(&saved).map_err(|error| {
            WorkerError::Background(format!(
                "the locks of prepared transaction {id} cannot be read: {error}"
            ))
        })?;
        Ok(Self {
            locks: locks.into_iter().map(|lock| (0, lock)).collect(),
            is_saved: true,
            key_bytes: 0,
        })
    }

    /// The locked rows.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (RelationId, Bytes)> {
        self.locks.iter().flat_map(|(_, lock)| {
            let (relation, keys) = match lock {
                Lock::Rows { relation, keys, .. } => (relation, keys.as_slice()),
                Lock::Table { relation, .. } => (relation, [].as_slice()),
            };
            keys.iter().map(|key| (*relation, key.clone()))
        })
    }

    /// The tables that it has locked or that stand for their rows, with the modes.
    pub(crate) fn tables(&self) -> Vec<(RelationId, LockMode)> {
        let table = |(_, lock): &(u32, Lock)| match lock {
            Lock::Table { relation, mode, .. } => Some((*relation, *mode)),
            Lock::Rows { .. } => None,
        };
        self.locks.iter().filter_map(table).collect()
    }

    /// Takes them all again. Answers the tables, which stay announced as long as they are locked.
    pub(crate) fn retake(&self, table: &Arc<LockTable>, held: &mut Held) -> Vec<AnnouncedTable> {
        let (mut tables, mut has_all) = (Vec::new(), true);
        for (_, lock) in &self.locks {
            match lock {
                Lock::Rows { relation, mode, keys } => {
                    for key in keys {
                        has_all &= held.take_free(&LockKey::row(*relation, key.clone()), *mode);
                    }
                }
                Lock::Table { relation, mode, stops_readers } => {
                    tables.push(AnnouncedTable::new(table, *relation, *stops_readers));
                    has_all &= held.take_free(&LockKey::Table(*relation), *mode);
                }
            }
        }
        if !has_all {
            tracing::error!(
                owner = ?held.owner(),
                "two prepared transactions hold conflicting locks"
            );
        }
        tables
    }
}

fn size_of_keys(keys: &[Bytes]) -> usize {
    keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum()
}

fn saved_key(id: TransactionId) -> Bytes {
    [b"prepared_locks/".as_slice(), &id.0.to_be_bytes()].concat().into()
}
