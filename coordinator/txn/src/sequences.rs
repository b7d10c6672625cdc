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
//! changes where it stands.

pub mod supply;

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use catalog::objects::{Sequence, SequencePosition};
use catalog::sequences::{self, Run, SequenceState};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use futures::FutureExt;
use parking_lot::Mutex;
use rpc::catalog_api::{SequenceAnswer, SequenceCall};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::coordinator::{CATALOG_WAIT, Coordinator};

/// What one session has seen of sequences.
#[derive(Debug, Default)]
pub struct SequenceMemory(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    current: HashMap<Oid, i64>,
    last: Option<Oid>,
    /// The state of sequences that only this session's uncommitted changes know.
    own: HashMap<Oid, SequenceState>,
}

impl SequenceMemory {
    fn note(&self, sequence: Oid, value: i64) {
        let mut seen = self.0.lock();
        seen.current.insert(sequence, value);
        seen.last = Some(sequence);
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
        let mut seen = self.0.lock();
        for change in changes {
            if let Change::PutSequence(sequence) = change
                && let Some(sequence_state) = seen.own.remove(&sequence.oid)
                && sequence_state.generation == sequence.generation
            {
                sequence.restart = catalog::objects::SequenceRestart {
                    generation: sequence.generation,
                    position: sequence_state.position,
                };
            }
        }
    }

    /// Forgets the session's own sequences: their changes were rolled back.
    pub fn forget_own(&self) {
        self.0.lock().own.clear();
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
}

impl SequenceReader {
    fn sequence(&self, oid: Oid) -> Result<Arc<Sequence>, Report> {
        if let Some(sequence) = self.state.sequence(oid) {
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

    /// Whether the catalog knows the sequence as this statement sees it.
    fn is_shared(&self, sequence: &Sequence) -> bool {
        self.coordinator
            .state()
            .sequence(sequence.oid)
            .is_some_and(|known| known.generation >= sequence.generation)
    }

    /// The state of a sequence that this session's uncommitted changes have created or altered.
    async fn own_state(&self, sequence: &Sequence) -> Result<SequenceState, Report> {
        let counted = self.memory.0.lock().own.get(&sequence.oid).copied();
        if let Some(counted) = counted {
            return Ok(counted.brought_up_to(sequence));
        }
        let known = self.coordinator.state().sequence(sequence.oid);
        if known.is_none_or(|known| known.generation < sequence.restart.generation) {
            return Ok(SequenceState::first(sequence));
        }
        let answer = self.coordinator.catalog.sequence(sequence.oid, SequenceCall::Read).await?;
        let position = SequencePosition { last: answer.value, is_called: answer.is_called };
        Ok(SequenceState { generation: sequence.generation, position })
    }

    async fn take_own(&self, sequence: &Sequence, count: u32) -> Result<Run, Report> {
        let first = self.own_state(sequence).await?;
        let mut seen = self.memory.0.lock();
        let state = seen.own.entry(sequence.oid).or_insert(first);
        let (run, after) = sequences::take(sequence, *state, count)?;
        *state = after;
        Ok(run)
    }

    /// Between one and `count` values.
    async fn take(&self, oid: Oid, count: u32) -> Result<Run, Report> {
        let (sequence, coordinator) = (self.sequence(oid)?, &self.coordinator);
        let state = coordinator.state();
        let take = |count| async move {
            let SequenceAnswer { generation, value, count, increment, .. } =
                coordinator.catalog.sequence(oid, SequenceCall::Take(count)).await?;
            Ok(Run { generation, first: value, count, increment })
        };
        let run = match state.sequence(oid).filter(|known| known.generation >= sequence.generation)
        {
            Some(known) if known.cache == 1 => {
                coordinator.sequences.supply(oid, &state).ordered(count, take).await?
            }
            Some(known) => {
                let now = || coordinator.clock.monotonic();
                coordinator.sequences.supply(oid, &state).cached(&known, count, now, take).await?
            }
            None => Box::pin(self.take_own(&sequence, count)).await?,
        };
        self.memory.note(oid, run.last());
        Ok(run)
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
        if self.is_shared(&sequence) {
            wait(async {
                let answer = self
                    .coordinator
                    .catalog
                    .sequence(oid, SequenceCall::Set { value, is_called })
                    .await?;
                self.coordinator.cache.wait_for(answer.version, CATALOG_WAIT).await
            })?;
        } else {
            let position = sequences::set(&sequence, value, is_called)?.restart.position;
            self.memory
                .0
                .lock()
                .own
                .insert(oid, SequenceState { generation: sequence.generation, position });
        }
        let mut seen = self.memory.0.lock();
        if is_called {
            seen.current.insert(oid, value);
        }
        Ok(value)
    }

    /// Where a sequence stands, so far as this coordinator has handed out its values.
    pub async fn standing(&self, sequence: &Sequence) -> Result<Standing, Report> {
        if !self.is_shared(sequence) {
            let sequence_state = self.own_state(sequence).await?;
            return Ok(Standing {
                last: sequence_state.position.last,
                ahead: 0,
                is_called: sequence_state.position.is_called,
            });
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
        if !self.is_shared(sequence) {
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
