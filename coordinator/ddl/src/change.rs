//! How a statement changes the catalog.
//!
//! It locks what it changes (`table_locks`, `object_locks`), takes `ids` for new objects, and
//! submits its changes through `proposal`. `transaction` has the rules about the surrounding
//! transaction, and `temporary_schema` creates the session's schema on first use.
//! `consequences` does what follows from a statement's changes, whichever statement it is.

pub(crate) mod consequences;
pub(crate) mod ids;
pub(crate) mod object_locks;
pub(crate) mod overtaken_snapshot;
pub(crate) mod proposal;
pub(crate) mod row_batches;
pub(crate) mod table_locks;
pub(crate) mod temporary_schema;
pub(crate) mod transaction;
