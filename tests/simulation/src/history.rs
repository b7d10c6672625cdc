//! The history of the clients' transactions, and the check that a correct database could have
//! produced it.
//!
//! Each append writes a number that is never written again to the end of a list, so that a list
//! shows the order of its transactions, and a read shows which of them the reader has seen. From
//! this follow the edges of a graph over transactions: one wrote before another (ww), read what
//! another wrote (wr), read what another overwrote (rw), or was acknowledged before another began
//! (rt).
//!
//! - At any level: no cycle of ww, wr and rt; nothing seen of what was not committed; all of a
//!   transaction or nothing; what was acknowledged is there and is seen by whoever begins later.
//! - Above READ COMMITTED: no cycle with one rw, of a reader at that level (a torn or stale
//!   snapshot, a lost update).
//! - Where all are serializable: no cycle at all.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use crate::workload::{BALANCE, KEYS};

/// An isolation level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Level {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

impl Level {
    pub(crate) fn sql(self) -> &'static str {
        match self {
            Self::ReadCommitted => "read committed",
            Self::RepeatableRead => "repeatable read",
            Self::Serializable => "serializable",
        }
    }
}

/// What the client knows of a transaction's end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Committed,
    Aborted,
    Unknown,
}

/// What a transaction did.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Append {
        key: u32,
        value: u32,
        is_undone: bool,
    },
    Read {
        key: u32,
        began: u64,
        values: Vec<u32>,
    },
    /// Of all balances.
    Sum(i64),
    Savepoint,
    /// To the last savepoint.
    RolledBack,
}

/// A transaction, as its client saw it.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) level: Level,
    pub(crate) began: u64,
    pub(crate) ended: u64,
    pub(crate) outcome: Outcome,
    pub(crate) events: Vec<Event>,
}

impl Record {
    /// The appends since the last savepoint are undone.
    pub(crate) fn undo(&mut self) {
        self.events.push(Event::RolledBack);
        for event in self.events.iter_mut().rev() {
            match event {
                Event::Append { is_undone, .. } => *is_undone = true,
                Event::Savepoint => return,
                Event::Read { .. } | Event::Sum(_) | Event::RolledBack => {}
            }
        }
    }

    fn appends(&self) -> impl Iterator<Item = (u32, u32)> {
        self.events.iter().filter_map(|event| match event {
            Event::Append { key, value, is_undone: false } => Some((*key, *value)),
            _ => None,
        })
    }
}

#[derive(Default)]
struct State {
    clock: u64,
    value: u32,
    records: Vec<Record>,
}

/// All transactions.
#[derive(Default)]
pub(crate) struct History(Mutex<State>);

impl History {
    /// A point in time.
    pub(crate) fn now(&self) -> u64 {
        let mut state = self.0.lock();
        state.clock += 1;
        state.clock
    }

    /// A number that was never appended.
    pub(crate) fn next_value(&self) -> u32 {
        let mut state = self.0.lock();
        state.value += 1;
        state.value
    }

    pub(crate) fn begin(&self, level: Level) -> Record {
        Record {
            level,
            began: self.now(),
            ended: u64::MAX,
            outcome: Outcome::Aborted,
            events: Vec::new(),
        }
    }

    pub(crate) fn end(&self, mut record: Record) {
        record.ended = self.now();
        self.0.lock().records.push(record);
    }

    /// Compares with the lists as they are at the end. An error says what cannot be.
    pub(crate) fn check(&self, lists: &BTreeMap<u32, Vec<u32>>) -> Result<(), String> {
        let records = self.0.lock().records.clone();
        let mut check = Check::new(&records, lists)?;
        check.reads()?;
        check.edges();
        check.cycles()
    }

    pub(crate) fn committed(&self) -> usize {
        self.0.lock().records.iter().filter(|record| record.outcome == Outcome::Committed).count()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Edge {
    Ww,
    Wr,
    Rw,
    Rt,
}

struct Check<'a> {
    records: &'a [Record],
    lists: &'a BTreeMap<u32, Vec<u32>>,
    /// Who appended a number.
    writers: BTreeMap<u32, usize>,
    has_committed: Vec<bool>,
    edges: BTreeSet<(usize, usize, Edge)>,
}

impl<'a> Check<'a> {
    fn new(records: &'a [Record], lists: &'a BTreeMap<u32, Vec<u32>>) -> Result<Self, String> {
        let mut writers = BTreeMap::new();
        for (number, record) in records.iter().enumerate() {
            writers.extend(record.appends().map(|(_, value)| (value, number)));
        }
        let present: BTreeSet<u32> = lists.values().flatten().copied().collect();
        if present.len() != lists.values().map(Vec::len).sum::<usize>() {
            return Err(format!("a number is there twice: {lists:?}"));
        }
        if let Some(strange) = present.iter().find(|value| !writers.contains_key(value)) {
            return Err(format!(
                "number {strange} is there, although it was undone or never appended"
            ));
        }
        let mut has_committed = Vec::with_capacity(records.len());
        for record in records {
            let there = record
                .appends()
                .filter(|(key, value)| lists.get(key).is_some_and(|list| list.contains(value)))
                .count();
            let all = record.appends().count();
            has_committed.push(match record.outcome {
                Outcome::Committed if there == all => true,
                Outcome::Committed => {
                    return Err(format!(
                        "an acknowledged commit is lost, or a part of it: {record:?}"
                    ));
                }
                Outcome::Aborted if there == 0 => false,
                Outcome::Aborted => {
                    return Err(format!("what was rolled back is there: {record:?}"));
                }
                Outcome::Unknown if there == 0 => false,
                Outcome::Unknown if there == all => true,
                Outcome::Unknown => return Err(format!("a transaction is torn: {record:?}")),
            });
        }
        Ok(Self { records, lists, writers, has_committed, edges: BTreeSet::new() })
    }

    /// Each read must be a prefix of the final list, followed by the reader's own numbers.
    fn reads(&self) -> Result<(), String> {
        for record in self.records {
            let mut own: Vec<(u32, u32)> = Vec::new();
            let mut savepoint = 0;
            for event in &record.events {
                match event {
                    Event::Append { key, value, .. } => own.push((*key, *value)),
                    Event::Savepoint => savepoint = own.len(),
                    Event::RolledBack => own.truncate(savepoint),
                    Event::Sum(sum) => self.sum(record, *sum)?,
                    Event::Read { key, began, values } => {
                        self.read(record, &own, *key, *began, values)?
                    }
                }
            }
        }
        Ok(())
    }

    fn sum(&self, record: &Record, sum: i64) -> Result<(), String> {
        if record.level > Level::ReadCommitted && sum != BALANCE * KEYS.len() as i64 {
            return Err(format!("a snapshot has a sum of {sum}: {record:?}"));
        }
        Ok(())
    }

    /// What others had appended, of a read.
    fn others<'v>(&self, record: &Record, values: &'v [u32]) -> &'v [u32] {
        let own: BTreeSet<u32> = record
            .events
            .iter()
            .filter_map(
                |event| if let Event::Append { value, .. } = event { Some(*value) } else { None },
            )
            .collect();
        let own_count = values.iter().rev().take_while(|value| own.contains(value)).count();
        &values[..values.len() - own_count]
    }

    fn read(
        &self,
        record: &Record,
        own: &[(u32, u32)],
        key: u32,
        began: u64,
        values: &[u32],
    ) -> Result<(), String> {
        let list = self.lists.get(&key).map_or(&[][..], Vec::as_slice);
        let seen = self.others(record, values);
        if !list.starts_with(seen) {
            return Err(format!(
                "a read of list {key} saw {values:?}, but the list is {list:?}: {record:?}"
            ));
        }
        let own: Vec<u32> =
            own.iter().filter(|(of, _)| *of == key).map(|(_, value)| *value).collect();
        if values[seen.len()..] != own {
            return Err(format!(
                "a read of list {key} saw {values:?}, and should have seen {own:?} of its own: \
                 {record:?}"
            ));
        }
        if let (Some(last), Some(next)) = (seen.last(), list.get(seen.len()))
            && self.writers.get(last) == self.writers.get(next)
        {
            return Err(format!(
                "a read of list {key} saw half of a transaction: {values:?} of {list:?}: \
                 {record:?}"
            ));
        }
        // Its own version of a row hides all others. There is a later one only if it has lost its
        // lock, and then it must not commit.
        if !own.is_empty() && record.outcome == Outcome::Aborted {
            return Ok(());
        }
        // At the snapshot, or at the statement.
        let since = if record.level == Level::ReadCommitted { began } else { record.began };
        let missed = list[seen.len()..].iter().find(|value| {
            let writer = self.writers.get(value).map(|writer| &self.records[*writer]);
            writer
                .is_some_and(|writer| writer.outcome == Outcome::Committed && writer.ended < since)
        });
        match missed {
            Some(missed) => Err(format!(
                "a read of list {key} missed {missed}, which was acknowledged before: {record:?}"
            )),
            None => Ok(()),
        }
    }

    fn edges(&mut self) {
        let mut edges = BTreeSet::new();
        for list in self.lists.values() {
            let writers: Vec<usize> = list.iter().map(|value| self.writers[value]).collect();
            edges.extend(
                writers
                    .windows(2)
                    .filter(|pair| pair[0] != pair[1])
                    .map(|pair| (pair[0], pair[1], Edge::Ww)),
            );
        }
        for (reader, record) in
            self.records.iter().enumerate().filter(|(number, _)| self.has_committed[*number])
        {
            for event in &record.events {
                let Event::Read { key, values, .. } = event else { continue };
                let (seen, list) = (self.others(record, values), &self.lists[key]);
                if let Some(last) = seen.last() {
                    edges.insert((self.writers[last], reader, Edge::Wr));
                }
                if let Some(next) = list.get(seen.len()).filter(|next| self.writers[next] != reader)
                {
                    edges.insert((reader, self.writers[next], Edge::Rw));
                }
            }
        }
        for (first, before) in self
            .records
            .iter()
            .enumerate()
            .filter(|(_, record)| record.outcome == Outcome::Committed)
        {
            let later = self.records.iter().enumerate().filter(|(number, after)| {
                self.has_committed[*number] && before.ended < after.began
            });
            edges.extend(later.map(|(second, _)| (first, second, Edge::Rt)));
        }
        self.edges = edges.into_iter().filter(|(from, to, _)| from != to).collect();
    }

    /// A path between two transactions along edges of the allowed kinds.
    fn path(&self, from: usize, to: usize, allows: &dyn Fn(Edge) -> bool) -> Option<Vec<usize>> {
        let mut reached: BTreeMap<usize, usize> = BTreeMap::new();
        let mut open = vec![from];
        while let Some(at) = open.pop() {
            for (_, next, edge) in self.edges.range((at, 0, Edge::Ww)..(at + 1, 0, Edge::Ww)) {
                if !allows(*edge) || reached.contains_key(next) {
                    continue;
                }
                reached.insert(*next, at);
                if *next == to {
                    let mut path = vec![to];
                    while path.len() == 1 || path.last() != Some(&from) {
                        path.push(reached[path.last().unwrap_or(&to)]);
                    }
                    path.reverse();
                    return Some(path);
                }
                open.push(*next);
            }
        }
        None
    }

    fn cycles(&self) -> Result<(), String> {
        let report = |what: &str, path: Vec<usize>| {
            let steps: Vec<String> = path
                .iter()
                .map(|number| format!("  {number}: {:?}", self.records[*number]))
                .collect();
            Err(format!("{what}, of transactions {path:?}:\n{}", steps.join("\n")))
        };
        let all_serializable =
            self.records.iter().all(|record| record.level == Level::Serializable);
        for number in 0..self.records.len() {
            if let Some(path) = self.path(number, number, &|edge| edge != Edge::Rw) {
                return report("a cycle of writes, reads and answers", path);
            }
            if all_serializable && let Some(path) = self.path(number, number, &|_| true) {
                return report("a cycle among serializable transactions", path);
            }
        }
        for (from, to, edge) in &self.edges {
            if *edge == Edge::Rw
                && self.records[*from].level > Level::ReadCommitted
                && let Some(path) = self.path(*to, *from, &|edge| edge != Edge::Rw)
            {
                return report("a snapshot that no moment had", path);
            }
        }
        Ok(())
    }
}
