//! One file gives back what was written, by every way of reading, and reads little for that.

use std::collections::BTreeMap;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use common::datum::Datum;
use common::ids::{Timestamp, TransactionId};
use common::types::{Scalar, SqlType};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use table_files::{
    Access, File, FileOptions, FileSummary, FileWriter, KeyPart, KeyParts, KeySpan, PageCache,
    Runs, Shape, Stamp, Width,
};

use crate::samples::{
    Counted, ID, Owned, Series, Table, finish, key, options_of, read, row_of, runs_of, write,
};

/// Random versions in their order, and options with which they fill several blocks and groups.
pub(crate) fn sample(random: &mut StdRng, count_max: usize) -> (FileOptions, Vec<Owned>) {
    let table = Table::new(random);
    let [keys, times] = [(); 2].map(|()| Series::new(random));
    let has_short_keys = random.random();
    let [tagged, deleted] = [(); 2].map(|()| *[0.0, 0.0, 0.2, 1.0].choose(random).unwrap());
    let mut positions = BTreeSet::new();
    for row in 0..random.random_range(1..=count_max) {
        let number = keys.at(random, row).to_be_bytes().to_vec();
        let key = if has_short_keys { key(random, 6) } else { number };
        positions.insert((key, Reverse(Timestamp(times.at(random, row) as u64))));
    }
    let version = |(row, (key, Reverse(written))): (usize, (Vec<u8>, _))| {
        let tag = random.random_bool(tagged).then(|| TransactionId(random.random_range(0..3)));
        let value = (!random.random_bool(deleted)).then(|| table.row(random, row, &key));
        Owned { key, stamp: Stamp { written, tag }, value }
    };
    let versions = positions.into_iter().enumerate().map(version).collect();
    let block_bytes = *[1, 200, 1_000, 16_000].choose(random).unwrap();
    let group_bytes = block_bytes * random.random_range(1..6);
    (FileOptions { block_bytes, group_bytes, ..options_of(&table.types) }, versions)
}

fn summary_of(options: &FileOptions, versions: &[Owned]) -> FileSummary {
    let mut tags = BTreeMap::new();
    versions.iter().filter_map(|it| it.stamp.tag).for_each(|it| *tags.entry(it).or_default() += 1);
    let bytes = |it: &Owned| (it.key.len() + it.value.as_ref().map_or(0, Vec::len)) as u64;
    let times = || versions.iter().map(|it| it.stamp.written);
    FileSummary {
        first_key: versions[0].key.clone(),
        last_key: versions.last().unwrap().key.clone(),
        versions: versions.len() as u64,
        deletions: versions.iter().filter(|it| it.value.is_none()).count() as u64,
        superseded: versions.windows(2).filter(|pair| pair[0].key == pair[1].key).count() as u64,
        oldest: times().min().unwrap(),
        newest: times().max().unwrap(),
        row_bytes: versions.iter().map(bytes).sum(),
        columns: options.shape.widths.len(),
        tags,
    }
}

#[test]
fn every_version_comes_back_byte_for_byte() {
    for seed in 0..300 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (options, versions) = sample(random, 1_500);
        let (file, _) = Counted::open(write(&options, &versions), random.random_range(0..100_000));
        assert_eq!(*file.summary(), summary_of(&options, &versions), "seed {seed}");
        file.verify().unwrap();
        let runs = runs_of(&file);
        let all = read(&runs, KeySpan::ALL, false, Access::Sequential).unwrap();
        assert!(all == versions, "seed {seed}");
        let some_key = |random: &mut StdRng| match random.random_ratio(1, 4) {
            true => key(random, 9),
            false => versions.choose(random).unwrap().key.clone(),
        };
        for round in 0..4 {
            let (lo, hi) = (some_key(random), some_key(random));
            let keys = KeySpan { lo: &lo, hi: random.random_ratio(3, 4).then_some(&hi) };
            let is_within = |it: &&Owned| it.key >= lo && keys.hi.is_none_or(|hi| *it.key < *hi);
            let mut expected: Vec<Owned> = versions.iter().filter(is_within).cloned().collect();
            let reverse = round % 2 == 1;
            if reverse {
                expected.reverse();
            }
            let access = [Access::Random, Access::Sequential][round / 2];
            assert!(read(&runs, keys, reverse, access).unwrap() == expected, "seed {seed}");
        }
        for _ in 0..30 {
            let key = some_key(random);
            let from = versions.choose(random).unwrap().stamp.written;
            let counts = |stamp: Stamp| stamp.tag != Some(TransactionId(0));
            let is_sought =
                |it: &&Owned| it.key == key && it.stamp.written <= from && counts(it.stamp);
            let found = runs.find(&key, from, counts, Owned::of).unwrap();
            assert_eq!(found.as_ref(), versions.iter().find(is_sought), "seed {seed}");
        }
    }
}

#[test]
fn a_writer_without_versions_makes_no_file() {
    assert!(FileWriter::new(ID, &options_of(&[])).finish().is_none());
}

#[test]
#[should_panic(expected = "versions are written in their order")]
fn a_writer_refuses_an_older_version_first() {
    write(&options_of(&[]), &[Owned::row(*b"a", 1, vec![]), Owned::row(*b"a", 2, vec![])]);
}

#[test]
fn the_history_of_one_key_stays_in_one_file() {
    let options = FileOptions { block_bytes: 1, group_bytes: 1, file_bytes: 1, ..options_of(&[]) };
    let mut writer = FileWriter::new(ID, &options);
    for at in (0..5_000).rev() {
        assert!(!writer.is_full_before(b"hot"));
        writer.push(&Owned::row(*b"hot", at, vec![7; 20]).version());
    }
    assert!(writer.is_full_before(b"next"));
    let runs = runs_of(&finish(writer, &PageCache::new(1 << 20)).unwrap());
    for at in [0, 2_345, 4_999] {
        let found = runs.find(b"hot", Timestamp(at), |_| true, |it| it.stamp.written).unwrap();
        assert_eq!(found, Some(Timestamp(at)));
    }
}

#[test]
fn a_table_of_many_columns_takes_less_than_its_rows() {
    let types = [SqlType::from(Scalar::Int4); 1_600];
    let random = &mut StdRng::seed_from_u64(4);
    let row = |key: u8| {
        let values = types.map(|_| Datum::Int4(random.random_range(0..60_000)));
        Owned::row([key], 1, row_of(&types, &values))
    };
    let rows: Vec<Owned> = (0..200).map(row).collect();
    let (file, _) = Counted::open(write(&options_of(&types), &rows), 1 << 20);
    assert!(read(&runs_of(&file), KeySpan::ALL, false, Access::Sequential).unwrap() == rows);
    assert!(file.bytes() < 200 * 1_600 * 3, "{}", file.bytes());
}

/// Entries of an index on random 16 bytes, of a table whose keys are serial.
fn index_entries(count: u64) -> Vec<Owned> {
    let random = &mut StdRng::seed_from_u64(1);
    let entry = |row: u64| {
        let key = [&[2][..], &random.random::<u128>().to_be_bytes(), &row.to_be_bytes()].concat();
        let table_key = Datum::Bytea(row.to_be_bytes().to_vec().into());
        Owned::row(key, 5, row_of(&[Scalar::Bytea.into()], &[table_key]))
    };
    let mut entries: Vec<Owned> = (0..count).map(entry).collect();
    entries.sort_by(|one, other| one.key.cmp(&other.key));
    entries
}

fn index_options(part: KeyPart) -> FileOptions {
    let key = KeyParts { skipped: 0, parts: vec![part] };
    FileOptions::new(Shape { widths: vec![Width::Varying], key, is_index: true }, 64 << 20)
}

fn entries_of(runs: &Runs, value: &[u8]) -> usize {
    let end = [value, &[0xff]].concat();
    let mut cursor =
        runs.cursor(KeySpan { lo: value, hi: Some(&end) }, false, Access::Random).unwrap();
    std::iter::from_fn(|| cursor.step().unwrap().then_some(())).count()
}

#[test]
fn an_index_entry_stores_its_table_key_once() {
    let entries = index_entries(50_000);
    let bytes = write(&index_options(KeyPart::Rest), &entries).len();
    // The 16 bytes of the value differ within a block, and 2 of the table key, and a filter has 10
    // bits for each key.
    assert!(bytes < 20 * entries.len(), "{bytes}");
}

#[test]
fn filters_spare_nearly_all_reads_for_what_is_missing() {
    let entries = index_entries(50_000);
    for part in [KeyPart::Rest, KeyPart::Fixed(16)] {
        let has_prefixes = part != KeyPart::Rest;
        let options = index_options(part);
        let (file, source) = Counted::open(write(&options, &entries), 16 << 20);
        let runs = runs_of(&file);
        let has_key =
            |key: &[u8]| runs.find(key, Timestamp::MAX, |_| true, |_| ()).unwrap().is_some();
        let mut reads = 0;
        for entry in entries.iter().step_by(250) {
            let mut other = entry.key.clone();
            other[15] ^= 1;
            assert!(if has_prefixes {
                entries_of(&runs, &other[..17]) == 0
            } else {
                !has_key(&other)
            });
            reads += usize::from(source.take() > 0);
        }
        assert!(reads < 15, "{reads} of 200");
        for entry in entries.iter().step_by(7) {
            assert!(has_key(&entry.key) && entries_of(&runs, &entry.key[..17]) == 1);
        }
    }
}

#[test]
fn a_filter_is_left_unread_only_while_keys_are_found() {
    let entries = index_entries(50_000);
    // Nothing stays in a cache of this size.
    let (file, source) = Counted::open(write(&index_options(KeyPart::Rest), &entries), 0);
    let runs = runs_of(&file);
    let bytes_of = |keys: &mut dyn Iterator<Item = Vec<u8>>| {
        source.take();
        let passed = keys.filter(|key| runs.may_have_key(key).unwrap()).count();
        (passed, source.take())
    };
    let present = |count| entries.iter().step_by(7).take(count).map(|entry| entry.key.clone());
    let (_, first) = bytes_of(&mut present(50));
    bytes_of(&mut present(50));
    let (passed, later) = bytes_of(&mut present(50));
    assert!(passed == 50 && 3 * later < 2 * first, "{later} after {first}");
    let (passed, _) = bytes_of(&mut present(1_000).map(|key| [&key[..], &[0]].concat()));
    assert!(passed < 100, "{passed} of 1,000 missing keys");
}

#[test]
fn a_large_value_is_not_read_with_its_neighbours() {
    let random = &mut StdRng::seed_from_u64(2);
    let mut row = |key: u8| {
        let bytes: Vec<u8> =
            (0..if key == 50 { 1 << 20 } else { 9 }).map(|_| random.random()).collect();
        Owned::row([key], 1, row_of(&[Scalar::Bytea.into()], &[Datum::Bytea(bytes.into())]))
    };
    let rows: Vec<Owned> = (0..100).map(&mut row).collect();
    let (file, source) = Counted::open(write(&options_of(&[Scalar::Bytea.into()]), &rows), 0);
    for key in [49, 51, 50] {
        let found = runs_of(&file).find(&[key], Timestamp::MAX, |_| true, Owned::of).unwrap();
        assert!(found.as_ref() == rows.get(usize::from(key)));
        assert_eq!(source.take() > 10_000, key == 50);
    }
}

#[test]
fn the_cache_keeps_its_budget_and_no_block_of_a_scan() {
    let entries = index_entries(50_000);
    let bytes = write(&index_options(KeyPart::Rest), &entries);
    let cache = PageCache::new(200_000);
    let runs = runs_of(&File::open(ID, bytes.len() as u64, bytes, &cache).unwrap());
    read(&runs, KeySpan::ALL, false, Access::Sequential).unwrap();
    assert!(cache.bytes() < 20_000, "{cache:?}");
    read(&runs, KeySpan::ALL, false, Access::Random).unwrap();
    assert!((100_000..=200_000).contains(&cache.bytes()), "{cache:?}");
}

#[test]
fn a_full_cache_admits_a_block_when_it_is_missed_again() {
    let entries = index_entries(50_000);
    let (file, source) = Counted::open(write(&index_options(KeyPart::Rest), &entries), 200_000);
    let runs = runs_of(&file);
    let bytes_read = |at: usize| {
        let found = runs.find(&entries[at].key, Timestamp::MAX, |_| true, Owned::of).unwrap();
        assert_eq!(found.as_ref(), Some(&entries[at]));
        source.take()
    };
    assert_eq!([0; 2].map(bytes_read).map(|bytes| bytes > 0), [true, false]);
    read(&runs, KeySpan { lo: &[], hi: Some(&entries[45_000].key) }, false, Access::Onward)
        .unwrap();
    bytes_read(49_000);
    assert_eq!([49_999; 3].map(bytes_read).map(|bytes| bytes > 0), [true, true, false]);
}
