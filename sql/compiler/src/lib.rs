//! Typed trees to the planner's [`logical`] form, with PostgreSQL's semantics. The compiler
//! resolves no name: it calls `binder` for each text, and for the views, policies, defaults and
//! rules that it expands.
//!
//! | module | subject |
//! | --- | --- |
//! | `statement` | the entry point, [`compile`] |
//! | [`bound`], [`accesses`], [`given_rows`] | output: the statement's plans, what it reads and writes, and the rows that the executor supplies to its plans |
//! | `context` | the `Compiler`, and the scopes and types that the modules below share |
//! | `operators` | the steps from one plan to the next |
//! | `expr` | expressions |
//! | `query` | SELECT, set operations, WITH, cursors |
//! | `view` | views in FROM, and as targets of DML |
//! | `dml` | INSERT, UPDATE, DELETE, MERGE |
//! | [`rules`] | the statements that rules add to a change, or put in its place |
//! | `security` | privileges, row-level security, security barriers |
//!
//! Expressions and queries are mutually recursive. Each module adds methods to `Compiler`, and the
//! recursion goes through those, not through imports.
//!
//! # Invariants
//!
//! - Every expression in a plan is fully cast by `functions`, and has its collation.
//! - Plan columns have opaque unique names. The SQL names appear only in [`bound::OutputColumn`],
//!   so duplicate output names need no special handling.
//! - Arrow's types do not distinguish all SQL types (text from json, for example), so the SQL type
//!   is kept beside the plan.

pub mod accesses;
pub mod bound;
mod context;

mod dml;
pub mod error;
mod expr;
pub mod given_rows;

mod operators;
mod query;
pub mod rules;

mod security;
mod statement;
mod view;

pub use context::providers::{provider, source_of};
pub use context::scope::NamedColumn;
pub use expr::domain::{domain_calls, domain_conditions};
pub use expr::standalone::{
    IndexPart, bind_check, bind_copy_condition, bind_expression, bind_expression_in,
    bind_generation, bind_index_part, bind_parameter_value, bind_stored, expression_calls,
    for_shared_definition, one_row_of, trigger_rows,
};
pub use view::{check_view_limits, column_origins, needs_primary_key};

pub use statement::compile;
pub use view::updatable::updatable_columns;
