//! What a base stores about its table files: shapes, descriptions and runs.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| table_files::fuzzing::manifest(input));
