//! User-defined functions and procedures (`routines`, `parameters`, `standard_body`, `callers`),
//! and the `aggregates`, `operators` and `casts` built on them.
//!
//! [`routines::execute`] is the entry point for all of these. This folder only defines routines; it
//! does not run them.

mod aggregates;
pub(crate) mod callers;
mod casts;
mod operators;
mod parameters;
pub(crate) mod routines;
pub(crate) mod standard_body;
