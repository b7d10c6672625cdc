//! A session's view of the catalog, and what is derived from it without calling another node. The
//! lowest of the coordinator's crates.
//!
//! - [`schema_view`]: one catalog state as the binder sees it, with the caches for its version.
//!   Start here.
//! - Write targets: [`target_table`] (row layout, keys, checks, indexes), [`target_tree`] (a table
//!   with its inheritance children), [`partition_routing`] (declarative partitions),
//!   [`foreign_keys`] (compiled keys) and [`write_set`] (a statement's writes by worker and
//!   partition). [`rerouting`] follows partitions that have moved. [`sync_index`] and [`mirror`]
//!   add the writes that go with a row. `target_writes` turns a changed row into writes, and
//!   `duplicate_keys` a refused write into its error. An [`arena`] holds the bytes of many writes.
//! - [`counterparts`]: when a constraint or an index of a partition is the same as its table's.
//! - The change stream: [`capture`] (what a table's writers note, and what publications demand of
//!   them) and [`notes`] (the format).
//! - Access control: [`privileges`], [`session_roles`] and [`passwords`].
//! - Configuration: [`settings`] (PostgreSQL's GUCs) and [`isolation`] (transaction modes).
//! - Objects: [`built_in`] (PostgreSQL's types, functions and system relations),
//!   [`routine_signatures`] and [`names`].
//! - [`storage_parameters`]: partitioning as `pg_class.reloptions`, so that pg_dump preserves it.
//!
//! Invariants:
//!
//! - A `SchemaView` belongs to one catalog state; a change of the catalog gives a new view.
//! - A statement is bound for one role, and its privileges are checked then, so running it costs
//!   nothing more. Only user-defined functions are checked again when they run, because casts,
//!   domains and defaults call them without naming them.
//! - Inheritance children and declarative partitions are ordinary tables whose `parents` name
//!   another table. A statement on the parent changes each row as a row of its own table. This is
//!   independent of how one table's rows are partitioned over the workers.
//! - The rows of system relations are computed above this crate, behind
//!   [`schema_view::SystemCatalog`].

pub mod arena;
pub mod built_in;
pub mod capture;
pub mod counterparts;
pub mod foreign_keys;
pub mod isolation;
pub mod mirror;
pub mod names;
pub mod not_null;
pub mod notes;
pub mod partition_routing;
pub mod passwords;
pub mod privileges;
pub mod rerouting;
pub mod routine_signatures;
pub mod rules;
pub mod schema_view;
pub mod session_roles;
pub mod settings;
pub mod storage_parameters;
pub mod sync_index;
pub mod target_table;
pub mod target_tree;
mod target_writes;
pub mod write_set;
