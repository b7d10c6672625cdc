//! The read and write sets of the serializable transactions that are committing at this worker, and
//! the conflict check between them.
//!
//! This is step 1 of [`super::validation`], which explains the algorithm.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{RelationId, TransactionId};
use parking_lot::Mutex;
use partition::range_set::RangeSet;
use rpc::worker_api::{PartitionWrites, WriteOutcome};
use tokio::sync::Notify;

use crate::error::{Result, WorkerError};

/// How long one waits for the outcome of an older transaction before it fails.
const OUTCOME_WAIT: Duration = Duration::from_secs(2);

/// How many sets of keys are remembered that transactions wrote after reading their relation.
const CONTESTED_MAX: usize = 256;

/// Keys by relation.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeySets(pub(super) HashMap<RelationId, RangeSet>);

impl KeySets {
    pub(crate) fn add_key(&mut self, relation: RelationId, key: &[u8]) {
        self.0.entry(relation).or_default().add_key(key);
    }

    pub(super) fn add(&mut self, relation: RelationId, lo: Bytes, hi: Option<Bytes>) {
        self.0.entry(relation).or_default().add(lo, hi);
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.0
            .iter()
            .any(|(relation, set)| other.0.get(relation).is_some_and(|other| set.overlaps(other)))
    }
}

/// What a transaction in its commit has read.
#[derive(Debug)]
pub(super) enum Reads {
    Keys(KeySets),
    Everything,
}

#[derive(Debug)]
pub(super) struct Footprint {
    pub(super) reads: Reads,
    pub(super) writes: KeySets,
}

impl Footprint {
    fn conflicts(&self, other: &Self) -> bool {
        let reads = |reader: &Self, writer: &Self| match &reader.reads {
            Reads::Keys(keys) => keys.overlaps(&writer.writes),
            Reads::Everything => !writer.writes.0.is_empty(),
        };
        reads(self, other) || reads(other, self)
    }
}

/// The serializable transactions that are committing here.
#[derive(Debug, Default)]
pub(crate) struct Validator {
    entered: Mutex<BTreeMap<TransactionId, Footprint>>,
    /// Signals that one has left.
    left: Notify,
    /// The keys that the latest of them wrote in relations that they had read.
    contested: Mutex<VecDeque<(RelationId, RangeSet)>>,
}

/// One of them, until it is dropped.
#[derive(Debug)]
pub(crate) struct Entered {
    validator: Arc<Validator>,
    id: TransactionId,
}

impl Validator {
    pub(super) async fn enter(
        self: &Arc<Self>,
        id: TransactionId,
        footprint: Footprint,
    ) -> Result<Entered> {
        let enters = async {
            let mut footprint = footprint;
            loop {
                let left = self.left.notified();
                tokio::pin!(left);
                left.as_mut().enable();
                footprint = match self.try_enter(id, footprint)? {
                    Ok(entered) => return Ok(entered),
                    Err(footprint) => footprint,
                };
                left.await;
            }
        };
        tokio::time::timeout(OUTCOME_WAIT, enters).await.unwrap_or(Err(WorkerError::Serialization))
    }

    /// `Ok(Err)`: an older transaction is in the way.
    fn try_enter(
        self: &Arc<Self>,
        id: TransactionId,
        footprint: Footprint,
    ) -> Result<Result<Entered, Footprint>> {
        let mut entered = self.entered.lock();
        let youngest = entered
            .iter()
            .rev()
            .find(|(other, there)| **other != id && there.conflicts(&footprint))
            .map(|(other, _)| *other);
        match youngest {
            Some(other) if other > id => Err(WorkerError::Serialization),
            Some(_) => Ok(Err(footprint)),
            None => {
                entered.insert(id, footprint);
                Ok(Ok(Entered { validator: Arc::clone(self), id }))
            }
        }
    }

    /// Remembers what a transaction writes in the relations that it has read.
    pub(super) fn note_contested(&self, writes: &KeySets, has_read: impl Fn(RelationId) -> bool) {
        for (relation, keys) in writes.0.iter().filter(|(relation, _)| has_read(**relation)) {
            let (noted, mut contested) = ((*relation, keys.clone()), self.contested.lock());
            if contested.len() == CONTESTED_MAX {
                contested.pop_front();
            }
            contested.push_back(noted);
        }
    }

    /// Says in the refusal of a duplicate whether the transaction that wrote the first row had read
    /// the relation. As in PostgreSQL, only two that have both looked fail to serialize.
    pub(crate) fn mark_contested(&self, sent: &[PartitionWrites], outcome: &mut WriteOutcome) {
        let WriteOutcome::Duplicate { at, existing, is_contested, .. } = outcome else { return };
        let Some(part) = sent.get(at.0 as usize) else { return };
        let key = part.writes.get(at.1 as usize).map_or(&*existing, |write| &write.key);
        *is_contested = self.contested.lock().iter().any(|(relation, keys)| {
            *relation == part.relation && (keys.overlaps_key(key) || keys.overlaps_key(existing))
        });
    }

    /// Enters a prepare that was found in the log.
    pub(crate) fn enter_recovered(self: &Arc<Self>, id: TransactionId) -> Entered {
        self.entered
            .lock()
            .insert(id, Footprint { reads: Reads::Everything, writes: KeySets::default() });
        Entered { validator: Arc::clone(self), id }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        self.validator.entered.lock().remove(&self.id);
        self.validator.left.notify_waiters();
    }
}
