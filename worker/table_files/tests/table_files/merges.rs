//! What merges cost, and what they leave, for the usual orders of writes.

use std::sync::Arc;

use common::ids::Timestamp;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use table_files::{
    Access, Chores, Fate, FileOptions, FileWriter, KeySpan, Merge, MergePolicy, PageCache,
    Retention, Runs, Stamp, Version,
};

use crate::samples::{Counted, ID, Owned, Table, finish, options_of, read, write};

const POLICY: MergePolicy = MergePolicy { fresh_runs: 4, ratio: 8, small_file_bytes: 2_000 };
const RETENTION: Retention<'_> =
    Retention { oldest: Timestamp::MAX, fate: &|_, _| Fate::Undecided };

struct Relation {
    runs: Runs,
    options: FileOptions,
    cache: Arc<PageCache>,
    now: u64,
    /// The bytes that flushes and merges have written.
    flushed: u64,
    merged: u64,
}

impl Relation {
    fn new() -> Self {
        let options = FileOptions { block_bytes: 1_000, file_bytes: 16_000, ..options_of(&[]) };
        let cache = PageCache::new(1 << 20);
        Self { runs: Runs::default(), options, cache, now: 0, flushed: 0, merged: 0 }
    }

    fn flush(&mut self, keys: impl Iterator<Item = u64>, deletes: bool) {
        self.now += 1;
        let stamp = Stamp { written: Timestamp(self.now), tag: None };
        let mut writer = FileWriter::new(ID, &self.options);
        for key in keys.collect::<std::collections::BTreeSet<_>>() {
            let value = u128::from(key).wrapping_mul(u128::MAX / 0x9e37_79b9).to_le_bytes();
            writer.push(&Version {
                key: &key.to_be_bytes(),
                stamp,
                value: (!deletes).then_some(&value),
            });
        }
        let file = finish(writer, &self.cache).unwrap();
        self.flushed += file.bytes();
        self.runs = self.runs.with_flush(vec![file]);
        while let Some(merge) = self.runs.next_merge(&POLICY) {
            self.runs = self.apply(merge).unwrap();
        }
    }

    fn clean(&mut self) {
        while let Some(merge) = self.runs.next_cleanup(&POLICY, RETENTION, Chores::default()) {
            self.runs = self.apply(merge).unwrap();
        }
    }

    fn apply(&mut self, merge: Merge) -> Option<Runs> {
        let mut rewrite = merge.rewrite();
        let mut files = Vec::new();
        let mut writer = FileWriter::new(ID, &self.options);
        while rewrite.fill(&mut writer, RETENTION).unwrap() {
            files.extend(finish(writer, &self.cache));
            writer = FileWriter::new(ID, &self.options);
        }
        self.merged += files.iter().map(|file| file.bytes()).sum::<u64>();
        self.runs.with_merge(rewrite, files)
    }

    fn versions(&self) -> u64 {
        self.runs.runs().flatten().map(|slice| slice.file.summary().versions).sum()
    }
}

#[test]
fn ascending_keys_are_written_once() {
    let mut relation = Relation::new();
    (0..200).for_each(|flush| relation.flush(flush * 300..(flush + 1) * 300, false));
    assert_eq!((relation.merged, relation.versions()), (0, 60_000));
    assert!(relation.runs.runs().count() <= 6);
}

#[test]
fn small_flushes_leave_few_files() {
    let mut relation = Relation::new();
    (0..2_000).for_each(|flush| relation.flush(flush * 2..(flush + 1) * 2, false));
    let files = relation.runs.runs().flatten().count();
    assert!(files < 50 && relation.merged < 5 * relation.flushed, "{files}, {}", relation.merged);
}

#[test]
fn scattered_keys_cost_a_few_writes_for_each_level() {
    let random = &mut StdRng::seed_from_u64(1);
    let mut relation = Relation::new();
    for _ in 0..500 {
        relation.flush((0..100).map(|_| random.random()), false);
        assert!(relation.runs.runs().count() <= 7);
    }
    assert!(relation.merged < 16 * relation.flushed, "{}", relation.merged / relation.flushed);
}

#[test]
fn updates_keep_the_size_flat() {
    let random = &mut StdRng::seed_from_u64(2);
    let mut relation = Relation::new();
    for _ in 0..600 {
        relation.flush((0..100).map(|_| random.random_range(0..10_000)), false);
        assert!(relation.versions() < 12_000);
    }
}

#[test]
fn deletions_go_with_the_rows_that_they_hide() {
    let mut relation = Relation::new();
    (0..100).for_each(|flush| relation.flush(flush * 300..(flush + 1) * 300, false));
    (0..9).for_each(|flush| relation.flush(flush * 3_000..(flush + 1) * 3_000, true));
    relation.clean();
    assert_eq!(relation.versions(), 3_000);
}

#[test]
fn a_drop_writes_nothing_and_a_running_merge_brings_nothing_back() {
    let mut relation = Relation::new();
    (0..3).for_each(|flush| relation.flush((0..300).map(|key| key * 3 + flush), false));
    let merge = relation.runs.next_merge(&MergePolicy { fresh_runs: 3, ..POLICY }).unwrap();
    let [lo, hi] = [100_u64, 700].map(u64::to_be_bytes);
    relation.runs = relation.runs.without(KeySpan { lo: &lo, hi: Some(&hi) });
    assert!(relation.apply(merge).is_none());
    relation.clean();
    assert_eq!(relation.versions(), 300);
    assert_eq!(relation.runs.without(KeySpan::ALL).runs().count(), 0);
}

#[test]
fn files_with_other_columns_merge_into_one() {
    let random = &mut StdRng::seed_from_u64(3);
    for _ in 0..20 {
        let mut relation = Relation::new();
        let mut expected = Vec::new();
        for run in 0..3 {
            let table = Table::new(random);
            let row =
                |row: u8| Owned::row([row, run], 1, table.row(random, row.into(), &[row, run]));
            let rows: Vec<Owned> = (0..200).map(row).collect();
            relation.options = options_of(&table.types);
            let (file, _) = Counted::open(write(&relation.options, &rows), 0);
            relation.runs = relation.runs.with_flush(vec![file]);
            expected.extend(rows);
        }
        let merge = relation.runs.next_merge(&MergePolicy { fresh_runs: 3, ..POLICY }).unwrap();
        let runs = relation.apply(merge).unwrap();
        expected.sort_by(|one, other| one.key.cmp(&other.key));
        assert_eq!(runs.runs().count(), 1);
        assert!(read(&runs, KeySpan::ALL, false, Access::Random).unwrap() == expected);
    }
}
