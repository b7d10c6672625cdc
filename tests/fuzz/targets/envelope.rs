//! Messages between nodes.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| transport::fuzzing::envelope(input));
