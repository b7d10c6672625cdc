//! Builds the dependency graph of a history, and reports the anomalies found while doing so.

use std::collections::{HashMap, HashSet};

use super::anomaly::{Anomaly, Kind};
use super::graph::{Edge, Graph};
use super::{History, Level, Operation, Outcome, Transaction};

/// What is known of the appends.
pub(crate) struct Dependencies<'a> {
    history: &'a History,
    /// Who has appended a value to a list.
    writers: HashMap<(u32, u64), usize>,
    /// The longest read of each list.
    orders: HashMap<u32, &'a [u64]>,
    /// Which transactions have committed, as far as the history shows.
    committed: Vec<bool>,
    pub(crate) anomalies: Vec<Anomaly>,
}

impl<'a> Dependencies<'a> {
    pub(crate) fn new(history: &'a History) -> Self {
        let mut found = Self {
            history,
            writers: HashMap::new(),
            orders: HashMap::new(),
            committed: history
                .transactions
                .iter()
                .map(|t| t.outcome == Outcome::Committed)
                .collect(),
            anomalies: Vec::new(),
        };
        found.note_writers();
        found.settle_unknown();
        found.note_orders();
        for at in 0..history.transactions.len() {
            if found.committed[at] {
                found.check_reads(at);
            }
        }
        found.check_stale();
        found.check_visible_in_part();
        found
    }

    fn transaction(&self, at: usize) -> &'a Transaction {
        &self.history.transactions[at]
    }

    fn report(&mut self, kind: Kind, transactions: &[usize], what: String) {
        self.anomalies.push(Anomaly { kind, transactions: transactions.to_vec(), what });
    }

    fn note_writers(&mut self) {
        for (at, transaction) in self.history.transactions.iter().enumerate() {
            for operation in &transaction.operations {
                if let Operation::Append { list, value } = operation {
                    let earlier = self.writers.insert((*list, *value), at);
                    assert!(earlier.is_none(), "the history appends {value} to list {list} twice");
                }
            }
        }
    }

    /// A transaction without an answer whose append was seen has committed, and what it has read
    /// counts.
    fn settle_unknown(&mut self) {
        let mut open: Vec<usize> =
            (0..self.committed.len()).filter(|at| self.committed[*at]).collect();
        while let Some(at) = open.pop() {
            for operation in &self.transaction(at).operations {
                let Operation::Read { list, values } = operation else { continue };
                for writer in
                    values.iter().filter_map(|value| self.writers.get(&(*list, *value)).copied())
                {
                    if !self.committed[writer]
                        && self.transaction(writer).outcome == Outcome::Unknown
                    {
                        self.committed[writer] = true;
                        open.push(writer);
                    }
                }
            }
        }
    }

    fn note_orders(&mut self) {
        let committed = self
            .history
            .transactions
            .iter()
            .zip(&self.committed)
            .filter(|(_, committed)| **committed);
        for operation in committed.flat_map(|(transaction, _)| &transaction.operations) {
            let Operation::Read { list, values } = operation else { continue };
            let longest = self.orders.entry(*list).or_insert(&[]);
            if values.len() > longest.len() {
                *longest = values;
            }
        }
    }

    fn check_reads(&mut self, at: usize) {
        let mut own: HashMap<u32, Vec<u64>> = HashMap::new();
        let mut seen: HashMap<u32, &[u64]> = HashMap::new();
        for operation in &self.transaction(at).operations {
            match operation {
                Operation::Append { list, value } => own.entry(*list).or_default().push(*value),
                Operation::Total(total) => {
                    if self.history.total.is_some_and(|expected| expected != *total) {
                        self.report(Kind::WrongTotal, &[at], format!("the accounts held {total}"));
                    }
                }
                Operation::Read { list, values } => {
                    let mine = own.entry(*list).or_default().clone();
                    self.check_read(at, *list, values);
                    self.check_own(at, *list, values, &mine, seen.get(list).copied());
                    let others = values.len().saturating_sub(mine.len());
                    seen.insert(*list, &values[..others]);
                }
            }
        }
    }

    /// What is read must be the beginning of the list, without what never happened.
    fn check_read(&mut self, at: usize, list: u32, values: &[u64]) {
        let order = self.orders.get(&list).copied().unwrap_or_default();
        if !order.starts_with(values) {
            let common = order.iter().zip(values).take_while(|(a, b)| a == b).count();
            let rest = |list: &[u64]| format!("{:?}", &list[common..list.len().min(common + 5)]);
            let what = format!(
                "list {list}: after {common} elements {} was read here and {} elsewhere",
                rest(values),
                rest(order)
            );
            self.report(Kind::IncompatibleOrder, &[at], what);
        }
        for (position, value) in values.iter().enumerate() {
            if values[..position].contains(value) {
                self.report(
                    Kind::DuplicateElement,
                    &[at],
                    format!("list {list} has {value} twice"),
                );
            }
            match self.writers.get(&(list, *value)).copied() {
                None => self.report(
                    Kind::GarbageRead,
                    &[at],
                    format!("nobody has appended {value} to list {list}"),
                ),
                Some(writer) if self.transaction(writer).outcome == Outcome::Aborted => {
                    self.report(
                        Kind::G1a,
                        &[at, writer],
                        format!("{value} of list {list} was never committed"),
                    );
                }
                Some(_) => {}
            }
        }
        let Some(last) = values.last() else { return };
        let Some(&writer) = self.writers.get(&(list, *last)) else { return };
        if writer != at && self.appends(writer, list).last() != Some(last) {
            self.report(
                Kind::G1b,
                &[at, writer],
                format!("list {list} was read up to {last}, in the middle of a transaction"),
            );
        }
    }

    /// A transaction sees its own appends at the end; one that keeps a snapshot sees nothing else
    /// that is new.
    fn check_own(
        &mut self,
        at: usize,
        list: u32,
        values: &[u64],
        own: &[u64],
        before: Option<&[u64]>,
    ) {
        if !values.ends_with(own) {
            self.report(
                Kind::Internal,
                &[at],
                format!("list {list} was read without the transaction's own {own:?} at its end"),
            );
            return;
        }
        let others = &values[..values.len() - own.len()];
        let Some(before) = before else { return };
        let is_right = if self.history.level == Level::ReadCommitted {
            others.starts_with(before)
        } else {
            others == before
        };
        if !is_right {
            self.report(
                Kind::Internal,
                &[at],
                format!(
                    "list {list} had {} elements of others, and then {}",
                    before.len(),
                    others.len()
                ),
            );
        }
    }

    fn appends(&self, at: usize, list: u32) -> impl Iterator<Item = &'a u64> {
        self.transaction(at).operations.iter().filter_map(move |operation| match operation {
            Operation::Append { list: to, value } if *to == list => Some(value),
            _ => None,
        })
    }

    /// An acknowledged append is in every read that begins later.
    fn check_stale(&mut self) {
        let mut stale = Vec::new();
        // For each position in a list, which of the appends from there on was acknowledged first.
        let first_ends: HashMap<u32, Vec<(u64, usize)>> = self
            .orders
            .iter()
            .map(|(list, order)| (*list, self.first_ends(*list, order)))
            .collect();
        let mut newest: HashMap<u32, (u64, usize)> = HashMap::new();
        for (at, transaction) in
            self.history.transactions.iter().enumerate().filter(|(at, _)| self.committed[*at])
        {
            for operation in &transaction.operations {
                let Operation::Read { list, values } = operation else { continue };
                let newest = newest.entry(*list).or_insert((transaction.began, at));
                *newest = (*newest).max((transaction.began, at));
                if let Some((ended, writer)) =
                    first_ends.get(list).and_then(|ends| ends.get(values.len()))
                    && *ended < transaction.began
                {
                    stale.push((
                        at,
                        *writer,
                        format!("list {list} was read without what was acknowledged before"),
                    ));
                }
            }
        }
        // What nobody has ever seen.
        for ((list, value), writer) in &self.writers {
            let transaction = self.transaction(*writer);
            let Some((began, reader)) = newest.get(list) else { continue };
            let is_seen = self.orders.get(list).is_some_and(|order| order.contains(value));
            if transaction.outcome == Outcome::Committed && transaction.ended < *began && !is_seen {
                stale.push((
                    *reader,
                    *writer,
                    format!("{value} was acknowledged, and nobody finds it in list {list}"),
                ));
            }
        }
        stale.sort_unstable();
        for (reader, writer, what) in stale {
            self.report(Kind::Stale, &[reader, writer], what);
        }
    }

    /// A commit that one read has seen is in every later read: of the same transaction, or of one
    /// that begins after the reader has ended.
    fn check_visible_in_part(&mut self) {
        let readers: Vec<usize> =
            (0..self.committed.len()).filter(|at| self.committed[*at]).collect();
        // For each writer, when the first of those that saw it ended, and who that was.
        let mut first_seen: HashMap<usize, (u64, usize)> = HashMap::new();
        for &at in &readers {
            let ended = (self.transaction(at).ended, at);
            for writer in
                self.reads(at).flat_map(|(list, values)| self.other_writers(at, list, values))
            {
                first_seen
                    .entry(writer)
                    .and_modify(|first| *first = ended.min(*first))
                    .or_insert(ended);
            }
        }
        let mut found = Vec::new();
        for at in readers {
            let (began, mut seen) = (self.transaction(at).began, HashSet::new());
            for (list, values) in self.reads(at) {
                let missing = self
                    .orders
                    .get(&list)
                    .and_then(|order| order.strip_prefix(values))
                    .unwrap_or_default();
                let earlier = |writer: usize| match first_seen.get(&writer) {
                    _ if seen.contains(&writer) => Some([at, writer, at]),
                    Some((ended, reader)) if *ended < began => Some([at, writer, *reader]),
                    _ => None,
                };
                found.extend(
                    self.other_writers(at, list, missing)
                        .find_map(earlier)
                        .map(|transactions| (transactions, list)),
                );
                seen.extend(self.other_writers(at, list, values));
            }
        }
        for (transactions, list) in found {
            self.report(
                Kind::VisibleInPart,
                &transactions,
                format!("list {list} was read without a commit that had been seen before"),
            );
        }
    }

    fn reads(&self, at: usize) -> impl Iterator<Item = (u32, &'a [u64])> {
        self.transaction(at).operations.iter().filter_map(|operation| match operation {
            Operation::Read { list, values } => Some((*list, values.as_slice())),
            Operation::Append { .. } | Operation::Total(_) => None,
        })
    }

    /// Who, other than the reader, has appended these values.
    fn other_writers(
        &self,
        reader: usize,
        list: u32,
        values: &[u64],
    ) -> impl Iterator<Item = usize> {
        values
            .iter()
            .filter_map(move |value| self.writers.get(&(list, *value)).copied())
            .filter(move |writer| *writer != reader)
    }

    fn first_ends(&self, list: u32, order: &[u64]) -> Vec<(u64, usize)> {
        let mut first = (u64::MAX, usize::MAX);
        let mut ends: Vec<(u64, usize)> = order
            .iter()
            .rev()
            .map(|value| {
                if let Some(writer) = self.writers.get(&(list, *value))
                    && self.transaction(*writer).outcome == Outcome::Committed
                {
                    first = first.min((self.transaction(*writer).ended, *writer));
                }
                first
            })
            .collect();
        ends.reverse();
        ends
    }

    /// The graph of committed transactions. The nodes after the transactions are points in time.
    pub(crate) fn graph(&self) -> Graph {
        let count = self.history.transactions.len();
        let mut ends: Vec<usize> =
            (0..count).filter(|at| self.transaction(*at).outcome == Outcome::Committed).collect();
        ends.sort_by_key(|at| self.transaction(*at).ended);
        let mut graph = Graph::new(count + ends.len());
        for (moment, at) in ends.iter().enumerate() {
            graph.add(*at, count + moment, Edge::RealTime);
            if moment > 0 {
                graph.add(count + moment - 1, count + moment, Edge::RealTime);
            }
        }
        for at in (0..count).filter(|at| self.committed[*at]) {
            let before = ends
                .partition_point(|end| self.transaction(*end).ended < self.transaction(at).began);
            if before > 0 {
                graph.add(count + before - 1, at, Edge::RealTime);
            }
            self.add_reads(&mut graph, at);
        }
        for (list, order) in &self.orders {
            for pair in order.windows(2) {
                if let (Some(first), Some(second)) =
                    (self.writers.get(&(*list, pair[0])), self.writers.get(&(*list, pair[1])))
                {
                    graph.add(*first, *second, Edge::WriteWrite);
                }
            }
        }
        graph
    }

    fn add_reads(&self, graph: &mut Graph, at: usize) {
        for operation in &self.transaction(at).operations {
            let Operation::Read { list, values } = operation else { continue };
            let is_own = |value: &u64| self.writers.get(&(*list, *value)) == Some(&at);
            let others =
                values.len() - values.iter().rev().take_while(|value| is_own(value)).count();
            if let Some(writer) =
                others.checked_sub(1).and_then(|last| self.writers.get(&(*list, values[last])))
            {
                graph.add(*writer, at, Edge::WriteRead);
            }
            // The next element of another transaction: this one's elements come from the same
            // commit.
            let order = self.orders.get(list).copied().unwrap_or_default();
            let next = order.get(others..).unwrap_or_default().iter().find(|value| !is_own(value));
            if let Some(writer) = next.and_then(|value| self.writers.get(&(*list, *value))) {
                graph.add(at, *writer, Edge::ReadWrite);
            }
        }
    }
}
