//! INSERT, UPDATE, DELETE and MERGE. Each is compiled to a query that produces the rows to write;
//! the executor writes them.
//!
//! `target` finds the relation that is written, `assignments` compiles SET lists and defaults, and
//! `returning` compiles RETURNING. `on_conflict` compiles ON CONFLICT, and `conflict_target` finds
//! the unique key that it names, a partial one by `implication`. `row_checks` compiles what the
//! executor checks after BEFORE triggers. `constant_rows` keeps the plan of a long VALUES list
//! small. DML on views is in [`crate::view::updatable`].

mod assignments;
pub(crate) mod conflict_target;
mod constant_rows;
mod implication;
pub(crate) mod insert;
pub(crate) mod merge;
mod on_conflict;
pub(crate) mod returning;
mod row_checks;
mod target;
pub(crate) mod update_delete;
