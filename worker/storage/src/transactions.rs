//! The transaction table: what the log says about each transaction, for readers that meet tagged
//! versions.
//!
//! The table is a function of the log: a checkpoint stores it as it was at its position, recovery
//! applies the log's records after that. It is sharded, so that readers rarely meet the one writer.
//!
//! Old decisions are forgotten, whatever snapshots are open. What the table still has says how far
//! that may have gone ([`forgetting_bound`]), so every copy knows it, also after a restart.
//!
//! ROLLBACK TO removes nothing: it notes from when to when the transaction's versions are void
//! ([`Undone`]). A version's key has the timestamp of its writing, so that says it all, however
//! many versions there are; flushes and merges drop them in time.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use common::ids::IdMap;
use common::ids::{GroupId, LogPosition, Timestamp, TransactionId};
use common::simulation;
use parking_lot::RwLock;
use table_files::Fate;

use crate::record::{Record, TransactionState};

const SHARDS: usize = 32;
/// So many decisions are remembered even if nothing needs them any more, for those who ask late.
const REMEMBERED_DECISIONS: u64 = 65_536;
/// So are all that lie within this many timestamps of the newest one: about ten seconds.
const REMEMBERED_SPAN: u64 = 10_000_000 << 10;

/// For some groups: a timestamp, and their only prepares below it that have no decision.
pub type UndecidedPrepares = HashMap<GroupId, (Timestamp, BTreeSet<TransactionId>)>;

/// See [`REMEMBERED_DECISIONS`].
pub(crate) fn remembered_decisions() -> usize {
    simulation::shrunk("remembered decisions", 1, REMEMBERED_DECISIONS) as usize
}

/// The timestamp below which decisions may be forgotten, for a log whose newest one is `newest`.
/// It follows from the decisions at or above it alone, so forgetting the others does not lower it.
pub(crate) fn forgetting_bound(entries: &[(TransactionId, Entry)], newest: Timestamp) -> Timestamp {
    let mut times: Vec<_> = entries.iter().filter_map(|(id, entry)| entry.time(*id)).collect();
    let Some(older) = times.len().checked_sub(remembered_decisions()) else {
        return Timestamp::MIN;
    };
    let span = simulation::shrunk("remembered span", 1 << 20, REMEMBERED_SPAN);
    (*times.select_nth_unstable(older).1).min(Timestamp(newest.0.saturating_sub(span)))
}

/// What a reader needs to know about a tagged version of another transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// Open, aborted or unknown: not there.
    Absent,
    Prepared(Timestamp),
    Committed(Timestamp),
}

/// Spans of writing timestamps whose versions are void, in order and apart.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Undone(Option<Arc<Vec<Span>>>);

/// The versions above `after` and below `at`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Span {
    pub(crate) after: Timestamp,
    pub(crate) at: Timestamp,
    /// The end of the frame that says so.
    pub(crate) noted: LogPosition,
}

impl Undone {
    pub(crate) fn spans(&self) -> &[Span] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// The span that a version written then is in.
    #[inline]
    pub(crate) fn span_of(&self, written: Timestamp) -> Option<&Span> {
        let spans = self.0.as_deref()?;
        let first = spans.partition_point(|span| span.at <= written);
        spans.get(first).filter(|span| span.after < written)
    }

    /// Adds a span that ends above all others. What it covers is in it from now on.
    pub(crate) fn add(&mut self, mut span: Span) {
        let spans = Arc::make_mut(self.0.get_or_insert_default());
        while let Some(last) = spans.last().filter(|last| last.at >= span.after) {
            if last.at >= span.at {
                // Replayed: it is there already.
                return;
            }
            span.after = span.after.min(last.after);
            spans.pop();
        }
        spans.push(span);
    }
}

/// One transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) state: State,
    pub(crate) undone: Undone,
}

impl Entry {
    pub(crate) fn new(state: State) -> Self {
        Self { state, undone: Undone::default() }
    }

    /// The participants that prepared together with this group.
    fn participants(&self) -> Arc<[GroupId]> {
        match &self.state {
            State::Prepared { participants, .. } | State::Committed { participants, .. } => {
                Arc::clone(participants)
            }
            State::Open | State::Aborted { .. } => Arc::default(),
        }
    }

    /// Whether a group may still ask what became of it: a participant that is not known to have
    /// its decision.
    pub(crate) fn may_be_asked(
        &self,
        id: TransactionId,
        decided_up_to: &HashMap<GroupId, Timestamp>,
        undecided: &UndecidedPrepares,
    ) -> bool {
        let State::Committed { at, participants, .. } = &self.state else { return false };
        !participants.iter().all(|group| {
            decided_up_to.get(group).is_some_and(|up_to| at < up_to)
                || undecided.get(group).is_some_and(|(below, ids)| at < below && !ids.contains(&id))
        })
    }

    /// The timestamp by which a decision ages: that of the commit, or the id of an abort.
    pub(crate) fn time(&self, id: TransactionId) -> Option<Timestamp> {
        match self.state {
            State::Open | State::Prepared { .. } => None,
            State::Committed { at, .. } => Some(at),
            State::Aborted { .. } => Some(Timestamp(id.0)),
        }
    }

    /// Where the decision stands.
    pub(crate) fn decided(&self) -> Option<LogPosition> {
        self.state.decided()
    }
}

/// How far a transaction is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Open,
    Prepared {
        at: Timestamp,
        participants: Arc<[GroupId]>,
    },
    /// `decided` is the end of the frame with the decision. The participants may ask for it.
    Committed {
        at: Timestamp,
        decided: LogPosition,
        participants: Arc<[GroupId]>,
    },
    Aborted {
        decided: LogPosition,
    },
}

impl State {
    fn decided(&self) -> Option<LogPosition> {
        match self {
            Self::Open | Self::Prepared { .. } => None,
            Self::Committed { decided, .. } | Self::Aborted { decided } => Some(*decided),
        }
    }
}

/// All transactions that a caller may still ask for.
#[derive(Debug)]
pub(crate) struct TransactionTable {
    shards: [RwLock<IdMap<TransactionId, Entry>>; SHARDS],
    /// Outcomes of prepared transactions that the log does not have yet; only readers know of them.
    /// Locked after a shard.
    assumed: RwLock<IdMap<TransactionId, Outcome>>,
}

impl TransactionTable {
    pub(crate) fn new() -> Self {
        Self { shards: std::array::from_fn(|_| RwLock::default()), assumed: RwLock::default() }
    }

    fn shard(&self, id: TransactionId) -> &RwLock<IdMap<TransactionId, Entry>> {
        // Ids are timestamps: their low bits alone may all be equal.
        &self.shards[(id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59) as usize % SHARDS]
    }

    /// Shows readers the outcome of a prepared transaction before the log has it. Does nothing for
    /// a transaction in any other state.
    pub(crate) fn assume_decided(&self, id: TransactionId, outcome: Option<Timestamp>) {
        let shard = self.shard(id).read();
        if shard.get(&id).is_some_and(|entry| matches!(entry.state, State::Prepared { .. })) {
            self.assumed.write().insert(id, outcome.map_or(Outcome::Absent, Outcome::Committed));
        }
    }

    /// What tagged versions of that transaction mean, and which of them are void.
    pub(crate) fn outcome(&self, id: TransactionId) -> (Outcome, Undone) {
        let shard = self.shard(id).read();
        let Some(entry) = shard.get(&id) else { return (Outcome::Absent, Undone::default()) };
        let outcome = match &entry.state {
            State::Open | State::Aborted { .. } => Outcome::Absent,
            State::Prepared { at, .. } => {
                self.assumed.read().get(&id).copied().unwrap_or(Outcome::Prepared(*at))
            }
            State::Committed { at, .. } => Outcome::Committed(*at),
        };
        (outcome, entry.undone.clone())
    }

    /// What has become of an intent, by what the log up to `position` says. The last transaction
    /// is remembered, since neighbours are often of the same one.
    pub(crate) fn fates(&self, position: LogPosition) -> impl Fn(TransactionId, Timestamp) -> Fate {
        let last = RefCell::new(None::<(TransactionId, Option<Entry>)>);
        move |id, written| {
            let last = &mut *last.borrow_mut();
            last.take_if(|(known, _)| *known != id);
            let Some(entry) = &last.get_or_insert_with(|| (id, self.entry(id))).1 else {
                return Fate::Undecided;
            };
            if entry.undone.span_of(written).is_some_and(|span| span.noted <= position) {
                return Fate::Aborted;
            }
            match entry.state {
                State::Aborted { decided } if decided <= position => Fate::Aborted,
                State::Committed { at, decided, .. } if decided <= position => Fate::Committed(at),
                State::Open
                | State::Prepared { .. }
                | State::Committed { .. }
                | State::Aborted { .. } => Fate::Undecided,
            }
        }
    }

    pub(crate) fn entry(&self, id: TransactionId) -> Option<Entry> {
        self.shard(id).read().get(&id).cloned()
    }

    pub(crate) fn state(&self, id: TransactionId) -> TransactionState {
        match self.entry(id).map(|entry| entry.state) {
            None => TransactionState::Unknown,
            Some(State::Open) => TransactionState::Open,
            Some(State::Prepared { at, participants }) => {
                TransactionState::Prepared { at, participants: participants.to_vec() }
            }
            Some(State::Committed { at, .. }) => TransactionState::Committed(at),
            Some(State::Aborted { .. }) => TransactionState::Aborted,
        }
    }

    /// Applies a record of the frame that ends at `end`. Applying again changes nothing.
    pub(crate) fn apply(&self, record: &Record, end: LogPosition) {
        match record {
            Record::Provisional { transaction, .. } => {
                // The common case is a transaction that is known: no write lock for it.
                if !self.shard(*transaction).read().contains_key(transaction) {
                    self.shard(*transaction)
                        .write()
                        .entry(*transaction)
                        .or_insert(Entry::new(State::Open));
                }
            }
            Record::Prepare { transaction, at, participants } => {
                let mut shard = self.shard(*transaction).write();
                let entry = shard.entry(*transaction).or_insert(Entry::new(State::Open));
                if entry.decided().is_none() {
                    entry.state =
                        State::Prepared { at: *at, participants: participants.as_slice().into() };
                }
            }
            Record::Decide { transaction, outcome } => {
                let mut shard = self.shard(*transaction).write();
                let entry = shard.entry(*transaction).or_insert(Entry::new(State::Open));
                if matches!(entry.state, State::Prepared { .. }) {
                    self.assumed.write().remove(transaction);
                }
                if entry.decided().is_none() {
                    entry.state = match outcome {
                        Some(at) => State::Committed {
                            at: *at,
                            decided: end,
                            participants: entry.participants(),
                        },
                        None => State::Aborted { decided: end },
                    };
                }
            }
            Record::Undo { transaction, after, at } => {
                if let Some(entry) = self.shard(*transaction).write().get_mut(transaction) {
                    entry.undone.add(Span { after: *after, at: *at, noted: end });
                }
            }
            Record::Write { .. }
            | Record::Metadata { .. }
            | Record::DropRange { .. }
            | Record::FilePiece { .. }
            | Record::Attach(_)
            | Record::Opaque(_) => {}
        }
    }

    /// A table with the entries that a checkpoint stored.
    pub(crate) fn restored(entries: Vec<(TransactionId, Entry)>) -> Self {
        let table = Self::new();
        for (id, entry) in entries {
            table.shard(id).write().insert(id, entry);
        }
        table
    }

    /// A copy of all entries, by id.
    pub(crate) fn entries(&self) -> Vec<(TransactionId, Entry)> {
        let mut all: Vec<_> = self
            .shards
            .iter()
            .flat_map(|shard| {
                shard.read().iter().map(|(id, entry)| (*id, entry.clone())).collect::<Vec<_>>()
            })
            .collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        all
    }

    /// Forgets transactions.
    pub(crate) fn forget(&self, ids: &HashSet<TransactionId>) {
        for shard in &self.shards {
            shard.write().retain(|id, _| !ids.contains(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_of_forgetting_follows_from_what_is_remembered() {
        let commit = |at: u64| {
            let (decided, participants) = (LogPosition(at), Arc::default());
            let state = State::Committed { at: Timestamp(at), decided, participants };
            (TransactionId(at - 1), Entry::new(state))
        };
        let mut entries: Vec<_> = (1..REMEMBERED_DECISIONS).map(commit).collect();
        assert_eq!(forgetting_bound(&entries, Timestamp::MAX), Timestamp::MIN);
        entries.extend((REMEMBERED_DECISIONS..REMEMBERED_DECISIONS + 100).map(commit));
        assert_eq!(forgetting_bound(&entries, Timestamp(REMEMBERED_SPAN + 40)), Timestamp(40));
        assert_eq!(forgetting_bound(&entries, Timestamp::MAX), Timestamp(100));
        entries.retain(|(id, entry)| entry.time(*id) >= Some(Timestamp(100)));
        assert_eq!(forgetting_bound(&entries, Timestamp::MAX), Timestamp(100));
    }

    #[test]
    fn a_commit_is_remembered_until_all_participants_know_it() {
        let table = TransactionTable::new();
        let (id, participants) = (TransactionId(5), vec![GroupId(1), GroupId(2)]);
        table.apply(
            &Record::Prepare { transaction: id, at: Timestamp(8), participants },
            LogPosition(1),
        );
        table.apply(
            &Record::Decide { transaction: id, outcome: Some(Timestamp(10)) },
            LogPosition(2),
        );
        let entry = table.entry(id).unwrap();
        let may_be_asked = |reported: &[(u32, u64)]| {
            let reported =
                reported.iter().map(|(group, up_to)| (GroupId(*group), Timestamp(*up_to)));
            entry.may_be_asked(id, &reported.collect(), &HashMap::new())
        };
        assert!(may_be_asked(&[]), "nobody has reported anything");
        assert!(may_be_asked(&[(1, 20)]), "the other one has not reported anything");
        assert!(may_be_asked(&[(1, 20), (2, 10)]), "its prepare at 10 may be the one");
        assert!(!may_be_asked(&[(1, 20), (2, 11)]));

        let may_be_asked_beside = |below: u64, other: u64| {
            let named = (Timestamp(below), BTreeSet::from([TransactionId(other)]));
            let up_to = HashMap::from([(GroupId(1), Timestamp(20)), (GroupId(2), Timestamp(3))]);
            entry.may_be_asked(id, &up_to, &HashMap::from([(GroupId(2), named)]))
        };
        assert!(!may_be_asked_beside(11, 2), "only another transaction is undecided");
        assert!(may_be_asked_beside(11, 5), "this one is undecided");
        assert!(may_be_asked_beside(10, 2), "the report does not reach its prepare");

        // A commit by one group alone, and an abort, are nobody else's affair.
        table.apply(
            &Record::Decide { transaction: TransactionId(6), outcome: Some(Timestamp(10)) },
            LogPosition(3),
        );
        table.apply(
            &Record::Decide { transaction: TransactionId(7), outcome: None },
            LogPosition(4),
        );
        for id in [6, 7].map(TransactionId) {
            assert!(!table.entry(id).unwrap().may_be_asked(id, &HashMap::new(), &HashMap::new()));
        }
    }
}
