//! The system relations of `pg_catalog`, `information_schema` and `partita`, and the functions that
//! read the catalog or the session.
//!
//! The names, oids and columns of the relations are in `schema::built_in`. From the top:
//!
//! - [`host`]: implements the traits through which `schema` and `executor` call this crate.
//! - `provider` and `sequence_row`: a system relation or a sequence as a table in a plan.
//! - `catalog_lookup` and `object_names`: what kernels call. `call` has the functions by name, such
//!   as `pg_get_indexdef` and `nextval`.
//! - `rows`: one function for the rows of each relation, in one folder for each schema.
//! - `definition_text`, `view_text`, `routine_text`, `partition_constraint` and `signatures`:
//!   objects as SQL text.
//! - `context`: `SystemContext`, one statement's view of its session. `roles`: role names and
//!   access lists. `sizes`: sizes from the workers. `matched_tids`: rows found by `ctid`.
//! - `health`: what is wrong with the cluster. `rebalancing`: the functions that make plans.
//!   `operations`: those for backups and statistics.
//!
//! Invariants:
//!
//! - Rows are computed when they are read, from the statement's own catalog state. Those that
//!   follow from it alone are kept in memory for later statements.
//! - A relation without a row function is empty, because no object of its kind exists here.
//! - Built-in objects have PostgreSQL's oids.

mod call;
mod catalog_lookup;
mod context;
mod definition_text;
mod health;
pub mod host;
mod hot_spots;
mod matched_tids;
mod object_names;
mod operations;
mod partition_constraint;
mod provider;
mod rebalancing;
mod roles;
mod routine_text;
mod rows;
mod sequence_row;
mod signatures;
mod sizes;
mod subscription_progress;
#[cfg(test)]
mod tests;
mod view_text;

pub use health::problem_kinds;
