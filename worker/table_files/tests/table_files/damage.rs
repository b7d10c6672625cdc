//! A damaged file gives errors, never other rows, and no bytes make a reader panic.

use bytes::Bytes;
use common::error::SqlError;
use common::sqlstate::SqlState;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use table_files::{Access, File, FileError, FileId, KeySpan, PageCache, fuzzing};

use crate::files::sample;
use crate::samples::{ID, Owned, options_of, read, runs_of, write};

fn open(id: FileId, bytes: Vec<u8>) -> Result<std::sync::Arc<File>, FileError> {
    File::open(id, bytes.len() as u64, Bytes::from(bytes), &PageCache::new(1 << 20))
}

fn assert_damage_is_found(bytes: Vec<u8>, versions: &[Owned]) {
    let error = open(ID, bytes).and_then(|file| {
        let read = read(&runs_of(&file), KeySpan::ALL, false, Access::Sequential);
        assert!(read.ok().is_none_or(|read| read == versions));
        file.verify()
    });
    assert_eq!(error.map_err(|error| error.sqlstate()), Err(SqlState::DATA_CORRUPTED));
}

#[test]
fn every_byte_has_a_checksum() {
    for seed in 0..12 {
        let (options, versions) = sample(&mut StdRng::seed_from_u64(seed), 25);
        let whole = write(&options, &versions).to_vec();
        for offset in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[offset] ^= 1 << (offset % 8);
            assert_damage_is_found(flipped, &versions);
            assert_damage_is_found(whole[..offset].to_vec(), &versions);
        }
    }
}

#[test]
fn a_page_counts_only_at_its_place_in_its_file() {
    let options = table_files::FileOptions { block_bytes: 1, ..options_of(&[]) };
    let versions = [1, 2].map(|key| Owned::row([key], 1, vec![9]));
    let whole = write(&options, &versions).to_vec();
    assert!(matches!(open(FileId(1), whole.clone()), Err(FileError::Checksum { .. })));

    // Both blocks have one length, and begin with the same bytes.
    let len = (1..whole.len()).find(|at| whole[*at..].starts_with(&whole[..3])).unwrap();
    let mut swapped = whole.clone();
    swapped[..2 * len].rotate_left(len);
    assert_damage_is_found(swapped, &versions);
}

#[test]
fn a_renamed_file_has_the_same_versions_and_hides_no_damage() {
    let other = FileId(1);
    for seed in 0..12 {
        let (options, versions) = sample(&mut StdRng::seed_from_u64(seed), 25);
        let whole = write(&options, &versions).to_vec();
        let rename = |bytes| open(ID, bytes)?.renamed(other).map(|pieces| pieces.concat());
        let renamed = open(other, rename(whole.clone()).unwrap()).unwrap();
        renamed.verify().unwrap();
        assert!(read(&runs_of(&renamed), KeySpan::ALL, false, Access::Random).unwrap() == versions);
        for offset in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[offset] ^= 1;
            assert!(rename(flipped).is_err(), "seed {seed}, byte {offset}");
        }
    }
}

#[test]
fn the_fuzzers_find_nothing_in_random_input() {
    for seed in 0..1_500 {
        let random = &mut StdRng::seed_from_u64(seed);
        // Most offsets are near the beginning of a page, where its structure is.
        let change = |_| {
            let byte =
                [0, 1, 2, 0x40, 0x7f, 0xfe, 0xff, random.random()][random.random_range(0..8)];
            [random.random(), random.random(), random.random::<u8>().saturating_sub(200), byte]
        };
        let input: Vec<u8> = (0..1 + seed % 24).flat_map(change).collect();
        fuzzing::pages(&input);
        fuzzing::manifest(&input);
        fuzzing::values(&[&[1, 4, 0, input[0] & 0xf], &input[..]].concat());
    }
}
