//! INSERT, UPDATE, DELETE and MERGE. Each is bound to a query that produces the rows to write; the executor writes them.
//!
//! `conflict_target` finds the unique key that ON CONFLICT names, and `returning` binds RETURNING. DML on views is in [`crate::view::updatable`].

pub(crate) mod conflict_target;
pub(crate) mod insert;
pub(crate) mod merge;
pub(crate) mod returning;
pub(crate) mod update_delete;
