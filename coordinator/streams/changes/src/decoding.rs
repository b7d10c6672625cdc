//! A slot at work: its rounds pass through its output plugin, and what the consumer confirms moves
//! the slot.

use std::collections::VecDeque;
use std::sync::Arc;

use catalog::objects::streams::{Consumer, Position};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::CatalogVersion;
use common::sqlstate::SqlState;
use functions::context::SessionSettings;
use futures::future::BoxFuture;
use txn::coordinator::Coordinator;
use types::system::object_names::{self, ObjectNames};

use crate::output::{Message, Options, Output, Plugin};
use crate::pgoutput::PgOutput;
use crate::round::{Event, Round, members};
use crate::slots::{Held, lost};
use crate::test_decoding::TestDecoding;

/// Positions that are remembered until the consumer confirms them. Beyond that, every second one
/// is forgotten.
const PASSED_MAX: usize = 8_192;

/// Gives the names of objects as the reading session sees them now, if there is one.
pub type NameSource<'a> = &'a (dyn Fn() -> Option<Arc<dyn ObjectNames>> + Sync);

/// See the module.
pub struct Decoding {
    coordinator: Arc<Coordinator>,
    held: Held,
    /// `None` for a consumer that only moves the slot.
    plugin: Option<Box<dyn Plugin>>,
    /// What a [`NameSource`] has given under a version of the catalog.
    names: Option<(CatalogVersion, Option<Arc<dyn ObjectNames>>)>,
    round: Option<Round>,
    /// The positions that were reached, in order. The first is the last one that is confirmed.
    passed: VecDeque<Position>,
    /// Transactions that commit below this LSN are left out.
    start: u64,
    is_skipping: bool,
    /// The LSN after the last transaction.
    sent: u64,
    confirmed: u64,
}

/// How far [`Decoding::step`] has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// A transaction begins, whose commit has this LSN.
    Begun(u64),
    Within,
    /// A transaction has ended.
    Ended,
    /// The round has ended. The next step begins another.
    CaughtUp,
}

impl Decoding {
    /// Begins after what the slot has confirmed, or at `start` if that is later. Nothing is decoded
    /// without a session's view of the catalog, its settings and the plugin's options.
    pub fn new(
        coordinator: &Arc<Coordinator>,
        held: Held,
        start: u64,
        output: Option<(&CatalogState, SessionSettings, &Options)>,
    ) -> Result<Self, Report> {
        let slot = held.slot();
        let plugin: Option<Box<dyn Plugin>> = match (output, slot.consumer) {
            (Some((state, settings, options)), Consumer::PgOutput) => {
                Some(Box::new(PgOutput::new(state, settings, options)?))
            }
            (Some((_, settings, options)), _) => {
                Some(Box::new(TestDecoding::new(settings, options)?))
            }
            (None, _) => None,
        };
        Ok(Self {
            coordinator: Arc::clone(coordinator),
            plugin,
            names: None,
            round: None,
            passed: VecDeque::from([slot.restart]),
            start: start.max(slot.confirmed),
            is_skipping: false,
            sent: slot.restart.lsn,
            confirmed: slot.confirmed,
            held,
        })
    }

    /// Whether its messages are no text.
    pub fn is_binary(&self) -> bool {
        self.held.slot().consumer == Consumer::PgOutput
    }

    /// The consumer has been given every transaction that ends at or below this LSN.
    pub fn sent(&self) -> u64 {
        self.sent.max(self.confirmed)
    }

    /// What the consumer has confirmed.
    pub fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Adds the next messages. After a [passing](crate::slots::is_of_connection) error it can be
    /// called again.
    pub async fn step(&mut self, messages: &mut Vec<Message>) -> Result<Step, Report> {
        self.step_with(&|| None, messages).await
    }

    /// The same, with values of `regclass` and its relatives written as names.
    pub fn step_with<'a>(
        &'a mut self,
        names: NameSource<'a>,
        messages: &'a mut Vec<Message>,
    ) -> BoxFuture<'a, Result<Step, Report>> {
        Box::pin(async move {
            let event = self.next_event().await.map_err(|error| match error.sqlstate {
                SqlState::SNAPSHOT_TOO_OLD => lost(&self.held.slot().name),
                _ => error,
            })?;
            let step = match &event {
                None => return Ok(Step::CaughtUp),
                Some(Event::Begin(commit)) => {
                    self.is_skipping = commit.lsn < self.start;
                    Step::Begun(commit.lsn)
                }
                Some(Event::Note(..)) => Step::Within,
                Some(Event::End(commit)) => {
                    self.sent = commit.end;
                    Step::Ended
                }
            };
            if let (Some(event), Some(plugin), false) = (event, &mut self.plugin, self.is_skipping)
            {
                let version = self.coordinator.cache.peek().version();
                self.names.take_if(|(known, _)| *known != version);
                let (_, names) = self.names.get_or_insert_with(|| (version, names()));
                object_names::with(names.clone(), || plugin.take(event, &mut Output(messages)))?;
            }
            Ok(step)
        })
    }

    async fn next_event(&mut self) -> Result<Option<Event>, Report> {
        let last = *self.passed.back().expect("the confirmed position stays");
        let round = match &mut self.round {
            Some(round) => round,
            None => {
                let (coordinator, database) = (&self.coordinator, self.held.slot().database);
                let (now, groups) = (coordinator.timestamp().await?, members(coordinator).await?);
                self.held.check()?;
                self.round.insert(Round::begin(coordinator, (database, &groups), last, now).await?)
            }
        };
        let (event, reached) = (round.next().await?, round.reached());
        if event.is_none() {
            // A slot that was lost meanwhile has had its pieces dropped, or never noted.
            self.held.check()?;
            self.round = None;
        }
        if reached.lsn > last.lsn {
            if self.passed.len() >= PASSED_MAX {
                self.passed = self.passed.iter().copied().step_by(2).collect();
            }
            self.passed.push_back(reached);
            self.sent = self.sent.max(reached.lsn);
        } else if let Some(last) = self.passed.back_mut() {
            last.at = reached.at;
        }
        Ok(event)
    }

    /// The consumer will not ask again for what commits below an LSN. It cannot confirm what it was
    /// not given.
    pub fn confirm(&mut self, lsn: u64) {
        self.confirmed = self.confirmed.max(lsn.min(self.sent));
    }

    /// Stores what is confirmed.
    pub async fn store(&mut self) -> Result<(), Report> {
        while self.passed.get(1).is_some_and(|next| next.lsn <= self.confirmed) {
            self.passed.pop_front();
        }
        let (restart, slot) = (self.passed[0], self.held.slot());
        if (restart.lsn, self.confirmed) == (slot.restart.lsn, slot.confirmed) {
            return Ok(());
        }
        self.held.advance(restart, self.confirmed).await
    }

    /// Stores that, and releases the slot.
    pub async fn finish(mut self) -> Result<(), Report> {
        self.store().await?;
        self.held.release().await
    }
}
