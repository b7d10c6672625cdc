//! Expressions and queries in the form that the catalog stores.
//!
//! Stored text names objects by oid ([`binder::pinning`]), so that its meaning survives renames and
//! does not depend on the reader's settings. `stored_expression` has the operations on such text;
//! `defaults`, `index_expression` and `stored_query` check and store each kind.

pub(crate) mod built_in;
pub(crate) mod defaults;
pub(crate) mod index_expression;
pub(crate) mod stored_expression;
pub(crate) mod stored_query;
