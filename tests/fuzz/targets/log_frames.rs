//! Frames of a worker's log.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| storage::fuzzing::log_frames(input));
