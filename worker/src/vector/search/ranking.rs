//! The nearest rows that a search has read so far, by their exact distances.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use bytes::Bytes;
use common::floats::ordered_bits;
use common::ids::{Timestamp, TransactionId};
use rpc::reads::{Hit, SpanEnd};
use storage::{ReadOutcome, ScanEnd, ScanRange};
use vectors::distance::Target;

use super::{NearestReader, Part};
use crate::error::WorkerError;
use crate::read::after;
use crate::vector::Key;

/// Why a search has no answer.
pub(super) enum Halt {
    TooLong,
    TooLarge,
    Undecided(TransactionId),
    Failed(Box<WorkerError>),
}

impl<E: Into<WorkerError>> From<E> for Halt {
    fn from(error: E) -> Self {
        Self::Failed(Box::new(error.into()))
    }
}

/// A distance as bytes that sort, with NaN and then NULL at the end.
type Rank = [u8; 8];

pub(super) struct Ranking<'a> {
    reader: &'a NearestReader,
    target: Target<'a>,
    pub(super) at: Timestamp,
    pub(super) limit: usize,
    /// By [`Hit::key`].
    best: BTreeMap<Bytes, (Timestamp, Bytes)>,
    bytes: usize,
    /// The rows that were read by key, and whether each counts as found by a graph.
    read: HashMap<Key, bool>,
}

impl<'a> Ranking<'a> {
    pub(super) fn new(reader: &'a NearestReader, at: Timestamp) -> Self {
        let space = reader.definition.index.space;
        let target = Target::new(space.metric, space.operands, &reader.nearest.target);
        let limit = reader.request.limit.unwrap_or(reader.request.rows_max) as usize;
        let read = HashMap::with_capacity(32);
        Self { reader, target, at, limit, best: BTreeMap::new(), bytes: 0, read }
    }

    /// The graph may have such a row with another vector, so it says nothing of how far to search.
    pub(super) fn add_pending(&mut self, part: &Part<'_>, key: Key) -> Result<(), Halt> {
        self.add_key(part, Key::clone(&key))?;
        self.read.insert(key, false);
        Ok(())
    }

    /// Reads a row once. Returns whether it is one of those that are asked for.
    pub(super) fn add_key(&mut self, part: &Part<'_>, key: Key) -> Result<bool, Halt> {
        if let Some(counts) = self.read.get(&key) {
            return Ok(*counts);
        }
        let request = &self.reader.request;
        let counts = match part.view.get(request.relation, &key, self.at, request.context.own)? {
            ReadOutcome::Missing => false,
            ReadOutcome::Undecided(transaction) => return Err(Halt::Undecided(transaction)),
            ReadOutcome::Row { version, value } => {
                self.add_row(&key, version, &value, || value.clone())?
            }
        };
        self.read.insert(key, counts);
        Ok(counts)
    }

    pub(super) fn scan(&mut self, part: &Part<'_>) -> Result<(), Halt> {
        let (reader, at, mut failure) = (self.reader, self.at, None);
        for span in part.spans {
            let hi = match &span.end {
                SpanEnd::Key => Some(after(&span.lo)),
                SpanEnd::Before(hi) => Some(hi.clone()),
                SpanEnd::Open => None,
            };
            let relation = reader.request.relation;
            let range = ScanRange { relation, lo: &span.lo, hi: hi.as_deref(), reverse: false };
            let mut visit = |key: &[u8], version, row: &[u8]| {
                let add = |()| self.add_row(key, version, row, || Bytes::copy_from_slice(row));
                failure = reader.allow(usize::MAX).and_then(add).err();
                if failure.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            };
            let end = part.view.scan(range, at, reader.request.context.own, &mut visit)?;
            if let ScanEnd::Undecided(transaction) = end {
                return Err(Halt::Undecided(transaction));
            }
            failure.take().map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    fn add_row(
        &mut self,
        key: &[u8],
        version: Timestamp,
        row: &[u8],
        owned: impl FnOnce() -> Bytes,
    ) -> Result<bool, Halt> {
        let Some(vector) = self.reader.definition.vector(row)? else { return Ok(false) };
        let distance = vector.and_then(|vector| self.target.distance(&vector));
        let rank: Rank = distance.map_or(u64::MAX, ordered_bits).to_be_bytes();
        let is_after = |other: &Bytes| Some((&rank, key)) > other.split_first_chunk();
        if !self.reader.nearest.after.as_ref().is_none_or(is_after) {
            return Ok(false);
        }
        if self.best.len() == self.limit && self.best.keys().next_back().is_none_or(is_after) {
            return Ok(true);
        }
        if self.best.insert([&rank, key].concat().into(), (version, owned())).is_none() {
            self.bytes += row.len();
        }
        if self.best.len() > self.limit {
            self.bytes -= self.best.pop_last().map_or(0, |(_, (_, row))| row.len());
        }
        if self.bytes > self.reader.request.bytes_max as usize {
            Err(Halt::TooLarge)
        } else {
            Ok(true)
        }
    }

    pub(super) fn into_hits(self) -> Vec<Hit> {
        let hit = |(key, (version, value)): (Bytes, _)| Hit {
            row_key: Some(key.slice(size_of::<Rank>()..)),
            key,
            version,
            value,
        };
        self.best.into_iter().map(hit).collect()
    }
}
