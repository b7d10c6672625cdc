//! Runs against a list of all writes, with transactions, copies of old versions, drops, and merges
//! during which all of those go on. The files are tiny, so that there are several levels.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{Timestamp, TransactionId};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use table_files::{
    Access, Chores, Fate, FileOptions, FileWriter, KeyPart, KeyParts, KeySpan, Merge, MergePolicy,
    PageCache, Retention, Runs, Shape, Stamp, Version,
};

use crate::samples::{ID, Owned, finish, key, read};

#[derive(Clone, Debug)]
struct Transaction {
    fate: Fate,
    /// The timestamps of the writes that it has undone.
    undone: BTreeSet<Timestamp>,
    locked: BTreeSet<Vec<u8>>,
    /// Whether flushes and merges know what has become of it.
    is_known: bool,
}

type Transactions = BTreeMap<TransactionId, Transaction>;

fn fate_in(transactions: &Transactions, tag: TransactionId, written: Timestamp) -> Fate {
    transactions.get(&tag).map_or(Fate::Undecided, |transaction| {
        if transaction.undone.contains(&written) { Fate::Aborted } else { transaction.fate }
    })
}

fn known_fate(transactions: &Transactions, tag: TransactionId, written: Timestamp) -> Fate {
    let is_known = transactions.get(&tag).is_some_and(|it| it.is_known);
    if is_known { fate_in(transactions, tag, written) } else { Fate::Undecided }
}

/// A reader's snapshot, and its own open transaction.
type Reader = (Timestamp, Option<TransactionId>);

struct World {
    random: StdRng,
    options: FileOptions,
    policy: MergePolicy,
    cache: Arc<PageCache>,
    key_len: usize,
    now: u64,
    oldest: Timestamp,
    /// Every version that was written and not dropped.
    written: BTreeMap<(Vec<u8>, Reverse<Timestamp>), Owned>,
    unflushed: BTreeSet<(Vec<u8>, Reverse<Timestamp>)>,
    transactions: Transactions,
    runs: Runs,
    /// A merge that was chosen, and whether anything has happened since that may spoil it.
    running: Option<(Merge, bool)>,
    depth: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let file_bytes = random.random_range(100..600);
        let kinds = [KeyPart::Fixed(0), KeyPart::Fixed(1), KeyPart::EndedBy(0), KeyPart::Rest];
        let parts = (0..seed % 4).map(|_| *kinds.choose(&mut random).unwrap()).collect();
        let key = KeyParts { skipped: random.random_range(0..2), parts };
        let shape = Shape { key, ..Shape::default() };
        Self {
            options: FileOptions { shape, block_bytes: 40, group_bytes: 100, file_bytes },
            policy: MergePolicy {
                fresh_runs: random.random_range(1..5),
                ratio: random.random_range(2..4),
                small_file_bytes: random.random_range(0..400),
            },
            cache: PageCache::new(50_000),
            key_len: random.random_range(1..5),
            random,
            now: 1_000,
            oldest: Timestamp::MIN,
            written: BTreeMap::new(),
            unflushed: BTreeSet::new(),
            transactions: Transactions::new(),
            runs: Runs::default(),
            running: None,
            depth: 0,
        }
    }

    fn tick(&mut self) -> Timestamp {
        self.now += 1;
        Timestamp(self.now)
    }

    fn open_transaction(&mut self) -> Option<TransactionId> {
        let open = self.transactions.iter().filter(|(_, it)| it.fate == Fate::Undecided);
        open.map(|(id, _)| *id).choose(&mut self.random)
    }

    fn add(&mut self, key: Vec<u8>, stamp: Stamp) {
        let value =
            self.random.random_ratio(2, 3).then(|| self.random.random::<[u8; 4]>().to_vec());
        self.unflushed.insert((key.clone(), Reverse(stamp.written)));
        self.written.insert((key.clone(), Reverse(stamp.written)), Owned { key, stamp, value });
    }

    fn write(&mut self) {
        let tag = self.open_transaction().filter(|_| self.random.random());
        let written = self.tick();
        let prefix = key(&mut self.random, 1);
        for _ in 0..self.random.random_range(1..12) {
            let key = [prefix.clone(), key(&mut self.random, self.key_len)].concat();
            let holders = self.transactions.iter().filter(|(_, it)| it.locked.contains(&key));
            if holders.map(|(id, _)| Some(*id)).all(|holder| holder == tag) {
                tag.inspect(|tag| {
                    _ = self.transactions.get_mut(tag).unwrap().locked.insert(key.clone())
                });
                self.add(key, Stamp { written, tag });
            }
        }
    }

    /// Adds a version below those that a key still has, as a move does that copies from new to old.
    fn copy_old_version(&mut self) {
        let Some((key, _)) = self.written.keys().choose(&mut self.random).cloned() else { return };
        let own: Vec<&Owned> = self.written.values().filter(|it| it.key == key).collect();
        // A deletion that every snapshot sees may be gone, and would hide no later copy.
        if own.iter().all(|it| it.value.is_some() || it.stamp.written > self.oldest)
            && self.running.is_none()
        {
            let written = Timestamp(own.last().unwrap().stamp.written.0.min(1_000) - 1);
            self.add(key, Stamp { written, tag: None });
            self.flush();
        }
    }

    fn end_transaction(&mut self) {
        let Some(id) = self.open_transaction() else { return };
        let at = self.tick();
        let last = self.written.values().filter(|it| it.stamp.tag == Some(id));
        let last = last.map(|it| it.stamp.written).max();
        let transaction = self.transactions.get_mut(&id).unwrap();
        match self.random.random_range(0..5) {
            0 => return transaction.undone.extend(last),
            1 => transaction.fate = Fate::Aborted,
            _ => transaction.fate = Fate::Committed(at),
        }
        transaction.locked.clear();
    }

    /// Makes the outcomes of transactions known, which needs their writes to be flushed.
    fn publish_outcomes(&mut self, share: f64) {
        self.flush();
        for transaction in self.transactions.values_mut() {
            transaction.is_known |=
                transaction.fate != Fate::Undecided && self.random.random_bool(share);
        }
    }

    fn flush(&mut self) {
        let fate = |tag, written| known_fate(&self.transactions, tag, written);
        let retention = Retention { oldest: self.oldest, fate: &fate };
        let mut filter = self.runs.flush_filter();
        let mut files = Vec::new();
        let mut writer = FileWriter::new(ID, &self.options);
        for version in std::mem::take(&mut self.unflushed).iter().map(|at| &self.written[at]) {
            if writer.is_full_before(&version.key) {
                let full = std::mem::replace(&mut writer, FileWriter::new(ID, &self.options));
                files.extend(finish(full, &self.cache));
            }
            let kept = filter.keep(retention, &version.key, version.stamp, version.value.is_none());
            kept.inspect(|stamp| writer.push(&Version { stamp: *stamp, ..version.version() }));
        }
        files.extend(finish(writer, &self.cache));
        if let Some((_, may_fail)) = &mut self.running {
            *may_fail |= files.iter().any(|file| !file.summary().tags.is_empty());
        }
        self.runs = self.runs.with_flush(files);
    }

    /// Writes and applies the running merge, or else chooses one. It returns false without either.
    fn merge(&mut self, cleans: bool) -> bool {
        let fate = |tag, written| known_fate(&self.transactions, tag, written);
        let retention = Retention { oldest: self.oldest, fate: &fate };
        let Some((merge, may_fail)) = self.running.take() else {
            let chores = Chores { intents: true, columns: false };
            let cleanup =
                || self.runs.next_cleanup(&self.policy, retention, chores).filter(|_| cleans);
            let trim = self.runs.next_trim().filter(|_| self.random.random_bool(0.2));
            let chosen = trim.or_else(|| self.runs.next_merge(&self.policy)).or_else(cleanup);
            self.running = chosen.map(|it| (it, false));
            return self.running.is_some();
        };
        let mut rewrite = merge.rewrite();
        let mut files = Vec::new();
        while let mut writer = FileWriter::new(ID, &self.options)
            && rewrite.fill(&mut writer, retention).unwrap()
        {
            files.extend(finish(writer, &self.cache));
        }
        match self.runs.with_merge(rewrite, files) {
            Some(runs) => self.runs = runs,
            None => assert!(may_fail, "a merge is refused without a reason"),
        }
        self.depth = self.depth.max(self.runs.runs().count());
        true
    }

    /// Chooses a step of a compaction, unless a merge is running. It returns where the step ends.
    fn compact_from(&mut self, from: &Bytes) -> Option<Bytes> {
        let fate = |tag, written| known_fate(&self.transactions, tag, written);
        let retention = Retention { oldest: self.oldest, fate: &fate };
        let (merge, end) = self.runs.next_compaction(from, retention)?;
        self.running.get_or_insert((merge, false));
        Some(end)
    }

    fn drop_keys(&mut self) {
        let lo = key(&mut self.random, 3);
        let hi = [lo.clone(), key(&mut self.random, 2)].concat();
        let hi = [Some(hi), Some(key(&mut self.random, 2)), None]
            .choose(&mut self.random)
            .unwrap()
            .clone();
        let stays = |key: &Vec<u8>| *key < lo || hi.as_ref().is_some_and(|hi| key >= hi);
        self.written.retain(|(key, _), _| stays(key));
        self.unflushed.retain(|(key, _)| stays(key));
        self.running.iter_mut().for_each(|(_, may_fail)| *may_fail = true);
        self.runs = self.runs.without(KeySpan { lo: &lo, hi: hi.as_deref() });
    }

    /// The timestamp at which a reader sees a version, if it does.
    fn seen_at(&self, (at, own): Reader, stamp: Stamp) -> Option<Timestamp> {
        let Some(tag) = stamp.tag else { return Some(stamp.written).filter(|it| *it <= at) };
        match fate_in(&self.transactions, tag, stamp.written) {
            Fate::Committed(committed) => Some(committed).filter(|it| *it <= at),
            Fate::Undecided => (own == Some(tag)).then_some(stamp.written),
            Fate::Aborted => None,
        }
    }

    /// The rows that a reader gets from versions in their order, each with its timestamp.
    fn rows<'a>(
        &self,
        reader: Reader,
        versions: impl Iterator<Item = &'a Owned>,
    ) -> BTreeMap<&'a [u8], (Timestamp, &'a [u8])> {
        let mut deciding = BTreeMap::new();
        for version in versions {
            if let Some(at) = self.seen_at(reader, version.stamp) {
                deciding.entry(&*version.key).or_insert((at, version.value.as_deref()));
            }
        }
        deciding.into_iter().filter_map(|(key, (at, row))| Some((key, (at, row?)))).collect()
    }

    fn check(&mut self, seed: u64) {
        self.flush();
        let stored = read(&self.runs, KeySpan::ALL, false, Access::Random).unwrap();
        let backwards = read(&self.runs, KeySpan::ALL, true, Access::Sequential).unwrap();
        assert!(backwards.iter().rev().eq(&stored), "seed {seed}");
        let files = self.runs.slices(KeySpan::ALL).map(|slice| Arc::clone(&slice.file));
        let mut files = Vec::from_iter(files).into_iter();
        let parsed = Runs::parse(&self.runs.encode().into(), |_| files.next()).unwrap();
        assert_eq!(
            read(&parsed, KeySpan::ALL, false, Access::Once).unwrap(),
            stored,
            "seed {seed}"
        );
        let [lo, mut hi] = [(); 2].map(|()| key(&mut self.random, 3));
        // Ranges within one beginning of a key are those that filters answer for.
        if self.random.random() {
            hi = [lo.clone(), hi].concat();
        }
        let mut within = stored.iter().filter(|it| (&lo..&hi).contains(&&it.key));
        let reverse = self.random.random();
        let part = read(&self.runs, KeySpan { lo: &lo, hi: Some(&hi) }, reverse, Access::Random);
        let next = || if reverse { within.next_back() } else { within.next() };
        assert!(std::iter::from_fn(next).eq(&part.unwrap()), "seed {seed}");
        let between = Timestamp(self.random.random_range(self.oldest.0..=self.now));
        for reader in
            [(self.oldest, None), (between, None), (Timestamp::MAX, self.open_transaction())]
        {
            let expected = self.rows(reader, self.written.values());
            assert_eq!(self.rows(reader, stored.iter()), expected, "seed {seed}");
            for (key, _) in self.written.keys().skip(self.now as usize % 5).step_by(5) {
                let counts = |stamp| self.seen_at(reader, stamp).is_some();
                let found = self.runs.find(key, reader.0, counts, Owned::of).unwrap();
                let row = self.rows(reader, found.iter()).remove(&**key);
                assert_eq!(row.as_ref(), expected.get(&**key), "seed {seed}");
            }
        }
    }

    fn step(&mut self, seed: u64) {
        match self.random.random_range(0..100) {
            0..25 => self.write(),
            25..37 => self.flush(),
            37..43 => self.publish_outcomes(0.7),
            43..46 => {
                let from = key(&mut self.random, 2).into();
                self.compact_from(&from);
            }
            46..70 => _ = self.merge(self.now.is_multiple_of(3)),
            70..76 => {
                let open = Transaction {
                    fate: Fate::Undecided,
                    undone: BTreeSet::new(),
                    locked: BTreeSet::new(),
                    is_known: false,
                };
                self.transactions.insert(TransactionId(self.transactions.len() as u64), open);
            }
            76..84 => self.end_transaction(),
            84..89 => self.oldest = Timestamp(self.random.random_range(self.oldest.0..=self.now)),
            89..94 => self.copy_old_version(),
            94 => self.drop_keys(),
            _ => self.check(seed),
        }
    }

    /// Ends all transactions and snapshots. Merges must then come to an end, and leave no intent.
    fn settle(&mut self, seed: u64) {
        while self.open_transaction().is_some() {
            self.end_transaction();
        }
        self.publish_outcomes(1.0);
        self.oldest = self.tick();
        assert!((0..5_000).any(|_| !self.merge(true)), "seed {seed}: merges do not end");
        self.check(seed);
        for slice in self.runs.runs().flatten() {
            let summary = slice.file.summary();
            assert!(summary.tags.is_empty(), "seed {seed}");
            assert!(
                *slice.lo <= *summary.first_key && *summary.last_key < *slice.hi,
                "seed {seed}"
            );
        }
        let mut from = Bytes::new();
        while let Some(end) = self.compact_from(&from) {
            self.merge(false);
            from = end;
        }
        self.check(seed);
        let rows = self.rows((Timestamp::MAX, None), self.written.values()).len() as u64;
        let versions = self.runs.slices(KeySpan::ALL).map(|it| it.file.summary().versions);
        assert_eq!(versions.sum::<u64>(), rows, "seed {seed}: a compaction leaves only the rows");
    }
}

#[test]
fn every_snapshot_keeps_its_rows() {
    let seeds =
        std::env::var("PARTITA_TABLE_FILES_SEEDS").map_or(150, |seeds| seeds.parse().unwrap());
    let mut depth = 0;
    for seed in 0..seeds {
        let mut world = World::new(seed);
        (0..400).for_each(|_| world.step(seed));
        world.settle(seed);
        depth = depth.max(world.depth);
    }
    assert!(depth >= 5, "{depth}");
}
