//! From SQL text to a typed logical plan with PostgreSQL's meaning. Knows no node and no disk.
//!
//! - [`parse`]: text to `sqlparser`'s syntax trees, with PostgreSQL's syntax errors. [`partition_clause`]: what Partita adds to the syntax. [`copy_syntax`]: COPY.
//!   [`object_syntax`]: statements about schema objects. [`alter_table_syntax`]: ALTER TABLE and its like. [`cursor_syntax`]: cursors.
//!   [`role_syntax`], [`grant_syntax`], [`policy_syntax`]: roles, owners, privileges.
//!   [`routine_syntax`]: functions, procedures, DO.
//!   [`table_syntax`]: forms of CREATE TABLE. [`type_syntax`]: ALTER TYPE. [`trigger_syntax`]: triggers. [`sequence_syntax`], [`statistics_syntax`]: theirs.
//!   [`maintenance_syntax`]: VACUUM, REINDEX and their like. `markers`: what keeps the parser's own names out of a client's text.
//!   `spellings`: rarer words, and clauses that say nothing new. `other_dialects`: what the parser takes and PostgreSQL refuses.
//! - [`schema`]: what the binder asks of a catalog ([`schema::CatalogView`]).
//! - [`pinning`]: definitions that mean the same to every session.
//! - [`names`]: variables of a program around a statement.
//! - [`bound`]: what comes out ([`bound::BoundStatement`]). [`given_rows`]: rows that its plans read and the executor has.
//! - [`accesses`]: what a statement reads and writes.
//! - [`bind`]: one file for each part of a statement: from, select list, expressions, aggregates, windows, subqueries, set operations, DML.
//!
//! Invariant: every expression in a plan is fully cast by `functions`; columns have opaque unique names in the plan and the real names stand in
//! [`bound::OutputColumn`] only, so that duplicate output names are no problem.

pub mod accesses;
pub mod aggregate_syntax;
pub mod alter_table_syntax;
mod atomic_bodies;
pub mod bind;
pub mod bound;
mod conflict_target;
pub mod copy_syntax;
pub mod cursor_syntax;
pub mod database_syntax;
mod dialect;
pub mod domain_syntax;
pub mod error;
pub mod escape_strings;
mod fetch_syntax;
pub mod foreign_key_syntax;
mod from_syntax;
pub mod given_rows;
mod grammar;
pub mod grant_syntax;
pub mod inheritance_syntax;
mod insert_syntax;
pub mod literals;
pub mod maintenance_syntax;
mod markers;
pub mod names;
mod nesting;
mod number_tokens;
pub mod object_syntax;
pub mod operator_statements;
pub mod operator_syntax;
mod operator_tokens;
mod other_dialects;
pub mod parse;
pub mod partition_clause;
pub mod pinning;
pub mod policy_syntax;
mod reserved_names;
pub mod rewrites;
pub mod role_syntax;
pub mod routine_syntax;
mod row_lock_syntax;
mod sample_syntax;
pub mod schema;
mod search_cycle;
pub mod sequence_syntax;
mod series;
mod spellings;
pub mod statistics_syntax;
mod subscript_targets;
mod syntax_errors;
pub mod table_syntax;
mod token_cursor;
pub mod transaction_syntax;
pub mod trigger_syntax;
pub mod type_syntax;
mod unicode_escapes;
pub mod view_syntax;

pub use bind::row_locks::LockedRows;
pub use bind::{
    IndexPart, bind, bind_check, bind_copy_condition, bind_expression, bind_index_part, bind_parameter_value, bind_trigger_condition,
    domain_conditions, find_relation, ident_name, is_change, updatable_columns,
};
