//! Numbers.
//!
//! - [`input`] and [`output`]: the text forms of integers, floats and numerics.
//! - [`decimal`]: arithmetic of numeric; `transcendental` has its roots, powers and logarithms.
//! - [`float_functions`], [`money`], and [`size_text`] for `pg_size_pretty` and `pg_size_bytes`.

pub mod decimal;
pub mod float_functions;
pub mod input;
pub mod money;
pub mod output;
pub mod size_text;
mod transcendental;
