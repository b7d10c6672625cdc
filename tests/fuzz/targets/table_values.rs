//! Values that are stored in a table file.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| table_files::fuzzing::values(input));
