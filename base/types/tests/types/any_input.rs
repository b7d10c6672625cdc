//! No input panics a decoder: valid inputs of every type with random damage, from a fixed seed.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod decoders;

use std::sync::LazyLock;

use common::row::encode_row;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use types::format_settings::FormatSettings;
use types::value::{binary, text_input};

/// Valid inputs of each decoder.
#[derive(Default)]
struct Seeds {
    text: Vec<Vec<u8>>,
    binary: Vec<Vec<u8>>,
    rows: Vec<Vec<u8>>,
}

/// The values of the differential test, each as every type that accepts it.
static SEEDS: LazyLock<Seeds> = LazyLock::new(|| {
    let lines = include_str!("../../../../tests/sql/differential/values.txt")
        .lines()
        .filter(|line| !line.starts_with('#') && line.len() < 200);
    let mut seeds = Seeds::default();
    for (number, ty) in decoders::TYPES.iter().enumerate() {
        let choice = vec![u8::try_from(number).unwrap(); 2];
        let values = lines.clone().filter_map(|text| {
            Some((text, text_input::parse(text, *ty, &FormatSettings::default()).ok()?))
        });
        for (text, value) in values.take(40) {
            seeds.text.push([&choice, text.as_bytes()].concat());
            let (mut sent, mut stored) = (choice.clone(), choice.clone());
            binary::write(&value, *ty, &mut sent);
            seeds.binary.push(sent);
            if encode_row(&[*ty, *ty], &[value.clone(), value], &mut stored).is_ok() {
                seeds.rows.push(stored);
            }
        }
    }
    seeds
});

fn copy_seeds() -> Vec<Vec<u8>> {
    let binary =
        b"\x22\x05PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x02\0\0\0\x01a\xff\xff\xff\xff\xff\xff";
    [
        &b"\x20\x03a\t\\N\r\n\\x41\\101\t\xc3\xa9\r\n\\.\r\n"[..],
        b"\x25\x07x,y\n\"a\"\"\n\",\n\\.\n",
        binary,
    ]
    .map(<[u8]>::to_vec)
    .into()
}

/// One of the seeds with some bytes replaced, inserted or removed.
fn damaged(seeds: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![any::<u8>(), select(&b"\0\x7f\x80\xff09-+.eE,:\"\\{}[]() "[..])];
    (select(seeds), prop::collection::vec((any::<Index>(), byte, 0..4_u8), 1..5)).prop_map(
        |(mut input, changes)| {
            for (at, byte, change) in changes {
                let at = at.index(input.len());
                match change {
                    0 => input.insert(at, byte),
                    1 if input.len() > 1 => _ = input.remove(at),
                    2 => _ = input.splice(at..at, [byte; 12]),
                    _ => input[at] = byte,
                }
            }
            input
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 20_000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_text_value_panics(input in damaged(SEEDS.text.clone())) {
        decoders::text_value(&input);
    }

    #[test]
    fn no_binary_value_panics(input in damaged(SEEDS.binary.clone())) {
        decoders::binary_value(&input);
    }

    #[test]
    fn no_row_panics(input in damaged(SEEDS.rows.clone())) {
        decoders::row(&input);
    }

    #[test]
    fn no_copy_data_panics(input in damaged(copy_seeds())) {
        decoders::copy(&input);
    }
}

/// With `PARTITA_FUZZ_CORPUS`, the seeds become the fuzzers' first corpus.
#[test]
fn every_decoder_has_seeds() {
    for (target, seeds) in [
        ("text_value", &SEEDS.text),
        ("binary_value", &SEEDS.binary),
        ("row", &SEEDS.rows),
        ("copy", &copy_seeds()),
    ] {
        assert!(!seeds.is_empty(), "{target}");
        let Some(corpus) = std::env::var_os("PARTITA_FUZZ_CORPUS") else { continue };
        let directory = std::path::Path::new(&corpus).join(target);
        std::fs::create_dir_all(&directory).unwrap();
        for (number, seed) in seeds.iter().enumerate() {
            std::fs::write(directory.join(format!("seed-{number}")), seed).unwrap();
        }
    }
}
