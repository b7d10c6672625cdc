//! Plain `views` and `materialized` views.
//!
//! The stored query comes from [`crate::expression::stored_query`]; [`crate::dependency`] finds the
//! views that depend on an object.

pub(crate) mod materialized;
pub(crate) mod views;
