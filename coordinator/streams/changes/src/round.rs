//! One pass over the stream, from a position to the *resolved timestamp*: the lowest one that all
//! groups have closed. Everything up to there is final.
//!
//! It holds one answer of each group, whatever the size of a transaction. In a transaction of
//! weight `w` that begins at LSN `s`, a note is at `s + 8` plus the lengths of the notes before it,
//! the commit is at `s + w - 32`, and the end at `s + w`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::streams::Position;
use common::error::Report;
use common::ids::{GroupId, Oid, Timestamp};
use futures::future::try_join_all;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::stream_api::{PIECE_OVERHEAD, Piece, PieceKey, StreamReply, StreamRequest};
use schema::notes::{Entry, unpack};
use txn::coordinator::Coordinator;

/// Between two calls to a group that waits for a transaction.
const WAIT_PAUSE: Duration = Duration::from_millis(5);
const FIRST_NOTE: u64 = 8;

/// A committed transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Commit {
    pub at: Timestamp,
    /// The LSNs of its first note, of its commit, and after it.
    pub first: u64,
    pub lsn: u64,
    pub end: u64,
}

/// What a round finds.
#[derive(Debug)]
pub enum Event {
    Begin(Commit),
    /// With its LSN.
    Note(u64, Entry),
    End(Commit),
}

/// The rest of one group's pieces.
struct Source {
    group: GroupId,
    pieces: VecDeque<Piece>,
    /// Where to go on after them, if there may be more.
    more: Option<PieceKey>,
}

/// The transaction that is being read.
struct Open {
    commit: Commit,
    id: u64,
    /// Whether it is of the reader's database.
    is_wanted: bool,
    lsn: u64,
    /// The unread notes of the pieces that were begun.
    pieces: Vec<VecDeque<Entry>>,
}

/// See the module.
pub struct Round {
    coordinator: Arc<Coordinator>,
    database: Oid,
    resolved: Timestamp,
    sources: Vec<Source>,
    /// The LSN after the last transaction.
    lsn: u64,
    reached: Position,
    open: Option<Open>,
}

impl Commit {
    /// Its number for consumers, which no transaction near it has.
    pub fn xid(self) -> u32 {
        const RESERVED: u64 = 3;
        let number = self.lsn / PIECE_OVERHEAD % (u64::from(u32::MAX) - RESERVED) + RESERVED;
        u32::try_from(number).unwrap_or(u32::MAX)
    }

    /// In microseconds since 1970 UTC.
    pub fn micros(self) -> i64 {
        catalog::oracle::physical_micros(self.at)
    }
}

/// One call to a group's leader.
pub(crate) async fn call(
    coordinator: &Coordinator,
    group: GroupId,
    request: StreamRequest,
) -> Result<StreamReply, Report> {
    match coordinator.leader(group)?.maintenance(MaintenanceRequest::Stream(request)).await? {
        MaintenanceReply::Stream(reply) => Ok(reply),
        _ => Err(Report::internal("a group has answered another call")),
    }
}

/// Asks for a weight until no undecided transaction is in the way.
pub(crate) async fn weigh(
    coordinator: &Coordinator,
    group: GroupId,
    request: StreamRequest,
) -> Result<u64, Report> {
    loop {
        if let StreamReply::Weight(weight) = call(coordinator, group, request.clone()).await? {
            return Ok(weight);
        }
        tokio::time::sleep(WAIT_PAUSE).await;
    }
}

/// The groups that may have commits at or below a timestamp that was taken before this call.
pub async fn members(coordinator: &Coordinator) -> Result<Vec<GroupId>, Report> {
    coordinator.catch_up().await?;
    Ok(coordinator.cache.current().stream_members().collect())
}

impl Source {
    /// Reads on, and answers the group's closed timestamp.
    async fn fetch(
        &mut self,
        coordinator: &Coordinator,
        up_to: Timestamp,
        database: Oid,
    ) -> Result<Timestamp, Report> {
        let Some(from) = self.more else { return Ok(up_to) };
        let request = StreamRequest::Read { from, up_to, database };
        let StreamReply::Pieces { pieces, closed, has_more } =
            call(coordinator, self.group, request).await?
        else {
            return Err(Report::internal("a group has answered no pieces"));
        };
        let next = pieces.last().map_or(from, |last| last.key.successor());
        self.more = (has_more || closed < up_to).then_some(next);
        self.pieces.extend(pieces);
        Ok(closed)
    }
}

impl Round {
    /// A round over the changes of a database in some groups. It ends at `up_to`, or before it if a
    /// transaction is undecided.
    pub async fn begin(
        coordinator: &Arc<Coordinator>,
        (database, groups): (Oid, &[GroupId]),
        from: Position,
        up_to: Timestamp,
    ) -> Result<Self, Report> {
        let more = Some(PieceKey::after(from.at));
        let source = |&group| Source { group, pieces: VecDeque::new(), more };
        let mut sources: Vec<Source> = groups.iter().map(source).collect();
        let calls = sources.iter_mut().map(|source| source.fetch(coordinator, up_to, database));
        let resolved = try_join_all(calls).await?.into_iter().fold(up_to, Ord::min).max(from.at);
        for source in &mut sources {
            source.pieces.retain(|piece| piece.key.at <= resolved);
            source.more = source.more.filter(|next| next.at <= resolved);
        }
        let coordinator = Arc::clone(coordinator);
        Ok(Self {
            coordinator,
            database,
            resolved,
            sources,
            lsn: from.lsn,
            reached: from,
            open: None,
        })
    }

    /// The last position that it has passed. At its end, that is the resolved timestamp.
    pub fn reached(&self) -> Position {
        self.reached
    }

    /// `None` at its end. After an error it can be called again.
    pub async fn next(&mut self) -> Result<Option<Event>, Report> {
        loop {
            self.fill().await?;
            let fronts = self.sources.iter().enumerate();
            let first = fronts.filter_map(|(at, it)| Some((it.pieces.front()?.key, at))).min();
            let Some(open) = &mut self.open else {
                let Some((key, _)) = first else {
                    self.reached = Position { at: self.resolved, lsn: self.lsn };
                    return Ok(None);
                };
                let open = self.open_at(key).await?;
                let begin = open.is_wanted.then_some(Event::Begin(open.commit));
                self.open = Some(open);
                match begin {
                    Some(begin) => return Ok(Some(begin)),
                    None => continue,
                }
            };
            let own =
                first.filter(|(key, _)| (key.at, key.transaction) == (open.commit.at, open.id));
            let notes = open.pieces.iter().enumerate();
            let next = notes.filter_map(|(at, notes)| Some((notes.front()?.number, at))).min();
            match (own, next) {
                (Some((key, at)), _) if next.is_none_or(|(number, _)| key.number < number) => {
                    let piece = self.sources[at].pieces.pop_front().map(|piece| piece.notes);
                    open.pieces.retain(|notes| !notes.is_empty());
                    open.pieces.push(unpack(piece.unwrap_or_default())?.into());
                }
                (_, Some((_, at))) if let Some(entry) = open.pieces[at].pop_front() => {
                    open.lsn += entry.length;
                    return Ok(Some(Event::Note(open.lsn - entry.length, entry)));
                }
                _ => {
                    let (commit, is_wanted) = (open.commit, open.is_wanted);
                    (self.lsn, self.open) = (commit.end, None);
                    if is_wanted {
                        return Ok(Some(Event::End(commit)));
                    }
                }
            }
        }
    }

    /// Gives each source its next piece, unless it has none left.
    async fn fill(&mut self) -> Result<(), Report> {
        for source in &mut self.sources {
            while source.pieces.is_empty() && source.more.is_some() {
                // A new leader may have to learn a decision again.
                if source.fetch(&self.coordinator, self.resolved, self.database).await?
                    < self.resolved
                {
                    tokio::time::sleep(WAIT_PAUSE).await;
                }
            }
        }
        Ok(())
    }

    async fn open_at(&mut self, first: PieceKey) -> Result<Open, Report> {
        let is_own = |key: PieceKey| (key.at, key.transaction) == (first.at, first.transaction);
        let mut weight = 0;
        for source in &self.sources {
            let own = source.pieces.iter().take_while(|piece| is_own(piece.key));
            weight += own.map(|piece| piece.weight).sum::<u64>();
            if let Some(from) = source.more.filter(|next| is_own(*next)) {
                let request = StreamRequest::WeighRest { from };
                weight += weigh(&self.coordinator, source.group, request).await?;
            }
        }
        // Several transactions may have one timestamp.
        let before = Timestamp(first.at.0 - 1);
        if self.reached.at < before {
            self.reached = Position { at: before, lsn: self.lsn };
        }
        let (lsn, end) = (self.lsn + FIRST_NOTE, self.lsn + weight);
        Ok(Open {
            commit: Commit { at: first.at, first: lsn, lsn: end - PIECE_OVERHEAD / 2, end },
            id: first.transaction,
            is_wanted: first.database == self.database.0,
            lsn,
            pieces: Vec::new(),
        })
    }
}
