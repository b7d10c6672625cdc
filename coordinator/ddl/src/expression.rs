//! Expressions and queries in the form that the catalog stores: typed trees.
//!
//! `stored_expression` has what all expressions share. `defaults`, `index_expression` and
//! `stored_query` check and store each kind, and `retyping` follows ALTER COLUMN TYPE. `legacy`
//! makes trees of the texts of earlier formats.

pub(crate) mod built_in;
pub(crate) mod defaults;
pub(crate) mod index_expression;
pub(crate) mod legacy;
pub(crate) mod retyping;
pub(crate) mod stored_expression;
pub(crate) mod stored_query;
