//! Table files and their runs against models. A failure names its seed.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod columns;
mod damage;
mod files;
mod merges;
mod model;
mod samples;
