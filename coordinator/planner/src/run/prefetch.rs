//! Saves a round trip where a snapshot takes long, as it does far from the catalog.
//!
//! While its snapshot is on the way, a statement is *rehearsed* on the newest state, up to its
//! second round of calls. The execution then sends that round together with its first, and uses the
//! answer if it comes to ask the same. Every row of the result is thus read at the snapshot, and a
//! wrong guess costs only its calls.

use batch::context::Reader;
use futures::FutureExt;
use futures::future::try_join;
use rpc::locks::{LockWait, WaitLimit};
use rpc::worker_api::Reading;

use super::fetch::{Found, ReadOptions};
use super::lookups::Lookup;
use super::{Execution, Run, Running, Shared, Stop};

/// The second round of a rehearsal.
#[derive(PartialEq)]
pub struct Guess {
    asked: ReadOptions,
    lookups: Vec<Lookup>,
}

pub(super) enum Prefetch {
    Rehearsing,
    Guessed(Guess),
    Fetched(Guess, Vec<Found>),
}

/// The same reading without a wait for locks, which is left to the execution.
pub(crate) fn without_waits(read: &Reading) -> Reading {
    Reading { wait: LockWait { limit: WaitLimit::No, ..read.wait }, ..read.clone() }
}

impl<'a> Execution<'a> {
    pub(crate) fn reading(&self, read: &'a Reading) -> Self {
        Self { reader: Reader { read, ..self.reader }, arguments: self.arguments.clone(), ..*self }
    }
}

impl Running {
    pub(crate) fn rehearse(&mut self) {
        self.shared.prefetch = Some(Box::new(Prefetch::Rehearsing));
    }

    pub(crate) fn into_guess(self) -> Option<Guess> {
        match *self.shared.prefetch? {
            Prefetch::Guessed(guess) => Some(guess),
            Prefetch::Rehearsing | Prefetch::Fetched(..) => None,
        }
    }

    /// Sends a round with the first one.
    pub fn prefetch(&mut self, guess: Guess) {
        self.shared.prefetch = Some(Box::new(Prefetch::Guessed(guess)));
    }
}

impl Shared {
    pub(super) fn is_rehearsal(&self) -> bool {
        matches!(self.prefetch.as_deref(), Some(Prefetch::Rehearsing))
    }
}

impl Run<'_> {
    /// A round of a rehearsal, or of an execution with a guess.
    pub(super) async fn call_or_prefetch(
        &mut self,
        prefetch: Box<Prefetch>,
        asked: ReadOptions,
        lookups: Vec<Lookup>,
    ) -> Result<Vec<Found>, Stop> {
        let round = Guess { asked, lookups };
        match *prefetch {
            Prefetch::Rehearsing if self.shared.rounds > 1 => {
                self.shared.prefetch = Some(Box::new(Prefetch::Guessed(round)));
                Err(Stop::NeedsSnapshot)
            }
            Prefetch::Rehearsing => {
                self.shared.prefetch = Some(prefetch);
                self.call(asked, round.lookups).await
            }
            Prefetch::Guessed(guess) => {
                let read = &without_waits(self.execution.reader.read);
                let execution = &self.execution.reading(read);
                let shared = &mut Shared::default();
                let mut aside = Run { plan: self.plan, execution, routines: None, shared };
                let ahead = aside.call(guess.asked, guess.lookups.clone()).map(|it| Ok(it.ok()));
                let (found, ahead) = try_join(self.call(asked, round.lookups), ahead).await?;
                self.shared.prefetch = ahead.map(|it| Box::new(Prefetch::Fetched(guess, it)));
                Ok(found)
            }
            Prefetch::Fetched(guess, found) if guess == round => {
                telemetry::metrics::METRICS.prefetched_rounds.inc();
                Ok(found)
            }
            Prefetch::Fetched(..) => self.call(asked, round.lookups).await,
        }
    }
}
