//! The binary input of every type.
#![no_main]

#[allow(dead_code, reason = "each target calls one of the decoders")]
#[path = "../../../base/types/tests/types/any_input/decoders.rs"]
mod decoders;

libfuzzer_sys::fuzz_target!(|input: &[u8]| decoders::binary_value(input));
