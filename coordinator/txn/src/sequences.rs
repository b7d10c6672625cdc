//! The values of sequences: `nextval` and what goes with it.
//!
//! The catalog owns them ([`catalog::sequences`]), and `supply` fetches them. What a session has
//! seen of its sequences (`currval`, `lastval`) is in its [`SequenceMemory`].
//!
//! A kernel asks for the values of all its rows at once. If it has to wait for them, the other work
//! of its thread is handed over to the runtime.
//!
//! A sequence that the session's own, uncommitted changes have made or altered is not known to the
//! catalog; its values are counted in the session, and [`SequenceMemory::settle`] writes into the
//! changes where it stands. Other sessions wait meanwhile (`sequence_locks`). Each
//! generation is counted apart, so ROLLBACK TO finds the earlier one as it was left.

pub mod supply;

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::sync::{Arc, Weak};

use catalog::objects::{Sequence, SequencePosition, SequenceRestart};
use catalog::sequences::{self, Run, SequenceState};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use futures::FutureExt;
use parking_lot::Mutex;
use rpc::catalog_api::{SequenceAnswer, SequenceCall};
use rpc::locks::LockWait;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::advisory_locks::SessionLocks;
use crate::coordinator::{CATALOG_WAIT, Coordinator};
use crate::schema_changes::SchemaChanges;

/// How often a call is repeated because a change of its sequence has begun meanwhile.
const ATTEMPTS_MAX: usize = 100;

/// What one session has seen of sequences.
#[derive(Debug, Default)]
pub struct SequenceMemory(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    current: HashMap<Oid, i64>,
    last: Option<Oid>,
    draws: u64,
    /// The positions of sequences that only this session's uncommitted changes know, by generation.
    own: BTreeMap<(Oid, u64), SequencePosition>,
    /// Those of the open transaction.
    changes: Weak<SchemaChanges>,
}

impl Seen {
    /// Where the session has left a sequence, if it has counted since the last restart.
    fn own_position(&self, sequence: &Sequence) -> Option<SequencePosition> {
        let (_, counted) = self
            .own
            .range(
                (sequence.oid, sequence.restart.generation)..=(sequence.oid, sequence.generation),
            )
            .next_back()?;
        Some(*counted)
    }
}

impl SequenceMemory {
    fn note(&self, sequence: Oid, value: i64) {
        let mut seen = self.0.lock();
        seen.current.insert(sequence, value);
        seen.last = Some(sequence);
        seen.draws += 1;
    }

    /// The open transaction begins to change the schema.
    pub fn follow(&self, changes: &Arc<SchemaChanges>) {
        self.0.lock().changes = Arc::downgrade(changes);
    }

    fn changes(&self) -> Option<Arc<SchemaChanges>> {
        self.0.lock().changes.upgrade()
    }

    /// DISCARD SEQUENCES.
    pub fn discard(&self) {
        let mut seen = self.0.lock();
        seen.current.clear();
        seen.last = None;
    }

    /// Writes into changes that are about to be committed the state of the session's own sequences;
    /// they are everybody's from then on.
    pub fn settle(&self, changes: &mut [Change]) {
        let seen = self.0.lock();
        for change in changes {
            if let Change::PutSequence(sequence) = change
                && let Some(position) = seen.own_position(sequence)
            {
                sequence.restart = SequenceRestart { generation: sequence.generation, position };
            }
        }
        drop(seen);
        self.forget_own();
    }

    /// Forgets the generations that ROLLBACK TO has undone, before a change uses their numbers
    /// again. `state` is what the transaction sees. A dropped sequence may still come back.
    pub fn forget_undone(&self, state: &CatalogState) {
        self.0.lock().own.retain(|(oid, generation), _| {
            state.sequence(*oid).is_none_or(|sequence| *generation <= sequence.generation)
        });
    }

    /// Forgets the positions of a sequence that the transaction has just locked, or still shares:
    /// they are all from changes that ROLLBACK TO has undone.
    pub fn forget_positions(&self, sequence: Oid) {
        self.0.lock().own.retain(|(oid, _), _| *oid != sequence);
    }

    /// How often the session has taken or set values.
    pub fn draws(&self) -> u64 {
        self.0.lock().draws
    }

    /// Forgets the session's own sequences: their transaction ends.
    pub fn forget_own(&self) {
        let mut seen = self.0.lock();
        seen.own.clear();
        seen.changes = Weak::new();
    }
}

/// Where a sequence stands, as `SELECT * FROM sequence` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub last: i64,
    /// Values that are taken ahead.
    pub ahead: u32,
    pub is_called: bool,
}

/// Access to sequences as one statement sees them.
#[derive(Clone)]
pub struct SequenceReader {
    pub coordinator: Arc<Coordinator>,
    pub memory: Arc<SequenceMemory>,
    /// The state that the statement sees.
    pub state: Arc<CatalogState>,
    pub locks: Arc<SessionLocks>,
    pub wait: LockWait,
}

impl SequenceReader {
    fn sequence(&self, oid: Oid) -> Result<Arc<Sequence>, Report> {
        // A function that the statement has called may have changed the sequence.
        let changed = self.memory.changes().map(|changes| changes.view());
        let state = changed.as_ref().map_or(&self.state, |view| view.state());
        if let Some(sequence) = state.sequence(oid) {
            return Ok(sequence);
        }
        let relation = self
            .state
            .table(oid)
            .map(|t| t.name.clone())
            .or_else(|| self.state.index(oid).map(|i| i.name.clone()));
        Err(match relation {
            Some(name) => {
                Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence"))
            }
            None => sequences::missing(oid),
        })
    }

    fn supply(&self, sequence: &Sequence) -> Arc<supply::Supply> {
        self.coordinator.sequences.supply(sequence.oid, &self.coordinator.state())
    }

    /// The sequence as all sessions share it; `None` if this session's uncommitted changes have
    /// created or altered it.
    fn shared(&self, sequence: &Sequence) -> Result<Option<Arc<Sequence>>, Report> {
        match self.coordinator.state().sequence(sequence.oid) {
            None if self.memory.changes().is_none() => Err(sequences::missing(sequence.oid)),
            known => Ok(known.filter(|known| known.generation >= sequence.generation)),
        }
    }

    /// The position of a sequence that is not shared.
    async fn own_position(&self, sequence: &Sequence) -> Result<SequencePosition, Report> {
        let counted = self.memory.0.lock().own_position(sequence);
        if let Some(counted) = counted {
            return Ok(counted);
        }
        let known = self.coordinator.state().sequence(sequence.oid);
        if known.is_none_or(|known| known.generation < sequence.restart.generation) {
            return Ok(sequence.restart.position);
        }
        let answer = self.coordinator.catalog.sequence(sequence.oid, SequenceCall::Read).await?;
        Ok(SequencePosition { last: answer.value, is_called: answer.is_called })
    }

    async fn take_own(&self, sequence: &Sequence, count: u32) -> Result<Run, Report> {
        let (first, generation) = (self.own_position(sequence).await?, sequence.generation);
        let mut seen = self.memory.0.lock();
        let position = seen.own.entry((sequence.oid, generation)).or_insert(first);
        let (run, after) =
            sequences::take(sequence, SequenceState { generation, position: *position }, count)?;
        *position = after.position;
        Ok(run)
    }

    async fn take_shared(&self, known: &Sequence, count: u32) -> Result<Run, Report> {
        let (coordinator, oid) = (&self.coordinator, known.oid);
        let take = |count| async move {
            let SequenceAnswer { version, generation, value, count, increment, .. } =
                coordinator.catalog.sequence(oid, SequenceCall::Take(count)).await?;
            // Without a lease this coordinator may have missed that the sequence is locked.
            if coordinator.has_lost_schema_lease() {
                Box::pin(coordinator.cache.wait_for(version, CATALOG_WAIT)).await?;
            }
            Ok(Run { generation, first: value, count, increment })
        };
        let supply = self.supply(known);
        if known.cache == 1 {
            supply.ordered(count, take).await
        } else {
            supply.cached(known, count, || coordinator.clock.monotonic(), take).await
        }
    }

    /// Between one and `count` values.
    async fn take(&self, oid: Oid, count: u32) -> Result<Run, Report> {
        let sequence = self.sequence(oid)?;
        for _ in 0..ATTEMPTS_MAX {
            self.locks.use_sequence(oid, self.wait).await?;
            let run = match self.shared(&sequence)? {
                Some(known) => self.take_shared(&known, count).await?,
                None => Box::pin(self.take_own(&sequence, count)).await?,
            };
            // Otherwise a transaction that has locked the sequence meanwhile may give them too.
            if !self.locks.lacks_sequence_lock(oid) {
                self.memory.note(oid, run.last());
                return Ok(run);
            }
        }
        Err(kept_changing(&sequence))
    }

    async fn set(&self, sequence: &Sequence, value: i64, is_called: bool) -> Result<(), Report> {
        let oid = sequence.oid;
        for _ in 0..ATTEMPTS_MAX {
            self.locks.use_sequence(oid, self.wait).await?;
            if self.shared(sequence)?.is_none() {
                let position = sequences::set(sequence, value, is_called)?.restart.position;
                self.memory.0.lock().own.insert((oid, sequence.generation), position);
                return Ok(());
            }
            // The call makes a generation whose number an undone change may have used.
            self.memory.forget_positions(oid);
            let call = SequenceCall::Set { value, is_called };
            let answer = self.coordinator.catalog.sequence(oid, call).await?;
            self.coordinator.cache.wait_for(answer.version, CATALOG_WAIT).await?;
            // Otherwise a transaction that has locked the sequence meanwhile may undo it.
            if !self.locks.lacks_sequence_lock(oid) {
                return Ok(());
            }
        }
        Err(kept_changing(sequence))
    }

    /// `nextval`.
    pub async fn next(&self, oid: Oid) -> Result<i64, Report> {
        Ok(self.take(oid, 1).await?.first)
    }

    /// `nextval` for `count` rows, inside a kernel.
    pub fn next_values(&self, oid: Oid, count: usize) -> Result<Vec<i64>, Report> {
        let mut values = Vec::with_capacity(count);
        while values.len() < count {
            let missing = u32::try_from(count - values.len()).unwrap_or(u32::MAX);
            let mut taking = std::pin::pin!(self.take(oid, missing));
            let run = taking.as_mut().now_or_never().unwrap_or_else(|| wait(taking))?;
            values.extend(run.values());
        }
        Ok(values)
    }

    /// `currval`.
    pub fn current(&self, oid: Oid) -> Result<i64, Report> {
        let sequence = self.sequence(oid)?;
        let seen = self.memory.0.lock();
        seen.current.get(&oid).copied().ok_or_else(|| {
            let message = format!(
                "currval of sequence \"{}\" is not yet defined in this session",
                sequence.name
            );
            Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        })
    }

    /// The sequence whose value `lastval` returns.
    pub fn last_used(&self) -> Option<Oid> {
        self.memory.0.lock().last
    }

    /// `lastval`.
    pub fn last(&self) -> Result<i64, Report> {
        let seen = self.memory.0.lock();
        let last = seen
            .last
            .filter(|oid| self.state.sequence(*oid).is_some())
            .and_then(|oid| seen.current.get(&oid).copied());
        last.ok_or_else(|| {
            Report::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "lastval is not yet defined in this session",
            )
        })
    }

    /// `setval`.
    pub fn set_now(&self, oid: Oid, value: i64, is_called: bool) -> Result<i64, Report> {
        let sequence = self.sequence(oid)?;
        wait(self.set(&sequence, value, is_called))?;
        let mut seen = self.memory.0.lock();
        seen.draws += 1;
        if is_called {
            seen.current.insert(oid, value);
        }
        Ok(value)
    }

    /// Where a sequence stands, so far as this coordinator has handed out its values.
    pub async fn standing(&self, sequence: &Sequence) -> Result<Standing, Report> {
        if self.shared(sequence)?.is_none() {
            let SequencePosition { last, is_called } = self.own_position(sequence).await?;
            return Ok(Standing { last, ahead: 0, is_called });
        }
        let answer = self.coordinator.catalog.sequence(sequence.oid, SequenceCall::Read).await?;
        let reserved = *self.supply(sequence).reserved.lock();
        Ok(match reserved.filter(|reserved| is_newest(reserved, &answer)) {
            Some(reserved) => Standing {
                last: reserved.first.wrapping_sub(reserved.increment),
                ahead: reserved.count,
                is_called: true,
            },
            None => {
                Standing { last: answer.value, ahead: answer.count, is_called: answer.is_called }
            }
        })
    }

    /// As [`Self::standing`], inside a kernel.
    pub fn standing_now(&self, oid: Oid) -> Result<Standing, Report> {
        let sequence = self.sequence(oid)?;
        wait(self.standing(&sequence))
    }

    /// Gives the rest of the reserved run back to the catalog: before a change of the sequence that
    /// goes on where it stands.
    pub async fn give_back(&self, sequence: &Sequence) -> Result<(), Report> {
        if self.shared(sequence)?.is_none() {
            return Ok(());
        }
        let reserved = self.supply(sequence).reserved.lock().take();
        if let Some(reserved) = reserved.filter(|reserved| reserved.count > 0) {
            let last = reserved.first.wrapping_sub(reserved.increment);
            let call = SequenceCall::GiveBack {
                generation: reserved.generation,
                end: reserved.last(),
                last,
            };
            self.coordinator.catalog.sequence(sequence.oid, call).await?;
        }
        Ok(())
    }

    /// Where a sequence that is about to be altered stands: for the check of its new bounds.
    pub async fn position(&self, sequence: &Sequence) -> Result<SequencePosition, Report> {
        let standing = self.standing(sequence).await?;
        Ok(SequencePosition { last: standing.last, is_called: standing.is_called })
    }
}

fn kept_changing(sequence: &Sequence) -> Report {
    let message = format!("sequence \"{}\" kept changing while the statement ran", sequence.name);
    Report::new(SqlState::SERIALIZATION_FAILURE, message)
}

/// Whether the catalog has given no run after the reserved one.
fn is_newest(reserved: &Run, answer: &SequenceAnswer) -> bool {
    reserved.generation == answer.generation && answer.is_called && reserved.last() == answer.value
}

/// Waits inside a kernel. The thread's other tasks go on elsewhere meanwhile.
pub fn wait<T>(future: impl Future<Output = Result<T, Report>>) -> Result<T, Report> {
    match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
            tokio::task::block_in_place(|| runtime.block_on(future))
        }
        _ => Err(Report::internal("nothing can be waited for here")),
    }
}
