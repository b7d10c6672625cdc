//! Tests of the parser through its entry points.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod any_text;
mod errors;
mod one_language;
mod stored_definitions;
