//! Tests of the parser through its entry points.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod one_language;
