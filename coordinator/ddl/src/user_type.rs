//! User-defined types: `enums`, `composites`, `range_types` and `domains`, and also `collations`.
//!
//! `type_statements` routes CREATE TYPE and ALTER TYPE, and has what applies to every kind of type.

pub(crate) mod collations;
pub(crate) mod composites;
pub(crate) mod domains;
mod enums;
mod range_types;
pub(crate) mod type_statements;
