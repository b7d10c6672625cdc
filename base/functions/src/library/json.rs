//! Functions and operators of json, jsonb and SQL/JSON paths.

pub(crate) mod constructors;
pub(super) mod operators;
pub(super) mod paths;
pub(super) mod set_returning;
pub(crate) mod standard;
