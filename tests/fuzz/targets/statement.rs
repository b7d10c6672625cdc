//! The SQL parser, and the printer of queries.
#![no_main]

#[path = "../../../sql/syntax/tests/syntax/any_text/round_trip.rs"]
mod round_trip;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    _ = round_trip::statements(input);
});
