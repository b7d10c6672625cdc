//! Syntax trees to typed logical plans, with PostgreSQL's semantics. The binder sees the catalog
//! through one trait, and knows no node and no disk.
//!
//! | module | subject |
//! | --- | --- |
//! | `statement` | the entry point, [`bind`] |
//! | [`schema`] | input: what the binder needs from a catalog ([`schema::CatalogView`]) |
//! | [`bound`], [`accesses`], [`given_rows`] | output: the bound statement, what it reads and writes, and the rows that the executor supplies to its plans |
//! | `context` | the `Binder`, and the scopes and types that the modules below share |
//! | [`expr`] | expressions |
//! | `query` | SELECT, set operations, WITH, cursors |
//! | `view` | views in FROM, and as targets of DML |
//! | `dml` | INSERT, UPDATE, DELETE, MERGE |
//! | [`rules`] | the statements that rules add to a change, or put in its place |
//! | `security` | privileges, row-level security, security barriers |
//! | [`pinning`] | makes the text of a stored definition independent of session settings |
//! | [`deparse`] | prints stored definitions as PostgreSQL does |
//!
//! Expressions and queries are mutually recursive. Each module adds methods to `Binder`, and the
//! recursion goes through those, not through imports.
//!
//! # Invariants
//!
//! - Every expression in a plan is fully cast by `functions`.
//! - Plan columns have opaque unique names. The SQL names appear only in [`bound::OutputColumn`],
//!   so duplicate output names need no special handling.
//! - Arrow's types do not distinguish all SQL types (text from json, for example), so the SQL type
//!   is kept beside the plan.
//!
//! # Stored definitions
//!
//! Views, defaults and conditions are stored as the text that the user wrote, except for what could
//! mean something else to another session or at a later time: functions, operators, types and
//! relations are named by oid, and constants are written in the default formats ([`pinning`]). Such
//! a text is bound with `SessionSettings::for_definition`, so `search_path` and `TimeZone` have no
//! effect on it. Its oids also record what it depends on. To display a definition, [`deparse`]
//! binds it again and prints the result.

pub mod accesses;
pub mod bound;
mod context;
pub mod deparse;
mod dml;
pub mod error;
pub mod expr;
pub mod given_rows;
pub mod incremental;
pub mod pinning;
mod query;
pub mod rules;
pub mod schema;
mod security;
mod statement;
mod view;

pub use context::scope::NamedColumn;
pub use expr::domain::domain_conditions;
pub use expr::standalone::{
    IndexPart, bind_check, bind_copy_condition, bind_expression, bind_expression_in,
    bind_index_part, bind_parameter_value, bind_stored, bind_trigger_condition,
};
pub use query::from_clause::find_relation;

pub use query::row_locks::LockedRows;
pub use statement::bind;
pub use view::updatable::updatable_columns;
