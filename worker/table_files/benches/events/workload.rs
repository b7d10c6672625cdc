//! Events with their keys and index entries, in the bytes that a worker stores.
//!
//! An event has a key and a time that both ascend, a random UUID, one of 50,000 accounts, one of
//! five kinds, one of 100,000 amounts, a URL with two random numbers, and JSON with four keys.

use common::datum::Datum;
use common::numeric::Numeric;
use common::row::{encode_bytea_row, encode_row};
use common::types::{Scalar, SqlType};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

pub(crate) const TIME: usize = 1;
pub(crate) const KIND: usize = 4;
pub(crate) const AMOUNT: usize = 5;
pub(crate) const HOUR: i64 = 3_600_000_000;

const FIRST_TIME: i64 = 820_000_000_000_000;
/// Ten million events take about a month.
const MICROS_APART: u64 = 250_000;
const KINDS: [&str; 5] = ["view", "click", "purchase", "signup", "refund"];
/// What begins each column of a key.
const VALUE: &[u8] = &[2];
/// What begins each key of a local index.
const PARTITION: [u8; 8] = 1_u64.to_be_bytes();

pub(crate) type Entry = (Vec<u8>, Vec<u8>);

/// What the table's key is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TableKey {
    Serial,
    /// The UUID, after two bytes of its hash.
    HashedUuid,
}

pub(crate) fn types() -> [SqlType; 8] {
    use Scalar::{Int4, Int8, Jsonb, Text, Timestamptz, Uuid};
    let [id, time, uuid, account, text, json] =
        [Int8, Timestamptz, Uuid, Int4, Text, Jsonb].map(SqlType::from);
    [id, time, uuid, account, text, SqlType::numeric(10, 2), text, json]
}

/// A number below `count` that depends only on the event and on its purpose.
pub(crate) fn draw(event: u64, purpose: u64, count: u64) -> u64 {
    xxh3_64_with_seed(&event.to_le_bytes(), purpose) % count
}

pub(crate) fn time(event: u64) -> i64 {
    FIRST_TIME + (event * MICROS_APART + draw(event, 1, MICROS_APART)) as i64
}

fn uuid(event: u64) -> [u8; 16] {
    xxh3_128(&event.to_le_bytes()).to_le_bytes()
}

fn ordered(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

pub(crate) fn table_key(event: u64, key: TableKey) -> Vec<u8> {
    match key {
        TableKey::Serial => [VALUE, &ordered(event as i64)].concat(),
        TableKey::HashedUuid => [&[0, xxh3_64(&uuid(event)) as u8], VALUE, &uuid(event)].concat(),
    }
}

/// The beginning of an event's key in the index on the UUID.
pub(crate) fn uuid_prefix(event: u64) -> Vec<u8> {
    [&PARTITION, VALUE, &uuid(event)].concat()
}

/// An event's row, its entry in the index on the UUID, and that in the one on account and time.
pub(crate) fn entries(event: u64, key: TableKey) -> [Entry; 3] {
    let draw = |purpose, count| draw(event, purpose, count);
    let account = draw(2, 50_000) as i32;
    let url =
        format!("https://shop.example.com/category/{}/product/{}", draw(5, 300), draw(6, 90_000));
    let json = format!(
        r#"{{"device": "{}", "region": "region-{}", "version": "4.{}.0", "campaign": {}}}"#,
        ["phone", "tablet", "desktop"][draw(7, 3) as usize],
        draw(8, 30),
        draw(9, 80),
        draw(10, 900),
    );
    let values = [
        Datum::Int8(event as i64),
        Datum::Timestamp(time(event)),
        Datum::Uuid(uuid(event)),
        Datum::Int4(account),
        Datum::Text(KINDS[draw(3, 5) as usize].to_owned()),
        Datum::Numeric(Numeric::from_unscaled(draw(4, 100_000).into(), 2)),
        Datum::Text(url),
        Datum::Text(json),
    ];
    let mut row = Vec::with_capacity(200);
    encode_row(&types(), &values, &mut row).expect("the values have their types");
    let key = table_key(event, key);
    let mut pointer = Vec::new();
    encode_bytea_row(&key, &mut pointer);
    let account = (account ^ i32::MIN).to_be_bytes();
    let by_account = [&PARTITION, VALUE, &account, VALUE, &ordered(time(event)), &key].concat();
    let by_uuid = [uuid_prefix(event), key.clone()].concat();
    [(key, row), (by_uuid, pointer.clone()), (by_account, pointer)]
}
