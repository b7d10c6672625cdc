//! A frame on its way to the log, with what happens at its end.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::error::Report;
use common::ids::Timestamp;
use storage::{Frame, Record};
use tokio::sync::oneshot;

use super::doubts::Doubt;
use crate::locks::Held;
use crate::locks::early_release::PendingCommit;
use crate::locks::writers::Writing;
use crate::txn::participants::{Participant, Phase};

/// What happens once a job is applied (with its timestamp) or has failed (without), before it is
/// answered. Not for a job that is left in doubt.
pub(crate) type Completion = Box<dyn FnOnce(Option<Timestamp>) + Send>;

/// A frame on its way to the log.
pub(crate) struct Job {
    pub(super) frame: Frame,
    /// Whether it has [`super::STAMP`]s to fill.
    pub(super) stamped: bool,
    /// Whether the answer waits for the sync.
    pub(super) durable: bool,
    /// Released when it is applied.
    held: Option<Box<(Held, Writing)>>,
    /// The transaction that it commits or prepares.
    participant: Option<Arc<Participant>>,
    then: Option<Completion>,
    /// The earlier commits without which it must not be written.
    dependencies: Vec<PendingCommit>,
    /// What later jobs that depend on it know of it.
    commit: Option<PendingCommit>,
    pub(super) when_queued: Option<Box<dyn FnOnce() + Send>>,
    pub(super) answer: Option<oneshot::Sender<Result<Timestamp, Report>>>,
}

impl Job {
    /// A durable frame whose [`super::STAMP`]s the pipeline fills.
    pub(crate) fn stamped(frame: Frame) -> Self {
        Self {
            frame,
            stamped: true,
            durable: true,
            held: None,
            participant: None,
            then: None,
            dependencies: Vec::new(),
            commit: None,
            when_queued: None,
            answer: None,
        }
    }

    /// A durable frame that has its timestamps.
    pub(crate) fn plain(frame: Frame) -> Self {
        let mut job = Self::stamped(frame);
        job.stamped = false;
        job
    }

    /// Without a sync.
    #[must_use]
    pub(crate) fn buffered(mut self) -> Self {
        self.durable = false;
        self
    }

    /// With locks to release.
    #[must_use]
    pub(crate) fn holding(mut self, held: Held, writing: Writing) -> Self {
        self.held = Some(Box::new((held, writing)));
        self
    }

    /// As the commit or the prepare of a transaction.
    #[must_use]
    pub(crate) fn of(mut self, participant: &Arc<Participant>) -> Self {
        self.participant = Some(Arc::clone(participant));
        self
    }

    /// With something to do at its end.
    #[must_use]
    pub(crate) fn then(mut self, then: Completion) -> Self {
        self.then = Some(then);
        self
    }

    /// It fails if one of these does, which are queued already.
    #[must_use]
    pub(crate) fn after(mut self, commits: Vec<PendingCommit>) -> Self {
        self.dependencies = commits;
        self
    }

    /// With something to do once no job that is sent later can come before it in the log.
    #[must_use]
    pub(crate) fn when_queued(mut self, work: impl FnOnce(PendingCommit) + Send + 'static) -> Self {
        let commit = self.commit.get_or_insert_default().clone();
        self.when_queued = Some(Box::new(move || work(commit)));
        self
    }

    pub(super) fn has_failed_dependency(&self) -> bool {
        self.dependencies.iter().any(PendingCommit::has_failed)
    }

    /// Tells those that depend on it whether it is durable and applied.
    pub(super) fn settle(&self, has_succeeded: bool) {
        if let Some(commit) = &self.commit {
            commit.end(has_succeeded);
        }
    }

    /// Hands over what must stay as it is while nobody knows whether the frame is in the log.
    pub(super) fn doubt(&mut self, at: Timestamp, frame: &Frame) -> Doubt {
        self.then = None;
        let mut relations = BTreeSet::new();
        for (_, record) in frame {
            if let Record::Write { changes, .. } | Record::Provisional { changes, .. } = record {
                relations.extend(changes.iter().map(|change| change.relation));
            }
        }
        if let Some(participant) = &self.participant {
            relations.extend(participant.written_relations());
            participant.set_phase(Phase::InDoubt);
        }
        Doubt { at, relations, _held: self.held.take() }
    }

    pub(super) fn end(mut self, result: Result<Timestamp, &Report>) {
        self.settle(result.is_ok());
        drop(self.held.take());
        if let Some(then) = self.then.take() {
            then(result.ok());
        }
        if let Some(answer) = self.answer.take() {
            // Who has stopped waiting needs no answer.
            let _gone = answer.send(result.map_err(Report::clone));
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.settle(false);
        if let Some(then) = self.then.take() {
            then(None);
        }
    }
}
