//! Writes the entries that groups deliver for a key space that is being filled.
//!
//! **With writers,** the sender has locked no row, so an entry may be outdated. But every writer
//! that changes a row's entry also writes its key here, under that key's lock. So an entry is right
//! if its key can be locked, and has no version from after its row was read. Any other is
//! *contested*, and its sender reads the row again. A delivery that comes late or twice is judged
//! in the same way, so a failover needs no care. A delivery never waits for a writer while it holds
//! the lock of an entry.
//!
//! **Without writers,** an open transaction has created the key space. Only deliveries meet there,
//! and wait for each other at unique keys. An entry keeps its version, so that the transaction sees
//! it as it sees its row.

use std::sync::Arc;

use common::ids::{Timestamp, TransactionId};
use rpc::build_api::{DeliveredEntry, Delivery, Receipt};
use rpc::locks::{LockMode, LockWait};
use rpc::worker_api::PartitionWrites;
use storage::{Change, Frame, ReadOutcome, Record, ScanRange, View};

use crate::commit::{Job, STAMP};
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::stored_key;
use crate::locks::writers::Writing;
use crate::locks::{Held, LockKey};
use crate::read::{after, read};
use crate::sizes::SizeChange;

/// What becomes of a delivered entry.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Write,
    /// It is there, or a writer has decided what its key has.
    Skip,
    Contested,
    Duplicate,
}

/// Compares a delivery with what its partition has.
struct Judge {
    delivery: Delivery,
    view: View,
    /// Whether the values are index entries, which name their rows.
    is_index: bool,
}

impl Core {
    /// See [`rpc::maintenance_api::MaintenanceRequest::Deliver`].
    pub(crate) async fn take_delivery(self: &Arc<Self>, delivery: Delivery) -> Result<Receipt> {
        let Delivery { relation, partition, read_since, wait, .. } = delivery;
        let mut held = Held::for_statement(&self.locks, wait.map_or(0, |wait| wait.session));
        let (is_index, writing) = self.admit_delivery(&delivery, &mut held).await?;
        if let Some((wait, first)) = wait.zip(delivery.entries.first()) {
            held.take(LockKey::row(relation, first.key.clone()), LockMode::ForUpdate, wait).await?;
        }
        let mut verdicts = Vec::with_capacity(delivery.entries.len());
        for DeliveredEntry { key, is_unique, .. } in &delivery.entries {
            let is_locked = (read_since.is_none() && !is_unique)
                || held.take_free_row(relation, key, LockMode::ForUpdate);
            if !is_locked && read_since.is_none() {
                let key = LockKey::row(relation, key.clone());
                held.take(key, LockMode::ForUpdate, LockWait::FOREVER).await?;
            }
            let is_contested = !is_locked && read_since.is_some();
            verdicts.push(if is_contested { Verdict::Contested } else { Verdict::Write });
        }
        let judge = Judge { delivery, view: self.engine.view(partition.shard), is_index };
        // The deletions before the horizon may be gone.
        if read_since.is_some_and(|since| self.refuse_old(since).is_err()) {
            verdicts.fill(Verdict::Contested);
        }
        let (entries, verdicts) = read(false, move || {
            judge.revise(&mut verdicts)?;
            Ok((judge.delivery.entries, verdicts))
        })
        .await?;
        if verdicts.contains(&Verdict::Duplicate) {
            return Ok(Receipt::Duplicate);
        }
        let (mut records, mut size) =
            (Vec::<(Timestamp, Vec<Change>)>::new(), SizeChange::default());
        for (entry, _) in entries.into_iter().zip(&verdicts).filter(|it| *it.1 == Verdict::Write) {
            let at = if read_since.is_some() { STAMP } else { entry.version };
            size.count(true, &entry.key, None, Some(&entry.value));
            let change =
                Change { relation, key: entry.key, value: Some(entry.value), before: None };
            match records.last_mut() {
                Some((last, changes)) if *last == at => changes.push(change),
                _ => records.push((at, vec![change])),
            }
        }
        let record = |(at, changes)| (partition.shard, Record::Write { at, changes });
        let frame: Frame = records.into_iter().map(record).collect();
        if frame.is_empty() {
            // What was skipped must be as durable as what is written.
            self.pipeline.sync().await?;
        } else {
            let job = if read_since.is_some() { Job::stamped(frame) } else { Job::plain(frame) };
            let at = self.pipeline.submit(job.holding(held, writing)).await?;
            self.sizes.add(at, &[(partition.id, size)]);
        }
        let contested = (0..).zip(verdicts).filter(|(_, verdict)| *verdict == Verdict::Contested);
        Ok(Receipt::Taken { contested: contested.map(|(at, _)| at).collect() })
    }

    /// Enters a delivery as a writer. Also returns whether its key space is an index.
    async fn admit_delivery(
        &self,
        delivery: &Delivery,
        held: &mut Held,
    ) -> Result<(bool, Writing)> {
        let Delivery { version, relation, partition, .. } = *delivery;
        let (state, writing) = if delivery.read_since.is_some() {
            let part =
                PartitionWrites { relation, partition, writes: Vec::new(), constraint: None };
            self.admit_writes(version, &[part], held, LockWait::FOREVER).await?
        } else {
            self.await_version(version).await?;
            let entered = self.writers.enter(&self.cache, [relation].into_iter(), held.owner());
            entered.0.creator_of(relation).ok_or(WorkerError::StaleMap)?;
            self.check(&entered.0, relation, partition)?;
            entered
        };
        let table = state.table_of_storage(relation).ok_or(WorkerError::StaleMap)?;
        Ok((table.storage != relation, writing))
    }
}

impl Judge {
    /// Changes the verdicts of the entries that cannot just be written. Blocks.
    fn revise(&self, verdicts: &mut [Verdict]) -> Result<()> {
        let Delivery { entries, read_since, .. } = &self.delivery;
        let Some((first, last)) = entries.first().zip(entries.last()) else { return Ok(()) };
        // Mostly nothing has been written among their keys.
        let is_touched = self.has_changed(&first.key, &last.key, Timestamp::MIN)?;
        let mut written: Option<&DeliveredEntry> = None;
        for (entry, verdict) in entries.iter().zip(verdicts).filter(|it| *it.1 == Verdict::Write) {
            if is_touched && (entry.is_unique || read_since.is_some()) {
                *verdict = self.verdict(entry)?;
            }
            if *verdict == Verdict::Write
                && let Some(before) = written.replace(entry).filter(|it| it.key == entry.key)
            {
                *verdict = self.beside(entry, &before.value)?;
            }
        }
        Ok(())
    }

    /// The verdict on an entry whose key is locked.
    fn verdict(&self, entry: &DeliveredEntry) -> Result<Verdict> {
        let (key, relation) = (&entry.key, self.delivery.relation);
        let stored = match self.view.get(relation, key, Timestamp::MAX, None)? {
            ReadOutcome::Missing => Verdict::Write,
            ReadOutcome::Row { value, .. } => self.beside(entry, &value)?,
            ReadOutcome::Undecided(_) => return Ok(Verdict::Contested),
        };
        Ok(match self.delivery.read_since {
            Some(since) if stored != Verdict::Skip && self.has_changed(key, key, since)? => {
                // Only the writers of its own row write a key that is not unique.
                if entry.is_unique { Verdict::Contested } else { Verdict::Skip }
            }
            _ => stored,
        })
    }

    /// The verdict on an entry whose key has another value already.
    fn beside(&self, entry: &DeliveredEntry, other: &[u8]) -> Result<Verdict> {
        let is_own =
            !entry.is_unique || (self.is_index && stored_key(other)? == stored_key(&entry.value)?);
        Ok(if is_own { Verdict::Skip } else { Verdict::Duplicate })
    }

    fn has_changed(&self, first: &[u8], last: &[u8], since: Timestamp) -> Result<bool> {
        let (relation, hi) = (self.delivery.relation, after(last));
        let range = ScanRange { relation, lo: first, hi: Some(&hi), reverse: false };
        Ok(self.view.has_changed(range, since, TransactionId(0))?)
    }
}
