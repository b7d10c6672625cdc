//! A worker's checkpoint file.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| storage::fuzzing::checkpoint(input));
