//! DML through a plan. Statements on one row by its key are in `point`.
//!
//! - `insert` and `on_conflict`: INSERT.
//! - `update_delete`: the plan returns each row's key, version, and old and new columns. The keys
//!   are locked; if a row has changed, the statement runs again. `found_rows` holds the rows until
//!   they are written.
//! - `modifying_ctes` and `merge`: statements that make several changes at one snapshot.
//! - `instead_of`: DML on views with INSTEAD OF triggers.
//! - `unsent`: the batch of writes, which functions and BEFORE triggers must see.
//! - `row_checks`: policies and CHECK OPTION, after these triggers.
//! - `returning`: RETURNING.

pub(crate) mod found_rows;
pub(crate) mod insert;
pub(crate) mod instead_of;
pub(crate) mod merge;
pub(crate) mod modifying_ctes;
pub(crate) mod on_conflict;
pub(crate) mod returning;
pub(crate) mod row_checks;
pub(crate) mod rules;
pub(crate) mod touched;
pub(crate) mod unsent;
pub(crate) mod update_delete;
