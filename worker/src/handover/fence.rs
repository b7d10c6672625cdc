//! The fence, which keeps a group from serving partitions that may be another group's already.
//!
//! The catalog decides who owns a partition, but a group hears of that late. So before the catalog
//! may switch, the source stores a [`Seal`], which is in force until the group's own catalog state
//! shows that the attempt has ended. With it goes a *floor*, the newest version that the group has
//! acted on: a later leader serves nothing with an older state, and takes each seal that is still
//! in force for complete.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, PartitionId, RelationId, ShardId, Timestamp};
use common::msgpack;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use storage::{Engine, Record};
use tokio::sync::watch;

use crate::error::{Result, WorkerError};

const SHARD: ShardId = ShardId(0);
const KEY: &[u8] = b"handover_fence";

/// One attempt at a switch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Seal {
    pub(crate) handover: CatalogVersion,
    pub(crate) attempt: CatalogVersion,
    /// Their table locks and index feeds wait.
    pub(crate) relations: Vec<RelationId>,
    /// None at the target.
    pub(crate) partitions: Vec<PartitionId>,
}

impl Seal {
    fn is_in_force(&self, state: &CatalogState) -> bool {
        state.version() < self.attempt
            || state
                .handover(self.handover)
                .is_some_and(|handover| handover.attempt == self.attempt)
    }
}

/// The fence as the log has it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(crate) floor: CatalogVersion,
    seals: Vec<Seal>,
}

impl Stored {
    pub(crate) fn load(engine: &Engine) -> Result<Self> {
        let Some(bytes) = engine.metadata(SHARD, KEY) else { return Ok(Self::default()) };
        msgpack::decode(&bytes).map_err(|error| {
            WorkerError::Background(format!("the seals of handovers cannot be read: {error}"))
        })
    }

    /// Whether a replica with this state knows who owns its partitions.
    pub(crate) fn is_settled_in(&self, state: &CatalogState) -> bool {
        state.version() >= self.floor && !self.seals.iter().any(|seal| seal.is_in_force(state))
    }

    /// The record that raises the floor to a state, which is not below it, and adds a seal.
    pub(crate) fn raised(
        mut self,
        state: &CatalogState,
        seal: Option<&Seal>,
    ) -> Result<(ShardId, Record)> {
        self.seals.retain(|known| known.is_in_force(state) && Some(known) != seal);
        self.seals.extend(seal.cloned());
        self.floor = state.version();
        let value = rmp_serde::to_vec_named(&self)
            .map_err(|error| WorkerError::Background(error.to_string()))?;
        Ok((SHARD, Record::Metadata { key: Bytes::from_static(KEY), value: Some(value.into()) }))
    }
}

/// A seal in memory.
#[derive(Debug)]
pub(crate) struct Gate {
    pub(crate) seal: Seal,
    /// The catalog may switch at any moment, so readers wait too. Until then the gate can open
    /// again.
    pub(crate) is_complete: bool,
}

/// The fence of a leader.
#[derive(Debug)]
pub(crate) struct Fence {
    /// Whether there is anything to look at: requests look no further while there is not.
    is_up: AtomicBool,
    /// The floor at the beginning of the term.
    pub(crate) floor: CatalogVersion,
    gates: Mutex<Vec<Gate>>,
    pub(crate) opened: watch::Sender<()>,
    /// Held from the choice of a catalog state until what follows from it is in the log.
    pub(crate) writing: Arc<tokio::sync::Mutex<()>>,
    /// Rows that snapshots below it could see were removed with their retired partition.
    cleaned: AtomicU64,
}

impl Fence {
    pub(crate) fn new(stored: Stored) -> Self {
        let gates = stored.seals.into_iter().map(|seal| Gate { seal, is_complete: true }).collect();
        let (opened, writing, cleaned) = Default::default();
        Self {
            is_up: AtomicBool::new(true),
            floor: stored.floor,
            gates: Mutex::new(gates),
            opened,
            writing,
            cleaned,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::SeqCst)
    }

    /// Whether a request must wait, because the state is too old or for a gate that `stops` it. One
    /// that need not must check its partitions against a state that it loads *afterwards*.
    pub(crate) fn blocks(&self, state: &CatalogState, stops: impl Fn(&Gate) -> bool) -> bool {
        if state.version() < self.floor {
            return true;
        }
        let mut gates = self.gates.lock();
        gates.retain(|gate| gate.seal.is_in_force(state));
        self.is_up.store(!gates.is_empty(), Ordering::SeqCst);
        gates.iter().any(stops)
    }

    /// Holds new users of a seal's partitions back. The seal is stored already.
    pub(crate) fn close(&self, seal: Seal) -> Closed<'_> {
        let (mut gates, attempt) = (self.gates.lock(), seal.attempt);
        gates.push(Gate { seal, is_complete: false });
        self.is_up.store(true, Ordering::SeqCst);
        Closed { fence: self, attempt }
    }

    pub(crate) fn is_complete(&self, attempt: CatalogVersion) -> bool {
        self.gates.lock().iter().any(|gate| gate.seal.attempt == attempt && gate.is_complete)
    }

    pub(crate) fn cleaned(&self) -> Timestamp {
        Timestamp(self.cleaned.load(Ordering::SeqCst))
    }

    pub(crate) fn note_cleaning(&self, until: Timestamp) {
        self.cleaned.fetch_max(until.0, Ordering::SeqCst);
    }
}

/// A gate that opens again when this is dropped, unless it was completed.
pub(crate) struct Closed<'a> {
    fence: &'a Fence,
    attempt: CatalogVersion,
}

impl Closed<'_> {
    pub(crate) fn complete(self) {
        self.fence
            .gates
            .lock()
            .iter_mut()
            .filter(|gate| gate.seal.attempt == self.attempt)
            .for_each(|gate| gate.is_complete = true);
    }
}

impl Drop for Closed<'_> {
    fn drop(&mut self) {
        self.fence
            .gates
            .lock()
            .retain(|gate| gate.seal.attempt != self.attempt || gate.is_complete);
        self.fence.opened.send_replace(());
    }
}
