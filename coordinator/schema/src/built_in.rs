//! The built-in objects, under PostgreSQL's names and oids: schemas, system relations, types,
//! functions, operators, casts and languages.
//!
//! They are read once from the lists in this folder, and are not part of the catalog state.

pub mod definitions;
pub mod functions;
pub mod lookup;
pub mod objects;
pub mod operator_classes;
pub mod pg_type;
pub(crate) mod row_types;
