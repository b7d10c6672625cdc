//! Tests of the checker: it finds injected anomalies, and none in a correct database's histories.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::super::{Operation, Outcome, Transaction};
use super::*;

/// `"w1:5 r2:1,2"`: appends 5 to list 1, reads list 2. Times follow from the position: each begins
/// after the one before has ended, unless `together`.
fn transaction(at: u64, together: bool, outcome: Outcome, text: &str) -> Transaction {
    let operations = text.split_whitespace().map(|word| {
        let (list, rest) = word[1..].split_once(':').unwrap();
        let (list, values) = (
            list.parse().unwrap(),
            rest.split(',').filter_map(|value| value.parse().ok()).collect::<Vec<u64>>(),
        );
        if word.starts_with('w') {
            Operation::Append { list, value: values[0] }
        } else {
            Operation::Read { list, values }
        }
    });
    let (began, ended) = if together { (10, 1_000) } else { (at * 10, at * 10 + 5) };
    Transaction {
        client: usize::try_from(at).unwrap(),
        began,
        ended,
        outcome,
        operations: operations.collect(),
    }
}

fn history(level: Level, together: bool, texts: &[&str]) -> History {
    let transactions = texts.iter().zip(1..).map(|(text, at)| {
        let (outcome, text) = match text.split_at(1) {
            ("!", text) => (Outcome::Aborted, text),
            ("?", text) => (Outcome::Unknown, text),
            _ => (Outcome::Committed, *text),
        };
        transaction(at, together, outcome, text)
    });
    History { level, transactions: transactions.collect(), total: None }
}

/// What is found at each level, in what happens at the same time.
fn found(texts: &[&str]) -> [Vec<Kind>; 3] {
    Level::ALL.map(|level| kinds(&history(level, true, texts)))
}

fn kinds(history: &History) -> Vec<Kind> {
    let mut kinds: Vec<Kind> = check(history).iter().map(|anomaly| anomaly.kind).collect();
    kinds.dedup();
    kinds
}

fn everywhere(kind: Kind) -> [Vec<Kind>; 3] {
    [vec![kind], vec![kind], vec![kind]]
}

#[test]
fn a_serial_history_is_right() {
    let texts = ["w1:1 w2:2", "r1:1 w1:3", "!w1:4", "?w2:5", "?w2:6", "r2:2,6 r1:1,3"];
    for level in Level::ALL {
        assert_eq!(kinds(&history(level, false, &texts)), []);
    }
}

#[test]
fn dirty_writes_are_a_cycle_of_writes() {
    assert_eq!(found(&["w1:1 w2:2", "w1:3 w2:4", "r1:1,3 r2:4,2"]), everywhere(Kind::G0));
}

#[test]
fn aborted_and_intermediate_reads_are_found() {
    assert_eq!(found(&["!w1:1", "r1:1"]), everywhere(Kind::G1a));
    let both = vec![Kind::G1b, Kind::GSingle];
    assert_eq!(found(&["w1:1 w1:2", "r1:1", "r1:1,2"]), [vec![Kind::G1b], both.clone(), both]);
}

#[test]
fn a_circular_flow_of_information_is_found() {
    assert_eq!(found(&["w1:1 r2:2", "w2:2 r1:1"]), everywhere(Kind::G1c));
}

#[test]
fn read_skew_is_found_where_snapshots_are_kept() {
    let single = vec![Kind::GSingle];
    assert_eq!(found(&["w1:1 w2:2", "r1: r2:2", "r1:1 r2:2"]), [vec![], single.clone(), single]);
}

#[test]
fn a_lost_update_is_found_where_snapshots_are_kept() {
    let single = vec![Kind::GSingle];
    assert_eq!(found(&["r1: w1:1", "r1: w1:2", "r1:1,2"]), [vec![], single.clone(), single]);
}

#[test]
fn a_long_fork_breaks_snapshots_although_it_has_two_anti_dependencies() {
    let single = vec![Kind::GSingle];
    assert_eq!(
        found(&["w1:1", "w2:2", "r1:1 r2:", "r1: r2:2", "r1:1 r2:2"]),
        [vec![], single.clone(), single]
    );
}

#[test]
fn write_skew_is_found_where_transactions_are_serializable() {
    assert_eq!(
        found(&["r1: r2: w1:1", "r1: r2: w2:2", "r1:1 r2:2"]),
        [vec![], vec![], vec![Kind::G2]]
    );
}

#[test]
fn an_answer_that_is_out_of_date_is_found_at_every_level() {
    for level in Level::ALL {
        let anomalies = check(&history(level, false, &["w1:1", "r1:", "r1:1"]));
        let expected = if level == Level::ReadCommitted { Vec::new() } else { vec![Kind::GSingle] };
        let cycles: Vec<Kind> =
            anomalies.iter().map(|a| a.kind).filter(|kind| *kind != Kind::Stale).collect();
        assert_eq!(cycles, expected);
        assert!(anomalies.iter().any(|anomaly| anomaly.kind == Kind::Stale));
        // At the same time, it is no anomaly.
        assert_eq!(kinds(&history(level, true, &["w1:1", "r1:", "r1:1"])), []);
    }
}

#[test]
fn a_commit_that_is_visible_in_part_is_found_at_every_level() {
    for level in Level::ALL {
        assert!(
            kinds(&history(level, true, &["w1:1 w2:2", "r1:1 r2:", "r2:2"]))
                .contains(&Kind::VisibleInPart)
        );
        // By two readers, one after the other, while the commit is not acknowledged yet.
        let mut apart = history(level, false, &["w1:1 w2:2", "r1:1", "r2:", "r2:2"]);
        apart.transactions[0].ended = 1_000;
        assert!(kinds(&apart).contains(&Kind::VisibleInPart));
        // When the readers overlap, the second may have been the first.
        apart.transactions[1].ended = 1_000;
        assert_eq!(kinds(&apart), []);
    }
}

/// Effects before their causes: who sees the second commit must see the first, which was
/// acknowledged before the second began.
#[test]
fn a_causal_reverse_is_found() {
    let mut reverse = history(Level::ReadCommitted, false, &["w1:1", "w2:2", "r1: r2:2", "r1:1"]);
    reverse.transactions[2].began = 1;
    assert_eq!(kinds(&reverse), [], "each statement has a snapshot of its own");
    for level in [Level::RepeatableRead, Level::Serializable] {
        reverse.level = level;
        assert_eq!(kinds(&reverse), [Kind::GSingle]);
    }
}

#[test]
fn what_is_lost_doubled_torn_or_made_up_is_found() {
    let alone = |texts: &[&str]| kinds(&history(Level::ReadCommitted, false, texts));
    assert_eq!(alone(&["w1:1", "w1:2", "r1:2"]), [Kind::Stale]);
    assert_eq!(alone(&["w1:1", "r1:1,1"]), [Kind::DuplicateElement]);
    assert_eq!(alone(&["w1:1", "r1:1,9"]), [Kind::GarbageRead]);
    let forks =
        history(Level::ReadCommitted, true, &["w1:1", "w1:2", "w1:3", "r1:1,2", "r1:1,3,2"]);
    assert_eq!(kinds(&forks), [Kind::IncompatibleOrder]);
    let mut bank = history(Level::ReadCommitted, true, &["w1:1"]);
    bank.total = Some(100);
    bank.transactions[0].operations.push(Operation::Total(99));
    assert_eq!(kinds(&bank), [Kind::WrongTotal]);
}

#[test]
fn a_transaction_sees_what_it_has_written() {
    assert_eq!(found(&["w1:1 r1:", "r1:1"])[0], [Kind::Internal]);
    let both = vec![Kind::Internal, Kind::GSingle];
    assert_eq!(found(&["r1: w2:9 r1:1", "w1:1"]), [vec![], both.clone(), both]);
}

#[test]
fn an_unknown_outcome_counts_once_it_is_seen() {
    assert_eq!(found(&["?w1:1 w2:2", "r1:1 r2:", "r2:2"])[1], [Kind::VisibleInPart, Kind::GSingle]);
    assert_eq!(found(&["?w1:1 w2:2", "r1: r2:"]), [vec![], vec![], vec![]]);
}

/// What a database does wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    None,
    /// Reads see what is not committed.
    DirtyReads,
    /// A snapshot that is kept does not stop a write over what is newer.
    LostUpdates,
    /// Nobody looks at what was read.
    NoValidation,
    /// A snapshot may be older than its transaction.
    OldSnapshots,
    /// Of a commit of several writes, some are forgotten.
    TornCommits,
}

#[derive(Default)]
struct ActiveTransaction {
    snapshot: usize,
    began: u64,
    operations: Vec<Operation>,
    writes: Vec<(u32, u64)>,
    is_running: bool,
}

/// A database in which transactions run at the same time, one step after another. The state is the
/// sequence of commits.
struct Database {
    level: Level,
    fault: Fault,
    commits: Vec<Vec<(u32, u64)>>,
    now: u64,
    next: u64,
    done: Vec<Transaction>,
}

impl Database {
    fn list(&self, list: u32, up_to: usize) -> Vec<u64> {
        self.commits[..up_to]
            .iter()
            .flatten()
            .filter(|(of, _)| *of == list)
            .map(|(_, value)| *value)
            .collect()
    }

    /// The elements of `list` that the client at index `at` sees.
    fn read(&self, clients: &[ActiveTransaction], at: usize, list: u32) -> Vec<u64> {
        let up_to = if self.level == Level::ReadCommitted {
            self.commits.len()
        } else {
            clients[at].snapshot
        };
        let mut values = self.list(list, up_to);
        if self.fault == Fault::DirtyReads {
            let others = clients
                .iter()
                .enumerate()
                .filter(|(other, client)| *other != at && client.is_running);
            values.extend(
                others
                    .flat_map(|(_, client)| &client.writes)
                    .filter(|write| write.0 == list)
                    .map(|write| write.1),
            );
        }
        values
            .extend(clients[at].writes.iter().filter(|write| write.0 == list).map(|write| write.1));
        values
    }

    fn step(&mut self, clients: &mut [ActiveTransaction], at: usize, random: &mut StdRng) {
        const LISTS: u32 = 3;
        self.now += 1;
        if !clients[at].is_running {
            let back =
                if self.fault == Fault::OldSnapshots { random.random_range(0..3) } else { 0 };
            let snapshot = self.commits.len().saturating_sub(back);
            clients[at] = ActiveTransaction {
                snapshot,
                began: self.now,
                is_running: true,
                ..ActiveTransaction::default()
            };
            return;
        }
        let list = random.random_range(0..LISTS);
        match random.random_range(0..10) {
            0..4 => {
                let values = self.read(clients, at, list);
                clients[at].operations.push(Operation::Read { list, values });
            }
            4..7 => {
                // A row that another transaction has locked, or has changed since the snapshot,
                // aborts this transaction.
                let is_locked = clients.iter().enumerate().any(|(other, client)| {
                    other != at
                        && client.is_running
                        && client.writes.iter().any(|write| write.0 == list)
                });
                let keeps = self.level > Level::ReadCommitted && self.fault != Fault::LostUpdates;
                let is_newer = keeps
                    && self.list(list, clients[at].snapshot) != self.list(list, self.commits.len());
                if is_locked || is_newer {
                    return self.end(&mut clients[at], Outcome::Aborted);
                }
                self.next += 1;
                clients[at].writes.push((list, self.next));
                clients[at].operations.push(Operation::Append { list, value: self.next });
            }
            7..8 if self.fault != Fault::None => self.end(&mut clients[at], Outcome::Aborted),
            _ => {
                let holds = |operation: &Operation| match operation {
                    Operation::Read { list, .. } => {
                        self.list(*list, clients[at].snapshot)
                            == self.list(*list, self.commits.len())
                    }
                    _ => true,
                };
                let is_valid = self.level < Level::Serializable
                    || self.fault == Fault::NoValidation
                    || clients[at].writes.is_empty()
                    || clients[at].operations.iter().all(holds);
                let is_acknowledged = random.random_range(0..10) > 0;
                match (is_valid, is_acknowledged) {
                    (true, true) => self.end(&mut clients[at], Outcome::Committed),
                    (true, false) => self.end(&mut clients[at], Outcome::Unknown),
                    (false, _) => self.end(&mut clients[at], Outcome::Aborted),
                }
            }
        }
    }

    fn end(&mut self, client: &mut ActiveTransaction, outcome: Outcome) {
        let ActiveTransaction { began, operations, mut writes, .. } = std::mem::take(client);
        // Half of those without an answer have committed.
        if outcome == Outcome::Committed
            || outcome == Outcome::Unknown && self.now.is_multiple_of(2)
        {
            if self.fault == Fault::TornCommits && writes.len() > 1 && self.now.is_multiple_of(3) {
                writes.pop();
            }
            self.commits.push(writes);
        }
        self.now += 1;
        self.done.push(Transaction { client: 0, began, ended: self.now, outcome, operations });
    }
}

fn simulated(seed: u64, level: Level, fault: Fault) -> History {
    let mut random = StdRng::seed_from_u64(seed);
    let mut clients: Vec<ActiveTransaction> =
        (0..4).map(|_| ActiveTransaction::default()).collect();
    let mut database =
        Database { level, fault, commits: Vec::new(), now: 0, next: 0, done: Vec::new() };
    for _ in 0..300 {
        let at = random.random_range(0..clients.len());
        database.step(&mut clients, at, &mut random);
    }
    for client in clients.iter_mut().filter(|client| client.is_running) {
        database.end(client, Outcome::Aborted);
    }
    let lists: BTreeMap<u32, Vec<u64>> =
        (0..3).map(|list| (list, database.list(list, database.commits.len()))).collect();
    let operations =
        lists.into_iter().map(|(list, values)| Operation::Read { list, values }).collect();
    let last = Transaction {
        client: 9,
        began: database.now + 1,
        ended: database.now + 2,
        outcome: Outcome::Committed,
        operations,
    };
    database.done.push(last);
    History { level, transactions: database.done, total: None }
}

const SEEDS: u64 = 300;

#[test]
fn a_right_database_has_no_anomaly() {
    for level in Level::ALL {
        for seed in 0..SEEDS {
            let history = simulated(seed, level, Fault::None);
            let anomalies = check(&history);
            assert!(anomalies.is_empty(), "seed {seed}: {}", AnomalyReport(&history, &anomalies));
        }
    }
}

#[test]
fn a_stronger_level_forbids_what_a_weaker_one_allows() {
    for (runs_at, checked_at) in [
        (Level::ReadCommitted, Level::RepeatableRead),
        (Level::ReadCommitted, Level::Serializable),
        (Level::RepeatableRead, Level::Serializable),
    ] {
        let broken = |seed| {
            let history = History { level: checked_at, ..simulated(seed, runs_at, Fault::None) };
            !check(&history).is_empty()
        };
        assert!((0..SEEDS).any(broken), "{runs_at:?} looks like {checked_at:?}");
    }
}

#[test]
fn a_wrong_database_is_found_out() {
    for (level, fault, kind) in [
        (Level::ReadCommitted, Fault::DirtyReads, Kind::G1a),
        (Level::RepeatableRead, Fault::LostUpdates, Kind::GSingle),
        (Level::Serializable, Fault::NoValidation, Kind::G2),
        (Level::RepeatableRead, Fault::OldSnapshots, Kind::Stale),
        (Level::ReadCommitted, Fault::TornCommits, Kind::Stale),
    ] {
        let found = (0..SEEDS)
            .filter(|seed| {
                check(&simulated(*seed, level, fault)).iter().any(|anomaly| anomaly.kind == kind)
            })
            .count();
        assert!(found > 20, "{fault:?} at {level:?} was found in {found} of {SEEDS} histories");
    }
}
