//! No input makes a decoder panic: seeded random bytes, and seeded changes of what the engine has
//! written.

use common::ids::{GroupId, TransactionId};
use storage::fuzzing;

use super::*;

const CASES: usize = 5_000;

/// The files of a directory that has every kind of record and of transaction.
fn samples() -> Files {
    let dir = tempfile::tempdir().unwrap();
    let engine =
        Engine::open(EngineOptions { segment_bytes: 1 << 10, ..options(dir.path()) }).unwrap();
    let changes = vec![Change {
        relation: TABLE,
        key: Bytes::from("k"),
        value: Some(Bytes::from("v")),
        before: Some(Bytes::from("b")),
    }];
    let (at, participants) = (Timestamp(300), vec![GroupId(1), GroupId(2)]);
    let records = [
        Record::Write { at, changes: changes.clone() },
        Record::Provisional { transaction: TransactionId(1), at, changes },
        Record::Undo { transaction: TransactionId(1), after: Timestamp(2), at },
        Record::Prepare { transaction: TransactionId(2), at, participants },
        Record::Decide { transaction: TransactionId(3), outcome: Some(at) },
        Record::Decide { transaction: TransactionId(4), outcome: None },
        Record::Metadata { key: Bytes::from("m"), value: None },
        Record::DropRange { relation: OTHER, lo: Bytes::from("a"), hi: Some(Bytes::from("z")) },
    ];
    engine.append(&[records.map(|record| (SHARDS[0], record)).to_vec()]).unwrap();
    engine.shut_down().unwrap();
    read_files(dir.path())
}

/// Feeds a decoder with changes of the samples, and with random bytes.
fn feed(decode: fn(&[u8]), samples: &[&[u8]]) {
    let mut below = random(3);
    for case in 0..CASES {
        let mut bytes =
            samples.get(case % (samples.len() + 1)).map_or_else(Vec::new, |sample| sample.to_vec());
        for _ in 0..if bytes.is_empty() { below(40) } else { below(4) } {
            let at = below(bytes.len() + 1);
            match below(8) {
                0 => bytes.truncate(at),
                1 => drop(bytes.splice(at..at, [0xff; 9])),
                2 | 3 => bytes.insert(at, below(8) as u8),
                _ if at < bytes.len() => bytes[at] ^= 1 << below(8),
                _ => bytes.push(below(256) as u8),
            }
        }
        decode(&bytes);
    }
}

#[test]
fn log_frames() {
    let segment = &samples()[Path::new("log/0000000000000000.seg")];
    feed(fuzzing::log_frames, &[segment, &segment[24..]]);
}

#[test]
fn checkpoints() {
    let file = &samples()[Path::new("CHECKPOINT")];
    feed(fuzzing::checkpoint, &[file, &file[8..]]);
}

#[test]
fn file_headers() {
    let files = samples();
    let [format, sync_marker, base] =
        ["FORMAT", "SYNCED", "base/0.redb"].map(|path| &files[Path::new(path)]);
    feed(
        fuzzing::file_headers,
        &[format, &sync_marker[..56], &sync_marker[8..56], &base[..368], &base[8..368]],
    );
}
