//! Serializable transactions: what one has read still holds when it commits.
//!
//! # The idea
//!
//! Serializable transactions read at one snapshot and are put in the order of their commit
//! timestamps. That order explains what a transaction X (snapshot sX, commit cX) has read if no
//! other serializable transaction Y with sX < cY < cX has written into what X has read: then X
//! would have read the same just before cX. So the commit looks for such a Y, and gives way (40001)
//! if there may be one. Conditions that found no rows are covered, because what is remembered of a
//! read is the range of keys that was looked at, not the rows that were there.
//!
//! # The steps, at each worker that X has touched
//!
//! 1. X *enters*: under one mutex its reads are compared with the writes of those who have entered
//!    before, and its writes with their reads. Without a common key it is among them from now on,
//!    until its outcome is applied here. With one, it waits for the outcome of who is older than
//!    itself (its id is smaller), within limits, and compares again; because of who is younger it
//!    fails. So nobody waits in a circle, and whoever begins after another was acknowledged never
//!    fails because of it: the decision may just not have arrived. A lock alone is no reason to
//!    wait or fail: who has not begun to commit has not entered.
//! 2. The rows themselves are asked whether anybody has committed, or has prepared, a change of
//!    what X has read after sX.
//! 3. The commit or the prepare goes to the log, which gives it its timestamp.
//!
//! # Why no Y is missed
//!
//! Let Y write, on this worker, into what X has read, and commit with sX < cY < cX. Y enters here
//! before its timestamp here is taken, and leaves when its outcome is applied. While X is there, Y
//! is not, as one of them would have failed. If Y had left before X came, step 2 has seen its
//! change. If Y came after X had left, X's outcome was applied and cX known, so Y's timestamp,
//! which the oracle gave later, is above cX: no such Y.
//!
//! # Who only reads
//!
//! A transaction that has written nothing is put at its snapshot s: as everybody else is in the
//! order of commit timestamps, what it sees (all commits at or below s, prepares at or below s
//! waited for) is exactly what is before it in that order. It commits without a word to anybody.
//! Real time is kept too: a timestamp that the oracle gives is above those of all commits that were
//! acknowledged before.
//!
//! # After a crash
//!
//! A prepare outlives a restart; what its transaction has read does not. Until such a prepare is
//! decided, which takes seconds, it counts as having read everything here.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp, TransactionId};
use rpc::worker_api::{PartitionReads, Validation};
use storage::{ScanEnd, ScanRange};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::{stored_key, with_prefix};
use crate::locks::Owner;
use crate::read::read;
use crate::txn::validator::{Entered, Footprint, KeySets, Reads};

impl Core {
    /// Steps 1 and 2, for a transaction that is about to commit or to prepare. Its keys stay
    /// protected until the answer is dropped.
    pub(crate) async fn validate(
        self: &Arc<Self>,
        id: TransactionId,
        validation: Validation,
        writes: KeySets,
    ) -> Result<Entered> {
        let snapshot = validation.snapshot;
        self.refuse_old(snapshot)?;
        let partitions: Vec<_> = validation.reads.iter().map(|part| part.partition.id).collect();
        self.use_partitions(Owner::Transaction(id), &partitions).await?;
        let (core, asked) = (Arc::clone(self), validation);
        let (reads, validation) = read(false, move || Ok((core.read_keys(&asked)?, asked))).await?;
        self.validator.note_contested(&writes, |relation| {
            validation.reads.iter().any(|part| part.rows_of.unwrap_or(part.relation) == relation)
        });
        let entered = self
            .validator
            .enter(id, Footprint { reads: Reads::Keys(reads.clone()), writes })
            .await?;
        let core = Arc::clone(self);
        let unchanged = read(false, move || core.unchanged(&validation, &reads, id)).await?;
        self.refuse_old(snapshot)?;
        if unchanged { Ok(entered) } else { Err(WorkerError::Serialization) }
    }

    /// What was read, as keys of the relations themselves. The rows of the entries of a local
    /// index are those that the snapshot has: they do not change any more, so that they can be
    /// looked up late.
    fn read_keys(&self, validation: &Validation) -> Result<KeySets> {
        let state = self.cache.current();
        let mut keys = KeySets::default();
        for part in &validation.reads {
            // A partition that has gone, or a table: what was read there cannot be asked any more.
            self.check(&state, part.relation, part.partition)
                .map_err(|_| WorkerError::Serialization)?;
            for (lo, hi) in positions(part) {
                if let Some(table) = part.rows_of {
                    self.rows_of_entries(
                        part,
                        table,
                        (&lo, hi.as_deref()),
                        validation.snapshot,
                        &mut keys,
                    )?;
                }
                keys.add(part.relation, lo, hi);
            }
        }
        Ok(keys)
    }

    fn rows_of_entries(
        &self,
        part: &PartitionReads,
        table: RelationId,
        (lo, hi): (&[u8], Option<&[u8]>),
        snapshot: Timestamp,
        keys: &mut KeySets,
    ) -> Result<()> {
        let range = ScanRange { relation: part.relation, lo, hi, reverse: false };
        let mut failure = None;
        let end = self.engine.view(part.partition.shard).scan(
            range,
            snapshot,
            None,
            &mut |_, _, entry| match stored_key(entry) {
                Ok(key) => {
                    keys.add_key(table, key);
                    std::ops::ControlFlow::Continue(())
                }
                Err(error) => {
                    failure = Some(error);
                    std::ops::ControlFlow::Break(())
                }
            },
        )?;
        match (failure, end) {
            (Some(error), _) => Err(error),
            (None, ScanEnd::Done) => Ok(()),
            (None, ScanEnd::Undecided(_) | ScanEnd::Stopped) => Err(WorkerError::Serialization),
        }
    }

    fn unchanged(
        &self,
        validation: &Validation,
        keys: &KeySets,
        id: TransactionId,
    ) -> Result<bool> {
        for part in &validation.reads {
            let view = self.engine.view(part.partition.shard);
            for (lo, hi) in positions(part) {
                let range = ScanRange {
                    relation: part.relation,
                    lo: &lo,
                    hi: hi.as_deref(),
                    reverse: false,
                };
                if view.has_changed(range, validation.snapshot, id)? {
                    return Ok(false);
                }
            }
            let Some(rows) = part.rows_of.and_then(|table| Some((table, keys.0.get(&table)?)))
            else {
                continue;
            };
            for (lo, hi) in rows.1.iter() {
                let range =
                    ScanRange { relation: rows.0, lo, hi: hi.map(|hi| &**hi), reverse: false };
                if view.has_changed(range, validation.snapshot, id)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

/// The ranges of a part as they lie on disk: a local index has its partition in front of its keys.
fn positions(part: &PartitionReads) -> Vec<(Bytes, Option<Bytes>)> {
    if part.rows_of.is_none() {
        return part.ranges.clone();
    }
    let partition = part.partition.id;
    let end = || partition::range::successor(&crate::index::entries::partition_prefix(partition));
    let placed = |(lo, hi): &(Bytes, Option<Bytes>)| {
        (
            with_prefix(partition, lo),
            hi.as_ref().map_or_else(end, |hi| Some(with_prefix(partition, hi))),
        )
    };
    part.ranges.iter().map(placed).collect()
}
