//! What the events of [`workload`] cost in table files, on one thread:
//! `cargo bench -p table_files -- [EVENTS [uuid]]`. With `uuid`, that is the key of a hash table.
//!
//! Only the files are measured: there is no log and no memtable, and the operating system has them
//! in its cache. Times are those of the thread on a processor, so they leave out waits for the
//! disk.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark fails by panicking and prints what it measured"
)]

mod relation;
mod workload;

use std::collections::BTreeMap;
use std::path::Path;

use common::ids::Timestamp;
use common::row::RowReader;
use mimalloc as _;
use relation::Relation;
use table_files::{
    Access, ColumnBounds, Decoded, FileOptions, KeyPart, KeyParts, KeySpan, PageCache, PlainRows,
    Projection, Shape, Width,
};
use workload::{AMOUNT, Entry, HOUR, KIND, TIME, TableKey};

/// About what a memtable of 96 MB holds.
const FLUSH_EVENTS: u64 = 200_000;
const CACHE_BYTES: usize = 64 << 20;
const READS: u64 = 200_000;
const HOURS: u64 = 20;
const NAMES: [&str; 3] = ["table", "index on the UUID", "index on account and time"];

fn main() {
    let events = std::env::args().find_map(|it| it.parse().ok()).unwrap_or(10_000_000);
    let is_hashed = std::env::args().any(|it| it == "uuid");
    let key = if is_hashed { TableKey::HashedUuid } else { TableKey::Serial };
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let [table, by_uuid, _] = load(events, key, folder);

    // The operating system may have dropped the files that were written first.
    table.files().chain(by_uuid.files()).for_each(|file| file.verify().unwrap());
    let some_event = |read| workload::draw(read, 0, events);
    let row = |key: &[u8]| {
        table.runs.find(key, Timestamp::MAX, |_| true, |it| it.value.unwrap().to_vec())
    };
    let by_key = seconds(|| {
        for event in (0..READS).map(some_event) {
            assert!(row(&workload::table_key(event, key)).unwrap().is_some());
        }
    });
    let by_index = seconds(|| {
        for event in (READS..2 * READS).map(some_event) {
            let lo = workload::uuid_prefix(event);
            let hi = [&*lo, &[0xff]].concat();
            let mut entries = by_uuid
                .runs
                .cursor(KeySpan { lo: &lo, hi: Some(&hi) }, false, Access::Random)
                .unwrap();
            assert!(entries.step().unwrap());
            let mut entry = RowReader::new(entries.version().unwrap().value.unwrap()).unwrap();
            assert!(row(entry.next_bytes(None).unwrap().unwrap().unwrap()).unwrap().is_some());
        }
    });
    let micros = |seconds: f64| seconds * 1e6 / READS as f64;
    println!("a read: {:.1} µs by key, {:.1} µs by UUID", micros(by_key), micros(by_index));
    let [(first, _), ..] = workload::entries(0, key);
    assert_eq!(row(&first).unwrap(), Some(workload::entries(0, key)[0].1.clone()));

    println!("all whole rows: {:.2} s", seconds(|| assert_eq!(whole_rows(&table), events)));
    println!("two columns, grouped: {:.3} s", seconds(|| assert_eq!(grouped(&table), events)));
    let hours = seconds(|| {
        let mut starts = (0..HOURS).map(|hour| workload::time(some_event(hour)));
        assert!(starts.all(|start| one_hour(&table, start) > 0));
    });
    println!("the events of one hour, counted: {:.2} ms", hours * 1e3 / HOURS as f64);
}

/// The time that this thread has run for `work`, as Linux counts it at each tick.
fn seconds(work: impl FnOnce()) -> f64 {
    let nanos = || -> f64 {
        let counts = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        counts.split(' ').next().unwrap().parse().unwrap()
    };
    let before = nanos();
    work();
    (nanos() - before) / 1e9
}

fn load(events: u64, key: TableKey, folder: &Path) -> [Relation<'_>; 3] {
    let index = |bytes: &[u8]| {
        let key =
            KeyParts { skipped: 8, parts: bytes.iter().copied().map(KeyPart::Fixed).collect() };
        Shape { widths: vec![Width::Varying], key, is_index: true }
    };
    let table = Shape { widths: workload::types().map(Width::of).into(), ..Shape::default() };
    let cache = PageCache::new(CACHE_BYTES);
    let mut relations = [table, index(&[16]), index(&[4, 8])]
        .map(|it| Relation::new(FileOptions::new(it, 64 << 20), folder, &cache));
    let mut times = [0.0; 3];
    let mut given = [0; 3];
    for first in (0..events).step_by(FLUSH_EVENTS as usize) {
        let mut all: [Vec<Entry>; 3] = Default::default();
        for event in first..events.min(first + FLUSH_EVENTS) {
            all.iter_mut().zip(workload::entries(event, key)).for_each(|(all, one)| all.push(one));
        }
        for (number, entries) in all.iter_mut().enumerate() {
            entries.sort_unstable();
            given[number] +=
                entries.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            let at = Timestamp(workload::time(first) as u64);
            times[number] += seconds(|| relations[number].flush(entries, at));
        }
    }
    for (number, relation) in relations.iter().enumerate() {
        let each = |total: f64| total / events as f64;
        println!(
            "{}, for each event: {:.1} bytes given, {:.1} stored, {:.1} written, {:.2} µs; {} runs",
            NAMES[number],
            each(given[number] as f64),
            each(relation.files().map(|file| file.bytes()).sum::<u64>() as f64),
            each(relation.written as f64),
            each(times[number] * 1e6),
            relation.runs.runs().count(),
        );
    }
    relations
}

fn whole_rows(table: &Relation<'_>) -> u64 {
    let mut cursor = table.runs.cursor(KeySpan::ALL, false, Access::Sequential).unwrap();
    let mut rows = 0;
    while cursor.step().unwrap() {
        rows += u64::from(cursor.version().unwrap().value.is_some());
    }
    rows
}

/// Shows `visit` two columns of the rows in a range of keys. Each event has one version.
fn scan(
    table: &Relation<'_>,
    keys: KeySpan<'_>,
    wanted: [usize; 2],
    mut visit: impl FnMut(&PlainRows<'_>),
) {
    let columns = table.widths().iter().enumerate().map(|(at, it)| (*it, wanted.contains(&at)));
    let projection = Projection { columns: columns.collect() };
    let mut cursor = table.runs.cursor(keys, false, Access::Once).unwrap().projected(&projection);
    while cursor.step().unwrap() {
        visit(&cursor.plain_rows(|_, rows| rows).unwrap().unwrap());
    }
}

/// Sums the amounts of each kind, and returns the number of rows.
fn grouped(table: &Relation<'_>) -> u64 {
    let mut groups = BTreeMap::<Vec<u8>, (u64, i64)>::new();
    let [mut amounts, mut kinds] = [(); 2].map(|()| Decoded::default());
    scan(table, KeySpan::ALL, [KIND, AMOUNT], |plain| {
        assert!(plain.column(AMOUNT).unwrap().decode_numbers(plain.rows.clone(), &mut amounts));
        let read_key = |row, key: &mut _| plain.read_key(row, key);
        plain.column(KIND).unwrap().decode_cells(plain.rows.clone(), read_key, &mut kinds);
        let mut start = 0;
        for (end, amount) in kinds.cells.ends.iter().zip(&amounts.numbers) {
            let kind = &kinds.cells.bytes[std::mem::replace(&mut start, *end)..*end];
            match groups.get_mut(kind) {
                Some((rows, sum)) => (*rows, *sum) = (*rows + 1, *sum + amount),
                None => drop(groups.insert(kind.to_vec(), (1, *amount))),
            }
        }
    });
    groups.values().map(|(rows, _)| rows).sum()
}

fn one_hour(table: &Relation<'_>, from: i64) -> usize {
    let hour = [ColumnBounds { column: TIME, numbers: from..=from + HOUR - 1 }];
    let (mut times, mut position, mut events) = (Decoded::default(), Vec::new(), 0);
    while let Some(keys) = table.runs.next_within(&position, table.widths(), &hour).unwrap() {
        scan(table, KeySpan { lo: &keys.start, hi: Some(&keys.end) }, [TIME; 2], |plain| {
            assert!(plain.column(TIME).unwrap().decode_numbers(plain.rows.clone(), &mut times));
            events += times.numbers.iter().filter(|time| hour[0].numbers.contains(time)).count();
        });
        position = keys.end;
    }
    events
}
