//! Plain `views`, `materialized` views, and the `state` of incremental ones.
//!
//! The stored query comes from [`crate::expression::stored_query`]; [`crate::dependency`] finds the
//! views that depend on an object.

pub(crate) mod materialized;
pub(crate) mod state;
pub(crate) mod views;
