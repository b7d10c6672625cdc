//! The small files of a worker's directory, and the header of a base.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| storage::fuzzing::file_headers(input));
