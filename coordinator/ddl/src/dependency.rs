//! What depends on an object: the reason that DROP fails without CASCADE, and the changes that it
//! makes with CASCADE.
//!
//! There is one file for each kind of object that others depend on: relations, columns, unique
//! keys, collations, routines, casts and types. `constant_dependents` has the definitions that only
//! name an object, `body_dependents` the routines whose bodies use one, and `field_dependents` the
//! constants that depend on the type of a field. `remaining_callers` removes the calls that a
//! statement has left without their function, `key_users` the queries left without their key, and
//! `remaining_parts` all else that has lost something. `temporary_keys` refuses the dependencies
//! that the end of a session cannot drop.

pub(crate) mod body_dependents;
pub(crate) mod cast_dependents;
pub(crate) mod collation_dependents;
pub(crate) mod column_dependents;
pub(crate) mod constant_dependents;
pub(crate) mod extension_dependents;
pub(crate) mod field_dependents;
pub(crate) mod key_dependents;
mod key_users;
pub(crate) mod relation_dependents;
pub(crate) mod remaining_callers;
pub(crate) mod remaining_parts;
pub(crate) mod routine_dependents;
pub(crate) mod temporary_keys;
pub(crate) mod type_dependents;
