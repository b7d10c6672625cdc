//! Recursive descent parsers, each with a tree of its own, for the statements and clauses that
//! `sqlparser` lacks.
//!
//! They use `sqlparser`'s `Parser` for names, types and expressions. Most have a function `begins`,
//! which recognises the statement by its first words, and a function `parse`; [`crate::parse`]
//! dispatches on them.
//!
//! | module | statements |
//! | --- | --- |
//! | [`object`] | sequences, schemas, REFRESH, SET CONSTRAINTS; dispatches to [`alter_table`], [`alter_type`] and [`trigger`] |
//! | [`role`] | roles and ownership; dispatches to [`grant`] and [`policy`] |
//! | [`routine`] | functions, procedures, CALL, DO; dispatches to [`aggregate`] and [`operator_and_cast`] |
//! | [`cursor`], [`database`], [`extension`] (and text search), [`maintenance`], [`statistics`], [`subscription`], [`transaction`] | as named |
//! | [`copy`], [`partition_clause`] | clauses that are removed from a statement before `sqlparser` reads the rest |

pub mod aggregate;
mod alter_column;
pub mod alter_table;
pub mod alter_type;
pub mod copy;
pub mod cursor;
pub mod database;
pub mod extension;
pub mod grant;
pub mod maintenance;
pub mod object;
pub mod operator_and_cast;
pub mod partition_clause;
pub mod policy;
pub mod publication;
pub mod role;
pub mod routine;
pub mod statistics;
mod storage_hints;
pub mod subscription;
mod table_action;
pub mod transaction;
pub mod trigger;
