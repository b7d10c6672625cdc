//! Syntax trees to typed trees: resolves names, types and overloads as PostgreSQL does. The binder
//! sees the catalog through one trait, and makes no plan.
//!
//! | module | subject |
//! | --- | --- |
//! | `context` | the [`Binder`] and its entry points |
//! | [`schema`] | what it needs from a catalog ([`schema::CatalogView`]) |
//! | `scope` | the items, columns and WITH queries that a name may mean |
//! | `typing` | casts, common types, and the questions that it asks `functions` |
//! | [`expr`], `query`, `dml` | expressions; queries; INSERT, UPDATE, DELETE and MERGE |
//! | `relations`, [`incremental`] | names of relations, also those that only the server writes |
//! | [`rules`] | the actions of rules |
//! | [`definitions`], [`dependencies`] | stored definitions, and the columns that they use |
//!
//! Expressions and queries are mutually recursive. Each module adds methods to `Binder`, and the
//! recursion goes through those, not through imports.

mod context;
pub mod definitions;
pub mod dependencies;
mod dml;
pub mod error;
pub mod expr;
pub mod incremental;
mod positions;
mod query;
mod relations;
pub mod rules;
pub mod schema;
mod scope;
mod typing;

pub use context::{Binder, bind_view, row_item};
pub use relations::find_relation;
pub use typing::cast_context;
