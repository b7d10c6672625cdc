//! PostgreSQL's operators, functions, casts and aggregates: how a name and argument types resolve,
//! and how each is computed over columns.
//!
//! From the top down:
//!
//! | module | contents |
//! | --- | --- |
//! | [`resolve`] | what the binder and the compiler call: overload resolution, coercion, the registry of all definitions |
//! | `library`, `operators`, `casts`, `aggregates`, `windows` | the built-in definitions |
//! | [`native`] | the functions that are taken from DataFusion |
//! | [`domains`] | the checks of casts to domains |
//! | [`answers`] | results of user-defined functions for checks, generated columns and index entries |
//! | `definition`, `family`, `vectorised`, `udf_names` | a function's signature and body, calls of it, its DataFusion UDF, and that UDF's name in plans |
//! | [`typed_expr`], `literals`, [`collation`], `set_returning` | expressions with their SQL types and collations |
//! | [`context`], [`routines`], [`user_casts`] | the session's settings and parameters, and its user-defined functions, operators and casts |
//! | [`rewrite`] | the traversals that change expressions and plans |
//! | [`effects`] | which expressions may fail or have side effects |
//! | [`evaluation`] | security barriers, the order of volatile calls, and settings that a statement changes |
//! | [`large_values`] | single values between DataFusion's form and ours, and how a statement is interrupted while it computes with one huge value |
//! | `kernels`, [`sizes`], [`error`] | loops over columns, limits on the size of results, errors |
//!
//! Definitions do not depend on `resolve`. One that needs a cast or another operator asks the
//! `definition::Resolver` that it is given.
//!
//! Every expression that leaves this crate is fully cast, so DataFusion's type coercion has nothing
//! left to do.
//!
//! SQL types stay outside Arrow. Arrow's types do not distinguish text from json, and its metadata
//! does not survive the plan codec. The SQL type is therefore kept beside the expression, and is
//! part of the function's name where it matters.

mod aggregates;
pub mod answers;
mod casts;
pub mod collation;
pub mod context;
mod definition;
pub mod domains;
pub mod effects;
pub mod error;
pub mod evaluation;
mod family;
mod kernels;
pub mod large_values;
mod library;
mod literals;
pub mod native;
mod operators;
pub mod resolve;
pub mod rewrite;
pub mod routines;
mod set_returning;
pub mod typed_expr;
mod udf_names;
pub mod user_casts;
mod vectorised;
mod windows;

pub use aggregates::udf::ExactTotal;
pub use effects::is_required_row;
pub use large_values::sizes;
pub use library::system::catalog_information::{
    CURSOR_ROW_KEY, CURSOR_ROW_TABLE, cursor_row_key, cursor_row_table, required_row,
};
pub use library::text::operators::with_own_operators;
pub use operators::{collation_classes, tid};
pub use vectorised::{DescribedCall, any_call, described_call, described_types};

pub use library::system::statistics::{StatisticsColumn, statistics_columns};
pub use library::system::transaction_ids::row_stamp;
pub use library::system::view_functions::{ViewFunction, ViewFunctionColumn, view_function};
