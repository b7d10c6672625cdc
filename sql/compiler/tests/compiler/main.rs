//! Binds and evaluates expressions, and compares the results with those recorded from
//! PostgreSQL 15.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod expressions;
